//! The request and response of `POST /api/v1/plan`, which previews what a rollout would do on the current fleet.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use crate::{
    Approval, ClusterScopeRollout, MemberCluster, ObjectRef, Revision, RolloutAnalysisTemplate, RolloutStrategy,
    WaitingOnStatus,
};

/// A request for the plan of a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PlanRequest {
    /// The rollout, which does not have to exist on the hub. If its UID matches an existing rollout, the claims of that
    /// rollout are not treated as conflicts.
    pub rollout: ClusterScopeRollout,
    /// Members that would be applied together with the rollout. Each one replaces the member of the same name on the
    /// hub, or is added.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<MemberCluster>,
    /// Templates that would be applied together with the rollout. Each one replaces the template of the same name on the
    /// hub, or is added.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub templates: Vec<RolloutAnalysisTemplate>,
    /// Strategies that would be applied together with the rollout, in the same way as `templates`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub strategies: Vec<RolloutStrategy>,
    /// Policies that would be applied together with the rollout, at most 64. Each one replaces the policy of the same name
    /// on the hub, or is added.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<crate::RolloutPolicy>,
    /// Whether to compare the payload with what the members run. Requires the deploy verb.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub diff: bool,
}

/// The plan of a rollout, which describes what it would do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlanResponse {
    /// The rollout's metadata.name.
    pub name: String,
    /// The hash of the payload. Unset if there is nothing to deliver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
    /// The number of members that the rollout selects.
    pub members: usize,
    /// The content delivered to each group of members, starting with the members that have no overrides.
    #[serde(default)]
    pub delivers: Vec<PlannedContent>,
    /// The objects that members have and that the revision omits, largest group of members first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deletions: Vec<PlannedDeletions>,
    /// The values of `spec.substitute`, for up to 100 groups of members. `delivers` is resolved only for these members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub variables: Vec<PlannedVariables>,
    /// The policies that match on at least one member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<crate::MatchedPolicy>,
    /// The reason that the rollout would not start. Unset if it would start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_on: Option<WaitingOnStatus>,
    /// The first problem that needs an edit, a retry, a resume or a permission. It can differ from `waiting_on`, which
    /// may also be a wait that ends by itself, and it can concern a cluster of a later step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs_action: Option<WaitingOnStatus>,
    /// The steps of the rollout, including any implicit final step.
    pub steps: Vec<PlannedStep>,
    /// What the preflight found for each workload whose success rate is measured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub measurements: Vec<PlannedMeasurement>,
    /// The minimum duration of the rollout in seconds, which is the sum of all pauses and the soak.
    pub min_duration_seconds: i64,
    /// Human-readable notes about behavior that may be unexpected.
    pub notes: Vec<String>,
    /// Human-readable findings of the preflight, other than `waiting_on`: later holds, and queries without results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The replica to ask for a complete plan. Set if the preflight needs the agents, which only the leader can query.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Why the queries or the alerts of the gate were not checked, if they were not. A warning says so too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preflight_error: Option<String>,
    /// The changes for each group of members, largest group first. Set only if a diff was requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub diffs: Vec<super::diff::PlannedDiff>,
}

/// How the success rate of one workload would be measured. `plan` and `check` both show it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedMeasurement {
    /// The workload, such as "Deployment shop/checkout".
    pub workload: String,
    /// The convention, the request rate, the lag of the data and the checks that apply, or what was found instead.
    pub summary: String,
    /// The next step. Set if a cluster lacks the series that the gate needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    /// Whether the workload has request metrics.
    #[serde(default)]
    pub request_metrics: RequestMetrics,
}

/// Whether a preflight found request metrics of a workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestMetrics {
    /// The gate finds them on at least one cluster.
    Found,
    /// All queries were answered, and neither the gate nor the search under other labels found any.
    Absent,
    /// The gate finds none, but a query failed, the data is old, or the search found series that may be the workload's.
    #[default]
    Unknown,
}

/// The content delivered to one group of members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedContent {
    /// The name of the variant. Empty if the payload has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub variant: String,
    /// The images by container, with overrides applied.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<String, String>,
    /// The manifest objects, in spec order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<PlannedObject>,
    /// The members that receive exactly this content, in rollout order.
    pub members: Vec<String>,
}

/// The objects that leave the payload of one group of members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedDeletions {
    /// The members that lose exactly these objects.
    pub members: Vec<String>,
    /// The objects that are deleted, unless another rollout takes them over, or the agent finds a reason to retain them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted: Vec<ObjectRef>,
    /// The objects that stay because of their kind or their manifest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retained: Vec<RetainedObject>,
}

/// An object that leaves the payload, but is not deleted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RetainedObject {
    /// A reference to the object.
    pub object: ObjectRef,
    /// A clause such as "its kind is never deleted".
    pub reason: String,
}

/// The values of `spec.substitute` for one group of members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedVariables {
    /// The values by variable name.
    pub values: BTreeMap<String, String>,
    /// The members that have exactly these values, in rollout order.
    pub members: Vec<String>,
}

/// One object from the manifests that members receive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedObject {
    /// A reference to the object.
    pub object: ObjectRef,
    /// The patches that overrides apply to the object, formatted as "replace /spec/replicas: 3".
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub patches: Vec<String>,
}

/// One step of the plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedStep {
    /// The name of the stage. Empty for a rollout without stages.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stage: String,
    /// The step number within the stage, starting at 1. Step 0 is the stage's `approvalBefore` and updates no member.
    pub number: usize,
    /// The cumulative percentage of the stage's members that run the revision after the step.
    pub weight: u8,
    /// The cumulative number of the stage's members that run the revision after the step.
    pub members: usize,
    /// The members that this step updates, in order.
    pub adds: Vec<String>,
    /// The number or percentage of pods that the step updates in each workload. Unset if it updates all pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pods: Option<crate::IntOrPercent>,
    /// The members whose pod canary this step extends to more pods, or to all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub promotes: Vec<String>,
    /// The earliest time at which the step can update a member, if updates and approvals take no time. Unset if no policy
    /// has windows, or if no opening is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest_start: Option<Time>,
    /// The maximum number of members that may be updating at once.
    pub max_concurrency: usize,
    /// The maximum number of members that may have failed by the end of the step.
    pub max_failures: usize,
    /// The maximum number of members that may be unreachable during the step.
    pub max_unreachable: usize,
    /// The duration of the step's pause in seconds.
    pub pause_seconds: u32,
    /// `Required` if a user must approve the step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<Approval>,
    /// The duration of the soak in seconds, which follows the pause and the approval. 0 except in a stage's last step.
    #[serde(default)]
    pub soak_seconds: u32,
    /// The gate that is evaluated during the pause or the soak, whichever is longer. Unset if nothing is measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<PlannedGate>,
}

/// The gate that is evaluated during a pause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedGate {
    /// The number of series. A per-cluster metric counts once for each member.
    pub series: usize,
    /// The metrics that are measured.
    pub metrics: Vec<PlannedMetric>,
}

/// A metric that is measured during a pause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedMetric {
    /// The name of the metric.
    pub name: String,
    /// The member whose queries are shown, for a per-cluster metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// The queries of the first measurement, with all placeholders substituted.
    pub queries: Vec<String>,
    /// Where and how often the metric is measured, such as `source "central", every 30s, 10 measurements`.
    #[serde(default)]
    pub schedule: String,
    /// A human-readable description of the success condition.
    pub condition: String,
}
