//! Rule 30: a rejected revision that returns to a member without an assignment is replaced again.

use crds::{ActionKind, Phase, ReportOutcome};

use crate::pod_canary::assert_pods;
use crate::simulation::{Simulation, Spec, events, images};

fn release(sim: &mut Simulation, tag: &str) {
    sim.edit(|spec| spec.image = Some(tag.to_owned()));
}

/// Aborts a release while m01 has it.
fn abort(sim: &mut Simulation) {
    sim.settle();
    sim.run_for(45);
    sim.submit_action(ActionKind::Abort);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
}

fn fleet() -> Simulation {
    Simulation::with_fleet(2, Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| spec.soak_seconds = Some(0)))
}

/// Returns a fleet in which v2 was rolled back.
fn aborted() -> Simulation {
    let mut sim = fleet();
    abort(&mut sim);
    sim
}

fn set_by_hand(sim: &mut Simulation, member: &str, tag: &str) {
    sim.agents.get_mut(member).unwrap().live_images = Some(images(tag));
}

#[test]
fn rule_30_returned_revision_is_rolled_back_again() {
    let mut sim = aborted();
    set_by_hand(&mut sim, "m01", "v2");
    sim.reconcile_agents();
    assert_eq!(events(&sim.decide(), "RejectedRevisionReturned").len(), 1);
    assert_eq!((sim.phase(), sim.reason()), (Phase::Failed, "RollbackIncomplete"));
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_pods(&sim, "Quarantined", "v1 v1");

    set_by_hand(&mut sim, "m01", "v9");
    sim.run_to_completion();
    assert_pods(&sim, "Quarantined", "v9 v1");
}

#[test]
fn rule_30_returned_revision_never_becomes_the_previous_state() {
    let mut sim = aborted();
    release(&mut sim, "v3");
    sim.decide();
    set_by_hand(&mut sim, "m01", "v2");
    abort(&mut sim);
    assert_pods(&sim, "Quarantined", "v1 v1");
}

#[test]
fn rule_30_member_that_the_rejected_run_never_reached_returns_to_the_accepted_revision() {
    let mut sim = fleet();
    sim.run_to_completion();
    release(&mut sim, "v3");
    abort(&mut sim);
    set_by_hand(&mut sim, "m02", "v3");
    sim.run_to_completion();
    sim.run_for(100);
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_pods(&sim, "Quarantined", "v2 v2");
}

#[test]
fn rule_30_member_with_a_backup_from_before_the_last_release_catches_up() {
    let mut sim = aborted();
    release(&mut sim, "v3");
    sim.run_to_completion();
    set_by_hand(&mut sim, "m01", "v2");
    sim.send_report("m01", ReportOutcome::PreviousChanged);
    sim.decide();
    assert_ne!(sim.reason(), "done");
    sim.run_to_completion();
    assert_pods(&sim, "done", "v3 v3");
}

#[test]
fn rule_30_agent_names_the_revision_of_returned_manifests() {
    let mut sim = aborted();
    let rejected = sim.state.run().unwrap().revision.clone();
    sim.send_report("m01", ReportOutcome::Drifted);
    let mut report = sim.reports.get("m01").unwrap().clone();
    report.workload.as_mut().unwrap().recognized_revision = Some(rejected);
    sim.reports.insert("m01".into(), report);
    sim.decide();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Failed, "RollbackIncomplete"));
}
