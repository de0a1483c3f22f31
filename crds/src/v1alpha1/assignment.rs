//! `RolloutAssignment`: the desired state of one member for one rollout, and the status reported by its agent.
//!
//! The same type is the wire message, the record in the store and the custom resource in the member. The custom
//! resource is the last known state, from which an agent that restarts without the hub continues.

pub(crate) mod change_log;
pub(crate) mod deadline;
pub(crate) mod drift;
pub(crate) mod evidence;
pub(crate) mod image_build;
pub(crate) mod inherited;
pub(crate) mod on_behalf_of;
pub(crate) mod pod_canary;
pub(crate) mod pod_state;
pub(crate) mod revision_pods;
pub(crate) mod workload_records;
pub(crate) mod workload_summary;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    AssignedManifests, CLUSTER_PLACEHOLDER, CopyOnWrite, Deadline, ImageBuild, ImageBuilds, OnBehalfOf, OnDeadline,
    OnDrift, PodState, PreviousStateOrigin, Revision, WorkloadKind, images_hash,
};

/// The revision that one member cluster should run for one rollout. The object is named after the rollout. On the hub,
/// which can hold assignments for many clusters, the name also includes the cluster name.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "rollout.example.com",
    version = "v1alpha1",
    kind = "RolloutAssignment",
    plural = "rolloutassignments",
    shortname = "roas",
    category = "clusterrollout-api",
    status = "RolloutAssignmentStatus",
    derive = "PartialEq",
    doc = "A RolloutAssignment is the desired state that the hub has assigned to this cluster for one rollout. The agent writes and reconciles it. Users should treat it as read-only.",
    printcolumn(name = "Intent", type_ = "string", json_path = ".spec.intent"),
    printcolumn(name = "Revision", type_ = "string", json_path = ".spec.revision"),
    printcolumn(name = "Outcome", type_ = "string", json_path = ".status.outcome"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.workload) != has(self.manifests)").message("exactly one of workload or manifests must be set").reason(Reason::FieldValueInvalid).field_path(".workload"))]
pub struct RolloutAssignmentSpec {
    /// The name of this cluster's MemberCluster on the hub. An agent rejects assignments for other clusters.
    #[schemars(length(min = 1, max = 63))]
    pub member: String,
    /// The cluster that the MemberCluster was bound to when the assignment was made. An agent rejects the assignment on
    /// any other cluster, and deletes it once the MemberCluster has a new binding.
    #[serde(default, skip_serializing_if = "crate::Binding::is_unset")]
    pub binding: CopyOnWrite<crate::Binding>,
    /// The rollout on the hub that the assignment belongs to.
    pub rollout: CopyOnWrite<AssignedRollout>,
    /// The hash of the payload.
    pub revision: Revision,
    /// Whether the revision had already succeeded when it was assigned. The agent then keeps a digest that a rollback has
    /// added to one of its images. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accepted: bool,
    /// Whether the cluster returns to the accepted revision, because it has run it before or may have a rejected one. Only
    /// then may an update restore a build that the cluster has run. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returning: bool,
    /// The action that the agent should take: Observe, Apply, Rollback or Withdraw.
    pub intent: Intent,
    /// The fencing token that orders all assignments. An agent never accepts a fence lower than one it has already
    /// seen.
    pub fence: Fence,
    /// The target workload and its images. Mutually exclusive with manifests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload: Option<CopyOnWrite<AssignedWorkload>>,
    /// The manifests or fields to apply. Mutually exclusive with workload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifests: Option<CopyOnWrite<AssignedManifests>>,
    /// The member cluster that the target object represents. Set only if the object is on the hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_behalf_of: Option<CopyOnWrite<OnBehalfOf>>,
    /// The hash (32 hexadecimal digits) of the previously observed state: the images of all containers, or the snapshot
    /// of the objects. Used only with Apply. If the live state matches neither this hash nor the assigned content, the
    /// agent applies nothing and reports PreviousChanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub expected_hash: Option<String>,
    /// Limits the update to some pods of each Deployment and StatefulSet. By default, Apply updates all pods. With
    /// Rollback, this only records that a canary is removed although the cluster has not failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_limit: Option<Box<pod_canary::PodLimit>>,
    /// The images or objects that the cluster had before this rollout first updated it. Rollback restores them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<PreviousState>,
    /// Set if previous was recorded by a deleted rollout. It is then valid only while the cluster still runs what that
    /// rollout applied. Otherwise the agent restores nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited: Option<CopyOnWrite<PreviousStateOrigin>>,
    /// The builds that unaccepted revisions have introduced. Set for Rollback, and for the accepted revision.
    /// A pod that runs one of them shows that its tag has moved. At most 3 KiB.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = ImageBuild::MAX_LIST_ITEMS))]
    pub rejected_builds: ImageBuilds,
    /// Whether the agent retains its snapshot of the previous state for a rollout that replaces this one. Used only with
    /// Withdraw. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retain_snapshot: bool,
    /// The revision that the cluster may still run from an earlier assignment. The agent only stores it, and the
    /// controller reads it back after a store loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_revision: Option<Revision>,
    /// The time that an update may go without progress before it is healthy, in seconds. 1 to 86400.
    #[schemars(range(min = 1, max = 86_400))]
    pub deadline_seconds: i64,
    /// What the agent does on its own if the update makes no progress for deadlineSeconds. Used only with Apply.
    /// Rollback: the agent restores the previous images of the containers in workload.images, or restores the objects
    /// from its snapshot, even while disconnected from the hub. It keeps that state until it receives a new assignment.
    /// Hold: the agent continues unchanged. Defaults to Hold.
    #[serde(default, skip_serializing_if = "OnDeadline::is_hold")]
    pub on_deadline: OnDeadline,
    /// What the agent does when another field manager changes the images or fields that it applied. Used only with
    /// Apply and Rollback. Repair: the agent reapplies them, until another field manager has changed them three times
    /// within an hour (outcome Contended). Report: the agent leaves the change in place and reports it (outcome
    /// Drifted). Defaults to Repair.
    #[serde(default, skip_serializing_if = "OnDrift::is_repair")]
    pub on_drift: OnDrift,
}

