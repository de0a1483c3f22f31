//! Decides which members in the started waves get an assignment: first `Observe`, and then `Apply`, as far as the
//! limits and member problems allow. The `assignment` module builds the assignments.
//!
//! Assignments are added to the [`Draft`], the decision under construction. Each function works on one
//! [`crate::Campaign`] (the latest run or the catch-up) and reads its tally, which groups the members by
//! [`MemberCategory`].

use std::collections::BTreeSet;

use crds::{Intent, OnDrift};

use super::domains::DomainLimits;
use super::draft::Draft;
use super::{advance, build_assignment, gate, late_rollback};
use crate::analysis::Preflight;
use crate::model::campaign::CampaignKind;
use crate::progress::reports::current_report;
use crate::progress::tally::{MemberCategory, Tally, earlier_rollback_deadline, lacks_variable};
use crate::recovery::belongs_to_run;
use crate::{AssignmentPolicy, MemberPhase, MemberRecord, Rollout, Run, RunPhase, UpdateStatus};

/// Writes assignments for the members in started waves.
///
/// Members that are still updating from a superseded run do not count against the concurrency limit until their wave
/// starts in the new run. Otherwise a bad revision that is stuck on a member of a later wave would block its own fix.
pub(super) fn assign_members(draft: &mut Draft<'_>, kind: CampaignKind, rollout: &Rollout) {
    let Some(run) = draft.run(kind).filter(|run| may_assign(draft, kind, rollout, run)).cloned() else { return };
    let batch_size = draft.inputs.batch_size;
    let Some(tally) = draft.tally(kind) else { return };
    let is_blocked = run.is_progressing() && tally.blocks_progress(&run);
    let nothing_updated = run.step_number() <= 1 && tally.assigned == 0;
    let ready_members: Vec<Vec<String>> =
        (0..run.stages.len()).map(|stage| next_ready_members(tally, &run, stage, batch_size)).collect();
    assign_observe(draft, kind, rollout, &run, nothing_updated);
    // A member with an unresolved placeholder does not hold a catch-up, so its wave may have just ended.
    draft.has_more |= advance::may_catch_up(draft, kind, rollout) && advance::can_start_wave(draft, kind);
    if ready_members.iter().all(Vec::is_empty) {
        return;
    }
    let has_gate_failed = run.is_progressing() && gate::has_failed(draft);
    let is_held = (rollout.paused && !run.is_restoring()) || is_blocked || has_gate_failed;
    for (stage, ready) in ready_members.into_iter().enumerate().filter(|(_, ready)| !is_held && !ready.is_empty()) {
        let admitted = admit_by_preflight(draft, kind, &run, stage, ready);
        assign_apply(draft, kind, &run, stage, &admitted);
    }
}

/// Returns the ready members of a stage that may be updated next.
fn next_ready_members(tally: &Tally, run: &Run, stage: usize, batch_size: usize) -> Vec<String> {
    // Failure domain limits choose among all ready members. Otherwise list only as many as can be assigned. The list
    // may exceed the per-decision maximum by one, so that `has_more` is set if members remain.
    let needs_all = run.pipeline.order.as_ref().is_some_and(|order| order.max_per_domain.is_some());
    let capacity = tally.capacity(run, stage);
    let limit = if needs_all && capacity > 0 { usize::MAX } else { capacity.min(batch_size + 1) };
    tally.in_stage(stage, MemberCategory::Ready).take(limit.min(tally.stage(stage).ready)).cloned().collect()
}

/// Returns the members that the preflight lets the run update now (rule 26).
fn admit_by_preflight(
    draft: &mut Draft<'_>,
    kind: CampaignKind,
    run: &Run,
    stage: usize,
    ready_members: Vec<String>,
) -> Vec<String> {
    if stage == run.stage_index && run.is_progressing() && !run.restoring && run.pipeline.resolution.problem.is_some() {
        return Vec::new();
    }
    let Some(preflight) = Preflight::of(run, stage, &draft.state.members, draft.inputs) else { return ready_members };
    if preflight.find_unresolved_control(&draft.state).is_some() {
        return Vec::new();
    }
    draft.tally(kind).map_or_else(Vec::new, |tally| preflight.admit(tally, ready_members))
}

/// Returns whether the run may write assignments: it is progressing toward the desired revision, or it allows a
/// catch-up.
fn may_assign(draft: &Draft<'_>, kind: CampaignKind, rollout: &Rollout, run: &Run) -> bool {
    let is_desired = rollout.payload.as_ref().is_some_and(|payload| payload.revision == run.revision);
    let is_active = run.is_progressing() && is_desired && draft.inputs.hub_fresh && !draft.has_more;
    is_active || advance::may_catch_up(draft, kind, rollout)
}

