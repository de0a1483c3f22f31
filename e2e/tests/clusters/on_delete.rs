//! `StatefulSet` rollouts with the `OnDelete` strategy and with a partition, on a real member.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::common::{
    apply, eventually, kubectl_on, rollout_of, shared, status, wait_for_describe, wait_for_phase, wait_for_reason,
    wait_for_rolled_out, wait_for_run,
};
use crds::Phase;
use e2e::cluster_client::WorkloadView;
use e2e::harness::{LEDGER, views};
use e2e::playground::Playground;

const MEMBER: &str = crate::common::EAST;
const V1: &str = "registry.example.com/ledger:v1";
const V2: &str = "registry.example.com/ledger:v2";
const V3: &str = "registry.example.com/ledger:v3";
const BAD: &str = "registry.example.com/ledger:never-ready";
/// `progressDeadlineSeconds`. A deleted pod is replaced within 3s on an idle machine.
const DEADLINE: Duration = Duration::from_secs(20);

#[test]
#[ignore = "make test-long"]
fn rule_18_on_delete_waits_for_pod_deletion_and_partition_is_partial() {
    shared::TWO.run(async |playground| {
        patch(playground, r#"{"spec":{"replicas":3,"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}"#).await;
        wait_for_ledger(playground, "three pods", |view| view.desired == 3 && view.is_rolled_out()).await;
        waits_past_deadline_for_manual_pod_deletion(playground).await;
        rollback_deletes_only_the_never_ready_pod(playground).await;
        partition_succeeds_as_partial(playground).await;
    });
}

async fn wait_for_outcome(playground: &Playground, expected: &str) {
    let description = format!("the agent to report {expected}");
    eventually(&description, || async {
        let reported = reported_outcome(playground).await;
        Ok(if reported == expected { Ok(()) } else { Err(reported) })
    })
    .await;
}

async fn waits_past_deadline_for_manual_pod_deletion(playground: &Playground) {
    let before = pods(playground).await;
    assert!(before.values().all(|pod| pod.image == V1), "{before:?}");
    apply(playground, &ledger_rollout(V2)).await;
    let waiting = wait_for_reason(playground, "ledger", "UpdateBlocked").await;
    let message = waiting.waiting_on.unwrap().message;
    assert!(message.contains("cluster prod-us-east: UpdateBlocked: 0 of 3 pods updated, 3 available;"), "{message}");
    assert_eq!(waiting.phase, Some(Phase::Holding));
    let states: Vec<&str> = waiting.clusters.iter().map(|cluster| cluster.state.as_str()).collect();
    assert_eq!(states, ["UpdateBlocked"]);
    assert_eq!(reported_outcome(playground).await, "UpdateBlocked Suspended");
    wait_for_describe(playground, "ledger", &["UpdateBlocked", "the remaining pods must be deleted manually"]).await;

    // Sleep past the deadline on purpose, to show that it is suspended.
    tokio::time::sleep(DEADLINE * 3 / 2).await;
    let still = status(playground, "ledger").await.unwrap();
    assert_eq!(still.waiting_on.unwrap().reason.as_str(), "UpdateBlocked");
    assert_eq!((still.run, still.counts.failed, still.counts.updating), (1, 0, 1));
    assert_eq!(pods(playground).await, before, "the agent must not delete pods");

    for (number, name) in ["ledger-0", "ledger-1", "ledger-2"].into_iter().enumerate() {
        delete_pod(playground, name).await;
        let updated = i32::try_from(number).unwrap() + 1;
        let is_updated = |view: &WorkloadView| (view.updated, view.ready) == (updated, 3);
        wait_for_ledger(playground, &format!("{updated} new pods"), is_updated).await;
        if updated < 3 {
            // The deadline restarts only once the agent has observed the progress.
            wait_for_outcome(playground, "UpdateBlocked Suspended").await;
        }
    }
    let done = wait_for_phase(playground, "ledger", Phase::Succeeded).await;
    assert_eq!((done.run, done.counts.healthy, done.counts.partial, done.counts.failed), (1, 1, 0, 0));
}

async fn rollback_deletes_only_the_never_ready_pod(playground: &Playground) {
    let before = pods(playground).await;
    apply(playground, &ledger_rollout(BAD)).await;
    wait_for_reason(playground, "ledger", "UpdateBlocked").await;
    delete_pod(playground, "ledger-1").await;
    let rolled_back = wait_for_phase(playground, "ledger", Phase::RolledBack).await;
    assert_eq!((rolled_back.run, rolled_back.counts.failed, rolled_back.counts.rolled_back), (2, 1, 1));
    wait_for_rolled_out(playground, None, LEDGER).await;
    let after = pods(playground).await;
    for name in ["ledger-0", "ledger-2"] {
        assert_eq!(after[name], before[name], "{name} should not have been replaced");
    }
    assert_eq!(after["ledger-1"].image, V2);
}

async fn partition_succeeds_as_partial(playground: &Playground) {
    let strategy = r#"{"spec":{"updateStrategy":{"type":"RollingUpdate","rollingUpdate":{"partition":2}}}}"#;
    patch(playground, strategy).await;
    wait_for_rolled_out(playground, None, LEDGER).await;
    let before = pods(playground).await;
    apply(playground, &ledger_rollout(V3)).await;
    let done = wait_for_run(playground, "ledger", 3, Phase::Succeeded).await;
    assert_eq!((done.counts.healthy, done.counts.partial, done.healthy_summary.as_str()), (1, 1, "1/1 (1 partial)"));
    let substrings = ["1 partially updated (a partition keeps older pods): prod-us-east", "partial, partition 2"];
    wait_for_describe(playground, "ledger", &substrings).await;
    let after = pods(playground).await;
    for name in ["ledger-0", "ledger-1"] {
        assert_eq!(after[name], before[name], "{name} is below the partition");
    }
    assert_eq!((before["ledger-2"].image.as_str(), after["ledger-2"].image.as_str()), (V2, V3));
}

/// Returns a rollout of `image` to the single member.
fn ledger_rollout(image: &str) -> String {
    let payload = format!("workload: {{kind: StatefulSet, namespace: shop, name: ledger, images: {{app: '{image}'}}}}");
    let seconds = DEADLINE.as_secs();
    let strategy = format!("{{progressDeadlineSeconds: {seconds}, canary: {{steps: [{{setWeight: 100}}]}}}}");
    rollout_of("ledger", &format!("targetClusters: [{MEMBER}]"), &payload, &strategy)
}

/// A pod of the `StatefulSet`.
#[derive(Debug, PartialEq, Eq)]
struct Pod {
    uid: String,
    image: String,
}

async fn pods(playground: &Playground) -> BTreeMap<String, Pod> {
    let columns =
        r#"jsonpath={range .items[*]}{.metadata.name} {.metadata.uid} {.spec.containers[0].image}{"\n"}{end}"#;
    let text = kubectl_on(playground, MEMBER, &["get", "pods", "-n", "shop", "-l", "app=ledger", "-o", columns]).await;
    let pod = |line: &str| {
        let [name, uid, image] = line.split(' ').collect::<Vec<_>>().try_into().unwrap();
        (String::from(name), Pod { uid: String::from(uid), image: String::from(image) })
    };
    text.lines().map(pod).collect()
}

/// Returns the outcome and deadline state from the assignment's status.
async fn reported_outcome(playground: &Playground) -> String {
    let columns = "jsonpath={.status.outcome} {.status.deadline.state}";
    kubectl_on(playground, MEMBER, &["get", "roas", "ledger", "-o", columns]).await
}

/// Deletes a pod, as the owner of an `OnDelete` workload would. Does not wait, because kubectl can miss the deletion
/// and then wait for the replacement with the same name.
async fn delete_pod(playground: &Playground, pod: &str) {
    kubectl_on(playground, MEMBER, &["delete", "pod", "-n", "shop", pod, "--wait=false"]).await;
}

async fn patch(playground: &Playground, patch: &str) {
    kubectl_on(playground, MEMBER, &["patch", "statefulset", "ledger", "-n", "shop", "--type=merge", "-p", patch])
        .await;
}

async fn wait_for_ledger(playground: &Playground, description: &str, predicate: impl Fn(&WorkloadView) -> bool) {
    let clients = playground.member_clients().await.unwrap();
    let description = format!("the StatefulSet to have {description}");
    eventually(&description, || async {
        let view = views(&clients, LEDGER).await?.remove(MEMBER);
        let matches = view.as_ref().is_some_and(|view| view.observed && predicate(view));
        Ok(if matches { Ok(()) } else { Err(format!("{view:?}")) })
    })
    .await;
}
