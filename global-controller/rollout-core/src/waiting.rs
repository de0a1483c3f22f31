//! The reason a rollout is waiting, as a typed value.
//!
//! Conditions, Events, the API and the dashboard all use the same [`WaitingOn`] value, and [`WaitingOn::message`] is
//! the only place that formats it.

mod impact;
mod messages;
#[cfg(test)]
mod messages_test;
mod policy;
mod problems;
mod steps;

use std::collections::BTreeMap;

use crds::{EndedBy, PlanResponse, PodCanaryStatus, Reason, Revision, Verdict, WaitingOnStatus};

use crate::analysis::assess::hold::GateHold;
use crate::analysis::assess::preflight::PreflightFinding;
use crate::analysis::describe::delays::Delay;
use crate::analysis::sources::MissingSource;
use crate::common::{
    Diagnosis, MemberName, RolloutName, RunNumber, ShortList, StageName, TimeDelta, Timestamp, format,
};
use crate::model::{Inputs, Problem, RolledBackImage, RolloutState, Run, TemplateProblem};
use crate::planning::dependencies::DependencyWait;
use crate::planning::policy::{HotfixPath, Opening, PolicyBlock};
use crate::progress::pod_canary::first_pod_canary;
use crate::progress::reports::MemberProblem;
pub(crate) use impact::{Impact, UserImpact};
pub(crate) use steps::{CommandTarget, explain_hint};

