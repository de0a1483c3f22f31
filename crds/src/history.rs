//! The history of a rollout: what its runs brought and how they ended, as the controller tells it over HTTP.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use crate::{Payload, Revision};

/// Answer to `GET /api/v1/rollouts/{name}/history`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RolloutHistory {
    /// metadata.name of the rollout.
    pub rollout: String,
    /// metadata.uid of the rollout.
    #[serde(default)]
    pub uid: String,
    /// Hash of the payload of the last run that succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_revision: Option<Revision>,
    /// Hashes of payloads that were rolled back, the latest last: none of them is rolled out again without a retry.
    #[serde(default)]
    pub quarantined_revisions: Vec<Revision>,
    /// The latest run and, before it, at most as many as `spec.revisionHistoryLimit` says, and the last that succeeded,
    /// however old it is. The latest is the last.
    pub runs: Vec<PastRun>,
    /// The payloads of these runs and of the accepted revision, by hash. One is missing where a lost store knew it
    /// alone.
    pub payloads: BTreeMap<Revision, Payload>,
}

/// A run of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PastRun {
    /// Number of the run, from 1.
    pub run: i64,
    /// Hash of the run's payload.
    pub revision: Revision,
    /// metadata.generation of the rollout that it started with; absent where nobody knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    /// The time at which the run started.
    pub started_at: Time,
    /// The time at which the run ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// The outcome of the run; absent while it is under way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<RunOutcome>,
    /// The reason for the outcome, for people; empty while the run is under way.
    #[serde(default)]
    pub reason: String,
}

/// The outcome of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunOutcome {
    /// The run's revision was accepted.
    Succeeded,
    /// Every touched member that was heard went back.
    RolledBack,
    /// Members are not back in time, or with `rollback.scope: Member` too many failed.
    Failed,
    /// Another payload came before its end.
    Superseded,
    /// A person took the run back.
    Aborted,
    /// The rollout was deleted before the run's end.
    Abandoned,
}

impl RunOutcome {
    /// The outcome as it is written.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Succeeded => "Succeeded",
            Self::RolledBack => "RolledBack",
            Self::Failed => "Failed",
            Self::Superseded => "Superseded",
            Self::Aborted => "Aborted",
            Self::Abandoned => "Abandoned",
        }
    }
}
