//! The `Rollback` action rejects a revision, during its run or after it. `Abort` is the same action, limited to a run in
//! progress (rule 57). Both apply regardless of `rollback.mode`.

use super::{
    ActionProgress, ActionResult, Rejection, check_not_deleted, check_revision, check_rollout, format_author,
    format_reason, hold_to_release, target_run,
};
use crate::decide::draft::Draft;
use crate::decide::reject::{quarantine, reject, reject_accepted};
use crate::holds::may_end_phase;
use crate::progress::view::RolloutView;
use crate::{ActionInfo, Cause, EventKind, RunId, RunPhase, WaitingOn, waiting_on};

/// The maximum length of the stored description of the run's problem.
const MAX_PROBLEM_CHARS: usize = 360;

pub(super) fn handle_abort(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    let run = target_run(draft, action)?;
    check_revision(action, &run.revision, "the run")?;
    // An abort names its run, so repeating it is safe. It may have been created while the store was being rebuilt.
    let is_rebuilt = draft.state.header.rebuilt_at.is_some();
    let number = run.number;
    let rejection = match run.phase {
        _ if run.is_progressing() => return Ok(abort(draft, run.id, action)),
        // A store loss has interrupted the rollback, so the abort only has to let it continue.
        RunPhase::RollingBack if is_rebuilt => {
            draft.state.header.rebuilt_at = None;
            let effect = "The rollback continues.";
            draft.emit_event(
                EventKind::Warning,
                "Aborted",
                &format!("Run {number} aborted {}. {effect}", format_author(action)),
            );
            return Ok(ActionProgress::Applied(effect.to_owned()));
        }
        RunPhase::RollingBack => "is already rolling back. Wait for the rollback to finish.",
        RunPhase::Succeeded => "has already succeeded. To roll it back, use the rollback command.",
        _ => "was already rolled back, so there is nothing to abort",
    };
    Err(Rejection(format!("Run {number} {rejection}")))
}

pub(super) fn handle_rollback(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    check_rollout(draft, action)?;
    hold_to_release(draft, action)?;
    let state = &draft.state;
    let revision = &action.spec.revision;
    if state.header.revisions.is_quarantined(revision) {
        return Ok(ActionProgress::Repeated(format!("Revision {} is already rejected.", revision.short())));
    }
    let mut runs =
        state.runs.iter().filter(|run| run.revision == *revision && (run.is_accepted() || !run.is_rolled_back()));
    let Some(run) = runs.next_back() else { return reject_without_run(draft, action) };
    if run.acceptance.is_some_and(|acceptance| acceptance.is_reinstated) && state.accepted_revision() == Some(revision)
    {
        return Err(Rejection(format!(
            "Revision {revision} is the result of a rollback, and no earlier state is kept. To roll out an earlier revision, use undo."
        )));
    }
    // Users of `kubectl rollout undo --to-revision` may name the revision that they want back.
    if run.is_accepted()
        && state.accepted_revision() != Some(revision)
        && !state.members.values().any(|record| record.content.revisions().any(|one| one == revision))
    {
        return Err(Rejection(format!(
            "No cluster runs revision {revision}. Name the revision to reject, not the one to return to. To roll out an earlier revision, use undo."
        )));
    }
    if action.spec.run < run.id {
        return Err(Rejection(format!(
            "The action is for run {}, but the revision has run again as run {}. Check that run and create a new action for it.",
            action.spec.run, run.number
        )));
    }
    let id = run.id;
    if !run.is_accepted() {
        return Ok(abort(draft, id, action));
    }
    draft.state.header.rebuilt_at = None;
    let message = format!("requested {}", format_author(action));
    Ok(ActionProgress::Applied(reject_accepted(draft, id, Cause::User(action.spec.user.clone()), &message)))
}

/// Rejects a revision whose run is no longer kept, although members may still have it.
fn reject_without_run(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    let revision = &action.spec.revision;
    if !draft.state.standing(revision).is_unaccepted() {
        return Err(Rejection(format!(
            "Revision {revision} is neither in progress nor the accepted revision. To roll out an earlier revision, use undo."
        )));
    }
    quarantine(draft, revision);
    draft.state.header.rebuilt_at = None;
    let effect = format!("Revision {} is quarantined, and its clusters are being rolled back.", revision.short());
    draft.emit_event(
        EventKind::Warning,
        "RollbackStarted",
        &format!("Rollback requested {}. {effect}", format_author(action)),
    );
    Ok(ActionProgress::Applied(effect))
}

/// Rejects a run that has not succeeded. Its problem at the time is stored, so that the status and the history can explain why.
fn abort(draft: &mut Draft<'_>, id: RunId, action: &ActionInfo) -> ActionProgress {
    let number = draft.state.find_run(id).map_or(0, |run| run.number);
    let waiting = if number == draft.state.header.runs_started {
        waiting_on(&draft.state, draft.inputs)
    } else {
        let view = draft.run_view(id).filter(|view| view.run.is_progressing());
        // The view of a decision omits the names of the members.
        view.and_then(|view| may_end_phase(RolloutView { is_for_decision: false, ..view.rollout }.of(view.run)).err())
    };
    let problem = waiting.as_ref().and_then(WaitingOn::describe_problem);
    let problem = problem.map(|text| format!("; at the time, {}", crds::shorten_message(&text, MAX_PROBLEM_CHARS)));
    let user = &action.spec.user;
    let message = format!("aborted by {user}{}{}", format_reason(action), problem.unwrap_or_default());
    draft.state.header.rebuilt_at = None;
    let effect = reject(draft, id, Cause::User(user.clone()), &message);
    draft.emit_run_event(
        id,
        EventKind::Warning,
        "Aborted",
        &format!("Run {number} aborted {}. {effect}", format_author(action)),
    );
    ActionProgress::Applied(effect)
}
