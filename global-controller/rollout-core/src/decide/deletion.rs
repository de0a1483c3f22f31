//! Deletes a rollout. Its unfinished runs are rolled back, and then all assignments are withdrawn. The withdrawal
//! changes no workload and does not wait for unreachable members (rule 34).

use crds::{Intent, RolloutAssignmentSpec};

use super::draft::Draft;
use super::{build_assignment, claims, inherit, reject, rejections, release};
use crate::common::{MemberName, Timestamp, format};
use crate::model::{Cause, Command, EventKind, Inputs, MemberPhase, MemberRecord, RolloutState};
use crate::planning::patience::{FIX_PATIENCE, rollback_deadline};

/// Records that the rollout is being deleted, and rejects the runs that nothing would judge anymore.
pub(super) fn begin_deletion(draft: &mut Draft<'_>) {
    if std::mem::replace(&mut draft.state.header.deleting, true) {
        return;
    }
    let candidates = draft.state.active_runs().filter(|run| run.is_candidate());
    let unfinished: Vec<_> = candidates.map(|run| run.id).collect();
    if unfinished.is_empty() || !has_updates_to_undo(draft) {
        let message = deletion_message(draft);
        return draft.emit_event(EventKind::Normal, "Deleting", &message);
    }
    for id in unfinished {
        reject::reject(draft, id, Cause::Revert, "the rollout was deleted");
    }
    let message =
        "Rollout deleted in the middle of a run. The updated clusters roll back first, but a first installation stays.";
    draft.emit_event(EventKind::Normal, "Deleting", message);
}

/// Returns whether the deletion rolls any member back from a revision that is not accepted.
fn has_updates_to_undo(draft: &Draft<'_>) -> bool {
    let Draft { state, inputs, .. } = draft;
    let can_roll_back = |record: &MemberRecord| state.accepted_run().is_some() || !state.may_uninstall_unasked(record);
    let mut members = state.members.iter().filter(|(name, _)| inputs.has_agent(name));
    !inputs.hub.is_orphaned && members.any(|(_, record)| state.has_unaccepted_update(record) && can_roll_back(record))
}

/// Withdraws all assignments. Releases the finalizer once the withdrawals are committed, and forgets each member when
/// it acknowledges.
pub(super) fn advance_deletion(draft: &mut Draft<'_>) {
    if !draft.state.header.deleting || draft.inputs.hub.restored.is_some() {
        return;
    }
    remove_pod_canaries(draft);
    if draft.state.rolling_back_run().is_none() && !draft.needs_replan {
        withdraw_all(draft);
    }
    claims::release_claims_after_deletion(draft);
}

/// Rolls back the pod canaries. A withdrawal would let their untested revision replace all pods (rule 89).
fn remove_pod_canaries(draft: &mut Draft<'_>) {
    for (name, record) in draft.state.members.clone().iter() {
        if record.pod_canary.is_none() || !draft.inputs.has_agent(name) {
            continue;
        }
        draft.needs_replan = true;
        if draft.reserve_member(name) {
            build_assignment::roll_back(draft, record.run, name);
            let message = format!("Rolling back the pod canary of cluster {name}, because the rollout is deleted");
            draft.emit_event(EventKind::Normal, crds::Reason::MemberRollback, &message);
        }
    }
}

/// Retains the previous states (rule 51) and withdraws the assignments. Releases the finalizer once all are committed.
fn withdraw_all(draft: &mut Draft<'_>) {
    for name in draft.state.members.keys().cloned().collect::<Vec<_>>() {
        if must_roll_back_first(draft, &name) {
            continue;
        }
        let is_retained = inherit::retain_previous_state(draft, &name);
        let assignment = draft.inputs.assignments.get(&name);
        // Retaining the state and forgetting the member do not fit into one transaction, so the next decision forgets
        // it.
        if is_retained && assignment.is_none_or(|assignment| assignment.intent == Intent::Withdraw) {
            draft.has_more = true;
            continue;
        }
        let snapshot = if is_retained { release::Snapshot::Retain } else { release::Snapshot::Delete };
        release::withdraw_member(draft, &name, snapshot);
        // A member that has rolled back has no state to retain. Once its phase is `Withdrawing`, the next decision
        // could not detect that.
        if !is_retained
            && draft.changed_members.contains(&name)
            && let Some(record) = draft.record_mut(&name).filter(|record| record.phase == MemberPhase::Withdrawing)
        {
            record.forget_previous();
        }
    }
    let is_committed = |name: &MemberName| {
        let assignment = draft.inputs.assignments.get(name);
        let intent = if must_roll_back_first(draft, name) { Intent::Rollback } else { Intent::Withdraw };
        assignment.is_some_and(|assignment| assignment.intent == intent)
    };
    if !draft.state.header.finalizer_released && !draft.has_more && draft.state.members.keys().all(is_committed) {
        draft.state.header.finalizer_released = true;
        // The rollbacks that continue get their full deadline again.
        draft.discard_tally();
        rejections::retain_rejections(draft);
        draft.push_command(Command::ReleaseFinalizer);
    }
}

/// Returns whether a member must first finish its rollback.
///
/// The rollback assignment is already in the store. It is withdrawn once the member has rolled back, or has exceeded
/// its deadline since it reconnected.
fn must_roll_back_first(draft: &Draft<'_>, name: &MemberName) -> bool {
    let Draft { state, inputs, .. } = draft;
    let is_pending = state.members.get(name).is_some_and(|record| record.phase.has_pending_rollback());
    let is_rollback = |assignment: &RolloutAssignmentSpec| assignment.intent == Intent::Rollback;
    let is_assigned = inputs.has_agent(name) && inputs.assignments.get(name).is_some_and(is_rollback);
    is_pending && is_assigned && withdrawal_deadline(name, state, inputs).is_none_or(|deadline| deadline > inputs.now)
}

/// Returns when a deleted rollout gives up the rollback of a member, and withdraws its assignment.
fn withdrawal_deadline(name: &MemberName, state: &RolloutState, inputs: &Inputs) -> Option<Timestamp> {
    // The claims of this rollout keep the one that replaces it from starting, which may have the fix (rule 31).
    let patience = inputs.hub.replaced.then_some(FIX_PATIENCE);
    rollback_deadline(name, state.members.get(name)?, patience, state, inputs)
}

/// Returns the next time at which a deleted rollout gives up a rollback.
pub(super) fn next_deadline(state: &RolloutState, inputs: &Inputs) -> Option<Timestamp> {
    if !state.header.deleting {
        return None;
    }
    let deadlines = state.members.keys().filter_map(|name| withdrawal_deadline(name, state, inputs));
    deadlines.filter(|deadline| *deadline > inputs.now).min()
}

fn deletion_message(draft: &Draft<'_>) -> String {
    let Some(run) = draft.state.run() else { return "Rollout deleted before any run started".to_owned() };
    if draft.state.rolling_back_run().is_some() {
        return format!("Rollout deleted while run {} is rolling back. The rollback finishes first.", run.number);
    }
    if draft.state.members.values().any(|record| record.pod_canary.is_some()) {
        return "Rollout deleted during a pod canary. Its clusters roll back, and the others are left unchanged."
            .to_owned();
    }
    let assigned = draft.state.members.keys().filter(|name| draft.state.phase_of(name).is_assigned()).count();
    format!(
        "Rollout deleted in run {}: revision {} was assigned to {assigned} of {}. Assignments are withdrawn, and workloads are left unchanged.",
        run.number,
        run.revision.short(),
        format::clusters(draft.state.plan.len())
    )
}
