//! `rebind`: resolves a member whose agent reaches another cluster, or the cluster of another member.

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use clap_complete::engine::ArgValueCandidates;
use crds::{BINDING_ANNOTATION, BOUND_CONDITION, Binding, BindingMode, MemberCluster};
use jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use rollout_client::{FIELD_MANAGER, HubClient, with_timeout};
use serde_json::json;

use crate::arguments::member_names;
use crate::output::sanitize_line;

/// Resolve a member whose agent reaches another cluster, or the same cluster as another member
///
/// A member is bound to the UID of its cluster's kube-system namespace. Rebinding discards the previous states and
/// reports of the old cluster, and the new cluster gets the accepted revision of each rollout. For a member that needs
/// no resolution, prints the cluster ID and changes nothing.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Accept the cluster that was rebuilt under the name prod-eu
  kubectl clusterrollout rebind prod-eu

  # Declare that store-20, which was cloned from another member's disk, is a cluster of its own
  kubectl clusterrollout rebind store-20 --distinct

  # Leave a second name for the same cluster out of all rollouts
  kubectl clusterrollout rebind shop-node-1 --ignore")]
pub(crate) struct RebindArguments {
    /// Name of the member cluster
    #[arg(add = ArgValueCandidates::new(member_names))]
    pub name: String,
    /// The ID of the new cluster. Defaults to the ID that the agent reports (status.observedClusterID)
    #[arg(long, value_name = "UID", conflicts_with_all = ["ignore", "unbound"])]
    pub cluster_id: Option<String>,
    /// Declare the cluster to be a clone that differs from other members with the same ID
    #[arg(long)]
    pub distinct: bool,
    /// Leave the member out of all rollouts for as long as it is a duplicate
    #[arg(long, conflicts_with_all = ["distinct", "unbound"])]
    pub ignore: bool,
    /// Remove the binding, so that the member works although its agent cannot read the ID
    #[arg(long)]
    pub unbound: bool,
}

/// Writes the new binding to the member's annotation, from which the controller takes it.
pub(crate) async fn run(hub: &HubClient, arguments: &RebindArguments) -> Result<()> {
    let members = Api::<MemberCluster>::all(hub.client());
    let name = &arguments.name;
    let member =
        with_timeout(members.get_opt(name)).await?.with_context(|| format!("MemberCluster {name} not found"))?;
    let Some((binding, mode)) = next_binding(&member, arguments, Timestamp::now().as_millisecond())? else {
        let id = member.status.and_then(|status| status.cluster_id).unwrap_or_else(|| "none".to_owned());
        println!("{name}: unchanged (cluster ID: {})", sanitize_line(&id));
        return Ok(());
    };
    let annotations = json!({BINDING_ANNOTATION: binding.to_annotation(name, mode)});
    let patch = json!({"metadata": {"uid": member.uid(), "annotations": annotations}});
    let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    with_timeout(members.patch(name, &parameters, &Patch::Merge(&patch)))
        .await
        .context("rebinding requires patch on memberclusters")?;
    crate::output::warn_of_revert(&member, &patch);
    match (mode, binding.cluster_id.as_str()) {
        (BindingMode::Ignored, _) => println!("{name}: left out of rollouts while it is a duplicate"),
        (_, "") => println!("{name}: unbound; previous states are discarded"),
        (_, id) => println!("{name}: rebound to cluster ID {id}; previous states are discarded"),
    }
    Ok(())
}

/// Returns the binding to write, or `None` if the member already has it. `now` is in Unix milliseconds.
fn next_binding(
    member: &MemberCluster,
    arguments: &RebindArguments,
    now: i64,
) -> Result<Option<(Binding, BindingMode)>> {
    let RebindArguments { name, cluster_id, distinct, ignore, unbound } = arguments;
    let annotation = member.annotations().get(BINDING_ANNOTATION);
    let (old, old_mode) = annotation.and_then(|value| Binding::from_annotation(name, value)).unwrap_or_default();
    let status = member.status.clone().unwrap_or_default();
    let problem = status.conditions.iter().find(|found| found.type_ == BOUND_CONDITION && found.status == "False");
    let is_duplicate = problem.is_some() && status.cluster_id.is_none();
    ensure!(
        !ignore || is_duplicate,
        "member {name} is not a duplicate; to exclude it from rollouts, run: {}",
        crds::command!("kubectl clusterrollout cordon {name}", name)
    );
    let mode = match (ignore, distinct) {
        (true, _) => BindingMode::Ignored,
        (_, true) => BindingMode::Distinct,
        // A declaration is about one cluster, and does not pass to the next.
        _ => BindingMode::Exclusive,
    };
    let wanted =
        if *ignore || *unbound { Some(String::new()) } else { cluster_id.clone().or(status.observed_cluster_id) };
    let stops_ignoring = old_mode == BindingMode::Ignored && mode == BindingMode::Exclusive;
    let is_unresolved = if is_duplicate { mode == BindingMode::Exclusive } else { wanted.is_none() };
    if let Some(problem) = problem
        && is_unresolved
        && !stops_ignoring
    {
        bail!("{}", sanitize_line(&problem.message));
    }
    let cluster_id = wanted.unwrap_or_else(|| old.cluster_id.clone());
    ensure!(Binding::is_valid_id(&cluster_id), "'{}' is not the UID of a namespace", sanitize_line(&cluster_id));
    // A command that resolves nothing must not discard the previous states.
    let is_working = problem.is_none() && !cluster_id.is_empty();
    let is_unchanged =
        cluster_id == old.cluster_id && (is_working || mode == old_mode || mode == BindingMode::Exclusive);
    Ok((stops_ignoring || !is_unchanged)
        .then(|| (Binding { serial: now.max(old.serial.saturating_add(1)), cluster_id }, mode)))
}
