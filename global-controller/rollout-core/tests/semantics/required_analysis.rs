//! Rule 76: the analysis that a policy requires, and a tenant's attempts to evade it.

use std::sync::Arc;

use crds::{ActionKind, Intent, Phase, QueryResult, ReportOutcome, Verdict};
use rollout_core::{
    AnalysisTemplate, Policy, Problem, Reachability, RequiredAnalysis, RunNumber, preview, resolve_policy_analysis,
};

use crate::simulation::metrics::{configured, single_value};
use crate::simulation::policies::{closed, freeze, on_label, policy};
use crate::simulation::stages::{APPROVAL, staged};
use crate::simulation::{Simulation, Spec};

const METRIC: &str = "policy.prod.slo.errors";
const QUERY: &str = r#"metrics: [{name: errors, failureLimit: 0, query: 'errors{cluster="{{cluster}}",ns="{{namespace}}"}', condition: 'value < {{args.max}}'}]"#;
const JOB: &str = "metrics: [{name: errors, job: {spec: {template: {spec: {containers: [{name: test}]}}}}}]";
const ALERTS: &str = "alerts: {match: {severity: page}}";
const DAY: i64 = 86_400;
const WAITING: &str = "PolicyAnalysis";
const HELD: &str = "PolicyAnalysisInconclusive";

fn templates(fields: &str) -> rollout_core::AnalysisTemplates {
    let spec: serde_json::Value =
        crds::yaml::from_str(&format!("{{args: [{{name: max}}], interval: 10, {fields}}}")).unwrap();
    [("slo".to_owned(), Arc::new(AnalysisTemplate::new("slo".to_owned(), 1, &spec.to_string())))].into()
}

const ANALYSIS: &str = "{templates: [{templateName: slo}], args: [{name: max, value: '1'}], minDuration: 30}";

fn resolve(analysis: &str, fields: &str) -> Result<RequiredAnalysis, Box<Problem>> {
    resolve_policy_analysis(
        "prod",
        &crds::yaml::from_str(analysis).unwrap(),
        &templates(fields),
        &configured(),
        &|_, _| Vec::new(),
    )
}

/// Returns a policy that measures the production members for 30s with a template that has these fields.
fn requiring(fields: &str) -> Policy {
    on_label("env", "prod", Policy { analysis: Some(Arc::new(resolve(ANALYSIS, fields).unwrap())), ..policy("prod") })
}

/// Returns a rollout to dev1, prod1 and prod2 at once, which has no pause and tolerates every failure.
fn evasive() -> Simulation {
    let mut sim = staged("dev1 prod1 prod2", &[]);
    sim.edit(|spec| {
        (spec.stages, spec.soak_seconds) = (None, Some(0));
        spec.rollback = Some("{mode: Manual}".to_owned());
        spec.max_failures = Some("'100%'".to_owned());
    });
    sim.gates = configured();
    sim.set_policies([requiring(QUERY)]);
    sim
}

/// Returns the [`evasive`] rollout halfway through the analysis.
fn halfway() -> Simulation {
    let mut sim = evasive();
    sim.run_for(15);
    sim.assert_fleet(WAITING, "v2 v2 v2");
    sim
}

/// Returns a rollout with these steps and no soak, and a policy whose analysis has these fields.
fn measured(members: &str, steps: &str, fields: &str) -> Simulation {
    let mut sim = staged(members, &[]);
    sim.edit(|spec| (spec.stages, spec.soak_seconds, spec.steps) = (None, Some(0), steps.to_owned()));
    sim.gates = configured();
    sim.set_policies([requiring(fields)]);
    sim
}

/// Returns a rollout in which prod1 has passed the required analysis, and the `Apply` of prod2 is not delivered.
fn second_member_assigned() -> Simulation {
    let mut sim = measured("prod1 prod2", "[{setWeight: 50}]", QUERY);
    sim.run_until_assigned("prod2");
    assert_eq!(sim.running_tags(), "v2 v1");
    sim
}

fn fail(sim: &mut Simulation) {
    sim.stub_metric(METRIC, Some("prod1"), single_value(5.0));
}

fn select(spec: &mut Spec, envs: &str) {
    spec.selector = Some(format!("{{matchExpressions: [{{key: env, operator: In, values: [{envs}]}}]}}"));
}

