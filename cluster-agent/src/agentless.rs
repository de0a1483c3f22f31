//! The remote agent: a process alongside the hub's controller that manages agentless members through their kubeconfigs.
//!
//! Each of its members has a task that runs the same member controller as an in-cluster agent, with the same
//! reconciliation, assignment fences and rollback. Only the connection to the hub is shared. Remote agents shard the
//! members among themselves, and the Lease in each member decides which one acts.

mod cache;
mod certificate;
mod condition;
mod connection;
pub mod directory;
mod naming;
mod peers;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use mtls::{Dialer, Identity, Role};
use reqwest::Url;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

pub use crate::cluster::kubeconfig::MemberAccess;

use self::cache::HubCache;
use self::connection::MemberConnection;
use self::directory::{KubeconfigDir, KubeconfigDirSettings};
use self::peers::Peers;
use crate::cluster;
use crate::common::metrics::Metrics;
use crate::common::probes::{self, HealthTracker, Probes};
use crate::common::problems::Problems;
use crate::controller::CommonSettings;
use crate::hub::identity;
use crate::process::{self, TaskExited, listen};

/// The interval between resyncs when there are no changes.
const RESYNC_INTERVAL: Duration = Duration::from_secs(10);
/// The debounce delay for changes, because members arrive in bursts during a list.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// The time allowed for releasing members at shutdown. Releasing a Lease takes at most a second.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);

/// The credentials for a member, or a human-readable reason why they are unavailable.
type AccessResult = Result<MemberAccess, String>;

/// The settings of a remote agent.
#[derive(Clone, Debug)]
pub struct RemoteAgentSettings {
    /// The base URLs of the controllers.
    pub hub_urls: Vec<Url>,
    /// The hub's kubeconfig, or `None` for in-cluster configuration.
    pub hub_kubeconfig: Option<PathBuf>,
    /// The memory budget of each member, in bytes.
    pub member_memory_bytes: usize,
    /// The directory of kubeconfigs.
    pub kubeconfig_dir: Option<KubeconfigDirSettings>,
    /// The proxy for connections to the controllers.
    pub proxy: Option<String>,
    /// The certificate directory, or `None` if the controllers issue the certificate.
    pub tls_dir: Option<PathBuf>,
    /// The listen address of the operations server.
    pub operations_address: SocketAddr,
    /// The settings shared with the in-cluster agent.
    pub common: CommonSettings,
}

/// A member that this remote agent manages, and its task.
struct ManagedMember {
    access_sender: watch::Sender<Option<AccessResult>>,
    task: AbortOnDropHandle<()>,
}

/// Runs the remote agent until `stop` is canceled.
pub async fn run(settings: RemoteAgentSettings, stop: CancellationToken) -> Result<(), process::Error> {
    mtls::raise_open_files();
    let hub_kube_client = cluster::create_client(settings.hub_kubeconfig.as_deref()).await?;
    let identity = identity::init(settings.tls_dir.as_deref(), Role::RemoteAgent, &settings.common.process_name)?;
    let http_client = mtls::remote_agent_client(&identity, settings.proxy.as_deref())?;
    let dialer = Dialer::new(http_client, settings.hub_urls.len());
    let operations = listen(settings.operations_address).await?;
    let metrics = Arc::<Metrics>::default();
    let health = Arc::<HealthTracker>::default();
    let changes = Arc::<Notify>::default();
    metrics.watch_certificate(&identity);
    tracing::info!(identity = settings.common.process_name, "starting remote agent");

    let mut tasks: JoinSet<&'static str> = JoinSet::new();
    let cache = Arc::new(HubCache::start(&mut tasks, &hub_kube_client, &changes));
    let peers = Arc::new(Peers::new(hub_kube_client.clone(), &settings.common.process_name));
    let dir = settings.kubeconfig_dir.clone().map(|dir| Arc::new(KubeconfigDir::new(dir)));
    let probes =
        RemoteAgentProbes { health: Arc::clone(&health), cache: Arc::clone(&cache), identity: Arc::clone(&identity) };
    tasks.spawn(probes::serve(operations, Arc::new(probes), Arc::clone(&metrics), stop.clone()));
    let problems = Arc::<Problems>::default();
    tasks.spawn(certificate::run_renewal(
        settings.clone(),
        hub_kube_client.clone(),
        Arc::clone(&identity),
        Arc::clone(&problems),
    ));
    let peer_watch = Arc::clone(&peers);
    let peer_changes = Arc::clone(&changes);
    tasks.spawn(async move { peer_watch.run(&peer_changes).await });
    if let Some(dir) = &dir {
        tasks.spawn(Arc::clone(dir).watch(hub_kube_client.clone(), Arc::clone(&changes)));
    }
    let context =
        Arc::new(connection::RemoteAgentContext { settings, hub_kube_client, dialer, identity, metrics, problems });
    let mut managed_members: BTreeMap<String, ManagedMember> = BTreeMap::new();
    let work = async {
        loop {
            health.record_tick();
            sync_members(&mut managed_members, &desired_members(&cache, &peers, dir.as_deref()), &context);
            let _ = tokio::time::timeout(RESYNC_INTERVAL, changes.notified()).await;
            tokio::time::sleep(DEBOUNCE).await;
        }
    };
    let result = tokio::select! {
        () = stop.cancelled() => Ok(()),
        () = work => Ok(()),
        result = tasks.join_next() => Err(TaskExited(result.and_then(Result::ok).unwrap_or("panicked task"))),
    };
    let stop_requested = stop.is_cancelled();
    stop.cancel();
    let _ = tokio::time::timeout(SHUTDOWN_GRACE, release_members(managed_members, &peers)).await;
    if stop_requested { Ok(()) } else { Ok(result?) }
}

