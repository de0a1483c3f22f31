//! One run over three stages, during which members change stages, the leader is killed, and the second stage fails.

use crds::{ClusterScopeRolloutStatus, Phase, StagePhase};
use e2e::harness::CHECKOUT;

use crate::common::{
    BAD, V2, apply, assert_contains_all, assert_wait_exits, checkout_states, controllers, label_member, members_with,
    rollout, shared, wait_for_approval, wait_for_describe, wait_for_phase, wait_for_reason, wait_for_rolled_out,
    wait_for_status,
};

const NAME: &str = "staged";

/// Returns a rollout whose image never becomes ready in the second stage.
fn manifest() -> String {
    let targets = format!(
        "clusterSelector: {{matchExpressions: [{{key: ring, operator: Exists}}]}}
  overrides: [{{clusterSelector: {{matchLabels: {{ring: canary}}}}, images: {{app: '{BAD}'}}}}]"
    );
    let strategy = "
    progressDeadlineSeconds: 15
    minReadySeconds: 0
    stages:
    - {name: staging, clusterSelector: {matchLabels: {ring: staging}}, soak: 1s}
    - {name: canary, clusterSelector: {matchLabels: {ring: canary}}, approvalBefore: Required, maxConcurrency: 2}
    - {name: prod, clusterSelector: {matchLabels: {ring: prod}}}";
    rollout(NAME, &targets, V2, strategy)
}

fn stage_phases(status: &ClusterScopeRolloutStatus) -> Vec<StagePhase> {
    status.stages.iter().map(|stage| stage.phase).collect()
}

#[test]
#[ignore = "make test-long"]
fn rule_54_55_failed_stage_rolls_back_changing_fleet_after_leader_crash() {
    shared::TEN.run(async |playground| {
        let before = checkout_states(playground).await;
        let [first, joining, failing, relabeled, last] = [0, 1, 2, 3, 4].map(|index| before[index].0.as_str());
        for (member, label) in [(first, "ring=staging"), (failing, "ring=canary"), (relabeled, "ring=canary")] {
            label_member(playground, member, label).await;
        }
        apply(playground, &manifest()).await;
        wait_for_reason(playground, NAME, "StageEmpty").await;
        assert_eq!(checkout_states(playground).await, before);
        label_member(playground, last, "ring=prod").await;

        assert_wait_exits(playground, &[NAME, "--stage", "staging"], 0).await;
        assert_eq!(members_with(playground, V2).await, [first]);
        let held = wait_for_approval(playground, NAME, "canary", 0).await;
        assert_eq!(stage_phases(&held), [StagePhase::Succeeded, StagePhase::Progressing, StagePhase::Pending]);
        assert_contains_all(&playground.kubectl().ok(&["get", "csro", NAME]).await.unwrap(), &["STAGE", "canary"]);
        assert_wait_exits(playground, &[NAME, "--stage", "canary", "--timeout", "1s"], 5).await;

        // The labels change after the crash, so the status that reflects them comes from the new leader.
        playground.kill_part(&controllers::leader(playground).await).await.unwrap();
        for (member, label) in [(first, "ring=prod"), (relabeled, "ring=prod"), (joining, "ring=staging")] {
            label_member(playground, member, label).await;
        }
        // `first` has the revision, so it stays in its stage.
        wait_for_status(playground, NAME, "to update the member that joined", |status| {
            status.stages.iter().map(|stage| (stage.healthy, stage.total)).eq([(2, 2), (0, 1), (0, 2)])
        })
        .await;
        wait_for_approval(playground, NAME, "canary", 0).await;
        assert_eq!(members_with(playground, V2).await, [first, joining]);
        assert_eq!(checkout_states(playground).await[2..], before[2..], "later stages wait for the approval");

        playground.plugin().ok(&["approve", NAME, "--stage", "canary"]).await.unwrap();
        assert_wait_exits(playground, &[NAME, "--stage", "prod"], 1).await;
        let ended = wait_for_phase(playground, NAME, Phase::RolledBack).await;
        assert_eq!(stage_phases(&ended), [StagePhase::Succeeded, StagePhase::Failed, StagePhase::Pending]);
        assert_eq!((ended.run, ended.quarantined_revisions), (held.run, vec![held.revision.unwrap()]));
        for ((member, old_image, old), (_, image, new)) in before.iter().zip(&checkout_states(playground).await) {
            let changes = if [first, joining, failing].contains(&member.as_str()) { 2 } else { 0 };
            assert_eq!((image, *new), (old_image, old + changes), "{member}");
        }
        wait_for_rolled_out(playground, None, CHECKOUT).await;
        wait_for_describe(playground, NAME, &["StageStarted", "StageSucceeded", "RollbackStarted"]).await;
        label_member(playground, "--all", "ring-").await;
    });
}
