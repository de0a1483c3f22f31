//! A run takes one revision through one immutable pipeline.

mod gates;
mod position;
pub(crate) mod subject;

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::{OnDrift, OnNewRevision, Revision, StagePhase};
use serde::{Deserialize, Serialize};

use crate::common::{MemberName, RunId, RunNumber, StageName, TimeDelta, Timestamp, format};
use crate::gate::baseline::Discovery;
use crate::gate::{Gate, GateDefaults, GateId, QueryEvidence, SeriesName};
use crate::model::{
    AssignmentPolicy, Attempt, CatchUp, ContentId, ContentProgress, Coverage, FailureRules, MemberPhase, MemberRecord,
    OnConflict, Payload, Pipeline, Prerequisites, Removal, Rollout, Stage, StageProgress, Step, Weight,
};

/// One attempt to bring the fleet to a revision.
///
/// A run never changes its pipeline. An edit replaces the run with a *successor*, which has a new `number` and the same `id`.
/// Member records refer to the `id`, so a successor touches no member that is already updated (rule 1).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Run {
    /// The number that users see, starting at 1.
    pub number: RunNumber,
    /// The ID that member records refer to.
    pub id: RunId,
    /// The hash of the payload.
    pub revision: Revision,
    /// The payload.
    pub payload: crds::Payload,
    /// The stages, steps and analysis.
    pub pipeline: Arc<Pipeline>,
    /// The time at which the run started. A successor of a run in progress keeps that run's time.
    pub started_at: Timestamp,
    /// The time at which the run ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Timestamp>,
    /// The phase of the run within its step.
    pub phase: RunPhase,
    /// The progress in each stage of `pipeline`.
    pub stages: Vec<StageProgress>,
    /// The index of the current stage.
    pub stage_index: usize,
    /// The 0-based index of the current step, or the number of explicit steps once they are complete.
    pub step: usize,
    /// The members of the current stage that its steps have reached. A stage that has succeeded admits all its members.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub admitted: Arc<BTreeSet<MemberName>>,
    /// Which variants and overrides have been tested.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub contents: ContentProgress,
    /// What counts as a failure and how it is handled. Like the next two fields, this follows the spec.
    pub rules: FailureRules,
    /// How agents handle drift after the run succeeds.
    #[serde(default, skip_serializing_if = "OnDrift::is_repair")]
    pub on_drift: OnDrift,
    /// How agents handle manifest fields that another field manager owns.
    #[serde(default, skip_serializing_if = "OnConflict::is_reject")]
    pub on_conflict: OnConflict,
    /// Set while the run satisfies a policy that requires its `RolloutStrategy` (rule 75).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coverage: Option<Coverage>,
    /// The namespaces in which members may have objects of an earlier revision, which the run may prune (rule 73).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub previous_namespaces: BTreeSet<String>,
    /// The user who expedited the run, followed by the reason (rule 59).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expedited_by: Option<String>,
    /// What each stage requires of the dependencies. Set only with `onNewRevision: Pipeline` (rule 60).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prerequisites: Option<Prerequisites>,
    /// What the run has done to members so far.
    pub effect: Effect,
    /// How far the run is with finding out whether it changes anything (rule 94).
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub no_op_check: NoOpCheck,
    /// Whether members would be able to roll back the payload.
    #[serde(default, skip_serializing_if = "RollbackCheck::is_pending")]
    pub rollback_check: RollbackCheck,
    /// Set if members have pulled different builds for one image, until a user accepts that (rule 30).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_tag: Option<Box<crate::model::MovedTag>>,
    /// What the run deletes, and whether a user has confirmed that (rule 20).
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub removal: Removal,
    /// The number of dropped objects that other rollouts wanted when `removal` was assessed.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub moving_objects: usize,
    /// A description of the first member failure in the stage with the worst failures, quoting its agent. May be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub first_failure: String,
    /// Why the run was rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// Set once the revision has passed all stages, until it is rejected or two later ones are accepted. A successor keeps it,
    /// so that a failure in a further stage affects only that stage (rule 55).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acceptance: Option<Acceptance>,
    /// The time of a retry that has not been carried out yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_requested_at: Option<Timestamp>,
    /// The gate and its timestamps.
    pub gating: GateProgress,
}

/// What a run has done to members, in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Effect {
    /// No member was assigned the revision.
    #[default]
    None,
    /// Every member that was assigned the revision already ran it.
    Confirmed,
    /// A member ran something else before.
    Changed,
}

