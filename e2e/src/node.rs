//! The runner of our own pods: it does for them what a kubelet would, without a container engine. kwok plays all other pods.
//!
//! Each container is a process in the unpacked image as its root folder, with the command, variables, files, token, user
//! and probes that its pod says. Each pod has a loopback address of its own, so nothing leaves this machine and no network
//! has to be made. Names of Services and of a `StatefulSet`'s pods are in each pod's `/etc/hosts`.
//!
//! Not here: limits of memory, several containers, and what a pod of ours doesn't have. On a hub it also plays two others
//! that a cloud has: whoever makes volumes, and the load balancer.

mod container;
mod environment;
mod files;
pub mod images;
mod pod;
mod probes;
mod slot;
mod streaming;
mod surroundings;
mod translation;
mod volumes;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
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

use crate::control_plane::{ControlPlane, Role};
use crate::kubeconfig::Server;
use crate::objects;
use crate::programs::OwnPrograms;
use crate::progress::Progress;
use pod::PodLife;
use streaming::StreamingServer;
use surroundings::Surroundings;

/// The label of the pods that really run; `stages.yaml` keeps kwok away from them.
const OURS: &str = "app.kubernetes.io/part-of=rollout";
/// The node that a hub gets.
const NODE: &str = "node-1";
/// The time between two looks at the pods while one of them starts or ends, and otherwise. A change of a pod is seen at once.
const LOOK_EVERY: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(5));
/// The length of one watch in seconds, which is below the client's deadline for a read.
const WATCH_SECONDS: u32 = 25;

/// The images that can be run: the unpacked folder of each, by its full name.
pub type Images = BTreeMap<String, PathBuf>;

/// The settings of a runner.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The images that it can run.
    pub images: Images,
    /// The means by which pods are kept apart from this machine.
    pub isolation: Isolation,
    /// Folder of the logs.
    pub logs: PathBuf,
    /// The pods that are parts of a playground.
    pub slots: Vec<Arc<Slot>>,
}

impl Setup {
    /// The settings for images of these programs, with this isolation or else the next best, and without slots.
    pub async fn new(programs: &OwnPrograms, isolation: Isolation, logs: PathBuf, progress: &Progress) -> Result<Self> {
        let images = images::of(programs).await?;
        let any_image = images.values().next().context("there is no image")?;
        let isolation = isolation.or_next_best(any_image, progress).await;
        Ok(Self { images, isolation, logs, slots: Vec::new() })
    }
}

/// The runner of one cluster. Dropping it kills its pods' processes.
#[derive(Debug)]
pub struct Runner {
    _task: AbortOnDropHandle<()>,
    _streaming: Option<StreamingServer>,
}

/// The settings that all pods of a cluster share.
struct Cluster {
    name: String,
    client: Client,
    server: Server,
    setup: Setup,
    /// True if pods need volumes and Services here.
    is_hub: bool,
    /// Folder for pods and volumes.
    dir: PathBuf,
    /// The time at which a pod was last let go.
    last_gone: Mutex<Instant>,
}

impl Runner {
    /// Runs our pods of a cluster until it is dropped. A cluster without nodes gets one.
    pub async fn start(plane: &ControlPlane, setup: Setup) -> Result<Self> {
        let cluster = Cluster {
            name: plane.name().to_owned(),
            client: plane.client().await?,
            server: plane.server().clone(),
            setup,
            is_hub: plane.role() == Role::Bare,
            dir: folder(plane),
            last_gone: Mutex::new(Instant::now()),
        };
        // Tokens and keys lie below it.
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&cluster.dir);
        made.with_context(|| format!("failed to create \"{}\"", cluster.dir.display()))?;
        let mut streaming = None;
        if cluster.is_hub {
            let server = streaming.insert(StreamingServer::start(plane, &cluster).await?);
            register(&cluster.client, server.port.number()).await?;
        }
        Ok(Self { _task: AbortOnDropHandle::new(tokio::spawn(run(Arc::new(cluster)))), _streaming: streaming })
    }
}

/// The folder of a cluster's pods and volumes.
fn folder(plane: &ControlPlane) -> PathBuf {
    plane.kubeconfig().with_file_name("pods")
}

/// The root folder of the pod that has this folder.
fn root(pod: &Path) -> PathBuf {
    pod.join("root")
}

/// Makes a node known, as one that is ready.
async fn register(client: &Client, port: u16) -> Result<()> {
    let nodes: Api<Node> = Api::all(client.clone());
    nodes.create(&PostParams::default(), &objects::node(NODE)).await?;
    let room = json!({"cpu": "8", "memory": "16Gi", "pods": "50"});
    let status = json!({"status": {
        "capacity": room, "allocatable": room,
        "conditions": [{"type": "Ready", "status": "True", "reason": "Running", "message": "it runs pods"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
        // No host name, which the API server would look up.
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
    }});
    nodes.patch_status(NODE, &PatchParams::default(), &Patch::Merge(status)).await?;
    Ok(())
}

async fn run(cluster: Arc<Cluster>) {
    let mut lives = BTreeMap::new();
    let mut said = String::new();
    let pods: Api<PartialObjectMeta<Pod>> = Api::all(cluster.client.clone());
    let ours = watcher::Config::default().labels(OURS).timeout(WATCH_SECONDS);
    let mut changes = watcher(pods, ours).default_backoff().boxed();
    loop {
        let is_calm = look(&cluster, &mut lives).await.unwrap_or_else(|error| {
            // An API server that is away for a while takes no pod down.
            let text = format!("{error:#}");
            if text != said {
                cluster.note(&text);
                said = text;
            }
            false
        });
        let _ = tokio::time::timeout(if is_calm { LOOK_EVERY.1 } else { LOOK_EVERY.0 }, changes.next()).await;
        while let Some(Some(_)) = changes.next().now_or_never() {}
    }
}

/// Does the next thing for each pod. True if none of them is on its way up or down.
async fn look(cluster: &Arc<Cluster>, lives: &mut BTreeMap<String, PodLife>) -> Result<bool> {
    let all: Api<Pod> = Api::all(cluster.client.clone());
    let pods = all.list(&ListParams::default().labels(OURS)).await?.items;
    lives.retain(|uid, _| pods.iter().any(|pod| pod.uid().as_ref() == Some(uid)));
    let surroundings = Surroundings::look(cluster, &pods).await?;
    let mut is_calm = true;
    for pod in &pods {
        let uid = pod.uid().unwrap_or_default();
        if is_scheduled(pod) && !lives.contains_key(&uid) {
            lives.insert(uid.clone(), PodLife::new(Arc::clone(cluster), pod));
        }
        is_calm &= match lives.get_mut(&uid) {
            Some(life) => life.look(pod, &surroundings).await?,
            None => false,
        };
    }
    Ok(is_calm)
}

fn is_scheduled(pod: &Pod) -> bool {
    pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some())
}

impl Cluster {
    /// The log of what stands in for the kubelet.
    fn log(&self) -> PathBuf {
        self.setup.logs.join(format!("{}-kubelet.log", self.name))
    }

    fn note(&self, text: &str) {
        use std::io::Write as _;
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log());
        // A log that can't be written stops no pod.
        let _ = log.and_then(|mut log| writeln!(log, "{} {text}", jiff::Timestamp::now()));
    }
}