fn config_maps(namespaces: &[&str]) -> String {
    let object =
        |namespace| format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{namespace: {namespace}, name: a}}}}");
    format!("[{}]", namespaces.iter().map(object).collect::<Vec<_>>().join(", "))
}

/// Runs for this long, and asserts the waiting reason and the image tags.
#[track_caller]
fn after(sim: &mut Simulation, seconds: i64, reason: &str, tags: &str) {
    sim.run_for(seconds);
    sim.assert_fleet(reason, tags);
}

#[test]
fn rule_76_single_step_without_soak_is_measured() {
    let mut sim = halfway();
    assert_eq!(sim.phase(), Phase::Verifying);
    assert!(sim.message().contains(METRIC) && sim.status.gate.as_ref().unwrap().message.contains(METRIC));
    after(&mut sim, 14, WAITING, "v2 v2 v2");
    after(&mut sim, 1, "done", "v2 v2 v2");
    assert!(
        !sim.state.is_measured()
            && sim.samples.keys().all(|key| key.metric != METRIC || key.member.as_deref() != Some("dev1"))
    );
    let plan = preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    let gate = plan.steps[0].gate.as_ref().unwrap();
    assert_eq!((plan.min_duration_seconds, gate.series, gate.metrics[0].name.as_str()), (30, 2, METRIC));
}

#[test]
fn rule_76_analysis_runs_alongside_a_pause() {
    for (pause, seconds, reason) in [(10, 30, WAITING), (60, 60, "Pause")] {
        let mut sim = evasive();
        sim.edit(|spec| spec.steps = format!("[{{setWeight: 50, pause: {pause}}}]"));
        after(&mut sim, seconds - 5, reason, "v2 v2 v1");
        after(&mut sim.clone(), 5, WAITING, "v2 v2 v2");
        fail(&mut sim);
        after(&mut sim, 5, "Quarantined", "v1 v1 v1");
    }
}

#[test]
fn rule_76_same_names_and_schedule_overrides_have_no_effect() {
    let mut sim = evasive();
    sim.templates = templates(QUERY);
    sim.set_analysis("{templates: [{templateName: slo}], args: [{name: max, value: '99'}], failureLimit: 1000, initialDelay: 1h, onNoData: Hold, prometheus: {source: other}, metrics: [{name: errors, query: up, condition: value < 9}]}");
    let mut silent = sim.clone();
    fail(&mut sim);
    after(&mut sim, 10, "Quarantined", "v1 v1 v1");
    assert!(sim.state.history.runs[0].reason.contains(METRIC));
    silent.set_policies([requiring(&format!("onNoData: Rollback, {QUERY}"))]);
    silent.stub_metric(METRIC, Some("prod1"), vec![QueryResult::Values(Vec::new())]);
    after(&mut silent, 30, "Quarantined", "v1 v1 v1");
}

#[test]
fn rule_76_edits_neither_reset_nor_suspend_the_analysis() {
    let edits: [fn(&mut Spec); 9] = [
        |spec| spec.analysis = Some("{interval: 3600}".to_owned()),
        |spec| spec.analysis = Some("{templates: [{templateName: absent}]}".to_owned()),
        |spec| spec.steps = "[{setWeight: 1}]".to_owned(),
        |spec| spec.stages = Some("[{name: other, targetClusters: [dev1]}]".to_owned()),
        |spec| spec.paused = true,
        |spec| spec.steps = "[{setWeight: 500}]".to_owned(),
        |spec| spec.image = None,
        |spec| select(spec, "dev"),
        |spec| select(spec, "none"),
    ];
    for (index, edit) in edits.into_iter().enumerate() {
        let mut sim = halfway();
        sim.edit(edit);
        sim.run_for(14);
        fail(&mut sim);
        sim.run_for(1);
        assert_eq!((sim.count_running("v1"), sim.state.header.revisions.quarantined().count()), (3, 1), "edit {index}");
    }
}

#[test]
fn rule_76_deselected_member_leaves_after_it_has_passed() {
    let mut sim = halfway();
    sim.edit(|spec| select(spec, "dev"));
    after(&mut sim, 14, WAITING, "v2 v2 v2");
    after(&mut sim, 1, "done", "v2 v2 v2");
    assert_eq!(sim.assignments.len(), 1);
}

