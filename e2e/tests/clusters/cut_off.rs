//! A member that is cut off in mid-wave with a bad image goes back by itself, within its deadline and while all
//! controllers are away; when they are there again, the run ends as if they had sent it back.

use crate::common::{
    BAD, CANARY, V1, WEST, apply, assert_there_and_back, assignment, checkouts, down, eventually, rollout,
    until_described, until_image, until_phase, up,
};
use crds::{DeadlineState, Intent, Phase, ReportOutcome, RolloutAssignment};
use e2e::harness::TestFolder;
use e2e::node::Isolation;
use e2e::playground::{Options, Playground};

#[tokio::test(flavor = "multi_thread")]
async fn semantics_17_a_member_that_is_cut_off_in_mid_wave_returns_by_itself_and_counts_as_failed_afterwards() {
    let folder = TestFolder::new("cut-off").unwrap();
    // The isolation has no part in this test: it is tried here, which saves a fleet.
    let options = Options::new(folder.path(), 2, 1).named(&[CANARY, WEST]);
    let playground = up(Options { isolation: Isolation::UserNamespace, ..options }).await;
    let before = checkouts(&playground).await;
    let strategy = "{progressDeadlineSeconds: 15, canary: {steps: [{setWeight: 10}]}}";
    let targets = format!("targetClusters: [{CANARY}, {WEST}]");
    apply(&playground, &rollout("checkout", &targets, BAD, strategy)).await;
    until_image(&playground, CANARY, BAD).await;
    playground.kill_part("controller-1").await.unwrap();

    let object = until_reverted(&playground).await;
    assert_eq!(object.spec.intent, Intent::Apply, "nobody has told it to return");
    until_image(&playground, CANARY, V1).await;
    // What it gave up it never applies again, also when its agent has lost its memory.
    playground.kill_part(&format!("{CANARY}/agent")).await.unwrap();
    playground.start_part(&format!("{CANARY}/agent")).await.unwrap();
    until_reverted(&playground).await;

    playground.start_part("controller-1").await.unwrap();
    let status = until_phase(&playground, "checkout", Phase::RolledBack).await;
    assert_eq!((status.counts.failed, status.counts.returned, status.counts.not_started), (1, 1, 1));
    until_described(&playground, "checkout", &["and has returned by itself"]).await;
    assert_there_and_back(&playground, &before, CANARY).await;
    down(playground).await;
}

async fn until_reverted(playground: &Playground) -> RolloutAssignment {
    eventually("the agent to return by itself", || async {
        let object = assignment(playground, CANARY, "checkout").await?;
        let status = object.status.clone().unwrap_or_default();
        let passed = status.deadline.as_ref().is_some_and(|deadline| deadline.state == DeadlineState::Passed);
        let back = passed && status.outcome == ReportOutcome::Reverted;
        Ok(if back { Ok(object) } else { Err(format!("{status:?}")) })
    })
    .await
}
