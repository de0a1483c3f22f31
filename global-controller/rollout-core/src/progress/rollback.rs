//! Tracks which of a rollout's updated members have rolled back to their previous state.

use crds::{AssignedManifests, ReportOutcome, RolloutAssignmentSpec, RolloutAssignmentStatus};

use super::reports::confirms_applied;
use crate::model::{MemberPhase, MemberRecord, Reachability, RestorePoint};
use crate::target::{Member, MemberTarget};

/// The rollback category of an updated member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RollbackCategory {
    /// The member has not been assigned a rollback.
    Unassigned,
    /// The member has not been assigned a rollback and is unreachable, so it takes no concurrency slot.
    UnassignedUnreachable,
    /// The member is rolling back, within its deadline.
    RollingBack,
    /// The member did not roll back before its deadline.
    Overdue,
    /// The member is unreachable, so its rollback is deferred.
    Deferred,
    /// The member was assigned a rollback, and a new leader has not received a heartbeat from it yet.
    AwaitingHeartbeat,
    /// The member has rolled back.
    RolledBack,
    /// The member waits for another revision to replace the rejected one.
    Fallback,
    /// Nothing can replace the member's rejected revision.
    NoTarget,
}

impl RollbackCategory {
    /// The members that are expected to restore their previous state without anyone's help.
    pub const IN_PROGRESS: [Self; 4] =
        [Self::Unassigned, Self::UnassignedUnreachable, Self::RollingBack, Self::AwaitingHeartbeat];
    /// The other members that have not rolled back.
    pub const REMAINING: [Self; 4] = [Self::Overdue, Self::Deferred, Self::Fallback, Self::NoTarget];
}

/// Returns the category of a member that has a rejected revision, is rolling back or has just done so. A member whose
/// `MemberCluster` was deleted has none, because it has no agent.
pub(super) fn assess_rollback(member: &Member<'_>, target: MemberTarget<'_>) -> Option<RollbackCategory> {
    let Member { name, record, state, inputs, .. } = *member;
    let phase = record.map_or(MemberPhase::Planned, |record| record.phase);
    if member.rejected.is_none() && target != MemberTarget::Restore && !phase.is_rollback_assigned() {
        return None;
    }
    let is_overdue = member.rollback_deadline().is_some_and(|deadline| deadline <= inputs.now);
    Some(match (phase, inputs.reachability(name)) {
        _ if !inputs.has_agent(name) => return None,
        (MemberPhase::Deferred, _) | (MemberPhase::RollingBack { .. }, Reachability::Unreachable) => {
            RollbackCategory::Deferred
        }
        (MemberPhase::RollingBack { .. }, Reachability::Unknown) => RollbackCategory::AwaitingHeartbeat,
        (MemberPhase::RollingBack { .. }, _) if is_overdue => RollbackCategory::Overdue,
        (MemberPhase::RollingBack { .. }, _) => RollbackCategory::RollingBack,
        (_, Reachability::Unreachable) if target == MemberTarget::Restore => RollbackCategory::UnassignedUnreachable,
        _ if target == MemberTarget::Restore => RollbackCategory::Unassigned,
        // The member has rolled back. The rollback of v3 counts it if it had v3 or a superseded v2, but not if it
        // failed in a run that had ended before.
        _ if member.rejected.is_none() => {
            let rejected_run = state.rolling_back_run()?.id;
            let member_run = record?.run;
            let is_counted = member_run >= rejected_run || member_run.started_after(state.header.settled_run);
            return is_counted.then_some(RollbackCategory::RolledBack);
        }
        // After a store loss, it is unknown what the member runs until it reports (rule 42).
        _ if !inputs.has_uploaded(name) => RollbackCategory::Deferred,
        _ if matches!(target, MemberTarget::Advance(_)) => RollbackCategory::Fallback,
        _ => RollbackCategory::NoTarget,
    })
}

/// Converts an assignment into a rollback. For images, it restores the containers that this rollout changed. For
/// manifests, it refers to the snapshot that the agent stores.
pub(crate) fn convert_to_rollback(spec: &mut RolloutAssignmentSpec, point: &RestorePoint) {
    let previous = &point.state;
    spec.pod_limit = None;
    if let Some(workload) = &mut spec.workload {
        workload.images.clone_from(&previous.images);
        workload.images.retain(|container, _| point.containers.contains(container));
    }
    if let Some(manifests) = &mut spec.manifests {
        let hash = previous.snapshot.clone().unwrap_or_default();
        let health_check_exprs = std::mem::take(&mut manifests.health_check_exprs);
        let fields = manifests.fields.take();
        *manifests = AssignedManifests { hash, health_check_exprs, fields, ..AssignedManifests::default() }.into();
    }
}

/// Returns whether a report proves that the member runs its previous state and is at least as healthy as before, based
/// on the workload's status for the current generation.
pub(crate) fn proves_rollback(
    record: &MemberRecord,
    assignment: &RolloutAssignmentSpec,
    report: &RolloutAssignmentStatus,
    accepted: Option<&crds::Revision>,
) -> bool {
    let Some(point) = &record.restore_point else { return false };
    let previous = &point.state;
    let as_healthy = match report.outcome {
        ReportOutcome::Healthy => true,
        // An error is also reported as `Progressing`.
        ReportOutcome::Progressing | ReportOutcome::UpdateBlocked => !previous.healthy && report.applied_hash.is_some(),
        // The workload that a deleted rollout had updated no longer exists.
        ReportOutcome::WorkloadMissing => return record.inherited().is_some() && report.workload.is_none(),
        _ => false,
    };
    // A member that never had the accepted revision gets it next, also for its retained objects.
    let catches_up = accepted.is_some() && previous.revision.as_ref() != accepted;
    // Once a member was healthy after an update, every outdated pod runs a rejected revision. An unhealthy previous
    // state may never replace those pods.
    let runs_rejected_pods = report.workload.as_ref().is_some_and(|workload| {
        (point.pods_replaced && workload.outdated_pods)
            || workload.retained.as_ref().is_some_and(|retained| retained.runs_rejected_revision && !catches_up)
    });
    as_healthy && !runs_rejected_pods && confirms_applied(assignment, report)
}
