//! Scaling, evictions and restarts after a member has become healthy hold the run, whereas crashing pods fail it.

use crds::Phase;
use e2e::playground::Playground;
use serde_json::{Value, json};

use crate::common::{
    CANARY, WEST, apply, delete_and_withdraw, kubectl_on, member_kubectl, rollout_of, shared, wait_for_describe,
    wait_for_phase, wait_for_reason,
};
use crate::fields::{APPLICATIONS, install_crds};

const DEPLOYMENTS: [&str; 3] = ["scaled", "starved", "crashing"];

/// Returns a workload with two pods. The host port allows one pod on each of a member's three nodes.
fn workload(kind: &str, name: &str, port: u16) -> Value {
    let ports = [json!({"containerPort": port, "hostPort": port})];
    let container = json!({"name": "app", "image": "registry.example.com/app:v1", "ports": ports});
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}});
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"namespace": "shop", "name": name},
           "spec": {"replicas": 2, "selector": {"matchLabels": {"app": name}}, "template": template}})
}

async fn on_canary(playground: &Playground, command: &str) -> String {
    kubectl_on(playground, CANARY, &format!("-n shop {command}").split(' ').collect::<Vec<_>>()).await
}

async fn autoscale(playground: &Playground, object: &str, replicas: u8) {
    let patch = json!({"spec": {"replicas": replicas}});
    let flags = "--subresource=scale --field-manager=kube-controller-manager --type=merge";
    on_canary(playground, &format!("patch {object} {flags} -p {patch}")).await;
}

/// Makes one scheduled pod of a workload unready.
async fn set_container_waiting(playground: &Playground, name: &str, reason: &str) {
    let list = format!("get pods -l app={name} --field-selector=status.phase=Running -o name");
    let pods = on_canary(playground, &list).await;
    let container = json!({"name": "app", "image": "app", "imageID": "app", "ready": false, "restartCount": 0,
                           "state": {"waiting": {"reason": reason}}});
    let patch =
        json!({"status": {"conditions": [{"type": "Ready", "status": "False"}], "containerStatuses": [container]}});
    let pod = pods.lines().next().unwrap();
    on_canary(playground, &format!("patch {pod} --subresource=status --type=merge -p {patch}")).await;
}

/// Starts a rollout that waits after the canary.
async fn start(playground: &Playground, name: &str, payload: &str) {
    let steps = "[{setWeight: 50, pause: 1, approval: Required}]";
    let strategy = format!("{{unhealthyGracePeriodSeconds: 8, canary: {{steps: {steps}, soak: 0}}}}");
    apply(playground, &rollout_of(name, &format!("targetClusters: [{CANARY}, {WEST}]"), payload, &strategy)).await;
    wait_for_reason(playground, name, "Approval").await;
}

/// Starts a rollout, and then asks for a pod for which there is no node.
async fn start_and_scale_up(playground: &Playground, kind: &str, name: &str, payload: &str) {
    start(playground, name, payload).await;
    autoscale(playground, &format!("{kind}/{name}"), 4).await;
    wait_for_reason(playground, name, "MemberDisrupted").await;
}

async fn start_deployment(playground: &Playground, name: &str) {
    let images = "{app: 'registry.example.com/app:v2'}";
    let payload = format!("workload: {{kind: Deployment, namespace: shop, name: {name}, images: {images}}}");
    start_and_scale_up(playground, "deployment", name, &payload).await;
}

/// Starts a rollout of an Argo CD `Application` that manages the Deployment `scaled`.
async fn start_application(playground: &Playground) {
    let resources = [json!({"group": "apps", "kind": "Deployment", "namespace": "shop", "name": "scaled"})];
    let application = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
        "metadata": {"namespace": "shop", "name": "parent"},
        "spec": {"source": {"targetRevision": "v1"}, "syncPolicy": {"automated": {}}},
        "status": {"sync": {"status": "Synced"}, "health": {"status": "Healthy"}, "resources": resources,
                   "operationState": {"phase": "Succeeded"}}});
    for member in [CANARY, WEST] {
        let kubectl = member_kubectl(playground, member);
        install_crds(&kubectl, &[APPLICATIONS]).await;
        kubectl.apply_server_side(&application.to_string()).await.unwrap();
    }
    let target = "apiVersion: argoproj.io/v1alpha1, kind: Application, namespace: shop, name: parent";
    let payload = format!("workload: {{{target}, set: [{{path: spec.source.targetRevision, value: v2}}]}}");
    start(playground, "parent", &payload).await;
}

