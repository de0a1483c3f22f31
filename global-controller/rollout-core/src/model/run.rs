//! A run is one attempt to bring the fleet to a revision. It is stored as one flat record.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{OnDrift, Revision};
use serde::{Deserialize, Serialize};

use crate::common::format;
use crate::{
    Analysis, AssignmentPolicy, Coverage, FailureRules, Gate, GateDefaults, MemberPhase, MemberRecord, Millis,
    OnConflict, Payload, Pipeline, QueryEvidence, Rollout, StageProgress, Step, Weight,
};

/// One attempt to bring the fleet to a revision.
#[allow(clippy::struct_excessive_bools)] // The flags are independent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Run {
    /// The run number, starting at 1.
    pub number: i64,
    /// The hash of the payload.
    pub revision: Revision,
    /// The payload.
    pub payload: crds::Payload,
    /// The time at which the run started.
    pub started_at: Millis,
    /// The time at which the run ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Millis>,
    /// The last seen stages and analysis from the spec.
    pub pipeline: Arc<Pipeline>,
    /// Set while the run satisfies a policy that requires its `RolloutStrategy` (rule 75).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coverage: Option<Coverage>,
    /// Whether a policy requires a strategy for a planned member. Members that are not selected can then affect the run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_protected_members: bool,
    /// The progress in each stage: first the stages that were removed from the spec after they had updated a member,
    /// and then those of `pipeline`.
    pub stages: Vec<StageProgress>,
    /// The index of the current stage in `stages`.
    pub stage_index: usize,
    /// The 0-based index of the current step, or `steps.len()` after the explicit steps (see [`Run::is_past_steps`]).
    pub step: usize,
    /// The phase of the run within its step.
    pub phase: RunPhase,
    /// The last seen strategy from the spec.
    #[serde(flatten)]
    pub strategy: Strategy,
    /// The limits, resolved to numbers of members.
    #[serde(flatten)]
    pub limits: Limits,
    /// A description of the first member failure in the stage with the worst failures, quoting its agent. May be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub first_failure: String,
    /// The number of members whose catch-up wave started after the run or their stage succeeded.
    pub caught_up: usize,
    /// Whether any member was assigned the revision.
    pub has_assigned: bool,
    /// Whether the run takes the accepted revision through stages that it had skipped (rule 55).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub extending: bool,
    /// The user who expedited the run, followed by the reason (rule 59).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expedited_by: Option<String>,
    /// Whether any member ran something else before this run. If none did, the run ends with `NothingToDo`.
    pub changed_members: bool,
    /// Whether members would be able to roll back the payload.
    #[serde(default, skip_serializing_if = "RollbackCheck::is_pending")]
    pub rollback_check: RollbackCheck,
    /// The cause of the run's failure or abort.
    #[serde(flatten)]
    pub failure: RunFailure,
    /// Whether a user requested a retry that has not been carried out yet. For a finished, failed run, this allows the
    /// next run to use the same revision.
    pub retry: bool,
    /// The time of the retry request. Members retried since then are not retried again.
    #[serde(default)]
    pub retry_since: Millis,
    /// The gate and its timestamps.
    #[serde(flatten)]
    pub gating: GateProgress,
    /// The largest number of members that a step has skipped because of a cordon or a policy.
    pub cordoned_peak: usize,
    /// Whether the run confirms the accepted revision after a revert, without steps, gates or rollbacks (rule 52). After
    /// the run has succeeded, this stays set until the other members have caught up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restoring: bool,
    /// Whether the run is the catch-up after a rollback of a successful run (rule 57).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub completes_rollback: bool,
    /// The namespaces in which members may have objects of an earlier revision, which the run may prune (rule 73).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub previous_namespaces: BTreeSet<String>,
    /// Whether the revision is the previous state of every member that the run inherited (rule 51).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reverts_inherited: bool,
    /// The clusters whose member was deleted or rebound after this run or a superseded one updated it: the time of the
    /// update, by cluster ID. A later member for such a cluster has no previous state (rule 53).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub orphaned_clusters: BTreeMap<String, Millis>,
}

