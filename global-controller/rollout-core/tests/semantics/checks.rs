//! Checks that run once per pause, the warm-up time, and metrics with their own schedules.

use std::collections::BTreeSet;

use crds::CheckOperation::{self, Cancel, DryRun, Poll, Start};
use crds::{ActionKind, Check, CheckSpec, GateMode, Phase, QueryResult, Verdict};
use rollout_core::{QueryTarget, Reachability};

use crate::simulation::Simulation;
use crate::simulation::metrics::{canaries, single_value, unconfigured};
use crate::simulation::policies::freeze;
use crate::simulation::stages::staged;

const JOB: &str =
    "{name: smoke, job: {spec: {template: {spec: {containers: [{name: test, args: ['$A {{cluster}}']}]}}}}}";

/// Returns two canaries in a pause of 20s with a Job that is running. The hub has no Prometheus.
fn with_job(settings: &str) -> Simulation {
    let mut sim = canaries(20, &format!("{{metrics: [{JOB}], {settings}}}"));
    sim.gates = unconfigured(GateMode::Hold);
    respond(&mut sim, &["m1", "m2"], &QueryResult::Running("1 pod".to_owned()));
    sim.settle();
    sim
}

fn finished(verdict: Verdict) -> QueryResult {
    QueryResult::Finished(verdict, "evidence".to_owned())
}

fn respond(sim: &mut Simulation, members: &[&str], result: &QueryResult) {
    for member in members {
        sim.stub_metric("smoke", Some(member), vec![result.clone()]);
    }
}

fn due_calls(sim: &Simulation) -> impl Iterator<Item = Check> + use<> {
    let queries = sim.due_measurements().requests.into_iter().flat_map(|request| request.queries);
    queries.filter(|query| query.target == QueryTarget::Member("m1".to_owned())).filter_map(|query| Some(*query.check?))
}

/// Runs the simulation and returns the calls to the agent of m1.
fn calls(sim: &mut Simulation, seconds: i64) -> Vec<Check> {
    let mut calls = Vec::new();
    for _ in 0..seconds {
        sim.advance(1);
        calls.extend(due_calls(sim));
        sim.measure();
        sim.settle();
    }
    calls
}

/// Like `calls`, but returns only the operations, with consecutive polls as one.
fn operations(sim: &mut Simulation, seconds: i64) -> Vec<CheckOperation> {
    let mut operations: Vec<_> = calls(sim, seconds).iter().map(|call| call.operation).collect();
    operations.dedup_by(|next, previous| (*next, *previous) == (Poll, Poll));
    operations
}

#[test]
fn rule_67_pause_waits_for_every_job_and_starts_each_once() {
    let mut sim = with_job("minSamples: 3, interval: 5");
    assert_eq!(operations(&mut sim, 40), [Start, Poll]);
    assert_eq!(sim.reason(), "Measurement");
    assert!(sim.message().contains("metric smoke is running on cluster m1"), "{}", sim.message());
    sim.start_term();
    respond(&mut sim, &["m1"], &finished(Verdict::Pass));
    assert_eq!(calls(&mut sim, 120).len(), 1, "a finished Job is not polled again");
    assert_eq!(sim.applied_members().len(), 2);
    respond(&mut sim, &["m2", "m3", "m4"], &finished(Verdict::Pass));
    assert_eq!(operations(&mut sim, 60), [Cancel, Start, Cancel], "the soak has a Job of its own");
    assert_eq!((sim.reason(), sim.due_measurements().next_at), ("done", None));
}

#[test]
fn rule_67_only_an_unconfirmed_start_is_repeated() {
    let (mut sim, outage) = (with_job("onNoData: Rollback"), QueryResult::Unavailable("no response".to_owned()));
    respond(&mut sim, &["m1"], &outage);
    let starts = calls(&mut sim, 30);
    assert!(starts.len() > 1 && starts.iter().all(|call| call.operation == Start && *call == starts[0]));
    assert!(
        matches!(&starts[0].spec, CheckSpec::Job(job) if job.spec.contains("$A m1") && job.metadata.namespace == "shop")
    );
    respond(&mut sim, &["m1"], &QueryResult::Running(String::new()));
    assert_eq!(operations(&mut sim, 30), [Start, Poll]);
    for result in [outage, single_value(1.0).remove(0)] {
        respond(&mut sim, &["m1"], &result);
        assert_eq!(operations(&mut sim, 60), [Poll]);
        assert_eq!(sim.reason(), "GateInconclusive");
    }
}

