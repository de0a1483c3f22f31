//! Undo: restores an earlier payload by writing it into the spec, which remains the source of truth (rule 6). Any user
//! who may edit the rollout may undo.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, bail};
use crds::{
    ActionKind, ClusterScopeRollout, Content, FullPayload, OnNewRevision, Payload, Phase, Revision, RolloutHistory,
    RunOutcome, RunSummary,
};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::HubClient;
use crate::gitops::find_revert;
use crate::revision::{find_unique, spec_revision, version_in_history};
use crate::spec::write_spec;

/// Writes `payload` into the spec with [`write_spec`].
///
/// Fails if Argo CD or Flux would revert it. The tool would roll out the undone revision again, mixed with the fields that only
/// the earlier payload has.
pub async fn write_payload(hub: &HubClient, rollout: ClusterScopeRollout, payload: &FullPayload) -> Result<()> {
    if let Some(revert) = find_revert(&rollout, &patch(&rollout, payload)) {
        let name = rollout.name_any();
        bail!(
            "cannot undo rollout {name}: {revert}. Revert the commit instead. To take a revision back at once, run: {}",
            ActionKind::Rollback.format_command(&name, spec_revision(&rollout).as_ref().map(Revision::short))
        );
    }
    write_spec(hub, rollout, |current| patch(current, payload)).await
}

/// Returns the revision to restore and its payload: the one that `to_revision` names by version or hash, or else the
/// one in progress ahead of the spec, or else the last accepted one.
///
/// A quarantined revision is an error unless `allow_quarantined` is set.
pub fn select_revision<'a>(
    rollout: &ClusterScopeRollout,
    history: &'a RolloutHistory,
    to_revision: Option<&str>,
    allow_quarantined: bool,
) -> Result<(&'a Revision, &'a Payload)> {
    let name = rollout.name_any();
    let desired_revision = spec_revision(rollout);
    let revision = match to_revision {
        Some(text) => find_in_history(&name, history, text)?,
        None => running_ahead_of_spec(rollout, history)
            .or_else(|| last_accepted(history, desired_revision.as_ref()))
            .ok_or_else(|| nothing_to_undo(rollout))?,
    };
    let label = revision.with_version(version_in_history(history, revision));
    if desired_revision.as_ref() == Some(revision) {
        bail!("nothing to undo: the spec of rollout {name} is already at revision {label}");
    }
    if history.quarantined_revisions.contains(revision) && !allow_quarantined {
        bail!(
            "revision {label} was rolled back and is quarantined. To roll it out anyway, add --quarantined and then run: {}",
            ActionKind::Retry.format_command(&name, Some(revision.short()))
        );
    }
    let payload = history.payloads.get(revision);
    let payload = payload.with_context(|| format!("the payload of revision {label} is no longer available"))?;
    Ok((revision, payload))
}

/// Returns the revision that `text` names.
fn find_in_history<'a>(name: &str, history: &'a RolloutHistory, text: &str) -> Result<&'a Revision> {
    let known = history.runs.iter().map(|run| &run.revision).chain(history.payloads.keys());
    find_unique(known.map(|revision| (revision, version_in_history(history, revision))), text)?.with_context(|| {
        format!(
            "revision \"{text}\" not found in rollout {name}. To list revisions, run: {}",
            crds::command!("kubectl clusterrollout history {name}", name)
        )
    })
}

/// Returns the newest revision in progress that is ahead of the spec's in the queue or the pipeline, and is not being
/// rolled back.
///
/// Undoing the latest change must not revert that run. The runs come from the history, because the status lags the spec.
pub fn running_ahead_of_spec<'a>(rollout: &ClusterScopeRollout, history: &'a RolloutHistory) -> Option<&'a Revision> {
    let desired = spec_revision(rollout)?;
    if rollout.on_new_revision() == OnNewRevision::Supersede || history.accepted_revision.as_ref() == Some(&desired) {
        return None;
    }
    let during_rollback = rollout.status.as_ref().filter(|status| status.phase == Some(Phase::RollingBack));
    let continues = |revision: &&Revision| {
        !history.quarantined_revisions.contains(revision)
            && during_rollback.is_none_or(|status| status.runs.iter().any(|run| run.revision == **revision))
    };
    let unfinished = history.runs.iter().filter(|run| run.outcome.is_none()).map(|run| &run.revision);
    unfinished.take_while(|revision| **revision != desired).filter(continues).last()
}

