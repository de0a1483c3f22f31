//! Restores the members whose target is their previous state, and ends the rollback of rejected runs (rule 30).

use crds::Reason;

use super::build_assignment;
use super::draft::Draft;
use crate::common::{MemberName, RunId, Timestamp, format};
use crate::holds::may_update;
use crate::model::{EventKind, RevisionEvent, RolloutState, Run, RunPhase};
use crate::planning::patience::{FIX_PATIENCE, is_fix_waiting};
use crate::progress::category::Category;
use crate::progress::rollback::RollbackCategory;
use crate::progress::tally::Group;
use crate::progress::view::RolloutView;
use crate::target::rejected_revision;

/// Assigns the rollbacks that are due, within `rollback.maxConcurrency`. Unreachable members take no slot.
pub(super) fn assign_rollbacks(draft: &mut Draft<'_>) {
    let view = draft.view();
    let Some(run) = view.state.run() else { return };
    let occupied = view.count_rollbacks(&[RollbackCategory::RollingBack, RollbackCategory::AwaitingHeartbeat]);
    let capacity = run.rules.rollback_concurrency.resolve_ceil(view.rollback_total()).max(1).saturating_sub(occupied);
    let mut members = draft.next_batch(Group::Rollback(RollbackCategory::Unassigned));
    members.truncate(capacity);
    members.extend(draft.next_batch(Group::Rollback(RollbackCategory::UnassignedUnreachable)));
    for name in members {
        if draft.reserve_member(&name) {
            build_assignment::roll_back(draft, find_rejected_run(draft, &name), &name);
        }
    }
}

/// Returns the run that a member's rollback is attributed to.
fn find_rejected_run(draft: &Draft<'_>, name: &MemberName) -> RunId {
    let state = &draft.state;
    let own_run = state.members.get(name).map_or(RunId::NONE, |record| record.run);
    // An abandoned pod canary has no rejected revision.
    let Some(revision) = rejected_revision(name, state, draft.inputs) else { return own_run };
    // If v3 has superseded v2 and fails, a member that has only v2 rolls back as part of the run of v3.
    let mut rejected = state.runs.iter().filter(|run| run.is_rolled_back());
    let run = rejected.clone().rfind(|run| run.revision == *revision).or(rejected.next_back());
    let superseded = state.runs.iter().rfind(|run| run.revision == *revision);
    run.or(superseded).map_or(own_run, |run| run.id)
}

/// Returns the time after which a run that is rolling back stops waiting for members to begin their fallback.
pub(super) fn fallback_deadline(run: &Run) -> Option<Timestamp> {
    if run.phase != RunPhase::RollingBack {
        return None;
    }
    let failure = run.failure.as_ref()?;
    Some(failure.at + run.rules.progress_deadline())
}

/// Returns the time from which a later revision waits neither for the fallbacks of a run that is rolling back, nor for the
/// other members if one is stuck (rule 31).
pub(super) fn yields_to_fix_at(view: RolloutView<'_>, run: &Run) -> Option<Timestamp> {
    let failure = run.failure.as_ref().filter(|_| run.phase == RunPhase::RollingBack)?;
    is_fix_waiting(view.state, view.inputs).then_some(failure.at + FIX_PATIENCE)
}

