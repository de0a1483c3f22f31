//! Turns the results of the default gate's queries into measurements: errors, traffic and duration (rules 23, 82 and 83).

mod pod_canary;
mod unchanged;

use crds::{QueryResult, Verdict};

use super::request::{MeasurementRequest, QueryRole};
use super::series::PodScope;
use crate::common::{TimeDelta, Timestamp, format};
use crate::gate::baseline::{BaselinePeriod, DurationMeasurement, Responses, Slowness, TrafficFinding, median};
use crate::gate::measure::{format_failures, format_number, format_rate, parse_request_counts};
use crate::gate::success_rate::BURST_DURATION;
use crate::gate::{Instrumentation, Measurement, Metric, RateLimits, RateTest, Requests, SeriesHistory, Template};

/// The share of the members that may be slow for a while, some time after their update. In a large fleet, one always does.
const ROUTINE_SLOW_SHARE: f64 = 0.05;
/// The share of the members that must be slow for a rollback.
const WIDESPREAD_SLOW_SHARE: f64 = 0.5;
/// The time after an update at which a window no longer has the requests that the old pods served while they drained.
const SERVED_SECONDS: i64 = 180;
/// How long after a request Prometheus may first see it.
const SCRAPE_INTERVAL: TimeDelta = TimeDelta::from_mins(1);
/// Ends the evidence of a success rate that only the minimum applies to.
pub(crate) const NO_BASELINE: &str = "; no baseline";

impl MeasurementRequest {
    /// Measures a success rate. Returns whether a failure is excused as a possible burst.
    pub(super) fn measure_rate(
        &self,
        metric: &Metric,
        limits: RateLimits,
        history: &mut SeriesHistory,
        results: &[QueryResult],
    ) -> (Measurement, bool) {
        if let Some(Ok(lookback)) = self.results_of(QueryRole::Lookback, results).next().map(QueryResult::values) {
            history.is_serving = Some(lookback.iter().sum::<f64>() >= f64::from(limits.min_requests));
        }
        history.discovery = self.context.discovery;
        let found = Instrumentation::discover(self.results_of(QueryRole::Discovery, results));
        // If v2 has other metric names than v1, these results are for the old names and must not be counted.
        if let Some(found) = found.filter(|found| Some(*found) != metric.instrumentation(history.discovery)) {
            history.discovery.found = Some(found);
            history.counted_at = Some(self.at);
            return (Measurement::inconclusive(&format!("found {found}, which is measured from now on")), false);
        }
        let window = parse_request_counts(results);
        let (mut measured, is_excused) = match &window {
            Ok(window) => self.measure_errors(metric, limits, history, *window, results),
            Err(measured) => (measured.clone(), false),
        };
        let window = match window {
            Ok(window) => window,
            Err(measured) if measured.total_is_empty => {
                // The revision may have renamed its metrics.
                history.discovery.is_confirmed = false;
                Requests::default()
            }
            Err(_) => return (measured, false),
        };
        history.discovery.is_confirmed |= window.total > 0.0;
        if self.context.is_quiet {
            measured = self.check_gross_faults(metric, limits, history, window, measured);
        }
        let unchanged = self.find_failing_clusters(window, limits, results);
        if unchanged.is_some() {
            history.shared_at = Some(self.at);
        }
        let budget = 1.0 - limits.minimum.ratio();
        history.is_below_minimum = measured.verdict != Verdict::Pass
            && (history.rate.measured_with(window).exceeds(budget) || window.clearly_exceeds(budget));
        if let Some(rate) = unchanged
            && measured.verdict != Verdict::Pass
        {
            measured.detail =
                format!("{}; clusters without the revision are at {}", measured.detail, format_rate(rate));
        }
        if window.total > 0.0 {
            let baseline = self.context.baseline.as_ref();
            measured.detail.push_str(&describe_baseline(metric, baseline, limits, measured.verdict));
        }
        match self.measure_traffic(metric, history, window, results) {
            Some(traffic) if traffic.verdict == Verdict::Fail => (traffic, false),
            Some(traffic) if measured.verdict == Verdict::Pass => (traffic, false),
            // The message of a hold needs the comparison more than that of a missing series.
            Some(traffic)
                if history.traffic.finding == TrafficFinding::Dropped && measured.verdict != Verdict::Fail =>
            {
                (Measurement { verdict: measured.verdict, ..traffic }, false)
            }
            _ => (measured, is_excused),
        }
    }

