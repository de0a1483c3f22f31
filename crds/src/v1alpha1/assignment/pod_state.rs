//! What the pods reveal about a workload that was healthy at a revision and no longer is.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of the pods of a workload that is no longer healthy, from the least to the most severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum PodState {
    /// No pod is failing. Pods are missing, pending, starting, terminating or on a node that is down, as after scaling,
    /// a drain or a restart.
    Disrupted,
    /// A container that had been running for a while has crashed, and is starting again.
    Restarted,
    /// No pod is failing, but a kubelet has just evicted one, possibly for the pod's own resource usage.
    Evicted,
    /// A pod that was ready is no longer ready, although its node is.
    Unready,
    /// A container crashes or cannot start.
    Crashing,
    /// A container of the revision has crashed repeatedly, whether or not its pod is ready now.
    CrashLooping,
}

/// A container of the revision that has crashed and may crash again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecentCrash {
    /// The number of its crashes that count against the revision, or 0 if the agent cannot list the pods.
    pub count: i32,
    /// The pod, the container and the exit code.
    #[schemars(length(max = 1024))]
    pub message: String,
}
