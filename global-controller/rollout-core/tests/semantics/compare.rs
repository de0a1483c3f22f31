//! The control group: updated members are compared with members that are not updated yet, over the same window.

use crds::{Phase, QueryResult, Verdict};
use rollout_core::{MemberPhase, Reachability};

use crate::simulation::metrics::{canaries, configured, key};
use crate::simulation::{Simulation, events};

const DROP_METRIC: &str = "success-rate-drop";
const UPDATED: [&str; 2] = ["m1", "m2"];
const CONTROL: [&str; 2] = ["m3", "m4"];
const ALL: [&str; 4] = ["m1", "m2", "m3", "m4"];

/// Returns four members with two canaries and a 2m pause. Each receives 500 requests per second, of which 0.1% fail.
fn fixture(analysis: &str) -> Simulation {
    let mut sim = canaries(120, analysis);
    sim.start_traffic(&ALL, 500.0, 0.001);
    sim
}

fn with_control_group() -> Simulation {
    fixture("{interval: 10, compare: {with: NotYetUpdated, maxDrop: '0.3%'}}")
}

fn drop_result(sim: &Simulation) -> &str {
    &sim.samples[&key(DROP_METRIC, None)].detail
}

#[test]
fn members_matching_the_control_group_pass_and_both_rates_are_shown() {
    let mut sim = with_control_group();
    let lines = sim.run_for(119);
    assert_eq!(events(&lines, "GatePassed"), Vec::<String>::new());
    let expected = "updated clusters 99.9% of 110000 requests, control group 99.9% of 110000 requests; drop not shown to exceed 0.3%, e-value 0.014, fails at 20";
    assert_eq!(drop_result(&sim), expected);
    let lines = sim.run_for(1);
    assert_eq!(events(&lines, "GatePassed").len(), 1);
    assert_eq!((sim.reason(), sim.samples[&key(DROP_METRIC, None)].passed), ("done", 12));
}

#[test]
fn revision_worse_than_control_group_rolls_back_despite_meeting_the_minimum() {
    let mut sim = with_control_group();
    sim.run_for(5);
    sim.start_traffic(&UPDATED, 500.0, 0.005);
    let lines = sim.run_for(110);
    let [started] = events(&lines, "RollbackStarted").try_into().unwrap();
    let expected = "success-rate-drop failed (updated clusters 99.5";
    assert!(
        started.contains(expected)
            && started.contains("control group 99.9% of")
            && started.contains("drop exceeds 0.3%"),
        "{started}"
    );
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
    let degraded = sim.condition("Degraded");
    assert!(degraded.message.contains(expected), "{degraded:?}");
}

#[test]
fn drop_within_max_drop_passes() {
    let mut sim = with_control_group();
    sim.start_traffic(&UPDATED, 500.0, 0.0039);
    sim.run_for(121);
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn fleet_wide_degradation_holds_the_run_until_it_ends() {
    let mut sim = with_control_group();
    sim.run_for(35);
    sim.start_traffic(&ALL, 500.0, 0.2);
    let mut lines = sim.run_for(20);
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "ControlGroupDegraded"));
    let message = sim.message();
    assert!(
        message.contains("Control group degraded along with the updated clusters")
            && message.contains("requests, control group "),
        "{message}"
    );
    assert_eq!(sim.summary().status.gate.unwrap().verdict, Some(Verdict::Inconclusive));
    let stalled = sim.condition("Stalled");
    assert_eq!((stalled.status, stalled.reason.as_str()), (Some(true), "ControlGroupDegraded"));
    lines.extend(sim.run_for(600));
    assert_eq!(sim.phase(), Phase::Holding, "the hold lasts as long as the degradation");
    assert_eq!(events(&lines, "ControlGroupDegraded").len(), 1, "{lines:?}");

    sim.start_traffic(&ALL, 500.0, 0.001);
    let lines = sim.run_for(30);
    assert_eq!(events(&lines, "ControlGroupRecovered").len(), 1);
    assert_eq!((sim.phase(), sim.reason()), (Phase::Verifying, "Pause"), "the pause restarts in full");
    assert_eq!(sim.state.header.revisions.quarantined().count(), 0);
    sim.run_for(121);
    assert_eq!(sim.reason(), "done", "samples from the degradation must be discarded: {}", sim.message());
}

#[test]
fn degradation_from_the_start_of_the_pause_also_holds() {
    let mut sim = with_control_group();
    sim.start_traffic(&ALL, 500.0, 0.01);
    sim.run_for(300);
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "ControlGroupDegraded"));
}

