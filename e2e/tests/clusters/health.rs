//! Health checks and their reported causes: persistent errors, rejected pods, a dead node, and Jobs.

use crate::common::shared::Group;
use crate::common::{
    CANARY, WEST, apply, eventually, kubectl_on, member_kubectl, rollout_of, shared, status, wait_for_phase,
    wait_for_reason, wait_for_run,
};
use crds::{DeadlineState, Phase, ReportOutcome, RolloutAssignment, RolloutAssignmentStatus};
use e2e::playground::Playground;
use kube::Api;

/// An admission webhook without a server, as left by a partially removed operator.
const DEAD_WEBHOOK: &str = r#"
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: left-behind}
webhooks:
- name: gate.left-behind.example.com
  clientConfig: {url: "https://127.0.0.1:9/validate"}
  rules:
  - {apiGroups: ["", apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps, deployments]}
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}
  failurePolicy: Fail
  sideEffects: None
  timeoutSeconds: 2
  admissionReviewVersions: [v1]
"#;

/// A Deployment in its own namespace, so that forbidding its pods affects no other workload.
const LOCKED_WORKLOAD: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: locked}
---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: locked, name: web}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: app, image: 'registry.example.com/web:v1'}]}
";

fn rollout(name: &str, deadline: u32, payload: &str) -> String {
    let strategy =
        format!("{{progressDeadlineSeconds: {deadline}, canary: {{steps: [{{setWeight: 50, pause: 1}}], soak: 0}}}}");
    rollout_of(name, &format!("targetClusters: [{CANARY}, {WEST}]"), payload, &strategy)
}

fn image_rollout(name: &str, deadline: u32, (kind, namespace, workload): (&str, &str, &str)) -> String {
    let image = format!("registry.example.com/{workload}:v2");
    let payload =
        format!("workload: {{kind: {kind}, namespace: {namespace}, name: {workload}, images: {{app: '{image}'}}}}");
    rollout(name, deadline, &payload)
}

fn objects(name: &str, deadline: u32, objects: &[String]) -> String {
    rollout(name, deadline, &format!("forceConflicts: true\n  manifests: [{}]", objects.join(", ")))
}

fn config_map(name: &str, text: &str) -> String {
    format!(
        "{{apiVersion: v1, kind: ConfigMap, metadata: {{namespace: shop, name: {name}}}, data: {{text: '{text}'}}}}"
    )
}

fn job(name: &str, tag: &str) -> String {
    format!(
        "{{apiVersion: batch/v1, kind: Job, metadata: {{namespace: shop, name: {name}}}, spec: {{backoffLimit: 0, template: \
         {{spec: {{restartPolicy: Never, containers: [{{name: app, image: 'registry.example.com/{name}:{tag}'}}]}}}}}}}}"
    )
}

/// Waits until a member's assignment status satisfies the predicate, and returns it.
async fn wait_for_report(
    playground: &Playground,
    (member, rollout): (&str, &str),
    description: &str,
    predicate: impl Fn(&RolloutAssignmentStatus) -> bool,
) -> RolloutAssignmentStatus {
    let api: Api<RolloutAssignment> = Api::all(playground.member(member).unwrap().client().await.unwrap());
    eventually(&format!("{member} to report {description} for {rollout}"), || async {
        let report = api.get_opt(rollout).await?.and_then(|found| found.status).unwrap_or_default();
        Ok(if predicate(&report) { Ok(report) } else { Err(format!("{report:#?}")) })
    })
    .await
}

/// Waits until the canary's agent reports a cause that contains every substring.
async fn wait_for_cause(playground: &Playground, rollout: &str, substrings: &[&str]) -> RolloutAssignmentStatus {
    let has_cause = |report: &RolloutAssignmentStatus| {
        let cause = report.cause.as_ref().map(|cause| cause.message.as_str()).unwrap_or_default();
        substrings.iter().all(|substring| cause.contains(substring))
    };
    wait_for_report(playground, (CANARY, rollout), &format!("{substrings:?}"), has_cause).await
}

static HEALTH: Group = Group::new(&shared::TWO);

#[test]
fn persistent_error_is_reported_until_resolved() {
    HEALTH.run(async |playground| {
        for member in [CANARY, WEST] {
            member_kubectl(playground, member).apply_server_side(&config_map("banner", "old")).await.unwrap();
        }
        member_kubectl(playground, CANARY).apply_server_side(DEAD_WEBHOOK).await.unwrap();
        apply(playground, &objects("banner", 60, &[config_map("banner", "new")])).await;
        apply(playground, &image_rollout("checkout", 10, ("Deployment", "shop", "checkout"))).await;
        let substrings = ["gate.left-behind.example.com", "connection refused"];
        wait_for_cause(playground, "banner", &substrings).await;
        let message = wait_for_reason(playground, "banner", "Rejected").await.waiting_on.unwrap().message;
        assert!(message.contains(CANARY) && message.contains("ConfigMap shop/banner"), "{message}");
        let report = wait_for_cause(playground, "checkout", &substrings).await;
        assert!(report.message.contains("(since 2"), "{}", report.message);
        wait_for_phase(playground, "checkout", Phase::RolledBack).await;
        kubectl_on(playground, CANARY, &["delete", "validatingwebhookconfiguration", "left-behind"]).await;
        wait_for_phase(playground, "banner", Phase::Succeeded).await;
        let report = wait_for_report(playground, (CANARY, "banner"), "Healthy", |report| {
            report.outcome == ReportOutcome::Healthy
        });
        let report = report.await;
        assert_eq!(
            (report.workload.unwrap().unchecked, report.message.as_str()),
            (1, "1 applied without a health check")
        );
        assert_eq!(report.cause, None);
    });
}