/// Returns the last accepted revision that differs from the spec and is not quarantined.
fn last_accepted<'a>(history: &'a RolloutHistory, desired_revision: Option<&Revision>) -> Option<&'a Revision> {
    let succeeded = |run: &&RunSummary| run.outcome == Some(RunOutcome::Succeeded);
    let runs = history.runs.iter().rev().filter(succeeded).map(|run| &run.revision);
    let mut candidates = history.accepted_revision.iter().chain(runs);
    candidates.find(|revision| Some(*revision) != desired_revision && !history.quarantined_revisions.contains(revision))
}

fn nothing_to_undo(rollout: &ClusterScopeRollout) -> anyhow::Error {
    let name = rollout.name_any();
    let next_step = if let Some(accepted) = rollout.status.as_ref().and_then(|status| status.rollback.as_ref()) {
        let command = crate::rollback::format_command(rollout, &accepted.revision);
        format!("To return the clusters to their previous state, run: {command}")
    } else {
        format!(
            "Specify one with --to-revision. To list revisions, run: {}",
            crds::command!("kubectl clusterrollout history {name}", name)
        )
    };
    anyhow!("nothing to undo: rollout {name} has no other accepted revision. {next_step}")
}

/// Builds the merge patch that restores the content, variants, overrides, variables, health checks and description. The
/// other workload fields are immutable or not part of a payload.
///
/// The patch conflicts if the rollout was modified or recreated in the meantime.
fn patch(rollout: &ClusterScopeRollout, FullPayload { payload, manifests }: &FullPayload) -> Value {
    let Payload { content, overrides, health_check_exprs, substitute, variants, info } = payload;
    let mut spec = match content {
        Content::Images(workload) => json!({"workload": {"images": images_patch(rollout, &workload.images)}}),
        Content::Manifests(_) => match payload.artifact() {
            // A merge patch would keep a list that the artifact omits.
            Some(crds::Artifact { url, digest, namespaces, kinds }) => {
                json!({"manifests": null, "artifact": {"url": url, "digest": digest, "namespaces": namespaces, "kinds": kinds}})
            }
            None if rollout.spec.artifact.is_some() => json!({"manifests": manifests, "artifact": null}),
            None => json!({"manifests": manifests}),
        },
        Content::Fields(fields) => {
            let (images, set) = fields.to_spec_fields();
            let set = (!set.is_empty()).then_some(set);
            json!({"workload": {"images": images_patch(rollout, &images), "set": set}})
        }
    };
    // An empty list is sent as null, which removes the field.
    spec["overrides"] = json!((!overrides.is_empty()).then_some(overrides));
    if !health_check_exprs.is_empty() || !rollout.spec.health_check_exprs.is_empty() {
        spec["healthCheckExprs"] = json!((!health_check_exprs.is_empty()).then_some(health_check_exprs));
    }
    if !variants.is_empty() || !rollout.spec.variants.is_empty() {
        spec["variants"] = json!((!variants.is_empty()).then_some(variants));
    }
    for name in rollout.spec.substitute.keys().chain(substitute.keys()) {
        spec["substitute"][name] = json!(substitute.get(name));
    }
    let mut metadata = json!({"uid": rollout.uid(), "resourceVersion": rollout.resource_version()});
    // An annotation that no file sets would stay for all later revisions too.
    let is_annotated = rollout.annotations().contains_key(crds::VERSION_ANNOTATION);
    let version = if is_annotated { info.declared_version.as_str() } else { "" };
    for (key, value) in [
        (crds::VERSION_ANNOTATION, version),
        (crds::COMMIT_ANNOTATION, info.commit.as_str()),
        (crds::SOURCE_ANNOTATION, info.source.as_str()),
    ] {
        if !value.is_empty() || rollout.annotations().contains_key(key) {
            metadata["annotations"][key] = json!((!value.is_empty()).then_some(value));
        }
    }
    json!({"metadata": metadata, "spec": spec})
}

/// Builds the images patch. Containers that are not in the payload are set to null.
fn images_patch<'a>(
    rollout: &'a ClusterScopeRollout,
    images: &'a BTreeMap<String, String>,
) -> BTreeMap<&'a String, Option<&'a String>> {
    let current_containers = rollout.spec.workload.iter().flat_map(|workload| workload.images.keys());
    let removed_containers: BTreeMap<&String, Option<&String>> = current_containers
        .filter(|container| !images.contains_key(*container))
        .map(|container| (container, None))
        .collect();
    images.iter().map(|(container, image)| (container, Some(image))).chain(removed_containers).collect()
}

#[cfg(test)]
mod tests {
    use crds::{Manifest, Manifests};

    use super::*;

