//! The `AcceptHub` action accepts the state of a hub that was restored from an older backup. It applies to all
//! rollouts.

use super::{ActionProgress, ActionResult, check_rollout, format_author};
use crate::decide::draft::Draft;
use crate::model::{ActionInfo, Command, EventKind};

pub(super) fn handle_accept_hub(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_rollout(draft, action)?;
    draft.push_command(Command::AcceptHub);
    let effect = "All rollouts continue from their specs on the restored hub.";
    let message = format!("Restored hub accepted {}. {effect}", format_author(action));
    draft.emit_event(EventKind::Warning, "HubAccepted", &message);
    Ok(ActionProgress::Applied(effect.to_owned()))
}
