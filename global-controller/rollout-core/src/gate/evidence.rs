//! What is stored about the gates of a rollout. Each kind of fact has its own type, and its own key.

pub(crate) mod check;
pub(crate) mod data_end;
mod key_text;
pub(crate) mod keys;
pub(crate) mod preflight;
pub(crate) mod sample;

use std::collections::BTreeMap;

use persistent_map::Map;
use serde::{Deserialize, Serialize};

use crate::common::{MemberMap, MemberName, Timestamp};
use data_end::DataEnd;
use keys::{DataEndKey, FactKey, PreflightKey, SeriesKey, View};
use preflight::PreflightResult;
use sample::Sample;

/// The latest facts about a rollout. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Evidence {
    /// The measurements of each series.
    pub series: Map<Sample, SeriesKey>,
    /// What the queries returned before an update, with the baselines.
    pub preflights: Map<PreflightResult, PreflightKey>,
    /// Where the data of a member ends, if that has been late.
    pub data_ends: Map<DataEnd, DataEndKey>,
    /// The images of the members that no run has reached.
    pub images: MemberMap<LiveImages>,
}

/// The images that a member's agent has read (rule 81).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveImages {
    /// The images by container, or `None` if the workload does not exist.
    pub images: Option<BTreeMap<String, String>>,
}

/// One entry of [`Evidence`]. The store has a record for each.
#[derive(Clone, Debug, PartialEq)]
pub enum Fact {
    /// An entry of [`Evidence::series`].
    Series(SeriesKey, Sample),
    /// An entry of [`Evidence::preflights`].
    Preflight(PreflightKey, PreflightResult),
    /// An entry of [`Evidence::data_ends`].
    DataEnd(DataEndKey, DataEnd),
    /// An entry of [`Evidence::images`].
    Images(MemberName, LiveImages),
}

impl Fact {
    /// Parses the JSON of the fact with this key.
    ///
    /// # Errors
    ///
    /// Fails if `json` is not a record of the kind that the key has.
    pub fn from_json(key: FactKey, json: &str) -> serde_json::Result<Self> {
        Ok(match key {
            FactKey::Series(key) => Self::Series(key, serde_json::from_str(json)?),
            FactKey::Preflight(key) => Self::Preflight(key, serde_json::from_str(json)?),
            FactKey::DataEnd(key) => Self::DataEnd(key, serde_json::from_str(json)?),
            FactKey::Images(member) => Self::Images(member, serde_json::from_str(json)?),
        })
    }

    /// Returns the key under which the fact replaces an earlier one.
    pub fn key(&self) -> FactKey {
        match self {
            Self::Series(key, _) => FactKey::Series(key.clone()),
            Self::Preflight(key, _) => FactKey::Preflight(key.clone()),
            Self::DataEnd(key, _) => FactKey::DataEnd(key.clone()),
            Self::Images(member, _) => FactKey::Images(member.clone()),
        }
    }

    /// Records the time at which the results of the fact's round were complete.
    pub fn set_received_at(&mut self, now: Timestamp) {
        let (at, delay_seconds) = match self {
            Self::Series(_, sample) => (sample.at, &mut sample.delay_seconds),
            Self::DataEnd(_, DataEnd { stand_in: Some(sample), .. }) => (sample.at, &mut sample.delay_seconds),
            Self::Preflight(_, result) => (result.at, &mut result.delay_seconds),
            Self::DataEnd(..) | Self::Images(..) => return,
        };
        *delay_seconds = u32::try_from(now.saturating_since(at).as_secs()).unwrap_or(u32::MAX);
    }
}

/// Writes the record without its key.
impl Serialize for Fact {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Series(_, sample) => sample.serialize(serializer),
            Self::Preflight(_, result) => result.serialize(serializer),
            Self::DataEnd(_, end) => end.serialize(serializer),
            Self::Images(_, images) => images.serialize(serializer),
        }
    }
}

impl Evidence {
    /// Adds a fact, or replaces the one with the same key.
    pub fn insert(&mut self, fact: Fact) {
        match fact {
            Fact::Series(key, sample) => self.series.insert(key, sample),
            Fact::Preflight(key, result) => self.preflights.insert(key, result),
            Fact::DataEnd(key, end) => self.data_ends.insert(key, end),
            Fact::Images(member, images) => self.images.insert(member, images),
        }
    }

    /// Removes a fact. Returns whether there was one.
    pub fn remove(&mut self, key: &FactKey) -> bool {
        match key {
            FactKey::Series(key) => self.series.remove(key),
            FactKey::Preflight(key) => self.preflights.remove(key),
            FactKey::DataEnd(key) => self.data_ends.remove(key),
            FactKey::Images(member) => self.images.remove(member),
        }
    }

    /// Returns whether there is no fact.
    pub fn is_empty(&self) -> bool {
        self.series.is_empty() && self.preflights.is_empty() && self.data_ends.is_empty() && self.images.is_empty()
    }

    /// Returns the series and the preflights of these members.
    pub(crate) fn of_members(&self, members: &[MemberName]) -> Self {
        Self {
            series: self.series.filtered(|key, _| key.member.as_ref().is_some_and(|member| members.contains(member))),
            preflights: self.preflights.filtered(|key, _| members.contains(&key.member)),
            ..Self::default()
        }
    }

    /// Returns the latest sample of a series. That of an unreachable member continues from its last ordinary one.
    pub(crate) fn latest_sample(&self, key: &SeriesKey) -> Option<&Sample> {
        let ordinary = if key.view == View::Unreachable { self.series.get(&key.in_view(View::Updated)) } else { None };
        ordinary.into_iter().chain(self.series.get(key)).max_by_key(|sample| sample.at)
    }

    /// Returns the samples of a member. This reads those of all members.
    pub(crate) fn samples_of<'a>(
        &'a self,
        member: &MemberName,
    ) -> impl Iterator<Item = (&'a SeriesKey, &'a Sample)> + use<'a> {
        let member = Some(member.clone());
        self.series.iter().filter(move |(key, _)| key.member == member)
    }

    /// Returns the preflight of a member's latest update, whichever run that was for.
    pub(crate) fn preflight_of(&self, member: &MemberName) -> Option<&PreflightResult> {
        self.preflights.get(&PreflightKey::for_update(member))
    }

    /// Returns the results of [`Self::preflight_of`] for all members.
    pub(crate) fn update_preflights(&self) -> impl Iterator<Item = (&MemberName, &PreflightResult)> {
        self.preflights.iter().filter(|(key, _)| key.unchanged_in.is_none()).map(|(key, result)| (&key.member, result))
    }

    /// Returns where the data of a success rate, and of its duration, ends on a member.
    pub(crate) fn data_end(&self, rate: &keys::SeriesName, member: &MemberName) -> Option<&DataEnd> {
        if self.data_ends.is_empty() {
            return None;
        }
        self.data_ends.get(&DataEndKey { rate: rate.clone(), member: member.clone() })
    }
}

impl Extend<Fact> for Evidence {
    fn extend<I: IntoIterator<Item = Fact>>(&mut self, facts: I) {
        facts.into_iter().for_each(|fact| self.insert(fact));
    }
}