/// The last seen copy of the spec fields that a run follows, used to detect changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Strategy {
    /// The explicit steps of the current stage, including any [retained](Step::retained) for a pending approval.
    pub steps: Vec<Step>,
    /// The length of the current stage's soak, in seconds.
    pub soak_seconds: u32,

    /// What counts as a failure and how it is handled.
    pub failure_rules: FailureRules,
    /// Whether a user has paused the run.
    pub paused: bool,
    /// How agents handle drift after the run succeeds.
    #[serde(default, skip_serializing_if = "OnDrift::is_repair")]
    pub on_drift: OnDrift,
    /// How agents handle manifest fields that another field manager owns.
    #[serde(default, skip_serializing_if = "OnConflict::is_reject")]
    pub on_conflict: OnConflict,
}

impl Strategy {
    /// Extracts the strategy from a rollout. The steps and the soak are set when a stage is entered.
    pub(crate) fn of(rollout: &Rollout) -> Self {
        let Rollout { failures: failure_rules, paused, on_drift, on_conflict, .. } = *rollout;
        Self { failure_rules, paused, on_drift, on_conflict, ..Self::default() }
    }

    /// Returns whether the first step is the stage's `approvalBefore`.
    pub(crate) fn has_approval_before(&self) -> bool {
        self.steps.first().is_some_and(|step| step.weight == Weight::ZERO)
    }

    /// Returns whether an implicit final step to 100% follows the explicit steps (rule 10).
    pub(crate) fn has_implicit_step(&self) -> bool {
        self.steps.last().is_none_or(|step| step.weight < Weight::FULL)
    }

    /// Returns the number of steps, including any implicit final step but not `approvalBefore`.
    pub(crate) fn step_count(&self) -> usize {
        self.steps.len() + usize::from(self.has_implicit_step()) - usize::from(self.has_approval_before())
    }
}

/// The limits across all stages, as numbers of members. They grow with the waves and decrease only if the spec changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Limits {
    /// The resolved `maxUnreachable`.
    #[serde(rename = "unreachableLimit")]
    pub unreachable: usize,
    /// The highest value that `unreachable` has had, which bounds the number of members that a step may have left
    /// behind.
    pub unreachable_peak: usize,
}

/// The gate of a run, and the times from which its measurements count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GateProgress {
    /// The gate defaults that the run copied from the configuration. `None` for a run that measures nothing.
    #[serde(rename = "gateDefaults", default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<GateDefaults>,
    /// The last seen gate of the current stage. `None` while no metric source is configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<Gate>,
    /// Whether the run returns to the accepted revision, which no preflight delays.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_preflight: bool,
    /// The human-readable evidence on which the last pause or soak passed. Empty before the first.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pass_evidence: String,
    /// The time at which the current pause or soak started, or restarted because the gate changed.
    #[serde(rename = "gateStartedAt")]
    pub started_at: Millis,
    /// The time at which the pause timer expired, in a step that is waiting for approval.
    #[serde(rename = "gateEndedAt")]
    pub ended_at: Millis,
    /// The time at which the last degradation of both the updated members and the control group ended. Earlier data is
    /// not measured.
    pub degraded_until: Millis,
    /// The time at which the analysis of the run started or last restarted.
    #[serde(default)]
    pub measured_since: Millis,
    /// The time at which the rollback window ends, while it is open (rule 58).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_ends_at: Option<Millis>,
    /// The policies whose analysis a member has passed in this run.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub passed_policies: BTreeSet<String>,
    /// Why a member that was catching up failed the analysis of a policy. The catch-up holds until a user retries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_failure: Option<String>,
    /// The stages of an expedited run that skip nothing, because a policy of one of their members does not allow it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unexpedited_stages: BTreeSet<String>,
}

