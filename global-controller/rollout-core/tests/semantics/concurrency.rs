//! Rule 12: the limit on concurrently updating members.

use crds::ReportOutcome;

use crate::simulation::{Simulation, Spec};

fn fleet(count: usize, limit: Option<&str>, steps: &str) -> Simulation {
    Simulation::with_fleet(count, Spec::selecting(steps).with(|spec| spec.max_concurrency = limit.map(str::to_owned)))
}

fn concurrency_limit(sim: &Simulation) -> usize {
    sim.state.run().map_or(0, |run| run.stage().concurrency_limit())
}

#[test]
fn rule_12_max_concurrency_defaults_to_10_percent_rounded_up_and_at_least_one() {
    for (count, limit) in [(1, 1), (9, 1), (10, 1), (11, 2), (30, 3)] {
        let mut sim = fleet(count, None, "[{setWeight: 100}]");
        sim.decide();
        assert_eq!(concurrency_limit(&sim), limit, "for {count} members");
    }
}

#[test]
fn rule_12_percentage_resolves_at_wave_start_against_the_started_members() {
    let mut sim = fleet(20, Some("'20%'"), "[{setWeight: 10, pause: 60}, {setWeight: 50, pause: 60}]");
    let mut limits = Vec::new();
    for _ in 0..3 {
        sim.settle();
        limits.push((sim.started_members().len(), concurrency_limit(&sim)));
        sim.advance(60);
    }
    assert_eq!(limits, [(2, 1), (10, 2), (20, 4)]);
}

#[test]
fn rule_12_limit_never_decreases_within_a_run() {
    let mut sim = fleet(20, Some("'50%'"), "[{setWeight: 50, pause: 60}, {setWeight: 60, pause: 60}]");
    sim.settle();
    assert_eq!(concurrency_limit(&sim), 5);
    for number in 3..=20 {
        sim.delete_member(&format!("m{number:02}"));
    }
    sim.settle();
    sim.advance(60);
    sim.settle();
    assert_eq!((sim.state.plan.len(), concurrency_limit(&sim)), (2, 5));
}

#[test]
fn rule_12_changed_max_concurrency_applies_immediately() {
    let mut sim = fleet(10, Some("1"), "[{setWeight: 100}]");
    assert_eq!(sim.observe_and_assign(&sim.member_names()).len(), 1);
    sim.edit(|spec| spec.max_concurrency = Some("'40%'".to_owned()));
    assert_eq!(sim.decide_commands().len(), 3, "up to 4 of 10");
    sim.edit(|spec| spec.max_concurrency = Some("2".to_owned()));
    assert_eq!(sim.decide_commands(), [""; 0]);
    sim.send_reports(&["m01", "m02"], ReportOutcome::Healthy);
    assert_eq!(sim.decide_commands(), [""; 0], "two members are still updating");
    sim.send_report("m03", ReportOutcome::Healthy);
    assert_eq!(sim.decide_commands(), ["Apply m05: run 1 v2 over v1, previous v1"]);
}

#[test]
fn rule_12_members_are_assigned_in_order_as_others_become_healthy() {
    let mut sim = fleet(4, Some("2"), "[{setWeight: 100}]");
    assert_eq!(sim.decide_commands().len(), 4, "all members are observed at once, because observing changes nothing");
    sim.send_reports(&["m04", "m02", "m03"], ReportOutcome::Observed);
    assert_eq!(
        sim.decide_commands(),
        ["Apply m02: run 1 v2 over v1, previous v1", "Apply m03: run 1 v2 over v1, previous v1"]
    );
    sim.send_report("m01", ReportOutcome::Observed);
    assert_eq!(sim.decide_commands(), [""; 0]);
    sim.send_report("m03", ReportOutcome::Healthy);
    assert_eq!(sim.decide_commands(), ["Apply m01: run 1 v2 over v1, previous v1"]);
}

#[test]
fn rule_12_updating_member_of_superseded_run_does_not_block_the_fix() {
    let mut sim = Simulation::in_first_pause();
    sim.advance(60);
    sim.observe_and_assign(&["m2"]);
    sim.send_report_with_message("m2", ReportOutcome::Progressing, "crash loop");
    sim.decide();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(
        sim.observe_and_assign(&["m1"]),
        ["Apply m1: run 2 v3 over v2, previous v1"],
        "the stuck m2 is in a later wave"
    );
}

#[test]
fn rule_17_new_deadline_reaches_more_updating_members_than_fit_in_one_decision() {
    let mut sim = fleet(70, Some("'100%'"), "[{setWeight: 100}]");
    let decide_all = |sim: &mut Simulation| while !sim.decide().is_empty() || sim.more {};
    decide_all(&mut sim);
    sim.reconcile_agents();
    decide_all(&mut sim);
    sim.edit(|spec| spec.deadline_seconds = Some(77));
    decide_all(&mut sim);
    assert_eq!(sim.assignments.values().filter(|assignment| assignment.spec.deadline_seconds == 77).count(), 70);
}
