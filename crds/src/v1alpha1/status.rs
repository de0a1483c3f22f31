//! The status of a rollout, as written by the controller.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, MicroTime, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use crate::{ActionKind, ActionRecord, Approval, OnNewRevision, Reason, Revision, RevisionInfo, Scopes, WaitKind};

/// The most recently observed state of the rollout. Its size is bounded; the controller serves the state of every
/// cluster over HTTP.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
// For kstatus, which Helm and Flux use, an object without a status is ready.
#[schemars(extend("default" = {"observedGeneration": -1}))]
pub struct ClusterScopeRolloutStatus {
    /// The metadata.generation that this status reflects, or -1 until the controller has seen the rollout.
    #[serde(default)]
    pub observed_generation: i64,
    /// The conditions Accepted, Ready, Reconciling, Stalled, Degraded and Complete, following the kstatus conventions.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// A high-level summary of where the rollout is in its lifecycle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<Phase>,
    /// Whether acceptedRevision succeeded although no analysis had passed: its run had nothing to measure or only timers, was
    /// expedited, or changed nothing. Only the health of the pods was checked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_measured: bool,
    /// What the gate skipped for acceptedRevision, each with the cause, such as "requests to Deployment shop/worker (no request
    /// series) on cluster prod-eu". At most 8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(max = 512)), extend("x-kubernetes-list-type" = "atomic"))]
    pub unmeasured: Vec<String>,
    /// The number of the current run, starting at 1. A run is one attempt to bring the fleet to a revision.
    #[serde(default)]
    pub run: i64,
    /// The name of the current stage. Unset for a rollout without stages.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub stage: String,
    /// The stages of the current run, in order. The implicit last stage is listed if it has clusters. Unset for a rollout
    /// without stages. At most 64.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), extend("x-kubernetes-list-type" = "atomic"))]
    pub stages: Vec<StageStatus>,
    /// The current step of the stage, starting at 1 and including any implicit final step. It is 0 while the stage waits
    /// for its approvalBefore.
    #[serde(default)]
    pub step: i32,
    /// The current step and the total number of steps for display, such as "2/3".
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub step_summary: String,
    /// Required if the current step continues only after a user approves it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<Approval>,
    /// The weight of each approval that the current stage still needs, in ascending order, with 0 for approvalBefore.
    /// An approval that an edit would evade becomes an approvalBefore. At most 33.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 33), extend("x-kubernetes-list-type" = "atomic"))]
    pub pending_approvals: Vec<i32>,
    /// The percentage of the stage's clusters that the current step may update.
    #[serde(default)]
    pub weight: i32,
    /// The number of clusters in each state.
    #[serde(default)]
    pub counts: Counts,
    /// The number of clusters that are healthy at the revision out of all planned clusters, for display, such as "5/10"
    /// or "5/10 (2 partial)". It is the column UPDATED, and says nothing about clusters on other revisions. After a
    /// rollback, it adds what the clusters run again, such as "0/4 (4 healthy at v1)" or "0/4 (1 rolled back)".
    #[serde(default)]
    #[schemars(length(max = 40))]
    pub healthy_summary: String,
    /// The workloads in which a step with pods has updated only some pods, from the time that those pods are healthy. At
    /// most 10 are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = PodCanaryStatus::MAX_LISTED), extend("x-kubernetes-list-type" = "atomic"))]
    pub pod_canaries: Vec<PodCanaryStatus>,
    /// The revision (payload hash) of the current run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
    /// The display name of that revision, such as an image tag or a chart version. Unset if it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub version: String,
    /// The version for display, or the short revision if there is none. After a rollback, it leads with the version that
    /// most clusters run, such as "v1 (v2 rolled back)". A run that holds before its first update shows "v1 (v2 held)".
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 160))]
    pub version_summary: String,
    /// The runs in progress, oldest first. With onNewRevision: Pipeline there can be up to 8, and the other fields
    /// describe the latest run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "atomic"))]
    pub runs: Vec<RunStatus>,
    /// The revisions that clusters may run or return to, and that of the spec, oldest first. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "atomic"))]
    pub revisions: Vec<RevisionStatus>,
    /// The revision of the spec, while it waits for the current run to finish: with onNewRevision: Queue, or if it
    /// has an image that a user has rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queued_revision: Option<Revision>,
    /// The user who expedited the current run, followed by the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub expedited_by: Option<String>,
    /// The RolloutStrategy that the run has pinned. Unset for an inline strategy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strategy: Option<PinnedStrategy>,
    /// Whether the strategy in strategyRef has approvals. Changing the reference or the clusters, and deleting the
    /// rollout, then require the approve verb.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strategy_has_approvals: bool,
    /// The scopes of the manifests that clusters have or are getting. Once the manifests are emptied, those of the last objects.
    /// Changing the rollout and acting on it require permission in them, in addition to the scopes of the spec.
    #[serde(default, skip_serializing_if = "Scopes::is_empty")]
    pub deployed_scopes: Scopes,
    /// The further scopes that a rollback of a finished run would restore objects in. That action requires permission in them.
    #[serde(default, skip_serializing_if = "Scopes::is_empty")]
    pub rollback_scopes: Scopes,
    /// The outcomes of the last 16 actions, oldest first, for users who cannot read RolloutActions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = ActionRecord::MAX_IN_STATUS), extend("x-kubernetes-list-type" = "atomic"))]
    pub recent_actions: Vec<ActionRecord>,
    /// The RolloutAnalysisTemplates that the run has pinned, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 136), extend("x-kubernetes-list-type" = "atomic"))]
    pub analysis_templates: Vec<PinnedTemplate>,
    /// The RolloutPolicy objects that match the run on at least one cluster, by name. At most 32 are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "atomic"))]
    pub policies: Vec<crate::MatchedPolicy>,
    /// The accepted revision, if kubectl clusterrollout rollback can reject it. It stays set while later runs progress
    /// or fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<RollbackStatus>,
    /// The revision of the last successful run that was not rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_revision: Option<Revision>,
    /// The revisions that were rolled back, oldest first. They are not rolled out again unless a user retries them with
    /// a RolloutAction (action Retry). At most 64.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), extend("x-kubernetes-list-type" = "atomic"))]
    pub quarantined_revisions: Vec<Revision>,
    /// The images that users have rolled back, oldest first. A new revision with one of them waits for resume. At most 64
    /// are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 512)), extend("x-kubernetes-list-type" = "atomic"))]
    pub rolled_back_images: Vec<String>,
    /// The number of the last run that has ended other than by being superseded, or 0 if there is none.
    #[serde(default)]
    pub settled_run: i64,
    /// What the controller needs to recover the outcomes of runs after a store loss. The format is internal.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 65536))]
    pub checkpoint: String,
    /// The reason that the rollout is waiting. Unset when the rollout has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_on: Option<WaitingOn>,
    /// The actions that a RolloutAction can apply to the latest run now, even if the run has ended: Approve, Abort,
    /// Rollback, Expedite, Retry, Resume or AcceptHub. Retry refers to the revision of the spec, unless that revision is
    /// queued. Approve and Resume are listed only while the rollout waits for them. RBAC is not considered.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "deserialize_known_actions")]
    #[schemars(with = "Vec<String>", length(max = 16), inner(length(max = 64)))]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub available_actions: Vec<ActionKind>,
    /// The state of the analysis gate, which shows whether metrics are checked before steps advance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<GateStatus>,
    /// The time at which the current run started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// The time at which the current run ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// The clusters that need attention, followed by those that are partially updated or have retained objects. At most 50.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 50), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub clusters: Vec<ClusterStatus>,
}

