//! The `Retry` action retries a failed run, a failed gate or failed members.
//!
//! After a rollback it allows a new run or, if it names the accepted revision, retries the members that failed to catch
//! up. In a run that is on hold or has succeeded, it retries only what failed.
//!
//! In most cases `handle_retry` only records the request in the [`Draft`] (the decision under construction), and
//! `apply_retry` carries it out for one [`crate::Campaign`] (the latest run or the catch-up).

use std::sync::Arc;

use crds::RollbackMode;

use super::{
    ActionProgress, ActionResult, Rejection, check_not_deleted, check_revision, format_author, hold_to_release,
    target_run,
};
use crate::analysis::window::window_failure;
use crate::common::format;
use crate::decide::draft::Draft;
use crate::decide::{build_assignment, gate, verify};
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::progress::tally::MemberCategory;
use crate::{ActionInfo, MemberRecord, Outage, Payload, Rollout, Run, RunPhase};

pub(super) fn handle_retry(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    let Some(rollout) = draft.inputs.desired.rollout().cloned() else {
        return Err(Rejection("The spec is invalid. Fix it before retrying.".to_owned()));
    };
    let Some(payload) = &rollout.payload else {
        return Err(Rejection("Nothing to roll out. Set spec.workload, spec.manifests or spec.artifact.".to_owned()));
    };
    let run = target_run(draft, action)?.clone();
    if let Some(effect) = retry_policy_jobs(draft, action, payload) {
        emit_retried(draft, action, &run, &effect);
        return Ok(ActionProgress::Applied(effect));
    }
    if targets_catch_up(draft, &run, action, payload) {
        return retry_catch_up(draft, action);
    }
    check_revision(action, &payload.revision, if rollout.queued.is_some() { "the run" } else { "spec.workload" })?;
    let is_held = hold_to_release(draft, action)?.is_some();
    let updates_templates = run.revision == payload.revision
        && (run.is_progressing() || run.phase == RunPhase::Succeeded)
        && rollout.has_newer_templates(&run.pipeline);
    if updates_templates {
        gate::unpin_templates(draft);
    }
    if is_held && run.is_progressing() && run.revision == payload.revision {
        return Ok(restart_from_first_step(draft, action, &run));
    }
    if run.revision == payload.revision
        && run.phase == RunPhase::Succeeded
        && window_failure(&draft.state, draft.inputs).is_some()
    {
        return Ok(restart_window(draft, action, &run));
    }
    let effect = if draft.state.header.quarantine.contains(&payload.revision) {
        check_finished(&run, payload)?;
        lift_quarantine(draft, payload)
    } else {
        check_started(&run, payload)?;
        let effect = match run.phase {
            RunPhase::Succeeded => describe_retry_after_success(draft, CampaignKind::Latest),
            _ if run.is_progressing() => describe_retry_in_run(draft, &run),
            _ => return Err(Rejection(format!("Run {} has not finished. Retry after it finishes.", run.number))),
        };
        if updates_templates {
            let strategy = if run.pipeline.strategy_name().is_some() { "strategy and " } else { "" };
            let effects =
                [format!("The run takes the current {strategy}analysis templates.")].into_iter().chain(effect);
            effects.collect::<Vec<_>>().join(" ")
        } else {
            effect?
        }
    };
    draft.state.header.hold = None;
    let now = draft.inputs.now;
    if let Some(run) = draft.run_mut(CampaignKind::Latest).filter(|run| run.revision == payload.revision) {
        (run.retry, run.retry_since) = (true, now);
    }
    emit_retried(draft, action, &run, &effect);
    Ok(ActionProgress::Applied(effect))
}

/// Restarts the analysis of policies where a Job has ended without evidence. Returns the effect, if there is any.
fn retry_policy_jobs(draft: &mut Draft<'_>, action: &ActionInfo, payload: &Payload) -> Option<String> {
    let header = &draft.state.header;
    let is_current =
        [Some(&payload.revision), header.accepted_revision.as_ref()].contains(&Some(&action.spec.revision));
    let names = (is_current && header.hold.is_none()).then(|| verify::restart_inconclusive(draft))?;
    (!names.is_empty()).then(|| format!("The required analysis restarts on {}.", format::named_clusters(&names)))
}

fn emit_retried(draft: &mut Draft<'_>, action: &ActionInfo, run: &Run, effect: &str) {
    let message = format!("Run {} retried {}. {effect}", run.number, format_author(action));
    draft.emit_event(EventKind::Normal, "Retried", &message);
}

