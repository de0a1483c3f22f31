//! The default gate: which workloads it measures, and how it judges their requests.

use crds::{Phase, QueryResult};
use rollout_core::{DefaultRate, Evidence, Outlook, PlanPreflight, preview};

use crate::simulation::Simulation;
use crate::simulation::metrics::{canaries, no_series, of_thousand, plan, single_value};
use crate::simulation::service::Load;

const ALL: [&str; 4] = ["m1", "m2", "m3", "m4"];
const WEB: &str = "success-rate:Deployment:shop:web";
const CACHE: &str = "success-rate:StatefulSet:shop:cache";

/// Returns a rollout with the shipped queries. Each object is `API_VERSION KIND NAME`.
fn with_objects(objects: &[&str]) -> Simulation {
    let manifests = objects.iter().map(|object| {
        let [api_version, kind, name] = object.split(' ').collect::<Vec<_>>().try_into().unwrap();
        format!("{{apiVersion: {api_version}, kind: {kind}, metadata: {{namespace: shop, name: {name}}}}}")
    });
    let mut sim = canaries(60, "");
    sim.gates.success_rate = DefaultRate::default();
    sim.edit(|spec| spec.manifests = Some(format!("[{}]", manifests.collect::<Vec<_>>().join(", "))));
    sim
}

/// Returns the results for a workload that has no series now, and served this many requests in the last day.
fn silent_after(requests: f64) -> Vec<QueryResult> {
    [no_series(), vec![QueryResult::Values(vec![])], single_value(requests)].concat()
}

#[test]
fn rule_26_each_workload_that_serves_requests_is_judged_separately() {
    for (web, cache, reason) in [
        (of_thousand(1000.0), silent_after(0.0), "done"),
        (of_thousand(1000.0), silent_after(5000.0), "GateNoData"),
        (of_thousand(1000.0), of_thousand(900.0), "MemberRetry"),
        (of_thousand(1000.0), [3.0, 3.0, 3.0, 5000.0].map(single_value).concat(), "done"),
        (silent_after(0.0), silent_after(0.0), "GateNoData"),
    ] {
        let mut sim = with_objects(&["apps/v1 Deployment web", "apps/v1 StatefulSet cache", "v1 Service web"]);
        sim.stub_metric(WEB, Some("m1"), web);
        sim.stub_metric(CACHE, Some("m1"), cache);
        sim.run_for(60);
        sim.run_through_soak();
        assert_eq!(sim.reason(), reason);
    }
}

#[test]
fn rule_26_pass_names_the_workloads_without_requests() {
    let mut sim = with_objects(&["apps/v1 Deployment web", "apps/v1 StatefulSet cache"]);
    for member in ALL {
        sim.stub_metric(CACHE, Some(member), silent_after(0.0));
    }
    let events = sim.run_for(60).join("\n");
    assert!(events.contains("too few requests to judge StatefulSet shop/cache"), "{events}");
}

#[test]
fn rule_26_workload_without_requests_puts_no_run_at_risk_unless_it_had_some_or_is_not_the_only_one() {
    for (web, cache, is_at_risk) in [
        (of_thousand(1000.0), silent_after(0.0), false),
        (of_thousand(1000.0), silent_after(5000.0), true),
        (silent_after(0.0), silent_after(0.0), true),
    ] {
        let mut sim = with_objects(&["apps/v1 Deployment web", "apps/v1 StatefulSet cache"]);
        sim.edit(|spec| spec.steps = "[{setWeight: 25, pause: 600}, {setWeight: 50, pause: 600}]".to_owned());
        for member in ALL {
            sim.stub_metric(WEB, Some(member), web.clone());
            sim.stub_metric(CACHE, Some(member), cache.clone());
        }
        let mut was_at_risk = false;
        for _ in 0..70 {
            sim.run_for(10);
            was_at_risk |= Outlook::of_runs(&sim.state, &sim.inputs()).values().any(Outlook::is_at_risk);
        }
        assert_eq!(was_at_risk, is_at_risk, "{}", sim.message());
    }
}

#[test]
fn rule_26_unknown_workloads_hold_before_any_change() {
    let long_name = format!("apps/v1 Deployment {}", "a".repeat(57));
    let payloads: [&[&str]; 4] = [
        &["v1 ConfigMap settings"],
        &["source.toolkit.fluxcd.io/v1 OCIRepository shop"],
        &["apps/v1 Deployment web", "helm.toolkit.fluxcd.io/v2 HelmRelease cart"],
        &[&long_name],
    ];
    for objects in payloads {
        let mut sim = with_objects(objects);
        sim.settle();
        assert_eq!((sim.reason(), sim.applied_members().len()), ("PlaceholderUnresolved", 0));
        assert!(sim.message().contains("spec.analysis.successRate.workloads"), "{}", sim.message());
        sim.set_analysis("{successRate: {workloads: [{kind: Deployment, namespace: shop, name: web}]}}");
        sim.stub_on_updated("success-rate", &of_thousand(0.0));
        sim.run_for(30);
        assert_eq!(sim.phase(), Phase::RolledBack);
    }
}

