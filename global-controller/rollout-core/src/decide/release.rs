//! Releases members: withdraws their assignments, which changes no workload, and then forgets their records.

use crds::{CLUSTER_PLACEHOLDER, Intent, Payload, ReportOutcome, Revision};

use super::build_assignment;
use super::draft::Draft;
use crate::common::{MemberName, RunId, format};
use crate::model::{Command, EventKind, Inputs, MemberPhase, RunPhase};
use crate::waiting::PayloadDescription;

/// The maximum number of objects that the Event of a release names.
const MAX_OBJECTS: usize = 10;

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
        if !draft.reserve_member(name) {
            break;
        }
        // The current step is repeated, so that its pause and gate cover the new cluster.
        let updated = draft.state.members.get(name).filter(|record| !record.phase.is_unassigned());
        let updated_by = updated.map(|record| record.run);
        if let Some(run) = updated_by.and_then(|id| draft.state.find_run_mut(id)).filter(|run| run.is_progressing()) {
            run.phase = RunPhase::Updating;
        }
        forget_member(draft, name);
        // A member that is bound for the first time has not changed its cluster.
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
    let assignment = draft.inputs.assignments.get(name).filter(|_| draft.inputs.has_agent(name));
    match assignment {
        Some(assignment) if assignment.intent == Intent::Withdraw => {
            let Some((_, report)) = draft.inputs.report(name) else { return };
            if report.outcome != ReportOutcome::Withdrawn || !draft.reserve_member(name) {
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
        None if draft.reserve_member(name) => forget_member(draft, name),
        None => {}
    }
}

/// Deletes every record of a member. If its cluster returns, it is a new member (rule 36). The caller must have
/// reserved it.
fn forget_member(draft: &mut Draft<'_>, name: &MemberName) {
    // The Event `Deleting` speaks for all members of a deleted rollout.
    if !draft.state.header.deleting {
        emit_released_event(draft, name);
    }
    draft.remove_record(name);
    draft.discard_tally();
    draft.push_command(Command::Forget { member: name.clone() });
}

/// Says what stays on a released cluster, because nothing else will. A cluster without a revision gets no Event.
fn emit_released_event(draft: &mut Draft<'_>, name: &MemberName) {
    let state = &draft.state;
    let Some(record) = state.members.get(name) else { return };
    let Some(newest) = record.content.revision() else { return };
    // A cluster that is deleted during the update from v2 to v3, or during its rollback, may have either.
    let mut revisions: Vec<&Revision> = record.content.revisions().collect();
    if record.phase.has_pending_rollback() {
        revisions.extend(record.previous().and_then(|previous| previous.revision.as_ref()));
    }
    revisions.sort();
    revisions.dedup();
    let names: Vec<String> =
        revisions.iter().map(|revision| PayloadDescription::format_revision(revision, state)).collect();
    let payload = state.history.payloads.get(newest).or(state.run().map(|run| &run.payload));
    let objects = payload.map(|payload| name_objects(payload, name, draft.inputs)).unwrap_or_default();
    let is_untrusted = revisions.iter().any(|revision| state.standing(revision).is_untrusted());
    let (kind, warning) = if is_untrusted {
        (EventKind::Warning, " It may run a revision that is not accepted. Select it again, or restore it by hand.")
    } else {
        (EventKind::Normal, "")
    };
    let message = format!(
        "Cluster {name} was released with revision {}, and no rollback will include it.{warning} These objects stay on it: {}",
        names.join(" or "),
        format::list_bounded(&objects, MAX_OBJECTS)
    );
    draft.emit_event(kind, "MemberReleased", &message);
}

/// Names the objects of a payload that a member has, in the variant that it was last assigned.
fn name_objects(payload: &Payload, name: &MemberName, inputs: &Inputs) -> Vec<String> {
    if payload.manifests().is_none() {
        return vec![format::workload(payload).replace(CLUSTER_PLACEHOLDER, name)];
    }
    let assigned = inputs.assignments.get(name).and_then(|spec| spec.manifests.as_ref());
    payload.objects_in(assigned.map_or("", |assigned| &assigned.variant)).map(ToString::to_string).collect()
}
