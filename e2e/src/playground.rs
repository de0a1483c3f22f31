//! A complete local fleet with a real hub, members, controllers and agents.
//!
//! The `playground` binary, the demo and the tests all use this code. It performs a real installation: controllers and
//! agents run as the charts' pods from their images, and members join through `enroll`. A missing permission or file
//! therefore fails here too.
//!
//! Each process is a [`Part`] with a name such as `hub/apiserver`, by which tests stop and restart it. A part that runs
//! as a pod also has a [`Slot`], which keeps its name and address when the pod is replaced.

pub mod charts;
mod controllers;
mod directory;
pub mod fakes;
mod install;
mod manifests;
mod metrics;
mod options;
mod remote_agents;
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
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt as _};
use kube::Client;
use tokio::task::JoinHandle;

pub use metrics::StandaloneMetrics;
pub use options::Options;
pub use socket::{Action, send_action};
pub use state::PlaygroundState;
pub use traffic::{ALL_MEMBERS, Rule};

use crate::alertmanager::{self, Alertmanager};
use crate::assets::{Assets, Tool, ToolSearch};
use crate::binaries::ProductBinaries;
use crate::control_plane::{ControlPlane, ControlPlaneSpec, Role};
use crate::kubectl::Kubectl;
use crate::node::{self, PodRunner, Slot};
use crate::part::{Part, http_client};
use crate::pki::CertificateAuthority;
use crate::poll::wait_for;
use crate::process::OomKiller;
use crate::progress::Progress;
use crate::prometheus::Prometheus;
use crate::registry::Registry;
use controllers::Controller;
use directory::PlaygroundDir;
use fakes::Fakes;
use install::Installation;
use manifests::Manifests;
use metrics::Metrics;
use remote_agents::LocalRemoteAgent;

/// Number of processes stopped concurrently.
const PARALLEL_PARTS: usize = 16;
/// Timeout for the controllers to elect a leader and for members to become reachable.
const JOIN_DEADLINE: Duration = Duration::from_mins(2);

/// A running fleet. Dropping it kills its processes; `stop` shuts them down gracefully.
#[derive(Debug)]
pub struct Playground {
    fleet: Arc<Fleet>,
    tasks: Vec<JoinHandle<()>>,
    runners: Vec<PodRunner>,
    oom_killer: OomKiller,
    ca: CertificateAuthority,
    fakes: Fakes,
}

/// Playground state shared with the background tasks.
#[derive(Debug)]
struct Fleet {
    dir: PlaygroundDir,
    progress: Progress,
    binaries: ProductBinaries,
    kubectl: PathBuf,
    hub: ControlPlane,
    members: Vec<Member>,
    controllers: Vec<Controller>,
    /// Remote agent and inventory pods on the hub.
    remote_agents: Vec<Arc<Slot>>,
    local_remote_agent: Option<LocalRemoteAgent>,
    metrics: Option<Metrics>,
    alertmanagers: Vec<Alertmanager>,
    registry: Registry,
    /// Serializes writes of `state.json`, so that older state never overwrites newer state.
    state_lock: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct Member {
    plane: ControlPlane,
    /// Kubeconfig with the agent's permissions. Written once the cluster is up.
    kubeconfig: PathBuf,
    management: Management,
}

/// How a member is managed.
#[derive(Debug)]
enum Management {
    Agent(Arc<Slot>),
    /// By the remote agents, through a kubeconfig.
    Agentless,
    /// Not managed: the cluster is not registered with the hub yet.
    Unregistered,
}

impl Member {
    fn agent(&self) -> Option<&Arc<Slot>> {
        match &self.management {
            Management::Agent(agent) => Some(agent),
            Management::Agentless | Management::Unregistered => None,
        }
    }
}

impl Playground {
    /// Starts the fleet and returns once everything is ready and `state.json` is written.
    pub fn up(options: Options, progress: Progress) -> BoxFuture<'static, Result<Self>> {
        // An unboxed future would be compiled again in every binary that awaits it, which takes ten seconds each.
        Box::pin(Self::start(options, progress))
    }

