//! Rule 40: while the hub is unreachable, the run does not advance, but everything else continues.

use crds::{Phase, ReportOutcome};

use crate::simulation::{Simulation, Spec};

#[test]
fn rule_40_no_run_starts_while_the_hub_is_unreachable() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.hub_fresh = false;
    assert_eq!(
        sim.decide(),
        [
            "Warning HubUnreachable: Hub API server unreachable; rollout on hold until the watch recovers. Check the API server and the controller's permission to watch it."
        ]
    );
    assert_eq!(sim.summary().status.phase, Some(Phase::Pending));
    sim.hub_fresh = true;
    assert_eq!(sim.decide_commands(), ["Observe m1: run 1 v2"]);
}

#[test]
fn rule_40_reports_are_processed_but_no_forward_assignment_is_sent() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100, pause: 60}]"));
    sim.observe_and_assign(&["m01", "m02"]);
    sim.hub_fresh = false;
    sim.send_report("m01", ReportOutcome::Healthy);
    assert_eq!(
        sim.decide(),
        [
            "Warning HubUnreachable: Hub API server unreachable; rollout on hold until the watch recovers. Check the API server and the controller's permission to watch it."
        ]
    );
    assert_eq!(sim.summary().status.counts.healthy, 1);
    sim.hub_fresh = true;
    assert_eq!(sim.decide(), ["Apply m02: run 1 v2 over v1, previous v1"]);
}

#[test]
fn rule_40_pause_elapses_but_the_step_does_not_end_while_the_hub_is_unreachable() {
    let mut sim = Simulation::in_first_pause();
    sim.hub_fresh = false;
    assert_eq!(sim.decide_commands(), [""; 0]);
    sim.advance(60);
    sim.decide();
    assert_eq!(sim.reason(), "HubUnreachable");
    sim.hub_fresh = true;
    assert_eq!(sim.decide_commands(), ["Observe m2: run 1 v2"]);
}

#[test]
fn rule_40_withdrawals_are_sent_while_the_hub_is_unreachable() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100, pause: 60}]");
    sim.run_to_completion();
    sim.edit(|spec| spec.targets.truncate(1));
    sim.hub_fresh = false;
    assert_eq!(sim.decide_commands(), ["Withdraw m2: run 1 v2 over v1, previous v1"]);
}
