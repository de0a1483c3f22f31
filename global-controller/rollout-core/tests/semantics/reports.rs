//! The implemented parts of rules 21 and 28: member reports that stop a run.

use crds::{Phase, ReportOutcome};

use crate::simulation::{Simulation, Spec};

fn observed(count: usize) -> Simulation {
    let mut sim = Simulation::with_fleet(count, Spec::selecting("[{setWeight: 100, pause: 60}]"));
    sim.decide();
    sim
}

#[test]
fn rule_21_missing_workload_is_reported_before_any_update() {
    let mut sim = observed(3);
    sim.send_reports(&["m01", "m03"], ReportOutcome::Observed);
    sim.agents.get_mut("m02").unwrap().live_images = None;
    sim.send_report_with_message("m02", ReportOutcome::WorkloadMissing, "no Deployment shop/checkout");
    assert_eq!(
        sim.decide(),
        [
            "Warning WorkloadMissing: Deployment shop/checkout or one of its containers is missing on cluster m02: WorkloadMissing: no Deployment shop/checkout. Correct the names in spec.workload, create the workload, deselect the affected clusters, or set ifMissing: Skip."
        ]
    );
    assert_eq!(sim.summary().status.phase, Some(Phase::Holding));
    sim.agents.get_mut("m02").unwrap().live_images = Some(crate::simulation::images("v1"));
    sim.send_report("m02", ReportOutcome::Observed);
    assert_eq!(sim.decide(), ["Apply m01: run 1 v2 over v1, previous v1"]);
}

#[test]
fn rule_21_deselecting_the_member_ends_the_hold() {
    let mut sim = observed(2);
    sim.send_report("m01", ReportOutcome::Observed);
    sim.send_report("m02", ReportOutcome::WorkloadMissing);
    sim.decide();
    sim.add_member("m02", "test");
    assert_eq!(sim.decide_commands(), ["Withdraw m02: run 1 v2", "Apply m01: run 1 v2 over v1, previous v1"]);
}

#[test]
fn rule_28_rejection_holds_the_run_while_the_agent_retries() {
    let mut sim = observed(2);
    sim.send_reports(&["m01", "m02"], ReportOutcome::Observed);
    sim.decide();
    sim.send_report_with_message("m01", ReportOutcome::Rejected, "quota exceeded");
    assert_eq!(
        sim.decide(),
        [
            "Warning Rejected: Change rejected on cluster m01: quota exceeded. Fix the cause on the cluster and the rollout continues automatically, or change the spec."
        ]
    );
    sim.send_report("m01", ReportOutcome::Healthy);
    assert_eq!(sim.decide(), ["Apply m02: run 1 v2 over v1, previous v1"]);
}

#[test]
fn rule_28_unhealthy_member_blocks_further_updates_until_it_recovers() {
    let mut sim = observed(2);
    sim.send_reports(&["m01", "m02"], ReportOutcome::Observed);
    sim.decide();
    sim.send_report("m01", ReportOutcome::Healthy);
    assert_eq!(sim.decide_commands(), ["Apply m02: run 1 v2 over v1, previous v1"]);
    sim.send_report_with_message("m01", ReportOutcome::Progressing, "crash loop");
    sim.send_report("m02", ReportOutcome::Healthy);
    assert_eq!(sim.decide(), ["Warning MemberUnhealthy: Cluster m01 is no longer healthy (Progressing: crash loop)"]);
    let counts = sim.summary().status.counts;
    assert_eq!((counts.healthy, counts.updating), (1, 1));
    sim.send_report("m01", ReportOutcome::Healthy);
    assert_eq!(
        sim.decide(),
        ["Normal PauseStarted: Pause started with 2 clusters healthy: lasts 60s, until 2026-01-01T00:01:00Z"]
    );
}

#[test]
fn rule_28_restarted_agent_does_not_make_its_member_unhealthy() {
    let mut sim = observed(1);
    sim.settle();
    assert_eq!(sim.reason(), "Pause");
    sim.send_report("m01", ReportOutcome::Accepted);
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(sim.reason(), "Pause");
}

#[test]
fn rule_28_member_health_is_tracked_after_success() {
    let mut sim = observed(1);
    sim.run_to_completion();
    sim.send_report_with_message("m01", ReportOutcome::Progressing, "crash loop");
    assert_eq!(sim.decide(), ["Warning MemberUnhealthy: Cluster m01 is no longer healthy (Progressing: crash loop)"]);
    assert_eq!(sim.summary().status.phase, Some(Phase::Succeeded));
    let ready = sim.condition("Ready");
    assert_eq!((ready.status, ready.reason.as_str()), (Some(false), "MemberUnhealthy"));
}
