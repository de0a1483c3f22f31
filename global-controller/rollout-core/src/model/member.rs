//! The persisted state of one member in a rollout.
//!
//! Starting a run does not rewrite these records. Each record carries the ID of the run that it refers to, and a
//! record from another run counts as [`MemberPhase::Planned`].

use crds::{CopyOnWrite, OnDeadline, OnDrift, PreviousState, PreviousStateOrigin, Revision, RolloutAssignmentSpec};
use serde::{Deserialize, Serialize};

use crate::common::{RunId, StageName, Timestamp};
use crate::model::{ClusterContent, ContentId, OnConflict, PodCanary, RestorePoint, Stability, UpdateStatus};

/// The persisted state of one member in a rollout.
// The flags are independent observations.
#[allow(clippy::struct_excessive_bools)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberRecord {
    /// The run that last gave the member an assignment.
    pub run: RunId,
    /// How far the member is with its assignment.
    pub phase: MemberPhase,
    /// The stage in which the member was updated, whatever its labels are now (rule 55).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<StageName>,
    /// What the member runs.
    pub content: ClusterContent,
    /// Set while the member's update is limited to some pods (rule 89).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_canary: Option<Box<PodCanary>>,
    /// What a rollback would restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_point: Option<RestorePoint>,
    /// The variant and overrides that a step has assigned, if they were untested at that time (rule 80).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub untested_content: Option<ContentId>,
    /// Whether the member was unreachable while it was updating.
    #[serde(default)]
    pub outage: Outage,
    /// The time at which the member became healthy, while `minReadySeconds` has not elapsed yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_since: Option<Timestamp>,
    /// The agent's progress counter when it last restarted the deadline (rule 85).
    #[serde(default, skip_serializing_if = "is_zero")]
    pub progress: i64,
    /// The member's disruptions and pod failures since it first became healthy in the run.
    #[serde(default, skip_serializing_if = "Stability::is_empty")]
    pub stability: Stability,
    /// The run in which the member last failed. The member does not receive that run's revision
    /// again, even if it leaves and rejoins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_in: Option<RunId>,
    /// Whether the member's success rate has delayed or undone its update in this run.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub attempt: Attempt,
    /// Set if no pause or soak of this run follows the member's update, until the member has passed the gate by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catch_up: Option<CatchUp>,
    /// Whether the member's assignment permits the deletions that its agent has deferred (rule 97).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletes_deferred: bool,
    /// The policy of the member's assignment.
    #[serde(default)]
    pub policy: AssignmentPolicy,
    /// The time at which the member was first assigned `Apply` in its most recent run. Earlier problems
    /// are not attributed to the revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assigned_at: Option<Timestamp>,
    /// The time at which the member got its first pod of that update, if a promotion has since moved `assigned_at`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary_since: Option<Timestamp>,
    /// The time at which a user last retried the member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retried_at: Option<Timestamp>,
    /// Whether the workload was last seen healthy with zero desired pods. Such a member is healthy but provides no
    /// evidence (rule 19).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub idle: bool,
    /// The content hashes of the last two accepted revisions at which the member was healthy, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted_hashes: CopyOnWrite<Vec<String>>,
    /// Whether the agent last reported an unrepaired change by another field manager.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drifted: bool,
    /// Whether the workload was last seen healthy with a partition that keeps pods of an older template (rule 18).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// Whether the update was last seen waiting for a user, such as for manual pod deletion. The deadline restarts in full
    /// afterward (rules 18 and 22).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_deadline_suspended: bool,
}

/// Where a member stands with the gate, if it got the revision after its stage had passed (rule 35).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CatchUp {
    /// The member has no verdict yet.
    Measuring,
    /// The member had no requests to judge.
    Unmeasured,
    /// The member has failed, and was assigned a rollback.
    Failed,
}

