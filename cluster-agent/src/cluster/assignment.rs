//! The local `RolloutAssignment`: how it is written when it arrives from the hub, and how the agent reads it.
//!
//! "Fence" means the assignment's [`Fence`], a fencing token that increases with every assignment that the hub sends.
//!
//! Two annotations hold information that cannot be derived later. They are written in the same request as the spec, so
//! they are always consistent with it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crds::{
    AssignedWorkload, Deadline, DeadlineState, Fence, GROUP, Intent, Manifest, ObjectRef, OnDeadline, PreviousState,
    ReportOutcome, RolloutAssignment, RolloutAssignmentSpec, RolloutAssignmentStatus, VERSION, WorkloadBaseline,
    WorkloadKind, WorkloadRecords,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use crate::common::packed::PackedJson;

/// The annotation with the hash of the spec as sent by the hub. A mismatch means that the API server pruned a field
/// unknown to its CRD, or that a user edited the spec.
const SPEC_HASH_ANNOTATION: &str = "rollout.example.com/spec-hash";
/// The annotation with the first fence of the current rollout UID and revision. Anything applied under a lower fence
/// belongs to another revision, or to an attempt that was rolled back.
const REVISION_SINCE_ANNOTATION: &str = "rollout.example.com/revision-since";
/// The maximum length of a status message in characters, as limited by the CRD schema.
pub const MAX_MESSAGE_CHARS: usize = 1_024;

/// The workload that an assignment targets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WorkloadTarget {
    /// The workload's kind, in apps/v1.
    pub kind: WorkloadKind,
    /// The workload's namespace.
    pub namespace: String,
    /// The workload's name.
    pub name: String,
}

impl From<&AssignedWorkload> for WorkloadTarget {
    fn from(workload: &AssignedWorkload) -> Self {
        Self { kind: workload.kind, namespace: workload.namespace.clone(), name: workload.name.clone() }
    }
}

impl fmt::Display for WorkloadTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

/// The target of an assignment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// One workload.
    Workload(WorkloadTarget),
    /// All objects of the named rollout. The set of objects can change between revisions.
    Manifests(String),
}

impl From<&RolloutAssignmentSpec> for Target {
    fn from(spec: &RolloutAssignmentSpec) -> Self {
        match &spec.workload {
            Some(workload) => Self::Workload((&**workload).into()),
            None => Self::Manifests(spec.rollout.name.clone()),
        }
    }
}

/// Formats the target as "Deployment shop/checkout" or "objects of checkout".
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Workload(workload) => workload.fmt(f),
            Self::Manifests(rollout) => write!(f, "objects of {rollout}"),
        }
    }
}

/// A Job that finished and was then deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishedJob {
    /// A reference to the Job.
    pub object: ObjectRef,
    /// The reason that the Job failed, or `None` if it completed.
    pub failure: Option<String>,
}

/// The objects of a bundle and their manifests, in order.
pub type BundledObjects = Arc<[(ObjectRef, PackedJson)]>;

/// An assignment together with the state that the agent needs to reconcile it.
#[allow(clippy::struct_excessive_bools)] // The flags are independent facts.
#[derive(Clone, Debug, PartialEq)]
pub struct Assignment {
    /// The desired state, as assigned by the hub.
    pub spec: RolloutAssignmentSpec,
    /// The latest status, which may refer to an earlier fence.
    pub status: Option<RolloutAssignmentStatus>,
    /// Whether the spec is exactly what the hub sent.
    pub is_intact: bool,
    /// Whether the deadline has expired according to this agent's monotonic clock. Set by the reconciler.
    pub is_overdue: bool,
    /// Whether drift has been repaired so often recently that the next change will not be repaired. Set by the
    /// reconciler.
    pub repairs_exhausted: bool,
    /// Whether an update that is undone by hand stays undone. It does unless the deadline has expired. Set by the
    /// reconciler.
    pub allows_undo: bool,
    /// Jobs that are known to have finished and been deleted, in addition to those in the status. Set by the
    /// reconciler.
    pub finished_jobs: Vec<FinishedJob>,
    /// The objects of the bundle. Empty during a rollback. Set by the reconciler.
    pub bundled: BundledObjects,
    /// The change log, if it has writes that the status lacks. Set by the reconciler.
    pub unsaved_changes: Option<crds::ChangeLog>,
    revision_since: Fence,
    rollback_rejection: Option<String>,
}