/// A reference to the rollout and run that an assignment belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AssignedRollout {
    /// The rollout's metadata.name on the hub. If onBehalfOf is set, this is the name of the assignment instead.
    #[schemars(length(min = 1, max = 127))]
    pub name: String,
    /// The rollout's metadata.uid on the hub, which distinguishes it from a deleted rollout of the same name.
    #[schemars(length(min = 1, max = 64))]
    pub uid: String,
    /// The run number.
    pub run: i64,
}

/// The target workload and its images.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AssignedWorkload {
    /// The kind of the workload, in apps/v1.
    pub kind: WorkloadKind,
    /// The namespace of the workload.
    #[schemars(length(min = 1, max = 63))]
    pub namespace: String,
    /// The name of the workload.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// The images to apply, by container name. For Rollback, the containers that this rollout changed and their
    /// previous images.
    #[schemars(extend("maxProperties" = 64))]
    pub images: BTreeMap<String, String>,
}

impl AssignedWorkload {
    /// Returns the reference to the workload.
    pub fn object(&self) -> crate::ObjectRef {
        crate::ObjectRef {
            api_version: "apps/v1".to_owned(),
            kind: self.kind.to_string(),
            namespace: self.namespace.clone(),
            name: self.name.clone(),
        }
    }
}

/// The action that the agent should take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Intent {
    /// Report the live state without changing it.
    Observe,
    /// Apply the images, report health, and handle drift according to onDrift.
    Apply,
    /// Restore the images in `previous`, report health, and handle drift according to onDrift.
    Rollback,
    /// Delete this assignment and leave the workload unchanged.
    Withdraw,
}

impl Intent {
    /// Returns the value used in the spec.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Observe => "Observe",
            Self::Apply => "Apply",
            Self::Rollback => "Rollback",
            Self::Withdraw => "Withdraw",
        }
    }
}

/// A fencing token. Assignments are ordered by epoch, then by generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Fence {
    /// A counter that increases when the store is restored from a backup or rebuilt.
    pub epoch: i64,
    /// The store revision of the assignment. All assignments share one counter.
    pub generation: i64,
}

impl std::fmt::Display for Fence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.epoch, self.generation)
    }
}

