//! Rules 11, 13, 29, 30, 31 and 40: a rollback, from its cause until the last member has rolled back.

mod moved_tags;
mod stuck;

use crds::{Phase, ReportOutcome};
use rollout_core::{Reachability, RunPhase};

use crate::simulation::{Simulation, Spec, images};

/// Returns three updated members with different previous images. m01 is healthy at the bad revision, and m02 and m03
/// are past their deadline.
pub fn two_of_three_failed() -> Simulation {
    let spec = Spec::selecting("[{setWeight: 100, pause: 60}]").with(|spec| {
        spec.image = Some("bad".to_owned());
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("3".to_owned());
    });
    let mut sim = Simulation::with_fleet(4, spec);
    for (member, tag) in [("m01", "v1"), ("m02", "v1-hotfix"), ("m03", "v0")] {
        sim.agents.get_mut(member).unwrap().live_images = Some(images(tag));
    }
    assert_eq!(sim.observe_and_assign(&["m01", "m02", "m03", "m04"]).len(), 3);
    sim.set_unreachable("m04");
    sim.send_report("m01", ReportOutcome::Healthy);
    sim.send_reports(&["m02", "m03"], ReportOutcome::Progressing);
    sim.decide();
    sim.agents.get_mut("m01").unwrap().healthy = true;
    sim.advance(30);
    sim
}

#[test]
fn rule_29_exceeding_the_budget_rolls_each_updated_member_back_to_its_previous_state() {
    let mut sim = two_of_three_failed();
    assert_eq!(
        sim.decide(),
        [
            "Warning FailedMember: Cluster m02 made no progress for 30s (Progressing). Rolling it back to its previous state.",
            "Rollback m02: run 1 v1-hotfix, previous v1-hotfix",
            "Warning FailedMember: Cluster m03 made no progress for 30s (Progressing). Rolling it back to its previous state.",
            "Rollback m03: run 1 v0, previous v0",
            "Warning RollbackStarted: Run 1 failed: 2 clusters failed, 0 allowed; first failure: cluster m02 made no progress for 30s. All updated clusters are being rolled back. Revision bad is quarantined.",
            "Rollback m01: run 1 v1, previous v1",
        ]
    );
    assert_eq!(sim.phase(), Phase::RollingBack);
    assert_eq!(
        sim.message(),
        "Rolling back: 2 clusters failed, 0 allowed; first failure: cluster m02 made no progress for 30s. 0 of 3 clusters rolled back; waiting for m01, m02, m03."
    );
    sim.reconcile_agents();
    assert_eq!(sim.decide(), ["Warning RolledBack: Run 1 rolled back on 3 clusters"]);
    for (member, tag) in [("m01", "v1"), ("m02", "v1-hotfix"), ("m03", "v0"), ("m04", "v1")] {
        assert_eq!(sim.agents[member].live_images, Some(images(tag)), "{member}");
    }
    assert_eq!(
        sim.decide(),
        [
            "Rollback m01: run 1 v1, previous v1, drift reported",
            "Rollback m02: run 1 v1-hotfix, previous v1-hotfix, drift reported",
            "Rollback m03: run 1 v0, previous v0, drift reported",
            "Warning Quarantined: Rolled back: 2 clusters failed, 0 allowed; first failure: cluster m02 made no progress for 30s. Revision bad is quarantined. Apply a fix or, to retry, run: kubectl clusterrollout retry checkout --revision bad --reason REASON. To see what else changed on cluster m02, run: kubectl clusterrollout changes --cluster m02"
        ]
    );
    assert_eq!(sim.settle(), [""; 0]);
    let status = sim.summary().status;
    assert_eq!((status.phase, status.accepted_revision), (Some(Phase::RolledBack), None));
    assert_eq!((status.counts.rolled_back, status.counts.not_started, status.counts.failed), (3, 1, 2));
    assert_eq!(status.quarantined_revisions, [status.revision.unwrap()]);
    assert_eq!(sim.wake_at, None);
}

#[test]
fn rule_29_members_updated_by_superseded_runs_also_roll_back() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.edit(|spec| spec.deadline_seconds = Some(30));
    sim.settle();
    sim.advance(60);
    sim.settle();
    assert_eq!(sim.reason(), "Soak");
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    sim.settle();
    assert_eq!(sim.agents["m2"].live_images, Some(images("v2")), "run 2 has not reached m2");
    sim.advance(30);
    let assignments = sim.decide_commands();
    assert_eq!(assignments, ["Rollback m1: run 2 v1, previous v1", "Rollback m2: run 2 v1, previous v1"]);
    sim.settle();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_eq!(sim.agents["m2"].live_images, Some(images("v1")));
}

