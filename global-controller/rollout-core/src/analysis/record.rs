//! Turns the results of a request into the fact to store: the state that `measure` returns, with the sentence of its reading.

use crds::{QueryResult, Verdict};

use super::describe::preflight::{describe_fault, describe_status};
use super::describe::reading::{describe_old_data, describe_reading};
use super::measure::baseline::BaselineReading;
use super::measure::data_end::{DataState, measure_data_ends};
use super::measure::measurement::Measurement;
use super::measure::preflight::{PreflightReading, read_preflight};
use super::measure::series::{measure_cancellation, measure_series, read};
use super::probe::names::{Results, Span, rule_names};
use super::probe::preflight_check::PreflightCheck;
use super::probe::request::{MeasurementRequest, RequestPurpose, SeriesContext};
use crate::common::{TimeDelta, Timestamp};
use crate::gate::evidence::sample::store_queries;
use crate::gate::{
    AnalysisSchedule, Baseline, Evidence, Fact, Metric, MetricSource, PreflightResult, Rule, Sample, SeriesHistory,
};

/// Reads the results of a request's [data checks](MeasurementRequest::data_checks), and adds what must be stored to `facts`.
pub fn check_data(request: &mut MeasurementRequest, results: &[QueryResult], facts: &mut Vec<Fact>) -> DataState {
    let (state, ends) = measure_data_ends(request, results);
    for (key, mut data) in ends {
        let lag = data.lag();
        if let Some(stand_in) = &mut data.stand_in {
            stand_in.detail = describe_old_data(lag);
        }
        facts.push(Fact::DataEnd(key, data));
    }
    state
}

/// Returns the fact that a request has found, given one result for each of its queries. A request with a
/// [range violation](MeasurementRequest::range_violation) needs none. Returns `None` if a canceled check has no sample.
pub fn record_results(request: &MeasurementRequest, before: &Evidence, results: &[QueryResult]) -> Option<Fact> {
    Some(match &request.purpose {
        RequestPurpose::Measure(probe) => {
            let (reading, sample) = measure_series(request, probe, before.latest_sample(&probe.key), results);
            Fact::Series(probe.key.clone(), Sample { detail: describe_reading(&reading), ..sample })
        }
        RequestPurpose::Preflight(check) => {
            Fact::Preflight(check.key.clone(), record_preflight(request, check, before, results))
        }
        RequestPurpose::Cancel(key) => {
            Fact::Series(key.clone(), measure_cancellation(request, before.series.get(key)?, results))
        }
    })
}

fn record_preflight(
    request: &MeasurementRequest,
    check: &PreflightCheck,
    before: &Evidence,
    results: &[QueryResult],
) -> PreflightResult {
    let PreflightReading { status, lacks_series, baselines } = read_preflight(request, check, results);
    let outcome = status.outcome();
    let repeated = before.preflights.get(&check.key).filter(|last| {
        last.is_for(request.gate, &request.revision)
            && last.hash.as_ref() == Some(&check.hash)
            && last.outcome == outcome
    });
    let needs_repeat = baselines.iter().any(|(_, reading)| reading.needs_repeat);
    let baselines = baselines.into_iter().map(|(series, BaselineReading { baseline, fault, .. })| {
        (series.clone(), Baseline { fault: fault.map(describe_fault), ..baseline })
    });
    PreflightResult {
        gate: request.gate,
        revision: request.revision.clone(),
        at: request.at + request.lag,
        delay_seconds: 0,
        lag_seconds: u32::try_from(request.lag.as_secs_ceil()).unwrap_or(u32::MAX),
        outcome,
        attempts: repeated.map_or(0, |last| last.attempts).saturating_add(1),
        detail: describe_status(&status),
        queries: store_queries(status.query()),
        lacks_series,
        hash: (!needs_repeat).then(|| check.hash.clone()),
        baselines: baselines.collect(),
    }
}

/// Returns the verdict and the evidence of a first measurement without a baseline, given one result for each query of the rule.
pub fn measure_once(rule: Rule, results: &[QueryResult]) -> (Verdict, String) {
    let names = rule_names(&rule, Span::Window);
    let metric = Metric {
        name: String::new(),
        rule,
        built_in: None,
        is_implied: false,
        workloads: Vec::new(),
        source: MetricSource::default(),
        schedule: AnalysisSchedule::default(),
    };
    let age = TimeDelta::from_hours(1);
    let context = SeriesContext { rate_count: 1, ..SeriesContext::default() };
    let results = Results::new(&names, results);
    let measurement = Measurement { metric: &metric, context, at: Timestamp::EPOCH + age, age, results };
    let reading = read(&measurement, None, &mut SeriesHistory::default());
    (reading.verdict(), describe_reading(&reading))
}

#[cfg(test)]
#[path = "record_test.rs"]
mod tests;
