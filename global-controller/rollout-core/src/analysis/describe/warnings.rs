//! Findings that do not hold a run but may make its gate blind. The status and `plan` show the same warnings.

use std::collections::BTreeMap;

use super::alerts::describe_gap;
use super::preflight::describe_preflight;
use crate::analysis::assess::alert_coverage::AlertCoverage;
use crate::analysis::assess::alerts::{is_unattributed, list_matching};
use crate::common::{MemberName, Timestamp, format};
use crate::gate::{AlertRule, Evidence, Gate, PreflightOutcome, PreflightResult, QueryRanges};
use crate::model::{Inputs, Run, Step};

/// The maximum number of warnings, as set by the status schema.
const MAX_WARNINGS: usize = 8;

/// Returns the warnings about the run's gate.
pub(crate) fn gate_warnings(run: &Run, inputs: &Inputs) -> Vec<String> {
    let mut warnings = Vec::new();
    // A stage without a pause or soak never waits for its gate, so the gate cannot pass by mistake.
    if let Some(gate) = &run.gating.gate
        && run.measures_from(0)
    {
        warnings.extend(gate.alerts.iter().flat_map(|rule| alert_warnings(rule, inputs)));
        // Two alert rules without a watchdog have the same warning.
        warnings.dedup();
        warnings.extend(unread_alerts_warning(run, gate, inputs));
        warnings.extend(range_warning(run, gate));
    }
    warnings.extend(no_series_warnings(run, &inputs.evidence));
    warnings.iter().take(MAX_WARNINGS).map(|text| format::truncate_middle(text, format::MAX_MESSAGE_CHARS)).collect()
}

/// Returns the reasons why the gate could pass although an alert fires.
fn alert_warnings(rule: &AlertRule, inputs: &Inputs) -> Vec<String> {
    let label = &rule.cluster_label;
    let unattributed = list_matching(rule, inputs).find(|alert| is_unattributed(rule, alert, inputs)).map(|alert| {
            let name = alert.name();
            format!("Alert {name} matches but cannot fail the gate: its label {label} names no MemberCluster. Check spec.analysis.alerts.clusterLabel.")
        });
    let unverified =
        "The alert gate also passes if Prometheus sends no alerts to Alertmanager. Set spec.analysis.alerts.watchdog.";
    unattributed.into_iter().chain(rule.watchdog.is_none().then(|| unverified.to_owned())).collect()
}

/// Returns a warning while a pause runs and Alertmanager cannot be read. At its end, that becomes a hold.
fn unread_alerts_warning(run: &Run, gate: &Gate, inputs: &Inputs) -> Option<String> {
    run.phase.ends_at().filter(|ends_at| *ends_at > inputs.now)?;
    let gap = AlertCoverage::of(&gate.alerts, inputs).find_gap(&[], Timestamp::MIN)?;
    gap.verdict().map(|_| format!("Alerts may be missed: {}.", describe_gap(&gap).text_with_remedy()))
}

/// Returns a warning if a default query cannot pass in time, such as one that reads `[10m]` in a pause of one minute
/// (rule 25). A rollout's own query would make the spec invalid instead.
fn range_warning(run: &Run, gate: &Gate) -> Option<String> {
    let (pause, total) = Step::pause_bounds(&run.stage_spec().steps, run.stage_spec().soak_seconds)?;
    let problem = gate.metrics.iter().find_map(|metric| {
        let mut queries = metric.rule.templates().into_iter();
        queries.find_map(|query| QueryRanges::of(query).problem(metric.schedule.longest_range(pause), total))
    })?;
    Some(format!("A query in gates.successRate of the controller configuration {problem}."))
}

/// Returns a warning for each distinct empty result of the run's preflights (rule 26). If the same metric is empty on
/// 50 clusters, they share one warning.
fn no_series_warnings(run: &Run, evidence: &Evidence) -> Vec<String> {
    let mut by_detail: BTreeMap<&str, (Vec<&MemberName>, &PreflightResult)> = BTreeMap::new();
    for (member, result) in evidence.update_preflights() {
        // The repeat of an incomplete preflight has other queries, which may still find series.
        if result.gate.run == run.number && result.is_complete() && result.outcome == PreflightOutcome::NoSeries {
            let (members, _) = by_detail.entry(&result.detail).or_insert((Vec::new(), result));
            members.push(member);
        }
    }
    let warnings = by_detail.values().map(|(members, result)| {
        format!(
            "The preflight found no series {}. Unless the revision adds them, the gate has no data: check the metric \
             name and the labels in the query (plan --verbose shows it).",
            describe_preflight(members, result).text
        )
    });
    warnings.collect()
}

/// Returns a warning if the first member to be updated reports a workload without a readiness probe (rule 28).
pub(crate) fn readiness_probe_warning(members: &[MemberName], inputs: &Inputs) -> Option<String> {
    let member = members.first()?;
    let (_, report) = inputs.report(member)?;
    report.workload.as_ref()?.lacks_readiness_probe.then(|| {
        format!(
            "A workload on cluster {member} has no readiness probe, so its pods count as healthy as soon as they start"
        )
    })
}
