//! The way back to an earlier payload: it is written into the specification, which stays what the fleet should run
//! (rule 6). Whoever may edit the rollout may undo.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, bail};
use crds::{ClusterScopeRollout, Content, FullPayload, PastRun, Payload, Revision, RolloutHistory, RunOutcome};
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use crate::{FIELD_MANAGER, Hub, answer_unless_conflict};

/// Writes that meet one of the controller's, which come seconds apart.
const ATTEMPTS: usize = 5;

/// Writes a payload into the specification. The controller writes the status all the time, which is no reason to give
/// up; another specification is.
pub async fn write(hub: &Hub, mut rollout: ClusterScopeRollout, payload: &FullPayload) -> Result<()> {
    let (name, seen) = (rollout.name_any(), rollout.metadata.generation);
    let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    for _ in 0..ATTEMPTS {
        let patch = Patch::Merge(patch(&rollout, payload));
        if answer_unless_conflict(hub.rollouts().patch(&name, &parameters, &patch)).await?.is_some() {
            return Ok(());
        }
        rollout = hub.rollout(&name).await?;
        if rollout.metadata.generation != seen {
            bail!("somebody has changed the specification of {name} in this moment: look at it, and try again");
        }
    }
    bail!("{name} is written by others all the time: try again")
}

/// The revision to go back to, and what it brought: the one that is named, by as much of it as tells it apart, or else what
/// was accepted last. One in quarantine must be meant.
pub fn target<'a>(
    rollout: &ClusterScopeRollout,
    history: &'a RolloutHistory,
    to_revision: Option<&str>,
    quarantined: bool,
) -> Result<(&'a Revision, &'a Payload)> {
    let name = rollout.name_any();
    let wanted = Payload::of(&rollout.spec).as_ref().map(Revision::of);
    let revision = match to_revision {
        Some(prefix) => named(&name, history, prefix)?,
        None => last_accepted(&name, history, wanted.as_ref())?,
    };
    if wanted.as_ref() == Some(revision) {
        bail!("the specification of {name} has the payload of revision {revision} already: there is nothing to undo");
    }
    if history.quarantined_revisions.contains(revision) && !quarantined {
        bail!(
            "revision {revision} was rolled back and is in quarantine: it goes out only after a retry. To try it again all the same add --quarantined, then: kubectl clusterrollout retry {name} --why REASON"
        );
    }
    let payload = history.payloads.get(revision);
    let payload = payload.with_context(|| format!("nobody knows the payload of revision {revision} any more"))?;
    Ok((revision, payload))
}

/// The revision that begins with `prefix`.
fn named<'a>(name: &str, history: &'a RolloutHistory, prefix: &str) -> Result<&'a Revision> {
    let mut known: Vec<&Revision> =
        history.runs.iter().map(|past| &past.revision).chain(history.payloads.keys()).collect();
    known.sort();
    known.dedup();
    if let Some(exact) = known.iter().find(|revision| revision.as_str() == prefix) {
        return Ok(exact);
    }
    let fitting: Vec<&Revision> = known.into_iter().filter(|revision| revision.as_str().starts_with(prefix)).collect();
    match fitting.as_slice() {
        [one] => Ok(one),
        [] => Err(anyhow!("no revision \"{prefix}\" is known of {name}: see kubectl clusterrollout history {name}")),
        several => {
            let names: Vec<&str> = several.iter().map(|revision| revision.as_str()).collect();
            Err(anyhow!("\"{prefix}\" may mean any of {}: write more of it", names.join(", ")))
        }
    }
}

/// The revision that was accepted last, other than the one that the specification has now. What was rolled back since
/// is none of it.
fn last_accepted<'a>(name: &str, history: &'a RolloutHistory, wanted: Option<&Revision>) -> Result<&'a Revision> {
    let succeeded = |past: &&PastRun| past.outcome == Some(RunOutcome::Succeeded);
    let runs = history.runs.iter().rev().filter(succeeded).map(|past| &past.revision);
    let mut candidates = history.accepted_revision.iter().chain(runs);
    let found =
        candidates.find(|revision| Some(*revision) != wanted && !history.quarantined_revisions.contains(revision));
    found.with_context(|| {
        format!(
            "there is nothing to undo to: no other revision of {name} was accepted; name one with --to-revision, see kubectl clusterrollout history {name}"
        )
    })
}

/// The patch for the specification: only what is delivered, and overrides. All else of a workload is immutable or no
/// part of a payload. What somebody else wrote meanwhile, and a recreated rollout of the same name, are a conflict.
fn patch(rollout: &ClusterScopeRollout, FullPayload { payload, manifests }: &FullPayload) -> Value {
    let Payload { content, overrides, health_check_exprs } = payload;
    let mut spec = match content {
        Content::Images(workload) => json!({"workload": {"images": images_patch(rollout, &workload.images)}}),
        Content::Manifests(_) => json!({"manifests": manifests}),
        Content::Fields(fields) => {
            let (images, set) = fields.written();
            let set = (!set.is_empty()).then_some(set);
            json!({"workload": {"images": images_patch(rollout, &images), "set": set}})
        }
    };
    // An empty list is none.
    spec["overrides"] = json!((!overrides.is_empty()).then_some(overrides));
    if !health_check_exprs.is_empty() || !rollout.spec.health_check_exprs.is_empty() {
        spec["healthCheckExprs"] = json!((!health_check_exprs.is_empty()).then_some(health_check_exprs));
    }
    json!({"metadata": {"uid": rollout.uid(), "resourceVersion": rollout.resource_version()}, "spec": spec})
}

