//! The local `RolloutAssignment`: how it is written when the hub speaks, and how it is read when the agent acts.
//!
//! Two annotations beside the spec hold what a later reader can't know otherwise; they are written in the same
//! request as the spec, so they are never out of step with it.

use std::collections::BTreeMap;
use std::fmt;

use crds::{
    AssignedWorkload, Deadline, DeadlineState, Fence, GROUP, Intent, ObjectRef, OnDeadline, Previous, ReportOutcome,
    RolloutAssignment, RolloutAssignmentSpec, RolloutAssignmentStatus, VERSION, WorkloadKind,
};
use kube::ResourceExt;

/// Hash of the spec as the hub sent it. Another one means that the API server pruned a field that its CRD does
/// not know, or that a person edited the spec.
const SPEC_HASH: &str = "rollout.example.com/spec-hash";
/// Fence at which rollout uid and revision came to be what they are: what was applied under a lower one was
/// another revision.
const REVISION_SINCE: &str = "rollout.example.com/revision-since";

/// The workload that an assignment is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WorkloadTarget {
    /// The workload's kind, of apiVersion apps/v1.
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

/// The target of an assignment: what it is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// One workload.
    Workload(WorkloadTarget),
    /// All objects of one rollout, by its name: which they are changes from revision to revision.
    Manifests(String),
}

impl From<&RolloutAssignmentSpec> for Target {
    fn from(spec: &RolloutAssignmentSpec) -> Self {
        match &spec.workload {
            Some(workload) => Self::Workload(workload.into()),
            None => Self::Manifests(spec.rollout.name.clone()),
        }
    }
}

/// Writes the target as "Deployment shop/checkout", or "objects of checkout".
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Workload(workload) => workload.fmt(f),
            Self::Manifests(rollout) => write!(f, "objects of {rollout}"),
        }
    }
}

/// A Job that has ended and is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedJob {
    /// The reference to the Job.
    pub object: ObjectRef,
    /// The reason why the Job has failed; none: it was complete.
    pub failure: Option<String>,
}

/// The assignment as the agent works on it.
#[derive(Clone, Debug, PartialEq)]
pub struct Assignment {
    /// The assignment's spec: what the hub wants.
    pub spec: RolloutAssignmentSpec,
    /// The last answer, perhaps to an earlier assignment.
    pub status: Option<RolloutAssignmentStatus>,
    /// True if the spec is what the hub sent.
    pub intact: bool,
    /// True if the deadline has passed by the monotonic clock of this agent. Whoever looks at the assignment sets this.
    pub overdue: bool,
    /// True if drift was repaired so often lately that the next change is not repaired. Whoever looks at the assignment
    /// sets this.
    pub contested: bool,
    /// Jobs of which it is known beside the status that they have ended and are gone. Whoever looks at the assignment
    /// sets this.
    pub ended_jobs: Vec<EndedJob>,
    revision_since: Fence,
    return_refusal: Option<String>,
}

impl Assignment {
    /// Reads the object.
    pub fn of(assignment: &RolloutAssignment) -> Self {
        let annotations = assignment.annotations();
        let spec = assignment.spec.clone();
        // Unknown: nothing that was applied before counts.
        let revision_since = since(annotations).unwrap_or(spec.fence);
        let of_this = assignment.status.as_ref().filter(|status| status.fence >= revision_since);
        Self {
            intact: annotations.get(SPEC_HASH) == Some(&spec_hash(&spec)),
            revision_since,
            return_refusal: of_this.and_then(|status| status.return_refusal.clone()),
            status: assignment.status.clone(),
            overdue: false,
            contested: false,
            ended_jobs: Vec::new(),
            spec,
        }
    }

    /// Hash of the images that this agent applied under this rollout uid and revision, if it did.
    pub fn applied_hash(&self) -> Option<&str> {
        let status = self.status.as_ref().filter(|status| status.fence >= self.revision_since)?;
        status.applied_hash.as_deref()
    }

    /// The reason why what was applied can't be taken back, if there is one; of no interest once it goes back.
    pub fn return_refusal(&self) -> Option<&str> {
        let stays = self.spec.intent == Intent::Apply && !self.has_given_up();
        self.return_refusal.as_deref().filter(|_| stays)
    }

    /// The assignment after its way back was tried: why it is refused, if so.
    #[must_use]
    pub fn with_return(&self, refusal: Option<String>) -> Self {
        Self { return_refusal: refusal, ..self.clone() }
    }

    /// The answer to this very assignment, if there is one.
    pub fn answered(&self) -> Option<ReportOutcome> {
        self.status.as_ref().filter(|status| status.fence == self.spec.fence).map(|status| status.outcome)
    }

    /// Name of the snapshot of what the objects were before.
    pub fn snapshot(&self) -> Option<&str> {
        self.spec.previous.as_ref()?.snapshot.as_deref()
    }

