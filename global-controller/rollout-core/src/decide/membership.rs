//! Withdraws the assignments of leavers, which are members that have a record but are no longer in the plan (the run's
//! ordered member list). A withdrawal does not change the workload.
//!
//! To forget a member is to delete its record and assignment from the store. The functions here change the [`Draft`],
//! the decision under construction.

use std::collections::BTreeSet;

use crds::{Intent, ReportOutcome};

use super::draft::Draft;
use super::{build_assignment, verify};
use crate::model::campaign::CampaignKind;
use crate::model::decision::{Command, EventKind};
use crate::{MemberPhase, MemberRecord, MemberSelection};

/// The maximum number of orphaned clusters per run, which adds 4 KiB to its header. One is enough to report a rollback as
/// incomplete.
const MAX_ORPHANED_CLUSTERS: usize = 64;

/// Withdraws from every member that has a record but is not in the plan. Returns whether there is any such member.
///
/// A member that was skipped for lacking the workload stays observed, so that it can join once it has the workload. A
/// member on which another rollout holds a newly added object keeps its assignment.
pub(super) fn withdraw_leavers(draft: &mut Draft<'_>, selection: &MemberSelection, contested: &[String]) -> bool {
    let catch_up = draft.state.catch_up.iter().flat_map(|campaign| campaign.members.iter());
    let planned: BTreeSet<&str> = draft.state.planned_members().iter().chain(catch_up).map(String::as_str).collect();
    let leavers: Vec<String> =
        draft.state.members.keys().filter(|name| !planned.contains(name.as_str())).cloned().collect();
    if leavers.is_empty() {
        return false;
    }
    let selected: BTreeSet<&str> = selection.members.iter().map(String::as_str).collect();
    for name in leavers {
        let is_skipped = draft.state.phase_of(&name) == MemberPhase::Skipped && selected.contains(name.as_str());
        let record = draft.state.members.get(&name).filter(|_| draft.inputs.has_agent(&name));
        if record.is_some_and(|record| draft.inputs.is_undeliverable(&draft.state, &name, record)) {
            verify::cancel_update(draft, &name);
        } else if !is_skipped && !contested.contains(&name) && !must_keep_assignment(draft, &name) {
            withdraw_member(draft, &name, false);
        }
    }
    true
}

/// Returns whether a departed member keeps its assignment. An updated member stays eligible for rollback until the run
/// ends, and then until it has rolled back.
fn must_keep_assignment(draft: &Draft<'_>, name: &str) -> bool {
    let Some(record) = draft.state.members.get(name) else { return false };
    if !draft.inputs.has_agent(name) {
        return false;
    }
    let is_updated = draft.state.is_updated(record);
    let in_progress = draft.state.run().is_some_and(|run| !run.is_finished());
    let is_withdrawing = record.phase == MemberPhase::Withdrawing;
    // Only the agent knows the previous state of manifests, and only until the withdrawal.
    let agent_has_previous_state = draft.state.run().is_some_and(|run| run.payload.workload().is_none());
    let may_roll_back =
        is_updated && in_progress && (is_withdrawing || agent_has_previous_state || record.inherited.is_some());
    record.phase.has_pending_rollback()
        || (is_updated && draft.state.rolling_back_run().is_some())
        || may_roll_back
        || record.is_unverified()
}

/// Forgets members whose `MemberCluster` was deleted, because there is no agent to notify.
pub(super) fn forget_deleted_members(draft: &mut Draft<'_>) {
    let deleted = draft.state.members.keys().filter(|name| !draft.inputs.has_agent(name)).cloned();
    for name in deleted.collect::<Vec<_>>() {
        forget_member(draft, &name);
    }
}

