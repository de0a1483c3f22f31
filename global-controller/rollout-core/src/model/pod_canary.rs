//! An update that is limited to some pods of each workload (rule 89).

use crds::{CanaryPods, IntOrPercent, MeasuredWorkload, PodCanaryStatus, PodLimit, truncate_middle};
use serde::{Deserialize, Serialize};

/// A member's update that is held at a limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodCanary {
    /// The limit in the member's assignment.
    pub limit: PodLimit,
    /// The workloads that kept old pods when the member was last healthy. The others are updated in full.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workloads: Vec<CanaryPods>,
}

impl PodCanary {
    /// Creates a canary on which the agent has not reported.
    pub(crate) fn new(limit: PodLimit) -> Self {
        Self { limit, workloads: Vec::new() }
    }

    /// Takes the pods from a report that proves the member's health.
    pub(crate) fn record_pods(&mut self, report: &crds::RolloutAssignmentStatus) {
        let reported = report.workload.iter().flat_map(|observed| &observed.canaries);
        self.workloads = reported.take(CanaryPods::MAX_WORKLOADS).cloned().collect();
    }

    /// Takes the numbers of pods from any other report. Its IDs may select no pod, so gates keep the earlier ones.
    pub(crate) fn record_counts(&mut self, report: &crds::RolloutAssignmentStatus) {
        let reported = report.workload.iter().flat_map(|observed| &observed.canaries);
        for now in reported.take(CanaryPods::MAX_WORKLOADS) {
            if let Some(pods) = self.workloads.iter_mut().find(|pods| pods.workload == now.workload) {
                pods.replicas = now.replicas;
                pods.new.count = now.new.count;
                pods.old.count = now.old.count;
            }
        }
    }

    /// Returns the status of each workload that keeps old pods.
    pub fn to_status(&self, cluster: &str) -> impl Iterator<Item = PodCanaryStatus> {
        self.workloads.iter().map(move |pods| {
            let MeasuredWorkload { kind, namespace, name } = &pods.workload;
            PodCanaryStatus {
                cluster: cluster.to_owned(),
                workload: truncate_middle(&format!("{kind} {namespace}/{name}"), PodCanaryStatus::MAX_TEXT_CHARS),
                updated: pods.new.count,
                old: pods.old.count,
                replicas: pods.replicas,
                shared_objects: truncate_middle(&self.limit.shared_objects, PodCanaryStatus::MAX_TEXT_CHARS),
            }
        })
    }

    /// Returns a workload that has more new pods than the limit allows.
    pub(crate) fn find_oversized(&self) -> Option<&CanaryPods> {
        let count = |pods: i32| usize::try_from(pods).unwrap_or(0);
        self.workloads.iter().find(|pods| count(pods.new.count) > self.limit.pods.resolve_ceil(count(pods.replicas)))
    }

    /// Returns the canary of a workload, unless all its pods are updated. A query that names no workload gets the first.
    pub(crate) fn find(&self, workload: Option<&MeasuredWorkload>) -> Option<MeasuredCanary> {
        let pods = self.workloads.iter().find(|pods| workload.is_none_or(|one| pods.workload == *one))?.clone();
        let has_control_group = pods.old.count > 0 && self.limit.shared_objects.is_empty();
        Some(MeasuredCanary { pods, limit: self.limit.pods, has_control_group })
    }
}

/// The canary of one workload, as a gate sees it.
#[derive(Clone, Debug)]
pub(crate) struct MeasuredCanary {
    pub pods: CanaryPods,
    pub limit: IntOrPercent,
    /// Whether there are old pods, and they use nothing that the revision has changed.
    pub has_control_group: bool,
}
