//! Advances the runs in progress as far as the holds allow: through their stages, steps and pauses to success.

use crds::{IMPLICIT_STAGE, Reason, StagePhase};

use super::draft::Draft;
use super::{actions, gate, window};
use crate::analysis::assess::report::GateReport;
use crate::analysis::describe::gaps::describe_gaps;
use crate::analysis::describe::report::describe_outcome;
use crate::common::{MemberName, RunId, RunNumber, Timestamp, format};
use crate::holds::members::check_canary_removals;
use crate::holds::{may_advance, may_end_phase, may_enter_stage, may_follow_spec};
use crate::model::{Acceptance, Effect, EventKind, RevisionEvent, Rollout, Run, RunPhase};
use crate::planning::canaries::{Canaries, swap_canary};
use crate::planning::promotion::find_replaced_run;
use crate::planning::stages::{admit, count_members, pass_stage};
use crate::planning::untested::{describe_untested, plan_contents};
use crate::progress::category::Category;
use crate::progress::view::{RolloutView, RunView};
use crate::waiting::WaitingOn;

/// Advances each run in progress, and then supersedes those that a later run has replaced in a pipeline (rule 79).
pub(super) fn advance_runs(draft: &mut Draft<'_>) {
    // Each iteration ends a phase or a run, so the number of steps bounds the loops.
    for id in draft.active_run_ids() {
        while draft.is_current() && try_advance(draft, id) {}
    }
    if may_follow_spec(&draft.state, draft.inputs).is_err() {
        return;
    }
    while let Some((id, replacement)) = find_replaced_run(&draft.state, draft.inputs)
        && let Some(replacement) = draft.state.find_run(replacement).cloned()
    {
        supersede(draft, id, &replacement);
        draft.needs_replan = true;
    }
}

/// Ends a run in progress without a verdict. Its members keep the revision until `next` reaches them.
pub(super) fn supersede(draft: &mut Draft<'_>, id: RunId, next: &Run) {
    let Some(run) = draft.state.find_run_mut(id) else { return };
    let message = format!(
        "Run {} (revision {}) superseded by run {} (revision {})",
        run.number,
        run.revision.short(),
        next.number,
        next.revision.short()
    );
    run.supersede(draft.inputs.now);
    let revision = run.revision.clone();
    draft.state.record_event(&revision, RevisionEvent::RunStopped);
    draft.discard_tally();
    draft.emit_run_event(id, EventKind::Normal, "Superseded", &message);
}

/// Makes one transition of a run, and returns whether another may follow.
fn try_advance(draft: &mut Draft<'_>, id: RunId) -> bool {
    let Some(view) = draft.run_view(id).filter(|view| view.run.is_progressing()) else { return false };
    let Ok(rollout) = may_advance(view) else { return false };
    // The members that the stage was repeated for have left, or have their old labels again.
    if view.run.stage().is_repeated && view.run.stage().untested == 0 {
        // The pod canaries of those members are abandoned, and must roll back before the stage ends (rule 89).
        if check_canary_removals(view.rollout).is_err() {
            return false;
        }
        draft.update_run(id, |run, _| run.leave_stage());
        draft.needs_replan = true;
        if !start_next_stage(draft, id) {
            mark_succeeded(draft, id);
        }
        return true;
    }
    // The stage has admitted no member, and it is empty or a skipped stage before it has gained members.
    if view.run.admitted.is_empty() && view.run.next_stage().is_some_and(|next| next != view.run.stage_index) {
        draft.needs_replan = true;
        return start_next_stage(draft, id);
    }
    if let Some((canary, replacement)) = find_replacement(view, rollout) {
        replace_canary(draft, id, &canary, replacement);
        return true;
    }
    let has_pause = view.run.phase == RunPhase::Updating && view.run.pause_seconds() > 0;
    let is_empty = view.run.stage().members == 0;
    match may_end_phase(view) {
        // The members of the current stage have left, and no other stage is due (rule 54).
        Ok(()) if is_empty => mark_succeeded(draft, id),
        Ok(()) if has_pause => gate::start_timer(draft, id),
        Ok(()) => {
            record_pass(draft, id);
            finish_step(draft, id);
        }
        Err(WaitingOn::Approval { .. }) => {
            record_pass(draft, id);
            if !actions::approve_step(draft, id) {
                request_approval(draft, id);
                return false;
            }
            finish_step(draft, id);
        }
        // An earlier run was approved and now occupies the stage, so this run stops asking for approval.
        Err(WaitingOn::StageBusy { .. }) => {
            draft.update_run(id, |run, _| run.phase = RunPhase::Updating);
            return false;
        }
        Err(_) => return false,
    }
    true
}

