//! A revision that changes a `ConfigMap` restarts the pods that read it.
//!
//! The simulator leaves these pods unready. [`start_pods`] stands in for an application that reads its configuration once.

use std::collections::BTreeSet;
use std::time::Duration;

use crds::Phase;
use crds::config_changes::RESTART_ANNOTATION;
use e2e::playground::Playground;
use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, join_all};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::common::pods::{PodView, Pods, TEMPORARY, apply_objects, delete_workloads, workload};
use crate::common::{
    CANARY, WEST, apply, assert_contains_all, assignment, controllers, eventually, kubectl_on, rollout_of, shared,
    wait_for_reason, wait_for_run, wait_until_applied,
};

/// The color with which a pod never becomes ready.
const INVALID: &str = "invalid";
const REPLICAS: usize = 2;

const ALL_AT_ONCE: &str = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100}], soak: 0}}";
const WITH_APPROVAL: &str =
    "{minReadySeconds: 0, canary: {steps: [{setWeight: 50, pause: 1, approval: Required}], soak: 0}}";
const WITH_DEADLINE: &str = "{progressDeadlineSeconds: 15, minReadySeconds: 0, canary: {steps: [{setWeight: 50}]}}";

#[test]
#[ignore = "make test-long"]
fn rule_84_only_a_changed_config_map_restarts_pods() {
    shared::TWO.run(async |playground| {
        let cases = vec![
            change_restarts_in_waves(playground).boxed_local(),
            strategy_and_annotation_decide_the_restart(playground).boxed_local(),
            annotation_ends_the_hold(playground, "true").boxed_local(),
            annotation_ends_the_hold(playground, "false").boxed_local(),
        ];
        run_cases(playground, cases).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_84_rollback_leaves_no_pod_with_the_rejected_config() {
    shared::TWO.run(async |playground| {
        let cases = vec![
            abort_and_rollback_restart_again(playground).boxed_local(),
            bad_config_stops_at_the_canary(playground).boxed_local(),
            rollback_replaces_an_exposed_pod(playground).boxed_local(),
            rollback_waits_for_an_exposed_pod_that_may_not_restart(playground).boxed_local(),
        ];
        run_cases(playground, cases).await;
    });
}

async fn change_restarts_in_waves(playground: &Playground) {
    let name = "config-waves";
    for member in [CANARY, WEST] {
        apply_objects(playground, member, &application(name, "red")).await;
        Pods::of_workload(playground, member, name).await.wait_for(REPLICAS, "ready", PodView::is_ready).await;
    }
    let red = snapshots(playground, name).await;
    release(playground, name, 1, &application(name, "red")).await;
    wait_until_applied(playground, &[CANARY, WEST], name).await;
    assert_eq!(snapshots(playground, name).await, red, "adoption restarts nothing");
    drift_and_unrelated_revision_restart_nothing(playground, name, 2, "red").await;

    apply(playground, &rollout(name, &application(name, "blue"), WITH_APPROVAL)).await;
    wait_for_reason(playground, name, "Approval").await;
    let halfway = snapshots(playground, name).await;
    halfway[0].assert_replaced(&red[0], "blue");
    assert_eq!(halfway[1], red[1]);

    playground.plugin().ok(&["approve", name]).await.unwrap();
    wait_for_run(playground, name, 3, Phase::Succeeded).await;
    let blue = snapshots(playground, name).await;
    assert_eq!(blue[0], halfway[0], "the canary restarts only once");
    blue[1].assert_replaced(&red[1], "blue");
    drift_and_unrelated_revision_restart_nothing(playground, name, 4, "blue").await;

    kubectl_on(playground, CANARY, &["rollout", "undo", "-n", "shop", "deployment", name]).await;
    crate::drift::wait_for_repair_event(playground, name).await;
}

async fn drift_and_unrelated_revision_restart_nothing(playground: &Playground, name: &str, run: i64, color: &str) {
    let before = snapshots(playground, name).await;
    let patch = r#"{"data": {"COLOR": "black"}}"#;
    kubectl_on(playground, CANARY, &["patch", "-n", "shop", "configmap", name, "--type=merge", "-p", patch]).await;
    eventually("the drift to be corrected", || async {
        let live = read_color(playground, CANARY, name).await?;
        Ok(if live == color { Ok(()) } else { Err(live) })
    })
    .await;
    assert_eq!(snapshots(playground, name).await, before, "drift correction restarts nothing");

    let [config, mut deployment] = application(name, color);
    // This makes the agent apply the Deployment again.
    deployment["metadata"]["labels"]["release"] = json!(color);
    release(playground, name, run, &[config, deployment, config_map("config-unread", color)]).await;
    assert_eq!(snapshots(playground, name).await, before, "an unrelated revision restarts nothing");
}

/// Returns an [`application`] with the strategy `Recreate`, and with the annotation if `restart` is not empty.
fn recreated_application(name: &str, color: &str, restart: &str) -> [Value; 2] {
    let mut objects = application(name, color);
    objects[1]["spec"]["strategy"] = json!({"type": "Recreate"});
    if !restart.is_empty() {
        objects[1]["metadata"]["annotations"] = json!({RESTART_ANNOTATION: restart});
    }
    objects
}

/// Returns a Deployment that opts out, and two with the strategy `Recreate`, of which one opts in.
fn mixed_applications(color: &str, recreated_tag: &str) -> Vec<Value> {
    let mut opted_out = application("config-opt-out", color);
    opted_out[1]["metadata"]["annotations"] = json!({RESTART_ANNOTATION: "false"});
    let mut recreated = [config_map("config-recreate", color), deployment("config-recreate", recreated_tag)];
    recreated[1]["spec"]["strategy"] = json!({"type": "Recreate"});
    [opted_out, recreated_application("config-opt-in", color, "true"), recreated].concat()
}

async fn strategy_and_annotation_decide_the_restart(playground: &Playground) {
    let name = "config-mixed";
    release(playground, name, 1, &mixed_applications("red", "never-ready-1")).await;
    let opted_out = snapshot(playground, CANARY, "config-opt-out").await;
    let opted_in = snapshot(playground, CANARY, "config-opt-in").await;
    let recreated = snapshot(playground, CANARY, "config-recreate").await;

    let blue = rollout(name, &mixed_applications("blue", "never-ready-1"), ALL_AT_ONCE);
    let untested = "is untested: Deployment shop/config-recreate";
    let planned = plan(playground, &blue, &[]).await;
    assert_contains_all(&planned, &["the run would hold", untested]);
    assert_eq!(planned.matches("is untested").count(), 1, "{planned}");
    let diff = playground.plugin().run_with_input(&["diff", "-f", "-"], &blue).await.unwrap();
    assert_eq!(diff.code, Some(1), "{diff:?}");
    for text in [diff.stdout, plan(playground, &blue, &["--diff"]).await] {
        assert_contains_all(&text, &["restarted, because ConfigMap config-opt-in", "held, because", untested]);
        assert_eq!(text.matches("restarted, because ConfigMap").count(), 1, "{text}");
    }

    apply(playground, &blue).await;
    let held = wait_for_reason(playground, name, "Rejected").await;
    assert_eq!((held.phase, held.counts.assigned), (Some(Phase::Holding), 0));
    assert_contains_all(&held.waiting_on.unwrap().message, &[RESTART_ANNOTATION, r#""true""#, r#""false""#]);
    for member in [CANARY, WEST] {
        for config_map in ["config-opt-out", "config-opt-in", "config-recreate"] {
            assert_eq!(read_color(playground, member, config_map).await.unwrap(), "red", "{config_map} on {member}");
        }
    }
    assert_eq!(snapshot(playground, CANARY, "config-opt-in").await, opted_in);

    // A new image restarts the pods anyway.
    let green = rollout(name, &mixed_applications("green", "never-ready-2"), ALL_AT_ONCE);
    let planned = plan(playground, &green, &[]).await;
    assert!(!planned.contains("is untested"), "{planned}");
    apply(playground, &green).await;
    let status = wait_for_run(playground, name, 3, Phase::Succeeded).await;
    assert!(status.clusters.iter().all(|cluster| cluster.state != "ConfigUntested"), "{status:#?}");
    assert_eq!(snapshot(playground, CANARY, "config-opt-out").await, opted_out);
    snapshot(playground, CANARY, "config-opt-in").await.assert_replaced(&opted_in, "green");
    snapshot(playground, CANARY, "config-recreate").await.assert_replaced(&recreated, "green");
}

/// Each annotation ends the hold, and a revert to the revision without one is not held.
async fn annotation_ends_the_hold(playground: &Playground, restart: &str) {
    let name = &format!("config-{restart}");
    let is_restarted = restart == "true";
    release(playground, name, 1, &recreated_application(name, "red", "")).await;
    let red = snapshot(playground, CANARY, name).await;
    apply(playground, &rollout(name, &recreated_application(name, "blue", ""), ALL_AT_ONCE)).await;
    wait_for_reason(playground, name, "Rejected").await;

    release(playground, name, 3, &recreated_application(name, "blue", restart)).await;
    assert_eq!(read_color(playground, CANARY, name).await.unwrap(), "blue");
    let blue = snapshot(playground, CANARY, name).await;
    if is_restarted {
        blue.assert_replaced(&red, "blue");
    } else {
        assert_eq!(blue, red);
    }

    release(playground, name, 4, &recreated_application(name, "red", "")).await;
    assert_eq!(read_color(playground, CANARY, name).await.unwrap(), "red");
    assert_eq!(snapshot(playground, CANARY, name).await.colors, ["red"; REPLICAS]);
}

/// The abort restores a template without the agent's annotation, and the rollback one with an earlier value.
async fn abort_and_rollback_restart_again(playground: &Playground) {
    let name = "config-aborted";
    release(playground, name, 1, &application(name, "red")).await;
    let red = snapshots(playground, name).await;
    apply(playground, &rollout(name, &application(name, "blue"), WITH_APPROVAL)).await;
    wait_for_reason(playground, name, "Approval").await;
    let blue = snapshot(playground, CANARY, name).await;
    blue.assert_replaced(&red[0], "blue");
    playground.plugin().ok(&["abort", name, "--reason=test"]).await.unwrap();
    wait_for_run(playground, name, 2, Phase::RolledBack).await;
    let [canary, west] = snapshots(playground, name).await;
    canary.assert_replaced(&blue, "red");
    assert_eq!(canary.template, red[0].template);
    assert_eq!(west, red[1]);

    release(playground, name, 3, &application(name, "green")).await;
    let green = snapshots(playground, name).await;
    release(playground, name, 4, &application(name, "yellow")).await;
    let yellow = snapshots(playground, name).await;
    playground.plugin().ok(&["rollback", name, "--reason=test"]).await.unwrap();
    wait_for_run(playground, name, 4, Phase::RolledBack).await;
    for (index, restored) in snapshots(playground, name).await.iter().enumerate() {
        restored.assert_replaced(&yellow[index], "green");
        assert_eq!(restored.template, green[index].template);
    }
}

async fn bad_config_stops_at_the_canary(playground: &Playground) {
    let name = "config-bad";
    release(playground, name, 1, &application(name, "red")).await;
    let before = snapshots(playground, name).await;
    let version = ["get", "-n", "shop", "configmap", name, "-o=jsonpath={.metadata.resourceVersion}"];
    let west_version = kubectl_on(playground, WEST, &version).await;
    apply(playground, &rollout(name, &application(name, INVALID), WITH_DEADLINE)).await;
    let status = wait_for_run(playground, name, 2, Phase::RolledBack).await;
    assert_eq!((status.counts.failed, status.quarantined_revisions.len()), (1, 1));
    assert_eq!(snapshots(playground, name).await, before, "pods that never read the change keep running");
    assert_eq!(read_color(playground, CANARY, name).await.unwrap(), "red");
    assert_eq!(kubectl_on(playground, WEST, &version).await, west_version);
}

/// While the update is stuck, the old `ReplicaSet` creates a pod. Restoring the template would keep that pod.
async fn rollback_replaces_an_exposed_pod(playground: &Playground) {
    let name = "config-exposed";
    release(playground, name, 1, &application(name, "red")).await;
    let pods = Pods::of_workload(playground, CANARY, name).await;
    let old_pods = pods.list().await.unwrap();
    let is_misconfigured = |pod: &PodView| running_color(pod) == Some(INVALID);
    apply(playground, &rollout(name, &application(name, INVALID), WITH_APPROVAL)).await;
    pods.wait_for(1, "misconfigured", is_misconfigured).await;
    pods.delete(&old_pods[0]).await.unwrap();
    pods.wait_for(2, "misconfigured", is_misconfigured).await;

    playground.plugin().ok(&["abort", name, "--reason=test"]).await.unwrap();
    wait_for_run(playground, name, 2, Phase::RolledBack).await;
    assert_eq!(snapshot(playground, CANARY, name).await.colors, ["red"; REPLICAS]);
}

/// Start times are in seconds, and a pod that started in the second of a change or of its rollback counts as exposed.
async fn wait_for_next_second() {
    let second = jiff::Timestamp::now().as_second();
    eventually("the next second", || async {
        Ok(if jiff::Timestamp::now().as_second() > second { Ok(()) } else { Err(String::new()) })
    })
    .await;
}

/// The takeover of a `Recreate` Deployment is not held for its untested change. A pod is then evicted, and its successor
/// reads that change.
async fn rollback_waits_for_an_exposed_pod_that_may_not_restart(playground: &Playground) {
    let name = "config-evicted";
    let [config, deployment] = recreated_application(name, "red", "");
    release(playground, name, 1, &[config]).await;
    for member in [CANARY, WEST] {
        apply_objects(playground, member, std::slice::from_ref(&deployment)).await;
        Pods::of_workload(playground, member, name).await.wait_for(REPLICAS, "ready", PodView::is_ready).await;
    }
    let pods = Pods::of_workload(playground, CANARY, name).await;
    wait_for_next_second().await;
    apply(playground, &rollout(name, &recreated_application(name, "blue", ""), ALL_AT_ONCE)).await;
    let status = wait_for_run(playground, name, 2, Phase::Succeeded).await;
    let states: Vec<&str> = status.clusters.iter().map(|cluster| cluster.state.as_str()).collect();
    assert_eq!(states, ["ConfigUntested"; 2]);
    let west = snapshot(playground, WEST, name).await;
    pods.delete(&pods.list().await.unwrap()[0]).await.unwrap();
    let is_exposed = |pod: &PodView| running_color(pod) == Some("blue");
    pods.wait_for(1, "exposed", is_exposed).await;
    let exposed = pods.list().await.unwrap().into_iter().find(is_exposed).unwrap();

    playground.plugin().ok(&["rollback", name, "--reason=test"]).await.unwrap();
    let command = format!("kubectl delete pod --namespace shop {}", exposed.name);
    let status = crate::common::wait_for_status(playground, name, "to name the exposed pod", |status| {
        status.counts.rolled_back == 1 && status.waiting_on.as_ref().is_some_and(|one| one.message.contains(&command))
    })
    .await;
    assert_eq!(status.phase, Some(Phase::RollingBack));
    wait_for_next_second().await;
    pods.delete(&exposed).await.unwrap();
    let status = wait_for_run(playground, name, 2, Phase::RolledBack).await;
    assert!(status.healthy_summary.starts_with("0/2 (2 healthy at "), "{}", status.healthy_summary);
    // The agent can see the deletion before the Deployment's status does, so the replacement may not have started yet.
    assert!(!pods.list().await.unwrap().iter().any(is_exposed));
    pods.wait_for(REPLICAS, "restored", |pod| running_color(pod) == Some("red")).await;
    assert_eq!(snapshot(playground, WEST, name).await, west, "pods that never read the change keep running");
}

#[test]
#[ignore = "make test-long"]
fn rule_84_rollback_replaces_an_exposed_pod_after_a_manual_restore() {
    shared::TWO.run(async |playground| {
        run_cases(playground, vec![restore_while_the_agent_is_down(playground).boxed_local()]).await;
    });
}

/// A running agent would correct the restored objects as drift.
async fn restore_while_the_agent_is_down(playground: &Playground) {
    let name = "config-restored";
    let agent = format!("{CANARY}/agent");
    release(playground, name, 1, &application(name, "red")).await;
    let pods = Pods::of_workload(playground, CANARY, name).await;
    let old_pods = pods.list().await.unwrap();
    let is_misconfigured = |pod: &PodView| running_color(pod) == Some(INVALID);
    apply(playground, &rollout(name, &application(name, INVALID), WITH_DEADLINE)).await;
    pods.wait_for(1, "misconfigured", is_misconfigured).await;
    eventually("the agent's deadline to start", || async {
        let deadline = assignment(playground, CANARY, name).await?.status.and_then(|status| status.deadline?.until);
        Ok(deadline.ok_or_else(|| "no deadline".to_owned()))
    })
    .await;
    playground.stop_part(&agent).await.unwrap();
    pods.delete(&old_pods[0]).await.unwrap();
    pods.wait_for(2, "misconfigured", is_misconfigured).await;
    let patch = r#"{"data": {"COLOR": "red"}}"#;
    kubectl_on(playground, CANARY, &["patch", "-n", "shop", "configmap", name, "--type=merge", "-p", patch]).await;
    kubectl_on(playground, CANARY, &["rollout", "undo", "-n", "shop", "deployment", name]).await;
    eventually("the agent's deadline to expire", || async {
        let deadline = assignment(playground, CANARY, name).await?.status.and_then(|status| status.deadline?.until);
        let has_expired = deadline.as_ref().is_some_and(|until| until.0 < jiff::Timestamp::now());
        Ok(if has_expired { Ok(()) } else { Err(format!("{deadline:?}")) })
    })
    .await;

    playground.start_part(&agent).await.unwrap();
    wait_for_run(playground, name, 2, Phase::RolledBack).await;
    assert_eq!(snapshot(playground, CANARY, name).await.colors, ["red"; REPLICAS]);
}

fn config_map(name: &str, color: &str) -> Value {
    let metadata = json!({"namespace": "shop", "name": name});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"COLOR": color}})
}

/// Returns a Deployment that reads the `ConfigMap` of the same name.
fn deployment(name: &str, tag: &str) -> Value {
    let mut object = workload("Deployment", name, tag, json!({"replicas": REPLICAS}));
    object["spec"]["template"]["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": name}}]);
    object
}

