//! The duration of specs, flags and messages, written as seconds or as a string such as `15m` or `7d`.

use std::fmt::{self, Write as _};
use std::num::IntErrorKind;
use std::str::FromStr;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The longest pause, soak or rollback window: 30 days.
pub const MAX_DURATION_SECONDS: i64 = 2_592_000;
const DAY_SECONDS: i64 = 86_400;
/// The units and their lengths in seconds, in the order in which they are written.
const UNITS: [(char, i64); 4] = [('d', DAY_SECONDS), ('h', 3600), ('m', 60), ('s', 1)];
/// The longest duration that parses, about 3 million years. A time in milliseconds can add it without overflow.
const MAX_PARSED_SECONDS: i64 = 100_000_000_000_000;

/// A whole number of seconds. It is read from an integer or from a string of days, hours, minutes and seconds (`90s`,
/// `1h30m`, `7d`), and is serialized as an integer. A day is always 24 hours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "IntOrString")]
pub struct Seconds(pub i64);

/// The error returned for a string that is not a valid duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseSecondsError {
    /// The string is not a sequence of whole numbers with units, from the largest unit to the smallest.
    #[error("\"{0}\" is not a duration; use whole numbers with the units d, h, m and s, such as 90s, 1h30m or 7d")]
    Malformed(String),
    /// The duration is longer than 3 million years.
    #[error("the duration \"{0}\" is too long")]
    TooLong(String),
}

impl Seconds {
    /// Converts to a [`Duration`]. A negative number of seconds becomes zero.
    pub fn to_duration(self) -> Duration {
        Duration::from_secs(u64::try_from(self.0).unwrap_or_default())
    }
}

impl FromStr for Seconds {
    type Err = ParseSecondsError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let malformed = || ParseSecondsError::Malformed(text.to_owned());
        let mut rest = text;
        let mut total: i64 = 0;
        for (unit, length) in UNITS {
            let Some((number, tail)) = rest.split_once(unit) else { continue };
            let count = match number.parse::<u64>() {
                Ok(count) => i64::try_from(count).unwrap_or(i64::MAX),
                Err(error) if *error.kind() == IntErrorKind::PosOverflow => i64::MAX,
                Err(_) => return Err(malformed()),
            };
            total = total.saturating_add(count.saturating_mul(length));
            rest = tail;
        }
        if text.is_empty() || !rest.is_empty() {
            return Err(malformed());
        }
        if total > MAX_PARSED_SECONDS {
            return Err(ParseSecondsError::TooLong(text.to_owned()));
        }
        Ok(Self(total))
    }
}

/// Formats without rounding: `90s`, `9m58s`, `36h`, `2d12h`. As in kubectl, minutes start at two minutes and days at two
/// days.
impl fmt::Display for Seconds {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0;
        if rest < 120 {
            return formatter.pad(&format!("{rest}s"));
        }
        let units = if rest < 2 * DAY_SECONDS { &UNITS[1..] } else { &UNITS };
        let mut text = String::new();
        for &(unit, length) in units {
            if rest >= length {
                write!(text, "{}{unit}", rest / length)?;
            }
            rest %= length;
        }
        formatter.pad(&text)
    }
}

impl TryFrom<IntOrString> for Seconds {
    type Error = ParseSecondsError;

    fn try_from(value: IntOrString) -> Result<Self, Self::Error> {
        match value {
            IntOrString::Int(seconds) => Ok(Self(seconds.into())),
            IntOrString::String(text) => text.parse(),
        }
    }
}

/// Returns the schema of a pause, soak or window.
pub(super) fn duration_schema(_: &mut SchemaGenerator) -> Schema {
    bounded_schema(0, MAX_DURATION_SECONDS)
}

/// Returns the schema of a step's pause, which explains itself to a user who writes Argo's `pause: {duration: 10m}`.
///
/// The API server rejects unknown fields and wrong types before it runs a CEL rule, so only an `enum` can carry the advice.
pub(super) fn pause_schema(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = duration_schema(generator);
    let duration = json!({
        "description": "Not supported. Unlike in Argo Rollouts, pause is the duration itself.",
        "x-kubernetes-int-or-string": true,
        "enum": ["none; a pause belongs to the step that sets the weight, as in {setWeight: 10, pause: 10m}"],
    });
    schema.insert("properties".to_owned(), json!({"duration": duration}));
    schema
}

/// Returns the schema of a progress deadline or a grace period.
pub(super) fn deadline_schema(_: &mut SchemaGenerator) -> Schema {
    bounded_schema(1, DAY_SECONDS)
}