/// Where a member stands with the success rate of its run (rules 91 to 93).
///
/// ```text
/// First ── its baseline fails ──▶ Postponed ── healthy ──▶ Late ── passes a pause ──▶ First
/// First, Late ── its update fails ──▶ RolledBack ── healthy for 5m ──▶ Retry ── passes a pause ──▶ Retried
/// ```
///
/// Until its update, a `Late` or `Retry` member whose baseline fails waits again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", tag = "name")]
pub enum Attempt {
    /// The member keeps up with its wave, and has not failed.
    #[default]
    First,
    /// The member is not updated, because it is failing without the revision.
    Postponed {
        /// The time at which it began to wait.
        since: Timestamp,
    },
    /// The member was postponed, may be updated now, and has yet to pass a pause.
    Late,
    /// The member has failed with the revision, and is not updated again until it is healthy without it.
    RolledBack {
        /// The time at which it began to wait.
        since: Timestamp,
        /// The seconds from its update to its failure.
        #[serde(default)]
        failed_after: i64,
    },
    /// The member may be updated a second time, and has yet to pass a pause.
    Retry {
        /// The seconds from its first update to its failure. The second one must last longer.
        failed_after: i64,
    },
    /// The member has passed after its second update. Another failure still rejects the revision.
    Retried,
}

impl Attempt {
    /// Returns the time since which the member has been waiting to become healthy without the revision.
    pub fn waiting_since(self) -> Option<Timestamp> {
        match self {
            Self::Postponed { since } | Self::RolledBack { since, .. } => Some(since),
            Self::First | Self::Late | Self::Retry { .. } | Self::Retried => None,
        }
    }

    /// Returns whether the member has fallen behind its wave, and has not passed a pause since.
    pub fn is_delayed(self) -> bool {
        !matches!(self, Self::First | Self::Retried)
    }

    /// Returns whether the member has failed once in the run.
    pub fn has_failed_once(self) -> bool {
        self.failed_after().is_some() || self == Self::Retried
    }

    /// Returns whether the member has failed once in the run, and has not passed its retry yet.
    pub fn is_being_retried(self) -> bool {
        self.failed_after().is_some()
    }

    /// Returns the seconds after which the member's first update failed, until its second one has passed.
    pub(crate) fn failed_after(self) -> Option<i64> {
        match self {
            Self::RolledBack { failed_after, .. } | Self::Retry { failed_after } => Some(failed_after),
            Self::First | Self::Postponed { .. } | Self::Late | Self::Retried => None,
        }
    }

    /// Returns the attempt of a member that starts to wait at `since`, because it is failing without the revision.
    pub(crate) fn postponed(self, since: Timestamp) -> Self {
        self.failed_after().map_or(Self::Postponed { since }, |failed_after| Self::RolledBack { since, failed_after })
    }

    /// Returns the attempt of a waiting member that may be updated now.
    pub(crate) fn released(self) -> Self {
        self.failed_after().map_or(Self::Late, |failed_after| Self::Retry { failed_after })
    }

    /// Returns the attempt of a delayed member that has passed its pause.
    pub(crate) fn passed(self) -> Self {
        if self.has_failed_once() { Self::Retried } else { Self::First }
    }
}

/// The settings of an assignment other than its payload. They follow the spec while the assignment is active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AssignmentPolicy {
    /// The seconds after which the agent rolls back on its own if the member is not healthy. `None` disables this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_after: Option<i64>,
    /// What the agent does when another field manager changes the applied fields.
    #[serde(default, skip_serializing_if = "OnDrift::is_repair")]
    pub on_drift: OnDrift,
    /// What the agent does when manifest fields are owned by another field manager.
    #[serde(default, skip_serializing_if = "OnConflict::is_reject")]
    pub on_conflict: OnConflict,
}

/// Tracks a connection loss of an updating member, during which its report may be outdated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "name")]
pub enum Outage {
    /// The member has been reachable throughout.
    #[default]
    None,
    /// The member is unreachable, or a new leader has not received a heartbeat from it yet.
    Ongoing,
    /// The member is reachable, but a policy withholds its assignment (rule 77).
    Withheld,
    /// The member has reconnected.
    Ended {
        /// The time at which the member reconnected.
        at: Timestamp,
    },
}

