//! The `Approve` action lets a step continue after its pause.

use crds::{ActionKind, ActionOutcome};

use super::{
    ActionProgress, ActionResult, MAX_ACTIONS_PER_DECISION, Rejection, check_not_deleted, check_revision,
    format_author, is_handled, record_outcome, remaining_capacity, target_run,
};
use crate::common::format;
use crate::decide::authors::record_action;
use crate::decide::draft::Draft;
use crate::model::decision::EventKind;
use crate::{ActionInfo, RunId};

/// Checks that an approval can still apply. A valid approval stays pending while the step waits for anything else, so
/// it is neither lost nor applied early.
pub(super) fn check_approval(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    check_applicable(draft, action)?;
    Ok(ActionProgress::Pending)
}

/// Applies the pending approvals for the current step of a run, and returns whether there were any.
///
/// Call this only after the pause has ended and all other checks have passed. An approval must not override them.
pub(in crate::decide) fn approve_step(draft: &mut Draft<'_>, id: RunId) -> bool {
    let is_applicable = |action: &&ActionInfo| {
        let is_new_approval = action.spec.action == ActionKind::Approve && !is_handled(draft, action);
        is_new_approval
            && check_applicable(draft, action).is_ok()
            && target_run(draft, action).is_ok_and(|run| run.id == id)
    };
    let limit = remaining_capacity(draft).min(MAX_ACTIONS_PER_DECISION);
    let approvals: Vec<&ActionInfo> = draft.inputs.actions.iter().filter(is_applicable).take(limit).collect();
    for action in &approvals {
        let (run, step) = (action.spec.run, format::capitalize(&format::step(&action.spec.stage, action.spec.step)));
        draft.emit_run_event(
            id,
            EventKind::Normal,
            "Approved",
            &format!("{step} of run {run} approved {}", format_author(action)),
        );
        record_action(&mut draft.state, &action.spec, draft.inputs.now);
        record_outcome(draft, action, ActionOutcome::Applied, &format!("{step} is approved, and the run continues"));
    }
    !approvals.is_empty()
}

fn check_applicable(draft: &Draft<'_>, action: &ActionInfo) -> Result<(), Rejection> {
    let run = target_run(draft, action)?;
    check_revision(action, &run.revision, "the run")?;
    let number = run.number;
    if !run.is_progressing() {
        return Err(Rejection(format!("Run {number} is no longer progressing, so there is nothing to approve")));
    }
    let step_number = format::status_count(run.step_number());
    let step = format::step(run.stage_name(), step_number);
    if (action.spec.stage.as_str(), action.spec.step) != (run.stage_name(), step_number) {
        let requested = format::step(&action.spec.stage, action.spec.step);
        return Err(Rejection(format!(
            "The approval is for {requested}, but run {number} is at {step}. Check that step and approve it if required."
        )));
    }
    if run.needs_approval() {
        return Ok(());
    }
    if run.is_past_steps() && !run.stage_spec().has_implicit_step() {
        return Err(Rejection(format!(
            "Only the soak of run {number} remains{}, so there is nothing to approve",
            format::in_stage(run.stage_name())
        )));
    }
    Err(Rejection(format!(
        "{} of run {number} does not set approval: Required, so it continues automatically",
        format::capitalize(&step)
    )))
}
