//! One real agent with many rollouts, under the memory limit of its chart, and the requests that it sends.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use crds::{Phase, WorkloadKind};
use e2e::kubectl::Kubectl;
use e2e::node::Isolation;
use e2e::playground::Options;
use e2e::playground::fakes::{INITIAL_VERSION, VERSION_LABEL};
use e2e::playground::samples::{self, NAMESPACE};
use futures::StreamExt as _;
use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use kube::runtime::{WatchStreamExt as _, watcher};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::fleet::{Fleet, for_each_index};
use crate::meter::{format_median, print_row};
use crate::options::Arguments;
use crate::requests::Requests;
use crate::rollouts::{payload, service_name};

const MEMBER: &str = "member-1";
const AGENT: &str = "member-1/agent";
/// Keeps each node well below its pod capacity while all Deployments surge.
const ROLLOUTS_PER_NODE: usize = 20;
/// The number of changes whose requests are averaged.
const CHANGES: u32 = 3;
/// The number of changes whose delay is measured.
const DELAY_SAMPLES: usize = 7;
/// How long after a success requests still count toward the change. Old pods terminate in that time.
const AFTERMATH: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub async fn measure(arguments: &Arguments) -> Result<()> {
    let nodes = u32::try_from(1 + arguments.agent_rollouts / ROLLOUTS_PER_NODE)?;
    let rules = json!([
        {"apiGroups": [""], "resources": ["configmaps", "services"]},
        {"apiGroups": ["apps"], "resources": ["deployments"]},
    ]);
    let configure = |options| {
        let options = Options { fakes: 0, nodes, isolation: Isolation::Machine, ..options };
        options.named(&[MEMBER]).with_manifests(NAMESPACE, rules)
    };
    let fleet = Fleet::start(arguments.clone(), configure).await?;
    let kubectl = fleet.playground.member(MEMBER)?.kubectl();
    // The proxy that counts requests would add to the delay.
    fleet.supervise(time_first_change(&fleet)).await?;
    let requests = Requests::count(&fleet.playground, MEMBER).await?;
    fleet.supervise(change_three_objects(&fleet, &kubectl, &requests)).await?;
    fleet.supervise(roll_out(&fleet, &kubectl)).await?;
    fleet.supervise(measure_idle(&fleet, &requests, "idle")).await?;
    fleet.supervise(repair_drift(&fleet, &kubectl)).await?;
    fleet.supervise(observe(&fleet, &kubectl)).await?;
    fleet.supervise(measure_idle(&fleet, &requests, "waiting for its turn")).await?;
    fleet.keep_if_requested().await;
    Ok(())
}

/// Measures the time until a change of three objects has reached the Deployment, which is applied last.
async fn time_first_change(fleet: &Fleet) -> Result<()> {
    let (name, hub) = ("probe", fleet.playground.kubectl());
    let deployments: Api<Deployment> = Api::namespaced(fleet.playground.member(MEMBER)?.client().await?, NAMESPACE);
    let (mut from_start, mut from_exit) = (Vec::new(), Vec::new());
    hub.apply_server_side(&fleet.build_rollout(name, three_objects(name, "v1")?, 0).to_string()).await?;
    for sample in 0..DELAY_SAMPLES {
        fleet.wait_for_phase(name, Phase::Succeeded).await?;
        fleet.settle().await;
        let rollout = fleet.build_rollout(name, three_objects(name, &format!("v1.{sample}"))?, 0).to_string();
        let config = watcher::Config::default().fields(&format!("metadata.name={name}"));
        let mut versions = std::pin::pin!(watcher(deployments.clone(), config).applied_objects());
        let mut next_generation =
            async || anyhow::Ok(versions.next().await.context("the watch has ended")??.metadata.generation);
        let before = next_generation().await?;
        let started = Instant::now();
        let apply = async { hub.apply_server_side(&rollout).await.map(|_| started.elapsed().as_secs_f64()) };
        let change = async {
            while next_generation().await? == before {}
            Ok(started.elapsed().as_secs_f64())
        };
        let (exited, changed) = tokio::try_join!(apply, change)?;
        from_start.push(changed);
        from_exit.push(changed - exited);
    }
    print_row("`kubectl apply` to the first member's change", format_median(&from_start).unwrap_or_default());
    print_row("  from when kubectl has exited", format_median(&from_exit).unwrap_or_default());
    fleet.wait_for_phase(name, Phase::Succeeded).await?;
    hub.ok(&["delete", "csro", name]).await?;
    Ok(())
}

/// Changes a Deployment, a Service and a `ConfigMap` on an otherwise empty member.
async fn change_three_objects(fleet: &Fleet, kubectl: &Kubectl, requests: &Requests) -> Result<()> {
    release_three_objects(fleet, "v1").await?;
    let (all_before, leases_before) = count_served(kubectl).await?;
    requests.reset();
    for change in 0..CHANGES {
        release_three_objects(fleet, &format!("v1.{change}")).await?;
    }
    print_row("agent, requests per change of three objects", requests.describe(CHANGES.into()));
    let (all, leases) = count_served(kubectl).await?;
    let [all, leases] = [all - all_before, leases - leases_before].map(|count| count / f64::from(CHANGES));
    print_row("  with those of Kubernetes' own controllers", format!("{all:.0}, of which {leases:.0} are for Leases"));
    fleet.playground.kubectl().ok(&["delete", "csro", "web"]).await?;
    Ok(())
}

async fn release_three_objects(fleet: &Fleet, version: &str) -> Result<()> {
    fleet.apply("web", three_objects("web", version)?, 0).await?;
    fleet.wait_for_phase("web", Phase::Succeeded).await?;
    sleep(AFTERMATH).await;
    Ok(())
}