#[test]
fn rule_29_rollback_restores_exactly_the_containers_changed_by_any_run() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100, pause: 60}]");
    let live_images = sim.agents.get_mut("m1").unwrap().live_images.as_mut().unwrap();
    live_images.extend(
        [("proxy", "proxy:v7"), ("cache", "cache:v3")].map(|(name, image)| (name.to_owned(), image.to_owned())),
    );
    sim.edit(|spec| {
        spec.deadline_seconds = Some(30);
        spec.image = Some("v2', proxy: 'proxy:v8".to_owned());
    });
    sim.settle();
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    sim.settle();
    sim.advance(30);
    sim.decide();
    let restored: Vec<String> = sim.assignments["m1"].spec.images().values().cloned().collect();
    assert_eq!(restored, ["shop:v1", "proxy:v7"]);
}

#[test]
fn rule_29_deselected_member_rolls_back_and_is_then_forgotten() {
    let spec = Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| spec.deadline_seconds = Some(30));
    let mut sim = Simulation::with_fleet(4, spec);
    sim.settle();
    sim.add_member("m01", "test");
    sim.settle();
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    sim.settle();
    sim.advance(30);
    let assignments = sim.decide_commands();
    assert_eq!(assignments, ["Rollback m02: run 2 v1, previous v1", "Rollback m01: run 2 v1, previous v1"]);
    let lines = sim.settle();
    assert!(lines.contains(&"Withdraw m01: run 2 v1, previous v1".to_owned()), "{lines:#?}");
    assert!(lines.contains(&"Forget m01".to_owned()), "{lines:#?}");
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_eq!(sim.agents["m01"].live_images, Some(images("v1")));
}

#[test]
fn rule_29_quarantined_revision_is_never_rolled_out_again() {
    let mut sim = two_of_three_failed();
    sim.decide();
    sim.set_reachability("m04", Reachability::Reachable);
    sim.settle();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.runs_started()), (Phase::Succeeded, 2));
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    assert_eq!(
        sim.run_to_completion(),
        [
            "Warning Quarantined: Rolled back in an earlier run. Revision bad is quarantined. Apply a fix or, to retry, run: kubectl clusterrollout retry checkout --revision bad --reason REASON"
        ]
    );
    assert_eq!((sim.phase(), sim.reason()), (Phase::Pending, "Quarantined"));
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(sim.run_to_completion(), [""; 0]);
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_13_previous_states_are_recorded_again_after_rollback() {
    let mut sim = two_of_three_failed();
    sim.decide();
    sim.set_reachability("m04", Reachability::Reachable);
    sim.settle();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    let assignments = sim.decide_commands();
    assert_eq!(assignments[..2], ["Observe m01: run 2 v3", "Observe m02: run 2 v3"]);
    sim.reconcile_agents();
    assert_eq!(sim.decide_commands()[1], "Apply m02: run 2 v3 over v1-hotfix, previous v1-hotfix");
}

#[test]
fn rule_30_rollback_has_its_own_concurrency_limit() {
    let mut sim = two_of_three_failed();
    sim.edit(|spec| {
        spec.max_failures = Some("2".to_owned());
        spec.rollback = Some("{maxConcurrency: '40%'}".to_owned());
    });
    let count_rollbacks = |lines: Vec<String>| lines.iter().filter(|line| line.starts_with("Rollback")).count();
    let lines = sim.decide();
    assert_eq!(count_rollbacks(lines), 2, "individually failed members are not subject to the limit");
    sim.edit(|spec| spec.max_failures = Some("0".to_owned()));
    assert_eq!(count_rollbacks(sim.decide()), 0, "2 of 3 members are rolling back, and the limit of 40% is 2");
    sim.reconcile_agent("m03");
    assert_eq!(sim.decide_commands(), ["Rollback m01: run 1 v1, previous v1"]);
    assert_eq!(sim.phase(), Phase::RollingBack);
    sim.settle();
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_11_and_40_pause_and_unreachable_hub_do_not_block_failures_or_rollbacks() {
    let mut sim = two_of_three_failed();
    sim.edit(|spec| spec.paused = true);
    sim.hub_fresh = false;
    assert_eq!(sim.decide_commands().len(), 3);
    assert_eq!(sim.reason(), "Rollback");
    sim.settle();
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_11_and_40_invalid_spec_does_not_block_a_rollback() {
    let mut sim = two_of_three_failed();
    sim.edit(|spec| spec.steps = "[{setWeight: 101}]".to_owned());
    assert_eq!(sim.decide_commands().len(), 3);
    sim.settle();
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Invalid"));
}

#[test]
fn rule_31_new_payload_waits_for_the_rollback_and_the_latest_wins() {
    let mut sim = two_of_three_failed();
    sim.decide();
    for image in ["v3", "v4"] {
        sim.edit(|spec| spec.image = Some(image.to_owned()));
        assert_eq!(sim.decide(), [""; 0]);
        assert_eq!((sim.phase(), sim.reason()), (Phase::RollingBack, "Rollback"));
    }
    sim.reconcile_agents();
    let decision = sim.propose();
    assert!(decision.has_more);
    assert_eq!(decision.state.run().unwrap().phase, RunPhase::RolledBack);
    sim.commit(decision);
    assert_eq!(sim.decide()[0], "Normal RunStarted: Run 2 started: updating 4 clusters to revision v4");
}
