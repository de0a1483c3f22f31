//! The request and response of `POST /api/v1/plan/strategy`, which previews a change to a `RolloutStrategy`.

use serde::{Deserialize, Serialize};

use crate::{RolloutAnalysisTemplate, RolloutStrategy, WaitingOnStatus};

/// A request for the effect of a strategy on the rollouts that reference it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StrategyPreviewRequest {
    /// The strategy, which does not have to exist on the hub.
    pub strategy: RolloutStrategy,
    /// Templates that would be applied together with the strategy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub templates: Vec<RolloutAnalysisTemplate>,
}

/// The effect of a strategy on the rollouts that reference it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StrategyPreview {
    /// The name of the strategy.
    pub name: String,
    /// Whether the spec differs from the one on the hub, or the strategy is new.
    pub is_changed: bool,
    /// Whether the user sees only some rollouts, so that others may reference the strategy too.
    pub is_partial: bool,
    /// The rollouts that the user may see, ordered by name.
    pub rollouts: Vec<StrategyChange>,
}

/// What changes for one rollout.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StrategyChange {
    /// The name of the rollout.
    pub name: String,
    /// The steps, limits and gates with the strategy on the hub, one per line. The wording can change.
    pub before: Vec<String>,
    /// The same with the new strategy.
    pub after: Vec<String>,
    /// When the change takes effect.
    pub effect: String,
    /// The hold that the new strategy causes, and the one on the hub does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<WaitingOnStatus>,
}
