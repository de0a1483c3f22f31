//! Ends a failed run. All updated members roll back to their own previous state or, with `rollback.scope: Member`, the
//! run waits for the members that are still updating.
//!
//! The functions here change the [`Draft`], the decision under construction. A [`Tally`] counts the run's members by
//! progress.

use super::draft::Draft;
use super::{build_assignment, membership};
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::progress::rollback::{RollbackCategory, members_without_known_good};
use crate::progress::tally::{MemberCategory, Tally};
use crate::{MemberPhase, Run, RunPhase};

/// Continues a rollback or a finishing run. Runs even if the rollout is paused, the hub watch is stale or the spec is
/// invalid.
pub(super) fn advance_rollback(draft: &mut Draft<'_>) {
    match draft.state.run().map(|run| &run.phase) {
        Some(RunPhase::RollingBack) => {
            // A member that is absent from a restored hub was not deleted, and rolls back once it is registered again.
            let is_hub_restored = draft.inputs.hub.restored.is_some();
            if draft.dirty_members.is_none() && !is_hub_restored {
                membership::forget_deleted_members(draft);
            }
            assign_rollbacks(draft);
            if !is_hub_restored || draft.state.members.keys().all(|name| draft.inputs.has_agent(name)) {
                end_rollback(draft);
            }
        }
        Some(RunPhase::Finishing) => {
            roll_back_undelivered_members(draft);
            halt_finishing_run(draft);
        }
        _ => {}
    }
}

/// Assigns rollbacks up to the rollback concurrency limit. Unreachable members take no slot, so they are assigned
/// immediately.
fn assign_rollbacks(draft: &mut Draft<'_>) {
    let Some(run) = draft.state.rolling_back_run().cloned() else { return };
    let progress = draft.rollback_progress();
    let limit = run.strategy.failure_rules.rollback_concurrency.resolve_ceil(progress.total()).max(1);
    let mut capacity = limit.saturating_sub(
        progress.count(RollbackCategory::RollingBack) + progress.count(RollbackCategory::AwaitingHeartbeat),
    );
    let mut next_position = 0;
    loop {
        let categories: &[RollbackCategory] = if capacity > 0 {
            &[RollbackCategory::Unassigned, RollbackCategory::UnassignedUnreachable]
        } else {
            &[RollbackCategory::UnassignedUnreachable]
        };
        let Some((position, name)) = draft.rollback_progress().groups.next_in(categories, next_position) else {
            return;
        };
        if !draft.reserve_member(&name) {
            return;
        }
        next_position = position + 1;
        let is_unreachable = draft.inputs.is_unreachable(&name);
        capacity -= usize::from(!is_unreachable);
        roll_back_member(draft, &run, &name, is_unreachable);
    }
}

fn roll_back_member(draft: &mut Draft<'_>, run: &Run, name: &str, is_unreachable: bool) {
    let since = draft.inputs.now;
    let phase = if is_unreachable { MemberPhase::Deferred } else { MemberPhase::RollingBack { since } };
    build_assignment::roll_back(draft, CampaignKind::Latest, run, name, phase);
}

