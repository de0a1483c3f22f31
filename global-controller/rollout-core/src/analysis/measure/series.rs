//! Adds one measurement to the state of its series.

use crds::{QueryResult, Verdict};

use super::check::{read_check, track_check};
use super::duration::read_duration;
use super::errors::read_rate;
use super::measurement::Measurement;
use super::pod_canary::refine_context;
use super::reading::{Reading, Unusable};
use super::requests::count_requests;
use super::values::read_values;
use crate::analysis::probe::names::{QueryName, Results, Span};
use crate::analysis::probe::request::{MeasurementRequest, SeriesContext, SeriesProbe};
use crate::common::TimeDelta;
use crate::gate::evidence::sample::{RECOVERY_PASSES, store_queries};
use crate::gate::finding::Finding;
use crate::gate::traffic::TrafficFinding;
use crate::gate::{RateLimits, Rule, Sample, SeriesHistory};

/// Returns the measurement of a request, with what the series' own pods did before their canary.
///
/// # Errors
///
/// Fails if the queries were not sent, or that comparison is missing.
pub(crate) fn prepare_measurement<'a>(
    request: &MeasurementRequest,
    probe: &'a SeriesProbe,
    results: &'a [QueryResult],
) -> Result<Measurement<'a>, Unusable> {
    if let Some(reason) = request.range_violation.as_ref().or(probe.unresolved.as_ref()) {
        return Err(Unusable::Failed(reason.clone()));
    }
    let measurement = Measurement {
        metric: &probe.metric,
        context: probe.context,
        at: request.at,
        age: TimeDelta::from_secs(request.window_seconds),
        results: Results::new(&probe.names, results),
    };
    Ok(Measurement { context: refine_context(&measurement)?, ..measurement })
}

/// Reads the results of a request. Returns the reading, and the series' next sample without its `detail`.
pub(crate) fn measure_series(
    request: &MeasurementRequest,
    probe: &SeriesProbe,
    before: Option<&Sample>,
    results: &[QueryResult],
) -> (Reading, Sample) {
    let mut history = continue_history(request, &probe.context, before);
    let measurement = match prepare_measurement(request, probe, results) {
        Ok(measurement) => measurement,
        Err(unusable) => {
            let reading = Reading::Unusable(unusable);
            let sample = count_reading(request, probe, &reading, &mut history, before);
            return (reading, sample);
        }
    };
    let in_gate = Sample::if_in_gate(before, request.gate, &request.revision);
    let last_problem = in_gate.and_then(|sample| sample.check.as_ref()?.diagnosis.as_ref());
    let reading = read(&measurement, last_problem, &mut history);
    history.finding = reading.finding().unwrap_or(history.finding);
    let mut sample = count_reading(request, probe, &reading, &mut history, before);
    if probe.metric.rule.counts_requests() {
        count_toward_pause(&mut sample, &measurement);
    } else {
        let call = request.find_query(QueryName::Check).and_then(|query| query.check.as_deref());
        let result = measurement.results.get(QueryName::Check);
        let call = call.filter(|_| probe.metric.rule.runs_once());
        sample.check = call.map(|call| Box::new(track_check(call, result, last_problem)));
    }
    (reading, sample)
}

/// Reads a measurement according to its rule, and updates the tests in `history`.
pub(crate) fn read(
    measurement: &Measurement<'_>,
    last_problem: Option<&crds::Diagnosis>,
    history: &mut SeriesHistory,
) -> Reading {
    let rule = &measurement.metric.rule;
    match rule {
        &Rule::SuccessRate { minimum, min_requests, .. } => read_rate(
            measurement,
            RateLimits { minimum, min_requests, series: measurement.context.rate_count },
            history,
        ),
        Rule::Duration { .. } => read_duration(measurement, rule.max_slowdown().unwrap_or_default(), history),
        Rule::Values { condition, .. } => read_values(measurement, condition),
        Rule::Check { .. } => read_check(measurement.results.get(QueryName::Check), last_problem),
    }
}

