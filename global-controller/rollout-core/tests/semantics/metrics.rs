//! Metric gates: the measurement schedule and the resulting verdicts.

use crds::{Phase, QueryResult, Verdict};
use rollout_core::{MemberPhase, QueryTarget};

use crate::simulation::events;
use crate::simulation::metrics::{canaries, configured, key, no_series, of_thousand, single_value};
use crate::validation::invalid_fields;

#[test]
fn rule_09_pause_passes_on_measurements_and_reports_them() {
    let mut sim = canaries(60, "{interval: 10}");
    let lines = sim.run_for(59);
    assert_eq!(sim.reason(), "Pause");
    assert_eq!(events(&lines, "GatePassed"), Vec::<String>::new());
    assert_eq!(sim.phase(), Phase::Verifying);
    let lines = sim.run_for(1);
    let expected = "Normal GatePassed: Gate passed: metric success-rate passed on cluster m1 (100%, minimum 99.5%, 1000 requests); 1 more series passed; duration, client errors and traffic not checked: good and total replace the built-in queries";
    assert_eq!(events(&lines, "GatePassed"), [expected]);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
    assert_eq!(sim.evidence.series[&key("success-rate", Some("m1"))].passed, 6);
    let gate = sim.summary().status.gate.unwrap();
    assert_eq!(gate.verdict, Some(Verdict::Pass), "the last verdict remains in the status");
    assert!(gate.message.contains("(100%, minimum 99.5%, 1000 requests)"), "{}", gate.message);
}

#[test]
fn configured_success_rate_is_the_default_analysis() {
    let mut sim = canaries(60, "");
    sim.stub_on_updated("success-rate", &of_thousand(940.0));
    let lines = sim.run_for(31);
    let [started] = events(&lines, "RollbackStarted").try_into().unwrap();
    assert!(started.contains("success-rate failed on cluster m1 (94%, minimum 99.5%, 1000 requests)"), "{started}");
}

#[test]
fn failed_gate_stays_in_the_status_with_its_queries_and_time() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(15);
    assert_eq!(sim.summary().status.gate.unwrap().queries, [""; 0], "a passing gate lists no queries");
    sim.stub_on_updated("success-rate", &of_thousand(940.0));
    sim.run_for(5);
    let queried_at = sim.now;
    let queries = ["good{cluster=\"m1\"}[20s]", "total{cluster=\"m1\"}[20s]"];
    sim.run_for(30);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    let gate = sim.summary().status.gate.unwrap();
    assert_eq!((gate.verdict, gate.queries), (Some(Verdict::Fail), queries.map(str::to_owned).to_vec()));
    assert_eq!(gate.measured_at, Some(crds::micro_time_from_millis(queried_at.as_millis())));
    assert!(
        gate.message.starts_with("Metric success-rate failed on cluster m1 (94%, minimum 99.5%, 1000 requests)"),
        "{}",
        gate.message
    );
}

#[test]
fn rule_29_failed_gate_rolls_back_the_fleet_and_quarantines_the_revision() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(15);
    sim.stub_on_updated("success-rate", &of_thousand(940.0));
    let lines = sim.run_for(10);
    let [started] = events(&lines, "RollbackStarted").try_into().unwrap();
    assert!(
        started.starts_with("Warning RollbackStarted: Run 1 failed: metric success-rate failed on cluster m1 (94%, minimum 99.5%, 1000 requests)"),
        "{started}"
    );
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_eq!(sim.reason(), "Quarantined");
    for member in ["m1", "m2"] {
        assert!(matches!(sim.state.phase_of(&member.into()), MemberPhase::RolledBack { .. }), "{member}");
    }
    assert_eq!(sim.state.header.revisions.quarantined().count(), 1);
    let degraded = sim.condition("Degraded");
    assert!(degraded.message.contains("success-rate failed on cluster m1 (94%"), "{degraded:?}");
}

#[test]
fn rule_23_failure_limit_applies_per_series() {
    let mut sim = canaries(60, "{interval: 10, failureLimit: 2}");
    sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
    sim.stub_metric("success-rate", Some("m2"), of_thousand(900.0));
    sim.run_for(20);
    assert_eq!(sim.reason(), "Pause", "two failures each are within the limit");
    sim.stub_metric("success-rate", Some("m1"), of_thousand(1000.0));
    let lines = sim.run_for(10);
    let [started] = events(&lines, "MemberRetryPlanned").try_into().unwrap();
    assert!(
        started.contains("on cluster m2 (90%, minimum 99.5%, 1000 requests; 3 failed measurements, 2 allowed)"),
        "{started}"
    );
}