/// Returns a cordoned or unreachable member that the stage has admitted but not updated, and the next available one (rule 24).
fn find_replacement(view: RunView<'_>, rollout: &Rollout) -> Option<(MemberName, MemberName)> {
    let run = view.run;
    let RolloutView { state, inputs, .. } = view.rollout;
    if run.phase != RunPhase::Updating || view.stage(run.stage_index).assigned > 0 {
        return None;
    }
    let cordoned = view.in_stage(run.stage_index, Category::Cordoned);
    let unreachable = view.in_stage(run.stage_index, Category::UnreachableUnassigned);
    Canaries { run, rollout, plan: &state.plan, state, inputs }.find_replacement(cordoned.chain(unreachable))
}

fn replace_canary(draft: &mut Draft<'_>, id: RunId, canary: &MemberName, replacement: MemberName) {
    let cause = if draft.inputs.is_cordoned(canary) { "cordoned" } else { "unreachable" };
    let message = format!("Cluster {replacement} replaces {cause} cluster {canary} as a canary");
    draft.emit_run_event(id, EventKind::Normal, "CanaryReplaced", &message);
    draft.update_run(id, |run, _| swap_canary(run, canary, replacement));
}

/// Enters the next stage and starts its first step. Returns `false` if no stage is left.
pub(super) fn start_next_stage(draft: &mut Draft<'_>, id: RunId) -> bool {
    let Some(index) = draft.state.find_run(id).and_then(Run::next_stage) else { return false };
    skip_empty_stages(draft, id, index);
    let inputs = draft.inputs;
    let entered = draft.update_run(id, |run, state| {
        run.enter_stage(index);
        count_members(run, &state.plan, state, inputs);
        plan_contents(run, state, inputs);
        // If v2 still occupies the stage, v3 waits at its entry, and no Event says that the stage has started.
        may_enter_stage(run, state, inputs).ok().map(|()| run.stage().clone())
    });
    if draft.state.find_run(id).is_some_and(|run| run.stage().is_repeated) {
        report_restart(draft, id);
    } else if let Some(stage) = entered.flatten().filter(|stage| !stage.name.is_empty() && stage.members > 0) {
        let message = format!("Stage {} started with {}", stage.name, format::clusters(stage.members));
        draft.emit_run_event(id, EventKind::Normal, "StageStarted", &message);
    }
    start_step(draft, id, 1);
    true
}

/// Restarts the current stage if it has gained untested content since its first step (rule 80).
pub(super) fn restart_for_untested_content(draft: &mut Draft<'_>, id: RunId) {
    let inputs = draft.inputs;
    if draft.update_run(id, |run, state| plan_contents(run, state, inputs)) == Some(true) {
        draft.update_run(id, |run, state| {
            run.enter_stage(run.stage_index);
            count_members(run, &state.plan, state, inputs);
            plan_contents(run, state, inputs);
        });
        report_restart(draft, id);
        start_step(draft, id, 1);
    }
}

/// Emits an Event that names the untested content for which the current stage runs again.
fn report_restart(draft: &mut Draft<'_>, id: RunId) {
    let Some(run) = draft.state.find_run(id) else { return };
    let Some(cause) = describe_untested(run, run.stage_index, &draft.state, draft.inputs) else { return };
    let message = format!("Steps restarted{}: {cause}", format::in_stage(run.stage_name()));
    draft.emit_run_event(id, EventKind::Normal, "StageRestarted", &message);
}