    /// True if the agent returns by itself when the workload is not healthy in time: it may, and knows where to.
    pub fn returns_by_itself(&self) -> bool {
        let spec = &self.spec;
        let known = |previous: &Previous| match &spec.workload {
            Some(workload) => workload.images.keys().any(|name| previous.images.contains_key(name)),
            None => previous.snapshot.is_some(),
        };
        spec.intent == Intent::Apply
            && spec.on_deadline == OnDeadline::Return
            && spec.previous.as_ref().is_some_and(known)
    }

    /// The state of the deadline of this very assignment. The same assignment under another epoch is no new attempt:
    /// the hub's store was lost or restored, and gives it again.
    pub fn deadline(&self) -> Option<&Deadline> {
        let fence = self.spec.fence;
        let of_this = |status: &&RolloutAssignmentStatus| {
            let repeated = status.fence.epoch < fence.epoch && status.fence >= self.revision_since;
            status.fence == fence || repeated
        };
        self.status.as_ref().filter(of_this)?.deadline.as_ref()
    }

    /// True if the agent goes back by itself, or is back, until another assignment comes.
    pub fn has_given_up(&self) -> bool {
        let passed = self.deadline().is_some_and(|deadline| deadline.state == DeadlineState::Passed);
        passed && self.returns_by_itself()
    }

    /// Sequence of the next status: above the last one, and above the time, in Unix milliseconds. Something may have
    /// been reported under this fence that the object does not tell of: before it was deleted and made again, or
    /// directly, with the time then as sequence.
    pub fn next_sequence(&self, now_millis: i64) -> i64 {
        self.status.as_ref().map_or(0, |status| status.sequence).max(now_millis).saturating_add(1)
    }
}

