//! Parses durations, and formats durations and relative times in the style of kubectl.

use std::time::Duration;

use anyhow::Result;
use jiff::{Span, SpanRelativeTo, Timestamp};

/// Formats an age in the style of kubectl, with a single unit: "42s", "5m", "3h", "12d".
pub(crate) fn format_age(seconds: i64) -> String {
    match seconds.max(0) {
        seconds @ 0..120 => format!("{seconds}s"),
        seconds @ 120..7_200 => format!("{}m", seconds / 60),
        seconds @ 7_200..172_800 => format!("{}h", seconds / 3600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// Formats a duration with at most two units, for example "90s", "5m" or "1h30m".
pub(crate) fn format_duration(seconds: i64) -> String {
    match seconds {
        ..120 => format!("{seconds}s"),
        120..7_200 if seconds % 60 == 0 => format!("{}m", seconds / 60),
        120..7_200 => format!("{}m{}s", seconds / 60, seconds % 60),
        7_200..172_800 if seconds % 3_600 < 60 => format!("{}h", seconds / 3_600),
        7_200..172_800 => format!("{}h{}m", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{}d{}h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}

/// Parses a duration: integers that are each followed by `d`, `h`, `m` or `s`, such as `1h30m`.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let invalid = || format!("invalid duration \"{text}\": use a value such as 90m, 12h or 7d");
    // Validate the format first, because jiff also accepts signs, fractions and more units.
    let units = ['s', 'm', 'h', 'd'];
    for number in text.strip_suffix(units).ok_or_else(invalid)?.split(units) {
        number.parse::<u64>().map_err(|_| invalid())?;
    }
    let duration = text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    duration.and_then(Duration::try_from).map_err(|_| invalid())
}

/// Formats a time relative to `now`: "5m ago" or "in 9m58s".
pub(crate) fn format_relative(time: Timestamp, now: Timestamp) -> String {
    match time.as_second() - now.as_second() {
        seconds_ahead @ 1.. => format!("in {}", format_duration(seconds_ahead)),
        offset => format!("{} ago", format_age(-offset)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_relative_to_now() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let formatted = [670, 1_000, 1_598].map(|second| format_relative(at(second), at(1_000)));
        assert_eq!(formatted, ["5m ago", "0s ago", "in 9m58s"]);
    }

    #[test]
    fn ages_are_formatted_like_kubectl() {
        let ages = [-3, 119, 120, 7_199, 7_200, 172_799, 172_800].map(format_age);
        assert_eq!(ages, ["0s", "119s", "2m", "119m", "2h", "47h", "2d"]);
    }

    #[test]
    fn duration_requires_an_integer_and_a_unit() {
        let seconds = |text: &str| parse_duration(text).map(|duration| duration.as_secs());
        assert_eq!(seconds("90s"), Ok(90));
        assert_eq!(seconds("1h30m"), Ok(5_400));
        assert_eq!(seconds("7d"), Ok(604_800));
        for invalid in ["", "7", "d", "-1d", "1.5h", "1w", "5ms", "999999999999999999d"] {
            assert!(seconds(invalid).is_err_and(|error| error.contains("7d")), "{invalid}");
        }
    }

    #[test]
    fn durations_use_their_two_largest_units() {
        let formatted = [0, 119, 300, 330, 7_200, 9_000, 176_400].map(format_duration);
        assert_eq!(formatted, ["0s", "119s", "5m", "5m30s", "2h", "2h30m", "2d1h"]);
    }
}