#[test]
fn rule_23_final_measurement_is_at_the_end_and_must_pass() {
    let mut sim = canaries(60, "{interval: 25, metrics: [{name: lag, query: lag, condition: value < 1}]}");
    let mut times = Vec::new();
    sim.settle();
    for second in 1..=60 {
        sim.advance(1);
        if !sim.measure().is_empty() {
            times.push(second);
        }
        if second == 55 {
            sim.stub_metric("lag", None, single_value(2.0));
        }
        sim.settle();
    }
    assert_eq!(times, [25, 50, 60]);
    assert_eq!(sim.reason(), "Measurement", "a tolerated failure at the end does not pass the gate");
    sim.stub_metric("lag", None, single_value(0.0));
    sim.run_for(25);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_23_gate_needs_as_many_measurements_as_fit_in_the_pause() {
    let mut sim = canaries(60, "{interval: 10}");
    let query_errors = || vec![QueryResult::Failed("connection refused".to_owned()); 2];
    for member in ["m1", "m2"] {
        sim.stub_metric("success-rate", Some(member), query_errors());
    }
    sim.run_for(60);
    assert_eq!((sim.reason(), sim.phase()), ("GateInconclusive", Phase::Holding));
    assert!(sim.message().contains("good: connection refused") || sim.message().contains("total: connection refused"));
    for member in ["m1", "m2"] {
        sim.stub_metric("success-rate", Some(member), of_thousand(1000.0));
    }
    sim.run_for(49);
    assert_eq!((sim.reason(), sim.phase()), ("Measurement", Phase::Verifying), "{}", sim.message());
    assert!(sim.message().ends_with("; 4 of 6 measurements taken"), "{}", sim.message());
    sim.run_for(11);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_27_no_data_holds_the_run_and_emits_one_event() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.stub_metric("success-rate", Some("m2"), no_series());
    let mut lines = sim.run_for(60);
    lines.extend(sim.run_for(100));
    let [held] = events(&lines, "GateNoData").try_into().unwrap();
    assert!(held.contains("no requests to Deployment shop/checkout found on cluster m2"), "{held}");
    assert_eq!(sim.phase(), Phase::Holding);
    let gate = sim.summary().status.gate.unwrap();
    assert_eq!((gate.mode, gate.verdict), (None, Some(Verdict::NoData)));
    sim.stub_metric("success-rate", Some("m2"), of_thousand(999.0));
    sim.run_for(70);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn on_no_data_rollback_applies_to_missing_data_but_not_to_errors() {
    let mut sim = canaries(60, "{interval: 10, onNoData: Rollback}");
    sim.stub_metric("success-rate", Some("m1"), vec![QueryResult::Failed("HTTP 503".to_owned()); 2]);
    sim.stub_metric("success-rate", Some("m2"), no_series());
    sim.run_for(59);
    assert_eq!(sim.reason(), "Pause", "traffic may still arrive");
    let lines = sim.run_for(1);
    let [started] = events(&lines, "RollbackStarted").try_into().unwrap();
    assert!(started.contains("(onNoData is Rollback): metric success-rate has no data: no requests to"), "{started}");

    let mut sim = canaries(60, "{interval: 10, onNoData: Rollback}");
    sim.stub_metric("success-rate", Some("m1"), vec![QueryResult::Failed("HTTP 503".to_owned()); 2]);
    sim.run_for(120);
    assert_eq!(sim.reason(), "GateInconclusive");
}

#[test]
fn on_no_data_rollback_ignores_the_gap_after_a_source_outage() {
    let mut sim = canaries(60, "{interval: 10, onNoData: Rollback}");
    sim.stub_metric("success-rate", Some("m1"), vec![QueryResult::Failed("HTTP 503".to_owned()); 2]);
    sim.run_for(120);
    sim.stub_metric("success-rate", Some("m1"), no_series());
    sim.run_for(30);
    assert_eq!(sim.reason(), "GateNoData");
    sim.run_for(100);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn max_pause_delays_the_holding_phase() {
    let mut sim = canaries(60, "{interval: 10, maxPause: 90}");
    sim.stub_metric("success-rate", Some("m1"), no_series());
    let lines = sim.run_for(89);
    assert_eq!((sim.reason(), sim.phase()), ("GateNoData", Phase::Verifying));
    assert_eq!(events(&lines, "GateNoData"), Vec::<String>::new());
    let lines = sim.run_for(1);
    assert_eq!(sim.phase(), Phase::Holding);
    assert_eq!(events(&lines, "GateNoData").len(), 1);
}

#[test]
fn rule_11_measuring_continues_while_paused_and_a_failure_rolls_back() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(5);
    sim.edit(|spec| spec.paused = true);
    sim.run_for(100);
    assert_eq!(sim.reason(), "Paused");
    assert!(sim.evidence.series[&key("success-rate", Some("m1"))].passed >= 9);
    sim.stub_on_updated("success-rate", &of_thousand(0.0));
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_11_final_measurement_is_at_the_end_after_a_manual_pause() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(5);
    sim.edit(|spec| spec.paused = true);
    sim.run_for(300);
    sim.edit(|spec| spec.paused = false);
    sim.settle();
    sim.stub_metric("success-rate", Some("m1"), no_series());
    sim.run_for(55);
    assert_eq!(sim.reason(), "Measurement", "earlier passes do not replace the final measurement");
    sim.run_for(120);
    assert_eq!(sim.reason(), "GateNoData");
}

#[test]
fn rule_01_changed_analysis_restarts_the_pause() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(50);
    sim.edit(|spec| spec.analysis = Some("{interval: 5}".to_owned()));
    let lines = sim.settle();
    assert_eq!(events(&lines, "RunStarted").len(), 1);
    sim.run_for(59);
    assert_eq!(sim.reason(), "Pause");
    assert_eq!(sim.evidence.series[&key("success-rate", Some("m1"))].passed, 11, "earlier measurements are discarded");
    sim.run_for(1);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_26_configured_defaults_are_pinned_at_the_start_of_the_run() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(5);
    sim.gates.success_rate.minimum = "100%".parse().unwrap();
    sim.gates.sources = vec!["new".to_owned()];
    let lines = sim.settle();
    assert_eq!(events(&lines, "GateChanged"), Vec::<String>::new());
    assert_eq!(
        sim.state.run().unwrap().gating.gate.as_ref().unwrap().metrics[0].source.name.as_deref().unwrap(),
        "central"
    );
    sim.stub_metric("success-rate", Some("m1"), of_thousand(999.0));
    sim.run_for(60);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn source_configured_later_unblocks_a_held_run() {
    let mut sim = canaries(60, "");
    sim.gates.sources.clear();
    sim.run_for(61);
    assert_eq!(sim.reason(), "SourceMissing");
    sim.gates = configured();
    sim.run_for(61);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn rule_23_query_without_a_member_is_measured_once() {
    let mut sim = canaries(
        60,
        "{interval: 10, defaultGate: false, metrics: [{name: errors, query: 'sum(errors)', condition: 'value < 1'}, {name: lag, query: 'lag{c=\"{{cluster}}\"}', condition: 'value < 1'}]}",
    );
    sim.settle();
    sim.advance(10);
    let lines = sim.measure();
    let expected = [
        "errors: Pass 0.1, expected value < 1; baseline 1",
        "lag on m1: Pass 0.1, expected value < 1; baseline 1",
        "lag on m2: Pass 0.1, expected value < 1; baseline 1",
    ];
    assert_eq!(lines, expected);
    sim.stub_metric("errors", None, single_value(1.0));
    sim.run_for(30);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_25_window_starts_when_the_member_became_healthy() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.settle();
    sim.advance(10);
    let due = sim.due_measurements().requests;
    let queries: Vec<&str> = due[0].queries.iter().take(2).map(|query| query.text.as_str()).collect();
    assert_eq!(queries, ["good{cluster=\"m1\"}[10s]", "total{cluster=\"m1\"}[10s]"]);
    assert_eq!((due[0].window_seconds, &due[0].queries[0].target), (10, &QueryTarget::Source("central".to_owned())));
}

#[test]
fn rule_25_baseline_that_reaches_the_update_holds_until_its_offset_is_increased() {
    let analysis = |offset: &str| {
        let metric = format!("{{name: errors, query: 'a / a offset {offset}', condition: value < 1}}");
        format!("{{interval: 10, minSamples: 100, defaultGate: false, metrics: [{metric}]}}")
    };
    assert_eq!(canaries(60, &analysis("30s")).reason(), "Invalid");
    let mut sim = canaries(60, &analysis("10m"));
    sim.run_for(590);
    assert_eq!(sim.evidence.series[&key("errors", None)].verdict, Verdict::Pass);
    sim.run_for(600);
    assert_eq!(sim.reason(), "GateInconclusive");
    sim.edit(|spec| spec.analysis = Some(analysis("1d")));
    sim.run_for(1100);
    assert_eq!(sim.count_running("v2"), 4);
}

#[test]
fn rule_25_default_query_that_outlasts_the_pause_is_a_warning() {
    let mut sim = canaries(60, "");
    sim.gates.success_rate.queries.as_mut().unwrap().1 = "increase(total[5m])".parse().unwrap();
    sim.settle();
    let [warning] = sim.summary().status.gate.unwrap().warnings.try_into().unwrap();
    assert!(warning.contains("looks back 300s, more than the 60s pause"), "{warning}");
}

#[test]
fn rule_25_only_promql_is_batched() {
    for (analysis, source_language, is_batched) in [
        ("{interval: 10}", crds::QueryLanguage::MetricsQl, false),
        ("{interval: 10, queryLanguage: Other}", crds::QueryLanguage::PromQl, false),
        ("{interval: 10, queryLanguage: PromQL}", crds::QueryLanguage::MetricsQl, true),
    ] {
        let mut sim = canaries(60, analysis);
        sim.gates.query_languages.insert("central".to_owned(), source_language);
        sim.settle();
        sim.advance(10);
        assert_eq!(sim.due_measurements().requests[0].queries[0].member_pattern.is_some(), is_batched, "{analysis}");
    }
}

#[test]
fn rule_32_failed_gate_holds_without_rollback_in_manual_mode() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.stub_metric("success-rate", Some("m2"), of_thousand(0.0));
    let lines = sim.run_for(100);
    assert_eq!((sim.reason(), sim.phase()), ("GateFailed", Phase::Holding));
    assert_eq!(events(&lines, "GateFailed").len(), 1);
    assert!(sim.message().contains("rollback.mode is Manual"), "{}", sim.message());
    assert!(matches!(sim.state.phase_of(&"m2".into()), MemberPhase::Healthy { .. }));
}

#[test]
fn rule_32_status_before_an_automatic_rollback_is_no_hold() {
    for was_manual in [false, true] {
        let mut sim = canaries(60, "{interval: 10, failureLimit: 0}");
        sim.edit(|spec| spec.rollback = was_manual.then(|| "{mode: Manual}".to_owned()));
        sim.stub_on_updated("success-rate", &of_thousand(0.0));
        sim.settle();
        sim.advance(10);
        sim.measure();
        if was_manual {
            sim.decide();
            assert_eq!(sim.reason(), "GateFailed");
            sim.edit(|spec| spec.rollback = None);
        }
        assert_eq!((sim.reason(), sim.phase()), ("Decision", Phase::Verifying));
        assert_eq!(sim.condition("Stalled").status, Some(false));
        assert_eq!(events(&sim.decide(), "RollbackStarted").len(), 1);
    }
}

#[test]
fn soak_is_gated_like_a_pause() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.edit(|spec| spec.soak_seconds = Some(30));
    sim.run_for(70);
    assert_eq!(sim.reason(), "Soak");
    sim.stub_on_updated("success-rate", &of_thousand(900.0));
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn unknown_source_blocks_the_run_from_starting() {
    let mut sim = canaries(60, "{prometheus: {source: centrl}}");
    sim.settle();
    assert_eq!((sim.reason(), sim.phase()), ("SourceMissing", Phase::Pending));
    assert!(
        sim.message()
            .contains("\"centrl\" (analysis.prometheus.source) not found: the configured sources are central, other")
    );
    sim.edit(|spec| spec.analysis = Some("{prometheus: {source: other}}".to_owned()));
    sim.settle();
    assert_eq!(sim.reason(), "Pause");
}

#[test]
fn rule_46_source_can_be_restricted_to_namespaces() {
    let mut sim = canaries(60, "{prometheus: {source: central}}");
    sim.gates.namespaces = [("central".to_owned(), ["pay".to_owned()].into())].into();
    sim.settle();
    assert_eq!((sim.reason(), sim.phase()), ("SourceNotAllowed", Phase::Pending));
    assert!(
        sim.message()
            .contains("\"central\" (analysis.prometheus.source) is not allowed for namespace shop, only for pay"),
        "{}",
        sim.message()
    );
    sim.edit(|spec| spec.analysis = Some("{prometheus: {source: other}}".to_owned()));
    sim.settle();
    assert_eq!(sim.reason(), "Pause");
}

#[test]
fn samples_from_an_earlier_gate_are_ignored() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(60);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_for(59);
    assert_eq!(sim.reason(), "Pause");
    let sample = &sim.evidence.series[&key("success-rate", Some("m1"))];
    assert_eq!((sample.gate.run.get(), sample.passed), (2, 5));
}

#[test]
fn analysis_problems_are_reported_by_field() {
    let analysis = "{interval: 1, successRate: {good: 'x{{cluser}}', total: y}, metrics: [{name: lag, query: '{{', condition: 'value ~ 1'}, {name: lag, query: up, condition: 'value > 0'}]}";
    let problems = invalid_fields(|spec| spec.analysis = Some(analysis.to_owned()));
    let expected = [
        "spec.analysis.interval",
        "spec.analysis.metrics[0].query",
        "spec.analysis.metrics[0].condition",
        "spec.analysis.metrics[1].name",
        "spec.analysis.successRate.good",
    ];
    assert_eq!(problems, expected);
}

#[test]
fn rule_09_approval_applies_only_while_the_latest_verdict_is_pass() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.edit(|spec| "[{setWeight: 50, pause: 60, approval: Required}]".clone_into(&mut spec.steps));
    sim.run_for(61);
    assert_eq!((sim.reason(), sim.phase()), ("Approval", Phase::Holding));
    sim.stub_metric("success-rate", Some("m1"), no_series());
    sim.run_for(10);
    assert_eq!(sim.reason(), "GateNoData", "measuring continues while waiting for approval");
    sim.submit_action(crds::ActionKind::Approve);
    sim.settle();
    assert_eq!(sim.reason(), "GateNoData", "the approval stays pending");
    sim.stub_metric("success-rate", Some("m1"), of_thousand(1000.0));
    sim.run_for(10);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn rule_09_gate_failure_while_awaiting_approval_rolls_back() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.edit(|spec| "[{setWeight: 50, pause: 60, approval: Required}]".clone_into(&mut spec.steps));
    sim.run_for(100);
    sim.stub_on_updated("success-rate", &of_thousand(0.0));
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_32_retry_restarts_a_failed_gate() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.stub_metric("success-rate", Some("m2"), of_thousand(0.0));
    sim.run_for(20);
    assert_eq!(sim.reason(), "GateFailed");
    sim.stub_metric("success-rate", Some("m2"), of_thousand(1000.0));
    sim.run_for(20);
    assert_eq!(sim.reason(), "GateFailed", "the gate stays failed until a user acts");
    sim.submit_action(crds::ActionKind::Retry);
    sim.run_for(59);
    assert_eq!(sim.reason(), "Pause");
    sim.run_for(1);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn rule_34_deleted_rollout_is_not_measured() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(5);
    sim.deleted = true;
    sim.decide();
    assert_eq!((sim.due_measurements().next_at, rollout_core::is_measured(&sim.state)), (None, false));
}