#[test]
fn forbidden_pods_report_admission_error() {
    HEALTH.run(async |playground| {
        for member in [CANARY, WEST] {
            member_kubectl(playground, member).apply_server_side(LOCKED_WORKLOAD).await.unwrap();
            kubectl_on(playground, member, &["rollout", "status", "-n", "locked", "deployment/web"]).await;
        }
        let restricted = "pod-security.kubernetes.io/enforce=restricted";
        kubectl_on(playground, CANARY, &["label", "namespace", "locked", restricted]).await;
        apply(playground, &image_rollout("web", 20, ("Deployment", "locked", "web"))).await;
        let report = wait_for_cause(playground, "web", &["pod creation rejected: violates PodSecurity"]).await;
        assert!(report.message.contains("violates PodSecurity"), "{}", report.message);
        wait_for_phase(playground, "web", Phase::RolledBack).await;
    });
}

#[test]
fn dead_node_holds_without_failing() {
    HEALTH.run(async |playground| {
        kubectl_on(playground, CANARY, &["cordon", "node-2"]).await;
        let on_node =
            ["get", "pods", "-n", "shop", "-l", "app=edge", "--field-selector", "spec.nodeName=node-2", "-o", "name"];
        let pod = kubectl_on(playground, CANARY, &on_node).await.trim().to_owned();
        let finalizer = |names: &str| format!(r#"{{"metadata":{{"finalizers":{names}}}}}"#);
        let stuck = finalizer(r#"["example.com/dead"]"#);
        kubectl_on(playground, CANARY, &["patch", "-n", "shop", &pod, "--type=merge", "-p", &stuck]).await;
        kubectl_on(playground, CANARY, &["delete", "-n", "shop", &pod, "--wait=false"]).await;
        apply(playground, &image_rollout("edge", 10, ("DaemonSet", "shop", "edge"))).await;
        let report = wait_for_cause(playground, "edge", &["node 'node-2'", "maxUnavailable"]).await;
        assert_eq!(report.outcome, ReportOutcome::UpdateBlocked);
        assert_eq!(report.deadline.map(|deadline| deadline.state), Some(DeadlineState::Suspended));
        wait_for_reason(playground, "edge", "UpdateBlocked").await;
        // Wait past the progress deadline.
        tokio::time::sleep(std::time::Duration::from_secs(12)).await;
        let held = status(playground, "edge").await.unwrap();
        assert_eq!((held.counts.failed, held.waiting_on.unwrap().reason.as_str()), (0, "UpdateBlocked"));
        kubectl_on(playground, CANARY, &["patch", "-n", "shop", &pod, "--type=merge", "-p", &finalizer("null")]).await;
        wait_for_phase(playground, "edge", Phase::Succeeded).await;
    });
}

#[test]
fn never_ready_job_fails_at_deadline() {
    HEALTH.run(async |playground| {
        apply(playground, &objects("reindex", 20, &[job("reindex", "never-ready-7")])).await;
        wait_for_cause(
            playground,
            "reindex",
            &["Job shop/reindex", "0 of 1 pods succeeded", "is running but not ready"],
        )
        .await;
        let status = wait_for_phase(playground, "reindex", Phase::RolledBack).await;
        assert_eq!(status.counts.failed, 1);
        let existing_job =
            kubectl_on(playground, WEST, &["get", "job", "-n", "shop", "reindex", "--ignore-not-found", "-o", "name"])
                .await;
        assert_eq!(existing_job, "", "no other member gets the Job");
    });
}

/// Runs alone, because [`DEAD_WEBHOOK`] would reject the `ConfigMap`.
#[test]
fn truncated_rejection_keeps_its_reason() {
    HEALTH.run_alone(async |playground| {
        apply(playground, &objects("migrate", 60, &[config_map("schema", "1"), job("migrate", "v1")])).await;
        wait_for_phase(playground, "migrate", Phase::Succeeded).await;
        apply(playground, &objects("migrate", 60, &[config_map("schema", "2"), job("migrate", "v2")])).await;
        let report = wait_for_cause(playground, "migrate", &["Job shop/migrate", "field is immutable"]).await;
        assert!(
            report.message.contains("field is immutable; to replace") && report.message.chars().count() < 200,
            "{}",
            report.message
        );
        for member in [CANARY, WEST] {
            let schema = kubectl_on(
                playground,
                member,
                &["get", "configmap", "-n", "shop", "schema", "-o", "jsonpath={.data.text}"],
            )
            .await;
            assert_eq!(schema, "1", "{member}");
        }
    });
}

/// Runs alone, because [`DEAD_WEBHOOK`] would reject the `ConfigMap`.
#[test]
fn completed_job_is_not_recreated() {
    HEALTH.run_alone(async |playground| {
        apply(playground, &objects("once", 60, &[job("once", "v1")])).await;
        wait_for_phase(playground, "once", Phase::Succeeded).await;
        kubectl_on(playground, CANARY, &["delete", "job", "-n", "shop", "once"]).await;
        // Another change to the rollout reapplies its objects, except for the completed Job.
        apply(playground, &objects("once", 60, &[job("once", "v1"), config_map("after", "1")])).await;
        wait_for_run(playground, "once", 2, Phase::Succeeded).await;
        let existing_job = |member| {
            kubectl_on(playground, member, &["get", "job", "-n", "shop", "once", "--ignore-not-found", "-o", "name"])
        };
        assert_eq!((existing_job(CANARY).await.as_str(), existing_job(WEST).await.trim()), ("", "job.batch/once"));
    });
}