/// The patch for the images: container to image, or to null where the payload has none.
fn images_patch<'a>(
    rollout: &'a ClusterScopeRollout,
    images: &'a BTreeMap<String, String>,
) -> BTreeMap<&'a String, Option<&'a String>> {
    let now = rollout.spec.workload.iter().flat_map(|workload| workload.images.keys());
    let gone: BTreeMap<&String, Option<&String>> =
        now.filter(|container| !images.contains_key(*container)).map(|container| (container, None)).collect();
    images.iter().map(|(container, image)| (container, Some(image))).chain(gone).collect()
}

#[cfg(test)]
mod tests {
    use crds::{Manifest, Manifests};

    use super::*;

    /// Runs 1 to 4 brought v1 to v4; v2 was accepted after v1, v3 was rolled back, v4 superseded by nobody yet.
    fn history() -> RolloutHistory {
        let run = |number: i64, outcome: Option<&str>| {
            json!({"run": number, "revision": hash(number), "startedAt": "2026-01-01T00:00:00Z", "outcome": outcome,
                   "reason": format!("reason {number}")})
        };
        let payload = |number: i64| (hash(number).to_string(), json!(payload(number)));
        serde_json::from_value(json!({
            "rollout": "checkout",
            "acceptedRevision": hash(2),
            "quarantinedRevisions": [hash(3)],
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

    fn hash(number: i64) -> Revision {
        Revision::of(&payload(number))
    }

    /// A rollout whose specification has this payload.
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

    fn undone(now: i64, to_revision: Option<&str>, quarantined: bool) -> Result<Revision, String> {
        let history = history();
        target(&rollout(now), &history, to_revision, quarantined)
            .map(|(revision, _)| revision.clone())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn semantics_06_undo_goes_to_what_was_accepted_last_other_than_what_is_wanted_now() {
        assert_eq!(undone(4, None, false), Ok(hash(2)));
        assert_eq!(undone(3, None, false), Ok(hash(2)));
        assert_eq!(undone(2, None, false), Ok(hash(1)));
    }

    #[test]
    fn semantics_06_a_revision_is_named_by_as_much_of_it_as_tells_it_apart() {
        assert_eq!(undone(4, Some(hash(1).as_str()), false), Ok(hash(1)));
        assert_eq!(undone(4, Some(&hash(1).as_str()[..9]), false), Ok(hash(1)));
        let unknown = undone(4, Some("zz"), false).unwrap_err();
        assert_eq!(unknown, "no revision \"zz\" is known of checkout: see kubectl clusterrollout history checkout");
        let ambiguous = undone(4, Some(""), false).unwrap_err();
        assert!(
            ambiguous.starts_with("\"\" may mean any of ") && ambiguous.ends_with(": write more of it"),
            "{ambiguous}"
        );
    }

    #[test]
    fn semantics_29_a_quarantined_revision_needs_a_retry_and_says_so() {
        let error = undone(4, Some(hash(3).as_str()), false).unwrap_err();
        assert!(error.contains("kubectl clusterrollout retry checkout --why REASON"), "{error}");
        assert_eq!(undone(4, Some(hash(3).as_str()), true), Ok(hash(3)));
    }

    #[test]
    fn where_nothing_is_to_be_undone_that_is_said() {
        let mut history = history();
        history.runs.retain(|past| past.run == 2);
        let error = target(&rollout(2), &history, None, false).unwrap_err().to_string();
        assert!(
            error.starts_with("there is nothing to undo to: no other revision of checkout was accepted"),
            "{error}"
        );
        let error = undone(2, Some(hash(2).as_str()), false).unwrap_err();
        assert!(error.ends_with("already: there is nothing to undo"), "{error}");
        history.payloads.clear();
        let error = target(&rollout(4), &history, None, false).unwrap_err().to_string();
        assert!(error.starts_with("nobody knows the payload of revision"), "{error}");
    }

    #[test]
    fn a_patch_sets_the_old_images_and_takes_others_away_unless_somebody_was_faster() {
        let mut rollout = rollout(4);
        rollout.spec.workload.as_mut().unwrap().images.insert("proxy".to_owned(), "proxy:1".to_owned());
        assert_eq!(
            patch(&rollout, &full(payload(1))),
            json!({"metadata": {"uid": "u", "resourceVersion": "7"},
                   "spec": {"workload": {"images": {"app": "shop:v1", "proxy": null}}, "overrides": null}})
        );
    }

    #[test]
    fn a_patch_brings_overrides_and_whole_objects_back_as_they_were() {
        let other = json!({"clusterSelector": {"matchLabels": {"region": "east"}}, "images": {"app": "east/shop:v1"}});
        let with = Payload { overrides: serde_json::from_value(json!([other])).unwrap(), ..payload(1) };
        assert_eq!(patch(&rollout(4), &full(with))["spec"]["overrides"], json!([other]));
        let config = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}});
        let manifests = vec![Manifest(config)];
        let payload = Payload::from(Content::Manifests(Manifests::of(&manifests)));
        let patch = patch(&rollout(4), &FullPayload { payload, manifests: manifests.clone() });
        assert_eq!(patch["spec"], json!({"manifests": manifests, "overrides": null}));
    }
}
