//! Where web checks may send requests.

use std::collections::BTreeSet;

use crds::{CheckSpec, QueryResult, Verdict};

use crate::simulation::Simulation;
use crate::simulation::metrics::canaries;
use crate::validation::invalid_fields;

fn analysis(web: &str) -> String {
    format!("{{interval: 5, metrics: [{{name: health, web: {{{web}}}, successCondition: result.ok}}]}}")
}

fn due_checks(sim: &Simulation) -> Vec<CheckSpec> {
    let queries = sim.due_measurements().requests.into_iter().flat_map(|request| request.queries);
    queries.filter_map(|query| Some(query.check?.spec)).collect()
}

#[test]
fn rule_69_requests_that_could_reach_other_targets_are_invalid() {
    for (web, field) in [
        ("url: 'https://api.example.com/'", "[0].web.url"),
        ("url: 'http://ledger.bank/'", "[health]"),
        ("url: 'http://app/{{cluster}}/../..'", "[0].web.url"),
        ("url: 'https://other/', source: api", "[0].web.url"),
        ("url: 'http://app', headers: [{key: Impersonate-User, value: admin}]", "[0].web.headers[0]"),
        ("url: 'http://app', timeout: 11s", "[0].web.timeout"),
    ] {
        let fields = invalid_fields(|spec| spec.analysis = Some(analysis(web)));
        assert_eq!(fields.first(), Some(&format!("spec.analysis.metrics{field}")), "{web}");
    }
    let mut sim = canaries(20, &analysis("url: 'http://app.{{workload}}/'"));
    sim.settle();
    assert_eq!((sim.reason(), due_checks(&sim)), ("PlaceholderUnresolved", Vec::new()));
}

#[test]
fn rule_69_source_is_checked_before_any_change_and_before_each_request() {
    let restrict = |sim: &mut Simulation, namespace: &str| {
        sim.gates.web_sources.insert("central".to_owned(), [namespace.to_owned()].into());
        sim.settle();
    };
    // A Prometheus source has the same name.
    let mut sim = canaries(20, &analysis("source: central, url: /status"));
    sim.stub_metric("health", None, vec![QueryResult::Finished(Verdict::Pass, String::new())]);
    sim.settle();
    assert_eq!(sim.reason(), "SourceMissing");
    assert!(sim.message().contains("web.sources"), "{}", sim.message());
    restrict(&mut sim, "bank");
    assert_eq!((sim.reason(), sim.applied_members()), ("SourceNotAllowed", BTreeSet::new()));
    restrict(&mut sim, "shop");
    sim.advance(6);
    assert_eq!((sim.applied_members().len(), due_checks(&sim).len()), (2, 1));
    restrict(&mut sim, "bank");
    assert_eq!((sim.reason(), due_checks(&sim)), ("SourceNotAllowed", Vec::new()));
}

#[test]
fn plan_shows_the_request_of_a_check() {
    let sim = canaries(20, &analysis("url: 'http://app/health'"));
    let plan = rollout_core::preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    assert_eq!(plan.steps[0].gate.as_ref().unwrap().metrics[0].queries, ["GET http://app/health"]);
}