/// Ends the run once no member is still rolling back.
fn end_rollback(draft: &mut Draft<'_>) {
    let (has_more, progress) = (draft.has_more, draft.rollback_progress());
    if has_more
        || [
            RollbackCategory::Unassigned,
            RollbackCategory::UnassignedUnreachable,
            RollbackCategory::RollingBack,
            RollbackCategory::AwaitingHeartbeat,
        ]
        .iter()
        .any(|category| progress.count(*category) > 0)
    {
        return;
    }
    let (overdue, deferred) =
        (progress.groups.names(RollbackCategory::Overdue), progress.groups.names(RollbackCategory::Deferred));
    let rolled_back = progress.count(RollbackCategory::RolledBack);
    let unchanged: Vec<String> = members_without_known_good(&draft.state, draft.inputs).into_iter().cloned().collect();
    let now = draft.inputs.now;
    let Some(run) = draft.run_mut(CampaignKind::Latest) else { return };
    run.finished_at = Some(now);
    run.phase = if overdue.is_empty() && unchanged.is_empty() { RunPhase::RolledBack } else { RunPhase::Failed };
    run.failure.catch_up_deadline =
        run.failure.after_success.then(|| now + run.strategy.failure_rules.deadline_millis());
    let number = run.number;
    let (kind, reason) =
        if run.failure.reverted { (EventKind::Normal, "RevertCompleted") } else { (EventKind::Warning, "RolledBack") };
    let deferred = deferred_suffix(&deferred);
    if overdue.is_empty() {
        // Every member is at its previous state, so the next run records a new one.
        draft.state.header.settled_run = number;
    }
    if overdue.is_empty() && unchanged.is_empty() {
        let message = format!("Run {number} rolled back on {}{deferred}", format::clusters(rolled_back));
        draft.emit_event(kind, reason, &message);
    } else {
        let (members, cause) = if overdue.is_empty() {
            (unchanged, "no state from before the revision is known".to_owned())
        } else {
            (overdue, format!("deadline exceeded; {} rolled back", rolled_back.saturating_sub(unchanged.len())))
        };
        let message =
            format!("Rollback of run {number} incomplete on {}: {cause}{deferred}", format::named_clusters(&members));
        draft.emit_event(EventKind::Warning, "RollbackIncomplete", &message);
        draft.state.header.held_for = Some("RollbackIncomplete".to_owned());
    }
    // Work that was waiting for the rollback to end is handled in a separate decision.
    draft.has_more = true;
}

fn deferred_suffix(deferred: &[String]) -> String {
    match deferred.len() {
        0 => String::new(),
        count => {
            format!("; rollback deferred on {} (unreachable): {}", format::clusters(count), format::list(deferred))
        }
    }
}

/// Rolls back updating members that are unreachable, blocked by a policy or without the workload, and so may not have
/// applied the revision yet.
///
/// The revision is quarantined, so their assignment must be replaced before they act on it.
fn roll_back_undelivered_members(draft: &mut Draft<'_>) {
    let Some(run) = draft.state.run().cloned() else { return };
    let members_without_workload = draft
        .tally(CampaignKind::Latest)
        .map(|tally| tally.groups.names(MemberCategory::WorkloadMissing))
        .unwrap_or_default();
    let is_updating = |name: &&String| draft.state.phase_of(name).is_updating();
    for name in draft.state.started_members().iter().filter(is_updating).cloned().collect::<Vec<_>>() {
        let is_unreachable = draft.inputs.is_unreachable(&name);
        let is_withheld =
            draft.state.members.get(&name).is_some_and(|record| draft.inputs.is_withheld(&run, &name, record));
        if (is_unreachable || is_withheld || members_without_workload.contains(&name)) && draft.reserve_member(&name) {
            roll_back_member(draft, &run, &name, is_unreachable);
        }
    }
}

fn halt_finishing_run(draft: &mut Draft<'_>) {
    let in_progress = |tally: &Tally| tally.updating > 0 || tally.count(MemberCategory::RollingBack) > 0;
    let Some(assigned_count) =
        draft.tally(CampaignKind::Latest).filter(|tally| !in_progress(tally)).map(|tally| tally.assigned)
    else {
        return;
    };
    let now = draft.inputs.now;
    if draft.has_more {
        return;
    }
    let Some(run) = draft.run_mut(CampaignKind::Latest) else { return };
    run.phase = RunPhase::Halted;
    run.finished_at = Some(now);
    let message = format!(
        "Run {} ended: {} failed, {} allowed. Revision {} is quarantined but still runs on {}.",
        run.number,
        format::clusters(run.worst_stage().failures),
        run.worst_stage().failure_limit,
        run.revision.short(),
        format::clusters(assigned_count)
    );
    draft.emit_event(EventKind::Warning, "Failed", &message);
}
