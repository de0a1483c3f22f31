//! Computes which measurements are due, and when.

use std::collections::{BTreeMap, BTreeSet};

use super::ActiveGate;
use super::control_group::compared_members;
use super::preflight::{self, Preflight};
use super::request::{DueMeasurements, MeasurementRequest, QueryTarget};
use super::series::Series;
use crate::gate::comparison::GroupMember;
use crate::gate::ranges::Timing;
use crate::{GateId, Inputs, Millis, QueryRanges, RolloutState, Rule, Run, Sample, SampleKey, Stage, Template};

/// The lowest limit of `{{window}}` in a rollback window. It covers four scrapes at the usual interval of 15s.
const MIN_WINDOW_SECONDS: u32 = 60;

/// Returns the measurements that are due now, and when the next one is due.
///
/// Measuring continues while the rollout is paused, its spec is invalid or the hub watch is stale, so that stopping a
/// rollout never disables its gate.
pub fn measurements_due(state: &RolloutState, inputs: &Inputs) -> DueMeasurements {
    // A deleted rollout makes no further progress.
    let Some(run) = state.run().filter(|_| !state.header.deleting) else { return DueMeasurements::default() };
    let inputs = &state.effective_inputs(inputs);
    let (mut due, mut gates, mut measured) = (DueMeasurements::default(), Vec::new(), BTreeSet::new());
    for run in state.run_in_window().into_iter().chain(Some(run).filter(|run| run.is_progressing())) {
        gates.extend(add_gate_measurements(run, state, inputs, &mut measured, &mut due));
    }
    let is_old = |key: &SampleKey, sample: &Sample| match key.metric.as_str() {
        // The status shows the warnings of a preflight until the next run.
        preflight::SERIES => sample.gate.run != run.number,
        _ => !gates.contains(&(key.background, sample.gate)) && !measured.contains(key),
    };
    let obsolete = inputs.samples.iter().filter(|(key, sample)| !gates.is_empty() && is_old(key, sample));
    due.obsolete = obsolete.map(|(key, _)| key.clone()).collect();
    if let Some(preflight) = Preflight::of(run, inputs) {
        preflight.add_due(state, &mut due);
    }
    due
}

/// Adds the series of a run to `measured`, and their requests to `due`. Returns the active gates, each with whether it
/// is measured in the background.
fn add_gate_measurements(
    run: &Run,
    state: &RolloutState,
    inputs: &Inputs,
    measured: &mut BTreeSet<SampleKey>,
    due: &mut DueMeasurements,
) -> Vec<(bool, GateId)> {
    let (pause, gates, now) = (ActiveGate::of(run), run.background_gates(), inputs.now);
    let backgrounds: Vec<ActiveGate<'_>> = gates.iter().map(|gate| ActiveGate::in_background(run, gate)).collect();
    // During a pause, its gate sets the schedule of its stage, and its measurements count toward both gates.
    let is_separate = |background: &&ActiveGate<'_>| pause.is_none_or(|pause| pause.stage != background.stage);

    for active in pause.iter().chain(backgrounds.iter().filter(is_separate)) {
        let background = backgrounds.iter().find(|background| background.stage == active.stage);
        let mut ranges = BTreeMap::new();
        for series in active.series(state, inputs) {
            // An extending run and the rollback window can have the same series for a stage.
            if !measured.insert(series.key.clone()) {
                continue;
            }
            let at = due_at(active, &series);
            let next = if at <= now { next_measurement_at(active, now) } else { at };
            due.next_at = due.next_at.into_iter().chain([next]).min();
            if at <= now {
                let metric = series.metric;
                let scan = || metric.rule.templates().into_iter().map(QueryRanges::of).collect::<Vec<_>>();
                let request = build_request(series, (active, background), (state, inputs), now);
                let range_violation =
                    check_ranges(ranges.entry(&metric.name).or_insert_with(scan), &request, active, state);
                due.requests.push(MeasurementRequest { range_violation, ..request });
            }
        }
    }
    pause.iter().chain(&backgrounds).map(|active| (active.background, active.id)).collect()
}

/// Returns why the queries of a request, which read `ranges`, would not measure the new revision (rule 25).
fn check_ranges(
    ranges: &[QueryRanges],
    request: &MeasurementRequest,
    active: &ActiveGate<'_>,
    state: &RolloutState,
) -> Option<String> {
    let run = active.run;
    let changed_at = if let Some(member) = &request.key.member {
        state.members.get(member).map(|record| record.assigned_at)
    } else {
        let stage = Some(&run.stage_at(active.stage).name);
        let records = state.records_in(run).filter(|(_, record)| record.stage.as_ref() == stage);
        records.map(|(_, record)| record.assigned_at).min()
    };
    let changed = (request.at - changed_at.unwrap_or_default().max(run.started_at)) / 1000;
    let timing = Timing { now: request.at / 1000, window: request.window_seconds, changed };
    ranges.iter().find_map(|ranges| ranges.violation(timing)).map(|violation| format!("the query {violation}"))
}

