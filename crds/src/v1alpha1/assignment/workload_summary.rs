//! What an agent reports about each workload of a manifest or field payload. Decisions do not use it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The images, pods and health of one workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub struct WorkloadSummary {
    /// The workload, such as "Deployment shop/checkout".
    #[schemars(length(max = WorkloadSummary::MAX_LIST_BYTES))]
    pub name: String,
    /// The distinct images of its pod template, with those of init containers last.
    #[schemars(length(max = WorkloadSummary::MAX_LIST_BYTES), inner(length(max = WorkloadSummary::MAX_LIST_BYTES)))]
    pub images: Vec<String>,
    /// The number of ready pods.
    pub ready: i32,
    /// The number of desired pods. It is 0 for a kind without replicas, such as a CronJob.
    pub desired: i32,
    /// Whether the workload is healthy. Unset if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy: Option<bool>,
}

impl WorkloadSummary {
    /// The maximum size of the workloads in a report, as JSON. The hub keeps a report per cluster, and about 25 workloads fit.
    pub const MAX_LIST_BYTES: usize = 4096;

    /// Returns how many of the first workloads fit in a report.
    pub fn count_fitting(workloads: &[Self]) -> usize {
        super::count_fitting(workloads, Self::MAX_LIST_BYTES)
    }
}
