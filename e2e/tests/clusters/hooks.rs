//! Install and upgrade hooks, and the adoption of releases that Helm installed.

use crds::{Phase, ReportOutcome};
use e2e::assets::Tool;
use e2e::kubectl::Kubectl;
use e2e::playground::Playground;
use serde_json::{Value, json};

use crate::common::shared::Group;
use crate::common::{
    EAST, apply, assert_contains_all, assets, assignment, eventually, kubectl_on, member_kubectl, rollout_of, shared,
    wait_for_describe, wait_for_output, wait_for_reason, wait_for_run,
};

const PRE: &str = "pre-install,pre-upgrade";
const ALL: &str = "pre-install,pre-upgrade,post-install,post-upgrade";
const MANUAL: &str = "rollback: {mode: Manual}";
const AGENT: &str = "prod-us-east/agent";

pub fn object(version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    (fields["apiVersion"], fields["kind"], fields["metadata"]) = (json!(version), json!(kind), json!({"name": name}));
    fields
}

pub fn config(name: &str, value: &str) -> Value {
    object("v1", "ConfigMap", name, json!({"data": {"value": value}}))
}

fn pod_spec(tag: &str, restart: &str) -> Value {
    json!({"restartPolicy": restart, "containers": [{"name": "app", "image": format!("registry.example.com/app:{tag}")}]})
}

pub fn deployment(tag: &str) -> Value {
    let template = json!({"metadata": {"labels": {"app": "app"}}, "spec": pod_spec(tag, "Always")});
    object(
        "apps/v1",
        "Deployment",
        "app",
        json!({"spec": {"selector": {"matchLabels": {"app": "app"}}, "template": template}}),
    )
}

pub fn annotate(mut object: Value, key: &str, value: &str) -> Value {
    object["metadata"]["annotations"][key] = json!(value);
    object
}

pub fn hook(object: Value, events: &str) -> Value {
    annotate(object, "helm.sh/hook", events)
}

fn job(name: &str, events: &str, tag: &str) -> Value {
    let spec = json!({"backoffLimit": 0, "template": {"spec": pod_spec(tag, "Never")}});
    hook(object("batch/v1", "Job", name, json!({"spec": spec})), events)
}

/// Returns the hooks that give a Job its account and permissions.
fn account(verb: &str) -> Vec<Value> {
    let rules = json!({"rules": [{"apiGroups": [""], "resources": ["configmaps"], "verbs": [verb]}]});
    let binding = json!({"subjects": [{"kind": "ServiceAccount", "name": "runner"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "runner"}});
    let objects = [
        object("rbac.authorization.k8s.io/v1", "RoleBinding", "runner", binding),
        object("rbac.authorization.k8s.io/v1", "Role", "runner", rules),
        object("v1", "ServiceAccount", "runner", json!({})),
    ];
    objects.map(|object| annotate(hook(object, ALL), "helm.sh/hook-delete-policy", "hook-succeeded")).into()
}

/// A rollout whose objects are in a namespace of the same name.
pub struct Release<'a> {
    pub playground: &'a Playground,
    pub name: &'a str,
}

