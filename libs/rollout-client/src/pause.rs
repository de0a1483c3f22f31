//! Pauses and resumes a rollout through `spec.paused`.

use anyhow::{Result, bail};
use crds::{ActionKind, ClusterScopeRollout, Reason, WaitingOnStatus};
use kube::ResourceExt as _;
use serde_json::json;

use crate::HubClient;
use crate::gitops::find_revert;
use crate::run::{runs_with_action, shared_hold};
use crate::spec::{Preconditions, patch_spec};

/// Ends a pause, and never a hold. Fails if the rollout is on hold but not paused.
pub async fn resume(hub: &HubClient, name: &str, shown: &Preconditions) -> Result<String> {
    check_can_unpause(&hub.rollout(name).await?)?;
    set_paused(hub, name, false, shown).await
}

/// Fails if there is no pause to end, but a hold that requires an action with a reason.
pub fn check_can_unpause(rollout: &ClusterScopeRollout) -> Result<()> {
    if !rollout.spec.paused
        && let Some(hold) = find_hold(rollout)
    {
        let name = rollout.name_any();
        bail!("rollout {name} is on hold ({}); resuming it requires --reason. {}", hold.reason, hold.message);
    }
    Ok(())
}

/// Returns the hold that a `Resume` action would end.
pub fn find_hold(rollout: &ClusterScopeRollout) -> Option<&WaitingOnStatus> {
    let status = rollout.status.as_ref()?;
    let shared = shared_hold(status);
    let mut waits = status.waiting_on.iter().chain(status.runs.iter().map(|run| &run.waiting_on));
    waits
        .find(|waiting| Some(&waiting.reason) == shared)
        .or_else(|| runs_with_action(status, ActionKind::Resume).pop().map(|run| &run.waiting_on))
}

/// Sets `spec.paused` and returns a message that describes the result, even if nothing changed.
///
/// Fails if the rollout is no longer as `shown`, because the change would hold or release a revision that the user has not
/// seen. Fails after the write if Argo CD or Flux will revert it, because a pause must not end unnoticed.
pub async fn set_paused(hub: &HubClient, name: &str, paused: bool, shown: &Preconditions) -> Result<String> {
    let rollout = hub.rollout(name).await?;
    let verb = if paused { "paused" } else { "resumed" };
    if rollout.spec.paused == paused {
        return Ok(format!("clusterscoperollout/{name} unchanged (spec.paused is already {paused})"));
    }
    shown.check(&rollout)?;
    // A resume removes the field, so that a GitOps tool that sets it owns it again.
    let patch = json!({"spec": {"paused": paused.then_some(true)}});
    Box::pin(patch_spec(hub, rollout.clone(), |_| patch.clone())).await?;
    if let Some(revert) = find_revert(&rollout, &patch) {
        let alternative = if paused { " To stop the run regardless, abort it or create a freeze." } else { "" };
        bail!("rollout {name} is {verb} only temporarily: {revert}. Change the rollout in Git.{alternative}");
    }
    Ok(match find_hold(&rollout) {
        Some(WaitingOnStatus { reason, message, .. }) if !paused && *reason != Reason::Paused => format!(
            "clusterscoperollout/{name} is no longer paused, but remains on hold ({reason}): {message} For the next steps, run: {}",
            crds::command!("kubectl clusterrollout explain {name}", name)
        ),
        _ => format!("clusterscoperollout/{name} {verb}"),
    })
}
