//! `render`: turns a chart, an overlay or a directory into a rollout, without connecting to the hub.

mod namespaces;
mod rollout_file;
mod source;
mod strategy;
mod validate;
mod yaml;

use std::io::Write as _;

use anyhow::{Context as _, Result};
use crds::{Artifact, Manifest, Scopes};
use serde_json::json;

use crate::arguments::{RegistryOptions, RenderArguments};
use crate::registry::configure_registry;
use rollout_file::RolloutFile;

/// Prints or updates the rollout. Nothing is printed, written or pushed unless all checks pass.
pub(crate) async fn run(arguments: &RenderArguments) -> Result<()> {
    let file = if let Some(path) = &arguments.update {
        let read = || RolloutFile::parse(&std::fs::read_to_string(path)?, &arguments.name);
        read().with_context(|| format!("cannot update {}", path.display()))?
    } else {
        let mut rollout = strategy::build_rollout(&arguments.name, &arguments.targets)?;
        if arguments.force_conflicts {
            rollout["spec"]["forceConflicts"] = true.into();
        }
        RolloutFile::parse(&yaml::format_block(&rollout, 0), &arguments.name)?
    };
    let manifests = render_manifests(arguments).await?;
    let text = if let Some(url) = &arguments.registry.push {
        file.with_payload(&json!({"artifact": push_artifact(url, &arguments.registry, &manifests).await?}))
    } else {
        validate::check_inline_size(&manifests, file.without_payload())?;
        file.with_payload(&json!({"manifests": manifests}))
    };
    let Some(path) = &arguments.update else {
        return std::io::stdout().write_all(text.as_bytes()).context("failed to print the rollout");
    };
    std::fs::write(path, text).with_context(|| format!("failed to write {}", path.display()))?;
    eprintln!("Updated rollout {} in {}", arguments.name, path.display());
    Ok(())
}

async fn render_manifests(arguments: &RenderArguments) -> Result<Vec<Manifest>> {
    let [mut manifests, mut repeated] = source::render_twice(arguments).await?;
    for hook in manifests.extract_if(.., |manifest| manifest.is_excluded_hook()) {
        eprintln!("Omitted {}: only install and upgrade hooks run", hook.object());
    }
    repeated.retain(|manifest| !manifest.is_excluded_hook());
    validate::check_rendered(&manifests, &repeated)?;
    let namespace = arguments.namespace.as_deref();
    for kind in namespaces::set_namespaces(&mut manifests, namespace, &arguments.cluster_scoped)? {
        eprintln!("Warning: assuming that {kind} is namespaced. If it is not, add --cluster-scoped={kind}");
    }
    if let Some(namespace) = namespace.filter(|_| arguments.create_namespace) {
        namespaces::add_namespace(&mut manifests, namespace);
    }
    let manifests = validate::remove_duplicates(manifests)?;
    validate::check_artifact_size(&manifests)?;
    Ok(manifests)
}

async fn push_artifact(url: &str, options: &RegistryOptions, manifests: &[Manifest]) -> Result<Artifact> {
    let registry = configure_registry(url, options.plain_http, options.ca_file.as_deref()).await?;
    let pushed = registry.push(url, oci_artifact::pack(manifests)?).await;
    let (url, digest) = pushed.with_context(|| format!("failed to push to {url} (without TLS, add --plain-http)"))?;
    let objects: Vec<_> = manifests.iter().map(Manifest::object).collect();
    let Scopes { namespaces, kinds } = Scopes::from_objects(&objects);
    let artifact = Artifact { url, digest, namespaces, kinds };
    eprintln!("Pushed {artifact}");
    Ok(artifact)
}
