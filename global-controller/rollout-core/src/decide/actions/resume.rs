//! The `Resume` action continues a run that is on hold, after a store loss, after an earlier revision was rejected,
//! because a member reported that it would be unable to roll back, or because the gate leaves the decision to a user.

use super::{
    ActionProgress, ActionResult, Rejection, check_not_deleted, check_revision, check_rollout, format_author,
    hold_to_release, target_run,
};
use crate::decide::draft::Draft;
use crate::holds::may_end_phase;
use crate::model::decision::EventKind;
use crate::model::run::UpdatedBefore;
use crate::{ActionInfo, Finding, GateHold, RollbackCheck, WaitingOn};

pub(super) fn handle_resume(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    check_rollout(draft, action)?;
    let number = draft.state.header.runs_started;
    // After a store loss, recovery may have found only the run's number. There is then no revision to check, and an
    // action that names this number is accepted.
    if draft.state.run().is_some() || number != action.spec.run {
        let run = target_run(draft, action)?;
        check_revision(action, &run.revision, "the run")?;
    }
    if !hold_to_release(draft, action)? {
        let hold = draft.state.header.revisions.holds().next();
        if let Some((_, rejected)) = hold {
            let effect = format!("The revisions that were submitted after {} continue.", rejected.short());
            draft.state.header.revisions.release_holds(|_| true);
            draft.emit_event(
                EventKind::Normal,
                "Resumed",
                &format!("Rollout resumed {}. {effect}", format_author(action)),
            );
            return Ok(ActionProgress::Applied(effect));
        }
        let number = action.spec.run;
        if let Some(effect) = waive_rollback_check(draft, number).or_else(|| waive_gate_hold(draft, number)) {
            draft.emit_event(
                EventKind::Normal,
                "Resumed",
                &format!("Run {number} resumed {}. {effect}", format_author(action)),
            );
            return Ok(ActionProgress::Applied(effect.to_owned()));
        }
        return Err(Rejection(format!(
            "Run {number} is not waiting for an operator's decision, so there is nothing to resume. To end a manual pause, set spec.paused to false."
        )));
    }
    draft.state.header.rebuilt_at = None;
    let effect = "The run continues by restarting its current step or finishing its rollback.";
    draft.emit_event(
        EventKind::Normal,
        "Resumed",
        &format!("Run {number} resumed {}. {effect}", format_author(action)),
    );
    Ok(ActionProgress::Applied(effect.to_owned()))
}

/// Accepts that a member of the run with this number could not roll back. Returns the effect, if that held the run.
fn waive_rollback_check(draft: &mut Draft<'_>, number: i64) -> Option<&'static str> {
    let mut runs = draft.state.runs.iter_mut();
    let run = runs.find(|run| run.number == number && matches!(run.rollback_check, RollbackCheck::Rejected { .. }))?;
    run.rollback_check = RollbackCheck::Waived;
    Some("The run continues. A rollback will leave behind any changes that cannot be reverted.")
}

/// Accepts the evidence on which the gate holds the run with this number. Returns the effect, if there is such a hold.
fn waive_gate_hold(draft: &mut Draft<'_>, number: i64) -> Option<&'static str> {
    let id = draft.state.active_runs().find(|run| run.number == number && run.is_progressing())?.id;
    let reason = may_end_phase(draft.run_view(id)?).err()?;
    let now = draft.inputs.now;
    let waivers = &mut draft.state.find_run_mut(id)?.gating.waivers;
    match reason {
        WaitingOn::Preflight { finding: Finding::NoRequestMetrics, .. } => {
            waivers.missing_metrics = true;
            Some("The run continues. Its gate passes only if the revision adds request metrics.")
        }
        WaitingOn::GateHold { hold: GateHold::TrafficDropped, .. } => {
            waivers.traffic = UpdatedBefore(now);
            Some("The clusters that are updated so far may have less traffic. Errors still fail the run.")
        }
        WaitingOn::GateHold { hold: GateHold::SlowerThanBaseline, .. } => {
            waivers.duration = UpdatedBefore(now);
            Some("The clusters that are updated so far may be slower. Errors still fail the run.")
        }
        WaitingOn::GateHold { hold: GateHold::EarlierStageFailing, .. } => {
            waivers.earlier_stages = true;
            Some("The run continues, and ignores failures that only earlier stages show.")
        }
        _ => None,
    }
}
