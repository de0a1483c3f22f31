//! Selects the run that an action applies to when several are in progress (rule 79).

use std::fmt::Display;

use anyhow::{Result, bail};
use crds::{ActionKind, ClusterScopeRolloutStatus, Reason, RunStatus};

/// Returns whether a run other than the latest is in progress.
pub fn has_earlier_runs(status: &ClusterScopeRolloutStatus) -> bool {
    status.runs.iter().any(|run| run.run != status.run)
}

/// Returns the runs in progress for which the controller lists an action.
pub fn runs_with_action(status: &ClusterScopeRolloutStatus, action: ActionKind) -> Vec<&RunStatus> {
    status.runs.iter().filter(|run| run.available_actions.contains(&action)).collect()
}

/// Returns the reason of a hold that one action releases for all runs, so that the user need not choose a run.
pub fn shared_hold(status: &ClusterScopeRolloutStatus) -> Option<&Reason> {
    let waits = status.waiting_on.iter().chain(status.runs.iter().map(|run| &run.waiting_on));
    let mut reasons = waits.map(|waiting| &waiting.reason);
    if let Some(reason) = reasons.find(|reason| reason.is_resumed_for_all_runs()) {
        return Some(reason);
    }
    // While the rejected revision is rolling back, the held runs name that rollback instead.
    let resumable = runs_with_action(status, ActionKind::Resume).into_iter();
    resumable.map(|run| &run.waiting_on.reason).find(|reason| **reason == Reason::Rollback)
}

/// Returns whether nothing has failed in the latest run, and a retry would only adopt an edited strategy or template.
pub fn is_retry_optional(status: &ClusterScopeRolloutStatus) -> bool {
    let is_outdated = status.strategy.as_ref().is_some_and(|strategy| strategy.outdated)
        || status.analysis_templates.iter().any(|template| template.outdated);
    let is_stalled = status.conditions.iter().any(|one| one.type_ == "Stalled" && one.status == "True");
    is_outdated && !is_stalled && status.counts.failed == 0
}

/// Returns the runs in progress that have a failure of their own to retry.
pub fn runs_to_retry(status: &ClusterScopeRolloutStatus) -> Vec<&RunStatus> {
    if shared_hold(status) == Some(&Reason::StoreRebuilt) {
        return Vec::new();
    }
    let mut runs = runs_with_action(status, ActionKind::Retry);
    if is_retry_optional(status) {
        runs.retain(|run| run.run != status.run);
    }
    runs
}

/// Returns the runs at this stage and step that await approval, or else those that can be approved in advance.
pub fn approvable_runs<'a>(
    status: &'a ClusterScopeRolloutStatus,
    stage: Option<&str>,
    step: Option<i32>,
) -> Vec<&'a RunStatus> {
    let is_at_position =
        |run: &&RunStatus| stage.is_none_or(|stage| stage == run.stage) && step.is_none_or(|step| step == run.step);
    let mut runs = runs_with_action(status, ActionKind::Approve);
    runs.retain(is_at_position);
    if runs.is_empty() {
        runs.extend(status.runs.iter().filter(is_at_position).filter(|run| run.approval.is_some()));
    }
    runs
}

/// Returns the only candidate, if there is one. Fails with the command for each if there are several.
pub(crate) fn select_only<'a>(name: &str, action: ActionKind, runs: &[&'a RunStatus]) -> Result<Option<&'a RunStatus>> {
    if runs.len() > 1 {
        bail!("several runs of rollout {name} match. {}", format_choices(name, action, runs.iter().copied()));
    }
    Ok(runs.first().copied())
}

/// Lists the command for each run, one per line.
pub(crate) fn format_choices<'a>(name: &str, action: ActionKind, runs: impl Iterator<Item = &'a RunStatus>) -> String {
    let lines = runs.map(|run| format!("{}: {}", format_run(run), format_command(name, action, run)));
    ["Choose one:".to_owned()].into_iter().chain(lines).collect::<Vec<_>>().join("\n  ")
}

/// Returns the command that applies an action to a run.
pub fn format_command(name: &str, action: ActionKind, run: &RunStatus) -> String {
    let revision = run.revision.short();
    if action != ActionKind::Approve {
        return action.format_command(name, Some(revision));
    }
    let stage =
        if run.stage.is_empty() { String::new() } else { crds::command!(" --stage {stage}", stage = run.stage) };
    let step = crds::command!(" --step {step} --revision {revision}", step = run.step, revision);
    crds::command!("kubectl clusterrollout approve {name}", name) + &stage + &step
}

/// Describes a run, for example "v2 (ccaf0e5), run 3, stage prod, step 2".
pub fn format_run(run: &RunStatus) -> String {
    format!("{}, run {}, {}", run.revision.with_version(&run.version), run.run, format_step(&run.stage, run.step))
}

/// Formats a position in a run: "stage prod, step 2", or "step 2" for a rollout without stages.
pub fn format_step(stage: &str, step: impl Display) -> String {
    if stage.is_empty() { format!("step {step}") } else { format!("stage {stage}, step {step}") }
}
