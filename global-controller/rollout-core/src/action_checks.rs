//! Decides whether a user action applies to the current state, and with what effect (rule 44).
//!
//! Decisions carry out the effect and the status lists the actions that have one, so they cannot disagree.

pub(crate) mod retry;

use crds::{ActionKind, Reason, Revision};

use crate::analysis::assess::preflight::PreflightFinding;
use crate::analysis::assess::report::GateReport;
use crate::common::{RunId, RunNumber, StageName, Timestamp, format};
use crate::model::{Attempt, Inputs, MemberRecord, RollbackCheck, RolloutState, Run, RunPhase, Waiver};
use crate::planning::next_run::run_ahead_of_queue;
use crate::recovery::is_store_behind;
use crate::waiting::WaitingOn;

/// The message for a rejected action: the reason, and what to do instead.
pub(crate) struct Rejection(pub String);

/// Limits the actions while a hub restore has not been accepted.
#[derive(Clone, Copy)]
pub(crate) struct RestoredHub {
    can_roll_back: bool,
}

impl RestoredHub {
    pub fn of(state: &RolloutState, inputs: &Inputs) -> Self {
        Self { can_roll_back: !is_store_behind(state, inputs) && !state.header.deleting }
    }

    /// Checks that an action does not depend on anything that the restore may have made outdated.
    pub fn check(self, action: ActionKind) -> Result<(), Rejection> {
        let rejection = match action {
            ActionKind::AcceptHub => return Ok(()),
            ActionKind::Abort | ActionKind::Rollback if self.can_roll_back => return Ok(()),
            ActionKind::Abort | ActionKind::Rollback => {
                "The hub was restored from a backup, and the controller's store does not have the current state of this run. Accept the hub, check the run, and create a new action."
            }
            ActionKind::Approve | ActionKind::Expedite | ActionKind::Retry | ActionKind::Resume => {
                "The hub was restored from a backup, so the spec may be outdated. Accept the hub, check the run, and create a new action."
            }
        };
        Err(Rejection(rejection.to_owned()))
    }
}

/// Checks that the rollout is not being deleted. Every action but `AcceptHub` requires that.
pub(crate) fn check_not_deleted(inputs: &Inputs) -> Result<(), Rejection> {
    if inputs.desired.is_deleted() {
        return Err(Rejection("The rollout is being deleted, so the action has no effect".to_owned()));
    }
    Ok(())
}

/// Checks that an action names the revision of `owner`, such as "the run".
pub(crate) fn check_revision(requested: &Revision, revision: &Revision, owner: &str) -> Result<(), Rejection> {
    if requested == revision {
        return Ok(());
    }
    // Print both revisions in full: they must match exactly, and an abbreviated revision is a likely mistake.
    Err(Rejection(format!(
        "The action is for revision {requested}, but {owner} has revision {revision}. Check that revision and create a new action for it."
    )))
}

/// Returns the gate's report for a revision's run in progress. The checks share it.
pub(crate) fn report_gate<'a>(
    revision: &Revision,
    state: &'a RolloutState,
    inputs: &'a Inputs,
) -> Option<GateReport<'a>> {
    let run = state.active_runs().find(|run| run.revision == *revision)?;
    Some(GateReport::of(run, state, inputs))
}

/// Checks that a run is at the requested step, and that the step needs an approval, now or after its pause.
pub(crate) fn check_approve(run: &Run, requested_stage: &StageName, requested_step: i32) -> Result<(), Rejection> {
    let number = run.number;
    if !run.is_progressing() {
        return Err(Rejection(format!("Run {number} is no longer progressing, so there is nothing to approve")));
    }
    let step_number = format::status_count(run.step_number());
    let step = format::step(run.stage_name(), step_number);
    if (requested_stage, requested_step) != (run.stage_name(), step_number) {
        let requested = format::step(requested_stage, requested_step);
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
        "{} of run {number} does not set approval: Required, so there is nothing to approve. To see what it waits for, use the explain command.",
        format::capitalize(&step)
    )))
}

/// Returns since when a run holds for the approval of a full update in place of its pod canary (rule 9).
pub(crate) fn awaits_full_update_since(run: &Run, state: &RolloutState) -> Option<Timestamp> {
    state.header.alerts.held_since(run.number, &Reason::PodCanaryUnsupported).filter(|_| run.guards_pods())
}