    /// Tests the errors in `window` against the minimum. Returns whether a failure is excused as a possible burst.
    fn measure_errors(
        &self,
        metric: &Metric,
        limits: RateLimits,
        history: &mut SeriesHistory,
        window: Requests,
        results: &[QueryResult],
    ) -> (Measurement, bool) {
        let shared = self.find_shared_errors(window, limits, results);
        // Once the earlier errors have stopped, they explain no new ones.
        let earlier = if history.has_met_baseline { None } else { self.find_earlier_errors(window, limits) };
        if let Some(shared) = shared.or(earlier) {
            // The first errors of an outage may have been counted before the old pods showed it.
            history.rate = RateTest::default();
            return (shared, false);
        }
        let full_window = metric.schedule.rate_window();
        let mut new_time = (self.at - history.counted_at.unwrap_or(Timestamp::EPOCH)).min(self.measured_window(metric));
        if !metric.rule.any_template(Template::has_window) {
            // The overlap of the measurements is unknown, so their requests cannot be added up.
            history.rate = RateTest::default();
            new_time = full_window;
        }
        // Ten minutes after a burst began, the success rate is tested again on only the later requests (rule 83).
        if self.context.has_passed && history.bursts.end_if_over(self.at - full_window - SCRAPE_INTERVAL, self.at) {
            history.rate = RateTest::default();
        }
        if !window.exceeds(1.0 - limits.minimum.ratio()) {
            history.bursts.record_recovery();
        }
        // Windows overlap. With a window of 60s every 30s, only half of the requests are new.
        let weight = new_time.max(TimeDelta::ZERO).fraction_of(full_window);
        let mut measured = history.rate.measure(window, weight, limits);
        history.counted_at = Some(self.at);
        history.has_met_baseline |= measured.verdict == Verdict::Pass && self.context.scope == PodScope::Mixed;
        // A range with only one scrape counts only new series, which are those of errors.
        let lacks_successes = results.first().is_some_and(|good| good.first_number().is_none());
        if lacks_successes && !self.has_full_window(metric) && window.total < f64::from(limits.min_requests) {
            let detail = format!("{}; successful ones may not be scraped yet", format_failures(window));
            measured = Measurement::new(Verdict::NoData, &detail);
        }
        if measured.verdict != Verdict::NoData {
            history.is_serving = Some(true);
        }
        let is_excused = measured.verdict == Verdict::Fail
            && self.context.has_passed
            && history.bursts.excuses(self.at)
            && !history.rate.is_outage(window, self.recent_requests(window, results));
        if is_excused {
            measured.detail.push_str("; tolerated unless it lasts over 10m, recurs or falls below 95%");
        }
        (measured, is_excused)
    }

    /// Returns the requests in the later half of the `window`, or all of it if they are unknown.
    fn recent_requests(&self, window: Requests, results: &[QueryResult]) -> Requests {
        let results: Vec<_> = self.results_of(QueryRole::Recent, results).cloned().collect();
        // A range with only one scrape counts only new series, which are those of errors.
        parse_request_counts(&results).ok().filter(|recent| recent.total >= window.total / 4.0).unwrap_or(window)
    }