/// The images or objects that a cluster had before a rollout first updated it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PreviousState {
    /// The workload's metadata.uid.
    #[schemars(length(max = 64))]
    pub uid: String,
    /// The images of all containers of the workload, including init containers.
    #[schemars(extend("maxProperties" = 64))]
    pub images: CopyOnWrite<BTreeMap<String, String>>,
    /// Whether the workload was healthy.
    pub healthy: bool,
    /// The name (32 hexadecimal digits) of the snapshot of the objects' previous state. Set only for manifests. The
    /// agent stores the snapshot in its own namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub snapshot: Option<String>,
    /// The assigned revision, if the objects already matched it. Restoring this state then does not remove that revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matched_revision: Option<Revision>,
    /// The revision that the rollout had applied before, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
    /// The builds that the pods ran. The agent needs them if it has lost its own records. At most 3 KiB.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = ImageBuild::MAX_LIST_ITEMS))]
    pub builds: ImageBuilds,
}

impl PreviousState {
    /// Creates the previous state from an observation for an assignment of `revision`.
    pub fn from_observation(observed: &WorkloadObservation, revision: &Revision) -> Self {
        let WorkloadObservation { uid, images, healthy, snapshot, builds, .. } = observed.clone();
        let matched_revision = observed.matches_payload.then(|| revision.clone());
        Self { uid, images, healthy, snapshot, matched_revision, revision: None, builds }
    }
}

impl RolloutAssignmentSpec {
    /// Returns the hash that the agent reports after applying the assigned content, or `None` if there is no content.
    pub fn content_hash(&self) -> Option<String> {
        let images = || self.workload.as_ref().map(|workload| images_hash(&workload.images));
        self.manifests.as_ref().map(|manifests| manifests.hash.clone()).or_else(images)
    }

    /// Returns the minimum [`crate::AGENT_API_LEVEL`] that an agent needs to read the assignment.
    pub fn api_level(&self) -> i32 {
        match &self.manifests {
            Some(manifests) if manifests.empty || !manifests.hand_over.is_empty() => crate::HANDOVER_API_LEVEL,
            _ => crate::FIRST_API_LEVEL,
        }
    }

    /// Returns the assigned images by container. The map is empty for an assignment of manifests.
    pub fn images(&self) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.workload.as_ref().map_or(&NONE, |workload| &workload.images)
    }

    /// Returns true if the observed workload may match the assignment: its controller has observed the latest
    /// generation and it has the assigned images. Only the agent can determine whether manifests match.
    pub fn may_match(&self, observed: &WorkloadObservation) -> bool {
        let has_image = |(container, image): (&String, &String)| {
            [&observed.images, &observed.rewritten].iter().any(|images| images.get(container) == Some(image))
        };
        let images = self.images().iter().all(has_image);
        observed.observed_generation >= observed.generation && images
    }
}

/// The status of an assignment as reported by the agent. It refers to one fence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RolloutAssignmentStatus {
    /// The fence of the assignment that this status refers to.
    #[serde(default)]
    pub fence: Fence,
    /// The sequence number of this status. It increases with every status across all fences, not necessarily by one, so
    /// that a delayed report never overwrites a newer one.
    #[serde(default)]
    pub sequence: i64,
    /// The result of reconciling the assignment.
    #[serde(default)]
    pub outcome: ReportOutcome,
    /// The hash of the images that the agent last applied for this fence's rollout UID and revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub applied_hash: Option<String>,
    /// The most recently observed state of the workload. Unset if the workload does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload: Option<WorkloadObservation>,
    /// A human-readable message that describes what the agent is waiting for or what went wrong.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub message: String,
    /// The time at which the outcome last changed, according to the member cluster's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_at: Option<Time>,
    /// The time at which the cluster last became healthy at this revision, according to the member cluster's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy_at: Option<Time>,
    /// The state of the deadline. Unset if the agent takes no action of its own when the deadline expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Deadline>,
    /// A counter that increases whenever an update or rollback comes further than before, which restarts its deadline.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub progress: i32,
    /// What the agent remembers about each workload. It is not sent to the hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload_records: Option<Box<workload_records::WorkloadRecords>>,
    /// The error that would block a rollback of the applied change: the object, field and reason, as returned by the
    /// cluster's API server. The agent checks the rollback with a dry run immediately after applying. Unset if the dry
    /// run succeeds, and cleared when another revision is assigned or the cluster rolls back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub rollback_rejection: Option<String>,
    /// The reason that the cluster is not in the desired state. Unset while it is. With outcome Reverted, the reason
    /// that it missed the deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// Whether the agent cannot roll back because its snapshot of the previous state is lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub snapshot_lost: bool,
    /// The Jobs that have completed, as hashes of name and manifest (32 hexadecimal digits), oldest first. A completed
    /// Job that is later deleted is not recreated. At most 1000.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000), inner(length(max = 32)))]
    pub completed_jobs: Vec<String>,
    /// The latest changes that the agent made to the cluster. The hub copies them to its history.
    #[serde(default, skip_serializing_if = "crate::ChangeLog::is_unset")]
    pub change_log: crate::ChangeLog,
}