/// Returns the spec of a rollout, without a strategy.
fn three_objects(name: &str, version: &str) -> Result<Value> {
    let mut deployment: Value = crds::yaml::from_str(&samples::workload(WorkloadKind::Deployment, name, version))?;
    deployment["spec"]["replicas"] = json!(1);
    let metadata = json!({"namespace": NAMESPACE, "name": name, "annotations": {"example.com/version": version}});
    let ports = json!({"selector": {"app": name}, "ports": [{"port": 80}]});
    let manifests = json!([
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"version": version}},
        {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": ports},
        deployment,
    ]);
    Ok(json!({"manifests": manifests, "targetClusters": [MEMBER]}))
}

/// Returns the number of requests that the API server has served to all its clients, and of those for Leases.
async fn count_served(kubectl: &Kubectl) -> Result<(f64, f64)> {
    let metrics = kubectl.ok(&["get", "--raw=/metrics"]).await?;
    let sum = |label: &str| -> f64 {
        let series =
            metrics.lines().filter(|line| line.starts_with("apiserver_request_total{") && line.contains(label));
        series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    };
    Ok((sum("resource="), sum(r#"resource="leases""#)))
}

async fn apply_all(fleet: &Fleet, version: &str, is_paused: bool) -> Result<()> {
    for_each_index(fleet.arguments.agent_rollouts, |index| async move {
        let mut spec = payload(&service_name(index), version, fleet.arguments.manifests);
        spec["targetClusters"] = json!([MEMBER]);
        spec["paused"] = json!(is_paused);
        fleet.apply(&service_name(index), spec, 0).await
    })
    .await
}

async fn roll_out(fleet: &Fleet, kubectl: &Kubectl) -> Result<()> {
    let Arguments { agent_rollouts: count, manifests, .. } = fleet.arguments;
    print_row("agent memory limit", kubectl.ok(&["get", "daemonsets", "-A", "-o=jsonpath={..limits.memory}"]).await?);
    if manifests == 0 {
        fleet.waiting_for.replace("the Deployments to be available".to_owned());
        let deployment = |index| samples::workload(WorkloadKind::Deployment, &service_name(index), INITIAL_VERSION);
        kubectl.apply_unvalidated(&(0..count).map(deployment).collect::<String>()).await?;
        kubectl
            .ok(&["-n", NAMESPACE, "wait", "deployments", "--all", "--for=condition=Available", "--timeout=2m"])
            .await?;
    }
    let meter = fleet.part_meter(AGENT);
    apply_all(fleet, "v2", false).await?;
    for index in 0..count {
        fleet.wait_for_phase(&service_name(index), Phase::Succeeded).await?;
    }
    let usage = meter.read();
    let (updated, expected) = (count_updated(kubectl).await?, count * manifests.max(1));
    ensure!(updated == expected, "the member has {updated} updated objects instead of {expected}");
    print_row(&format!("agent, {count} rollouts at once"), usage);
    Ok(())
}

async fn count_updated(kubectl: &Kubectl) -> Result<usize> {
    let images = kubectl.ok(&["-n", NAMESPACE, "get", "deployments", "-o=jsonpath={..image}"]).await?;
    let maps =
        kubectl.ok(&["-n", NAMESPACE, "get", "configmaps", "-o=name", &format!("-l={VERSION_LABEL}=v2")]).await?;
    Ok(images.matches(":v2").count() + maps.lines().count())
}

async fn measure_idle(fleet: &Fleet, requests: &Requests, state: &str) -> Result<()> {
    fleet.waiting_for.replace("the end of the window".to_owned());
    sleep(AFTERMATH).await;
    let meter = fleet.part_meter(AGENT);
    requests.reset();
    sleep(Duration::from_secs(fleet.arguments.window)).await;
    let usage = meter.read();
    print_row(&format!("agent, {state}"), usage);
    print_row("  requests per second", requests.describe(usage.seconds));
    Ok(())
}

async fn repair_drift(fleet: &Fleet, kubectl: &Kubectl) -> Result<()> {
    let Arguments { agent_rollouts: count, manifests, .. } = fleet.arguments;
    fleet.waiting_for.replace("the drift to be repaired".to_owned());
    let name = service_name(0);
    let started = Instant::now();
    if manifests == 0 {
        let image = format!("app={}", samples::image(&name, INITIAL_VERSION));
        kubectl.ok(&["-n", NAMESPACE, "set", "image", "deployment", &name, &image]).await?;
    } else {
        kubectl.ok(&["-n", NAMESPACE, "delete", "configmap", &format!("{name}-0"), "--wait=false"]).await?;
    }
    while count_updated(kubectl).await? < count * manifests.max(1) {
        sleep(POLL_INTERVAL).await;
    }
    print_row("agent, drift repaired after at most", format!("{:.1}s", started.elapsed().as_secs_f64()));
    Ok(())
}

/// Replaces the rollouts with paused ones, and waits until the agent has observed the member for each.
async fn observe(fleet: &Fleet, kubectl: &Kubectl) -> Result<()> {
    fleet.waiting_for.replace("the member to be observed".to_owned());
    // A paused run does not observe a member that its rollout has already updated.
    fleet.playground.kubectl().ok(&["delete", "csro", "--all", "--wait=false"]).await?;
    while !fleet.playground.kubectl().ok(&["get", "csro", "-o=name"]).await?.trim().is_empty() {
        sleep(POLL_INTERVAL).await;
    }
    apply_all(fleet, "v3", true).await?;
    let get = ["get", "rolloutassignments", "-o=jsonpath={.items[*].status.outcome}"];
    while kubectl.ok(&get).await?.matches("Observed").count() < fleet.arguments.agent_rollouts {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