/// Assigns `Observe` to the whole wave at once. This changes nothing and reveals missing workloads early.
///
/// While the rollout is paused, this applies only to a run that has updated no member, and only to members that no run
/// of this rollout has updated. On other members, `Observe` would stop drift repair.
fn assign_observe(draft: &mut Draft<'_>, kind: CampaignKind, rollout: &Rollout, run: &Run, nothing_updated: bool) {
    let mut next_position = 0;
    while let Some((position, name)) = &draft.tally(kind).and_then(|tally| tally.next_to_observe(next_position)) {
        next_position = position + 1;
        let record = draft.state.members.get(name);
        let phase = record.map_or(MemberPhase::Planned, |record| run.phase_of(record));
        let is_outdated = phase == MemberPhase::Observing && draft.inputs.has_outdated_observation(run, name);
        let needs_observe = is_outdated || matches!(phase, MemberPhase::Planned | MemberPhase::Withdrawing);
        if !needs_observe || lacks_variable(run, name, record, draft.inputs) {
            continue;
        }
        // The wait can last for days, in which `Observe` would stop drift repair.
        if !run.may_revert(record) && draft.inputs.policy_block(run, name, record).is_some() {
            continue;
        }
        let is_unchanged = record.is_none_or(|record| {
            record.updated == UpdateStatus::No || (record.inherited.is_some() && record.assigned_at == 0)
        });
        let is_paused = rollout.paused && !run.is_restoring();
        let is_allowed = (!is_paused || (nothing_updated && is_unchanged)) && !draft.inputs.is_cordoned(name);
        // After a store loss, each agent uploads the assignments that it holds. Assigning before that upload would
        // overwrite them.
        let is_assignable = draft.inputs.has_uploaded(name) && !draft.inputs.is_agent_too_old(run, name);
        if !is_allowed || !is_assignable || has_earlier_rollback(draft, run, name) {
            continue;
        }
        // The assignment may just have been reissued, and a decision writes only one per member.
        if is_outdated && draft.changed_members.contains(name) {
            draft.has_more = true;
            continue;
        }
        if !draft.reserve_member(name) {
            return;
        }
        start_member(draft, kind, run, name);
    }
}

/// Returns whether the rollback of an earlier run is still in progress. A new assignment would replace it.
fn has_earlier_rollback(draft: &Draft<'_>, run: &Run, name: &str) -> bool {
    let record = draft.state.members.get(name);
    let until = record.and_then(|record| earlier_rollback_deadline(run, name, record, draft.inputs));
    until.is_some_and(|until| until > draft.inputs.now)
}

/// Starts observing a member. A member that failed in this run, left and rejoined is rolled back instead.
fn start_member(draft: &mut Draft<'_>, kind: CampaignKind, run: &Run, name: &str) {
    let has_failed_in_run = draft.state.members.get(name).is_some_and(|record| record.failed_in == run.number);
    if has_failed_in_run {
        build_assignment::roll_back_or_defer(draft, kind, run, name);
    } else if has_observe_assignment(draft, run, name) && !draft.inputs.has_outdated_observation(run, name) {
        // The member was skipped for lacking the workload and now has it. Its report is already available.
        draft.update_record(kind, name, |record| record.phase = MemberPhase::Observing);
        draft.has_more = true;
    } else {
        build_assignment::observe(draft, kind, run, name);
    }
}

/// Returns whether the member already has an `Observe` assignment for this run.
fn has_observe_assignment(draft: &Draft<'_>, run: &Run, name: &str) -> bool {
    let assignment = draft.inputs.assignments.get(name);
    assignment.is_some_and(|assignment| assignment.intent == Intent::Observe && belongs_to_run(assignment, run))
}

fn assign_apply(draft: &mut Draft<'_>, kind: CampaignKind, run: &Run, stage: usize, ready_members: &[String]) {
    let mut capacity = draft.tally(kind).map_or(0, |tally| tally.capacity(run, stage));
    let mut domains = DomainLimits::of(draft, kind);
    for name in ready_members {
        if capacity == 0 {
            return;
        }
        if domains.as_ref().is_some_and(|domains| !domains.has_capacity(draft, name)) {
            continue;
        }
        let reported = current_report(run, name, MemberPhase::Observing, draft.inputs);
        let Some(observed) = reported.and_then(|(_, report)| report.workload.as_ref()) else { continue };
        if !draft.reserve_member(name) {
            return;
        }
        build_assignment::apply(draft, kind, run, name, observed);
        capacity -= 1;
        if let Some(domains) = &mut domains {
            domains.reserve(draft, name);
        }
        if run.is_progressing() && draft.state.header.accepted_revision.as_ref() != Some(&run.revision) {
            late_rollback::forget_last_success(draft, name);
        }
        let is_changed = !draft.inputs.runs_revision(run, name, &observed.images);
        if let Some(run) = draft.run_mut(kind) {
            run.has_assigned = true;
            run.changed_members |= is_changed;
        }
    }
}