#[test]
fn rule_76_reselecting_a_member_with_manifests_does_not_stop_decisions() {
    let mut sim = evasive();
    sim.edit(|spec| (spec.manifests, spec.steps) = (Some(config_maps(&["shop"])), "[{setWeight: 50}]".to_owned()));
    for envs in ["dev, prod", "prod", "dev, prod"] {
        sim.edit(|spec| select(spec, envs));
        sim.run_for(1);
    }
    fail(&mut sim);
    sim.run_for(10);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_76_superseded_revision_is_still_measured() {
    for (paused, envs, reason, tags) in [(true, "dev, prod", "Paused", "v1 v1 v1"), (false, "dev", "done", "v3 v1 v1")]
    {
        let mut sim = halfway();
        sim.edit(|spec| {
            (spec.image, spec.paused) = (Some("v3".to_owned()), paused);
            select(spec, envs);
        });
        fail(&mut sim);
        after(&mut sim, 5, reason, tags);
        assert!(!sim.state.header.revisions.is_quarantined(&sim.revision_of("v3")));
    }
}

#[test]
fn rule_76_later_runs_do_not_displace_an_unverified_one() {
    let mut sim = halfway();
    sim.edit(|spec| (spec.paused, spec.history_limit) = (true, Some(1)));
    for tag in 3..12 {
        sim.release_image(&format!("v{tag}"));
    }
    assert!(
        sim.state.runs.iter().any(|run| run.number == RunNumber::new(1)),
        "the run is kept while its members are measured"
    );
}

#[test]
fn rule_76_member_that_never_counts_as_healthy_rolls_back() {
    for (deadline, min_ready, is_failing) in [(60, 0, false), (86_400, 0, true), (86_400, 86_000, true)] {
        let mut sim = evasive();
        sim.edit(|spec| (spec.deadline_seconds, spec.min_ready_seconds) = (Some(deadline), Some(min_ready)));
        sim.agents.get_mut("prod1").unwrap().never_healthy = min_ready == 0;
        if is_failing {
            fail(&mut sim);
        }
        after(&mut sim, 1, "MemberHealth", "v2 v2 v2");
        sim.advance(600);
        sim.run_for(10);
        assert_eq!(sim.count_running("v1"), 3, "{deadline}: {}", sim.message());
    }
}

#[test]
fn rule_76_rollback_window_ignores_manual_mode() {
    let mut sim = evasive();
    sim.edit(|spec| spec.rollback = Some("{mode: Manual, window: 1h}".to_owned()));
    after(&mut sim, 45, "done", "v2 v2 v2");
    fail(&mut sim);
    after(&mut sim, 10, "Quarantined", "v1 v1 v1");
}

#[test]
fn rule_32_status_before_the_rollback_of_a_policy_is_no_hold() {
    let mut gated = measured("prod1 prod2", "[{setWeight: 50, pause: 600}]", QUERY);
    gated.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    gated.set_analysis("{interval: 10, failureLimit: 0, successRate: {}}");
    gated.stub_metric("success-rate", Some("prod1"), crate::simulation::metrics::of_thousand(0.0));
    fail(&mut gated);
    gated.settle();
    gated.advance(10);
    gated.measure();

    let mut overdue = evasive();
    overdue.agents.get_mut("prod1").unwrap().never_healthy = true;
    overdue.settle();
    overdue.advance(600);

    for mut sim in [gated, overdue] {
        assert_eq!(sim.condition("Stalled").status, Some(false), "{}", sim.message());
        sim.decide();
        assert_eq!(sim.phase(), Phase::RollingBack);
    }
}

#[test]
fn rule_83_member_that_has_passed_a_policy_may_have_a_burst_in_the_rollback_window() {
    for (failure_rate, reason, tags) in [(0.04, "done", "v2 v2 v2"), (0.5, "Quarantined", "v1 v1 v1")] {
        let mut sim = evasive();
        sim.set_policies([requiring("successRate: {}")]);
        sim.edit(|spec| spec.rollback = Some("{mode: Manual, window: 1h}".to_owned()));
        sim.start_traffic(&["prod1", "prod2"], 50.0, 0.0);
        after(&mut sim, 1000, "done", "v2 v2 v2");
        sim.start_traffic(&["prod1"], 50.0, failure_rate);
        after(&mut sim, 300, reason, tags);
    }
}

#[test]
fn rule_76_deletion_waits_for_the_verdict_within_a_bound() {
    let outage = vec![QueryResult::Unavailable("down".to_owned())];
    for (results, tag) in [(single_value(0.0), "v2"), (single_value(5.0), "v1"), (outage, "v1")] {
        let mut sim = halfway();
        sim.deleted = true;
        after(&mut sim, 1, WAITING, "v2 v2 v2");
        assert!(!sim.state.header.finalizer_released && sim.claimed_members().len() == 3);
        sim.stub_metric(METRIC, Some("prod1"), results);
        sim.run_to_completion();
        assert!(sim.state.is_fully_deleted() && sim.count_running(tag) == 3, "{tag}: {}", sim.message());
    }
}

#[test]
fn rule_76_removing_the_finalizer_rolls_back() {
    for is_observed in [true, false] {
        let mut sim = halfway();
        sim.lose_object();
        (sim.hub.finalizer_released, sim.hub.replaced) = (is_observed, true);
        after(&mut sim, 0, "done", "v1 v1 v1");
    }
}

/// Returns a rollout whose revision has succeeded on dev1, and that now selects production one member at a time.
fn widened(after_failure: bool) -> Simulation {
    let mut sim = evasive();
    sim.edit(|spec| (spec.max_concurrency, spec.soak_seconds) = (Some("1".to_owned()), Some(5)));
    sim.edit(|spec| select(spec, "dev"));
    after(&mut sim, 5, "done", "v2 v1 v1");
    if after_failure {
        sim.release_image("v3");
        sim.apply_action(ActionKind::Abort, "v3");
    }
    sim.edit(|spec| select(spec, "dev, prod"));
    sim
}

#[test]
fn rule_76_catch_up_is_measured_and_rolls_back_only_its_member() {
    for after_failure in [false, true] {
        let (mut sim, reason) = (widened(after_failure), |reason| if after_failure { "Quarantined" } else { reason });
        after(&mut sim, 25, reason(WAITING), "v2 v2 v1");
        fail(&mut sim);
        after(&mut sim, 20, reason("PolicyAnalysisFailed"), "v2 v1 v1");
        sim.stubbed_results.clear();
        sim.apply_action(ActionKind::Retry, "v2");
        after(&mut sim, 60, reason("done"), "v2 v2 v2");
    }
}

#[test]
fn rule_76_revert_does_not_confirm_an_unverified_catch_up() {
    let mut sim = widened(false);
    sim.run_for(5);
    sim.release_image("v3");
    sim.release_image("v2");
    fail(&mut sim);
    after(&mut sim, 10, "PolicyAnalysisFailed", "v2 v1 v1");
}

#[test]
fn rule_76_revert_needs_no_analysis() {
    let mut sim = halfway();
    sim.run_for(15);
    sim.release_image("v3");
    sim.stub_preflight("prod1", QueryResult::Failed("bad".to_owned()));
    sim.release_image("v2");
    sim.assert_fleet("done", "v2 v2 v2");
}

#[test]
fn rule_76_preflight_precedes_runs_and_catch_ups() {
    for (is_catch_up, tags) in [(false, "v1 v1 v1"), (true, "v2 v1 v1")] {
        let mut sim = if is_catch_up { widened(false) } else { evasive() };
        sim.stub_preflight("prod1", QueryResult::Failed("bad".to_owned()));
        after(&mut sim, 1, "QueryRejected", tags);
    }
}

#[test]
fn rule_76_payload_without_evidence_does_not_pass() {
    for (namespaces, reason) in [(&["shop"][..], HELD), (&["shop", "pay"], "PlaceholderUnresolved")] {
        let mut sim = evasive();
        sim.edit(|spec| spec.manifests = Some(config_maps(namespaces)));
        sim.stub_metric(METRIC, Some("prod1"), vec![QueryResult::Values(Vec::new())]);
        sim.run_for(40);
        assert_eq!((sim.reason(), sim.applied_members().contains("prod1")), (reason, reason == HELD));
    }
    for (idle, reason) in [(&["prod1"][..], "done"), (&["prod1", "prod2"], HELD)] {
        let mut sim = evasive();
        for name in idle {
            sim.agents.get_mut(*name).unwrap().desired = 0;
        }
        after(&mut sim, 40, reason, "v2 v2 v2");
    }
}

#[test]
fn rule_76_outage_holds_even_a_paused_rollout_without_a_rollback() {
    let mut sim = halfway();
    sim.edit(|spec| spec.paused = true);
    sim.stub_metric(METRIC, Some("prod1"), vec![QueryResult::Unavailable("down".to_owned())]);
    sim.advance(3600);
    after(&mut sim, 1, HELD, "v2 v2 v2");
    assert_eq!(sim.alerts().len(), 1);
}

#[test]
fn rule_76_unreachable_member_is_measured_when_it_returns() {
    let mut sim = halfway();
    sim.edit(|spec| spec.max_unreachable = Some("1".to_owned()));
    sim.set_unreachable("prod1");
    fail(&mut sim);
    after(&mut sim, 20, "done", "v2 v2 v2");
    sim.set_reachability("prod1", Reachability::Reachable);
    after(&mut sim, 1, "PolicyAnalysisFailed", "v2 v1 v2");
}

#[test]
fn rule_76_adopted_run_is_measured_again() {
    let mut sim = halfway();
    sim.lose_and_adopt();
    sim.resolve_hold(ActionKind::Resume);
    fail(&mut sim);
    after(&mut sim, 10, "Quarantined", "v1 v1 v1");
}

#[test]
fn rule_76_alerts_jobs_and_web_checks_decide() {
    let mut sim = evasive();
    sim.set_policies([requiring("alerts: {match: {severity: page}}")]);
    after(&mut sim, 29, WAITING, "v2 v2 v2");
    assert!(sim.state.watches_alerts());
    after(&mut sim.clone(), 1, "done", "v2 v2 v2");
    sim.fire_alert("1", &[("alertname", "Errors"), ("severity", "page"), ("cluster", "prod2")], 1);
    after(&mut sim, 0, "Quarantined", "v1 v1 v1");

    let web = "from: Member, metrics: [{name: errors, web: {url: 'http://checkout.shop/health'}, successCondition: result.ok}]";
    for fields in [JOB, web] {
        for (verdict, reason, tags) in [(Verdict::Pass, "done", "v2 v2 v2"), (Verdict::Fail, "Quarantined", "v1 v1 v1")]
        {
            let respond = |sim: &mut Simulation, member, verdict| {
                sim.stub_metric(METRIC, Some(member), vec![QueryResult::Finished(verdict, "evidence".to_owned())]);
            };
            let mut sim = evasive();
            sim.set_policies([requiring(fields)]);
            respond(&mut sim, "prod1", Verdict::Inconclusive);
            respond(&mut sim, "prod2", Verdict::Pass);
            after(&mut sim, 31, HELD, "v2 v2 v2");
            respond(&mut sim, "prod1", verdict);
            if fields == JOB {
                sim.apply_action(ActionKind::Retry, "v2");
            }
            after(&mut sim, 32, reason, tags);
            assert!(sim.samples.values().all(|sample| sample.check.is_none()), "a Job was not canceled");
        }
    }
}

#[test]
fn rule_76_policy_changes_apply_during_a_run() {
    let mut sim = evasive();
    sim.set_policies([]);
    sim.edit(|spec| spec.steps = "[{setWeight: 50, pause: 10}]".to_owned());
    sim.run_for(5);
    sim.set_policies([requiring(QUERY)]);
    after(&mut sim, 34, WAITING, "v2 v2 v2");
    sim.set_policies([requiring(&QUERY.replace("ns=", "namespace="))]);
    after(&mut sim, 15, WAITING, "v2 v2 v2");
    sim.set_policies([Policy { problem: Some(*resolve(ANALYSIS, "timerOnly: true").unwrap_err()), ..policy("prod") }]);
    after(&mut sim, 40, HELD, "v2 v2 v2");
    sim.set_policies([]);
    after(&mut sim, 0, "done", "v2 v2 v2");
}

#[test]
fn rule_76_unusable_analysis_is_a_problem() {
    for (analysis, fields, expected) in [
        (ANALYSIS.replace("slo", "absent"), QUERY, "not found"),
        (ANALYSIS.replace("max", "min"), QUERY, "requires max"),
        (ANALYSIS.replace("'1'}", "'1'}, {name: typo, value: a}"), QUERY, "not declared"),
        (ANALYSIS.replace("30", "0"), QUERY, "minDuration"),
        (ANALYSIS.to_owned(), "prometheus: {source: absent}", "not configured"),
        (ANALYSIS.to_owned(), "prometheus: {address: 'http://a'}", "allowedPrometheusOrigins"),
        (ANALYSIS.to_owned(), "compare: {with: NotYetUpdated, maxDrop: 1%}", "control group"),
        (ANALYSIS.to_owned(), "metrics: [{name: a, query: 'rate(a[1h])', condition: value < 1}]", "minDuration"),
    ] {
        let problem = resolve(&analysis, fields).unwrap_err().to_string();
        assert!(problem.contains(expected), "{problem}");
    }
}

#[test]
fn rule_76_expedite_needs_every_matching_policy() {
    let mut sim = evasive();
    sim.set_stages(&[("dev", "soak: 1h"), ("prod", "steps: [{setWeight: 50, pause: 1h}]")]);
    sim.edit(|spec| spec.queue = true);
    let lenient = Policy { allow_expedite: true, ..requiring(QUERY) };
    sim.set_policies([lenient.clone(), on_label("env", "prod", policy("strict"))]);
    sim.settle();
    let action = sim.submit_action(ActionKind::Expedite);
    after(&mut sim, 5, "Pause", "v2 v2 v1");
    assert!(sim.outcome_of(&action).contains("allowExpedite is not set in policy strict"));

    let mut queued = sim.clone();
    queued.release_image("v3");
    queued.apply_action(ActionKind::Expedite, "v3");
    queued.assert_fleet("Pause", "v2 v2 v1");

    sim.set_policies([lenient]);
    after(&mut sim, 0, WAITING, "v2 v2 v2");
    assert_eq!(sim.phase(), Phase::Succeeded);
    fail(&mut sim);
    after(&mut sim, 5, "Quarantined", "v1 v1 v1");
}

#[test]
fn rule_76_superseded_update_gets_its_full_deadline_after_a_closed_window() {
    let mut sim = staged("dev1 prod1", &[("dev", ""), ("prod", "")]);
    sim.gates = configured();
    sim.set_policies([requiring(QUERY)]);
    sim.run_until_assigned("prod1");
    sim.set_policies([on_label("env", "prod", closed("night", &[(0, DAY)])), requiring(QUERY)]);
    sim.settle();
    sim.set_stages(&[("dev", ""), ("prod", APPROVAL)]);
    sim.release_image("v3");
    sim.assert_fleet("Approval", "v3 v1");

    // The window opens, and the agent starts the update that was withheld.
    sim.advance(DAY);
    sim.send_report("prod1", ReportOutcome::Progressing);
    sim.settle();
    assert_eq!((sim.state.header.revisions.quarantined().count(), sim.status.run), (0, 2), "{:?}", sim.run_outcomes());
}

#[test]
fn rule_76_update_that_is_superseded_before_its_first_report_is_measured() {
    let mut sim = measured("prod1", "[{setWeight: 100}]", QUERY);
    sim.edit(|spec| spec.deadline_seconds = Some(DAY));
    sim.agents.get_mut("prod1").unwrap().never_healthy = true;
    sim.run_until_assigned("prod1");
    sim.edit(|spec| spec.paused = true);
    sim.release_image("v3");
    assert_eq!(sim.running_tags(), "v2");
    sim.stub_metric(METRIC, Some("prod1"), single_value(5.0));
    sim.advance(600);
    sim.run_for(30);
    assert_eq!(sim.running_tags(), "v1", "{}", sim.message());
}

#[test]
fn rule_77_deletion_does_not_roll_back_the_fleet_for_a_withheld_update() {
    let mut sim = second_member_assigned();
    sim.set_policies([freeze(), requiring(QUERY)]);
    sim.settle();
    sim.advance(3600);
    sim.deleted = true;
    sim.run_to_completion();
    assert_eq!(sim.running_tags(), "v2 v1", "prod1 has passed, and prod2 never had the revision");
}

#[test]
fn rule_77_deselected_member_does_not_get_its_withheld_update() {
    let mut sim = second_member_assigned();
    sim.set_policies([freeze(), requiring(QUERY)]);
    sim.settle();
    sim.select_only("prod1");
    sim.settle();
    sim.set_policies([requiring(QUERY)]);
    sim.run_for(40);
    sim.assert_fleet("done", "v2 v1");
}

#[test]
fn rule_77_deselected_member_leaves_after_its_update_was_recalled() {
    let mut sim = second_member_assigned();
    sim.send_report("prod2", ReportOutcome::Rejected);
    sim.set_policies([freeze(), requiring(QUERY)]);
    sim.settle();
    assert_eq!(sim.assignments["prod2"].spec.intent, Intent::Observe);
    sim.select_only("prod1");
    sim.settle();
    sim.set_policies([requiring(QUERY)]);
    sim.run_to_completion();
    sim.assert_fleet("done", "v2 v1");
    assert_eq!(sim.assignments.len(), 1);
}

#[test]
fn rule_76_deselecting_an_unreachable_member_unblocks_the_run() {
    let mut sim = second_member_assigned();
    sim.set_unreachable("prod2");
    sim.settle();
    sim.select_only("prod1");
    sim.run_to_completion();
    assert!(sim.state.accepted_revision().cloned().is_some(), "{}", sim.message());
}

#[test]
fn rule_77_alert_from_before_the_delivery_does_not_fail_the_required_analysis() {
    let mut sim = measured("prod1", "[{setWeight: 100}]", ALERTS);
    sim.run_until_assigned("prod1");
    sim.set_policies([freeze(), requiring(ALERTS)]);
    sim.settle();
    sim.advance(60);
    sim.fire_alert("1", &[("alertname", "Incident"), ("severity", "page"), ("cluster", "prod1")], 1);
    sim.advance(3600);
    sim.settle();
    sim.assert_fleet("Frozen", "v1");
    sim.set_policies([requiring(ALERTS)]);
    sim.run_for(40);
    sim.assert_fleet(HELD, "v2");
}

#[test]
fn rule_76_member_without_pods_does_not_pass_with_its_own_variables() {
    let mut sim = measured("prod1 prod2", "[{setWeight: 100}]", QUERY);
    sim.edit(|spec| {
        spec.image = Some("v2-${SITE}".to_owned());
        spec.substitute = Some("{SITE: '{{cluster}}'}".to_owned());
    });
    sim.agents.get_mut("prod1").unwrap().desired = 0;
    sim.run_for(40);
    assert_eq!(sim.running_tags(), "v2-prod1 v2-prod2");
    assert_ne!(sim.phase(), Phase::Succeeded, "nothing has measured the image of prod1");
}

#[test]
fn rule_76_member_without_pods_does_not_pass_with_its_own_variant() {
    let mut sim = evasive();
    crate::untested_content::set_variants(&mut sim, "v2");
    sim.set_label("prod1", "tier", "b");
    sim.agents.get_mut("prod1").unwrap().desired = 0;
    sim.run_for(40);
    assert_eq!(sim.reason(), HELD);
}

#[test]
fn rule_77_member_whose_update_was_canceled_is_updated_when_it_is_selected_again() {
    for is_unreachable in [false, true] {
        let mut sim = second_member_assigned();
        sim.edit(|spec| spec.soak_seconds = Some(3600));
        sim.set_policies([freeze(), requiring(QUERY)]);
        if is_unreachable {
            sim.set_unreachable("prod2");
        }
        sim.settle();
        sim.select_only("prod1");
        sim.settle();
        sim.edit(|spec| spec.soak_seconds = Some(0));
        sim.select_only("prod1 prod2");
        sim.settle();
        sim.set_reachability("prod2", Reachability::Reachable);
        sim.set_policies([requiring(QUERY)]);
        after(&mut sim, 90, "done", "v2 v2");
    }
}