    async fn start(options: Options, progress: Progress) -> Result<Self> {
        options.validate()?;
        crate::install_crypto_provider();
        let dir = PlaygroundDir::acquire(&options.dir)?;
        let (binaries, assets) = obtain_binaries(&options, &dir, &progress).await?;
        let setup = node::RunnerSetup::new(&binaries, options.isolation, dir.logs(), &progress).await?;
        let fleet = Arc::new(Fleet::prepare(&options, dir, &assets, binaries, progress)?);
        fleet.registry.part().start().await?;
        let issuer = options.issuer.then(|| CertificateAuthority::new("playground")).transpose()?;
        let manifests = Manifests { fleet: &fleet, options: &options, assets: &assets, issuer: issuer.as_ref() };
        let oom_killer = setup.oom_killer.clone();
        let runners = Box::pin(Installation::new(manifests, setup).run()).await?;
        let ca = match issuer {
            Some(issuer) => issuer,
            None => install::load_member_ca(&fleet.hub).await?,
        };
        let fakes = Fakes::new(fleet.dir.path().join("fakes.json"));
        let mut playground = Self { fleet, tasks: Vec::new(), runners, oom_killer, ca, fakes };
        if options.fakes > 0 {
            let Self { fakes, fleet, ca, tasks, .. } = &mut playground;
            Box::pin(fakes.start(options.fakes, fleet, ca, tasks)).await?;
        }
        if let Some(metrics) = &playground.fleet.metrics {
            let clients = playground.member_clients().await?;
            playground.tasks.extend(metrics.traffic.start(clients, &playground.fleet.progress).await?);
            metrics.wait_for_scrape().await?;
        }
        playground.fleet.write_state().await?;
        let Fleet { dir, kubectl, binaries, hub, .. } = &*playground.fleet;
        dir.write_kubectl(kubectl, assets.path(Tool::Helm), &binaries.plugin, hub.kubeconfig())?;
        playground.tasks.push(tokio::spawn(supervise::run(Arc::downgrade(&playground.fleet))));
        playground.tasks.push(socket::serve(&playground.fleet)?);
        Ok(playground)
    }

    /// Returns the fake members.
    pub fn fakes(&self) -> &Fakes {
        &self.fakes
    }

    /// Stops all processes, ClusterRollout components first and control planes last, and reports the result.
    pub async fn stop(mut self) {
        self.abort_tasks();
        self.fleet.stop(std::mem::take(&mut self.runners)).await;
    }

    /// Stops a part, such as `member-2/agent`.
    pub async fn stop_part(&self, name: &str) -> Result<()> {
        self.fleet.apply_action(Action::Stop, name).await
    }

    /// Restarts a part with its previous ports and data, and waits until it is ready.
    pub async fn start_part(&self, name: &str) -> Result<()> {
        self.fleet.apply_action(Action::Start, name).await
    }

    /// Restarts a part without waiting for readiness.
    pub async fn launch_part(&self, name: &str) -> Result<()> {
        self.fleet.part(name)?.launch().await?;
        self.fleet.write_state().await
    }

    /// Kills a part with SIGKILL and waits until it has exited.
    pub async fn kill_part(&self, name: &str) -> Result<()> {
        self.fleet.part(name)?.kill();
        self.fleet.write_state().await
    }

    /// Returns a part's process ID if it is running.
    pub fn pid(&self, name: &str) -> Result<Option<u32>> {
        Ok(self.fleet.part(name)?.pid())
    }

    /// Fetches `/metrics` from a controller or agent.
    pub async fn metrics(&self, name: &str) -> Result<String> {
        self.fleet.part(name)?.metrics().await
    }

    /// Sends a GET request to a controller's operations listener.
    pub async fn get_operations(&self, controller: &str, path: &str) -> Result<reqwest::Response> {
        self.fleet.part(controller)?.get(path).await
    }

    /// Returns the record of the containers that exceeded their memory limit.
    pub fn oom_killer(&self) -> &OomKiller {
        &self.oom_killer
    }

    /// Returns the names of all parts.
    pub fn part_names(&self) -> Vec<String> {
        self.fleet.parts().iter().map(|part| part.name().to_owned()).collect()
    }

    /// Returns the state that is written to `state.json`.
    pub fn state(&self) -> PlaygroundState {
        self.fleet.state()
    }

    /// Returns the directory with data, logs and `state.json`.
    pub fn dir(&self) -> &Path {
        self.fleet.dir.path()
    }

    /// Returns the hub's control plane.
    pub fn hub(&self) -> &ControlPlane {
        &self.fleet.hub
    }

    /// Returns a kubectl with admin access to the hub.
    pub fn kubectl(&self) -> Kubectl {
        self.fleet.hub.kubectl()
    }

    /// Returns `kubectl clusterrollout` with admin access to the hub.
    pub fn plugin(&self) -> Kubectl {
        self.fleet.hub.kubectl().plugin(&self.fleet.binaries.plugin)
    }

