//! Finds the rollouts that an apply has left unchanged, but lets start.

use std::collections::BTreeSet;

use anyhow::Result;
use crds::{ClusterScopeRollout, EndedBy, Reason};
use futures::future::try_join_all;
use kube::ResourceExt as _;
use rollout_client::HubClient;
use rollout_client::revision::spec_revision;
use rollout_client::spec::is_observed;

use super::{HOLD_GRACE_PERIOD, last_apply};
use crate::commands::plan::files::AppliedObjects;
use crate::commands::watch::{RolloutEvent, RolloutWatcher};

/// Returns the names of the `unchanged` rollouts that the apply has unblocked.
pub(super) async fn find_unblocked(
    hub: &HubClient,
    applied: &AppliedObjects,
    unchanged: &BTreeSet<String>,
) -> Result<BTreeSet<String>> {
    if unchanged.is_empty() {
        return Ok(BTreeSet::new());
    }
    let rollouts = &applied.rollouts;
    let held = rollouts.iter().filter(|one| unchanged.contains(&one.name_any()) && needs_other_object(one));
    let probes = held.map(async |rollout| anyhow::Ok(leaves_hold(hub, rollout).await?.then(|| rollout.name_any())));
    let mut released: BTreeSet<String> = try_join_all(probes).await?.into_iter().flatten().collect();
    // kubectl writes one object after the other, so a hold can end before kubectl reads the rollout.
    released.extend(last_apply::find_released(hub, applied).await?.intersection(unchanged).cloned());
    Ok(add_dependents(rollouts, unchanged, released))
}

fn waiting_reason(rollout: &ClusterScopeRollout) -> Option<&Reason> {
    Some(&rollout.status.as_ref()?.waiting_on.as_ref()?.reason)
}

/// Returns whether a rollout is on hold until a strategy, a template, a policy, a cluster or another rollout changes.
fn needs_other_object(rollout: &ClusterScopeRollout) -> bool {
    waiting_reason(rollout).and_then(Reason::ended_by) == Some(EndedBy::OtherObject)
}

/// Returns whether the hold ends within the grace period. The output of an apply does not show whether those objects changed.
async fn leaves_hold(hub: &HubClient, applied: &ClusterScopeRollout) -> Result<bool> {
    let mut rollout_watcher = RolloutWatcher::new(hub, &applied.name_any()).await?;
    let change = async {
        while let Some(RolloutEvent::Applied(rollout)) = rollout_watcher.next().await {
            if waiting_reason(&rollout) != waiting_reason(applied) {
                return true;
            }
        }
        false
    };
    Ok(tokio::time::timeout(HOLD_GRACE_PERIOD, change).await.unwrap_or(false))
}

/// Adds the unchanged rollouts that wait for a changed or an unblocked one, directly or through others.
fn add_dependents(
    rollouts: &[ClusterScopeRollout],
    unchanged: &BTreeSet<String>,
    mut unblocked: BTreeSet<String>,
) -> BTreeSet<String> {
    loop {
        let (skipped, awaited): (Vec<_>, Vec<_>) = rollouts
            .iter()
            .partition(|one| unchanged.contains(&one.name_any()) && !unblocked.contains(&one.name_any()));
        let Some(dependent) = skipped.iter().find(|one| awaited.iter().any(|other| follows(one, other))) else {
            return unblocked;
        };
        unblocked.insert(dependent.name_any());
    }
}

/// Returns whether a rollout waits for its dependency, or has started since the revision of that dependency did.
fn follows(rollout: &ClusterScopeRollout, dependency: &ClusterScopeRollout) -> bool {
    if !rollout.spec.depends_on.iter().any(|one| one.name == dependency.name_any()) {
        return false;
    }
    let Some(status) = &rollout.status else { return false };
    let mut waits = status.waiting_on.iter().chain(status.runs.iter().map(|run| &run.waiting_on));
    if waits.any(|waiting| waiting.reason.ended_by() == Some(EndedBy::Dependency)) {
        return true;
    }
    // A dry run shows the present, in which the dependency may have succeeded already.
    let current =
        dependency.status.as_ref().filter(|one| is_observed(dependency) && one.revision == spec_revision(dependency));
    current.and_then(|one| one.started_at.as_ref()).is_some_and(|start| status.started_at.as_ref() > Some(start))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn rollout(name: &str, dependency: &str, mut status: Value) -> ClusterScopeRollout {
        status["observedGeneration"] = json!(1);
        let object = json!({"metadata": {"name": name, "generation": 1}, "status": status,
                            "spec": {"dependsOn": [{"name": dependency}]}});
        serde_json::from_value(object).unwrap()
    }

    fn waiting(reason: &str) -> Value {
        json!({"waitingOn": {"reason": reason, "message": ""}})
    }

    /// Returns what an apply unblocks that changes only the first rollout.
    fn find(rollouts: &[ClusterScopeRollout]) -> Vec<String> {
        let unchanged = rollouts[1..].iter().map(ClusterScopeRollout::name_any).collect();
        Vec::from_iter(add_dependents(rollouts, &unchanged, BTreeSet::new()))
    }

    #[test]
    fn rule_60_fix_of_a_backend_unblocks_the_rollouts_that_wait_for_it() {
        let rollouts = [
            rollout("orders", "", waiting("Quarantined")),
            rollout("edge", "front", waiting("DependencyNotReady")),
            rollout("front", "orders", waiting("DependencyFailed")),
            rollout("own-release", "orders", waiting("Approval")),
            rollout("own-failure", "orders", waiting("Quarantined")),
            rollout("other-dependency", "own-failure", waiting("DependencyFailed")),
        ];
        assert_eq!(find(&rollouts), ["edge", "front"]);
    }

    #[test]
    fn rule_60_late_wait_includes_a_dependent_that_has_started_meanwhile() {
        let started = |minute: u8| json!({"startedAt": format!("2026-01-01T00:{minute}:00Z")});
        let rollouts = [
            rollout("orders", "", started(20)),
            rollout("after", "orders", started(30)),
            rollout("before", "orders", started(10)),
        ];
        assert_eq!(find(&rollouts), ["after"]);
    }
}
