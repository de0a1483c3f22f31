//! The `adopt` command, which writes rollouts for the workloads that already run in a namespace.

mod arguments;
mod choice;
mod deployer;
mod fit;
mod live;
mod strategy;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use clap::{Args as _, FromArgMatches as _};
use crds::yaml::format_block;
use crds::{ClusterScopeRollout, ClusterSelector, MemberCluster, PlanResponse, RolloutStrategy};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use rollout_client::{HubClient, with_timeout};
use serde_json::{Value, json};

pub(crate) use self::arguments::AdoptArguments;
use super::plan::client::{PlanClient, build_request};
use super::plan::files::AppliedObjects;
use super::render::strategy::build_rollout;
use crate::arguments::{Connection, ControllerOptions};
use crate::controller::AgentCheck;
use crate::input::read_file;
use crate::output::sanitize_line;
use crate::port_forward::connect_to_controller;
use choice::Fleet;
use deployer::Deployer;
use fit::{Fit, Fitter};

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
    let strategy_spec = match &strategy {
        Some(strategy) => strategy["spec"].clone(),
        None => read_strategy(hub, &spec).await?,
    };
    strategy::check_stages(&strategy_spec, &members)?;
    let strategy = match strategy {
        Some(strategy) if needs_strategy(hub, &strategy).await? => Some(strategy),
        _ => None,
    };
    let workloads = live::read_workloads(connection, arguments, &members).await?;
    for name in &arguments.workloads {
        ensure!(
            workloads.keys().any(|(found, _)| found == name),
            "no selected cluster has workload {namespace}/{name}"
        );
    }
    ensure!(!workloads.is_empty(), "no selected cluster has a workload in namespace {namespace}");

    let listed = hub.list_rollouts(None).await?;
    let existing: Vec<ClusterScopeRollout> =
        listed.iter().map(|object| super::get::parse_rollout(object)).collect::<Result<_>>()?;
    let fleet = Fleet { arguments, clusters: members.len(), existing: &existing, new_names: BTreeSet::new() };
    let planner = Planner::connect(connection, strategy.as_ref()).await?;
    let fitter = Fitter {
        namespace,
        shared: &spec,
        strategy: &strategy_spec,
        members: &members,
        workloads: &workloads,
        plan: async |name: &str, spec: Value| Box::pin(planner.plan(name, &spec)).await,
        is_measured: BTreeMap::new(),
    };
    let rollouts = Box::pin(build_rollouts(fleet, fitter)).await;
    ensure!(!rollouts.is_empty(), "no workload is left to adopt");
    strategy.iter().chain(&rollouts).try_for_each(crate::schema::check_object)?;
    write_objects(strategy.as_ref(), &rollouts, arguments.output_dir.as_deref())
}

/// Returns the rollouts. Prints what was chosen for each, and why the other workloads are left out.
async fn build_rollouts(
    mut fleet: Fleet<'_>,
    mut fitter: Fitter<'_, impl AsyncFn(&str, Value) -> Result<PlanResponse>>,
) -> Vec<Value> {
    let arguments = fleet.arguments;
    let namespace = &arguments.namespace;
    let mut rollouts = Vec::new();
    let mut subjects_by_warning = BTreeMap::<String, Vec<String>>::new();
    let mut rollouts_by_deployer = BTreeMap::<Deployer, Vec<String>>::new();
    let mut deployed_names = Vec::new();
    for (key, copies) in fitter.workloads {
        let is_named = arguments.workloads.contains(&key.0);
        if !arguments.workloads.is_empty() && !is_named {
            continue;
        }
        let subject = format!("{} {namespace}/{}", key.1, key.0);
        let adoption = match fleet.choose(key, copies) {
            Ok(adoption) => adoption,
            Err(reason) => {
                eprintln!("Left out {subject}: {}", sanitize_line(&reason));
                continue;
            }
        };
        // Flux and Argo CD leave the marks of Helm and kubectl too.
        let deployers = copies.values().filter_map(|copy| Deployer::of(&copy.object)).filter(|_| !adoption.is_managed);
        let deployers: BTreeSet<_> = deployers.collect();
        for deployer in &deployers {
            rollouts_by_deployer.entry(deployer.clone()).or_default().push(adoption.name.clone());
        }
        // If that deploy job still runs, the agent would undo its next release.
        if !deployers.is_empty() && !is_named {
            eprintln!("Left out {subject}: another tool deploys its whole manifest.");
            deployed_names.push(key.0.clone());
            continue;
        }
        let Fit { spec, warnings, hold } = fitter.fit(key, copies, &adoption).await;
        if let Some(hold) = hold.as_ref().filter(|_| !is_named) {
            eprintln!(
                "Left out {subject}: {}. To adopt it anyway, name it.",
                sanitize_line(hold.trim_end_matches('.'))
            );
            continue;
        }
        for warning in adoption.warnings.into_iter().chain(warnings).chain(hold) {
            subjects_by_warning.entry(warning).or_default().push(subject.clone());
        }
        let metadata = json!({"name": adoption.name, "labels": {PART_OF_LABEL: namespace}});
        rollouts.push(build_object("ClusterScopeRollout", &metadata, &spec));
    }
    for (warning, subjects) in subjects_by_warning {
        eprintln!("warning: {}: {}", subjects.join(", "), sanitize_line(&warning));
    }
    for line in deployer::format_warnings(&rollouts_by_deployer, arguments) {
        eprintln!("{line}");
    }
    if !deployed_names.is_empty() {
        eprintln!(
            "If you now change only their images, repeat this command with their names: {}",
            deployed_names.join(" ")
        );
    }
    rollouts
}

