//! Computes when each series of a gate is measured.

use std::collections::BTreeMap;

use crds::RollbackMode;

use super::cancel::awaits_cancellation;
use super::data_checks::Slot;
use super::missing_answers::Fleet;
use super::request::{DueMeasurements, MeasurementRequest};
use super::revision_pods::select_revision_pods;
use super::series_queries::{Peers, Slowdown, build_request};
use crate::analysis::series::run::{AnalysisRun, MAX_WAITING_WINDOW_SECONDS};
use crate::analysis::series::state::{PodScope, Series};
use crate::common::{TimeDelta, Timestamp};
use crate::gate::evidence::check::CheckPhase;
use crate::gate::queries::ranges::Timing;
use crate::gate::{GateId, Metric, QueryRanges, SeriesKey};
use crate::model::run::subject::Subject;
use crate::model::{Inputs, RolloutState};
use crate::planning::policy::next_policy_edge;

/// The shortest and the longest time between polls of a check. Each poll writes a sample, so the time grows.
const POLL_INTERVALS: [TimeDelta; 2] = [TimeDelta::from_secs(2), TimeDelta::from_secs(30)];

/// Adds the series of one gate to `measured`, and their requests to `due`.
pub(super) fn add_series(
    active: &AnalysisRun<'_>,
    mut all_series: Vec<Series<'_>>,
    fleet: &Fleet<'_>,
    state: &RolloutState,
    inputs: &Inputs,
    measured: &mut BTreeMap<SeriesKey, GateId>,
    due: &mut DueMeasurements,
) {
    select_revision_pods(&mut all_series, inputs);
    let mut ranges = BTreeMap::new();
    let now = inputs.now;
    // A canary must not make the test of its whole workload less sensitive than it is without `pods`.
    let rates =
        all_series.iter().filter(|series| series.metric.rule.is_success_rate() && series.scope != PodScope::Canary);
    // The more series are tested, the more often chance makes one of them look bad (rule 23).
    let rate_count =
        u32::try_from(rates.count().max(active.run.stages.iter().map(|stage| stage.reached).sum())).unwrap_or(u32::MAX);
    let slowdowns = Slowdown::list(&all_series, now);
    for series in &all_series {
        // A run and the rollback window of the one before can have the same series for the rollout as a whole.
        if measured.insert(series.key.clone(), active.id).is_some()
            || awaits_cancellation(&series.key, Some(active.id), inputs)
        {
            continue;
        }
        if let Some(member) = series.find_blocked_job(inputs) {
            if let Some(edge) = next_policy_edge(active.run, member, inputs) {
                due.wake_at(edge);
            }
            continue;
        }
        let Some(wanted) = due_at(active, series) else { continue };
        let Slot { due_at, at } = Slot::of(wanted, series.metric.schedule.interval(), series.data_end, now);
        due.wake_at(if due_at <= now { next_measurement_at(active, series, now) } else { due_at });
        if due_at <= now {
            let metric = &series.metric;
            let scan = || metric.rule.templates().into_iter().map(QueryRanges::of).collect::<Vec<_>>();
            let ranges = ranges.entry(&metric.name).or_insert_with(scan);
            let key = Slowdown::key(series);
            let traffic = fleet.traffic.get(&key.0).copied().unwrap_or_default();
            let peers = Peers { rate_count, slowdown: slowdowns.get(&key), unchanged: fleet.unchanged, fleet: traffic };
            let request =
                build_request(series, at, active, peers, blip_seconds(ranges, active, metric, now), state, inputs);
            let range_violation = check_ranges(ranges, series, &request, state, inputs);
            due.requests.push(MeasurementRequest { range_violation, ..request });
        }
    }
}

/// Returns for how long one blip stays in the range of a query, if the default `failureLimit` excuses that (rule 23).
fn blip_seconds(ranges: &[QueryRanges], active: &AnalysisRun<'_>, metric: &Metric, now: Timestamp) -> i64 {
    if !active.is_waiting(now) || !metric.tolerates_blips() {
        return 0;
    }
    let longest = ranges.iter().map(|ranges| ranges.longest_range(active.max_window_seconds(metric, now))).max();
    longest.unwrap_or(0).min(MAX_WAITING_WINDOW_SECONDS.into())
}

