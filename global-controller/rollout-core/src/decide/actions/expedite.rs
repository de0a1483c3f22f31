//! The `Expedite` action takes a revision past the queue, pauses and soaks (rule 59).

use super::{ActionProgress, ActionResult, Rejection, check_not_deleted, check_revision, check_rollout, format_reason};
use crate::decide::draft::Draft;
use crate::decide::gate;
use crate::model::decision::EventKind;
use crate::{ActionInfo, RunPhase};

pub(super) fn handle_expedite(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    check_rollout(draft, action)?;
    check_can_expedite(draft, action)?;
    let (revision, user) = (&action.spec.revision, format!("{}{}", action.spec.user, format_reason(action)));
    let effect = "It skips the queue, pauses, soaks and analysis Jobs. Health checks, failure budgets, approvals and dependencies still apply.";
    draft.emit_event(
        EventKind::Warning,
        "Expedited",
        &format!("Revision {} expedited by {user}. {effect}", revision.short()),
    );
    if let Some(run) = draft.active_run_mut().filter(|run| run.revision == *revision) {
        run.expedited_by = Some(user);
        if matches!(run.phase, RunPhase::Pausing(_) | RunPhase::Soaking(_)) {
            run.phase = RunPhase::Updating;
        }
    } else {
        draft.state.header.expedited = Some((revision.clone(), user));
        // The current run must not advance any further.
        draft.has_more = true;
    }
    Ok(ActionProgress::Applied(format!("Revision {} is expedited. {effect}", revision.short())))
}

fn check_can_expedite(draft: &Draft<'_>, action: &ActionInfo) -> Result<(), Rejection> {
    let (state, revision) = (&draft.state, &action.spec.revision);
    let rollout = draft.inputs.desired.rollout();
    let Some((payload, newest)) = rollout.and_then(|rollout| rollout.payload.as_ref().zip(rollout.newest_revision()))
    else {
        return Err(Rejection("The spec is invalid or has no payload. Fix it before expediting.".to_owned()));
    };
    if payload.revision != *revision {
        check_revision(action, newest, "the spec")?;
    }
    let run = state.run().filter(|run| run.revision == *revision);
    let problem = if state.header.hold.is_some() {
        "the rollout is on hold after a store loss. Resume it first."
    } else if state.header.quarantine.contains(revision) {
        "it is quarantined. Retry it first."
    } else if run.is_some_and(|run| run.phase == RunPhase::Succeeded) {
        "it has already succeeded."
    } else if run.is_some() && gate::has_failed(draft) {
        "its gate has failed. Abort or retry the run."
    } else {
        return Ok(());
    };
    Err(Rejection(format!("Revision {} cannot be expedited: {problem}", revision.short())))
}