/// Marks the empty stages before index `end` as skipped.
fn skip_empty_stages(draft: &mut Draft<'_>, id: RunId, end: usize) {
    let Some(run) = draft.state.find_run_mut(id) else { return };
    let mut events = Vec::new();
    for (stage, spec) in run.stages.iter_mut().zip(&run.pipeline.stages).take(end) {
        if stage.members > 0 || matches!(stage.phase, StagePhase::Succeeded | StagePhase::Skipped) {
            continue;
        }
        stage.phase = StagePhase::Skipped;
        // No user wrote the implicit stage, and the successor of an accepted run would repeat that run's Events.
        if stage.name != IMPLICIT_STAGE && run.acceptance.is_none() {
            let message = format!("Stage {} skipped: it has no clusters. It runs when it gains clusters.", stage.name);
            events.push((if spec.optional { EventKind::Normal } else { EventKind::Warning }, message));
        }
    }
    for (kind, message) in events {
        draft.emit_run_event(id, kind, "StageSkipped", &message);
    }
}

/// Admits the members of the current step: at least `min_members`, unless the stage is empty, is busy or waits for its
/// `approvalBefore`.
pub(super) fn start_step(draft: &mut Draft<'_>, id: RunId, min_members: usize) {
    let inputs = draft.inputs;
    let message = draft.update_run(id, |run, state| {
        run.gating.is_full_update_approved = false;
        may_enter_stage(run, state, inputs).ok()?;
        let admitted_before = run.admitted.len();
        if run.step_size() == 0 {
            return None;
        }
        let added = admit(run, run.step_size().max(min_members), &state.plan, state, inputs);
        // A step that only continues is announced again only if it gains members. It continues if it replaces failed
        // members, which raises `min_members`, or if it follows an explicit step to 100%.
        let is_continued = min_members > 1 || (run.is_past_steps() && !run.stage_spec().has_implicit_step());
        let is_silent = (is_continued && run.admitted.len() == admitted_before) || state.header.rebuilt_at.is_some();
        (!is_silent).then(|| describe_step(run, added))
    });
    if let Some(message) = message.flatten() {
        draft.emit_run_event(id, EventKind::Normal, "StepStarted", &message);
    }
}

/// Describes the step that has just started. `added` of the members that it admitted lack the revision.
fn describe_step(run: &Run, added: usize) -> String {
    let stage = run.stage();
    let limits = [(stage.failure_limit(), "fail"), (run.unreachable_limit(), "be unreachable")];
    let tolerated: Vec<String> =
        limits.iter().filter(|(limit, _)| *limit > 0).map(|(limit, verb)| format!(", {limit} may {verb}")).collect();
    let pods = run.step_pods().map(|pods| format!(", {pods} of the pods in each")).unwrap_or_default();
    format!(
        "Step {} of {} started{}: {}% covers {} of {} ({added} new){pods}; at most {} updating at once{}{}",
        run.step_number(),
        run.stage_spec().step_count(),
        format::in_stage(&stage.name),
        run.weight().percent(),
        run.admitted.len(),
        format::clusters(stage.step_members()),
        stage.concurrency_limit(),
        tolerated.concat(),
        if run.needs_approval() { "; requires approval" } else { "" }
    )
}

