//! Analysis templates: resolution, arguments and pinning.

use std::sync::Arc;

use crds::{ActionKind, QueryResult};
use rollout_core::{AnalysisTemplate, Gate, Rule, preview};

use crate::simulation::Simulation;
use crate::simulation::metrics::{canaries, of_thousand, single_value};
use crate::simulation::stages::{APPROVAL, staged};

const SLO: &str = "templates: [{templateName: slo}]";
const SERVICE: &str = "args: [{name: service, value: shop}]";
const ERRORS: &str = "name: errors, query: errors, condition: value < 1";

impl Simulation {
    pub fn apply_template(&mut self, name: &str, fields: &str) {
        let spec: serde_json::Value = crds::yaml::from_str(&format!("{{{fields}}}")).unwrap();
        let generation = self.templates.get(name).map_or(1, |template| template.generation + 1);
        let template = AnalysisTemplate::new(name.to_owned(), generation, &spec.to_string());
        self.templates.insert(name.to_owned(), Arc::new(template));
    }

    /// Applies the template `slo`, which queries `series` for the argument `service`.
    pub(crate) fn apply_slo(&mut self, series: &str) {
        let fields = "args: [{name: service}, {name: max, value: '0.5'}], interval: 10, metrics: \
                      [{name: errors, failureLimit: 0, query: 'SERIES{s=\"{{ args.service }}\"}', condition: 'value < {{args.max}}'}]";
        self.apply_template("slo", &fields.replace("SERIES", series));
    }
}

fn gate(sim: &Simulation) -> &Gate {
    sim.state.run().unwrap().gating.gate.as_ref().unwrap()
}

/// Returns the only custom query of the current gate, without quotes.
fn query(sim: &Simulation) -> String {
    let listed: Vec<_> = gate(sim).metrics.iter().filter(|metric| !metric.is_implied).collect();
    let [metric] = listed.as_slice() else { panic!("{listed:?}") };
    let Rule::Values { query, .. } = &metric.rule else { panic!("{metric:?}") };
    query.as_str().replace('"', "")
}

fn with_slo() -> Simulation {
    let mut sim = canaries(60, &format!("{{{SLO}, {SERVICE}}}"));
    sim.apply_slo("old");
    sim
}

fn in_pause() -> Simulation {
    let mut sim = with_slo();
    sim.run_for(10);
    sim.assert_fleet("Pause", "v2 v2 v1 v1");
    sim
}

#[test]
fn rule_70_templates_keep_their_settings_unless_the_rollout_overrides_them() {
    let settings = |fields: &str| {
        let mut sim = canaries(60, &format!("{{templates: [{{templateName: a}}, {{templateName: b}}], {fields}}}"));
        sim.apply_template("a", &format!("from: Member, failureLimit: 2, metrics: [{{{ERRORS}, initialDelay: 5}}]"));
        sim.apply_template("b", "args: [{name: i, value: 20s}], interval: '{{args.i}}', successRate: {}");
        sim.settle();
        let metrics = gate(&sim).metrics.iter().map(|metric| {
            let rollout_core::Metric { name, source, schedule, .. } = metric.as_ref();
            let numbers =
                [schedule.interval_seconds, schedule.initial_delay_seconds, schedule.failure_limit.unwrap_or_default()];
            format!("{name} {} {numbers:?}", source.name.as_deref().unwrap_or("member"))
        });
        metrics.collect::<Vec<_>>()
    };
    assert_eq!(
        settings(&format!("metrics: [{{{ERRORS}}}]")),
        ["errors central [30, 0, 0]", "a.errors member [30, 5, 2]", "b.success-rate central [20, 0, 0]"]
    );
    assert_eq!(
        settings("initialDelay: 40m, interval: 30, failureLimit: 0, prometheus: {source: other}"),
        ["a.errors member [30, 2400, 0]", "b.success-rate other [30, 2400, 0]"]
    );
}

#[test]
fn rule_70_alerts_and_metrics_of_each_template_fail_the_run() {
    for alert in [Some("own"), Some("shared"), None] {
        let mut sim = canaries(0, &format!("{{{SLO}, alerts: {{match: {{team: own}}}}}}"));
        sim.edit(|spec| spec.steps = "[{setWeight: 50, approval: Required}]".to_owned());
        sim.apply_template("slo", "successRate: {}, alerts: {match: {team: shared}}");
        sim.run_for(10);
        sim.assert_fleet("Approval", "v2 v2 v1 v1");
        match alert {
            Some(team) => sim.fire_alert("1", &[("alertname", "Errors"), ("team", team), ("cluster", "m1")], 1),
            None => sim.stub_on_updated("slo.success-rate", &of_thousand(900.0)),
        }
        sim.run_for(30);
        sim.assert_fleet("Quarantined", "v1 v1 v1 v1");
    }
}