/// Returns the schema of `minReadySeconds`, which another rule keeps below the progress deadline.
pub(super) fn min_ready_schema(_: &mut SchemaGenerator) -> Schema {
    bounded_schema(0, DAY_SECONDS)
}

/// Returns the schema of the time after which a watchdog alert is missing.
pub(super) fn silence_schema(_: &mut SchemaGenerator) -> Schema {
    bounded_schema(30, DAY_SECONDS)
}

/// Returns the schema of the length of a deployment window.
pub(super) fn positive_duration_schema(_: &mut SchemaGenerator) -> Schema {
    bounded_schema(1, MAX_DURATION_SECONDS)
}

/// Returns the schema of the time between measurements.
pub(super) fn interval_schema(_: &mut SchemaGenerator) -> Schema {
    bounded_schema(5, 3600)
}

/// Returns the schema of the timeout of a request.
pub(super) fn timeout_schema(_: &mut SchemaGenerator) -> Schema {
    bounded_schema(1, 30)
}

/// `minimum` and `maximum` apply only to integers, so a CEL rule checks the range of a string.
///
/// The API server estimates the cost of a rule as if the value were a 3 MiB string, and rejects the CRD if the rule
/// traverses it, as `type(self) == int`, `contains` and `substring` do. `in`, `charAt` and a comparison with a literal
/// have a constant cost.
///
/// CEL's `duration` has no unit for days, and the rule cannot afford to cut them off. The pattern therefore keeps what
/// follows the days below one day, so that such strings can be compared as text.
fn bounded_schema(min: i64, max: i64) -> Schema {
    let longest = Seconds(max);
    let (day_pattern, day_clause, examples) = match max {
        ..3600 => ("", String::new(), "5s"),
        3600..DAY_SECONDS => ("", String::new(), "90s, 15m or 1h30m"),
        DAY_SECONDS => ("|^1d$", "self == '1d' || ".to_owned(), "90s, 15m or 1h30m"),
        _ => (
            "|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$",
            format!("self.charAt(2) == 'd' ? self <= '{longest}' : self.charAt(1) == 'd' || "),
            "90s, 1h30m or 7d",
        ),
    };
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "minimum": min,
        "maximum": max,
        "pattern": format!("^([0-9]{{1,4}}h)?([0-9]{{1,5}}m)?([0-9]{{1,7}}s)?${day_pattern}"),
        "x-kubernetes-validations": [{
            "rule": format!("type(self) in [int] || ({day_clause}duration(self) >= duration('{min}s') && duration(self) <= duration('{max}s'))"),
            "message": format!("must be {min}s to {longest}, as a number of seconds or a string such as {examples}"),
        }],
    })
}

#[cfg(test)]
mod tests {
    use serde_json::from_value;

    use super::*;

    #[test]
    fn integers_and_strings_are_parsed() {
        assert_eq!(from_value::<Seconds>(json!(90)).unwrap(), Seconds(90));
        for (text, seconds) in [
            ("90s", 90),
            ("15m", 900),
            ("24h", 86_400),
            ("1h30m0s", 5400),
            ("7d", 604_800),
            ("1d36h", 216_000),
            ("4294967295h", 15_461_882_262_000),
        ] {
            assert_eq!(from_value::<Seconds>(json!(text)).unwrap(), Seconds(seconds));
        }
    }

    #[test]
    fn malformed_and_overlong_strings_are_errors() {
        for text in ["", "90", "d", "m", "1.5h", "-1s", "5ms", "1w", "1m1h", "1h1d", "1d1d", "1d 1h"] {
            assert_eq!(text.parse::<Seconds>(), Err(ParseSecondsError::Malformed(text.to_owned())));
        }
        for text in ["100000000000001s", "999999999999999999d1h", "18446744073709551615s", "99999999999999999999m"] {
            assert_eq!(text.parse::<Seconds>(), Err(ParseSecondsError::TooLong(text.to_owned())));
        }
    }

    #[test]
    fn formatting_is_exact() {
        for text in ["0s", "119s", "2m", "9m58s", "1h30m", "1h1s", "24h", "47h59m59s", "2d", "2d1s", "29d23h59m59s"] {
            assert_eq!(text.parse::<Seconds>().unwrap().to_string(), text);
        }
        assert_eq!(Seconds(-300).to_string(), "-300s");
        assert_eq!(format!("{:<4}|{:>4}", Seconds(5), Seconds(300)), "5s  |  5m");
    }
}