fn application(name: &str, color: &str) -> [Value; 2] {
    [config_map(name, color), deployment(name, "never-ready-1")]
}

fn rollout(name: &str, objects: &[Value], strategy: &str) -> String {
    // kubectl remains an owner of the fields of adopted objects.
    let payload = format!("forceConflicts: true\n  manifests: {}", json!(objects));
    rollout_of(name, &format!("targetClusters: [{CANARY}, {WEST}]"), &payload, strategy)
}

/// Rolls out objects to both members, and waits until the run has succeeded.
async fn release(playground: &Playground, name: &str, run: i64, objects: &[Value]) {
    apply(playground, &rollout(name, objects, ALL_AT_ONCE)).await;
    wait_for_run(playground, name, run, Phase::Succeeded).await;
}

async fn plan(playground: &Playground, manifest: &str, flags: &[&str]) -> String {
    let url = controllers::dashboard_url(playground);
    let mut arguments = vec!["plan", "-f", "-", "--controller", url.as_str()];
    arguments.extend_from_slice(flags);
    playground.plugin().ok_with_input(&arguments, manifest).await.unwrap()
}

/// What a Deployment runs on one member.
#[derive(Debug, PartialEq, Eq)]
struct Snapshot {
    template: Value,
    uids: BTreeSet<String>,
    /// The color that each pod read at its start.
    colors: Vec<String>,
}