impl ClusterScopeRolloutStatus {
    /// Returns the phase for display, which marks a success with unrepaired drift or without analysis. `None` until the
    /// controller has set one.
    pub fn phase_summary(&self) -> Option<&'static str> {
        match self.phase? {
            Phase::Succeeded if self.is_drifted() => Some("Succeeded (drifted)"),
            Phase::Succeeded if self.not_measured => Some("Succeeded (not measured)"),
            phase => Some(phase.as_str()),
        }
    }

    /// Returns true if the run has succeeded, but a cluster runs something else, rejects the revision or lacks the workload.
    pub fn is_drifted(&self) -> bool {
        let reason = self.waiting_on.as_ref().map(|waiting| &waiting.reason);
        self.phase == Some(Phase::Succeeded)
            && matches!(reason, Some(Reason::Drifted | Reason::Rejected | Reason::WorkloadMissing))
    }

    /// Returns the available actions of a revision. Empty if the status does not list the revision.
    pub fn actions_of(&self, revision: &Revision) -> &[ActionKind] {
        match self.revisions.iter().find(|listed| listed.revision == *revision) {
            Some(listed) => &listed.available_actions,
            None => &[],
        }
    }

    /// Removes all available actions, for a status that the controller cannot keep up to date.
    pub fn clear_available_actions(&mut self) {
        self.available_actions.clear();
        for run in &mut self.runs {
            run.available_actions.clear();
        }
        for revision in &mut self.revisions {
            revision.available_actions.clear();
        }
    }
}

