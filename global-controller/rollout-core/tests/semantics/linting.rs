//! Tests the linter: each finding is triggered by a state that violates its rule.

use crds::ReportOutcome;
use rollout_core::{
    Clock, Decision, DesiredState, Inputs, MemberName, RolloutState, RunId, RunNumber, RunPhase, Timestamp,
    UpdateStatus, lint, lint_decision,
};

use crate::simulation::{Simulation, Spec, millis};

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
    let plan = std::sync::Arc::new(["m1", "m2", "m2"].map(MemberName::from).to_vec());
    assert_eq!(findings(|state| state.plan = plan), ["the plan lists a member twice"]);
}

#[test]
fn corrupt_run_is_detected() {
    let run = |corrupt: fn(&mut rollout_core::Run)| findings(|state| corrupt(&mut state.runs[0]));
    assert_eq!(
        run(|run| run.step = 1),
        ["phase Pausing(Running { ends_at: Timestamp(1767225660000) }) is invalid in step 1 of 1"]
    );
    assert!(run(|run| run.step = 2).contains(
        &"phase Pausing(Running { ends_at: Timestamp(1767225660000) }) is invalid in step 2 of 1".to_owned()
    ));
    assert_eq!(
        run(|run| run.finished_at = Some(Timestamp::from_millis(5))),
        ["run 1 must have a finish time if and only if it is finished"]
    );
    assert!(
        run(|run| run.number = RunNumber::new(2))
            .contains(&"the latest run is not the most recently started run".to_owned())
    );
    assert_eq!(
        run(|run| run.phase = RunPhase::Soaking(Clock::Stopped { remaining: millis(1) })),
        ["phase Soaking(Stopped { remaining: TimeDelta(1) }) is invalid in step 0 of 1"]
    );
}

#[test]
fn corrupt_member_record_is_detected() {
    let member =
        |corrupt: fn(&mut rollout_core::MemberRecord)| findings(|state| corrupt(state.members.get_mut("m1").unwrap()));
    assert!(
        member(|record| record.run = RunId::starting_with(RunNumber::new(9)))
            .contains(&"m1 refers to run 9, but the latest run is 1".to_owned())
    );
    assert!(
        member(|record| record.restore_point = None)
            .contains(&"m1 was updated without a recorded previous state".to_owned())
    );
    assert_eq!(
        member(|record| record.set_updated(UpdateStatus::No)),
        ["m1 was assigned Apply or Rollback, but is not marked as updated"]
    );
}

#[test]
fn corrupt_rollback_is_detected() {
    let quarantine = "run 1 is in progress or accepted, but its revision is quarantined";
    assert_eq!(
        findings(
            |state| state.record_event(&state.run().unwrap().revision.clone(), rollout_core::RevisionEvent::Failed)
        ),
        [quarantine]
    );
    assert_eq!(
        findings(|state| state.runs[0].stages[0].failures = 1),
        ["run 1 is progressing although 1 cluster failed, 0 allowed"]
    );
    let found = findings(|state| {
        let run = &mut state.runs[0];
        run.phase = RunPhase::RolledBack;
        run.finished_at = Some(Timestamp::from_millis(5));
    });
    assert!(found.contains(&"run 1 must have a cause if and only if it is rejected".to_owned()));
}

#[test]
fn premature_finalizer_release_is_detected() {
    assert_eq!(
        findings(|state| state.header.finalizer_released = true),
        ["finalizer released for a rollout that still exists", "finalizer released before all members were withdrawn"]
    );
    assert_eq!(findings(|state| state.header.settled_run = RunNumber::new(9)), ["the settled run never started"]);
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
        sim.settle();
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
    lint_decision(&sim.state, &decision, &sim.inputs())
}

fn run(decision: &mut Decision) -> &mut rollout_core::Run {
    &mut decision.state.runs[0]
}

#[test]
fn assignments_violating_a_limit_or_the_quarantine_are_detected() {
    let findings_after = |corrupt: fn(&mut Simulation, &mut Decision)| assignment_findings(|_| {}, corrupt);
    assert_eq!(findings_after(|_, _| {}), [""; 0]);
    assert_eq!(
        findings_after(|_, decision| run(decision).stages[0].max_concurrency = crds::IntOrPercent::Count(1)),
        ["2 members updating, 1 allowed"]
    );
    assert_eq!(
        findings_after(|sim, _| sim.set_unreachable("m01")),
        ["the run is progressing with 1 assigned members unreachable, 0 allowed"]
    );
    assert_eq!(
        findings_after(|_, decision| {
            let revision = run(decision).revision.clone();
            decision.state.record_event(&revision, rollout_core::RevisionEvent::Failed);
        }),
        ["run 1 is in progress or accepted, but its revision is quarantined"]
    );
    assert_eq!(
        findings_after(|_, decision| _ = std::sync::Arc::make_mut(&mut run(decision).admitted).remove("m02")),
        ["m02 is assigned Apply, but no step has reached it"]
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
