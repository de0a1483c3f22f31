//! The installation of a playground, in the order in which a person does it: clusters, the hub's chart, then each member.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use crds::{Connection, MemberCluster, MemberClusterSpec};
use futures::future::{try_join, try_join_all, try_join3};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::charts::{self, NAMESPACE};
use super::manifests::Manifests;
use super::{Care, Fleet, JOIN_DEADLINE, Member, hosts, is_reachable, samples};
use crate::cluster_client::workload;
use crate::control_plane::ControlPlane;
use crate::harness::wait_for;
use crate::node::{Runner, Setup, Slot};
use crate::objects;
use crate::pki::Authority;

/// Name of the hub as a member, unless the controllers' configuration says otherwise.
const HUB: &str = "hub";
/// Regions that members are spread over, one after the other.
const REGIONS: usize = 3;
/// The port of an agent's webhook in its chart.
const WEBHOOK_PORT: u16 = 9443;
/// Time that the sample workloads may take to run.
const WORKLOADS_DEADLINE: Duration = Duration::from_mins(2);

/// An installation that is under way.
pub(super) struct Installation<'a> {
    fleet: &'a Fleet,
    manifests: Manifests<'a>,
    /// The settings of all runners, without slots.
    setup: Setup,
    /// The objects of each member that is enrolled, which are the same for all.
    of_members: OnceCell<Vec<Value>>,
}

impl<'a> Installation<'a> {
    pub fn new(manifests: Manifests<'a>, setup: Setup) -> Self {
        Self { fleet: manifests.fleet, manifests, setup, of_members: OnceCell::new() }
    }

    /// Starts and installs everything, and returns the runners of the pods once all members are heard.
    pub async fn run(&self) -> Result<Vec<Runner>> {
        let fleet = self.fleet;
        let members = try_join_all(fleet.members.iter().map(|member| self.start_member(member)));
        let observers = try_join_all(fleet.observers().map(|part| part.start()));
        // The hub is first in line for a turn to start.
        let (of_hub, ..) = try_join3(self.install_hub(), members, observers).await?;
        let count = self.add_members().await?;
        let agents = try_join_all(fleet.members.iter().map(|member| self.start_agent(member)));
        let hosts = try_join_all(fleet.hosts.iter().map(|slot| slot.await_ready()));
        let (of_members, _) = try_join(agents, hosts).await?;
        if let Some(host) = &fleet.folder_host {
            host.part.start().await?;
        }
        fleet.await_reachable(count).await?;
        fleet.progress.line(format!("members heard of: {count}"));
        Ok(of_members.into_iter().flatten().chain([of_hub]).collect())
    }

    async fn install_hub(&self) -> Result<Runner> {
        let Fleet { hub, controllers, hosts, progress, .. } = self.fleet;
        hub.start().await?;
        let slots = controllers.iter().map(|controller| &controller.slot).chain(hosts);
        let runner = self.runner(hub, slots.cloned().collect()).await?;
        hub.kubectl().set_up(&objects::text(&self.manifests.hub().await?)?).await?;
        progress.line("hub: cluster is up, the chart is applied");
        try_join_all(controllers.iter().map(|controller| controller.slot.await_ready())).await?;
        hub.kubectl().await_resources(&["clusterscoperollouts,memberclusters,rolloutactions"]).await?;
        let leader = self.fleet.leader().await?.id.unwrap_or_default();
        progress.line(format!("controllers ready: {}, {leader} leads", controllers.len()));
        Ok(runner)
    }

    /// Starts a member's cluster with the agent's chart and the sample workloads, which are running in the end.
    async fn start_member(&self, member: &Member) -> Result<()> {
        let plane = &member.plane;
        plane.start().await?;
        self.apply_chart(plane, member.agent().is_some(), &samples::workloads("v1"), &member.kubeconfig).await?;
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
        .await?;
        self.fleet.progress.line(format!("{}: cluster is up, workloads run", plane.name()));
        Ok(())
    }

    /// Applies the agent's chart and `more`, and writes a kubeconfig with the agent's rights. A cluster without an agent
    /// gets the rights alone.
    async fn apply_chart(&self, plane: &ControlPlane, has_agent: bool, more: &str, kubeconfig: &Path) -> Result<()> {
        let render = || self.manifests.member(plane.name());
        let objects = match self.manifests.issuer {
            Some(_) => &render().await?,
            None => self.of_members.get_or_try_init(render).await?,
        };
        let runs = |object: &Value| object["kind"] == "DaemonSet" || object["kind"] == "Service";
        let chart = objects::text(objects.iter().filter(|object| has_agent || !runs(object)))?;
        let applied = plane.kubectl().set_up(&format!("{chart}---\n{more}")).await;
        applied.with_context(|| format!("failed to fill {}", plane.name()))?;
        charts::write_agents_kubeconfig(plane, kubeconfig).await
    }