/// Records the evidence on which a pause or soak has ended, and what it has skipped.
fn record_pass(draft: &mut Draft<'_>, id: RunId) {
    let Some(run) = draft.state.find_run(id) else { return };
    let is_in_pause = run.phase.clock().is_some();
    let ends_without_gate = run.is_past_steps() && run.gating.gate.is_none();
    if !is_in_pause && !ends_without_gate {
        return;
    }
    let (gaps, evidence) = {
        let gate = GateReport::of(run, &draft.state, draft.inputs);
        (describe_gaps(run, gate.unmeasured()), describe_outcome(gate.outcome()).filter(|_| is_in_pause))
    };
    let Some(run) = draft.state.find_run_mut(id) else { return };
    if is_in_pause {
        run.gating.passed_in_stage = run.stage_name().clone();
    }
    let unmeasured = gaps.notes.join("; ");
    let is_total = gaps.is_total;
    if let Some(stage) = run.stages.get_mut(run.stage_index) {
        stage.gaps = gaps;
    }
    let Some(evidence) = evidence else { return };
    if is_total {
        return draft.emit_run_event(id, EventKind::Warning, "NotMeasured", &format!("Not measured: {unmeasured}"));
    }
    let text = if unmeasured.is_empty() { evidence } else { format!("{evidence}; not measured: {unmeasured}") };
    let message = format!("Gate passed: {text}");
    run.gating.pass_evidence = text;
    run.gating.passed_at = draft.inputs.now;
    draft.emit_run_event(id, EventKind::Normal, "GatePassed", &message);
}

/// Makes a run wait for approval, and emits the Event once.
fn request_approval(draft: &mut Draft<'_>, id: RunId) {
    let assigned = draft.run_view(id).map_or(0, |view| view.total().assigned);
    let name = draft.state.header.name.clone();
    let Some(run) = draft.state.find_run_mut(id).filter(|run| run.phase != RunPhase::AwaitingApproval) else { return };
    run.gating.ended_at = run.phase.ends_at().unwrap_or(run.gating.ended_at);
    run.phase = RunPhase::AwaitingApproval;
    let Some(run) = draft.state.find_run(id) else { return };
    let message = WaitingOn::approval(run, assigned, &draft.state).message_with_steps(&name, draft.inputs);
    draft.emit_run_event(id, EventKind::Normal, Reason::ApprovalRequired, &message);
}

/// Starts the next step, or passes the stage after its last one.
fn finish_step(draft: &mut Draft<'_>, id: RunId) {
    let healthy = draft.run_view(id).map_or(0, |view| view.evidence());
    let Some(run) = draft.state.find_run_mut(id) else { return };
    run.phase = RunPhase::Updating;
    if !run.is_past_steps() {
        // Step 0 is the `approvalBefore`. A successor can inherit a stage in which every member has failed, which is
        // judged once its first step starts.
        draft.needs_replan |= run.step_number() == 0 && run.stage().failures > 0;
        let had_pod_limit = run.step_pods().is_some();
        run.step += 1;
        // A member whose pod canary satisfied the last step may need a promotion in this one.
        if had_pod_limit {
            draft.discard_tally();
        }
        return start_step(draft, id, 1);
    }
    let name = run.stage_name().clone();
    let inputs = draft.inputs;
    draft.update_run(id, |run, state| pass_stage(run, state, inputs));
    draft.needs_replan = true;
    draft.discard_tally();
    if !name.is_empty() {
        let message = format!("Stage {name} succeeded: {} healthy", format::clusters(healthy));
        draft.emit_run_event(id, EventKind::Normal, Reason::StageSucceeded, &message);
    }
    if !start_next_stage(draft, id) {
        mark_succeeded(draft, id);
    }
}

/// Ends a run that has no stage left, and accepts its revision.
pub(super) fn mark_succeeded(draft: &mut Draft<'_>, id: RunId) {
    let now = draft.inputs.now;
    skip_empty_stages(draft, id, usize::MAX);
    let Some((reason, message)) = draft.run_view(id).map(describe_success) else { return };
    // A successor of the accepted run keeps its acceptance, so its rollback window does not start over.
    if draft.state.accepted_run().is_none_or(|accepted| accepted.id != id) {
        accept(draft, id);
    }
    draft.update_run(id, |run, _| {
        let is_late_release = run.was_no_op() && run.effect == Effect::Changed && !run.admitted.is_empty();
        run.leave_stage();
        // A cluster that joined after a no-op may have passed an analysis. Its update gets a rollback window (rule 94).
        if let Some(acceptance) = &mut run.acceptance {
            acceptance.is_unmeasured &= run.gating.passed_at == Timestamp::EPOCH;
            if is_late_release {
                acceptance.at = now;
                acceptance.has_late_release = true;
            }
        }
        // A successor that had no stage left to enter has no gate yet. It takes that of the last stage with members.
        if run.gating.gate.is_none() {
            let last = run.stages.iter().rposition(|stage| stage.has_succeeded() && stage.members > 0);
            run.stage_index = last.unwrap_or(run.stage_index);
            run.gating.gate = run.build_gate(run.stage_index);
        }
        run.step = run.stage_spec().steps.len();
        run.phase = RunPhase::Succeeded;
        run.finished_at = Some(now);
    });
    let number = draft.state.find_run(id).map_or(RunNumber::NONE, |run| run.number);
    let suffix = draft.state.find_run(id).map_or("", Run::unmeasured_suffix);
    let header = &mut draft.state.header;
    header.settled_run = header.settled_run.max(number);
    header.superseded_runs = 0;
    draft.needs_replan = true;
    draft.emit_run_event(id, EventKind::Normal, reason, &format!("{message}{suffix}"));
    window::sync_window(draft);
}

