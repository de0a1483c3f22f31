//! A whole fleet on this machine: a hub, members, controllers and agents, all real, as one value.
//!
//! The `playground` program, the demo and the tests use this same code. It is an installation: controllers and agents are
//! the pods of the charts, run from their images, and members join by `enroll`. So a missing right or file shows here.

pub mod charts;
mod controllers;
mod fakes;
mod folder;
mod hosts;
mod install;
mod manifests;
mod metrics;
mod options;
pub mod samples;
mod socket;
mod state;
mod supervise;
mod traffic;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use crds::{Leader, MemberCluster};
use futures::stream::{self, StreamExt as _};
use kube::Client;
use tokio::task::JoinHandle;

pub use options::Options;
pub use socket::{Action, ask};
pub use state::PlaygroundState;
pub use traffic::{EVERYBODY, Rule};

use crate::alertmanager::{self, Alertmanager};
use crate::assets::{Assets, Program, Search};
use crate::control_plane::{ControlPlane, Role, Spec};
use crate::harness::wait_for;
use crate::kubectl::Kubectl;
use crate::node::{self, Runner, Slot};
use crate::part::{Part, http_client};
use crate::pki::Authority;
use crate::programs::OwnPrograms;
use crate::progress::Progress;
use crate::prometheus::Prometheus;
use controllers::Controller;
use folder::Folder;
use hosts::FolderHost;
use install::Installation;
use manifests::Manifests;
use metrics::Metrics;

/// Processes that are stopped at the same time.
const PARALLEL_PARTS: usize = 16;
/// Time that the controllers may take to agree on a leader, and the agents to be heard of.
const JOIN_DEADLINE: Duration = Duration::from_mins(2);

/// A running fleet. Dropping it kills its processes; `stop` ends them politely.
#[derive(Debug)]
pub struct Playground {
    fleet: Arc<Fleet>,
    tasks: Vec<JoinHandle<()>>,
    runners: Vec<Runner>,
    authority: Authority,
}

/// The parts of the playground that its background tasks share with the owner.
#[derive(Debug)]
struct Fleet {
    folder: Folder,
    progress: Progress,
    programs: OwnPrograms,
    kubectl: PathBuf,
    hub: ControlPlane,
    members: Vec<Member>,
    controllers: Vec<Controller>,
    /// The pods beside the controllers.
    hosts: Vec<Arc<Slot>>,
    folder_host: Option<FolderHost>,
    metrics: Option<Metrics>,
    alertmanagers: Vec<Alertmanager>,
    /// Writers of state.json take turns, so that an older picture never overwrites a newer one.
    writing: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct Member {
    plane: ControlPlane,
    /// The rights on it of whoever looks after it; written when it is there.
    kubeconfig: PathBuf,
    care: Care,
}

/// The program that looks after a member.
#[derive(Debug)]
enum Care {
    Agent(Arc<Slot>),
    /// The hosts, with a kubeconfig.
    Hosts,
    /// Nobody: the hub doesn't know the cluster yet.
    Nobody,
}

impl Member {
    fn agent(&self) -> Option<&Arc<Slot>> {
        match &self.care {
            Care::Agent(agent) => Some(agent),
            Care::Hosts | Care::Nobody => None,
        }
    }
}

impl Playground {
    /// Starts everything and returns when all is ready and `state.json` is written.
    pub async fn up(options: Options, progress: Progress) -> Result<Self> {
        options.check()?;
        crate::install_crypto_provider();
        let folder = Folder::take(&options.dir)?;
        let (programs, assets) = obtain_programs(&options, &folder, &progress).await?;
        let setup = node::Setup::new(&programs, options.isolation, folder.logs(), &progress).await?;
        let fleet = Arc::new(Fleet::prepare(&options, folder, &assets, programs, progress)?);
        let issuer = options.issuer.then(|| Authority::new("playground")).transpose()?;
        let manifests = Manifests { fleet: &fleet, options: &options, assets: &assets, issuer: issuer.as_ref() };
        let runners = Box::pin(Installation::new(manifests, setup).run()).await?;
        let authority = match issuer {
            Some(issuer) => issuer,
            None => install::members_authority(&fleet.hub).await?,
        };
        let mut playground = Self { fleet, tasks: Vec::new(), runners, authority };
        if let Some(metrics) = &playground.fleet.metrics {
            let clients = playground.member_clients().await?;
            playground.tasks.extend(metrics.traffic.start(clients, &playground.fleet.progress).await?);
            metrics.await_scrape().await?;
        }
        playground.fleet.write_state().await?;
        let Fleet { folder, kubectl, programs, hub, .. } = &*playground.fleet;
        folder.write_kubectl(kubectl, &programs.plugin, hub.kubeconfig())?;
        playground.tasks.push(tokio::spawn(supervise::run(Arc::downgrade(&playground.fleet))));
        playground.tasks.push(socket::serve(&playground.fleet)?);
        Ok(playground)
    }

