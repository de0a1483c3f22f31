//! Rules 12, 33 and 37: the limits on updating, failed and unreachable members, and `minReadySeconds`.

use crds::{Phase, ReportOutcome};
use rollout_core::Reachability;

use crate::simulation::{Simulation, Spec, secs};

/// Returns `count` members with a `maxConcurrency` of 4 and a 30s progress deadline.
fn fleet(count: usize, edit: impl FnOnce(&mut Spec)) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 100, pause: 60}]").with(|spec| {
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("4".to_owned());
        edit(spec);
    });
    let mut sim = Simulation::with_fleet(count, spec);
    sim.observe_and_assign(&sim.member_names());
    sim
}

#[test]
fn rule_12_failure_budget_does_not_limit_concurrency() {
    let sim = fleet(6, |spec| spec.max_failures = Some("1".to_owned()));
    assert_eq!(sim.applied_members().len(), 4);
}

#[test]
fn rule_37_unreachable_member_counts_against_max_unreachable_instead_of_concurrency() {
    let mut sim = fleet(6, |spec| spec.max_unreachable = Some("'20%'".to_owned()));
    assert_eq!(sim.applied_members().len(), 4);
    sim.set_unreachable("m01");
    assert_eq!(
        sim.decide_commands(),
        ["Apply m05: run 1 v2 over v1, previous v1"],
        "the unreachable member frees its slot"
    );
    let counts = sim.summary().status.counts;
    assert_eq!((counts.updating, counts.deferred, counts.unreachable), (4, 1, 1));
    assert_eq!(sim.state_of("m01"), "Deferred: Agent unreachable; update deferred until it reconnects");
    sim.set_unreachable("m02");
    assert_eq!(
        sim.decide(),
        [
            "Warning MemberUnreachable: Cannot reach 2 clusters (m01, m02); maxUnreachable allows 1. Check the agent's logs and its connection to the hub. If a cluster has no agent, run: kubectl clusterrollout enroll --contexts CONTEXT"
        ],
        "exceeding the budget holds the run without a rollback"
    );
    assert_eq!(sim.phase(), Phase::Holding);
    sim.edit(|spec| spec.max_unreachable = Some("2".to_owned()));
    assert_eq!(
        sim.decide_commands(),
        ["Apply m06: run 1 v2 over v1, previous v1"],
        "a changed budget applies immediately"
    );
}

#[test]
fn rule_33_and_37_run_succeeds_with_deferred_members_and_lists_them_until_updated() {
    let mut sim = fleet(3, |spec| spec.max_unreachable = Some("1".to_owned()));
    sim.set_unreachable("m02");
    let last = sim.run_to_completion().pop().unwrap();
    assert_eq!(
        last,
        "Normal Succeeded: Run 1 succeeded: 2 clusters healthy at revision v2; 1 deferred (unreachable): m02; not measured"
    );
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "Deferred"));
    let summary = sim.summary();
    assert_eq!((summary.status.counts.healthy, summary.status.counts.deferred), (2, 1));
    let reasons: Vec<&str> = summary.conditions.iter().map(|fact| fact.reason.as_str()).collect();
    assert_eq!(reasons, ["Valid", "Deferred", "Deferred", "NotStalled", "NotDegraded", "MembersDeferred"]);
    assert!(sim.state_of("m02").starts_with("Deferred: "));
    sim.set_reachability("m02", Reachability::Reachable);
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done");
    assert_eq!(sim.agents["m02"].live_images, Some(crate::simulation::images("v2")));
}

#[test]
fn rule_33_run_without_healthy_members_never_succeeds() {
    let mut sim = fleet(2, |spec| spec.max_unreachable = Some("'100%'".to_owned()));
    sim.set_unreachable("m01");
    sim.set_unreachable("m02");
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "MemberUnreachable"));
}

#[test]
fn rule_37_deferred_member_that_fails_after_reconnecting_counts_as_failed() {
    let mut sim = fleet(3, |spec| spec.max_unreachable = Some("1".to_owned()));
    sim.send_report("m02", ReportOutcome::Progressing);
    sim.set_unreachable("m02");
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
    sim.agents.get_mut("m02").unwrap().never_healthy = true;
    sim.set_reachability("m02", Reachability::Reachable);
    let lines = sim.run_to_completion();
    assert!(lines.contains(&"Rollback m02: run 1 v1, previous v1".to_owned()), "{lines:#?}");
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "CatchUpHeld"));
    assert_eq!(sim.summary().status.counts.failed, 1);
    assert_eq!(sim.agents["m02"].live_images, Some(crate::simulation::images("v1")));
}

#[test]
fn member_is_healthy_after_uninterrupted_min_ready_seconds() {
    let mut sim = fleet(1, |spec| spec.min_ready_seconds = Some(10));
    sim.send_report("m01", ReportOutcome::Healthy);
    sim.decide();
    assert_eq!((sim.reason(), sim.wake_at), ("MemberHealth", Some(sim.now + secs(10))));
    sim.advance(9);
    sim.send_report("m01", ReportOutcome::Progressing);
    sim.decide();
    sim.advance(1);
    sim.send_report("m01", ReportOutcome::Healthy);
    sim.decide();
    sim.advance(9);
    sim.set_unreachable("m01");
    sim.decide();
    sim.set_reachability("m01", Reachability::Reachable);
    sim.decide();
    sim.advance(9);
    sim.decide();
    assert_eq!(sim.reason(), "MemberHealth", "readiness is unknown while the member is unreachable");
    sim.advance(1);
    sim.decide();
    assert_eq!(sim.reason(), "Pause");
}

#[test]
fn min_ready_seconds_counts_toward_and_must_be_below_the_deadline() {
    let mut sim = fleet(2, |spec| spec.min_ready_seconds = Some(10));
    sim.advance(25);
    sim.send_reports(&["m01", "m02"], ReportOutcome::Healthy);
    sim.decide();
    sim.advance(5);
    assert_eq!(sim.decide_commands().len(), 2, "both members roll back");
    let problems = Spec::new(&["m1"], "[{setWeight: 100}]")
        .with(|spec| (spec.min_ready_seconds, spec.deadline_seconds) = (Some(30), Some(30)))
        .validate()
        .unwrap_err();
    assert_eq!(problems[0].field, "spec.rolloutStrategy.minReadySeconds");
}
