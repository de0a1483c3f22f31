//! The evidence of one measurement, such as "96.96%, minimum 99.5%, 998 requests".

use crds::{Verdict, shorten_message};

use super::numbers::{format_failures, format_number, format_rate, format_rate_near_minimum, format_seconds};
use crate::analysis::measure::check::MAX_CHECK_DETAIL_CHARS;
use crate::analysis::measure::excuses::Excuse;
use crate::analysis::measure::reading::{
    BadValue, CheckReading, ComparedValues, ComparedWith, DurationReading, ErrorReading, QuietReading, RateReading,
    Reading, Shortfall, Silence, Unusable, ValuesReading,
};
use crate::common::{TimeDelta, format};
use crate::gate::baseline::DurationMeasurement;
use crate::gate::shortfall::OtherCause;
use crate::gate::traffic::Responses;
use crate::gate::{RateLimits, Requests};

/// The maximum length of the part of the evidence that can quote an untrusted response, in characters.
const MAX_DETAIL_CHARS: usize = 200;
/// The number of a custom query's values that are quoted.
const MAX_VALUES: usize = 3;
/// Ends the evidence of a ratio that is empty although its denominator is not.
pub(super) const EMPTY_NUMERATOR: &str =
    "the denominator has data, so write (NUMERATOR or vector(0)) / DENOMINATOR if a missing series means zero";

pub(crate) fn describe_reading(reading: &Reading) -> String {
    match reading {
        Reading::Unusable(unusable) => shorten(&describe_unusable(unusable)),
        Reading::Discovered(found) => shorten(&format!("found {found}, which is measured from now on")),
        Reading::Rate(rate) => describe_rate(rate),
        Reading::Duration(duration) => shorten(&describe_duration(duration)),
        Reading::Values(values) => describe_values(values, reading.verdict()),
        Reading::Check(CheckReading { text, last_cause, .. }) => {
            let cause = last_cause.as_ref().map(|cause| format!("; last known cause: {cause}")).unwrap_or_default();
            shorten_message(&format!("{text}{cause}"), MAX_CHECK_DETAIL_CHARS)
        }
    }
}

/// Describes a cluster whose data has ended this long ago.
pub(crate) fn describe_old_data(lag: TimeDelta) -> String {
    format!(
        "the cluster's latest sample is {} old: its metrics are delayed, or the workload hangs and nothing else exports any",
        format::duration(lag.as_secs())
    )
}

pub(super) fn shorten(text: &str) -> String {
    shorten_message(text, MAX_DETAIL_CHARS)
}

fn describe_unusable(unusable: &Unusable) -> String {
    match unusable {
        Unusable::NoResult => "the number of results does not match the number of queries".to_owned(),
        Unusable::Failed(reason) => reason.clone(),
        Unusable::Good(problem) => format!("good: {}", describe_bad_value(problem)),
        Unusable::Total(problem) => format!("total: {}", describe_bad_value(problem)),
        Unusable::GoodOutsideTotal { good, total } => format!(
            "good is {} but total is {}; both queries must count the same requests",
            format_number(*good),
            format_number(*total)
        ),
    }
}

pub(super) fn describe_bad_value(problem: &BadValue) -> String {
    match problem {
        BadValue::Failed(reason) => reason.clone(),
        BadValue::NoSeries => "no series".to_owned(),
        BadValue::SeveralSeries(count) => format!("{count} series, expected 1; aggregate the query"),
        BadValue::Infinite => "infinite value".to_owned(),
        BadValue::NotANumber => "not a number (NaN)".to_owned(),
    }
}

fn describe_values(reading: &ValuesReading, verdict: Verdict) -> String {
    let mut text = shorten(&reading.compared.as_ref().map_or_else(describe_bad_value, describe_comparison));
    if reading.lacks_numerator {
        text = format!("{text}; {EMPTY_NUMERATOR}");
    }
    if reading.is_unchecked() {
        text = shorten(&format!("not checked: {text}"));
    }
    match reading.baseline.filter(|_| matches!(verdict, Verdict::Pass | Verdict::Fail)) {
        Some(value) => format!("{text}; baseline {}", format_number(value)),
        None => text,
    }
}

