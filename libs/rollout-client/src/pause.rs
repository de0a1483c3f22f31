//! Pauses and resumes a rollout through `spec.paused`.

use anyhow::{Result, bail};
use crds::{ActionKind, ClusterScopeRollout, Reason};
use kube::ResourceExt as _;
use serde_json::json;

use crate::run::runs_with_action;
use crate::{HubClient, with_timeout};

/// Resumes a paused rollout. Fails during a hold that only an action with a reason releases.
pub async fn resume(hub: &HubClient, name: &str) -> Result<String> {
    check_not_held(&hub.rollout(name).await?)?;
    set_paused(hub, name, false).await
}

/// Fails if resuming the rollout requires an action with a reason.
pub fn check_not_held(rollout: &ClusterScopeRollout) -> Result<()> {
    let name = rollout.name_any();
    let waiting = rollout.status.as_ref().and_then(|status| status.waiting_on.as_ref());
    if let Some(hold @ (Reason::StoreRebuilt | Reason::EarlierRevisionRejected)) =
        waiting.map(|waiting| &waiting.reason)
    {
        bail!("rollout {name} is on hold ({hold}); resuming it requires --reason");
    }
    if !rollout.spec.paused
        && let Some(status) = &rollout.status
        && let Some(run) = runs_with_action(status, ActionKind::Resume).pop()
    {
        let hold = &run.waiting_on.reason;
        bail!("a run of rollout {name} is on hold ({hold}); resuming it requires --reason");
    }
    Ok(())
}

/// Sets `spec.paused` and returns a message that describes the result, even if nothing changed.
pub async fn set_paused(hub: &HubClient, name: &str, paused: bool) -> Result<String> {
    let rollout = hub.rollout(name).await?;
    let verb = if paused { "paused" } else { "resumed" };
    if rollout.spec.paused == paused {
        return Ok(format!("clusterscoperollout/{name} unchanged (spec.paused is already {paused})"));
    }
    // The UID precondition prevents patching a recreated rollout with the same name.
    let patch = json!({"metadata": {"uid": rollout.uid()}, "spec": {"paused": paused}});
    with_timeout(hub.patch_rollout(name, &patch)).await?;
    Ok(format!("clusterscoperollout/{name} {verb}"))
}