impl Assignment {
    /// Returns true for a rollback, and for content that the member has run before or falls back to.
    pub fn returns_to_earlier_state(&self) -> bool {
        self.effective_intent() == Intent::Rollback || self.spec.manifests.iter().any(|all| all.skip_hooks)
    }

    /// Returns true if the accepted revision replaces a rejected one.
    pub fn is_fallback(&self) -> bool {
        let spec = &self.spec;
        spec.returning
            && self.effective_intent() != Intent::Rollback
            && spec.running_revision.as_ref().is_some_and(|running| *running != spec.revision)
    }

    /// Returns the pinned builds that the desired state must keep.
    ///
    /// They outlast the rollback for the revision that it restored. Otherwise, a revert of the spec to that revision would
    /// pull the rejected build again.
    pub fn pins(&self) -> impl Iterator<Item = &crds::ContainerBuild> {
        let is_rollback = self.effective_intent() == Intent::Rollback;
        let pinned = self.builds().iter().filter(|build| build.pinned);
        pinned.filter(move |build| is_rollback || build.revision.as_ref() == Some(&self.spec.revision))
    }

    /// Returns true if a container must keep its `live` image, which is `image` with a digest. The agent's record of such a
    /// pin does not outlive the release of the member.
    pub fn keeps_pin(&self, image: &str, live: &str) -> bool {
        self.spec.accepted
            && self.effective_intent() != Intent::Rollback
            && live.strip_prefix(image).is_some_and(|rest| rest.starts_with('@'))
    }

    /// Reads an assignment from its object.
    pub fn from_object(assignment: &RolloutAssignment) -> Self {
        let annotations = assignment.annotations();
        let spec = assignment.spec.clone();
        // If the annotation is missing, ignore everything that was applied before.
        let revision_since = parse_revision_since(annotations).unwrap_or(spec.fence);
        let same_revision_status = assignment.status.as_ref().filter(|status| status.fence >= revision_since);
        Self {
            is_intact: annotations.get(SPEC_HASH_ANNOTATION) == Some(&spec_hash(&spec)),
            revision_since,
            rollback_rejection: same_revision_status.and_then(|status| status.rollback_rejection.clone()),
            status: assignment.status.clone(),
            is_overdue: false,
            repairs_exhausted: false,
            allows_undo: true,
            finished_jobs: Vec::new(),
            bundled: BundledObjects::default(),
            unsaved_changes: None,
            spec,
        }
    }

    /// Returns the hash of the images that this agent applied for the current rollout UID and revision, if any.
    pub fn applied_hash(&self) -> Option<&str> {
        let status = self.status.as_ref().filter(|status| status.fence >= self.revision_since)?;
        status.applied_hash.as_deref()
    }

    /// Returns the manifests. Each is parsed when it is reached, so do not collect them.
    pub fn manifests(&self) -> impl Iterator<Item = Manifest> {
        self.bundled.iter().map(|(_, manifest)| Manifest(manifest.unpack()))
    }

    /// Returns references to the objects of the manifests and of the field patch.
    pub fn references(&self) -> impl Iterator<Item = ObjectRef> {
        let patched = self.fields().map(|fields| fields.object.clone());
        patched.into_iter().chain(self.bundled.iter().map(|(object, _)| object.clone()))
    }

    /// Returns true if the object has moved to another rollout (rule 7).
    pub fn hands_over(&self, object: &ObjectRef) -> bool {
        self.spec.manifests.as_ref().is_some_and(|manifests| manifests.hands_over(object))
    }

    /// Returns the field patch, if the assignment is one.
    pub fn fields(&self) -> Option<&crds::AssignedFields> {
        self.spec.manifests.as_ref()?.fields.as_ref()
    }

