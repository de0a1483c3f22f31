//! Finds out which rollouts the last `kubectl apply` of some files left unchanged, from the times in `managedFields`.
//!
//! The last apply is the newest write that made a rollout equal to its file. An apply from a later commit does not count,
//! because its rollouts differ from these files. In doubt, a rollout counts as changed.

use std::collections::BTreeSet;

use anyhow::Result;
use crds::{ClusterScopeRollout, Phase};
use futures::{StreamExt as _, TryStreamExt as _};
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use rollout_client::{HubClient, with_timeout};

/// The number of rollouts that are read at once. A team may not be allowed to list them.
const CONCURRENCY: usize = 8;
/// The expected duration of an apply, in addition to [`SECONDS_PER_OBJECT`]. The times are rounded to seconds.
const APPLY_SECONDS: f64 = 5.0;
/// kubectl sends two requests for each object, one after the other.
const SECONDS_PER_OBJECT: f64 = 0.25;
/// How much longer an apply could take on an overloaded hub. A run in progress is skipped only if it is older than that.
const OVERLOAD: SignedDuration = SignedDuration::from_mins(10);

/// Returns the names of the rollouts whose spec is from an earlier apply. `dry_runs` are the results of applying the files.
pub(super) async fn find_unchanged(hub: &HubClient, dry_runs: &[ClusterScopeRollout]) -> Result<BTreeSet<String>> {
    let rollouts = hub.rollouts();
    let reads = dry_runs.iter().map(async |dry_run| {
        let live = with_timeout(rollouts.get_opt(&dry_run.name_any())).await?;
        anyhow::Ok(live.filter(|live| live.spec == dry_run.spec))
    });
    let live: Vec<_> = futures::stream::iter(reads).buffered(CONCURRENCY).try_collect().await?;
    Ok(select_older(&live.into_iter().flatten().collect::<Vec<_>>(), dry_runs.len()))
}

/// Returns the names of the rollouts that were written too long before the newest one to be from the same apply of `count` objects.
fn select_older(rollouts: &[ClusterScopeRollout], count: usize) -> BTreeSet<String> {
    let Some(newest) = rollouts.iter().filter_map(applied_at).max() else { return BTreeSet::new() };
    let count = f64::from(u32::try_from(count).unwrap_or(u32::MAX));
    let expected = SignedDuration::from_secs_f64(APPLY_SECONDS + SECONDS_PER_OBJECT * count);
    let is_older = |rollout: &&ClusterScopeRollout| {
        let limit = if may_be_in_progress(rollout) { expected + OVERLOAD } else { expected };
        applied_at(rollout).is_some_and(|at| newest.duration_since(at) > limit)
    };
    rollouts.iter().filter(is_older).map(ClusterScopeRollout::name_any).collect()
}

/// Returns when kubectl last changed the rollout. A pause or an edit has another field manager.
fn applied_at(rollout: &ClusterScopeRollout) -> Option<Timestamp> {
    let entries = rollout.managed_fields().iter();
    let applies =
        entries.filter(|entry| matches!(entry.manager.as_deref(), Some("kubectl" | "kubectl-client-side-apply")));
    applies.filter_map(|entry| Some(entry.time.as_ref()?.0)).max()
}

fn may_be_in_progress(rollout: &ClusterScopeRollout) -> bool {
    let status =
        rollout.status.as_ref().filter(|status| Some(status.observed_generation) == rollout.metadata.generation);
    matches!(status.and_then(|status| status.phase), None | Some(Phase::Progressing | Phase::Verifying))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rollout(name: &str, phase: &str, manager: &str, second: i64) -> ClusterScopeRollout {
        let entry = json!({"manager": manager, "time": Timestamp::from_second(second).unwrap().to_string()});
        let metadata = json!({"name": name, "generation": 1, "managedFields": [entry]});
        let status = json!({"observedGeneration": 1, "phase": phase});
        serde_json::from_value(json!({"metadata": metadata, "spec": {}, "status": status})).unwrap()
    }

    #[test]
    fn only_rollouts_from_before_the_last_apply_are_unchanged() {
        let rollouts = vec![
            rollout("earlier-failure", "RolledBack", "kubectl", 970),
            rollout("earlier-run", "Verifying", "kubectl", 100),
            rollout("recent-run", "Verifying", "kubectl", 900),
            rollout("fast-failure", "RolledBack", "kubectl-client-side-apply", 990),
            rollout("last", "Succeeded", "kubectl-client-side-apply", 1000),
            rollout("other-tool", "RolledBack", "helm", 0),
            rollout("paused-later", "Paused", "clusterrollout", 5000),
        ];
        assert_eq!(Vec::from_iter(select_older(&rollouts, 40)), ["earlier-failure", "earlier-run"]);
        assert_eq!(Vec::from_iter(select_older(&rollouts, 1000)), ["earlier-run"]);
    }
}
