//! A member that was healthy gets the progress deadline for a disruption, and the grace period for failing pods.

use crds::PodState::{self, Crashing, Disrupted, Evicted, Unready};
use crds::{Phase, ReportOutcome};

use crate::simulation::metrics::canaries;
use crate::simulation::{Simulation, events, secs};

/// What m1 reports: its pods' state, or that it is unhealthy without one, or that it is healthy.
type Report = Result<(), Option<PodState>>;
const HEALTHY: Report = Ok(());
const UNEXPLAINED: Report = Err(None);

const fn pods(state: PodState) -> Report {
    Err(Some(state))
}

fn report(sim: &mut Simulation, report: Report) -> Vec<String> {
    sim.agents.get_mut("m1").unwrap().pod_state = report.err().flatten();
    sim.send_report("m1", if report.is_ok() { ReportOutcome::Healthy } else { ReportOutcome::Progressing });
    sim.decide()
}

/// Returns a run that is two days into a pause of a week.
fn in_long_pause() -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 604800}]");
    sim.settle();
    sim.advance(172_800);
    sim
}

/// Sends each report and lets its seconds pass. Asserts that m1 fails for `reason` at the very end, and not before.
fn assert_fails_at_end(sim: &mut Simulation, reports: &[(Report, i64)], reason: &str) {
    let mut lines = Vec::new();
    for (next, seconds) in reports {
        assert_eq!(events(&lines, "FailedMember"), [""; 0], "{reports:?}");
        lines = report(sim, *next);
        if *seconds > 0 {
            sim.advance(seconds - 1);
            lines.extend(sim.decide());
            assert_eq!(events(&lines, "FailedMember"), [""; 0], "{reports:?}");
            sim.advance(1);
            lines = sim.decide();
        }
    }
    assert!(events(&lines, "FailedMember").concat().contains(reason), "{reports:?}: {lines:?}");
}

#[test]
fn rule_28_time_to_fail_depends_on_the_pods() {
    let (disrupted, crashing, evicted, unready) = (pods(Disrupted), pods(Crashing), pods(Evicted), pods(Unready));
    let rows: [(&[(Report, i64)], &str); 10] = [
        (&[(disrupted, 600)], "was disrupted for 10m"),
        (&[(evicted, 30), (disrupted, 570)], "was disrupted for 10m"),
        (&[(disrupted, 599), (HEALTHY, 5), (disrupted, 599), (HEALTHY, 5), (disrupted, 600)], "was disrupted"),
        (&[(crashing, 60)], "was unhealthy for 60s"),
        (&[(unready, 30), (UNEXPLAINED, 30)], "was unhealthy for 60s"),
        (&[(disrupted, 200), (crashing, 60)], "was unhealthy for 60s"),
        (&[(crashing, 50), (disrupted, 500), (crashing, 50)], "was unhealthy"),
        (&[(evicted, 9), (HEALTHY, 1200), (evicted, 9), (HEALTHY, 1200), (evicted, 0)], "3 recent pod failures"),
        (&[(unready, 50), (HEALTHY, 5), (unready, 50), (HEALTHY, 5), (unready, 0)], "3 recent pod failures"),
        (&[(unready, 5), (HEALTHY, 400), (unready, 5), (HEALTHY, 400), (unready, 60)], "was unhealthy for 60s"),
    ];
    for (reports, reason) in rows {
        assert_fails_at_end(&mut in_long_pause(), reports, reason);
    }
}

#[test]
fn rule_28_grace_period_is_a_field() {
    let mut sim = in_long_pause();
    assert!(sim.spec.clone().with(|spec| spec.grace_period_seconds = Some(0)).validate().is_err());
    sim.edit(|spec| spec.grace_period_seconds = Some(900));
    assert_fails_at_end(&mut sim, &[(pods(Crashing), 900)], "was unhealthy for 15m");
}

#[test]
fn rule_28_disruption_keeps_its_deadline_under_a_new_leader() {
    let mut sim = in_long_pause();
    assert_eq!(events(&report(&mut sim, pods(Disrupted)), "MemberDisrupted").len(), 1);
    assert_eq!((sim.reason(), sim.wake_at), ("MemberDisrupted", Some(sim.now + secs(600))));
    sim.advance(400);
    sim.start_term();
    assert_fails_at_end(&mut sim, &[(pods(Disrupted), 200)], "was disrupted for 10m");
}

