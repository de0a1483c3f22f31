//! What is special about measuring a pod canary: a quiet one, and what its pods did before it (rule 90).

use crds::Verdict;

use super::baseline::NEW_SHARE;
use super::measurement::Measurement;
use super::reading::{ErrorReading, QuietReading, Unusable};
use super::requests::count_requests;
use crate::analysis::probe::names::{QueryName, Span};
use crate::analysis::probe::request::SeriesContext;
use crate::analysis::series::quiet::{MIN_TIMED_REQUESTS, QUIET_REQUESTS};
use crate::analysis::series::state::PodScope;
use crate::common::TimeDelta;
use crate::gate::baseline::{BaselinePeriod, DurationMeasurement};
use crate::gate::traffic::ObservedPods;
use crate::gate::{Metric, RateLimits, Requests, SeriesHistory};

/// How long a quiet canary may have nothing but errors. At one request per minute to eleven pods, five errors would take an
/// hour, and the 200 requests that could excuse the first would take over a day.
const ONLY_ERRORS_PERIOD: TimeDelta = TimeDelta::from_mins(8);

/// Decides a series of a quiet canary that lacks only requests, if it has no errors or nothing else (rule 90).
pub(super) fn check_gross_faults(
    measurement: &Measurement<'_>,
    limits: RateLimits,
    history: &mut SeriesHistory,
    window: Requests,
    errors: ErrorReading,
) -> Option<QuietReading> {
    let Measurement { metric, context, at, age, .. } = *measurement;
    let requests = history.rate.measured_with(window);
    let has_errors = requests.exceeds(1.0 - limits.minimum.ratio());
    // One pod may get no request. If the whole workload shows none, nothing has been checked.
    let is_blind = context.scope == PodScope::Mixed && !history.rate.has_traffic();
    // Prometheus extrapolates counts, so half a request is the line between none and one.
    let has_only_errors = requests.failed >= 0.5 && requests.total - requests.failed < 0.5;
    let is_overdue = age >= metric.schedule.initial_delay() + ONLY_ERRORS_PERIOD;
    match errors.verdict() {
        Verdict::NoData if has_errors && has_only_errors && is_overdue => {
            return Some(QuietReading::OnlyErrors { seconds: age.as_secs() });
        }
        Verdict::NoData if !has_errors && !is_blind => {}
        Verdict::Pass => {}
        Verdict::NoData | Verdict::Inconclusive | Verdict::Fail => return None,
    }
    history.counted_at = Some(at);
    let is_too_early = requests.total <= 0.0 && !measurement.has_full_window();
    Some(if is_too_early { QuietReading::NotScraped } else { QuietReading::NoGrossFault })
}

/// Returns the context with what the series' own pods did before their canary, if that was measured.
///
/// # Errors
///
/// Fails if a query for a canary has failed. Its whole workload is judged regardless.
pub(super) fn refine_context(measurement: &Measurement<'_>) -> Result<SeriesContext, Unusable> {
    let Measurement { metric, context, results, .. } = *measurement;
    let span = Span::BeforeCanary;
    if results.get(QueryName::Duration(span)).is_none() {
        return Ok(context);
    }
    let names = [QueryName::Good(span), QueryName::Total(span), QueryName::Successful(span), QueryName::Duration(span)];
    if let Some(reason) = results.find_error(&names) {
        return if context.scope == PodScope::Canary { Err(Unusable::Failed(reason.to_owned())) } else { Ok(context) };
    }
    let successful = results.number(QueryName::Successful(span)).unwrap_or(0.0);
    let earlier = EarlierRequests {
        requests: count_requests(results, span).ok(),
        successful,
        duration: results.number(QueryName::Duration(span)).filter(|_| successful >= MIN_TIMED_REQUESTS),
    };
    Ok(match context.scope {
        PodScope::Canary => earlier.to_shard_context(&context).unwrap_or(context),
        PodScope::Mixed | PodScope::Updated => earlier.to_workload_context(context, metric),
    })
}

/// What the pods of a series did before their canary.
#[derive(Clone, Copy)]
struct EarlierRequests {
    /// `None` without any series.
    requests: Option<Requests>,
    successful: f64,
    /// The mean duration in seconds, if enough requests were timed.
    duration: Option<f64>,
}

impl EarlierRequests {
    fn client_errors(self) -> f64 {
        self.requests.map_or(0.0, |requests| (requests.total - requests.failed - self.successful).max(0.0))
    }

    /// Replaces the baseline of all pods with that of a `StatefulSet`'s canary pods.
    fn to_shard_context(self, context: &SeriesContext) -> Option<SeriesContext> {
        let whole = context.baseline?;
        let requests = self.requests.unwrap_or_default();
        let own = BaselinePeriod {
            requests,
            successful_rate: whole.successful_rate * requests.total / whole.requests.total,
            client_error_rate: self.client_errors() / TimeDelta::from_secs(whole.seconds).as_secs_f64(),
            duration: self.duration,
            ..whole
        };
        let is_quiet = context.quiet_pause_seconds.is_some_and(|pause| own.request_rate() * pause < QUIET_REQUESTS);
        Some(SeriesContext { baseline: Some(own), pods: ObservedPods::Same, is_quiet, ..*context })
    }

    /// Corrects the baseline of a whole workload by what it did just before its canary or its update.
    fn to_workload_context(self, mut context: SeriesContext, metric: &Metric) -> SeriesContext {
        let rate = self.successful / metric.schedule.rate_window().as_secs_f64();
        // A window that has all requests of the baseline may begin before the first of them, so its rate shows no fall.
        let is_new = context.baseline.is_some_and(|baseline| self.successful >= NEW_SHARE * baseline.requests.total);
        context.rate_before_update = (!is_new).then_some(rate);
        let Some(requests) = self.requests else { return context };
        context.before_update = Some(requests).filter(|requests| requests.total > 0.0);
        if let Some(baseline) = &mut context.baseline {
            // Only a pod canary ran before a promotion, so the traffic of that time is the usual one, however long it lasted.
            if context.is_promoted
                && context.scope == PodScope::Updated
                && baseline.has_outdated_traffic(context.assigned_at)
            {
                baseline.client_error_rate = self.client_errors() / metric.schedule.rate_window().as_secs_f64();
                baseline.successful_rate = rate;
                baseline.at = context.assigned_at;
                context.is_baseline_stale = false;
            } else if context.scope == PodScope::Mixed && !is_new && rate < baseline.successful_rate / 2.0 {
                baseline.successful_rate = rate;
            }
            let limit = baseline.duration.zip(metric.rule.max_slowdown());
            if limit.is_some_and(|(usual, factor)| self.duration > Some(DurationMeasurement::limit(usual, factor))) {
                baseline.duration = self.duration;
            }
        }
        context
    }
}
