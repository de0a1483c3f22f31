//! Membership changes, spec changes and a hub outage during a run. None aborts the run, and each is reported.

use std::time::{Duration, Instant};

use crate::common::decision_log::{DecisionLog, decisions, rollout_view};
use crate::common::{
    TIMEOUT, V1, V2, V3, V4, apply, assert_only_rolled_back, checkout_states, kubectl_on, label_member, members_with,
    rollout, start_fleet, status, stop_fleet, wait_for_describe, wait_for_image, wait_for_none, wait_for_phase,
    wait_for_reason, wait_for_status,
};
use crds::{ClusterScopeRolloutStatus, Phase};
use e2e::harness::{TestDir, wait_for};
use e2e::playground::{Options, Playground};

const ROLLOUT: &str = "fleet";
const NEVER_READY_1: &str = "registry.example.com/checkout:never-ready-1";
const NEVER_READY_2: &str = "registry.example.com/checkout:never-ready-2";
const NEVER_READY_3: &str = "registry.example.com/checkout:never-ready-3";
/// Duration of the hub API server outage, twice the threshold for being unreachable.
const OUTAGE: Duration = Duration::from_mins(1);

fn manifest(image: &str, strategy: &str) -> String {
    rollout(ROLLOUT, "clusterSelector: {matchLabels: {env: prod}}", image, strategy)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_30_to_36_and_40_run_survives_member_payload_and_hub_changes() {
    let dir = TestDir::new("changing").unwrap();
    let playground = start_fleet(Options::new(dir.path(), 6, 1)).await;
    step_sizes_follow_membership_changes(&playground).await;
    new_payload_waits_for_rollback(&playground).await;
    rollout_holds_during_hub_outage(&playground).await;
    rule_35_member_joining_after_rollback_gets_accepted_revision(&playground).await;
    deletion_waits_for_rollback(&playground).await;
    rule_21_member_is_skipped_until_workload_exists(&playground).await;
    stop_fleet(playground).await;
}

/// Starts with four of six members. During the first pause, one is created, one is relabeled to match, and one stops
/// matching.
async fn step_sizes_follow_membership_changes(playground: &Playground) {
    playground.kubectl().ok(&["delete", "membercluster", "member-5"]).await.unwrap();
    label_member(playground, "member-6", "env=staging").await;
    let before = checkout_states(playground).await;
    let strategy = |first: u32, second: u32| {
        format!(
            "{{maxConcurrency: 3, canary: {{steps: [{{setWeight: 25, pause: {first}}}, {{setWeight: 50, pause: {second}}}], soak: 0}}}}"
        )
    };
    apply(playground, &manifest(V2, &strategy(600, 600))).await;
    let pausing = wait_for_reason(playground, ROLLOUT, "Pause").await;
    assert_eq!((pausing.counts.total, pausing.counts.healthy), (4, 1));

    // The deletion revoked the agent's certificate, so the member must enroll again.
    let kubeconfig = playground.member("member-5").unwrap().kubeconfig().to_str().unwrap();
    let enroll = ["enroll", "member-5", "--no-agent", "--member-kubeconfig", kubeconfig, "--label", "env=prod"];
    playground.plugin().ok(&enroll).await.unwrap();
    label_member(playground, "member-6", "env=prod").await;
    label_member(playground, "member-4", "env=retired").await;
    let is_replanned = |status: &ClusterScopeRolloutStatus| status.counts.total == 5;
    let pausing = wait_for_status(playground, ROLLOUT, "to plan five members", is_replanned).await;
    assert_eq!((pausing.phase, pausing.step, pausing.counts.healthy), (Some(Phase::Verifying), 1, 1));

    // The second step covers half of five members, rounded up. With the initial four it would cover two.
    apply(playground, &manifest(V2, &strategy(0, 600))).await;
    let second = |status: &ClusterScopeRolloutStatus| status.step == 2 && status.phase == Some(Phase::Verifying);
    let pausing = wait_for_status(playground, ROLLOUT, "to pause in the second step", second).await;
    assert_eq!((pausing.counts.healthy, pausing.counts.not_started), (3, 2));
    assert_eq!(members_with(playground, V2).await, ["member-1", "member-2", "member-3"]);

    // An updated member also leaves. It keeps the image, and the total shrinks.
    label_member(playground, "member-3", "env=retired").await;
    let is_replanned = |status: &ClusterScopeRolloutStatus| (status.counts.total, status.counts.healthy) == (4, 2);
    wait_for_status(playground, ROLLOUT, "to plan four members", is_replanned).await;
    apply(playground, &manifest(V2, &strategy(0, 0))).await;
    let done = wait_for_phase(playground, ROLLOUT, Phase::Succeeded).await;
    // Each edit of the steps has started a run.
    assert_eq!((done.run, done.counts.healthy, done.counts.total, done.counts.failed), (3, 4, 4, 0));
    assert_eq!(members_with(playground, V1).await, ["member-4"]);
    for ((member, _, old), (_, _, new)) in before.iter().zip(checkout_states(playground).await) {
        assert_eq!(new, old + i64::from(member != "member-4"), "{member}: generation");
    }
    label_member(playground, "member-3", "env=prod").await;
}

/// Starts a rollback that cannot finish, because the first member's controller manager is stopped and the Deployment's
/// status is not updated.
async fn start_stuck_rollback(playground: &Playground, image: &str, deadline_seconds: u32) {
    let strategy =
        format!("{{progressDeadlineSeconds: {deadline_seconds}, canary: {{steps: [{{setWeight: 10}}], soak: 0}}}}");
    apply(playground, &manifest(image, &strategy)).await;
    wait_for_image(playground, "member-1", image).await;
    playground.stop_part("member-1/controller-manager").await.unwrap();
    wait_for_phase(playground, ROLLOUT, Phase::RollingBack).await;
}

async fn new_payload_waits_for_rollback(playground: &Playground) {
    let before = checkout_states(playground).await;
    start_stuck_rollback(playground, NEVER_READY_1, 8).await;
    let strategy = "{progressDeadlineSeconds: 120, maxConcurrency: 6, canary: {steps: [{setWeight: 100}]}}";
    apply(playground, &manifest(V3, strategy)).await;
    let waiting = wait_for_reason(playground, ROLLOUT, "Rollback").await;
    assert_eq!((waiting.phase, waiting.run), (Some(Phase::RollingBack), 4));
    wait_for_describe(playground, ROLLOUT, &["the new revision starts after the rollback"]).await;
    assert!(members_with(playground, V3).await.is_empty());
    playground.start_part("member-1/controller-manager").await.unwrap();
    let done = wait_for_phase(playground, ROLLOUT, Phase::Succeeded).await;
    assert_eq!((done.run, done.counts.healthy, done.counts.total), (5, 5, 5));
    let reasons = DecisionLog::load(playground, ROLLOUT, 4).await.unwrap().reasons;
    assert!(reasons.ends_with(&["RollbackStarted".to_owned(), "RolledBack".to_owned()]), "{reasons:?}");
    for ((member, _, old), (_, image, new)) in before.iter().zip(checkout_states(playground).await) {
        let changes = match member.as_str() {
            "member-1" => 3,
            "member-4" => 0,
            _ => 1,
        };
        assert_eq!((new, image == V3), (old + changes, changes > 0), "{member}: generation");
    }
}

/// The rollout object is unavailable during the outage, so this step queries the members and the controllers.
async fn rollout_holds_during_hub_outage(playground: &Playground) {
    let strategy = "{maxConcurrency: 6, canary: {steps: [{setWeight: 10, pause: 40}], soak: 0}}";
    apply(playground, &manifest(V4, strategy)).await;
    wait_for_reason(playground, ROLLOUT, "Pause").await;
    let stopped = Instant::now();
    // Use SIGKILL, because a gracefully stopping API server keeps serving watches for a while.
    playground.kill_part("hub/apiserver").await.unwrap();
    let deadline = OUTAGE + TIMEOUT;
    wait_for("the controllers to report the hub as unreachable", deadline, || async {
        let view = rollout_view(playground, ROLLOUT).await?;
        let is_done = view["waitingOn"]["reason"] == "HubUnreachable" && stopped.elapsed() > OUTAGE;
        Ok(if is_done { Ok(()) } else { Err(view["waitingOn"].to_string()) })
    })
    .await
    .unwrap();
    assert_eq!(
        members_with(playground, V4).await,
        ["member-1"],
        "the rollout should hold although the pause has elapsed"
    );
    let before = decisions(playground, ROLLOUT).await.unwrap().len();
    playground.start_part("hub/apiserver").await.unwrap();
    let done = wait_for_phase(playground, ROLLOUT, Phase::Succeeded).await;
    assert_eq!((done.run, done.counts.healthy, done.counts.failed), (6, 5, 0));
    assert_eq!(members_with(playground, V4).await.len(), 5);
    assert!(decisions(playground, ROLLOUT).await.unwrap().len() > before);
    wait_for_describe(playground, ROLLOUT, &["HubUnreachable", "Run 6 succeeded: 5 clusters healthy"]).await;
}

/// The desired payload is quarantined, so the previous revision is still the accepted one.
async fn rule_35_member_joining_after_rollback_gets_accepted_revision(playground: &Playground) {
    let before = checkout_states(playground).await;
    let strategy = "{progressDeadlineSeconds: 8, minReadySeconds: 0, canary: {steps: [{setWeight: 10}], soak: 0}}";
    apply(playground, &manifest(NEVER_READY_3, strategy)).await;
    wait_for_phase(playground, ROLLOUT, Phase::RolledBack).await;
    label_member(playground, "member-4", "env=prod").await;
    wait_for_image(playground, "member-4", V4).await;
    wait_for_describe(
        playground,
        ROLLOUT,
        &["Catch-up started on cluster member-4: applying accepted revision", "from run 6"],
    )
    .await;
    let status = status(playground, ROLLOUT).await.unwrap();
    assert_eq!((status.phase, status.run, status.counts.failed), (Some(Phase::RolledBack), 7, 1));
    label_member(playground, "member-4", "env=retired").await;
    for ((member, _, old), (_, image, new)) in before.iter().zip(checkout_states(playground).await) {
        let changes = match member.as_str() {
            "member-1" => 2,
            "member-4" => 1,
            _ => 0,
        };
        assert_eq!((image.as_str(), new), (V4, old + changes), "{member}: generation");
    }
}

async fn deletion_waits_for_rollback(playground: &Playground) {
    let before = checkout_states(playground).await;
    start_stuck_rollback(playground, NEVER_READY_2, 15).await;
    playground.kubectl().ok(&["delete", "csro", ROLLOUT, "--wait=false"]).await.unwrap();
    wait_for_describe(playground, ROLLOUT, &["Deletion Timestamp", "while run 8 is rolling back"]).await;
    wait_for_phase(playground, ROLLOUT, Phase::RollingBack).await;
    playground.start_part("member-1/controller-manager").await.unwrap();
    wait_for_none(&playground.kubectl(), "csro").await;
    assert_only_rolled_back(playground, &before, "member-1").await;
}

async fn rule_21_member_is_skipped_until_workload_exists(playground: &Playground) {
    let create = ["-n", "shop", "create", "deployment", "extra", "--image=registry.example.com/extra:v1"];
    kubectl_on(playground, "member-2", &create).await;
    let manifest = "apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: extra}
spec:
  targetClusters: [member-1, member-2]
  workload:
    kind: Deployment
    namespace: shop
    name: extra
    images: {extra: registry.example.com/extra:v2}
    ifMissing: Skip
  rolloutStrategy: {canary: {steps: [{setWeight: 50}], soak: 0}}
";
    apply(playground, manifest).await;
    let done = wait_for_phase(playground, "extra", Phase::Succeeded).await;
    assert_eq!((done.counts.total, done.counts.healthy, done.counts.skipped), (1, 1, 1));
    let skipped: Vec<_> = done.clusters.iter().map(|cluster| (cluster.name.as_str(), cluster.state.as_str())).collect();
    assert_eq!(skipped, [("member-1", "Skipped")]);
    wait_for_describe(playground, "extra", &["MemberSkipped", "Deployment shop/extra does not exist"]).await;
    kubectl_on(playground, "member-1", &create).await;
    let joined = |status: &ClusterScopeRolloutStatus| (status.counts.healthy, status.counts.skipped) == (2, 0);
    wait_for_status(playground, "extra", "to catch up the first member", joined).await;
}