    /// Adds fake members to the fleet, for scale: agents without clusters, which do at once what they are told. They
    /// are named `fake-0001` and so on and have the label `env: fake`. Returns when all are heard.
    pub async fn add_fakes(&mut self, count: usize) -> Result<()> {
        let fleet = &self.fleet;
        let around = fakes::Surroundings {
            authority: &self.authority,
            hub: &fleet.hub,
            controllers: &fleet.controllers,
            traffic: fleet.metrics.as_ref().map(|metrics| &metrics.traffic),
        };
        self.tasks.extend(fakes::start(count, &around).await?);
        fakes::await_heard(count, &fleet.hub).await?;
        fleet.progress.line(format!("fake agents heard of: {count}"));
        Ok(())
    }

    /// Ends everything, ours first and the API servers last, and says so.
    pub async fn stop(mut self) {
        self.end_tasks();
        self.fleet.stop(std::mem::take(&mut self.runners)).await;
    }

    /// Ends a part, such as `member-2/agent`.
    pub async fn stop_part(&self, name: &str) -> Result<()> {
        self.fleet.act(Action::Stop, name).await
    }

    /// Brings a part back on its old ports and data, and returns when it is ready.
    pub async fn start_part(&self, name: &str) -> Result<()> {
        self.fleet.act(Action::Start, name).await
    }

    /// Brings a part back and does not wait until it is ready.
    pub async fn launch_part(&self, name: &str) -> Result<()> {
        self.fleet.part(name)?.launch().await?;
        self.fleet.write_state().await
    }

    /// Kills a part as `kill -9` does, and returns when it is gone.
    pub async fn kill_part(&self, name: &str) -> Result<()> {
        self.fleet.part(name)?.kill();
        self.fleet.write_state().await
    }

    /// Process id of a part, while it runs.
    pub fn pid(&self, name: &str) -> Result<Option<u32>> {
        Ok(self.fleet.part(name)?.pid())
    }

    /// The answer of a controller or an agent at `/metrics`.
    pub async fn metrics(&self, name: &str) -> Result<String> {
        self.fleet.part(name)?.metrics().await
    }

    /// The answer of a controller at a path of its listener for operations.
    pub async fn ask_operations(&self, controller: &str, path: &str) -> Result<reqwest::Response> {
        self.fleet.part(controller)?.ask(path).await
    }

    /// Names of all parts.
    pub fn part_names(&self) -> Vec<String> {
        self.fleet.parts().iter().map(|part| part.name().to_owned()).collect()
    }

    /// The state as it stands in `state.json`.
    pub fn state(&self) -> PlaygroundState {
        self.fleet.state()
    }

    /// Folder with data, logs and `state.json`.
    pub fn dir(&self) -> &Path {
        self.fleet.folder.path()
    }

    /// The hub.
    pub fn hub(&self) -> &ControlPlane {
        &self.fleet.hub
    }

    /// kubectl as the hub's administrator.
    pub fn kubectl(&self) -> Kubectl {
        self.fleet.hub.kubectl()
    }

    /// `kubectl clusterrollout` as the hub's administrator.
    pub fn plugin(&self) -> Kubectl {
        self.fleet.hub.kubectl().plugin(&self.fleet.programs.plugin)
    }

    /// Names of the members, in order.
    pub fn member_names(&self) -> Vec<String> {
        self.fleet.members.iter().map(|member| member.plane.name().to_owned()).collect()
    }