/// The phase of a member in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "name")]
pub enum MemberPhase {
    /// The member has no assignment in this run.
    #[default]
    Planned,
    /// The member was assigned `Observe`.
    Observing,
    /// The member was assigned the revision and is not healthy yet.
    Applying {
        /// The time of the assignment, or of the last progress.
        since: Timestamp,
    },
    /// The member is healthy at the revision.
    Healthy {
        /// The time at which the report was processed.
        since: Timestamp,
    },
    /// The member was healthy at the revision and no longer is.
    Unhealthy {
        /// The time at which the report was processed.
        since: Timestamp,
    },
    /// The member was assigned a rollback to its previous state.
    RollingBack {
        /// The time of the assignment, of the last progress, or at which the member reconnected.
        since: Timestamp,
    },
    /// The member was assigned a rollback but is unreachable. It receives the stored assignment when it reconnects.
    Deferred,
    /// The member is in its previous state again and is at least as healthy as before.
    RolledBack {
        /// The time at which the report was processed.
        since: Timestamp,
    },
    /// The member was assigned `Withdraw`.
    Withdrawing,
    /// The member lacks the workload and is excluded from the plan until it has it (`ifMissing: Skip`).
    Skipped,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // Serde passes the value by reference.
fn is_zero(count: &i64) -> bool {
    *count == 0
}

impl MemberRecord {
    /// Creates the record of a member that has never had an assignment.
    pub fn new(run: RunId) -> Self {
        Self { run, ..Self::default() }
    }

    /// Returns whether the member was assigned `Apply` in some run and never reported healthy in it.
    pub(crate) fn is_unproven(&self) -> bool {
        self.updated() != UpdateStatus::No && self.content.converged_at().is_none()
    }

    /// Returns whether an assignment has just been replaced by a promotion, or by the permission to delete. Its report no longer counts.
    pub(crate) fn is_assignment_outdated(&self, assignment: &RolloutAssignmentSpec) -> bool {
        let has_other_limit = assignment.pod_limit.as_deref() != self.pod_canary.as_ref().map(|canary| &canary.limit);
        let lacks_permission = assignment.manifests.as_ref().is_some_and(|manifests| !manifests.delete_deferred);
        self.phase.is_assigned() && (has_other_limit || (self.deletes_deferred && lacks_permission))
    }

    /// Returns whether the member has failed its success rate, and has not finished or even begun its rollback (rule 92).
    pub(crate) fn is_rolling_back_for_retry(&self) -> bool {
        matches!(self.attempt, Attempt::RolledBack { .. })
            && (self.phase.is_assigned() || self.phase.has_pending_rollback())
    }

    /// Returns the state that a rollback restores.
    pub fn previous(&self) -> Option<&PreviousState> {
        self.restore_point.as_ref().map(|point| &point.state)
    }

    /// Returns the revision of the previous state, if it has one.
    pub(crate) fn previous_revision(&self) -> Option<&Revision> {
        self.previous()?.revision.as_ref()
    }

    /// Returns the deleted rollouts from which the restore point is inherited (rule 51).
    pub fn inherited(&self) -> Option<&CopyOnWrite<PreviousStateOrigin>> {
        self.restore_point.as_ref()?.inherited.as_ref()
    }

    /// Returns whether the rollout has changed the member since it last found it in a final state.
    pub fn updated(&self) -> UpdateStatus {
        self.restore_point.as_ref().map_or(UpdateStatus::No, |point| point.updated)
    }

    /// Sets [`RestorePoint::updated`]. A member without a restore point was never changed.
    pub fn set_updated(&mut self, updated: UpdateStatus) {
        if let Some(point) = &mut self.restore_point {
            point.updated = updated;
        }
    }

    /// Returns the previous state, if restoring it would leave the member at the revision that it has. That is so for a
    /// cluster that has rolled back from v3 to v2.
    pub(crate) fn restored_state(&self) -> Option<&PreviousState> {
        let point = self.restore_point.as_ref()?;
        // A cluster that is between two revisions may have either. One with an inherited state has the update of a
        // deleted rollout, which `content` does not name (rule 51).
        if self.content.outgoing().is_some() || point.inherited.is_some() {
            return None;
        }
        (point.state.revision.as_ref() == self.content.revision()).then_some(&point.state)
    }

    /// Returns whether the member has not been changed since it was observed, or has rolled back.
    pub(crate) fn is_at_previous(&self) -> bool {
        self.updated() == UpdateStatus::No || matches!(self.phase, MemberPhase::RolledBack { .. })
    }

