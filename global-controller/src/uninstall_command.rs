//! `global-controller uninstall`: makes the hub ready for the removal of the controller.
//!
//! A rollout that is deleted waits for the controller, which withdraws its assignments first. Without a controller it
//! would wait for ever. So this ends all controllers, and takes their finalizer off each rollout. Rollouts, members and
//! workloads stay as they are.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use crds::{ClusterScopeRollout, FINALIZER};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, ObjectMeta, PartialObjectMeta, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

/// Name of the controller's `StatefulSet`, and of the label of its pods.
const CONTROLLER: &str = "global-controller";
/// The time that the controllers may take to end: they have 30 s themselves.
const DEADLINE: Duration = Duration::from_mins(2);
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Rollouts of one page.
const PAGE: u32 = 500;
/// Attempts at a rollout that others write, too.
const ATTEMPTS: usize = 5;

/// Arguments of the command.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Namespace of the controller
    #[arg(long, default_value = "rollout-system")]
    namespace: String,
}

/// Ends the controllers, then frees all rollouts.
pub async fn run(Arguments { namespace }: Arguments) -> Result<()> {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = Client::try_default().await.context("there is no way to the hub's API server")?;
    end_controllers(&client, &namespace).await?;
    let freed = free_rollouts(&Api::all(client)).await?;
    println!("no controller runs any more; {freed} rollouts can be deleted without one");
    Ok(())
}

async fn end_controllers(client: &Client, namespace: &str) -> Result<()> {
    let sets: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let none = Patch::Merge(json!({"spec": {"replicas": 0}}));
    match sets.patch_scale(CONTROLLER, &PatchParams::default(), &none).await {
        Ok(_) => {}
        // Somebody was quicker.
        Err(kube::Error::Api(status)) if status.code == 404 => {}
        Err(error) => return Err(error).context("failed to end the controllers"),
    }
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let ours = ListParams::default().labels(&format!("app.kubernetes.io/name={CONTROLLER}"));
    let end = async {
        while !pods.list(&ours).await?.items.is_empty() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        anyhow::Ok(())
    };
    let ended = tokio::time::timeout(DEADLINE, end).await;
    ended.with_context(|| format!("controllers still run after {} s", DEADLINE.as_secs()))??;
    Ok(())
}

/// Takes the finalizer off all rollouts, also those that can't be read; answers their number.
async fn free_rollouts(rollouts: &Api<ClusterScopeRollout>) -> Result<usize> {
    let (mut freed, mut parameters) = (0, ListParams::default().limit(PAGE));
    loop {
        let page = rollouts.list_metadata(&parameters).await.context("failed to list the rollouts")?;
        for rollout in &page.items {
            freed += usize::from(free(rollouts, rollout).await?);
        }
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => parameters = parameters.continue_token(&token),
            None => return Ok(freed),
        }
    }
}

async fn free(rollouts: &Api<ClusterScopeRollout>, found: &PartialObjectMeta<ClusterScopeRollout>) -> Result<bool> {
    let (name, mut metadata) = (found.name_any(), found.metadata.clone());
    for _ in 0..ATTEMPTS {
        let Some(patch) = without_ours(&metadata) else { return Ok(false) };
        match rollouts.patch_metadata(&name, &PatchParams::default(), &Patch::Merge(patch)).await {
            Ok(_) => return Ok(true),
            Err(kube::Error::Api(status)) if status.code == 404 => return Ok(false),
            Err(kube::Error::Api(status)) if status.code == 409 => {
                let Some(changed) = rollouts.get_metadata_opt(&name).await? else { return Ok(false) };
                metadata = changed.metadata;
            }
            Err(error) => return Err(error).with_context(|| format!("failed to free rollout {name}")),
        }
    }
    bail!("rollout {name} is written by others all the time")
}

/// The patch that takes our finalizer off and leaves those of others; none where there is none of ours.
fn without_ours(metadata: &ObjectMeta) -> Option<serde_json::Value> {
    let finalizers = metadata.finalizers.clone().unwrap_or_default();
    let others: Vec<&String> = finalizers.iter().filter(|one| *one != FINALIZER).collect();
    let has_ours = others.len() < finalizers.len();
    has_ours.then(|| json!({"metadata": {"finalizers": others, "resourceVersion": metadata.resource_version}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finalizers_of_others_stay() {
        let of = |finalizers: &[&str]| ObjectMeta {
            finalizers: Some(finalizers.iter().map(|one| (*one).to_owned()).collect()),
            resource_version: Some("7".to_owned()),
            ..ObjectMeta::default()
        };
        let patch = json!({"metadata": {"finalizers": ["theirs"], "resourceVersion": "7"}});
        assert_eq!(without_ours(&of(&[FINALIZER, "theirs"])), Some(patch));
        assert_eq!(without_ours(&of(&["theirs"])), None);
        assert_eq!(without_ours(&ObjectMeta::default()), None);
    }
}

#[cfg(test)]
#[path = "uninstall_command_test.rs"]
mod uninstall_command_test;
