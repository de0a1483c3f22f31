//! Reads the requests that a `good` and a `total` query have counted.

use crds::QueryResult;

use super::measurement::Measurement;
use super::reading::Unusable;
use super::values::single_value;
use crate::analysis::probe::names::{QueryName, Results, Span};
use crate::analysis::probe::request::MeasurementRequest;
use crate::gate::usual_shares::count_unusual;
use crate::gate::{Requests, Rule};

/// The maximum factor by which extrapolation can make the `good` count exceed the `total` count.
const MAX_EXTRAPOLATION_FACTOR: f64 = 1.1;
/// The error of a difference between two counts, in requests.
const ROUNDING_ERROR: f64 = 1e-6;

/// Returns the requests of a span.
pub(crate) fn count_requests(results: Results<'_>, span: Span) -> Result<Requests, Unusable> {
    let (good, total) =
        results.get(QueryName::Good(span)).zip(results.get(QueryName::Total(span))).ok_or(Unusable::NoResult)?;
    let total = single_value(total).map_err(Unusable::Total)?.max(0.0);
    // A workload that fails every request never creates the series for successful ones.
    let good =
        if results.is_empty(QueryName::Good(span)) { 0.0 } else { single_value(good).map_err(Unusable::Good)? };
    Ok(Requests { total, failed: total - clamp_good(good, total)? })
}

/// Like [`count_requests`]. Of the requests without an answer, the usual share is no evidence, and the others have failed.
pub(crate) fn count_judged(measurement: &Measurement<'_>, span: Span) -> Result<Requests, Unusable> {
    let Requests { total, failed } = count_requests(measurement.results, span)?;
    let unanswered = measurement
        .results
        .count(QueryName::Answered(span))
        .map_or(0.0, |answered| (total - failed - answered).max(0.0));
    let unusual = count_unusual(unanswered, total, measurement.usual_shares().unanswered);
    // A user's `good` may take them for successes. Beside that query, they count as client errors, which are still checked.
    let failed = if measurement.metric.rule.ignores_server_errors() { failed } else { failed + unusual };
    Ok(Requests { total: total - unanswered + unusual, failed })
}

/// Clamps the `good` count to the `total` count.
///
/// Prometheus extrapolates both counts, so `good` can be slightly larger. A much larger or negative value means that
/// the queries count different requests. If all requests fail, `total - errors` can be a rounding error below zero.
fn clamp_good(good: f64, total: f64) -> Result<f64, Unusable> {
    if (-ROUNDING_ERROR..=total * MAX_EXTRAPOLATION_FACTOR + 1.0).contains(&good) {
        return Ok(good.min(total).max(0.0));
    }
    Err(Unusable::GoodOutsideTotal { good, total })
}

/// Returns whether the results are those of a success rate that is below its minimum, according to two separate
/// queries. The built-in `good` and `total` are sent as one.
pub fn is_failed_rate(request: &MeasurementRequest, results: &[QueryResult]) -> bool {
    let Some(probe) = request.probe() else { return false };
    let Rule::SuccessRate { minimum, .. } = probe.metric.rule else { return false };
    let is_one_query = request.find_query(QueryName::Good(Span::Window)).is_some_and(|good| good.count.is_some());
    let window = count_requests(Results::new(&probe.names, results), Span::Window);
    !is_one_query && window.is_ok_and(|window| window.exceeds(1.0 - minimum.ratio()))
}

/// Returns whether `good` and `total` both have series in the results of a success rate.
pub fn has_request_counts(request: &MeasurementRequest, results: &[QueryResult]) -> bool {
    let Some(probe) = request.probe() else { return false };
    let results = Results::new(&probe.names, results);
    let has_series = |name| matches!(results.get(name), Some(QueryResult::Values(values)) if !values.is_empty());
    has_series(QueryName::Good(Span::Window)) && has_series(QueryName::Total(Span::Window))
}