#[test]
fn rule_88_gate_measures_the_workloads_that_a_helm_release_declares() {
    let release = "apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease";
    let undeclared = format!("{{{release}, metadata: {{namespace: shop, name: cart}}}}");
    for (entries, other, reason) in [
        ("Deployment/shop/web StatefulSet/shop/cache", "", "Quarantined"),
        ("Deployment/shop/web StatefulSet/shop/cache", &undeclared, "PlaceholderUnresolved"),
        ("Deployment/web", "", "Invalid"),
    ] {
        let annotations = format!("annotations: {{{}: {entries}}}", crds::WORKLOADS_ANNOTATION);
        let manifests = format!("[{{{release}, metadata: {{namespace: shop, name: web, {annotations}}}}}, {other}]");
        let mut sim = with_objects(&["v1 Service web"]);
        sim.edit(|spec| spec.manifests = Some(manifests));
        sim.stub_on_updated(CACHE, &of_thousand(900.0));
        sim.run_for(60);
        assert_eq!(sim.reason(), reason, "{}", sim.message());
    }
}

#[test]
fn rule_23_late_failures_and_late_silence_do_not_pass() {
    for (per_second, failure_rate, reason) in [(50.0, 0.02, "MemberRetry"), (0.0, 0.0, "TrafficDropped")] {
        let mut sim = canaries(600, "");
        sim.start_traffic(&ALL, 50.0, 0.001);
        sim.run_for(if per_second > 0.0 { 500 } else { 450 });
        sim.start_traffic(&["m1"], per_second, failure_rate);
        sim.run_for(240);
        assert_eq!((sim.reason(), sim.running_tags().ends_with("v1 v1")), (reason, true));
    }
}

#[test]
fn rule_23_drop_in_traffic_delays_the_pass_until_it_has_settled() {
    for (per_second, reason) in [(0.0, "TrafficDropped"), (5.0, "done")] {
        let mut sim = canaries(600, "");
        sim.start_traffic(&ALL, 50.0, 0.001);
        sim.run_for(510);
        sim.start_traffic(&["m1"], per_second, 0.0);
        sim.run_for(100);
        assert!(sim.message().contains("traffic has just dropped"), "{}", sim.message());
        sim.run_for(500);
        assert_eq!(sim.reason(), reason);
    }
}

#[test]
fn rule_23_undecided_rate_alerts_only_if_that_lasts() {
    let mut sim = canaries(60, "");
    sim.start_traffic(&ALL, 5.0, 0.0055);
    sim.run_for(930);
    assert_eq!((sim.reason(), sim.phase(), sim.alerts().len()), ("Measurement", Phase::Verifying, 0));
    sim.run_for(30);
    assert_eq!((sim.reason(), sim.alerts().len()), ("GateInconclusive", 1));
    sim.start_traffic(&ALL, 5.0, 0.0);
    sim.run_for(180);
    sim.run_through_soak();
    sim.assert_fleet("done", "v2 v2 v2 v2");
}

#[test]
fn rule_26_plan_shows_the_convention_with_data_and_a_failing_running_version() {
    let mut sim = canaries(60, "");
    sim.start_service(|_| Load::new(50.0, 100.0).failing(0.01));
    sim.service.as_mut().unwrap().counter = "istio_requests_total";
    let preview =
        |sim: &Simulation| plan(sim, |query| sim.service.as_ref().unwrap().evaluate(query, sim.now, sim.now).unwrap());
    let found = preview(&sim);
    assert!(found.steps[0].gate.as_ref().unwrap().metrics[0].queries[0].contains("istio_requests_total"));
    assert!(found.warnings.concat().contains("The running version would fail"), "{:?}", found.warnings);
    assert!(found.warnings.concat().contains("rolled back or replaced in the last 5m"));
    sim.edit(|spec| spec.analysis = Some("{successRate: {convention: Linkerd}}".to_owned()));
    assert!(
        preview(&sim).warnings.concat().contains("already runs, a run would hold: NoRequestMetrics"),
        "{:?}",
        preview(&sim).warnings
    );
}

#[test]
fn rule_26_plan_names_the_convention_the_rate_and_the_checks_of_each_workload() {
    let mut sim = canaries(60, "");
    sim.start_service(|_| Load::new(50.0, 100.0));
    let summarize = |sim: &Simulation| {
        let found = plan(sim, |query| sim.service.as_ref().unwrap().evaluate(query, sim.now, sim.now).unwrap());
        found.measurements.iter().map(|one| format!("{}: {}", one.workload, one.summary)).collect::<Vec<_>>().concat()
    };
    let expected = "Deployment shop/checkout: Prometheus convention (http_requests_total by code); 50 requests per second per \
                    cluster; data on time; checks server errors, client errors, traffic";
    assert_eq!(summarize(&sim), format!("{expected}, duration"));
    sim.edit(|spec| spec.analysis = Some("{successRate: {maxSlowdown: Unlimited}}".to_owned()));
    assert_eq!(summarize(&sim), format!("{expected}; duration not checked: maxSlowdown is Unlimited"));
}