/// Returns the time at which a series is next measured. There is always a measurement at the end of the pause.
fn due_at(active: &ActiveGate<'_>, series: &Series<'_>) -> Millis {
    next_measurement_at(active, series.sample.map_or(series.first_at, |sample| sample.at))
}

/// Returns the time of the next measurement. `previous_at` is the time of the previous measurement, or the start of the
/// schedule.
fn next_measurement_at(active: &ActiveGate<'_>, previous_at: Millis) -> Millis {
    let next = previous_at + i64::from(active.gate.schedule.interval_seconds.max(1)) * 1000;
    active.ends_at.filter(|ends_at| previous_at < *ends_at).map_or(next, |ends_at| ends_at.min(next))
}

fn build_request(
    series: Series<'_>,
    (active, background): (&ActiveGate<'_>, Option<&ActiveGate<'_>>),
    (state, inputs): (&RolloutState, &Inputs),
    now: Millis,
) -> MeasurementRequest {
    let Series { metric, key, since, first_at: _, sample: _, run: _ } = series;
    let seconds_since = |since: Millis| now.saturating_sub(since).max(0) / 1000;
    let render = |template: &Template, member: Option<&str>, window: i64| {
        let query = active.run.render_query(active.gate, template, (inputs, member), window);
        query.map_err(|unresolved| unresolved.describe(member.unwrap_or_default()))
    };
    let member = key.member.as_deref();
    let window = round_window(seconds_since(since)).min(max_window_seconds(active));
    let compared = match &metric.rule {
        Rule::Drop { .. } => compared_members(active, &active.measurable_members(state, inputs), state, inputs),
        _ => Vec::new(),
    };
    let queries = match &metric.rule {
        Rule::SuccessRate { good, total, .. } => vec![render(good, member, window), render(total, member, window)],
        Rule::Values { query, .. } => vec![render(query, member, window)],
        Rule::Drop { good, total, .. } => {
            // Cumulative counts must use the same start time in every measurement, so the window is not rounded.
            let good_and_total_queries = |compared_member: &GroupMember| {
                [good, total]
                    .map(|query| render(query, Some(&compared_member.name), seconds_since(compared_member.since)))
            };
            compared.iter().flat_map(good_and_total_queries).collect()
        }
    };
    let queries: Result<Vec<_>, String> = queries.into_iter().collect();
    let target = match &key.member {
        Some(member) if !active.gate.from.is_hub() => QueryTarget::Member(member.clone()),
        _ => QueryTarget::Source(active.gate.source.clone()),
    };
    let interval = i64::from(active.gate.schedule.interval_seconds) * 1000;
    let (gate, window_seconds) = (active.id, seconds_since(since));
    let counting_background = background.filter(|background| !active.background && background.measures(metric));
    let background_series = counting_background.map(|background| (background.key(metric, member), background.id));
    let metric = metric.clone();
    MeasurementRequest {
        key,
        gate,
        stage: active.run.stage_name().to_owned(),
        step_number: active.run.step_number(),
        background_series,
        revision: active.run.revision.clone(),
        target,
        unresolved: queries.as_ref().err().cloned(),
        preflight: None,
        queries: queries.unwrap_or_default(),
        at: now,
        window_seconds,
        range_violation: None,
        metric,
        compared,
        interval,
    }
}

/// Returns the limit of `{{window}}`. In a rollback window, hours of good data would hide a new failure, so a query
/// reads no more than it did in the stage's gates (rule 58).
fn max_window_seconds(active: &ActiveGate<'_>) -> i64 {
    let run = active.run;
    if !run.is_finished() {
        return i64::MAX;
    }
    let pause = run.pipeline.stage(run.stage_at(active.stage).measured_as()).map_or(0, Stage::longest_pause);
    let schedule = active.gate.schedule;
    pause.max(schedule.max_pause_seconds).max(schedule.interval_seconds).max(MIN_WINDOW_SECONDS).into()
}

/// Rounds a window down by at most one sixteenth, so that members that became healthy at about the same time can share
/// one query.
fn round_window(window_seconds: i64) -> i64 {
    let magnitude = window_seconds.checked_ilog2().unwrap_or(0);
    let step = 1_i64 << magnitude.saturating_sub(4);
    window_seconds / step * step
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_is_rounded_down_by_at_most_a_sixteenth() {
        for seconds in 0..100_000 {
            let rounded = round_window(seconds);
            assert!(rounded <= seconds && seconds - rounded <= seconds / 16, "{seconds} became {rounded}");
        }
        assert_eq!([10, 31, 300, 3600].map(round_window), [10, 31, 288, 3584]);
    }
}
