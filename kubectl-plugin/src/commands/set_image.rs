//! `set image`: changes the images in the spec of a rollout, which starts a run.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use clap::{Args, Subcommand};
use clap_complete::engine::ArgValueCandidates;
use crds::{ActionKind, COMMIT_ANNOTATION, ClusterScopeRollout, VERSION_ANNOTATION};
use kube::ResourceExt as _;
use rollout_client::HubClient;
use rollout_client::revision::spec_revision;
use rollout_client::spec::write_spec;
use serde_json::json;

use crate::arguments::{parse_label, parse_rollout_name, rollout_names};
use crate::namespaces::Namespaces;

/// The container name that stands for all containers in the spec.
const ALL_CONTAINERS: &str = "*";

/// The subcommands of `set`.
#[derive(Debug, Subcommand)]
pub(crate) enum SetCommand {
    Image(SetImageArguments),
}

/// Update the container images of a rollout, which starts a new run
///
/// Changes spec.workload.images, and removes the version, commit and change-cause annotations of the previous revision.
/// If a GitOps tool applies the rollout, change the file in Git instead.
#[derive(Debug, Args)]
#[allow(clippy::doc_markdown)] // This is help text, not Markdown.
#[command(after_help = "Examples:
  # Release v2 of the container app, and wait for the result
  kubectl clusterrollout set image checkout app=registry.example.com/checkout:v2
  kubectl clusterrollout status checkout

  # Set the image of every container that the rollout lists
  kubectl clusterrollout set image checkout '*=registry.example.com/checkout:v2'")]
pub(crate) struct SetImageArguments {
    /// Name of the rollout
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
    pub name: String,
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// A container in spec.workload.images, or * for all of them, and its new image
    #[arg(required = true, value_name = "CONTAINER=IMAGE", value_parser = parse_image)]
    pub images: Vec<(String, String)>,
    /// Release although spec.overrides gives some clusters another image for one of these containers. Those clusters
    /// keep that image
    #[arg(long)]
    pub keep_overrides: bool,
}

fn parse_image(text: &str) -> Result<(String, String), &'static str> {
    let parsed = parse_label(text).ok().filter(|(_, image)| !image.is_empty());
    parsed.ok_or("must be in the form CONTAINER=IMAGE")
}

/// Sets the images, and prints how to wait for the revision.
pub(crate) async fn run(hub: &HubClient, arguments: &SetImageArguments) -> Result<()> {
    let name = &arguments.name;
    let rollout = hub.rollout(name).await?;
    let images = resolve_images(&rollout, &arguments.images.iter().cloned().collect())?;
    let mut updated = rollout.clone();
    if let Some(workload) = &mut updated.spec.workload {
        for (container, image) in &images {
            let current = workload.images.insert(container.clone(), image.clone());
            reject_bare_tag(image, &current.unwrap_or_default())?;
        }
    }
    if !arguments.keep_overrides {
        reject_overridden(&rollout, &images)?;
    }
    if updated.spec == rollout.spec {
        println!("clusterscoperollout/{name} unchanged");
    } else {
        // These annotations describe the previous revision.
        let annotations =
            json!({VERSION_ANNOTATION: null, COMMIT_ANNOTATION: null, "kubernetes.io/change-cause": null});
        let patch = json!({"metadata": {"annotations": annotations}, "spec": {"workload": {"images": images}}});
        write_spec(hub, rollout.clone(), |_| patch.clone()).await?;
        crate::output::warn_of_revert(&rollout, &patch);
        println!("clusterscoperollout/{name} image updated");
    }
    super::action::warn_if_paused(&updated);
    let Some(revision) = spec_revision(&updated) else { return Ok(()) };
    let status = updated.status.unwrap_or_default();
    let awaits_retry = status.waiting_on.is_some_and(|waiting| waiting.reason == crds::Reason::RetryRequired);
    if awaits_retry && status.revision.as_ref() == Some(&revision) {
        println!(
            "This revision was rolled back. To try again, run: {}",
            ActionKind::Retry.format_command(name, Some(revision.short()))
        );
    } else if status.quarantined_revisions.contains(&revision) {
        println!(
            "This revision is quarantined. To roll it out, run: {}",
            ActionKind::Retry.format_command(name, Some(revision.short()))
        );
    } else {
        println!(
            "To wait for it, run: {}",
            crds::command!(
                "kubectl clusterrollout wait {name} --revision {revision}",
                name,
                revision = revision.short()
            )
        );
    }
    Ok(())
}

/// Rejects an image that an override would keep from some clusters, whose run would succeed with the old one. An override
/// with the same name and tag in another registry is a mirror that is up to date.
fn reject_overridden(rollout: &ClusterScopeRollout, images: &BTreeMap<String, String>) -> Result<()> {
    let name = rollout.name_any();
    for (index, entry) in rollout.spec.overrides.iter().enumerate() {
        for (container, pinned) in &entry.images {
            let Some(image) = images.get(container) else { continue };
            ensure!(
                pinned.rsplit('/').next() == image.rsplit('/').next(),
                "nothing was changed: spec.overrides[{index}] would keep container {container} at {pinned} on the clusters \
                 with {}. To change both images, run: {}\n\
                 To leave those clusters at that image, add --keep-overrides",
                entry.cluster_selector,
                crds::command!("kubectl edit csro {name}", name)
            );
        }
    }
    Ok(())
}

