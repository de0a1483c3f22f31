//! `hand-over`: does with the user's credentials what an agent does when it releases a cluster (rule 87).

mod pod_canary;

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use crds::{RolloutAssignment, WORKLOAD_MANAGER_PREFIX};
use field_ownership::handover::{KUBECTL_CLIENT, hand_over};
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, ObjectMeta, PartialObjectMeta, PostParams};
use kube::discovery::{self, verbs};
use kube::{Api, Client};
use rollout_client::with_timeout;
use serde_json::Value;

use crate::arguments::{Connection, parse_rollout_name};
use crate::kubectl::member_connection;
use crate::output::sanitize_line;

/// The number of objects in one response.
const PAGE_SIZE: u32 = 500;
/// How often an object is tried whose controller keeps writing its status.
const MAX_ATTEMPTS: usize = 15;

/// Return the objects of a cluster to Helm and kubectl after its agent was removed
///
/// Removes the assignments, labels and field managers of rollouts, and changes no value. An agent does this itself when a
/// rollout is deleted, and reapplies the objects of a rollout that still exists. Needs permission to list all kinds in the member.
/// Does not contact the hub.
///
/// A workload with a pod canary gets the pod template of its old pods back, and its own strategy. Other objects of the
/// canary's revision, such as its configuration, are not rolled back.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Hand over the objects of all rollouts
  kubectl clusterrollout hand-over --member-context prod-eu

  # Finish the handover of a rollout that was deleted while the cluster was unreachable
  kubectl clusterrollout hand-over checkout --member-context prod-eu")]
pub(crate) struct HandOverArguments {
    /// Names of the rollouts. Defaults to all
    #[arg(value_parser = parse_rollout_name)]
    pub rollouts: Vec<String>,
    /// Update all pods to the revision of a pod canary, instead of rolling the canary back
    #[arg(long)]
    pub promote_canaries: bool,
    /// The kubeconfig context of the member
    #[arg(long, value_name = "CONTEXT", required_unless_present = "member_kubeconfig")]
    pub member_context: Option<String>,
    /// The kubeconfig file of the member
    #[arg(long, value_name = "FILE")]
    pub member_kubeconfig: Option<PathBuf>,
}

/// A search of all kinds in a cluster. It needs no record of the agent, which may be gone.
struct Search<'a> {
    client: Client,
    /// The names of the rollouts, or none for all.
    rollouts: &'a [String],
    promotes_canaries: bool,
    count: usize,
    errors: Vec<String>,
}

pub(crate) async fn run(connection: &Connection, arguments: &HandOverArguments) -> Result<()> {
    let member =
        member_connection(connection, arguments.member_kubeconfig.as_deref(), arguments.member_context.as_deref());
    let client = crate::hub::connect(&member).await?.client();
    let groups = with_timeout(client.list_api_groups()).await?.groups;
    let mut search = Search {
        client,
        rollouts: &arguments.rollouts,
        promotes_canaries: arguments.promote_canaries,
        count: 0,
        errors: Vec::new(),
    };
    if groups.iter().any(|group| group.name == crds::GROUP) {
        search.delete_assignments().await.context("failed to delete the RolloutAssignments; no object was changed")?;
    }
    for name in groups.iter().map(|group| group.name.as_str()).chain([""]) {
        match with_timeout(discovery::group(&search.client, name)).await {
            Ok(group) => search.hand_over_group(&group).await,
            Err(error) => search.errors.push(format!("API group {name}: {error:#}")),
        }
    }
    println!("Objects handed over: {}", search.count);
    let errors: Vec<String> = search.errors.iter().map(|error| sanitize_line(error)).collect();
    ensure!(errors.is_empty(), "skipped these; fix the causes and repeat the command:\n{}", errors.join("\n"));
    Ok(())
}

