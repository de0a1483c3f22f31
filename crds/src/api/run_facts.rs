//! The facts about a run from which the report on releases is computed (rule 101).

use serde::{Deserialize, Serialize};

use crate::Revision;

/// What a run has done. Times are milliseconds since the Unix epoch. No decision depends on these facts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RunFacts {
    /// How the run relates to the earlier runs of its revision.
    pub kind: RunKind,
    /// The accepted revision that the run undoes, if it returns to the revision that was accepted before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undoes: Option<Revision>,
    /// Whether the run has updated a member that ran something else. Catch-ups do not count.
    pub has_changed: bool,
    /// The time at which the run succeeded. A later rollback keeps it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub succeeded_at: Option<i64>,
    /// The rejection of the run's revision. Unset if only a further stage of an accepted revision has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop: Option<RunStop>,
    /// The total length of the holds that have ended, in milliseconds.
    pub held_millis: i64,
    /// The start of the current hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_since: Option<i64>,
}

impl RunFacts {
    /// Returns the milliseconds that the run has spent on hold until `now`.
    pub fn held_millis_at(&self, now: i64) -> i64 {
        let current = self.held_since.map_or(0, |since| now.saturating_sub(since).max(0));
        self.held_millis.saturating_add(current)
    }
}

/// How a run relates to the earlier runs of its revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunKind {
    /// The run continues no earlier one.
    #[default]
    New,
    /// The last run of the revision has failed, or a user has aborted it or rolled it back.
    Retry,
    /// The run replaces another after an edit of the pipeline, or confirms the accepted revision.
    Successor,
}

/// Where and why a revision was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunStop {
    /// What rejected the revision.
    pub cause: StopCause,
    /// The stage that the run had reached. Empty for a rollout without stages.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stage: String,
    /// Whether the revision had been accepted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub after_success: bool,
}

/// What rejected a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopCause {
    /// An analysis failed.
    Gate,
    /// Too many members failed to become healthy.
    Members,
    /// A user aborted the run or rolled it back.
    User,
    /// The spec returned to the accepted revision, or the rollout was deleted.
    Revert,
}
