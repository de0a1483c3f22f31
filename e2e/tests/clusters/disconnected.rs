//! A member that is disconnected mid-wave with a bad image rolls back by itself within its deadline while all
//! controllers are down. Once they return, the run ends as if they had ordered the rollback.

use crate::common::{
    BAD, CANARY, V1, WEST, apply, assert_only_rolled_back, assignment, checkout_states, eventually, rollout,
    start_fleet, stop_fleet, wait_for_describe, wait_for_image, wait_for_phase,
};
use crate::history::changes;
use crds::{Author, ChangeKind, ChangeOutcome, DeadlineState, Intent, Phase, ReportOutcome, RolloutAssignment};
use e2e::harness::TestDir;
use e2e::node::Isolation;
use e2e::playground::{Options, Playground};

#[tokio::test(flavor = "multi_thread")]
async fn rule_17_disconnected_member_rolls_back_itself_and_counts_as_failed() {
    let dir = TestDir::new("disconnected").unwrap();
    // This test also covers `Isolation::UserNamespace`, which is unrelated but saves starting another fleet.
    let options = Options::new(dir.path(), 2, 1).named(&[CANARY, WEST]);
    let playground = start_fleet(Options { isolation: Isolation::UserNamespace, ..options }).await;
    let before = checkout_states(&playground).await;
    let strategy = "{progressDeadlineSeconds: 15, minReadySeconds: 0, canary: {steps: [{setWeight: 10}]}}";
    let targets = format!("targetClusters: [{CANARY}, {WEST}]");
    apply(&playground, &rollout("checkout", &targets, BAD, strategy)).await;
    wait_for_image(&playground, CANARY, BAD).await;
    playground.kill_part("controller-1").await.unwrap();

    let object = wait_for_revert(&playground).await;
    assert_eq!(object.spec.intent, Intent::Apply, "no rollback was assigned");
    wait_for_image(&playground, CANARY, V1).await;
    // The agent never reapplies a payload that it reverted, even after a restart.
    playground.kill_part(&format!("{CANARY}/agent")).await.unwrap();
    playground.start_part(&format!("{CANARY}/agent")).await.unwrap();
    wait_for_revert(&playground).await;

    playground.start_part("controller-1").await.unwrap();
    let changes = changes::newest(&playground, CANARY, &[ChangeKind::AgentRollback, ChangeKind::Update]).await;
    assert_eq!((changes[0].outcome, changes[1].outcome), (ChangeOutcome::Healthy, ChangeOutcome::Failed));
    assert!(changes[0].author == Author::Agent && !changes[0].message.is_empty(), "{changes:?}");
    let status = wait_for_phase(&playground, "checkout", Phase::RolledBack).await;
    assert_eq!((status.counts.failed, status.counts.rolled_back, status.counts.not_started), (1, 1, 1));
    wait_for_describe(&playground, "checkout", &["and was reverted by its agent"]).await;
    assert_only_rolled_back(&playground, &before, CANARY).await;
    stop_fleet(playground).await;
}

async fn wait_for_revert(playground: &Playground) -> RolloutAssignment {
    eventually("the agent to roll back by itself", || async {
        let object = assignment(playground, CANARY, "checkout").await?;
        let status = object.status.clone().unwrap_or_default();
        let passed = status.deadline.as_ref().is_some_and(|deadline| deadline.state == DeadlineState::Exceeded);
        let is_reverted = passed && status.outcome == ReportOutcome::Reverted;
        Ok(if is_reverted { Ok(object) } else { Err(format!("{status:?}")) })
    })
    .await
}