/// Ends the rollback of a rejected run once no member makes progress, and completes it once no member is left.
pub(super) fn end_rollbacks(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    // A member that is absent from a restored hub was not deleted, and rolls back once it is registered again.
    let lacks_members = inputs.hub.restored.is_some() && !draft.state.members.keys().all(|name| inputs.has_agent(name));
    if draft.has_more || lacks_members {
        return;
    }
    let view = draft.view();
    let is_restoring = view.count_rollbacks(&RollbackCategory::IN_PROGRESS) > 0;
    let is_stuck = view.count_rollbacks(&[RollbackCategory::Overdue]) > 0;
    let yields = |run: &&Run| yields_to_fix_at(view, run).is_some_and(|at| at <= inputs.now);
    if let Some(id) = view.state.runs.iter().find(yields).filter(|_| is_stuck || !is_restoring).map(|run| run.id) {
        return end_rollback(draft, id);
    }
    if is_restoring {
        return;
    }
    let is_complete = view.count_rollbacks(&RollbackCategory::REMAINING) == 0;
    let in_progress =
        [Category::NotRequested, Category::Observing, Category::Ready, Category::Applying, Category::AwaitingHeartbeat];
    let due = view.state.runs.iter().find(|run| match run.phase {
        // A member that is applying its fallback has its own deadline, which its progress restarts.
        RunPhase::RollingBack if fallback_deadline(run) <= Some(inputs.now) => {
            !is_falling_back(view, &[Category::Applying])
        }
        RunPhase::RollingBack => !is_falling_back(view, &in_progress),
        // If the last member confirms after the rollback has ended as incomplete, the run becomes `RolledBack`.
        RunPhase::Failed => is_complete,
        _ => false,
    });
    if let Some(id) = due.map(|run| run.id) {
        end_rollback(draft, id);
    } else if is_complete && draft.state.runs.iter().all(Run::is_finished) {
        record_removed_revisions(draft);
    }
}

/// Records which unaccepted revisions no cluster has or can return to.
fn record_removed_revisions(draft: &mut Draft<'_>) {
    let RolloutState { header, members, .. } = &draft.state;
    let removed = header.revisions.unaccepted().filter(|revision| {
        let mut restorable = members.values().filter_map(|record| record.previous()?.revision.as_ref());
        restorable.all(|other| other != *revision)
    });
    for revision in removed.cloned().collect::<Vec<_>>() {
        draft.state.record_event(&revision, RevisionEvent::Removed);
        draft.discard_tally();
    }
}

/// Returns whether an earlier run is on its way to replace a rejected revision on a member.
fn is_falling_back(view: RolloutView<'_>, in_progress: &[Category]) -> bool {
    let earlier = view.state.live_runs().filter(|run| run.is_accepted() || run.number < view.state.header.runs_started);
    let updating: Vec<RunId> = earlier.filter(|run| may_update(view.of(run)).is_ok()).map(|run| run.id).collect();
    let members = view.tally.members(Group::Rollback(RollbackCategory::Fallback));
    members
        .filter_map(|name| view.tally.progress_of(name))
        .any(|progress| updating.contains(&progress.run) && in_progress.contains(&progress.category))
}

/// Ends a rejected run as `RolledBack`, or as `Failed` if a member has not finished.
fn end_rollback(draft: &mut Draft<'_>, id: RunId) {
    let view = draft.view();
    let rolled_back = view.count_rollbacks(&[RollbackCategory::RolledBack]);
    let remaining = view.rollbacks(&RollbackCategory::REMAINING).chain(view.rollbacks(&RollbackCategory::IN_PROGRESS));
    let remaining: Vec<MemberName> = remaining.map(|(_, name)| name.clone()).collect();
    let Some(run) = draft.state.find_run_mut(id) else { return };
    run.phase = if remaining.is_empty() { RunPhase::RolledBack } else { RunPhase::Failed };
    run.finished_at.get_or_insert(draft.inputs.now);
    let number = run.number;
    if remaining.is_empty() {
        let (kind, reason) = if run.is_reverted() {
            (EventKind::Normal, Reason::RevertCompleted)
        } else {
            (EventKind::Warning, Reason::RolledBack)
        };
        let extent = if rolled_back == 0 { String::new() } else { format!(" on {}", format::clusters(rolled_back)) };
        draft.emit_run_event(id, kind, reason, &format!("Run {number} rolled back{extent}"));
    } else {
        let names = format::named_clusters(&remaining);
        let message = format!("Rollback of run {number} incomplete on {names}; {rolled_back} rolled back");
        draft.emit_run_event(id, EventKind::Warning, Reason::RollbackIncomplete, &message);
        // The hold would otherwise get a second Event in the next decision.
        draft.state.header.held_for = Some(Reason::RollbackIncomplete);
    }
    draft.state.header.settled_run = draft.state.header.settled_run.max(number);
    draft.needs_replan = true;
    draft.discard_tally();
}
