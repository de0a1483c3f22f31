//! The `Rollback` action rolls back a run that has succeeded (rule 57).

use super::{
    ActionProgress, ActionResult, Rejection, check_not_deleted, check_revision, check_rollout, format_author,
    hold_to_release,
};
use crate::decide::draft::Draft;
use crate::decide::late_rollback::roll_back_last_success;
use crate::{ActionInfo, RunFailure};

pub(super) fn handle_rollback(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    check_rollout(draft, action)?;
    hold_to_release(draft, action)?;
    let Some(run) = draft.state.successful_run() else {
        let next_step = match draft.active_run() {
            Some(run) => format!("To roll back run {}, which is in progress, abort it.", run.number),
            None if draft.state.header.accepted_revision.is_none() => "To continue, apply a new revision.".to_owned(),
            None => "To roll out an earlier revision, use undo.".to_owned(),
        };
        return Err(Rejection(format!(
            "No successful run can be rolled back. That is possible only once, and until the next run updates a cluster. {next_step}"
        )));
    };
    check_revision(action, &run.revision, "the last successful run")?;
    if action.spec.run < run.number {
        return Err(Rejection(format!(
            "The action is for run {}, but the last successful run is {}. Check that run and create a new action for it.",
            action.spec.run, run.number
        )));
    }
    draft.state.header.hold = None;
    let cause = format!("requested {}", format_author(action));
    Ok(ActionProgress::Applied(roll_back_last_success(draft, &cause, RunFailure::default())))
}