/// The reason a rollout is waiting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitingOn {
    /// The rollout is being deleted, and some members have not acknowledged the withdrawal.
    Withdrawal {
        /// The names of the members.
        members: ShortList<MemberName>,
    },
    /// The spec is invalid.
    Invalid {
        /// All validation problems.
        problems: Vec<Problem>,
    },
    /// The hub was restored from an older backup, and an operator must accept it.
    HubRestored {
        /// A description of how the restore was detected.
        evidence: String,
    },
    /// The rollout disappeared from the hub, and the controller did not observe its deletion.
    RolloutMissing {
        /// The time from which the rollout counts as deleted.
        until: Timestamp,
    },
    /// A stored record of the rollout cannot be decoded. The driver makes no decisions meanwhile.
    RecordsUnreadable {
        /// The key of the record, or the field of the status.
        record: String,
        /// Why decoding failed.
        error: String,
        /// The number of further unreadable records.
        others: usize,
    },
    /// The store was lost or rewound during a run, and an operator must decide how to continue.
    StoreRebuilt {
        /// The number and revision of the run, if known.
        run: Option<(RunNumber, Revision)>,
        /// Members that have not uploaded their assignments yet.
        unknown: ShortList<MemberName>,
    },
    /// The spec has no payload.
    NoPayload,
    /// The run cannot start because some target clusters have no `MemberCluster`.
    TargetMissing {
        /// The names of the targets.
        names: ShortList<MemberName>,
    },
    /// Members match no variant of the payload.
    VariantMissing {
        /// The members.
        members: ShortList<MemberName>,
    },
    /// An earlier run is in the stage that the run is about to enter.
    StageBusy {
        /// The name of the stage. Empty for `canary`.
        stage: StageName,
        /// The version and the revision of the earlier run.
        occupant: String,
    },
    /// No member is selected.
    NoMembersSelected,
    /// A stage that is not optional has no members.
    StageEmpty {
        /// The name of the stage.
        stage: StageName,
        /// The policy that forbids skipping the stage, if any.
        policy: Option<String>,
    },
    /// The run cannot start because of `dependsOn`.
    Dependency(DependencyWait),
    /// The analysis failed in the rollback window, and the rollback is not automatic.
    DegradedAfterSuccess {
        /// The accepted revision.
        revision: Revision,
        /// A description of the evidence.
        cause: String,
        /// Why the rollback is not automatic.
        reason: &'static str,
    },
    /// Other rollouts hold claims on members that this rollout selects.
    Conflicted {
        /// The contested members, keyed by the name of the rollout that holds the claim.
        holders: BTreeMap<RolloutName, Vec<MemberName>>,
    },
    /// The revision would delete all workloads, and a user must confirm that.
    DeletionUnconfirmed {
        /// The objects that would be deleted, starting with the workloads. Empty if they are unknown.
        objects: ShortList<String>,
    },
    /// The revision drops objects, and another rollout may be about to take them over.
    PruneDelay {
        /// The time from which members are updated.
        until: Timestamp,
    },
    /// The revision was rolled back and is not rolled out again unless it is retried.
    NeedsRetry {
        /// The payload that was rolled back.
        payload: PayloadDescription,
        /// Whether the revision is blamed for the failure.
        is_quarantined: bool,
        /// The cause of the rollback. Empty if the rollback happened in an earlier run.
        cause: String,
        /// The member on which the run failed, if known.
        member: Option<MemberName>,
    },
    /// Members may still have a rejected revision, and the rollback makes no progress on them.
    RollbackIncomplete {
        /// The members, each with what keeps it from rolling back.
        members: ShortList<MemberProblem>,
        /// The revision that the first member may still be running, with its content if that is known.
        revision: String,
        /// The cause of the rejection. Empty if it is no longer known.
        cause: String,
    },
    /// A revision was submitted before an earlier one was rejected, or has a rolled-back image, so it waits for a user.
    EarlierRevisionRejected {
        /// The revision that waits.
        revision: Revision,
        /// The rejected revision.
        rejected: Revision,
        /// An image of the waiting revision that a user has rolled back.
        image: Option<RolledBackImage>,
        /// The rolled-back images of all held revisions, which `resume` would allow.
        held_images: Vec<String>,
    },
    /// A further run of the accepted revision has failed. The revision stays on the members that already had it.
    StageFailed {
        /// The accepted revision.
        revision: Revision,
        /// The cause of the failure.
        cause: String,
        /// The member on which the run failed, if known.
        member: Option<MemberName>,
    },
    /// The run is rolling back.
    Rollback {
        /// The members that are still rolling back, and their latest reports.
        members: ShortList<MemberProblem>,
        /// The cause of the rollback.
        cause: String,
        /// The number of updated members that have rolled back.
        rolled_back: usize,
        /// The total number of updated members.
        updated: usize,
        /// Whether the spec has a revision that can start after the rollback.
        has_next_revision: bool,
        /// The rolled-back images of all held revisions, which `resume` would allow.
        held_images: Vec<String>,
    },
    /// Members are rolling back, because they failed within the failure budget or have the revision of an earlier run.
    MemberRollback {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
    },
    /// More members have fallen behind their wave than the step can leave behind (rule 93).
    Delayed {
        /// The names of the members.
        members: ShortList<MemberName>,
        /// What the first member waits for.
        delay: Delay,
        /// Whether that has lasted too long for a burst.
        is_hold: bool,
    },
    /// A user paused the rollout.
    Paused {
        /// The time remaining in the interrupted pause or soak.
        remaining: Option<TimeDelta>,
    },
    /// The watch on the hub API server is stale.
    HubUnreachable {
        /// Whether the leader was elected too recently to blame the API server.
        is_new_leader: bool,
    },
    /// Members exceeded their progress deadline or another field manager keeps changing their workload, and automatic
    /// rollback is off. The run is on hold until they are healthy, the payload changes, or a user aborts or retries.
    ProgressDeadlineExceeded {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
        /// The progress deadline of a member, in seconds.
        deadline_seconds: i64,
    },
    /// The workload, or one of its containers, does not exist on some members.
    WorkloadMissing {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
        /// The display name of the workload, such as "Deployment shop/checkout".
        workload: String,
    },
    /// Every member was skipped because it lacks the workload and `ifMissing` is `Skip`.
    WorkloadMissingEverywhere {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
        /// The display name of the workload, such as "Deployment shop/checkout".
        workload: String,
    },
    /// The API servers of some members rejected the change.
    Rejected {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
    },
    /// Argo CD or Flux reverts the workload on some members to the state in Git.
    ManagedByGitOps {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
    },
    /// After a success, another field manager has changed some members, and their agents do not repair that.
    Drifted {
        /// The members and their latest reports, which name the field manager.
        members: ShortList<MemberProblem>,
        /// The accepted revision.
        revision: Revision,
    },
    /// Someone has returned members to their previous state, and a user must decide whether the run continues.
    ManualUndo {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
    },
    /// An updated member would be unable to roll back, and an operator must accept that risk.
    RollbackBlocked {
        /// The member.
        member: MemberName,
        /// The object, field and reason, as reported by the member's API server.
        reason: String,
    },
    /// Members have pulled different builds for one image, and a user must accept that.
    TagMoved {
        /// The image and its builds.
        moved: Box<crate::model::MovedTag>,
    },
    /// Members that were healthy at the revision have been unhealthy for too long, and automatic rollback is off.
    MemberFailed {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
        /// The reason that the first member failed, such as "unhealthy for 60s".
        reason: String,
    },
    /// Members that were healthy at the revision have become unhealthy.
    MemberUnhealthy {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
        /// `unhealthyGracePeriodSeconds`.
        grace_period_seconds: i64,
    },
    /// Members that were healthy at the revision lack ready pods, but none of their pods is failing.
    MemberDisrupted {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
        /// The earliest time at which one of the members fails.
        until: Option<Timestamp>,
        /// Whether a member that fails is rolled back.
        auto_rollback: bool,
    },
    /// More admitted members are unreachable than allowed, or no reachable member is left to provide
    /// evidence.
    MemberUnreachable {
        /// The names of the members.
        members: ShortList<MemberName>,
        /// `maxUnreachable`, as a number of members.
        allowed: usize,
    },
    /// The run succeeded, but later failures exceeded the budget, so the catch-up is on hold.
    CatchUpHeld {
        /// The number of failures in the run and its catch-up.
        failures: usize,
        /// `maxFailures`, as a number of members.
        allowed: usize,
        /// The names of the failed members.
        members: ShortList<MemberName>,
        /// The number of members that have not received the revision.
        pending: usize,
        /// Whether the accepted run is the latest one.
        is_latest_run: bool,
        /// The evidence of the first failure, if it is known.
        cause: String,
    },
    /// Members have caught up with the accepted revision, and have yet to pass the gate.
    CatchUpAnalysis {
        /// The members. `text` is about the first.
        members: ShortList<MemberName>,
        /// A description of the evidence.
        text: String,
        /// The earliest time at which the first member can pass, if that is still to come.
        until: Option<Timestamp>,
        /// The verdict, if the first member needs a user.
        verdict: Option<Verdict>,
    },
    /// Members have yet to delete objects that the accepted revision has dropped.
    Cleanup {
        /// The members of the current wave.
        members: ShortList<MemberName>,
        /// The number of members that still have the objects.
        remaining: usize,
    },
    /// All admitted members that could be updated are cordoned.
    Cordoned {
        /// The names of the members.
        members: ShortList<MemberName>,
    },
    /// The agents of some members reach another cluster, or the cluster of another member.
    ClusterMismatch {
        /// The names of the members.
        members: ShortList<MemberName>,
        /// The explanation and the next step for the first member.
        text: String,
    },
    /// A policy keeps the next members from being updated.
    Policy {
        /// The names of the members that wait for the same reason and until the same time.
        members: ShortList<MemberName>,
        /// The reason.
        block: PolicyBlock,
        /// The description of the active Deny window. May be empty.
        description: String,
        /// When the windows of all policies of these members are open.
        opening: Opening,
        /// What it takes to get an urgent fix past the windows. `None` in a catch-up, which cannot be expedited.
        hotfix: Option<HotfixPath>,
    },
    /// Some agents are too old for the payload.
    AgentTooOld {
        /// The names of the members.
        members: ShortList<MemberName>,
        /// The agent API level that the payload requires.
        required_level: i32,
    },
    /// The run succeeded, but the update is deferred for unreachable or cordoned members.
    Deferred {
        /// The names of the unreachable members.
        members: ShortList<MemberName>,
        /// The names of the cordoned members.
        cordoned: ShortList<MemberName>,
        /// The revision.
        revision: Revision,
    },
    /// Some members have not reported their current state yet.
    Observation {
        /// The names of the members.
        members: ShortList<MemberName>,
    },
    /// A user must unblock the update, for example by deleting old pods (`OnDelete`) or making room for a pod canary.
    UpdateBlocked {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
    },
    /// Some members were assigned the revision and are not healthy yet.
    MemberHealth {
        /// The members and their latest reports.
        members: ShortList<MemberProblem>,
        /// The earliest progress deadline among the members, or `None` if no deadline is running.
        until: Option<Timestamp>,
        /// Whether a failed member is rolled back automatically.
        auto_rollback: bool,
    },
    /// A step is in its pause.
    Pause {
        /// The time at which the pause ends.
        until: Timestamp,
        /// The number of members updated so far.
        members: usize,
        /// The first pod canary of the step.
        canary: Option<Box<PodCanaryStatus>>,
    },
    /// The pause of a step has ended, and the step needs approval.
    Approval {
        /// The name of the stage. Empty for `canary`.
        stage: StageName,
        /// The 1-based step number, or 0 for the stage's `approvalBefore`.
        step: usize,
        /// The total number of steps, including any implicit final step.
        steps: usize,
        /// The number of members updated so far.
        members: usize,
        /// The revision of the run.
        revision: Revision,
        /// The untested content for which the stage runs again, such as "variant small".
        untested: Option<String>,
        /// The first pod canary of the step.
        canary: Option<Box<PodCanaryStatus>>,
    },
    /// Members cannot have the pod canary of the step, and updating all their pods would pass an approval.
    FullUpdateApproval {
        /// The members and the cause: "on cluster m1: …".
        text: String,
        /// The name of the stage. Empty for `canary`.
        stage: StageName,
        /// The 1-based step number.
        step: usize,
        /// The revision of the run.
        revision: Revision,
    },
    /// The run is in the soak of a stage.
    Soak {
        /// The time at which the soak ends.
        until: Timestamp,
        /// The number of members, all of which are updated.
        members: usize,
    },
    /// The analysis uses a metric source that the controller configuration does not provide or allow.
    SourceMissing {
        /// The requested source and the available alternatives.
        source: MissingSource,
    },
    /// The gate failed and automatic rollback is off, or a pause or soak has ended and the gate has not passed yet.
    Gate {
        /// The verdict of the gate, or `None` while there are too few measurements.
        verdict: Option<Verdict>,
        /// A description of the evidence for the verdict.
        text: String,
        /// Whether the run is on hold because the gate failed or has been undecided for too long.
        is_hold: bool,
        /// The next step, if it is not the usual one for the verdict.
        remedy: Option<crds::NextStep>,
    },
    /// The evidence is bad, but the revision may not be the cause.
    GateHold {
        /// The kind of evidence.
        hold: GateHold,
        /// A description of the evidence.
        text: String,
        /// Whether requests also fail beyond the error budget.
        has_failures: bool,
        /// Whether the evidence is that requests are missing.
        lacks_requests: bool,
        /// The member that shows the evidence, if it is a single one.
        member: Option<MemberName>,
    },
    /// The preflight is running or has failed, so the next members are not updated yet.
    Preflight {
        /// What the preflight found.
        finding: PreflightFinding,
        /// The members and the evidence.
        diagnosis: Diagnosis,
    },
    /// A Job has ended without evidence, and does not run again until a user retries.
    CheckInconclusive {
        /// A description of the result.
        text: String,
    },
    /// A pause or soak has ended, no metric source is configured, and `gates.whenUnconfigured` is `Hold`.
    GateUnconfigured,
    /// The rollout is waiting only for the controller's next decision.
    Decision,
}

