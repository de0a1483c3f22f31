//! The sentences about one series, which say where it is measured and quote its latest evidence.

use crds::{MeasuredWorkload, Verdict};

use super::reading::describe_earlier_failures;
use crate::analysis::series::state::{PodScope, Series};
use crate::common::format;
use crate::model::run::subject::Subject;

/// Ends the description of a failure that holds an earlier run of a pipeline instead of rejecting it.
pub(super) const AMBIGUOUS_SUFFIX: &str =
    "; it names no cluster, so a later revision may be the cause. If it is not, roll this one back";

/// Formats a workload as "Deployment shop/checkout".
pub(crate) fn format_workload(MeasuredWorkload { kind, namespace, name }: &MeasuredWorkload) -> String {
    format!("{kind} {namespace}/{name}")
}

/// Formats the message for a query that finds no requests to a healthy workload.
fn describe_no_requests(series: &Series<'_>) -> String {
    let location = series.key.member.as_ref().map(|member| format!(" on cluster {member}")).unwrap_or_default();
    let workload = series.workload.as_ref().map_or_else(|| format::workload(&series.run.payload), format_workload);
    let pods = if series.scope == PodScope::Canary { "the canary pods of " } else { "" };
    let failures = describe_earlier_failures(series.latest.and_then(|latest| latest.history.rate.find_failures()));
    format!("no requests to {pods}{workload} found{location}{failures}")
}

/// Formats where the series is measured, such as " on cluster staging". A fleet-wide series names its stage.
fn format_location(series: &Series<'_>) -> String {
    let cluster = match (&series.key.member, &series.run.stage_at(series.stage).name) {
        (Some(cluster), _) => format!(" on cluster {cluster}"),
        (None, stage) if stage.is_empty() => String::new(),
        (None, stage) => format!(" in stage {stage}"),
    };
    let workload = series.workload.as_ref().filter(|_| series.has_siblings);
    let workload = workload.map(|workload| format!(" for {}", format_workload(workload))).unwrap_or_default();
    let is_in_window = series.subject == Subject::Window && series.run.is_finished();
    let period = if is_in_window { " during the rollback window" } else { "" };
    let pods = match series.scope {
        PodScope::Updated => "",
        PodScope::Mixed => " across the canary and the old pods",
        PodScope::Canary => " in the pod canary",
    };
    format!("{workload}{pods}{cluster}{period}")
}

/// Formats the latest measurement: "metric latency passed on cluster staging (0.1, expected value < 0.25)".
pub(crate) fn describe_series(series: &Series<'_>) -> String {
    let text = describe_sample(series);
    match series.data_end.filter(|data| data.is_late() && !data.is_too_old()) {
        Some(data) => format!("{text}; its data is {} late", format::duration(data.lag().as_secs())),
        None => text,
    }
}

fn describe_sample(series: &Series<'_>) -> String {
    let name = &series.metric.name;
    let location = format_location(series);
    let Some(sample) = series.sample else { return format!("metric {name} has not been measured{location} yet") };
    if sample.total_is_empty && !sample.queries.is_empty() {
        return format!("metric {name} has no data: {}", describe_no_requests(series));
    }
    let outcome = match sample.verdict {
        _ if series.is_running() => "is running",
        Verdict::Pass => "passed",
        Verdict::Fail => "failed",
        Verdict::Inconclusive => "is inconclusive",
        Verdict::NoData if series.has_failures() => "has failures, but too few requests for a verdict",
        Verdict::NoData => "has no data",
    };
    let is_excused = series.is_ambiguous && sample.verdict == Verdict::Fail;
    let doubt = if is_excused { AMBIGUOUS_SUFFIX } else { "" };
    format!("metric {name} {outcome}{location} ({}){doubt}", sample.detail)
}

/// Formats the latest measurement in any gate, without its verdict: "metric mean-duration on cluster staging (mean 40ms,
/// baseline 20ms)".
pub(crate) fn describe_latest(series: &Series<'_>) -> String {
    let detail = series.latest.map_or("", |latest| &latest.detail);
    format!("metric {}{} ({detail})", series.metric.name, format_location(series))
}

/// Formats a series that exceeded its failure limit: "metric success-rate failed on cluster staging (96.96%,
/// minimum 99.5%, 998 requests)".
pub(crate) fn describe_failed_series(series: &Series<'_>) -> String {
    let Some(sample) = series.latest else { return describe_series(series) };
    let limit = series.metric.failure_limit();
    let prefix = if sample.verdict == Verdict::Fail { "" } else { "latest measurement: " };
    let counts = if limit > 0 {
        format!("; {} failed measurements, {limit} allowed", sample.history.failures)
    } else {
        String::new()
    };
    let circumstance = match (series.is_unreachable(), &series.key.member) {
        (true, Some(_)) => " while its agent was unreachable",
        (true, None) => " while the agents were unreachable",
        (false, _) if series.judged_member().is_some() && series.attempt.has_failed_once() => {
            ", for the second time in this run"
        }
        (false, _) if series.is_updating() => " during its update",
        (false, _) => "",
    };
    let location = format_location(series);
    format!("metric {} failed{location} ({prefix}{}{counts}){circumstance}", series.metric.name, sample.detail)
}

/// Formats a series that has not failed, but still lacks some of its `required` measurements.
pub(crate) fn describe_progress(series: &Series<'_>, required: u32) -> String {
    if series.metric.rule.runs_once() {
        return describe_series(series);
    }
    format!("{}; {} of {required} measurements taken", describe_series(series), series.count_with_data().min(required))
}