/// Returns whether the retry targets the catch-up to the previously accepted revision. It does not if the action's
/// revision is also the desired one, or if the rollout is on hold after a store loss.
fn targets_catch_up(draft: &Draft<'_>, run: &Run, action: &ActionInfo, payload: &Payload) -> bool {
    let (header, requested_revision) = (&draft.state.header, &action.spec.revision);
    let has_failed = run.is_finished() && run.is_failed_or_aborted() && header.hold.is_none();
    has_failed
        && header.accepted_revision.as_ref() == Some(requested_revision)
        && payload.revision != *requested_revision
}

fn retry_catch_up(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    let Some(run) = draft.run(CampaignKind::CatchUp).cloned() else {
        return Err(Rejection(
            "No cluster is catching up to the accepted revision, so there is nothing to retry".to_owned(),
        ));
    };
    let effect = describe_retry_after_success(draft, CampaignKind::CatchUp)?;
    if let Some(run) = draft.run_mut(CampaignKind::CatchUp) {
        run.retry = true;
    }
    emit_retried(draft, action, &run, &effect);
    Ok(ActionProgress::Applied(effect))
}

/// Restarts a run whose records were lost, because the results of its steps are unknown.
fn restart_from_first_step(draft: &mut Draft<'_>, action: &ActionInfo, run: &Run) -> ActionProgress {
    draft.state.header.hold = None;
    if let Some(run) = draft.active_run_mut().filter(|run| !run.restoring) {
        run.step = 0;
        run.phase = RunPhase::Updating;
    }
    let effect = format!("The run restarts from its first step{}.", format::in_stage(run.stage_name()));
    emit_retried(draft, action, run, &effect);
    ActionProgress::Applied(effect)
}

/// Discards the failed measurements of the rollback window.
fn restart_window(draft: &mut Draft<'_>, action: &ActionInfo, run: &Run) -> ActionProgress {
    let now = draft.inputs.now;
    if let Some(run) = draft.run_mut(CampaignKind::Latest) {
        run.gating.measured_since = now;
    }
    let effect = "The measurements of the rollback window restart.";
    emit_retried(draft, action, run, effect);
    ActionProgress::Applied(effect.to_owned())
}

fn check_finished(run: &Run, payload: &Payload) -> Result<(), Rejection> {
    if run.revision != payload.revision || run.is_finished() {
        return Ok(());
    }
    let activity = if run.phase == RunPhase::RollingBack { "is rolling back" } else { "is finishing" };
    Err(Rejection(format!("Run {} {activity}. Retry after it ends.", run.number)))
}

fn check_started(run: &Run, payload: &Payload) -> Result<(), Rejection> {
    if run.revision == payload.revision && !run.awaits_rerun() {
        return Ok(());
    }
    Err(Rejection(format!(
        "Revision {} is not quarantined. Its run starts automatically once nothing blocks it.",
        payload.revision.short()
    )))
}

fn lift_quarantine(draft: &mut Draft<'_>, payload: &Payload) -> String {
    draft.state.header.quarantine.retain(|revision| *revision != payload.revision);
    let next_run = draft.state.header.runs_started + 1;
    format!(
        "Revision {} is released from quarantine. Run {next_run} starts once nothing blocks it.",
        payload.revision.short()
    )
}

fn describe_retry_in_run(draft: &mut Draft<'_>, run: &Run) -> Result<String, Rejection> {
    let blocked = blocked_members(draft, run);
    if blocked.is_empty() && gate::can_be_retried(draft) {
        return Ok("The pause and its measurements restart.".to_owned());
    }
    if blocked.is_empty() {
        return Err(Rejection(format!(
            "No cluster or gate has failed in run {}, so there is nothing to retry",
            run.number
        )));
    }
    let allowed: Vec<&String> = blocked.iter().filter(|name| !is_blocked_by_policy(draft, run, name)).collect();
    if allowed.is_empty() {
        let names = format::named_clusters(&blocked);
        return Err(Rejection(format!(
            "A retry applies the revision again, and a RolloutPolicy blocks updates of {names}. Retry when the policy allows updates, or abort the run."
        )));
    }
    Ok(format!("The progress deadline restarts on {}.", format::named_clusters(&allowed)))
}

fn is_blocked_by_policy(draft: &Draft<'_>, run: &Run, name: &str) -> bool {
    draft.inputs.policy_block(run, name, draft.state.members.get(name)).is_some()
}

fn describe_retry_after_success(draft: &Draft<'_>, kind: CampaignKind) -> Result<String, Rejection> {
    let Some(campaign) = draft.state.campaign(kind) else { return Ok(String::new()) };
    let (run, records) = (&campaign.run, &draft.state.members);
    let (rolled_back, failed) = (campaign.rolled_back_members(records), campaign.failed_members(records));
    if !rolled_back.is_empty() {
        let names = format::named_clusters(&rolled_back);
        return Ok(format!("Revision {} is applied again to {names}.", run.revision.short()));
    }
    if !failed.is_empty() {
        let names = format::named_clusters(&failed);
        return Err(Rejection(format!("Rollback still in progress on {names}. Retry after it finishes.")));
    }
    if run.allows_catch_up() {
        let message =
            format!("Run {} succeeded and no failed cluster remains, so there is nothing to retry", run.number);
        return Err(Rejection(message));
    }
    Ok("Failures of removed clusters no longer count.".to_owned())
}