/// What an `Abort` action does.
pub(crate) enum AbortEffect {
    /// Rejects the run in progress.
    RejectRun,
    /// Continues a rollback that a store loss has interrupted.
    ContinueRollback,
}

/// Returns the effect of aborting a run.
pub(crate) fn check_abort(run: &Run, state: &RolloutState) -> Result<AbortEffect, Rejection> {
    let rejection = match run.phase {
        _ if run.is_progressing() => return Ok(AbortEffect::RejectRun),
        RunPhase::RollingBack if state.header.rebuilt_at.is_some() => return Ok(AbortEffect::ContinueRollback),
        RunPhase::RollingBack => "is already rolling back. Wait for the rollback to finish.",
        RunPhase::Succeeded => "has already succeeded. To roll it back, use the rollback command.",
        _ => "was already rolled back, so there is nothing to abort",
    };
    Err(Rejection(format!("Run {} {rejection}", run.number)))
}

/// What a `Rollback` action does.
pub(crate) enum RollbackEffect<'a> {
    /// Nothing, because the revision is quarantined.
    AlreadyRejected,
    /// Rejects the revision together with this run.
    RejectRun(&'a Run),
    /// Rejects a revision whose run is no longer kept.
    RejectRevision,
}

/// Returns the effect of rolling back a revision.
pub(crate) fn check_rollback<'a>(
    revision: &Revision,
    state: &'a RolloutState,
) -> Result<RollbackEffect<'a>, Rejection> {
    if state.header.revisions.is_quarantined(revision) {
        return Ok(RollbackEffect::AlreadyRejected);
    }
    // If the accepted v2 has failed in a further stage, its other members still run it, so it can still be rolled back.
    let mut runs =
        state.runs.iter().filter(|run| run.revision == *revision && (run.is_accepted() || !run.is_rolled_back()));
    let Some(run) = runs.next_back() else {
        // Members may still run a superseded revision after its run was dropped.
        if state.revision_phase(revision).is_unaccepted() {
            return Ok(RollbackEffect::RejectRevision);
        }
        return Err(Rejection(format!(
            "Revision {revision} is neither in progress nor the accepted revision. To roll out an earlier revision, use undo."
        )));
    };
    // If v3 was rolled back and v2 is accepted again, v2 cannot be rolled back in turn (rule 57).
    if run.acceptance.is_some_and(|acceptance| acceptance.is_reinstated) && state.accepted_revision() == Some(revision)
    {
        return Err(Rejection(format!(
            "Revision {revision} is the result of a rollback, and no earlier state is kept. To roll out an earlier revision, use undo."
        )));
    }
    if run.has_released_nothing() {
        return Err(Rejection(format!(
            "Revision {} was never released: the clusters ran it before the rollout did, so there is no earlier state to return to. To replace it, release another revision.",
            revision.short()
        )));
    }
    // Users of `kubectl rollout undo --to-revision` may name the revision that they want back.
    let is_former = run.is_accepted() && state.accepted_revision() != Some(revision);
    if is_former && !state.members.values().any(|record| record.content.revisions().any(|one| one == revision)) {
        return Err(Rejection(format!(
            "No cluster runs revision {revision}. Name the revision to reject, not the one to return to. To roll out an earlier revision, use undo."
        )));
    }
    Ok(RollbackEffect::RejectRun(run))
}

/// Checks that a revision can be expedited. `gate` is the result of [`report_gate`].
pub(crate) fn check_expedite(
    revision: &Revision,
    gate: Option<&GateReport<'_>>,
    state: &RolloutState,
    inputs: &Inputs,
) -> Result<(), Rejection> {
    let Some(desired) = inputs.desired.rollout().and_then(|rollout| rollout.revision()) else {
        return Err(Rejection("The spec is invalid or has no payload. Fix it before expediting.".to_owned()));
    };
    let is_pipelined = |run: &Run| inputs.desired.rollout().is_some_and(|rollout| run.is_pipelined(rollout));
    let pipelined = state.active_runs().find(|run| run.revision == *revision && is_pipelined(run));
    // If the spec has v3, v2 can still be expedited while it continues in a pipeline or v3 is queued behind it.
    let is_ahead_of_queue = run_ahead_of_queue(state, inputs).is_some_and(|run| run.revision == *revision);
    if pipelined.is_none() && !is_ahead_of_queue {
        check_revision(revision, desired, "the spec")?;
    }
    let run = pipelined.or(state.run()).filter(|run| run.revision == *revision);
    let problem = if state.header.rebuilt_at.is_some() {
        "the rollout is on hold after a store loss. Resume it first."
    } else if state.header.revisions.is_quarantined(revision) {
        "it is quarantined. Retry it first."
    } else if state.needs_retry(revision) {
        "it was rolled back. Retry it first."
    } else if run.is_some_and(|run| run.phase == RunPhase::Succeeded) {
        "it has already succeeded."
    } else if run.is_some_and(Run::is_progressing) && gate.is_some_and(|gate| gate.failure().is_some()) {
        "its gate has failed. Abort or retry the run."
    } else if state.header.expedited.as_ref().is_some_and(|(expedited, _)| expedited == revision)
        || run.is_some_and(|run| run.is_progressing() && run.expedited_by.is_some())
    {
        "it is already expedited."
    } else {
        return Ok(());
    };
    Err(Rejection(format!("Revision {} cannot be expedited: {problem}", revision.short())))
}

