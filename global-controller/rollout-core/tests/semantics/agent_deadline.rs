//! Rule 17: an agent reverts on its own at the deadline, whether or not it is reachable.

use crds::{OnDeadline, Phase, ReportOutcome};
use rollout_core::Reachability;

use crate::simulation::{Simulation, Spec, images, secs};

/// Returns `m1` and `m2`, updated concurrently with a 30s deadline. `m1` never becomes healthy.
fn fixture(max_failures: &str, rollback: Option<&str>) -> Simulation {
    let spec = Spec::new(&["m1", "m2"], "[{setWeight: 100}]").with(|spec| {
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("2".to_owned());
        spec.max_failures = Some(max_failures.to_owned());
        spec.rollback = rollback.map(str::to_owned);
    });
    let mut sim = Simulation::new(spec, &["m1", "m2"]);
    sim.agents.get_mut("m1").unwrap().never_healthy = true;
    sim.settle();
    sim
}

fn on_deadline(sim: &Simulation) -> OnDeadline {
    sim.assignments["m1"].spec.on_deadline
}

#[test]
fn rule_17_self_reverted_member_fails_immediately_and_is_assigned_a_rollback() {
    let mut sim = fixture("1", None);
    assert_eq!(on_deadline(&sim), OnDeadline::Rollback);
    sim.send_report_with_message("m1", ReportOutcome::Reverted, "back");
    assert_eq!(
        sim.decide(),
        [
            "Warning FailedMember: Cluster m1 made no progress for 30s and was reverted by its agent (Reverted: back). Rolling it back to its previous state.",
            "Rollback m1: run 1 v1, previous v1",
        ]
    );
    assert_eq!(on_deadline(&sim), OnDeadline::Hold);
    sim.run_to_completion();
    let counts = sim.summary().status.counts;
    assert_eq!((sim.phase(), counts.failed, counts.rolled_back), (Phase::Succeeded, 1, 1));
    assert_eq!(sim.agents["m1"].live_images, Some(images("v1")));
}

#[test]
fn rule_17_self_reverted_member_over_budget_rolls_back_the_fleet() {
    let mut sim = fixture("0", None);
    sim.expire_agent_deadline("m1");
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_eq!(
        (&sim.agents["m1"].live_images, &sim.agents["m2"].live_images),
        (&Some(images("v1")), &Some(images("v1")))
    );
}

#[test]
fn rule_37_disconnected_member_reverts_and_counts_as_failed_on_reconnect() {
    let mut sim = fixture("0", None);
    sim.set_unreachable("m1");
    sim.decide();
    sim.expire_agent_deadline("m1");
    assert_eq!(sim.agents["m1"].live_images, Some(images("v1")));
    sim.advance(3600);
    sim.decide();
    assert_eq!(sim.summary().status.counts.failed, 0);
    sim.set_reachability("m1", Reachability::Reachable);
    sim.decide();
    sim.reconcile_agent("m1");
    sim.decide();
    assert_eq!((sim.phase(), sim.summary().status.counts.failed), (Phase::RollingBack, 1));
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_32_manual_mode_disables_self_revert_and_updates_existing_assignments() {
    let manual = || Some("{mode: Manual}".to_owned());
    let mut sim = fixture("0", manual().as_deref());
    assert_eq!(on_deadline(&sim), OnDeadline::Hold);
    sim.expire_agent_deadline("m1");
    sim.advance(31);
    sim.settle();
    assert_eq!((sim.reason(), &sim.agents["m1"].live_images), ("ProgressDeadlineExceeded", &Some(images("v2"))));

    let mut sim = self::fixture("0", None);
    let before = sim.assignments["m1"].spec.clone();
    sim.edit(|spec| spec.rollback = manual());
    assert_eq!(sim.decide_commands(), ["Apply m1: run 1 v2 over v1, previous v1"]);
    let after = &sim.assignments["m1"].spec;
    assert_eq!((after.on_deadline, after.fence > before.fence), (OnDeadline::Hold, true));
    assert_eq!(sim.decide_commands(), [""; 0]);
    // A member that reverted before it received the new mode holds the run.
    sim.send_report("m1", ReportOutcome::Reverted);
    sim.decide();
    assert_eq!(sim.reason(), "ProgressDeadlineExceeded");
}

#[test]
fn rule_01_longer_deadline_updates_existing_assignments() {
    let mut sim = fixture("0", None);
    sim.edit(|spec| spec.deadline_seconds = Some(300));
    assert_eq!(sim.decide_commands(), ["Apply m1: run 1 v2 over v1, previous v1"]);
    assert_eq!(sim.assignments["m1"].spec.deadline_seconds, 300);
    // The deadline is irrelevant to an agent that never reverts on its own.
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.decide_commands();
    sim.edit(|spec| spec.deadline_seconds = Some(400));
    assert_eq!(sim.decide_commands(), [""; 0]);
}

#[test]
fn rule_37_assignment_of_unreachable_member_is_not_reissued() {
    let mut sim = fixture("0", None);
    sim.set_unreachable("m1");
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    assert_eq!(sim.decide_commands(), [""; 0]);
    sim.set_reachability("m1", Reachability::Reachable);
    assert_eq!(sim.decide_commands(), ["Apply m1: run 1 v2 over v1, previous v1"]);
}

/// Reports each of these progress counters on `m1`, with 20s after each.
fn report_progress(sim: &mut Simulation, counters: impl IntoIterator<Item = i32>) {
    for counter in counters {
        sim.send_report("m1", ReportOutcome::Progressing);
        let report = crds::RolloutAssignmentStatus { progress: counter, ..sim.reports["m1"].clone() };
        sim.reports.insert("m1".into(), report);
        sim.decide();
        sim.now += secs(20);
        sim.decide();
    }
}

#[test]
fn rule_85_progress_restarts_the_deadline_of_an_update_and_of_its_rollback() {
    let mut sim = fixture("0", None);
    report_progress(&mut sim, 1..=12);
    assert_eq!(sim.phase(), Phase::Progressing);
    report_progress(&mut sim, [12]);
    assert_eq!(sim.phase(), Phase::RollingBack);
    sim.reconcile_agent("m2");
    report_progress(&mut sim, 13..=24);
    assert_eq!(sim.phase(), Phase::RollingBack);
    report_progress(&mut sim, [24]);
    assert_eq!(sim.phase(), Phase::Failed);
}
