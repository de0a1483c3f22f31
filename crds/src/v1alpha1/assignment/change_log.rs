//! The agent's log of its latest changes to a cluster (rule 78).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Revision, RolloutAssignmentSpec};

/// The latest changes that the agent made. Every report repeats them, so a lost report loses no change. Times are Unix
/// milliseconds according to the agent's clock, adjusted so that they never decrease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChangeLog {
    /// The latest time in the entries that were removed from the log, or 0 if none were.
    #[serde(default)]
    pub truncated_at: i64,
    /// The changes, oldest first. At most 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 5))]
    pub entries: Vec<AppliedChange>,
}

/// One change that the agent made to the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppliedChange {
    /// The time of the first write, in Unix milliseconds. It is unique within the log.
    pub started_at: i64,
    /// The time at which this entry last changed, in Unix milliseconds.
    pub updated_at: i64,
    /// The kind of change: Update, Rollback, AgentRollback or DriftRepair.
    pub kind: ChangeKind,
    /// The rollout's metadata.uid on the hub.
    #[schemars(length(max = 64))]
    pub uid: String,
    /// The run number.
    pub run: i64,
    /// The revision that was applied or rolled back.
    pub revision: Revision,
    /// The images or objects that were written.
    #[schemars(length(max = 400))]
    pub summary: String,
    /// The result so far: Progressing, Healthy, Failed or Interrupted.
    pub outcome: ChangeOutcome,
    /// The reason for a failure or for the agent's own rollback.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 400))]
    pub message: String,
}

/// The kind of a change to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ChangeKind {
    /// A run applied its revision.
    Update,
    /// The cluster got a revision after its run had succeeded. Agents report this as Update.
    CatchUp,
    /// The agent restored the previous state at the hub's request.
    Rollback,
    /// The agent restored the previous state on its own.
    AgentRollback,
    /// The agent reverted a change by another field manager.
    DriftRepair,
}

/// The result of a change to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ChangeOutcome {
    /// The cluster has not become healthy yet.
    Progressing,
    /// The cluster became healthy. Its analysis may still have failed later.
    Healthy,
    /// The cluster missed its deadline, rejected a part of the change, or ran a hook that failed.
    Failed,
    /// Another assignment arrived before the cluster became healthy.
    Interrupted,
}

impl AppliedChange {
    /// The maximum length of `summary` and of `message`, in characters. Enough for two images with digests.
    pub const MAX_CHARS: usize = 400;

    /// Returns whether the change belongs to the run of this assignment.
    pub fn is_for(&self, spec: &RolloutAssignmentSpec) -> bool {
        (&self.uid, self.run, &self.revision) == (&spec.rollout.uid, spec.rollout.run, &spec.revision)
    }
}

impl ChangeLog {
    /// The maximum number of entries: an update, its rollback and three drift repairs while the hub is unreachable.
    pub const MAX_ENTRIES: usize = 5;

    /// Returns whether no change was ever logged.
    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the latest time in the log, which increases with every edit.
    pub fn version(&self) -> i64 {
        self.entries.iter().map(|entry| entry.updated_at).fold(self.truncated_at, i64::max)
    }

    /// Returns the time for an edit at `now`, in Unix milliseconds.
    pub fn next_version(&self, now: i64) -> i64 {
        now.max(self.version().saturating_add(1))
    }

    /// Appends a change that started at `now`, in Unix milliseconds. Removes the oldest entry if the log is full.
    pub fn push(&mut self, spec: &RolloutAssignmentSpec, kind: ChangeKind, summary: &str, now: i64) {
        let at = self.next_version(now);
        if self.entries.len() >= Self::MAX_ENTRIES {
            self.truncated_at = self.truncated_at.max(self.entries.remove(0).updated_at);
        }
        self.entries.push(AppliedChange {
            started_at: at,
            updated_at: at,
            kind,
            uid: spec.rollout.uid.clone(),
            run: spec.rollout.run,
            revision: spec.revision.clone(),
            summary: crate::truncate_middle(summary, AppliedChange::MAX_CHARS),
            outcome: ChangeOutcome::Progressing,
            message: String::new(),
        });
    }
}
