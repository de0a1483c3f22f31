//! `rollback --image`: finds the rollouts that have an image, and rolls back those that then no longer run it.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use crds::{ClusterScopeRollout, Content, ImageMatches, Payload, Revision, RolloutHistory, RunOutcome, is_same_image};
use kube::ResourceExt as _;
use rollout_client::HubClient;
use rollout_client::action::ActionRequest;
use rollout_client::revision::format_revision;

use super::arguments::Selection;
use super::plan::{Effect, Operation, find_predecessor};
use super::{execute, fetch_selected, plan_each, select_names};
use crate::commands::action::RequiredReason;
use crate::commands::get::images::{affected_rollouts, list_gaps, select_rollouts};
use crate::controller::{get_history, search_images};

/// Rolls back the selected rollouts with an image that contains `text`. An empty selection searches all rollouts.
pub(super) async fn roll_back_image(
    hub: &HubClient,
    controller_url: &str,
    selection: &Selection,
    text: &str,
    options: &RequiredReason,
) -> Result<ExitCode> {
    let mut search = search_images(controller_url, text).await?;
    if !selection.names.is_empty() || selection.selector.is_some() {
        search = select_rollouts(&search, select_names(hub, selection).await?.into_iter().collect());
    }
    for gap in list_gaps(&search) {
        eprintln!("Warning: {gap}");
    }
    let names: BTreeSet<String> = affected_rollouts(&search).cloned().collect();
    ensure!(!names.is_empty(), "no known image matches {text} (rollouts searched: {})", search.rollouts.len());

    let request = ActionRequest::Rollback { revision: None, uninstall: false };
    let operation = Operation::Action { request, reason: &options.reason, wait: options.wait };
    let rollouts = fetch_selected(hub, selection, operation, names).await?;
    let rows = plan_each(rollouts, async |rollout| {
        let name = &rollout.name_any();
        let mut plan = operation.plan(rollout)?;
        if !matches!(plan.effect, Effect::Skip(_)) || search.rollouts.get(name).is_some_and(may_run) {
            let history = get_history(controller_url, name).await?;
            plan.details = list_removed_images(rollout, &history, &plan.revision, text)?;
        }
        Ok(plan)
    });
    execute(hub, selection, operation, rows.await).await
}

fn may_run(matches: &ImageMatches) -> bool {
    matches.images.iter().any(|usage| usage.running.count + usage.possible.count > 0)
}

/// Returns the images of `rejected` that contain `text`. Fails unless its rollback is known to remove them.
fn list_removed_images(
    rollout: &ClusterScopeRollout,
    history: &RolloutHistory,
    rejected: &Revision,
    text: &str,
) -> Result<Vec<String>> {
    let name = &history.rollout;
    let status = &rollout.status.clone().unwrap_or_default();
    let label = format_revision(status, rejected);
    let payload_of = |revision: &Revision| {
        let payload = history.payloads.get(revision);
        payload.with_context(|| format!("the images of revision {} are no longer stored", revision.short()))
    };
    let payload = payload_of(rejected)?;
    let images: Vec<String> = payload.images().into_iter().filter(|image| contains(image, text)).collect();
    ensure!(
        !images.is_empty(),
        "revision {label} does not set the image, so it may be the fix. To see where the image runs, run: {}",
        crds::command!("kubectl clusterrollout get {name}", name)
    );
    let Some(predecessor) = find_predecessor(status, rejected) else {
        bail!(
            "{label} is the first revision, and the state before it may have the image too. Release a fix, or run: {}",
            crds::command!("kubectl clusterrollout rollback {name} --reason REASON", name)
        );
    };
    ensure!(predecessor != rejected, "{label} has no earlier state to return to. Release a fix.");
    let may_have_image = |other: &Payload| {
        let is_match = |one: &String| contains(one, text) || images.iter().any(|image| is_same_image(one, image));
        // A placeholder that the rejected revision has replaced may stand for the same image.
        let is_unknown = |one: &String| one.contains("{{") && !payload.images().contains(one);
        other.images().iter().any(|one| is_match(one) || is_unknown(one)) || !overwrites(other, payload, text)
    };
    // In a pipeline, a stage may return to a revision that is still in progress.
    let in_progress = status.runs.iter().map(|run| &run.revision).filter(|revision| *revision != rejected);
    for target in in_progress.chain([predecessor]) {
        if may_have_image(payload_of(target)?) {
            bail!(
                "a rollback of {label} returns to {}, which does not remove the image. {}",
                format_revision(status, target),
                suggest_fix(history, may_have_image)
            );
        }
    }
    Ok(images)
}