    /// Returns true if `object` is a `CronJob` of which the assignment changes nothing but images. The policy treats
    /// that like the images of an `apps/v1` workload.
    pub fn sets_only_cron_job_images(&self, object: &ObjectRef) -> bool {
        let fields = self.fields().filter(|fields| fields.object == *object && object.is_cron_job());
        fields.is_some_and(|fields| fields.set.iter().all(|field| field.container(object).is_some()))
    }

    /// Returns the time at which the member last became healthy at the current rollout UID and revision, if ever.
    pub fn healthy_at(&self) -> Option<Timestamp> {
        let status = self.status.as_ref().filter(|status| status.fence >= self.revision_since)?;
        // The promotion of a pod canary is a new update, whose starting pods are no disruption.
        let had_canary = status.workload.as_ref().is_some_and(|observed| !observed.canaries.is_empty());
        if had_canary && status.fence != self.spec.fence {
            return None;
        }
        status.healthy_at.as_ref().map(|time| time.0)
    }

    /// Returns the reason that the applied change cannot be rolled back, if any. Returns `None` once a rollback has
    /// started.
    pub fn rollback_rejection(&self) -> Option<&str> {
        let is_applied = self.spec.intent == Intent::Apply && !self.is_self_reverted();
        self.rollback_rejection.as_deref().filter(|_| is_applied)
    }

    /// Returns a copy with the result of the rollback dry run, which is the rejection message, if any.
    #[must_use]
    pub fn with_rollback_rejection(&self, rejection: Option<String>) -> Self {
        Self { rollback_rejection: rejection, ..self.clone() }
    }

    /// Returns the failed pod that was reported for the current fence, if any.
    pub fn reported_evidence(&self) -> Option<&crds::PodEvidence> {
        self.status.as_ref().filter(|status| status.fence == self.spec.fence)?.cause.as_ref()?.evidence.as_deref()
    }

    /// Returns the outcome that was reported for the current fence, if any.
    pub fn reported_outcome(&self) -> Option<ReportOutcome> {
        self.status.as_ref().filter(|status| status.fence == self.spec.fence).map(|status| status.outcome)
    }

    /// Returns the outcome that was last reported for the current rollout UID and revision, under any fence.
    pub fn last_outcome(&self) -> Option<ReportOutcome> {
        self.status.as_ref().filter(|status| status.fence >= self.revision_since).map(|status| status.outcome)
    }

    /// Returns the UIDs of the rollout and of the deleted rollouts that it inherits from, whose withdrawals may arrive
    /// after this assignment.
    pub fn own_uids(&self) -> Vec<&String> {
        let deleted = self.spec.inherited.iter().flat_map(|inherited| &inherited.rollouts);
        deleted.map(|deleted| &deleted.uid).chain([&self.spec.rollout.uid]).collect()
    }

    /// Returns what the agent has recorded about the workloads.
    pub fn workload_records(&self) -> Option<&WorkloadRecords> {
        self.status.as_ref()?.workload_records.as_deref()
    }

    /// Returns the faults that the workloads had before the update (rule 86).
    pub fn baselines(&self) -> &[WorkloadBaseline] {
        self.workload_records().map_or(&[], |records| &records.baselines)
    }

    /// Returns the faults that an object of any kind had before the update (rule 86).
    pub fn find_old_faults(&self, object: &ObjectRef) -> Option<&crds::UnreadyObject> {
        let key = object.key();
        self.workload_records()?.unready_objects.iter().find(|record| record.object == key)
    }

    /// Returns true once the update or the rollback has been healthy.
    pub fn is_confirmed(&self) -> bool {
        match self.effective_intent() {
            Intent::Apply => self.healthy_at().is_some(),
            // The hub stops the repair of drift once a rollback is complete.
            _ => self.reported_outcome() == Some(ReportOutcome::Healthy) || self.spec.on_drift == crds::OnDrift::Report,
        }
    }

    /// Returns the rollout's own health checks.
    pub fn health_checks(&self) -> &[crds::HealthCheckExpr] {
        self.spec.manifests.as_ref().map_or(&[], |manifests| &manifests.health_check_exprs)
    }