/// Which members a run observes beyond its steps, to find out whether all of them already run its revision (rule 94).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoOpCheck {
    /// No member. The run follows its steps, or has ended.
    #[default]
    Off,
    /// The first member of the plan, even if its stage awaits an approval. Most runs find a difference there.
    FirstMember,
    /// All members. None is updated meanwhile.
    AllMembers,
}

/// The record that a revision has passed all stages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Acceptance {
    /// The time at which the revision was accepted, from which its rollback window counts.
    pub at: Timestamp,
    /// The shortest rollback window in seconds. It is positive if the run was expedited (rule 59).
    pub min_window_seconds: u32,
    /// The time at which the rollback window ends, while it is open (rule 58).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window_ends_at: Option<Timestamp>,
    /// Whether the revision is accepted again because a later one was rejected. Nothing older is kept to return to.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_reinstated: bool,
    /// Whether the revision was accepted although no analysis had passed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unmeasured: bool,
    /// Whether the revision was accepted as a no-op, and a stage has since changed a member (rule 94).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_late_release: bool,
}

/// The gate of a run, and the times from which its measurements count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GateProgress {
    /// The gate defaults that the run copied from the configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub defaults: Option<GateDefaults>,
    /// The gate of the current stage. `None` while no metric source is configured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gate: Option<Gate>,
    /// The human-readable evidence on which the last pause or soak passed. Empty before the first.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub pass_evidence: String,
    /// The time at which the current pause or soak started or restarted.
    pub started_at: Timestamp,
    /// The time at which the pause timer expired, in a step that is waiting for approval.
    pub ended_at: Timestamp,
    /// The time at which the analysis of the run started or last restarted.
    pub measured_since: Timestamp,
    /// The time at which a pause or soak last passed, or the epoch.
    pub passed_at: Timestamp,
    /// The name of the last stage in which a pause or soak has passed. A successor keeps it.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub passed_in_stage: StageName,
    /// The time of the run's first update, or of a later one if that is over an hour ago (rule 92).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_update_at: Option<Timestamp>,
    /// Whether a later revision exists, and the run waits for clusters whose fix that may be (rule 56).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_fix: bool,
    /// The holds of the gate that a user has released.
    #[serde(skip_serializing_if = "crate::common::is_default")]
    pub waivers: Waivers,
    /// Whether an approver has allowed the current step to update all pods of the members that cannot have a canary (rule 9).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_full_update_approved: bool,
    /// Whether members of the accepted run are being measured in their catch-up, or wait for their baseline (rule 35).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_catch_up: bool,
}

/// What a user has accepted with `resume`. A failure is never waived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[allow(clippy::struct_excessive_bools)] // Each is a separate decision of a user.
pub struct Waivers {
    /// Whether members are updated although no workload has request metrics yet (rule 26).
    pub missing_metrics: bool,
    /// The time from which members are updated although they are already failing (rule 91).
    pub failing_baseline: Option<Timestamp>,
    /// The members that may have less traffic than their baseline (rule 82).
    pub traffic: UpdatedBefore,
    /// Whether missing answers only hold the run, because a user has retried it after an unattributed rollback (rule 82).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub silence: bool,
    /// The members whose canary pods may have no traffic (rule 90).
    pub canary_traffic: UpdatedBefore,
    /// The members that may be slower than their baseline (rule 82).
    pub duration: UpdatedBefore,
    /// Whether the run continues although an earlier stage fails (rule 83).
    pub earlier_stages: bool,
    /// Whether the members that cannot have a pod canary are updated in full (rule 89).
    pub pod_canary: bool,
}

impl Waivers {
    /// Returns whether a member may lack traffic.
    pub(crate) fn covers_traffic(self, record: &MemberRecord) -> bool {
        self.traffic.covers(record) || (record.pod_canary.is_some() && self.canary_traffic.covers(record))
    }
}

/// The members that were updated before a time. Without a time, there are none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdatedBefore(pub Option<Timestamp>);

impl UpdatedBefore {
    /// Returns whether an updated member is one of them.
    pub(crate) fn covers(self, record: &MemberRecord) -> bool {
        // The comparison is strict. A resume at 12:00 may start the next wave at 12:00 too, and must not waive evidence
        // from that wave, which the user has not seen.
        self.0.is_some_and(|end| record.assigned_at.is_none_or(|at| at < end))
    }
}

