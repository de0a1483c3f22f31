//! `RolloutAction`: a user's request to approve, abort, roll back, expedite, retry or resume a run.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Revision, Scopes};

/// An action on one run of a rollout. The spec records the run, step and revision that the user saw, so that a stale
/// action is rejected. Immutable.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "rollout.example.com",
    version = "v1alpha1",
    kind = "RolloutAction",
    plural = "rolloutactions",
    shortname = "roact",
    category = "clusterrollout-api",
    status = "RolloutActionStatus",
    derive = "PartialEq",
    doc = "A RolloutAction is a user's request to act on a run of a ClusterScopeRollout: approve a stage or step, abort, roll back, expedite, retry, resume, or accept a restored hub. The controller processes it once and records the outcome in the status.",
    printcolumn(
        name = "Rollout",
        type_ = "string",
        json_path = ".spec.rollout.name",
        description = "Name of the rollout"
    ),
    printcolumn(name = "Action", type_ = "string", json_path = ".spec.action", description = "Requested action"),
    printcolumn(name = "Run", type_ = "integer", json_path = ".spec.run", description = "Run number"),
    printcolumn(name = "Stage", type_ = "string", json_path = ".spec.stage", description = "Stage name"),
    printcolumn(
        name = "Step",
        type_ = "integer",
        json_path = ".spec.step",
        description = "Step number, starting at 1"
    ),
    printcolumn(
        name = "User",
        type_ = "string",
        json_path = ".spec.user",
        description = "User who requested the action"
    ),
    printcolumn(
        name = "Outcome",
        type_ = "string",
        json_path = ".status.outcome",
        description = "Outcome of the action"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".spec.reason",
        description = "Reason given by the user",
        priority = 1
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.message",
        description = "Details about the outcome",
        priority = 1
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self == oldSelf").message("spec is immutable; create a new RolloutAction instead").reason(Reason::FieldValueInvalid))]
#[x_kube(validation = Rule::new("self.action == 'Approve' || (has(self.reason) && size(self.reason) > 0)").message("reason is required for every action except Approve").reason(Reason::FieldValueRequired).field_path(".reason"))]
pub struct RolloutActionSpec {
    /// The rollout that the action applies to.
    pub rollout: ActionTarget,
    /// The rollout's status.run, or a run in status.runs, as the user saw it, starting at 1. The stage, step and revision
    /// are those of that run. An action for a different run is rejected, except
    /// for Expedite, AcceptHub, and Rollback of a revision that has not started over since.
    #[schemars(range(min = 1))]
    pub run: i64,
    /// The rollout's status.stage as the user saw it. Approve applies to this stage only. Empty for a rollout without
    /// stages.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub stage: String,
    /// The rollout's status.step as the user saw it, including any implicit final step. Approve applies to this step
    /// only. The other actions apply to the whole run, and the step records how far it had progressed. Step 0 is a
    /// stage's approvalBefore. 0 to 33.
    // 32 steps in the spec and the implicit final step.
    #[schemars(range(min = 0, max = 33))]
    pub step: i32,
    /// The revision (payload hash) that the action applies to. For Approve, Abort and Resume, this is the rollout's
    /// status.revision. For Retry, it is the revision of the spec, or status.acceptedRevision to retry clusters that
    /// failed to catch up to that revision. For Rollback, it is the revision to reject: one that is in progress or
    /// superseded, the accepted one, or the previously accepted one while a cluster still runs it. A
    /// quarantined revision changes nothing. For Expedite, it is the revision of the spec or of the current run.
    /// AcceptHub accepts any value. An action for a different revision is rejected. 1 to 64 characters.
    #[schemars(schema_with = "revision_schema")]
    pub revision: Revision,
    /// The action to perform. Approve: continues past a step whose approval is Required, or ends the hold
    /// PodCanaryUnsupported if an approval guards the pods. Abort: ends the run and rolls
    /// back every updated cluster. Retry: rolls out a rolled-back or failed revision again, reassigns it to clusters
    /// whose failure was tolerated or that failed to catch up, or restarts expired deadlines. Resume: continues a run
    /// that waits with reason RecordsUnreadable, StoreRebuilt, EarlierRevisionRejected, RollbackBlocked, NoRequestMetrics, BaselineFailing,
    /// UnchangedClustersFailing, PodCanaryUnsupported, PodCanaryNoTraffic, TrafficDropped, SlowerThanBaseline,
    /// ManualUndo, DeletionUnconfirmed, TagMoved or EarlierStageFailing. AcceptHub: accepts the current state of the hub, which releases all rollouts that are on hold
    /// with reason HubRestored.
    /// Rollback: rejects a revision, during its run or after it, and rolls back every cluster that has it. For a first
    /// installation of manifests, this deletes the objects that it created. Expedite: takes a revision past the queue,
    /// pauses and soaks.
    pub action: ActionKind,
    /// The ID of the effect that the dashboard described to the user. If set, the action is rejected if it would have
    /// another effect, for example because the run is now on a different hold. At most 128 characters.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 128))]
    pub effect: String,
    /// The namespaces and cluster-scoped kinds of the rollout's spec and of its status.deployedScopes. The Rollback of a
    /// finished run also lists status.rollbackScopes. An action that lacks one is rejected, except for AcceptHub.
    #[serde(default)]
    pub scopes: Scopes,
    /// The name of the requesting user as authenticated by the API server (see "kubectl auth whoami"). Any other name
    /// is rejected. The user needs RBAC permission for the action's verb (approve, abort, expedite, retry or resume) in
    /// every scope of the rollout, or for accept-hub on the rollout itself. Rollback needs abort. 1 to 512 characters.
    #[schemars(length(min = 1, max = 512))]
    pub user: String,
    /// A free-form reason for the action. Required for every action except Approve. At most 1024 characters. Defaults
    /// to empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub reason: String,
}

impl RolloutActionSpec {
    /// Returns what a pending action waits for, if it is an approval. Others are processed at once.
    pub fn describe_wait(&self) -> Option<String> {
        let condition = match (self.stage.as_str(), self.step) {
            ("", _) => "the step's clusters are healthy and its pause has ended".to_owned(),
            (stage, 0) => format!("stage {stage} is ready to start"),
            (stage, step) => {
                format!("the clusters of step {step} in stage {stage} are healthy and its pause has ended")
            }
        };
        (self.action == ActionKind::Approve).then(|| format!("The approval takes effect when {condition}"))
    }
}

/// A reference to the rollout that an action applies to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ActionTarget {
    /// The rollout's metadata.name. 1 to 63 characters.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// The rollout's metadata.uid, which distinguishes it from a deleted rollout of the same name. 1 to 64 characters.
    #[schemars(length(min = 1, max = 64))]
    pub uid: String,
}

