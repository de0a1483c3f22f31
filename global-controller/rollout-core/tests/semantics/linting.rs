//! Tests the linter: each finding is triggered by a state that violates its rule.

use crds::ReportOutcome;
use rollout_core::{
    Clock, Decision, DesiredState, Inputs, MemberPhase, RolloutState, RunPhase, UpdateStatus, Weight, lint,
    lint_assignments,
};

use crate::simulation::{Simulation, Spec};

/// Returns the linter's findings for a valid state after `corrupt` is applied.
fn findings(corrupt: impl FnOnce(&mut RolloutState)) -> Vec<String> {
    let mut sim = Simulation::in_first_pause();
    corrupt(&mut sim.state);
    lint(&sim.state, &sim.inputs())
}

#[test]
fn valid_state_has_no_findings() {
    assert_eq!(findings(|_| {}), [""; 0]);
}

#[test]
fn corrupt_plan_is_detected() {
    assert_eq!(
        findings(|state| state.latest.as_mut().unwrap().members =
            std::sync::Arc::new(["m1", "m2", "m2"].map(str::to_owned).to_vec())),
        ["the plan of run 1 lists a member twice"]
    );
    assert!(
        findings(|state| state.latest.as_mut().unwrap().wave_end = 3)
            .contains(&"run 1 has 3 members in started waves, but only 2 in its plan".to_owned())
    );
    assert_eq!(
        findings(|state| {
            let record = state.members["m1"].clone();
            state.members.insert("m2".to_owned(), record);
        }),
        ["m2 is Healthy { since: 1767225600000 }, but its wave has not started"]
    );
}

#[test]
fn corrupt_run_is_detected() {
    let run = |corrupt: fn(&mut rollout_core::Run)| findings(|state| corrupt(&mut state.latest.as_mut().unwrap().run));
    assert_eq!(
        run(|run| run.step = 1),
        ["phase Pausing(Running { ends_at: 1767225660000 }) is invalid in step 1 of 1"]
    );
    assert!(run(|run| run.step = 2).contains(&"step 2 is out of range for 1 steps".to_owned()));
    assert_eq!(run(|run| run.finished_at = Some(5)), ["a run must have a finish time if and only if it is finished"]);
    assert!(run(|run| run.number = 2).contains(&"the run is not the most recently started run".to_owned()));
    assert_eq!(
        run(|run| run.phase = RunPhase::Soaking(Clock::Stopped { remaining_millis: 1 })),
        ["phase Soaking(Stopped { remaining_millis: 1 }) is invalid in step 0 of 1"]
    );
    let step = |percent, before: rollout_core::Step| rollout_core::Step {
        weight: Weight::try_from(percent).unwrap(),
        ..before
    };
    let mut sim = Simulation::in_first_pause();
    let run = &mut sim.state.latest.as_mut().unwrap().run;
    run.strategy.steps = vec![run.strategy.steps[0], step(20, run.strategy.steps[0])];
    assert_eq!(lint(&sim.state, &sim.inputs()), ["step weights decrease"]);
}

#[test]
fn premature_success_is_detected() {
    let found = findings(|state| {
        let run = &mut state.latest.as_mut().unwrap().run;
        run.step = 1;
        run.phase = RunPhase::Succeeded;
        run.finished_at = Some(5);
    });
    assert_eq!(found, ["the run succeeded, but its revision is not accepted"]);
}

#[test]
fn corrupt_member_record_is_detected() {
    let member =
        |corrupt: fn(&mut rollout_core::MemberRecord)| findings(|state| corrupt(state.members.get_mut("m1").unwrap()));
    assert!(member(|record| record.run = 9).contains(&"m1 refers to run 9, but the latest run is 1".to_owned()));
    assert!(
        member(|record| record.previous = None)
            .contains(&"m1 was updated without a recorded previous state".to_owned())
    );
    assert_eq!(
        member(|record| record.updated = UpdateStatus::No),
        ["m1 was assigned Apply or Rollback, but is not marked as updated"]
    );
    assert_eq!(
        member(|record| record.previous.as_mut().unwrap().uid.push('x')),
        ["m1: the assignment and the record have different previous states"]
    );
    assert_eq!(
        member(|record| record.phase = MemberPhase::Observing),
        ["m1 is Observing after the wave was healthy, 0 allowed"]
    );
}

#[test]
fn corrupt_rollback_is_detected() {
    let quarantine = "a revision must be quarantined if and only if its run failed and is not being retried";
    assert_eq!(findings(|state| state.header.quarantine.push(state.run().unwrap().revision.clone())), [quarantine]);
    assert_eq!(
        findings(|state| state.latest.as_mut().unwrap().run.stages[0].failures = 1),
        ["the run is progressing with 1 failures, 0 allowed"]
    );
    let found = findings(|state| {
        let run = &mut state.latest.as_mut().unwrap().run;
        run.phase = RunPhase::RolledBack;
        run.finished_at = Some(5);
    });
    assert_eq!(found, [quarantine, "m1 is Healthy { since: 1767225600000 } after the rollback"]);
}

