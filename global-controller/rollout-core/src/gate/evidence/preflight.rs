//! What a gate's queries returned for one member before its update (rule 26).

use crds::Revision;
use persistent_map::Map;
use serde::{Deserialize, Serialize};

use super::keys::SeriesName;
use super::sample::GateId;
use crate::common::{TimeDelta, Timestamp};
use crate::gate::Baseline;

/// The worst result among the queries of a preflight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreflightOutcome {
    /// All queries that need series have returned some.
    Passed,
    /// A query has returned no series. The revision may add them.
    NoSeries,
    /// The source is unreachable.
    Unreachable,
    /// The source has rejected a query, or the gate could not evaluate its result.
    Rejected,
}

impl PreflightOutcome {
    /// Returns whether the results show nothing about the member.
    pub(crate) fn is_error(self) -> bool {
        matches!(self, Self::Unreachable | Self::Rejected)
    }
}

/// The latest preflight of a member. Every measured assignment keeps one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PreflightResult {
    /// Identifies the run, and for an unchanged cluster the time of its first update.
    pub gate: GateId,
    /// The revision of the run.
    pub revision: Revision,
    /// The time of the preflight.
    pub at: Timestamp,
    /// The seconds from `at` until the results of its round were complete.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub delay_seconds: u32,
    /// The seconds by which the data ended before `at`.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub lag_seconds: u32,
    /// The worst result.
    pub outcome: PreflightOutcome,
    /// The number of consecutive preflights with these queries and this outcome.
    pub attempts: u32,
    /// The human-readable evidence for the outcome. No decision reads it.
    pub detail: String,
    /// The first query with the worst result, unless all have passed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queries: Vec<String>,
    /// Whether the default gate would have nothing to measure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_series: bool,
    /// Identifies the sources and the queries. `None` if the preflight must be repeated at once, with other queries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash: Option<String>,
    /// What was found for each series of the member.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub baselines: Map<Baseline, SeriesName>,
}

impl PreflightResult {
    /// Returns a result that has only these baselines, for a run that sends no queries.
    pub(crate) fn assumed(gate: GateId, revision: Revision, baselines: Map<Baseline, SeriesName>) -> Self {
        Self {
            gate,
            revision,
            at: Timestamp::EPOCH,
            delay_seconds: 0,
            lag_seconds: 0,
            outcome: PreflightOutcome::Passed,
            attempts: 1,
            detail: String::new(),
            queries: Vec::new(),
            lacks_series: false,
            hash: None,
            baselines,
        }
    }

    /// Returns whether the preflight needs no immediate repeat.
    pub(crate) fn is_complete(&self) -> bool {
        self.hash.is_some()
    }

    pub(crate) fn is_for(&self, gate: GateId, revision: &Revision) -> bool {
        self.gate == gate && self.revision == *revision
    }

    /// Returns the time at which the queries were evaluated.
    pub(crate) fn data_at(&self) -> Timestamp {
        self.at - TimeDelta::from_secs(self.lag_seconds.into())
    }

    /// Returns whether the queries for a baseline have failed, so that the lack of a fault shows nothing.
    pub(crate) fn has_unread_baseline(&self) -> bool {
        self.baselines.values().any(|baseline| baseline.is_unread)
    }

    /// Returns the first [`Baseline::fault`], with the name of its series.
    pub(crate) fn find_fault(&self) -> Option<(&SeriesName, &str)> {
        self.baselines.iter().find_map(|(series, baseline)| Some((series, baseline.fault.as_deref()?)))
    }
}
