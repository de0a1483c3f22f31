//! The `Retry` action lifts a quarantine, or retries what has failed in a live run: its gate, its members or a stage. After a
//! success, it also repairs drift.

use crds::{OnDrift, ReportOutcome, Revision};

use super::{ActionProgress, ActionResult, check_not_before_store_loss, check_rollout, format_author, target_run};
use crate::action_checks::retry::{
    RetryEffect, RetrySpec, blocked_members, check_retry, is_blocked_by_policy, members_to_repair,
};
use crate::action_checks::{check_not_deleted, report_gate};
use crate::analysis::assess::report::GateReport;
use crate::common::{RunId, RunNumber, Timestamp, format};
use crate::decide::draft::Draft;
use crate::decide::observe::returned;
use crate::decide::{build_assignment, failures, gate};
use crate::holds::may_follow_spec;
use crate::model::{ActionInfo, AssignmentPolicy, Attempt, Cause, EventKind, Outage, RevisionEvent};
use crate::planning::next_run::{NextRun, next_run};
use crate::planning::stages::count_failures;

pub(super) fn handle_retry(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    let inputs = draft.inputs;
    let revision = &action.spec.revision;
    check_not_deleted(inputs)?;
    let spec = RetrySpec::of(inputs)?;
    // A revision that a deleted rollout has rejected may keep the first run from starting (rule 51).
    let named_number = if draft.state.header.runs_started == RunNumber::NONE {
        check_rollout(draft, action)?;
        RunNumber::NONE.next()
    } else {
        target_run(draft, action)?.number
    };
    spec.check_wanted(revision, &draft.state, inputs)?;
    check_not_before_store_loss(draft, action)?;
    let view = draft.view();
    let effect = check_retry(revision, spec, report_gate(revision, view.state, inputs).as_ref(), view)?;
    let description = apply_effect(draft, revision, effect);
    draft.state.header.rebuilt_at = None;
    // A revision that was only released from quarantine has no live run, so the Event is about the run that the action
    // names.
    let live = draft.state.live_runs().find(|run| run.revision == *revision);
    let id = live.map_or(RunId::starting_with(named_number), |run| run.id);
    let number = live.map_or(named_number, |run| run.number);
    let message = format!("Run {number} retried {}. {description}", format_author(action));
    draft.emit_run_event(id, EventKind::Normal, "Retried", &message);
    Ok(ActionProgress::Applied(description))
}

/// Applies the effect of a retry and describes it.
fn apply_effect(draft: &mut Draft<'_>, revision: &Revision, effect: RetryEffect) -> String {
    let now = draft.inputs.now;
    match effect {
        RetryEffect::LiftQuarantine => lift_quarantine(draft, revision),
        RetryEffect::RestartStage(id) => {
            let description = draft.update_run(id, |run, _| {
                run.enter_stage(run.stage_index);
                format!("The run restarts from its first step{}.", format::in_stage(run.stage_name()))
            });
            description.unwrap_or_default()
        }
        RetryEffect::RestartAnalysis(id) => {
            draft.update_run(id, |run, _| run.gating.measured_since = now);
            "The measurements of the accepted revision restart.".to_owned()
        }
        RetryEffect::RetryRun { id, description } => {
            draft.update_run(id, |run, _| run.retry_requested_at = Some(now));
            description
        }
    }
}

/// Lets a rejected revision run again, and describes the effect.
fn lift_quarantine(draft: &mut Draft<'_>, revision: &Revision) -> String {
    failures::forget_revision(draft, revision);
    let state = &mut draft.state;
    let effect =
        if state.header.revisions.is_quarantined(revision) { "is released from quarantine" } else { "may run again" };
    state.record_event(revision, RevisionEvent::Retried);
    // If v2 failed for a cause that may lie elsewhere, it has no quarantine to lift, and waits for this request instead
    // (rule 90).
    for run in state.runs.iter_mut().filter(|run| run.revision == *revision) {
        if matches!(run.cause(), Some(Cause::Unattributed(_))) {
            run.retry_requested_at = Some(draft.inputs.now);
        }
    }
    state.header.rolled_back_images.forget(revision);
    let number = state.header.runs_started.next();
    format!("Revision {} {effect}. Run {number} starts once nothing blocks it.", revision.short())
}

