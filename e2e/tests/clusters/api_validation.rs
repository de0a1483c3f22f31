//! CRD validation by a real API server, exercised through plain kubectl.

use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::common::{Cluster, assert_contains_all, assert_fails, cluster};
use e2e::control_plane::{ControlPlane, Role};
use e2e::harness::{TestDir, wait_for};
use e2e::kubectl::Output;
use e2e::repository;
use tokio::sync::Mutex;

/// A valid rollout. Each test case breaks one field.
const VALID_ROLLOUT: &str = r#"
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: good}
spec:
  targetClusters: [east, west]
  workload: {kind: Deployment, namespace: shop, name: checkout, images: {app: "registry.example.com/checkout:v2"}}
  rolloutStrategy: {canary: {steps: [{setWeight: 10, pause: 5}, {setWeight: 50}]}}
"#;

/// An invalid variant: case name, original text, replacement, and substrings expected in the rejection.
type InvalidCase = (&'static str, &'static str, &'static str, &'static [&'static str]);

const INVALID_CASES: &[InvalidCase] = &[
    ("weight 0", "setWeight: 10", "setWeight: 0", &["steps[0].setWeight", "greater than or equal to 1"]),
    ("weight 101", "setWeight: 50", "setWeight: 101", &["steps[1].setWeight", "less than or equal to 100"]),
    ("a fractional weight", "setWeight: 50", "setWeight: 50.5", &["steps[1].setWeight", "integer"]),
    ("decreasing weights", "setWeight: 50", "setWeight: 5", &["canary.steps", "must not decrease"]),
    ("a negative pause", "pause: 5", "pause: -1", &["steps[0].pause", "greater than or equal to 0"]),
    ("no strategy", "canary: {steps: [{setWeight: 10, pause: 5}, {setWeight: 50}]}", "", &["one of canary and stages"]),
    ("no stages", "canary: {steps: [{setWeight: 10, pause: 5}, {setWeight: 50}]}", "stages: []", &["at least 1 item"]),
    ("no steps", "[{setWeight: 10, pause: 5}, {setWeight: 50}]", "[]", &["canary.steps", "at least 1 item"]),
    ("missing steps", "steps: [{setWeight: 10, pause: 5}, {setWeight: 50}]", "", &["canary.steps", "Required"]),
    ("an empty image", "\"registry.example.com/checkout:v2\"", "\"\"", &["workload.images.app", "at least 1 char"]),
    (
        "an invalid approval value",
        "setWeight: 50",
        "setWeight: 50, approval: Perhaps",
        &["steps[1].approval", "supported"],
    ),
    ("no images", "{app: \"registry.example.com/checkout:v2\"}", "{}", &["workload.images", "at least 1"]),
    (
        "neither targets nor selector",
        "targetClusters: [east, west]",
        "",
        &["spec.targetClusters", "clusterSelector is required, unless rolloutStrategy has stages"],
    ),
    (
        "variants of images",
        "rolloutStrategy: {",
        "variants: [{name: a}]\n  rolloutStrategy: {",
        &["spec.variants", "require manifests or artifact"],
    ),
    ("an empty list of targets", "[east, west]", "[]", &["spec.targetClusters", "at least one of targetClusters"]),
    ("a duplicate target", "[east, west]", "[east, east]", &["spec.targetClusters", "Duplicate value"]),
    ("an unknown kind", "kind: Deployment,", "kind: Job,", &["workload.kind", "unless apiVersion is set"]),
    ("a Secret", "kind: Deployment,", "apiVersion: v1, kind: Secret,", &["workload.kind", "cannot be rolled out"]),
    (
        "a status field",
        "kind: Deployment,",
        "set: [{path: status.phase, value: x}], kind: Deployment,",
        &["workload.set[0].path", "must not refer to apiVersion"],
    ),
    (
        "an invalid path",
        "kind: Deployment,",
        "set: [{path: spec..a, value: x}], kind: Deployment,",
        &["workload.set[0].path", "must be a field path"],
    ),
    (
        "an empty selector",
        "targetClusters: [east, west]",
        "clusterSelector: {}",
        &["clusterSelector", "matchExpressions"],
    ),
    ("concurrency of 0", "rolloutStrategy: {", "rolloutStrategy: {maxConcurrency: 0, ", &["maxConcurrency"]),
    ("concurrency of 0 %", "rolloutStrategy: {", "rolloutStrategy: {maxConcurrency: \"0%\", ", &["maxConcurrency"]),
    ("failures below 0", "rolloutStrategy: {", "rolloutStrategy: {maxFailures: -1, ", &["maxFailures"]),
    ("failures over 100 %", "rolloutStrategy: {", "rolloutStrategy: {maxFailures: \"101%\", ", &["maxFailures"]),
    ("an unknown mode", "rolloutStrategy: {", "rollback: {mode: Perhaps}\n  rolloutStrategy: {", &["rollback.mode"]),
    ("Argo's pause", "{setWeight: 50}", "{pause: {duration: 10m}}", &["steps[1].pause", "{setWeight: 10, pause: 10m}"]),
    (
        "a ratio as a percentage",
        "rolloutStrategy: {",
        "analysis: {successRate: {minimum: 0.99%}}\n  rolloutStrategy: {",
        &["successRate.minimum", "write 99%"],
    ),
    (
        "minReadySeconds at the deadline",
        "rolloutStrategy: {",
        "rolloutStrategy: {minReadySeconds: 10m, ",
        &["less than"],
    ),
    ("a deadline of 0", "rolloutStrategy: {", "rolloutStrategy: {progressDeadlineSeconds: 0, ", &["progressDeadline"]),
];

/// A valid rollout with stages, a dependency and every kind of duration.
const VALID_STAGES: &str = r"
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: good-stages}
spec:
  targetClusters: [east, west]
  dependsOn: [{name: database}]
  rollback: {window: 720h}
  analysis: {alerts: {match: {severity: page}, watchdog: {silentSeconds: 6m}}}
  rolloutStrategy:
    progressDeadlineSeconds: 2m
    unhealthyGracePeriodSeconds: 3m
    minReadySeconds: 119
    stages:
    - {name: staging, targetClusters: [east], soak: 1h30m, analysis: {interval: 5s, maxPause: 24h}}
    - name: prod
      clusterSelector: {matchLabels: {env: prod}}
      approvalBefore: Required
      maxFailures: 0
      steps: [{setWeight: 10, pause: 15m}, {setWeight: 50}]
      analysis: {interval: 60}
";

const INVALID_STAGE_CASES: &[InvalidCase] = &[
    ("a pause in weeks", "15m", "1w", &["stages[1].steps[0].pause", "such as 90s"]),
    ("a pause without a unit", "15m", "'15'", &["steps[0].pause", "such as 90s"]),
    ("an empty pause", "15m", "''", &["steps[0].pause", "such as 90s"]),
    ("a fractional soak", "1h30m", "1.5h", &["stages[0].soak", "should match"]),
    ("a long window", "720h", "720h1s", &["rollback.window", "must be 0s to 30d"]),
    ("a long maxPause", "24h", "2592001", &["analysis.maxPause", "less than or equal to"]),
    ("a short interval", "5s", "4s", &["analysis.interval", "must be 5s to 1h"]),
    ("canary and stages", "stages:", "canary: {steps: [{setWeight: 1}]}\n    stages:", &["one of canary and stages"]),
    ("a duplicate stage", "name: prod", "name: staging", &["rolloutStrategy.stages", "must be unique"]),
    ("a reserved name", "name: prod", "name: unmatched", &["stages[1].name", "reserved"]),
    ("a stage without clusters", "[east]", "[]", &["stages[0].clusterSelector", "requires targetClusters"]),
    ("decreasing weights", "setWeight: 50", "setWeight: 5", &["stages[1].steps", "must not decrease"]),
    ("a dependency on itself", "database", "bad-stages", &["spec.dependsOn", "cannot depend on itself"]),
    ("a duplicate dependency", "{name: database}", "{name: a}, {name: a}", &["dependsOn[1]", "Duplicate value"]),
];

/// A valid rollout with durations in days, up to their limits.
const VALID_DAYS: &str = r"
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: good-days}
spec:
  targetClusters: [east, west]
  rollback: {window: 30d}
  analysis: {interval: 45s, maxPause: 29d23h59m59s}
  rolloutStrategy:
    progressDeadlineSeconds: 1d
    minReadySeconds: 86399
    canary: {steps: [{setWeight: 10, pause: 7d}], soak: 2d12h}
