//! Rules 12, 28, 32 and 33: individual member failures within the failure budget.

mod remembered;

use crds::{Phase, ReportOutcome};

use crate::simulation::{Simulation, Spec, millis};

/// Returns `count` members with a 30s deadline and the given `maxFailures`. Two of them are assigned Apply.
fn fleet(count: usize, max_failures: &str) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 100, pause: 60}]").with(|spec| {
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("2".to_owned());
        spec.max_failures = Some(max_failures.to_owned());
    });
    let mut sim = Simulation::with_fleet(count, spec);
    assert_eq!(sim.observe_and_assign(&sim.member_names()).len(), 2);
    sim
}

fn failure_limit(sim: &Simulation) -> usize {
    sim.state.run().map_or(0, |run| run.stage().failure_limit())
}

#[test]
fn rule_12_max_failures_defaults_to_zero_rounds_down_and_never_decreases() {
    let spec = Spec::selecting("[{setWeight: 50, pause: 60}, {setWeight: 60, pause: 60}]");
    for (limit, first, last) in [(None, 0, 0), (Some("'10%'"), 0, 1), (Some("'30%'"), 1, 3), (Some("7"), 7, 7)] {
        let mut sim =
            Simulation::with_fleet(10, spec.clone().with(|spec| spec.max_failures = limit.map(str::to_owned)));
        sim.settle();
        assert_eq!(failure_limit(&sim), first, "{limit:?} of 5");
        sim.run_to_completion();
        assert_eq!(failure_limit(&sim), last, "{limit:?} of 10");
    }
    let mut sim = Simulation::with_fleet(10, spec.with(|spec| spec.max_failures = Some("'30%'".to_owned())));
    let started = sim.decide().remove(1);
    assert_eq!(
        started,
        "Normal StepStarted: Step 1 of 3 started: 50% covers 5 of 10 clusters (5 new); at most 1 updating at once, 1 may fail"
    );
    sim.settle();
    for number in 2..=10 {
        sim.delete_member(&format!("m{number:02}"));
    }
    sim.run_to_completion();
    assert_eq!(failure_limit(&sim), 1);
}

#[test]
fn rule_12_changed_max_failures_applies_immediately() {
    let mut sim = fleet(4, "1");
    sim.edit(|spec| spec.max_failures = Some("'100%'".to_owned()));
    sim.decide();
    assert_eq!(failure_limit(&sim), 4);
    sim.advance(30);
    sim.decide();
    assert_eq!(sim.summary().status.phase, Some(Phase::Progressing));
    sim.edit(|spec| spec.max_failures = Some("1".to_owned()));
    sim.decide();
    assert_eq!(sim.summary().status.phase, Some(Phase::RollingBack));
}

#[test]
fn rule_28_member_past_its_deadline_fails_and_rolls_back_immediately() {
    let mut sim = fleet(4, "1");
    sim.send_report_with_message("m01", ReportOutcome::Progressing, "1 of 2 pods");
    sim.advance(20);
    sim.send_report("m02", ReportOutcome::Healthy);
    sim.decide();
    sim.now += millis(9_999);
    assert_eq!(sim.decide(), [""; 0]);
    sim.now += millis(1);
    assert_eq!(
        sim.decide(),
        [
            "Warning FailedMember: Cluster m01 made no progress for 30s (Progressing: 1 of 2 pods). Rolling it back to its previous state.",
            "Rollback m01: run 1 v1, previous v1",
            "Apply m04: run 1 v2 over v1, previous v1",
        ]
    );
    let counts = sim.summary().status.counts;
    assert_eq!((counts.healthy, counts.updating, counts.rolling_back, counts.failed), (1, 2, 1, 1));
    assert_eq!(sim.clusters()[0], "m01 RollingBack: Assignment sent, no report yet");
    sim.reconcile_agent("m01");
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(sim.agents["m01"].live_images, Some(crate::simulation::images("v1")));
    assert_eq!(sim.summary().status.counts.rolled_back, 1);
    assert_eq!(sim.clusters().last().unwrap(), "m01 RolledBack: Rolled back to the previous state: app=shop:v1");
}

