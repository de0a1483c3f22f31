//! Metrics that each member's agent queries from its own Prometheus.

use crds::{GateMode, Phase, QueryResult};
use rollout_core::QueryTarget;

use crate::simulation::Simulation;
use crate::simulation::metrics::{canaries, configured, key, of_thousand, single_value, unconfigured};
use crate::validation::invalid_fields;

const RATE: &str = "{from: Member, interval: 10, successRate: {good: 'good[{{window}}]', total: 'total[{{window}}]'}}";

/// Returns four members with two canaries and a 60s pause. The hub has no Prometheus.
fn fixture(analysis: &str) -> Simulation {
    let mut sim = canaries(60, analysis);
    sim.gates = unconfigured(GateMode::Hold);
    sim
}

#[test]
fn every_query_is_sent_to_every_updated_member() {
    let analysis = "{from: Member, interval: 10, metrics: [{name: queue, query: 'max(queue)', condition: value < 9}]}";
    let mut sim = fixture(analysis);
    sim.settle();
    sim.advance(10);
    let due = sim.due_measurements().requests;
    let queried: Vec<_> =
        due.iter().map(|measurement| (measurement.key(), measurement.queries[0].target.clone())).collect();
    let on_members = |metric| {
        ["m1", "m2"]
            .map(|name| (rollout_core::FactKey::Series(key(metric, Some(name))), QueryTarget::Member(name.to_owned())))
    };
    assert_eq!(queried, [on_members("queue"), on_members("success-rate")].concat());
    sim.stub_metric("queue", Some("m2"), single_value(9.0));
    sim.run_for(30);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn member_queries_need_no_hub_prometheus_but_use_the_configured_minimum() {
    let mut sim = fixture(RATE);
    sim.run_for(60);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done", "{}", sim.message());
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.stub_on_updated("success-rate", &of_thousand(940.0));
    let lines = sim.run_for(10);
    let started = lines.iter().find(|line| line.contains("RollbackStarted")).unwrap();
    assert!(started.contains("success-rate failed on cluster m1 (94%, minimum 99.5%, 1000 requests)"), "{started}");
}

#[test]
fn rule_27_agent_that_cannot_query_holds_the_run_and_is_named() {
    let mut sim = fixture(&RATE.replace("interval", "onNoData: Rollback, interval"));
    let error = || QueryResult::Failed("its agent has no --prometheus-url".to_owned());
    sim.stub_metric("success-rate", Some("m2"), vec![error(), error()]);
    sim.run_for(90);
    assert_eq!((sim.reason(), sim.phase()), ("GateInconclusive", Phase::Holding));
    let expected = "success-rate is inconclusive on cluster m2 (total: its agent has no --prometheus-url)";
    assert!(sim.message().contains(expected), "{}", sim.message());
    sim.stub_metric("success-rate", Some("m2"), of_thousand(1000.0));
    sim.run_for(60);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn switching_to_hub_queries_requires_a_configured_source() {
    let mut sim = fixture(RATE);
    sim.run_for(5);
    sim.edit(|spec| spec.analysis = Some("{interval: 10}".to_owned()));
    sim.settle();
    assert_eq!(sim.reason(), "SourceMissing");
    sim.gates = configured();
    sim.settle();
    sim.advance(10);
    assert_eq!(sim.due_measurements().requests[0].queries[0].target, QueryTarget::Source("central".to_owned()));
    sim.edit(|spec| spec.analysis = Some(RATE.to_owned()));
    sim.settle();
    sim.advance(10);
    assert_eq!(sim.due_measurements().requests[0].queries[0].target, QueryTarget::Member("m1".to_owned()));
}

#[test]
fn analysis_unsupported_by_member_queries_is_rejected() {
    let analysis = RATE.replace("interval", "prometheus: {source: central}, interval");
    assert_eq!(invalid_fields(|spec| spec.analysis = Some(analysis.clone())), ["spec.analysis.prometheus"]);
}
