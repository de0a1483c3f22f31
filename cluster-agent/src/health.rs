//! Health assessment: the health of workloads, the readiness of other objects, and the causes of failures.
//!
//! This file derives a workload's [`Health`] from its status, without I/O. For a `DaemonSet`, the counts already
//! exclude unusable nodes. The [`inspector`] reads the nodes, pods and Events that an assessment needs.

pub mod baseline;
pub mod builds;
pub mod causes;
pub mod crashes;
mod custom_checks;
pub mod disruption;
pub mod evidence;
pub(crate) mod flux;
pub mod footprint;
pub mod gitops;
pub mod inspector;
pub mod live_objects;
pub mod nodes;
pub mod old_faults;
pub mod outage;
mod pod_canary;
pub mod pods;
pub mod progress;
pub mod readiness;
mod running_build;
pub mod stuck_pods;
mod suspension;

use crds::WorkloadObservation;
use serde_json::Value;

use crate::cluster::workload::{Recreation, Strategy, Workload};

/// Message for a workload whose `observedGeneration` is behind.
const NOT_OBSERVED_MESSAGE: &str = "kube-controller-manager has not observed the change yet";

/// The health assessment of a workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// The workload's replica counts and images.
    pub observation: WorkloadObservation,
    /// Human-readable summary.
    pub message: String,
    /// True if nothing is broken, but the update continues only when a user deletes old pods: the strategy is
    /// `OnDelete`, or a node that is down or a fault from before the update blocks the workload.
    pub awaits_pod_deletion: bool,
    /// One-sentence reason the workload is unhealthy, if known.
    pub cause: Option<String>,
    /// The state of a pod canary that has outgrown its limit.
    pub recreation: Option<Recreation>,
}

impl Health {
    /// Returns true if the workload is healthy.
    pub fn is_healthy(&self) -> bool {
        self.observation.healthy
    }
}

/// Assesses a workload's health.
pub fn health(workload: &Workload) -> Health {
    let is_observed = workload.observed_generation >= workload.generation;
    let healthy =
        is_observed && workload.canary_fault.is_none() && (is_complete(workload) || workload.excused.is_some());
    let observation = WorkloadObservation {
        uid: workload.uid.clone(),
        generation: workload.generation,
        observed_generation: workload.observed_generation,
        images: workload.images().into(),
        rewritten: workload.rewritten.clone(),
        desired: workload.desired,
        updated: workload.updated,
        ready: workload.ready,
        available: workload.available,
        healthy,
        partial: healthy && has_old_pods(workload) && workload.canary.is_none(),
        canaries: workload.canary.iter().cloned().collect(),
        outdated_pods: has_outdated_pods(workload),
        ..WorkloadObservation::default()
    };
    let message = if is_observed { message(workload, healthy) } else { NOT_OBSERVED_MESSAGE.to_owned() };
    let cause = if is_observed && !healthy { primary_cause(workload).cloned() } else { None };
    let awaits_pod_deletion = is_observed && awaits_pod_deletion(workload);
    Health { observation, message, awaits_pod_deletion, cause, recreation: workload.recreation }
}

/// Returns the number of pods that must run the current template.
fn required_updated(workload: &Workload) -> i32 {
    match workload.strategy {
        Strategy::Partition(partition) => (workload.desired - partition).max(0),
        Strategy::Rolling | Strategy::OnDelete => workload.desired,
    }
}

/// Returns true unless the status shows that all pods outside the partition have the current template.
pub fn has_outdated_pods(workload: &Workload) -> bool {
    let partitioned = workload.desired - required_updated(workload);
    workload.observed_generation < workload.generation || workload.total - workload.updated > partitioned
}

/// Returns true if the partition keeps some pods on an older template.
fn has_old_pods(workload: &Workload) -> bool {
    matches!(workload.strategy, Strategy::Partition(_)) && workload.updated < workload.desired
}

/// Returns true if nothing is broken and only old pods remain to be deleted. A pod that is starting or never becomes
/// ready is unavailable, and needs no manual deletion.
fn awaits_pod_deletion(workload: &Workload) -> bool {
    let Workload { desired, total, updated, available, .. } = workload;
    let all_up = available == desired && (workload.kind == crds::WorkloadKind::DaemonSet || total == desired);
    workload.blocked_reason.is_some() || (workload.strategy == Strategy::OnDelete && updated < desired && all_up)
}

fn is_complete(workload: &Workload) -> bool {
    let Workload { desired, total, updated, ready, available, .. } = workload;
    match (workload.kind, workload.strategy) {
        // `total` includes old pods that still exist.
        (crds::WorkloadKind::Deployment, _) => updated == desired && total == desired && available == desired,
        (_, Strategy::Partition(_)) => *updated >= required_updated(workload) && ready == desired && total == desired,
        (crds::WorkloadKind::StatefulSet, _) => updated == desired && available == desired && total == desired,
        (crds::WorkloadKind::DaemonSet, _) => updated == desired && available == desired,
    }
}