/// Reads a list of actions, and skips those that only a newer release knows.
fn deserialize_known_actions<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<ActionKind>, D::Error> {
    let names = Vec::<String>::deserialize(deserializer)?;
    Ok(names.iter().filter_map(|name| ActionKind::ALL.into_iter().find(|kind| kind.as_str() == name)).collect())
}

/// A run in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RunStatus {
    /// The number of the run.
    pub run: i64,
    /// The revision of the run.
    pub revision: Revision,
    /// The display name of the revision. Unset if it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub version: String,
    /// The stage that the run is in or waits for. Unset for a rollout without stages.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub stage: String,
    /// The stages that the run has passed, without those that it skipped. At most 17.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 17), inner(length(max = 63)), extend("x-kubernetes-list-type" = "atomic"))]
    pub passed_stages: Vec<String>,
    /// The current step of the stage, starting at 1. It is 0 until the stage's approvalBefore is given.
    #[serde(default)]
    pub step: i32,
    /// Required if the current step continues only after a user approves it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<Approval>,
    /// What the run waits for.
    pub waiting_on: WaitingOn,
    /// The actions that a RolloutAction can apply to the run now: Approve, Abort, Rollback, Expedite, Retry or Resume.
    /// Approve and Resume are listed only while the rollout waits for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "deserialize_known_actions")]
    #[schemars(with = "Vec<String>", length(max = 16), inner(length(max = 64)))]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub available_actions: Vec<ActionKind>,
}

/// A workload in which only some pods have the revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodCanaryStatus {
    /// The name of the cluster.
    #[schemars(length(max = 63))]
    pub cluster: String,
    /// The workload, such as "Deployment shop/checkout".
    #[schemars(length(max = PodCanaryStatus::MAX_TEXT_CHARS))]
    pub workload: String,
    /// The number of pods that have the revision.
    pub updated: i32,
    /// The number of pods that do not have the revision.
    #[serde(default)]
    pub old: i32,
    /// The workload's spec.replicas. The canary pods of a Deployment run in addition to these.
    pub replicas: i32,
    /// The changed objects that the cluster's old pods use too, such as "ConfigMap shop/settings". If set, the canary is not
    /// compared with the old pods, and they may restart in a rollback.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = PodCanaryStatus::MAX_TEXT_CHARS))]
    pub shared_objects: String,
}

impl PodCanaryStatus {
    /// The maximum number of entries, so that the status does not grow with the fleet.
    pub const MAX_LISTED: usize = 10;
    /// The maximum length of a text that an agent supplies. The longest name of a workload fits.
    pub const MAX_TEXT_CHARS: usize = 330;

    /// Formats the size of the canary: "1 new + 10 old pods".
    pub fn format_pods(&self) -> String {
        format!("{} new + {} old pods", self.updated, self.old)
    }

    /// Explains what it means that the old pods use these changed objects.
    pub fn describe_shared_objects(objects: &str) -> String {
        format!("the old pods use the changed {objects}, so they may be affected, and may restart in a rollback")
    }
}

impl fmt::Display for PodCanaryStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {} on cluster {}", self.format_pods(), self.workload, self.cluster)?;
        if !self.shared_objects.is_empty() {
            write!(f, "; {}", Self::describe_shared_objects(&self.shared_objects))?;
        }
        Ok(())
    }
}

