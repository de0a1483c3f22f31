//! Health that means it works, and the reason where it doesn't: errors that last, pods that can't be made, a dead node,
//! Jobs.

use crate::common::{
    CANARY, WEST, apply, eventually, kubectl, on, rollout_of, shared, status, until_phase, until_run, until_waiting,
};
use crds::{DeadlineState, Phase, ReportOutcome, RolloutAssignment, RolloutAssignmentStatus};
use e2e::playground::Playground;
use kube::Api;

/// An admission webhook whose server is gone, as after a half-removed operator.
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

/// A namespace whose pods can be forbidden without harm to others.
const LOCKED: &str = "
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
    let strategy = format!(
        "{{progressDeadlineSeconds: {deadline}, canary: {{steps: [{{setWeight: 50, pause: 1}}], soakSeconds: 0}}}}"
    );
    rollout_of(name, &format!("targetClusters: [{CANARY}, {WEST}]"), payload, &strategy)
}

fn images(name: &str, deadline: u32, (kind, namespace, workload): (&str, &str, &str)) -> String {
    let image = format!("registry.example.com/{workload}:v2");
    let payload =
        format!("workload: {{kind: {kind}, namespace: {namespace}, name: {workload}, images: {{app: '{image}'}}}}");
    rollout(name, deadline, &payload)
}

fn objects(name: &str, deadline: u32, objects: &[String]) -> String {
    rollout(name, deadline, &format!("forceConflicts: true\n  manifests: [{}]", objects.join(", ")))
}