/// Returns the most informative reason the workload is unhealthy.
fn primary_cause(workload: &Workload) -> Option<&String> {
    let causes = [&workload.blocked_reason, &workload.canary_fault, &workload.problem, &workload.deadline_message];
    causes.into_iter().flatten().next()
}

fn message(workload: &Workload, healthy: bool) -> String {
    let Workload { desired, total, updated, ready, available, .. } = workload;
    let excluded = match workload.excluded_nodes.len() {
        0 => String::new(),
        1 => "; 1 node excluded (not ready or unschedulable)".to_owned(),
        count => format!("; {count} nodes excluded (not ready or unschedulable)"),
    };
    if healthy && *desired == 0 {
        return format!("0 pods desired{excluded}");
    }
    let required_updated = required_updated(workload);
    let counts = match workload.strategy {
        _ if let Some(canary) = &workload.canary => {
            format!("pod canary: {} new + {} old pods, {ready} ready", canary.new.count, canary.old.count)
        }
        Strategy::Partition(partition) => {
            let (partial, required_updated) =
                if has_old_pods(workload) { ("partial, ", required_updated) } else { ("", *desired) };
            format!(
                "{partial}partition {partition}: {updated} of {required_updated} pods updated, {ready} of {desired} ready"
            )
        }
        Strategy::OnDelete if updated < desired => format!(
            "{updated} of {desired} pods updated, {available} available; OnDelete: the remaining pods must be deleted manually"
        ),
        Strategy::Rolling | Strategy::OnDelete => format!("{updated} of {desired} pods updated, {available} available"),
    };
    let old = match total - desired.max(updated) {
        ..=0 => String::new(),
        1 => ", 1 old pod remains".to_owned(),
        count => format!(", {count} old pods remain"),
    };
    let cause = if healthy { None } else { primary_cause(workload) };
    let cause = cause.map_or_else(String::new, |cause| format!("; {cause}"));
    format!("{counts}{old}{excluded}{cause}")
}

