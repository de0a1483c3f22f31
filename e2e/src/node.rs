//! A node whose pods really run: it does for them what a kubelet would, without a container engine.
//!
//! Each container is a process in the unpacked image as its root folder, with the command, variables, files, token, user
//! and probe that its pod says. Each pod has a loopback address of its own, so nothing leaves this machine and no network
//! has to be made. Names of Services and of a `StatefulSet`'s pods are in each pod's `/etc/hosts`.
//!
//! Not here: limits of memory, several containers, and what a pod of ours doesn't have. Beside the kubelet's work it plays
//! two others that a cloud has: whoever makes volumes, and the load balancer.

mod environment;
mod files;
pub mod images;
mod pod;
mod streaming;
mod surroundings;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::{Node as NodeObject, NodeSpec, Pod, Taint};
use kube::api::{ListParams, ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;
use tokio::task::JoinHandle;

use crate::control_plane::{ControlPlane, REAL_NODE, Role};
use crate::kubeconfig::Server;
use pod::Running;
use streaming::StreamingServer;
use surroundings::Surroundings;

/// The time between two looks at the pods.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The images that nodes can run: the archive of each, by its full name.
pub type Images = BTreeMap<String, PathBuf>;

/// A running node. Dropping it kills its pods' processes.
#[derive(Debug)]
pub struct Node {
    task: JoinHandle<()>,
    _streaming: StreamingServer,
}

/// The settings that all pods of a node share.
struct Host {
    /// Name of the node.
    name: String,
    /// Name of the cluster.
    cluster: String,
    client: Client,
    server: Server,
    images: Images,
    /// Folder for pods.
    dir: PathBuf,
    /// Folder for volumes, which all nodes of the cluster reach.
    volumes: PathBuf,
    logs: PathBuf,
    /// The time at which a pod was last let go.
    last_gone: Mutex<Instant>,
}

impl Node {
    /// Adds a node to a cluster, and runs its pods until it is dropped. Files lie below `dir`.
    pub async fn start(plane: &ControlPlane, name: &str, images: Images, dir: &Path) -> Result<Self> {
        let client = plane.client().await?;
        let host = Host {
            name: name.to_owned(),
            cluster: plane.name().to_owned(),
            client: client.clone(),
            server: plane.server().clone(),
            images,
            dir: dir.join(plane.name()).join(name),
            volumes: dir.join(plane.name()).join("volumes"),
            logs: dir.join("logs"),
            last_gone: Mutex::new(Instant::now()),
        };
        for folder in [&host.dir, &host.logs] {
            fs::create_dir_all(folder).with_context(|| format!("failed to create \"{}\"", folder.display()))?;
        }
        let streaming = StreamingServer::start(plane, &host.dir, &host.logs).await?;
        register(&client, name, plane.role() != Role::Bare, streaming.port.number()).await?;
        Ok(Self { task: tokio::spawn(run(Arc::new(host))), _streaming: streaming })
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Makes the node known, as one that is ready. Beside nodes of kwok it is left to pods that tolerate every node, as our
/// agents do: it has no images of others.
async fn register(client: &Client, name: &str, has_others: bool, port: u16) -> Result<()> {
    let nodes: Api<NodeObject> = Api::all(client.clone());
    let labels = [("kubernetes.io/hostname", name), ("kubernetes.io/os", "linux"), (REAL_NODE, "true")];
    let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let metadata = ObjectMeta { name: Some(name.to_owned()), labels: Some(labels.into()), ..ObjectMeta::default() };
    let taint = Taint {
        key: "node-role.kubernetes.io/control-plane".to_owned(),
        effect: "NoSchedule".to_owned(),
        ..Taint::default()
    };
    let spec = NodeSpec { taints: has_others.then(|| vec![taint]), ..NodeSpec::default() };
    nodes.create(&PostParams::default(), &NodeObject { metadata, spec: Some(spec), status: None }).await?;
    let room = json!({"cpu": "8", "memory": "16Gi", "pods": "50"});
    let status = json!({"status": {
        "capacity": room, "allocatable": room,
        "conditions": [{"type": "Ready", "status": "True", "reason": "Running", "message": "it runs pods"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
        // No host name, which the API server would look up.
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
    }});
    nodes.patch_status(name, &PatchParams::default(), &Patch::Merge(status)).await?;
    Ok(())
}

async fn run(host: Arc<Host>) {
    let mut running: BTreeMap<String, Running> = BTreeMap::new();
    let mut said = String::new();
    loop {
        if let Err(error) = look(&host, &mut running).await {
            // An API server that is away for a while takes no pod down.
            let text = format!("{error:#}");
            if text != said {
                eprintln!("node {}: {text}", host.name);
                said = text;
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

async fn look(host: &Arc<Host>, running: &mut BTreeMap<String, Running>) -> Result<()> {
    let all: Api<Pod> = Api::all(host.client.clone());
    let surroundings = Surroundings::look(host, all.list(&ListParams::default()).await?.items).await?;
    let ours = || {
        surroundings
            .pods
            .iter()
            .filter(|pod| pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref()) == Some(&host.name))
    };
    running.retain(|uid, _| ours().any(|pod| pod.uid().as_ref() == Some(uid)));
    for pod in ours() {
        let one = running.entry(pod.uid().unwrap_or_default()).or_insert_with(|| Running::new(Arc::clone(host), pod));
        one.look(pod, &surroundings).await?;
    }
    Ok(())
}