/// Returns the members that this remote agent should manage, with their credentials.
///
/// Members from the kubeconfig directory are not sharded. If another remote agent has the same directory, the member's
/// Lease decides which one acts.
fn desired_members(cache: &HubCache, peers: &Peers, dir: Option<&KubeconfigDir>) -> BTreeMap<String, AccessResult> {
    let mut desired = BTreeMap::new();
    for member in cache.members() {
        match (&member.secret, dir.and_then(|dir| dir.access(&member.name, member.owner.as_ref()))) {
            (Some(secret), _) if cache.has_synced() && peers.owns(&member.name) => {
                drop(desired.insert(member.name.clone(), cache.access(&member, secret)));
            }
            (None, Some(access)) => drop(desired.insert(member.name, access)),
            _ => {}
        }
    }
    desired
}

/// Starts tasks for new members, sends updated credentials to existing ones, and releases the rest.
fn sync_members(
    managed_members: &mut BTreeMap<String, ManagedMember>,
    desired: &BTreeMap<String, AccessResult>,
    context: &Arc<connection::RemoteAgentContext>,
) {
    managed_members.retain(|member, entry| {
        let latest = desired.get(member);
        entry.access_sender.send_if_modified(|before| {
            let is_new = before.as_ref() != latest;
            *before = latest.cloned();
            is_new
        });
        // Keep a released member until its task has finished, because the task still has to release the member's Lease.
        !entry.task.is_finished()
    });
    for (member, access) in desired {
        managed_members.entry(member.clone()).or_insert_with(|| {
            let (sender, receiver) = watch::channel(Some(access.clone()));
            let connection =
                MemberConnection { member: member.clone(), access_updates: receiver, context: Arc::clone(context) };
            ManagedMember { access_sender: sender, task: AbortOnDropHandle::new(tokio::spawn(connection.run())) }
        });
    }
}

/// Releases all members, so that other remote agents can take them over immediately.
async fn release_members(managed_members: BTreeMap<String, ManagedMember>, peers: &Peers) {
    peers.leave().await;
    for entry in managed_members.values() {
        entry.access_sender.send_replace(None);
    }
    for entry in managed_members.into_values() {
        let _ = entry.task.await;
    }
}

/// The state that the remote agent's health probes check.
struct RemoteAgentProbes {
    health: Arc<HealthTracker>,
    cache: Arc<HubCache>,
    identity: Arc<Identity>,
}

impl Probes for RemoteAgentProbes {
    fn is_alive(&self) -> Result<(), &'static str> {
        if self.health.is_alive() { Ok(()) } else { Err("main loop is stalled") }
    }

    fn is_ready(&self) -> Result<(), &'static str> {
        if self.identity.credentials().is_none() {
            return Err("no certificate for the hub yet; see the logs for the reason");
        }
        if self.cache.has_synced() { Ok(()) } else { Err("MemberCluster cache has not synced") }
    }
}