/// A description of a run's payload, for use in messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PayloadDescription {
    /// The workload or the objects, such as "Deployment shop/checkout" or "5 objects".
    pub workload: String,
    /// The short revision, such as "ccaf0e5".
    pub revision: String,
    /// The images or fields, such as "app=shop:v3". For manifests, their version. Empty if that is unknown.
    pub content: String,
}

impl WaitingOn {
    /// Returns the waiting reason for a step that needs only an approval to continue.
    pub(crate) fn approval(run: &Run, members: usize, state: &RolloutState) -> Self {
        let step = run.step_number();
        let steps = run.stage_spec().step_count();
        let contents: Vec<String> = run.retested_contents().iter().map(|one| one.describe(&run.payload)).collect();
        let untested = (!contents.is_empty()).then(|| format::list(&contents));
        Self::Approval {
            stage: run.stage_name().clone(),
            step,
            steps,
            members,
            revision: run.revision.clone(),
            untested,
            canary: first_pod_canary(run, state),
        }
    }

    /// Returns the machine-readable reason, as used in conditions and Events.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Withdrawal { .. } => Reason::Withdrawal,
            Self::Invalid { problems } => problems.iter().find_map(|one| one.scope.reason()).unwrap_or(Reason::Invalid),
            Self::HubRestored { .. } => Reason::HubRestored,
            Self::RolloutMissing { .. } => Reason::RolloutMissing,
            Self::RecordsUnreadable { .. } => Reason::RecordsUnreadable,
            Self::StoreRebuilt { .. } => Reason::StoreRebuilt,
            Self::NoPayload => Reason::NoPayload,
            Self::TargetMissing { .. } => Reason::TargetMissing,
            Self::VariantMissing { .. } => Reason::VariantMissing,
            Self::StageBusy { .. } => Reason::StageBusy,
            Self::NoMembersSelected => Reason::NoMembersSelected,
            Self::StageEmpty { .. } => Reason::StageEmpty,
            Self::Dependency(wait) => wait.reason(),
            Self::DegradedAfterSuccess { .. } => Reason::DegradedAfterSuccess,
            Self::Conflicted { .. } => Reason::Conflicted,
            Self::DeletionUnconfirmed { .. } => Reason::DeletionUnconfirmed,
            Self::PruneDelay { .. } => Reason::PruneDelay,
            Self::NeedsRetry { is_quarantined: true, .. } => Reason::Quarantined,
            Self::NeedsRetry { .. } => Reason::RetryRequired,
            Self::RollbackIncomplete { .. } => Reason::RollbackIncomplete,
            Self::EarlierRevisionRejected { .. } => Reason::EarlierRevisionRejected,
            Self::StageFailed { .. } => Reason::StageFailed,
            Self::Rollback { .. } => Reason::Rollback,
            Self::MemberRollback { .. } => Reason::MemberRollback,
            Self::Delayed { delay, .. } => delay.reason(),
            Self::MemberFailed { .. } => Reason::MemberFailed,
            Self::Paused { .. } => Reason::Paused,
            Self::HubUnreachable { .. } => Reason::HubUnreachable,
            Self::ProgressDeadlineExceeded { .. } => Reason::ProgressDeadlineExceeded,
            Self::WorkloadMissing { .. } | Self::WorkloadMissingEverywhere { .. } => Reason::WorkloadMissing,
            Self::Rejected { .. } => Reason::Rejected,
            Self::ManagedByGitOps { .. } => Reason::ManagedByGitOps,
            Self::ManualUndo { .. } => Reason::ManualUndo,
            Self::Drifted { .. } => Reason::Drifted,
            Self::RollbackBlocked { .. } => Reason::RollbackBlocked,
            Self::TagMoved { .. } => Reason::TagMoved,
            Self::MemberUnhealthy { .. } => Reason::MemberUnhealthy,
            Self::MemberDisrupted { .. } => Reason::MemberDisrupted,
            Self::MemberUnreachable { .. } => Reason::MemberUnreachable,
            Self::Cleanup { .. } => Reason::Cleanup,
            Self::CatchUpHeld { .. } => Reason::CatchUpHeld,
            Self::CatchUpAnalysis { verdict, .. } => match verdict {
                None | Some(Verdict::Pass) => Reason::Measurement,
                Some(Verdict::Fail) => Reason::GateFailed,
                Some(Verdict::Inconclusive) => Reason::GateInconclusive,
                Some(Verdict::NoData) => Reason::GateNoData,
            },
            Self::Cordoned { .. } => Reason::Cordoned,
            Self::ClusterMismatch { .. } => Reason::ClusterMismatch,
            Self::Policy { block, .. } => block.reason(),
            Self::AgentTooOld { .. } => Reason::AgentTooOld,
            Self::Deferred { .. } => Reason::Deferred,
            Self::Observation { .. } => Reason::Observation,
            Self::UpdateBlocked { .. } => Reason::UpdateBlocked,
            Self::MemberHealth { .. } => Reason::MemberHealth,
            Self::Pause { .. } => Reason::Pause,
            Self::Approval { .. } => Reason::Approval,
            Self::Soak { .. } => Reason::Soak,
            Self::SourceMissing { source: MissingSource::Unknown { .. } | MissingSource::Alertmanager }
            | Self::GateUnconfigured => Reason::SourceMissing,
            Self::SourceMissing {
                source: MissingSource::NotForNamespace { .. } | MissingSource::NotAllowed { .. },
            } => Reason::SourceNotAllowed,
            Self::SourceMissing { source: MissingSource::Template(problem) } => match problem {
                TemplateProblem::Missing { .. } => Reason::TemplateMissing,
                TemplateProblem::ArgumentMissing { .. } | TemplateProblem::Invalid(_) => Reason::TemplateInvalid,
                TemplateProblem::Strategy(problem) => problem.scope.reason().unwrap_or(Reason::Invalid),
            },
            Self::Preflight { finding: PreflightFinding::Pending, .. }
            | Self::Gate { verdict: None | Some(Verdict::Pass), .. } => Reason::Measurement,
            Self::Gate { verdict: Some(Verdict::Fail), .. } => Reason::GateFailed,
            Self::Gate { verdict: Some(Verdict::Inconclusive), .. } | Self::CheckInconclusive { .. } => {
                Reason::GateInconclusive
            }
            Self::Gate { verdict: Some(Verdict::NoData), .. } => Reason::GateNoData,
            Self::Preflight { finding: PreflightFinding::SourceUnreachable, .. } => Reason::SourceUnreachable,
            Self::Preflight { finding: PreflightFinding::QueryRejected, .. } => Reason::QueryRejected,
            Self::Preflight { finding: PreflightFinding::PlaceholderUnresolved, .. } => Reason::PlaceholderUnresolved,
            Self::Preflight { finding: PreflightFinding::NoRequestMetrics, .. } => Reason::NoRequestMetrics,
            Self::Preflight { finding: PreflightFinding::PodCanaryUnsupported, .. }
            | Self::FullUpdateApproval { .. } => Reason::PodCanaryUnsupported,
            Self::GateHold { hold, .. } => hold.reason(),
            Self::Decision => Reason::Decision,
        }
    }

    /// Returns the waiting reason in the form used by plans, and by the status before the first run.
    pub(crate) fn status(&self, rollout: &RolloutName, inputs: &Inputs) -> WaitingOnStatus {
        self.status_for(CommandTarget::of(rollout), None, inputs)
    }

    /// Returns [`Self::status`] with the commands that apply to one run, and the impact on its users.
    pub(crate) fn status_for(
        &self,
        target: CommandTarget<'_>,
        impact: Option<&Impact>,
        inputs: &Inputs,
    ) -> WaitingOnStatus {
        let message = self.message_with_problem(target.rollout, inputs);
        WaitingOnStatus {
            reason: self.reason(),
            message: match impact {
                Some(impact) => impact.frame(&message, target.rollout),
                None => message,
            },
            until: self.until().map(Timestamp::to_time),
            next_steps: steps::next_steps(self, target, impact),
            queries: if let Self::Preflight { diagnosis, .. } = self { diagnosis.queries.clone() } else { Vec::new() },
            details: self.details(),
        }
    }

    /// Returns what a user can do to end the wait, the most likely remedy first.
    pub fn next_steps(&self, rollout: &RolloutName) -> Vec<crds::NextStep> {
        steps::next_steps(self, CommandTarget::of(rollout), None)
    }

    /// Returns the message followed by the next steps, for Events and alerts, which have no other fields.
    pub(crate) fn message_with_steps(&self, rollout: &RolloutName, inputs: &Inputs) -> String {
        self.join_steps(self.status(rollout, inputs), rollout)
    }

    /// Returns the message of this reason's `status` followed by its next steps, at most 1024 characters long.
    pub(crate) fn join_steps(&self, mut status: WaitingOnStatus, rollout: &RolloutName) -> String {
        // A cut in the middle of the line would remove the exposure and the safe command, so the last steps go first.
        if self.user_impact().is_some() {
            let room = format::MAX_MESSAGE_CHARS.saturating_sub(explain_hint(rollout).len());
            while status.next_steps.len() > 1 && status.message_with_steps().chars().count() > room {
                status.next_steps.pop();
            }
        }
        format::truncate_middle(&status.message_with_steps(), format::MAX_MESSAGE_CHARS)
    }

    /// Adds a reason why a planned rollout would not start. Any but the first also becomes a warning.
    pub(crate) fn block_start(&self, plan: &mut PlanResponse, inputs: &Inputs) {
        let status = self.status(&RolloutName::from(&plan.name), inputs);
        if status.reason.needs_user() && status.reason.ended_by() != Some(EndedBy::Dependency) {
            plan.needs_action.get_or_insert_with(|| status.clone());
        }
        if plan.waiting_on.is_none() {
            plan.waiting_on = Some(status);
        } else {
            self.warn_of_hold(plan, inputs);
        }
    }

    /// Warns that a planned rollout would go on hold.
    pub(crate) fn warn_of_hold(&self, plan: &mut PlanResponse, inputs: &Inputs) {
        let message = self.message_with_steps(&RolloutName::from(&plan.name), inputs);
        plan.warnings.push(format!("a run would hold: {}: {message}", self.reason()));
    }

    /// Returns the time at which the wait ends without intervention, if any.
    pub fn until(&self) -> Option<Timestamp> {
        match self {
            Self::Pause { until, .. } | Self::Soak { until, .. } | Self::PruneDelay { until } => Some(*until),
            Self::MemberHealth { until, .. }
            | Self::MemberDisrupted { until, .. }
            | Self::CatchUpAnalysis { until, .. } => *until,
            // The errors of a failing member may never end.
            Self::Delayed { delay, .. } if !delay.is_baseline_failing => delay.until,
            Self::Policy { opening, .. } => opening.time(),
            _ => None,
        }
    }

    /// Returns whether the run is on hold. The table of reasons decides, except for a wait that becomes a hold with time.
    pub fn is_hold(&self) -> bool {
        if let Self::Gate { is_hold, .. } | Self::Delayed { is_hold, .. } = self {
            return *is_hold;
        }
        self.reason().is_hold()
    }
}
