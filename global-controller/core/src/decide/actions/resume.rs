//! Resume: a person lets a run go on that holds because its records were lost, or because members can't take its change
//! back.

use super::{
    ActionVerdict, Refusal, Verdict, by, check_present, check_revision, check_rollout, fitting_run, hold_to_end,
};
use crate::campaign::Which;
use crate::decide::draft::Draft;
use crate::decision::EventKind;
use crate::{ActionFacts, WayBack};

pub(super) fn judge(draft: &mut Draft<'_>, action: &ActionFacts) -> ActionVerdict {
    check_present(draft)?;
    check_rollout(draft, action)?;
    let number = draft.state.header.runs_started;
    // Of a run whose object nobody knows, only the number is left.
    if draft.state.run().is_some() || number != action.spec.run {
        let run = fitting_run(draft, action)?;
        check_revision(action, &run.revision, "the run")?;
    }
    if hold_to_end(draft, action)?.is_none() {
        if let Some(run) = draft.run_mut(Which::Latest).filter(|run| matches!(run.way_back, WayBack::Refused { .. })) {
            run.way_back = WayBack::Waived;
            let follows = "it goes on, and a rollback will leave behind what can't be taken back";
            draft.announce(EventKind::Normal, "Resumed", &format!("run {number}: resumed {}: {follows}", by(action)));
            return Ok(Verdict::Applied(follows.to_owned()));
        }
        return Err(Refusal(format!(
            "run {number} does not hold for a person's decision: nothing is to be resumed; a pause by hand is ended by spec.paused: false"
        )));
    }
    draft.state.header.hold = None;
    let follows = "it goes on where it was: the step that it was in is taken again, a rollback is finished";
    draft.announce(EventKind::Normal, "Resumed", &format!("run {number}: resumed {}: {follows}", by(action)));
    Ok(Verdict::Applied(follows.to_owned()))
}