    /// Returns the member names, in order.
    pub fn member_names(&self) -> Vec<String> {
        self.fleet.members.iter().map(|member| member.plane.name().to_owned()).collect()
    }

    /// Returns a member's control plane.
    pub fn member(&self, name: &str) -> Result<&ControlPlane> {
        let found = self.fleet.members.iter().find(|member| member.plane.name() == name);
        found.map(|member| &member.plane).with_context(|| format!("member \"{name}\" not found"))
    }

    /// Returns the kubeconfig directory that the local remote agent watches, if enabled.
    pub fn kubeconfig_dir(&self) -> PathBuf {
        self.fleet.dir.kubeconfigs()
    }

    /// Returns the path of a member's kubeconfig with the agent's permissions.
    pub fn member_kubeconfig(&self, name: &str) -> Result<&Path> {
        let found = self.fleet.members.iter().find(|member| member.plane.name() == name);
        found.map(|member| member.kubeconfig.as_path()).with_context(|| format!("member \"{name}\" not found"))
    }

    /// Returns an admin client for each member.
    pub async fn member_clients(&self) -> Result<BTreeMap<String, Client>> {
        let mut clients = BTreeMap::new();
        for member in &self.fleet.members {
            clients.insert(member.plane.name().to_owned(), member.plane.client().await?);
        }
        Ok(clients)
    }

    /// Returns the ID and dashboard base URL of each controller.
    pub fn controllers(&self) -> Vec<(String, String)> {
        self.fleet.controllers.iter().map(|entry| (entry.id.clone(), entry.url.clone())).collect()
    }

    /// Returns the base URL of a controller's listener for agents and other replicas.
    pub fn agents_url(&self, controller: &str) -> Result<&str> {
        let found = self.fleet.controllers.iter().find(|entry| entry.id == controller);
        found.map(|entry| entry.agents_url.as_str()).with_context(|| format!("controller \"{controller}\" not found"))
    }

    /// Returns the slot of a pod-backed part, which gives its address, pod name and files.
    pub fn slot(&self, name: &str) -> Result<&Slot> {
        let Fleet { controllers, members, remote_agents, .. } = &*self.fleet;
        let agents = members.iter().filter_map(Member::agent);
        let mut slots = controllers.iter().map(|entry| &entry.slot).chain(agents).chain(remote_agents);
        Ok(slots.find(|slot| slot.part.name() == name).with_context(|| format!("part \"{name}\" is not a pod"))?)
    }

    /// Returns the controller configuration as mounted in the first replica's pod.
    pub fn configuration(&self) -> Result<serde_json::Value> {
        let first = self.fleet.controllers.first().context("the playground has no controllers")?;
        Ok(crds::yaml::from_str(&first.configuration()?)?)
    }

    /// Edits the controllers' `ConfigMap` and waits until every pod has the new file.
    pub async fn configure(&self, change: impl FnOnce(&mut serde_json::Value)) -> Result<()> {
        controllers::configure(&self.fleet.hub, &self.fleet.controllers, change).await
    }

    /// Returns the fault injection file, if faults are enabled. See `global-controller/src/common/fault.rs` for its
    /// format.
    pub fn fault_file(&self) -> PathBuf {
        self.fleet.dir.fault_file()
    }

    /// Returns the CA that signs agent certificates. An external issuer also signs the replica certificates.
    pub fn ca(&self) -> &CertificateAuthority {
        &self.ca
    }

    /// Waits until any controller reports a leader, and returns that leader.
    pub async fn leader(&self) -> Result<Leader> {
        self.fleet.leader().await
    }

    /// Returns the Prometheus instance. Fails if it is not enabled.
    pub fn prometheus(&self) -> Result<&Prometheus> {
        Ok(&self.fleet.metrics()?.prometheus)
    }

    /// Returns the OCI registry, which the hub allows for all namespaces.
    pub fn registry(&self) -> &Registry {
        &self.fleet.registry
    }

    /// Returns the Alertmanager instances.
    pub fn alertmanagers(&self) -> &[Alertmanager] {
        &self.fleet.alertmanagers
    }

    /// Replaces all rules in `traffic.json`. The key [`ALL_MEMBERS`] matches members without a rule of their own.
    pub fn set_traffic_rules(&self, rules: &[(&str, Rule)]) -> Result<()> {
        let rules = rules.iter().map(|(member, rule)| ((*member).to_owned(), *rule)).collect();
        self.fleet.metrics()?.traffic.edit_rules(|all| *all = rules)
    }