    /// Makes the `MemberCluster`s, and says how many there are.
    async fn add_members(&self) -> Result<usize> {
        let (hub, options) = (&self.fleet.hub, self.manifests.options);
        let object =
            |name, connection| json!(MemberCluster::new(name, MemberClusterSpec { connection, cordoned: false }));
        let mut objects = Vec::new();
        for (index, member) in self.fleet.members.iter().enumerate() {
            let name = member.plane.name();
            let connection = match &member.care {
                Care::Agent(slot) => {
                    let has_webhook = !options.no_webhook.iter().any(|one| one == name);
                    let endpoint = has_webhook.then(|| format!("https://{}:{WEBHOOK_PORT}", slot.address));
                    Connection { endpoint, ..Connection::default() }
                }
                Care::Hosts => hosts::hand_over(hub, name, &member.kubeconfig).await?,
                Care::Nobody => continue,
            };
            let mut object = object(name, connection);
            object["metadata"]["labels"] = json!({"env": "prod", "region": format!("r{}", index % REGIONS + 1)});
            objects.push(object);
        }
        if options.hub_member {
            let kubeconfig = hub.kubeconfig().with_file_name("member.kubeconfig");
            self.apply_chart(hub, false, "", &kubeconfig).await?;
            objects.push(object(HUB, hosts::hand_over(hub, HUB, &kubeconfig).await?));
        }
        if !objects.is_empty() {
            hub.kubectl().set_up(&objects::text(&objects)?).await?;
        }
        Ok(objects.len())
    }

    /// Enrols a member that has an agent, and runs the agent's pod.
    async fn start_agent(&self, member: &Member) -> Result<Option<Runner>> {
        let (Some(slot), plane) = (member.agent(), &member.plane) else { return Ok(None) };
        if self.manifests.issuer.is_none() {
            let plugin = self.fleet.hub.kubectl().plugin(&self.fleet.programs.plugin);
            let secret = crds::yaml::from_str(&plugin.ok(&["enroll", plane.name(), "--no-agent"]).await?)?;
            Api::<Secret>::namespaced(plane.client().await?, NAMESPACE).create(&PostParams::default(), &secret).await?;
        }
        let runner = self.runner(plane, vec![Arc::clone(slot)]).await?;
        slot.await_ready().await?;
        Ok(Some(runner))
    }

    async fn runner(&self, plane: &ControlPlane, slots: Vec<Arc<Slot>>) -> Result<Runner> {
        Runner::start(plane, Setup { slots, ..self.setup.clone() }).await
    }
}

impl Fleet {
    /// Waits until the hub has so many members or more, and hears each.
    pub(super) async fn await_reachable(&self, count: usize) -> Result<()> {
        let members: Api<MemberCluster> = Api::all(self.hub.client().await?);
        let result = wait_for("every member to be reachable", JOIN_DEADLINE, || async {
            let list = members.list(&ListParams::default()).await?;
            let silent: Vec<String> = list.iter().filter(|one| !is_reachable(one)).map(ResourceExt::name_any).collect();
            let enough = silent.is_empty() && list.items.len() >= count;
            Ok(if enough { Ok(()) } else { Err(format!("not reachable: {}", silent.join(", "))) })
        });
        result.await.map_err(|error| match self.caretakers().next() {
            Some(part) => error.context(format!("{} says:\n{}", part.name(), part.log_tail())),
            None => error,
        })
    }
}

/// The authority of members that the controllers have made, as the hub's administrator can read it.
pub(super) async fn members_authority(hub: &ControlPlane) -> Result<Authority> {
    let secrets: Api<Secret> = Api::namespaced(hub.client().await?, NAMESPACE);
    let members = secrets.get("rollout-member-authorities").await?;
    let replicas = secrets.get("rollout-replica-authorities").await?;
    let file = |secret: &Secret, ending: &str| {
        let found = secret.data.iter().flatten().find(|(name, _)| name.ends_with(ending));
        anyhow::Ok(String::from_utf8(found.context("the hub has no authority")?.1.0.clone())?)
    };
    Authority::read(&file(&members, ".crt")?, &file(&members, ".key")?, file(&replicas, ".crt")?)
}
