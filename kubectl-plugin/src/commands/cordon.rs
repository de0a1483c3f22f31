//! `cordon` and `uncordon`, which set and remove `spec.cordoned` on `MemberCluster`s.

use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use clap_complete::engine::ArgValueCandidates;
use crds::MemberCluster;
use futures::{StreamExt as _, stream};
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use rollout_client::gitops::find_revert;
use rollout_client::{FIELD_MANAGER, HubClient, with_timeout};
use serde_json::json;

use crate::arguments::{member_names, parse_dns_label};
use crate::hub::CONCURRENCY;

/// Keep all rollouts from updating a cluster, as during maintenance
///
/// Sets spec.cordoned on the MemberCluster, which requires get and patch on memberclusters. Runs continue without the
/// cluster. Updates in progress, rollbacks and drift repair continue on it.
///
/// Exits with 1 if Argo CD or Flux sets spec.cordoned from Git, because its next sync ends the cordon.
#[derive(Debug, Args)]
#[allow(clippy::doc_markdown)] // This is help text, not Markdown.
#[command(after_help = "Examples:
  # Leave prod-eu out of releases during its upgrade
  kubectl clusterrollout cordon prod-eu")]
pub(crate) struct CordonArguments {
    #[command(flatten)]
    pub clusters: ClusterNames,
}

/// Let rollouts update a cordoned cluster again
///
/// The cluster catches up with the releases that it has missed.
#[derive(Debug, Args)]
pub(crate) struct UncordonArguments {
    #[command(flatten)]
    pub clusters: ClusterNames,
}

/// Arguments of `cordon` and `uncordon`.
#[derive(Debug, Args)]
pub(crate) struct ClusterNames {
    /// Names of the member clusters
    #[arg(add = ArgValueCandidates::new(member_names), required = true, value_name = "CLUSTER", value_parser = parse_dns_label)]
    pub names: Vec<String>,
}

/// Cordons or uncordons each cluster. An error for one does not stop the others.
pub(crate) async fn run(hub: &HubClient, names: &[String], cordoned: bool) -> Result<ExitCode> {
    let members = Api::<MemberCluster>::all(hub.client());
    let mut failure = None;
    let writes = stream::iter(names).map(async |name| (name, set_cordoned(&members, name, cordoned).await));
    let mut results = writes.buffered(CONCURRENCY);
    while let Some((name, result)) = results.next().await {
        match result {
            Ok(result) => println!("membercluster/{name} {result}"),
            Err(error) if failure.is_none() => failure = Some(error),
            Err(error) => eprintln!("error: {error:#}"),
        }
    }
    failure.map_or(Ok(ExitCode::SUCCESS), Err)
}

/// Returns the result as kubectl words it for a node. Fails after the write if Argo CD or Flux will revert it.
async fn set_cordoned(members: &Api<MemberCluster>, name: &str, cordoned: bool) -> Result<String> {
    let state = if cordoned { "cordoned" } else { "uncordoned" };
    let member = with_timeout(members.get_opt(name)).await?;
    let member = member
        .with_context(|| format!("cluster \"{name}\" not found. To list clusters, run: kubectl get memberclusters"))?;
    if member.spec.cordoned == cordoned {
        return Ok(format!("already {state}"));
    }
    // Uncordoning removes the field, so that no field manager keeps owning it.
    let patch = json!({"metadata": {"uid": member.uid()}, "spec": {"cordoned": cordoned.then_some(true)}});
    let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    with_timeout(members.patch(name, &parameters, &Patch::Merge(&patch))).await?;
    if let Some(revert) = find_revert(&member, &patch) {
        bail!("cluster {name} is {state} only temporarily: {revert}. Change the MemberCluster in Git.");
    }
    Ok(state.to_owned())
}