fn config(name: &str, text: &str) -> String {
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

/// Waits until the agent of a member says so, and answers all that it says.
async fn until_said(
    playground: &Playground,
    (member, rollout): (&str, &str),
    what: &str,
    wanted: impl Fn(&RolloutAssignmentStatus) -> bool,
) -> RolloutAssignmentStatus {
    let api: Api<RolloutAssignment> = Api::all(playground.member(member).unwrap().client().await.unwrap());
    eventually(&format!("{member} to say of {rollout} {what}"), || async {
        let said = api.get_opt(rollout).await?.and_then(|found| found.status).unwrap_or_default();
        Ok(if wanted(&said) { Ok(said) } else { Err(format!("{said:#?}")) })
    })
    .await
}

/// Waits until the agent of the canary names a cause with all these words.
async fn until_cause(playground: &Playground, rollout: &str, words: &[&str]) -> RolloutAssignmentStatus {
    let names = |said: &RolloutAssignmentStatus| {
        let cause = said.cause.as_ref().map(|cause| cause.message.as_str()).unwrap_or_default();
        words.iter().all(|word| cause.contains(word))
    };
    until_said(playground, (CANARY, rollout), &format!("{words:?}"), names).await
}

#[test]
fn health_means_that_it_works_and_says_why_not() {
    shared::TWO.run(async |playground| {
        for member in [CANARY, WEST] {
            kubectl(playground, member)
                .apply_server_side(&format!("{LOCKED}---\n{}", config("banner", "old")))
                .await
                .unwrap();
            on(playground, member, &["rollout", "status", "-n", "locked", "deployment/web"]).await;
        }
        // They are about different objects, so all wait at once.
        tokio::join!(
            an_error_that_lasts_is_said_while_it_lasts(playground),
            pods_that_are_forbidden_say_by_whom(playground),
            a_dead_node_holds_its_member_and_fails_nobody(playground),
            a_job_whose_pods_never_start_fails_at_its_deadline(playground),
        );
        a_refusal_keeps_its_useful_end(playground).await;
        a_job_that_is_gone_after_it_was_complete_is_done(playground).await;
    });
}

async fn an_error_that_lasts_is_said_while_it_lasts(playground: &Playground) {
    kubectl(playground, CANARY).apply_server_side(DEAD_WEBHOOK).await.unwrap();
    apply(playground, &objects("banner", 60, &[config("banner", "new")])).await;
    apply(playground, &images("checkout", 10, ("Deployment", "shop", "checkout"))).await;
    let words = ["gate.left-behind.example.com", "connection refused"];
    until_cause(playground, "banner", &words).await;
    let message = until_waiting(playground, "banner", "Refused").await.waiting_on.unwrap().message;
    assert!(message.contains(CANARY) && message.contains("ConfigMap shop/banner"), "{message}");
    let said = until_cause(playground, "checkout", &words).await;
    assert!(said.message.contains("(since 2"), "{}", said.message);
    until_phase(playground, "checkout", Phase::RolledBack).await;
    on(playground, CANARY, &["delete", "validatingwebhookconfiguration", "left-behind"]).await;
    until_phase(playground, "banner", Phase::Succeeded).await;
    let said =
        until_said(playground, (CANARY, "banner"), "that it is healthy", |said| said.outcome == ReportOutcome::Healthy);
    let said = said.await;
    assert_eq!((said.workload.unwrap().unchecked, said.message.as_str()), (1, "1 applied, not checked"));
    assert_eq!(said.cause, None);
}

async fn pods_that_are_forbidden_say_by_whom(playground: &Playground) {
    let restricted = "pod-security.kubernetes.io/enforce=restricted";
    on(playground, CANARY, &["label", "namespace", "locked", restricted]).await;
    apply(playground, &images("web", 20, ("Deployment", "locked", "web"))).await;
    let said = until_cause(playground, "web", &["its pods are refused: violates PodSecurity"]).await;
    assert!(said.message.contains("violates PodSecurity"), "{}", said.message);
    until_phase(playground, "web", Phase::RolledBack).await;
}

async fn a_dead_node_holds_its_member_and_fails_nobody(playground: &Playground) {
    on(playground, CANARY, &["cordon", "node-2"]).await;
    let on_node =
        ["get", "pods", "-n", "shop", "-l", "app=edge", "--field-selector", "spec.nodeName=node-2", "-o", "name"];
    let pod = on(playground, CANARY, &on_node).await.trim().to_owned();
    let finalizer = |names: &str| format!(r#"{{"metadata":{{"finalizers":{names}}}}}"#);
    let stuck = finalizer(r#"["example.com/dead"]"#);
    on(playground, CANARY, &["patch", "-n", "shop", &pod, "--type=merge", "-p", &stuck]).await;
    on(playground, CANARY, &["delete", "-n", "shop", &pod, "--wait=false"]).await;
    apply(playground, &images("edge", 10, ("DaemonSet", "shop", "edge"))).await;
    let said = until_cause(playground, "edge", &["node 'node-2'", "maxUnavailable"]).await;
    assert_eq!(said.outcome, ReportOutcome::PodDeletionByOwner);
    assert_eq!(said.deadline.map(|deadline| deadline.state), Some(DeadlineState::Suspended));
    until_waiting(playground, "edge", "PodDeletionByOwner").await;
    // Longer than the deadline.
    tokio::time::sleep(std::time::Duration::from_secs(12)).await;
    let held = status(playground, "edge").await.unwrap();
    assert_eq!((held.counts.failed, held.waiting_on.unwrap().reason.as_str()), (0, "PodDeletionByOwner"));
    on(playground, CANARY, &["patch", "-n", "shop", &pod, "--type=merge", "-p", &finalizer("null")]).await;
    until_phase(playground, "edge", Phase::Succeeded).await;
}

async fn a_job_whose_pods_never_start_fails_at_its_deadline(playground: &Playground) {
    apply(playground, &objects("reindex", 20, &[job("reindex", "never-ready-7")])).await;
    until_cause(playground, "reindex", &["Job shop/reindex", "0 of 1 pods have succeeded", "runs, but is not ready"])
        .await;
    let status = until_phase(playground, "reindex", Phase::RolledBack).await;
    assert_eq!(status.counts.failed, 1);
    let there =
        on(playground, WEST, &["get", "job", "-n", "shop", "reindex", "--ignore-not-found", "-o", "name"]).await;
    assert_eq!(there, "", "nobody else gets it");
}

async fn a_refusal_keeps_its_useful_end(playground: &Playground) {
    apply(playground, &objects("migrate", 60, &[config("schema", "1"), job("migrate", "v1")])).await;
    until_phase(playground, "migrate", Phase::Succeeded).await;
    apply(playground, &objects("migrate", 60, &[config("schema", "2"), job("migrate", "v2")])).await;
    let said = until_cause(playground, "migrate", &["Job shop/migrate", "field is immutable"]).await;
    assert!(said.message.ends_with("field is immutable") && said.message.chars().count() < 200, "{}", said.message);
    for member in [CANARY, WEST] {
        let schema =
            on(playground, member, &["get", "configmap", "-n", "shop", "schema", "-o", "jsonpath={.data.text}"]).await;
        assert_eq!(schema, "1", "{member}");
    }
}

async fn a_job_that_is_gone_after_it_was_complete_is_done(playground: &Playground) {
    apply(playground, &objects("once", 60, &[job("once", "v1")])).await;
    until_phase(playground, "once", Phase::Succeeded).await;
    on(playground, CANARY, &["delete", "job", "-n", "shop", "once"]).await;
    // A change elsewhere in the rollout has its objects applied again, all but this one.
    apply(playground, &objects("once", 60, &[job("once", "v1"), config("after", "1")])).await;
    until_run(playground, "once", 2, Phase::Succeeded).await;
    let there =
        |member| on(playground, member, &["get", "job", "-n", "shop", "once", "--ignore-not-found", "-o", "name"]);
    assert_eq!((there(CANARY).await.as_str(), there(WEST).await.trim()), ("", "job.batch/once"));
}
