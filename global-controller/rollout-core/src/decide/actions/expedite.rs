//! The `Expedite` action takes a revision past the queue, pauses and soaks (rule 59).

use super::{ActionProgress, ActionResult, check_rollout, format_reason};
use crate::action_checks::{check_expedite, check_not_deleted, report_gate};
use crate::action_effects::describe_expedite;
use crate::decide::draft::Draft;
use crate::model::{ActionInfo, EventKind};

pub(super) fn handle_expedite(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft.inputs)?;
    check_rollout(draft, action)?;
    let revision = &action.spec.revision;
    check_expedite(revision, report_gate(revision, &draft.state, draft.inputs).as_ref(), &draft.state, draft.inputs)?;
    let user = format!("{}{}", action.spec.user, format_reason(action));
    let effect = describe_expedite(revision, &draft.state, draft.inputs);
    let message = format!("Revision {} expedited by {user}. {effect}", revision.short());
    draft.emit_event(EventKind::Warning, "Expedited", &message);
    // If v3 is still queued, it has no run. The header keeps the request until that run starts.
    if let Some(run) = draft.state.runs.iter_mut().rfind(|run| run.is_progressing() && run.revision == *revision) {
        run.expedited_by = Some(user);
    } else {
        draft.state.header.expedited = Some((revision.clone(), user));
    }
    Ok(ActionProgress::Applied(format!("Revision {} is expedited. {effect}", revision.short())))
}