    /// Sets the rule for `MEMBER[/WORKLOAD][:TAG]` and keeps the others, which may belong to concurrent tests.
    pub fn set_traffic_rule(&self, key: &str, rule: Rule) -> Result<()> {
        self.fleet.metrics()?.traffic.edit_rules(|all| all.extend([(key.to_owned(), rule)]))
    }

    /// Waits until all members are reachable from the hub.
    pub async fn wait_until_reachable(&self) -> Result<()> {
        self.fleet.wait_until_reachable(self.fleet.members.len()).await
    }

    fn abort_tasks(&mut self) {
        for task in self.tasks.drain(..) {
            task.abort();
        }
    }
}

impl Drop for Playground {
    fn drop(&mut self) {
        self.abort_tasks();
        self.runners.clear();
        self.fleet.kill();
    }
}

/// Builds the ClusterRollout binaries and obtains third-party tools concurrently.
async fn obtain_binaries(
    options: &Options,
    dir: &PlaygroundDir,
    progress: &Progress,
) -> Result<(ProductBinaries, Assets)> {
    if let Some(commit) = &options.commit {
        return Ok((commit.binaries.clone(), Assets::ensure(&options.tools(), progress).await?));
    }
    let search = ToolSearch::start(&options.tools())?;
    let task_count = 1 + search.task_count();
    let (logs, build_progress) = (dir.logs(), progress.for_task(1, task_count));
    futures::future::try_join(ProductBinaries::ensure(&logs, &build_progress), search.finish(progress, 2, task_count))
        .await
}

fn control_plane_spec(
    playground_dir: &PlaygroundDir,
    options: &Options,
    name: &str,
    dir: &str,
    role: Role,
) -> ControlPlaneSpec {
    let collector = options.collector.clone();
    ControlPlaneSpec {
        name: name.to_owned(),
        dir: playground_dir.path().join(dir),
        logs: playground_dir.logs(),
        role,
        collector,
    }
}

fn prepare_alertmanagers(
    options: &Options,
    playground_dir: &PlaygroundDir,
    assets: &Assets,
) -> Result<Vec<Alertmanager>> {
    let prepare = |number: usize| {
        let name = format!("alertmanager-{number}");
        let (dir, logs) = (playground_dir.path().join("alertmanagers").join(&name), playground_dir.logs());
        Alertmanager::prepare(assets, &alertmanager::AlertmanagerSetup { name: &name, dir: &dir, logs: &logs })
    };
    (1..=options.alertmanagers).map(prepare).collect()
}

fn prepare_member(name: &String, options: &Options, dir: &PlaygroundDir, assets: &Assets) -> Result<Member> {
    let role = Role::Member { nodes: options.nodes };
    let plane =
        ControlPlane::prepare(assets, &control_plane_spec(dir, options, name, &format!("members/{name}"), role))?;
    let management = match (options.agentless.contains(name), options.unregistered.contains(name)) {
        (true, _) => Management::Agentless,
        (_, true) => Management::Unregistered,
        _ => Management::Agent(Slot::new(&plane, &format!("{name}/agent"), "cluster-agent-", &dir.logs())),
    };
    Ok(Member { kubeconfig: plane.kubeconfig().with_file_name("member.kubeconfig"), plane, management })
}

impl Drop for Fleet {
    /// Kills the parts explicitly. The pod runners share them and are dropped only when their tasks are next polled.
    fn drop(&mut self) {
        self.kill();
    }
}

