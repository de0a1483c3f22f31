//! A minimal kubelet substitute that runs ClusterRollout's own pods without a container engine. All other pods are
//! simulated by `e2e/tools/kubelet-simulator`.
//!
//! Each container is a process whose root directory is the unpacked image, with the command, environment, volumes,
//! token, user and probes from its pod spec. Each pod has its own loopback address, so no network setup is needed and
//! no traffic leaves the machine. Service and `StatefulSet` pod names are written to each pod's `/etc/hosts`.
//!
//! A container that exceeds `resources.limits.memory` is killed and reported as `OOMKilled`. See [`OomKiller`].
//!
//! CPU limits, multiple containers and features that ClusterRollout's pods do not use are unsupported. On a hub, the
//! runner also acts as volume provisioner and load balancer.

pub(crate) mod container;
mod environment;
mod files;
pub mod images;
mod pod;
mod probes;
mod resources;
mod services;
pub(crate) mod slot;
mod streaming;
mod translation;
mod volumes;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures::{FutureExt as _, StreamExt as _};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{ListParams, PartialObjectMeta, Patch, PatchParams, PostParams};
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;
use tokio_util::task::AbortOnDropHandle;

pub use container::Isolation;
pub use slot::Slot;

use crate::binaries::ProductBinaries;
use crate::control_plane::{ControlPlane, REAL_POD_LABEL, Role};
use crate::kubeconfig::Server;
use crate::objects;
use crate::process::OomKiller;
use crate::progress::Progress;
use parking_lot::Mutex;
use pod::PodWorker;
use services::ClusterServices;
use streaming::StreamingServer;

/// Name of the hub's node.
const NODE: &str = "node-1";
/// Resync intervals: while a pod is starting or terminating, and otherwise. Pod changes trigger a sync immediately.
const RESYNC_INTERVALS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(5));
/// Watch timeout in seconds, shorter than the client's read timeout.
const WATCH_SECONDS: u32 = 25;

/// Available images: the unpacked directory by full image name.
pub type Images = BTreeMap<String, PathBuf>;

/// Settings of a pod runner.
#[derive(Clone, Debug)]
pub struct RunnerSetup {
    /// Available images.
    pub images: Images,
    /// How pods are isolated from the machine.
    pub isolation: Isolation,
    /// Log directory.
    pub logs: PathBuf,
    /// Slots for the pods that tests stop and start by name. See [`Slot`].
    pub slots: Vec<Arc<Slot>>,
    /// Enforces the containers' memory limits.
    pub oom_killer: OomKiller,
}

impl RunnerSetup {
    /// Creates settings with images of the given binaries and no slots. Falls back to weaker isolation if the requested
    /// mode is unavailable.
    pub async fn new(
        binaries: &ProductBinaries,
        isolation: Isolation,
        logs: PathBuf,
        progress: &Progress,
    ) -> Result<Self> {
        let images = images::prepare(binaries).await?;
        let any_image = images.values().next().context("no images available")?;
        let isolation = isolation.or_fallback(any_image, progress).await;
        Ok(Self { images, isolation, logs, slots: Vec::new(), oom_killer: OomKiller::start(progress.clone())? })
    }
}

/// The pod runner of one cluster. Dropping it kills the pods' processes.
#[derive(Debug)]
pub struct PodRunner {
    _task: AbortOnDropHandle<()>,
    _streaming: Option<StreamingServer>,
}

/// State shared by all pods of a cluster.
struct Cluster {
    name: String,
    client: Client,
    server: Server,
    setup: RunnerSetup,
    /// Whether the runner also provides volumes and Services.
    is_hub: bool,
    /// Directory for pods and volumes.
    dir: PathBuf,
    /// When the most recent pod teardown finished.
    last_teardown: Mutex<Instant>,
}