#[test]
fn rule_70_arguments_apply_to_all_stages_and_a_stage_overrides_them() {
    let own = "args: [{name: service, value: '{{workload}}'}]";
    let inline = "metrics: [{name: m, query: '{{args.service}}_errors', condition: value < 1}]";
    let [a, b, c] = [SLO, &format!("{SLO}, {own}"), inline].map(|fields| format!("soak: 30, analysis: {{{fields}}}"));
    let mut sim = staged("a1 b1 c1 d1", &[("a", &a), ("b", &b), ("c", &c), ("d", "soak: 30")]);
    sim.set_analysis("{args: [{name: service, value: shop}, {name: mxa, value: '1'}]}");
    sim.apply_slo("old");
    sim.run_for(10);
    for expected in ["old{s=shop}", "old{s={{workload}}}", "shop_errors"] {
        assert_eq!(query(&sim), expected);
        sim.run_for(30);
    }
    assert_eq!(gate(&sim).metrics[0].name, "success-rate", "args alone leave the default gate");
    let inputs = sim.inputs();
    let warnings = preview(&sim.state, inputs.desired.rollout().unwrap(), &inputs).warnings;
    assert!(warnings.len() == 1 && warnings[0].contains("mxa"), "{warnings:?}");
    assert!(sim.condition("Accepted").message.contains("mxa"));

    let mut sim = staged("a1", &[("a", &format!("soak: 30, analysis: {{{own}}}"))]);
    sim.set_analysis(&format!("{{{SLO}, {SERVICE}}}"));
    sim.apply_slo("old");
    sim.settle();
    assert_eq!(query(&sim), "old{s={{workload}}}", "a stage with only args uses spec.analysis");
}

