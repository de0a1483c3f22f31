//! `RolloutAssignment`: the assignment to one member, and what its agent saw.
//!
//! The same object is the message on the wire, the record in the store and the custom resource in the
//! member, where it is the last known state: an agent that restarts without the hub carries on from it.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::deadline::{Deadline, OnDeadline};
use crate::drift::OnDrift;
use crate::{AssignedManifests, Revision, StandsFor, WorkloadKind, images_hash};

/// The assignment "on this member, make this rollout be at this revision". Its object has the rollout's name; on the hub, where many members' objects may be,
/// that and the member's.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "rollout.example.com",
    version = "v1alpha1",
    kind = "RolloutAssignment",
    plural = "rolloutassignments",
    shortname = "roas",
    category = "rollouts",
    status = "RolloutAssignmentStatus",
    derive = "PartialEq",
    doc = "A RolloutAssignment is the assignment of the hub to this cluster for one rollout. The agent writes and obeys it; people only read it.",
    printcolumn(name = "Intent", type_ = "string", json_path = ".spec.intent"),
    printcolumn(name = "Revision", type_ = "string", json_path = ".spec.revision"),
    printcolumn(name = "Outcome", type_ = "string", json_path = ".status.outcome"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.workload) != has(self.manifests)").message("give workload or manifests").reason(Reason::FieldValueInvalid).field_path(".workload"))]
pub struct RolloutAssignmentSpec {
    /// Name of this member on the hub. An agent refuses an assignment for another one.
    #[schemars(length(min = 1, max = 63))]
    pub member: String,
    /// The rollout on the hub.
    pub rollout: AssignedRollout,
    /// Hash of the payload.
    pub revision: Revision,
    /// The action that the agent is to take.
    pub intent: Intent,
    /// Position in the order of all assignments; an agent never goes back to a lower one.
    pub fence: Fence,
    /// The workload that is meant, and its images. Either this or manifests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload: Option<AssignedWorkload>,
    /// The objects that are meant. Either this or workload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifests: Option<AssignedManifests>,
    /// The member that the object stands for, if it is on the hub; only there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stands_for: Option<StandsFor>,
    /// Hash (32 hexadecimal digits) of what was observed before, that is the images of all containers, or the snapshot
    /// of the objects; only for Apply. The agent answers PreviousChanged, and applies nothing, when there is neither
    /// this nor what is assigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub expected_hash: Option<String>,
    /// The images or objects that the member had when this rollout first touched it; Return goes back to them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Previous>,
    /// Seconds from taking up this assignment until the workload must be healthy.
    #[schemars(range(min = 1, max = 86_400))]
    pub deadline_seconds: i64,
    /// The agent's own reaction when the workload is not healthy within deadlineSeconds; only for Apply. Return: it
    /// sets the images of previous for the containers of workload.images, or makes the objects what they were in its
    /// snapshot, also when cut off from the hub, and stays there until another assignment comes. Hold: it goes on as
    /// before. Default Hold.
    #[serde(default, skip_serializing_if = "OnDeadline::is_hold")]
    pub on_deadline: OnDeadline,
    /// The agent's reaction when somebody else changes the images or fields that it has set; only for Apply and Return.
    /// Repair: it sets them again, until another field manager has changed them three times within an hour (outcome
    /// Contended). Report: it leaves them alone and says so (outcome Drifted). Default Repair.
    #[serde(default, skip_serializing_if = "OnDrift::is_repair")]
    pub on_drift: OnDrift,
}

/// The rollout that an assignment belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AssignedRollout {
    /// metadata.name of the rollout on the hub. Of an object that stands for a member: the name of this assignment.
    #[schemars(length(min = 1, max = 127))]
    pub name: String,
    /// metadata.uid of the rollout on the hub: tells a recreated rollout of the same name from the old one.
    #[schemars(length(min = 1, max = 64))]
    pub uid: String,
    /// Number of the run.
    pub run: i64,
}

/// The workload that is meant, and its images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AssignedWorkload {
    /// Kind of the workload, of apiVersion apps/v1.
    pub kind: WorkloadKind,
    /// Namespace of the workload.
    #[schemars(length(min = 1, max = 63))]
    pub namespace: String,
    /// Name of the workload.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// The images that Apply sets, by container name. For Return: the containers that this rollout has set, and their
    /// images before.
    #[schemars(extend("maxProperties" = 64))]
    pub images: BTreeMap<String, String>,
}

/// The action that the agent is to take with the workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Intent {
    /// Report what is there and change nothing.
    Observe,
    /// Set the images, report health, and keep them set, as onDrift says.
    Apply,
    /// Set the images of `previous`, report health, and keep them set, as onDrift says.
    Return,
    /// Forget this assignment and touch no workload.
    Withdraw,
}

