//! The preflight of the analysis, and placeholders that have no value.

use crds::{Phase, PlanResponse, QueryResult};

use crate::simulation::metrics::{canaries, configured};
use crate::simulation::{Simulation, Spec};

const BY_LABEL: &str = "errors{c=\"{{labels.name}}\"}[{{window}}] or vector(0)";
const RATE_BY_LABEL: &str = "{interval: 10, successRate: \
                             {good: 'g{c=\"{{labels.name}}\"}[{{window}}]', total: 't{c=\"{{labels.name}}\"}[{{window}}]'}}";

fn analysis(from: &str, query: &str) -> String {
    format!("{{from: {from}, interval: 10, metrics: [{{name: errors, query: '{query}', condition: value < 0.5}}]}}")
}

/// Returns m1 to m4 with two canaries, a pause and a soak. The `labeled` members have the label `name`.
fn fleet(analysis: &str, labeled: &[&str]) -> Simulation {
    let mut sim = canaries(60, analysis);
    sim.edit(|spec| spec.soak_seconds = Some(60));
    for member in labeled {
        sim.set_label(member, "name", member);
    }
    sim
}

const ALL: [&str; 4] = ["m1", "m2", "m3", "m4"];

fn rejected() -> QueryResult {
    QueryResult::Failed("server returned HTTP 401".to_owned())
}

fn unreachable() -> QueryResult {
    QueryResult::Unavailable("connection refused".to_owned())
}

#[track_caller]
fn assert_state(sim: &mut Simulation, seconds: i64, reason: &str, updated: usize) {
    sim.run_for(seconds);
    assert_eq!((sim.reason(), sim.applied_members().len()), (reason, updated), "{}", sim.message());
}

/// Returns the plan, where every query has this result.
fn plan(sim: &Simulation, result: &QueryResult) -> PlanResponse {
    crate::simulation::metrics::plan(sim, |_| result.clone())
}

#[test]
fn rule_25_missing_or_empty_label_holds_the_step_until_it_is_set() {
    for from in ["Hub", "Member"] {
        let mut sim = fleet(&analysis(from, BY_LABEL), &["m1", "m3"]);
        sim.set_label("m4", "name", "");
        let planned = plan(&sim, &QueryResult::Values(vec![0.0])).waiting_on.unwrap().message_with_steps();
        assert!(planned.contains("2 clusters (m2, m4)"), "{planned}");
        assert_state(&mut sim, 10, "PlaceholderUnresolved", 0);
        assert!(sim.message().ends_with("kubectl label --overwrite membercluster m2 name=VALUE"), "{}", sim.message());
        sim.set_label("m2", "name", "m2");
        assert_state(&mut sim, 70, "PlaceholderUnresolved", 2);
        assert!(sim.state_of("m4").starts_with("PlaceholderUnresolved"));
        sim.edit(|spec| spec.analysis = Some(analysis(from, "errors")));
        assert_state(&mut sim, 140, "done", 4);
    }
}

#[test]
fn rule_25_label_removed_during_a_pause_is_inconclusive() {
    let mut sim = fleet(&analysis("Hub", BY_LABEL), &ALL);
    assert_state(&mut sim, 5, "Pause", 2);
    sim.add_member("m1", "prod");
    assert_state(&mut sim, 70, "GateInconclusive", 2);
    assert!(sim.message().contains("cluster m1 has no value for label name"), "{}", sim.message());
}

#[test]
fn rule_25_member_without_the_label_does_not_catch_up_and_blocks_no_other() {
    let spec =
        Spec::selecting("[{setWeight: 100, pause: 10}]").with(|spec| spec.analysis = Some(analysis("Hub", BY_LABEL)));
    let mut sim = Simulation::new(spec, &["m1"]);
    sim.gates = configured();
    sim.set_label("m1", "name", "m1");
    assert_state(&mut sim, 30, "done", 1);
    sim.add_member("m2", "prod");
    sim.add_member("m3", "prod");
    sim.set_label("m3", "name", "m3");
    sim.stub_preflight("m3", unreachable());
    assert_state(&mut sim, 1, "PlaceholderUnresolved", 2);
    sim.edit(|spec| spec.analysis = None);
    assert_state(&mut sim, 60, "done", 3);
}

#[test]
fn rule_25_workload_and_namespace_must_be_unambiguous() {
    let object = |kind: &str, namespace: &str, name: &str| {
        let version = if kind == "ConfigMap" { "v1" } else { "apps/v1" };
        format!("{{apiVersion: {version}, kind: {kind}, metadata: {{namespace: {namespace}, name: {name}}}}}")
    };
    let (config, web) = (object("ConfigMap", "config", "a"), object("Deployment", "shop", "web"));
    let (db, other) = (object("StatefulSet", "shop", "db"), object("Deployment", "pay", "web"));
    for (objects, placeholder, is_resolved) in [
        (config.clone(), "workload", false),
        (config.clone(), "namespace", true),
        (format!("{config}, {web}"), "workload", true),
        (format!("{config}, {web}"), "namespace", true),
        (format!("{web}, {db}"), "workload", false),
        (format!("{web}, {db}"), "namespace", true),
        (format!("{web}, {other}"), "namespace", false),
    ] {
        let mut sim = fleet(&analysis("Hub", &format!("errors{{a=\"{{{{{placeholder}}}}}\"}}")), &[]);
        sim.edit(|spec| spec.manifests = Some(format!("[{objects}]")));
        sim.settle();
        assert_eq!(sim.reason() != "PlaceholderUnresolved", is_resolved, "{placeholder} of {objects}");
    }
}

