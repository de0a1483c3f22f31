//! The first objects of hub and members: CRDs, rights, workloads, `MemberCluster` objects.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use crds::{
    Connection, ConnectionType, HOSTS_ACCOUNT, HOSTS_NAMESPACE, KubeconfigSecret, KubeconfigSource, MemberCluster,
    MemberClusterSpec,
};

use super::charts::{self, Charts};
use super::controllers::Controller;
use super::hosts::{self, Host};
use super::{Care, Member, samples};
use crate::cluster_client::workload;
use crate::control_plane::ControlPlane;
use crate::harness::wait_for;
use crate::repository;

/// Name of the hub as a member, unless the controllers' configuration says otherwise.
const HUB: &str = "hub";
/// Regions that members are spread over, one after the other.
const REGIONS: usize = 3;
/// Time that the sample workloads may take to run.
const WORKLOADS_DEADLINE: Duration = Duration::from_mins(2);

/// CRDs, the controllers' rights, and one `MemberCluster` for each member.
pub(super) async fn fill_hub(
    hub: &ControlPlane,
    members: &[Member],
    charts: &Charts,
    controllers: &[Controller],
) -> Result<()> {
    let kubectl = hub.kubectl();
    let definitions = ["clusterscoperollouts", "memberclusters", "rolloutactions"];
    kubectl.set_up(&format!("{}{}", custom_resources(&definitions)?, charts.hub.manifests)).await?;
    kubectl.await_resources(&definitions).await?;
    let mut objects = String::new();
    for (index, member) in members.iter().enumerate().filter(|(_, member)| !matches!(member.care, Care::Nobody)) {
        objects.push_str("---\n");
        objects.push_str(&member_cluster(index, member)?);
    }
    if !objects.is_empty() {
        kubectl.apply_server_side(&objects).await?;
    }
    for controller in controllers {
        charts.hub.write_kubeconfig(hub, &controller.kubeconfig).await?;
    }
    Ok(())
}

/// Gives the processes beside the controllers their rights on the hub.
pub(super) async fn write_accounts(hub: &ControlPlane, hosts: &[Host], inventory: Option<&Host>) -> Result<()> {
    let hosts = hosts.iter().map(|host| (host, HOSTS_ACCOUNT));
    for (host, account) in hosts.chain(inventory.map(|inventory| (inventory, hosts::INVENTORY_ACCOUNT))) {
        if let Some(kubeconfig) = &host.kubeconfig {
            charts::write_kubeconfig(hub, (HOSTS_NAMESPACE, account), kubeconfig).await?;
        }
    }
    Ok(())
}

/// Makes the hub a member of its own fleet: an account with the agent's rights, whose kubeconfig a host has.
pub(super) async fn join_hub(hub: &ControlPlane, kubeconfig: &Path, charts: &Charts) -> Result<()> {
    let definitions = custom_resources(&["rolloutassignments"])?;
    let spec = MemberClusterSpec { connection: hosted(HUB), cordoned: false };
    let object = crds::yaml::to_string(&MemberCluster::new(HUB, spec)).context("failed to write a MemberCluster")?;
    let all = format!("{definitions}{}---\n{object}", charts.member.manifests);
    hub.kubectl().set_up(&all).await.context("failed to make the hub a member")?;
    charts.member.write_kubeconfig(hub, kubeconfig).await?;
    hosts::hand_over(hub, HUB, kubeconfig).await
}

/// The CRD of assignments, the agent's rights, and the sample workloads, which are running in the end.
pub(super) async fn fill_member(plane: &ControlPlane, kubeconfig: &Path, charts: &Charts) -> Result<()> {
    let definitions = custom_resources(&["rolloutassignments"])?;
    let all = format!("{definitions}{}---\n{}", charts.member.manifests, samples::workloads("v1"));
    plane.kubectl().set_up(&all).await.with_context(|| format!("failed to fill {}", plane.name()))?;
    charts.member.write_kubeconfig(plane, kubeconfig).await?;
    let client = plane.client().await?;
    wait_for(&format!("the workloads of {}", plane.name()), WORKLOADS_DEADLINE, || async {
        for (kind, name) in samples::WORKLOADS {
            let view = workload(&client, kind, samples::NAMESPACE, name, "app").await?;
            // A DaemonSet that no controller has looked at yet wants no pod.
            if !view.is_rolled_out() || view.desired == 0 {
                return Ok(Err(format!("{kind} {name}: {view:?}")));
            }
        }
        Ok(Ok(()))
    })
    .await
}

fn custom_resources(names: &[&str]) -> Result<String> {
    let mut text = String::new();
    for name in names {
        let path = repository().join("deploy/crds").join(format!("{name}.yaml"));
        let yaml = fs::read_to_string(&path).with_context(|| format!("failed to read \"{}\"", path.display()))?;
        text.push_str("---\n");
        text.push_str(&yaml);
        text.push('\n');
    }
    Ok(text)
}

fn member_cluster(index: usize, member: &Member) -> Result<String> {
    let connection = if let Some(agent) = member.agent() {
        Connection { endpoint: agent.endpoint.clone(), ..Connection::default() }
    } else {
        hosted(member.plane.name())
    };
    let mut object = MemberCluster::new(member.plane.name(), MemberClusterSpec { connection, cordoned: false });
    let region = format!("r{}", index % REGIONS + 1);
    let labels = [("env", "prod"), ("region", region.as_str())];
    object.metadata.labels = Some(labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect());
    crds::yaml::to_string(&object).context("failed to write a MemberCluster")
}

/// The connection of a member that the hosts look after.
fn hosted(member: &str) -> Connection {
    let secret_ref = KubeconfigSecret { name: hosts::secret_name(member), key: KubeconfigSecret::default_key() };
    let kubeconfig = Some(KubeconfigSource { secret_ref });
    Connection { connection_type: ConnectionType::Kubeconfig, kubeconfig, endpoint: None }
}
