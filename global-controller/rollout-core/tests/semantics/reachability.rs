//! The implemented parts of rules 37 and 38: without `maxUnreachable`, one unreachable assigned member blocks all
//! further updates, and being unreachable is not a failure.

use crds::{Phase, ReportOutcome};
use rollout_core::Reachability;

use crate::simulation::{Simulation, Spec, secs};

/// Returns four members. m01 and m02 are assigned Apply, and the other two are observed.
fn two_applying() -> Simulation {
    let spec =
        Spec::selecting("[{setWeight: 100, pause: 60}]").with(|spec| spec.max_concurrency = Some("2".to_owned()));
    let mut sim = Simulation::with_fleet(4, spec);
    assert_eq!(sim.observe_and_assign(&["m01", "m02", "m03", "m04"]).len(), 2);
    sim
}

#[test]
fn rule_37_unreachable_assigned_member_blocks_further_updates() {
    let mut sim = two_applying();
    sim.set_unreachable("m01");
    assert_eq!(
        sim.decide(),
        [
            "Warning MemberUnreachable: Cannot reach cluster m01. Check the agent's logs and its connection to the hub. If a cluster has no agent, run: kubectl clusterrollout enroll --contexts CONTEXT"
        ]
    );
    sim.send_report("m02", ReportOutcome::Healthy);
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(sim.summary().status.phase, Some(Phase::Holding));
    sim.set_reachability("m01", Reachability::Reachable);
    assert_eq!(sim.decide(), ["Apply m03: run 1 v2 over v1, previous v1"]);
}

#[test]
fn rule_37_deadline_of_unreachable_member_is_not_enforced() {
    let mut sim = two_applying();
    sim.set_unreachable("m01");
    sim.send_report("m02", ReportOutcome::Healthy);
    sim.decide();
    assert_eq!(sim.wake_at, None);
    sim.advance(86_400);
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(sim.reason(), "MemberUnreachable");
    sim.set_reachability("m01", Reachability::Reachable);
    sim.send_report("m01", ReportOutcome::Healthy);
    assert_eq!(
        sim.decide_commands(),
        ["Apply m03: run 1 v2 over v1, previous v1", "Apply m04: run 1 v2 over v1, previous v1"]
    );
}

#[test]
fn rule_37_member_reconnecting_after_its_deadline_is_evaluated_by_its_report() {
    for reachable in [Reachability::Unreachable, Reachability::Unknown] {
        for (outcome, assignment) in
            [(ReportOutcome::Healthy, None), (ReportOutcome::Progressing, Some("Rollback m01: run 1 v1, previous v1"))]
        {
            let mut sim = two_applying();
            sim.edit(|spec| spec.max_failures = Some("1".to_owned()));
            sim.send_report_with_message("m01", ReportOutcome::Progressing, "1 of 2 pods");
            sim.send_report("m02", ReportOutcome::Healthy);
            sim.set_reachability("m01", reachable);
            sim.decide();
            sim.advance(86_400);
            sim.edit(|spec| spec.deadline_seconds = Some(60));
            sim.decide();
            sim.set_reachability("m01", Reachability::Reachable);
            let find_rollback = |assignments: Vec<String>| {
                assignments.into_iter().find(|assignment| assignment.starts_with("Rollback"))
            };
            assert_eq!(find_rollback(sim.decide_commands()), None, "the first heartbeat carries no health information");
            assert_eq!(sim.wake_at, Some(sim.now + secs(15)));
            sim.advance(14);
            sim.send_report("m01", outcome);
            assert_eq!(find_rollback(sim.decide_commands()), None);
            sim.advance(1);
            assert_eq!(find_rollback(sim.decide_commands()).as_deref(), assignment, "{outcome:?} after {reachable:?}");
        }
    }
}

#[test]
fn rule_37_unreachable_member_is_passed_over_within_its_wave() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100, pause: 60}]"));
    sim.set_unreachable("m01");
    assert_eq!(sim.decide_commands(), ["Observe m01: run 1 v2", "Observe m02: run 1 v2"]);
    sim.send_report("m02", ReportOutcome::Observed);
    assert_eq!(sim.decide_commands(), ["Apply m02: run 1 v2 over v1, previous v1"]);
    sim.send_report("m02", ReportOutcome::Healthy);
    sim.decide();
    assert_eq!(sim.reason(), "MemberUnreachable", "the step waits for the unreachable member");
}

#[test]
fn rule_37_member_unreachable_after_observation_is_not_assigned_apply() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100}]"));
    sim.decide();
    sim.send_reports(&["m01", "m02"], ReportOutcome::Observed);
    sim.set_unreachable("m01");
    assert_eq!(sim.decide_commands(), ["Apply m02: run 1 v2 over v1, previous v1"]);
}

#[test]
fn rule_37_unreachable_healthy_member_blocks_the_end_of_a_pause() {
    let mut sim = Simulation::in_first_pause();
    sim.set_unreachable("m1");
    sim.decide();
    sim.advance(60);
    assert_eq!(sim.decide_commands(), [""; 0]);
    assert_eq!(sim.reason(), "MemberUnreachable");
    sim.set_reachability("m1", Reachability::Reachable);
    assert_eq!(sim.decide_commands(), ["Observe m2: run 1 v2"]);
}

#[test]
fn rule_38_new_leader_waits_for_heartbeats_without_marking_members_unreachable() {
    let mut sim = Simulation::in_first_pause();
    sim.set_reachability("m1", Reachability::Unknown);
    sim.advance(60);
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(sim.message(), "Waiting for cluster m1 to report the current state");
    let status = sim.summary().status;
    assert_eq!((status.phase, status.counts.unreachable), (Some(Phase::Verifying), 0));
    sim.set_reachability("m1", Reachability::Reachable);
    assert_eq!(sim.decide_commands(), ["Observe m2: run 1 v2"]);
}

#[test]
fn rule_38_member_with_unknown_reachability_is_not_assigned_apply() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.decide();
    sim.send_report("m1", ReportOutcome::Observed);
    sim.set_reachability("m1", Reachability::Unknown);
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(sim.reason(), "Observation");
}

#[test]
fn rule_38_error_of_a_blocked_member_is_in_the_waiting_message() {
    for (reachable, reason) in
        [(Reachability::Reachable, "MemberHealth"), (Reachability::Unreachable, "MemberUnreachable")]
    {
        let mut sim = two_applying();
        let problem = Some(format!("Unauthorized {} (401)", "x".repeat(2_000)));
        let info = rollout_core::MemberInfo { reachable, problem, ..sim.members.get("m01").unwrap().clone() };
        sim.members.insert("m01".into(), info);
        sim.decide();
        let message = sim.message();
        assert_eq!(sim.reason(), reason);
        assert!(message.contains("Cluster m01 is blocked: Unauthorized") && message.contains("(401)"), "{message}");
        assert!(sim.clusters().iter().any(|line| line.starts_with("m01") && line.contains("Blocked: Unauthorized")));
    }
}
