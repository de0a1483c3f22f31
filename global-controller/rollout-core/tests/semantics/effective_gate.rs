//! The gate that a stage really has: the default one, what adds to it, and what it skips (rule 96).

use crds::{GateMode, Phase};
use serde_json::Value;

use crate::effective_gate_properties::{LATENCY, OWN_RATE};
use crate::simulation::metrics::unconfigured;
use crate::simulation::service::{Load, Pods};
use crate::simulation::stages::staged;
use crate::simulation::{Simulation, events};

const ALERTS: &str = "{alerts: {match: {severity: critical}}}";
const PAUSE: &str = "[{setWeight: 50, pause: 60}]";
const NO_PAUSE: &str = "[{setWeight: 50}]";

pub fn healthy(_: Pods<'_>) -> Load {
    Load::new(20.0, 20.0)
}

fn idle(_: Pods<'_>) -> Load {
    Load::default()
}

/// Returns traffic that is healthy with v1, and `new` with any other tag.
fn changing_to(new: Load) -> impl Fn(Pods<'_>) -> Load + Copy {
    move |pods| if pods.tag == "v1" { healthy(pods) } else { new }
}

fn half_failing() -> impl Fn(Pods<'_>) -> Load + Copy {
    changing_to(Load::new(20.0, 20.0).failing(0.5))
}

fn rollout(steps: &str, analysis: Option<&str>) -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2"], steps);
    sim.edit(|spec| spec.analysis = analysis.map(str::to_owned));
    sim
}

