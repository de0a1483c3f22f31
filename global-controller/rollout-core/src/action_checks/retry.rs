//! Decides what a `Retry` action would retry.

use std::collections::BTreeSet;

use crds::{Revision, RollbackMode};

use super::{Rejection, check_revision};
use crate::analysis::assess::catch_up::{CatchUpHold, CatchUpResult};
use crate::analysis::assess::report::GateReport;
use crate::common::{MemberName, RunId, format};
use crate::model::{Inputs, Rollout, RolloutState, RunPhase};
use crate::planning::next_run::run_ahead_of_queue;
use crate::planning::policy::policy_block;
use crate::progress::category::Category;
use crate::progress::view::{RolloutView, RunView};

/// What a `Retry` action does.
pub(crate) enum RetryEffect {
    /// Lets a rejected revision run again.
    LiftQuarantine,
    /// Restarts the current stage of a run, because the results of its steps were lost with the store.
    RestartStage(RunId),
    /// Restarts the measurements of an accepted run: those of its rollback window and its catch-ups.
    RestartAnalysis(RunId),
    /// Retries the failed members or the gate of a run, or starts its successor, as the description says.
    RetryRun { id: RunId, description: String },
}

/// A spec that allows retries: it is valid and has a payload.
#[derive(Clone, Copy)]
pub(crate) struct RetrySpec<'a> {
    rollout: &'a Rollout,
    desired: &'a Revision,
}

impl<'a> RetrySpec<'a> {
    pub fn of(inputs: &'a Inputs) -> Result<Self, Rejection> {
        let Some(rollout) = inputs.desired.rollout() else {
            return Err(Rejection("The spec is invalid. Fix it before retrying.".to_owned()));
        };
        let Some(desired) = rollout.revision() else {
            return Err(Rejection(
                "Nothing to roll out. Set spec.workload, spec.manifests or spec.artifact.".to_owned(),
            ));
        };
        Ok(Self { rollout, desired })
    }

    /// Checks that the spec still calls for a revision.
    pub fn check_wanted(self, revision: &Revision, state: &RolloutState, inputs: &Inputs) -> Result<(), Rejection> {
        // If the spec has v3, v2 can still be retried while it is accepted, continues in a pipeline, or v3 is queued
        // behind it.
        let mut runs = state.live_runs().filter(|run| run.revision == *revision);
        if runs.any(|run| run.is_accepted() || run.is_pipelined(self.rollout)) {
            return Ok(());
        }
        match run_ahead_of_queue(state, inputs) {
            Some(run) => check_revision(revision, &run.revision, "the run"),
            None => check_revision(revision, self.desired, "the spec"),
        }
    }
}

/// Returns the effect of retrying a revision that has passed [`RetrySpec::check_wanted`]. `gate` is the result of
/// [`super::report_gate`] for the revision.
pub(crate) fn check_retry(
    revision: &Revision,
    spec: RetrySpec<'_>,
    gate: Option<&GateReport<'_>>,
    view: RolloutView<'_>,
) -> Result<RetryEffect, Rejection> {
    // A rejected revision has no live run, so there is only its quarantine to lift.
    let Some(run) = view.state.live_runs().find(|run| run.revision == *revision) else {
        check_needs_retry(revision, view.state)?;
        return Ok(RetryEffect::LiftQuarantine);
    };
    if view.state.header.rebuilt_at.is_some() && run.is_progressing() {
        return Ok(RetryEffect::RestartStage(run.id));
    }
    let is_desired = spec.desired == revision;
    let retry = match run.phase {
        // A live run that rolls back is that of the accepted revision, which has failed in a further stage (rule 55).
        RunPhase::RollingBack => Err(Rejection(format!("Run {} is rolling back. Retry after it ends.", run.number))),
        RunPhase::RolledBack | RunPhase::Failed if is_desired => {
            Ok(format!("Run {} starts once nothing blocks it.", run.number.next()))
        }
        _ if run.is_progressing() => describe_retry_in_run(view.of(run), gate),
        _ if has_failed_after_success(view.of(run)) => {
            return Ok(RetryEffect::RestartAnalysis(run.id));
        }
        _ => add_drift_repair(describe_retry_after_success(view.of(run)), view.of(run), spec.rollout),
    };
    // If a template was edited since the run started, a retry starts a successor even if nothing has failed (rule 70).
    let description = if is_desired && spec.rollout.has_newer_templates(&run.pipeline) {
        let strategy = if run.pipeline.strategy_name().is_some() { "strategy and " } else { "" };
        format!("Run {} continues the revision with the current {strategy}analysis templates.", run.number.next())
    } else {
        retry?
    };
    Ok(RetryEffect::RetryRun { id: run.id, description })
}

/// Checks that a revision needs a retry, and that its rollback has ended.
fn check_needs_retry(revision: &Revision, state: &RolloutState) -> Result<(), Rejection> {
    if !state.needs_retry(revision) && state.header.failed_clusters.count(revision) == 0 {
        let revision = revision.short();
        return Err(Rejection(format!(
            "Revision {revision} is not quarantined. Its run starts automatically once nothing blocks it."
        )));
    }
    if let Some(run) = state.runs.iter().rfind(|run| run.revision == *revision && !run.is_finished()) {
        return Err(Rejection(format!("Run {} is rolling back. Retry after it ends.", run.number)));
    }
    Ok(())
}

