//! `AcceptHub`: a person takes the hub as it is after it was restored from an older backup, for all rollouts at once.

use super::{ActionVerdict, Refusal, Verdict, by, check_name, is_before};
use crate::ActionFacts;
use crate::decide::draft::Draft;
use crate::decision::{Command, EventKind};

pub(super) fn judge(draft: &mut Draft<'_>, action: &ActionFacts) -> ActionVerdict {
    check_name(draft, action)?;
    if draft.inputs.hub.rewound.as_ref().is_some_and(|rewound| is_before(action, rewound.since)) {
        return Err(Refusal(
            "it was created before the hub was found to have gone back: look at the hub, and create another action"
                .to_owned(),
        ));
    }
    draft.command(Command::AcceptHub);
    let follows = "the hub is taken as it is, and every rollout goes on by what it says";
    draft.announce(EventKind::Warning, "HubAccepted", &format!("accepted {}: {follows}", by(action)));
    Ok(Verdict::Applied(follows.to_owned()))
}