/// A revision and its description.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RevisionStatus {
    /// The hash of the payload.
    pub revision: Revision,
    /// The version, commit and source.
    #[serde(flatten)]
    pub info: RevisionInfo,
    /// The actions that a RolloutAction can apply to the revision now, with or without a run in progress: Rollback,
    /// Expedite or Retry.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "deserialize_known_actions")]
    #[schemars(with = "Vec<String>", length(max = 16), inner(length(max = 64)))]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub available_actions: Vec<ActionKind>,
}

/// The newest revision that has entered a stage and was not rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunningRevision {
    /// The hash of the payload.
    pub revision: Revision,
    /// The display name of the revision. Unset if it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub version: String,
    /// The number of the stage's clusters that are healthy at the revision.
    #[serde(default)]
    pub healthy: i32,
}

/// The progress of one stage in the current run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StageStatus {
    /// The name of the stage.
    #[schemars(length(max = 63))]
    pub name: String,
    /// How far the run has come in the stage: Pending, Progressing, Succeeded, Skipped or Failed. A rollback does not
    /// change the phase of the stages that had succeeded.
    pub phase: StagePhase,
    /// The number of clusters in the stage.
    #[serde(default)]
    pub total: i32,
    /// The number of the stage's clusters that are healthy at the revision.
    #[serde(default)]
    pub healthy: i32,
    /// The revision that the stage runs, which may be that of an earlier run. Unset until a run has reached the stage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<RunningRevision>,
    /// The number of the stage's clusters that failed in this run.
    #[serde(default)]
    pub failed: i32,
    /// The weight of each approval that the stage still needs, in ascending order, with 0 for approvalBefore.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 33), extend("x-kubernetes-list-type" = "atomic"))]
    pub pending_approvals: Vec<i32>,
}

/// How far a run has come in a stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum StagePhase {
    /// The run has not reached the stage.
    #[default]
    Pending,
    /// The stage is the current one. It may be waiting for its approvalBefore.
    Progressing,
    /// The stage has completed its steps, approvals and soak.
    Succeeded,
    /// The stage had no clusters when the run reached it.
    Skipped,
    /// The run failed, was aborted or was reverted in the stage.
    Failed,
}

impl StagePhase {
    /// Returns the value used in the status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Progressing => "Progressing",
            Self::Succeeded => "Succeeded",
            Self::Skipped => "Skipped",
            Self::Failed => "Failed",
        }
    }
}

/// A successful run that can still be rolled back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RollbackStatus {
    /// The revision that a rollback removes and quarantines.
    pub revision: Revision,
    /// The revision that is accepted again after a rollback. Unset after the first successful run, whose rollback
    /// restores the state from before the rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_revision: Option<Revision>,
    /// The time until which the analysis continues (rollback.window). Unset if the window is not open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_ends_at: Option<Time>,
}

/// A high-level summary of where a rollout is in its lifecycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Phase {
    /// The rollout has not started because a prerequisite is missing.
    Pending,
    /// Clusters are being updated.
    Progressing,
    /// The clusters of the current step are updated, and its pause or the soak is running.
    Verifying,
    /// A user has paused the rollout.
    Paused,
    /// The rollout is on hold. See waitingOn for the reason.
    Holding,
    /// Too many clusters failed, a user aborted the run, or the spec was reverted to the accepted revision, and every
    /// updated cluster is rolling back.
    RollingBack,
    /// Every updated cluster has confirmed that it is back at its previous state or at the accepted revision.
    RolledBack,
    /// Every cluster is healthy at the revision, except for failed clusters within maxFailures and deferred clusters
    /// within maxUnreachable. Clusters that join later or become reachable again receive the revision without changing
    /// the phase.
    Succeeded,
    /// Some clusters may still have a rejected revision, or the accepted revision failed on further clusters.
    /// See waitingOn for details.
    Failed,
}

impl Phase {
    /// Returns the value used in the status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Progressing => "Progressing",
            Self::Verifying => "Verifying",
            Self::Paused => "Paused",
            Self::Holding => "Holding",
            Self::RollingBack => "RollingBack",
            Self::RolledBack => "RolledBack",
            Self::Succeeded => "Succeeded",
            Self::Failed => "Failed",
        }
    }
}