/// The cause of a run's failure or abort. Empty for other runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunFailure {
    /// Whether the run rolls back only because the spec was reverted, or because an earlier run failed the analysis of
    /// a policy. Its revision is then not quarantined.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reverted: bool,
    /// Whether the run had succeeded before it was rolled back (rule 57).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub after_success: bool,
    /// After such a rollback, the deadline for rolled-back members to catch up to the accepted revision. While it is set,
    /// their catch-up ignores `paused` and precedes the next run, because they may have been left without the workload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catch_up_deadline: Option<Millis>,
    /// The user who aborted the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aborted_by: Option<String>,
    /// The user's reason and the run's problem at the time, such as " (no time); at the time, cluster m1 had rejected
    /// the change: no quota".
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub abort_context: String,
    /// The human-readable cause of the failure. Empty if the run has not failed.
    #[serde(rename = "failureMessage", default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// What caused the failure, if the run failed.
    #[serde(rename = "failureCause")]
    pub cause: FailureCause,
    /// The queries of the gate that failed the run, if a gate did.
    #[serde(rename = "failureEvidence", default, skip_serializing_if = "Option::is_none")]
    pub evidence: Option<QueryEvidence>,
}

/// Whether members would be able to roll back a run's payload. Agents check this with a dry run as soon as manifests
/// are applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "is")]
pub enum RollbackCheck {
    /// No member has run the check.
    #[default]
    Pending,
    /// All members that ran the check can roll back.
    Passed,
    /// A member cannot roll back. No more members are updated until an operator accepts the risk.
    Rejected {
        /// The member.
        member: String,
        /// The object, field and reason, as reported by the member's API server.
        reason: String,
    },
    /// An operator accepted that some members cannot roll back.
    Waived,
}

impl RollbackCheck {
    fn is_pending(&self) -> bool {
        *self == Self::Pending
    }
}

/// What caused a run to fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureCause {
    /// Members failed, or a user aborted the run.
    #[default]
    Members,
    /// A gate failed.
    Gate,
}

/// The phase of a run within its step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "name", content = "clock")]
pub enum RunPhase {
    /// The members of the step are being updated.
    Updating,
    /// The step is in its pause. All updated members were healthy when the pause started.
    Pausing(Clock),
    /// The pause has ended, and the step needs approval to continue.
    AwaitingApproval,
    /// The run is in its soak. All planned members were healthy when the soak started.
    Soaking(Clock),
    /// The run succeeded. After the soak, every planned member was healthy, had failed within the budget, or was
    /// unreachable within the budget and deferred. Deferred members and members that join later catch up.
    Succeeded,
    /// The run failed and only failed members roll back. It is waiting for the members that are still updating.
    Finishing,
    /// The run failed and has ended. Healthy members keep the revision.
    Halted,
    /// The run failed, and all updated members are rolling back.
    RollingBack,
    /// The run has ended, and all reachable updated members have rolled back.
    RolledBack,
    /// The run has ended, but a reachable member did not roll back before its deadline.
    Failed,
}

impl RunPhase {
    /// Returns the name of the phase, for tools that display the history.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Updating => "Updating",
            Self::Pausing(_) => "Pausing",
            Self::AwaitingApproval => "AwaitingApproval",
            Self::Soaking(_) => "Soaking",
            Self::Succeeded => "Succeeded",
            Self::Finishing => "Finishing",
            Self::Halted => "Halted",
            Self::RollingBack => "RollingBack",
            Self::RolledBack => "RolledBack",
            Self::Failed => "Failed",
        }
    }
}

/// A persisted timer. Its end time survives a crash, and its remaining time survives a manual pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", tag = "state")]
pub enum Clock {
    /// The timer is running.
    Running {
        /// The time at which the timer expires.
        ends_at: Millis,
    },
    /// The timer is stopped because the rollout is paused.
    Stopped {
        /// The remaining time in milliseconds, at least 0.
        remaining_millis: i64,
    },
}

