//! Rule 11: what `spec.paused` stops, and what continues.

use crds::ReportOutcome;
use rollout_core::{Clock, RunPhase};

use crate::simulation::{Simulation, Spec, secs};

#[test]
fn rule_11_pausing_preserves_the_remaining_time() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 300}]");
    sim.settle();
    sim.advance(100);
    sim.edit(|spec| spec.paused = true);
    assert_eq!(sim.decide(), ["Normal Paused: Rollout paused. No more clusters are updated until it is resumed."]);
    assert_eq!(
        sim.message(),
        "Paused with 3m20s of the step's pause remaining. To resume, run: kubectl clusterrollout resume checkout"
    );
    assert_eq!(sim.wake_at, None);
    sim.advance(86_400);
    assert_eq!(sim.decide(), [""; 0]);
    sim.edit(|spec| spec.paused = false);
    assert_eq!(sim.decide(), ["Normal Resumed: Rollout resumed"]);
    assert_eq!(sim.wake_at, Some(sim.now + secs(200)));
    sim.advance(200);
    assert_eq!(sim.decide_commands(), ["Observe m2: run 1 v2"]);
}

#[test]
fn rule_11_step_pause_that_had_elapsed_has_no_remaining_time() {
    let mut sim = Simulation::in_first_pause();
    sim.advance(90);
    sim.edit(|spec| spec.paused = true);
    sim.decide();
    let phase = sim.state.run().map(|run| run.phase);
    assert_eq!(phase, Some(RunPhase::Pausing(Clock::Stopped { remaining: secs(0) })));
    sim.edit(|spec| spec.paused = false);
    assert_eq!(sim.decide_commands(), ["Observe m2: run 1 v2"]);
}

#[test]
fn rule_11_edit_of_a_paused_rollout_repeats_the_pause_after_it_is_resumed() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 300}]");
    sim.settle();
    sim.advance(100);
    sim.edit(|spec| (spec.paused, spec.steps) = (true, "[{setWeight: 50, pause: 50}]".to_owned()));
    assert_eq!(sim.decide_commands(), [""; 0]);
    sim.advance(100);
    sim.edit(|spec| spec.paused = false);
    assert_eq!(sim.decide_commands(), [""; 0]);
    assert_eq!(sim.state.run().unwrap().phase, RunPhase::Pausing(Clock::Running { ends_at: sim.now + secs(50) }));
}

#[test]
fn rule_11_pausing_stops_forward_assignments_but_processes_reports() {
    let mut sim = Simulation::with_fleet(4, Spec::selecting("[{setWeight: 100, pause: 60}]"));
    sim.decide();
    sim.send_reports(&["m01", "m02", "m03", "m04"], ReportOutcome::Observed);
    assert_eq!(sim.decide(), ["Apply m01: run 1 v2 over v1, previous v1"]);
    sim.edit(|spec| spec.paused = true);
    sim.send_report("m01", ReportOutcome::Healthy);
    assert_eq!(sim.decide(), ["Normal Paused: Rollout paused. No more clusters are updated until it is resumed."]);
    assert_eq!(sim.summary().status.counts.healthy, 1, "the report was processed");
    sim.send_report_with_message("m01", ReportOutcome::Progressing, "a pod died");
    assert_eq!(sim.decide(), ["Warning MemberUnhealthy: Cluster m01 is no longer healthy (Progressing: a pod died)"]);
    sim.send_report("m01", ReportOutcome::Healthy);
    assert_eq!(sim.decide(), [""; 0]);
    sim.edit(|spec| spec.paused = false);
    assert_eq!(sim.decide(), ["Normal Resumed: Rollout resumed", "Apply m02: run 1 v2 over v1, previous v1"]);
}

#[test]
fn rule_11_clock_does_not_start_while_paused() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.observe_and_assign(&["m1"]);
    sim.edit(|spec| spec.paused = true);
    sim.decide();
    sim.send_report("m1", ReportOutcome::Healthy);
    assert_eq!(sim.decide(), [""; 0]);
    sim.advance(600);
    sim.edit(|spec| spec.paused = false);
    assert_eq!(
        sim.decide(),
        [
            "Normal Resumed: Rollout resumed",
            "Normal PauseStarted: Pause started with 1 cluster healthy: lasts 60s, until 2026-01-01T00:11:00Z"
        ]
    );
}

#[test]
fn rule_11_rollout_created_paused_only_plans_and_observes() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
    sim.edit(|spec| spec.paused = true);
    assert_eq!(
        sim.run_to_completion(),
        [
            "Normal RunStarted: Run 1 started: updating 2 clusters to revision v2",
            "Normal StepStarted: Step 1 of 2 started: 50% covers 1 of 2 clusters (1 new); at most 1 updating at once",
            "Normal Paused: Rollout paused. No more clusters are updated until it is resumed.",
            "Observe m1: run 1 v2",
        ]
    );
    assert_eq!(sim.summary().status.phase, Some(crds::Phase::Paused));
    sim.edit(|spec| spec.paused = false);
    assert_eq!(sim.decide(), ["Normal Resumed: Rollout resumed", "Apply m1: run 1 v2 over v1, previous v1"]);
}

#[test]
fn rule_11_paused_new_run_keeps_old_assignments_of_updated_members() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100}]");
    sim.edit(|spec| spec.max_concurrency = Some("1".to_owned()));
    assert_eq!(sim.observe_and_assign(&["m1", "m2"]), ["Apply m1: run 1 v2 over v1, previous v1"]);
    sim.edit(|spec| {
        spec.image = Some("v3".to_owned());
        spec.paused = true;
    });
    // Assigning Observe to m1 would stop its drift repair.
    assert_eq!(sim.decide_commands(), ["Observe m2: run 2 v3"]);
    sim.edit(|spec| spec.paused = false);
    assert_eq!(sim.decide_commands(), ["Observe m1: run 2 v3, previous v1"]);
}
