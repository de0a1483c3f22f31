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
/// The expected time between two writes of an apply, in addition to [`SECONDS_PER_OBJECT`]. The times are rounded to seconds.
const APPLY_SECONDS: f64 = 5.0;
/// kubectl sends two requests for each object, one after the other.
const SECONDS_PER_OBJECT: f64 = 0.25;
/// How much longer an apply could take on an overloaded hub. A run that had not ended before it must be older than that.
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

/// Returns the names of the rollouts that were written too long before the last apply of `count` objects to be part of it.
fn select_older(rollouts: &[ClusterScopeRollout], count: usize) -> BTreeSet<String> {
    let count = f64::from(u32::try_from(count).unwrap_or(u32::MAX));
    let max_gap = SignedDuration::from_secs_f64(APPLY_SECONDS + SECONDS_PER_OBJECT * count);
    let Some(start) = find_start(rollouts, max_gap) else { return BTreeSet::new() };
    let is_older = |rollout: &&ClusterScopeRollout| {
        let has_ended = ended_at(rollout).is_some_and(|at| at <= start);
        applied_at(rollout).is_some_and(|at| at < start && (has_ended || start.duration_since(at) > OVERLOAD))
    };
    rollouts.iter().filter(is_older).map(ClusterScopeRollout::name_any).collect()
}

/// Returns the first write of the last apply. Writes that are at most `max_gap` apart belong to the same one, however slow it is.
fn find_start(rollouts: &[ClusterScopeRollout], max_gap: SignedDuration) -> Option<Timestamp> {
    let times: BTreeSet<Timestamp> = rollouts.iter().filter_map(applied_at).collect();
    times.into_iter().rev().reduce(|start, at| if start.duration_since(at) <= max_gap { at } else { start })
}

/// Returns when kubectl last changed the rollout. A pause or an edit has another field manager.
fn applied_at(rollout: &ClusterScopeRollout) -> Option<Timestamp> {
    let entries = rollout.managed_fields().iter();
    let applies =
        entries.filter(|entry| matches!(entry.manager.as_deref(), Some("kubectl" | "kubectl-client-side-apply")));
    applies.filter_map(|entry| Some(entry.time.as_ref()?.0)).max()
}

/// Returns when the conditions last changed, if the run of the spec has ended.
fn ended_at(rollout: &ClusterScopeRollout) -> Option<Timestamp> {
    let status = rollout.status.as_ref()?;
    let has_ended = matches!(status.phase?, Phase::Succeeded | Phase::RolledBack | Phase::Failed);
    if !has_ended || Some(status.observed_generation) != rollout.metadata.generation {
        return None;
    }
    status.conditions.iter().map(|condition| condition.last_transition_time.0).max()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a rollout that was written, and that entered its phase, at these seconds.
    fn rollout(name: &str, phase: &str, manager: &str, seconds: [i64; 2]) -> ClusterScopeRollout {
        let [written, entered] = seconds.map(|second| Timestamp::from_second(second).unwrap().to_string());
        let metadata = json!({"name": name, "generation": 1, "managedFields": [{"manager": manager, "time": written}]});
        let ready =
            json!({"type": "Ready", "status": "False", "reason": phase, "message": "", "lastTransitionTime": entered});
        let status = json!({"observedGeneration": 1, "phase": phase, "conditions": [ready]});
        serde_json::from_value(json!({"metadata": metadata, "spec": {}, "status": status})).unwrap()
    }

    #[test]
    fn only_rollouts_from_before_the_last_apply_are_unchanged() {
        let rollouts = vec![
            rollout("earlier-failure", "RolledBack", "kubectl", [950, 980]),
            rollout("earlier-run", "Verifying", "kubectl", [100, 110]),
            rollout("recent-run", "Verifying", "kubectl", [900, 910]),
            rollout("recent-hold", "Holding", "kubectl", [900, 900]),
            rollout("later-failure", "RolledBack", "kubectl", [950, 1100]),
            rollout("last", "Succeeded", "kubectl-client-side-apply", [1000, 1001]),
            rollout("other-tool", "RolledBack", "helm", [0, 10]),
            rollout("paused-later", "Paused", "clusterrollout", [5000, 5000]),
        ];
        assert_eq!(Vec::from_iter(select_older(&rollouts, 40)), ["earlier-failure", "earlier-run"]);
    }

    #[test]
    fn slow_apply_skips_none_of_its_own_rollouts() {
        let failures = (0..40).map(|index| rollout(&index.to_string(), "RolledBack", "kubectl", [index * 10; 2]));
        assert_eq!(select_older(&failures.collect::<Vec<_>>(), 40), BTreeSet::new());
    }
}
