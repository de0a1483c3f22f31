//! Measures a success rate (rule 23).

use crds::{QueryResult, Verdict};

use super::excuses::{excuse_errors, excuse_failed_test};
use super::measurement::Measurement;
use super::pod_canary::check_gross_faults;
use super::reading::{BadValue, ComparedWith, ErrorReading, MIN_REQUESTS, Margin, RateReading, Reading, Unusable};
use super::requests::count_judged;
use super::traffic::{find_silence, read_traffic};
use crate::analysis::probe::names::{QueryName, Span};
use crate::analysis::probe::request::Observed;
use crate::analysis::series::state::PodScope;
use crate::analysis::series::timing::SCRAPE_INTERVAL;
use crate::common::{TimeDelta, Timestamp};
use crate::gate::shortfall::OtherCause;
use crate::gate::{RateLimits, RateTest, Requests, SeriesHistory, Template};

pub(super) fn read_rate(measurement: &Measurement<'_>, limits: RateLimits, history: &mut SeriesHistory) -> Reading {
    let Measurement { metric, context, results, at, .. } = *measurement;
    if let Some(Ok(last_day)) = results.get(QueryName::Total(Span::LastDay)).map(QueryResult::values) {
        history.is_serving = Some(last_day.iter().sum::<f64>() >= f64::from(limits.min_requests));
    }
    history.discovery = context.discovery;
    let found = history.discovery.advance(results.discovery());
    // If v2 has other metric names than v1, these results are for the old names and must not be counted.
    if let Some(found) = found.filter(|found| Some(*found) != metric.instrumentation(history.discovery)) {
        history.discovery.found = Some(found);
        history.counted_at = Some(at);
        history.traffic.other_cause = context.is_updating().then_some(OtherCause::Renamed);
        return Reading::Discovered(found);
    }
    let (window, errors) = match count_judged(measurement, Span::Window) {
        Ok(window) => (window, read_errors(measurement, limits, history, window)),
        Err(Unusable::Total(BadValue::NoSeries)) => {
            // The revision may have renamed its metrics.
            history.discovery.is_confirmed = false;
            (Requests::default(), ErrorReading::NoSeries)
        }
        Err(unusable) => return Reading::Unusable(unusable),
    };
    history.discovery.is_confirmed |= window.total > 0.0;
    let silence = find_silence(measurement, history, window, errors);
    let is_quiet = context.is_quiet && silence.is_none();
    Reading::Rate(Box::new(RateReading {
        limits,
        window,
        measured: history.rate.measured_with(window),
        margin: find_margin(&history.rate, window, limits),
        baseline: find_comparison(measurement),
        errors,
        quiet: if is_quiet { check_gross_faults(measurement, limits, history, window, errors) } else { None },
        silence,
        traffic: read_traffic(measurement, history, window),
    }))
}

/// Tests the errors in `window` against the minimum.
fn read_errors(
    measurement: &Measurement<'_>,
    limits: RateLimits,
    history: &mut SeriesHistory,
    window: Requests,
) -> ErrorReading {
    let Measurement { context, at, .. } = *measurement;
    let budget = 1.0 - limits.minimum.ratio();
    if let Some(excuse) =
        excuse_errors(window, count_judged(measurement, Span::OldPods).ok(), budget, &context, history)
    {
        // The first errors of an outage may have been counted before the old pods showed it.
        history.rate = RateTest::default();
        return ErrorReading::Excused(excuse);
    }
    let weight = prepare_test(measurement, history, window, budget);
    let (verdict, requests) = history.rate.observe(window, weight, limits);
    history.counted_at = Some(at);
    history.has_met_baseline |= verdict == Verdict::Pass && context.scope == PodScope::Mixed;
    if may_lack_successes(measurement, limits, window) {
        return ErrorReading::OnlyErrorsScraped;
    }
    if verdict != Verdict::NoData {
        history.is_serving = Some(true);
    }
    match verdict {
        Verdict::Pass => ErrorReading::Passing(requests),
        Verdict::Inconclusive => {
            ErrorReading::Undecided { requests, is_falling: history.rate.is_falling(window, limits) }
        }
        Verdict::NoData if history.rate.has_traffic() => ErrorReading::TooFew(requests),
        Verdict::NoData => ErrorReading::NoRequests { earlier: history.rate.find_failures() },
        Verdict::Fail => {
            // If the new pods have been scraped just once, the later half of the window may have too few requests.
            let recent =
                count_judged(measurement, Span::Recent).ok().filter(|recent| recent.total >= window.total / 4.0);
            let excuse = excuse_failed_test(window, recent.unwrap_or(window), measurement, history);
            ErrorReading::Failing { requests, excuse }
        }
    }
}

/// Restarts the test if its earlier requests no longer count. Returns the share of the `window` that it has not observed yet.
fn prepare_test(measurement: &Measurement<'_>, history: &mut SeriesHistory, window: Requests, budget: f64) -> f64 {
    let Measurement { metric, context, at, .. } = *measurement;
    let full_window = metric.schedule.rate_window();
    let mut new_time = (at - history.counted_at.unwrap_or(Timestamp::EPOCH)).min(measurement.window());
    if !metric.rule.any_template(Template::has_window) {
        // The overlap of the measurements is unknown, so their requests cannot be added up.
        history.rate = RateTest::default();
        new_time = full_window;
    }
    // Ten minutes after a burst began, the success rate is tested again on only the later requests (rule 83).
    if context.has_passed && history.bursts.end_if_over(at - full_window - SCRAPE_INTERVAL, at) {
        history.rate = RateTest::default();
    }
    if !window.exceeds(budget) {
        history.bursts.record_recovery();
        // The test stays failed long after an outage, but a hold must end when the unchanged clusters recover.
        if context.is_unchanged() && history.failures > 0 && window.total > 0.0 {
            history.rate = RateTest::default();
            history.failures = 0;
        }
    }
    // Windows overlap. With a window of 60s every 30s, only half of the requests are new.
    new_time.max(TimeDelta::ZERO).fraction_of(full_window)
}

/// Returns whether `window` may have only errors because the new pods have been scraped just once.
///
/// One sample yields no increase, so only new series count, which are those of errors. VictoriaMetrics also counts a first
/// value if it is small.
fn may_lack_successes(measurement: &Measurement<'_>, limits: RateLimits, window: Requests) -> bool {
    let has_only_errors = window.failed > 0.0 && window.failed >= window.total;
    has_only_errors && window.total < f64::from(limits.min_requests) && !measurement.has_two_scrapes()
}

/// Returns the margin of a test that has just observed `window`.
fn find_margin(test: &RateTest, window: Requests, limits: RateLimits) -> Margin {
    let budget = 1.0 - limits.minimum.ratio();
    let requests = test.measured_with(window);
    let is_below_minimum = requests.exceeds(budget) || window.clearly_exceeds(budget);
    if is_below_minimum && test.is_suspect(limits.minimum, 1) {
        return Margin::Below;
    }
    if window.total <= 0.0 || requests.total < MIN_REQUESTS || test.is_falling(window, limits) {
        return Margin::Unknown;
    }
    if is_below_minimum { Margin::Near } else { Margin::Within }
}

fn find_comparison(Measurement { metric, context, .. }: &Measurement<'_>) -> ComparedWith {
    let is_built_in = metric.built_in.is_some();
    match context.baseline {
        Some(period) => ComparedWith::Baseline { period, lacks_duration: is_built_in && period.duration.is_none() },
        None if is_built_in && context.observed != Observed::OldVersion => ComparedWith::MissingBaseline,
        None => ComparedWith::Nothing,
    }
}