#[test]
fn assignment_of_wrong_revision_is_detected() {
    let mut sim = Simulation::in_first_pause();
    sim.assignments.get_mut("m1").unwrap().spec.revision.0.push('x');
    assert_eq!(lint(&sim.state, &sim.inputs()), ["m1 is assigned a revision other than the run's"]);
}

#[test]
fn premature_finalizer_release_is_detected() {
    assert_eq!(
        findings(|state| state.header.finalizer_released = true),
        [
            "finalizer released for a rollout that still exists",
            "finalizer released without a deletion",
            "finalizer released before all members were withdrawn"
        ]
    );
    assert_eq!(findings(|state| state.header.settled_run = 9), ["the settled run never started"]);
}

#[test]
fn deletion_at_any_phase_has_no_findings() {
    for stop in ["Observation", "MemberHealth", "Pause", "Soak", "done"] {
        let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100, pause: 60}]");
        while sim.reason() != stop {
            if sim.decide().is_empty() && !sim.reconcile_agents() {
                sim.now = sim.wake_at.unwrap();
            }
        }
        sim.deleted = true;
        while !sim.decide().is_empty() {
            assert_eq!(
                lint(&sim.state, &Inputs { desired: DesiredState::Deleted { generation: 1 }, ..sim.inputs() }),
                [""; 0]
            );
        }
        sim.send_report("m1", ReportOutcome::Withdrawn);
        sim.decide();
        assert!(sim.state.is_fully_deleted(), "deleted while waiting for {stop}");
    }
}

/// Returns the linter's findings, after `corrupt` is applied, for a decision that assigns Apply to two of four members.
fn assignment_findings(
    edit: impl FnOnce(&mut Spec),
    corrupt: impl FnOnce(&mut Simulation, &mut Decision),
) -> Vec<String> {
    let spec =
        Spec::selecting("[{setWeight: 100}]").with(|spec| spec.max_concurrency = Some("2".to_owned())).with(edit);
    let mut sim = Simulation::with_fleet(4, spec);
    sim.decide();
    sim.send_reports(&["m01", "m02", "m03", "m04"], ReportOutcome::Observed);
    let mut decision = sim.propose();
    corrupt(&mut sim, &mut decision);
    lint_assignments(&decision, &sim.inputs())
}

fn run(decision: &mut Decision) -> &mut rollout_core::Run {
    &mut decision.state.latest.as_mut().unwrap().run
}

#[test]
fn assignments_violating_a_limit_or_the_quarantine_are_detected() {
    let soft = |corrupt: fn(&mut Simulation, &mut Decision)| assignment_findings(|_| {}, corrupt);
    assert_eq!(soft(|_, _| {}), [""; 0]);
    assert_eq!(soft(|_, decision| run(decision).stages[0].concurrency_limit = 1), ["2 members updating, 1 allowed"]);
    assert_eq!(
        soft(|_, decision| run(decision).strategy.failure_rules.tolerance = crds::FailureTolerance::Strict),
        ["2 members may have failed, 0 allowed, and the tolerance is Strict"]
    );
    assert_eq!(
        soft(|sim, _| sim.set_unreachable("m01")),
        ["the run is progressing with 1 assigned members unreachable, 0 allowed"]
    );
    assert_eq!(
        soft(|_, decision| {
            let revision = run(decision).revision.clone();
            decision.state.header.quarantine.push(revision);
        }),
        ["m01 is assigned Apply for a quarantined revision", "m02 is assigned Apply for a quarantined revision"]
    );
    assert_eq!(
        soft(|_, decision| decision.state.latest.as_mut().unwrap().wave_end = 1),
        ["m02 is assigned Apply, but its wave has not started"]
    );
    let tolerated =
        assignment_findings(|spec| spec.max_unreachable = Some("1".to_owned()), |sim, _| sim.set_unreachable("m01"));
    assert_eq!(tolerated, [""; 0]);
}

#[test]
fn rule_07_assignment_without_a_claim_is_detected() {
    let claimed_by = |others: &[&str]| {
        assignment_findings(
            |_| {},
            |sim, _| {
                sim.claims = rollout_core::Claims::default();
                for member in others {
                    sim.claim_for("other", member);
                }
            },
        )
    };
    let both = ["m01 is assigned Apply without a claim", "m02 is assigned Apply without a claim"];
    assert_eq!(claimed_by(&[]), both, "the members are unclaimed");
    assert_eq!(claimed_by(&["m01", "m02"]), both, "another rollout holds the claims");
}