impl Run {
    /// Creates a run without stages, with the default strategy.
    pub(crate) fn new(number: i64, payload: Payload, started_at: Millis) -> Self {
        let Payload { revision, content } = payload;
        Self {
            number,
            revision,
            payload: content,
            started_at,
            finished_at: None,
            step: 0,
            phase: RunPhase::Updating,
            strategy: Strategy::default(),
            limits: Limits::default(),
            pipeline: Arc::default(),
            coverage: None,
            has_protected_members: false,
            stages: Vec::new(),
            stage_index: 0,
            has_assigned: false,
            extending: false,
            expedited_by: None,
            first_failure: String::new(),
            caught_up: 0,
            changed_members: false,
            failure: RunFailure::default(),
            retry: false,
            retry_since: 0,
            gating: GateProgress::default(),
            cordoned_peak: 0,
            restoring: false,
            completes_rollback: false,
            previous_namespaces: BTreeSet::new(),
            reverts_inherited: false,
            orphaned_clusters: BTreeMap::new(),
            rollback_check: RollbackCheck::Pending,
        }
    }

    /// Returns the phase in this run of the member with this record.
    pub(crate) fn phase_of(&self, record: &MemberRecord) -> MemberPhase {
        let is_current = record.run == self.number || record.phase == MemberPhase::Withdrawing;
        if is_current { record.phase } else { MemberPhase::Planned }
    }

    /// Returns the name of the `RolloutStrategy` that the run has followed from its beginning for all planned members.
    pub(crate) fn followed_strategy(&self) -> Option<&str> {
        self.pipeline.strategy_name().filter(|name| self.coverage.as_ref().is_some_and(|one| one.strategy == *name))
    }

    /// Returns the progress in the current stage.
    pub fn stage(&self) -> &StageProgress {
        self.stage_at(self.stage_index)
    }

    /// Returns the progress in the stage with this index, or that of an empty stage if there is none.
    pub(crate) fn stage_at(&self, index: usize) -> &StageProgress {
        static NONE: StageProgress = StageProgress::new(String::new());
        self.stages.get(index).unwrap_or(&NONE)
    }

    /// Returns the name of the current stage. Empty for `canary`, and for a restoring run, which covers all stages.
    pub fn stage_name(&self) -> &str {
        if self.restoring { "" } else { &self.stage().name }
    }