/// Carries out the requested retries. One that needs a successor is carried out in that run.
pub(in crate::decide) fn apply_retries(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    for id in draft.live_run_ids() {
        let Some(run) = draft.state.find_run(id) else { continue };
        let Some(since) = run.retry_requested_at else { continue };
        let Ok(rollout) = may_follow_spec(&draft.state, inputs) else { return };
        let is_replaced =
            matches!(next_run(&draft.state, rollout, inputs), Some(NextRun::Successor(base)) if base.id == id);
        // The request stays in the run, so a later decision or the successor carries it out.
        if draft.has_more || rollout.paused || !inputs.hub_fresh || is_replaced {
            continue;
        }
        if run.is_accepted() {
            forget_failures(draft, id);
        }
        restart_blocked_members(draft, id, since);
        if !draft.has_more {
            draft.update_run(id, |run, _| run.retry_requested_at = None);
        }
    }
}

/// Restarts a failed gate, and reissues the assignments of blocked and drifted members with a full progress deadline.
/// The new assignment fence makes each agent start over.
fn restart_blocked_members(draft: &mut Draft<'_>, id: RunId, requested_at: Timestamp) {
    let now = draft.inputs.now;
    let Some(view) = draft.run_view(id) else { return };
    let mut members = blocked_members(view);
    // No policy blocks the repair of drift.
    members.retain(|name| !is_blocked_by_policy(view, name));
    members.extend(members_to_repair(view));
    // A retry can take several decisions. If GitOps reverts a member again in between, the same request must not
    // restart it twice.
    members.retain(|name| {
        view.rollout.state.members.get(name).is_some_and(|record| record.retried_at < Some(requested_at))
    });
    if view.run.is_progressing() && GateReport::of_view(view).can_restart() {
        gate::restart_gate(draft, id, "GateRestarted", "Pause and measurements restarted after a retry");
    }
    for name in members {
        if !draft.reserve_member(&name) {
            return;
        }
        let Some(record) = draft.record_mut(&name) else { continue };
        record.phase = record.phase.restarted_at(now);
        record.outage = Outage::None;
        record.retried_at = Some(now);
        let policy = AssignmentPolicy { on_drift: OnDrift::Repair, ..record.policy };
        // An undo outlasts a new fence, but not an observation (rule 22).
        if draft.inputs.reports.get(&name).is_some_and(|report| report.outcome == ReportOutcome::Undone) {
            returned::observe_again(draft, &name);
        } else {
            build_assignment::reissue(draft, &name, policy);
        }
    }
}

/// Lets the members that have failed and rolled back get the accepted revision again, like new members.
fn forget_failures(draft: &mut Draft<'_>, id: RunId) {
    let inputs = draft.inputs;
    let Some(run) = draft.state.find_run(id) else { return };
    let revision = run.revision.clone();
    // Such a member may need the steps of its stage.
    draft.needs_replan |= draft.state.plan.iter().any(|name| draft.state.has_failed_before(run, name));
    let failed = draft
        .state
        .members
        .iter()
        .filter(|(_, record)| run.has_given_up_on(record) && !record.phase.has_pending_rollback());
    for name in failed.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        if !draft.reserve_member(&name) {
            return;
        }
        let Some(record) = draft.record_mut(&name) else { continue };
        record.failed_in = None;
        record.attempt = Attempt::First;
        record.catch_up = None;
        record.stage = None;
    }
    failures::forget_revision(draft, &revision);
    draft.update_run(id, |run, state| {
        run.stages.iter_mut().for_each(|stage| stage.failures = 0);
        run.first_failure.clear();
        count_failures(run, state, inputs);
    });
    // The members may have moved to other stages or variants since they failed.
    draft.needs_replan |= draft.state.find_run(id).is_some_and(|run| run.stages.len() > 1 || run.tracks_contents());
}