#[test]
fn rule_70_problem_in_any_stage_holds_before_any_change() {
    let mut sim = staged("a1 b1", &[("a", ""), ("b", &format!("soak: 30, analysis: {{{SLO}}}"))]);
    sim.set_analysis(&format!("{{{SERVICE}}}"));
    sim.settle();
    sim.assert_fleet("TemplateMissing", "v1 v1");
    let job = "{metadata: {namespace: pay}, spec: {template: {spec: {containers: [{name: a, image: a}]}}}}";
    for (fields, reason, detail) in [
        ("args: [{name: svc}]", "TemplateInvalid", "svc, and does not declare service"),
        ("interval: '{{args.service}}'", "TemplateInvalid", "templates[slo].interval"),
        ("args: [{name: service}], interval: '{{args.service}}'", "TemplateInvalid", "not a duration"),
        ("metrics: 7", "TemplateInvalid", "expected a sequence"),
        ("metrics: [{name: m, query: 'rate(e[1h])', condition: value < 1}]", "TemplateInvalid", "in stage b"),
        (&format!("metrics: [{{name: m, job: {job}}}]"), "TemplateInvalid", "namespace pay"),
        ("prometheus: {source: nowhere}", "SourceMissing", "nowhere"),
        ("prometheus: {address: 'http://elsewhere'}", "SourceNotAllowed", "elsewhere"),
    ] {
        sim.apply_template("slo", fields);
        sim.settle();
        sim.assert_fleet(reason, "v1 v1");
        assert!(sim.message().contains(detail), "{}", sim.message());
    }
    sim.apply_slo("old");
    sim.run_for(100);
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_70_run_and_its_rollback_window_keep_the_pinned_templates() {
    let mut sim = in_pause();
    sim.apply_slo("new");
    assert_eq!(sim.settle(), [""; 0]);
    let pinned = crds::PinnedTemplate { name: "slo".to_owned(), generation: 1, outdated: true };
    assert_eq!(sim.summary().status.analysis_templates, [pinned]);
    sim.templates.clear();
    sim.edit(|spec| spec.rollback = Some("{window: 1h}".to_owned()));
    sim.run_for(130);
    sim.assert_fleet("done", "v2 v2 v2 v2");
    assert_eq!((query(&sim).as_str(), sim.condition("Ready").status), ("old{s=shop}", Some(true)));
    sim.stub_metric("slo.errors", None, single_value(1.0));
    sim.run_for(20);
    sim.assert_fleet("Quarantined", "v1 v1 v1 v1");
    sim.apply_slo("new");
    sim.apply_action(ActionKind::Retry, "v2");
    assert_eq!(query(&sim), "new{s=shop}");
}

#[test]
fn rule_70_queued_revision_pins_its_templates_when_it_starts() {
    let mut sim = in_pause();
    sim.edit(|spec| spec.queue = true);
    sim.templates.clear();
    sim.release_image("v3");
    sim.run_for(120);
    sim.assert_fleet("TemplateMissing", "v2 v2 v2 v2");
    sim.apply_slo("new");
    sim.run_for(1);
    sim.assert_fleet("Pause", "v3 v3 v2 v2");
    assert_eq!(query(&sim), "new{s=shop}");
}

#[test]
fn rule_70_unresolvable_edit_holds_the_run_and_keeps_its_gate() {
    let mut sim = in_pause();
    sim.apply_slo("new");
    sim.set_analysis(&format!("{{{SLO}, args: [{{name: service, value: 'a\"}} or up{{a=\"'}}]}}"));
    sim.run_for(70);
    sim.assert_fleet("TemplateInvalid", "v2 v2 v1 v1");
    let mut corrected = sim.clone();
    corrected.set_analysis(&format!("{{{SLO}, {SERVICE}}}"));
    corrected.run_for(70);
    assert_eq!((corrected.reason(), query(&corrected).as_str()), ("done", "old{s=shop}"));
    sim.stub_metric("slo.errors", None, single_value(1.0));
    sim.run_for(20);
    sim.assert_fleet("Quarantined", "v1 v1 v1 v1");
}

#[test]
fn rule_70_retry_and_hold_before_any_change_take_a_corrected_template() {
    let mut sim = in_pause();
    sim.assert_rejected(ActionKind::Retry, "v2");
    sim.apply_slo("new");
    sim.apply_action(ActionKind::Retry, "v2");
    assert_eq!(query(&sim), "new{s=shop}");

    let mut sim = staged("a1", &[("a", &format!("soak: 30, {APPROVAL}"))]);
    sim.set_analysis(&format!("{{{SLO}, {SERVICE}}}"));
    sim.stub_preflight("a1", QueryResult::Failed("HTTP 400".to_owned()));
    for series in ["old", "new"] {
        sim.apply_slo(series);
        sim.settle();
        assert_eq!((sim.reason(), query(&sim).as_str()), ("Approval", "old{s=shop}"));
    }
    sim.apply_action(ActionKind::Approve, "v2");
    assert_eq!(
        (sim.reason(), query(&sim).as_str()),
        ("Approval", "new{s=shop}"),
        "the successor needs its own approval"
    );
    sim.apply_action(ActionKind::Approve, "v2");
    assert_eq!(sim.reason(), "QueryRejected");
    sim.stubbed_results.clear();
    sim.apply_slo("newest");
    sim.settle();
    sim.apply_action(ActionKind::Approve, "v2");
    assert_eq!((sim.reason(), query(&sim).as_str()), ("Soak", "newest{s=shop}"));
}

#[test]
fn rule_70_missing_template_blocks_no_revert_or_catch_up() {
    let mut sim = staged("a1", &[("a", "soak: 30")]);
    sim.set_analysis(&format!("{{{SLO}, {SERVICE}}}"));
    sim.apply_slo("old");
    sim.run_for(40);
    sim.release_image("v3");
    sim.templates.clear();
    let mut aborted = sim.clone();
    aborted.apply_action(ActionKind::Abort, "v3");
    sim.release_image("v2");
    for (sim, reason) in [(&mut sim, "TemplateMissing"), (&mut aborted, "Quarantined")] {
        sim.join("a2");
        sim.settle();
        sim.assert_fleet(reason, "v2 v2");
    }
}

#[test]
fn rule_70_adopted_run_waits_for_its_templates() {
    for queues in [false, true] {
        let mut sim = in_pause();
        sim.templates.clear();
        sim.lose_and_adopt();
        sim.resolve_hold(ActionKind::Resume);
        if queues {
            sim.edit(|spec| spec.queue = true);
            sim.release_image("v3");
        }
        sim.run_for(90);
        sim.assert_fleet("TemplateMissing", "v2 v2 v1 v1");
        sim.apply_slo("new");
        sim.run_for(10);
        assert_eq!((sim.reason(), query(&sim).as_str()), ("Pause", "new{s=shop}"));
    }
}

#[test]
fn rule_70_label_in_a_template_affects_the_plan() {
    let mut sim = with_slo();
    sim.set_analysis(&format!("{{{SLO}, args: [{{name: service, value: '{{{{labels.team}}}}'}}]}}"));
    sim.run_for(5);
    sim.assert_fleet("PlaceholderUnresolved", "v1 v1 v1 v1");
    sim.set_label("m1", "team", "a");
    sim.set_label("m2", "team", "a");
    sim.run_for(5);
    sim.assert_fleet("Pause", "v2 v2 v1 v1");
}