impl RolloutAssignmentStatus {
    /// Returns true if another field manager changed the applied state and the agent is not repairing it.
    pub fn is_drifted(&self) -> bool {
        match self.outcome {
            ReportOutcome::Drifted | ReportOutcome::Contended | ReportOutcome::Undone => true,
            // This outcome can also be reported before anything was applied.
            ReportOutcome::ManagedByGitOps => self.applied_hash.is_some(),
            _ => false,
        }
    }
}

/// The reason that a cluster is not in the desired state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Cause {
    /// A human-readable message that names the object, what it is waiting for, and the message of the component that
    /// blocks it.
    #[schemars(length(max = 512))]
    pub message: String,
    /// The time at which this cause was first observed, according to the member cluster's clock.
    pub since: Time,
    /// Whether part of the change was applied before the rest was rejected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partially_applied: bool,
    /// Whether a workload has lost all its ready pods, and its new pods cannot start. The cluster then fails without waiting for
    /// the progress deadline.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outage: bool,
    /// The pod that failed last. It remains after the pod is deleted, until the cluster is healthy or has a new assignment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence: Option<Box<evidence::PodEvidence>>,
}

/// The result of reconciling an assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ReportOutcome {
    /// The agent has accepted the assignment and has no result yet.
    #[default]
    Accepted,
    /// The result of Observe. The status describes the live workload.
    Observed,
    /// The images are applied, but the workload is not currently healthy.
    Progressing,
    /// The images are applied and the existing pods are available, but the update needs manual intervention to finish.
    /// Either the update strategy is OnDelete and the old pods must be deleted, or a pod on a failed node uses up a
    /// DaemonSet's maxUnavailable, or pods cannot start as before the update, or the update has paused until a user
    /// promotes it. The message gives the specific cause. The deadline is suspended.
    UpdateBlocked,
    /// The images are applied and the workload is healthy.
    Healthy,
    /// Nothing was applied because the workload no longer has the images that were observed, or because the cluster is
    /// older than the state that a rollback restores.
    PreviousChanged,
    /// Nothing was applied because the workload or one of its containers does not exist.
    WorkloadMissing,
    /// Nothing was applied because the cluster's API server rejected the change. The message gives the reason. The
    /// agent keeps retrying.
    Rejected,
    /// The result of Withdraw. The assignment has been deleted.
    Withdrawn,
    /// The result of Apply with onDeadline Rollback. The workload missed its deadline and the agent restored its
    /// previous images, which it keeps until it receives a new assignment.
    Reverted,
    /// The workload no longer has the applied images, and onDrift is Report, so the agent leaves it unchanged. The
    /// message names the field manager and the images that it set.
    Drifted,
    /// The agent is not applying the change because Argo CD or Flux reverts the workload to the state in Git. The
    /// message shows the configuration that makes the tool ignore the fields, after which the agent continues. The
    /// deadline is suspended.
    ManagedByGitOps,
    /// Another field manager has changed the images three times within an hour. The message names the manager. The
    /// agent applies nothing until it receives a new assignment.
    Contended,
    /// An install or upgrade hook has failed. The message names the hook and the cause. The hook runs again only in
    /// another run or after a retry.
    HookFailed,
    /// A hook of an earlier change is still running. An update has changed nothing yet, and a rollback has yet to restore
    /// the objects that the hook may need. The message names the hook. The deadline of an update is suspended.
    WaitingForHook,
    /// Another field manager has returned the cluster to its previous state, or kubectl rollout undo has restored any
    /// earlier pod template. The message names the manager. The agent removes any pod canary, and does not apply the
    /// revision again until the cluster has been observed. The deadline is suspended.
    Undone,
}