/// Why a run was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Failure {
    /// The kind of cause.
    pub cause: Cause,
    /// The cause as a lowercase fragment.
    pub message: String,
    /// The time of the rejection.
    pub at: Timestamp,
    /// Whether the rejection ended the acceptance of the revision (rule 57).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub after_success: bool,
    /// The workload that failed as a whole beside its pod canary, until it has been measured without the canary (rule 90).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recheck: Option<Box<Recheck>>,
}

/// A success rate that is measured again after a rollback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recheck {
    pub(crate) member: MemberName,
    /// The name of the metric in the run's gate.
    pub(crate) metric: String,
    /// The name under which the member's preflight has the baseline.
    pub(crate) series: SeriesName,
    pub(crate) workload: Option<crds::MeasuredWorkload>,
    pub(crate) discovery: Discovery,
}

/// What rejects a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// More members failed than `maxFailures` allows.
    Members,
    /// An analysis failed, with these queries.
    Analysis(QueryEvidence),
    /// An analysis failed, but the cause may be elsewhere. Nothing is quarantined (rules 90 and 92).
    Unattributed(QueryEvidence),
    /// This user aborted the run or rolled it back.
    User(String),
    /// The spec returned to the accepted revision, or the rollout was deleted. Nothing is quarantined (rules 34 and 52).
    Revert,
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
        member: MemberName,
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

/// The phase of a run within its step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "name", content = "clock")]
pub enum RunPhase {
    /// The members of the step are being updated.
    Updating,
    /// The step is in its pause. All updated members were healthy when the pause started.
    Pausing(Clock),
    /// The pause has ended, and the step needs approval to continue.
    AwaitingApproval,
    /// The stage is in its soak. All its members were healthy when the soak started.
    Soaking(Clock),
    /// The run has passed all stages. Deferred members and members that join later catch up.
    Succeeded,
    /// A run of another revision started before this one had ended. Members keep its revision until that run reaches them.
    Superseded,
    /// The run was rejected, and members are rolling back.
    RollingBack,
    /// The run was rejected, and no member has a rejected revision.
    RolledBack,
    /// The run was rejected, and a member may still have a rejected revision.
    Failed,
}

impl RunPhase {
    /// Returns the name of the phase, for tools that display the history.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Updating => "Updating",
            Self::Pausing(_) => "Pausing",
            Self::AwaitingApproval => "AwaitingApproval",
            Self::Soaking(_) => "Soaking",
            Self::Succeeded => "Succeeded",
            Self::Superseded => "Superseded",
            Self::RollingBack => "RollingBack",
            Self::RolledBack => "RolledBack",
            Self::Failed => "Failed",
        }
    }

    /// Returns the timer of a pause or soak.
    pub(crate) fn clock(self) -> Option<Clock> {
        match self {
            Self::Pausing(clock) | Self::Soaking(clock) => Some(clock),
            _ => None,
        }
    }

    /// Returns the time at which the timer of a pause or soak expires, while it is running.
    pub(crate) fn ends_at(self) -> Option<Timestamp> {
        match self.clock()? {
            Clock::Running { ends_at } => Some(ends_at),
            Clock::Stopped { .. } => None,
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
        ends_at: Timestamp,
    },
    /// The timer is stopped because the rollout is paused.
    Stopped {
        /// The remaining time, which is never negative.
        #[serde(rename = "remainingMillis")]
        remaining: TimeDelta,
    },
}

impl Clock {
    /// Returns the remaining time, which is never negative.
    pub(crate) fn remaining(self, now: Timestamp) -> TimeDelta {
        match self {
            Self::Running { ends_at } => (ends_at - now).max(TimeDelta::ZERO),
            Self::Stopped { remaining } => remaining,
        }
    }
}

impl Run {
    /// Creates a run that has not entered a stage, with the default settings.
    pub fn new(number: RunNumber, payload: Payload, pipeline: Arc<Pipeline>, started_at: Timestamp) -> Self {
        Self {
            number,
            id: RunId::starting_with(number),
            revision: payload.revision,
            payload: payload.content,
            stages: pipeline.stages.iter().map(StageProgress::of).collect(),
            pipeline,
            started_at,
            finished_at: None,
            phase: RunPhase::Updating,
            stage_index: 0,
            step: 0,
            admitted: Arc::default(),
            contents: ContentProgress::default(),
            rules: FailureRules::default(),
            on_drift: OnDrift::default(),
            on_conflict: OnConflict::default(),
            coverage: None,
            previous_namespaces: BTreeSet::new(),
            expedited_by: None,
            prerequisites: None,
            effect: Effect::None,
            no_op_check: NoOpCheck::Off,
            rollback_check: RollbackCheck::Pending,
            moved_tag: None,
            removal: Removal::None,
            moving_objects: 0,
            first_failure: String::new(),
            failure: None,
            acceptance: None,
            retry_requested_at: None,
            gating: GateProgress { measured_since: started_at, ..GateProgress::default() },
        }
    }

