//! A previous state that a rollout has inherited from a deleted rollout (rule 51).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Scopes;

/// The origin of a previous state that was recorded by a deleted rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PreviousStateOrigin {
    /// The deleted rollouts for which the agent may store the snapshot, most recent first. At most 8.
    #[schemars(length(max = 8))]
    pub rollouts: Vec<DeletedRollout>,
    /// Whether a deleted rollout is known to have changed the cluster. If so, a missing snapshot is an error.
    pub applied: bool,
    /// The containers whose images the deleted rollouts assigned. At most 64.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 63)))]
    pub containers: Vec<String>,
    /// The scopes of the inheriting rollout. The agent neither reads nor restores objects of the snapshot outside them.
    #[serde(default)]
    pub scopes: Scopes,
}

/// A reference to a deleted rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedRollout {
    /// The name of the rollout's assignment in this cluster.
    #[schemars(length(min = 1, max = 127))]
    pub name: String,
    /// The rollout's metadata.uid on the hub.
    #[schemars(length(min = 1, max = 64))]
    pub uid: String,
}