fn describe_comparison(ComparedValues { condition, finite, infinite, idle, .. }: &ComparedValues) -> String {
    let shown: Vec<String> = finite.iter().take(MAX_VALUES).map(|value| format_number(*value)).collect();
    let suffix = |count: usize, what: &str| if count > 0 { format!(" and {count} {what}") } else { String::new() };
    let more = suffix(finite.len() + infinite - shown.len(), "more");
    format!("{}{more}{}, expected {}", shown.join(", "), suffix(*idle, "idle (NaN)"), condition.as_str())
}

fn describe_rate(rate: &RateReading) -> String {
    if let Some(traffic) = rate.decisive_traffic() {
        return traffic.shortfall.as_ref().map_or_else(|reason| shorten(reason), describe_shortfall);
    }
    let text = match rate.quiet {
        None => describe_errors(rate),
        Some(QuietReading::OnlyErrors { seconds }) => {
            format!("{}, and none has succeeded in {}", format_failures(rate.measured), format::duration(seconds))
        }
        Some(QuietReading::NotScraped) => "no requests yet; Prometheus may not have scraped the new pods".to_owned(),
        Some(QuietReading::NoGrossFault) => {
            let has_passed = rate.errors.verdict() == Verdict::Pass;
            let summary = if has_passed { describe_errors(rate) } else { format_failures(rate.measured) };
            format!("{summary}; the canary is quiet, so only gross faults were checked")
        }
    };
    match rate.silence {
        Some(Silence { expected, seconds, .. }) => {
            format!("{text}; about {} requests were expected in {}", expected.round(), format::duration(seconds))
        }
        None if rate.window.total > 0.0 => text + &describe_baseline(rate),
        None => text,
    }
}

fn describe_errors(rate: &RateReading) -> String {
    let RateLimits { minimum, min_requests, .. } = rate.limits;
    let summarize = |requests: Requests| {
        let share = format_rate_near_minimum(requests.success_rate(), minimum.ratio());
        format!("{share}, minimum {minimum}, {} requests", requests.total.round())
    };
    match rate.errors {
        ErrorReading::NoSeries => describe_unusable(&Unusable::Total(BadValue::NoSeries)),
        ErrorReading::NoRequests { earlier } => format!("no recent requests{}", describe_earlier_failures(earlier)),
        ErrorReading::TooFew(requests) => format!("{}, minRequests is {min_requests}", format_failures(requests)),
        ErrorReading::OnlyErrorsScraped => {
            format!("{}; successful ones may not be scraped yet", format_failures(rate.window))
        }
        ErrorReading::Excused(excuse) => {
            format!("{}, minimum {minimum}; {}", format_rate(rate.window.success_rate()), describe_excuse(excuse))
        }
        ErrorReading::Passing(requests) | ErrorReading::Failing { requests, excuse: None } => summarize(requests),
        ErrorReading::Undecided { requests, is_falling: true } => {
            format!("{}; traffic has just dropped", summarize(requests))
        }
        ErrorReading::Undecided { requests, .. } => {
            format!("{}; this may be chance or a short burst", summarize(requests))
        }
        ErrorReading::Failing { requests, excuse: Some(excuse) } => {
            format!("{}; {}", summarize(requests), describe_excuse(excuse))
        }
    }
}

/// Describes the failures beyond the error budget as a suffix, for a series whose requests have stopped.
pub(super) fn describe_earlier_failures(failures: Option<Requests>) -> String {
    failures.map(|failures| format!("; before that, {}", format_failures(failures))).unwrap_or_default()
}

/// Describes the success rate before the update, as a suffix for the evidence.
fn describe_baseline(rate: &RateReading) -> String {
    let (requests, lacks_duration) = match rate.baseline {
        ComparedWith::Nothing => return String::new(),
        ComparedWith::MissingBaseline => return "; no baseline".to_owned(),
        ComparedWith::Baseline { period, lacks_duration } => (period.requests, lacks_duration),
    };
    let is_below = rate.error_verdict() != Verdict::Pass && requests.exceeds(1.0 - rate.limits.minimum.ratio());
    let missed = if is_below { ", so the previous version missed the minimum too" } else { "" };
    let untimed = if lacks_duration { "; no baseline for the duration" } else { "" };
    format!("; baseline {}{missed}{untimed}", format_rate(requests.success_rate()))
}