    /// Records that the member is healthy with the revision that it was assigned. A pod canary still has both revisions.
    pub(crate) fn converge(&mut self, now: Timestamp) {
        if self.pod_canary.is_some() {
            return;
        }
        if let ClusterContent::Changing { to, .. } = &self.content {
            self.content = ClusterContent::At { revision: to.clone(), since: now };
        }
        if let Some(point) = &mut self.restore_point {
            point.pods_replaced = true;
        }
    }

    /// Records that the member runs its previous state.
    pub(crate) fn return_to_previous(&mut self, now: Timestamp) {
        let Some(point) = &mut self.restore_point else { return };
        self.content = ClusterContent::converged(point.state.revision.clone(), now);
        point.pods_replaced = false;
        point.inherited = None;
    }

    /// Discards the previous state, so that the next observation becomes the rollback target.
    pub(crate) fn forget_previous(&mut self) {
        self.restore_point = None;
        self.pod_canary = None;
        self.untested_content = None;
    }

    /// Makes the record refer to another run. What the cluster runs and its restore point stay, so that a rollback of
    /// v3 also undoes the v2 that it has superseded (rule 13).
    pub(crate) fn enter_run(&mut self, id: RunId) {
        if self.run == id {
            return;
        }
        // If prod has missed its retry of v2, the rollback of v3 must not give it v2 without a measurement (rule 93).
        if self.attempt.is_being_retried() && !self.phase.is_assigned() {
            self.failed_in = Some(self.run);
        }
        self.run = id;
        self.phase = MemberPhase::Planned;
        self.stage = None;
        self.attempt = Attempt::First;
        self.catch_up = None;
        self.deletes_deferred = false;
        self.untested_content = None;
        self.ready_since = None;
        self.stability = Stability::default();
        self.idle = false;
        self.partial = false;
        self.is_deadline_suspended = false;
    }
}

impl MemberPhase {
    /// Returns whether the member was assigned the revision, healthy or not.
    pub fn is_assigned(self) -> bool {
        matches!(self, Self::Applying { .. } | Self::Healthy { .. } | Self::Unhealthy { .. })
    }

    /// Returns whether the member was assigned the revision and is not currently healthy.
    pub fn is_updating(self) -> bool {
        matches!(self, Self::Applying { .. } | Self::Unhealthy { .. })
    }

    /// Returns whether the member has neither reached the revision nor failed.
    pub(crate) fn is_pending(self) -> bool {
        !matches!(self, Self::Healthy { .. } | Self::Unhealthy { .. }) && !self.is_rollback_assigned()
    }

    /// Returns the phase with an updating member's timer restarted at `since`.
    pub(crate) fn restarted_at(self, since: Timestamp) -> Self {
        match self {
            Self::Applying { .. } => Self::Applying { since },
            Self::Unhealthy { .. } => Self::Unhealthy { since },
            other => other,
        }
    }

    /// Returns whether the member was assigned neither the revision nor a rollback.
    pub(crate) fn is_unassigned(self) -> bool {
        !self.is_assigned() && !self.is_rollback_assigned()
    }

    /// Returns whether the member was assigned a rollback and has not finished it.
    pub fn has_pending_rollback(self) -> bool {
        matches!(self, Self::RollingBack { .. } | Self::Deferred)
    }

    /// Returns whether the member was assigned a rollback, finished or not.
    pub fn is_rollback_assigned(self) -> bool {
        self.has_pending_rollback() || matches!(self, Self::RolledBack { .. })
    }
}

impl AssignmentPolicy {
    /// Writes the policy to an assignment.
    pub(crate) fn write_to(self, spec: &mut RolloutAssignmentSpec) {
        let Self { rollback_after, on_drift, on_conflict } = self;
        if let Some(manifests) = &mut spec.manifests {
            manifests.force_conflicts = on_conflict == OnConflict::Force;
        }
        spec.on_drift = on_drift;
        match rollback_after {
            Some(seconds) => (spec.on_deadline, spec.deadline_seconds) = (OnDeadline::Rollback, seconds),
            None => spec.on_deadline = OnDeadline::Hold,
        }
    }
}
