//! JSON types of `/api/v1/rollouts`, `/api/v1/clusters` and the event stream.

use std::collections::BTreeMap;
use std::time::Duration;

use crds::{
    AgentInfo, ClusterStatus, Counts, GateStatus, Payload, Phase, ReportOutcome, Revision, RolloutAssignmentSpec,
    WaitingOnStatus, WorkloadKind, WorkloadObservation, WorkloadPayload,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use rollout_core::{MemberInfo, Reachability, Summary};
use serde::Serialize;

use crate::cache::hub::HubRollout;
use crate::cache::mirror::Mirror;
use crate::common::clock::millis;

/// A rollout and its status.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RolloutView {
    /// `metadata.name`.
    pub name: String,
    /// `metadata.uid`, used in links to the rollout's runs.
    pub uid: String,
    pub phase: Option<Phase>,
    pub paused: bool,
    pub run: i64,
    /// Current step, starting at 1.
    pub step: i32,
    /// Weight of each step in percent, including any implicit final step.
    pub steps: Vec<i32>,
    pub weight: i32,
    pub counts: Counts,
    pub workload: Option<WorkloadPayload>,
    /// For a manifest payload, its objects, such as "Deployment shop/checkout". For a fields payload, the object and
    /// its fields.
    pub objects: Vec<String>,
    pub revision: Option<Revision>,
    pub accepted_revision: Option<Revision>,
    pub waiting_on: Option<WaitingOnStatus>,
    pub gate: Option<GateStatus>,
    pub started_at: Option<Time>,
    pub finished_at: Option<Time>,
    /// Members that need attention, at most 50.
    pub clusters: Vec<ClusterStatus>,
}

impl RolloutView {
    /// Builds the view of a rollout. Without a valid spec, only the objects and the status fields are filled in.
    pub fn of(object: &HubRollout, Summary { status, .. }: Summary) -> Self {
        let rollout = object.desired().rollout();
        let mut steps: Vec<i32> =
            rollout.iter().flat_map(|rollout| &rollout.steps).map(|step| step.weight.percent().into()).collect();
        if steps.last().is_some_and(|weight| *weight < 100) {
            steps.push(100);
        }
        let payload = rollout.and_then(|rollout| rollout.payload.as_ref()).map(|payload| &payload.content);
        let workload = payload.and_then(Payload::workload).cloned();
        let objects = match payload.and_then(Payload::fields) {
            Some(fields) => vec![format!("{}: {fields}", fields.object)],
            None if workload.is_some() => Vec::new(),
            None => object.objects().iter().map(ToString::to_string).collect(),
        };
        Self {
            name: object.name_any(),
            uid: object.metadata.uid.clone().unwrap_or_default(),
            phase: status.phase,
            paused: rollout.is_some_and(|rollout| rollout.paused),
            run: status.run,
            step: status.step,
            steps,
            weight: status.weight,
            counts: status.counts,
            workload,
            objects,
            revision: status.revision,
            accepted_revision: status.accepted_revision,
            waiting_on: status.waiting_on,
            gate: status.gate,
            started_at: status.started_at,
            finished_at: status.finished_at,
            clusters: status.clusters,
        }
    }
}

/// A member with its agent information and the state of its workloads.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClusterView {
    /// `metadata.name`.
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// The ID of the cluster that the member is bound to. Omitted if there is none.
    #[serde(rename = "clusterID", skip_serializing_if = "String::is_empty")]
    pub cluster_id: String,
    /// The explanation and the next step, if the agent reaches the wrong cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mismatch: Option<String>,
    /// Whether the member is reachable. Null if not yet known.
    pub reachable: Option<bool>,
    /// The error that blocks the member, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Milliseconds since the last heartbeat. Null if there has been none.
    pub last_heartbeat_age_millis: Option<u64>,
    #[serde(flatten)]
    pub info: Option<AgentInfo>,
    pub workloads: Vec<WorkloadView>,
}

/// A workload of a member.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WorkloadView {
    pub rollout: String,
    #[serde(flatten)]
    pub subject: Subject,
    /// The container images, as last reported. Null if never reported.
    pub images: Option<BTreeMap<String, String>>,
    /// The reported outcome of the current assignment. Null if there is no report yet.
    pub outcome: Option<ReportOutcome>,
    /// True if the workload is healthy while a partition keeps some pods on an older template.
    pub partial: bool,
    pub message: String,
}

/// The workload or the objects that a rollout changes in a member.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged, rename_all_fields = "camelCase")]
pub(crate) enum Subject {
    Workload {
        kind: WorkloadKind,
        namespace: String,
        name: String,
    },
    Objects {
        /// The number of assigned objects, as last reported. Zero if never reported.
        objects: i32,
        /// The number of assigned objects that are ready.
        ready_objects: i32,
        /// The number of assigned objects that are applied but have no health check.
        unchecked_objects: i32,
    },
}

impl Subject {
    fn of(spec: &RolloutAssignmentSpec, observed: Option<&WorkloadObservation>) -> Self {
        match &spec.workload {
            Some(workload) => Self::Workload {
                kind: workload.kind,
                namespace: workload.namespace.clone(),
                name: workload.name.clone(),
            },
            None => Self::Objects {
                objects: observed.map_or(0, |observed| observed.desired),
                ready_objects: observed.map_or(0, |observed| observed.ready),
                unchecked_objects: observed.map_or(0, |observed| observed.unchecked),
            },
        }
    }
}

impl ClusterView {
    pub fn of(name: &str, member_info: &MemberInfo, mirror: &Mirror) -> Self {
        let workloads = mirror.assignments_of(name).map(|(rollout, assignment)| {
            let latest_report =
                mirror.report(name, rollout).filter(|entry| entry.rollout_uid == assignment.spec.rollout.uid);
            let current_report = latest_report.filter(|entry| entry.status.fence == assignment.spec.fence);
            WorkloadView {
                rollout: rollout.clone(),
                subject: Subject::of(&assignment.spec, latest_report.and_then(|entry| entry.status.workload.as_ref())),
                images: latest_report.and_then(|entry| Some(entry.status.workload.as_ref()?.images.clone())),
                outcome: current_report.map(|entry| entry.status.outcome),
                partial: current_report
                    .and_then(|entry| entry.status.workload.as_ref())
                    .is_some_and(|entry| entry.partial),
                message: current_report.map(|entry| entry.status.message.clone()).unwrap_or_default(),
            }
        });
        Self {
            name: name.to_owned(),
            cluster_id: member_info.binding.cluster_id.clone(),
            mismatch: member_info.mismatch.clone(),
            labels: member_info.labels.clone(),
            problem: member_info.problem.clone(),
            reachable: match member_info.reachable {
                Reachability::Reachable => Some(true),
                Reachability::Unreachable => Some(false),
                Reachability::Unknown => None,
            },
            // Left unset here, because views are compared to detect changes and the age changes constantly. See
            // `with_heartbeat_age`.
            last_heartbeat_age_millis: None,
            info: mirror.member(name).and_then(|member| member.info.clone()),
            workloads: workloads.collect(),
        }
    }

    /// Returns a copy with the age of the member's last heartbeat filled in.
    pub fn with_heartbeat_age(&self, age: Option<Duration>) -> Self {
        Self { last_heartbeat_age_millis: age.map(millis), ..self.clone() }
    }
}
