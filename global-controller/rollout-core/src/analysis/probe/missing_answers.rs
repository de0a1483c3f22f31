//! What a measurement needs to know if answers are missing: whether that may fail its member, and what other clusters show (rule 82).

use std::collections::BTreeMap;

use crate::analysis::series::run::{AnalysisRun, round_window};
use crate::analysis::series::state::{PodScope, Series};
use crate::analysis::series::unchanged::UnchangedSample;
use crate::common::{MemberName, Timestamp};
use crate::gate::baseline::{BASELINE_SECONDS, BaselinePeriod};
use crate::gate::shortfall::{FleetTraffic, PeerRates};
use crate::gate::traffic::{TrafficFinding, TrafficTest};
use crate::gate::{Sample, SeriesName};
use crate::model::Inputs;
use crate::model::run::subject::Subject;

/// The clusters that the series of a stage are compared with.
pub(super) struct Fleet<'a> {
    /// Some members without the revision.
    pub unchanged: &'a [&'a MemberName],
    /// The result of [`list_fleet_traffic`].
    pub traffic: BTreeMap<SeriesName, FleetTraffic>,
}

/// Returns the traffic of the other clusters, for each workload that lacks answers in a series of the `updated` or updating clusters.
pub(super) fn list_fleet_traffic(
    updated: [&[Series<'_>]; 2],
    sample: &UnchangedSample<'_>,
) -> BTreeMap<SeriesName, FleetTraffic> {
    let mut gaps: BTreeMap<SeriesName, bool> = BTreeMap::new();
    for series in updated.into_iter().flatten() {
        if let Some(traffic) = find_shortfall(series) {
            *gaps.entry(series.rate_series()).or_default() |= traffic.has_gap && traffic.has_served;
        }
    }
    let sum_up = |(name, has_gap): (SeriesName, bool)| {
        let unchanged = sample.members.iter().flat_map(|member| sample.list_series(member));
        let unchanged = unchanged.filter(|one| one.key.name == name);
        let unchanged: Vec<_> = unchanged.filter_map(|one| find_rates(one.latest?, one.baseline.period?)).collect();
        let is_peer = |one: &&Series<'_>| one.key.name == name && !one.key.is_canary && find_shortfall(one).is_none();
        let updated: Vec<_> = updated.into_iter().flatten().filter(is_peer).filter_map(find_updated_rates).collect();
        let others = sample.state.plan.len().saturating_sub(1);
        let fleet = FleetTraffic::of_peers(&unchanged, &updated, others, has_gap);
        (name, fleet)
    };
    gaps.into_iter().map(sum_up).collect()
}

fn find_updated_rates(series: &Series<'_>) -> Option<PeerRates> {
    let rates = find_rates(series.latest?, series.baseline?)?;
    // Pods that are being replaced hide some requests, which would cancel the gain of other clusters.
    Some(if series.is_updating() { PeerRates { latest: rates.latest.max(rates.usual), ..rates } } else { rates })
}

fn find_rates(latest: &Sample, baseline: BaselinePeriod) -> Option<PeerRates> {
    let TrafficTest { latest_rate, usual_rate, .. } = latest.history.traffic;
    let latest = latest_rate.filter(|_| usual_rate > 0.0)?;
    Some(PeerRates { latest, usual: usual_rate, baseline: baseline.successful_rate })
}

/// Returns the test of a series that lacked answers in its last measurement.
pub(super) fn find_shortfall(series: &Series<'_>) -> Option<TrafficTest> {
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
        return (series.scope == PodScope::Updated && series.pods.is_some()).then_some(window);
    }
    // One pod's share is small, so it takes all the time since the canary fell silent to show whether that is missing.
    let silence = find_shortfall(series)?.missing_for() + series.metric.schedule.rate_window();
    let age = at.saturating_since(series.since + series.metric.schedule.initial_delay());
    Some(round_window(silence.min(age).as_secs(), BASELINE_SECONDS))
}
