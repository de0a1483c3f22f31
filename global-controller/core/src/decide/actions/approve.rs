//! Approve: a person lets a step go on whose pause is over.

use crds::{ActionKind, ActionOutcome};

use super::{
    ActionVerdict, MAX_ACTIONS_PER_DECISION, Refusal, Verdict, by, check_present, check_revision, fitting_run,
    is_handled, room, settle,
};
use crate::campaign::Which;
use crate::decide::draft::Draft;
use crate::decision::EventKind;
use crate::{ActionFacts, Stage, WaitingOn};

/// Says whether an approval can still count. It waits, whatever else the step waits for: it is neither lost nor early.
pub(super) fn judge(draft: &mut Draft<'_>, action: &ActionFacts) -> ActionVerdict {
    check_present(draft)?;
    fits(draft, action)?;
    Ok(Verdict::Pending)
}

/// Applies the approvals that the current step waits for; true if there is any. The step's pause is over, and
/// everything but a person has let it go on: what an approval may not overrule is asked before this.
pub(in crate::decide) fn approve_step(draft: &mut Draft<'_>) -> bool {
    let counts = |action: &&ActionFacts| {
        let approves = action.spec.action == ActionKind::Approve && !is_handled(draft, action);
        approves && fits(draft, action).is_ok()
    };
    let most = room(draft).min(MAX_ACTIONS_PER_DECISION);
    let approvals: Vec<&ActionFacts> = draft.inputs.actions.iter().filter(counts).take(most).collect();
    for action in &approvals {
        let (run, step) = (action.spec.run, action.spec.step);
        draft.announce(EventKind::Normal, "Approved", &format!("run {run}: step {step} approved {}", by(action)));
        settle(draft, action, ActionOutcome::Applied, &format!("step {step} goes on"));
    }
    !approvals.is_empty()
}

/// Lets the step wait for a person, and tells so.
pub(in crate::decide) fn ask(draft: &mut Draft<'_>) {
    let members = draft.tally(Which::Latest).map_or(0, |tally| tally.assigned);
    let name = draft.state.header.name.clone();
    let Some(run) = draft.active_run_mut() else { return };
    run.stage = Stage::AwaitingApproval;
    let wait = WaitingOn::approval(run, members);
    draft.announce(EventKind::Normal, "ApprovalRequired", &wait.message(&name));
}

fn fits(draft: &Draft<'_>, action: &ActionFacts) -> Result<(), Refusal> {
    let run = fitting_run(draft, action)?;
    check_revision(action, &run.revision, "the run")?;
    let number = run.number;
    if !run.goes_forward() {
        return Err(Refusal(format!("run {number} goes forward no more: there is nothing to approve")));
    }
    let (meant, step) = (action.spec.step, run.step_number());
    if usize::try_from(meant) != Ok(step) {
        return Err(Refusal(format!(
            "it is for step {meant}, but run {number} is at step {step}: look at that, and approve it if it waits for that"
        )));
    }
    if run.needs_approval() {
        return Ok(());
    }
    Err(Refusal(format!("step {step} of run {number} has no approval: Required, so it goes on by itself")))
}