    /// Runs 1 to 4 deliver v1 to v4. v1 and v2 succeeded, v3 was rolled back, and v4 is in progress.
    fn history() -> RolloutHistory {
        let run = |number: i64, outcome: Option<&str>| {
            json!({"run": number, "revision": revision_of(number), "startedAt": "2026-01-01T00:00:00Z", "outcome": outcome,
                   "reason": format!("reason {number}")})
        };
        let payload = |number: i64| (revision_of(number).to_string(), json!(payload(number)));
        serde_json::from_value(json!({
            "rollout": "checkout",
            "acceptedRevision": revision_of(2),
            "quarantinedRevisions": [revision_of(3)],
            "runs": [run(1, Some("Succeeded")), run(2, Some("Succeeded")), run(3, Some("RolledBack")), run(4, None)],
            "payloads": (1..=4).map(payload).collect::<BTreeMap<_, _>>(),
        }))
        .unwrap()
    }

    fn payload(number: i64) -> Payload {
        let payload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": format!("shop:v{number}")}});
        serde_json::from_value(payload).unwrap()
    }

    fn full(payload: Payload) -> FullPayload {
        FullPayload { payload, manifests: Vec::new() }
    }

    fn revision_of(number: i64) -> Revision {
        Revision::of(&payload(number))
    }

