//! Formats rates, counts and durations.

use crate::gate::Requests;

/// Formats requests as "3 of 46 requests failed". Counts are extrapolated, so a fraction of a failure is shown as one.
pub(super) fn format_failures(requests: Requests) -> String {
    let failed = if requests.exceeds(0.0) { requests.failed.round().max(1.0) } else { 0.0 };
    format!("{failed} of {} requests failed", requests.total.floor().max(failed))
}

/// Formats a fraction as a percentage with two decimals. Truncates instead of rounding, so that a value just below the
/// minimum is not shown as the minimum.
pub fn format_rate(rate: f64) -> String {
    format_percent(rate, 2)
}

/// Formats a fraction as a percentage, with enough decimals to show that it meets the minimum. Minimums have up to four
/// decimals.
pub(super) fn format_rate_near_minimum(rate: f64, minimum: f64) -> String {
    let truncated = (rate * 1e4).floor() / 1e4;
    format_percent(rate, if rate >= minimum && truncated < minimum { 4 } else { 2 })
}

fn format_percent(rate: f64, decimals: i32) -> String {
    let scale = 10_f64.powi(decimals);
    // 0.9707 times 10,000 can be slightly less than 9707 in floating point.
    format!("{}%", trim_zeros(&format!("{:.4}", (rate * 100.0 * scale + 1e-6).floor() / scale)))
}

pub(super) fn format_number(value: f64) -> String {
    if value != 0.0 && !(1e-3..1e15).contains(&value.abs()) {
        let rounded: f64 = format!("{value:.3e}").parse().unwrap_or(value);
        return format!("{rounded:e}");
    }
    trim_zeros(&format!("{value:.4}"))
}

/// Formats a duration as "97.5ms" or "1.25s".
pub(super) fn format_seconds(seconds: f64) -> String {
    if seconds < 1.0 {
        format!("{}ms", format_number((seconds * 1e4).round() / 10.0))
    } else {
        format!("{}s", format_number((seconds * 100.0).round() / 100.0))
    }
}

fn trim_zeros(decimal: &str) -> String {
    decimal.trim_end_matches('0').trim_end_matches('.').to_owned()
}
