//! `global-controller uninstall`: cleans up after the controller has been removed.
//!
//! A deleted rollout has a finalizer that waits for the controller to withdraw its assignments. Without a controller,
//! the deletion would hang forever. This command removes the finalizer from every rollout, and from the members that
//! have it during a run. Rollouts, members and workloads are otherwise unchanged.
//!
//! The command does nothing while the controller's `StatefulSet` exists, because tools that ignore Helm's hook
//! annotations run it during an installation.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use crds::{ClusterScopeRollout, FINALIZER, MemberCluster};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, ObjectMeta, Patch, PatchParams};
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use serde_json::json;

/// Name of the controller's `StatefulSet`, and the value of its pods' name label.
const CONTROLLER: &str = "global-controller";
/// How long to wait for the replicas to stop. Their termination grace period is 60s.
const STOP_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Number of rollouts per list page. Annotations can take 256 KiB per rollout, and the Job has 256 MiB of memory.
const PAGE_SIZE: u32 = 100;
/// Maximum number of attempts to patch a rollout when other writers cause conflicts.
const MAX_ATTEMPTS: usize = 5;

/// Arguments of `global-controller uninstall`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Namespace of the controller.
    #[arg(long, default_value = "rollout-system")]
    namespace: String,
}

/// Removes the controller's finalizer from all rollouts and members if the controller has been deleted.
///
/// # Errors
///
/// Fails if a request to the hub fails, or if pods of the deleted controller are still running after two minutes.
pub async fn run(Arguments { namespace }: Arguments) -> Result<()> {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let kube_client = kubeconfig::connect(kubeconfig::load(None, None)?).await?.build();
    if is_installed(&kube_client, &namespace).await? {
        println!("StatefulSet {namespace}/{CONTROLLER} exists; nothing was changed. To uninstall, delete it first");
        return Ok(());
    }
    wait_for_pods_to_exit(&kube_client, &namespace).await?;
    let removed = remove_finalizers::<ClusterScopeRollout>(&Api::all(kube_client.clone()), "rollout").await?;
    println!("finalizer removed from {removed} rollouts");
    let removed = remove_finalizers::<MemberCluster>(&Api::all(kube_client), "member").await?;
    println!("finalizer removed from {removed} members");
    Ok(())
}

/// Returns true if the controller's `StatefulSet` exists and is not being deleted.
async fn is_installed(kube_client: &Client, namespace: &str) -> Result<bool> {
    let stateful_sets: Api<StatefulSet> = Api::namespaced(kube_client.clone(), namespace);
    let found = stateful_sets.get_metadata_opt(CONTROLLER).await;
    let found = found.with_context(|| format!("failed to read StatefulSet {namespace}/{CONTROLLER}"))?;
    Ok(found.is_some_and(|stateful_set| stateful_set.metadata.deletion_timestamp.is_none()))
}

async fn wait_for_pods_to_exit(kube_client: &Client, namespace: &str) -> Result<()> {
    let pods: Api<Pod> = Api::namespaced(kube_client.clone(), namespace);
    let selector = ListParams::default().labels(&format!("app.kubernetes.io/name={CONTROLLER}"));
    let wait_for_pods = async {
        while !pods.list(&selector).await?.items.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    let stopped = tokio::time::timeout(STOP_TIMEOUT, wait_for_pods).await;
    stopped.with_context(|| format!("controller pods are still running after {}s", STOP_TIMEOUT.as_secs()))??;
    Ok(())
}

/// Removes the finalizer from all objects of a kind, including those that do not parse. Returns the number changed.
async fn remove_finalizers<K>(objects: &Api<K>, noun: &str) -> Result<usize>
where
    K: Resource + Clone + DeserializeOwned + Debug,
{
    let mut removed = 0;
    let mut parameters = ListParams::default().limit(PAGE_SIZE);
    loop {
        let page = objects.list_metadata(&parameters).await.with_context(|| format!("failed to list {noun}s"))?;
        for object in page.items {
            let name = object.metadata.name.clone().unwrap_or_default();
            let is_removed = remove_finalizer(objects, &name, object.metadata).await;
            removed +=
                usize::from(is_removed.with_context(|| format!("failed to remove the finalizer from {noun} {name}"))?);
        }
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => parameters = parameters.continue_token(&token),
            None => return Ok(removed),
        }
    }
}

async fn remove_finalizer<K>(objects: &Api<K>, name: &str, mut metadata: ObjectMeta) -> Result<bool>
where
    K: Resource + Clone + DeserializeOwned + Debug,
{
    for _ in 0..MAX_ATTEMPTS {
        let Some(patch) = finalizer_removal_patch(&metadata) else { return Ok(false) };
        match objects.patch_metadata(name, &PatchParams::default(), &Patch::Merge(patch)).await {
            Ok(_) => return Ok(true),
            Err(kube::Error::Api(status)) if status.code == 404 => return Ok(false),
            Err(kube::Error::Api(status)) if status.code == 409 => {
                let Some(latest) = objects.get_metadata_opt(name).await? else { return Ok(false) };
                metadata = latest.metadata;
            }
            Err(error) => return Err(error.into()),
        }
    }
    bail!("too many conflicts")
}

/// Returns a patch that removes only the controller's finalizer, or `None` if the finalizer is absent.
fn finalizer_removal_patch(metadata: &ObjectMeta) -> Option<serde_json::Value> {
    let finalizers = metadata.finalizers.clone().unwrap_or_default();
    let other_finalizers: Vec<&String> = finalizers.iter().filter(|finalizer| *finalizer != FINALIZER).collect();
    let has_finalizer = other_finalizers.len() < finalizers.len();
    has_finalizer
        .then(|| json!({"metadata": {"finalizers": other_finalizers, "resourceVersion": metadata.resource_version}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_finalizers_are_preserved() {
        let with_finalizers = |finalizers: &[&str]| ObjectMeta {
            finalizers: Some(finalizers.iter().map(|finalizer| (*finalizer).to_owned()).collect()),
            resource_version: Some("7".to_owned()),
            ..ObjectMeta::default()
        };
        let patch = json!({"metadata": {"finalizers": ["theirs"], "resourceVersion": "7"}});
        assert_eq!(finalizer_removal_patch(&with_finalizers(&[FINALIZER, "theirs"])), Some(patch));
        assert_eq!(finalizer_removal_patch(&with_finalizers(&["theirs"])), None);
        assert_eq!(finalizer_removal_patch(&ObjectMeta::default()), None);
    }
}

#[cfg(test)]
#[path = "uninstall_test.rs"]
mod uninstall_test;