#[test]
fn rule_26_failed_preflight_holds_the_first_step_until_the_source_answers() {
    let analyses = [String::new(), analysis("Hub", BY_LABEL), analysis("Member", "errors"), RATE_BY_LABEL.to_owned()];
    for analysis in &analyses {
        for (result, reason) in [(rejected(), "QueryRejected"), (unreachable(), "SourceUnreachable")] {
            let mut sim = fleet(analysis, &ALL);
            assert_eq!(plan(&sim, &result).waiting_on.unwrap().reason.as_str(), reason);
            sim.edit(|spec| spec.max_concurrency = Some("1".to_owned()));
            sim.stub_preflight("m2", result);
            assert_state(&mut sim, 100, reason, 0);
            assert_eq!(sim.phase(), Phase::Holding);
            // The value is not compared with the condition.
            sim.stub_preflight("m2", QueryResult::Values(vec![f64::NAN, 1e9]));
            assert_state(&mut sim, 30, "Pause", 2);
        }
    }
}

#[test]
fn rule_26_several_series_hold_unless_the_condition_aggregates_them() {
    let (per_pod, by_value) = (QueryResult::Values(vec![0.1, 0.2]), analysis("Hub", "errors"));
    for analysis in ["", by_value.as_str()] {
        let mut sim = fleet(analysis, &[]);
        assert_eq!(plan(&sim, &per_pod).waiting_on.unwrap().reason.as_str(), "QueryRejected");
        sim.stub_preflight("m2", per_pod.clone());
        assert_state(&mut sim, 10, "QueryRejected", 0);
        sim.edit(|spec| {
            spec.analysis = Some(by_value.replace("value <", "max <").replace("from:", "defaultGate: false, from:"));
        });
        assert_state(&mut sim, 30, "Pause", 2);
    }
}

#[test]
fn rule_26_warning_names_every_empty_metric() {
    let sim = fleet("{successRate: {}, metrics: [{name: lag, query: lag, condition: value < 1}]}", &[]);
    let warnings = plan(&sim, &QueryResult::Values(Vec::new())).warnings.concat();
    assert!(warnings.contains("metric success-rate") && warnings.contains("metric lag"), "{warnings}");
}

#[test]
fn rule_26_later_member_needs_a_recent_preflight() {
    let mut sim = fleet(&analysis("Hub", "errors"), &[]);
    sim.edit(|spec| (spec.max_concurrency, spec.min_ready_seconds) = (Some("1".to_owned()), Some(100)));
    assert_state(&mut sim, 10, "MemberHealth", 1);
    sim.stub_preflight("m2", unreachable());
    assert_state(&mut sim, 100, "SourceUnreachable", 1);
}

#[test]
fn rule_26_preflight_queries_only_the_next_members() {
    let spec = Spec::selecting("[{setWeight: 1}]").with(|spec| {
        (spec.max_concurrency, spec.soak_seconds) = (Some("2".to_owned()), Some(60));
        spec.min_ready_seconds = Some(10);
    });
    let mut sim = Simulation::with_fleet(20, spec);
    sim.gates = configured();
    assert_state(&mut sim, 15, "MemberHealth", 3);
    let preflights: Vec<_> = sim.evidence.preflights.keys().filter(|key| key.unchanged_in.is_none()).collect();
    assert!(preflights.len() <= 7, "{preflights:?}");
}

#[test]
fn rule_26_empty_result_is_a_warning_even_behind_a_fallback() {
    for analysis in [String::new(), analysis("Hub", BY_LABEL)] {
        let (mut sim, empty) = (fleet(&analysis, &ALL), QueryResult::Values(Vec::new()));
        let planned = plan(&sim, &empty);
        assert_eq!((planned.waiting_on, planned.warnings.len()), (None, 1));
        sim.stub_preflight("m2", empty);
        assert_state(&mut sim, 200, "done", 4);
        let [warning] = sim.summary().status.gate.unwrap().warnings.try_into().unwrap();
        assert!(warning.contains("no series on cluster m2") && !warning.contains("s] or vector"), "{warning}");
    }
}

#[test]
fn rule_26_unhealthy_workload_is_held_by_a_rejected_query_but_not_by_an_outage() {
    for (result, updated) in [(unreachable(), vec!["m2"]), (rejected(), Vec::new())] {
        let mut sim = fleet("", &[]);
        sim.agents.get_mut("m2").unwrap().healthy = false;
        for member in ALL {
            sim.stub_preflight(member, result.clone());
        }
        sim.run_for(10);
        assert_eq!(Vec::from_iter(sim.applied_members()), updated);
    }
}

#[test]
fn rule_26_no_preflight_if_no_query_would_run() {
    let mut sim = canaries(0, "{timerOnly: true}");
    sim.stub_preflight("m1", rejected());
    assert_state(&mut sim, 0, "done", 4);
    assert!(sim.evidence.is_empty());
}

#[test]
fn rule_26_preflight_delays_no_rollback_or_return_to_the_accepted_revision() {
    let mut sim = fleet(&analysis("Hub", BY_LABEL), &ALL);
    assert_state(&mut sim, 130, "done", 4);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_state(&mut sim, 5, "Pause", 2);
    for member in ALL {
        sim.stub_preflight(member, rejected());
        sim.add_member(member, "prod");
    }
    sim.edit(|spec| spec.image = Some("v2".to_owned()));
    sim.settle();
    assert_eq!(sim.running_images(), ["shop:v2"; 4], "{}", sim.message());
}

#[test]
fn rule_26_answer_for_another_convention_does_not_repeat_the_preflight() {
    // The fake answers 1 to every query, which is the index of an instrumentation that is not Istio's.
    let mut sim = canaries(60, "{successRate: {convention: Istio}}");
    sim.settle();
    assert_eq!(sim.applied_members().len(), 2);
}