/// Returns why the queries of a request, which read `ranges`, would not measure the new revision (rule 25).
fn check_ranges(
    ranges: &[QueryRanges],
    series: &Series<'_>,
    request: &MeasurementRequest,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<String> {
    let run = series.run;
    // A series without a member includes the new revision from the first update in its stage.
    let changed_at = if let Some(member) = &series.key.member {
        state.members.get(member).map(|record| record.assigned_at)
    } else {
        let records =
            state.records_in(run).filter(|(name, record)| inputs.stage_of(run, name, Some(record)) == series.stage);
        records.map(|(_, record)| record.assigned_at).min()
    };
    let changed = (request.at - changed_at.flatten().unwrap_or(run.started_at)).as_secs();
    let timing = Timing { now: request.at.as_secs(), window: request.window_seconds, changed };
    ranges.iter().find_map(|ranges| ranges.violation(timing)).map(|violation| format!("the query {violation}"))
}

/// Returns whether a series has failed, and the next decision rolls its member back. Another measurement would replace the
/// evidence for that, and with it the reason (rule 92).
fn awaits_rollback(active: &AnalysisRun<'_>, series: &Series<'_>) -> bool {
    let is_automatic = active.subject == Subject::Run && active.run.rules.mode == RollbackMode::Automatic;
    is_automatic && series.exceeds_failure_limit() && !series.is_unreachable() && !active.is_outweighed()
}

/// Returns the time at which a series is next measured, or `None` if it needs no more measurements.
fn due_at(active: &AnalysisRun<'_>, series: &Series<'_>) -> Option<Timestamp> {
    if awaits_rollback(active, series) {
        return None;
    }
    let Series { ref metric, sample, since, first_at, .. } = *series;
    let next = match sample {
        Some(sample) if sample.check_phase() == Some(CheckPhase::Finished) => return None,
        Some(sample) if metric.rule.runs_once() => return Some(next_measurement_at(active, series, sample.at)),
        Some(sample) => next_measurement_at(active, series, sample.at),
        None if metric.rule.runs_once() => first_at,
        // After a pause, the schedule continues from the last measurement of that pause. So it does if the data has yet to reach
        // the start of this one.
        None if active.is_outside_pause || series.is_late() => {
            next_measurement_at(active, series, series.latest.map_or(first_at, |latest| latest.at))
        }
        None => next_measurement_at(active, series, first_at),
    };
    // The end of the pause does not shorten the warm-up time. Most updates are over within one interval, and cost no query.
    let wait = metric.first_measurement_seconds(if series.is_updating() { u32::MAX } else { 0 });
    Some(next.max(since + TimeDelta::from_secs(wait.into())))
}

/// Returns the time of the next measurement or poll. `previous_at` is the time of the previous one, or the start of the
/// schedule. There is always one at the end of the pause.
fn next_measurement_at(active: &AnalysisRun<'_>, series: &Series<'_>, previous_at: Timestamp) -> Timestamp {
    let interval = series.metric.schedule.interval();
    let latest = previous_at + interval + interval / 2;
    let on_common_schedule = latest - (latest - active.id.started_at).rem_euclid(interval);
    // Members become healthy at different times. A common schedule lets them share rounds and batched queries.
    if active.is_outside_pause {
        return on_common_schedule;
    }
    let [min_poll, max_poll] = POLL_INTERVALS;
    let poll = series
        .sample
        .map_or(TimeDelta::ZERO, |sample| TimeDelta::from_secs(sample.unknown.into()))
        .clamp(min_poll, max_poll);
    let next = match series.data_end {
        // Each member's data is late at other times, which would otherwise give each a schedule of its own.
        Some(_) => on_common_schedule,
        None if series.metric.rule.runs_once() => previous_at + poll,
        None => previous_at + interval,
    };
    active.ends_at.filter(|ends_at| previous_at < *ends_at).map_or(next, |ends_at| ends_at.min(next))
}