    /// A member's cluster.
    pub fn member(&self, name: &str) -> Result<&ControlPlane> {
        let found = self.fleet.members.iter().find(|member| member.plane.name() == name);
        found.map(|member| &member.plane).with_context(|| format!("there is no member \"{name}\""))
    }

    /// The folder of kubeconfigs that a host watches, if one was asked for.
    pub fn kubeconfigs(&self) -> PathBuf {
        self.fleet.folder.kubeconfigs()
    }

    /// Kubeconfig with the agents' rights on a member.
    pub fn member_kubeconfig(&self, name: &str) -> Result<&Path> {
        let found = self.fleet.members.iter().find(|member| member.plane.name() == name);
        found.map(|member| member.kubeconfig.as_path()).with_context(|| format!("there is no member \"{name}\""))
    }

    /// A client for each member, with its administrator's rights.
    pub async fn member_clients(&self) -> Result<BTreeMap<String, Client>> {
        let mut clients = BTreeMap::new();
        for member in &self.fleet.members {
            clients.insert(member.plane.name().to_owned(), member.plane.client().await?);
        }
        Ok(clients)
    }

    /// Ids and base URLs (for people) of the controllers.
    pub fn controllers(&self) -> Vec<(String, String)> {
        self.fleet.controllers.iter().map(|one| (one.id.clone(), one.url.clone())).collect()
    }

    /// The base URL of a controller's listener for agents and other replicas.
    pub fn agents_url(&self, controller: &str) -> Result<&str> {
        let found = self.fleet.controllers.iter().find(|one| one.id == controller);
        found.map(|one| one.agents_url.as_str()).with_context(|| format!("there is no controller \"{controller}\""))
    }

    /// The slot of a part that is a pod: its address, its pod's name and its files.
    pub fn slot(&self, name: &str) -> Result<&Slot> {
        let Fleet { controllers, members, hosts, .. } = &*self.fleet;
        let agents = members.iter().filter_map(Member::agent);
        let mut slots = controllers.iter().map(|one| &one.slot).chain(agents).chain(hosts);
        Ok(slots.find(|slot| slot.part.name() == name).with_context(|| format!("no pod is part \"{name}\""))?)
    }

    /// The controllers' configuration, as the first one's pod has it.
    pub fn configuration(&self) -> Result<serde_json::Value> {
        let first = self.fleet.controllers.first().context("there is no controller")?;
        Ok(crds::yaml::from_str(&first.configuration()?)?)
    }

    /// Changes the controllers' configuration in its `ConfigMap`, and waits until each pod has the new file.
    pub async fn configure(&self, change: impl FnOnce(&mut serde_json::Value)) -> Result<()> {
        controllers::configure(&self.fleet.hub, &self.fleet.controllers, change).await
    }

    /// The file that makes a leader die, if faults were asked for; `global-controller/src/fault.rs` says what it holds.
    pub fn fault_file(&self) -> PathBuf {
        self.fleet.folder.fault_file()
    }

    /// The authority that signs the certificates of agents; an issuer signs those of replicas, too.
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// The controllers' program, for its commands.
    pub fn controller_program(&self) -> &Path {
        &self.fleet.programs.controller
    }

    /// The leader that the controllers agree on, as soon as one answers with one.
    pub async fn leader(&self) -> Result<Leader> {
        self.fleet.leader().await
    }

    /// The Prometheus, if one was asked for.
    pub fn prometheus(&self) -> Result<&Prometheus> {
        Ok(&self.fleet.metrics()?.prometheus)
    }

    /// The Alertmanagers, as many as were asked for.
    pub fn alertmanagers(&self) -> &[Alertmanager] {
        &self.fleet.alertmanagers
    }

    /// Writes `traffic.json`: from now on the simulated traffic of these members, [`EVERYBODY`] for all others, is as
    /// said here, and nowhere else.
    pub fn shape_traffic(&self, rules: &[(&str, Rule)]) -> Result<()> {
        let rules = rules.iter().map(|(member, rule)| ((*member).to_owned(), *rule)).collect();
        self.fleet.metrics()?.traffic.write_rules(&rules)
    }

    /// Waits until the hub hears each of its members.
    pub async fn await_reachable(&self) -> Result<()> {
        self.fleet.await_reachable(self.fleet.members.len()).await
    }