impl Fleet {
    /// Creates directories and command lines, and reserves ports. Does not start any process.
    fn prepare(
        options: &Options,
        dir: PlaygroundDir,
        assets: &Assets,
        binaries: ProductBinaries,
        progress: Progress,
    ) -> Result<Self> {
        let logs = dir.logs();
        let hub = ControlPlane::prepare(assets, &control_plane_spec(&dir, options, "hub", "hub", Role::Bare))?;
        let controllers: Vec<_> =
            (1..=options.controllers).map(|number| Controller::new(&hub, number, &logs)).collect();
        let alertmanagers = prepare_alertmanagers(options, &dir, assets)?;
        for alertmanager in &alertmanagers {
            alertmanager.set_webhooks(&options.alert_webhooks)?;
        }
        let members = options.members.iter().map(|name| prepare_member(name, options, &dir, assets));
        let local_remote_agent = || LocalRemoteAgent::prepare(&hub, &controllers, &dir, &binaries.agent, options);
        Ok(Self {
            kubectl: assets.path(Tool::Kubectl).to_path_buf(),
            members: members.collect::<Result<_>>()?,
            remote_agents: remote_agents::slots(&hub, options, &logs),
            local_remote_agent: options.kubeconfig_dir.then(local_remote_agent).transpose()?,
            metrics: options.prometheus.then(|| Metrics::prepare(assets, dir.path(), &logs)).transpose()?,
            registry: Registry::prepare(assets, &dir.path().join("registry"), &logs)?,
            state_lock: tokio::sync::Mutex::new(()),
            dir,
            progress,
            binaries,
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

    async fn stop(&self, runners: Vec<PodRunner>) {
        self.progress.line("Stopping the playground");
        let component_parts = self.controllers.iter().map(|entry| &entry.slot.part).chain(self.agent_parts());
        let component_parts = component_parts.chain(self.monitoring_parts()).chain([self.registry.part()]);
        stream::iter(component_parts.map(|part| part.stop()))
            .buffer_unordered(PARALLEL_PARTS)
            .collect::<Vec<()>>()
            .await;
        drop(runners);
        let planes = self.members.iter().map(|member| &member.plane).chain([&self.hub]);
        stream::iter(planes.map(ControlPlane::stop)).buffer_unordered(PARALLEL_PARTS).collect::<Vec<()>>().await;
        self.dir.remove_state();
        let remaining: Vec<_> = self.parts().into_iter().filter(|part| part.pid().is_some()).collect();
        if remaining.is_empty() {
            let logs = self.dir.logs();
            self.progress.line(format!("All processes stopped. Logs are in {}", logs.display()));
        }
        for part in remaining {
            self.progress.line(format!("Failed to stop {} (PID {:?})", part.name(), part.pid()));
        }
    }

    fn parts(&self) -> Vec<&Arc<Part>> {
        let members = self.members.iter().flat_map(|entry| entry.plane.parts());
        let controllers = self.controllers.iter().map(|entry| &entry.slot.part);
        self.hub
            .parts()
            .iter()
            .chain(members)
            .chain(self.agent_parts())
            .chain(controllers)
            .chain(self.monitoring_parts())
            .chain([self.registry.part()])
            .collect()
    }

    /// Returns the agent, remote agent and inventory parts.
    fn agent_parts(&self) -> impl Iterator<Item = &Arc<Part>> {
        let agents = self.members.iter().filter_map(Member::agent).map(|agent| &agent.part);
        agents
            .chain(self.remote_agents.iter().map(|slot| &slot.part))
            .chain(self.local_remote_agent.iter().map(|entry| &entry.part))
    }

    /// Returns the Prometheus and Alertmanager parts that are enabled.
    fn monitoring_parts(&self) -> impl Iterator<Item = &Arc<Part>> {
        let metrics = self.metrics.iter().map(|metrics| metrics.prometheus.part());
        metrics.chain(self.alertmanagers.iter().map(Alertmanager::part))
    }

    fn metrics(&self) -> Result<&Metrics> {
        self.metrics.as_ref().context("Prometheus is not enabled in this playground")
    }

    fn part(&self, name: &str) -> Result<&Arc<Part>> {
        let parts = self.parts();
        let Some(part) = parts.iter().find(|part| part.name() == name) else {
            let names: Vec<&str> = parts.iter().map(|part| part.name()).collect();
            bail!("unknown part \"{name}\"; available parts: {}", names.join(", "));
        };
        Ok(part)
    }

    async fn apply_action(&self, action: Action, name: &str) -> Result<()> {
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
                Some(pid) => format!("{name}: running (PID {pid})"),
                None => format!("{name}: stopped"),
            });
        }
        result
    }

    async fn leader(&self) -> Result<Leader> {
        let client = http_client(None)?;
        wait_for("the controllers to elect a leader", JOIN_DEADLINE, || async {
            let mut errors = Vec::new();
            for controller in &self.controllers {
                let result = client.get(format!("{}/api/v1/leader", controller.url)).send().await;
                match result.and_then(reqwest::Response::error_for_status) {
                    Ok(response) => match response.json::<Leader>().await {
                        Ok(leader) if leader.id.is_some() => return Ok(Ok(leader)),
                        Ok(_) => errors.push(format!("{}: no leader", controller.id)),
                        Err(error) => errors.push(format!("{}: {error}", controller.id)),
                    },
                    Err(error) => errors.push(format!("{}: {error}", controller.id)),
                }
            }
            Ok(Err(errors.join("; ")))
        })
        .await
    }
}

/// Returns true if the member's `Reachable` condition is true.
pub fn is_reachable(member: &MemberCluster) -> bool {
    let conditions = member.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    conditions.iter().any(|condition| condition.type_ == "Reachable" && condition.status == "True")
}
