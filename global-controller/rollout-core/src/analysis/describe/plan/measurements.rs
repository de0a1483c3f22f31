//! Summarizes what the preflight of a plan has found for each workload: its convention, traffic and lag, and the checks that apply.

use crds::{PlanResponse, PlannedMeasurement, RequestMetrics};

use crate::analysis::assess::summary::find_skipped_checks;
use crate::analysis::describe::missing_series::{CHECK_SCRAPING, describe_mismatch};
use crate::analysis::describe::numbers::format_number;
use crate::analysis::describe::report::describe_skipped_checks;
use crate::analysis::describe::series::format_workload;
use crate::analysis::series::rates::list_rate_series;
use crate::common::{Diagnosis, MemberName, format};
use crate::gate::{Baseline, Gate, Metric, PreflightResult, Search};
use crate::model::{Inputs, Run};

/// What the preflight of one member found for one workload.
struct Found<'a> {
    member: &'a MemberName,
    preflight: &'a PreflightResult,
    baseline: &'a Baseline,
}

impl Found<'_> {
    fn has_series(&self) -> bool {
        self.baseline.mismatch.is_none() && (self.baseline.discovery.is_confirmed || self.baseline.period.is_some())
    }

    /// Returns whether the queries were answered, and the search found nothing either.
    fn has_nothing(&self) -> bool {
        let is_answered = !self.preflight.outcome.is_error();
        let has_hint = self.baseline.discovery.found.is_some() || self.baseline.mismatch.is_some();
        // The search runs only for the built-in queries, after the common names have failed.
        let has_searched = self.baseline.discovery.search != Search::Common;
        is_answered && self.preflight.lacks_series && has_searched && !has_hint
    }
}

