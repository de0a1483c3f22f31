//! Rule 60: a run starts after its dependencies have succeeded.

use crds::ActionKind::{Expedite, Rollback};
use crds::{Phase, Revision};
use rollout_core::{DependencyInfo, RolloutName};

use crate::simulation::Simulation;
use crate::simulation::stages::staged;

/// Returns a rollout that depends on `ledger`, whose spec has `revision` and which has accepted `a`.
fn depending_on(revision: &str) -> Simulation {
    let mut sim = staged("dev1", &[("dev", "soak: 30")]);
    sim.edit(|spec| spec.depends_on = Some("[{name: ledger}]".to_owned()));
    set_ledger(&mut sim, (revision, 2), ("a", 1));
    sim
}

/// Sets the revision of the dependency's spec and its accepted revision, each with its generation, and settles.
fn set_ledger(sim: &mut Simulation, spec: (&str, i64), accepted: (&str, i64)) {
    let info = DependencyInfo {
        revision: Some(Revision(spec.0.to_owned().into())),
        generation: spec.1,
        accepted_revision: Some(Revision(accepted.0.to_owned().into())),
        accepted_generation: accepted.1,
        ..DependencyInfo::default()
    };
    sim.hub.dependencies.rollouts.insert("ledger".into(), info);
    sim.settle();
}

fn quarantine_ledger(sim: &mut Simulation) {
    sim.hub.dependencies.rollouts.get_mut("ledger").unwrap().is_quarantined = true;
    sim.settle();
}

#[test]
fn rule_60_run_starts_after_the_recorded_revision_or_a_later_one() {
    for (spec, accepted, reason, tags) in [
        (("b", 2), ("b", 2), "Soak", "v2"),
        (("c", 3), ("b", 2), "Soak", "v2"),
        (("d", 4), ("c", 3), "Soak", "v2"),
        (("b", 2), ("older", 1), "DependencyNotReady", "v1"),
        (("a", 3), ("a", 3), "DependencyFailed", "v1"),
    ] {
        let mut sim = depending_on("b");
        sim.run_to_completion();
        assert_eq!((sim.phase(), sim.reason()), (Phase::Pending, "DependencyNotReady"));
        assert_eq!(sim.condition("Stalled").status, Some(false));
        set_ledger(&mut sim, spec, accepted);
        sim.assert_fleet(reason, tags);
    }
}

#[test]
fn rule_60_dependency_may_change_within_five_seconds() {
    for (seconds, reason, tags) in [(4, "DependencyNotReady", "v1"), (5, "done", "v2")] {
        let mut sim = depending_on("a");
        sim.run_for(seconds);
        set_ledger(&mut sim, ("b", 3), ("a", 1));
        sim.run_to_completion();
        sim.assert_fleet(reason, tags);
    }
}

#[test]
fn rule_60_failed_missing_and_cyclic_dependencies_hold() {
    let assert_holds = |reason: &str, change: fn(&mut Simulation)| {
        let mut sim = depending_on("b");
        change(&mut sim);
        sim.run_to_completion();
        assert_eq!((sim.phase(), sim.reason(), sim.condition("Stalled").status), (Phase::Pending, reason, Some(true)));
        assert!(sim.message().contains("ledger"), "{}", sim.message());
        sim.hub.dependencies.cycle.clear();
        set_ledger(&mut sim, ("c", 3), ("c", 3));
        sim.assert_fleet("Soak", "v2");
    };
    assert_holds("DependencyFailed", quarantine_ledger);
    assert_holds("DependencyMissing", |sim| sim.hub.dependencies.rollouts.clear());
    assert_holds("DependencyCycle", |sim| {
        sim.hub.dependencies.cycle = ["checkout", "ledger", "checkout"].map(RolloutName::from).to_vec();
    });
}

/// Returns a rollout whose v3 is queued, and was set when the dependency had accepted `b`.
fn queued() -> Simulation {
    let mut sim = depending_on("a");
    sim.edit(|spec| spec.queue = true);
    sim.run_for(5);
    set_ledger(&mut sim, ("b", 3), ("b", 3));
    sim.release_image("v3");
    sim.run_for(5);
    sim
}

#[test]
fn rule_60_queued_revision_records_its_dependencies_when_it_is_set() {
    let mut sim = queued();
    set_ledger(&mut sim, ("c", 4), ("b", 3));
    sim.run_to_completion();
    sim.assert_fleet("done", "v3");
}

#[test]
fn rule_60_dependency_that_is_rolled_back_after_success_and_reverted_has_failed() {
    let mut sim = queued();
    set_ledger(&mut sim, ("b", 3), ("a", 1));
    quarantine_ledger(&mut sim);
    sim.run_to_completion();
    sim.assert_fleet("DependencyFailed", "v2");
    set_ledger(&mut sim, ("a", 4), ("a", 1));
    sim.assert_fleet("DependencyFailed", "v2");
}

#[test]
fn rule_60_dependencies_delay_no_catch_up_rollback_or_revert() {
    let mut sim = queued();
    sim.run_to_completion();
    sim.hub.dependencies.rollouts.clear();
    sim.release_image("v4");
    sim.join("dev2");
    sim.run_for(5);
    sim.assert_fleet("DependencyMissing", "v3 v3");
    sim.apply_action(Rollback, "v3");
    sim.assert_fleet("EarlierRevisionRejected", "v2 v2");
    sim.release_image("v2");
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_59_expedited_revision_waits_for_dependencies_and_its_successor_is_not_expedited() {
    for (tag, reason) in [("v2", "done"), ("v3", "Soak")] {
        let mut sim = depending_on("b");
        sim.apply_action(Expedite, "v2");
        sim.release_image(tag);
        sim.run_to_completion();
        sim.assert_fleet("DependencyNotReady", "v1");
        set_ledger(&mut sim, ("b", 2), ("b", 2));
        sim.assert_fleet(reason, tag);
    }
}

#[test]
fn rule_60_expedited_revision_stays_queued_until_its_dependency_has_succeeded() {
    let mut sim = depending_on("a");
    sim.edit(|spec| spec.queue = true);
    sim.run_for(5);
    set_ledger(&mut sim, ("b", 3), ("a", 1));
    sim.release_image("v3");
    sim.apply_action(Expedite, "v3");
    sim.run_to_completion();
    assert_eq!(sim.status.accepted_revision, Some(sim.revision_of("v2")));
    set_ledger(&mut sim, ("b", 3), ("b", 3));
    sim.assert_fleet("done", "v3");
}
