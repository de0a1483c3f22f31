//! Formats ages and relative times in the style of kubectl.

use crds::Seconds;
use jiff::Timestamp;

/// Formats an age in the style of kubectl, with a single unit: "42s", "5m", "3h", "12d".
pub(crate) fn format_age(seconds: i64) -> String {
    match seconds.max(0) {
        seconds @ 0..120 => format!("{seconds}s"),
        seconds @ 120..7_200 => format!("{}m", seconds / 60),
        seconds @ 7_200..172_800 => format!("{}h", seconds / 3600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// Formats the time that is left. Drops the seconds from two hours on, and the minutes from two days on.
pub(crate) fn format_remaining(seconds: i64) -> String {
    let precision = match seconds {
        ..7_200 => 1,
        7_200..172_800 => 60,
        _ => 3_600,
    };
    Seconds(seconds - seconds % precision).to_string()
}

/// Formats a time relative to `now`: "5m ago" or "in 9m58s".
pub(crate) fn format_relative(time: Timestamp, now: Timestamp) -> String {
    match time.as_second() - now.as_second() {
        seconds_ahead @ 1.. => format!("in {}", format_remaining(seconds_ahead)),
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
    fn long_remaining_times_are_rounded_down() {
        let formatted = [0, 119, 330, 7_199, 7_259, 9_001, 172_800, 176_461].map(format_remaining);
        assert_eq!(formatted, ["0s", "119s", "5m30s", "1h59m59s", "2h", "2h30m", "2d", "2d1h"]);
    }
}
