//! Encodes keys for the store, and decodes them when a record is read. This spelling is a stored format.
//!
//! | Fact | Text |
//! |---|---|
//! | Series | `METRIC[:KIND:NAMESPACE:NAME][:canary][:(unreachable)]` |
//! | Series during an update | `METRIC[:KIND:NAMESPACE:NAME]:(updating)` |
//! | Series of an unchanged cluster | `METRIC[:KIND:NAMESPACE:NAME]:(unchanged-RUN)` |
//! | Recheck | `_recheck` |
//! | Preflight | `_preflight`, or `_baselines:(unchanged-RUN)` |
//! | Data end | `_data:METRIC[:KIND:NAMESPACE:NAME]` |
//! | Images | `_images` |
//!
//! The name of a metric has no colon, and does not start with an underscore.

use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use super::keys::{DataEndKey, FactKey, PreflightKey, SeriesKey, SeriesName, View};
use crate::common::{MemberName, RunNumber};
use crate::gate::serde_text::as_text;

const RECHECK: &str = "_recheck";
const PREFLIGHT: &str = "_preflight";
const BASELINES: &str = "_baselines";
const DATA_END: &str = "_data:";
const IMAGES: &str = "_images";
const CANARY: &str = ":canary";
const UPDATING: &str = ":(updating)";
const UNREACHABLE: &str = ":(unreachable)";
const UNCHANGED: &str = ":(unchanged-";

impl FactKey {
    /// Returns the text that identifies the fact among those of its member.
    pub fn encode(&self) -> String {
        match self {
            Self::Series(SeriesKey { name, is_canary, view, .. }) => {
                let pods = if *is_canary { CANARY } else { "" };
                match view {
                    View::Updated => format!("{name}{pods}"),
                    View::Updating => format!("{name}{pods}{UPDATING}"),
                    View::Unreachable => format!("{name}{pods}{UNREACHABLE}"),
                    View::Unchanged(run) => format!("{name}{pods}{UNCHANGED}{run})"),
                    View::Recheck => RECHECK.to_owned(),
                }
            }
            Self::Preflight(PreflightKey { unchanged_in: Some(run), .. }) => format!("{BASELINES}{UNCHANGED}{run})"),
            Self::Preflight(_) => PREFLIGHT.to_owned(),
            Self::DataEnd(DataEndKey { rate, .. }) => format!("{DATA_END}{rate}"),
            Self::Images(_) => IMAGES.to_owned(),
        }
    }

    /// Reverses [`Self::encode`]. Returns `None` for a text that it does not produce.
    pub fn decode(text: &str, member: Option<MemberName>) -> Option<Self> {
        if let Some(rate) = text.strip_prefix(DATA_END) {
            return Some(Self::DataEnd(DataEndKey { rate: rate.parse().ok()?, member: member? }));
        }
        let (text, view) = match text.rsplit_once(UNCHANGED) {
            Some((text, run)) => (text, View::Unchanged(RunNumber::new(run.strip_suffix(')')?.parse().ok()?))),
            None => [(UPDATING, View::Updating), (UNREACHABLE, View::Unreachable)]
                .into_iter()
                .find_map(|(suffix, view)| Some((text.strip_suffix(suffix)?, view)))
                .unwrap_or((text, View::Updated)),
        };
        Some(match (text, view) {
            (RECHECK, View::Updated) => Self::Series(SeriesKey::for_recheck(&member?)),
            (PREFLIGHT, View::Updated) => Self::Preflight(PreflightKey::for_update(&member?)),
            (BASELINES, View::Unchanged(run)) => {
                Self::Preflight(PreflightKey { unchanged_in: Some(run), member: member? })
            }
            (IMAGES, View::Updated) => Self::Images(member?),
            _ => {
                // In `success-rate:Deployment:shop:canary`, the last word is the name of the workload.
                let canary_of = text.strip_suffix(CANARY).filter(|name| name.matches(':').count() != 2);
                let name = canary_of.unwrap_or(text).parse().ok()?;
                Self::Series(SeriesKey { name, is_canary: canary_of.is_some(), view, member })
            }
        })
    }
}

impl fmt::Display for FactKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.encode())?;
        self.member().map_or(Ok(()), |member| write!(f, " on {member}"))
    }
}

impl fmt::Display for SeriesName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.metric)?;
        self.workload.as_ref().map_or(Ok(()), |workload| write!(f, ":{workload}"))
    }
}

impl FromStr for SeriesName {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(match text.split_once(':') {
            Some((metric, workload)) => Self { metric: metric.into(), workload: Some(workload.into()) },
            None => Self::new(text, None),
        })
    }
}

as_text!(SeriesName);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_their_stored_spelling() {
        let member = MemberName::from("m1");
        let workload =
            crds::MeasuredWorkload { kind: "Deployment".into(), namespace: "shop".into(), name: "canary".into() };
        let only = SeriesName::new("shared.errors", None);
        let named = SeriesName::new("rate", Some(&workload));
        let series = |name: &SeriesName, is_canary, view| {
            FactKey::Series(SeriesKey { name: name.clone(), is_canary, view, member: Some(member.clone()) })
        };
        let run = RunNumber::new(12);
        let cases = [
            (series(&only, false, View::Updated), "shared.errors"),
            (series(&only, true, View::Updated), "shared.errors:canary"),
            (series(&named, false, View::Updated), "rate:Deployment:shop:canary"),
            (series(&named, true, View::Unreachable), "rate:Deployment:shop:canary:canary:(unreachable)"),
            (series(&only, false, View::Updating), "shared.errors:(updating)"),
            (series(&named, false, View::Unchanged(run)), "rate:Deployment:shop:canary:(unchanged-12)"),
            (FactKey::Series(SeriesKey::new(only.clone().in_stage(&"prod".into()), None)), "prod.shared.errors"),
            (FactKey::Series(SeriesKey::for_recheck(&member)), "_recheck"),
            (FactKey::Preflight(PreflightKey::for_update(&member)), "_preflight"),
            (
                FactKey::Preflight(PreflightKey { unchanged_in: Some(run), member: member.clone() }),
                "_baselines:(unchanged-12)",
            ),
            (
                FactKey::DataEnd(DataEndKey { rate: named.clone(), member: member.clone() }),
                "_data:rate:Deployment:shop:canary",
            ),
            (FactKey::Images(member.clone()), "_images"),
        ];
        for (key, text) in cases {
            assert_eq!(key.encode(), text);
            assert_eq!(FactKey::decode(text, key.member().cloned()), Some(key));
        }
    }
}
