//! Decides whether the metrics of unreachable members reject a revision (rule 37).
//!
//! The agent may be unreachable because of the hub, or because its cluster is going down. The second must not count against the
//! revision, so these series need more evidence than others, and never delay or advance a run.

use std::collections::BTreeSet;

use crds::Verdict;

use crate::analysis::series::list::list_series;
use crate::analysis::series::run::AnalysisRun;
use crate::analysis::series::state::Series;
use crate::analysis::series::timing::SCRAPE_INTERVAL;
use crate::gate::{QueryRanges, View};
use crate::model::{Inputs, RolloutState};

/// How long Prometheus returns the last sample of a series that has ended without a staleness marker.
const LOOKBACK_SECONDS: i64 = 300;

/// Returns one of the `unreachable` series whose failure an outage of its cluster does not explain.
pub(super) fn find_unreachable_failure<'s, 'a>(
    active: &AnalysisRun<'_>,
    unreachable: &'s [Series<'a>],
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<&'s Series<'a>> {
    // A series starts from its last ordinary sample, but a failure needs a measurement from the time without contact.
    let mut measured = unreachable.iter().filter_map(|series| inputs.evidence.series.get(&series.key));
    measured.find(|sample| sample.history.has_failed && sample.verdict == Verdict::Fail)?;
    let mut candidates: Vec<_> =
        unreachable.iter().filter(|one| one.exceeds_failure_limit() && is_failing(one)).collect();
    let is_storm = is_disconnection_widespread(state, inputs);
    // The series of one metric and workload fail or pass together, so one of each is enough.
    let mut seen = BTreeSet::new();
    candidates
        .retain(|one| (is_storm || has_outlasted_range(active, one, inputs)) && seen.insert(one.key.across_members()));
    let reachable = if candidates.is_empty() { Vec::new() } else { list_series(active, state, inputs) };
    candidates.into_iter().find(|candidate| {
        let is_peer = |series: &&Series<'_>| series.key.across_members() == candidate.key.across_members();
        let peers = unreachable.iter().chain(&reachable).filter(is_peer);
        2 * peers.clone().filter(|series| is_failing(series)).count() > peers.count()
    })
}

/// Returns whether a series has not passed, since its member's last contact, for longer than the last errors of a cluster
/// that went down would show.
fn has_outlasted_range(active: &AnalysisRun<'_>, series: &Series<'_>, inputs: &Inputs) -> bool {
    let Series { ref metric, latest: Some(latest), .. } = *series else { return false };
    let window = active.max_window_seconds(metric, inputs.now);
    let shortest = if metric.rule.counts_requests() { window } else { LOOKBACK_SECONDS };
    let ranges = metric.rule.templates().into_iter().map(|query| QueryRanges::of(query).longest_range(window));
    let last_contact = inputs.evidence.series.get(&series.key.in_view(View::Updated)).map(|sample| sample.at);
    let since = last_contact.max(latest.history.passed_at).map_or(series.since, |at| at.max(series.since));
    (latest.at - since).as_secs() > ranges.fold(shortest, i64::max) + SCRAPE_INTERVAL.as_secs()
}

/// Returns whether the latest measurement failed for another reason than missing requests.
fn is_failing(series: &Series<'_>) -> bool {
    series.latest.is_some_and(|latest| latest.verdict == Verdict::Fail) && !series.has_lost_traffic()
}

/// Returns whether so many members are out of contact that the hub is a likelier cause than their clusters. An outage of
/// one region can take down most of a fleet, but rarely nine tenths.
fn is_disconnection_widespread(state: &RolloutState, inputs: &Inputs) -> bool {
    let count = state.plan.iter().filter(|name| !inputs.is_reachable(name)).count();
    count > 1 && 10 * count > 9 * state.plan.len()
}