/// The number of clusters in each state. `healthy`, `updating`, `deferred`, `rollingBack`, `rolledBack` and
/// `notStarted` add up to `total`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Counts {
    /// The number of planned clusters.
    #[serde(default)]
    pub total: i32,
    /// The number of clusters that have been assigned the revision, whether or not they are healthy.
    #[serde(default)]
    pub assigned: i32,
    /// The number of clusters that are healthy at the revision.
    #[serde(default)]
    pub healthy: i32,
    /// The number of healthy clusters that still run pods of an older template because of a pod canary or a StatefulSet
    /// partition.
    #[serde(default)]
    pub partial: i32,
    /// The number of reachable clusters that have been assigned the revision and are not currently healthy.
    #[serde(default)]
    pub updating: i32,
    /// The number of unreachable clusters whose wave has started and that were not healthy at the revision when last
    /// seen. Their update is deferred until they are reachable.
    #[serde(default)]
    pub deferred: i32,
    /// The number of clusters that are rolling back to their previous state.
    #[serde(default)]
    pub rolling_back: i32,
    /// The number of clusters that have been rolled back to their previous state.
    #[serde(default)]
    pub rolled_back: i32,
    /// The number of clusters that failed in this run. Each is also counted in its current state, unless it has left
    /// the rollout.
    #[serde(default)]
    pub failed: i32,
    /// The number of clusters that have not been assigned the revision yet.
    #[serde(default)]
    pub not_started: i32,
    /// The number of planned clusters whose agent is unreachable.
    #[serde(default)]
    pub unreachable: i32,
    /// The number of clusters that are excluded because they do not have the workload (ifMissing: Skip). They are not
    /// counted in total.
    #[serde(default)]
    pub skipped: i32,
}

/// The reason that a rollout is waiting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct WaitingOn {
    /// A machine-readable reason in CamelCase, for example Pause, MemberHealth, TargetMissing or NoPayload.
    #[schemars(with = "String", length(max = 64))]
    pub reason: Reason,
    /// What happened and where. A hold of the gate also says whether users may be affected, and what is exposed.
    #[schemars(length(max = 1024))]
    pub message: String,
    /// The time at which the wait ends automatically, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
    /// What a user can do to end the wait, the safe choice or the most likely remedy first. Every hold has at least one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "atomic"))]
    pub next_steps: Vec<NextStep>,
    /// The Prometheus queries behind the message. Each is truncated to 2048 characters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2), inner(length(max = 2048)), extend("x-kubernetes-list-type" = "atomic"))]
    pub queries: Vec<String>,
    /// What the message leaves out, such as the reports of further clusters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(max = 1024)), extend("x-kubernetes-list-type" = "atomic"))]
    pub details: Vec<String>,
}

impl WaitingOn {
    /// The maximum number of next steps, and of details.
    pub const MAX_LISTED: usize = 8;

    /// Returns a waiting reason that has only a message.
    pub fn new(reason: Reason, message: String) -> Self {
        Self { reason, message, until: None, next_steps: Vec::new(), queries: Vec::new(), details: Vec::new() }
    }

    /// Returns the message followed by the next steps, for output that has only one line.
    pub fn message_with_steps(&self) -> String {
        let append = |text: String, step| format!("{}. {step}", text.trim_end_matches('.'));
        self.next_steps.iter().fold(self.message.clone(), append)
    }
}

/// Something that a user can do to end a wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NextStep {
    /// What to do, without a final period.
    #[schemars(length(max = 1024))]
    pub description: String,
    /// The command that does it, if any. Words in capitals, such as REASON, are placeholders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub command: Option<String>,
}

impl std::fmt::Display for NextStep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.command {
            Some(command) => write!(f, "{}: {command}", self.description),
            None => write!(f, "{}.", self.description),
        }
    }
}