#[test]
fn degradation_of_only_updated_members_fails_the_gate() {
    let mut sim = with_control_group();
    sim.run_for(35);
    sim.start_traffic(&UPDATED, 500.0, 0.2);
    sim.run_for(15);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn bad_revision_rolls_back_after_fleet_wide_degradation_ends() {
    let mut sim = with_control_group();
    sim.run_for(35);
    sim.start_traffic(&ALL, 500.0, 0.2);
    sim.run_for(60);
    sim.start_traffic(&CONTROL, 500.0, 0.001);
    let lines = sim.run_for(60);
    assert_eq!(events(&lines, "ControlGroupRecovered").len(), 1);
    assert_eq!(events(&lines, "RollbackStarted").len(), 1, "{}", sim.message());
}

#[test]
fn fix_passes_while_the_control_group_is_still_degraded() {
    let mut sim = with_control_group();
    sim.start_traffic(&CONTROL, 500.0, 0.2);
    sim.run_for(121);
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn member_below_the_minimum_does_not_fail_until_the_control_group_is_measured() {
    let mut sim = with_control_group();
    let query_errors = || vec![QueryResult::Failed("HTTP 503".to_owned()); 8];
    sim.stub_metric(DROP_METRIC, None, query_errors());
    sim.start_traffic(&["m1"], 500.0, 0.02);
    sim.run_for(60);
    assert_eq!(sim.reason(), "Pause");
    let gate = sim.summary().status.gate.unwrap();
    assert!(gate.message.contains("waiting for enough data from the control group"), "{}", gate.message);
    sim.run_for(100);
    assert_eq!((sim.reason(), sim.phase()), ("GateInconclusive", Phase::Holding));
    sim.stubbed_results.clear();
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack, "{}", sim.message());
}

#[test]
fn rule_26_too_few_control_group_requests_are_no_data_without_rollback() {
    let mut sim = fixture("{interval: 10, onNoData: Rollback, compare: {with: NotYetUpdated, maxDrop: '0.3%'}}");
    sim.start_traffic(&CONTROL, 0.1, 0.0);
    sim.run_for(121);
    assert_eq!((sim.reason(), sim.phase()), ("GateNoData", Phase::Holding));
    assert!(sim.message().contains("requests in the control group, minRequests is 100"), "{}", sim.message());
    sim.start_traffic(&CONTROL, 500.0, 0.0);
    sim.run_for(121);
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn rule_27_unavailable_prometheus_makes_the_comparison_inconclusive() {
    let mut sim = with_control_group();
    sim.stub_metric(DROP_METRIC, None, vec![QueryResult::Failed("HTTP 503".to_owned()); 8]);
    sim.run_for(200);
    assert_eq!(sim.reason(), "GateInconclusive");
    sim.stubbed_results.clear();
    sim.run_for(130);
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn member_without_data_is_left_out_of_the_comparison() {
    let mut sim = with_control_group();
    sim.traffic.remove("m4");
    sim.run_for(121);
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn rule_25_both_groups_use_the_same_window_from_the_start_of_the_pause() {
    let mut sim = with_control_group();
    sim.run_for(3);
    sim.advance(27);
    let due = sim.due_measurements().requests;
    let measurement = due.iter().find(|measurement| measurement.key == key(DROP_METRIC, None)).unwrap();
    let expected: Vec<String> = ["m3", "m4", "m2", "m1"]
        .iter()
        .flat_map(|member| ["good", "total"].map(|metric| format!("{metric}{{cluster=\"{member}\"}}[30s]")))
        .collect();
    let queries: Vec<&str> = measurement.queries.iter().map(|query| query.text.as_str()).collect();
    assert_eq!(queries, expected);
    assert_eq!(measurement.window_seconds, 30);
}

#[test]
fn groups_are_up_to_32_reachable_members_nearest_the_wave_boundary() {
    let names: Vec<String> = (0..100).map(|number| format!("m{number:02}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut sim = Simulation::with_targets(&names, "[{setWeight: 50, pause: 60}]");
    sim.edit(|spec| {
        spec.max_concurrency = Some("100".to_owned());
        spec.analysis = Some("{interval: 10, compare: {with: NotYetUpdated, maxDrop: '0.3%'}}".to_owned());
    });
    sim.gates = configured();
    sim.settle();
    sim.set_reachability("m50", Reachability::Unreachable);
    sim.advance(10);
    let due = sim.due_measurements().requests;
    let measurement = due.iter().find(|measurement| measurement.key == key(DROP_METRIC, None)).unwrap();
    assert_eq!(measurement.queries.len(), 2 * 64);
    let is_queried =
        |member: &str| measurement.queries.iter().any(|query| query.text.contains(&format!("\"{member}\"")));
    let queried: Vec<&str> = names.iter().copied().filter(|name| is_queried(name)).collect();
    assert_eq!((queried[0], queried[31], queried[32], queried[63]), ("m18", "m49", "m51", "m82"));
}

#[test]
fn members_updated_by_an_earlier_run_are_not_in_the_control_group() {
    let mut sim = with_control_group();
    sim.edit(|spec| "[{setWeight: 75, pause: 120}]".clone_into(&mut spec.steps));
    sim.run_for(20);
    assert!(matches!(sim.state.phase_of(&"m3".into()), MemberPhase::Healthy { .. }));
    sim.edit(|spec| {
        "[{setWeight: 50, pause: 120}]".clone_into(&mut spec.steps);
        spec.image = Some("v3".to_owned());
    });
    sim.settle();
    sim.advance(10);
    let due = sim.due_measurements().requests;
    let measurement = due.iter().find(|measurement| measurement.key == key(DROP_METRIC, None)).unwrap();
    assert_eq!(measurement.queries.len(), 6, "{:?}", measurement.queries);
    assert!(!measurement.queries.iter().any(|query| query.text.contains("m3")), "{:?}", measurement.queries);
}

#[test]
fn without_control_group_only_the_minimum_applies_and_the_event_says_so() {
    let mut sim = with_control_group();
    sim.edit(|spec| spec.soak_seconds = Some(60));
    sim.run_for(125);
    assert_eq!(sim.reason(), "Soak");
    assert!(!sim.due_measurements().requests.iter().any(|measurement| measurement.key == key(DROP_METRIC, None)));
    let lines = sim.run_for(60);
    let passed = events(&lines, "GatePassed");
    assert!(passed[0].contains("no control group comparison because all clusters are updated"), "{passed:?}");
    assert_eq!(sim.reason(), "done");

    let mut sim = with_control_group();
    sim.edit(|spec| spec.soak_seconds = Some(60));
    sim.run_for(125);
    sim.start_traffic(&ALL, 500.0, 0.2);
    sim.run_for(60);
    assert_eq!(
        sim.phase(),
        Phase::RolledBack,
        "without a control group, fleet-wide degradation is indistinguishable from a bad revision"
    );
}

#[test]
fn rule_11_degradation_ending_while_paused_leaves_the_clock_stopped() {
    let mut sim = with_control_group();
    sim.run_for(35);
    sim.start_traffic(&ALL, 500.0, 0.2);
    sim.run_for(20);
    sim.edit(|spec| spec.paused = true);
    sim.run_for(20);
    sim.start_traffic(&ALL, 500.0, 0.001);
    let lines = sim.run_for(60);
    assert_eq!((events(&lines, "ControlGroupRecovered").len(), sim.reason()), (1, "Paused"));
    assert!(sim.message().contains("with 2m of"), "{}", sim.message());
    sim.edit(|spec| spec.paused = false);
    sim.run_for(121);
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn rule_01_changed_max_drop_restarts_the_comparison() {
    let mut sim = with_control_group();
    sim.start_traffic(&UPDATED, 500.0, 0.003);
    sim.run_for(100);
    sim.edit(|spec| {
        spec.analysis = Some("{interval: 10, compare: {with: NotYetUpdated, maxDrop: '0.1%'}}".to_owned());
    });
    let lines = sim.run_for(60);
    assert_eq!(events(&lines, "RunStarted").len(), 1);
    assert_eq!(sim.phase(), Phase::RolledBack, "{}", sim.message());
}

#[test]
fn incomparable_queries_fail_validation_or_hold_the_run() {
    let custom_analysis = |good: &str| {
        format!(
            "{{successRate: {{good: '{good}', total: 't{{{{cluster}}}}[{{{{window}}}}]'}}, compare: {{with: NotYetUpdated, maxDrop: '1%'}}}}"
        )
    };
    for (good, rejected) in [
        ("g{{cluster}}[{{window}}]", false),
        ("g{{labels.zone}}[{{window}}]", false),
        ("g{{cluster}}[5s]", true),
        ("g[{{window}}]", true),
        ("g{{cluster}}{{revision}}[{{window}}]", true),
    ] {
        let sim = fixture(&custom_analysis(good));
        let problems = sim.rollout().err().cloned().unwrap_or_default();
        let fields: Vec<&str> = problems.iter().map(|problem| problem.field.as_str()).collect();
        assert_eq!(fields, if rejected { vec!["spec.analysis.successRate.good"] } else { vec![] }, "{good}");
    }
    let mut sim = with_control_group();
    sim.gates.success_rate.queries.as_mut().unwrap().0 =
        "good{cluster=\"{{cluster}}\",revision=\"{{revision}}\"}[{{window}}]".parse().unwrap();
    for member in ["m1", "m2"] {
        sim.stub_metric("success-rate", Some(member), crate::simulation::metrics::of_thousand(1000.0));
    }
    sim.run_for(130);
    assert_eq!(sim.reason(), "GateInconclusive");
    assert!(sim.message().contains("good and total must use {{window}} and either {{cluster}}"), "{}", sim.message());
}
