//! Rule 31: a new revision never waits behind a rollback that cannot finish.

use crds::ActionKind::Abort;
use crds::{Intent, Phase};

use crate::simulation::{Simulation, Spec, images};

/// Returns four members that have an aborted v2. The pods of their previous image no longer start.
fn stuck(rollback: &str) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 100, pause: 60}]").with(|spec| {
        spec.deadline_seconds = Some(3_600);
        spec.max_concurrency = Some("'100%'".to_owned());
        spec.rollback = Some(rollback.to_owned());
    });
    let mut sim = Simulation::with_fleet(4, spec);
    for agent in sim.agents.values_mut() {
        agent.live_images = Some(images("bad-old"));
    }
    sim.settle();
    sim.apply_action(Abort, "v2");
    assert_eq!(sim.phase(), Phase::RollingBack);
    sim
}

#[test]
fn rule_31_fix_starts_once_a_rollback_has_made_no_progress_for_30_seconds() {
    let mut sim = stuck("{}");
    sim.release_image("v3");
    sim.run_for(29);
    assert_eq!((sim.reason(), sim.count_running("v3")), ("Rollback", 0));
    sim.run_for(1);
    assert_eq!(sim.count_running("v3"), 4);
    sim.run_to_completion();
    sim.assert_fleet("done", "v3 v3 v3 v3");
}

#[test]
fn rule_31_rollback_has_its_full_deadline_until_a_fix_arrives() {
    let mut sim = stuck("{}");
    sim.run_for(600);
    assert_eq!(sim.phase(), Phase::RollingBack);
    sim.release_image("v3");
    assert_eq!(sim.count_running("v3"), 4);
}

#[test]
fn rule_31_fix_does_not_wait_for_the_members_behind_a_stuck_one() {
    let mut sim = stuck("{maxConcurrency: 1}");
    sim.release_image("v3");
    sim.run_for(30);
    assert_eq!((sim.runs_started(), sim.running_images()[0].as_str()), (2, "shop:v3"));
    sim.run_to_completion();
    sim.assert_fleet("done", "v3 v3 v3 v3");
}

#[test]
fn rule_31_rollback_that_makes_progress_is_awaited() {
    let mut sim = stuck("{}");
    sim.release_image("v3");
    for progress in 1..10 {
        sim.advance(20);
        for member in sim.member_names() {
            sim.reports.get_mut(member.as_str()).unwrap().progress = progress;
        }
        sim.decide();
        assert_eq!(sim.reason(), "Rollback");
    }
}

#[test]
fn rule_31_deleted_rollout_that_is_stuck_gives_way_to_its_replacement() {
    let mut sim = stuck("{}");
    sim.deleted = true;
    sim.run_for(120);
    assert!(sim.state.header.finalizer_released);
    assert_eq!((sim.assignments["m01"].spec.intent, sim.claimed_members().len()), (Intent::Rollback, 4));
    sim.hub.replaced = true;
    sim.settle();
    assert!(sim.claimed_members().is_empty());
}