#[test]
fn rule_46_address_must_have_an_allowed_origin() {
    let mut sim = canaries(60, "{interval: 10, prometheus: {address: 'https://prometheus.example.com/base'}}");
    sim.settle();
    assert_eq!((sim.reason(), sim.phase()), ("SourceNotAllowed", Phase::Pending));
    let message = "Prometheus address \"https://prometheus.example.com/base\" (analysis.prometheus.address) is not allowed: the controller configuration allows no addresses. Add https://prometheus.example.com to gates.allowedPrometheusOrigins";
    assert!(sim.message().starts_with(message), "{}", sim.message());
    sim.gates.allowed_origins = vec!["https://prometheus.example.com".parse().unwrap()];
    sim.run_for(10);
    assert_eq!(sim.reason(), "Pause");
    sim.advance(10);
    let target = sim.due_measurements().requests[0].queries[0].target.clone();
    assert_eq!(target, QueryTarget::Source("https://prometheus.example.com/base".to_owned()));
    // The allowlist also applies in the middle of a run.
    sim.gates.allowed_origins = vec!["http://prometheus.example.com".parse().unwrap()];
    sim.run_for(60);
    assert_eq!((sim.reason(), sim.phase()), ("SourceNotAllowed", Phase::Holding));
    sim.gates.allowed_origins = vec!["https://prometheus.example.com:443".parse().unwrap()];
    sim.run_for(10);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}

#[test]
fn rule_46_address_needs_no_source_and_excludes_one() {
    let mut sim = canaries(60, "{interval: 10, prometheus: {address: 'http://prometheus:9090'}}");
    sim.gates = crate::simulation::metrics::unconfigured(crds::GateMode::Hold);
    sim.gates.allowed_origins = vec!["http://prometheus:9090".parse().unwrap()];
    sim.run_for(60);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
    let both = "{prometheus: {source: central, address: 'http://prometheus:9090'}}";
    for (analysis, field) in [
        (both, "spec.analysis.prometheus.source"),
        ("{prometheus: {}}", "spec.analysis.prometheus.source"),
        ("{prometheus: {address: 'http://me:secret@prometheus'}}", "spec.analysis.prometheus.address"),
        ("{prometheus: {address: 'http://prometheus?authKey=secret'}}", "spec.analysis.prometheus.address"),
    ] {
        assert_eq!(invalid_fields(|spec| spec.analysis = Some(analysis.to_owned())), [field], "{analysis}");
    }
}
