//! The persisted state of one member in a rollout.
//!
//! Starting a run does not rewrite these records. Each record carries the number of the run that it refers to, and a
//! record from another run counts as [`MemberPhase::Planned`].

use std::collections::BTreeSet;

use crds::{CopyOnWrite, OnDeadline, OnDrift, PreviousState, PreviousStateOrigin, Revision, RolloutAssignmentSpec};
use serde::{Deserialize, Serialize};

use crate::{Millis, OnConflict, Stability, Verification, VerificationPhase};

/// The persisted state of one member in a rollout.
// The flags are independent observations.
#[allow(clippy::struct_excessive_bools)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberRecord {
    /// The number of the run that `phase` refers to.
    pub run: i64,
    /// The member's phase in that run.
    pub phase: MemberPhase,
    /// The stage in which the member was assigned that run's revision. Later label changes do not move it (rule 55).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<String>,
    /// The member's record from the last successful run, while a later run has only observed the member. A rollback of
    /// the successful run needs its previous state (rule 57).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settled: Option<Box<Self>>,
    /// The member's state before its first update since the rollout last succeeded or was rolled back. A superseding
    /// run never overwrites it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<PreviousState>,
    /// Set if `previous` is inherited from a deleted rollout, until the agent has applied this rollout's revision. Until
    /// then, `previous` is valid only while the member still runs what the deleted rollout applied (rule 51).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited: Option<CopyOnWrite<PreviousStateOrigin>>,
    /// Whether anything was applied since `previous` was observed.
    pub updated: UpdateStatus,
    /// Whether a revision has been healthy on the member since it last ran `previous`, in this run or a superseded one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaced_previous: bool,
    /// The containers whose images were assigned since `previous` was observed. A rollback restores these.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub containers: CopyOnWrite<BTreeSet<String>>,
    /// Whether the member was unreachable while it was updating.
    #[serde(default)]
    pub outage: Outage,
    /// The time at which the member became healthy, while `minReadySeconds` has not elapsed yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_since: Option<Millis>,
    /// The member's disruptions and pod failures since it first became healthy in the run.
    #[serde(default, skip_serializing_if = "Stability::is_empty")]
    pub stability: Stability,
    /// The number of the run in which the member last failed, or 0. The member does not receive that run's revision
    /// again, even if it leaves and rejoins.
    #[serde(default)]
    pub failed_in: i64,
    /// The policy of the member's assignment.
    #[serde(default)]
    pub policy: AssignmentPolicy,
    /// The time at which the member was first assigned `Apply` in its most recent run, or 0 if never. Earlier problems
    /// are not attributed to the revision.
    #[serde(default)]
    pub assigned_at: Millis,
    /// The time at which a user last retried the member, or 0 if never.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub retried_at: Millis,
    /// Whether the workload was last seen healthy with zero desired pods. Such a member is healthy but provides no
    /// evidence (rule 19).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub idle: bool,
    /// The last revision at which the member was healthy and from which it has not rolled back, regardless of what it
    /// runs now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy_revision: Option<Revision>,
    /// The revision at which the member was healthy before `healthy_revision`. A rollback restores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_healthy_revision: Option<Revision>,
    /// The content hash of the accepted revision at which the member was healthy before a later run observed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_hash: Option<String>,
    /// Whether the agent last reported an unrepaired change by another field manager.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drifted: bool,
    /// Whether the workload was last seen healthy with a partition that keeps pods of an older template (rule 18).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// Whether the workload was last seen waiting for manual pod deletion. The deadline is suspended until then, and
    /// restarts in full afterward (rule 18).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_pod_deletion: bool,
    /// The member's last update that a policy requires to be measured, until it is rolled back (rule 76).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<Box<Verification>>,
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
        at: Millis,
    },
}

