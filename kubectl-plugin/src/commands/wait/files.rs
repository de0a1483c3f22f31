//! `wait -f`: waits for the rollouts that an apply has changed or unblocked.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use crds::{ClusterScopeRollout, OnNewRevision, Phase};
use futures::TryStreamExt as _;
use futures::stream::FuturesUnordered;
use kube::ResourceExt;
use rollout_client::HubClient;
use rollout_client::revision::{format_revision, spec_revision};
use tokio::time::Instant;

use super::arguments::WaitLimits;
use super::report::{EXIT_FAILED, EXIT_HELD, WaitReport, print_table};
use super::unblocked::find_unblocked;
use super::{Target, last_apply, wait_for_target};
use crate::arguments::{Connection, Files};
use crate::commands::plan::files::read_files;

/// Waits for the revisions of the rollouts in the files, except those that the apply has neither changed nor unblocked.
pub(super) async fn run_for_files(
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
    let unblocked = find_unblocked(hub, &applied, &unchanged).await?;
    let (skipped, awaited): (Vec<_>, Vec<_>) = applied
        .rollouts
        .iter()
        .partition(|one| unchanged.contains(&one.name_any()) && !unblocked.contains(&one.name_any()));
    print_skipped(&skipped);
    if awaited.is_empty() {
        println!("The apply changed no rollout, so there is nothing to wait for.");
        return Ok(ExitCode::SUCCESS);
    }
    if !unblocked.is_empty() {
        println!("Also waiting for what the apply has unblocked: {}", Vec::from_iter(unblocked.clone()).join(", "));
    }
    Ok(print_table(&wait_for_all(hub, &awaited, &unblocked, limits).await?))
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
async fn wait_for_all(
    hub: &HubClient,
    rollouts: &[&ClusterScopeRollout],
    unblocked: &BTreeSet<String>,
    limits: &WaitLimits,
) -> Result<Vec<WaitReport>> {
    let started_at = Instant::now();
    let mut pending: BTreeMap<String, _> = rollouts.iter().map(|rollout| (rollout.name_any(), *rollout)).collect();
    let mut unwatched = pending.clone();
    let mut waits = FuturesUnordered::new();
    let mut outcomes = Vec::new();
    let mut held = Vec::new();
    loop {
        // Until its dependencies have ended, an unblocked rollout may still show the hold from before the apply.
        let may_watch = |name: &String, rollout: &mut &ClusterScopeRollout| {
            !unblocked.contains(name) || rollout.spec.depends_on.iter().all(|other| !pending.contains_key(&other.name))
        };
        for (name, rollout) in unwatched.extract_if(.., may_watch) {
            let stage = limits.stage.as_deref().filter(|_| !must_finish(&name, rollouts));
            let target =
                Target::of_applied(rollout, stage).with_context(|| format!("rollout {name} has no payload"))?;
            waits.push(async move { wait_for_target(hub, &name, target, limits, started_at).await });
        }
        let Some(outcome) = waits.try_next().await? else { break };
        let code = outcome.code;
        pending.remove(&outcome.name);
        if code == EXIT_HELD {
            held.push(outcome.name.clone());
        }
        outcomes.push(outcome);
        if code == EXIT_FAILED || are_all_blocked(&pending, &held) {
            break;
        }
    }
    for (name, rollout) in pending {
        outcomes.push(WaitReport::abandoned(name, format_spec_revision(rollout)));
    }
    Ok(outcomes)
}

/// Returns whether another awaited rollout cannot reach any stage before this one has succeeded (rule 60).
fn must_finish(name: &str, rollouts: &[&ClusterScopeRollout]) -> bool {
    let mut outside_pipelines = rollouts.iter().filter(|rollout| rollout.on_new_revision() != OnNewRevision::Pipeline);
    outside_pipelines.any(|rollout| rollout.spec.depends_on.iter().any(|dependency| dependency.name == name))
}

fn format_spec_revision(rollout: &ClusterScopeRollout) -> String {
    let status = rollout.status.clone().unwrap_or_default();
    spec_revision(rollout).map(|revision| format_revision(&status, &revision)).unwrap_or_default()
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
    fn rule_60_stage_of_a_dependent_needs_the_whole_dependency_except_in_a_pipeline() {
        for (mode, expected) in [("Supersede", true), ("Pipeline", false)] {
            let spec = json!({"dependsOn": [{"name": "db"}], "rolloutStrategy": {"onNewRevision": mode}});
            let web = rollout(&spec, &Value::Null);
            assert_eq!((must_finish("db", &[&web]), must_finish("web", &[&web])), (expected, false), "{mode}");
        }
    }

    #[test]
    fn hold_ends_the_wait_for_its_dependents_only() {
        let [api, web] = ["db", "api"].map(|name| rollout(&json!({"dependsOn": [{"name": name}]}), &Value::Null));
        let pending = [("api".to_owned(), &api), ("web".to_owned(), &web)].into();
        assert!(are_all_blocked(&pending, &["db".to_owned()]));
        assert!(!are_all_blocked(&pending, &["other".to_owned()]) && !are_all_blocked(&pending, &[]));
    }
}