/// An action that a user can perform on a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum ActionKind {
    /// Continues past a step that has `approval: Required`. RBAC verb: approve.
    Approve,
    /// Ends the run and rolls back every updated cluster. RBAC verb: abort.
    Abort,
    /// Rejects a revision, during its run or after it. RBAC verb: abort.
    Rollback,
    /// Takes a revision past the queue, pauses and soaks. RBAC verb: expedite.
    Expedite,
    /// Retries a failed revision, cluster or deadline, or repairs drift after a success. RBAC verb: retry.
    Retry,
    /// Continues a run that is on hold after a store loss or the rejection of an earlier revision. RBAC verb: resume.
    Resume,
    /// Accepts the current state of a hub that was restored from an older backup. RBAC verb: accept-hub.
    AcceptHub,
}

impl ActionKind {
    /// All actions.
    pub const ALL: [Self; 7] =
        [Self::Approve, Self::Abort, Self::Rollback, Self::Expedite, Self::Retry, Self::Resume, Self::AcceptHub];

    /// Returns the value used in the spec.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Approve => "Approve",
            Self::Abort => "Abort",
            Self::Rollback => "Rollback",
            Self::Expedite => "Expedite",
            Self::Retry => "Retry",
            Self::Resume => "Resume",
            Self::AcceptHub => "AcceptHub",
        }
    }

    /// Returns the virtual RBAC verb of the action.
    ///
    /// The user needs the verb in every scope of the rollout, or on the rollout itself for `AcceptHub`.
    pub fn verb(self) -> &'static str {
        match self {
            Self::Approve => "approve",
            Self::Abort | Self::Rollback => "abort",
            Self::Expedite => "expedite",
            Self::Retry => "retry",
            Self::Resume => "resume",
            Self::AcceptHub => "accept-hub",
        }
    }

    /// Returns the plugin's subcommand for the action.
    pub fn subcommand(self) -> &'static str {
        if self == Self::Rollback { "rollback" } else { self.verb() }
    }

    /// Returns the command to suggest for an action that requires a reason.
    ///
    /// `revision` is the short hash. Pass it whenever it is known: a command without one acts on whichever revision is current
    /// when it is run, which may be a hotfix.
    pub fn format_command(self, rollout: &str, revision: Option<&str>) -> String {
        let verb = self.subcommand();
        let Some(revision) = revision else {
            return crate::command!("kubectl clusterrollout {verb} {rollout} --reason REASON", verb, rollout);
        };
        crate::command!(
            "kubectl clusterrollout {verb} {rollout} --revision {revision} --reason REASON",
            verb,
            rollout,
            revision
        )
    }
}

/// The observed state of an action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RolloutActionStatus {
    /// The outcome of the action: Pending, Applied or Rejected. Defaults to Pending.
    #[serde(default)]
    pub outcome: ActionOutcome,
    /// A human-readable message that describes the effect of the action, what it is waiting for, or why it was rejected
    /// and what to do instead.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub message: String,
    /// The time at which the action was processed. Unset while the outcome is Pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Time>,
}

/// An action that the controller has processed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ActionRecord {
    /// The metadata.uid of the RolloutAction.
    #[schemars(length(max = 64))]
    pub uid: String,
    /// The outcome of the action: Applied or Rejected.
    pub outcome: ActionOutcome,
    /// The message of the action's status. A later action can clear it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub message: String,
    /// What the action has rejected. Set only for an Abort or Rollback that was applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejection: Option<ManualRejection>,
}

impl ActionRecord {
    /// The number of actions in the status of a rollout.
    pub const MAX_IN_STATUS: usize = 16;
}

/// A user's rejection of a revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ManualRejection {
    /// The rejected revision.
    pub revision: Revision,
    /// A hash of the action's reason, by which a repeated command is recognized.
    #[schemars(length(max = 32))]
    pub reason_hash: String,
}

impl ManualRejection {
    /// Returns the rejection that an action asks for, if it is an `Abort` or a `Rollback`.
    pub fn of(action: &RolloutActionSpec) -> Option<Self> {
        matches!(action.action, ActionKind::Abort | ActionKind::Rollback)
            .then(|| Self { revision: action.revision.clone(), reason_hash: crate::short_sha256(&action.reason) })
    }
}

/// The outcome of an action.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum ActionOutcome {
    /// The action has not been processed yet.
    #[default]
    Pending,
    /// The action was performed, exactly once.
    Applied,
    /// The action did not match the state of the run and had no effect.
    Rejected,
}

impl ActionOutcome {
    /// Returns the value used in the status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Applied => "Applied",
            Self::Rejected => "Rejected",
        }
    }
}

fn revision_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"type": "string", "minLength": 1, "maxLength": 64})
}
