//! Advances a run as far as member health and the gate allow: through its waves and pauses, and then through the soak
//! to success. After that, it starts the waves of members that catch up.
//!
//! The functions here change the [`Draft`], the decision under construction. A [`crate::Campaign`] is the latest run or
//! the catch-up, and its [`Tally`] counts its members by progress.

use std::collections::BTreeSet;

use crds::GateMode;

use super::draft::Draft;
use super::{actions, stages, timer, verify};
use crate::analysis::find_step_delay;
use crate::analysis::{GateEvaluation, missing_source_in_run};
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::progress::tally::{MemberCategory, Tally};
use crate::{Clock, LastSuccess, MemberSelection, Rollout, Run, RunPhase};

/// Advances the run as far as the evidence allows. Each iteration ends a phase, so the number of steps bounds the loop.
pub(super) fn advance_run(draft: &mut Draft<'_>, rollout: &Rollout, selection: &MemberSelection) {
    let was_active = draft.active_run().is_some();
    while may_proceed(draft, rollout) && (try_switch_stage(draft) || try_end_phase(draft)) {}
    if was_active && draft.active_run().is_none() && has_late_joiners(draft, selection) {
        // The members that joined late must catch up. That starts in the next decision.
        draft.has_more = true;
    }
}

/// Returns whether members joined after the last step started and are therefore not in the plan.
fn has_late_joiners(draft: &Draft<'_>, selection: &MemberSelection) -> bool {
    let planned: BTreeSet<&String> = draft.state.planned_members().iter().collect();
    selection.members.iter().any(|name| !planned.contains(name))
}

fn may_proceed(draft: &Draft<'_>, rollout: &Rollout) -> bool {
    let has_metric_source =
        draft.active_run().is_none_or(|run| missing_source_in_run(run, rollout, &draft.inputs.gates).is_none());
    let is_held = (rollout.paused || !has_metric_source) && !draft.state.run().is_some_and(Run::is_restoring);
    let is_blocked = draft.has_more || is_held || !draft.inputs.hub_fresh;
    let desired_revision = rollout.payload.as_ref().map(|payload| &payload.revision);
    !is_blocked && draft.active_run().is_some_and(|run| Some(&run.revision) == desired_revision)
}

/// Leaves a stage that has started no member, if it is empty or a skipped stage before it has gained members.
fn try_switch_stage(draft: &mut Draft<'_>) -> bool {
    let is_due = |run: &Run| run.stage().started == 0 && run.next_stage() != Some(run.stage_index);
    draft.active_run().is_some_and(is_due) && move_to_next_stage(draft)
}

/// Starts the next stage, if there is one. The next decision adds the members that joined late to the plan.
fn move_to_next_stage(draft: &mut Draft<'_>) -> bool {
    let has_moved = stages::start_next_stage(draft);
    draft.has_more |= has_moved;
    draft.needs_replan |= has_moved;
    has_moved
}