/// Returns the evidence that a measurement adds to. A promotion or a retry restarts it (rules 90 and 93).
fn continue_history(request: &MeasurementRequest, context: &SeriesContext, before: Option<&Sample>) -> SeriesHistory {
    let SeriesContext { analysis, pod_limit, .. } = *context;
    let stored = before.filter(|sample| sample.is_of_pods(context.assigned_at, pod_limit));
    if let Some(latest) = Sample::if_in_analysis(stored, analysis, &request.revision) {
        // A measurement that cannot be evaluated sets no finding. It confirms no pass, and ends no doubt.
        return SeriesHistory { finding: latest.history.finding.max(Finding::Pending), ..*latest.history };
    }
    // If the analysis restarts at night, the traffic of the day is no longer the usual one.
    let same_update =
        stored.filter(|sample| sample.revision == request.revision && sample.gate.run.is_at_or_after(context.run));
    let mut traffic = same_update.map(|sample| sample.history.traffic).unwrap_or_default();
    // If a rollback window is reopened at night, the samples that showed the traffic after the update are gone.
    traffic.has_served |= same_update.is_none() && context.has_passed;
    SeriesHistory { analysis, traffic, pod_limit, ..SeriesHistory::default() }
}

/// Returns the sample with one more verdict.
fn count_reading(
    request: &MeasurementRequest,
    probe: &SeriesProbe,
    reading: &Reading,
    history: &mut SeriesHistory,
    before: Option<&Sample>,
) -> Sample {
    let SeriesProbe { metric, context, .. } = probe;
    let at = request.at;
    let verdict = reading.verdict();
    let is_excused = match reading {
        Reading::Rate(rate) => rate.is_excused(),
        _ => excuse_blip(request, probe, verdict, history),
    };
    // If staging fails after prod has passed, ten passes of staging end the hold (rule 83).
    if context.can_recover && history.passes + 1 >= RECOVERY_PASSES && verdict == Verdict::Pass {
        history.failures = 0;
    }
    if verdict != Verdict::Fail || !(is_excused || context.is_ambiguous) {
        history.count(verdict, at, metric.failure_limit());
    }
    // An inconclusive measurement that counted nothing had no usable result, as when the source is down.
    if verdict == Verdict::Inconclusive && history.counted_at != Some(at) {
        history.errored_at = at;
    }
    let queries = match verdict {
        Verdict::Pass => Vec::new(),
        // `good` includes client errors, so it does not show this failure.
        Verdict::Fail if matches!(history.traffic.finding, TrafficFinding::Refused | TrafficFinding::Lost) => {
            let shown = [QueryName::Successful(Span::Window), QueryName::Total(Span::Window)];
            store_queries(shown.into_iter().filter_map(|name| request.find_query(name)))
        }
        Verdict::Fail | Verdict::Inconclusive | Verdict::NoData => store_queries(&request.queries),
    };
    let previous = before.filter(|sample| sample.at >= context.assigned_at);
    Sample {
        queries,
        total_is_empty: matches!(reading, Reading::Rate(rate) if rate.has_no_series()),
        ..Sample::after(previous, request.gate, &request.revision, verdict, history, at)
    }
}

/// Returns whether a failure would be a blip (rule 23), or a burst on a member that has passed (rule 83).
fn excuse_blip(
    request: &MeasurementRequest,
    probe: &SeriesProbe,
    verdict: Verdict,
    history: &mut SeriesHistory,
) -> bool {
    let at = request.at;
    let is_blip =
        history.passed_at.is_some_and(|passed| at < passed + TimeDelta::from_secs(probe.context.blip_seconds));
    if !probe.context.has_passed || !probe.metric.tolerates_blips() {
        return is_blip;
    }
    if verdict == Verdict::Pass {
        history.bursts.record_recovery();
    }
    history.bursts.end_if_over(at, at);
    (verdict == Verdict::Fail && history.bursts.excuses(at)) || is_blip
}

/// Counts a success rate or a duration toward the measurements that its pause requires (rule 23).
fn count_toward_pause(sample: &mut Sample, measurement: &Measurement<'_>) {
    let context = &measurement.context;
    match sample.verdict {
        Verdict::Pass if context.required_measurements.is_some_and(|count| sample.count_with_data() >= count) => {
            sample.history.passed_pause = Some(sample.gate.started_at);
        }
        Verdict::Inconclusive | Verdict::NoData if sample.has_counted() => {
            let has_no_requests = count_requests(measurement.results, Span::Window).is_ok_and(|all| all.total <= 0.0);
            sample.undecided = sample.undecided.saturating_add(u32::from(!has_no_requests || context.is_quiet));
        }
        _ => {}
    }
}

/// Forgets a canceled check, unless an outage prevented the cancellation.
pub(crate) fn measure_cancellation(request: &MeasurementRequest, before: &Sample, results: &[QueryResult]) -> Sample {
    let check = match (request.queries.as_slice(), results) {
        ([query], [outage @ QueryResult::Unavailable(_)]) => {
            query.check.as_deref().map(|call| Box::new(track_check(call, Some(outage), None)))
        }
        _ => None,
    };
    Sample { at: request.at, check, ..before.clone() }
}
