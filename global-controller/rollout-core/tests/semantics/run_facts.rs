//! Rule 101: the facts that the history records about each run.

use crds::ActionKind::{Abort, Retry, Rollback};
use crds::{Phase, RunFacts, RunKind, RunStop, StopCause};

use crate::simulation::Simulation;
use crate::simulation::metrics::{no_series, of_thousand};
use crate::simulation::stages::staged;

/// Returns a rollout with two stages that has taken over v1.
fn adopted() -> Simulation {
    let mut sim = staged("dev1 eu1", &[("dev", "soak: 30"), ("eu", "soak: 30")]);
    sim.set_analysis("{interval: 10, successRate: {}}");
    sim.release_image("v1");
    sim
}

fn release(sim: &mut Simulation, tag: &str) {
    sim.release_image(tag);
    sim.run_for(120);
}

fn latest_facts(sim: &Simulation) -> RunFacts {
    sim.state.history.runs.last().unwrap().facts.clone().unwrap()
}

fn stop(cause: StopCause, stage: &str, after_success: bool) -> RunStop {
    RunStop { cause, stage: stage.to_owned(), after_success }
}

#[test]
fn rule_101_takeover_changes_nothing_and_a_rollback_keeps_the_time_of_the_success() {
    let mut sim = adopted();
    let takeover = latest_facts(&sim);
    assert_eq!((takeover.has_changed, takeover.succeeded_at.is_some()), (false, true));
    release(&mut sim, "v2");
    let success = latest_facts(&sim);
    assert_eq!((success.kind, success.has_changed, success.succeeded_at.is_some()), (RunKind::New, true, true));
    sim.apply_action(Rollback, "v2");
    assert_eq!(latest_facts(&sim), RunFacts { stop: Some(stop(StopCause::User, "eu", true)), ..success });
    sim.release_image("v1");
    assert_eq!(latest_facts(&sim).kind, RunKind::Successor);
}

#[test]
fn rule_101_rejection_has_its_stage_and_the_next_run_is_a_retry() {
    let mut sim = adopted();
    sim.release_image("v2");
    sim.degrade("dev1");
    sim.run_for(120);
    assert_eq!(latest_facts(&sim).stop, Some(stop(StopCause::Gate, "dev", false)));
    sim.stub_metric("success-rate", Some("dev1"), of_thousand(1000.0));
    sim.apply_action(Retry, "v2");
    let retry = latest_facts(&sim);
    assert_eq!((retry.kind, retry.stop), (RunKind::Retry, None));
}

#[test]
fn rule_101_return_to_the_previous_revision_undoes_the_accepted_one_once() {
    let mut sim = adopted();
    release(&mut sim, "v2");
    release(&mut sim, "v1");
    assert_eq!(latest_facts(&sim).undoes, Some(sim.revision_of("v2")));
    release(&mut sim, "v2");
    assert_eq!(latest_facts(&sim).undoes, None);
}

#[test]
fn rule_101_hold_counts_until_the_run_is_rejected() {
    let mut sim = adopted();
    sim.release_image("v2");
    sim.stub_metric("success-rate", Some("dev1"), no_series());
    sim.run_for(300);
    assert_eq!(sim.phase(), Phase::Holding);
    let expected = latest_facts(&sim).held_millis_at(sim.now.as_millis());
    assert!((1..300_000).contains(&expected), "{expected}");
    sim.apply_action(Abort, "v2");
    sim.run_for(60);
    let facts = latest_facts(&sim);
    assert_eq!((facts.held_millis, facts.held_since), (expected, None));
}
