//! JSON types of `/api/v1/rollouts`, `/api/v1/clusters` and the event stream.

use std::collections::BTreeMap;
use std::time::Duration;

use crds::{
    AgentInfo, ClusterStatus, Counts, GateStatus, Payload, Phase, ReportOutcome, Revision, RollbackStatus,
    RolloutAssignmentSpec, StageStatus, WaitingOnStatus, WorkloadKind, WorkloadObservation, WorkloadPayload,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use rollout_core::{MemberInfo, Reachability, Run, Summary};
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
    /// Name of the current stage. Empty for a rollout without stages.
    pub stage: String,
    pub stages: Vec<StageStatus>,
    /// Current step, starting at 1. It is 0 while the stage waits for its `approvalBefore`.
    pub step: i32,
    /// Weight of each step of the current stage in percent, including any implicit final step.
    pub steps: Vec<i32>,
    pub weight: i32,
    pub counts: Counts,
    pub workload: Option<WorkloadPayload>,
    /// For a manifest payload, its objects, such as "Deployment shop/checkout". For a fields payload, the object and
    /// its fields.
    pub objects: Vec<String>,
    pub revision: Option<Revision>,
    pub accepted_revision: Option<Revision>,
    pub queued_revision: Option<Revision>,
    pub expedited_by: Option<String>,
    pub rollback: Option<RollbackStatus>,
    pub waiting_on: Option<WaitingOnStatus>,
    pub gate: Option<GateStatus>,
    pub started_at: Option<Time>,
    pub finished_at: Option<Time>,
    /// Members that need attention, at most 50.
    pub clusters: Vec<ClusterStatus>,
}

impl RolloutView {
    /// Builds the view of a rollout from its spec, latest run and status. Without a valid spec, the payload is only a
    /// list of objects.
    pub fn of(object: &HubRollout, run: Option<&Run>, Summary { status, .. }: Summary) -> Self {
        let rollout = object.desired().rollout();
        let run = run.filter(|run| status.revision.as_ref() == Some(&run.revision));
        let explicit = run.map(|run| &run.strategy.steps).or_else(|| Some(&rollout?.pipeline.stages.first()?.steps));
        let weights = explicit.into_iter().flatten().map(|step| i32::from(step.weight.percent()));
        let mut steps: Vec<i32> = weights.filter(|weight| *weight > 0).collect();
        if explicit.is_some() && steps.last() != Some(&100) {
            steps.push(100);
        }
        // The spec's payload is not the one that the status describes while it is queued.
        let running = run.filter(|_| status.queued_revision.is_some()).map(|run| &run.payload);
        let payload = running.or_else(|| Some(&rollout?.payload.as_ref()?.content));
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
            stage: status.stage,
            stages: status.stages,
            step: status.step,
            steps,
            weight: status.weight,
            counts: status.counts,
            workload,
            objects,
            revision: status.revision,
            accepted_revision: status.accepted_revision,
            queued_revision: status.queued_revision,
            expedited_by: status.expedited_by,
            rollback: status.rollback,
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
    /// The member's stage in the rollout. Omitted for a rollout without stages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stage: Option<String>,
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
    /// Builds the view of a member. `stage_in` returns the member's stage in the rollout with the given name.
    pub fn of(
        name: &str,
        member_info: &MemberInfo,
        mirror: &Mirror,
        stage_in: impl Fn(&str) -> Option<String>,
    ) -> Self {
        let workloads = mirror.assignments_of(name).map(|(rollout, assignment)| {
            let latest_report =
                mirror.report(name, rollout).filter(|entry| entry.rollout_uid == assignment.spec.rollout.uid);
            let current_report = latest_report.filter(|entry| entry.status.fence == assignment.spec.fence);
            WorkloadView {
                rollout: rollout.clone(),
                stage: stage_in(rollout),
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