#[test]
fn rule_26_request_metrics_are_absent_only_if_the_search_finds_nothing() {
    use crds::RequestMetrics::{Absent, Found, Unknown};
    let mut sim = canaries(60, "");
    let classify = |sim: &Simulation, search: QueryResult, others: QueryResult| {
        let answer = |query: &str| if query.starts_with("topk(48") { search.clone() } else { others.clone() };
        plan(sim, answer).measurements[0].request_metrics
    };
    let empty = || QueryResult::Values(Vec::new());
    let unavailable = || QueryResult::Unavailable("timed out".to_owned());
    let labels = [("__name__", "http_requests_total"), ("pod", "checkout-5d8f7c9b6d-x2k9p"), ("cluster_id", "m1")];
    let elsewhere = vec![labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into()];
    assert_eq!(classify(&sim, QueryResult::Labels(Vec::new()), empty()), Unknown, "custom queries have no search");
    sim.start_service(|_| Load::new(50.0, 100.0));
    assert_eq!(classify(&sim, QueryResult::Labels(Vec::new()), empty()), Absent);
    assert_eq!(classify(&sim, QueryResult::Labels(elsewhere), empty()), Unknown);
    assert_eq!(classify(&sim, unavailable(), empty()), Unknown);
    assert_eq!(classify(&sim, QueryResult::Failed("too many samples".to_owned()), empty()), Unknown);
    assert_eq!(classify(&sim, unavailable(), unavailable()), Unknown);
    let served = plan(&sim, |query| sim.service.as_ref().unwrap().evaluate(query, sim.now, sim.now).unwrap());
    assert_eq!(served.measurements[0].request_metrics, Found);
}

#[test]
fn rule_26_request_metrics_are_unknown_if_a_member_was_not_queried() {
    let mut sim = canaries(60, "");
    sim.start_service(|_| Load::new(50.0, 100.0));
    let (rollout, inputs) = (sim.rollout().unwrap(), sim.inputs());
    let answer = |query: &str| {
        if query.starts_with("topk(48") { QueryResult::Labels(Vec::new()) } else { QueryResult::Values(Vec::new()) }
    };
    for (skipped, expected) in [("none", crds::RequestMetrics::Absent), ("m4", crds::RequestMetrics::Unknown)] {
        let mut planned = preview(&sim.state, rollout, &inputs);
        let preflight = PlanPreflight::of(&planned, &sim.state, rollout, &inputs).unwrap();
        let mut evidence = Evidence::default();
        for _ in 0..PlanPreflight::MAX_ROUNDS {
            for request in preflight.requests(&evidence) {
                let results: Vec<_> = request.queries.iter().map(|query| answer(&query.text)).collect();
                let sample = rollout_core::record_results(&request, &Evidence::default(), &results);
                evidence.extend(sample.filter(|fact| fact.key().member() != Some(&skipped.into())));
            }
        }
        preflight.report(&evidence, &mut planned);
        assert_eq!(planned.measurements[0].request_metrics, expected, "{skipped}");
    }
}

#[test]
fn rule_26_source_sets_the_label_names_and_takes_the_cluster_value_from_a_member_label() {
    let mut sim = canaries(60, "");
    sim.gates.success_rate = rollout_core::DefaultRate::default();
    let mut labels = rollout_core::SourceLabels {
        cluster: "k8s.cluster.name".into(),
        namespace: "ns".into(),
        pod: "instance".into(),
        cluster_value_from: Some("region".into()),
    };
    sim.gates.labels.insert("central".into(), labels.clone());
    sim.settle();
    sim.assert_fleet("PlaceholderUnresolved", "v1 v1 v1 v1");
    labels.cluster_value_from = Some("env".into());
    sim.gates.labels.insert("central".into(), labels);
    let queries =
        plan(&sim, |_| QueryResult::Values(vec![1.0])).steps.remove(0).gate.unwrap().metrics.remove(0).queries;
    assert!(queries[0].contains(r#"{"k8s.cluster.name"="prod",ns="shop",instance=~"checkout-"#), "{queries:?}");
}

#[test]
fn rule_26_hub_without_a_source_can_leave_the_default_gate_to_the_members() {
    let mut sim = canaries(60, "");
    sim.gates =
        rollout_core::GateSettings { from: crds::MeasuredFrom::Member, ..rollout_core::GateSettings::default() };
    sim.settle();
    sim.advance(30);
    let requests = sim.due_measurements().requests;
    let queries: Vec<_> = requests.iter().flat_map(|request| &request.queries).collect();
    let is_local = |query: &&rollout_core::Query| {
        matches!(query.target, rollout_core::QueryTarget::Member(_)) && !query.text.contains("cluster=")
    };
    assert!(!queries.is_empty() && queries.iter().all(is_local), "{queries:?}");
}
