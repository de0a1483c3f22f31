//! Runs an action command (such as `approve`, `abort` or `retry`) and prints its outcome.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use crds::{ActionKind, ActionOutcome, ClusterScopeRollout, RolloutAction};
use kube::ResourceExt as _;
use rollout_client::HubClient;
use rollout_client::action::{ActionRequest, create_action, format_outcome, outcome, wait_for_outcome};

use crate::arguments::{Format, WaitOptions};
use crate::output;

/// Exit code when an action or a rollout is still pending after the timeout.
pub(super) const EXIT_TIMEOUT: u8 = 3;

/// Creates a `RolloutAction`, waits for its outcome and prints it.
pub(crate) async fn run(
    hub: &HubClient,
    name: &str,
    request: ActionRequest<'_>,
    reason: &str,
    wait: WaitOptions,
) -> Result<ExitCode> {
    let (created_action, version) = create_action(hub, name, request, None, reason).await?;
    let latest_action = wait_for_outcome(hub, created_action, Duration::from_secs(wait.wait_seconds)).await?;
    let code = print_outcome(&latest_action, &version, wait.output)?;
    remind_to_revert(&[latest_action]);
    if matches!(request, ActionRequest::Expedite { .. })
        && let Ok(rollout) = hub.rollout_for_action(name).await
    {
        warn_if_paused(&rollout);
    }
    Ok(code)
}

/// Warns that a pause keeps a new revision from the clusters.
pub(super) fn warn_if_paused(rollout: &ClusterScopeRollout) {
    if rollout.spec.paused {
        let name = rollout.name_any();
        eprintln!("Warning: the rollout is paused. To update its clusters, run: kubectl clusterrollout resume {name}");
    }
}

/// Prints a reminder if one of the actions takes a revision back.
pub(super) fn remind_to_revert(actions: &[RolloutAction]) {
    let mut accepted = actions.iter().filter(|action| outcome(action).0 != ActionOutcome::Rejected);
    if accepted.any(|action| matches!(action.spec.action, ActionKind::Abort | ActionKind::Rollback)) {
        eprintln!("Next: Revert the change in the rollout's file or in Git. A rollback does not edit the spec.");
    }
}

fn print_outcome(action: &RolloutAction, version: &str, format: Format) -> Result<ExitCode> {
    if format == Format::Table {
        let line = format_outcome(action, version);
        if outcome(action).0 == ActionOutcome::Rejected { eprintln!("{line}") } else { println!("{line}") }
    } else {
        output::print(action, format)?;
    }
    Ok(match outcome(action).0 {
        ActionOutcome::Applied => ExitCode::SUCCESS,
        ActionOutcome::Rejected => ExitCode::FAILURE,
        ActionOutcome::Pending => ExitCode::from(EXIT_TIMEOUT),
    })
}