#[test]
fn rule_28_rollback_carries_previous_images_of_the_changed_containers() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    let agent = sim.agents.get_mut("m1").unwrap();
    agent.live_images.as_mut().unwrap().insert("proxy".to_owned(), "proxy:v7".to_owned());
    sim.edit(|spec| spec.deadline_seconds = Some(30));
    sim.observe_and_assign(&["m1"]);
    sim.advance(30);
    sim.decide();
    let spec = serde_json::to_value(&sim.assignments["m1"].spec).unwrap();
    let expected = serde_json::json!({
        "member": "m1",
        "rollout": {"name": "checkout", "uid": "11e8-b0a7", "run": 1},
        "revision": sim.rollout().unwrap().payload.as_ref().unwrap().revision,
        "intent": "Rollback",
        "fence": {"epoch": 1, "generation": 3},
        "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "shop:v1"}},
        "previous": {"uid": "w1", "images": {"app": "shop:v1", "proxy": "proxy:v7"}, "healthy": true},
        "runningRevision": sim.status.revision,
        "deadlineSeconds": 30,
    });
    assert_eq!(spec, expected);
}

#[test]
fn rule_28_healthy_member_fails_after_60_seconds_of_continuous_unhealthiness() {
    let mut sim = fleet(2, "1");
    sim.send_reports(&["m01", "m02"], ReportOutcome::Healthy);
    sim.decide();
    assert_eq!(sim.reason(), "Pause");
    sim.send_report_with_message("m01", ReportOutcome::Progressing, "crash loop");
    sim.decide();
    sim.advance(59);
    assert_eq!(sim.decide(), [""; 0]);
    sim.send_report("m01", ReportOutcome::Healthy);
    sim.decide();
    sim.advance(30);
    sim.send_report_with_message("m01", ReportOutcome::Progressing, "crash loop");
    sim.decide();
    sim.advance(59);
    assert_eq!(sim.decide_commands(), [""; 0], "the unhealthy period was interrupted");
    sim.advance(1);
    assert_eq!(
        sim.decide(),
        [
            "Warning FailedMember: Cluster m01 was unhealthy for 60s (Progressing: crash loop). Rolling it back to its previous state.",
            "Rollback m01: run 1 v1, previous v1",
        ]
    );
}

#[test]
fn rule_28_member_whose_api_server_rejects_fails_at_its_deadline() {
    let mut sim = fleet(2, "1");
    sim.send_report("m02", ReportOutcome::Healthy);
    sim.send_report_with_message("m01", ReportOutcome::Rejected, "quota exceeded");
    sim.decide();
    assert_eq!(sim.reason(), "Rejected");
    sim.advance(30);
    assert_eq!(sim.decide_commands(), ["Rollback m01: run 1 v1, previous v1"]);
}

#[test]
fn rule_28_no_member_fails_before_apply() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100}]");
    sim.decide();
    sim.send_report_with_message("m1", ReportOutcome::Rejected, "no");
    sim.send_report_with_message("m2", ReportOutcome::WorkloadMissing, "no");
    sim.decide();
    assert_eq!((sim.reason(), sim.wake_at), ("WorkloadMissing", None));
    sim.advance(86_400);
    assert_eq!(sim.decide(), [""; 0]);
}

#[test]
fn rule_28_no_member_fails_after_the_run_ends() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.run_to_completion();
    sim.send_report_with_message("m1", ReportOutcome::Progressing, "crash loop");
    sim.decide();
    sim.advance(3600);
    assert_eq!(sim.decide(), [""; 0]);
}

#[test]
fn rule_28_failures_of_removed_members_still_count() {
    let mut sim = fleet(4, "1");
    sim.send_report("m02", ReportOutcome::Healthy);
    sim.advance(30);
    assert_eq!(sim.decide_commands()[0], "Rollback m01: run 1 v1, previous v1");
    sim.add_member("m01", "test");
    assert_eq!(sim.decide_commands(), [""; 0], "the member rolls back before it is withdrawn");
    sim.reconcile_agent("m01");
    assert_eq!(sim.decide_commands(), [""; 0], "the member is released when the run ends");
    sim.advance(30);
    sim.decide();
    assert_eq!(sim.summary().status.counts.failed, 3);
    assert_eq!(sim.summary().status.phase, Some(Phase::RollingBack));
}