/// Describes what a retry restarts in a run: its blocked members if there are any, or else its gate.
fn describe_retry_in_run(view: RunView<'_>, gate: Option<&GateReport<'_>>) -> Result<String, Rejection> {
    let blocked = blocked_members(view);
    if blocked.is_empty() && gate.is_some_and(GateReport::can_restart) {
        return Ok("The pause and its measurements restart.".to_owned());
    }
    if blocked.is_empty() {
        let number = view.run.number;
        return Err(Rejection(format!("No cluster or gate has failed in run {number}, so there is nothing to retry")));
    }
    let allowed: Vec<&MemberName> = blocked.iter().filter(|name| !is_blocked_by_policy(view, name)).collect();
    if allowed.is_empty() {
        let names = format::named_clusters(&blocked);
        return Err(Rejection(format!(
            "A retry applies the revision again, and a RolloutPolicy blocks updates of {names}. Retry when the policy allows updates, or abort the run."
        )));
    }
    Ok(format!("The progress deadline restarts on {}.", format::named_clusters(&allowed)))
}

/// Describes what a retry does for the members that have failed with the accepted revision.
fn describe_retry_after_success(view: RunView<'_>) -> Result<String, Rejection> {
    let RunView { run, rollout } = view;
    let failed = rollout.state.failed_members(run);
    let mut rolled_back = failed.clone();
    rolled_back.retain(|name| !rollout.state.phase_in(run, name).has_pending_rollback());
    if !rolled_back.is_empty() {
        let names = format::named_clusters(&rolled_back);
        return Ok(format!("Revision {} is applied again to {names}.", run.revision.short()));
    }
    if !failed.is_empty() {
        let names = format::named_clusters(&failed);
        return Err(Rejection(format!("Rollback still in progress on {names}. Retry after it finishes.")));
    }
    if !blocked_members(view).is_empty() {
        return describe_retry_in_run(view, None);
    }
    if !run.is_catch_up_held() {
        let number = run.number;
        return Err(Rejection(format!(
            "Run {number} succeeded and no failed cluster remains, so there is nothing to retry"
        )));
    }
    // If m1 failed in the catch-up and was then removed, its failure still holds the catch-up until a retry (rule 35).
    Ok("Failures of removed clusters no longer count.".to_owned())
}

/// Adds the repair of drift to what a retry does after a success. The repair alone is reason enough for a retry.
fn add_drift_repair(
    retry: Result<String, Rejection>,
    view: RunView<'_>,
    rollout: &Rollout,
) -> Result<String, Rejection> {
    let drifted = members_to_repair(view);
    if drifted.is_empty() {
        return retry;
    }
    let delay = if rollout.paused { " once the rollout is resumed" } else { "" };
    let repair =
        format!("Revision {} is restored on {}{delay}.", view.run.revision.short(), format::named_clusters(&drifted));
    Ok(match retry {
        Ok(other) => format!("{other} {repair}"),
        Err(_) => repair,
    })
}

/// Returns the members whose drift a retry repairs (rule 22). One that has failed in the run gets a new update instead.
pub(crate) fn members_to_repair(view: RunView<'_>) -> Vec<MemberName> {
    let has_revision = |name: &&MemberName| view.rollout.state.phase_in(view.run, name).is_assigned();
    view.drifted_members().into_iter().filter(has_revision).cloned().collect()
}

/// Returns whether the rollback window has failed, or a member has failed in its catch-up and keeps the revision.
fn has_failed_after_success(view: RunView<'_>) -> bool {
    let window = GateReport::of_window(view.rollout.state, view.rollout.inputs);
    let has_failed =
        |(_, result): &(_, CatchUpResult<'_>)| matches!(result, CatchUpResult::Held(CatchUpHold::Failed(_)));
    window.is_some_and(|report| report.window_failure().is_some())
        || GateReport::of_view(view).catch_ups(view).iter().any(has_failed)
}

/// Returns the members that stay blocked until a user retries: those reverted by `GitOps` and, with manual rollback,
/// those that failed. Drift after a success is left to [`members_to_repair`].
pub(crate) fn blocked_members(view: RunView<'_>) -> Vec<MemberName> {
    let categories = match view.run.rules.mode {
        RollbackMode::Manual => &[Category::ManagedByGitOps, Category::Overdue, Category::UnhealthyTooLong][..],
        RollbackMode::Automatic => &[Category::ManagedByGitOps],
    };
    let drifted: BTreeSet<&MemberName> = view.drifted_members().into_iter().collect();
    let members = categories.iter().flat_map(|category| view.members(*category));
    members.filter(|name| !drifted.contains(name)).cloned().collect()
}

/// Returns whether a policy keeps a retry from applying the revision to a member again.
pub(crate) fn is_blocked_by_policy(RunView { run, rollout }: RunView<'_>, name: &MemberName) -> bool {
    policy_block(run, name, rollout.state.members.get(name), rollout.inputs).is_some()
}
