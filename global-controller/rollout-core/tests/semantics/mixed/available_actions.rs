//! Tries every action after every event: a listed action is described and applied, and an unlisted one is rejected.
//!
//! These unlisted actions are not rejected:
//!
//! - An early `Approve` of a step that requires one stays pending. So does any `Approve` while a store loss holds
//!   the rollout.
//! - A `Rollback` of a quarantined revision succeeds and changes nothing.
//! - A `Resume` waives a failed rollback check that does not hold the run now. No scenario here fails that check.

use std::collections::BTreeSet;

use crds::ActionKind::{self, Abort, Approve, Expedite, Resume, Retry, Rollback};
use crds::{ActionOutcome, ActionTarget, RolloutActionSpec, Scopes};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use rollout_core::{ActionInfo, RunNumber, decide, describe_action};

use super::event::{Event, PayloadKind, Plan, scenario};
use super::fleet::Fleet;
use crate::simulation::Simulation;

/// Each event costs about 20 additional decisions.
const GENERATED_SCENARIOS: usize = 12;
const RUN_ACTIONS: [ActionKind; 6] = [Approve, Abort, Rollback, Expedite, Retry, Resume];

#[test]
fn rule_44_exactly_the_listed_actions_apply_in_a_pipeline() {
    use Event::{Finish, LoseStore, Pipeline, Release, SetPlan, Wait};
    let setup = [SetPlan(Plan::ApprovedStages), Pipeline(true), Release(2), Finish];
    let releases = [Release(3), Wait(70), Release(4), LoseStore, Wait(5), Event::Abort, Wait(70)];
    let listed = check_scenario(PayloadKind::Images, &[&setup[..], &releases[..]].concat());
    assert_eq!(listed, BTreeSet::from(RUN_ACTIONS));
}

#[test]
fn rule_44_exactly_the_listed_actions_apply_in_generated_scenarios() {
    let mut runner = TestRunner::deterministic();
    for _ in 0..GENERATED_SCENARIOS {
        let (kind, events) = scenario().new_tree(&mut runner).unwrap().current();
        check_scenario(kind, &events);
    }
}

/// Returns the actions that were listed for the latest run at any time.
fn check_scenario(kind: PayloadKind, events: &[Event]) -> BTreeSet<ActionKind> {
    println!("{kind:?}");
    let mut fleet = Fleet::run(kind, &[]);
    let mut listed = BTreeSet::new();
    for event in events {
        println!("  {event:?}");
        fleet.then(&[*event]);
        check_lists(&fleet.sim);
        listed.extend(fleet.sim.status.available_actions.iter().copied());
    }
    listed
}

fn check_lists(sim: &Simulation) {
    let status = &sim.status;
    let Some(revision) = status.revision.clone() else { return };
    let latest = RolloutActionSpec {
        rollout: ActionTarget { name: sim.state.header.name.to_string(), uid: sim.state.header.uid.clone() },
        run: status.run,
        stage: status.stage.clone(),
        step: status.step,
        revision,
        action: Abort,
        scopes: Scopes::default(),
        user: "alice".to_owned(),
        reason: "testing".to_owned(),
        effect: String::new(),
    };
    for action in ActionKind::ALL {
        let mut spec = RolloutActionSpec { action, ..latest.clone() };
        if action == Retry
            && status.queued_revision.is_none()
            && let Ok(rollout) = sim.rollout()
            && let Some(payload) = &rollout.payload
        {
            spec.revision = payload.revision.clone();
        }
        check_action(sim, &spec, &status.available_actions);
    }
    for run in &status.runs {
        for action in RUN_ACTIONS {
            let spec = RolloutActionSpec {
                action,
                run: run.run,
                stage: run.stage.clone(),
                step: run.step,
                revision: run.revision.clone(),
                ..latest.clone()
            };
            check_action(sim, &spec, &run.available_actions);
        }
    }
    for listed in &status.revisions {
        for action in [Rollback, Expedite, Retry] {
            let spec = RolloutActionSpec { action, revision: listed.revision.clone(), ..latest.clone() };
            check_action(sim, &spec, &listed.available_actions);
        }
    }
}

/// Decides on an action without committing the decision, and compares the outcome with the list.
fn check_action(sim: &Simulation, spec: &RolloutActionSpec, listed: &[ActionKind]) {
    let mut inputs = sim.inputs();
    let mut trial = spec.clone();
    if listed.contains(&spec.action) && spec.action != ActionKind::AcceptHub {
        let effect = describe_action(spec.action, RunNumber::new(spec.run), &spec.revision, &sim.state, &inputs);
        trial.effect = effect.unwrap_or_else(|| panic!("listed, but not described: {spec:?}")).id;
    }
    inputs.actions.push(ActionInfo { uid: "trial".to_owned(), created_at: sim.now, spec: trial });
    let state = decide(&sim.state, &inputs).state;
    let handled = state.header.handled.get("trial");
    let outcome = handled.map_or(ActionOutcome::Pending, |handled| handled.outcome);
    if listed.contains(&spec.action) {
        assert_eq!(outcome, ActionOutcome::Applied, "listed: {spec:?}: {handled:?}");
        return;
    }
    let needs_approval = sim.status.runs.iter().any(|run| run.run == spec.run && run.approval.is_some());
    match spec.action {
        Approve if needs_approval || sim.state.header.rebuilt_at.is_some() => {
            assert_ne!(outcome, ActionOutcome::Applied, "unlisted: {spec:?}");
        }
        Rollback if sim.status.quarantined_revisions.contains(&spec.revision) => {}
        _ => assert_eq!(outcome, ActionOutcome::Rejected, "unlisted: {spec:?}: {handled:?}"),
    }
    assert!(state.runs == sim.state.runs && state.members == sim.state.members, "unlisted, with an effect: {spec:?}");
}