impl PodRunner {
    /// Runs the cluster's ClusterRollout pods until dropped. Registers a node if the cluster has none.
    pub async fn start(plane: &ControlPlane, setup: RunnerSetup) -> Result<Self> {
        let cluster = Cluster {
            name: plane.name().to_owned(),
            client: plane.client().await?,
            server: plane.server().clone(),
            setup,
            is_hub: plane.role() == Role::Bare,
            dir: pods_dir(plane),
            last_teardown: Mutex::new(Instant::now()),
        };
        // The directory holds tokens and keys.
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&cluster.dir);
        created.with_context(|| format!("failed to create \"{}\"", cluster.dir.display()))?;
        let mut streaming = None;
        if cluster.is_hub {
            let server = streaming.insert(StreamingServer::start(plane, &cluster).await?);
            register_node(&cluster.client, server.port.number()).await?;
        }
        Ok(Self { _task: AbortOnDropHandle::new(tokio::spawn(run(Arc::new(cluster)))), _streaming: streaming })
    }
}

/// Returns the directory for a cluster's pods and volumes.
fn pods_dir(plane: &ControlPlane) -> PathBuf {
    plane.kubeconfig().with_file_name("pods")
}

/// Returns the container root inside a pod's directory.
fn root_dir(pod: &Path) -> PathBuf {
    pod.join("root")
}

/// Registers a node and marks it ready.
async fn register_node(client: &Client, port: u16) -> Result<()> {
    let nodes: Api<Node> = Api::all(client.clone());
    nodes.create(&PostParams::default(), &objects::node(NODE)).await?;
    let capacity = json!({"cpu": "8", "memory": "16Gi", "pods": "50"});
    let status = json!({"status": {
        "capacity": capacity, "allocatable": capacity,
        "conditions": [{"type": "Ready", "status": "True", "reason": "Running", "message": "pod runner is ready"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
        // Omit the hostname, which the API server would try to resolve.
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
    }});
    nodes.patch_status(NODE, &PatchParams::default(), &Patch::Merge(status)).await?;
    Ok(())
}

async fn run(cluster: Arc<Cluster>) {
    let mut workers = BTreeMap::new();
    let mut last_error = String::new();
    let pods: Api<PartialObjectMeta<Pod>> = Api::all(cluster.client.clone());
    let config = watcher::Config::default().labels(&pod_selector()).timeout(WATCH_SECONDS);
    let mut changes = watcher(pods, config).default_backoff().boxed();
    loop {
        let is_settled = sync_pods(&cluster, &mut workers).await.unwrap_or_else(|error| {
            // A temporary API server outage must not stop pods.
            let text = format!("{error:#}");
            if text != last_error {
                cluster.write_log(&text);
                last_error = text;
            }
            false
        });
        let _ = tokio::time::timeout(if is_settled { RESYNC_INTERVALS.1 } else { RESYNC_INTERVALS.0 }, changes.next())
            .await;
        while let Some(Some(_)) = changes.next().now_or_never() {}
    }
}

/// Syncs every pod. Returns true if no pod is starting or terminating.
async fn sync_pods(cluster: &Arc<Cluster>, workers: &mut BTreeMap<String, PodWorker>) -> Result<bool> {
    let all: Api<Pod> = Api::all(cluster.client.clone());
    let pods = all.list(&ListParams::default().labels(&pod_selector())).await?.items;
    workers.retain(|uid, _| pods.iter().any(|pod| pod.uid().as_ref() == Some(uid)));
    let services = ClusterServices::sync(cluster, &pods).await?;
    let mut is_settled = true;
    for pod in &pods {
        let uid = pod.uid().unwrap_or_default();
        if is_scheduled(pod) && !workers.contains_key(&uid) {
            workers.insert(uid.clone(), PodWorker::new(Arc::clone(cluster), pod));
        }
        is_settled &= match workers.get_mut(&uid) {
            Some(worker) => worker.sync(pod, &services).await?,
            None => false,
        };
    }
    Ok(is_settled)
}

fn pod_selector() -> String {
    let (key, value) = REAL_POD_LABEL;
    format!("{key}={value}")
}

fn is_scheduled(pod: &Pod) -> bool {
    pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some())
}

impl Cluster {
    /// Returns the path of the runner's log.
    fn log_path(&self) -> PathBuf {
        self.setup.logs.join(format!("{}-kubelet.log", self.name))
    }

    fn write_log(&self, text: &str) {
        use std::io::Write as _;
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log_path());
        // A logging failure must not stop pods.
        let _ = log.and_then(|mut log| writeln!(log, "{} {text}", jiff::Timestamp::now()));
    }
}
