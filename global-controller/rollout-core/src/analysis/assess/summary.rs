//! What a gate that passes has checked, and what it has not.

use std::collections::BTreeSet;

use crds::MeasuredWorkload;

use crate::analysis::series::run::AnalysisRun;
use crate::analysis::series::state::Series;
use crate::common::MemberName;
use crate::gate::{Gate, Metric};

/// The evidence for a pass.
#[derive(Clone)]
pub(crate) struct PassSummary<'a> {
    /// The first series, success rate and duration.
    pub quoted: Vec<Series<'a>>,
    /// The number of other series that have passed.
    pub others: usize,
    /// The workloads that were judged on no member.
    pub idle: Vec<MeasuredWorkload>,
    /// The members whose duration would be checked if they had a baseline for it.
    pub untimed: BTreeSet<MemberName>,
    pub skipped_checks: Option<SkippedChecks>,
    /// The members that are undecided, and that the gate does not wait for (rule 92).
    pub undecided: BTreeSet<MemberName>,
}

/// The checks of the default gate that a success rate lacks by its settings.
#[derive(Clone, Copy)]
pub(crate) enum SkippedChecks {
    Duration,
    /// The client errors and the traffic.
    Traffic,
    DurationAndTraffic,
}

/// Summarizes the `passed` series of a gate, beside which it has `left` some undecided ones.
pub(super) fn summarize_pass<'a>(
    active: &AnalysisRun<'_>,
    passed: &[&Series<'a>],
    left: &[&Series<'a>],
) -> PassSummary<'a> {
    let is_rate = |series: &&&Series<'_>| series.metric.rule.is_success_rate();
    let duration = passed.iter().skip(1).find(|series| series.metric.rule.max_slowdown().is_some());
    // The message must say if only gross faults were checked.
    let quiet = passed.iter().filter(is_rate).find(|series| series.is_quiet);
    let rate = quiet.or_else(|| passed.iter().find(is_rate));
    let other = passed.first().filter(|series| !is_rate(series));
    let quoted: Vec<_> = [other, rate, duration].into_iter().flatten().copied().cloned().collect();
    let mut rates = active.gate.metrics.iter().filter(|metric| metric.rule.is_success_rate());
    PassSummary {
        others: passed.len().saturating_sub(quoted.len()),
        quoted,
        idle: list_idle_workloads(active, passed),
        untimed: list_untimed_members(active, passed),
        skipped_checks: rates.find_map(|rate| find_skipped_checks(&active.gate, rate)),
        undecided: left.iter().filter_map(|series| series.key.member.clone()).collect(),
    }
}

pub(crate) fn find_skipped_checks(gate: &Gate, rate: &Metric) -> Option<SkippedChecks> {
    // The built-in queries beside a user's own make up for what those lack.
    let built_in = gate.metrics.iter().find(|metric| metric.built_in.is_some() && metric.rule.is_success_rate());
    let is_timed = |one: &Metric| gate.duration_of(one).is_some() && one.is_per_member();
    match (built_in.is_some(), built_in.is_some_and(|one| is_timed(one)) || is_timed(rate)) {
        (true, true) => None,
        (true, false) => Some(SkippedChecks::Duration),
        (false, true) => Some(SkippedChecks::Traffic),
        (false, false) => Some(SkippedChecks::DurationAndTraffic),
    }
}

fn list_idle_workloads(active: &AnalysisRun<'_>, passed: &[&Series<'_>]) -> Vec<MeasuredWorkload> {
    let Some(rate) = passed.iter().find(|series| series.is_optional()) else { return Vec::new() };
    let workloads = active.run.workloads_of(&rate.metric, rate.variant).into_iter();
    workloads.filter(|workload| passed.iter().all(|series| series.workload != *workload)).flatten().collect()
}

fn list_untimed_members(active: &AnalysisRun<'_>, passed: &[&Series<'_>]) -> BTreeSet<MemberName> {
    let duration = active.gate.metrics.iter().find(|metric| metric.rule.max_slowdown().is_some());
    let Some(rate_name) = duration.map(|duration| duration.rate_name()) else { return BTreeSet::new() };
    let rates = passed.iter().filter(|series| series.metric.name == rate_name);
    let untimed = rates.filter(|series| series.baseline.is_none_or(|baseline| baseline.duration.is_none()));
    untimed.filter_map(|series| series.judged_member()).cloned().collect()
}
