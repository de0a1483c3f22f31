//! Compares a member's assignment with what it should be, apart from updates and rollbacks.

use crds::{Intent, OnDrift, ReportOutcome};

use crate::common::MemberName;
use crate::model::{AssignmentPolicy, Inputs, MemberPhase, MemberRecord, RolloutState, Run, RunPhase};
use crate::planning::policy::policy_block;
use crate::planning::withholding::needs_recall;
use crate::progress::hooks::awaits_aborted_hook;
use crate::target::{Member, MemberTarget, Selection};

/// How a member's assignment is out of date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Upkeep {
    /// The member has left, and gets `Withdraw` until it is forgotten.
    Release,
    /// The member must not apply its update, so it gets `Observe` (rules 36 and 77).
    Recall,
    /// The member was relabeled for another variant, so its run has to admit it again (rule 80).
    Replan,
    /// The assignment needs another [`AssignmentPolicy`].
    Reissue,
}

/// Returns how a member's assignment is out of date, if it is. A rollback replaces the assignment anyway.
pub(super) fn assess_upkeep(member: &Member<'_>, target: MemberTarget<'_>) -> Option<Upkeep> {
    let Member { name, state, inputs, .. } = *member;
    let record = member.record?;
    match target {
        MemberTarget::Release => return Some(Upkeep::Release),
        MemberTarget::Restore => return awaits_aborted_hook(name, state, inputs).then_some(Upkeep::Reissue),
        MemberTarget::Keep | MemberTarget::Advance(_) => {}
    }
    if matches!(record.phase, MemberPhase::Applying { .. }) && inputs.assignments.contains_key(name) {
        // If v2 is rejected and the member does not roll back, its agent must still stop applying v2.
        let is_rejected =
            record.content.revision().is_some_and(|revision| state.revision_phase(revision).is_rejected());
        // If v2 has failed here after v3 superseded it, only the agent knows. It would forget that in a restore from a backup.
        let has_failed_late = inputs.report(name).is_some_and(|(_, report)| report.outcome == ReportOutcome::Reverted)
            && state.live_runs().all(|run| run.id != record.run);
        if is_rejected || has_failed_late || state.live_runs().any(|run| needs_recall(run, name, record, inputs)) {
            return Some(Upkeep::Recall);
        }
    }
    // Whoever deselects a cluster may want to change its image by hand. `Observe` ends the update and the drift repair, and
    // keeps the previous state on the cluster. Manifests continue instead, because they may be half applied.
    let sets_images = inputs.assignments.get(name).is_some_and(|spec| spec.workload.is_some());
    if member.selection == Selection::Deselected && record.phase.is_assigned() && sets_images {
        return Some(Upkeep::Recall);
    }
    if has_other_variant(name, record, state, inputs) {
        return Some(Upkeep::Replan);
    }
    changed_policy(name, record, state, inputs).map(|_| Upkeep::Reissue)
}

/// Returns whether a member has finished its update to a live revision, and now matches another variant of it.
fn has_other_variant(name: &MemberName, record: &MemberRecord, state: &RolloutState, inputs: &Inputs) -> bool {
    let run = state.live_runs().find(|run| run.id == record.run && !run.payload.variants.is_empty());
    let Some(variant) = run.and_then(|run| inputs.variant_of(&run.payload, name)) else { return false };
    let assigned = inputs.assignments.get(name).filter(|spec| spec.intent == Intent::Apply);
    matches!(record.phase, MemberPhase::Healthy { .. })
        && assigned.and_then(|spec| spec.manifests.as_ref()).is_some_and(|manifests| manifests.variant != variant)
}

/// Returns the [`AssignmentPolicy`] that a member's assignment should have, if it differs from the current one. It
/// changes with the spec, when the member converges, and when the run ends.
pub(crate) fn changed_policy(
    name: &MemberName,
    record: &MemberRecord,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<AssignmentPolicy> {
    let (intent, policy) = match record.phase {
        MemberPhase::Applying { .. } => {
            let run = updating_run(name, record, state, inputs)?;
            // A new fence makes the agent start over, even if it has rejected or reverted the update.
            if policy_block(run, name, Some(record), inputs).is_some() {
                return None;
            }
            (Intent::Apply, run.apply_policy(record))
        }
        MemberPhase::Observing => (Intent::Observe, updating_run(name, record, state, inputs)?.observe_policy()),
        // With `enforce: false`, a retry turns the repair on until it is done.
        MemberPhase::Unhealthy { since } if record.retried_at == Some(since) && is_repairing(name, record, inputs) => {
            return None;
        }
        MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. } => {
            (Intent::Apply, converged_policy(record, state)?)
        }
        MemberPhase::RolledBack { .. } => (Intent::Rollback, converged_policy(record, state)?),
        MemberPhase::RollingBack { .. } if awaits_aborted_hook(name, state, inputs) => return Some(record.policy),
        // Drift is always repaired while a member is in transition.
        _ => return None,
    };
    if policy == record.policy {
        return None;
    }
    inputs.assignments.get(name).is_some_and(|assignment| assignment.intent == intent).then_some(policy)
}

/// Returns whether a member was assigned a drift repair, and its agent has neither finished nor given up.
fn is_repairing(name: &MemberName, record: &MemberRecord, inputs: &Inputs) -> bool {
    if record.policy.on_drift != OnDrift::Repair {
        return false;
    }
    // The decision that retries still sees the report on the earlier assignment.
    let Some((assignment, report)) = inputs.report(name).filter(|(spec, _)| spec.on_drift == OnDrift::Repair) else {
        return true;
    };
    // The counts of manifests are objects, which the agent may apply in several passes.
    let is_applied = report.workload.as_ref().is_some_and(|observed| {
        assignment.may_match(observed) && (assignment.manifests.is_none() || observed.updated >= observed.desired)
    });
    match report.outcome {
        ReportOutcome::Accepted | ReportOutcome::Rejected => true,
        ReportOutcome::Progressing => !is_applied,
        _ => false,
    }
}

/// Returns the live run that is updating or observing a reachable member.
///
/// It is unknown which assignment an unreachable member has received, so its policy is left unchanged.
fn updating_run<'a>(
    name: &MemberName,
    record: &MemberRecord,
    state: &'a RolloutState,
    inputs: &Inputs,
) -> Option<&'a Run> {
    state.live_runs().find(|run| run.id == record.run && inputs.is_reachable(name))
}

/// Returns the policy of a member that has finished updating or rolling back (rule 22).
///
/// Members that the latest run has not reached keep their policy, so that the run observes what they run at that point (rule 13).
fn converged_policy(record: &MemberRecord, state: &RolloutState) -> Option<AssignmentPolicy> {
    let latest = state.run()?;
    let on_drift = match latest.phase {
        // In a pipeline, a member at v2 is repaired while v2 is in progress, even if the latest run, of v3, has failed.
        _ if record.phase.is_assigned() && state.find_run(record.run).is_some_and(Run::is_candidate) => OnDrift::Repair,
        RunPhase::RolledBack | RunPhase::Failed if !latest.is_accepted() => OnDrift::Report,
        _ if record.run != latest.id => return None,
        // `enforce` applies only once the update is final. In a repeated stage of the accepted v2, it is not yet.
        _ if latest.is_accepted() && !latest.can_undo(record) => latest.on_drift,
        _ => OnDrift::Repair,
    };
    // A reissued assignment has no deadline, so that the agent cannot roll back on its own.
    (on_drift != record.policy.on_drift).then_some(AssignmentPolicy { rollback_after: None, on_drift, ..record.policy })
}