/// Returns true if an Argo CD Application or a Flux source has deployed a revision, and keeps it because the one in its
/// spec is not resolved.
pub fn keeps_last_deployment(object: &Value) -> bool {
    if flux::is_source(object) {
        return object["status"]["artifact"].is_object()
            && !readiness::readiness_of(object, None).is_ready_or_unchecked();
    }
    readiness::argo_cd::keeps_last_sync(object)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::workload::fixtures::{DAEMON_SET, DEPLOYMENT, STATEFUL_SET, workload};

    type Row<'a> = (&'a str, &'a [(&'a str, &'a str)], bool, &'a str);

    fn check(manifest: &str, rows: &[Row<'_>]) {
        for (case, replacements, healthy, message) in rows {
            let health = health(&workload(manifest, replacements));
            assert_eq!((health.is_healthy(), health.message.as_str()), (*healthy, *message), "{case}");
        }
    }

    #[test]
    fn deployment_is_healthy_when_all_pods_are_updated_and_available() {
        check(
            DEPLOYMENT,
            &[
                ("all up", &[], true, "3 of 3 pods updated, 3 available"),
                (
                    "generation not observed",
                    &[("observedGeneration: 3", "observedGeneration: 2")],
                    false,
                    NOT_OBSERVED_MESSAGE,
                ),
                (
                    "halfway",
                    &[("updatedReplicas: 3", "updatedReplicas: 2"), ("availableReplicas: 3", "availableReplicas: 1")],
                    false,
                    "2 of 3 pods updated, 1 available",
                ),
                (
                    "an old pod is left",
                    &[("  replicas: 3\n  updated", "  replicas: 4\n  updated")],
                    false,
                    "3 of 3 pods updated, 3 available, 1 old pod remains",
                ),
                (
                    "stuck",
                    &[
                        ("updatedReplicas: 3", "updatedReplicas: 1"),
                        ("status: \"True\", reason: NewReplicaSetAvailable", "status: \"False\", message: it hangs"),
                    ],
                    false,
                    "1 of 3 pods updated, 3 available; it hangs",
                ),
                (
                    "paused",
                    &[("updatedReplicas: 3", "updatedReplicas: 0"), ("  selector:", "  paused: true\n  selector:")],
                    false,
                    "0 of 3 pods updated, 3 available; the Deployment is paused",
                ),
                ("scaled to zero", &[("eplicas: 3", "eplicas: 0")], true, "0 pods desired"),
            ],
        );
    }

    #[test]
    fn rule_18_stateful_set_health_respects_partition_and_strategy() {
        let on_delete = ("type: RollingUpdate\n    rollingUpdate: {partition: 0}", "type: OnDelete");
        check(
            STATEFUL_SET,
            &[
                ("all up", &[], true, "3 of 3 pods updated, 3 available"),
                (
                    "not available",
                    &[("availableReplicas: 3", "availableReplicas: 2")],
                    false,
                    "3 of 3 pods updated, 2 available",
                ),
                (
                    "partition reached",
                    &[("partition: 0", "partition: 2"), ("updatedReplicas: 3", "updatedReplicas: 1")],
                    true,
                    "partial, partition 2: 1 of 1 pods updated, 3 of 3 ready",
                ),
                (
                    "partition not reached",
                    &[("partition: 0", "partition: 1"), ("updatedReplicas: 3", "updatedReplicas: 1")],
                    false,
                    "partial, partition 1: 1 of 2 pods updated, 3 of 3 ready",
                ),
                (
                    "partition reached, an old pod is not ready",
                    &[
                        ("partition: 0", "partition: 2"),
                        ("updatedReplicas: 3", "updatedReplicas: 1"),
                        ("readyReplicas: 3", "readyReplicas: 2"),
                    ],
                    false,
                    "partial, partition 2: 1 of 1 pods updated, 2 of 3 ready",
                ),
                (
                    "partition past the last pod",
                    &[("partition: 0", "partition: 9"), ("updatedReplicas: 3", "updatedReplicas: 0")],
                    true,
                    "partial, partition 9: 0 of 0 pods updated, 3 of 3 ready",
                ),
                (
                    "partition, and no pod is of an older template",
                    &[("partition: 0", "partition: 2")],
                    true,
                    "partition 2: 3 of 3 pods updated, 3 of 3 ready",
                ),
                (
                    "pods await manual deletion",
                    &[on_delete, ("updatedReplicas: 3", "updatedReplicas: 0")],
                    false,
                    "0 of 3 pods updated, 3 available; OnDelete: the remaining pods must be deleted manually",
                ),
                ("all old pods were deleted", &[on_delete], true, "3 of 3 pods updated, 3 available"),
            ],
        );
    }

    #[test]
    fn rule_18_awaits_manual_deletion_when_only_old_pods_remain() {
        let on_delete = ("type: RollingUpdate\n    rollingUpdate: {partition: 0}", "type: OnDelete");
        let some_old = ("updatedReplicas: 3", "updatedReplicas: 1");
        let awaits = |replacements: &[(&str, &str)]| health(&workload(STATEFUL_SET, replacements)).awaits_pod_deletion;
        assert!(awaits(&[on_delete, some_old]));
        for (case, difference) in [
            ("a pod is starting or broken", ("availableReplicas: 3", "availableReplicas: 2")),
            ("a pod is missing", ("  replicas: 3\n  current", "  replicas: 2\n  current")),
            ("the new template is not observed yet", ("observedGeneration: 2", "observedGeneration: 1")),
        ] {
            assert!(!awaits(&[on_delete, some_old, difference]), "{case}");
        }
        assert!(!awaits(&[on_delete]), "nothing is missing");
        assert!(!awaits(&[some_old]), "the controller deletes the old pods");
        assert!(!awaits(&[("partition: 0", "partition: 2"), some_old]), "the partition keeps the old pods");
        let on_delete = ("type: RollingUpdate", "type: OnDelete");
        let none_new = ("updatedNumberScheduled: 2", "updatedNumberScheduled: 0");
        assert!(health(&workload(DAEMON_SET, &[on_delete, none_new])).awaits_pod_deletion);
        let one_down = ("numberAvailable: 2", "numberAvailable: 1");
        assert!(!health(&workload(DAEMON_SET, &[on_delete, none_new, one_down])).awaits_pod_deletion);
    }

    #[test]
    fn rule_18_healthy_partition_with_old_pods_is_partial() {
        let some_old = ("updatedReplicas: 3", "updatedReplicas: 1");
        let rows: [(&[(&str, &str)], bool); 4] = [
            (&[("partition: 0", "partition: 2"), some_old], true),
            (&[("partition: 0", "partition: 1"), some_old], false),
            (&[("partition: 0", "partition: 2")], false),
            (&[], false),
        ];
        for (replacements, expected) in rows {
            let observation = health(&workload(STATEFUL_SET, replacements)).observation;
            assert_eq!(observation.partial, expected, "{replacements:?}");
        }
    }

    #[test]
    fn rule_19_daemon_set_counts_nodes_and_is_healthy_with_none() {
        check(
            DAEMON_SET,
            &[
                ("all up", &[], true, "2 of 2 pods updated, 2 available"),
                (
                    "halfway",
                    &[("updatedNumberScheduled: 2", "updatedNumberScheduled: 1")],
                    false,
                    "1 of 2 pods updated, 2 available",
                ),
                ("not available", &[("  numberAvailable: 2\n", "")], false, "2 of 2 pods updated, 0 available"),
                (
                    "no node fits",
                    &[
                        ("Scheduled: 2", "Scheduled: 0"),
                        ("numberReady: 2", "numberReady: 0"),
                        ("  numberAvailable: 2\n", ""),
                    ],
                    true,
                    "0 pods desired",
                ),
            ],
        );
    }

    #[test]
    fn observation_copies_status_counts() {
        let observation =
            health(&workload(DEPLOYMENT, &[("availableReplicas: 3", "availableReplicas: 2")])).observation;
        assert_eq!((observation.uid.as_str(), observation.generation, observation.observed_generation), ("w1", 3, 3));
        assert_eq!((observation.desired, observation.updated, observation.ready, observation.available), (3, 3, 3, 2));
        assert!(!observation.healthy);
    }
}