/// Adds the workloads of the current stage of `run`. The evidence in `inputs` has the preflights of its `members`.
pub(super) fn add_measurements(run: &Run, members: &[MemberName], inputs: &Inputs, plan: &mut PlanResponse) {
    let Some(gate) = &run.gating.gate else { return };
    let mut groups: Vec<(String, &Metric, Vec<Found<'_>>)> = Vec::new();
    for member in members {
        let Some(preflight) = inputs.evidence.preflight_of(member) else { continue };
        for series in list_rate_series(run, member, inputs) {
            let Some(baseline) = preflight.baselines.get(&series.name) else { continue };
            let workload = series.workload.as_ref().map_or_else(|| format::workload(&run.payload), format_workload);
            let workload = workload + &format::in_stage(run.stage_name());
            let found = Found { member, preflight, baseline };
            match groups.iter_mut().find(|(name, metric, _)| *name == workload && metric.name == series.metric.name) {
                Some((.., all)) => all.push(found),
                None => groups.push((workload, series.metric, vec![found])),
            }
        }
    }
    for (workload, metric, all) in groups {
        let mut parts = Vec::new();
        let (measured, others): (Vec<_>, Vec<_>) = all.iter().partition(|found| found.has_series());
        if !measured.is_empty() {
            parts.extend([describe_queries(metric, &measured), describe_traffic(&measured), describe_lag(&measured)]);
            parts.push(describe_checks(gate, metric, &measured));
        }
        let problem = describe_problem(metric, &others, inputs);
        parts.extend(problem.iter().map(|problem| problem.text.clone()));
        let fix = problem.and_then(|problem| problem.remedy).map(|remedy| remedy.to_string());
        let request_metrics = classify_request_metrics(&all);
        plan.measurements.push(PlannedMeasurement { workload, summary: parts.join("; "), fix, request_metrics });
    }
}

/// Returns whether the gate would measure a series on one of the `members` that no preflight has looked for.
pub(crate) fn has_unchecked_member(run: &Run, members: &[MemberName], inputs: &Inputs) -> bool {
    members.iter().any(|member| {
        let preflight = inputs.evidence.preflight_of(member);
        let all_series = list_rate_series(run, member, inputs);
        all_series.iter().any(|series| preflight.is_none_or(|one| !one.baselines.contains_key(&series.name)))
    })
}

fn classify_request_metrics(all: &[Found<'_>]) -> RequestMetrics {
    if all.iter().any(Found::has_series) {
        RequestMetrics::Found
    } else if all.iter().all(Found::has_nothing) {
        RequestMetrics::Absent
    } else {
        RequestMetrics::Unknown
    }
}

fn describe_queries(metric: &Metric, measured: &[&Found<'_>]) -> String {
    let found = measured.iter().filter_map(|one| metric.instrumentation(one.baseline.discovery));
    let mut names: Vec<String> = found.map(|one| format!("{:?} convention ({one})", one.convention())).collect();
    names.sort();
    names.dedup();
    if names.is_empty() { "own queries".to_owned() } else { names.join(", ") }
}

fn describe_traffic(measured: &[&Found<'_>]) -> String {
    let rates = measured.iter().map(|one| one.baseline.period.map_or(0.0, |period| period.request_rate()));
    let round = |rate: f64| format_number(if rate < 10.0 { (rate * 100.0).round() / 100.0 } else { rate.round() });
    let lowest = round(rates.clone().fold(f64::INFINITY, f64::min));
    let highest = round(rates.fold(0.0, f64::max));
    let range = if lowest == highest { lowest } else { format!("{lowest} to {highest}") };
    format!("{range} requests per second per cluster")
}

fn describe_lag(measured: &[&Found<'_>]) -> String {
    if measured.iter().any(|one| one.baseline.is_lag_unknown) {
        return "lag not checked: the source has no recent up or target_info under its cluster label".to_owned();
    }
    match measured.iter().map(|one| one.preflight.lag_seconds).max().unwrap_or(0) {
        0 => "data on time".to_owned(),
        seconds => format!("data up to {} late", format::duration(seconds.into())),
    }
}

fn describe_checks(gate: &Gate, metric: &Metric, measured: &[&Found<'_>]) -> String {
    let mut checks = if metric.rule.ignores_server_errors() { Vec::new() } else { vec!["server errors"] };
    if metric.built_in.is_some() {
        checks.extend(["client errors", "traffic"]);
    }
    let mut skipped = Vec::from_iter(find_skipped_checks(gate, metric).map(describe_skipped_checks));
    if gate.duration_of(metric).is_some() {
        let untimed = measured.iter().filter(|one| one.baseline.period.is_none_or(|period| period.duration.is_none()));
        let untimed: Vec<&MemberName> = untimed.map(|one| one.member).collect();
        if untimed.len() < measured.len() {
            checks.push("duration");
        }
        if !untimed.is_empty() {
            skipped
                .push(format!("duration not checked on {}: too few timed requests", format::named_clusters(&untimed)));
        }
    } else if gate.metrics.iter().all(|metric| metric.built_in.is_none()) {
        skipped.push("add successRate.duration to check the duration".to_owned());
    }
    [vec![format!("checks {}", checks.join(", "))], skipped].concat().join("; ")
}

/// Describes the members on which the workload has no requests. It has a remedy unless the gate would ignore that.
fn describe_problem(metric: &Metric, others: &[&Found<'_>], inputs: &Inputs) -> Option<Diagnosis> {
    let first = others.first()?;
    let clusters = format::named_clusters(&others.iter().map(|one| one.member).collect::<Vec<_>>());
    if first.preflight.outcome.is_error() {
        let problem = Diagnosis::new(format!("the queries fail on {clusters}: {}", first.preflight.detail));
        return Some(problem.with_remedy("Check the metric source", None));
    }
    let context = format!("no requests on {clusters}");
    let problem = match &first.baseline.mismatch {
        Some(mismatch) => describe_mismatch(mismatch, metric, first.member, inputs).with_context(&context),
        None if first.preflight.lacks_series => Diagnosis::new(context).with_remedy(CHECK_SCRAPING, None),
        None => Diagnosis::new(context),
    };
    Some(if metric.is_implied { Diagnosis::new(format!("{}; not measured there", problem.text)) } else { problem })
}
