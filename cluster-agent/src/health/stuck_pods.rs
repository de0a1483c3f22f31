//! Deletes stuck `StatefulSet` pods after a rollback or a fix.
//!
//! The `StatefulSet` controller does not replace a pod that never became ready when the template changes, so the
//! agent deletes such pods one at a time. The selection is pure; [`list_pods`] and [`delete`] require a client.
//!
//! Only unready pods of an outdated template are deleted, by UID. A ready pod is never deleted. With `OnDelete`, ready
//! pods wait for manual deletion, and unready pods are recreated from the restored template.

use std::collections::BTreeMap;

use crds::{AssignedWorkload, Intent, WorkloadKind};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use serde::Serialize;

use crate::cluster::assignment::Assignment;
use crate::cluster::workload::{Strategy, Workload};
use crate::cluster::{Error, call, pods};

/// The relevant fields of a `StatefulSet` pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StatefulSetPod {
    /// The pod's name.
    pub name: String,
    /// The pod's `metadata.uid`.
    pub uid: String,
    /// The ordinal at the end of the pod's name.
    pub ordinal: i32,
    /// The pod's template revision.
    pub revision: String,
    /// True if the pod is being deleted.
    pub terminating: bool,
    /// True if the pod is ready.
    pub ready: bool,
    /// Images of all containers, including init containers.
    pub images: BTreeMap<String, String>,
}

impl StatefulSetPod {
    /// Summarizes a pod if the workload with this UID owns it.
    fn from_pod(pod: &Pod, owner: &str) -> Option<Self> {
        if !pods::is_owned(pod, owner) {
            return None;
        }
        let name = pod.name_any();
        let ordinal = name.rsplit_once('-').and_then(|(_, number)| number.parse().ok())?;
        Some(Self {
            uid: pod.uid().unwrap_or_default(),
            ordinal,
            revision: pod.labels().get(pods::REVISION_LABEL).cloned().unwrap_or_default(),
            terminating: pods::is_terminating(pod),
            ready: pods::ready_condition(pod).is_some(),
            images: pods::images(pod),
            name,
        })
    }
}

/// Returns true if pods can be stuck: the template has changed and the `StatefulSet` is not becoming healthy.
///
/// Until the controller has observed the change, `updateRevision` may still name the failed revision.
pub fn may_have_stuck_pods(assignment: &Assignment, live: &Workload) -> bool {
    let is_rolling = live.strategy != Strategy::OnDelete;
    let replaces_pods = match assignment.effective_intent() {
        Intent::Rollback => is_rolling || started_with_one_template(assignment),
        Intent::Apply => is_rolling && assignment.healthy_at().is_none(),
        Intent::Observe | Intent::Withdraw => false,
    };
    replaces_pods
        && live.kind == WorkloadKind::StatefulSet
        && live.update_revision.is_some()
        && live.observed_generation >= live.generation
}

/// Returns true if all pods ran the previous template before the rollout, so that a different image implies the failed
/// revision. Otherwise, with `OnDelete`, a pod could be an older one that the user kept.
fn started_with_one_template(assignment: &Assignment) -> bool {
    assignment.spec.previous.as_ref().is_some_and(|previous| previous.healthy)
}

/// Selects the next pod to delete.
///
/// Candidates are unready pods of an outdated revision whose images differ from `images`. Like the controller, this
/// picks the highest ordinal. Returns `None` while another pod is starting or terminating, so that only one is replaced
/// at a time.
///
/// If `images` is empty, only the revision is compared: the whole template is being rolled back, and the failed one may
/// have had the same images.
pub fn next_to_delete<'a>(
    images: &BTreeMap<String, String>,
    live: &Workload,
    pods: &'a [StatefulSetPod],
) -> Option<&'a StatefulSetPod> {
    let desired_revision = live.update_revision.as_deref()?;
    let min_ordinal = match live.strategy {
        Strategy::Partition(partition) => partition,
        Strategy::Rolling | Strategy::OnDelete => 0,
    };
    let is_in_transition = |pod: &StatefulSetPod| pod.terminating || (pod.revision == desired_revision && !pod.ready);
    if pods.iter().any(is_in_transition) {
        return None;
    }
    let is_stuck = |pod: &&StatefulSetPod| {
        !pod.ready
            && pod.revision != desired_revision
            && pod.ordinal >= min_ordinal
            && (images.is_empty() || images.iter().any(|(name, image)| pod.images.get(name) != Some(image)))
    };
    pods.iter().filter(is_stuck).max_by_key(|pod| pod.ordinal)
}

/// Describes a ready pod of the rejected revision that the controller does not replace, because an older pod is not ready.
///
/// The controller restores pods from the highest ordinal down, so an unready pod below it is not merely starting again.
pub fn describe_blocked_rollback(live: &Workload, pods: &[StatefulSetPod]) -> Option<String> {
    let is_restored = |pod: &StatefulSetPod| live.update_revision.as_ref() == Some(&pod.revision);
    let rejected = pods.iter().filter(|pod| pod.ready && !is_restored(pod)).max_by_key(|pod| pod.ordinal)?;
    let unready = pods.iter().find(|pod| !pod.ready && is_restored(pod) && pod.ordinal < rejected.ordinal)?;
    Some(format!(
        "NeedsPodDeletion: the StatefulSet keeps pod '{}' of the rejected revision while pod '{}' is not ready, and the agent deletes no ready pod; delete it manually",
        rejected.name, unready.name
    ))
}