async fn set_application_health(playground: &Playground, health: &str) {
    let patch = json!({"status": {"health": {"status": health}}});
    on_canary(playground, &format!("patch application/parent --type=merge -p {patch}")).await;
}

/// During the scale-up of `scaled`, a pod waits for a node (fluxcd/flagger#944), an image pull is throttled
/// (cortexlabs/cortex#1989), and the Argo CD `Application` is `Progressing` (akuity/kargo#5108).
#[test]
#[ignore = "make test-long"]
fn rule_28_disruptions_hold_the_run_and_crashes_fail_it() {
    shared::TWO.run(async |playground| {
        let items: Vec<Value> =
            (7001..).zip(DEPLOYMENTS).map(|(port, name)| workload("Deployment", name, port)).collect();
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string();
        for member in [CANARY, WEST] {
            member_kubectl(playground, member).apply_server_side(&list).await.unwrap();
        }
        let manifests = format!("manifests: [{}]", workload("ReplicaSet", "listed", 7000));
        tokio::join!(crash_during_scale_up_fails(playground), async {
            tokio::join!(
                start_deployment(playground, "scaled"),
                start_and_scale_up(playground, "replicaset", "listed", &manifests),
                Box::pin(start_application(playground)),
            );
            set_container_waiting(playground, "scaled", "ErrImagePull").await;
            set_application_health(playground, "Progressing").await;
            // This outlasts the grace period of the other three.
            disruption_fails_at_the_deadline(playground).await;
        });
        wait_for_reason(playground, "parent", "MemberDisrupted").await;
        set_application_health(playground, "Healthy").await;
        wait_for_reason(playground, "parent", "Approval").await;
        on_canary(playground, "rollout restart deployment/scaled").await;
        on_canary(playground, "delete pods -l app=listed --wait=false").await;
        tokio::join!(recovers(playground, "deployment", "scaled"), recovers(playground, "replicaset", "listed"));

        delete_and_withdraw(playground, "--all").await;
        for member in [CANARY, WEST] {
            let objects =
                ["deploy/scaled", "deploy/starved", "deploy/crashing", "replicaset/listed", "application/parent"];
            kubectl_on(playground, member, &[&["delete", "-n", "shop"][..], &objects].concat()).await;
        }
    });
}

async fn crash_during_scale_up_fails(playground: &Playground) {
    start_deployment(playground, "crashing").await;
    set_container_waiting(playground, "crashing", "CrashLoopBackOff").await;
    wait_for_describe(playground, "crashing", &["was unhealthy for 8s", "CrashLoopBackOff"]).await;
    autoscale(playground, "deployment/crashing", 1).await;
    wait_for_phase(playground, "crashing", Phase::RolledBack).await;
}

async fn disruption_fails_at_the_deadline(playground: &Playground) {
    start_deployment(playground, "starved").await;
    let patch = r#"{"spec": {"rolloutStrategy": {"progressDeadlineSeconds": 10}}}"#;
    playground.kubectl().ok(&["patch", "csro", "starved", "--type=merge", "-p", patch]).await.unwrap();
    wait_for_describe(playground, "starved", &["was disrupted for 10s"]).await;
    autoscale(playground, "deployment/starved", 1).await;
}

async fn recovers(playground: &Playground, kind: &str, name: &str) {
    wait_for_reason(playground, name, "MemberDisrupted").await;
    autoscale(playground, &format!("{kind}/{name}"), 1).await;
    wait_for_reason(playground, name, "Approval").await;
    playground.plugin().ok(&["approve", name]).await.unwrap();
    assert_eq!(wait_for_phase(playground, name, Phase::Succeeded).await.counts.failed, 0);
    assert_eq!(on_canary(playground, &format!("get {kind}/{name} -o jsonpath={{.spec.replicas}}")).await, "1");
}
