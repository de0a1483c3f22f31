//! The `Rollback` action rejects a revision, during its run or after it. `Abort` is the same action, limited to a run
//! in progress (rule 57). Both apply regardless of `rollback.mode`.

use super::{
    ActionProgress, ActionResult, check_not_before_store_loss, check_rollout, format_author, format_reason, target_run,
};
use crate::action_checks::{
    AbortEffect, Rejection, RollbackEffect, check_abort, check_not_deleted, check_revision, check_rollback,
};
use crate::common::{RunId, RunNumber};
use crate::decide::draft::Draft;
use crate::decide::reject::{quarantine, reject, reject_accepted};
use crate::holds::may_end_phase;
use crate::model::{ActionInfo, Cause, EventKind, MemberRecord, check_action_target};
use crate::planning::image_holds::record_rolled_back_images;
use crate::progress::view::RolloutView;
use crate::status::reason::waiting_on;
use crate::waiting::WaitingOn;

/// The maximum length of the stored description of the run's problem.
const MAX_PROBLEM_CHARS: usize = 360;

pub(super) fn handle_abort(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft.inputs)?;
    let run = target_run(draft, action)?;
    check_revision(&action.spec.revision, &run.revision, "the run")?;
    // An abort names its run, so repeating it is safe. It may have been created while the store was being rebuilt.
    match check_abort(run, &draft.state)? {
        AbortEffect::RejectRun => Ok(abort(draft, run.id, action)),
        AbortEffect::ContinueRollback => {
            let effect = "The rollback continues.";
            let message = format!("Run {} aborted {}. {effect}", run.number, format_author(action));
            draft.state.header.rebuilt_at = None;
            draft.emit_event(EventKind::Warning, "Aborted", &message);
            Ok(ActionProgress::Applied(effect.to_owned()))
        }
    }
}

pub(super) fn handle_rollback(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft.inputs)?;
    check_rollout(draft, action)?;
    check_not_before_store_loss(draft, action)?;
    let revision = &action.spec.revision;
    let run = match check_rollback(revision, &draft.state)? {
        RollbackEffect::AlreadyRejected => {
            return Ok(ActionProgress::Repeated(format!("Revision {} is already rejected.", revision.short())));
        }
        RollbackEffect::RejectRevision => {
            check_restored_scopes(draft, action)?;
            return Ok(reject_without_run(draft, action));
        }
        RollbackEffect::RejectRun(run) => run,
    };
    // If v2 was rolled back in run 4 and retried as run 6, a late action for run 4 must not reject run 6.
    if run.id.started_after(RunNumber::new(action.spec.run)) {
        return Err(Rejection(format!(
            "The action is for run {}, but the revision has run again as run {}. Check that run and create a new action for it.",
            action.spec.run, run.number
        )));
    }
    let id = run.id;
    if !run.is_accepted() {
        return Ok(abort(draft, id, action));
    }
    check_restored_scopes(draft, action)?;
    draft.state.header.rebuilt_at = None;
    let message = format!("requested {}", format_author(action));
    let effect = reject_accepted(draft, id, Cause::User(action.spec.user.clone()), &message);
    record_rolled_back_images(&mut draft.state, revision, draft.inputs);
    Ok(ActionProgress::Applied(effect))
}

/// Checks that the action's creator was authorized for the earlier revisions that members would return to (rule 44).
fn check_restored_scopes(draft: &Draft<'_>, action: &ActionInfo) -> Result<(), Rejection> {
    let state = &draft.state;
    let previous = state.members.values().filter_map(MemberRecord::previous_revision);
    let restored = state.rollback_scopes(&state.deployed_scopes(), previous).union(&draft.inputs.hub.scopes);
    check_action_target(&action.spec, &state.header.name, &restored).map_err(|mismatch| Rejection(mismatch.0))
}

/// Rejects a revision whose run is no longer kept, although members may still have it.
fn reject_without_run(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionProgress {
    let revision = &action.spec.revision;
    quarantine(draft, revision);
    record_rolled_back_images(&mut draft.state, revision, draft.inputs);
    draft.state.header.rebuilt_at = None;
    let effect = format!("Revision {} is quarantined, and its clusters are being rolled back.", revision.short());
    let message = format!("Rollback requested {}. {effect}", format_author(action));
    draft.emit_event(EventKind::Warning, "RollbackStarted", &message);
    ActionProgress::Applied(effect)
}

/// Rejects a run that has not succeeded. Its problem at the time is stored, so that the status and the history can
/// explain why.
fn abort(draft: &mut Draft<'_>, id: RunId, action: &ActionInfo) -> ActionProgress {
    let number = draft.state.find_run(id).map_or(RunNumber::NONE, |run| run.number);
    // `waiting_on` describes the latest run. An earlier run of a pipeline has its own reason.
    let waiting = if number == draft.state.header.runs_started {
        waiting_on(&draft.state, draft.inputs)
    } else {
        let view = draft.run_view(id).filter(|view| view.run.is_progressing());
        // The view of a decision omits the names of the members.
        view.and_then(|view| may_end_phase(RolloutView { is_for_decision: false, ..view.rollout }.of(view.run)).err())
    };
    let problem = waiting.as_ref().and_then(WaitingOn::describe_problem).map(|text| crds::strip_log_hints(&text));
    let problem = problem.map(|text| format!("; at the time, {}", crds::shorten_message(&text, MAX_PROBLEM_CHARS)));
    let user = &action.spec.user;
    let reason = format!("aborted by {user}{}{}", format_reason(action), problem.unwrap_or_default());
    draft.state.header.rebuilt_at = None;
    let effect = reject(draft, id, Cause::User(user.clone()), &reason);
    record_rolled_back_images(&mut draft.state, &action.spec.revision, draft.inputs);
    let message = format!("Run {number} aborted {}. {effect}", format_author(action));
    draft.emit_run_event(id, EventKind::Warning, "Aborted", &message);
    ActionProgress::Applied(effect)
}
