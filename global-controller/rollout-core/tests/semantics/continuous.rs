//! Analysis outside of pauses: a failure rolls the run back at any point, and missing data has no effect.

use crds::{ActionKind, Phase, ReportOutcome};
use rollout_core::MemberPhase;

use crate::simulation::metrics::{canaries, configured, key, no_series, of_thousand, single_value};
use crate::simulation::stages::staged;
use crate::simulation::{Simulation, secs};

/// Returns four members that are updated one at a time in one wave without a pause.
fn fixture(analysis: &str) -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], "[{setWeight: 100}]");
    sim.edit(|spec| {
        spec.max_concurrency = Some("1".to_owned());
        spec.soak_seconds = Some(0);
        spec.analysis = Some(analysis.to_owned());
    });
    sim.gates = configured();
    sim
}

/// Returns a run in which m1 is updated and healthy, and m2 is stuck.
fn mid_wave(analysis: &str) -> Simulation {
    let mut sim = fixture(analysis);
    sim.agents.get_mut("m2").unwrap().never_healthy = true;
    sim.settle();
    assert!(matches!(sim.state.phase_of(&"m1".into()), MemberPhase::Healthy { .. }));
    assert!(matches!(sim.state.phase_of(&"m2".into()), MemberPhase::Applying { .. }));
    sim
}

fn rate_key(member: &str) -> rollout_core::SeriesKey {
    key("success-rate", Some(member))
}

#[test]
fn rule_29_failure_during_a_wave_rolls_back_immediately() {
    let mut sim = mid_wave("{interval: 10}");
    sim.run_for(15);
    assert_eq!((sim.reason(), sim.evidence.series[&rate_key("m1")].passed), ("MemberHealth", 1));
    sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
    let lines = sim.run_for(10);
    let started = lines.iter().find(|line| line.contains("RollbackStarted")).unwrap();
    let expected = "Run 1 failed: metric success-rate failed on cluster m1 (90%, minimum 99.5%, 1000 requests). All";
    assert!(started.contains(expected), "{started}");
    sim.agents.get_mut("m2").unwrap().never_healthy = false;
    sim.settle();
    assert_eq!((sim.phase(), sim.applied_members().len()), (Phase::RolledBack, 0));
    assert_eq!(
        (sim.due_measurements().next_at, rollout_core::is_measured(&sim.state)),
        (None, false),
        "measuring stops"
    );
}

#[test]
fn analysis_starts_one_interval_after_the_first_healthy_member() {
    let mut sim = fixture("{interval: 10}");
    sim.decide();
    sim.run_preflights();
    assert_eq!(sim.due_measurements().next_at, None, "no member can be measured yet");
    sim.send_reports(&["m1", "m2", "m3", "m4"], ReportOutcome::Observed);
    sim.decide();
    sim.advance(100);
    sim.send_report("m1", ReportOutcome::Healthy);
    sim.decide();
    sim.run_preflights();
    assert_eq!(sim.due_measurements().next_at, Some(sim.now + secs(10)));
}

