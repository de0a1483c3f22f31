//! One real agent with many rollouts, under the memory limit of its chart.

use std::time::Duration;

use anyhow::{Result, ensure};
use crds::{Phase, WorkloadKind};
use e2e::playground::Options;
use e2e::playground::fakes::{INITIAL_VERSION, VERSION_LABEL};
use e2e::playground::samples::{self, NAMESPACE};
use serde_json::json;

use crate::fleet::{Fleet, for_each_index};
use crate::meter::print_row;
use crate::options::Arguments;
use crate::rollouts::{payload, service_name};

const MEMBER: &str = "member-1";
const AGENT: &str = "member-1/agent";
/// Keeps each node well below its pod capacity while all Deployments surge.
const ROLLOUTS_PER_NODE: usize = 20;

pub async fn measure(arguments: &Arguments) -> Result<()> {
    let nodes = u32::try_from(1 + arguments.agent_rollouts / ROLLOUTS_PER_NODE)?;
    let rules = json!([{"apiGroups": [""], "resources": ["configmaps"]}]);
    let configure = |options| Options { fakes: 0, nodes, ..options }.named(&[MEMBER]).with_manifests(NAMESPACE, rules);
    let fleet = Fleet::start(arguments.clone(), configure).await?;
    fleet.supervise(roll_out(&fleet)).await?;
    fleet.keep_if_requested().await;
    Ok(())
}

async fn roll_out(fleet: &Fleet) -> Result<()> {
    let Arguments { agent_rollouts: count, manifests, window, .. } = fleet.arguments;
    let kubectl = fleet.playground.member(MEMBER)?.kubectl();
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
    for_each_index(count, |index| async move {
        let mut spec = payload(&service_name(index), "v2", manifests);
        spec["targetClusters"] = json!([MEMBER]);
        fleet.apply(&service_name(index), spec, 0).await
    })
    .await?;
    for index in 0..count {
        fleet.wait_for_phase(&service_name(index), Phase::Succeeded).await?;
    }
    let usage = meter.read();
    let images = kubectl.ok(&["-n", NAMESPACE, "get", "deployments", "-o=jsonpath={..image}"]).await?;
    let maps =
        kubectl.ok(&["-n", NAMESPACE, "get", "configmaps", "-o=name", &format!("-l={VERSION_LABEL}=v2")]).await?;
    let (updated, expected) = (images.matches(":v2").count() + maps.lines().count(), count * manifests.max(1));
    ensure!(updated == expected, "the member has {updated} updated objects instead of {expected}");
    print_row(&format!("agent, {count} rollouts at once"), usage);
    fleet.waiting_for.replace("the end of the window".to_owned());
    let meter = fleet.part_meter(AGENT);
    tokio::time::sleep(Duration::from_secs(window)).await;
    print_row("agent, idle", meter.read());
    Ok(())
}
