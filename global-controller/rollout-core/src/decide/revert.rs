//! Handles a spec that returns to the accepted revision before a later run has succeeded (rule 52).
//!
//! ```text
//! run N:   progressing ─▶ RollingBack ─▶ RolledBack            the usual rollback, without a quarantine
//! run N+1: restoring: members that ran the revision before ─▶ Succeeded ─▶ the usual catch-up of all others
//! ```
//!
//! A rollback restores each member's previous state, which need not be the accepted revision. The restoring run
//! therefore confirms the revision on every member.

use crds::{FailureTolerance, RollbackMode};

use super::build_assignment::has_run_content;
use super::draft::Draft;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;

use crate::progress::reports::current_report;
use crate::{Campaign, FailureRules, MemberPhase, Payload, RollbackCheck, Rollout, Run, RunPhase, Strategy};

/// Rolls back the latest run if the spec has returned to the accepted revision and members may still run the later one.
pub(super) fn roll_back_if_reverted(draft: &mut Draft<'_>, rollout: &Rollout) {
    // A stale watch may show the spec from before the run.
    let is_revert = |payload: &&Payload| draft.inputs.hub_fresh && draft.state.is_revert(&payload.revision);
    let Some(accepted) = rollout.payload.as_ref().filter(is_revert) else { return };
    let Some(run) = draft.state.run().filter(|run| !run.is_rolled_back()) else { return };
    let message = format!(
        "Spec reverted to accepted revision {}. Rolling back all clusters that run {} (revision {}) updated.",
        accepted.revision.short(),
        run.number,
        run.revision.short()
    );
    start_rollback(draft, &message);
}

/// Rolls back the members that a deleted rollout updated, if its successor asks for their previous state (rule 51).
///
/// This waits for one agent to confirm its inherited state, because the workloads may have been replaced since.
pub(super) fn roll_back_inherited(draft: &mut Draft<'_>) {
    let Some(run) = draft.state.run().filter(|run| run.reverts_inherited && run.is_progressing()) else { return };
    let is_confirmed = draft.dirty_records().any(|(name, _)| {
        let report = current_report(run, name, MemberPhase::Observing, draft.inputs);
        report.and_then(|(_, report)| report.workload.as_ref()).is_some_and(|observed| observed.inherits_previous)
    });
    if is_confirmed && draft.state.members.values().all(|record| record.assigned_at == 0) {
        let message = "Spec reverted to the state before the last run of a deleted rollout. Rolling back the clusters that it updated.";
        start_rollback(draft, message);
    }
}

/// Starts a rollback of the latest run that rejects no revision. `message` is the text of the Event.
fn start_rollback(draft: &mut Draft<'_>, message: &str) {
    let is_quarantined = draft.state.run().is_some_and(|run| draft.state.header.quarantine.contains(&run.revision));
    let Some(run) = draft.run_mut(CampaignKind::Latest) else { return };
    (run.phase, run.finished_at, run.retry) = (RunPhase::RollingBack, None, false);
    // A run that failed with `rollback.scope: Member` stays a failure.
    run.failure.reverted = !is_quarantined;
    if !is_quarantined {
        run.failure.cause = crate::FailureCause::default();
    }
    draft.state.catch_up = None;
    draft.emit_event(EventKind::Normal, "RevertStarted", message);
}

/// Returns the restoring run for a reverted spec. Its only wave has the `members` that ran the payload before.
///
/// Returns `None` if the payload is not a revert or no member ran it. It then needs the steps like any other payload.
pub(super) fn restoring_campaign(
    draft: &Draft<'_>,
    rollout: &Rollout,
    payload: &Payload,
    members: &[String],
) -> Option<Campaign> {
    if !draft.state.is_revert(&payload.revision) {
        return None;
    }
    let mut run = Run {
        restoring: true,
        coverage: draft.state.accepted_coverage_for(rollout),
        changed_members: true,
        rollback_check: RollbackCheck::Waived,
        strategy: Strategy::of(rollout),
        ..Run::new(draft.state.header.runs_started + 1, payload.clone(), draft.inputs.now)
    };
    run.strategy.failure_rules = failure_rules_for(&run, rollout);
    // If the strategy was deleted, this is the version that the reverted run had pinned.
    run.set_pipeline(&rollout.pipeline_for(&rollout.pipeline), |_| Vec::new());
    if let Some(last) = rollout.pipeline.stages.last() {
        (run.strategy.steps, run.strategy.soak_seconds, run.step) =
            (last.steps.clone(), last.soak_seconds, last.steps.len());
    }
    let (mut ordered, others): (Vec<String>, Vec<String>) =
        members.iter().cloned().partition(|name| has_run_content(draft, &run, name));
    let wave_end = ordered.len();
    ordered.extend(others);
    let mut campaign = Campaign { wave_end, ..Campaign::new(run, ordered) };
    campaign.count_stages(&draft.state.members, draft.inputs);
    campaign.run.open_accepted_stages(&draft.state.header.accepted_stages);
    (wave_end > 0).then_some(campaign)
}

/// Returns the failure rules of a run.
///
/// A restoring run waits for an unhealthy member instead of failing, because there is no better state to roll back to,
/// and a failure would quarantine the accepted revision.
pub(super) fn failure_rules_for(run: &Run, rollout: &Rollout) -> FailureRules {
    let pinned = run.pipeline.resolution.strategy.as_ref();
    let rules = pinned.map_or(rollout.failures, |strategy| strategy.failures.with_rollback_of(rollout.failures));
    if !run.is_restoring() {
        return rules;
    }
    FailureRules { mode: RollbackMode::Manual, tolerance: FailureTolerance::Soft, ..rules }
}