/// Ends the current phase if possible, and returns whether it did.
///
/// Every member must be healthy, except for failed members within the budget that are no longer rolling back,
/// unreachable members within their own budget, cordoned members, and members of earlier stages that a policy blocks.
fn try_end_phase(draft: &mut Draft<'_>) -> bool {
    let Some(run) = draft.active_run().filter(|run| run.empty_stage().is_none()).cloned() else { return false };
    let started = draft.state.started_members().len();
    let Some(tally) = draft.tally(CampaignKind::Latest) else { return false };
    let (healthy_count, unreachable) = (tally.evidence(&run), tally.unreachable_count());
    let deferred = tally.count(MemberCategory::Cordoned) + tally.deferred_by_policy(&run);
    let accounted_for = tally.count(MemberCategory::Healthy) + tally.rollback_count() + unreachable + deferred;
    let is_empty = run.stage().members == 0 && !run.restoring;
    // An `approvalBefore` precedes the evidence, and the revision of an extending run is already accepted.
    let has_evidence = healthy_count > 0 || if is_empty { run.extending } else { run.step_number() == 0 };
    if !has_evidence || accounted_for < started || tally.count(MemberCategory::RollingBack) > 0 {
        return false;
    }
    // A pause starts while the analysis of a policy is running, but nothing ends.
    if (is_empty || run.phase != RunPhase::Updating || run.pause_seconds() == 0) && verify::holds(draft, &run) {
        return false;
    }
    if find_step_delay(&run, &draft.state, draft.inputs).is_some() {
        return false;
    }
    let settings = &draft.inputs.gates;
    let Some(run) = draft.active_run_mut().filter(|run| unreachable <= run.limits.unreachable) else { return false };
    let is_timer_only = settings.mode_without_gate(run) == GateMode::TimerOnly;
    run.cordoned_peak = run.cordoned_peak.max(deferred);
    let (is_last_step, pause_seconds, phase) = (run.is_past_steps(), run.pause_seconds(), run.phase.clone());
    let gate = GateEvaluation::of(&draft.state, draft.inputs);
    if gate.as_ref().is_some_and(|gate| gate.failure().is_some()) {
        return false;
    }
    match phase {
        // `try_switch_stage` found no other stage.
        _ if is_empty => mark_succeeded(draft),
        RunPhase::Updating if pause_seconds > 0 => {
            timer::start_timer(draft, is_last_step, pause_seconds, healthy_count);
        }
        RunPhase::Updating => end_pause(draft, is_last_step, healthy_count),
        RunPhase::Pausing(clock) | RunPhase::Soaking(clock) if timer::is_expired(clock, draft.inputs.now) => match gate
        {
            Some(gate) if gate.passes() => {
                draft.emit_event(EventKind::Normal, "GatePassed", &format!("Gate passed: {}", gate.text));
                if let Some(run) = draft.active_run_mut() {
                    run.gating.pass_evidence = gate.text;
                }
                end_pause(draft, is_last_step, healthy_count);
            }
            None if is_timer_only => end_pause(draft, is_last_step, healthy_count),
            _ => return false,
        },
        RunPhase::AwaitingApproval if gate.is_none_or(|gate| gate.passes()) && is_approved(draft) => {
            finish_step(draft, is_last_step, healthy_count);
        }
        _ => return false,
    }
    true
}

/// Ends a pause. If the step needs approval, an approval that was given during the pause counts.
fn end_pause(draft: &mut Draft<'_>, is_last_step: bool, healthy_count: usize) {
    if is_approved(draft) {
        finish_step(draft, is_last_step, healthy_count);
        return;
    }
    if let Some(run) = draft.active_run_mut()
        && let RunPhase::Pausing(Clock::Running { ends_at }) = run.phase
    {
        run.gating.ended_at = ends_at;
    }
    actions::request_approval(draft);
}

fn is_approved(draft: &mut Draft<'_>) -> bool {
    let needs_approval = draft.active_run().is_some_and(Run::needs_approval);
    !needs_approval || actions::approve_step(draft)
}

fn finish_step(draft: &mut Draft<'_>, is_last_step: bool, healthy_count: usize) {
    if is_last_step {
        stages::finish_stage(draft, healthy_count);
        if !move_to_next_stage(draft) {
            mark_succeeded(draft);
        }
        return;
    }
    if let Some(run) = draft.active_run_mut() {
        run.step += 1;
        run.phase = RunPhase::Updating;
    }
    stages::start_step(draft);
}