    /// Compares the successful requests with the usual ones. Returns a measurement if they are missing.
    fn measure_traffic(
        &self,
        metric: &Metric,
        history: &mut SeriesHistory,
        window: Requests,
        results: &[QueryResult],
    ) -> Option<Measurement> {
        let baseline = self.context.baseline.as_ref()?;
        let successful = self.results_of(QueryRole::Successful, results).next()?;
        if let Err(reason) = successful.values() {
            return Some(Measurement::inconclusive(reason));
        }
        // A shorter window may have only one scrape, and is then empty too.
        let has_full_window = self.has_full_window(metric);
        history.traffic.has_gap |= has_full_window && successful.first_number().is_none();
        let successful = successful.first_number().unwrap_or(0.0);
        let seconds = self.measured_window(metric).max(TimeDelta::from_secs(1)).as_secs_f64();
        let client_errors = (window.total - window.failed - successful).max(0.0);
        let responses = Responses { seconds, total: window.total, successful, client_errors };
        // If the baseline is from noon and the update at night, a drop did not come with the update.
        history.traffic.has_served |= self.context.is_baseline_stale;
        let new_seconds = seconds.min(f64::from(metric.schedule.interval_seconds));
        let is_strict = !self.context.has_passed && !self.context.is_baseline_stale;
        history.traffic.observe(responses, new_seconds, baseline, self.context.pods, is_strict);
        // A few long-lived connections may be all that a quiet service has. Client errors still count.
        if self.context.is_quiet && self.context.scope == PodScope::Canary && client_errors <= successful {
            history.traffic.finding = TrafficFinding::Usual;
            return None;
        }
        history.traffic.has_served |=
            history.traffic.finding == TrafficFinding::Usual && self.window_seconds >= SERVED_SECONDS;
        let rate = |per_second: f64| format_number((per_second * 100.0).round() / 100.0);
        let mut comparison = format!(
            "{} successful requests per second, baseline {}",
            rate(successful / seconds),
            rate(history.traffic.usual_rate * self.context.pods.share())
        );
        history.is_below_minimum |= history.traffic.finding != TrafficFinding::Usual;
        let has_new_client_errors = baseline.has_fewer_client_errors_than(client_errors, window.total);
        if client_errors > successful || has_new_client_errors {
            let share = format_rate(client_errors / window.total);
            comparison = format!("{share} of {} requests got client errors; {comparison}", window.total.round());
            if self.are_unchanged_clusters_refusing(baseline, results) {
                history.shared_at = Some(self.at);
                comparison.push_str("; clusters without the revision return client errors too");
            }
        }
        // A dip beside a scanner also counts as a drop, but most users are still served.
        let is_dip = has_new_client_errors && successful > history.traffic.usual_rate * seconds / 2.0;
        let is_beside_canary = self.context.scope == PodScope::Mixed && self.context.may_hold && !is_dip;
        match history.traffic.finding {
            TrafficFinding::Refused => Some(Measurement::new(Verdict::Fail, &comparison)),
            // A revision can rename its own metrics, but not those of the old pods. Either their requests hang, or the users
            // were moved away, and removing the canary is the cheapest way to find out.
            TrafficFinding::Dropped if is_beside_canary && has_full_window && !history.traffic.has_gap => {
                Some(Measurement::new(Verdict::Fail, &comparison))
            }
            TrafficFinding::Doubtful | TrafficFinding::Dropped if self.context.may_hold => {
                Some(Measurement::inconclusive(&comparison))
            }
            TrafficFinding::Doubtful | TrafficFinding::Dropped | TrafficFinding::Usual => None,
        }
    }

    fn has_full_window(&self, metric: &Metric) -> bool {
        self.measured_window(metric) >= metric.schedule.rate_window()
    }

    /// Returns the length of a success rate's window.
    fn measured_window(&self, metric: &Metric) -> TimeDelta {
        let measurable = TimeDelta::from_secs(self.window_seconds) - metric.schedule.initial_delay();
        measurable.clamp(TimeDelta::ZERO, metric.schedule.rate_window())
    }