/// What a `Resume` action does.
pub(crate) enum ResumeEffect {
    /// Ends the hold after a store loss.
    ReleaseStoreHold,
    /// Releases the revisions that were submitted before this one was rejected.
    ReleaseRevisions { rejected: Revision },
    /// Updates the members again on which someone has undone the update of this run.
    Reapply(RunId),
    /// Lets one run continue despite a finding.
    Waive(RunId, Waiver),
}

/// Returns the effect of resuming the run with this number. `waiting` is what it waits for, if it is in progress.
///
/// One action ends one hold: after a store loss, a finding of the run takes a second `resume`.
pub(crate) fn check_resume(
    number: RunNumber,
    waiting: Option<&WaitingOn>,
    state: &RolloutState,
) -> Result<ResumeEffect, Rejection> {
    if state.header.rebuilt_at.is_some() {
        return Ok(ResumeEffect::ReleaseStoreHold);
    }
    if let Some((_, rejected)) = state.header.revisions.holds().next() {
        return Ok(ResumeEffect::ReleaseRevisions { rejected: rejected.clone() });
    }
    let run = state.runs.iter().find(|run| run.number == number);
    if let (Some(run), Some(WaitingOn::ManualUndo { .. })) = (run, waiting) {
        return Ok(ResumeEffect::Reapply(run.id));
    }
    if let Some(run) = run
        && let Some(waiver) = find_waiver(run, waiting).or_else(|| waive_postponed(run, state))
    {
        return Ok(ResumeEffect::Waive(run.id, waiver));
    }
    if matches!(waiting, Some(WaitingOn::FullUpdateApproval { .. })) {
        return Err(Rejection(format!(
            "Run {number} would update all pods of a cluster before an approval. To allow that, use the approve command."
        )));
    }
    Err(Rejection(format!(
        "Run {number} is not waiting for an operator's decision, so there is nothing to resume. To end a manual pause, set spec.paused to false."
    )))
}

/// Returns the waiver for a postponed member that the run goes on without. The revision may be the fix for that member.
fn waive_postponed(run: &Run, state: &RolloutState) -> Option<Waiver> {
    let is_postponed = |record: &MemberRecord| matches!(run.attempt_of(record), Attempt::Postponed { .. });
    let may_waive = run.is_progressing() && run.gating.waivers.failing_baseline.is_none();
    (may_waive && state.members.values().any(is_postponed)).then_some(Waiver::FailingBaseline)
}

/// Returns the finding that holds a run, if a user can accept it.
fn find_waiver(run: &Run, waiting: Option<&WaitingOn>) -> Option<Waiver> {
    if matches!(run.rollback_check, RollbackCheck::Rejected { .. }) {
        return Some(Waiver::RollbackCheck);
    }
    match waiting? {
        WaitingOn::DeletionUnconfirmed { .. } => Some(Waiver::Removal),
        WaitingOn::TagMoved { .. } => Some(Waiver::MovedTag),
        WaitingOn::Preflight { finding: PreflightFinding::NoRequestMetrics, .. } => Some(Waiver::MissingMetrics),
        WaitingOn::Preflight { finding: PreflightFinding::PodCanaryUnsupported, .. } => Some(Waiver::PodCanary),
        WaitingOn::Delayed { delay, .. } if delay.is_baseline_failing => Some(Waiver::FailingBaseline),
        WaitingOn::GateHold { hold, .. } => hold.waiver(),
        _ => None,
    }
}