    /// Returns the builds that the pods ran before the update (rule 30).
    pub fn builds(&self) -> &[crds::ContainerBuild] {
        self.workload_records().map_or(&[], |records| &records.builds)
    }

    /// Returns true if the live state becomes the baseline, as it becomes the previous state. If v3 supersedes a broken
    /// v2, the hub keeps the state before v2, whose faults must not excuse those of v3.
    pub fn records_baselines(&self) -> bool {
        self.spec.intent == Intent::Observe && (self.spec.previous.is_none() || self.workload_records().is_none())
    }

    /// Returns the ID of the snapshot of the objects' previous state.
    pub fn snapshot_id(&self) -> Option<&str> {
        self.spec.previous.as_ref()?.snapshot.as_deref()
    }

    /// Returns true if the agent rolls back on its own when the deadline expires, which requires an `Apply` with
    /// `onDeadline: Rollback` and a previous state to restore.
    pub fn rolls_back_on_deadline(&self) -> bool {
        let spec = &self.spec;
        let is_restorable = |previous: &PreviousState| match &spec.workload {
            Some(workload) => workload.images.keys().any(|name| previous.images.contains_key(name)),
            None => previous.snapshot.is_some(),
        };
        spec.intent == Intent::Apply
            && spec.on_deadline == OnDeadline::Rollback
            && spec.previous.as_ref().is_some_and(is_restorable)
    }

    /// Returns the deadline state of the current assignment.
    ///
    /// The same assignment under a newer epoch is not a new attempt, because the hub only resends it after its store
    /// was lost or restored.
    pub fn deadline(&self) -> Option<&Deadline> {
        let fence = self.spec.fence;
        let is_current = |status: &&RolloutAssignmentStatus| {
            let is_resent = status.fence.epoch < fence.epoch && status.fence >= self.revision_since;
            status.fence == fence || is_resent
        };
        self.status.as_ref().filter(is_current)?.deadline.as_ref()
    }

    /// Returns true if the agent is rolling back or has rolled back on its own. This lasts until a new assignment
    /// arrives.
    pub fn is_self_reverted(&self) -> bool {
        let is_exceeded = self.deadline().is_some_and(|deadline| deadline.state == DeadlineState::Exceeded);
        is_exceeded && self.rolls_back_on_deadline()
    }

    /// Returns the effective intent, which is `Rollback` while the agent rolls back on its own.
    pub fn effective_intent(&self) -> Intent {
        if self.is_self_reverted() { Intent::Rollback } else { self.spec.intent }
    }

    /// Returns the previous images of the containers that the assignment names, or `None` if there are none.
    pub fn previous_images(&self) -> Option<BTreeMap<String, String>> {
        let mut images = self.spec.previous.as_ref()?.images.clone();
        images.retain(|name, _| self.spec.images().contains_key(name));
        (!images.is_empty()).then_some(images.into_inner())
    }

    /// Returns how many pods of each workload may have the desired template, or `None` for all.
    pub fn pod_limit(&self) -> Option<crds::IntOrPercent> {
        let limit = self.spec.pod_limit.as_ref()?;
        (self.effective_intent() == Intent::Apply).then_some(limit.pods)
    }

    /// Returns the sequence number of the next status, which exceeds both the last one and the current Unix time in
    /// milliseconds.
    ///
    /// Using the time keeps the number above that of reports which the object does not record: those sent before the
    /// object was deleted and recreated, and those that were sent without being stored as a status. The latter use the
    /// time as their sequence number.
    pub fn next_sequence(&self, now_millis: i64) -> i64 {
        self.status.as_ref().map_or(0, |status| status.sequence).max(now_millis).saturating_add(1)
    }
}

/// Fails if a newer agent has written the object. Any write would drop the fields that this release does not know.
pub fn check_format(assignment: &RolloutAssignment) -> Result<(), super::Error> {
    let format = assignment.annotations().get(crds::RECORD_FORMAT_ANNOTATION);
    crds::check_record_format(format.map(String::as_str)).map_err(|source| super::Error::Unreadable {
        record: format!("RolloutAssignment {}", assignment.name_any()),
        source,
    })
}