impl Release<'_> {
    pub async fn apply(&self, objects: &[Value], settings: &str) {
        let mut objects = objects.to_vec();
        for object in objects.iter_mut().filter(|object| object["kind"] != "CustomResourceDefinition") {
            object["metadata"]["namespace"] = json!(self.name);
        }
        objects.push(object("v1", "Namespace", self.name, json!({})));
        let payload = format!("manifests: {}\n  {settings}", json!(objects));
        let strategy = "{canary: {steps: [{setWeight: 100}], soak: 0}}";
        apply(self.playground, &rollout_of(self.name, &format!("targetClusters: [{EAST}]"), &payload, strategy)).await;
    }

    pub async fn wait_for_run(&self, run: i64, phase: Phase) {
        wait_for_run(self.playground, self.name, run, phase).await;
    }

    pub async fn roll_out(&self, objects: &[Value], run: i64, phase: Phase) {
        self.apply(objects, "").await;
        self.wait_for_run(run, phase).await;
    }

    pub async fn kubectl(&self, arguments: &[&str]) -> String {
        kubectl_on(self.playground, EAST, &[&["-n", self.name], arguments].concat()).await
    }

    pub async fn get(&self, object: &str, path: &str) -> String {
        self.kubectl(&["get", object, "--ignore-not-found", &format!("-o=jsonpath={{{path}}}")]).await
    }

    pub async fn wait_for(&self, object: &str, path: &str, expected: &str) {
        let get = ["get", "-n", self.name, object, "--ignore-not-found", &format!("-o=jsonpath={{{path}}}")];
        wait_for_output(&member_kubectl(self.playground, EAST), &get, expected).await;
    }

    /// Waits for a report on the current assignment.
    pub async fn wait_for_report(&self, outcome: ReportOutcome, text: &str) {
        eventually(&format!("{} to report {text}", self.name), || async {
            let assigned = assignment(self.playground, EAST, self.name).await?;
            let status = assigned.status.unwrap_or_default();
            let is_match =
                (status.fence, status.outcome) == (assigned.spec.fence, outcome) && status.message.contains(text);
            Ok(if is_match { Ok(()) } else { Err(format!("{status:?}")) })
        })
        .await;
    }

    /// Waits until exactly these Jobs have started a pod, in this order. Events outlive the Jobs.
    pub async fn wait_for_jobs(&self, expected: &str) {
        let selector = "--field-selector=reason=SuccessfulCreate,involvedObject.kind=Job";
        let output = "-o=jsonpath={.items[*].involvedObject.name}";
        let get = ["get", "events", "-n", self.name, selector, "--sort-by=.metadata.resourceVersion", output];
        wait_for_output(&member_kubectl(self.playground, EAST), &get, expected).await;
    }
}

