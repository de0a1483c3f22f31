//! Background analysis: a failure rolls the run back at any point, and no other result has an effect.

use crds::{ActionKind, Phase, ReportOutcome};
use rollout_core::{MemberPhase, RunPhase};

use crate::simulation::Simulation;
use crate::simulation::metrics::{background, canaries, configured, key, no_series, of_thousand, single_value};
use crate::validation::invalid_fields;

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
    assert!(matches!(sim.state.phase_of("m1"), MemberPhase::Healthy { .. }));
    assert!(matches!(sim.state.phase_of("m2"), MemberPhase::Applying { .. }));
    sim
}

fn rate_key(member: &str) -> rollout_core::SampleKey {
    background("success-rate", Some(member))
}

#[test]
fn rule_29_background_failure_during_a_wave_rolls_back_immediately() {
    let mut sim = mid_wave("{interval: 10, background: true}");
    sim.run_for(15);
    assert_eq!((sim.reason(), sim.samples[&rate_key("m1")].passed), ("MemberHealth", 1));
    sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
    let lines = sim.run_for(10);
    let started = lines.iter().find(|line| line.contains("RollbackStarted")).unwrap();
    let expected = "Run 1 failed: metric success-rate failed on cluster m1 during background analysis (90%, minimum 99.5%, 1000 requests). All";
    assert!(started.contains(expected), "{started}");
    sim.agents.get_mut("m2").unwrap().never_healthy = false;
    sim.settle();
    assert_eq!((sim.phase(), sim.applied_members().len()), (Phase::RolledBack, 0));
    assert_eq!((sim.due_measurements().next_at, sim.state.is_measured()), (None, false), "measuring stops");
}

#[test]
fn nothing_is_measured_between_pauses_without_background() {
    let mut sim = mid_wave("{interval: 10}");
    sim.stub_metric("success-rate", Some("m1"), of_thousand(0.0));
    sim.run_for(60);
    assert_eq!((sim.reason(), sim.samples.len()), ("MemberHealth", 0));
}

#[test]
fn background_starts_one_interval_after_the_first_healthy_member() {
    let mut sim = fixture("{interval: 10, background: true}");
    sim.decide();
    sim.run_preflights();
    assert_eq!(sim.due_measurements().next_at, None, "no member can be measured yet");
    sim.send_reports(&["m1", "m2", "m3", "m4"], ReportOutcome::Observed);
    sim.decide();
    sim.advance(100);
    sim.send_report("m1", ReportOutcome::Healthy);
    sim.decide();
    sim.run_preflights();
    assert_eq!(sim.due_measurements().next_at, Some(sim.now + 10_000));
}

#[test]
fn rule_23_background_failures_count_per_run_and_pause_failures_per_pause() {
    let mut sim =
        Simulation::with_targets(&["m1", "m2", "m3", "m4"], "[{setWeight: 25, pause: 60}, {setWeight: 50, pause: 60}]");
    sim.edit(|spec| spec.analysis = Some("{interval: 10, failureLimit: 1, background: true}".to_owned()));
    sim.gates = configured();
    for pause in 1..=2 {
        sim.run_for(25);
        sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
        let lines = sim.run_for(10);
        sim.stub_metric("success-rate", Some("m1"), of_thousand(1000.0));
        if pause == 1 {
            assert_eq!(sim.reason(), "Pause", "{lines:?}");
            sim.run_for(25);
            assert_eq!(sim.state.run().unwrap().step, 1);
            assert_eq!(sim.samples[&rate_key("m1")].failed, 1);
        } else {
            assert_eq!(sim.samples[&key("success-rate", Some("m1"))].failed, 1, "the pause has its own failure count");
            let started = lines.iter().find(|line| line.contains("RollbackStarted")).unwrap();
            assert!(
                started.contains("during background analysis") && started.contains("2 failed measurements, 1 allowed"),
                "{started}"
            );
        }
    }
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn pause_and_background_share_one_query() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.edit(|spec| spec.analysis = Some("{interval: 10, background: true}".to_owned()));
    sim.gates = configured();
    sim.run_for(9);
    sim.advance(1);
    let queried: Vec<String> = sim.due_measurements().requests.iter().map(|query| query.key.to_string()).collect();
    assert_eq!(queried, ["success-rate on m1"]);
    sim.run_for(49);
    let (in_pause, in_background) = (&sim.samples[&key("success-rate", Some("m1"))], &sim.samples[&rate_key("m1")]);
    assert_eq!((in_pause.passed, in_background.passed), (5, 5));
}

#[test]
fn rule_27_background_no_data_does_not_hold_the_run() {
    let mut sim = fixture("{interval: 10, onNoData: Rollback, background: true}");
    for member in ["m1", "m2", "m3", "m4"] {
        sim.stub_metric("success-rate", Some(member), no_series());
    }
    sim.agents.get_mut("m4").unwrap().never_healthy = true;
    sim.run_for(60);
    assert_eq!((sim.reason(), sim.samples[&rate_key("m1")].unknown), ("MemberHealth", 6));
    sim.agents.get_mut("m4").unwrap().never_healthy = false;
    sim.settle();
    assert_eq!(sim.reason(), "done", "background analysis never blocks progress");
}

