//! Releases members: withdraws their assignments, which changes no workload, and then forgets their records.

use crds::{Intent, ReportOutcome};

use super::build_assignment;
use super::draft::Draft;
use crate::model::decision::{Command, EventKind};
use crate::{ClusterContent, FormerMember, MemberName, MemberPhase, RunId, RunPhase};

/// The maximum number of former members of a rollout whose clusters are no longer registered. Each takes about 300 bytes. The
/// others are bounded by the size of the fleet.
const MAX_UNREGISTERED: usize = 1000;

/// Forgets members that were bound to another cluster since their assignment was made, so that the new cluster is
/// observed afresh and never gets the old one's previous state (rule 53).
///
/// Returns `true` if there is any such member, in which case the decision does nothing else and sets `has_more`.
pub(super) fn forget_rebound_members(draft: &mut Draft<'_>) -> bool {
    let inputs = draft.inputs;
    for (name, assignment) in inputs.assignments.iter() {
        let old = &assignment.binding;
        if inputs.binding(name).is_none_or(|binding| binding.serial <= old.serial) {
            continue;
        }
        draft.has_more = true;
        if !draft.reserve_departure(name) {
            break;
        }
        // The current step is repeated, so that its pause and gate cover the new cluster.
        let updated_by = draft.state.members.get(name).filter(|one| !one.phase.is_unassigned()).map(|one| one.run);
        if let Some(run) = updated_by.and_then(|id| draft.state.find_run_mut(id)).filter(|run| run.is_progressing()) {
            run.phase = RunPhase::Updating;
        }
        forget_member(draft, name);
        if !old.is_unset() {
            let message = format!("Cluster {name} has a new binding. Its previous state and reports were discarded.");
            draft.emit_event(EventKind::Normal, "MemberRebound", &message);
        }
    }
    draft.has_more
}

/// What an agent does with the previous state of manifests when its assignment is withdrawn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Snapshot {
    Retain,
    Delete,
}

/// Advances the removal of a member: writes the withdrawal, then forgets the member once it acknowledges. A member
/// without an agent is forgotten immediately.
pub(super) fn withdraw_member(draft: &mut Draft<'_>, name: &MemberName, snapshot: Snapshot) {
    let assignment = if draft.inputs.has_agent(name) { draft.inputs.assignments.get(name) } else { None };
    match assignment {
        Some(assignment) if assignment.intent == Intent::Withdraw => {
            let Some((_, report)) = draft.inputs.report(name) else { return };
            if report.outcome != ReportOutcome::Withdrawn || !draft.reserve_departure(name) {
                return;
            }
            if let Some(cause) = &report.cause {
                let message = format!(
                    "Cluster {name} still has this rollout's field manager: {}. Fix the cause, then run: kubectl clusterrollout hand-over {} --member-context CONTEXT",
                    cause.message, assignment.rollout.name
                );
                draft.emit_event(EventKind::Warning, "HandoverIncomplete", &message);
            }
            forget_member(draft, name);
        }
        Some(assignment) => {
            let is_withdrawing =
                draft.state.members.get(name).is_some_and(|record| record.phase == MemberPhase::Withdrawing);
            if !is_withdrawing && draft.reserve_member(name) {
                let id = draft.state.run().map_or(RunId::NONE, |run| run.id);
                draft.update_record(id, name, |record| {
                    record.phase = MemberPhase::Withdrawing;
                    // The agent deletes its snapshot.
                    if assignment.manifests.is_some() {
                        record.forget_previous();
                    }
                });
                build_assignment::withdraw(draft, assignment, snapshot == Snapshot::Retain);
            }
        }
        None if draft.reserve_departure(name) => forget_member(draft, name),
        None => {}
    }
}

/// The caller must have reserved the departure.
fn forget_member(draft: &mut Draft<'_>, name: &MemberName) {
    record_departure(draft, name);
    draft.remove_record(name);
    draft.discard_tally();
    draft.push_command(Command::Forget { member: name.clone() });
}

/// Remembers the revisions of a member that is forgotten, so that no rollback claims to have removed them.
fn record_departure(draft: &mut Draft<'_>, name: &MemberName) {
    let Some(mut former) = draft.state.to_former_member(name, draft.inputs) else { return };
    former.content = ClusterContent::unconfirmed(former.revisions_at_risk(&draft.state.header.revisions));
    if former.content == ClusterContent::Untouched || draft.state.header.deleting {
        return;
    }
    // After a rename, the new member may already have a record.
    let renamed = draft.changed_members.iter().find(|other| *other != name && former.is_member(other, draft.inputs));
    if let Some(record) = renamed.cloned().and_then(|other| draft.record_mut(&other)) {
        if record.content.revision().is_none() {
            record.content = former.content;
        }
        return;
    }
    // The new member of a renamed cluster may be ahead of an earlier run.
    draft.needs_replan |= draft.state.active_runs().count() > 1;
    draft.add_former_member(former);
}

/// Forgets the former members whose revisions can no longer be rejected, and the oldest beyond [`MAX_UNREGISTERED`].
pub(super) fn prune_former_members(draft: &mut Draft<'_>) {
    let Draft { state, inputs, .. } = &*draft;
    // Only the end of a run changes a standing in an incremental decision. A restored hub lacks members that still exist.
    if (draft.is_incremental && !draft.needs_replan) || inputs.hub.restored.is_some() {
        return;
    }
    let (mut expired, mut kept): (Vec<_>, Vec<_>) = state.former_members.values().partition(|former| {
        state.header.finalizer_released || former.revisions_at_risk(&state.header.revisions).next().is_none()
    });
    if kept.len() > MAX_UNREGISTERED {
        let registered = state.registered_former_members(inputs);
        kept.retain(|former| !registered.contains(&former.key()));
        kept.sort_by_key(|former| std::cmp::Reverse(former.assigned_at));
        expired.extend(kept.into_iter().skip(MAX_UNREGISTERED));
    }
    for key in expired.into_iter().map(FormerMember::key).collect::<Vec<_>>() {
        if !draft.has_capacity() {
            draft.needs_replan = true;
            return;
        }
        draft.remove_former_member(&key);
    }
}
