//! Rules 9 and 10: weights, steps, the implicit final step and the soak.

use crds::{ActionKind, ReportOutcome};
use rollout_core::{RunPhase, preview};

use crate::simulation::{Simulation, Spec, millis, secs};

/// Returns the number of updated members after each step, including the implicit final step.
fn wave_ends(count: usize, steps: &str) -> Vec<usize> {
    let mut sim = Simulation::with_fleet(
        count,
        Spec::selecting(steps).with(|spec| spec.max_concurrency = Some("100000".to_owned())),
    );
    let mut ends = Vec::new();
    while sim.reason() != "done" {
        sim.settle();
        ends.push(sim.applied_members().len());
        sim.now = sim.wake_at.unwrap_or(sim.now);
    }
    ends.pop();
    ends
}

#[test]
fn rule_09_weight_is_cumulative_and_rounds_up_to_at_least_one() {
    assert_eq!(
        wave_ends(10, "[{setWeight: 1, pause: 1}, {setWeight: 11, pause: 1}, {setWeight: 50, pause: 1}]"),
        [1, 2, 5, 10]
    );
    assert_eq!(
        wave_ends(3, "[{setWeight: 10, pause: 1}, {setWeight: 34, pause: 1}, {setWeight: 99, pause: 1}]"),
        [1, 2, 3, 3]
    );
    assert_eq!(wave_ends(1, "[{setWeight: 1, pause: 1}]"), [1, 1]);
}

#[test]
fn rule_09_step_without_new_members_still_runs_its_pause() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 10, pause: 60}, {setWeight: 20, pause: 60}]");
    sim.settle();
    sim.advance(60);
    assert_eq!(
        sim.decide(),
        [
            "Normal StepStarted: Step 2 of 3 started: 20% covers 1 of 2 clusters (0 new); at most 1 updating at once",
            "Normal PauseStarted: Pause started with 1 cluster healthy: lasts 60s, until 2026-01-01T00:02:00Z",
        ]
    );
}

#[test]
fn rule_09_step_with_absent_or_zero_pause_advances_on_health_alone() {
    for steps in ["[{setWeight: 50}]", "[{setWeight: 50, pause: 0}]"] {
        let mut sim = Simulation::with_targets(&["m1", "m2"], steps);
        sim.decide();
        sim.send_report("m1", ReportOutcome::Observed);
        assert_eq!(sim.decide(), ["Apply m1: run 1 v2 over v1, previous v1"]);
        sim.send_report("m1", ReportOutcome::Progressing);
        assert_eq!(sim.decide(), [""; 0], "with {steps}");
        sim.send_report("m1", ReportOutcome::Healthy);
        assert_eq!(
            sim.decide(),
            [
                "Normal StepStarted: Step 2 of 2 started: 100% covers 2 of 2 clusters (1 new); at most 1 updating at once",
                "Observe m2: run 1 v2",
            ]
        );
    }
}

#[test]
fn rule_09_pause_starts_when_the_wave_is_healthy_and_is_exact_to_the_millisecond() {
    let mut sim = Simulation::new(
        Spec::new(&["m1", "m2", "m3"], "[{setWeight: 60, pause: 300}]")
            .with(|spec| spec.max_concurrency = Some("2".to_owned())),
        &["m1", "m2", "m3"],
    );
    sim.observe_and_assign(&["m1", "m2"]);
    sim.send_report("m1", ReportOutcome::Healthy);
    sim.advance(100);
    sim.decide();
    assert_eq!(sim.reason(), "MemberHealth");
    sim.send_report("m2", ReportOutcome::Healthy);
    assert_eq!(
        sim.decide(),
        ["Normal PauseStarted: Pause started with 2 clusters healthy: lasts 5m, until 2026-01-01T00:06:40Z"]
    );
    assert_eq!(sim.wake_at, Some(sim.now + secs(300)));
    sim.now += millis(299_999);
    assert_eq!(sim.decide(), [""; 0]);
    sim.now += millis(1);
    assert_eq!(sim.decide_commands(), ["Observe m3: run 1 v2"]);
}