    /// Compares the mean request duration with its baseline.
    pub(super) fn measure_duration(
        &self,
        metric: &Metric,
        max_slowdown: f64,
        history: &mut SeriesHistory,
        results: &[QueryResult],
    ) -> Measurement {
        // A control member that cannot be queried is left out.
        if let Some(Err(reason)) = results.first().map(QueryResult::values) {
            return Measurement::inconclusive(reason);
        }
        history.counted_at = Some(self.at);
        let baseline = self.context.baseline.and_then(|baseline| baseline.duration);
        let Some((duration, baseline)) = results.first().and_then(QueryResult::first_number).zip(baseline) else {
            // A cluster that was slow must not pass only because its requests have stopped.
            if baseline.is_some() && history.slowness.is_some() && !self.context.has_passed {
                return Measurement::inconclusive("it was slower than its baseline, and no requests were timed since");
            }
            // The success rate decides whether the workload has enough requests.
            history.slowness = None;
            return Measurement::new(Verdict::Pass, "not checked: no requests were timed");
        };
        let control_slowdown =
            median(self.results_of(QueryRole::Control, results).filter_map(QueryResult::first_number).collect());
        let has_passed = self.context.has_passed;
        let measured =
            DurationMeasurement { at: self.at, duration, baseline, max_slowdown, control_slowdown, has_passed };
        let patience = if has_passed {
            BURST_DURATION + metric.schedule.rate_window() + SCRAPE_INTERVAL
        } else {
            TimeDelta::from_secs(metric.schedule.slow_start_seconds().into())
        };
        history.slowness = Slowness::after(history.slowness, &measured, patience);
        let summary = format!("mean {}, baseline {}", format_seconds(duration), format_seconds(baseline));
        let Some(slowness) = history.slowness else {
            history.has_met_baseline = true;
            return Measurement::new(Verdict::Pass, &summary);
        };
        if history.has_met_baseline && !slowness.is_persistent && self.context.slow_share <= ROUTINE_SLOW_SHARE {
            return Measurement::new(
                Verdict::Pass,
                &format!("{summary}; few clusters are slower, and this one was not at first"),
            );
        }
        let summary = format!("{summary}, analysis.successRate.maxSlowdown is {max_slowdown}x");
        let remaining = slowness.tolerated_until(patience) - self.at;
        // A slowdown fails only if nothing but the revision explains it (rule 82).
        let doubt = if !measured.is_slow() {
            "it was above that a moment ago"
        } else if measured.is_shared() && self.context.scope == PodScope::Canary {
            "pods without the revision are slower too"
        } else if measured.is_shared() {
            "clusters without the revision are slower too"
        } else if slowness.is_late && control_slowdown.is_none() {
            "this began after the cluster had passed, and there is no control group"
        } else if self.context.is_baseline_stale && control_slowdown.is_none() {
            "the baseline is from another time of day"
        } else if remaining > TimeDelta::ZERO {
            let cause = if slowness.is_late { "temporary" } else { "a warm-up" };
            &format!("this may be {cause}, and is tolerated for another {}", format::duration(remaining.as_secs_ceil()))
        } else if self.context.slow_share < WIDESPREAD_SLOW_SHARE {
            "most updated clusters are not slower"
        } else {
            let advice = "raise that if this is intended, or set initialDelay for a long warm-up";
            return Measurement::new(Verdict::Fail, &format!("{summary}; {advice}"));
        };
        Measurement::inconclusive(&format!("{summary}; {doubt}"))
    }
}

/// Describes the success rate before the update, as a suffix for the evidence.
fn describe_baseline(
    metric: &Metric,
    baseline: Option<&BaselinePeriod>,
    limits: RateLimits,
    verdict: Verdict,
) -> String {
    let Some(BaselinePeriod { requests, duration, .. }) = baseline else {
        return if metric.built_in.is_some() { NO_BASELINE } else { "" }.to_owned();
    };
    let is_below = verdict != Verdict::Pass && requests.exceeds(1.0 - limits.minimum.ratio());
    let missed = if is_below { ", so the previous version missed the minimum too" } else { "" };
    let untimed = if metric.built_in.is_some() && duration.is_none() { "; no baseline for the duration" } else { "" };
    format!("; baseline {}{missed}{untimed}", format_rate(requests.success_rate()))
}

/// Formats a duration as "97.5ms" or "1.25s".
fn format_seconds(seconds: f64) -> String {
    if seconds < 1.0 {
        format!("{}ms", format_number((seconds * 1e4).round() / 10.0))
    } else {
        format!("{}s", format_number((seconds * 100.0).round() / 100.0))
    }
}