#[test]
fn background_passes_do_not_satisfy_a_pause() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.edit(|spec| spec.analysis = Some("{interval: 10, background: true}".to_owned()));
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
fn rule_11_background_continues_while_paused() {
    let mut sim = mid_wave("{interval: 10, background: true}");
    sim.edit(|spec| spec.paused = true);
    sim.run_for(15);
    assert_eq!(sim.phase(), Phase::Paused);
    sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
    sim.agents.get_mut("m2").unwrap().never_healthy = false;
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_09_background_runs_while_awaiting_approval_without_a_pause() {
    let mut sim = fixture("{interval: 10, background: true}");
    sim.edit(|spec| "[{setWeight: 50, approval: Required}]".clone_into(&mut spec.steps));
    sim.run_for(20);
    assert_eq!(sim.reason(), "Approval");
    sim.stub_metric("success-rate", Some("m2"), of_thousand(900.0));
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_32_manual_mode_holds_until_retry() {
    let mut sim = mid_wave("{interval: 10, background: true}");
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
    sim.run_for(1);
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn rule_29_member_scope_rolls_back_members_failing_in_background() {
    let mut sim = mid_wave("{interval: 10, background: true}");
    sim.edit(|spec| spec.rollback = Some("{scope: Member}".to_owned()));
    sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
    sim.run_for(20);
    sim.agents.get_mut("m2").unwrap().never_healthy = false;
    sim.settle();
    assert!(matches!(sim.state.phase_of("m1"), MemberPhase::RolledBack { .. }));
    assert_eq!(sim.state.run().unwrap().phase, RunPhase::Halted);
}

#[test]
fn samples_from_another_run_or_analysis_are_discarded() {
    let mut sim = mid_wave("{interval: 10, failureLimit: 1, background: true}");
    sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
    sim.run_for(10);
    assert_eq!(sim.samples[&rate_key("m1")].failed, 1);
    sim.edit(|spec| spec.analysis = Some("{interval: 10, failureLimit: 2, background: true}".to_owned()));
    sim.run_for(20);
    assert_eq!((sim.samples[&rate_key("m1")].failed, sim.reason()), (2, "MemberHealth"));
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_for(10);
    let sample = &sim.samples[&rate_key("m1")];
    assert_eq!((sample.gate.run, sample.failed), (2, 1));
}

#[test]
fn fleet_wide_metric_does_not_wait_for_the_last_member() {
    let mut sim = fixture(
        "{interval: 10, background: true, metrics: [{name: queue, query: 'max(queue[{{window}}])', condition: value < 1}]}",
    );
    sim.observe_and_assign(&["m1", "m2", "m3", "m4"]);
    for member in ["m1", "m2", "m3"] {
        sim.send_report(member, ReportOutcome::Healthy);
        sim.decide();
        sim.advance(6);
        sim.measure();
        sim.decide();
    }
    assert_eq!(sim.samples[&background("queue", None)].passed, 1);
    sim.agents.get_mut("m4").unwrap().never_healthy = true;
    sim.stub_metric("queue", None, single_value(2.0));
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

const COMPARED: &str = "{interval: 10, background: true, compare: {with: NotYetUpdated, maxDrop: '0.3%'}, metrics: [{name: lag, query: 'lag{c=\"{{cluster}}\"}', condition: value < 1}]}";

#[test]
fn success_rate_with_control_group_is_measured_only_in_pauses() {
    let mut sim = mid_wave(COMPARED);
    sim.stub_metric("success-rate", Some("m1"), of_thousand(0.0));
    sim.run_for(30);
    assert_eq!(sim.reason(), "MemberHealth");
    let measured: Vec<String> =
        sim.samples.keys().filter(|key| key.metric != "_preflight").map(ToString::to_string).collect();
    assert_eq!(measured, ["lag on m1 (background)"]);
    sim.stub_metric("lag", Some("m1"), single_value(2.0));
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn degraded_control_group_fails_nothing_and_restarts_background() {
    let mut sim = canaries(120, COMPARED);
    let all = ["m1", "m2", "m3", "m4"];
    sim.start_traffic(&all, 500.0, 0.001);
    sim.stub_metric("lag", Some("m1"), single_value(0.5));
    sim.run_for(35);
    sim.start_traffic(&all, 500.0, 0.3);
    sim.run_for(20);
    assert_eq!(sim.reason(), "ControlGroupDegraded");
    sim.stub_metric("lag", Some("m1"), single_value(2.0));
    sim.run_for(20);
    assert_eq!(sim.reason(), "ControlGroupDegraded");
    sim.start_traffic(&all, 500.0, 0.001);
    sim.stub_metric("lag", Some("m1"), single_value(0.5));
    sim.run_for(300);
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn background_without_measurable_metric_is_rejected() {
    let analysis = "{background: true, compare: {with: NotYetUpdated, maxDrop: '0.3%'}}";
    assert_eq!(invalid_fields(|spec| spec.analysis = Some(analysis.to_owned())), ["spec.analysis.background"]);
}
