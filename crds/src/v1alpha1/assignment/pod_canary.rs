//! What the hub and an agent exchange about a pod canary (rule 89).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{IntOrPercent, MeasuredWorkload};

/// Limits an update to some pods of each workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodLimit {
    /// The number of pods, or their percentage of the workload's replicas, rounded up.
    pub pods: IntOrPercent,
    /// The changed objects that the old pods use too, as the agent observed them before the update.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub shared_objects: String,
}

/// Whether an update that replaces pods could be limited to some of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodCanarySupport {
    /// The object that prevents a pod canary, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub obstacle: Option<String>,
    /// The objects that the update changes and that the old pods use too, such as "ConfigMap shop/settings".
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub shared_objects: String,
}

/// The pods of a workload whose rolling update is held at a limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CanaryPods {
    /// The Deployment or StatefulSet.
    pub workload: MeasuredWorkload,
    /// The workload's spec.replicas. The canary pods of a Deployment run in addition to these.
    pub replicas: i32,
    /// The pods with the revision.
    pub new: PodGroup,
    /// The other pods.
    pub old: PodGroup,
}

impl CanaryPods {
    /// The maximum number of workloads in a pod canary. A gate measures no more than this.
    pub const MAX_WORKLOADS: usize = 32;

    /// Returns the share of the workload's pods that have the revision, above 0 and at most 1.
    pub fn share(&self) -> f64 {
        let new = f64::from(self.new.count.max(1));
        new / (new + f64::from(self.old.count.max(0)))
    }
}

/// Some pods of a workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodGroup {
    /// The number of pods.
    pub count: i32,
    /// What follows the workload's name in the names of the pods: template hashes for a Deployment, and ordinals for a
    /// StatefulSet. At most 256.
    #[schemars(length(max = PodGroup::MAX_IDS), inner(length(max = 16)))]
    pub ids: Vec<String>,
}

impl PodGroup {
    /// The maximum number of IDs. Each one lengthens the queries of the gate.
    pub const MAX_IDS: usize = 256;
}