impl Intent {
    /// The intent as it is written in the spec.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Observe => "Observe",
            Self::Apply => "Apply",
            Self::Return => "Return",
            Self::Withdraw => "Withdraw",
        }
    }
}

/// Position in the order of all assignments: first by epoch, then by generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Fence {
    /// The number that rises when the store is restored from a backup or rebuilt.
    pub epoch: i64,
    /// Revision of the assignment in the store: one counter for all of them.
    pub generation: i64,
}

impl std::fmt::Display for Fence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.epoch, self.generation)
    }
}

/// The images or objects that a member had before a rollout first touched it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Previous {
    /// metadata.uid of the workload.
    #[schemars(length(max = 64))]
    pub uid: String,
    /// Images of all containers of the workload, init containers included.
    #[schemars(extend("maxProperties" = 64))]
    pub images: BTreeMap<String, String>,
    /// True if the workload was healthy.
    pub healthy: bool,
    /// Name of the snapshot of the objects as they were (32 hexadecimal digits); only with manifests. The agent keeps
    /// it, in its own namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub snapshot: Option<String>,
}

impl Previous {
    /// The previous state, taken from what was observed.
    pub fn of(observed: &WorkloadObservation) -> Self {
        let WorkloadObservation { uid, images, healthy, snapshot, .. } = observed.clone();
        Self { uid, images, healthy, snapshot }
    }
}

impl RolloutAssignmentSpec {
    /// Hash of what is assigned, as the agent reports it when it has applied that; none where nothing is.
    pub fn content_hash(&self) -> Option<String> {
        let images = || self.workload.as_ref().map(|workload| images_hash(&workload.images));
        self.manifests.as_ref().map(|manifests| manifests.hash.clone()).or_else(images)
    }

    /// The lowest [`crate::AGENT_API_LEVEL`] of an agent that can read the assignment.
    pub fn api_level(&self) -> i32 {
        match &self.manifests {
            _ if self.stands_for.is_some() => crate::HUB_API_LEVEL,
            None => crate::FIRST_API_LEVEL,
            Some(manifests) if manifests.fields.is_none() => crate::OBJECTS_API_LEVEL,
            Some(_) => crate::FIELDS_API_LEVEL,
        }
    }

    /// The assigned images, by container; none in an assignment of whole objects.
    pub fn images(&self) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.workload.as_ref().map_or(&NONE, |workload| &workload.images)
    }

    /// True if the workload that an agent saw may be as assigned: its controllers have seen it, and it has the images.
    /// Whether objects are as assigned the agent alone can tell.
    pub fn may_be(&self, seen: &WorkloadObservation) -> bool {
        let is_there = |(container, image): (&String, &String)| {
            [&seen.images, &seen.rewritten].iter().any(|images| images.get(container) == Some(image))
        };
        let images = self.images().iter().all(is_there);
        seen.observed_generation >= seen.generation && images
    }
}

/// The agent's report on an assignment, tied to the fence that it answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RolloutAssignmentStatus {
    /// Fence of the assignment that this answers.
    #[serde(default)]
    pub fence: Fence,
    /// Number of this status. It rises with each status under any fence, not by one, so that a late report never hides
    /// a newer one.
    #[serde(default)]
    pub sequence: i64,
    /// The agent's answer.
    #[serde(default)]
    pub outcome: ReportOutcome,
    /// Hash of the images that the agent last applied under this fence's rollout uid and revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub applied_hash: Option<String>,
    /// The workload as last seen; absent when it does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload: Option<WorkloadObservation>,
    /// The message for people: what is being waited for, or what went wrong.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub message: String,
    /// The time at which the outcome last changed, by the member's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_at: Option<Time>,
    /// The state of the deadline; absent when the agent does nothing by itself at its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Deadline>,
    /// The refusal that keeps what Apply has set from being taken back: object, field and reason, in the words of the
    /// member's API server. The agent tries the way back by a dry run right after the change. Absent while nothing
    /// speaks against it, and once another revision is assigned or the member goes back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub return_refusal: Option<String>,
    /// The reason why the member is not in the wanted state. Absent while it is. With the outcome Reverted: why it was
    /// not in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// Jobs that were complete: hashes of name and manifest (32 hexadecimal digits), the latest last. One that is gone
    /// since then is not made again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(max = 32)))]
    pub completed_jobs: Vec<String>,
}

impl RolloutAssignmentStatus {
    /// True if somebody else has changed what was set, and the agent leaves that as it is.
    pub fn is_drift(&self) -> bool {
        match self.outcome {
            ReportOutcome::Drifted | ReportOutcome::Contended => true,
            // It may also say so before anything was set.
            ReportOutcome::OwnedByGit => self.applied_hash.is_some(),
            _ => false,
        }
    }
}