    fn end_tasks(&mut self) {
        for task in self.tasks.drain(..) {
            task.abort();
        }
    }
}

impl Drop for Playground {
    fn drop(&mut self) {
        self.end_tasks();
        self.runners.clear();
        self.fleet.kill();
    }
}

/// Builds our programs and, at the same time, obtains those of others.
async fn obtain_programs(options: &Options, folder: &Folder, progress: &Progress) -> Result<(OwnPrograms, Assets)> {
    let search = Search::start(&options.programs())?;
    let chores = 1 + search.chores();
    let (logs, ours) = (folder.logs(), progress.chore(1, chores));
    futures::future::try_join(OwnPrograms::ensure(&logs, &ours), search.finish(progress, 2, chores)).await
}

fn spec(folder: &Folder, options: &Options, name: &str, dir: &str, role: Role) -> Spec {
    let collector = options.collector.clone();
    Spec { name: name.to_owned(), dir: folder.path().join(dir), logs: folder.logs(), role, collector }
}

fn prepare_alertmanagers(options: &Options, folder: &Folder, assets: &Assets) -> Result<Vec<Alertmanager>> {
    let prepare = |number: usize| {
        let name = format!("alertmanager-{number}");
        let (dir, logs) = (folder.path().join("alertmanagers").join(&name), folder.logs());
        Alertmanager::prepare(assets, &alertmanager::Setup { name: &name, dir: &dir, logs: &logs })
    };
    (1..=options.alertmanagers).map(prepare).collect()
}

fn prepare_member(name: &String, options: &Options, folder: &Folder, assets: &Assets) -> Result<Member> {
    let role = Role::Member { nodes: options.nodes };
    let plane = ControlPlane::prepare(assets, &spec(folder, options, name, &format!("members/{name}"), role))?;
    let care = match (options.hosted.contains(name), options.apart.contains(name)) {
        (true, _) => Care::Hosts,
        (_, true) => Care::Nobody,
        _ => Care::Agent(Slot::new(&plane, &format!("{name}/agent"), "cluster-agent-", &folder.logs())),
    };
    Ok(Member { kubeconfig: plane.kubeconfig().with_file_name("member.kubeconfig"), plane, care })
}

impl Drop for Fleet {
    /// The runners share the pods' parts, and end only when their tasks are polled again.
    fn drop(&mut self) {
        self.kill();
    }
}

impl Fleet {
    /// Makes folders and command lines, and takes ports; starts nothing.
    fn prepare(
        options: &Options,
        folder: Folder,
        assets: &Assets,
        programs: OwnPrograms,
        progress: Progress,
    ) -> Result<Self> {
        let logs = folder.logs();
        let hub = ControlPlane::prepare(assets, &spec(&folder, options, "hub", "hub", Role::Bare))?;
        let controllers: Vec<_> =
            (1..=options.controllers).map(|number| Controller::new(&hub, number, &logs)).collect();
        let alertmanagers = prepare_alertmanagers(options, &folder, assets)?;
        let webhooks: Vec<String> = controllers.iter().map(|one| format!("{}/api/v1/alerts", one.url)).collect();
        let (people, token) = (options.alert_webhooks.as_slice(), folder.alert_token());
        crate::pki::write_secret(&token, manifests::ALERT_TOKEN)?;
        for alertmanager in &alertmanagers {
            alertmanager.tells(&alertmanager::Receivers { people, controllers: &webhooks, token: Some(&token) })?;
        }
        let members = options.members.iter().map(|name| prepare_member(name, options, &folder, assets));
        let folder_host = || FolderHost::prepare(&hub, &controllers, &folder, &programs.agent);
        Ok(Self {
            kubectl: assets.path(Program::Kubectl).to_path_buf(),
            members: members.collect::<Result<_>>()?,
            hosts: hosts::slots(&hub, options, &logs),
            folder_host: options.kubeconfigs.then(folder_host).transpose()?,
            metrics: options.prometheus.then(|| Metrics::prepare(assets, &folder)).transpose()?,
            writing: tokio::sync::Mutex::new(()),
            folder,
            progress,
            programs,
            hub,
            controllers,
            alertmanagers,
        })
    }

