//! Members whose agent and API server are down: what they receive when they return, and what they must never receive.

use crate::common::decision_log::{DecisionLog, stop_member};
use crate::common::{
    V1, V2, V3, apply, checkout_states, eventually, kubectl_on, member_kubectl, members_with, rollout, shared,
    wait_for_describe, wait_for_image, wait_for_none, wait_for_phase, wait_for_status,
};
use crds::{ClusterScopeRolloutStatus, Phase};
use e2e::harness::CHECKOUT;
use e2e::image_watch::ImageWatch;
use e2e::playground::Playground;

const FIRST: &str = "prod-us-east";
const SECOND: &str = "prod-us-west";
const THIRD: &str = "prod-mars";
const ROLLOUT: &str = "checkout";

fn manifest(image: &str, steps: &str) -> String {
    let targets = format!("targetClusters: [{FIRST}, {SECOND}, {THIRD}]");
    let strategy = format!(
        "{{maxConcurrency: 1, maxUnreachable: 1, progressDeadlineSeconds: 20, canary: {{steps: [{steps}], soak: 0}}}}"
    );
    rollout(ROLLOUT, &targets, image, &strategy)
}

#[test]
#[ignore = "make test-long"]
fn rule_29_33_37_returning_member_gets_only_accepted_revision() {
    shared::THREE.run(async |playground| {
        rolled_back_assignment_never_reaches_offline_member(playground).await;
        accepted_revision_is_deferred_for_offline_member(playground).await;
        offline_member_does_not_delay_deletion(playground).await;
    });
}

/// The second member is assigned the image while it is down. Then the third fails and all roll back. The test controls
/// the order of assignments by stopping the kubelet simulator, which keeps a member's new pods from becoming ready.
async fn rolled_back_assignment_never_reaches_offline_member(playground: &Playground) {
    let before = checkout_states(playground).await;
    for member in [FIRST, THIRD] {
        playground.stop_part(&format!("{member}/kwok")).await.unwrap();
    }
    // Within a wave, members are assigned in the order of their first report, so wait until all have reported.
    apply(playground, &format!("{}  paused: true\n", manifest(V2, "{setWeight: 100}"))).await;
    let observed = |status: &ClusterScopeRolloutStatus| {
        status.phase == Some(Phase::Paused) && status.counts.total == 3 && status.clusters.is_empty()
    };
    wait_for_status(playground, ROLLOUT, "to observe all members", observed).await;
    apply(playground, &manifest(V2, "{setWeight: 100}")).await;
    wait_for_image(playground, FIRST, V2).await;
    wait_for_status(playground, ROLLOUT, "to assign the first member", |status| status.counts.assigned == 1).await;
    playground.kill_part(&format!("{SECOND}/agent")).await.unwrap();
    playground.start_part(&format!("{FIRST}/kwok")).await.unwrap();
    eventually("the second member to be assigned", || async {
        let commands = DecisionLog::load(playground, ROLLOUT, 1).await?.commands;
        Ok(if commands[SECOND] == ["Observe", "Apply"] { Ok(()) } else { Err(format!("{commands:?}")) })
    })
    .await;
    playground.member(SECOND).unwrap().stop().await;

    // Once unreachable, the second member frees its concurrency slot for the third, which fails.
    let failed = |status: &ClusterScopeRolloutStatus| {
        matches!(status.phase, Some(Phase::RollingBack | Phase::Failed)) && status.counts.failed == 1
    };
    wait_for_status(playground, ROLLOUT, "to roll back", failed).await;
    playground.start_part(&format!("{THIRD}/kwok")).await.unwrap();
    let status = wait_for_phase(playground, ROLLOUT, Phase::Failed).await;
    assert_eq!(status.waiting_on.unwrap().reason.as_str(), "RollbackIncomplete");
    let deferred = status.clusters.iter().find(|cluster| cluster.name == SECOND).unwrap();
    assert!(deferred.message.contains("rollback deferred"), "{deferred:?}");

    let cluster = playground.member(SECOND).unwrap();
    cluster.start().await.unwrap();
    // Start the watch before the agent, so that no change is missed.
    let watch = ImageWatch::start(cluster.client().await.unwrap(), CHECKOUT).await.unwrap();
    playground.start_part(&format!("{SECOND}/agent")).await.unwrap();
    assert_eq!(wait_for_phase(playground, ROLLOUT, Phase::RolledBack).await.counts.rolled_back, 3);
    let images = watch.stop().unwrap();
    assert_eq!(images.into_iter().collect::<Vec<_>>(), [V1], "images of the second member since its restart");
    for ((member, _, old), (_, image, new)) in before.iter().zip(checkout_states(playground).await) {
        assert_eq!(image, V1, "{member}");
        assert_eq!(new, old + if member == SECOND { 0 } else { 2 }, "{member}: generation");
    }
}

async fn accepted_revision_is_deferred_for_offline_member(playground: &Playground) {
    apply(playground, &manifest(V3, "{setWeight: 33, pause: 600}")).await;
    wait_for_status(playground, ROLLOUT, "to pause", |status| status.phase == Some(Phase::Verifying)).await;
    stop_member(playground, THIRD).await;
    wait_for_status(playground, ROLLOUT, "to report the third member as unreachable", |status| {
        status.counts.unreachable == 1
    })
    .await;
    apply(playground, &manifest(V3, "{setWeight: 33, pause: 0}")).await;
    let status = wait_for_phase(playground, ROLLOUT, Phase::Succeeded).await;
    assert_eq!((status.counts.healthy, status.counts.deferred, status.counts.failed), (2, 1, 0));
    assert_eq!(member_state(&status, THIRD), Some("Deferred"));
    let waiting = status.waiting_on.unwrap();
    assert_eq!(waiting.reason.as_str(), "Deferred");
    assert!(waiting.message.contains(THIRD), "{}", waiting.message);
    wait_for_describe(playground, ROLLOUT, &["1 deferred (unreachable): prod-mars"]).await;

    playground.member(THIRD).unwrap().start().await.unwrap();
    playground.start_part(&format!("{THIRD}/agent")).await.unwrap();
    wait_for_image(playground, THIRD, V3).await;
    let settled = |status: &ClusterScopeRolloutStatus| status.counts.healthy == 3 && status.waiting_on.is_none();
    let status = wait_for_status(playground, ROLLOUT, "to settle", settled).await;
    assert_eq!((status.phase, status.counts.deferred, status.clusters), (Some(Phase::Succeeded), 0, Vec::new()));
}

async fn offline_member_does_not_delay_deletion(playground: &Playground) {
    stop_member(playground, SECOND).await;
    wait_for_status(playground, ROLLOUT, "to report the second member as unreachable", |status| {
        status.counts.unreachable == 1
    })
    .await;
    playground.kubectl().ok(&["delete", "csro", ROLLOUT, "--timeout=30s"]).await.unwrap();
    playground.member(SECOND).unwrap().start().await.unwrap();
    let assignments = kubectl_on(playground, SECOND, &["get", "roas", "-o", "name"]).await;
    assert!(!assignments.is_empty(), "the assignment should still exist");
    playground.start_part(&format!("{SECOND}/agent")).await.unwrap();
    wait_for_none(&member_kubectl(playground, SECOND), "roas").await;
    assert_eq!(members_with(playground, V3).await.len(), 3, "deleting a rollout changes no workload");
}

/// Returns a member's state from `status.clusters`, which lists only members that need attention.
fn member_state<'a>(status: &'a ClusterScopeRolloutStatus, member: &str) -> Option<&'a str> {
    status.clusters.iter().find(|cluster| cluster.name == member).map(|cluster| cluster.state.as_str())
}