    /// Returns whether the run is progressing through its steps.
    pub fn is_progressing(&self) -> bool {
        matches!(
            self.phase,
            RunPhase::Updating | RunPhase::Pausing(_) | RunPhase::AwaitingApproval | RunPhase::Soaking(_)
        )
    }

    /// Returns whether the run is progressing with a revision that has yet to be accepted.
    pub(crate) fn is_candidate(&self) -> bool {
        self.is_progressing() && !self.is_accepted()
    }

    /// Returns whether the run's revision has passed all stages.
    pub fn is_accepted(&self) -> bool {
        self.acceptance.is_some()
    }

    /// Returns whether the run is rolling back or was rolled back, completely or not.
    pub fn is_rolled_back(&self) -> bool {
        matches!(self.phase, RunPhase::RollingBack | RunPhase::RolledBack | RunPhase::Failed)
    }

    /// Returns whether the run has ended.
    pub fn is_finished(&self) -> bool {
        !self.is_progressing() && self.phase != RunPhase::RollingBack
    }

    /// Returns whether members that were or will be assigned the revision can still fail in this run.
    pub(crate) fn evaluates_members(&self) -> bool {
        self.is_progressing() || self.is_accepted()
    }

    /// Returns whether the run has assigned its revision to any member.
    pub fn has_assigned(&self) -> bool {
        self.effect > Effect::None
    }

    /// Identifies the run's analysis since it last restarted.
    pub(crate) fn analysis_id(&self) -> GateId {
        GateId { run: self.number, step: 0, started_at: self.gating.measured_since }
    }

    /// Returns the time from which a failure on an unchanged member may be that of the revision (rule 92).
    pub(crate) fn first_update_at(&self) -> Option<Timestamp> {
        // A run that was adopted after a store loss does not know it.
        self.gating.first_update_at.or(self.has_assigned().then_some(self.gating.measured_since))
    }

    /// Returns whether the run observes a member of `plan` although no step may have reached it (rule 94).
    pub(crate) fn checks_for_no_op(&self, name: &MemberName, plan: &[MemberName]) -> bool {
        match self.no_op_check {
            NoOpCheck::FirstMember if self.is_progressing() => plan.first() == Some(name),
            NoOpCheck::AllMembers => self.is_progressing(),
            NoOpCheck::Off | NoOpCheck::FirstMember => false,
        }
    }

    /// Returns whether the revision was accepted because all members already ran it (rule 94).
    pub(crate) fn was_no_op(&self) -> bool {
        self.contents.tested_stages.is_some()
    }

    /// Returns whether the run was accepted as a no-op, and has changed no member since. It cannot be rolled back (rule 94).
    pub(crate) fn has_released_nothing(&self) -> bool {
        self.was_no_op() && self.effect != Effect::Changed && self.acceptance.is_some_and(|one| !one.has_late_release)
    }

    /// Returns whether a member can have untested content in a stage that has passed. Otherwise the stages alone decide.
    pub(crate) fn tracks_contents(&self) -> bool {
        !self.payload.variants.is_empty() || !self.payload.overrides.is_empty() || self.was_no_op()
    }

    /// Returns whether the revision was accepted although no analysis had passed.
    pub(crate) fn is_unmeasured(&self) -> bool {
        self.acceptance.is_some_and(|acceptance| acceptance.is_unmeasured)
    }