impl Snapshot {
    #[track_caller]
    fn assert_replaced(&self, before: &Self, color: &str) {
        assert!(self.uids.is_disjoint(&before.uids), "{self:?} has pods of {before:?}");
        assert_eq!(self.colors, [color; REPLICAS]);
    }
}

async fn snapshot(playground: &Playground, member: &str, name: &str) -> Snapshot {
    let deployments: Api<Deployment> = Api::namespaced(client(playground, member).await, "shop");
    let pods = Pods::of_workload(playground, member, name).await.list().await.unwrap();
    let live = deployments.get(name).await.unwrap();
    Snapshot {
        template: json!(live.spec.template),
        uids: pods.iter().map(|pod| pod.uid.clone()).collect(),
        colors: pods.iter().map(|pod| running_color(pod).unwrap_or_default().to_owned()).collect(),
    }
}

/// Returns the snapshots of the canary and of the other member.
async fn snapshots(playground: &Playground, name: &str) -> [Snapshot; 2] {
    [snapshot(playground, CANARY, name).await, snapshot(playground, WEST, name).await]
}

async fn client(playground: &Playground, member: &str) -> Client {
    playground.member(member).unwrap().client().await.unwrap()
}

async fn read_color(playground: &Playground, member: &str, name: &str) -> anyhow::Result<String> {
    let config_maps: Api<ConfigMap> = Api::namespaced(client(playground, member).await, "shop");
    Ok(config_maps.get(name).await?.data.unwrap_or_default().remove("COLOR").unwrap_or_default())
}

