//! Rule 39 and deadlines.

use crds::{Phase, ReportOutcome};

use crate::simulation::{START, Simulation, Spec, millis, secs};

/// Returns two members with manual rollback. m1 is assigned Apply.
fn applying(deadline_seconds: Option<i64>) -> Simulation {
    let spec = Spec::new(&["m1", "m2"], "[{setWeight: 50, pause: 60}]").with(|spec| {
        spec.deadline_seconds = deadline_seconds;
        spec.rollback = Some("{mode: Manual}".to_owned());
    });
    let mut sim = Simulation::new(spec, &["m1", "m2"]);
    sim.observe_and_assign(&["m1"]);
    sim
}

#[test]
fn rule_39_decision_time_is_monotonic() {
    let mut sim = Simulation::in_first_pause();
    let decided_at = sim.state.header.decided_at;
    sim.now = START - secs(3_600);
    sim.edit(|spec| spec.paused = true);
    sim.decide();
    assert_eq!(sim.state.header.decided_at, decided_at);
    sim.edit(|spec| spec.paused = false);
    sim.decide();
    assert_eq!(sim.wake_at, Some(decided_at + secs(60)), "a clock that is an hour behind does not extend the pause");
}

#[test]
fn rule_39_no_op_decision_is_not_counted() {
    let mut sim = Simulation::in_first_pause();
    let (decisions, decided_at) = (sim.state.header.decisions, sim.state.header.decided_at);
    sim.advance(59);
    sim.decide();
    assert_eq!((sim.state.header.decisions, sim.state.header.decided_at), (decisions, decided_at));
    sim.advance(1);
    sim.decide();
    assert_eq!((sim.state.header.decisions, sim.state.header.decided_at), (decisions + 1, START + secs(60)));
}

#[test]
fn rule_32_member_past_its_deadline_holds_the_run_until_healthy_in_manual_mode() {
    let mut sim = applying(Some(30));
    sim.send_report_with_message("m1", ReportOutcome::Progressing, "1 of 2 pods");
    sim.decide();
    assert_eq!(sim.wake_at, Some(START + secs(30)));
    sim.now += millis(29_999);
    assert_eq!((sim.decide(), sim.reason()), (vec![], "MemberHealth"));
    sim.now += millis(1);
    assert_eq!(
        sim.decide(),
        [
            "Warning ProgressDeadlineExceeded: Users may be affected. Progress deadline (30s) exceeded on cluster m1: Progressing: 1 of 2 pods. The rollout is on hold until the workload is healthy. Exposed: all pods on 1 of 2 clusters (m1). The safe choice is to roll back all updated clusters. To do so, run: kubectl clusterrollout abort checkout --revision v2 --reason REASON. To continue, fix the workload or the spec."
        ]
    );
    assert_eq!(sim.decide(), [""; 0], "the event is emitted once");
    assert_eq!((sim.summary().status.phase, sim.wake_at), (Some(Phase::Holding), None));
    sim.send_report("m1", ReportOutcome::Healthy);
    assert_eq!(
        sim.decide(),
        ["Normal PauseStarted: Pause started with 1 cluster healthy: lasts 60s, until 2026-01-01T00:01:30Z"]
    );
}

#[test]
fn rule_28_deadline_defaults_to_600_seconds_and_changes_apply_immediately() {
    let mut sim = applying(None);
    assert_eq!(sim.wake_at, Some(START + secs(600)));
    sim.edit(|spec| spec.deadline_seconds = Some(900));
    sim.decide();
    assert_eq!(sim.wake_at, Some(START + secs(900)));
    sim.advance(60);
    sim.edit(|spec| spec.deadline_seconds = Some(60));
    sim.decide();
    assert_eq!(sim.reason(), "ProgressDeadlineExceeded");
}

#[test]
fn rule_32_new_payload_ends_a_deadline_hold_in_manual_mode() {
    let mut sim = applying(Some(30));
    sim.advance(30);
    sim.decide();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(sim.decide_commands(), ["Observe m1: run 2 v3, previous v1"]);
    sim.send_report("m1", ReportOutcome::Observed);
    assert_eq!(sim.decide_commands(), ["Apply m1: run 2 v3 over v1, previous v1"]);
    assert_eq!(sim.wake_at, Some(sim.now + secs(30)), "the new run has its own deadline");
}

#[test]
fn rule_32_exceeded_deadline_blocks_further_updates_in_manual_mode() {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| {
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("2".to_owned());
        spec.rollback = Some("{mode: Manual}".to_owned());
    });
    let mut sim = Simulation::with_fleet(3, spec);
    assert_eq!(sim.observe_and_assign(&["m01", "m02", "m03"]).len(), 2);
    sim.advance(30);
    sim.send_report("m02", ReportOutcome::Healthy);
    assert_eq!(sim.decide_commands(), [""; 0]);
    sim.send_report("m01", ReportOutcome::Healthy);
    assert_eq!(sim.decide_commands(), ["Apply m03: run 1 v2 over v1, previous v1"]);
}