    /// Returns the gate for the members of a stage.
    pub(crate) fn gate_of(&self, index: usize) -> Option<Cow<'_, Gate>> {
        if index == self.stage_index {
            return self.gating.gate.as_ref().map(Cow::Borrowed);
        }
        self.build_gate(&self.pipeline, index).map(Cow::Owned)
    }

    /// Builds the gate that `pipeline` specifies for one of the run's stages.
    pub(crate) fn build_gate(&self, pipeline: &Pipeline, index: usize) -> Option<Gate> {
        let analysis = pipeline.analysis_of(self.stage_at(index).measured_as());
        let mut gate = Gate::of_analysis(analysis.unwrap_or(&Analysis::default()), self.gating.defaults.as_ref())?;
        // The hub's agent cannot see the pods, so Prometheus counts their restarts.
        if self.payload.is_on_hub() {
            let restarts: Vec<_> = gate.metrics.iter().filter_map(crate::Metric::restart_metric).collect();
            gate.metrics.extend(restarts);
        }
        Some(gate)
    }

    /// Returns whether the analysis of the current stage asks for plain timers.
    pub(crate) fn is_timer_only(&self) -> bool {
        self.pipeline.analysis_of(self.stage().measured_as()).is_some_and(|analysis| analysis.timer_only)
    }

    /// Returns the number of member failures in all stages.
    pub fn failures(&self) -> usize {
        self.stages.iter().map(|stage| stage.failures).sum()
    }

    /// Returns whether more members have failed in a stage than its `maxFailures` allows.
    pub fn exceeds_budget(&self) -> bool {
        self.stages.iter().any(StageProgress::exceeds_budget)
    }

    /// Returns the stage whose failures a message quotes: one over its budget, or else the one with the most failures.
    pub(crate) fn worst_stage(&self) -> &StageProgress {
        let failed = self.stages.iter().filter(|stage| stage.failures > 0);
        failed.max_by_key(|stage| (stage.exceeds_budget(), stage.failures)).unwrap_or(self.stage())
    }

    /// Returns the policy of an `Apply` assignment until the member has converged.
    pub(crate) fn apply_policy(&self) -> AssignmentPolicy {
        let rollback_after = self.strategy.failure_rules.rollback_after();
        AssignmentPolicy { rollback_after, on_drift: OnDrift::Repair, on_conflict: self.strategy.on_conflict }
    }

    /// Returns the policy of an `Observe` assignment, which also dry-runs the revision against the API server.
    pub(crate) fn observe_policy(&self) -> AssignmentPolicy {
        AssignmentPolicy { on_conflict: self.strategy.on_conflict, ..AssignmentPolicy::default() }
    }

    /// Returns whether the run is expedited in the stage with this index (rules 59 and 76).
    pub(crate) fn skips_pauses_in(&self, stage: usize) -> bool {
        self.expedited_by.is_some() && !self.gating.unexpedited_stages.contains(&self.stage_at(stage).name)
    }

    /// Returns the length of the current step's pause in seconds, or of the soak after the explicit steps.
    pub(crate) fn pause_seconds(&self) -> u32 {
        if self.restoring || self.skips_pauses_in(self.stage_index) {
            return 0;
        }
        self.strategy.steps.get(self.step).map_or(self.strategy.soak_seconds, |step| step.pause_seconds)
    }

    /// Returns whether the run has completed its explicit steps, so that it updates any remaining members and soaks.
    ///
    /// If the last explicit step is below 100%, this is the implicit final step. Otherwise it is the end of that step.
    pub fn is_past_steps(&self) -> bool {
        self.step >= self.strategy.steps.len()
    }

    /// Returns whether the run has ended.
    pub fn is_finished(&self) -> bool {
        matches!(self.phase, RunPhase::Succeeded | RunPhase::Halted | RunPhase::RolledBack | RunPhase::Failed)
    }

    /// Returns whether the run is progressing through its steps.
    pub fn is_progressing(&self) -> bool {
        matches!(
            self.phase,
            RunPhase::Updating | RunPhase::Pausing(_) | RunPhase::AwaitingApproval | RunPhase::Soaking(_)
        )
    }

    /// Returns whether the current step requires approval.
    pub fn needs_approval(&self) -> bool {
        self.strategy.steps.get(self.step).is_some_and(|step| step.approval.is_some())
    }

    /// Returns the weight of each approval that the current stage still needs, in ascending order. Empty unless the
    /// run is progressing.
    pub fn pending_approvals(&self) -> Vec<Weight> {
        let remaining = self.strategy.steps.iter().skip(self.step).filter(|_| self.is_progressing());
        remaining.filter(|step| step.approval.is_some()).map(|step| step.weight).collect()
    }

    /// Returns the 1-based number of the current step in its stage, or 0 for the stage's `approvalBefore`.
    pub fn step_number(&self) -> usize {
        (self.step + usize::from(!self.strategy.has_approval_before())).min(self.strategy.step_count())
    }

    /// Returns whether the run is [restoring](Self::restoring) and has not succeeded yet.
    pub(crate) fn is_restoring(&self) -> bool {
        self.restoring && self.is_progressing()
    }

    /// Returns whether the run ended without success, and its revision may start a new run because a user requested a
    /// retry or the run was only reverted.
    pub(crate) fn awaits_rerun(&self) -> bool {
        (self.retry || self.failure.reverted) && self.is_finished() && self.is_failed_or_aborted()
    }

    /// Returns whether the run failed or was aborted, which quarantines its revision, or was reverted.
    pub fn is_failed_or_aborted(&self) -> bool {
        self.is_rolled_back() || matches!(self.phase, RunPhase::Finishing | RunPhase::Halted)
    }

    /// Formats the member failures: "2 clusters failed, 1 allowed; first failure: cluster m1 was unhealthy for 60s".
    pub(crate) fn describe_member_failures(&self) -> String {
        let StageProgress { name, failures, failure_limit, .. } = self.worst_stage();
        let count =
            format!("{} failed{}, {failure_limit} allowed", format::clusters(*failures), format::in_stage(name));
        match (self.first_failure.as_str(), failures) {
            ("", _) => count,
            (first, 1) if *failure_limit == 0 => first.to_owned(),
            (first, 1) => format!("{count}: {first}"),
            (first, _) => format!("{count}; first failure: {first}"),
        }
    }

    /// Returns the cause of the run's failure or abort as a lowercase fragment. Empty for other runs.
    pub(crate) fn describe_failure(&self) -> String {
        if self.failure.reverted && self.failure.cause == FailureCause::Gate {
            return format!("an earlier run failed {}", self.failure.message);
        }
        if self.failure.reverted {
            return "the spec was reverted to the accepted revision".to_owned();
        }
        if let Some(user) = &self.failure.aborted_by {
            return format!("aborted by {user}{}", self.failure.abort_context);
        }
        if self.is_failed_or_aborted() && self.exceeds_budget() && !self.failure.after_success {
            return self.describe_member_failures();
        }
        match self.failure.message.as_str() {
            // Nothing more is known about an adopted run.
            "" if self.is_failed_or_aborted() => "too many clusters failed".to_owned(),
            message => message.to_owned(),
        }
    }

    /// Returns whether members that were or will be assigned the revision can still fail in this run.
    pub(crate) fn evaluates_members(&self) -> bool {
        self.is_progressing() || matches!(self.phase, RunPhase::Finishing | RunPhase::Succeeded)
    }

    /// Returns whether the run succeeded and lets late or deferred members catch up.
    pub(crate) fn allows_catch_up(&self) -> bool {
        self.phase == RunPhase::Succeeded
            && self.gating.policy_failure.is_none()
            && !self.exceeds_budget()
            && self.has_complete_payload()
    }

    /// Returns whether the run's payload is complete. For an adopted run, the images may be unknown or known only for
    /// one member.
    pub(crate) fn has_complete_payload(&self) -> bool {
        Revision::of(&self.payload) == self.revision
    }

    /// Returns whether the run is rolling back or was rolled back, completely or not.
    pub fn is_rolled_back(&self) -> bool {
        matches!(self.phase, RunPhase::RollingBack | RunPhase::RolledBack | RunPhase::Failed)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn run_record_round_trips_in_flat_format() {
        let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}});
        let record = json!({
            "number": 2, "revision": "r", "payload": workload, "startedAt": 1, "step": 0,
            "phase": {"name": "rollingBack"}, "steps": [], "soakSeconds": 3, "stageIndex": 0, "hasAssigned": true,
            "failureRules": FailureRules::default(), "pipeline": {"stages": []}, "stages": [], "unreachableLimit": 7,
            "unreachablePeak": 8, "caughtUp": 0, "changedMembers": true, "paused": true, "onDrift": "Report",
            "abortedBy": "ann", "retry": false, "retrySince": 0, "skipsPreflight": true, "gateStartedAt": 9, "gateEndedAt": 10,
            "cordonedPeak": 0, "degradedUntil": 11, "measuredSince": 12, "failureMessage": "errors", "failureCause": "Gate",
        });
        let run: Run = serde_json::from_str(&record.to_string()).unwrap();
        assert_eq!((run.limits.unreachable, run.gating.started_at), (7, 9));
        assert_eq!(json!(run), record);
    }
}