/// Builds the server-side apply body for an assignment. If `current` is given, the write fails when the object has
/// changed since it was read.
pub fn apply_body(assignment: &RolloutAssignment, current: Option<&RolloutAssignment>) -> serde_json::Value {
    let spec = &assignment.spec;
    let same_revision = |current: &&RolloutAssignment| {
        current.spec.rollout.uid == spec.rollout.uid && current.spec.revision == spec.revision
    };
    // What was healthy in a rollback is the previous state, which says nothing about a retry of the revision.
    let is_retry = |current: &&RolloutAssignment| {
        current.spec.intent == Intent::Rollback && matches!(spec.intent, Intent::Observe | Intent::Apply)
    };
    let first_fence = current
        .filter(|current| same_revision(current) && !is_retry(current))
        .and_then(|current| parse_revision_since(current.annotations()))
        .unwrap_or(spec.fence);
    let annotations =
        BTreeMap::from([(SPEC_HASH_ANNOTATION, spec_hash(spec)), (REVISION_SINCE_ANNOTATION, first_fence.to_string())]);
    let mut metadata = serde_json::json!({"name": spec.rollout.name, "annotations": annotations});
    if let Some(current) = current {
        metadata["uid"] = serde_json::json!(current.metadata.uid);
        metadata["resourceVersion"] = serde_json::json!(current.metadata.resource_version);
    }
    serde_json::json!({
        "apiVersion": format!("{GROUP}/{VERSION}"),
        "kind": "RolloutAssignment",
        "metadata": metadata,
        "spec": spec,
    })
}

fn parse_revision_since(annotations: &BTreeMap<String, String>) -> Option<Fence> {
    let (epoch, generation) = annotations.get(REVISION_SINCE_ANNOTATION)?.split_once('/')?;
    Some(Fence { epoch: epoch.parse().ok()?, generation: generation.parse().ok()? })
}

/// Returns the hash of a spec. Fields serialize in declaration order and maps in key order, so equal specs have equal
/// hashes.
fn spec_hash(spec: &RolloutAssignmentSpec) -> String {
    // A spec contains only strings, numbers and string maps, so serialization cannot fail.
    let mut hash = crds::short_sha256(&serde_json::to_string(spec).unwrap_or_default());
    // 64 bits are enough to detect accidental changes.
    hash.truncate(16);
    hash
}

/// Truncates a message to the CRD schema's limit.
pub fn truncate_message(message: &str) -> String {
    crds::shorten_message(message, MAX_MESSAGE_CHARS)
}

#[cfg(test)]
pub(crate) mod fixtures {
    use super::*;

    /// Returns an assignment from the hub that applies `shop:v2` over `shop:v1`.
    pub(crate) fn assignment(generation: i64) -> RolloutAssignment {
        let text = format!(
            "
apiVersion: rollout.example.com/v1alpha1
kind: RolloutAssignment
metadata: {{name: checkout}}
spec:
  member: east
  rollout: {{name: checkout, uid: uid-1, run: 1}}
  revision: aaaa
  intent: Apply
  fence: {{epoch: 1, generation: {generation}}}
  workload: {{kind: Deployment, namespace: shop, name: checkout, images: {{app: 'shop:v2'}}}}
  previous: {{uid: w1, images: {{app: 'shop:v1', init: 'init:v1'}}, healthy: true}}
  deadlineSeconds: 600
"
        );
        crds::yaml::from_str(&text).unwrap()
    }

    /// Returns the stored object after `spec` is accepted over `current`.
    pub(crate) fn accepted(spec: &RolloutAssignmentSpec, current: Option<&RolloutAssignment>) -> RolloutAssignment {
        let sent = RolloutAssignment::new(&spec.rollout.name, spec.clone());
        let mut object: RolloutAssignment = serde_json::from_value(apply_body(&sent, current)).unwrap();
        object.status = current.and_then(|current| current.status.clone());
        object
    }

