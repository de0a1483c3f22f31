//! The `Retry` action lifts a quarantine, or retries what has failed in a live run: its gate, its members or a stage.

use crds::{Revision, RollbackMode};

use super::{
    ActionProgress, ActionResult, Rejection, check_not_deleted, check_revision, format_author, hold_to_release,
    target_run,
};
use crate::analysis::GateEvaluation;
use crate::analysis::window::window_failure;
use crate::common::format;
use crate::decide::draft::Draft;
use crate::decide::{build_assignment, gate, verify};
use crate::holds::may_follow_spec;
use crate::planning::next_run::{NextRun, next_run};
use crate::progress::category::Category;
use crate::progress::view::RunView;
use crate::{ActionInfo, EventKind, MemberPhase, Outage, RevisionEvent, Rollout, RunId, RunPhase};

pub(super) fn handle_retry(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    let Some(rollout) = draft.inputs.desired.rollout() else {
        return Err(Rejection("The spec is invalid. Fix it before retrying.".to_owned()));
    };
    let Some(desired) = rollout.revision() else {
        return Err(Rejection("Nothing to roll out. Set spec.workload, spec.manifests or spec.artifact.".to_owned()));
    };
    let mut number = target_run(draft, action)?.number;
    let revision = &action.spec.revision;
    match draft.state.run_ahead_of_queue(draft.inputs) {
        _ if draft
            .state
            .live_runs()
            .any(|run| run.revision == *revision && (run.is_accepted() || rollout.is_pipelined(run))) => {}
        Some(run) => check_revision(action, &run.revision, "the run")?,
        None => check_revision(action, desired, "spec.workload")?,
    }
    let is_rebuilt = hold_to_release(draft, action)?;
    let live = draft.state.live_runs().find(|run| run.revision == *revision).map(|run| (run.id, run.number));
    let effect = match live {
        Some((id, live_number)) => {
            number = live_number;
            retry_run(draft, id, rollout, is_rebuilt)?
        }
        None => lift_quarantine(draft, revision)?,
    };
    draft.state.header.rebuilt_at = None;
    draft.emit_run_event(
        live.map_or(number, |(id, _)| id),
        EventKind::Normal,
        "Retried",
        &format!("Run {number} retried {}. {effect}", format_author(action)),
    );
    Ok(ActionProgress::Applied(effect))
}

fn lift_quarantine(draft: &mut Draft<'_>, revision: &Revision) -> Result<String, Rejection> {
    let state = &mut draft.state;
    if !state.header.revisions.is_quarantined(revision) {
        let revision = revision.short();
        return Err(Rejection(format!(
            "Revision {revision} is not quarantined. Its run starts automatically once nothing blocks it."
        )));
    }
    if let Some(run) = state.runs.iter().rfind(|run| run.revision == *revision && !run.is_finished()) {
        return Err(Rejection(format!("Run {} is rolling back. Retry after it ends.", run.number)));
    }
    // Members that have not rolled back must still do so if no run follows.
    if state.runs.iter().any(|run| run.revision == *revision && run.phase == RunPhase::Failed) {
        state.record_event(revision, RevisionEvent::Assigned);
    }
    state.record_event(revision, RevisionEvent::Retried);
    let number = state.header.runs_started + 1;
    Ok(format!(
        "Revision {} is released from quarantine. Run {number} starts once nothing blocks it.",
        revision.short()
    ))
}

/// Requests the retry of a live run, and returns its effect.
fn retry_run(draft: &mut Draft<'_>, id: RunId, rollout: &Rollout, is_rebuilt: bool) -> Result<String, Rejection> {
    let now = draft.inputs.now;
    let restarted = if is_rebuilt { Vec::new() } else { verify::restart_inconclusive(draft) };
    if !restarted.is_empty() {
        return Ok(format!("The required analysis restarts on {}.", format::named_clusters(&restarted)));
    }
    let Some(view) = draft.run_view(id) else { return Ok(String::new()) };
    let run = view.run;
    let is_desired = rollout.revision() == Some(&run.revision);
    // The results of the steps were lost with the store.
    if is_rebuilt && run.is_progressing() {
        let effect = format!("The run restarts from its first step{}.", format::in_stage(run.stage_name()));
        draft.update_run(id, |run, _| run.enter_stage(run.stage_index));
        return Ok(effect);
    }
    let result = match run.phase {
        RunPhase::RollingBack => Err(Rejection(format!("Run {} is rolling back. Retry after it ends.", run.number))),
        RunPhase::RolledBack | RunPhase::Failed if is_desired => {
            Ok(format!("Run {} starts once nothing blocks it.", run.number + 1))
        }
        _ if run.is_progressing() => describe_retry_in_run(view),
        _ if window_failure(view.rollout.state, view.rollout.inputs).is_some() => {
            draft.update_run(id, |run, _| run.gating.measured_since = now);
            return Ok("The measurements of the rollback window restart.".to_owned());
        }
        _ => describe_retry_after_success(view),
    };
    let effect = if is_desired && rollout.has_newer_templates(&run.pipeline) {
        let strategy = if run.pipeline.strategy_name().is_some() { "strategy and " } else { "" };
        format!("Run {} continues the revision with the current {strategy}analysis templates.", run.number + 1)
    } else {
        result?
    };
    draft.update_run(id, |run, _| run.retry_requested_at = Some(now));
    Ok(effect)
}