/// Serves ten minutes of requests before the release, and up to 20 during it.
fn release(mut sim: Simulation, load: impl Fn(Pods<'_>) -> Load + Copy) -> Simulation {
    sim.start_service(load);
    sim.serve_until(1200, |sim| matches!(sim.phase(), Phase::Succeeded | Phase::RolledBack | Phase::Holding), load);
    sim
}

fn own_metric() -> String {
    format!("{{metrics: [{LATENCY}]}}")
}

#[test]
fn rule_96_metrics_alerts_and_templates_add_to_the_default_gate() {
    for analysis in [&own_metric(), ALERTS, "{templates: [{templateName: slo}]}"] {
        let mut sim = rollout(PAUSE, Some(analysis));
        sim.apply_template("slo", &format!("metrics: [{LATENCY}]"));
        release(sim, half_failing()).assert_fleet("Quarantined", "v1 v1");
    }
}

#[test]
fn rule_96_only_an_opt_out_turns_the_default_gate_off() {
    let only_own = format!("{{defaultGate: false, metrics: [{LATENCY}]}}");
    for (analysis, is_measured) in [(&*only_own, true), ("{defaultGate: false}", false), ("{timerOnly: true}", false)] {
        let sim = release(rollout(PAUSE, Some(analysis)), half_failing());
        sim.assert_fleet("done", "v2 v2");
        assert_eq!((sim.status.not_measured, sim.status.unmeasured.len()), (!is_measured, 0), "{analysis}");
    }
}

#[test]
fn rule_96_template_cannot_opt_out() {
    let mut sim = rollout(PAUSE, Some("{templates: [{templateName: slo}]}"));
    sim.apply_template("slo", &format!("defaultGate: false, metrics: [{LATENCY}]"));
    release(sim, healthy).assert_fleet("TemplateInvalid", "v1 v1");
}

#[test]
fn rule_96_own_queries_replace_only_the_count_of_server_errors() {
    let own_rate = format!("{{{OWN_RATE}}}");
    let long_pause = "[{setWeight: 50, pause: 10m}]";
    for fault in [Load::default().with_client_errors(20.0), Load::new(20.0, 200.0)] {
        release(rollout(long_pause, Some(&own_rate)), changing_to(fault)).assert_fleet("Quarantined", "v1 v1");
    }
    // These queries count every request as good.
    let lenient = own_rate.replace(",code!~\"5..\"", "");
    let sim = release(rollout(PAUSE, Some(&lenient)), changing_to(Load::new(20.0, 20.0).failing(0.02)));
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_96_queries_of_the_hub_replace_only_the_count_of_server_errors() {
    let mut sim = rollout(PAUSE, None);
    let load = changing_to(Load::default().with_client_errors(20.0));
    sim.start_service(load);
    let query = || "sum(increase(http_requests_total{cluster=\"{{cluster}}\"}[{{window}}]))".parse().unwrap();
    sim.gates.success_rate.queries = Some((query(), query()));
    sim.serve(600, load);
    sim.assert_fleet("Quarantined", "v1 v1");
}

#[test]
fn rule_96_every_stage_ends_with_a_measured_soak() {
    let fails_on = |member: &'static str| {
        move |pods: Pods<'_>| if pods.member == member { half_failing()(pods) } else { healthy(pods) }
    };
    let sim = staged("staging1 prod1", &[("staging", "soak: 60"), ("prod", "")]);
    release(sim, fails_on("prod1")).assert_fleet("Quarantined", "v1 v1");
    for steps in [NO_PAUSE, PAUSE] {
        let mut sim = rollout(steps, None);
        sim.edit(|spec| spec.soak_seconds = Some(0));
        release(sim, fails_on("m2")).assert_fleet("Quarantined", "v1 v1");
    }
}

#[test]
fn rule_96_plan_shows_the_gate_and_the_soak_of_the_run() {
    let mut sim = rollout(NO_PAUSE, Some(&own_metric()));
    sim.start_service(healthy);
    let last = sim.resolved_plan().steps.pop().unwrap();
    let planned: Vec<_> = last.gate.unwrap().metrics.into_iter().map(|metric| metric.name).collect();
    sim.settle();
    let run = sim.state.run().unwrap();
    let measured: Vec<_> = run.gating.gate.iter().flat_map(|gate| &gate.metrics).map(|one| one.name.clone()).collect();
    assert_eq!(planned, ["latency", "success-rate", "mean-duration"]);
    assert_eq!((planned, last.soak_seconds), (measured, run.stage_spec().soak_seconds));
    assert_eq!(sim.reason(), "Soak");
}

#[test]
fn rule_96_workload_without_requests_does_not_hold_an_implied_gate() {
    let gap = ["requests to Deployment shop/checkout (no request series) on 2 clusters (m1, m2)"];
    let worker = release(rollout(PAUSE, Some(&format!("{{onNoData: Rollback, metrics: [{LATENCY}]}}"))), idle);
    worker.assert_fleet("done", "v2 v2");
    assert_eq!(worker.status.unmeasured, gap);
    assert!(!worker.status.not_measured);

    let add_on = release(rollout(NO_PAUSE, None), idle);
    add_on.assert_fleet("done", "v2 v2");
    assert_eq!(add_on.status.unmeasured, gap);
    assert!(add_on.status.not_measured);

    release(rollout(PAUSE, None), idle).assert_fleet("NoRequestMetrics", "v1 v1");
}

#[test]
fn rule_96_workload_that_is_scaled_to_zero_does_not_hold_an_implied_gate() {
    let mut sim = rollout(NO_PAUSE, None);
    sim.agents.values_mut().for_each(|agent| agent.desired = 0);
    let sim = release(sim, idle);
    sim.assert_fleet("done", "v2 v2");
    assert!(sim.status.not_measured);
}

#[test]
fn rule_96_implied_gate_measures_requests_that_begin_with_the_release() {
    let load = |pods: Pods<'_>| if pods.tag == "v1" { Load::default() } else { half_failing()(pods) };
    release(rollout(NO_PAUSE, None), load).assert_fleet("Quarantined", "v1 v1");
}

#[test]
fn rule_96_implied_gate_does_not_skip_a_release_that_hangs() {
    let sim = release(rollout(PAUSE, Some(&own_metric())), changing_to(Load::default()));
    assert_eq!((sim.phase(), sim.running_tags()), (Phase::Holding, "v2 v1".to_owned()));
}

#[test]
fn rule_96_implied_gate_waits_for_a_quiet_service_without_a_hold() {
    let sim = release(rollout(NO_PAUSE, None), |_| Load::new(0.3, 20.0));
    sim.assert_fleet("done", "v2 v2");
    assert!(!sim.status.not_measured);

    let sim = release(rollout(NO_PAUSE, None), |_| Load::new(0.05, 20.0));
    sim.assert_fleet("done", "v2 v2");
    assert_eq!(
        sim.status.unmeasured,
        ["requests to Deployment shop/checkout (too few requests) on 2 clusters (m1, m2)"]
    );
}

#[test]
fn rule_96_nothing_soaks_if_nothing_can_be_measured() {
    let mut sim = rollout(NO_PAUSE, None);
    sim.gates = unconfigured(GateMode::Hold);
    assert_eq!(events(&sim.settle(), "SoakStarted"), [""; 0]);
    sim.assert_fleet("done", "v2 v2");
    assert_eq!(sim.status.unmeasured, ["requests (no Prometheus source is configured)"]);

    let mut sim = rollout(NO_PAUSE, None);
    let config_map = "[{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: settings}}]";
    sim.edit(|spec| spec.manifests = Some(config_map.to_owned()));
    sim.start_service(healthy);
    sim.settle();
    assert_eq!((sim.reason(), sim.status.not_measured, sim.status.unmeasured.len()), ("done", true, 1));
}

#[test]
fn rule_96_alert_rule_is_evidence_for_a_workload_without_requests() {
    let sim = release(rollout(PAUSE, Some(ALERTS)), idle);
    sim.assert_fleet("done", "v2 v2");
    assert!(!sim.status.not_measured);
}

/// Removes what stored format 2 does not have from the JSON of a state.
fn remove_default_gate(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !["addsDefaultGate", "keepsBuiltIn"].contains(&name.as_str()));
            fields.values_mut().for_each(remove_default_gate);
        }
        Value::Array(items) => {
            items.retain(|item| item["isImplied"] != true);
            items.iter_mut().for_each(remove_default_gate);
        }
        _ => {}
    }
}

#[test]
fn rule_96_stored_run_keeps_its_gate_and_the_next_run_gets_the_default_gate() {
    let mut sim = staged("staging1 prod1", &[("staging", "soak: 60"), ("prod", "soak: 60")]);
    sim.edit(|spec| spec.analysis = Some(own_metric()));
    sim.start_service(half_failing());
    sim.settle();
    let mut stored = serde_json::to_value(&sim.state).unwrap();
    remove_default_gate(&mut stored);
    sim.state = serde_json::from_value(stored).unwrap();
    sim.is_thorough = false;
    sim.serve(300, half_failing());
    sim.assert_fleet("done", "v2 v2");
    assert_eq!(sim.runs_started(), 1);

    let load = |pods: Pods<'_>| if pods.tag == "v3" { half_failing()(pods) } else { healthy(pods) };
    sim.serve(900, load);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.serve(300, load);
    sim.assert_fleet("Quarantined", "v2 v2");
}

#[test]
fn rule_82_deadlock_that_answers_its_probes_does_not_pass() {
    let load = |pods: Pods<'_>| if pods.tag == "v2" && pods.age > 330 { Load::new(0.5, 1.0) } else { healthy(pods) };
    let steps = "[{setWeight: 50, pause: 5m}, {setWeight: 50, pause: 5m}]";
    release(rollout(steps, None), load).assert_fleet("RetryRequired", "v1 v1");
}
