//! Runs an action command (such as `approve`, `abort` or `retry`) and prints its outcome.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use clap_complete::engine::ArgValueCandidates;
use crds::{ActionKind, ActionOutcome, ClusterScopeRollout, RolloutAction};
use kube::ResourceExt as _;
use rollout_client::HubClient;
use rollout_client::action::{ActionRequest, fetch_rollout, format_outcome, outcome, submit_action};
use rollout_client::outcomes::wait_for_outcome;
use rollout_client::revision::version_in_status;

use crate::arguments::{Format, MAX_WAIT_SECONDS, parse_rollout_name, rollout_names};
use crate::output;

/// Exit code when an action or a rollout is still pending after the timeout.
pub(super) const EXIT_TIMEOUT: u8 = 3;

/// Accept a hub that was restored from an older backup.
///
/// Releases all rollouts that are on hold because of the restore.
#[derive(Debug, Args)]
pub(crate) struct AcceptHubArguments {
    /// Name of any rollout on the hub
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
    pub name: String,
    #[command(flatten)]
    pub options: RequiredReason,
}

/// Arguments of an action that requires a reason.
#[derive(Debug, Args)]
pub(crate) struct RequiredReason {
    /// Reason to record with the action (1 to 1024 characters)
    #[arg(long)]
    pub reason: String,
    #[command(flatten)]
    pub wait: WaitOptions,
}

/// Options for waiting for an action and printing its outcome.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct WaitOptions {
    /// Seconds to wait for the outcome. Zero means do not wait. Exits with 1 if the action is rejected, and with 3 if
    /// it is still pending, in which case it may be applied later
    #[arg(long = "wait", value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(0..=MAX_WAIT_SECONDS))]
    pub wait_seconds: u64,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

pub(crate) async fn accept_hub(hub: &HubClient, arguments: &AcceptHubArguments) -> Result<ExitCode> {
    let AcceptHubArguments { name, options } = arguments;
    run(hub, name, ActionRequest::AcceptHub, &options.reason, options.wait).await
}

/// Creates a `RolloutAction`, waits for its outcome and prints it.
pub(super) async fn run(
    hub: &HubClient,
    name: &str,
    request: ActionRequest<'_>,
    reason: &str,
    wait: WaitOptions,
) -> Result<ExitCode> {
    let rollout = fetch_rollout(hub, name, request).await?;
    let spec = request.to_spec(&rollout, None)?;
    let version = version_in_status(&rollout.status.unwrap_or_default(), &spec.revision).to_owned();
    let created_action = submit_action(hub, spec, &hub.username().await?, reason).await?;
    let latest_action = Box::pin(wait_for_outcome(hub, created_action, Duration::from_secs(wait.wait_seconds))).await?;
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
        eprintln!(
            "Warning: the rollout is paused. To update its clusters, run: {}",
            crds::command!("kubectl clusterrollout resume {name}", name)
        );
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