/// Requests plans from the controller, as `plan` does without flags.
struct Planner<'a> {
    /// A user who cannot reach the controller can still adopt.
    client: Option<PlanClient<'a>>,
    /// The strategy that is not on the hub yet.
    applied: AppliedObjects,
}

impl<'a> Planner<'a> {
    async fn connect(connection: &'a Connection, strategy: Option<&Value>) -> Result<Self> {
        let defaults = ControllerOptions::augment_args(clap::Command::new("adopt")).try_get_matches_from(["adopt"])?;
        let options = ControllerOptions::from_arg_matches(&defaults)?;
        let address = connect_to_controller(connection, &options).await.ok();
        let client = address.map(|address| PlanClient::new(connection, &options, Arc::new(address), AgentCheck::Run));
        let strategies = Vec::from_iter(strategy.cloned().map(serde_json::from_value).transpose()?);
        Ok(Self { client, applied: AppliedObjects { strategies, ..AppliedObjects::default() } })
    }

    async fn plan(&self, name: &str, spec: &Value) -> Result<PlanResponse> {
        // The hints of the port-forward's error are about flags and commands other than `adopt`.
        let client = self
            .client
            .as_ref()
            .context("unable to port-forward to the controller. To see why, run: kubectl clusterrollout check")?;
        // The controller requires a UID. This one belongs to no stored rollout.
        let metadata = json!({"name": name, "uid": "not-created"});
        let rollout = serde_json::from_value(build_object("ClusterScopeRollout", &metadata, spec))?;
        client.request(&build_request(rollout, &self.applied, false)).await
    }
}

/// Returns the spec of the existing strategy that `spec` refers to.
async fn read_strategy(hub: &HubClient, spec: &Value) -> Result<Value> {
    let name = spec["strategyRef"]["name"].as_str().unwrap_or_default();
    let strategy = with_timeout(Api::<RolloutStrategy>::all(hub.client()).get_opt(name)).await?;
    Ok(json!(strategy.with_context(|| format!("RolloutStrategy {name} in --strategy does not exist"))?.spec))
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

/// Returns the members that the spec selects.
async fn select_members(hub: &HubClient, spec: &Value) -> Result<Vec<MemberCluster>> {
    let selector: Option<ClusterSelector> = serde_json::from_value(spec["clusterSelector"].clone())?;
    let named: Option<Vec<String>> = serde_json::from_value(spec["targetClusters"].clone())?;
    let named = named.unwrap_or_default();
    let listed = with_timeout(Api::<MemberCluster>::all(hub.client()).list(&ListParams::default())).await;
    let mut members = listed.context("failed to list the clusters, which requires list on memberclusters")?.items;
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
        let is_free = !path.exists() || read_file(path).is_ok_and(|existing| existing.lines().eq(text.lines()));
        ensure!(is_free, "{} already exists with other content; nothing was written", path.display());
    }
    std::fs::create_dir_all(directory).with_context(|| format!("failed to create {}", directory.display()))?;
    for (path, text) in &files {
        std::fs::write(path, text).with_context(|| format!("failed to write {}", path.display()))?;
    }
    let directory = directory.display();
    let noun = if rollouts.len() == 1 { "rollout" } else { "rollouts" };
    eprintln!(
        "Wrote {} {noun} to {directory}. Next, run: {}",
        rollouts.len(),
        crds::command!("kubectl apply -f {directory}", directory)
    );
    Ok(())
}
