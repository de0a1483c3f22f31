//! Sorts the series of a stage by whether the gate waits for them (rules 26, 95 and 96).

use std::collections::BTreeSet;

use crds::Verdict;

use crate::analysis::series::list::list_series;
use crate::analysis::series::run::AnalysisRun;
use crate::analysis::series::state::{PodScope, Series};
use crate::analysis::series::timing::TWO_SCRAPES;
use crate::common::Timestamp;
use crate::gate::Rule;
use crate::model::{Inputs, RolloutState};

/// The series of a stage's reachable members.
pub(super) struct SortedSeries<'a> {
    /// The series without those of workloads that serve no requests, unless a member has no other.
    pub judged: Vec<Series<'a>>,
    /// The series that no user has asked for, and that have nothing to measure.
    pub skipped: Vec<Series<'a>>,
    /// The series that have exceeded their failure limit, whether or not they are judged.
    pub failed: Vec<Series<'a>>,
}

pub(super) fn sort_series<'a>(active: &AnalysisRun<'a>, state: &RolloutState, inputs: &'a Inputs) -> SortedSeries<'a> {
    let mut all_series = list_series(active, state, inputs);
    let failed = all_series.iter().filter(|series| series.exceeds_failure_limit()).cloned().collect();
    // What a series showed before its data stopped is no evidence any more, unless it had failed.
    for series in &mut all_series {
        if let Some(stand_in) = series.data_end.and_then(|data| data.stand_in.as_deref())
            && series.expects_requests(active)
            && !series.exceeds_failure_limit()
        {
            series.sample = Some(stand_in);
            series.latest = Some(stand_in);
        }
    }
    remove_idle(&mut all_series, is_idle);
    let skipped = all_series.extract_if(.., |series| is_skipped(series)).collect();
    all_series.retain(|series| !is_accepted_without_data(series));
    // A user who drains a cluster and cordons it does not expect requests there.
    all_series.retain(|series| {
        let lacks_requests = series.latest.is_some_and(|latest| latest.history.finding.lacks_requests());
        !(lacks_requests && series.key.member.as_ref().is_some_and(|member| inputs.is_cordoned(member)))
    });
    // A duration passes without requests, so it is no evidence by itself.
    if all_series.iter().all(|one| one.metric.rule.max_slowdown().is_some() && one.verdict() == Some(Verdict::Pass)) {
        all_series.clear();
    }
    SortedSeries { judged: all_series, skipped, failed }
}

/// Removes the series that are `is_idle`, except on a member whose workloads all are.
pub(super) fn remove_idle<'a>(all_series: &mut Vec<Series<'a>>, is_idle: impl Fn(&Series<'a>) -> bool) {
    let mut ignored = BTreeSet::new();
    for siblings in
        all_series.chunk_by(|one, next| one.metric.name == next.metric.name && one.key.member == next.key.member)
    {
        for idle in siblings.iter().filter(|series| is_idle(series)) {
            if siblings.iter().any(|other| other.workload != idle.workload && !is_idle(other)) {
                ignored.insert(idle.key.clone());
            }
        }
    }
    all_series.retain(|series| !ignored.contains(&series.key));
}

/// Returns whether the workload has too few requests to wait for, and neither fails them nor has fallen silent.
fn is_idle(series: &Series<'_>) -> bool {
    let Some(sample) = series.sample.filter(|sample| sample.verdict == Verdict::NoData) else { return false };
    let is_known = sample.has_requests() || sample.history.is_serving == Some(false);
    series.is_optional() && !sample.history.rate.is_over_budget() && is_known
}

/// Returns whether the workload has lost its requests, and a user has accepted that.
fn is_accepted_without_data(series: &Series<'_>) -> bool {
    let lacks_data = series.latest.is_some_and(|latest| latest.verdict == Verdict::NoData);
    let has_fallen_silent =
        series.latest.is_some_and(|latest| latest.history.silent_since.is_some() && !latest.total_is_empty);
    // If prod was drained and a user resumed, it needs no requests. The same `resume` does not cover a workload whose series
    // are merely absent, which may be a fault of the monitoring.
    series.is_waived
        && lacks_data
        && (series.has_lost_traffic() || has_fallen_silent || series.scope == PodScope::Canary)
}

/// Returns whether the series is implied and has no data, and nothing shows that it should have.
///
/// A queue worker has no request series. A web server that hangs has none either, but its baseline has.
pub(super) fn is_skipped(series: &Series<'_>) -> bool {
    let Some(latest) = series.latest.filter(|latest| latest.verdict == Verdict::NoData) else { return false };
    let had_data = series.baseline.is_some_and(|baseline| match series.metric.rule {
        Rule::SuccessRate { min_requests, .. } => baseline.requests.total >= f64::from(min_requests),
        _ => true,
    });
    let has_served = had_data || latest.history.passed_at.is_some() || latest.history.finding.lacks_requests();
    series.is_implied() && !has_served && !series.has_failures()
}

/// Returns whether a skipped series was still without data at the end of its pause.
pub(super) fn has_had_time_to_appear(series: &Series<'_>, ends_at: Option<Timestamp>, state: &RolloutState) -> bool {
    let previous = series.key.member.as_ref().and_then(|member| state.members.get(member)?.previous());
    let is_installed = series.run.payload.manifests().is_some() && previous.is_some_and(|one| one.revision.is_none());
    let is_new = is_installed || previous.is_some_and(|previous| !previous.healthy);
    // A workload that did not run before has no baseline, and one minute may bring only the first of its scrapes.
    let needs_scrapes = is_new && !series.run.pipeline.stage_at(series.stage).has_own_pause();
    let earliest = if needs_scrapes { series.since + TWO_SCRAPES } else { series.since };
    series.latest.zip(ends_at).is_some_and(|(latest, ends_at)| latest.at >= ends_at.max(earliest))
}
