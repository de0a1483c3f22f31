//! `wait -f`: waits for the rollouts that an apply has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use crds::{ClusterScopeRollout, Phase};
use futures::TryStreamExt as _;
use futures::stream::FuturesUnordered;
use kube::ResourceExt;
use rollout_client::HubClient;

use super::{EXIT_HELD, EXIT_SUPERSEDED, EXIT_TIMEOUT, Target, last_apply, wait_for_target};
use crate::arguments::{Connection, Files, WaitLimits};
use crate::commands::plan::files::read_files;
use crate::output::format_names;

/// Waits for the revisions of the rollouts in the files, except those that are known to be unchanged.
pub(crate) async fn run_for_files(
    hub: &HubClient,
    connection: &Connection,
    files: &Files,
    limits: &WaitLimits,
) -> Result<ExitCode> {
    // An object with a UID is what the hub has stored. In others, it may drop, default or retain fields of the payload.
    let applied = read_files(connection, files, |object| object.0["metadata"]["uid"].is_null()).await?;
    ensure!(applied.errors.is_empty(), applied.errors.join("\n"));
    let unchanged = match &applied.rollouts[..] {
        // A single rollout is what the job is about, so repeating the job must not hide its failure.
        [_] => BTreeSet::new(),
        // After an apply, a dry run changes nothing, whether or not that apply did.
        rollouts if applied.has_dry_run => last_apply::find_unchanged(hub, rollouts).await?,
        rollouts => rollouts.iter().filter(|one| is_unchanged(one)).map(ResourceExt::name_any).collect(),
    };
    let (skipped, awaited): (Vec<_>, Vec<_>) =
        applied.rollouts.iter().partition(|one| unchanged.contains(&one.name_any()));
    print_skipped(&skipped);
    if awaited.is_empty() {
        println!("The apply changed no rollout, so there is nothing to wait for.");
    }
    wait_for_all(hub, &awaited, limits).await
}

/// Returns whether the controller had already seen the spec that an apply returned. The response to a write has the new
/// generation and the old status, so this does not depend on what has happened since.
fn is_unchanged(applied: &ClusterScopeRollout) -> bool {
    applied.status.as_ref().is_some_and(|status| Some(status.observed_generation) == applied.metadata.generation)
}

/// Names the skipped rollouts, and warns of those that had not succeeded.
fn print_skipped(skipped: &[&ClusterScopeRollout]) {
    if !skipped.is_empty() {
        let names: Vec<String> = skipped.iter().map(|rollout| rollout.name_any()).collect();
        println!("Skipped {} unchanged: {}", names.len(), names.join(", "));
    }
    for rollout in skipped {
        let Some(status) = &rollout.status else { continue };
        let phase = status.phase.unwrap_or(Phase::Pending).as_str();
        if let Some(waiting) = &status.waiting_on {
            eprintln!("Warning: the skipped rollout {} is {phase} ({})", rollout.name_any(), waiting.reason);
        }
    }
}

/// The first failure ends the wait. Any other outcome lets the others finish, because one of them may still fail.
async fn wait_for_all(hub: &HubClient, rollouts: &[&ClusterScopeRollout], limits: &WaitLimits) -> Result<ExitCode> {
    let mut pending: BTreeMap<String, _> = rollouts.iter().map(|rollout| (rollout.name_any(), *rollout)).collect();
    let mut waits = FuturesUnordered::new();
    for (name, rollout) in pending.clone() {
        let target = Target::of_applied(rollout, limits.stage.as_deref());
        let target = target.with_context(|| format!("rollout {name} has no payload"))?;
        waits.push(async move { wait_for_target(hub, &name, target, limits).await.map(|code| (name, code)) });
    }
    let mut codes = Vec::new();
    let mut held = Vec::new();
    while let Some((name, code)) = waits.try_next().await? {
        pending.remove(&name);
        codes.push(code);
        if code == ExitCode::from(EXIT_HELD) {
            held.push(name);
        }
        if code == ExitCode::FAILURE || are_all_blocked(&pending, &held) {
            break;
        }
    }
    if !pending.is_empty() {
        eprintln!("Warning: stopped waiting for {}", format_names(&pending.into_keys().collect::<Vec<_>>()));
    }
    let most_severe_first = [1, EXIT_TIMEOUT, EXIT_HELD, EXIT_SUPERSEDED].map(ExitCode::from);
    Ok(most_severe_first.into_iter().find(|code| codes.contains(code)).unwrap_or(ExitCode::SUCCESS))
}

/// Returns whether each pending rollout depends on a held one, directly or through others.
fn are_all_blocked(pending: &BTreeMap<String, &ClusterScopeRollout>, held: &[String]) -> bool {
    let is_unfinished = |name: &String| held.contains(name) || pending.contains_key(name);
    // Without a cycle, which is a hold itself, every chain of unfinished dependencies ends at a held rollout.
    !held.is_empty()
        && pending.values().all(|rollout| rollout.spec.depends_on.iter().any(|other| is_unfinished(&other.name)))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn rollout(spec: &Value, status: &Value) -> ClusterScopeRollout {
        serde_json::from_value(json!({"metadata": {"generation": 3}, "spec": spec, "status": status})).unwrap()
    }

    #[test]
    fn only_a_spec_that_was_observed_before_the_apply_is_unchanged() {
        for (observed, expected) in [(3, true), (2, false), (-1, false), (4, false)] {
            let status = json!({"observedGeneration": observed, "phase": "RolledBack"});
            assert_eq!(is_unchanged(&rollout(&json!({}), &status)), expected, "{observed}");
        }
        assert!(!is_unchanged(&rollout(&json!({}), &Value::Null)));
    }

    #[test]
    fn hold_ends_the_wait_for_its_dependents_only() {
        let [api, web] = ["db", "api"].map(|name| rollout(&json!({"dependsOn": [{"name": name}]}), &Value::Null));
        let pending = [("api".to_owned(), &api), ("web".to_owned(), &web)].into();
        assert!(are_all_blocked(&pending, &["db".to_owned()]));
        assert!(!are_all_blocked(&pending, &["other".to_owned()]) && !are_all_blocked(&pending, &[]));
    }
}