impl Search<'_> {
    fn is_selected(&self, rollout: &str) -> bool {
        self.rollouts.is_empty() || self.rollouts.iter().any(|selected| selected == rollout)
    }

    /// An agent that returns without its hub would otherwise revert the next tool's changes as drift.
    async fn delete_assignments(&self) -> Result<()> {
        let api = Api::<PartialObjectMeta<RolloutAssignment>>::all(self.client.clone());
        let assignments = with_timeout(api.list(&ListParams::default())).await?;
        for name in assignments.into_iter().filter_map(|one| one.metadata.name).filter(|name| self.is_selected(name)) {
            with_timeout(api.delete(&name, &DeleteParams::default())).await?;
            println!("{}", sanitize_line(&format!("RolloutAssignment {name} deleted")));
        }
        Ok(())
    }

    async fn hand_over_group(&mut self, group: &discovery::ApiGroup) {
        for (resource, capabilities) in group.resources_by_stability() {
            let is_writable = [verbs::LIST, verbs::UPDATE].iter().all(|verb| capabilities.supports_operation(verb));
            if is_writable
                && resource.kind != "Event"
                && let Err(error) = self.hand_over_kind(&resource).await
            {
                self.errors.push(format!("{}: {error:#}", resource.kind));
            }
        }
    }

    async fn hand_over_kind(&mut self, resource: &ApiResource) -> Result<()> {
        let api = Api::<PartialObjectMeta<DynamicObject>>::all_with(self.client.clone(), resource);
        let mut parameters = ListParams::default().limit(PAGE_SIZE);
        loop {
            let page = with_timeout(api.list(&parameters)).await?;
            for item in page.items {
                self.hand_over_object(resource, &item.metadata).await;
            }
            parameters.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if parameters.continue_token.is_none() {
                return Ok(());
            }
        }
    }

    async fn hand_over_object(&mut self, resource: &ApiResource, metadata: &ObjectMeta) {
        let name = metadata.name.as_deref().unwrap_or_default();
        for entry in metadata.managed_fields.iter().flatten() {
            let manager = entry.manager.as_deref().unwrap_or_default();
            let Some(rollout) = manager.strip_prefix(WORKLOAD_MANAGER_PREFIX) else { continue };
            if !self.is_selected(rollout) {
                continue;
            }
            let (api, object) = match &metadata.namespace {
                Some(namespace) => {
                    (Api::namespaced_with(self.client.clone(), namespace, resource), format!("{namespace}/{name}"))
                }
                None => (Api::all_with(self.client.clone(), resource), name.to_owned()),
            };
            if resource.group == "apps" && matches!(resource.kind.as_str(), "Deployment" | "StatefulSet") {
                match pod_canary::end_canary(&api, name, manager, self.promotes_canaries).await {
                    Ok(None) => {}
                    Ok(Some(result)) => println!("{}", sanitize_line(&format!("{} {object}: {result}", resource.kind))),
                    Err(error) => return self.errors.push(format!("{} {object}: {error:#}", resource.kind)),
                }
            }
            match write_handover(&api, name, manager).await {
                Ok(false) => {}
                Ok(true) => {
                    self.count += 1;
                    println!("{}", sanitize_line(&format!("{} {object} (rollout {rollout})", resource.kind)));
                }
                Err(error) => self.errors.push(format!("{} {object}: {error:#}", resource.kind)),
            }
        }
    }
}

/// Returns true if the object was changed.
async fn write_handover(api: &Api<DynamicObject>, name: &str, manager: &str) -> Result<bool> {
    for _ in 0..MAX_ATTEMPTS {
        let live = serde_json::to_value(with_timeout(api.get_opt(name)).await?)?;
        let next = hand_over(&live, manager);
        if next == live {
            return Ok(false);
        }
        if replace(api, name, next, KUBECTL_CLIENT).await? {
            return Ok(true);
        }
    }
    bail!("the object keeps changing")
}

/// Writes an object. Returns false if it has changed since it was read.
async fn replace(api: &Api<DynamicObject>, name: &str, next: Value, manager: &str) -> Result<bool> {
    let parameters = PostParams { field_manager: Some(manager.to_owned()), dry_run: false };
    let next = serde_json::from_value(next)?;
    let write = async {
        match api.replace(name, &parameters, &next).await {
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
            response => response.map(|_| true),
        }
    };
    with_timeout(write).await
}
