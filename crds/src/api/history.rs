//! The history of a rollout, as served by the controller's HTTP API: the payload and outcome of each run.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use crate::{Payload, Revision, RevisionInfo};

/// The response of `GET /api/v1/rollouts/{name}/history`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RolloutHistory {
    /// The rollout's metadata.name.
    pub rollout: String,
    /// The rollout's metadata.uid.
    #[serde(default)]
    pub uid: String,
    /// The revision of the last successful run that was not rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_revision: Option<Revision>,
    /// The revisions that were rolled back, oldest first. They are not rolled out again without a retry.
    #[serde(default)]
    pub quarantined_revisions: Vec<Revision>,
    /// The latest run, up to `spec.revisionHistoryLimit` earlier runs, and the last successful run regardless of its
    /// age. Oldest first.
    pub runs: Vec<RunSummary>,
    /// The payloads of these runs and of the accepted revision, by revision. A payload is missing if its only copy was
    /// in a store that was lost.
    pub payloads: BTreeMap<Revision, Payload>,
}

/// A summary of one run of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunSummary {
    /// The run number, starting at 1.
    pub run: i64,
    /// The hash of the run's payload.
    pub revision: Revision,
    /// The version, commit and source of the revision.
    #[serde(flatten)]
    pub info: RevisionInfo,
    /// The rollout's metadata.generation when the run started, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    /// The time at which the run started.
    pub started_at: Time,
    /// The time at which the run ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// The outcome of the run. Unset while the run is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<RunOutcome>,
    /// A human-readable reason for the outcome. Empty while the run is in progress.
    #[serde(default)]
    pub reason: String,
    /// The user whose abort or rollback has rejected the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_back_by: Option<String>,
    /// The user who expedited the run, followed by the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expedited_by: Option<String>,
    /// The name of the `RolloutStrategy` that the run followed. Unset for an inline strategy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strategy: Option<String>,
}

/// The outcome of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunOutcome {
    /// The run's revision was accepted.
    Succeeded,
    /// Every updated member has confirmed its rollback.
    RolledBack,
    /// Some members could not be rolled back.
    Failed,
    /// A new payload or a successor run replaced the run before it ended.
    Superseded,
    /// The spec was set back to the accepted revision before the run ended.
    Reverted,
    /// A user aborted the run.
    Aborted,
    /// The rollout was deleted before the run ended.
    Abandoned,
}

impl RunOutcome {
    /// Returns the serialized value.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Succeeded => "Succeeded",
            Self::RolledBack => "RolledBack",
            Self::Failed => "Failed",
            Self::Superseded => "Superseded",
            Self::Reverted => "Reverted",
            Self::Aborted => "Aborted",
            Self::Abandoned => "Abandoned",
        }
    }
}