/// The state of the analysis gate and its latest measurements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GateStatus {
    /// What the controller does at the end of a pause when no metric source is configured. Unset if metrics are
    /// checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<GateMode>,
    /// The verdict of the gate in the current pause. Unset between pauses, while the gate is undecided, and if no
    /// metrics are checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Verdict>,
    /// A human-readable message that gives the measured value and the threshold of the deciding series, or of one of
    /// the passing series.
    #[schemars(length(max = 512))]
    pub message: String,
    /// The latest Prometheus queries for the series in message, if it is not passing. For a success rate, these are the
    /// good and total queries. After a gate has failed, they are the queries that failed it. Each is truncated to 2048
    /// characters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2), inner(length(max = 2048)), extend("x-kubernetes-list-type" = "atomic"))]
    pub queries: Vec<String>,
    /// The evaluation time of the queries. Evaluating them at this time reproduces the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measured_at: Option<MicroTime>,
    /// Findings that do not hold the run but may make the gate blind, such as a query that returned no series in its
    /// preflight. At most 8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(max = 1024)), extend("x-kubernetes-list-type" = "atomic"))]
    pub warnings: Vec<String>,
}

/// The version of a RolloutStrategy that a run follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PinnedStrategy {
    /// The name of the strategy.
    #[schemars(length(max = 63))]
    pub name: String,
    /// The metadata.generation of the pinned version.
    pub generation: i64,
    /// Whether the strategy has been edited or deleted since it was pinned.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outdated: bool,
    /// The onNewRevision of the pinned version.
    pub on_new_revision: OnNewRevision,
}

/// The version of a RolloutAnalysisTemplate that a run uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PinnedTemplate {
    /// The name of the template.
    #[schemars(length(max = 63))]
    pub name: String,
    /// The metadata.generation of the pinned version.
    pub generation: i64,
    /// Whether the template has been edited or deleted since it was pinned.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outdated: bool,
}

/// The verdict of a measurement or of a whole gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Verdict {
    /// There is enough data, and it meets the condition.
    Pass,
    /// There is enough data, and it does not meet the condition.
    Fail,
    /// The data is insufficient to decide, or the result is invalid, such as an error, multiple series or an infinite
    /// value.
    Inconclusive,
    /// There is no data: no series, a NaN value, or too few requests.
    NoData,
}

impl Verdict {
    /// Returns the value used in the status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pass => "Pass",
            Self::Fail => "Fail",
            Self::Inconclusive => "Inconclusive",
            Self::NoData => "NoData",
        }
    }
}

/// What the controller does at the end of a pause when no metric source is configured (`gates.whenUnconfigured` in its
/// configuration).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum GateMode {
    /// The run is put on hold, because missing metrics do not show that a revision is healthy. This is the default.
    #[default]
    Hold,
    /// A pause is only a timer, and no metrics are checked.
    TimerOnly,
}

/// A cluster that needs attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// The name of the cluster.
    #[schemars(length(max = 63))]
    pub name: String,
    /// The state of the cluster, in CamelCase.
    #[schemars(length(max = 64))]
    pub state: String,
    /// A human-readable message that describes the problem.
    #[serde(default)]
    #[schemars(length(max = 512))]
    pub message: String,
}

/// How far a listed cluster has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterProgress {
    /// The cluster has not been updated yet.
    Waiting,
    /// The cluster is being updated.
    Updating,
    /// The cluster is updated, with a caveat.
    Updated,
    /// The cluster has a problem.
    Failed,
}

impl ClusterStatus {
    /// Classifies `state`, which is a waiting reason or one of the states that only a cluster has.
    pub fn progress(&self) -> ClusterProgress {
        match self.state.as_str() {
            "Progressing" | "Observing" | "Retrying" => ClusterProgress::Updating,
            "Partial" | "Excused" | "ConfigUntested" | "Retained" => ClusterProgress::Updated,
            // A cordon holds a run only if no other cluster is left.
            "StageNotReached" | "AheadOfStage" | "Skipped" | "Unknown" | "Cordoned" => ClusterProgress::Waiting,
            state => match Reason::from(state).kind() {
                Some(WaitKind::Routine | WaitKind::Delay | WaitKind::Idle) => ClusterProgress::Waiting,
                Some(WaitKind::Hold | WaitKind::InvalidSpec) | None => ClusterProgress::Failed,
            },
        }
    }
}
