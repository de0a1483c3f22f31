//! A referenced `RolloutStrategy` (rule 72), and the members for which a run has followed it (rule 75).

use crds::OnNewRevision;
use serde::{Deserialize, Serialize};

/// Returns the key of a strategy in [`super::AnalysisTemplates`]. No template can have such a name.
pub fn strategy_key(name: &str) -> String {
    format!("RolloutStrategy/{name}")
}

/// The `RolloutStrategy` that a pipeline was built from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NamedStrategy {
    /// The strategy's `metadata.name`.
    pub name: String,
    /// What happens when the payload changes during a run.
    pub on_new_revision: OnNewRevision,
}

/// The record that a revision has followed a `RolloutStrategy` from its beginning, for one selection of members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Coverage {
    /// The name of the strategy.
    pub strategy: String,
    /// The hash of the rollout's `targetClusters` and `clusterSelector`.
    pub selection_hash: String,
    /// Whether a selected member that requires a strategy is missing from the plan for a reason that a tenant controls.
    pub is_partial: bool,
}