/// The body that writes an assignment over what is there, by server-side apply. With `current`, the write fails
/// when the object has changed since it was read.
pub fn manifest(spec: &RolloutAssignmentSpec, current: Option<&RolloutAssignment>) -> serde_json::Value {
    let same_revision = |current: &&RolloutAssignment| {
        current.spec.rollout.uid == spec.rollout.uid && current.spec.revision == spec.revision
    };
    let since = current.filter(same_revision).and_then(|current| since(current.annotations())).unwrap_or(spec.fence);
    let annotations = BTreeMap::from([(SPEC_HASH, spec_hash(spec)), (REVISION_SINCE, since.to_string())]);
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

/// An assignment as it is to be written over `current`. The hub sends one without its objects when it doesn't know them
/// any more, as its store was lost; then those that are here go on, if they are the same.
pub fn completed(spec: &RolloutAssignmentSpec, current: Option<&RolloutAssignment>) -> RolloutAssignmentSpec {
    let mut completed = spec.clone();
    let known =
        current.filter(|current| Assignment::of(current).intact).and_then(|current| current.spec.manifests.as_ref());
    if let (Intent::Observe | Intent::Apply, Some(manifests), Some(known)) =
        (spec.intent, &mut completed.manifests, known)
        && manifests.objects.is_empty()
        && manifests.hash == known.hash
    {
        manifests.objects.clone_from(&known.objects);
    }
    completed
}

fn since(annotations: &BTreeMap<String, String>) -> Option<Fence> {
    let (epoch, generation) = annotations.get(REVISION_SINCE)?.split_once('/')?;
    Some(Fence { epoch: epoch.parse().ok()?, generation: generation.parse().ok()? })
}

/// The hash of a spec. Fields are written in the order of the type and maps in that of their keys, so equal specs have
/// equal texts.
fn spec_hash(spec: &RolloutAssignmentSpec) -> String {
    // A spec is strings, numbers and maps of strings: writing it to memory can't fail.
    let mut hash = crds::short_sha256(&serde_json::to_string(spec).unwrap_or_default());
    // 64 bits tell damage from no damage.
    hash.truncate(16);
    hash
}

#[cfg(test)]
pub(crate) mod fixtures {
    use super::*;

    /// An assignment as the hub sends it: `Apply` of `shop:v2` over `shop:v1`.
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

    /// The object that is there after `spec` was accepted over `current`.
    pub(crate) fn accepted(spec: &RolloutAssignmentSpec, current: Option<&RolloutAssignment>) -> RolloutAssignment {
        let mut object: RolloutAssignment = serde_json::from_value(manifest(spec, current)).unwrap();
        object.status = current.and_then(|current| current.status.clone());
        object
    }

    /// The object that is there after `spec` arrived first and was answered so, with the hash of what was applied.
    pub(crate) fn answered(
        spec: &RolloutAssignmentSpec,
        outcome: ReportOutcome,
        applied: Option<&str>,
    ) -> RolloutAssignment {
        let applied_hash = applied.map(ToOwned::to_owned);
        let status =
            RolloutAssignmentStatus { fence: spec.fence, sequence: 4, outcome, applied_hash, ..Default::default() };
        RolloutAssignment { status: Some(status), ..accepted(spec, None) }
    }

    /// The assignment that the agent works on after `assignment` arrived first.
    pub(crate) fn as_read(assignment: &RolloutAssignment) -> Assignment {
        Assignment::of(&accepted(&assignment.spec, None))
    }
}

#[cfg(test)]
mod tests {
    use super::fixtures::{accepted, answered, as_read, assignment};
    use super::*;

    #[test]
    fn semantics_42_objects_that_the_hub_has_lost_go_on_where_they_are() {
        let with = |generation: i64, hash: &str, objects: &[&str]| {
            let mut spec = assignment(generation).spec;
            spec.workload = None;
            let objects = objects.iter().map(|name| crds::Manifest(serde_json::json!({"kind": name}))).collect();
            let hash = hash.to_owned();
            spec.manifests = Some(crds::AssignedManifests { hash, objects, ..crds::AssignedManifests::default() });
            spec
        };
        let current = accepted(&with(5, "a", &["X"]), None);
        assert_eq!(completed(&with(6, "a", &[]), Some(&current)), with(6, "a", &["X"]));
        // Others are others, and what is sent counts.
        assert_eq!(completed(&with(6, "b", &[]), Some(&current)), with(6, "b", &[]));
        assert_eq!(completed(&with(6, "a", &["Y"]), Some(&current)), with(6, "a", &["Y"]));
        assert_eq!(completed(&with(6, "a", &[]), None), with(6, "a", &[]));
        let mut edited = current.clone();
        edited.spec.deadline_seconds = 1;
        assert_eq!(completed(&with(6, "a", &[]), Some(&edited)), with(6, "a", &[]));
        let mut back = with(6, "a", &[]);
        back.intent = Intent::Return;
        assert_eq!(completed(&back, Some(&current)), back);
    }

    #[test]
    fn what_was_applied_counts_under_later_fences_of_the_same_revision() {
        let first = answered(&assignment(5).spec, ReportOutcome::Healthy, Some("hash"));
        assert_eq!(Assignment::of(&first).applied_hash(), Some("hash"));
        let second = Assignment::of(&accepted(&assignment(6).spec, Some(&first)));
        assert_eq!(second.applied_hash(), Some("hash"));
        assert_eq!(second.answered(), None);
        assert_eq!(second.next_sequence(0), 5);
    }

    #[test]
    fn what_was_applied_never_counts_for_another_revision_or_rollout() {
        let first = answered(&assignment(5).spec, ReportOutcome::Healthy, Some("hash"));
        let mut revision = assignment(6).spec;
        revision.revision.0 = "bbbb".to_owned();
        let mut rollout = assignment(6).spec;
        rollout.rollout.uid = "uid-2".to_owned();
        for spec in [revision, rollout] {
            let second = accepted(&spec, Some(&first));
            assert_eq!(Assignment::of(&second).applied_hash(), None);
            // Nor when the old revision comes back.
            let third = accepted(&assignment(7).spec, Some(&second));
            assert_eq!(Assignment::of(&third).applied_hash(), None);
        }
    }

    #[test]
    fn a_pruned_or_edited_spec_is_not_intact() {
        let mut object = accepted(&assignment(5).spec, None);
        assert!(Assignment::of(&object).intact);
        object.spec.previous = None;
        assert!(!Assignment::of(&object).intact);
        object.metadata.annotations = None;
        assert!(!Assignment::of(&object).intact);
    }

    #[test]
    fn an_object_made_again_starts_above_what_was_reported() {
        let assignment = as_read(&assignment(5));
        assert_eq!(assignment.next_sequence(1_000), 1_001);
    }

    #[test]
    fn a_sequence_rises_also_when_the_clock_goes_back() {
        let mut assignment = as_read(&assignment(5));
        assignment.status = Some(RolloutAssignmentStatus { sequence: 2_000, ..RolloutAssignmentStatus::default() });
        assert_eq!(assignment.next_sequence(1_000), 2_001);
        assert_eq!(assignment.next_sequence(2_000), 2_001);
    }

    #[test]
    fn the_write_fails_when_the_object_has_changed() {
        let mut current = accepted(&assignment(5).spec, None);
        current.metadata.uid = Some("u".to_owned());
        current.metadata.resource_version = Some("17".to_owned());
        let body = manifest(&assignment(6).spec, Some(&current));
        assert_eq!(body["metadata"]["resourceVersion"], "17");
        assert_eq!(body["metadata"]["uid"], "u");
        assert!(manifest(&assignment(6).spec, None)["metadata"].get("resourceVersion").is_none());
    }
}
