//! The `adopt` command, which writes rollouts for the workloads that already run in a namespace.

mod choice;
mod live;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use crds::{ClusterScopeRollout, ClusterSelector, MemberCluster, RolloutStrategy};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use rollout_client::{HubClient, with_timeout};
use serde_json::{Value, json};

use super::render::strategy::build_rollout;
use super::render::yaml::format_block;
use crate::arguments::{AdoptArguments, Connection};
use crate::output::sanitize_line;
use choice::{Adoption, Fleet};

/// The label that selects the rollouts of one `adopt` command. Its value is the namespace.
const PART_OF_LABEL: &str = "app.kubernetes.io/part-of";

/// Writes the rollouts and their strategy, and reports the workloads that are left out.
pub(crate) async fn run(hub: &HubClient, connection: &Connection, arguments: &AdoptArguments) -> Result<()> {
    let namespace = &arguments.namespace;
    let (spec, strategy) = build_shared_parts(arguments)?;
    let members = select_members(hub, &spec).await?;
    if let Some(name) = &arguments.images_from {
        ensure!(members.iter().any(|one| one.name_any() == *name), "cluster {name} in --images-from is not selected");
    }
    let workloads = live::read_workloads(connection, arguments, &members).await?;
    for name in &arguments.workloads {
        ensure!(
            workloads.keys().any(|(found, _)| found == name),
            "no selected cluster has workload {namespace}/{name}"
        );
    }
    ensure!(!workloads.is_empty(), "no selected cluster has a workload in namespace {namespace}");

    let existing: Vec<ClusterScopeRollout> = with_timeout(hub.rollouts().list(&ListParams::default())).await?.items;
    let mut fleet = Fleet { arguments, clusters: members.len(), existing: &existing, new_names: BTreeSet::new() };
    let mut rollouts = Vec::new();
    for (key, copies) in &workloads {
        if !arguments.workloads.is_empty() && !arguments.workloads.contains(&key.0) {
            continue;
        }
        let subject = format!("{} {namespace}/{}", key.1, key.0);
        match fleet.choose(key, copies) {
            Ok(adoption) => {
                for warning in &adoption.warnings {
                    eprintln!("warning: {subject}: {}", sanitize_line(warning));
                }
                rollouts.push(build_adopted_rollout(namespace, spec.clone(), adoption));
            }
            Err(reason) => eprintln!("Left out {subject}: {}", sanitize_line(&reason)),
        }
    }
    ensure!(!rollouts.is_empty(), "no workload is left to adopt");
    let strategy = match strategy {
        Some(strategy) if needs_strategy(hub, &strategy).await? => Some(strategy),
        _ => None,
    };
    write_objects(strategy.as_ref(), &rollouts, arguments.output_dir.as_deref())
}

/// Returns the part of the spec that all rollouts have in common, and the strategy that it refers to, unless the user has one.
fn build_shared_parts(arguments: &AdoptArguments) -> Result<(Value, Option<Value>)> {
    let name = &arguments.namespace;
    let mut template = build_rollout(name, &arguments.targets)?;
    let mut spec = template["spec"].take();
    let Some(strategy) = spec.as_object_mut().and_then(|spec| spec.remove("rolloutStrategy")) else {
        return Ok((spec, None));
    };
    spec["strategyRef"] = json!({"name": name});
    // The stages of a referenced strategy only group the clusters that the rollout selects.
    if let Some((key, values)) = &arguments.targets.stages
        && spec.get("clusterSelector").is_none()
    {
        let values: Vec<&str> = values.split(',').collect();
        spec["clusterSelector"] = json!({"matchExpressions": [{"key": key, "operator": "In", "values": values}]});
    }
    Ok((spec, Some(build_object("RolloutStrategy", &json!({"name": name}), &strategy))))
}

fn build_object(kind: &str, metadata: &Value, spec: &Value) -> Value {
    json!({"apiVersion": format!("{}/{}", crds::GROUP, crds::VERSION), "kind": kind, "metadata": metadata, "spec": spec})
}

fn build_adopted_rollout(namespace: &str, mut spec: Value, adoption: Adoption) -> Value {
    spec["workload"] = adoption.workload;
    let metadata = json!({"name": adoption.name, "labels": {PART_OF_LABEL: namespace}});
    build_object("ClusterScopeRollout", &metadata, &spec)
}

/// Returns the members that the spec selects.
async fn select_members(hub: &HubClient, spec: &Value) -> Result<Vec<MemberCluster>> {
    let selector: Option<ClusterSelector> = serde_json::from_value(spec["clusterSelector"].clone())?;
    let named: Option<Vec<String>> = serde_json::from_value(spec["targetClusters"].clone())?;
    let named = named.unwrap_or_default();
    let mut members = with_timeout(Api::<MemberCluster>::all(hub.client()).list(&ListParams::default())).await?.items;
    members.retain(|member| {
        let name = member.name_any();
        named.contains(&name) || selector.as_ref().is_some_and(|selector| selector.selects(&name, member.labels()))
    });
    for name in named {
        ensure!(members.iter().any(|member| member.name_any() == name), "cluster {name} is not enrolled");
    }
    ensure!(!members.is_empty(), "no cluster is selected. To see their labels, run: kubectl get romc --show-labels");
    Ok(members)
}

/// Returns whether the strategy must be written. Fails if it would replace a different one, which other rollouts may follow.
async fn needs_strategy(hub: &HubClient, strategy: &Value) -> Result<bool> {
    let wanted: RolloutStrategy = serde_json::from_value(strategy.clone())?;
    let name = wanted.name_any();
    let Some(existing) = with_timeout(Api::<RolloutStrategy>::all(hub.client()).get_opt(&name)).await? else {
        return Ok(true);
    };
    ensure!(
        existing.spec == wanted.spec,
        "RolloutStrategy {name} already exists with other steps or stages. To use it, add --strategy {name} and select the clusters with -l"
    );
    Ok(false)
}

/// Prints the objects, or writes them to files that do not exist yet.
fn write_objects(strategy: Option<&Value>, rollouts: &[Value], directory: Option<&Path>) -> Result<()> {
    let name_of = |object: &Value| object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    // kubectl applies the files in the order of their names, and the rollouts need the strategy.
    let strategy = strategy.into_iter().map(|object| (format!("0-strategy-{}.yaml", name_of(object)), object));
    let files = strategy.chain(rollouts.iter().map(|object| (format!("{}.yaml", name_of(object)), object)));
    let Some(directory) = directory else {
        for (_, object) in files {
            print!("---\n{}", format_block(object, 0));
        }
        return Ok(());
    };
    let files: Vec<_> = files.map(|(name, object)| (directory.join(name), format_block(object, 0))).collect();
    for (path, text) in &files {
        let is_free = !path.exists() || std::fs::read_to_string(path).is_ok_and(|existing| existing == *text);
        ensure!(is_free, "{} already exists with other content; nothing was written", path.display());
    }
    std::fs::create_dir_all(directory).with_context(|| format!("failed to create {}", directory.display()))?;
    for (path, text) in &files {
        std::fs::write(path, text).with_context(|| format!("failed to write {}", path.display()))?;
    }
    let directory = directory.display();
    let noun = if rollouts.len() == 1 { "rollout" } else { "rollouts" };
    eprintln!("Wrote {} {noun} to {directory}. Next, run: kubectl apply -f {directory}", rollouts.len());
    Ok(())
}