/// Compares the successful requests with their usual rate.
fn describe_shortfall(shortfall: &Shortfall) -> String {
    let Shortfall { responses, usual_rate, has_new_client_errors, is_redirected, other_cause, whole } = *shortfall;
    let Responses { seconds, total, successful, client_errors, .. } = responses;
    let rate = |per_second: f64| format_number((per_second * 100.0).round() / 100.0);
    let mut parts = Vec::new();
    if client_errors > successful || has_new_client_errors {
        let kind = if is_redirected { "more redirects than usual" } else { "client errors" };
        parts.push(format!("{} of {} requests got {kind}", format_rate(client_errors / total), total.round()));
    }
    parts.push(format!("{} successful requests per second, baseline {}", rate(successful / seconds), rate(usual_rate)));
    parts.extend(
        whole.map(|all| format!("all pods together answer {}, baseline {}", rate(all.rate), rate(all.usual_rate))),
    );
    parts.extend(other_cause.map(|cause| {
        match cause {
            OtherCause::Moved => "other clusters have gained about as many, as after a drain",
            OtherCause::Shared => "clusters without the revision have lost requests too",
            OtherCause::Renamed => "the new pods may have other metric names",
        }
        .to_owned()
    }));
    parts.join("; ")
}

/// Formats a duration as "mean 40ms, baseline 20ms", with the limit and the excuse or the advice if it is too slow.
fn describe_duration(reading: &DurationReading) -> String {
    let summarize = |measured: &DurationMeasurement| {
        format!("mean {}, baseline {}", format_seconds(measured.duration), format_seconds(measured.baseline))
    };
    let (measured, comment) = match reading {
        DurationReading::Untimed => return "not checked: no requests were timed".to_owned(),
        DurationReading::UntimedAfterSlowness { .. } => {
            return "it was slower than its baseline, and no requests were timed since".to_owned();
        }
        DurationReading::Passing(measured) => return summarize(measured),
        DurationReading::Excused { measured, excuse, .. } => (measured, describe_excuse(*excuse)),
        DurationReading::Failing(measured) => {
            (measured, "raise that if this is intended, or set initialDelay for a long warm-up".to_owned())
        }
    };
    format!("{}, analysis.successRate.maxSlowdown is {}x; {comment}", summarize(measured), measured.max_slowdown)
}

fn describe_excuse(excuse: Excuse) -> String {
    let tolerate = |cause: &str, remaining: TimeDelta| {
        format!("this may be {cause}, and is tolerated for another {}", format::duration(remaining.as_secs_ceil()))
    };
    match excuse {
        Excuse::OldPodsFailToo(old) => {
            format!("the old pods are at {}, so the revision may not be the cause", format_rate(old.success_rate()))
        }
        Excuse::FailedBeforeCanary(before) => {
            format!("these pods were at {} before the update", format_rate(before.success_rate()))
        }
        Excuse::Burst => "tolerated unless it lasts over 10m, recurs or falls below 95%".to_owned(),
        Excuse::StillUpdating => "tolerated while the pods are replaced".to_owned(),
        Excuse::Recovering => "it was above that a moment ago".to_owned(),
        Excuse::WarmUp(remaining) => tolerate("a warm-up", remaining),
        Excuse::Spike(remaining) => tolerate("temporary", remaining),
        Excuse::RoutineSpike => "few clusters are slower, and this one was not at first".to_owned(),
        Excuse::OldPodsAreSlowToo => "pods without the revision are slower too".to_owned(),
        Excuse::OldBaseline => "the baseline is from another time of day".to_owned(),
        Excuse::UnchangedAreSlowToo => "clusters without the revision are slower too".to_owned(),
        Excuse::BeganAfterPass => {
            "this began after the cluster had passed, and no cluster without the revision is left to compare with"
                .to_owned()
        }
        Excuse::MostAreNotSlow => "most updated clusters are not slower".to_owned(),
        Excuse::NoOtherIsSlow => "it was fast after its update, and no other cluster is slower".to_owned(),
    }
}