/// Rejects an image such as `v3`, which a node would pull from Docker Hub as `library/v3:latest`.
fn reject_bare_tag(image: &str, current: &str) -> Result<()> {
    let name = current.split('@').next().unwrap_or_default();
    let repository = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(before, _)| before);
    let is_tag = image.chars().all(|character| character.is_ascii_alphanumeric() || "._-".contains(character));
    ensure!(
        !is_tag || image == repository,
        "\"{image}\" looks like a tag. Give the whole image, such as {repository}:{image}. For an image of that name, use {image}:latest"
    );
    Ok(())
}

/// Returns the requested image of each container. A container's own entry takes precedence over the wildcard.
fn resolve_images(
    rollout: &ClusterScopeRollout,
    requested: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>> {
    let name = rollout.name_any();
    let current = match &rollout.spec.workload {
        Some(workload) if !workload.images.is_empty() => &workload.images,
        Some(_) => {
            bail!(
                "rollout {name} sets fields, not images. To change spec.workload.set, run: {}",
                crds::command!("kubectl edit csro {name}", name)
            )
        }
        None if spec_revision(rollout).is_none() => {
            bail!(
                "rollout {name} has no workload. To add spec.workload, run: {}",
                crds::command!("kubectl edit csro {name}", name)
            )
        }
        None => bail!(
            "rollout {name} delivers manifests, so it has no spec.workload.images. Change the image in their source and apply the rollout again. For a rendered rollout, first run: kubectl clusterrollout render --update FILE"
        ),
    };
    for container in requested.keys() {
        ensure!(
            container == ALL_CONTAINERS || current.contains_key(container),
            "rollout {name} has no container \"{container}\"; it has: {}. To add one to spec.workload.images, run: {}",
            current.keys().cloned().collect::<Vec<_>>().join(", "),
            crds::command!("kubectl edit csro {name}", name)
        );
    }
    let find_image = |container: &String| {
        let image = requested.get(container).or_else(|| requested.get(ALL_CONTAINERS))?;
        Some((container.clone(), image.clone()))
    };
    Ok(current.keys().filter_map(find_image).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn resolve(mut spec: Value, requested: Value) -> Result<Value> {
        spec["rolloutStrategy"] = json!({});
        let rollout = serde_json::from_value(json!({"metadata": {"name": "r"}, "spec": spec})).unwrap();
        resolve_images(&rollout, &serde_json::from_value(requested).unwrap()).map(|images| json!(images))
    }

    #[test]
    fn named_container_takes_precedence_over_the_wildcard() {
        let spec = json!({"workload": {"kind": "Deployment", "name": "a", "images": {"app": "1", "proxy": "1"}}});
        assert_eq!(resolve(spec.clone(), json!({"app": "2"})).unwrap(), json!({"app": "2"}));
        assert_eq!(resolve(spec, json!({"app": "2", "*": "3"})).unwrap(), json!({"app": "2", "proxy": "3"}));
    }

    #[test]
    fn other_payloads_are_refused_with_their_own_way() {
        for (spec, expected) in [
            (json!({}), "add spec.workload"),
            (
                json!({"workload": {"kind": "Deployment", "name": "a", "set": [{"path": "a", "value": 1}]}}),
                "workload.set",
            ),
            (json!({"manifests": [{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}}]}), "render --update"),
        ] {
            let error = resolve(spec, json!({"*": "2"})).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn image_that_an_override_would_keep_from_a_cluster_is_refused() {
        let overrides = json!([{"clusterSelector": {"matchLabels": {"a": "b"}}, "images": {"app": "mirror/app:v1"}}]);
        let rollout = serde_json::from_value(json!({"metadata": {}, "spec": {"overrides": overrides}})).unwrap();
        let check =
            |container: &str, image: &str| reject_overridden(&rollout, &[(container.into(), image.into())].into());
        assert!(check("app", "origin/app:v2").unwrap_err().to_string().contains("--keep-overrides"));
        check("app", "origin/app:v1").unwrap();
        check("proxy", "origin/proxy:v2").unwrap();
    }

    #[test]
    fn bare_tag_is_refused_with_the_whole_image() {
        for current in ["host:5000/app", "host:5000/app:v2", "host:5000/app:v2@sha256:00"] {
            assert!(reject_bare_tag("v3", current).unwrap_err().to_string().contains(" host:5000/app:v3."));
        }
        for image in ["nginx", "redis:7", "shop/app", "${IMAGE}"] {
            assert!(reject_bare_tag(image, "nginx:1").is_ok(), "{image}");
        }
    }
}