fn describe_retry_in_run(view: RunView<'_>) -> Result<String, Rejection> {
    let blocked = blocked_members(view);
    if blocked.is_empty() && can_restart_gate(view) {
        return Ok("The pause and its measurements restart.".to_owned());
    }
    if blocked.is_empty() {
        let number = view.run.number;
        return Err(Rejection(format!("No cluster or gate has failed in run {number}, so there is nothing to retry")));
    }
    let allowed: Vec<&String> = blocked.iter().filter(|name| !is_blocked_by_policy(view, name)).collect();
    if allowed.is_empty() {
        let names = format::named_clusters(&blocked);
        return Err(Rejection(format!(
            "A retry applies the revision again, and a RolloutPolicy blocks updates of {names}. Retry when the policy allows updates, or abort the run."
        )));
    }
    Ok(format!("The progress deadline restarts on {}.", format::named_clusters(&allowed)))
}

fn describe_retry_after_success(view: RunView<'_>) -> Result<String, Rejection> {
    let RunView { run, rollout } = view;
    let failed = rollout.state.members_in(run, MemberPhase::is_rollback_assigned);
    let rolled_back = rollout.state.members_in(run, |phase| matches!(phase, MemberPhase::RolledBack { .. }));
    if !rolled_back.is_empty() {
        return Ok(format!(
            "Revision {} is applied again to {}.",
            run.revision.short(),
            format::named_clusters(&rolled_back)
        ));
    }
    if !failed.is_empty() {
        let names = format::named_clusters(&failed);
        return Err(Rejection(format!("Rollback still in progress on {names}. Retry after it finishes.")));
    }
    if !blocked_members(view).is_empty() {
        return describe_retry_in_run(view);
    }
    if !run.is_catch_up_held() {
        let number = run.number;
        return Err(Rejection(format!(
            "Run {number} succeeded and no failed cluster remains, so there is nothing to retry"
        )));
    }
    Ok("Failures of removed clusters no longer count.".to_owned())
}

/// Returns whether the gate has failed, or one of its checks has ended without evidence.
fn can_restart_gate(RunView { run, rollout }: RunView<'_>) -> bool {
    run.is_progressing()
        && GateEvaluation::of(run, rollout.state, rollout.inputs)
            .is_some_and(|gate| gate.needs_retry || gate.failure().is_some())
}

/// Returns the members that stay blocked until a user retries: those reverted by `GitOps` and, with manual rollback,
/// those that failed.
fn blocked_members(view: RunView<'_>) -> Vec<String> {
    let categories = match view.run.rules.mode {
        RollbackMode::Manual => &[Category::ManagedByGitOps, Category::Overdue, Category::UnhealthyTooLong][..],
        RollbackMode::Automatic => &[Category::ManagedByGitOps],
    };
    categories.iter().flat_map(|category| view.members(*category)).cloned().collect()
}

fn is_blocked_by_policy(RunView { run, rollout }: RunView<'_>, name: &str) -> bool {
    rollout.inputs.policy_block(run, name, rollout.state.members.get(name)).is_some()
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

/// Restarts a failed gate, and reissues the assignments of blocked members with a full progress deadline. The new
/// assignment fence makes each agent start over.
fn restart_blocked_members(draft: &mut Draft<'_>, id: RunId, requested_at: crate::Millis) {
    let now = draft.inputs.now;
    let Some(view) = draft.run_view(id) else { return };
    let mut members = blocked_members(view);
    // A member that was already retried may have been reverted by GitOps again.
    members.retain(|name| {
        !is_blocked_by_policy(view, name)
            && view.rollout.state.members.get(name).is_some_and(|one| one.retried_at < requested_at)
    });
    if can_restart_gate(view) {
        gate::restart_gate(draft, id, "GateRestarted", "Pause and measurements restarted after a retry");
    }
    for name in members {
        if !draft.reserve_member(&name) {
            return;
        }
        let Some(record) = draft.record_mut(&name) else { continue };
        record.phase = record.phase.restarted_at(now);
        record.outage = Outage::None;
        record.retried_at = now;
        let policy = record.policy;
        build_assignment::reissue(draft, &name, policy);
    }
}

/// Lets the members that have failed and rolled back get the accepted revision again, like new members.
fn forget_failures(draft: &mut Draft<'_>, id: RunId) {
    let inputs = draft.inputs;
    let failed =
        draft.state.members.iter().filter(|(_, record)| record.failed_in == id && !record.phase.has_pending_rollback());
    for name in failed.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        if !draft.reserve_member(&name) {
            return;
        }
        let Some(record) = draft.record_mut(&name) else { continue };
        record.failed_in = 0;
        record.stage = None;
    }
    draft.update_run(id, |run, state| {
        run.gating.policy_failure = None;
        run.stages.iter_mut().for_each(|stage| stage.failures = 0);
        run.count_failures(state, inputs);
    });
    // The members may have moved to other stages or variants since they failed.
    draft.needs_replan |= draft.state.find_run(id).is_some_and(|run| run.stages.len() > 1 || !run.payload.is_uniform());
}
