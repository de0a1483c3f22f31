//! Releases members: withdraws their assignments, which changes no workload, and then forgets their records.

use crds::{Intent, ReportOutcome};

use super::build_assignment;
use super::draft::Draft;
use crate::model::decision::{Command, EventKind};
use crate::{DepartedCluster, MemberPhase, RunPhase};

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

/// Advances the removal of a member: writes the withdrawal, then forgets the member once it acknowledges. A member
/// without an agent is forgotten immediately. With `retain_snapshot`, the agent keeps the previous state of manifests.
pub(super) fn withdraw_member(draft: &mut Draft<'_>, name: &str, retain_snapshot: bool) {
    let has_agent = draft.inputs.has_agent(name);
    match draft.inputs.assignments.get(name).filter(|_| has_agent) {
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
                let id = draft.state.run().map_or(0, |run| run.id);
                draft.update_record(id, name, |record| {
                    record.phase = MemberPhase::Withdrawing;
                    // The agent deletes its snapshot.
                    if assignment.manifests.is_some() {
                        record.forget_previous();
                    }
                });
                build_assignment::withdraw(draft, assignment, retain_snapshot);
            }
        }
        None => forget_member(draft, name),
    }
}

fn forget_member(draft: &mut Draft<'_>, name: &str) {
    if draft.reserve_member(name) {
        record_departure(draft, name);
        draft.remove_record(name);
        draft.discard_tally();
        draft.push_command(Command::Forget { member: name.to_owned() });
    }
}

/// Remembers the revisions of a member that is forgotten, so that no rollback claims to have removed them.
fn record_departure(draft: &mut Draft<'_>, name: &str) {
    let state = &draft.state;
    let mut departed = DepartedCluster::of(name, state, draft.inputs);
    departed.retain(|one| state.accepted_revision() == Some(&one.revision) || state.standing(&one.revision).is_untrusted());
    let Some(cluster) = departed.first().filter(|_| !state.header.deleting) else { return };
    // After a rename, the new member may already have a record.
    let renamed = draft.changed_members.iter().find(|other| *other != name && cluster.is_member(other, draft.inputs));
    if let Some(record) = renamed.cloned().and_then(|other| draft.record_mut(&other)) {
        if record.revision.is_none() {
            for cluster in departed {
                record.add_returned_revision(cluster.revision);
            }
        }
        return;
    }
    // The new member of a renamed cluster may be ahead of an earlier run.
    draft.needs_replan |= draft.state.active_runs().count() > 1;
    let header = &mut draft.state.header;
    for cluster in departed {
        if header.departed.len() >= DepartedCluster::LIMIT {
            let deleted = header.departed.iter().position(|cluster| !draft.inputs.has_agent(&cluster.member));
            header.departed.remove(deleted.unwrap_or(0));
        }
        header.departed.push(cluster);
    }
}
