//! A duration in the spec, written as seconds or as a string such as `15m`.

use std::str::FromStr;

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The longest pause, soak or rollback window: 30 days.
pub const MAX_DURATION_SECONDS: i64 = 2_592_000;
const DAY_SECONDS: i64 = 86_400;

/// A whole number of seconds. It is read from an integer or from a string of hours, minutes and seconds (`90s`, `15m`,
/// `1h30m`), and is written as an integer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "IntOrString")]
pub struct Seconds(pub i64);

/// The error returned for a string that is not a valid duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("\"{0}\" is not a duration; use a number of seconds or a string such as 90s, 15m or 24h")]
pub struct ParseSecondsError(String);

impl FromStr for Seconds {
    type Err = ParseSecondsError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || ParseSecondsError(text.to_owned());
        let mut rest = text;
        let mut total = 0;
        for (unit, seconds) in [('h', 3600), ('m', 60), ('s', 1)] {
            if let Some((digits, tail)) = rest.split_once(unit) {
                total += i64::from(digits.parse::<u32>().map_err(|_| error())?) * seconds;
                rest = tail;
            }
        }
        if rest.is_empty() && !text.is_empty() { Ok(Self(total)) } else { Err(error()) }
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
/// The API server estimates the cost of `type(self) == int` as if it compared a 3 MiB string, and then rejects the CRD.
/// `in` has a constant cost.
fn bounded_schema(min: i64, max: i64) -> Schema {
    let (longest, examples) =
        if max < 3600 { (format!("{max}s"), "5s") } else { (format!("{}h", max / 3600), "90s, 15m or 1h30m") };
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "minimum": min,
        "maximum": max,
        "pattern": "^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$",
        "x-kubernetes-validations": [{
            "rule": format!("type(self) in [int] || (duration(self) >= duration('{min}s') && duration(self) <= duration('{max}s'))"),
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
        for (text, seconds) in [("90s", 90), ("15m", 900), ("24h", 86_400), ("1h30m0s", 5400)] {
            assert_eq!(from_value::<Seconds>(json!(text)).unwrap(), Seconds(seconds));
        }
        for text in ["", "90", "7d", "1.5h", "-1s", "5ms", "1m1h", "m"] {
            assert!(text.parse::<Seconds>().is_err(), "{text}");
        }
    }
}
