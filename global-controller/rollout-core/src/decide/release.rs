//! Releases members: withdraws their assignments, which changes no workload, and then forgets their records.

use crds::{CLUSTER_PLACEHOLDER, Intent, Payload, ReportOutcome, Revision};

use super::draft::Draft;
use super::{build_assignment, failures};
use crate::common::{MemberName, RunId, format};
use crate::model::{Command, EventKind, Inputs, MemberPhase, RolloutState, RunPhase};
use crate::waiting::PayloadDescription;

/// The maximum number of clusters, and of objects, that the Event of a release names.
const MAX_LISTED: usize = 10;
/// The maximum number of released members that a no-op remembers. Its run is stored as one record.
const MAX_REMEMBERED: usize = 100;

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
                    "Cluster {name} still has this rollout's field manager: {}. Fix the cause, then run: {}",
                    cause.message,
                    crds::command!(
                        "kubectl clusterrollout hand-over {rollout} --member-context CONTEXT",
                        rollout = assignment.rollout.name
                    )
                );
                draft.emit_event(EventKind::Warning, "HandoverIncomplete", &message);
            }
            forget_member(draft, name);
        }
        Some(assignment) => {
            let is_withdrawing =
                draft.state.members.get(name).is_some_and(|record| record.phase == MemberPhase::Withdrawing);
            if !is_withdrawing && draft.reserve_member(name) {
                failures::remember_before_release(draft, name);
                remember_accepted_content(draft, name);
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
        None if draft.reserve_member(name) => {
            failures::remember_before_release(draft, name);
            remember_accepted_content(draft, name);
            forget_member(draft, name);
        }
        None => {}
    }
}

/// Records which accepted content a member has run, if the rollout began with a no-op (rule 94).
///
/// Suppose v1 was adopted, and a cluster is deselected with v2, which is then rolled back. v1 was never tested, so without
/// this record the cluster would keep v2 after its return.
fn remember_accepted_content(draft: &mut Draft<'_>, name: &MemberName) {
    let Some(id) = draft.state.runs.iter().find(|run| run.was_no_op()).map(|run| run.id) else { return };
    let hashes = build_assignment::accepted_hashes(draft, name);
    let Some(run) = draft.state.find_run_mut(id) else { return };
    let released = &mut run.contents.released_hashes;
    if !hashes.is_empty() && (released.len() < MAX_REMEMBERED || released.contains_key(name)) {
        released.insert(name.clone(), hashes);
    }
}

/// Deletes every record of a member. If its cluster returns, it is a new member (rule 36). The caller must have
/// reserved it.
fn forget_member(draft: &mut Draft<'_>, name: &MemberName) {
    // The Event `Deleting` speaks for all members of a deleted rollout.
    if !draft.state.header.deleting
        && let Some(leftovers) = describe_leftovers(name, &draft.state, draft.inputs)
    {
        draft.released.entry(leftovers).or_default().push(name.clone());
    }
    draft.remove_record(name);
    draft.discard_tally();
    draft.push_command(Command::Forget { member: name.clone() });
}

/// Says what stays on the clusters that this decision has released, because nothing else will.
///
/// If a selector drops 5,000 clusters, one Event for each would overflow the queue that all rollouts share.
pub(super) fn emit_released_events(draft: &mut Draft<'_>) {
    for ((kind, leftovers), names) in std::mem::take(&mut draft.released) {
        for names in names.chunks(MAX_LISTED) {
            let subject = if names.len() == 1 { "cluster" } else { "clusters" };
            let message = format!("Released {subject} {} with {leftovers}", format::list_bounded(names, MAX_LISTED));
            draft.emit_event(kind, "MemberReleased", &message);
        }
    }
}

/// Describes the revisions and objects that stay on a member, with the kind of their Event. `None` if it has no revision.
fn describe_leftovers(name: &MemberName, state: &RolloutState, inputs: &Inputs) -> Option<(EventKind, String)> {
    let record = state.members.get(name)?;
    let newest = record.content.revision()?;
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
    let objects = payload.map(|payload| name_objects(payload, name, inputs)).unwrap_or_default();
    let is_untrusted = revisions.iter().any(|revision| state.revision_phase(revision).is_untrusted());
    let (kind, warning) = if is_untrusted {
        (
            EventKind::Warning,
            " A revision that is not accepted may be running. Restore it by hand, or select the cluster again.",
        )
    } else {
        (EventKind::Normal, "")
    };
    let text = format!(
        "revision {}, which no rollback will remove.{warning} These objects stay: {}",
        names.join(" or "),
        format::list_bounded(&objects, MAX_LISTED)
    );
    Some((kind, text))
}

/// Names the objects of a payload that a member has, in the variant that it was last assigned.
fn name_objects(payload: &Payload, name: &MemberName, inputs: &Inputs) -> Vec<String> {
    if payload.manifests().is_none() {
        return vec![format::workload(payload).replace(CLUSTER_PLACEHOLDER, name)];
    }
    let assigned = inputs.assignments.get(name).and_then(|spec| spec.manifests.as_ref());
    payload.objects_in(assigned.map_or("", |assigned| &assigned.variant)).map(ToString::to_string).collect()
}