/// Returns the reason and the message of the Event for a run that is about to succeed.
fn describe_success(view: RunView<'_>) -> (Reason, String) {
    let RunView { run, rollout } = view;
    let state = rollout.state;
    let number = run.number;
    let revision = run.revision.short();
    // After a revert to v1, or an edit after its success, the successor of v1 may end without entering a stage.
    if run.is_accepted() && run.gating.gate.is_none() && run.admitted.is_empty() {
        let reason = if run.effect == Effect::Changed { Reason::Succeeded } else { Reason::NothingToDo };
        return (reason, format!("Run {number} succeeded: accepted revision {revision} has no stage left to pass"));
    }
    let skipped = format::skipped_suffix(&state.skipped_members());
    if run.was_no_op() && !run.is_accepted() {
        let total = format::clusters(state.plan.len());
        let message = format!("Run {number} changed nothing: {total} already ran revision {revision}{skipped}");
        return (Reason::NothingToDo, message);
    }
    let total = format::clusters(view.total().healthy);
    let (cordoned, mut unreachable): (Vec<&MemberName>, Vec<&MemberName>) = view
        .pending_members()
        .into_iter()
        .partition(|name| rollout.inputs.is_blocked_by_cordon(name, state.phase_in(run, name)));
    unreachable.retain(|name| rollout.inputs.is_unreachable(name));
    let details = [
        format::partial_suffix(&state.partial_members(run)),
        format::retried_suffix(&state.retried_members(run)),
        format::tolerated_suffix(&state.failed_members(run)),
        format::deferred_suffix(&unreachable, &cordoned),
        skipped,
    ]
    .concat();
    if run.effect == Effect::Changed || run.failures() > 0 {
        return (Reason::Succeeded, format!("Run {number} succeeded: {total} healthy at revision {revision}{details}"));
    }
    (Reason::NothingToDo, format!("Run {number} changed nothing: {total} already ran revision {revision}{details}"))
}

/// Makes a run the accepted one. Only the one that was accepted before remains to fall back to.
fn accept(draft: &mut Draft<'_>, id: RunId) {
    let Some(run) = draft.state.find_run(id).cloned() else { return };
    // If v3 has overtaken v2 in a pipeline and succeeded, v2 must not go on to replace it.
    for earlier in draft.active_run_ids().into_iter().filter(|other| *other < id) {
        supersede(draft, earlier, &run);
    }
    let acceptance = Acceptance {
        at: draft.inputs.now,
        min_window_seconds: window::min_seconds(&run),
        is_unmeasured: run.gating.passed_at == Timestamp::EPOCH,
        ..Acceptance::default()
    };
    window::close_window(draft, &format!(", because run {} has succeeded", run.number));
    let previous = draft.state.accepted_run().map(|run| run.id);
    for other in draft.state.runs.iter_mut().filter(|other| Some(other.id) != previous) {
        other.acceptance = (other.id == id).then_some(acceptance);
    }
    draft.state.record_event(&run.revision, RevisionEvent::Accepted);
    draft.state.prune_runs();
    draft.discard_tally();
}