/// Carries out a requested retry in a progressing run, a successful run, or the catch-up.
pub(in crate::decide) fn apply_retry(draft: &mut Draft<'_>, kind: CampaignKind, rollout: &Rollout) {
    let desired_revision = rollout.payload.as_ref().map(|payload| &payload.revision);
    let is_blocked = draft.has_more || rollout.paused || !draft.inputs.hub_fresh;
    let is_requested = |run: &&Run| {
        run.retry && !is_blocked && (kind == CampaignKind::CatchUp || Some(&run.revision) == desired_revision)
    };
    let Some(run) = draft.run(kind).filter(is_requested).cloned() else { return };
    match run.phase {
        RunPhase::Succeeded => requeue_failed_members(draft, kind),
        _ if run.is_progressing() => restart_blocked_members(draft, &run),
        // The run has failed, so the retry is carried out by starting a new run.
        _ => return,
    }
    let is_retry_complete = !draft.has_more;
    if let Some(run) = draft.run_mut(kind).filter(|_| is_retry_complete) {
        run.retry = false;
    }
}

/// Returns the members that stay blocked until a user retries: those reverted by `GitOps` and, with manual rollback,
/// those that failed.
fn blocked_members(draft: &mut Draft<'_>, run: &Run) -> Vec<String> {
    let Some(tally) = draft.tally(CampaignKind::Latest) else { return Vec::new() };
    let categories = match run.strategy.failure_rules.mode {
        RollbackMode::Manual => {
            &[MemberCategory::ManagedByGitOps, MemberCategory::Overdue, MemberCategory::UnhealthyTooLong][..]
        }
        RollbackMode::Automatic => &[MemberCategory::ManagedByGitOps],
    };
    categories.iter().flat_map(|category| tally.groups.names(*category)).collect()
}

/// Restarts a failed gate, and reissues the assignments of blocked members with a full progress deadline. The new
/// assignment fence makes each agent start over.
fn restart_blocked_members(draft: &mut Draft<'_>, run: &Run) {
    if gate::can_be_retried(draft) {
        gate::restart_gate(draft, "GateRestarted", "Pause and measurements restarted after a retry");
    }
    let since = draft.inputs.now;
    for name in blocked_members(draft, run) {
        // Skip a member that was already retried and that GitOps has reverted again.
        let was_retried = draft.state.members.get(&name).is_some_and(|record| record.retried_at >= run.retry_since);
        if was_retried || is_blocked_by_policy(draft, run, &name) {
            continue;
        }
        if !draft.reserve_member(&name) {
            return;
        }
        draft.update_record(CampaignKind::Latest, &name, |record| {
            record.phase = record.phase.restarted_at(since);
            record.outage = Outage::None;
            record.retried_at = since;
        });
        let policy = draft.state.members.get(&name).map(|record| record.policy).unwrap_or_default();
        build_assignment::reissue(draft, &name, policy);
    }
}

/// Resets failed members that have rolled back and moves them to the end of the plan, where they catch up like new
/// members.
fn requeue_failed_members(draft: &mut Draft<'_>, kind: CampaignKind) {
    let Some(campaign) = draft.state.campaign(kind) else { return };
    let (number, rolled_back) = (campaign.run.number, campaign.rolled_back_members(&draft.state.members));
    for name in rolled_back.into_iter().map(str::to_owned).collect::<Vec<_>>() {
        if !draft.reserve_member(&name) {
            return;
        }
        draft.set_record(&name, MemberRecord::new(number));
        let Some(campaign) = draft.state.campaign_mut(kind) else { return };
        let is_started = campaign.started_members().contains(&name);
        campaign.wave_end -= usize::from(is_started);
        let members = Arc::make_mut(&mut campaign.members);
        members.retain(|member| *member != name);
        members.push(name);
    }
    let inputs = draft.inputs;
    let Some((campaign, records)) = draft.campaign_mut(kind) else { return };
    let failed: Vec<_> =
        campaign.failed_members(records).into_iter().filter_map(|name| records.get_key_value(name)).collect();
    for stage in &mut campaign.run.stages {
        stage.failures = 0;
    }
    campaign.count_failures(failed.into_iter(), inputs);
    campaign.count_stages(records, inputs);
    (campaign.run.retry, campaign.run.gating.policy_failure) = (false, None);
    // The members may have moved to other stages since they failed.
    draft.has_more |= campaign.run.stages.len() > 1;
}
