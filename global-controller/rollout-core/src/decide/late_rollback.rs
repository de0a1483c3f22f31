//! Rolls back a run that has succeeded, on request or after a failure in its rollback window (rules 57 and 58).
//!
//! The rollback undoes what the success recorded in the header. The members then count as updated again, and the usual
//! rollback restores them.

use std::collections::BTreeSet;

use super::draft::Draft;
use super::{failures, gate, start};
use crate::analysis::window::{manual_rollback_reason, window_failure, window_result};
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::progress::rollback::members_without_known_good;
use crate::{Campaign, FailureCause, MemberPhase, Rollout, RolloutState, Run, RunFailure, RunPhase};

/// The time for the last measurement of a policy's analysis to arrive. It covers two query timeouts.
const VERDICT_SECONDS: u32 = 60;

/// Opens the rollback window of the latest run, or adapts its length to the spec of the same revision.
pub(super) fn sync_window(draft: &mut Draft<'_>, rollout: &Rollout) {
    let Some(accepted_at) = draft.state.header.last_success.as_ref().map(|success| success.accepted_at) else { return };
    let (now, policies) = (draft.inputs.now, &draft.inputs.hub.policies);
    let revision = rollout.payload.as_ref().map(|payload| &payload.revision);
    let follows_spec = |run: &&mut Run| run.phase == RunPhase::Succeeded && Some(&run.revision) == revision;
    let Some(run) = draft.run_mut(CampaignKind::Latest).filter(follows_spec) else { return };
    // An expedited run can succeed before its first measurement.
    let required =
        policies.analyses_for(run).map(|analysis| analysis.expected_seconds() + VERDICT_SECONDS).max().unwrap_or(0);
    let skipped_seconds = if run.expedited_by.is_some() {
        required.max(run.pipeline.longest_pause() + run.pipeline.longest_warm_up())
    } else {
        0
    };
    let ends_at = accepted_at + i64::from(rollout.window_seconds.max(skipped_seconds)) * 1000;
    if let Some(open) = &mut run.gating.window_ends_at {
        *open = ends_at;
    } else if ends_at > now {
        (run.gating.window_ends_at, run.gating.measured_since) = (Some(ends_at), now);
        let message =
            format!("Rollback window of revision {} is open until {}", run.revision.short(), format::time(ends_at));
        draft.emit_event(EventKind::Normal, "RollbackWindowStarted", &message);
        gate::sync_gate(draft);
    }
}

/// Starts the rollback if the analysis has failed in the rollback window, and otherwise closes an expired window.
pub(super) fn check_window(draft: &mut Draft<'_>) {
    let Draft { state, inputs, has_more, .. } = &*draft;
    let Some(run) = state.run_in_window().filter(|_| !has_more) else { return };
    if manual_rollback_reason(state, inputs).is_none()
        && let Some(failed) = window_failure(state, inputs)
    {
        let failure =
            RunFailure { cause: FailureCause::Gate, evidence: Some(failed.evidence), ..RunFailure::default() };
        roll_back_last_success(draft, &failed.text, failure);
    } else if run.gating.window_ends_at.is_some_and(|ends_at| ends_at <= inputs.now) {
        let result = window_result(state, inputs).map(|(_, text, _)| text).unwrap_or_default();
        close_window(draft, &format!(". Last result: {result}"));
    }
}

/// Records that a later run has changed `member`, whose previous state is now the accepted revision.
pub(super) fn forget_last_success(draft: &mut Draft<'_>, member: &str) {
    if draft.state.run_in_window().is_some() {
        close_window(draft, &format!(", because run {} is updating cluster {member}", draft.state.header.runs_started));
    }
    draft.state.header.last_success = None;
}

fn close_window(draft: &mut Draft<'_>, detail: &str) {
    let state = &mut draft.state;
    let replaced = state.header.last_success.as_mut().and_then(|success| success.run.as_deref_mut());
    let Some(run) = replaced.or(state.latest.as_mut().map(|latest| &mut latest.run)) else { return };
    run.gating.window_ends_at = None;
    let message = format!("Rollback window of revision {} ended{detail}", run.revision.short());
    draft.emit_event(EventKind::Normal, "RollbackWindowEnded", &message);
}

