//! The history of a rollout: its runs, their outcomes and their payloads (rules 6 and 48).
//!
//! Every decision updates the history from the resulting run, whether a step, a user action or an adoption changed it.
//! Payloads are stored once, by content hash, and are deleted when neither a retained run nor the accepted revision
//! refers to them. Assignments carry their own copy.

use std::collections::BTreeMap;

use crds::{IfMissing, Payload, Revision, RunFacts, RunOutcome};
use serde::{Deserialize, Serialize};

use crate::common::{RunNumber, Timestamp};
use crate::model::{Run, RunAuthors};

/// The upper bound of `revisionHistoryLimit`: the number of runs retained in addition to the latest.
pub const MAX_PAST_RUNS: usize = 100;

/// The maximum number of payloads that one decision adds or removes.
///
/// A store transaction is limited to 100 operations, of which six are reserved for the history: these four payloads,
/// the run list, and the journal entry for finished runs.
pub(crate) const MAX_PAYLOADS_PER_DECISION: usize = 4;

/// The runs of a rollout and their payloads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct History {
    /// The runs, oldest first.
    pub runs: Vec<RunHistoryEntry>,
    /// The known payloads, by revision.
    pub payloads: BTreeMap<Revision, Payload>,
}

/// The history entry of one run. The latest run has an entry too, even while it is in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunHistoryEntry {
    /// The run number.
    pub number: RunNumber,
    /// The hash of the run's payload.
    pub revision: Revision,
    /// The `metadata.generation` at which the run started. 0 if unknown, because the run was adopted or predates the
    /// history.
    pub generation: i64,
    /// The time at which the run started.
    pub started_at: Timestamp,
    /// The time at which the run ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Timestamp>,
    /// The outcome of the run, or `None` while it is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<RunOutcome>,
    /// The human-readable reason for the outcome. Empty while the run is in progress.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The user who expedited the run, followed by the reason (rule 59).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expedited_by: Option<String>,
    /// The users behind the run (rule 78).
    #[serde(default, skip_serializing_if = "RunAuthors::is_unknown")]
    pub authors: RunAuthors,
    /// The name of the `RolloutStrategy` that the run followed. Unset for an inline strategy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strategy: Option<String>,
    /// What the run has done (rule 101). Unset if its start was not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub facts: Option<RunFacts>,
}

impl History {
    /// Records the start of a run. Replaces an entry with the same number, which can be left over from before a store
    /// loss.
    pub(crate) fn record_start(&mut self, run: &Run, generation: i64, facts: Option<RunFacts>) {
        self.runs.retain(|entry| entry.number != run.number);
        self.runs.push(RunHistoryEntry {
            number: run.number,
            revision: run.revision.clone(),
            generation,
            started_at: run.started_at,
            finished_at: None,
            outcome: None,
            reason: String::new(),
            expedited_by: None,
            authors: RunAuthors::default(),
            strategy: run.pipeline.strategy_name().map(str::to_owned),
            facts,
        });
        self.record_payload(&run.revision, &run.payload);
    }

    /// Records a payload if it matches the revision. The images of some adopted runs are unknown.
    pub(crate) fn record_payload(&mut self, revision: &Revision, payload: &Payload) {
        if Revision::of(payload) == *revision && !self.payloads.contains_key(revision) {
            // `ifMissing` can change without a new revision, so store the payload with the default value.
            self.payloads.insert(revision.clone(), payload.with_if_missing(IfMissing::default()));
        }
    }
}