/// The reason why a member is not in the wanted state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Cause {
    /// The message for people: which object waits, for what, in the words of whoever keeps it from going on.
    #[schemars(length(max = 512))]
    pub message: String,
    /// The time since which this cause holds, by the member's clock.
    pub since: Time,
}

/// The agent's answer to an assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ReportOutcome {
    /// The assignment is taken up, and there is nothing to say yet.
    #[default]
    Accepted,
    /// Answer to Observe: the workload is as described.
    Observed,
    /// The images are set; the workload is not healthy yet, or no longer.
    Progressing,
    /// The images are set, and only a person can make room for the pods that are missing; those that are there are
    /// available. The update strategy is OnDelete, and the owner has to delete old pods; or a node is down, and its pod
    /// uses up the maxUnavailable of a DaemonSet; or an update pauses by itself until a person promotes it. The message
    /// says which. No deadline runs.
    PodDeletionByOwner,
    /// The images are set and the workload is healthy.
    Healthy,
    /// Nothing was applied: the workload no longer has the images that were observed.
    PreviousChanged,
    /// Nothing was applied: the workload, or a container of it, does not exist.
    WorkloadMissing,
    /// Nothing was applied: the member's API server refused it. The message says why; the agent goes on trying.
    Refused,
    /// Answer to Withdraw: the assignment is gone.
    Withdrawn,
    /// Answer to Apply with onDeadline Return: the workload was not healthy in time, and has its previous images again.
    /// It keeps them until another assignment comes.
    Reverted,
    /// Answer to an assignment with onDrift Report: the workload no longer has the images that were set, and is left
    /// alone. The message says who set which.
    Drifted,
    /// Nothing is set any more, or was yet: Argo CD or Flux brings the workload back to what Git says. The message has the
    /// lines with which it lets go; then the agent goes on. No deadline runs.
    OwnedByGit,
    /// Another field manager has changed the images three times within an hour. The message names it; the agent sets
    /// nothing until another assignment comes.
    Contended,
}

impl ReportOutcome {
    /// The outcome as it is written in the status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "Accepted",
            Self::Observed => "Observed",
            Self::Progressing => "Progressing",
            Self::PodDeletionByOwner => "PodDeletionByOwner",
            Self::Healthy => "Healthy",
            Self::PreviousChanged => "PreviousChanged",
            Self::WorkloadMissing => "WorkloadMissing",
            Self::Refused => "Refused",
            Self::Withdrawn => "Withdrawn",
            Self::Reverted => "Reverted",
            Self::Drifted => "Drifted",
            Self::OwnedByGit => "OwnedByGit",
            Self::Contended => "Contended",
        }
    }
}

/// A workload as the agent saw it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadObservation {
    /// metadata.uid of the workload.
    #[schemars(length(max = 64))]
    pub uid: String,
    /// metadata.generation of the workload.
    pub generation: i64,
    /// status.observedGeneration of the workload.
    pub observed_generation: i64,
    /// Images of all containers, init containers included.
    #[schemars(extend("maxProperties" = 64))]
    pub images: BTreeMap<String, String>,
    /// The image that was asked for, by container, where an admission policy of the member stores another one instead,
    /// such as that of a mirror. The images say which.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub rewritten: BTreeMap<String, String>,
    /// Pods that are wanted.
    pub desired: i32,
    /// Pods of the current template.
    pub updated: i32,
    /// Pods that are ready.
    pub ready: i32,
    /// Pods that have been ready for long enough.
    pub available: i32,
    /// True if the workload is healthy by its own status.
    pub healthy: bool,
    /// True if one of the objects serves requests, is there and is ready; only with manifests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub serving: bool,
    /// True if the workload is healthy although pods are of an older template: those below the StatefulSet's partition.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// Objects that are applied and of which nothing tells whether they work; only with manifests. They hold nobody up,
    /// and are not among those that are ready.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unchecked: i32,
    /// Name of the state of the objects (32 hexadecimal digits); only with manifests. The state is the values of all
    /// fields that the rollout sets or has set, and which objects are missing. With manifests all numbers above are of
    /// objects, not of pods: wanted, as assigned, ready, and ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub snapshot: Option<String>,
}

impl WorkloadObservation {
    /// True if what a payload is about can serve requests at present: it is healthy, and has pods.
    pub fn serves(&self, payload: &crate::Payload) -> bool {
        if payload.workload().is_some() { self.healthy && self.desired > 0 } else { self.serving }
    }
}

#[allow(clippy::trivially_copy_pass_by_ref)] // As serde hands it over.
fn is_zero(number: &i32) -> bool {
    *number == 0
}

impl WorkloadObservation {
    /// Hash of what was seen, as an assignment to apply names what it expects.
    pub fn content_hash(&self) -> String {
        self.snapshot.clone().unwrap_or_else(|| images_hash(&self.images))
    }
}