";

const INVALID_DAY_CASES: &[InvalidCase] = &[
    ("a pause of 31 days", "7d", "31d", &["steps[0].pause", "must be 0s to 30d"]),
    ("a pause of 100 days", "7d", "100d", &["steps[0].pause", "must be 0s to 30d"]),
    ("a window just over 30 days", "30d", "30d1s", &["rollback.window", "must be 0s to 30d"]),
    ("days hidden in the hours", "2d12h", "2d720h", &["canary.soak", "should match"]),
    ("an interval of a day", "45s", "1d", &["analysis.interval", "must be 5s to 1h"]),
    ("a deadline of two days", "1d", "2d", &["progressDeadlineSeconds", "must be 1s to 24h"]),
    ("minReadySeconds of a whole day", "86399", "1d", &["minReadySeconds", "less than"]),
];

/// A valid pipeline with variants, which selects the members of its stages.
const VALID_PIPELINE: &str = r"
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: good-pipeline}
spec:
  manifests: [{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: settings}}]
  variants: [{name: large, clusterSelector: {matchLabels: {env: prod}}}, {name: small}]
  rolloutStrategy: {onNewRevision: Pipeline, stages: [{name: prod, targetClusters: [east]}]}
";

const INVALID_PIPELINE_CASES: &[InvalidCase] = &[
    ("variants without a payload", "manifests:", "#", &["spec.variants", "require manifests or artifact"]),
    ("a duplicate variant", "name: small", "name: large", &["spec.variants", "must be unique"]),
    ("an invalid variant name", "name: small", "name: 'a,b'", &["variants[1].name", "should match"]),
    (
        "a shared strategy without a selection",
        "rolloutStrategy:",
        "strategyRef: {name: standard} #",
        &["spec.targetClusters", "unless rolloutStrategy has stages"],
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn invalid_rollouts_are_rejected_with_field_path() {
    let hub = shared_hub().await;
    check_variants(&hub, VALID_ROLLOUT, INVALID_CASES).await;
    check_variants(&hub, VALID_STAGES, INVALID_STAGE_CASES).await;
    check_variants(&hub, VALID_DAYS, INVALID_DAY_CASES).await;
    check_variants(&hub, VALID_PIPELINE, INVALID_PIPELINE_CASES).await;
}

async fn check_variants(hub: &ControlPlane, valid: &str, cases: &[InvalidCase]) {
    assert_accepted(&hub.kubectl().apply(valid).await.unwrap());
    for (case, good, bad, expected) in cases {
        assert!(valid.contains(good), "the valid rollout does not contain \"{good}\"");
        let invalid = valid.replace(good, bad).replace("name: good", "name: bad");
        let output = hub.kubectl().apply(&invalid).await.unwrap();
        assert_rejected(case, &output, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn member_connection_rejects_inline_credentials_and_invalid_fields() {
    let hub = shared_hub().await;
    let member =
        "{apiVersion: rollout.example.com/v1alpha1, kind: MemberCluster, metadata: {name: eu}, spec: {connection: {";
    for (fields, expected) in [
        ("kubeconfig: x}}}", "spec.connection.kubeconfig: Invalid value"),
        ("kubeconfig: {secretRef: {name: eu}}}}}", "kubeconfig may only be set when type is Kubeconfig"),
        ("type: Kubeconfig, endpoint: 'https://eu:9443'}}}", "only an in-cluster agent has a webhook"),
        ("type: Kubeconfig, kubeconfig: {secretRef: {name: eu, namespace: x}}}}}", "unknown field"),
        ("endpoint: 'https://eu:9443', exec: {command: sh}}}}", "unknown field \"spec.connection.exec\""),
        ("endpoint: 'file:///etc/passwd'}}}", "spec.connection.endpoint: Invalid value"),
    ] {
        let output = hub.kubectl().apply(&format!("{member}{fields}")).await.unwrap();
        assert_fails(&output, &[expected]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_01_workload_reference_is_immutable() {
    let hub = shared_hub().await;
    let good = VALID_ROLLOUT.replace("name: good", "name: fixed");
    assert_accepted(&hub.kubectl().apply(&good).await.unwrap());
    let changes = [
        ("kind: Deployment,", "kind: StatefulSet,", "workload.kind"),
        ("namespace: shop", "namespace: other", "workload.namespace"),
        ("name: checkout,", "name: other,", "workload.name"),
    ];
    for (original, changed, field) in changes {
        let output = hub.kubectl().apply(&good.replace(original, changed)).await.unwrap();
        assert_rejected(changed, &output, &[field, "immutable"]);
    }
    let workload = good.lines().find(|line| line.contains("workload:")).unwrap();
    let output = hub.kubectl().apply(&good.replace(workload, "")).await.unwrap();
    assert_rejected("workload removed", &output, &["spec.workload"]);
    assert_accepted(&hub.kubectl().apply(&good.replace("checkout:v2", "checkout:v3")).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_44_action_is_immutable_and_abort_requires_reason() {
    let hub = shared_hub().await;
    let action = |kind: &str, reason: &str| {
        format!(
            "apiVersion: rollout.example.com/v1alpha1
kind: RolloutAction
metadata: {{name: one}}
spec: {{rollout: {{name: good, uid: u}}, run: 1, step: 1, revision: r, action: {kind}, user: alice{reason}}}
"
        )
    };
    assert_rejected(
        "no reason",
        &hub.kubectl().apply(&action("Abort", "")).await.unwrap(),
        &["spec.reason", "reason is required"],
    );
    assert_rejected("an unknown action", &hub.kubectl().apply(&action("Go", "")).await.unwrap(), &["spec.action"]);
    assert_accepted(&hub.kubectl().apply(&action("Approve", "")).await.unwrap());
    let output = hub.kubectl().apply(&action("Abort", ", reason: orders fail")).await.unwrap();
    assert_rejected("a changed action", &output, &["spec", "immutable"]);
    let table = hub.kubectl().ok(&["get", "roact"]).await.unwrap();
    assert_contains_all(
        table.lines().next().unwrap(),
        &["NAME", "ROLLOUT", "ACTION", "RUN", "STEP", "USER", "OUTCOME", "AGE"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_03_design_example_is_accepted_with_and_without_workload() {
    let hub = shared_hub().await;
    let kubectl = hub.kubectl();
    let example = std::fs::read_to_string(repository().join("examples/target-clusters.yaml")).unwrap();
    assert_accepted(&kubectl.apply(&example).await.unwrap());
    let renamed = example.replacen("name: checkout", "name: fragment", 1);
    let (without_workload, _) = renamed.split_once("  workload:").unwrap();
    assert_accepted(&kubectl.apply(without_workload).await.unwrap());
    // The workload can be added later.
    assert_accepted(&kubectl.apply(&renamed).await.unwrap());
    let table = kubectl.ok(&["get", "csro"]).await.unwrap();
    assert_contains_all(
        table.lines().next().unwrap(),
        &["NAME", "VERSION", "PHASE", "STEP", "WEIGHT", "UPDATED", "WAITING", "AGE"],
    );
    let defaults = kubectl.ok(&["get", "csro", "fragment", "-o", "jsonpath={.spec.rolloutStrategy}"]).await.unwrap();
    assert!(defaults.contains(r#""maxConcurrency":"10%""#), "{defaults}");
    assert!(defaults.contains(r#""progressDeadlineSeconds":600"#), "{defaults}");
}

#[tokio::test(flavor = "multi_thread")]
async fn kubectl_explain_documents_every_field() {
    let hub = shared_hub().await;
    let steps = explain(&hub, "csro.spec.rolloutStrategy.canary.steps").await;
    assert_contains_all(
        &steps,
        &["setWeight", "The cumulative percentage of clusters", "pause", "The time to wait", "seconds", "-required-"],
    );
    // Every field is documented, not only every type.
    for resource in ["csro", "romc", "roact"] {
        for part in ["spec", "status"] {
            let path = format!("{resource}.{part}");
            let text = explain(&hub, &path).await;
            assert!(!text.contains("<no description>"), "{path}:\n{text}");
        }
    }
}

/// A hub with only the CRDs installed. The tests share it and use distinct object names.
struct Hub {
    cluster: Cluster,
    _dir: TestDir,
}

impl Deref for Hub {
    type Target = ControlPlane;

    fn deref(&self) -> &ControlPlane {
        &self.cluster
    }
}

/// Returns the shared hub. The first caller starts it, and it stops when the last reference is dropped.
async fn shared_hub() -> Arc<Hub> {
    static HUB: Mutex<Weak<Hub>> = Mutex::const_new(Weak::new());
    let mut shared = HUB.lock().await;
    if let Some(hub) = shared.upgrade() {
        return hub;
    }
    let dir = TestDir::new("api-validation").unwrap();
    let hub = cluster(&dir, "hub", Role::Hub).await;
    let crds = repository().join("deploy/crds").display().to_string();
    let output = hub.kubectl().run(&["apply", "--server-side", "-f", &crds]).await.unwrap();
    assert!(output.success, "the CRDs were rejected: {}", output.stderr);
    assert!(!output.stderr.to_lowercase().contains("warning"), "the API server returned a warning: {}", output.stderr);
    hub.kubectl().wait_for_resources(&["csro", "romc", "roact", "roas"]).await.unwrap();
    let hub = Arc::new(Hub { cluster: hub, _dir: dir });
    *shared = Arc::downgrade(&hub);
    hub
}

/// Runs `kubectl explain` with retries, because a CRD's `OpenAPI` schema is published some time after the resource is
/// served.
async fn explain(hub: &ControlPlane, path: &str) -> String {
    let kubectl = hub.kubectl();
    wait_for(&format!("kubectl explain {path}"), Duration::from_mins(1), || async {
        let output = kubectl.run(&["explain", path]).await?;
        Ok(if output.success { Ok(output.stdout) } else { Err(output.stderr) })
    })
    .await
    .unwrap()
}

fn assert_accepted(output: &Output) {
    assert!(output.success, "rejected: {}", output.stderr);
    assert!(!output.stderr.contains("Warning"), "accepted with a warning: {}", output.stderr);
}

fn assert_rejected(case: &str, output: &Output, expected: &[&str]) {
    assert!(!output.success, "{case} was accepted");
    // A 422 response is printed as "… is invalid: …". This rules out a client-side rejection by kubectl.
    assert!(output.stderr.contains("is invalid"), "{case}: not rejected by validation: {}", output.stderr);
    for substring in expected {
        assert!(output.stderr.contains(substring), "{case}: \"{substring}\" not found in: {}", output.stderr);
    }
}
