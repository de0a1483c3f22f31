//! The `Approve` action lets a step continue after its pause.

use crds::{ActionKind, ActionOutcome};

use super::{
    ActionProgress, ActionResult, MAX_ACTIONS_PER_DECISION, format_author, is_handled, record_outcome,
    remaining_capacity, target_run, was_created_before,
};
use crate::action_checks::{Rejection, awaits_full_update_since, check_approve, check_not_deleted, check_revision};
use crate::common::{RunId, StageName, format};
use crate::decide::authors::record_action;
use crate::decide::draft::Draft;
use crate::model::{ActionInfo, EventKind, Run};

/// Checks that an approval can still apply. A valid approval stays pending while the step waits for anything else, so
/// it is neither lost nor applied early.
pub(super) fn check_approval(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft.inputs)?;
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
        let run = action.spec.run;
        let step = format::capitalize(&format::step(&StageName::from(&action.spec.stage), action.spec.step));
        let message = format!("{step} of run {run} approved {}", format_author(action));
        draft.emit_run_event(id, EventKind::Normal, "Approved", &message);
        record_action(&mut draft.state, &action.spec, draft.inputs.now);
        record_outcome(draft, action, ActionOutcome::Applied, &format!("{step} is approved, and the run continues"));
    }
    !approvals.is_empty()
}

/// Applies an approval that answers the hold `PodCanaryUnsupported` (rule 9). Any other stays pending for the end of
/// its step.
pub(super) fn approve_full_update(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionProgress {
    let id = match target_run(draft, action) {
        Ok(run) if answers_hold(draft, run, action) => run.id,
        _ => return ActionProgress::Pending,
    };
    draft.update_run(id, |run, _| run.gating.is_full_update_approved = true);
    let effect = "The step updates all pods of the clusters that cannot have a pod canary. Its end and later steps still need their approvals.";
    let message = format!("Full update approved {}. {effect}", format_author(action));
    draft.emit_run_event(id, EventKind::Normal, "Approved", &message);
    ActionProgress::Applied(effect.to_owned())
}

/// Returns whether an approval is for the current step, and was created while it held with `PodCanaryUnsupported`.
fn answers_hold(draft: &Draft<'_>, run: &Run, action: &ActionInfo) -> bool {
    let spec = &action.spec;
    let is_at_step = *run.stage_name() == spec.stage && format::status_count(run.step_number()) == spec.step;
    // A user who approves the step in advance expects its canary to be tested first.
    let is_after_hold =
        awaits_full_update_since(run, &draft.state).is_some_and(|since| !was_created_before(action, since));
    run.revision == spec.revision && is_at_step && is_after_hold
}

/// Checks that an approval names the revision of its run, and a step that can still be approved.
fn check_applicable(draft: &Draft<'_>, action: &ActionInfo) -> Result<(), Rejection> {
    let run = target_run(draft, action)?;
    check_revision(&action.spec.revision, &run.revision, "the run")?;
    check_approve(run, &StageName::from(&action.spec.stage), action.spec.step)
}
