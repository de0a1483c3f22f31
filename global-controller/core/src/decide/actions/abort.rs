//! Abort: a person ends a run, and the whole fleet goes back, whatever the rollback's mode and scope.

use super::{ActionVerdict, Refusal, Verdict, by, check_present, check_revision, fitting_run, hold_to_end, why};
use crate::campaign::Which;
use crate::decide::{draft::Draft, judge};
use crate::decision::EventKind;
use crate::{ActionFacts, Stage, WaitingOn, waiting_on};

/// Characters that are kept of the trouble that the run was in.
const MAX_TROUBLE_CHARS: usize = 360;

pub(super) fn judge(draft: &mut Draft<'_>, action: &ActionFacts) -> ActionVerdict {
    check_present(draft)?;
    let run = fitting_run(draft, action)?.clone();
    check_revision(action, &run.revision, "the run")?;
    let held = hold_to_end(draft, action)?.is_some();
    let (number, revision) = (run.number, &run.revision);
    let instead = match run.stage {
        Stage::Updating | Stage::Pausing(_) | Stage::AwaitingApproval | Stage::Soaking(_) | Stage::Finishing => None,
        Stage::RollingBack if held => return Ok(go_on(draft, action, number)),
        Stage::RollingBack => Some("is rolling back already: wait for its end"),
        Stage::Succeeded => Some("has succeeded: to take it back, set the payload that ran before"),
        Stage::GivenUp => Some("is over, and healthy members keep the revision: to take it back, set another payload"),
        Stage::RolledBack | Stage::Failed => Some("was rolled back: nothing is under way any more"),
    };
    if let Some(instead) = instead {
        return Err(Refusal(format!("run {number} {instead}")));
    }
    let amid = amid(draft, action);
    draft.state.header.hold = None;
    judge::give_up(draft, Stage::RollingBack);
    if let Some(run) = draft.run_mut(Which::Latest) {
        run.refusal.aborted_by = Some(action.spec.who.clone());
        run.refusal.aborted_amid = amid;
    }
    let follows = format!(
        "every touched member returns to what it ran before, and revision {revision} is not rolled out again unless it is retried"
    );
    draft.announce(EventKind::Warning, "Aborted", &format!("run {number}: aborted {}: {follows}", by(action)));
    Ok(Verdict::Applied(follows))
}

/// The reason that the person gave, and the trouble that the run was in: who looks later has to know both.
fn amid(draft: &Draft<'_>, action: &ActionFacts) -> String {
    let trouble = waiting_on(&draft.state, draft.inputs).as_ref().and_then(WaitingOn::trouble);
    let trouble = trouble.map(|trouble| format!(", while {}", crds::shortened(&trouble, MAX_TROUBLE_CHARS)));
    format!("{}{}", why(action), trouble.unwrap_or_default())
}

/// A rollback that holds because its records were lost is what an abort asks for.
fn go_on(draft: &mut Draft<'_>, action: &ActionFacts, number: i64) -> Verdict {
    draft.state.header.hold = None;
    let follows = "the rollback goes on";
    draft.announce(EventKind::Warning, "Aborted", &format!("run {number}: aborted {}: {follows}", by(action)));
    Verdict::Applied(follows.to_owned())
}