#[test]
fn rule_33_success_lists_tolerated_failures_and_is_not_complete() {
    let mut sim = fleet(3, "1");
    sim.advance(30);
    sim.send_reports(&["m02"], ReportOutcome::Healthy);
    sim.decide();
    sim.send_report("m03", ReportOutcome::Healthy);
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(
        sim.message(),
        "Waiting for cluster m01 to roll back: assignment sent, no report yet. The rollout then continues."
    );
    sim.reconcile_agent("m01");
    let [started] = sim.decide().try_into().unwrap();
    assert!(started.starts_with("Normal PauseStarted: Pause started with 2 clusters healthy: lasts 60s"), "{started}");
    let last = sim.run_to_completion().pop().unwrap();
    assert_eq!(
        last,
        "Normal Succeeded: Run 1 succeeded: 2 clusters healthy at revision v2; 1 failed within maxFailures: m01; not measured"
    );
    let summary = sim.summary();
    assert_eq!(summary.status.phase, Some(Phase::Succeeded));
    let [ready, .., degraded, complete] = summary.conditions.as_slice() else { panic!("no conditions") };
    assert_eq!((ready.kind, degraded.status, degraded.reason.as_str()), ("Accepted", Some(true), "MembersFailed"));
    assert_eq!((complete.status, complete.reason.as_str()), (Some(false), "MembersFailed"));
    assert!(complete.message.ends_with("; 1 failed within maxFailures: m01"), "{}", complete.message);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(
        sim.decide_commands(),
        ["Observe m01: run 2 v3", "Observe m02: run 2 v3", "Observe m03: run 2 v3"],
        "a later run includes all members and records new previous states"
    );
}

#[test]
fn rule_33_stuck_rollback_delays_success_until_its_deadline_and_keeps_previous_state() {
    let mut sim = fleet(2, "1");
    sim.agents.get_mut("m01").unwrap().live_images = Some(crate::simulation::images("v2"));
    sim.send_report("m02", ReportOutcome::Healthy);
    sim.advance(30);
    sim.decide();
    sim.advance(29);
    sim.decide();
    assert_eq!(sim.reason(), "MemberRollback");
    sim.advance(1);
    sim.decide();
    assert_eq!(sim.reason(), "Pause");
    sim.advance(60);
    sim.decide();
    sim.advance(60);
    sim.decide();
    sim.advance(60);
    sim.decide();
    assert_eq!(sim.summary().status.phase, Some(Phase::Succeeded));
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(sim.decide_commands(), ["Observe m01: run 2 v3, previous v1", "Observe m02: run 2 v3"]);
}

#[test]
fn rule_33_run_rolls_back_unless_at_least_one_member_is_healthy() {
    let mut sim = fleet(2, "'100%'");
    sim.advance(30);
    let lines = sim.decide();
    assert_eq!(
        lines.last().unwrap(),
        "Warning RollbackStarted: Run 1 failed: 2 clusters failed and no other cluster was updated. All updated clusters are being rolled back. Revision v2 is quarantined."
    );
}

#[test]
fn rule_32_manual_mode_holds_without_rolling_back() {
    let mut sim = fleet(3, "1");
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.send_reports(&["m01", "m02"], ReportOutcome::Healthy);
    sim.decide();
    sim.send_report("m03", ReportOutcome::Healthy);
    sim.decide();
    sim.send_report_with_message("m01", ReportOutcome::Progressing, "crash loop");
    sim.decide();
    sim.advance(60);
    assert_eq!(
        sim.decide(),
        [
            "Warning MemberFailed: Users are probably affected. Workload unhealthy for 60s on cluster m01: Progressing: crash loop. The rollout is on hold until the workload is healthy (rollback.mode is Manual). Exposed: all pods on 3 of 3 clusters (m01, m02, m03). The safe choice is to roll back all updated clusters. To do so, run: kubectl clusterrollout abort checkout --revision v2 --reason REASON. To continue, fix the workload or the spec."
        ]
    );
    assert_eq!((sim.summary().status.phase, sim.wake_at), (Some(Phase::Holding), None));
    sim.edit(|spec| spec.rollback = None);
    assert_eq!(sim.decide_commands(), ["Rollback m01: run 1 v1, previous v1"], "the mode applies immediately");
}

#[test]
fn rule_81_version_leads_with_the_image_from_before_the_first_run() {
    let mut sim = fleet(4, "0");
    assert_eq!(sim.summary().status.version_summary, "v2");
    sim.advance(30);
    sim.decide();
    sim.settle();
    assert_eq!(sim.summary().status.version_summary, "v1 (v2 rolled back)");
    assert_eq!(sim.summary().status.healthy_summary, "0/4 (2 rolled back)", "the total is that of the fleet");
    let conditions = sim.summary().conditions;
    assert!(conditions[2].message.contains("see the Stalled condition") && conditions[3].status == Some(true));
}