/// Matches as the controller's search does.
fn contains(image: &str, text: &str) -> bool {
    image.to_lowercase().contains(&text.to_lowercase())
}

/// Returns whether `target` sets the containers or fields in which `rejected` may have the image. The others return to
/// what the cluster had before, which the hub does not know.
fn overwrites(target: &Payload, rejected: &Payload, text: &str) -> bool {
    match (&target.content, &rejected.content) {
        (Content::Manifests(_), Content::Manifests(_)) => true,
        (Content::Images(target), Content::Images(workload)) => workload.images.iter().all(|(container, image)| {
            target.images.contains_key(container) || !contains(&rejected.expand_image(image.clone()), text)
        }),
        (Content::Fields(target), Content::Fields(fields)) => {
            fields.set.iter().all(|field| target.set.iter().any(|other| other.path == field.path))
        }
        _ => false,
    }
}

/// Names the last successful revision without the image, if the history has one.
fn suggest_fix(history: &RolloutHistory, may_have_image: impl Fn(&Payload) -> bool) -> String {
    let succeeded = history.runs.iter().rev().filter(|run| run.outcome == Some(RunOutcome::Succeeded));
    let mut revisions = succeeded.map(|run| &run.revision).filter(|one| !history.quarantined_revisions.contains(one));
    match revisions.find(|one| history.payloads.get(one).is_some_and(|payload| !may_have_image(payload))) {
        Some(revision) => format!(
            "Release a fix, or run: {}",
            crds::command!(
                "kubectl clusterrollout undo {name} --to-revision {revision}",
                name = history.rollout,
                revision = revision.short()
            )
        ),
        None => "Release a fix.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Checks a rollback of the last of these revisions, which are named r1, r2 and so on. An empty proxy is not set.
    fn check(proxies: &[&str], status: &Value) -> Result<Vec<String>> {
        let mut history = json!({"rollout": "web", "runs": [], "payloads": {}});
        for (number, proxy) in (1..).zip(proxies) {
            let mut images = json!({"app": format!("web:{number}")});
            if !proxy.is_empty() {
                images["proxy"] = json!(proxy);
            }
            let revision = format!("r{number}");
            history["payloads"][&revision] =
                json!({"kind": "Deployment", "namespace": "shop", "name": "web", "images": images});
            let run = json!({"run": number, "revision": revision, "startedAt": "2026-01-01T00:00:00Z", "outcome": "Succeeded"});
            history["runs"].as_array_mut().unwrap().push(run);
        }
        let rollout = serde_json::from_value(json!({"metadata": {}, "spec": {}, "status": status})).unwrap();
        let rejected = Revision(format!("r{}", proxies.len()).into());
        list_removed_images(&rollout, &serde_json::from_value(history).unwrap(), &rejected, "Envoy:bad")
    }

    #[test]
    fn rollback_never_returns_to_a_revision_that_may_have_the_image() {
        let accepted = json!({"acceptedRevision": "r3", "rollback": {"revision": "r3", "previousRevision": "r2"}});
        for status in [accepted, json!({"acceptedRevision": "r2"})] {
            assert_eq!(check(&["envoy:bad", "envoy:ok", "envoy:bad"], &status).unwrap(), ["envoy:bad"]);
            for previous in ["envoy:bad", "mirror/envoy@sha256:00", "envoy:{{cluster}}", ""] {
                let error = check(&["envoy:ok", previous, "envoy:bad@sha256:00"], &status).unwrap_err().to_string();
                assert!(error.contains("undo web --to-revision r1"), "{previous}: {error}");
            }
        }
    }

    #[test]
    fn fix_first_revision_and_earlier_run_with_the_image_are_refused() {
        assert!(check(&["envoy:ok", "envoy:fix"], &json!({"acceptedRevision": "r1"})).is_err());
        assert!(check(&["envoy:bad"], &json!({"acceptedRevision": "r1", "rollback": {"revision": "r1"}})).is_err());
        assert!(check(&["envoy:bad"], &json!({"acceptedRevision": "pruned"})).is_err());
        let earlier = json!({"run": 2, "revision": "r2", "waitingOn": {"reason": "Soak", "message": ""}});
        let pipeline = json!({"acceptedRevision": "r1", "runs": [earlier]});
        assert!(check(&["envoy:ok", "envoy:bad", "envoy:bad"], &pipeline).is_err());
    }
}