#[test]
fn rule_28_disruption_holds_the_gate_and_keeps_its_window() {
    let mut sim = canaries(60, "{interval: 10, onNoData: Rollback}");
    sim.edit(|spec| spec.min_ready_seconds = Some(20));
    sim.run_for(45);
    report(&mut sim, pods(Disrupted));
    sim.advance(300);
    sim.measure();
    sim.decide();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("MemberDisrupted", 2));
    report(&mut sim, HEALTHY);
    sim.advance(10);
    let requests = sim.due_measurements().requests;
    let request = requests.iter().find(|request| request.key().member() == Some(&"m1".into())).unwrap();
    assert_eq!(request.window_seconds, 335);
    sim.run_for(10);
    assert_eq!(sim.applied_members().len(), 2, "the missed measurements are still required");
    sim.run_for(120);
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_28_crash_loop_fails_at_once_before_and_after_the_member_was_healthy() {
    let mut applying = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
    applying.observe_and_assign(&["m1"]);
    applying.advance(60);
    for sim in [&mut applying, &mut in_long_pause()] {
        assert_fails_at_end(sim, &[(pods(PodState::CrashLooping), 0)], "was crashing repeatedly");
    }
}

#[test]
fn rule_28_outage_fails_at_once_and_names_its_cause() {
    for outcome in [ReportOutcome::Progressing, ReportOutcome::Reverted] {
        let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
        sim.observe_and_assign(&["m1"]);
        sim.advance(80);
        sim.agents.get_mut("m1").unwrap().cause = Some("ImagePullBackOff".to_owned());
        sim.send_report("m1", outcome);
        sim.reports.get_mut("m1").unwrap().cause.as_mut().unwrap().outage = true;
        let failure = events(&sim.decide(), "FailedMember").concat();
        assert!(failure.contains("had an outage"), "{outcome:?}: {failure}");
    }
}

#[test]
fn rule_32_outage_holds_with_its_cause_in_manual_mode() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.observe_and_assign(&["m1"]);
    sim.advance(80);
    sim.agents.get_mut("m1").unwrap().cause = Some("ImagePullBackOff".to_owned());
    sim.send_report("m1", ReportOutcome::Progressing);
    sim.reports.get_mut("m1").unwrap().cause.as_mut().unwrap().outage = true;
    sim.decide();
    assert_eq!(sim.reason(), "MemberFailed");
    assert!(sim.message().contains("with no ready pod"), "{}", sim.message());
}

#[test]
fn rule_28_recent_crash_delays_a_step_unless_it_is_routine_for_the_fleet() {
    for (members, crashes, reason) in
        [(2, 0, "Measurement"), (2, 1, "Measurement"), (20, 1, "done"), (20, 2, "Measurement")]
    {
        let mut sim = Simulation::with_fleet(members, crate::simulation::Spec::selecting("[{setWeight: 100}]"));
        sim.agents.get_mut("m01").unwrap().recent_crash = Some(crashes);
        sim.settle();
        assert_eq!(sim.reason(), reason);
        sim.agents.get_mut("m01").unwrap().recent_crash = None;
        sim.send_report("m01", ReportOutcome::Healthy);
        sim.settle();
        assert_eq!(sim.reason(), "done");
    }
}

#[test]
fn rule_28_disrupted_member_is_still_measured() {
    let mut sim = canaries(60, "");
    sim.settle();
    sim.degrade("m1");
    report(&mut sim, pods(Disrupted));
    sim.advance(30);
    sim.measure();
    sim.decide();
    assert!(sim.state.phase_of(&"m1".into()).is_rollback_assigned());
}

#[test]
fn rule_28_crash_loop_after_success_rolls_back_in_the_window_and_degrades_after_it() {
    for (seconds, phase) in [(60, Phase::RollingBack), (7200, Phase::Succeeded)] {
        let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
        sim.edit(|spec| spec.rollback = Some("{window: 1h}".to_owned()));
        sim.settle();
        sim.advance(seconds);
        report(&mut sim, pods(Disrupted));
        assert_eq!(sim.condition("Degraded").status, Some(false));
        sim.agents.get_mut("m1").unwrap().recent_crash = Some(3);
        report(&mut sim, pods(PodState::CrashLooping));
        assert_eq!((sim.phase(), sim.condition("Degraded").status), (phase, Some(true)));
    }
}
