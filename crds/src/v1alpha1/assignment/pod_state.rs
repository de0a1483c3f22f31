//! What the pods reveal about a workload that was healthy at a revision and no longer is.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of the pods of a workload that is no longer healthy, from the least to the most severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum PodState {
    /// No pod is failing. Pods are missing, pending, starting, terminating or on a node that is down, as after scaling,
    /// a drain or a restart.
    Disrupted,
    /// No pod is failing, but a kubelet has just evicted one, possibly for the pod's own resource usage.
    Evicted,
    /// A pod that was ready is no longer ready, although its node is.
    Unready,
    /// A container crashes or cannot start.
    Crashing,
}