impl ReportOutcome {
    /// Returns the value used in the status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "Accepted",
            Self::Observed => "Observed",
            Self::Progressing => "Progressing",
            Self::UpdateBlocked => "UpdateBlocked",
            Self::Healthy => "Healthy",
            Self::PreviousChanged => "PreviousChanged",
            Self::WorkloadMissing => "WorkloadMissing",
            Self::Rejected => "Rejected",
            Self::Withdrawn => "Withdrawn",
            Self::Reverted => "Reverted",
            Self::Drifted => "Drifted",
            Self::ManagedByGitOps => "ManagedByGitOps",
            Self::Contended => "Contended",
            Self::HookFailed => "HookFailed",
            Self::WaitingForHook => "WaitingForHook",
            Self::Undone => "Undone",
        }
    }
}

/// The state of a workload as observed by the agent.
#[allow(clippy::struct_excessive_bools)] // The flags are independent observations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadObservation {
    /// The workload's metadata.uid.
    #[schemars(length(max = 64))]
    pub uid: String,
    /// The workload's metadata.generation.
    pub generation: i64,
    /// The workload's status.observedGeneration.
    pub observed_generation: i64,
    /// The images of all containers, including init containers.
    #[schemars(extend("maxProperties" = 64))]
    pub images: CopyOnWrite<BTreeMap<String, String>>,
    /// The requested image, by container, if an admission policy in the cluster rewrote it, for example to use a
    /// registry mirror, or if a rollback added a digest. The stored image is in images.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub rewritten: BTreeMap<String, String>,
    /// With Observe, the builds that the pods run. With Rollback or an accepted revision, those of rejectedBuilds
    /// that they run. With any other Apply, those that the update has pulled. At most 3 KiB.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = ImageBuild::MAX_LIST_ITEMS))]
    pub builds: ImageBuilds,
    /// The number of desired pods.
    pub desired: i32,
    /// The number of pods that use the current template.
    pub updated: i32,
    /// The number of ready pods.
    pub ready: i32,
    /// The number of pods that have been ready for long enough to be available.
    pub available: i32,
    /// Whether the workload is healthy according to its own status.
    pub healthy: bool,
    /// The state of the pods, if the workload was healthy at this revision and no longer is: Disrupted, Restarted,
    /// Evicted, Unready or Crashing. CrashLooping is reported at any time. Unset if the pods cannot be found or do not
    /// explain the workload's status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_state: Option<PodState>,
    /// The container that crashed most often at this revision, until it has run long enough to be trusted again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recent_crash: Option<Box<pod_state::RecentCrash>>,
    /// Whether an object that the agent applied for an earlier revision has been deleted. Set only for Observe.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_deleted_objects: bool,
    /// Whether the agent has kept dropped objects until manifests.deleteDeferred permits their deletion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_deferred_deletions: bool,
    /// What the agent has left in place to protect data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retained: Option<Box<RetainedObjects>>,
    /// The faults from before the update despite which the cluster is healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub excused: Option<String>,
    /// A changed ConfigMap for which a workload was not restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub untested_config: Option<String>,
    /// Whether an update is in progress, and each workload has at least three quarters of its pods available.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_capacity: bool,
    /// Whether a workload has no readiness probe, so that its pods are ready as soon as they start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_readiness_probe: bool,
    /// The namespaces that the Argo CD and Flux objects deploy to. The single entry "*" stands for more than 64.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 63)))]
    pub target_namespaces: Vec<String>,
    /// Whether the objects are installed and healthy, apart from new objects of the core API group, such as ConfigMaps.
    /// Set only for manifests and fields.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub serving: bool,
    /// Whether all objects that serve requests are scaled to zero. Set only for manifests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scaled_to_zero: bool,
    /// Whether the workload is healthy although the pods below the StatefulSet's partition still use an older template.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// Whether the update could be limited to some pods. Set only for Observe, and only if the update replaces pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_canary_support: Option<Box<pod_canary::PodCanarySupport>>,
    /// The workloads whose update is held at podLimit. The pod counts of such a Deployment cover only its canary. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = pod_canary::CanaryPods::MAX_WORKLOADS))]
    pub canaries: Vec<pod_canary::CanaryPods>,
    /// The Deployments in which a pod of another revision has been terminating since the update became healthy, with a grace
    /// period of more than 30 seconds. A gate measures all pods of any other workload. Set only for Apply. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = revision_pods::RevisionPods::MAX_WORKLOADS))]
    pub revision_pods: Vec<revision_pods::RevisionPods>,
    /// The workloads among the objects, including those of a HelmRelease. Set only for manifests and fields. At most 4 KiB.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    pub workloads: Vec<workload_summary::WorkloadSummary>,
    /// Whether some workloads did not fit in that list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub workloads_truncated: bool,
    /// Whether pods of an earlier template still have to be replaced. For manifests and fields, this covers the
    /// Deployments, StatefulSets and DaemonSets among the objects.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outdated_pods: bool,
    /// The number of applied objects whose health cannot be determined. They do not block the rollout and are not
    /// counted as ready. Set only for manifests.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unchecked: i32,
    /// The name (32 hexadecimal digits) of the objects' state, which consists of the values of all fields that the
    /// rollout sets or has set, and of which objects are missing. Set only for manifests. For manifests, the counts
    /// refer to objects instead of pods: desired is all objects, updated is those that match the assignment, and ready
    /// and available are those that are ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub snapshot: Option<String>,
    /// Whether applying the assigned objects would change no value. Set only for manifests with Observe.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub matches_payload: bool,
    /// Whether the inherited previous state is valid, because the cluster still runs what the deleted rollout applied.
    /// Set only with Observe.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inherits_previous: bool,
    /// Whether the agent has handed over the objects in manifests.handOver, so that other rollouts may claim them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_handed_over: bool,
    /// The latest revision, among those that the agent has applied, whose objects are live. Set only for manifests and
    /// fields, and only with Observe or if the objects differ from the assignment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recognized_revision: Option<Revision>,
}