#[test]
fn rule_23_failures_carry_over_to_the_next_pause() {
    let mut sim =
        Simulation::with_targets(&["m1", "m2", "m3", "m4"], "[{setWeight: 25, pause: 60}, {setWeight: 50, pause: 60}]");
    sim.edit(|spec| {
        spec.analysis = Some(
            "{interval: 10, failureLimit: 1, metrics: [{name: lag, query: lag, condition: value < 1}]}".to_owned(),
        );
    });
    sim.gates = configured();
    for pause in 1..=2 {
        sim.run_for(25);
        sim.stub_metric("lag", None, single_value(2.0));
        let lines = sim.run_for(10);
        sim.stub_metric("lag", None, single_value(0.0));
        if pause == 1 {
            assert_eq!(sim.reason(), "Pause", "{lines:?}");
            sim.run_for(25);
            assert_eq!(sim.state.run().unwrap().step, 1);
        } else {
            let started = lines.iter().find(|line| line.contains("RollbackStarted")).unwrap();
            assert!(started.contains("2 failed measurements, 1 allowed"), "{started}");
        }
    }
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_27_no_data_in_a_wave_does_not_hold_the_run() {
    let mut sim = fixture("{interval: 10, onNoData: Rollback}");
    for member in ["m1", "m2", "m3", "m4"] {
        sim.stub_metric("success-rate", Some(member), no_series());
    }
    sim.agents.get_mut("m4").unwrap().never_healthy = true;
    sim.run_for(60);
    assert_eq!((sim.reason(), sim.evidence.series[&rate_key("m1")].unknown), ("MemberHealth", 6));
    sim.agents.get_mut("m4").unwrap().never_healthy = false;
    sim.settle();
    assert_eq!(sim.reason(), "Soak");
}

#[test]
fn earlier_passes_do_not_satisfy_a_pause() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.edit(|spec| spec.analysis = Some("{interval: 10}".to_owned()));
    sim.gates = configured();
    sim.agents.get_mut("m1").unwrap().never_healthy = true;
    sim.run_for(30);
    sim.agents.get_mut("m1").unwrap().never_healthy = false;
    sim.run_for(30);
    sim.stub_metric("success-rate", Some("m1"), no_series());
    sim.run_for(60);
    assert_eq!((sim.reason(), sim.phase()), ("GateNoData", Phase::Holding));
}

