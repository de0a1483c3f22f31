//! A referenced `RolloutStrategy` (rule 72), and the members for which a run has followed it (rule 75).

use crds::OnNewRevision;
use serde::{Deserialize, Serialize};

use crate::FailureRules;

/// Returns the key of a strategy in [`crate::AnalysisTemplates`]. No template can have such a name.
pub fn strategy_key(name: &str) -> String {
    format!("RolloutStrategy/{name}")
}

/// The `RolloutStrategy` that a pipeline was built from, and its settings other than the stages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NamedStrategy {
    /// The strategy's `metadata.name`.
    pub name: String,
    /// The strategy's `metadata.generation`.
    pub generation: i64,
    /// The hash of the spec, which identifies the version.
    pub hash: String,
    /// The failure limits. The fields from `spec.rollback` have their defaults.
    pub failures: FailureRules,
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
