//! Finds out whether the clusters without the revision have begun to fail (rule 92).

use super::table::UnchangedClusters;
use crate::analysis::series::unchanged::{UnchangedSample, UnchangedSeries};
use crate::common::MemberName;
use crate::gate::finding::Finding;
use crate::gate::{Evidence, Sample, SeriesKey};

/// How many times its earlier error rate is a new fault. Errors that began two minutes before the update fill a fifth of a baseline.
const NEW_FAULT_FACTOR: f64 = 5.0;

/// Most clusters without the revision have begun to fail since the run's first update.
#[derive(Clone, Default)]
pub(crate) struct Spreading<'a> {
    /// The worst of their series.
    pub worst: Option<(SeriesKey, &'a Sample)>,
}

/// Returns whether any unchanged cluster of any run looks bad.
pub(crate) fn is_any_suspect(evidence: &Evidence) -> bool {
    evidence.series.iter().any(|(key, sample)| key.is_unchanged() && sample.history.finding >= Finding::Suspect)
}

/// Returns the findings of the sample, and what to quote if they are bad. A cluster that had no requests, or is not measured
/// yet, is left out.
pub(super) fn assess_unchanged<'a>(sample: &UnchangedSample<'a>) -> (UnchangedClusters, Spreading<'a>) {
    let findings = sample.members.iter().filter_map(|member| find_member_finding(sample, member)).collect();
    let all_series = sample.members.iter().rev().flat_map(|member| sample.list_series(member));
    let counted = all_series.filter_map(|series| {
        let latest = find_evidence(&series)?;
        (!has_earlier_fault(&series, latest)).then_some((series.key, latest))
    });
    let worst = counted.max_by_key(|(_, latest)| latest.history.finding);
    (UnchangedClusters { sample: findings, remaining: sample.remaining, total: sample.total }, Spreading { worst })
}

fn find_member_finding(sample: &UnchangedSample<'_>, member: &MemberName) -> Option<Finding> {
    let findings = sample.list_series(member).into_iter().filter_map(|series| {
        let latest = find_evidence(&series)?;
        Some(if has_earlier_fault(&series, latest) { Finding::Passing } else { latest.history.finding })
    });
    findings.max()
}

/// Returns the latest measurement, or what says that the data has stopped since (rule 95).
fn find_evidence<'a>(series: &UnchangedSeries<'a>) -> Option<&'a Sample> {
    series.data_end.and_then(|data| data.stand_in.as_deref()).or(series.latest)
}

/// Returns whether a series only goes on failing as it did before the first update.
fn has_earlier_fault(series: &UnchangedSeries<'_>, latest: &Sample) -> bool {
    let baseline = series.baseline;
    let history = &latest.history;
    // A duration also passes while no requests are timed.
    let has_recovered =
        if series.metric.rule.is_success_rate() { history.passed_at.is_some() } else { history.has_met_baseline };
    if baseline.fault.is_none() || has_recovered || history.finding.lacks_requests() {
        return false;
    }
    let earlier_rate = baseline.period.map_or(0.0, |period| 1.0 - period.requests.success_rate());
    !history.rate.measured().exceeds(NEW_FAULT_FACTOR * earlier_rate)
}
