//! Reads the outcome of an action from its rollout. A team cannot read actions, because RBAC cannot limit that to its own.

use std::time::Duration;

use anyhow::Result;
use crds::{ActionKind, ActionOutcome, ClusterScopeRollout, RolloutAction, RolloutActionStatus, Scopes};
use kube::ResourceExt as _;
use tokio::time::Instant;

use crate::HubClient;

/// The interval between reads. A watch would parse the spec, whatever its size.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits up to `timeout` for the action to appear in `status.recentActions`, and returns it with its outcome, if any.
pub(crate) async fn wait_in_status(
    hub: &HubClient,
    mut action: RolloutAction,
    timeout: Duration,
) -> Result<RolloutAction> {
    let start = Instant::now();
    while action.status.as_ref().is_none_or(|status| status.outcome == ActionOutcome::Pending)
        && start.elapsed() < timeout
    {
        tokio::time::sleep(POLL_INTERVAL).await;
        action.status = find_status(&hub.rollout_for_action(&action.spec.rollout.name).await?, &action);
    }
    Ok(action)
}

fn find_status(rollout: &ClusterScopeRollout, action: &RolloutAction) -> Option<RolloutActionStatus> {
    let mut recent = rollout.status.iter().flat_map(|status| &status.recent_actions);
    if let Some(record) = recent.find(|record| Some(&record.uid) == action.metadata.uid.as_ref()) {
        return Some(RolloutActionStatus { outcome: record.outcome, message: record.message.clone(), at: None });
    }
    // Such an action never reaches a decision, so the status will not list it.
    let spec = &action.spec;
    let is_outdated = rollout.uid().as_ref() != Some(&spec.rollout.uid)
        || (spec.action != ActionKind::AcceptHub && !spec.scopes.covers(&Scopes::from_rollout(rollout)));
    let message = "The rollout was recreated, or has gained a namespace. Check it and repeat the command.".to_owned();
    if is_outdated {
        return Some(RolloutActionStatus { outcome: ActionOutcome::Rejected, message, at: None });
    }
    Some(RolloutActionStatus { outcome: ActionOutcome::Pending, message: spec.describe_wait()?, at: None })
}