#[test]
fn rule_10_last_step_is_followed_by_the_implicit_step_and_a_soak_of_the_longest_pause() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 10, pause: 300}, {setWeight: 50, pause: 60}]");
    assert_eq!(
        sim.run_to_completion(),
        [
            "Normal RunStarted: Run 1 started: updating 2 clusters to revision v2",
            "Normal StepStarted: Step 1 of 3 started: 10% covers 1 of 2 clusters (1 new); at most 1 updating at once",
            "Observe m1: run 1 v2",
            "Apply m1: run 1 v2 over v1, previous v1",
            "Normal PauseStarted: Pause started with 1 cluster healthy: lasts 5m, until 2026-01-01T00:05:00Z",
            "Normal StepStarted: Step 2 of 3 started: 50% covers 1 of 2 clusters (0 new); at most 1 updating at once",
            "Normal PauseStarted: Pause started with 1 cluster healthy: lasts 60s, until 2026-01-01T00:06:00Z",
            "Normal StepStarted: Step 3 of 3 started: 100% covers 2 of 2 clusters (1 new); at most 1 updating at once",
            "Observe m2: run 1 v2",
            "Apply m2: run 1 v2 over v1, previous v1",
            "Normal SoakStarted: Soak started with 2 clusters healthy: lasts 5m, until 2026-01-01T00:11:00Z",
            "Normal Succeeded: Run 1 succeeded: 2 clusters healthy at revision v2; not measured",
        ]
    );
    assert_eq!(sim.wake_at, None);
}

#[test]
fn rule_10_last_step_of_100_ends_with_the_soak_and_has_no_implicit_step() {
    let steps = "[{setWeight: 50}, {setWeight: 100, pause: 60, approval: Required}]";
    let mut sim =
        Simulation::new(Spec::new(&["m1", "m2"], steps).with(|spec| spec.soak_seconds = Some(90)), &["m1", "m2"]);
    let plan = preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    let planned: Vec<_> = plan.steps.iter().map(|step| (step.number, step.pause_seconds, step.soak_seconds)).collect();
    assert_eq!((planned, plan.min_duration_seconds), (vec![(1, 0, 0), (2, 60, 90)], 150));

    let position = |sim: &Simulation| format!("{} {}", sim.summary().status.step_summary, sim.reason());
    let mut lines = sim.settle();
    assert_eq!(position(&sim), "2/2 Pause");
    sim.advance(60);
    lines.extend(sim.settle());
    assert_eq!(position(&sim), "2/2 Approval");
    sim.submit_action_with(ActionKind::Approve, |spec| spec.step = 2);
    lines.extend(sim.settle());
    assert_eq!(position(&sim), "2/2 Soak");
    sim.advance(90);
    lines.extend(sim.settle());
    assert_eq!(sim.state.run().unwrap().phase, RunPhase::Succeeded);
    let started = lines.iter().filter_map(|line| line.strip_prefix("Normal StepStarted: ")?.split(':').next());
    assert_eq!(started.collect::<Vec<_>>(), ["Step 1 of 2 started", "Step 2 of 2 started"]);
}

#[test]
fn rule_10_soak_seconds_overrides_the_default() {
    for (soak, end) in [(Some(0), 60), (Some(7), 67), (None, 120)] {
        let spec = Spec::new(&["m1"], "[{setWeight: 100, pause: 60}]").with(|spec| spec.soak_seconds = soak);
        let mut sim = Simulation::new(spec, &["m1"]);
        sim.run_to_completion();
        let run = sim.state.run().unwrap();
        assert_eq!(run.finished_at.map(|at| (at - run.started_at).as_secs()), Some(end), "with a soak of {soak:?}");
    }
}

#[test]
fn rule_10_soak_succeeds_only_while_every_member_is_healthy() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100, pause: 60}]");
    sim.settle();
    sim.advance(60);
    sim.settle();
    assert_eq!(sim.reason(), "Soak");
    sim.send_report_with_message("m2", ReportOutcome::Progressing, "1 of 2 pods");
    sim.advance(60);
    assert_eq!(sim.decide(), ["Warning MemberUnhealthy: Cluster m2 is no longer healthy (Progressing: 1 of 2 pods)"]);
    assert_eq!(sim.reason(), "MemberUnhealthy");
    sim.send_report("m2", ReportOutcome::Healthy);
    assert_eq!(sim.decide(), ["Normal Succeeded: Run 1 succeeded: 2 clusters healthy at revision v2; not measured"]);
}