#[test]
fn rule_11_analysis_continues_while_paused() {
    let mut sim = mid_wave("{interval: 10}");
    sim.edit(|spec| spec.paused = true);
    sim.run_for(15);
    assert_eq!(sim.phase(), Phase::Paused);
    sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
    sim.agents.get_mut("m2").unwrap().never_healthy = false;
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_09_analysis_runs_while_awaiting_approval_without_a_pause() {
    let mut sim = fixture("{interval: 10}");
    sim.edit(|spec| "[{setWeight: 50, approval: Required}]".clone_into(&mut spec.steps));
    sim.run_for(20);
    assert_eq!(sim.reason(), "Approval");
    sim.stub_on_updated("success-rate", &of_thousand(900.0));
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_32_manual_mode_holds_until_retry() {
    let mut sim = mid_wave("{interval: 10}");
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
    sim.agents.get_mut("m2").unwrap().never_healthy = false;
    sim.advance(10);
    sim.measure();
    sim.settle();
    assert_eq!((sim.reason(), sim.phase(), sim.applied_members().len()), ("GateFailed", Phase::Holding, 2));
    sim.stub_metric("success-rate", Some("m1"), of_thousand(1000.0));
    sim.run_for(30);
    assert_eq!(sim.reason(), "GateFailed", "the gate stays failed");
    sim.submit_action(ActionKind::Retry);
    sim.run_for(61);
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn samples_from_another_run_or_analysis_are_discarded() {
    let mut sim = mid_wave("{interval: 10, failureLimit: 1}");
    sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
    sim.run_for(10);
    assert_eq!(sim.evidence.series[&rate_key("m1")].failed, 1);
    sim.edit(|spec| spec.analysis = Some("{interval: 10, failureLimit: 2}".to_owned()));
    sim.run_for(20);
    assert_eq!((sim.evidence.series[&rate_key("m1")].failed, sim.reason()), (2, "MemberHealth"));
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_for(10);
    let sample = &sim.evidence.series[&rate_key("m1")];
    assert_eq!((sample.gate.run.get(), sample.failed), (3, 1));
}

#[test]
fn fleet_wide_metric_does_not_wait_for_the_last_member() {
    let mut sim = fixture(
        "{interval: 10, failureLimit: 0, metrics: [{name: queue, query: 'max(queue[{{window}}])', condition: value < 1}]}",
    );
    sim.observe_and_assign(&["m1", "m2", "m3", "m4"]);
    for member in ["m1", "m2", "m3"] {
        sim.run_preflights();
        sim.decide();
        sim.send_report(member, ReportOutcome::Healthy);
        sim.decide();
        sim.advance(6);
        sim.measure();
        sim.decide();
    }
    assert_eq!(sim.evidence.series[&key("queue", None)].passed, 1);
    sim.agents.get_mut("m4").unwrap().never_healthy = true;
    sim.stub_metric("queue", None, single_value(2.0));
    sim.run_for(30);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_23_blips_in_a_long_wait_do_not_add_up() {
    let mut sim =
        fixture("{interval: 5, metrics: [{name: lag, query: 'max_over_time(lag[1m])', condition: value < 1}]}");
    sim.edit(|spec| "[{setWeight: 50, approval: Required}]".clone_into(&mut spec.steps));
    sim.run_for(70);
    for (value, seconds) in [(2.0, 65), (0.0, 50)].repeat(3) {
        sim.stub_metric("lag", None, single_value(value));
        sim.run_for(seconds);
        sim.assert_fleet(if value < 1.0 { "Approval" } else { "Measurement" }, "v2 v2 v1 v1");
    }
    sim.stub_metric("lag", None, single_value(2.0));
    sim.run_for(70);
    sim.assert_fleet("Quarantined", "v1 v1 v1 v1");
}

#[test]
fn rule_23_analysis_without_a_pause_gets_a_soak_and_a_timer_checks_only_health() {
    let mut sim = fixture("{successRate: {}}");
    sim.stub_on_updated("success-rate", &of_thousand(0.0));
    sim.run_for(30);
    sim.assert_fleet("Quarantined", "v1 v1 v1 v1");
    sim.set_analysis("{timerOnly: true}");
    sim.release_image("v3");
    sim.assert_fleet("done", "v3 v3 v3 v3");
    assert!(sim.condition("Accepted").message.contains("Only health is checked"));
}

#[test]
fn rule_23_failing_measurement_in_an_earlier_stage_delays_the_pass() {
    let mut sim = staged("dev1 eu1", &[("dev", "soak: 30"), ("eu", "soak: 30")]);
    sim.set_analysis(
        "{interval: 10, metrics: [{name: lag, query: 'lag{cluster=\"{{cluster}}\"}', condition: value < 1}]}",
    );
    sim.run_for(55);
    sim.stub_metric("lag", Some("dev1"), single_value(2.0));
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::Verifying, "{}", sim.message());
    let mut recovered = sim.clone();
    recovered.stub_metric("lag", Some("dev1"), single_value(0.5));
    recovered.assert_ends("done", "v2 v2");
    sim.run_for(620);
    sim.assert_fleet("Quarantined", "v1 v1");
}

const LAG: &str = "{metrics: [{name: lag, query: 'max_over_time(lag[5m])', condition: value < 1}]}";

#[test]
fn rule_23_blip_in_a_long_pause_does_not_roll_back() {
    let mut sim = canaries(7200, LAG);
    for (value, seconds) in [(0.0, 3700), (2.0, 300), (0.0, 60)] {
        sim.stub_metric("lag", None, single_value(value));
        sim.run_for(seconds);
        sim.assert_fleet("Pause", "v2 v2 v1 v1");
    }
}

#[test]
fn rule_23_step_without_a_pause_does_not_end_on_a_failed_measurement() {
    let mut sim = fixture(LAG);
    sim.agents.get_mut("m2").unwrap().never_healthy = true;
    sim.edit(|spec| "[{setWeight: 50}]".clone_into(&mut spec.steps));
    sim.run_for(400);
    sim.stub_metric("lag", None, single_value(2.0));
    sim.run_for(30);
    sim.agents.get_mut("m2").unwrap().never_healthy = false;
    sim.settle();
    sim.assert_fleet("Measurement", "v2 v2 v1 v1");
    sim.stub_metric("lag", None, single_value(0.0));
    sim.run_for(30);
    assert_eq!(sim.running_tags(), "v2 v2 v2 v2");
}
