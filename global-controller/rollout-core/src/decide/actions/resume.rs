//! The `Resume` action continues a run that is on hold, after a store loss, after an earlier revision was rejected, or
//! because a member reported that it would be unable to roll back.

use super::{
    ActionProgress, ActionResult, Rejection, check_not_deleted, check_revision, check_rollout, format_author,
    hold_to_release, target_run,
};
use crate::decide::draft::Draft;
use crate::model::decision::EventKind;
use crate::{ActionInfo, RollbackCheck};

pub(super) fn handle_resume(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    check_rollout(draft, action)?;
    let number = draft.state.header.runs_started;
    // After a store loss, recovery may have found only the run's number. There is then no revision to check, and an
    // action that names this number is accepted.
    if draft.state.run().is_some() || number != action.spec.run {
        let run = target_run(draft, action)?;
        check_revision(action, &run.revision, "the run")?;
    }
    if !hold_to_release(draft, action)? {
        if let Some(hold) = draft.state.header.revision_hold.take() {
            let effect = format!("The revisions that were submitted after {} continue.", hold.rejected.short());
            draft.emit_event(
                EventKind::Normal,
                "Resumed",
                &format!("Rollout resumed {}. {effect}", format_author(action)),
            );
            return Ok(ActionProgress::Applied(effect));
        }
        let number = action.spec.run;
        if let Some(run) = draft
            .state
            .runs
            .iter_mut()
            .find(|run| run.number == number && matches!(run.rollback_check, RollbackCheck::Rejected { .. }))
        {
            run.rollback_check = RollbackCheck::Waived;
            let effect = "The run continues. A rollback will leave behind any changes that cannot be reverted.";
            draft.emit_event(
                EventKind::Normal,
                "Resumed",
                &format!("Run {number} resumed {}. {effect}", format_author(action)),
            );
            return Ok(ActionProgress::Applied(effect.to_owned()));
        }
        return Err(Rejection(format!(
            "Run {number} is not waiting for an operator's decision, so there is nothing to resume. To end a manual pause, set spec.paused to false."
        )));
    }
    draft.state.header.rebuilt_at = None;
    let effect = "The run continues by restarting its current step or finishing its rollback.";
    draft.emit_event(
        EventKind::Normal,
        "Resumed",
        &format!("Run {number} resumed {}. {effect}", format_author(action)),
    );
    Ok(ActionProgress::Applied(effect.to_owned()))
}
