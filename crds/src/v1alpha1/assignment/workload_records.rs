//! What an agent remembers about each workload across its own restarts.

pub(crate) mod build;
pub(crate) mod fingerprint;

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ObjectRef, short_sha256};

/// The faults that workloads had before their update, and how far each update has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct WorkloadRecords {
    /// The state of the workloads before the update. At most 32, of which those with faults come first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = WorkloadRecords::MAX_BASELINES))]
    pub baselines: Vec<WorkloadBaseline>,
    /// The objects of any kind that had faults before the update. At most 32.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = WorkloadRecords::MAX_BASELINES))]
    pub unready_objects: Vec<UnreadyObject>,
    /// Whether Argo CD or Flux reported unhealthy workloads before the update, whose pods the agent cannot see.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub had_hidden_fault: bool,
    /// The Flux objects that could not apply their revision before the update, each with a hash of what it had last applied.
    /// At most 32.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = WorkloadRecords::MAX_BASELINES))]
    pub stuck_syncs: BTreeMap<String, String>,
    /// A hash of each consumer of a Flux source that was not suspended before the update. At most 512.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(with = "Vec<String>", length(max = WorkloadRecords::MAX_CONSUMERS), inner(length(max = 32)))]
    pub active_consumers: BTreeSet<String>,
    /// The best state that each update or rollback has reached. At most 256.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = WorkloadRecords::MAX_UPDATES))]
    pub updates: Vec<UpdateProgress>,
    /// The builds that the pods ran before the update. At most 128.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = WorkloadRecords::MAX_BUILDS))]
    pub builds: Vec<build::ContainerBuild>,
    /// The fence of the last rollback whose pods were seen to run those builds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub builds_restored_at: Option<crate::Fence>,
    /// What identifies the objects of the last revisions, oldest first. Set only for manifests and fields. At most 4.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = WorkloadRecords::MAX_FINGERPRINTS))]
    pub fingerprints: Vec<fingerprint::RevisionFingerprint>,
    /// The revision that the agent last applied or restored. Set only for manifests and fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub live_revision: Option<crate::Revision>,
}

impl WorkloadRecords {
    /// The maximum number of baselines. With their nodes, they must fit in the assignment.
    pub const MAX_BASELINES: usize = 32;
    /// The maximum number of active consumers: those of a repository that a whole cluster deploys from, in 10 KiB.
    pub const MAX_CONSUMERS: usize = 512;
    /// The maximum number of updates: one in each direction for the workloads of the largest charts.
    pub const MAX_UPDATES: usize = 256;
    /// The maximum number of builds: the containers of the largest charts, in about 40 KiB.
    pub const MAX_BUILDS: usize = 128;
    /// The maximum number of fingerprints. Each observation compares all of them.
    pub const MAX_FINGERPRINTS: usize = 4;
}

/// The faults of one object before an update.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct UnreadyObject {
    /// The object, as KIND.GROUP/NAMESPACE/NAME.
    #[schemars(length(max = 640))]
    pub object: String,
    /// A hash of its spec, or of a workload's pod template.
    #[schemars(length(max = 32))]
    pub spec: String,
    /// A hash of each fault. At most 32.
    #[schemars(length(max = UnreadyObject::MAX_FAULTS), inner(length(max = 32)))]
    pub faults: Vec<String>,
}

impl UnreadyObject {
    /// The maximum number of faults. Further ones count as new.
    pub const MAX_FAULTS: usize = 32;

    /// Records the faults of an object, each given by a text that identifies it.
    pub fn new(object: &ObjectRef, spec: String, faults: &[String]) -> Self {
        let faults = faults.iter().take(Self::MAX_FAULTS).map(|fault| short_sha256(fault)).collect();
        Self { object: object.key(), spec, faults }
    }

    /// Returns true if the object had the fault with this text.
    pub fn has_fault(&self, fault: &str) -> bool {
        self.faults.contains(&short_sha256(fault))
    }
}

/// The state of one workload before its update.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct WorkloadBaseline {
    /// The workload, as NAMESPACE/NAME/UID.
    #[schemars(length(max = 400))]
    pub workload: String,
    /// Whether a pod was ready, or restarted after it had been ready.
    pub was_serving: bool,
    /// The number of pods that were ready or trying to start.
    pub pods: i32,
    /// How many of those were not ready or kept restarting. A pod canary tolerates as many among its old pods.
    pub faulty: i32,
    /// The number of pods with an earlier template.
    pub outdated: i32,
    /// The template hashes of the pods. At most 8.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = WorkloadBaseline::MAX_TEMPLATES), inner(length(max = 63)))]
    pub templates: Vec<String>,
    /// The number of desired pods that were unavailable because of scheduling or their node.
    pub unavailable: i32,
    /// The nodes that those pods were scheduled on or created for. At most 128.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = WorkloadBaseline::MAX_NODES), inner(length(max = 253)))]
    pub nodes: Vec<String>,
    /// The containers that restarted regularly and were ready in between. At most 8.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = WorkloadBaseline::MAX_RESTARTS))]
    pub restarts: Vec<RestartRate>,
    /// How often a container exited while its pod was starting, before it ran well, by container name. At most 8.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = WorkloadBaseline::MAX_RESTARTS))]
    pub startup_exits: BTreeMap<String, i32>,
}

impl WorkloadBaseline {
    /// The maximum number of nodes: one in 40 of the largest cluster.
    pub const MAX_NODES: usize = 128;
    /// The maximum number of templates. Each unfinished update adds one.
    pub const MAX_TEMPLATES: usize = 8;
    /// The maximum number of containers, and of the exit codes of each.
    pub const MAX_RESTARTS: usize = 8;

    /// Returns true if the workload had blocked pods or restarting containers.
    pub fn has_faults(&self) -> bool {
        self.unavailable > 0 || !self.restarts.is_empty()
    }
}

/// How often one container of a workload restarted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestartRate {
    /// The name of the container.
    #[schemars(length(max = 63))]
    pub container: String,
    /// The mean running time per restart over all pods, in seconds.
    pub interval_seconds: i64,
    /// The codes with which the container exited. At most 8.
    #[schemars(length(max = WorkloadBaseline::MAX_RESTARTS))]
    pub exit_codes: Vec<i32>,
}

/// How far one workload has come toward one pod template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UpdateProgress {
    /// A hash of the workload's UID, its pod template and the intent.
    #[schemars(length(max = 32))]
    pub id: String,
    /// The latest number of desired pods.
    pub desired: i32,
    /// The highest number of pods with the template, plus those that scaling has added since.
    pub updated: i32,
    /// The highest number of those that were certainly available.
    pub available: i32,
    /// The lowest number of pods with another template.
    pub outdated: i32,
}