fn running_color(pod: &PodView) -> Option<&str> {
    pod.status["message"].as_str()
}

/// Runs the cases concurrently while starting their pods.
async fn run_cases(playground: &Playground, cases: Vec<LocalBoxFuture<'_, ()>>) {
    let simulations = [CANARY, WEST].map(|member| keep_starting_pods(playground, member));
    tokio::select! {
        _ = join_all(cases) => {}
        _ = join_all(simulations) => unreachable!("the simulations never end"),
    }
    delete_workloads(playground).await;
}

async fn keep_starting_pods(playground: &Playground, member: &str) {
    let pods = Pods::select(playground, member, TEMPORARY).await;
    loop {
        // A pod can be deleted at any time.
        if let Err(error) = start_pods(playground, member, &pods).await {
            eprintln!("failed to start the pods on {member}: {error:#}");
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}

/// Records the current color in the `status.message` of each new pod, and makes the pod ready if the color is valid.
async fn start_pods(playground: &Playground, member: &str, pods: &Pods) -> anyhow::Result<()> {
    for pod in pods.list().await? {
        if pod.status["phase"] != "Running" || pod.is_ready() || running_color(&pod) == Some(INVALID) {
            continue;
        }
        let color = read_color(playground, member, &pod.app).await?;
        let mut status = pod.status.clone();
        status["message"] = json!(color);
        if color != INVALID {
            status["containerStatuses"][0]["ready"] = json!(true);
            for condition in status["conditions"].as_array_mut().unwrap() {
                condition["status"] = json!("True");
            }
        }
        pods.patch_status(&pod, &status).await?;
    }
    Ok(())
}