/// Whether the rollout has changed a member since the rollout last succeeded or was rolled back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateStatus {
    /// The member is certainly unchanged, so a newer observation replaces `previous`.
    #[default]
    No,
    /// The first `Apply` was assigned, and the agent may still report that it applied nothing.
    Maybe,
    /// The member was changed, or an `Apply` was superseded before the agent reported on it.
    Yes,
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
        /// The time of the assignment.
        since: Millis,
    },
    /// The member is healthy at the revision.
    Healthy {
        /// The time at which the report was processed.
        since: Millis,
    },
    /// The member was healthy at the revision and no longer is.
    Unhealthy {
        /// The time at which the report was processed.
        since: Millis,
    },
    /// The member was assigned a rollback to its previous state.
    RollingBack {
        /// The time of the assignment, or at which the member reconnected.
        since: Millis,
    },
    /// The member was assigned a rollback but is unreachable. It receives the stored assignment when it reconnects.
    Deferred,
    /// The member is in its previous state again and is at least as healthy as before.
    RolledBack {
        /// The time at which the report was processed.
        since: Millis,
    },
    /// The member was assigned `Withdraw`.
    Withdrawing,
    /// The member lacks the workload and is excluded from the plan until it has it (`ifMissing: Skip`).
    Skipped,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // Serde passes the value by reference.
fn is_zero(time: &Millis) -> bool {
    *time == 0
}

impl MemberRecord {
    /// Creates the record of a member that has never had an assignment.
    pub fn new(run: i64) -> Self {
        Self { run, ..Self::default() }
    }

    /// Returns whether the member was assigned `Apply` in some run and never reported healthy in it, or has yet to pass
    /// the analysis of a policy.
    pub(crate) fn is_unproven(&self) -> bool {
        self.updated != UpdateStatus::No && (matches!(self.phase, MemberPhase::Applying { .. }) || self.is_unverified())
    }

    /// Returns whether the member has an update that has yet to pass the analysis of a policy.
    pub(crate) fn is_unverified(&self) -> bool {
        self.verification.as_ref().is_some_and(|verification| verification.phase != VerificationPhase::Passed)
    }

    /// Returns the member's record for run `number`, if it has one.
    pub(crate) fn in_run(&self, number: i64) -> Option<&Self> {
        [Some(self), self.settled.as_deref()].into_iter().flatten().find(|record| record.run == number)
    }

    /// Discards the previous state, so that the next observation becomes the rollback target.
    pub(crate) fn forget_previous(&mut self) {
        (self.previous, self.inherited, self.updated) = (None, None, UpdateStatus::No);
        self.replaced_previous = false;
        self.containers.clear();
        self.verification.take_if(|verification| verification.phase != VerificationPhase::Passed);
    }

    /// Makes the record refer to run `number`. `settled_run` is the last run that succeeded or was rolled back.
    ///
    /// If the record's run is not later than `settled_run`, its previous state is discarded, so that the member's
    /// current state becomes the new rollback target. The old target is kept if the record's run is later, if the
    /// member has a pending rollback, or if the member was never healthy after its last `Apply`.
    pub(crate) fn enter_run(&mut self, number: i64, settled_run: i64) {
        if self.run == number {
            return;
        }
        if let Some(settled) = self.settled.take_if(|settled| settled.run > settled_run) {
            // The successful run is being rolled back.
            *self = Self { drifted: self.drifted, ..*settled };
        } else if self.run <= settled_run && !self.phase.has_pending_rollback() && !self.is_unproven() {
            if self.phase.is_assigned() {
                self.settled = Some(Box::new(Self { settled: None, ..self.clone() }));
            }
            self.forget_previous();
        } else if self.updated == UpdateStatus::Maybe {
            self.updated = UpdateStatus::Yes;
        }
        self.run = number;
        self.phase = MemberPhase::Planned;
        self.stage = None;
        self.ready_since = None;
        self.stability = Stability::default();
        self.idle = false;
        self.partial = false;
        self.awaits_pod_deletion = false;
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
    pub(crate) fn restarted_at(self, since: Millis) -> Self {
        match self {
            Self::Applying { .. } => Self::Applying { since },
            Self::Unhealthy { .. } => Self::Unhealthy { since },
            other => other,
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_57_reopened_record_keeps_the_latest_drift_observation() {
        let mut record = MemberRecord { phase: MemberPhase::Healthy { since: 0 }, ..MemberRecord::new(1) };
        record.enter_run(2, 1);
        record.drifted = true;
        record.enter_run(3, 0);
        assert!(record.drifted && record.settled.is_none());
    }
}