fn mark_succeeded(draft: &mut Draft<'_>) {
    stages::skip_empty_stages(draft, usize::MAX);
    let healthy_count = draft.tally(CampaignKind::Latest).map_or(0, |tally| tally.count(MemberCategory::Healthy));
    let (now, total) = (draft.inputs.now, format::clusters(healthy_count));
    let skipped = format::skipped_suffix(&draft.state.skipped_members());
    let Some(latest) = &draft.state.latest else { return };
    let records = &draft.state.members;
    let tolerated = format::tolerated_suffix(&latest.failed_members(records));
    let (mut unreachable, cordoned) = latest.deferred_members(records, draft.inputs);
    unreachable.retain(|name| draft.inputs.is_unreachable(name));
    // The catch-up after a restoring run starts in the next decision, which returns to the limits of the spec.
    draft.has_more |= latest.run.restoring;
    let deferred = format::deferred_suffix((&unreachable, &cordoned));
    let partial = format::partial_suffix(&latest.partial_members(records));
    let Some(run) = draft.active_run_mut() else { return };
    (run.phase, run.step) = (RunPhase::Succeeded, run.strategy.steps.len());
    let (passed, coverage) = (run.succeeded_stages(), run.coverage.clone());
    run.finished_at = Some(now);
    let (number, revision, changed_any_member) =
        (run.number, run.revision.clone(), run.changed_members || run.failures() > 0);
    let short_revision = revision.short();
    let (reason, message) = if changed_any_member {
        (
            "Succeeded",
            format!(
                "Run {number} succeeded: {total} healthy at revision {short_revision}{partial}{tolerated}{deferred}{skipped}"
            ),
        )
    } else {
        (
            "NothingToDo",
            format!(
                "Run {number} changed nothing: {total} already ran revision {short_revision}{partial}{deferred}{skipped}"
            ),
        )
    };
    let header = &mut draft.state.header;
    let success = LastSuccess {
        run: None,
        accepted_at: now,
        previous_revision: header.accepted_revision.replace(revision),
        previous_stages: std::mem::replace(&mut header.accepted_stages, passed),
        previous_coverage: std::mem::replace(&mut header.accepted_coverage, coverage),
        previous_settled_run: std::mem::replace(&mut header.settled_run, number),
    };
    header.last_success = if success.previous_revision == header.accepted_revision {
        header.last_success.take().map(|confirmed| LastSuccess { run: None, ..confirmed })
    } else {
        Some(success)
    };
    header.superseded_runs = 0;
    draft.emit_event(EventKind::Normal, reason, &message);
}

/// Returns whether members may catch up in a campaign now. This requires that its run succeeded and is within its
/// failure budget, the rollout is not paused, the hub watch is up to date, and the decision has no work left over.
///
/// The campaign's revision is the accepted one. A newer desired revision that cannot start yet does not block the
/// catch-up.
pub(super) fn may_catch_up(draft: &Draft<'_>, kind: CampaignKind, rollout: &Rollout) -> bool {
    let is_blocked = draft.has_more || rollout.paused || !draft.inputs.hub_fresh;
    !is_blocked && draft.run(kind).is_some_and(Run::allows_catch_up)
}

/// Starts the next catch-up wave once no member is in progress. Repeats if every member of that wave is unreachable.
pub(super) fn advance_catch_up_waves(draft: &mut Draft<'_>, kind: CampaignKind, rollout: &Rollout) {
    while may_catch_up(draft, kind, rollout) && start_wave(draft, kind) {}
}

/// Returns whether a member is left for another catch-up wave, and no member is in progress.
pub(super) fn can_start_wave(draft: &mut Draft<'_>, kind: CampaignKind) -> bool {
    draft.run(kind).and_then(Run::next_catch_up_stage).is_some()
        && draft.tally(kind).is_some_and(Tally::is_settled)
        && draft.run(kind).is_some_and(|run| !verify::holds(draft, run))
}

/// Starts a wave sized to the concurrency limit. Returns `false` if no member is left or a member is still in progress.
fn start_wave(draft: &mut Draft<'_>, kind: CampaignKind) -> bool {
    if !can_start_wave(draft, kind) {
        return false;
    }
    let inputs = draft.inputs;
    let Some((campaign, records)) = draft.campaign_mut(kind) else { return false };
    let Some(index) = campaign.run.next_catch_up_stage() else { return false };
    let stage = campaign.run.stage_at(index);
    let limit = stage.concurrency_limit.max(stage.max_concurrency.resolve_ceil(stage.members));
    let count = campaign.start_members(limit, |_, stage| stage == index, records, inputs);
    stages::record_catch_up(draft, kind, count);
    count > 0
}

/// Clears [`crate::RunFailure::catch_up_deadline`] once it has passed or the catch-up has nothing more to do.
pub(super) fn end_catch_up_priority(draft: &mut Draft<'_>) {
    let (Some(deadline), kind) = (draft.state.catch_up_deadline(), CampaignKind::CatchUp) else { return };
    let is_pending = deadline > draft.inputs.now
        && draft.run(kind).is_some_and(Run::allows_catch_up)
        && (draft.has_more
            || can_start_wave(draft, kind)
            || draft.tally(kind).is_some_and(|tally| !tally.is_settled()));
    if let Some(run) = draft.run_mut(CampaignKind::Latest).filter(|_| !is_pending) {
        run.failure.catch_up_deadline = None;
        draft.has_more = true;
    }
}
