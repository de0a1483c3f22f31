//! Measures the sample of clusters without the revision (rule 92).

use std::sync::Arc;

use super::data_checks::{CheckedSeries, DataCheck, Slot};
use super::names::{NamedTemplates, Span};
use super::preflight::{Preflight, repeat_at};
use super::request::{DueMeasurements, MeasurementRequest, Observed, SeriesContext, SeriesProbe};
use crate::analysis::series::rates::list_rate_series_in;
use crate::analysis::series::run::round_window;
use crate::analysis::series::unchanged::{UnchangedSample, UnchangedSeries};
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::{DataEnd, SeriesKey};
use crate::model::placeholders::QueryScope;

/// The least time between two measurements. An outage that is younger cannot fail an updated cluster yet.
const SHORTEST_GAP: TimeDelta = TimeDelta::from_secs(5);

/// Adds the requests that are due, and returns the keys of all series that are measured.
pub(super) fn add_due(sample: &UnchangedSample<'_>, due: &mut DueMeasurements) -> Vec<SeriesKey> {
    let now = sample.inputs.now;
    // Sharing the rounds of the updated clusters lets both share queries, and shows the same moment of an outage.
    let has_round =
        due.requests.iter().any(|request| request.gate.run == sample.run.number && request.probe().is_some());
    let mut keys = Vec::new();
    for member in &sample.members {
        add_baselines_if_due(sample, member, due);
        for series in sample.list_series(member) {
            let interval = series.metric.schedule.interval();
            let longest_gap = interval + interval / 2;
            let gap = if has_round { SHORTEST_GAP } else { longest_gap };
            let late = series.data_end.filter(|data| data.is_late());
            let lag = late.map_or(TimeDelta::ZERO, DataEnd::rounded_lag);
            let measured_at = series.latest.map_or(sample.measurable_since(member), |latest| latest.at);
            // While the data stalls, its lag grows, and only a check shows that it flows again.
            let check_at = late.map_or(Timestamp::MAX, |data| data.checked_at() + longest_gap);
            let due_after = |gap| match late {
                Some(data) if data.is_too_old() => check_at,
                _ => check_at.min(measured_at + lag + gap),
            };
            let mut next_at = due_after(longest_gap);
            if due_after(gap) <= now {
                let at = (now - lag).max(measured_at + SHORTEST_GAP).min(now);
                due.requests.extend(build_request(sample, member, &series, at));
                next_at = now + longest_gap;
            }
            due.wake_at(next_at);
            keys.push(series.key);
        }
    }
    keys
}

fn add_baselines_if_due(sample: &UnchangedSample<'_>, member: &MemberName, due: &mut DueMeasurements) {
    let UnchangedSample { run, state, inputs, since, .. } = *sample;
    let Some(gate) = sample.gate_of(member) else { return };
    let now = inputs.now;
    let at = match sample.find_preflight(member) {
        Some(last) if last.has_unread_baseline() => repeat_at(last) + TimeDelta::from_secs(last.delay_seconds.into()),
        Some(last) if last.is_complete() => return,
        _ => now,
    };
    let all_series = list_rate_series_in(run, &gate, member, inputs);
    let data_ends = all_series.iter().filter_map(|series| inputs.evidence.data_end(&series.name, member));
    let arrivals =
        data_ends.filter(|data| !data.is_too_old()).map(|data| Slot::of(since, SHORTEST_GAP, Some(data), now).due_at);
    let at = arrivals.fold(at, Timestamp::max);
    if at > now {
        return due.wake_at(at);
    }
    let request =
        Preflight::for_baselines(run, &gate, state, inputs).request_baselines(sample.preflight_key(member), since);
    due.requests.extend(request.map(|request| MeasurementRequest { gate: sample.gate_id(), ..request }));
}

fn build_request(
    sample: &UnchangedSample<'_>,
    member: &MemberName,
    series: &UnchangedSeries<'_>,
    at: Timestamp,
) -> Option<MeasurementRequest> {
    let UnchangedSample { run, state, inputs, .. } = *sample;
    let since = sample.measurable_since(member);
    let UnchangedSeries { metric, baseline, .. } = series;
    let discovery = baseline.discovery;
    let elapsed = (at - since).max(TimeDelta::from_secs(1));
    let window_seconds = round_window(elapsed.as_secs(), metric.schedule.rate_window_seconds());
    let gate = sample.gate_id();
    let scope =
        QueryScope { rollout: &state.header.name, member: Some(member), pods: None, window_seconds, gate: Some(gate) };
    let NamedTemplates { names, templates } =
        NamedTemplates::of_requests(metric, discovery, Span::Window).and_successful(metric, discovery);
    let context = SeriesContext {
        rate_count: u32::try_from(sample.members.len()).ok()?,
        discovery,
        baseline: baseline.period,
        // A cluster that joins the sample at night has not lost the traffic of noon.
        is_baseline_stale: series.latest.is_none() && sample.is_baseline_old(),
        assigned_at: since,
        may_hold: true,
        expects_requests: true,
        ..SeriesContext::apart(Observed::Unchanged, run, gate)
    };
    let probe = SeriesProbe { key: series.key.clone(), metric: Arc::clone(metric), names, context, unresolved: None };
    let workload = series.workload.as_ref();
    let checked = CheckedSeries { metric, name: &series.rate_series, workload, discovery, member };
    Some(MeasurementRequest {
        data_checks: DataCheck::of(checked, at, run, inputs).into_iter().collect(),
        queries: run.render_series(metric, workload, &templates, scope, inputs).ok()?,
        // A measurement subtracts `initialDelay`, but these pods have no warm-up.
        window_seconds: (elapsed + metric.schedule.initial_delay()).as_secs(),
        ..MeasurementRequest::measuring(run, gate, probe, at)
    })
}