#[test]
fn rule_67_failed_job_rolls_back_and_other_jobs_are_canceled_when_reachable() {
    let mut sim = with_job("failureLimit: 3");
    sim.run_for(2);
    sim.set_unreachable("m1");
    respond(&mut sim, &["m2"], &finished(Verdict::Fail));
    assert_eq!(operations(&mut sim, 10), []);
    assert_eq!(sim.phase(), Phase::Failed);
    sim.set_reachability("m1", Reachability::Reachable);
    respond(&mut sim, &["m1"], &QueryResult::Unavailable("no response".to_owned()));
    assert_eq!(operations(&mut sim, 15), [Cancel, Cancel]);
    respond(&mut sim, &["m1"], &QueryResult::DONE);
    assert_eq!(operations(&mut sim, 30), [Cancel]);
}

#[test]
fn rule_67_inconclusive_job_holds_at_once_and_runs_again_after_a_retry() {
    let mut sim = with_job("onNoData: Rollback");
    respond(&mut sim, &["m1"], &finished(Verdict::Inconclusive));
    let first = calls(&mut sim, 5);
    assert_eq!((sim.reason(), sim.phase()), ("GateInconclusive", Phase::Holding));
    assert_eq!(operations(&mut sim, 60), []);
    respond(&mut sim, &["m1", "m2", "m3", "m4"], &finished(Verdict::Pass));
    sim.submit_action(ActionKind::Retry);
    sim.settle();
    let second: Vec<_> = calls(&mut sim, 30).into_iter().map(|call| (call.operation, call.id == first[0].id)).collect();
    assert_eq!(second, [(Cancel, true), (Start, false), (Cancel, false), (Start, false)]);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_67_job_runs_in_each_pause_and_the_soak_but_not_in_the_rollback_window() {
    let mut sim = with_job("");
    sim.edit(|spec| (spec.soak_seconds, spec.rollback) = (Some(10), Some("{window: 1h}".to_owned())));
    respond(&mut sim, &["m1", "m2", "m3", "m4"], &finished(Verdict::Pass));
    assert_eq!(
        operations(&mut sim, 120),
        [Start, Cancel, Start, Cancel, Start, Cancel],
        "the edit repeats the first pause"
    );
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_67_job_is_canceled_when_the_analysis_drops_it() {
    let mut sim = with_job("");
    sim.run_for(3);
    sim.edit(|spec| spec.analysis = Some("{alerts: {match: {severity: critical}}}".to_owned()));
    sim.settle();
    let is_obsolete = |sim: &Simulation| sim.due_measurements().obsolete.iter().any(|key| key.encode() == "smoke");
    assert!(!is_obsolete(&sim));
    assert_eq!(operations(&mut sim, 5), [Cancel]);
    assert!(is_obsolete(&sim));
}

#[test]
fn rule_26_preflight_only_dry_runs_a_job() {
    let mut sim = canaries(20, &format!("{{successRate: {{}}, metrics: [{JOB}]}}"));
    sim.stub_preflight("m1", QueryResult::Failed("Jobs are not enabled".to_owned()));
    sim.settle();
    assert_eq!(operations(&mut sim, 6), [DryRun]);
    assert_eq!((sim.reason(), sim.applied_members()), ("QueryRejected", BTreeSet::new()));
}

#[test]
fn rule_67_job_cannot_leave_the_namespaces_of_the_payload() {
    let in_namespace = |namespace: &str| {
        format!("{{metrics: [{}]}}", JOB.replace("job: {", &format!("job: {{metadata: {{namespace: '{namespace}'}}, ")))
    };
    assert_eq!(canaries(20, &in_namespace("bank")).rollout().unwrap_err()[0].field, "spec.analysis.metrics[smoke]");
    let mut sim = canaries(20, &in_namespace("{{workload}}"));
    assert_eq!(operations(&mut sim, 10), []);
    assert_eq!((sim.reason(), sim.applied_members()), ("PlaceholderUnresolved", BTreeSet::new()));

    // The author of a spec without a payload needs no permission in the run's namespace, so the run ignores its analysis.
    let mut sim = with_job("initialDelay: 5");
    let pipeline = sim.state.run().unwrap().pipeline.clone();
    sim.edit(|spec| (spec.image, spec.analysis) = (None, Some(in_namespace("shop"))));
    sim.settle();
    assert_eq!(sim.state.run().unwrap().pipeline, pipeline);
}

#[test]
fn job_without_a_pause_runs_in_the_default_soak() {
    let mut sim = canaries(0, &format!("{{metrics: [{JOB}]}}"));
    sim.settle();
    assert_eq!((sim.reason(), sim.due_measurements().requests.len()), ("Soak", 4));
}

#[test]
fn rule_23_initial_delay_outlasts_a_shorter_pause() {
    let mut sim = with_job("initialDelay: 1m");
    respond(&mut sim, &["m1", "m2"], &finished(Verdict::Pass));
    assert_eq!((operations(&mut sim, 59), sim.reason()), (vec![], "Measurement"));
    assert_eq!((operations(&mut sim, 1), sim.reason()), (vec![Start], "Soak"));
}

#[test]
fn rule_23_errors_during_the_initial_delay_do_not_count() {
    for (later_failure_rate, phase) in [(0.0, Phase::Succeeded), (0.1, Phase::RolledBack)] {
        let mut sim = canaries(60, "{initialDelay: 30, interval: 10}");
        sim.start_traffic(&["m3", "m4"], 100.0, 0.0);
        sim.start_traffic(&["m1", "m2"], 100.0, 0.5);
        sim.run_for(30);
        sim.start_traffic(&["m1", "m2"], 100.0, later_failure_rate);
        sim.run_for(30);
        sim.run_through_soak();
        assert_eq!(sim.phase(), phase, "{}", sim.message());
    }
}

#[test]
fn rule_23_metric_overrides_the_schedule_of_the_analysis() {
    let metric =
        "{name: load, query: 'rate(a[2m])', condition: value < 1, initialDelay: 2m, interval: 5, failureLimit: 2}";
    let mut sim = canaries(60, &format!("{{successRate: {{}}, metrics: [{metric}]}}"));
    sim.stub_metric("load", None, single_value(2.0));
    sim.run_for(134);
    assert_eq!(sim.reason(), "Measurement");
    sim.run_for(1);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn name_success_rate_is_reserved_only_beside_the_built_in_metric() {
    let metrics = "metrics: [{name: success-rate, query: up, condition: value > 0}]";
    assert!(canaries(20, &format!("{{{metrics}}}")).rollout().is_ok());
    assert!(canaries(20, &format!("{{successRate: {{}}, {metrics}}}")).rollout().is_err());
}

#[test]
fn rule_71_hold_after_a_retry_is_reported_again() {
    let mut sim = with_job("");
    respond(&mut sim, &["m1"], &finished(Verdict::Inconclusive));
    sim.run_for(10);
    sim.submit_action(ActionKind::Retry);
    sim.run_for(10);
    assert_eq!(
        sim.notifications
            .iter()
            .filter(|sent| sent.event == rollout_core::NotificationEvent::OnHold && sent.reason == "GateInconclusive")
            .count(),
        2
    );
}

#[test]
fn rule_59_expedite_says_that_it_skips_jobs() {
    let mut sim = with_job("");
    sim.run_for(3);
    let action = sim.submit_action(ActionKind::Expedite);
    sim.settle();
    assert!(sim.outcome_of(&action).contains("analysis Jobs"), "{}", sim.outcome_of(&action));
    assert_eq!(operations(&mut sim, 30), [Cancel]);
}

#[test]
fn rule_67_spec_without_the_namespace_of_the_run_cannot_add_a_job() {
    let mut sim = canaries(60, "");
    sim.settle();
    sim.edit(|spec| (spec.image, spec.analysis) = (None, Some(format!("{{metrics: [{JOB}]}}"))));
    sim.settle();
    // Measurements continue while the spec is invalid.
    sim.edit(|spec| spec.deadline_seconds = Some(0));
    assert_eq!(operations(&mut sim, 10), []);
}

#[test]
fn rule_59_rollback_window_of_an_expedited_run_outlasts_the_initial_delay() {
    let mut sim = canaries(20, "{initialDelay: 1m, metrics: [{name: load, query: up, condition: value < 1}]}");
    sim.stub_metric("load", None, single_value(2.0));
    sim.settle();
    sim.submit_action(ActionKind::Expedite);
    sim.run_for(170);
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_67_added_job_needs_the_approvals_and_windows_of_a_new_run() {
    let mut sim = staged("m1", &[("m", "approvalBefore: Required, soak: 600")]);
    sim.settle();
    sim.apply_action(ActionKind::Approve, "v2");
    sim.set_policies([freeze()]);
    sim.set_analysis(&format!("{{metrics: [{JOB}]}}"));
    for is_approved in [false, true] {
        assert!(calls(&mut sim, 30).iter().all(|call| call.operation != Start));
        assert_eq!(sim.approve_if_waiting(), !is_approved);
    }
    sim.set_policies([]);
    assert!(calls(&mut sim, 30).iter().any(|call| call.operation == Start));
}

#[test]
fn rule_67_last_known_cause_outlives_the_deadline_unless_the_job_recovered() {
    let stalled = crds::Diagnosis { verdict: None, message: "ImagePullBackOff".to_owned(), evidence: None };
    for (between, is_kept) in
        [(QueryResult::Unavailable("no response".to_owned()), true), (QueryResult::Running(String::new()), false)]
    {
        let mut sim = with_job("");
        calls(&mut sim, 5);
        respond(&mut sim, &["m2"], &finished(Verdict::Pass));
        for result in [QueryResult::Diagnosed(stalled.clone()), between, finished(Verdict::Inconclusive)] {
            respond(&mut sim, &["m1"], &result);
            calls(&mut sim, 60);
        }
        assert_eq!(sim.reason(), "GateInconclusive");
        assert_eq!(sim.message().contains("ImagePullBackOff"), is_kept, "{}", sim.message());
    }
}