/// Returns true if an update may replace the stuck `pod`: the pod is next in the update order, or it is left from an
/// update that never finished. Any other pod may only be restarting, and waits for its turn.
pub fn is_due_for_update(pod: &StatefulSetPod, live: &Workload, pods: &[StatefulSetPod]) -> bool {
    let mut ahead = pods.iter().filter(|other| other.ordinal > pod.ordinal);
    live.current_revision.as_ref().is_some_and(|current| *current != pod.revision)
        || ahead.all(|other| live.update_revision.as_ref() == Some(&other.revision))
}

/// Lists the pods that a workload owns.
pub async fn list_pods(
    client: &Client,
    target: &AssignedWorkload,
    live: &Workload,
) -> Result<Vec<StatefulSetPod>, Error> {
    pods::list_mapped(client, &target.namespace, &live.selector, |pod| StatefulSetPod::from_pod(pod, &live.uid)).await
}

/// Deletes the pod with a UID precondition.
pub async fn delete(client: &Client, target: &AssignedWorkload, pod: &StatefulSetPod) -> Result<(), Error> {
    let api: Api<Pod> = Api::namespaced(client.clone(), &target.namespace);
    let uid_precondition = Preconditions { uid: Some(pod.uid.clone()), resource_version: None };
    let parameters = DeleteParams::default().preconditions(uid_precondition);
    call("delete the pod", api.delete(&pod.name, &parameters)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::assignment::fixtures::{assignment, read_accepted};
    use crate::cluster::workload::fixtures::{DAEMON_SET, STATEFUL_SET, workload};

    const OLD: &str = "ledger-old";
    const BAD: &str = "ledger-bad";

    fn pod(ordinal: i32, revision: &str, image: &str, ready: bool) -> StatefulSetPod {
        StatefulSetPod {
            name: format!("ledger-{ordinal}"),
            uid: format!("u{ordinal}"),
            ordinal,
            revision: revision.to_owned(),
            terminating: false,
            ready,
            images: [("app".to_owned(), image.to_owned()), ("sidecar".to_owned(), "s:v1".to_owned())].into(),
        }
    }

    fn next_pod_to_delete(replacements: &[(&str, &str)], pods: &[StatefulSetPod]) -> Option<String> {
        let images = [("app".to_owned(), "ledger:v1".to_owned())].into();
        let live = workload(STATEFUL_SET, replacements);
        next_to_delete(&images, &live, pods).map(|pod| pod.name.clone())
    }

    #[test]
    fn rule_18_stuck_pods_are_deleted_one_at_a_time() {
        let good = "ledger:v1";
        let bad = "ledger:v2";
        let stuck = |ordinal| pod(ordinal, BAD, bad, false);
        let healthy = |ordinal| pod(ordinal, OLD, good, true);
        assert_eq!(next_pod_to_delete(&[], &[healthy(0), stuck(1), stuck(2)]).as_deref(), Some("ledger-2"));
        assert_eq!(next_pod_to_delete(&[], &[healthy(0), stuck(1), healthy(2)]).as_deref(), Some("ledger-1"));
        assert_eq!(next_pod_to_delete(&[], &[healthy(0), healthy(1), healthy(2)]), None);
        // A pod is terminating, or its replacement is not ready yet.
        let terminating = StatefulSetPod { terminating: true, ..stuck(2) };
        assert_eq!(next_pod_to_delete(&[], &[healthy(0), stuck(1), terminating]), None);
        assert_eq!(next_pod_to_delete(&[], &[healthy(0), stuck(1), pod(2, OLD, good, false)]), None);
    }

    #[test]
    fn rule_18_ready_or_unrelated_pod_is_never_deleted() {
        let good = "ledger:v1";
        let bad = "ledger:v2";
        assert_eq!(next_pod_to_delete(&[], &[pod(2, BAD, bad, true)]), None);
        assert_eq!(next_pod_to_delete(&[], &[pod(2, "ledger-other", good, false)]), None);
        // Pods below the partition are left alone.
        let partition = [("partition: 0", "partition: 2")];
        assert_eq!(next_pod_to_delete(&partition, &[pod(1, BAD, bad, false)]), None);
        assert_eq!(next_pod_to_delete(&partition, &[pod(2, BAD, bad, false)]).as_deref(), Some("ledger-2"));
        // Without an update revision, no pod is known to be outdated.
        assert_eq!(next_pod_to_delete(&[("  updateRevision: ledger-old\n", "")], &[pod(2, BAD, bad, false)]), None);
    }

    #[test]
    fn rule_18_manifest_rollouts_select_pods_by_revision() {
        let good = "ledger:v1";
        let next_pod_to_delete = |replacements: &[(&str, &str)], pods: &[StatefulSetPod]| {
            let live = workload(STATEFUL_SET, replacements);
            next_to_delete(&BTreeMap::new(), &live, pods).map(|pod| pod.name.clone())
        };
        let stuck = |ordinal| pod(ordinal, BAD, good, false);
        assert_eq!(
            next_pod_to_delete(&[], &[pod(0, OLD, good, true), stuck(1), stuck(2)]).as_deref(),
            Some("ledger-2")
        );
        // The pod is ready, has the desired revision, or is below the partition.
        assert_eq!(next_pod_to_delete(&[], &[pod(2, BAD, good, true)]), None);
        assert_eq!(next_pod_to_delete(&[], &[pod(2, OLD, good, false)]), None);
        assert_eq!(next_pod_to_delete(&[("partition: 0", "partition: 2")], &[stuck(1)]), None);
        assert_eq!(next_pod_to_delete(&[("  updateRevision: ledger-old\n", "")], &[stuck(2)]), None);
    }

    #[test]
    fn rule_18_on_delete_recreates_only_unready_pods() {
        let on_delete = [("type: RollingUpdate\n    rollingUpdate: {partition: 0}", "type: OnDelete")];
        let good = "ledger:v1";
        let bad = "ledger:v2";
        let left = [pod(0, OLD, good, true), pod(1, BAD, bad, false), pod(2, BAD, bad, true)];
        assert_eq!(next_pod_to_delete(&on_delete, &left).as_deref(), Some("ledger-1"));
        assert_eq!(next_pod_to_delete(&on_delete, &[pod(1, BAD, bad, true), pod(2, BAD, bad, true)]), None);
        // A pod that was broken before the rollout is left alone.
        assert_eq!(next_pod_to_delete(&on_delete, &[pod(1, "ledger-older", good, false)]), None);
        let mut rollback = assignment(6);
        rollback.spec.intent = Intent::Rollback;
        let rollback = read_accepted(&rollback);
        let apply = read_accepted(&assignment(5));
        let live = workload(STATEFUL_SET, &on_delete);
        assert_eq!((may_have_stuck_pods(&rollback, &live), may_have_stuck_pods(&apply, &live)), (true, false));
        assert!(!may_have_stuck_pods(&rollback, &workload(DAEMON_SET, &[])));
        // The unready pods could be from a template that predates the rollout.
        let mut mixed = rollback.clone();
        mixed.spec.previous.as_mut().unwrap().healthy = false;
        assert!(!may_have_stuck_pods(&mixed, &live));
        assert!(may_have_stuck_pods(&mixed, &workload(STATEFUL_SET, &[])), "the controller replaces them anyway");
        let mut unobserved = workload(STATEFUL_SET, &[]);
        unobserved.generation = unobserved.observed_generation + 1;
        assert!(!may_have_stuck_pods(&rollback, &unobserved), "updateRevision still names the failed revision");
    }

    #[test]
    fn rule_18_update_replaces_a_pod_of_the_current_revision_only_in_its_turn() {
        let mut live = workload(STATEFUL_SET, &[]);
        live.current_revision = Some("current".to_owned());
        assert!(may_have_stuck_pods(&read_accepted(&assignment(5)), &live));
        for (stuck, ahead, is_due) in [("current", "current", false), ("current", OLD, true), (BAD, BAD, true)] {
            let pods = [pod(1, stuck, "ledger:v1", false), pod(2, ahead, "ledger:v1", true)];
            assert_eq!(is_due_for_update(&pods[0], &live, &pods), is_due, "{stuck} behind {ahead}");
        }
    }

    #[test]
    fn only_owned_pods_are_listed() {
        let text = "
metadata:
  name: ledger-2
  uid: u2
  labels: {controller-revision-hash: ledger-bad}
  ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: ledger, uid: w2, controller: true}]
spec: {containers: [{name: app, image: 'ledger:v2'}]}
status: {conditions: [{type: Ready, status: 'False'}]}
";
        let pod: Pod = crds::yaml::from_str(text).unwrap();
        let view = StatefulSetPod::from_pod(&pod, "w2").unwrap();
        assert_eq!((view.ordinal, view.revision.as_str(), view.ready), (2, BAD, false));
        assert_eq!(StatefulSetPod::from_pod(&pod, "w3"), None);
    }

    #[test]
    fn rule_89_canary_behind_an_unready_old_pod_is_named() {
        let mut live = workload(STATEFUL_SET, &[]);
        live.update_revision = Some(OLD.to_owned());
        let blocked = [pod(0, OLD, "v1", false), pod(1, BAD, "v2", true)];
        assert!(describe_blocked_rollback(&live, &blocked).unwrap().contains("keeps pod 'ledger-1'"));
        assert_eq!(describe_blocked_rollback(&live, &[pod(0, BAD, "v2", true), pod(1, OLD, "v1", false)]), None);
    }
}
