//! The canary steps of a rollout.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::duration::{Seconds, duration_schema, pause_schema};
use super::int_or_percent::IntOrPercent;

/// The canary steps and the final soak.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Canary {
    /// The steps, in order. If the last one sets pods, or a setWeight below 100, an implicit final step to 100% follows.
    /// setWeight must not decrease from one step to the next. 1 to 32 steps.
    #[schemars(length(min = 1, max = 32), extend("x-kubernetes-list-type" = "atomic"))]
    #[x_kube(validation = Rule::new("self.map(step, step.setWeight).isSorted()").message("setWeight must not decrease from one step to the next").reason(Reason::FieldValueInvalid))]
    pub steps: Vec<Step>,
    /// The time that all clusters must stay healthy before the rollout has Succeeded, as seconds or a string such as
    /// 90s, 15m or 7d. The soak ends the final step, after any pause and approval of that step. At most 30d. Defaults to
    /// the longest pause in steps. If that or this field is 0 and the last clusters would not be measured, the rollout soaks for 60s,
    /// or for its longest pause if that is shorter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "duration_schema")]
    pub soak: Option<Seconds>,
}

impl Canary {
    /// Returns the implicit final step to 100%, or `None` if the last step already covers all clusters and pods.
    pub fn implicit_step(&self) -> Option<Step> {
        let is_needed = self.steps.last().is_none_or(|step| step.set_weight < 100 || step.pods.is_some());
        is_needed.then_some(Step { set_weight: 100, pods: None, pause: None, approval: None })
    }
}

/// One step of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// The cumulative percentage of clusters that run the revision after this step. The number of clusters is rounded
    /// up, so it is at least one. 1 to 100.
    #[schemars(range(min = 1, max = 100))]
    pub set_weight: i32,
    /// The number of pods that the step updates in each Deployment and StatefulSet of its clusters, or their percentage of
    /// the replicas, rounded up. The analysis measures only these pods. The next step without pods updates the others.
    /// 1 to 100000, or "1%" to "100%". By default, all pods are updated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pods: Option<IntOrPercent>,
    /// The time to wait after all clusters in the step are healthy, as seconds or a string such as 90s, 15m or 7d. At
    /// most 30d. Defaults to 0, so the run continues as soon as they are healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "pause_schema")]
    pub pause: Option<Seconds>,
    /// Whether the step needs manual approval. Required: after its pause, the step waits until a user approves it with
    /// a RolloutAction (action Approve). Until then, the run updates no more clusters or pods than the steps up to this one
    /// allow. By default, the run continues automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<Approval>,
}

/// Whether a step needs manual approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Approval {
    /// The step waits until a user approves it.
    Required,
}
