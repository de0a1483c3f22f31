//! An absolute number or a percentage of members or pods.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// An absolute number (`10`) or a percentage (`"20%"`) of member clusters or pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntOrPercent {
    /// An absolute number.
    Count(u32),
    /// A percentage, 0 to 100.
    Percent(u8),
}

impl IntOrPercent {
    /// Resolves the value against `total` members, rounding up. Used for limits that must be at least one.
    pub fn resolve_ceil(self, total: usize) -> usize {
        match self {
            Self::Count(count) => count as usize,
            Self::Percent(percent) => (total * usize::from(percent)).div_ceil(100),
        }
    }

    /// Resolves the value against `total` members, rounding down. Used for budgets, where a fraction of a member does
    /// not count.
    pub fn resolve_floor(self, total: usize) -> usize {
        match self {
            Self::Count(count) => count as usize,
            Self::Percent(percent) => total * usize::from(percent) / 100,
        }
    }
}

/// A count and a percentage have no order.
impl PartialOrd for IntOrPercent {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        match (self, other) {
            (Self::Count(one), Self::Count(other)) => Some(one.cmp(other)),
            (Self::Percent(one), Self::Percent(other)) => Some(one.cmp(other)),
            _ => None,
        }
    }
}

/// The error returned for a string that is not a valid percentage.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("\"{0}\" is not an integer or a percentage from \"0%\" to \"100%\"")]
pub struct ParsePercentError(String);

impl std::str::FromStr for IntOrPercent {
    type Err = ParsePercentError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let percent = text.strip_suffix('%').and_then(|digits| digits.parse::<u8>().ok());
        match percent {
            Some(percent) if percent <= 100 => Ok(Self::Percent(percent)),
            _ => Err(ParsePercentError(text.to_owned())),
        }
    }
}

impl fmt::Display for IntOrPercent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => write!(f, "{count}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

impl Serialize for IntOrPercent {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Count(count) => serializer.serialize_u32(*count),
            Self::Percent(_) => serializer.collect_str(self),
        }
    }
}

impl<'de> Deserialize<'de> for IntOrPercent {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = IntOrPercent;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an integer or a percentage such as \"20%\"")
            }

            fn visit_u64<E: de::Error>(self, value: u64) -> Result<IntOrPercent, E> {
                u32::try_from(value).map(IntOrPercent::Count).map_err(E::custom)
            }

            fn visit_i64<E: de::Error>(self, value: i64) -> Result<IntOrPercent, E> {
                u32::try_from(value).map(IntOrPercent::Count).map_err(E::custom)
            }

            fn visit_str<E: de::Error>(self, value: &str) -> Result<IntOrPercent, E> {
                value.parse().map_err(E::custom)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

impl JsonSchema for IntOrPercent {
    fn schema_name() -> Cow<'static, str> {
        "IntOrPercent".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "x-kubernetes-int-or-string": true,
            "minimum": 1,
            "maximum": 100_000,
            "pattern": "^(100|[1-9][0-9]?)%$",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentage_rounds_up_and_count_is_unchanged() {
        assert_eq!(IntOrPercent::Percent(10).resolve_ceil(1), 1);
        assert_eq!(IntOrPercent::Percent(10).resolve_ceil(11), 2);
        assert_eq!(IntOrPercent::Percent(0).resolve_ceil(11), 0);
        assert_eq!(IntOrPercent::Count(7).resolve_ceil(3), 7);
    }

    #[test]
    fn budget_rounds_down() {
        assert_eq!(IntOrPercent::Percent(10).resolve_floor(9), 0);
        assert_eq!(IntOrPercent::Percent(10).resolve_floor(29), 2);
        assert_eq!(IntOrPercent::Count(7).resolve_floor(3), 7);
    }

    #[test]
    fn both_forms_round_trip_through_json() {
        for text in ["10", "\"20%\"", "\"100%\"", "0"] {
            let value: IntOrPercent = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&value).unwrap(), text);
        }
        for text in ["\"101%\"", "\"ten\"", "-1", "\"5\"", "1.5"] {
            assert!(serde_json::from_str::<IntOrPercent>(text).is_err(), "{text} was accepted");
        }
    }
}