    /// Returns the stored object for `spec`, with a status that has the given outcome and applied hash.
    pub(crate) fn with_status(
        spec: &RolloutAssignmentSpec,
        outcome: ReportOutcome,
        applied: Option<&str>,
    ) -> RolloutAssignment {
        let applied_hash = applied.map(ToOwned::to_owned);
        let status =
            RolloutAssignmentStatus { fence: spec.fence, sequence: 4, outcome, applied_hash, ..Default::default() };
        RolloutAssignment { status: Some(status), ..accepted(spec, None) }
    }

    /// Returns the [`Assignment`] that the agent reads after accepting `assignment` for the first time.
    pub(crate) fn read_accepted(assignment: &RolloutAssignment) -> Assignment {
        Assignment::from_object(&accepted(&assignment.spec, None))
    }
}

#[cfg(test)]
mod tests {
    use super::fixtures::{accepted, assignment, read_accepted, with_status};
    use super::*;

    #[test]
    fn applied_hash_carries_over_to_later_fences_of_same_revision() {
        let first = with_status(&assignment(5).spec, ReportOutcome::Healthy, Some("hash"));
        assert_eq!(Assignment::from_object(&first).applied_hash(), Some("hash"));
        let second = Assignment::from_object(&accepted(&assignment(6).spec, Some(&first)));
        assert_eq!(second.applied_hash(), Some("hash"));
        assert_eq!(second.reported_outcome(), None);
        assert_eq!(second.next_sequence(0), 5);
    }

    #[test]
    fn applied_hash_is_ignored_for_other_revision_or_rollout() {
        let first = with_status(&assignment(5).spec, ReportOutcome::Healthy, Some("hash"));
        let mut revision = assignment(6).spec;
        revision.revision.0 = "bbbb".to_owned().into();
        let mut rollout = assignment(6).spec;
        rollout.rollout.uid = "uid-2".to_owned();
        for spec in [revision, rollout] {
            let second = accepted(&spec, Some(&first));
            assert_eq!(Assignment::from_object(&second).applied_hash(), None);
            // It is also ignored if the old revision is assigned again.
            let third = accepted(&assignment(7).spec, Some(&second));
            assert_eq!(Assignment::from_object(&third).applied_hash(), None);
        }
    }

    #[test]
    fn pruned_or_edited_spec_is_not_intact() {
        let mut object = accepted(&assignment(5).spec, None);
        assert!(Assignment::from_object(&object).is_intact);
        object.spec.previous = None;
        assert!(!Assignment::from_object(&object).is_intact);
        object.metadata.annotations = None;
        assert!(!Assignment::from_object(&object).is_intact);
    }

    #[test]
    fn recreated_object_starts_sequence_above_current_time() {
        let assignment = read_accepted(&assignment(5));
        assert_eq!(assignment.next_sequence(1_000), 1_001);
    }

    #[test]
    fn sequence_increases_when_clock_moves_backward() {
        let mut assignment = read_accepted(&assignment(5));
        assignment.status = Some(RolloutAssignmentStatus { sequence: 2_000, ..RolloutAssignmentStatus::default() });
        assert_eq!(assignment.next_sequence(1_000), 2_001);
        assert_eq!(assignment.next_sequence(2_000), 2_001);
    }

    #[test]
    fn rule_22_annotation_of_an_earlier_release_does_not_prevent_an_undo() {
        let mut stored = accepted(&assignment(5).spec, None);
        stored.annotations_mut().insert("rollout.example.com/final".to_owned(), "true".to_owned());
        let read = Assignment::from_object(&stored);
        assert!(read.is_intact && read.allows_undo);
    }

    #[test]
    fn apply_body_includes_preconditions() {
        let mut current = accepted(&assignment(5).spec, None);
        current.metadata.uid = Some("u".to_owned());
        current.metadata.resource_version = Some("17".to_owned());
        let body = apply_body(&assignment(6), Some(&current));
        assert_eq!(body["metadata"]["resourceVersion"], "17");
        assert_eq!(body["metadata"]["uid"], "u");
        assert!(apply_body(&assignment(6), None)["metadata"].get("resourceVersion").is_none());
    }
}