#[test]
fn rule_64_hooks_run_once_in_order_and_never_in_a_rollback() {
    shared::ONE.run(async |playground| {
        let release = Release { playground, name: "hooks-order" };
        let revision = |value: &str, tag: &str| {
            let mut install = job("install", "pre-install", "v1");
            install["spec"]["suspend"] = json!(true);
            install["spec"]["ttlSecondsAfterFinished"] = json!(0);
            install["spec"]["template"]["spec"]["serviceAccountName"] = json!("runner");
            let both = annotate(job("both", ALL, "v1"), "helm.sh/hook-weight", "10");
            [vec![config("app", value), both, install, job("verify", "post-upgrade", tag)], account("get")].concat()
        };
        release.apply(&revision("one", "v1"), "").await;
        release.wait_for_report(ReportOutcome::Progressing, "pre-install hook Job hooks-order/install").await;
        assert_eq!(release.get("configmap/app", ".data.value").await, "");
        // The Job finishes and the assignment is reissued while the agent is down.
        playground.stop_part(AGENT).await.unwrap();
        release.kubectl(&["patch", "job/install", "-p", r#"{"spec":{"suspend":false}}"#]).await;
        release.wait_for("job/install", ".status.succeeded", "1").await;
        release.apply(&revision("one", "v1"), "forceConflicts: true").await;
        playground.start_part(AGENT).await.unwrap();
        release.wait_for_run(1, Phase::Succeeded).await;
        release.wait_for_jobs("install both both").await;
        release.wait_for("jobs,roles,rolebindings", ".items[*].metadata.name", "both").await;

        release.roll_out(&revision("two", "fails"), 2, Phase::RolledBack).await;
        wait_for_describe(playground, release.name, &["post-upgrade hook Job hooks-order/verify failed"]).await;
        assert_eq!(release.get("configmap/app", ".data.value").await, "one");
        assert_eq!(release.get("jobs,roles", ".items[*].metadata.name").await, "both verify");
        release.roll_out(&revision("one", "v1"), 3, Phase::Succeeded).await;
        release.kubectl(&["delete", "job/both", "configmap/app"]).await;
        release.wait_for("configmap/app", ".data.value", "one").await;
        release.wait_for_jobs("install both both both verify").await;

        // Only a hook differs from the accepted revision.
        release.roll_out(&revision("one", "fails"), 4, Phase::RolledBack).await;
        release.roll_out(&revision("one", "v2"), 5, Phase::Succeeded).await;
        release.wait_for_jobs("install both both both verify both verify both verify both").await;
    });
}

static HOOKS: Group = Group::new(&shared::ONE);

#[test]
#[ignore = "make test-long"]
fn rule_64_failed_installation_is_repeated() {
    HOOKS.run(async |playground| {
        let release = Release { playground, name: "hooks-install" };
        let revision = |verb: &str, tag: &str| {
            let job = annotate(job("install", "pre-install", tag), "helm.sh/hook-delete-policy", "hook-failed");
            [vec![config("app", "one"), job], account(verb)].concat()
        };
        release.apply(&revision("escalate", "v1"), "").await;
        release.wait_for_report(ReportOutcome::Rejected, "the verb 'escalate'").await;
        assert_eq!(release.get("namespace/hooks-install", ".kind").await, "");
        release.roll_out(&revision("get", "fails"), 2, Phase::RolledBack).await;
        assert_eq!(release.get("jobs,roles", ".items[*].kind").await, "");
        release.roll_out(&revision("get", "v1"), 3, Phase::Succeeded).await;
        release.wait_for_jobs("install install").await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_64_deleted_pod_fails_until_retried() {
    HOOKS.run(async |playground| {
        let release = Release { playground, name: "hooks-pod" };
        let pod = hook(object("v1", "Pod", "check", json!({"spec": pod_spec("v1", "Never")})), PRE);
        release.apply(&[config("app", "one"), pod], MANUAL).await;
        release.wait_for_report(ReportOutcome::Progressing, "Pod hooks-pod/check: running").await;
        release.kubectl(&["delete", "pod/check"]).await;
        let status = wait_for_reason(release.playground, release.name, "ProgressDeadlineExceeded").await;
        assert_contains_all(&status.waiting_on.unwrap().message, &["A hook failed", "deleted before its result"]);
        release.playground.plugin().ok(&["retry", release.name, "--reason", "deleted by mistake"]).await.unwrap();
        release.wait_for("pod/check", ".status.phase", "Running").await;
        release
            .kubectl(&["patch", "pod/check", "--subresource=status", "-p", r#"{"status":{"phase":"Succeeded"}}"#])
            .await;
        release.wait_for_run(1, Phase::Succeeded).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_64_post_hooks_wait_for_objects() {
    HOOKS.run(async |playground| {
        let release = Release { playground, name: "hooks-wait" };
        let seed = job("seed", "post-install,post-upgrade", "v1");
        release.apply(&[deployment("never-ready"), seed.clone()], "").await;
        release.wait_for_report(ReportOutcome::Progressing, "post-install hooks are waiting").await;
        assert_eq!(release.get("job/seed", ".kind").await, "");
        release.apply(&[deployment("never-ready"), annotate(seed, "rollout.example.com/hook-wait", "false")], "").await;
        release.wait_for_jobs("seed").await;

        // The deadline covers a hook that never finishes.
        release.apply(&[deployment("v1"), job("stuck", PRE, "never-ready")], "").await;
        release.wait_for_report(ReportOutcome::Progressing, "pre-upgrade hook Job hooks-wait/stuck").await;
        let patch = r#"{"spec":{"rolloutStrategy":{"progressDeadlineSeconds":5,"minReadySeconds":0}}}"#;
        release.playground.kubectl().ok(&["patch", "csro", release.name, "--type=merge", "-p", patch]).await.unwrap();
        release.wait_for_run(3, Phase::RolledBack).await;
        assert_eq!(release.get("deployments,jobs", ".items[*].metadata.name").await, "seed stuck");
    });
}

#[test]
#[ignore = "make test-long"]
fn helm_release_is_adopted_upgraded_and_rolled_back() {
    shared::ONE.run(async |playground| {
        tokio::join!(
            adopt(Release { playground, name: "helm-client-side" }, "--server-side=false"),
            adopt(Release { playground, name: "helm-server-side" }, "--server-side=true"),
            adopt_by_force(Release { playground, name: "helm-forced" }),
        );
    });
}

const CONTAINER: &str = ".spec.template.spec.containers[0]";

/// Returns a chart's objects. Only version `v1` has an environment variable and the `ConfigMap` `kept`.
fn chart(tag: &str) -> Vec<Value> {
    let service = object("v1", "Service", "app", json!({"spec": {"ports": [{"port": 80}]}}));
    let mut objects = vec![
        deployment(tag),
        service,
        job("migrate", PRE, "v1"),
        hook(config("script", tag), PRE),
        job("verify", "post-upgrade", tag),
    ];
    if tag == "v1" {
        // The API server adds a default to this atomic field, which makes the same manifest conflict.
        objects[0]["spec"]["template"]["spec"]["containers"][0]["env"] =
            json!([{"name": "LEGACY", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]);
        objects.push(annotate(config("kept", tag), "helm.sh/resource-policy", "keep"));
    }
    objects
}

async fn helm_install(release: &Release<'_>, mode: &str) {
    let dir = release.playground.dir().join(release.name);
    std::fs::create_dir_all(dir.join("templates")).unwrap();
    std::fs::write(dir.join("Chart.yaml"), "{apiVersion: v2, name: app, version: 1.0.0}").unwrap();
    for (index, object) in chart("v1").iter().enumerate() {
        std::fs::write(dir.join(format!("templates/{index}.yaml")), object.to_string()).unwrap();
    }
    let helm = Kubectl::new(assets().await.path(Tool::Helm), release.playground.member(EAST).unwrap().kubeconfig());
    helm.ok(&["install", "app", dir.to_str().unwrap(), "-n", release.name, "--create-namespace", "--wait", mode])
        .await
        .unwrap();
}

async fn adopt(release: Release<'_>, mode: &str) {
    helm_install(&release, mode).await;
    let identities = async || {
        let pods = release.kubectl(&["get", "pods", "-l", "app=app", "-o=jsonpath={.items[*].metadata.uid}"]).await;
        let record = release.get("secret/sh.helm.release.v1.app.v1", ".metadata.resourceVersion").await;
        [
            pods,
            record,
            release.get("job/migrate", ".metadata.uid").await,
            release.get("configmap/script", ".metadata.uid").await,
        ]
    };
    let (before, spec) = (identities().await, release.get("deployment/app", ".spec").await);
    assert!(!before.contains(&String::new()), "{before:?}");
    release.roll_out(&chart("v1"), 1, Phase::Succeeded).await;
    assert_eq!(identities().await, before);
    release.wait_for_jobs(&format!("migrate migrate-{:.8} verify", crds::short_sha256("migrate"))).await;

    release.roll_out(&chart("fails"), 2, Phase::RolledBack).await;
    assert_eq!(release.get("deployment/app", ".spec").await, spec);
    release.roll_out(&chart("v2"), 3, Phase::Succeeded).await;
    assert_upgraded(&release).await;
    assert_eq!(identities().await[1..], before[1..]);
}

async fn adopt_by_force(release: Release<'_>) {
    helm_install(&release, "--server-side=true").await;
    release.apply(&chart("v2"), "").await;
    release.wait_for_report(ReportOutcome::Rejected, "owned by 'helm' and would be removed").await;
    release.apply(&chart("v2"), "forceConflicts: true").await;
    release.wait_for_run(1, Phase::Succeeded).await;
    assert_upgraded(&release).await;
}

async fn assert_upgraded(release: &Release<'_>) {
    let container = release.get("deployment/app", CONTAINER).await;
    assert!(container.contains("app:v2") && !container.contains("LEGACY"), "{container}");
    assert_contains_all(&release.get("deployment/app", ".metadata.annotations").await, &["meta.helm.sh/release-name"]);
    assert_eq!(release.get("configmaps", ".items[*].data.value").await, "v1 v2");
}