/// Forgets members that were bound to another cluster since their assignment was made, so that the new cluster is
/// observed afresh and never gets the old one's previous state (rule 53).
///
/// Returns `true` if there is any such member, in which case the decision does nothing else and sets `has_more`.
pub(super) fn forget_rebound_members(draft: &mut Draft<'_>) -> bool {
    let inputs = draft.inputs;
    // No binding changes in an incremental decision.
    if draft.dirty_members.is_some() {
        return false;
    }
    for (name, assignment) in inputs.assignments.iter() {
        let old = &assignment.binding;
        if inputs.binding(name).is_none_or(|binding| binding.serial <= old.serial) {
            continue;
        }
        draft.has_more = true;
        if !draft.reserve_member(name) {
            break;
        }
        reopen_wave(draft, name);
        forget_member(draft, name);
        if !old.is_unset() {
            let message = format!("Cluster {name} has a new binding. Its previous state and reports were discarded.");
            draft.emit_event(EventKind::Normal, "MemberRebound", &message);
        }
    }
    draft.has_more
}

/// Accounts for a rebound member whose update the run had counted. The current step is repeated, so that its pause and
/// gate cover the new cluster. After the run, the member catches up.
fn reopen_wave(draft: &mut Draft<'_>, name: &str) {
    let phase = draft.state.phase_of(name);
    let Some(run) = draft.run_mut(CampaignKind::Latest).filter(|_| phase.is_assigned() || phase.is_rollback_assigned())
    else {
        return;
    };
    if run.is_progressing() {
        run.phase = crate::RunPhase::Updating;
    } else {
        run.caught_up += 1;
    }
}

/// Advances the removal of a member: writes the withdrawal, then forgets the member once it acknowledges. A member
/// without an agent is forgotten immediately. With `retain_snapshot`, the agent keeps the previous state of manifests.
pub(super) fn withdraw_member(draft: &mut Draft<'_>, name: &str, retain_snapshot: bool) {
    let has_agent = draft.inputs.has_agent(name);
    match draft.inputs.assignments.get(name).filter(|_| has_agent) {
        Some(assignment) if assignment.intent == Intent::Withdraw => {
            let reported = draft.inputs.report(name);
            if reported.is_some_and(|(_, report)| report.outcome == ReportOutcome::Withdrawn) {
                forget_member(draft, name);
            }
        }
        Some(assignment) => {
            let is_withdrawing =
                draft.state.members.get(name).is_some_and(|record| record.phase == MemberPhase::Withdrawing);
            if !is_withdrawing && draft.reserve_member(name) {
                draft.update_record(CampaignKind::Latest, name, |record| record.phase = MemberPhase::Withdrawing);
                build_assignment::withdraw(draft, assignment, retain_snapshot);
            }
        }
        None => forget_member(draft, name),
    }
}

fn forget_member(draft: &mut Draft<'_>, name: &str) {
    if draft.reserve_member(name) {
        record_orphaned_cluster(draft, name);
        draft.remove_record(name);
        draft.push_command(Command::Forget { member: name.to_owned() });
    }
}

/// Remembers the cluster of an updated member that is forgotten before the run ends.
fn record_orphaned_cluster(draft: &mut Draft<'_>, name: &str) {
    let has_earlier_update = |record: &&MemberRecord| {
        draft.state.is_updated(record) && record.assigned_at != 0 && !record.phase.is_rollback_assigned()
    };
    let record = draft
        .state
        .members
        .get(name)
        .filter(|record| has_earlier_update(record) || draft.state.phase_of(name).is_assigned());
    let Some((record, assignment)) = record.zip(draft.inputs.assignments.get(name)) else { return };
    let (cluster_id, assigned_at) = (assignment.binding.cluster_id.clone(), record.assigned_at);
    if let Some(run) = draft.run_mut(CampaignKind::Latest).filter(|run| !run.is_finished())
        && !cluster_id.is_empty()
        && run.orphaned_clusters.len() < MAX_ORPHANED_CLUSTERS
    {
        run.orphaned_clusters.insert(cluster_id, assigned_at);
    }
}