    /// Returns a rollout whose spec has payload `number`.
    fn rollout(number: i64) -> ClusterScopeRollout {
        serde_json::from_value(json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "ClusterScopeRollout",
            "metadata": {"name": "checkout", "uid": "u", "resourceVersion": "7"},
            "spec": {"targetClusters": ["east"], "workload": payload(number),
                     "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}}},
        }))
        .unwrap()
    }

    fn undo_target(
        current_payload: i64,
        to_revision: Option<&str>,
        allow_quarantined: bool,
    ) -> Result<Revision, String> {
        let history = history();
        select_revision(&rollout(current_payload), &history, to_revision, allow_quarantined)
            .map(|(revision, _)| revision.clone())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn rule_06_undo_defaults_to_the_last_accepted_other_revision() {
        assert_eq!(undo_target(4, None, false), Ok(revision_of(2)));
        assert_eq!(undo_target(3, None, false), Ok(revision_of(2)));
        assert_eq!(undo_target(2, None, false), Ok(revision_of(1)));
    }

    #[test]
    fn rule_06_revision_is_selected_by_unique_prefix() {
        assert_eq!(undo_target(4, Some(revision_of(1).as_str()), false), Ok(revision_of(1)));
        assert_eq!(undo_target(4, Some(&revision_of(1).as_str()[..9]), false), Ok(revision_of(1)));
        assert_eq!(undo_target(4, Some(revision_of(1).short()), false), Ok(revision_of(1)));
        let unknown = undo_target(4, Some("zz"), false).unwrap_err();
        assert_eq!(
            unknown,
            "revision \"zz\" not found in rollout checkout. To list revisions, run: kubectl clusterrollout history checkout"
        );
        assert!(undo_target(4, Some(""), false).is_err());
    }

    #[test]
    fn rule_29_quarantined_revision_error_suggests_a_retry() {
        let error = undo_target(4, Some(revision_of(3).as_str()), false).unwrap_err();
        let retry = format!("kubectl clusterrollout retry checkout --revision {} --reason", revision_of(3).short());
        assert!(error.contains(&retry), "{error}");
        assert_eq!(undo_target(4, Some(revision_of(3).as_str()), true), Ok(revision_of(3)));
    }

    #[test]
    fn errors_explain_why_nothing_can_be_undone() {
        let mut history = history();
        history.runs.retain(|run| run.run == 2);
        let error = select_revision(&rollout(2), &history, None, false).unwrap_err().to_string();
        assert!(error.starts_with("nothing to undo: rollout checkout has no other accepted revision"), "{error}");
        let error = undo_target(2, Some(revision_of(2).as_str()), false).unwrap_err();
        assert_eq!(
            error,
            format!("nothing to undo: the spec of rollout checkout is already at revision {}", revision_of(2).short())
        );
        history.payloads.clear();
        let error = select_revision(&rollout(4), &history, None, false).unwrap_err().to_string();
        assert!(error.starts_with("the payload of revision"), "{error}");
    }

    #[test]
    fn patch_restores_images_removes_others_and_has_preconditions() {
        let mut rollout = rollout(4);
        rollout.spec.workload.as_mut().unwrap().images.insert("proxy".to_owned(), "proxy:1".to_owned());
        assert_eq!(
            patch(&rollout, &full(payload(1))),
            json!({"metadata": {"uid": "u", "resourceVersion": "7"},
                   "spec": {"workload": {"images": {"app": "shop:v1", "proxy": null}}, "overrides": null}})
        );
    }

    #[test]
    fn patch_restores_overrides_and_manifests() {
        let other = json!({"clusterSelector": {"matchLabels": {"region": "east"}}, "images": {"app": "east/shop:v1"}});
        let with_override = Payload { overrides: serde_json::from_value(json!([other])).unwrap(), ..payload(1) };
        assert_eq!(patch(&rollout(4), &full(with_override))["spec"]["overrides"], json!([other]));
        let config = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}});
        let manifests = vec![Manifest(config)];
        let payload = Payload::from(Content::Manifests(Manifests::of(&manifests)));
        let patch = patch(&rollout(4), &FullPayload { payload, manifests: manifests.clone() });
        assert_eq!(patch["spec"], json!({"manifests": manifests, "overrides": null}));
    }

    #[test]
    fn rule_56_undo_drops_the_queued_revision_and_keeps_the_run() {
        let target = |number, history: &RolloutHistory| {
            let mut rollout = rollout(number);
            rollout.spec.rollout_strategy.as_mut().unwrap().on_new_revision = OnNewRevision::Queue;
            select_revision(&rollout, history, None, false).unwrap().0.clone()
        };
        let mut history = history();
        assert_eq!(target(5, &history), revision_of(4));
        assert_eq!(target(4, &history), revision_of(2));
        history.quarantined_revisions.push(revision_of(4));
        assert_eq!(target(5, &history), revision_of(2));
    }

    #[test]
    fn rule_57_undo_after_a_rollback_restores_the_revision_that_is_accepted_again() {
        let mut history = history();
        history.runs.truncate(3);
        assert_eq!(select_revision(&rollout(3), &history, None, false).unwrap().0, &revision_of(2));
    }

    #[test]
    fn rule_57_undo_after_the_first_success_suggests_rollback() {
        let (mut rollout, mut history) = (rollout(2), history());
        history.runs.retain(|run| run.run == 2);
        rollout.status = serde_json::from_value(json!({"rollback": {"revision": revision_of(2)}})).unwrap();
        let error = select_revision(&rollout, &history, None, false).unwrap_err().to_string();
        assert!(error.contains("rollback checkout --revision"), "{error}");
    }

    #[test]
    fn rule_79_undo_reverts_only_the_newest_revision_of_a_pipeline() {
        let mut history = history();
        history.quarantined_revisions.clear();
        history.runs[2].outcome = None;
        let target = |number, history: &RolloutHistory| {
            let mut rollout = rollout(number);
            rollout.spec.rollout_strategy.as_mut().unwrap().on_new_revision = OnNewRevision::Pipeline;
            select_revision(&rollout, history, None, false).unwrap().0.clone()
        };
        assert_eq!([5, 4, 3].map(|number| target(number, &history)), [4, 3, 2].map(revision_of));
        history.runs[3].outcome = Some(RunOutcome::RolledBack);
        history.quarantined_revisions.push(revision_of(4));
        assert_eq!(target(4, &history), revision_of(3));
    }

    #[test]
    fn rule_80_patch_restores_or_removes_variants() {
        let variants = json!([{"name": "prod"}]);
        let varied = Payload { variants: serde_json::from_value(variants.clone()).unwrap(), ..payload(1) };
        let mut rollout = rollout(4);
        assert_eq!(patch(&rollout, &full(varied.clone()))["spec"]["variants"], variants);
        rollout.spec.variants = varied.variants;
        assert_eq!(patch(&rollout, &full(payload(1)))["spec"].get("variants"), Some(&Value::Null));
    }

    #[test]
    fn rule_81_undo_finds_a_version_and_restores_its_annotations() {
        let (mut rollout, mut history) = (rollout(4), history());
        history.payloads.get_mut(&revision_of(1)).unwrap().info = crds::RevisionInfo {
            version: "v2".into(),
            declared_version: "1.0".into(),
            commit: "c1".into(),
            source: String::new(),
        };
        let restored = full(select_revision(&rollout, &history, Some("v2"), false).unwrap().1.clone());
        assert_eq!(patch(&rollout, &restored)["metadata"]["annotations"], json!({crds::COMMIT_ANNOTATION: "c1"}));
        for key in [crds::VERSION_ANNOTATION, crds::SOURCE_ANNOTATION] {
            rollout.annotations_mut().insert(key.to_owned(), "later".to_owned());
        }
        assert_eq!(
            patch(&rollout, &restored)["metadata"]["annotations"],
            json!({crds::VERSION_ANNOTATION: "1.0", crds::COMMIT_ANNOTATION: "c1", crds::SOURCE_ANNOTATION: null})
        );
    }
}
