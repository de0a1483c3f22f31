//! Rules 30, 33 and 34: member rollbacks that outlast their run, and failed members that rejoin.

use crds::Phase;
use rollout_core::{Clock, Reachability, RunPhase};

use crate::rollback::two_of_three_failed;
use crate::simulation::{Simulation, Spec, images, secs};

#[test]
fn rule_30_pending_rollback_precedes_the_observation_of_the_next_run() {
    let mut sim = two_of_three_failed();
    sim.set_unreachable("m01");
    sim.decide();
    sim.set_reachability("m04", Reachability::Reachable);
    sim.settle();
    assert_eq!(sim.phase(), Phase::Failed);
    sim.edit(|spec| {
        spec.image = Some("v3".to_owned());
        spec.max_concurrency = Some("'100%'".to_owned());
    });
    sim.settle();
    assert_eq!(sim.assignments["m01"].spec.intent, crds::Intent::Rollback, "the rollback is still assigned");
    sim.set_reachability("m01", Reachability::Reachable);
    sim.decide();
    assert_eq!(sim.reason(), "MemberRollback");
    sim.reconcile_agent("m01");
    assert_eq!(sim.agents["m01"].live_images, Some(images("v1")));
    assert_eq!(sim.decide_commands(), ["Observe m01: run 2 v3"]);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.agents["m01"].live_images.clone()), (Phase::Succeeded, Some(images("v3"))));
}

#[test]
fn rule_30_rollback_past_its_deadline_does_not_block_the_next_run() {
    let mut sim = two_of_three_failed();
    sim.set_unreachable("m01");
    sim.decide();
    sim.settle();
    sim.set_reachability("m01", Reachability::Reachable);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.decide();
    sim.advance(30);
    assert_eq!(sim.decide_commands(), ["Observe m01: run 2 v3, previous v1"], "the previous state is retained");
}

#[test]
fn rule_33_failed_member_that_rejoins_is_not_updated_again_and_counts_once() {
    let spec = Spec::selecting("[{setWeight: 25, pause: 60}, {setWeight: 50, pause: 60}]").with(|spec| {
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("2".to_owned());
        spec.max_failures = Some("1".to_owned());
    });
    let mut sim = Simulation::with_fleet(8, spec);
    sim.agents.get_mut("m02").unwrap().never_healthy = true;
    sim.settle();
    sim.advance(30);
    sim.settle();
    assert_eq!(sim.summary().status.counts.failed, 1);
    sim.add_member("m02", "test");
    sim.settle();
    sim.add_member("m02", "prod");
    let lines = sim.run_to_completion();
    assert!(!lines.iter().any(|line| line.starts_with("Apply m02") || line.starts_with("Observe m02")), "{lines:#?}");
    assert_eq!((sim.phase(), sim.summary().status.counts.failed), (Phase::Succeeded, 1));
    assert_eq!(sim.agents["m02"].live_images, Some(images("v1")));
}

#[test]
fn rule_34_deletion_keeps_deferred_rollbacks_in_the_store() {
    let mut sim = two_of_three_failed();
    sim.set_reachability("m04", Reachability::Reachable);
    sim.set_unreachable("m01");
    sim.decide();
    sim.deleted = true;
    sim.settle();
    assert!(sim.state.header.finalizer_released, "an unreachable member does not delay the deletion");
    assert_eq!(sim.assignments["m01"].spec.intent, crds::Intent::Rollback);
    assert_eq!(sim.assignments.len(), 1);
    sim.set_reachability("m01", Reachability::Reachable);
    sim.settle();
    assert_eq!(sim.agents["m01"].live_images, Some(images("v1")));
    assert!(sim.state.is_fully_deleted());
}

#[test]
fn rule_11_pause_clock_stops_while_the_spec_is_invalid() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 300}]");
    sim.settle();
    sim.advance(100);
    sim.edit(|spec| spec.steps = "[{setWeight: 101}]".to_owned());
    sim.decide();
    sim.advance(86_400);
    sim.decide();
    let phase = sim.state.run().map(|run| run.phase);
    assert_eq!(phase, Some(RunPhase::Pausing(Clock::Stopped { remaining: secs(200) })));
    sim.edit(|spec| spec.steps = "[{setWeight: 50, pause: 300}]".to_owned());
    assert_eq!(sim.decide_commands(), [""; 0]);
    assert_eq!(sim.wake_at, Some(sim.now + secs(200)));
}