/// The objects that an agent has not pruned or not fully restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RetainedObjects {
    /// The names of the objects.
    #[schemars(length(max = 1024))]
    pub message: String,
    /// Whether one of them still runs the revision that is being rolled back.
    pub runs_rejected_revision: bool,
}

impl WorkloadObservation {
    /// Returns true if the target of the payload can currently serve requests, that is, it is healthy and has pods.
    pub fn is_serving(&self, payload: &crate::Payload) -> bool {
        if payload.workload().is_some() {
            self.healthy && self.desired > 0
        } else {
            self.serving && !self.scaled_to_zero
        }
    }
}

/// Returns how many of the first items fit in `max_bytes` of JSON.
fn count_fitting(items: &[impl Serialize], max_bytes: usize) -> usize {
    let mut bytes = 0;
    let fitting = items.iter().take_while(|item| {
        // Serializing plain data cannot fail.
        bytes += serde_json::to_vec(item).unwrap_or_default().len();
        bytes <= max_bytes
    });
    fitting.count()
}

#[allow(clippy::trivially_copy_pass_by_ref)] // Signature required by serde.
fn is_zero(number: &i32) -> bool {
    *number == 0
}

impl WorkloadObservation {
    /// Returns the hash of the observed state, as used in an assignment's `expectedHash`.
    pub fn content_hash(&self) -> String {
        self.snapshot.clone().unwrap_or_else(|| images_hash(&self.images))
    }
}

impl RolloutAssignment {
    /// Converts the assignment to the form that the hub's agent receives, where `hub` is that agent's member name. An
    /// assignment for an object in the member is returned unchanged.
    #[must_use]
    pub fn to_hub(mut self, hub: &str) -> Self {
        let Some(on_behalf_of) = &self.spec.on_behalf_of else { return self };
        let name = on_behalf_of.assignment_name();
        let object = on_behalf_of.name.replace(CLUSTER_PLACEHOLDER, &on_behalf_of.member);
        self.rename(hub, name, object);
        self
    }

    /// Converts the assignment back to its stored form. This is the inverse of [`Self::to_hub`].
    #[must_use]
    pub fn from_hub(mut self) -> Self {
        let Some(on_behalf_of) = self.spec.on_behalf_of.as_deref().cloned() else { return self };
        self.rename(&on_behalf_of.member, on_behalf_of.rollout, on_behalf_of.name);
        self
    }

    fn rename(&mut self, member: &str, name: String, object: String) {
        member.clone_into(&mut self.spec.member);
        self.spec.rollout.name.clone_from(&name);
        self.metadata.name = Some(name);
        if let Some(fields) = self.spec.manifests.as_mut().and_then(|manifests| manifests.fields.as_mut()) {
            fields.object.name = object;
        }
    }
}
