//! The changes to one cluster, as served by the controller's HTTP API.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use crate::{ChangeKind, ChangeOutcome, Intent, Revision, Scopes};

/// The annotation that ties a rollout's author annotation to one version of its spec. See [`author_generation`].
pub const AUTHOR_GENERATION_ANNOTATION: &str = "rollout.example.com/author-generation";

/// Returns the value of [`AUTHOR_GENERATION_ANNOTATION`] for a generation of a rollout: "UID/GENERATION", or "1" for a new
/// rollout, whose creator cannot know the UID. The UID keeps the annotation from applying to a copy of the object.
pub fn author_generation(uid: &str, generation: i64) -> String {
    if generation == 1 { "1".to_owned() } else { format!("{uid}/{generation}") }
}

/// The response of `GET /api/v1/clusters/{cluster}/changes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterChanges {
    /// The changes that the cluster's agent reported in the period, newest first.
    pub changes: Vec<ClusterChange>,
    /// The current assignments that are not known to be applied, whatever their age.
    pub pending: Vec<PendingChange>,
    /// The reasons why changes may be missing. Empty if the list is complete.
    pub gaps: Vec<ChangeGap>,
}

/// One change that a rollout made to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterChange {
    /// The time of the first write, according to the agent's clock.
    pub time: Time,
    /// The rollout's metadata.name. The rollout may have been deleted.
    pub rollout: String,
    /// The rollout's metadata.uid.
    pub uid: String,
    /// The run number.
    pub run: i64,
    /// The revision that was applied or rolled back.
    pub revision: Revision,
    /// The scopes of the revision, which decide who may read the change. Empty if they were not recorded.
    #[serde(default, skip_serializing_if = "Scopes::is_empty")]
    pub scopes: Scopes,
    /// The kind of change.
    pub kind: ChangeKind,
    /// The images or objects that were written.
    pub summary: String,
    /// The last reported result.
    pub outcome: ChangeOutcome,
    /// The agent's reason for a failure or for its own rollback.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Who caused the change.
    pub author: Author,
    /// Human-readable context, such as the cause of a rollback, the change cause and the approvers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// Who caused a change, and how that is known. In JSON: `{"type": "User", "name": "alice"}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", content = "name")]
pub enum Author {
    /// A username that the hub's admission policies verified.
    User(String),
    /// The controller, in an automatic rollback.
    Controller,
    /// The cluster's agent.
    Agent,
    /// There is no evidence.
    #[default]
    Unknown,
}

impl fmt::Display for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => f.write_str(name),
            Self::Controller => f.write_str("<controller>"),
            Self::Agent => f.write_str("<agent>"),
            Self::Unknown => f.write_str("<unknown>"),
        }
    }
}

/// An assignment that the agent has not reported as fully applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingChange {
    /// The rollout's metadata.name.
    pub rollout: String,
    /// The revision to apply or roll back.
    pub revision: Revision,
    /// Apply or Rollback.
    pub intent: Intent,
    /// A human-readable explanation.
    pub message: String,
}

/// A reason why a list of changes may be incomplete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeGap {
    /// A machine-readable reason, such as "Retention" or "Unreachable".
    /// `docs/troubleshooting/incident-triage.md` lists them.
    pub reason: String,
    /// A human-readable message.
    pub message: String,
}