/// Reissues the assignments whose [`AssignmentPolicy`] is out of date. The policy changes when the spec changes, when
/// the member converges, and when the run ends.
pub(super) fn sync_policies(draft: &mut Draft<'_>, kind: CampaignKind) {
    let Some(run) = draft.run(kind).cloned() else { return };
    recall_blocked_updates(draft, &run);
    // Only the latest run passes its list of outdated members to the next decision. While a catch-up exists, every
    // decision scans all members anyway.
    let mut outdated_policy_members =
        if kind == CampaignKind::Latest { std::mem::take(&mut draft.outdated_policy_members) } else { BTreeSet::new() };
    let name_if_outdated =
        |(name, record): (&String, &MemberRecord)| changed_policy(draft, &run, name, record).map(|_| name.clone());
    // A new run phase can change the policy of every member.
    if draft.has_phase_changed() {
        outdated_policy_members.extend(draft.state.members.iter().filter_map(name_if_outdated));
    } else {
        outdated_policy_members.extend(draft.dirty_records().filter_map(name_if_outdated));
    }
    while !draft.has_more
        && let Some(name) = outdated_policy_members.pop_first()
    {
        let record = draft.state.members.get(&name);
        let Some(policy) = record.and_then(|record| changed_policy(draft, &run, &name, record)) else { continue };
        if draft.reserve_or_postpone(&name) {
            build_assignment::reissue(draft, &name, policy);
        }
    }
    if kind == CampaignKind::Latest {
        draft.outdated_policy_members = outdated_policy_members;
    }
}

/// Recalls the updates that agents could not apply before a `RolloutPolicy` blocked them (rule 77).
fn recall_blocked_updates(draft: &mut Draft<'_>, run: &Run) {
    if draft.inputs.hub.policies.is_empty() || run.is_failed_or_aborted() {
        return;
    }
    let blocked = draft.dirty_records().filter(|(name, record)| draft.inputs.needs_recall(run, name, record));
    for name in blocked.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        if draft.reserve_or_postpone(&name) {
            build_assignment::recall(draft, run, &name);
        }
    }
}

/// Returns the desired policy of a member's assignment, if it differs from the current one.
fn changed_policy(draft: &Draft<'_>, run: &Run, name: &str, record: &MemberRecord) -> Option<AssignmentPolicy> {
    let (intent, policy) = desired_policy(draft, run, name, record)?;
    (policy != record.policy && has_assignment(draft, name, record, intent)).then_some(policy)
}

/// Returns the intent of the assignment to which a member's policy applies, and the desired policy. Returns `None` if
/// there is no such assignment.
fn desired_policy(
    draft: &Draft<'_>,
    run: &Run,
    name: &str,
    record: &MemberRecord,
) -> Option<(Intent, AssignmentPolicy)> {
    let in_run = record.run == run.number;
    match record.phase {
        // It is unknown which assignment an unreachable member has received, so its policy is left unchanged until it
        // is reachable again.
        MemberPhase::Applying { .. } if in_run && run.evaluates_members() && draft.inputs.is_reachable(name) => {
            // A new fence makes the agent start over, even if it has rejected or reverted the update.
            draft.inputs.policy_block(run, name, Some(record)).is_none().then(|| (Intent::Apply, run.apply_policy()))
        }
        MemberPhase::Observing if in_run && run.evaluates_members() && draft.inputs.is_reachable(name) => {
            Some((Intent::Observe, run.observe_policy()))
        }
        MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. } => {
            Some((Intent::Apply, converged_policy(record, drift_policy(run, in_run)?)))
        }
        MemberPhase::RolledBack { .. } => {
            Some((Intent::Rollback, converged_policy(record, drift_policy(run, in_run)?)))
        }
        // Drift is always repaired while a member is in transition.
        _ => None,
    }
}

/// Returns whether the member has the assignment that its record refers to.
fn has_assignment(draft: &Draft<'_>, name: &str, record: &MemberRecord, intent: Intent) -> bool {
    let assignment = draft.inputs.assignments.get(name);
    assignment.is_some_and(|assignment| assignment.intent == intent && assignment.rollout.run == record.run)
}

/// Returns the drift policy for members that have finished updating or rolling back (rule 22).
///
/// Members that the run has not reached keep the policy of their last assignment, so that the run observes what they
/// run at that point (rule 13). After a failed run, drift is not repaired on any member.
fn drift_policy(run: &Run, in_run: bool) -> Option<OnDrift> {
    match run.phase {
        RunPhase::RolledBack | RunPhase::Failed | RunPhase::Halted => Some(OnDrift::Report),
        _ if !in_run => None,
        RunPhase::Succeeded => Some(run.strategy.on_drift),
        _ => Some(OnDrift::Repair),
    }
}

/// Returns the policy of a member that has finished updating or rolling back. If the drift policy changes, the
/// assignment is reissued, and its rollback deadline is removed so that the agent cannot roll back on its own.
fn converged_policy(record: &MemberRecord, on_drift: OnDrift) -> AssignmentPolicy {
    let AssignmentPolicy { rollback_after, on_drift: current_on_drift, on_conflict } = record.policy;
    AssignmentPolicy { rollback_after: rollback_after.filter(|_| current_on_drift == on_drift), on_drift, on_conflict }
}
