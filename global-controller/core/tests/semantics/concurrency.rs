//! Rule 12: how many members may be in flux.

use crds::ReportOutcome;

use crate::world::{Spec, World};

fn fleet(count: usize, limit: Option<&str>, steps: &str) -> World {
    World::fleet(count, Spec::selecting(steps).with(|spec| spec.max_concurrency = limit.map(str::to_owned)))
}

fn flux_limit(world: &World) -> usize {
    world.state.run().map_or(0, |run| run.limits.flux)
}

#[test]
fn semantics_12_max_concurrency_is_10_percent_by_default_rounded_up_and_at_least_one() {
    for (count, limit) in [(1, 1), (9, 1), (10, 1), (11, 2), (30, 3)] {
        let mut world = fleet(count, None, "[{setWeight: 100}]");
        world.decide();
        assert_eq!(flux_limit(&world), limit, "for {count} members");
    }
}

#[test]
fn semantics_12_a_percentage_resolves_when_a_wave_starts_against_the_members_up_to_it() {
    let mut world = fleet(20, Some("'20%'"), "[{setWeight: 10, pause: 60}, {setWeight: 50, pause: 60}]");
    let mut limits = Vec::new();
    for _ in 0..3 {
        world.rest();
        limits.push((world.state.begun().len(), flux_limit(&world)));
        world.advance(60);
    }
    assert_eq!(limits, [(2, 1), (10, 2), (20, 4)]);
}

#[test]
fn semantics_12_the_limit_never_falls_within_a_run() {
    let mut world = fleet(20, Some("'50%'"), "[{setWeight: 50, pause: 60}, {setWeight: 60, pause: 60}]");
    world.rest();
    assert_eq!(flux_limit(&world), 5);
    for number in 3..=20 {
        world.delete_member(&format!("m{number:02}"));
    }
    world.rest();
    world.advance(60);
    world.rest();
    assert_eq!((world.state.planned().len(), flux_limit(&world)), (2, 5));
}

#[test]
fn semantics_12_a_changed_max_concurrency_applies_at_once() {
    let mut world = fleet(10, Some("1"), "[{setWeight: 100}]");
    assert_eq!(world.tell_to_apply(&world.member_names()).len(), 1);
    world.edit(|spec| spec.max_concurrency = Some("'40%'".to_owned()));
    assert_eq!(world.assigned().len(), 3, "up to 4 of 10");
    world.edit(|spec| spec.max_concurrency = Some("2".to_owned()));
    assert_eq!(world.assigned(), [""; 0]);
    world.all_answer(&["m01", "m02"], ReportOutcome::Healthy);
    assert_eq!(world.assigned(), [""; 0], "two are still in flux");
    world.answer("m03", ReportOutcome::Healthy);
    assert_eq!(world.assigned(), ["Apply m05: run 1 v2 over v1, previous v1"]);
}

#[test]
fn semantics_12_members_are_told_in_order_as_others_become_healthy() {
    let mut world = fleet(4, Some("2"), "[{setWeight: 100}]");
    assert_eq!(world.assigned().len(), 4, "all are observed at once: that touches nothing");
    world.all_answer(&["m04", "m02", "m03"], ReportOutcome::Observed);
    assert_eq!(
        world.assigned(),
        ["Apply m02: run 1 v2 over v1, previous v1", "Apply m03: run 1 v2 over v1, previous v1"]
    );
    world.answer("m01", ReportOutcome::Observed);
    assert_eq!(world.assigned(), [""; 0]);
    world.answer("m03", ReportOutcome::Healthy);
    assert_eq!(world.assigned(), ["Apply m01: run 1 v2 over v1, previous v1"]);
}

#[test]
fn semantics_12_a_member_in_flux_of_a_superseded_run_does_not_keep_the_fix_from_going_out() {
    let mut world = World::in_first_pause();
    world.advance(60);
    world.tell_to_apply(&["m2"]);
    world.answer_saying("m2", ReportOutcome::Progressing, "crash loop");
    world.decide();
    world.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(world.tell_to_apply(&["m1"]), ["Apply m1: run 2 v3 over v2, previous v1"], "m2 hangs in a later wave");
}

#[test]
fn semantics_17_a_new_deadline_reaches_more_members_in_flux_than_one_decision_may_change() {
    let mut world = fleet(70, Some("'100%'"), "[{setWeight: 100}]");
    let decide_all = |world: &mut World| while !world.decide().is_empty() || world.more {};
    decide_all(&mut world);
    world.obey_all();
    decide_all(&mut world);
    world.edit(|spec| spec.deadline_seconds = Some(77));
    decide_all(&mut world);
    assert_eq!(world.assignments.values().filter(|assignment| assignment.spec.deadline_seconds == 77).count(), 70);
}