/// Starts the rollback of the last successful run, and returns a description of its effect.
pub(super) fn roll_back_last_success(draft: &mut Draft<'_>, cause: &str, failure: RunFailure) -> String {
    let passed = stages_of_previous_revision(&draft.state);
    let header = &mut draft.state.header;
    let Some(success) = header.last_success.take() else { return String::new() };
    let accepted = success
        .previous_revision
        .as_ref()
        .map(|revision| format!(", and revision {} is accepted again", revision.short()));
    (header.accepted_revision, header.accepted_stages) = (success.previous_revision, passed);
    header.accepted_coverage = success.previous_coverage;
    header.settled_run_peak = header.highest_settled_run();
    header.settled_run = success.previous_settled_run;
    let number = success.run.as_ref().map_or(header.runs_started, |run| run.number);
    if let Some(run) = success.run {
        reinstate_run(draft, *run);
    }
    failures::stop_and_quarantine(draft, RunPhase::RollingBack);
    (draft.has_more, draft.needs_replan) = (true, true);
    let Some(run) = draft.run_mut(CampaignKind::Latest) else { return String::new() };
    (run.finished_at, run.gating.window_ends_at, run.restoring) = (None, None, false);
    let message = format::truncate_middle(cause, format::MAX_MESSAGE_CHARS / 2);
    run.failure = RunFailure { after_success: true, message, ..failure };
    let effect = format!(
        "All clusters are being rolled back. Revision {} is quarantined{}.",
        run.revision.short(),
        accepted.unwrap_or_default()
    );
    draft.emit_event(
        EventKind::Warning,
        "RollbackStarted",
        &format!("Rolling back successful run {number}: {cause}. {effect}"),
    );
    effect
}

/// Returns the stages in which members may catch up to the revision before the last success. A stage may have been named
/// since then, so it also counts if one of its members ran that revision, unless that would bypass an approval.
fn stages_of_previous_revision(state: &RolloutState) -> Vec<String> {
    let Some((run, success)) = state.successful_run().zip(state.header.last_success.as_ref()) else {
        return Vec::new();
    };
    let with_evidence = state
        .records_in(run)
        .filter(|(_, record)| record.previous_healthy_revision == success.previous_revision)
        .filter_map(|(_, record)| run.pipeline.stage(record.stage.as_ref()?))
        .filter(|stage| !stage.name.is_empty() && stage.approvals().next().is_none());
    let names: BTreeSet<&String> = with_evidence.map(|stage| &stage.name).chain(&success.previous_stages).collect();
    names.into_iter().cloned().collect()
}

/// Makes a successful run the latest one again. It gets a new number, because members have seen a later run.
fn reinstate_run(draft: &mut Draft<'_>, run: Run) {
    let number = draft.state.header.runs_started + 1;
    let generation = draft.state.history.last_success(&run.revision).map_or(0, |entry| entry.generation);
    // The superseded run starts again after the rollback.
    if let Some(expedited) =
        draft.active_run().and_then(|next| Some((next.revision.clone(), next.expedited_by.clone()?)))
    {
        draft.state.header.expedited = Some(expedited);
    }
    let run = Run { number, started_at: draft.inputs.now, ..run };
    start::replace_latest(draft, Campaign::new(run, draft.state.planned_members().to_vec()), generation);
}

/// Completes a rollback that left the revision on members that already ran it when they joined, once they have caught up
/// to the accepted revision.
pub(super) fn complete_after_catch_up(draft: &mut Draft<'_>) {
    let state = &draft.state;
    let Some((run, catch_up)) = state.run().zip(state.catch_up.as_ref()) else { return };
    let is_healthy = |name: &String| matches!(catch_up.phase_of(&state.members, name), MemberPhase::Healthy { .. });
    let is_complete = run.phase == RunPhase::Failed
        && run.failure.after_success
        && state.header.settled_run == run.number
        && catch_up.members.iter().all(is_healthy)
        && members_without_known_good(state, draft.inputs).is_empty();
    if let Some(run) = draft.run_mut(CampaignKind::Latest).filter(|_| is_complete) {
        run.phase = RunPhase::RolledBack;
        let message = format!("Run {} rolled back: the remaining clusters now run the accepted revision", run.number);
        draft.emit_event(EventKind::Warning, "RolledBack", &message);
    }
}
