//! The end of a pause when no metrics source is configured.

use crds::GateMode;

use crate::simulation::Simulation;

#[test]
fn rule_27_unconfigured_gate_holds_at_the_end_of_a_pause() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.gates.when_unconfigured = GateMode::Hold;
    sim.settle();
    assert_eq!(sim.reason(), "Pause");
    sim.advance(60);
    let [held] = sim.decide().try_into().unwrap();
    assert!(
        held.starts_with("Warning SourceMissing: It is unknown whether users are affected. Cannot evaluate the gate"),
        "{held}"
    );
    assert_eq!((sim.decide(), sim.wake_at), (vec![], None), "the event is emitted once, and the hold has no timeout");
    let status = sim.summary().status;
    assert_eq!(status.phase, Some(crds::Phase::Holding));
    assert_eq!(status.gate.and_then(|gate| gate.mode), Some(GateMode::Hold));
}

#[test]
fn rule_27_timer_only_ends_the_pause_and_reports_that_no_metric_was_checked() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.gates.when_unconfigured = GateMode::Hold;
    sim.settle();
    sim.advance(60);
    sim.decide();
    sim.gates.when_unconfigured = GateMode::TimerOnly;
    assert_eq!(sim.decide_commands(), ["Observe m2: run 1 v2"]);
    let gate = sim.summary().status.gate.unwrap();
    assert_eq!(gate.mode, Some(GateMode::TimerOnly));
    assert!(gate.message.starts_with("No metrics were checked"), "{}", gate.message);
}

#[test]
fn rule_27_soak_holds_like_a_pause() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.edit(|spec| spec.soak_seconds = Some(60));
    sim.gates.when_unconfigured = GateMode::Hold;
    sim.settle();
    sim.advance(60);
    sim.decide();
    assert_eq!(sim.reason(), "SourceMissing");
}

#[test]
fn rule_09_hold_mode_does_not_block_a_step_without_pause() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
    sim.gates.when_unconfigured = GateMode::Hold;
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done");
    assert_eq!(sim.summary().status.gate, None, "the run has no gate");
}
