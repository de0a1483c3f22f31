//! The stages of a rollout.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::duration::duration_schema;
use crate::{Analysis, Approval, ClusterSelector, IntOrPercent, Seconds, Step};

/// The name of the implicit last stage, which has the selected clusters that match no stage in the spec.
pub const IMPLICIT_STAGE: &str = "unmatched";

/// A group of clusters that is updated after the previous stage has succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.name != 'unmatched'").message("the name unmatched is reserved for the implicit last stage").reason(Reason::FieldValueInvalid).field_path(".name"))]
#[x_kube(validation = Rule::new("(has(self.targetClusters) && size(self.targetClusters) > 0) || has(self.clusterSelector)").message("a stage requires targetClusters or clusterSelector; to match all remaining clusters, use matchExpressions: [{key: rollout.example.com/member, operator: Exists}]").reason(Reason::FieldValueRequired).field_path(".clusterSelector"))]
pub struct Stage {
    /// The name of the stage, as shown in the status, Events and metrics. A DNS label that is unique in the rollout.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// The names of the clusters in the stage, in update order. If spec.targetClusters or spec.clusterSelector is set,
    /// a stage only groups the clusters that they select, so any other name is ignored. At most 512.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 512), inner(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")), extend("x-kubernetes-list-type" = "atomic"))]
    pub target_clusters: Vec<String>,
    /// Matches the rollout's clusters by label, in addition to those in the stage's targetClusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_selector: Option<ClusterSelector>,
    /// Whether the stage is skipped if it has no clusters. If false, an empty stage puts the run on hold before any
    /// cluster is changed (reason StageEmpty). A skipped stage runs in full when it gains clusters. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// Whether the stage needs manual approval. Required: no cluster of the stage is updated until a user approves it
    /// with a RolloutAction (action Approve). By default, the stage starts automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval_before: Option<Approval>,
    /// The steps within the stage. setWeight is a percentage of the stage's clusters and must not decrease from one
    /// step to the next. If the last setWeight is less than 100, an implicit final step to 100% follows. At most 32. By
    /// default, the stage has only that final step.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "atomic"))]
    #[x_kube(validation = Rule::new("self.map(step, step.setWeight).isSorted()").message("setWeight must not decrease from one step to the next").reason(Reason::FieldValueInvalid))]
    pub steps: Vec<Step>,
    /// The time that all clusters of the stage must stay healthy before the next stage starts, as seconds or a string
    /// such as 90s, 15m or 7d. At most 30d. Defaults to the longest pause in the stage's steps. If that or this
    /// field is 0 and the last clusters would not be measured, the stage soaks for 60s, or for its longest pause if that is shorter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "duration_schema")]
    pub soak: Option<Seconds>,
    /// The maximum number of the stage's clusters that can be updating at the same time. The value is an absolute
    /// number of at least 1, or a percentage of the stage's clusters up to the current step, rounded up. Defaults to
    /// rolloutStrategy.maxConcurrency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_concurrency: Option<IntOrPercent>,
    /// The maximum number of the stage's clusters that can fail without failing the run. The value is an absolute
    /// number, or a percentage of the stage's clusters up to the current step, rounded down. Defaults to
    /// rolloutStrategy.maxFailures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("minimum" = 0, "pattern" = "^(100|[1-9]?[0-9])%$"))]
    pub max_failures: Option<IntOrPercent>,
    /// The analysis for the clusters of this stage, which replaces spec.analysis except for its args. Defaults to
    /// spec.analysis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub analysis: Option<Analysis>,
}
