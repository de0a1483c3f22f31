//! What a measurement needs to know if answers are missing: whether that may fail its member, and what other clusters show (rule 82).

use std::collections::BTreeMap;

use crate::analysis::series::run::{AnalysisRun, round_window};
use crate::analysis::series::state::{PodScope, Series};
use crate::analysis::series::unchanged::UnchangedSample;
use crate::common::Timestamp;
use crate::gate::SeriesName;
use crate::gate::baseline::BASELINE_SECONDS;
use crate::gate::shortfall::FleetTraffic;
use crate::gate::traffic::{TrafficFinding, TrafficTest};
use crate::model::Inputs;
use crate::model::run::subject::Subject;

/// Returns the traffic of the other clusters, for each workload that lacks answers in one of the series.
pub(super) fn list_fleet_traffic(
    all_series: &[Series<'_>],
    sample: &UnchangedSample<'_>,
) -> BTreeMap<SeriesName, FleetTraffic> {
    let mut gaps: BTreeMap<SeriesName, bool> = BTreeMap::new();
    for series in all_series {
        if let Some(traffic) = find_shortfall(series) {
            *gaps.entry(series.rate_series()).or_default() |= traffic.has_gap && traffic.has_served;
        }
    }
    let sum_up = |(name, has_gap): (SeriesName, bool)| {
        let unchanged = sample.members.iter().flat_map(|member| sample.list_series(member));
        let tests =
            unchanged.filter(|series| series.key.name == name).filter_map(|one| Some(one.latest?.history.traffic));
        let rates: Vec<_> =
            tests.filter(|one| one.usual_rate > 0.0).map(|one| (one.latest_rate, one.usual_rate)).collect();
        let fleet = FleetTraffic::of_sample(&rates, sample.state.plan.len().saturating_sub(1), has_gap);
        (name, fleet)
    };
    gaps.into_iter().map(sum_up).collect()
}

/// Returns the test of a series that lacked answers in its last measurement.
fn find_shortfall(series: &Series<'_>) -> Option<TrafficTest> {
    series.latest.map(|latest| latest.history.traffic).filter(|traffic| traffic.finding != TrafficFinding::Usual)
}

/// Returns whether missing answers can fail the member of a series `at` a time.
pub(super) fn may_fail_by_silence(
    series: &Series<'_>,
    active: &AnalysisRun<'_>,
    at: Timestamp,
    inputs: &Inputs,
) -> bool {
    let Some(member) = &series.key.member else { return false };
    // With the `Recreate` strategy, no pod answers for a while.
    let has_pods =
        || inputs.reports.get(member).and_then(|report| report.workload.as_ref()).is_some_and(|one| one.keeps_capacity);
    active.subject != Subject::Window
        && !series.run.gating.waivers.silence
        && !series.run.stage().is_expedited
        && !inputs.is_cordoned(member)
        && at >= active.grace_ends_at()
        && (!series.is_updating() || has_pods())
}

/// Returns the range of the query for all pods of a workload, if its series needs one. `window` is that of the series.
pub(super) fn find_all_pods_range(series: &Series<'_>, window: i64, at: Timestamp) -> Option<i64> {
    if series.scope != PodScope::Canary {
        // Pods that drain slowly keep their clients.
        return series.pods.is_some().then_some(window);
    }
    // One pod's share is small, so it takes all the time since the canary fell silent to show whether that is missing.
    let silence = find_shortfall(series)?.missing_for() + series.metric.schedule.rate_window();
    let age = at.saturating_since(series.since + series.metric.schedule.initial_delay());
    Some(round_window(silence.min(age).as_secs(), BASELINE_SECONDS))
}