    fn kill(&self) {
        for part in self.parts().iter().rev() {
            part.kill();
        }
    }

    async fn stop(&self, runners: Vec<Runner>) {
        self.progress.line("stopping");
        let ours = self.controllers.iter().map(|one| &one.slot.part).chain(self.caretakers());
        let ours = ours.chain(self.observers());
        stream::iter(ours.map(|part| part.stop())).buffer_unordered(PARALLEL_PARTS).collect::<Vec<()>>().await;
        drop(runners);
        let planes = self.members.iter().map(|member| &member.plane).chain([&self.hub]);
        stream::iter(planes.map(ControlPlane::stop)).buffer_unordered(PARALLEL_PARTS).collect::<Vec<()>>().await;
        self.folder.forget_state();
        let left: Vec<_> = self.parts().into_iter().filter(|part| part.pid().is_some()).collect();
        if left.is_empty() {
            let logs = self.folder.logs();
            self.progress.line(format!("all processes have ended, none is left; logs stay in {}", logs.display()));
        }
        for part in left {
            self.progress.line(format!("{} could not be ended: process {:?}", part.name(), part.pid()));
        }
    }

    fn parts(&self) -> Vec<&Arc<Part>> {
        let members = self.members.iter().flat_map(|one| one.plane.parts());
        let controllers = self.controllers.iter().map(|one| &one.slot.part);
        self.hub
            .parts()
            .iter()
            .chain(members)
            .chain(self.caretakers())
            .chain(controllers)
            .chain(self.observers())
            .collect()
    }

    /// Agents and hosts.
    fn caretakers(&self) -> impl Iterator<Item = &Arc<Part>> {
        let agents = self.members.iter().filter_map(Member::agent).map(|agent| &agent.part);
        agents.chain(self.hosts.iter().map(|host| &host.part)).chain(self.folder_host.iter().map(|one| &one.part))
    }

    /// Prometheus and the Alertmanagers, as far as they were asked for.
    fn observers(&self) -> impl Iterator<Item = &Arc<Part>> {
        let metrics = self.metrics.iter().map(|metrics| metrics.prometheus.part());
        metrics.chain(self.alertmanagers.iter().map(Alertmanager::part))
    }

    fn metrics(&self) -> Result<&Metrics> {
        self.metrics.as_ref().context("this playground was started without a Prometheus")
    }

    fn part(&self, name: &str) -> Result<&Arc<Part>> {
        let parts = self.parts();
        let Some(part) = parts.iter().find(|part| part.name() == name) else {
            let names: Vec<&str> = parts.iter().map(|part| part.name()).collect();
            bail!("there is no part \"{name}\"; there are: {}", names.join(", "));
        };
        Ok(part)
    }

    async fn act(&self, action: Action, name: &str) -> Result<()> {
        let part = self.part(name)?;
        let result = match action {
            Action::Stop => {
                part.stop().await;
                Ok(())
            }
            Action::Start => part.start().await,
        };
        self.write_state().await?;
        if result.is_ok() {
            self.progress.line(match part.pid() {
                Some(pid) => format!("{name}: runs as process {pid}"),
                None => format!("{name}: stopped, as told"),
            });
        }
        result
    }

    async fn leader(&self) -> Result<Leader> {
        let client = http_client(None)?;
        wait_for("the controllers to name a leader", JOIN_DEADLINE, || async {
            let mut said = Vec::new();
            for controller in &self.controllers {
                let answer = client.get(format!("{}/api/v1/leader", controller.url)).send().await;
                match answer.and_then(reqwest::Response::error_for_status) {
                    Ok(response) => match response.json::<Leader>().await {
                        Ok(leader) if leader.id.is_some() => return Ok(Ok(leader)),
                        Ok(_) => said.push(format!("{}: no leader", controller.id)),
                        Err(error) => said.push(format!("{}: {error}", controller.id)),
                    },
                    Err(error) => said.push(format!("{}: {error}", controller.id)),
                }
            }
            Ok(Err(said.join("; ")))
        })
        .await
    }
}

/// True if the hub says that it hears the member.
pub fn is_reachable(member: &MemberCluster) -> bool {
    let conditions = member.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    conditions.iter().any(|condition| condition.type_ == "Reachable" && condition.status == "True")
}
