//! What the agent saves of a failed pod, because a rollback or a Job's deadline deletes the pod.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state, warning Events and last output of a failed pod. At most 4 KiB as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodEvidence {
    /// The namespace of the pod.
    #[schemars(length(max = 63))]
    pub namespace: String,
    /// The name of the pod.
    #[schemars(length(max = 253))]
    pub pod: String,
    /// The container that terminated or cannot start, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub container: Option<String>,
    /// The exit code of the container's last termination.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// The kubelet's reason, such as `OOMKilled` or `ImagePullBackOff`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub reason: Option<String>,
    /// The pod's latest warning Events, as "Reason: message". Empty if the agent may not list Events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 5), inner(length(max = 300)))]
    pub events: Vec<String>,
    /// The last log lines of the terminated container. Unset unless the agent's `failures.logLines` is set. Empty if the
    /// log is empty or cannot be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 10), inner(length(max = 300)))]
    pub log_lines: Option<Vec<String>>,
    /// The container's termination message. Unset unless the agent's `failures.logLines` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 300))]
    pub termination_message: Option<String>,
}

impl PodEvidence {
    /// The maximum size as JSON. The hub stores one per failing member.
    const MAX_BYTES: usize = 4096;

    /// Returns true if the hub may store this evidence.
    pub fn is_within_limit(&self) -> bool {
        serde_json::to_vec(self).is_ok_and(|json| json.len() <= Self::MAX_BYTES)
    }
}