    /// Returns the words that follow the description of a success without analysis, or an empty string.
    pub(crate) fn unmeasured_suffix(&self) -> &'static str {
        if self.is_unmeasured() { "; not measured" } else { "" }
    }

    /// Returns whether the run has replaced an earlier one with the same ID.
    pub(crate) fn is_successor(&self) -> bool {
        self.number != self.id.first_number()
    }

    /// Returns whether the run is a successor that succeeded at once, because its revision had passed every stage (rule 52).
    pub(crate) fn had_nothing_to_repeat(&self) -> bool {
        let is_immediate = self.admitted.is_empty() && self.finished_at == Some(self.started_at);
        self.phase == RunPhase::Succeeded && self.is_successor() && is_immediate
    }

    /// Returns whether the run started after the first run with the ID `id`. For a successor, that includes its own ID.
    pub(crate) fn started_after(&self, id: RunId) -> bool {
        self.number > id.first_number()
    }

    /// Returns whether `number` lies between the first run with this ID and this run, inclusive.
    pub(crate) fn spans(&self, number: RunNumber) -> bool {
        (self.id.first_number()..=self.number).contains(&number)
    }

    /// Returns whether an assignment belongs to this run or to one that it succeeds.
    pub(crate) fn has_issued(&self, assignment: &crds::RolloutAssignmentSpec) -> bool {
        self.spans(RunNumber::new(assignment.rollout.run)) && assignment.revision == self.revision
    }

    /// Returns the phase in this run of the member with this record.
    pub(crate) fn phase_of(&self, record: &MemberRecord) -> MemberPhase {
        match record.phase {
            _ if record.run == self.id => record.phase,
            // A cluster leaves the rollout as a whole, so its withdrawal shows in every run.
            MemberPhase::Withdrawing => record.phase,
            // If the run of v3 found no workload on a cluster, the catch-up to v2 skips it too. The run of v4 looks
            // again.
            MemberPhase::Skipped if record.run > self.id => record.phase,
            _ => MemberPhase::Planned,
        }
    }

    /// Returns the attempt in this run of the member with this record.
    pub(crate) fn attempt_of(&self, record: &MemberRecord) -> Attempt {
        if record.run == self.id { record.attempt } else { Attempt::First }
    }

    /// Returns whether a member has failed in this run, and gets its revision again only if a user retries.
    pub(crate) fn has_given_up_on(&self, record: &MemberRecord) -> bool {
        // If prod fails with v2 and is cordoned before its retry, v2 succeeds without it. No catch-up may deliver v2 unmeasured.
        let has_missed_retry =
            self.is_accepted() && self.attempt_of(record).is_being_retried() && !record.phase.is_assigned();
        record.failed_in == Some(self.id) || has_missed_retry
    }

    /// Returns whether a member whose success rate or duration fails may roll back alone and be updated again (rule 93).
    pub(crate) fn can_retry_members(&self) -> bool {
        // A hook, such as a migration, may not be safe to repeat. An expedited run has no pause in which a retry could pass.
        let has_hooks = self.payload.manifests().is_some_and(|manifests| manifests.has_hooks);
        self.is_candidate()
            && self.rules.mode == crds::RollbackMode::Automatic
            && self.rules.retry == crds::ClusterRetry::Once
            && !has_hooks
            && !self.stage().is_expedited
    }

    /// Returns what happens to the run when the payload changes. A run pins the value of a referenced strategy.
    pub(crate) fn on_new_revision(&self, rollout: &Rollout) -> OnNewRevision {
        self.pipeline.resolution.strategy.as_ref().map_or(rollout.on_new_revision, |strategy| strategy.on_new_revision)
    }

    /// Returns whether the run continues while later ones start.
    pub(crate) fn is_pipelined(&self, rollout: &Rollout) -> bool {
        self.is_candidate() && self.on_new_revision(rollout) == OnNewRevision::Pipeline
    }

    /// Returns whether a member fails if it stops being healthy.
    pub(crate) fn judges_health(&self, record: &MemberRecord) -> bool {
        (self.is_progressing() && self.can_undo(record)) || (self.measures_catch_up(record) && !record.drifted)
    }

    /// Returns whether a member has caught up with this accepted run, and has yet to pass its gate (rule 35).
    pub(crate) fn measures_catch_up(&self, record: &MemberRecord) -> bool {
        self.catch_up_of(record) == Some(CatchUp::Measuring) && record.phase.is_assigned()
    }

    /// Returns the state of a member's catch-up. Until the run is accepted, its stages measure such members like any other.
    pub(crate) fn catch_up_of(&self, record: &MemberRecord) -> Option<CatchUp> {
        record.catch_up.filter(|_| self.is_accepted() && record.run == self.id)
    }

    /// Returns whether a rejection of this run would undo a member's update. Once the revision is accepted, that applies only
    /// to the updates that were made for a further stage or with untested content.
    pub(crate) fn can_undo(&self, record: &MemberRecord) -> bool {
        let is_own_update = record.run == self.id && record.phase.is_assigned();
        if !self.is_accepted() {
            return is_own_update;
        }
        if !self.is_progressing() && !self.is_rolled_back() {
            return false;
        }
        // v2 is accepted, and a successor takes it through stage eu, which was empty before. If that fails, the
        // clusters of eu roll back, and those of the stages that have passed keep v2 (rule 55).
        let has_passed = record.stage.as_ref().is_some_and(|name| self.has_passed(name));
        let is_for_further_stage = is_own_update && !has_passed && record.assigned_at >= Some(self.started_at);
        is_for_further_stage || self.untested_update(record).is_some()
    }

    /// Returns the untested content that a member has from this run, even if it has been relabeled since.
    pub(crate) fn untested_update(&self, record: &MemberRecord) -> Option<ContentId> {
        let is_managed = record.run == self.id && record.phase != MemberPhase::Withdrawing;
        let stage = record.stage.as_ref().unwrap_or(StageName::UNNAMED);
        record.untested_content.filter(|content| is_managed && !self.contents.has_passed(*content, stage))
    }

    /// Returns the name of the `RolloutStrategy` that the run has followed from its beginning for all planned members.
    pub(crate) fn followed_strategy(&self) -> Option<&str> {
        self.coverage.as_ref().map(|coverage| coverage.strategy.as_str())
    }

    /// Returns the progress in the current stage.
    pub fn stage(&self) -> &StageProgress {
        self.stage_at(self.stage_index)
    }

    /// Returns the progress in the stage with this index, or that of an empty stage if there is none.
    pub(crate) fn stage_at(&self, index: usize) -> &StageProgress {
        static NONE: StageProgress = StageProgress::of_name(StageName::unnamed());
        self.stages.get(index).unwrap_or(&NONE)
    }

    /// Returns the definition of the current stage.
    pub fn stage_spec(&self) -> &Stage {
        self.pipeline.stage_at(self.stage_index)
    }

    /// Returns the name of the current stage. Empty for `canary`.
    pub fn stage_name(&self) -> &StageName {
        &self.stage().name
    }

    /// Returns whether the stage with this name has succeeded.
    pub(crate) fn has_passed(&self, name: &StageName) -> bool {
        self.stages.iter().any(|stage| stage.name == *name && stage.has_passed())
    }

    /// Returns whether any stage has succeeded.
    pub(crate) fn has_passed_any(&self) -> bool {
        self.stages.iter().any(StageProgress::has_passed)
    }

    /// Returns whether a stage after the one with this index has passed a measured pause or soak. Its evidence outweighs a
    /// failure that only the earlier stage shows, such as that of a load test in staging (rule 83).
    pub(crate) fn has_later_evidence(&self, index: usize) -> bool {
        // If staging is repeated for a new variant, the earlier pass of prod says nothing about that variant.
        !self.stage_at(index).is_repeated && self.has_later_pass(index)
    }

    /// Like [`Self::has_later_evidence`], but only for tested content, so it also applies to a repeated stage.
    pub(crate) fn has_later_pass(&self, index: usize) -> bool {
        let is_timer = |stage| self.pipeline.analysis_of(stage).is_some_and(|analysis| analysis.timer_only);
        // If prod only waits for a timer, its pass does not outweigh a metric that fails in staging.
        let checks_as_much = |later| !is_timer(later) || is_timer(index);
        (index + 1..self.stages.len()).any(|later| self.has_passed_pause(later) && checks_as_much(later))
    }

    /// Returns whether members of the stage with this index have passed a pause or soak.
    fn has_passed_pause(&self, index: usize) -> bool {
        let stage = self.stage_at(index);
        // An empty or expedited stage can succeed without any pause, and one without requests without any evidence.
        if stage.reached == 0 || stage.is_expedited || stage.gaps.is_total {
            return false;
        }
        if stage.has_passed() {
            return self.pipeline.stage_at(index).longest_pause() > 0;
        }
        index == self.stage_index && self.gating.passed_in_stage == stage.name
    }

    /// Returns whether a user has resumed the run in spite of failures in the stage with this index (rule 83).
    pub(crate) fn ignores_failures_in(&self, index: usize) -> bool {
        self.is_progressing() && self.gating.waivers.earlier_stages && self.has_later_evidence(index)
    }

    /// Returns whether a user has said that the revision may be the fix for failing clusters, with `resume` or `expedite`.
    pub(crate) fn may_be_fix(&self) -> bool {
        self.stage().is_expedited || self.gating.waivers.failing_baseline.is_some()
    }

    /// Names the revision for users: "v2 (ccaf0e5)".
    pub fn revision_name(&self) -> String {
        self.revision.with_version(&self.payload.info.version)
    }

    /// Returns the current step, unless the explicit steps are complete.
    pub(crate) fn current_step(&self) -> Option<&Step> {
        self.stage_spec().steps.get(self.step)
    }

    /// Returns whether the stage has completed its explicit steps, so that it updates any remaining members and soaks.
    pub fn is_past_steps(&self) -> bool {
        self.current_step().is_none()
    }

    /// Returns the 1-based number of the current step in its stage, or 0 for the stage's `approvalBefore`.
    pub fn step_number(&self) -> usize {
        let stage = self.stage_spec();
        (self.step + usize::from(!stage.has_approval_before())).min(stage.step_count())
    }

    /// Returns the weight of the current step. After the explicit steps, it is 100%.
    pub(crate) fn weight(&self) -> Weight {
        self.current_step().map_or(Weight::FULL, |step| step.weight)
    }

    /// Returns the length of the current step's pause in seconds, or of the soak after the explicit steps.
    pub(crate) fn pause_seconds(&self) -> u32 {
        if self.stage().is_expedited {
            return 0;
        }
        self.current_step().map_or(self.stage_spec().soak_seconds, |step| step.pause_seconds)
    }

    /// Returns whether the current step requires approval.
    pub fn needs_approval(&self) -> bool {
        self.current_step().is_some_and(|step| step.approval.is_some())
    }

    /// Returns the weight of each approval that a stage still needs, in ascending order. Empty unless the run is progressing.
    pub fn pending_approvals(&self, index: usize) -> Vec<Weight> {
        if !self.is_progressing() || self.stage_at(index).has_succeeded() {
            return Vec::new();
        }
        let remaining = self.pipeline.stage_at(index).steps.iter().skip(self.completed_steps(index));
        remaining.filter(|step| step.approval.is_some()).map(|step| step.weight).collect()
    }

    /// Returns the steps of a stage from the current one up to its first pending approval. Empty without one.
    pub(crate) fn unapproved_steps(&self, index: usize) -> &[Step] {
        let remaining = self.pipeline.stage_at(index).steps.get(self.completed_steps(index)..).unwrap_or_default();
        remaining.iter().position(|step| step.approval.is_some()).map_or(&[], |last| &remaining[..=last])
    }

    /// Returns the number of completed steps in a stage that has not succeeded.
    pub(crate) fn completed_steps(&self, index: usize) -> usize {
        if index == self.stage_index { self.step } else { 0 }
    }

    /// Returns the time at which the rollback window ends, while it is open.
    pub fn window_ends_at(&self) -> Option<Timestamp> {
        self.acceptance?.window_ends_at
    }

    /// Returns `maxUnreachable` as a number of members (rule 12).
    pub fn unreachable_limit(&self) -> usize {
        self.rules.max_unreachable.resolve_floor(self.stages.iter().map(|stage| stage.reached).sum())
    }

    /// Returns the number of member failures in all stages.
    pub fn failures(&self) -> usize {
        self.stages.iter().map(|stage| stage.failures).sum()
    }

    /// Returns the stage whose failures a message quotes: one over its budget, or else the one with the most failures.
    pub(crate) fn worst_stage(&self) -> &StageProgress {
        let failed = self.stages.iter().filter(|stage| stage.failures > 0);
        failed.max_by_key(|stage| (stage.exceeds_budget(), stage.failures)).unwrap_or(self.stage())
    }

    /// Returns whether failures keep members from catching up in the stages that have succeeded (rule 35).
    pub(crate) fn is_catch_up_held(&self) -> bool {
        self.stages.iter().any(|stage| stage.has_passed() && stage.exceeds_budget())
    }

    /// Formats the member failures: "2 clusters failed, 1 allowed; first failure: cluster m1 was unhealthy for 60s".
    pub(crate) fn describe_member_failures(&self) -> String {
        let stage = self.worst_stage();
        let limit = stage.failure_limit();
        let count =
            format!("{} failed{}, {limit} allowed", format::clusters(stage.failures), format::in_stage(&stage.name));
        match (self.first_failure.as_str(), stage.failures) {
            ("", _) => count,
            (first, 1) if limit == 0 => first.to_owned(),
            (first, 1) => format!("{count}: {first}"),
            (first, _) => format!("{count}; first failure: {first}"),
        }
    }

    /// Returns what rejected the run.
    pub fn cause(&self) -> Option<&Cause> {
        self.failure.as_ref().map(|failure| &failure.cause)
    }

    /// Returns the queries of the analysis that rejected the run, if one did.
    pub(crate) fn failed_analysis(&self) -> Option<&QueryEvidence> {
        match self.cause()? {
            Cause::Analysis(evidence) | Cause::Unattributed(evidence) => Some(evidence),
            Cause::Members | Cause::User(_) | Cause::Revert => None,
        }
    }

    /// Returns the success rate that has yet to be measured after the rollback.
    pub(crate) fn recheck(&self) -> Option<&Recheck> {
        self.failure.as_ref()?.recheck.as_deref()
    }

    /// Returns whether the run was rejected only because the spec returned to the accepted revision.
    pub fn is_reverted(&self) -> bool {
        self.cause() == Some(&Cause::Revert)
    }

    /// Returns the user who rejected the run before it had succeeded.
    pub(crate) fn aborted_by(&self) -> Option<&str> {
        match &self.failure {
            Some(Failure { cause: Cause::User(user), after_success: false, .. }) => Some(user),
            _ => None,
        }
    }

    /// Returns the cause of the run's rejection as a lowercase fragment. Empty for other runs.
    pub(crate) fn describe_failure(&self) -> String {
        self.failure.as_ref().map(|failure| failure.message.clone()).unwrap_or_default()
    }

    /// Returns whether a member that does not become healthy is rolled back.
    pub(crate) fn rolls_back(&self, record: &MemberRecord) -> bool {
        // After a revert from v3 to v2, v2 is only confirmed on a cluster that has already been healthy with it. If
        // that cluster is unhealthy now, it has nothing better to return to (rule 52).
        let is_confirming = self.is_accepted()
            && matches!(record.phase, MemberPhase::Applying { .. })
            && record.content.converged_at().is_some();
        self.rules.mode == crds::RollbackMode::Automatic && !is_confirming
    }

    /// Returns the policy of an `Apply` assignment until the member has converged.
    pub(crate) fn apply_policy(&self, record: &MemberRecord) -> AssignmentPolicy {
        let rollback_after = self.rolls_back(record).then_some(self.rules.progress_deadline_seconds);
        AssignmentPolicy { rollback_after, on_drift: OnDrift::Repair, on_conflict: self.on_conflict }
    }

    /// Returns the policy of an `Observe` assignment, which also dry-runs the revision against the API server.
    pub(crate) fn observe_policy(&self) -> AssignmentPolicy {
        AssignmentPolicy { on_conflict: self.on_conflict, ..AssignmentPolicy::default() }
    }

    /// Makes a stage of a run that has not started wait for an approval.
    pub(crate) fn add_approval_before(&mut self, index: usize) {
        let Some(spec) = Arc::make_mut(&mut self.pipeline).stages.get_mut(index) else { return };
        let Some(progress) = self.stages.get_mut(index) else { return };
        spec.add_approval_before();
        progress.phase = StagePhase::Pending;
    }

    /// Returns whether the current stage runs again for untested content, so that only some members are evidence.
    pub(crate) fn is_retesting(&self) -> bool {
        self.stage().is_repeated || !self.contents.late.is_empty()
    }

    /// Returns the content for which the current stage runs again.
    pub(crate) fn retested_contents(&self) -> &BTreeSet<ContentId> {
        if self.stage().is_repeated { &self.contents.planned } else { &self.contents.late }
    }

    /// Returns whether members may catch up to this accepted run in a stage of another pipeline.
    ///
    /// If the spec gains a stage prod with steps after v2 was accepted, a cluster that joins prod must not get v2
    /// without those steps (rule 55). Every accepted revision has passed `canary`, the stage without a name.
    pub(crate) fn is_open(&self, stage: &Stage) -> bool {
        stage.name.is_empty() || stage.is_trivial() || self.has_passed(&stage.name)
    }

    /// Takes the settings that follow the spec while a run is in progress (rule 1).
    pub(crate) fn follow_settings(&mut self, rollout: &Rollout) {
        self.on_drift = rollout.on_drift;
        self.on_conflict = rollout.on_conflict;
        self.rules = self.rules.with_rollback_of(rollout.failures);
        // The limits of a referenced strategy are pinned (rule 72).
        let is_inline = self.pipeline.strategy_name().is_none() && rollout.pipeline.strategy_name().is_none();
        // If v3 is queued with a higher `maxFailures`, the run of v2 keeps its own limit (rule 56).
        let has_other_revision = self.is_progressing() && rollout.revision() != Some(&self.revision);
        if !is_inline || rollout.lacks_strategy() || has_other_revision {
            return;
        }
        self.rules = rollout.failures;
        for stage in &mut self.stages {
            if let Some(spec) = rollout.pipeline.stage(&stage.name) {
                stage.set_limits(spec);
            }
        }
    }
}
