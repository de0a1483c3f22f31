//! The `Abort` action ends a run and rolls back the whole fleet, regardless of the rollback mode and scope.
//!
//! The handler changes the [`Draft`], the decision under construction.

use super::{
    ActionProgress, ActionResult, Rejection, check_not_deleted, check_revision, format_author, format_reason,
    hold_to_release, target_run,
};
use crate::decide::draft::Draft;
use crate::decide::failures;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::{ActionInfo, RunPhase, WaitingOn, waiting_on};

/// The maximum length of the stored description of the run's problem.
const MAX_PROBLEM_CHARS: usize = 360;

pub(super) fn handle_abort(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    let run = target_run(draft, action)?.clone();
    check_revision(action, &run.revision, "the run")?;
    let on_hold = hold_to_release(draft, action)?.is_some();
    let (number, revision) = (run.number, run.revision.short());
    let rejection = match run.phase {
        _ if run.is_restoring() => {
            Some("restores the accepted revision, so there is nothing to roll back. To stop it, set another payload.")
        }
        RunPhase::Updating
        | RunPhase::Pausing(_)
        | RunPhase::AwaitingApproval
        | RunPhase::Soaking(_)
        | RunPhase::Finishing => None,
        RunPhase::RollingBack if on_hold => return Ok(resume_rollback(draft, action, number)),
        RunPhase::RollingBack => Some("is already rolling back. Wait for the rollback to finish."),
        RunPhase::Succeeded => Some("has already succeeded. To roll it back, use the rollback command."),
        RunPhase::Halted => {
            Some("has finished, and healthy clusters keep the revision. To undo it, restore the previous spec.")
        }
        RunPhase::RolledBack | RunPhase::Failed => Some("was already rolled back, so there is nothing to abort"),
    };
    if let Some(rejection) = rejection {
        return Err(Rejection(format!("Run {number} {rejection}")));
    }
    let abort_context = format_abort_context(draft, action);
    draft.state.header.hold = None;
    failures::stop_and_quarantine(draft, RunPhase::RollingBack);
    if let Some(run) = draft.run_mut(CampaignKind::Latest) {
        run.failure.aborted_by = Some(action.spec.user.clone());
        run.failure.abort_context = abort_context;
    }
    let effect =
        format!("All updated clusters are being rolled back. Revision {revision} is quarantined until it is retried.");
    draft.emit_event(
        EventKind::Warning,
        "Aborted",
        &format!("Run {number} aborted {}. {effect}", format_author(action)),
    );
    Ok(ActionProgress::Applied(effect))
}

/// Formats the user's reason for the abort and the problem that the run had at the time. Both are stored with the run,
/// so that the status and the history can explain the abort later.
fn format_abort_context(draft: &Draft<'_>, action: &ActionInfo) -> String {
    let problem = waiting_on(&draft.state, draft.inputs).as_ref().and_then(WaitingOn::describe_problem);
    let problem =
        problem.map(|problem| format!("; at the time, {}", crds::shorten_message(&problem, MAX_PROBLEM_CHARS)));
    format!("{}{}", format_reason(action), problem.unwrap_or_default())
}

/// Releases the hold on a rollback that a store loss interrupted. The run is already rolling back, so the abort only
/// has to let it continue.
fn resume_rollback(draft: &mut Draft<'_>, action: &ActionInfo, number: i64) -> ActionProgress {
    draft.state.header.hold = None;
    let effect = "The rollback continues.";
    draft.emit_event(
        EventKind::Warning,
        "Aborted",
        &format!("Run {number} aborted {}. {effect}", format_author(action)),
    );
    ActionProgress::Applied(effect.to_owned())
}
