//! A local cluster: etcd and kube-apiserver, plus a controller manager, a scheduler and simulated nodes for members.
//!
//! Each process is a [`Part`] that tests can stop and restart. `e2e/tools/kubelet-simulator` simulates nodes and pods
//! without running containers.

mod commands;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Node;
use kube::api::PostParams;
use kube::{Api, Client};
use tokio::sync::OnceCell;

use crate::assets::{Assets, Tool};
use crate::kubeconfig::{self, Server, User};
use crate::kubectl::Kubectl;
use crate::part::{Part, Readiness};
use crate::pki::{self, CertificateAuthority, write_secret};
use crate::poll::wait_for;
use crate::ports::Port;
use crate::{cluster_client, disk, objects};

/// The label, as key and value, of the pods that a [`PodRunner`](crate::node::PodRunner) runs. All others are simulated.
pub(crate) const REAL_POD_LABEL: (&str, &str) = ("app.kubernetes.io/part-of", "rollout");
/// Timeout for the nodes to become ready.
const NODES_DEADLINE: Duration = Duration::from_mins(2);

/// The role of a cluster, which determines its components.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Only etcd and the API server, for tests that need no pods. A playground's hub uses [`Role::Bare`] instead.
    Hub,
    /// A hub that runs the ClusterRollout pods. Adds the controller manager and scheduler, but no simulated nodes: a
    /// [`PodRunner`](crate::node::PodRunner) provides the only node.
    Bare,
    /// Runs workloads on simulated nodes.
    Member {
        /// Number of nodes, at least 1.
        nodes: u32,
    },
}

/// Settings of a control plane.
#[derive(Clone, Debug)]
pub struct ControlPlaneSpec {
    /// Cluster name, also used as the prefix of its part names.
    pub name: String,
    /// Dedicated data directory. Created if missing.
    pub dir: PathBuf,
    /// Log directory.
    pub logs: PathBuf,
    /// Role of the cluster.
    pub role: Role,
    /// Address of the OTLP collector for API server traces, such as `127.0.0.1:4317`.
    pub collector: Option<String>,
}

/// A local cluster. Dropping it kills its processes.
pub struct ControlPlane {
    name: String,
    role: Role,
    kubeconfig: PathBuf,
    kubectl: PathBuf,
    helm: PathBuf,
    server: Server,
    etcd_url: String,
    parts: Vec<Arc<Part>>,
    client: OnceCell<Client>,
    pod_network: Port,
    _ports: Vec<Port>,
}

impl ControlPlane {
    /// Creates directories, certificates and the kubeconfig, and reserves ports. Does not start any process.
    pub fn prepare(assets: &Assets, spec: &ControlPlaneSpec) -> Result<Self> {
        disk::create_dir(&spec.dir)?;
        disk::create_dir(&spec.logs)?;
        let [etcd_port, etcd_peer_port, apiserver_port] = [Port::reserve()?, Port::reserve()?, Port::reserve()?];
        let pod_network = Port::reserve()?;
        let ca = CertificateAuthority::new(&format!("{} cluster", spec.name))?;
        let serving = ca.issue_with("kubernetes", "kube-apiserver", &["kubernetes.default.svc"])?;
        ca.write(&serving, &spec.dir.join("tls"))?;
        let (private_key, public_key) = pki::signing_key()?;
        write_secret(&spec.dir.join("service-accounts.key"), &private_key)?;
        write_secret(&spec.dir.join("service-accounts.pub"), &public_key)?;
        let server =
            Server { url: format!("https://127.0.0.1:{}", apiserver_port.number()), ca: ca.certificate().to_owned() };
        let kubeconfig = spec.dir.join("admin.kubeconfig");
        let admin = ca.issue("system:masters", "admin")?;
        ca.write(&admin, &spec.dir.join("admin"))?;
        kubeconfig::write(&kubeconfig, &spec.name, &server, &User::Certificate(admin))?;
        if let Some(collector) = &spec.collector {
            disk::write(&spec.dir.join(commands::TRACING_FILE), commands::tracing(collector))?;
        }
        let port_numbers = commands::Ports {
            etcd: etcd_port.number(),
            etcd_peer: etcd_peer_port.number(),
            apiserver: apiserver_port.number(),
            pod_network: pod_network.number(),
        };
        Ok(Self {
            name: spec.name.clone(),
            role: spec.role,
            kubectl: assets.path(Tool::Kubectl).to_path_buf(),
            helm: assets.path(Tool::Helm).to_path_buf(),
            parts: parts(assets, spec, &port_numbers, &server, &kubeconfig),
            kubeconfig,
            server,
            etcd_url: format!("http://127.0.0.1:{}", etcd_port.number()),
            client: OnceCell::new(),
            pod_network,
            _ports: vec![etcd_port, etcd_peer_port, apiserver_port],
        })
    }

    /// Starts the parts in dependency order and waits until they are ready.
    pub async fn start(&self) -> Result<()> {
        let permit = crate::capacity::acquire_start_permit().await;
        for part in &self.parts {
            part.start().await.with_context(|| format!("failed to start {}", part.name()))?;
        }
        drop(permit);
        if let Some(selected) = Tool::KubeApiserver.selected_version() {
            let running = self.client().await?.apiserver_version().await?.git_version;
            ensure!(running.starts_with(&format!("v{selected}.")), "{} runs {running}, not {selected}", self.name);
        }
        if let Role::Member { nodes } = self.role {
            self.create_nodes(nodes).await?;
        }
        Ok(())
    }

    /// Stops the parts in reverse dependency order.
    pub async fn stop(&self) {
        for part in self.parts.iter().rev() {
            part.stop().await;
        }
    }

    /// Returns the cluster name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the cluster's role.
    pub fn role(&self) -> Role {
        self.role
    }

    /// Returns the path of the admin kubeconfig.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Returns the API server's URL and CA certificate.
    pub fn server(&self) -> &Server {
        &self.server
    }

    /// Returns the client URL of the cluster's etcd.
    pub(crate) fn etcd_url(&self) -> &str {
        &self.etcd_url
    }

    /// Returns the address at which a test can respond to the plain HTTP requests that the API server proxies to pods.
    pub fn pod_network_address(&self) -> String {
        format!("127.0.0.1:{}", self.pod_network.number())
    }

    /// Returns the control plane's processes in start order.
    pub fn parts(&self) -> &[Arc<Part>] {
        &self.parts
    }

    /// Returns the part with the given short name, such as `apiserver`.
    pub fn part(&self, name: &str) -> Option<&Arc<Part>> {
        let full_name = format!("{}/{name}", self.name);
        self.parts.iter().find(|part| part.name() == full_name)
    }

    /// Returns a kubectl that uses the admin kubeconfig.
    pub fn kubectl(&self) -> Kubectl {
        Kubectl::new(&self.kubectl, &self.kubeconfig).with_tool(&self.helm)
    }

    /// Returns the admin client. Callers share its connections, because a TLS handshake costs more than most requests.
    pub async fn client(&self) -> Result<Client> {
        self.client.get_or_try_init(|| cluster_client::client(&self.kubeconfig)).await.cloned()
    }

    async fn create_nodes(&self, count: u32) -> Result<()> {
        let nodes: Api<Node> = Api::all(self.client().await?);
        for number in 1..=count {
            let node = objects::node(&format!("node-{number}"));
            match nodes.create(&PostParams::default(), &node).await {
                Ok(_) => {}
                // The node exists from a previous start.
                Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => {}
                Err(error) => return Err(error).context("failed to create a node"),
            }
        }
        let description = format!("{} nodes of {} to be ready", count, self.name);
        wait_for(&description, NODES_DEADLINE, || async {
            let list = nodes.list(&kube::api::ListParams::default()).await?;
            let ready = list.items.iter().filter(|node| is_ready(node)).count();
            Ok(if ready >= count as usize { Ok(()) } else { Err(format!("{ready} ready")) })
        })
        .await
    }
}

impl std::fmt::Debug for ControlPlane {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControlPlane").field("name", &self.name).field("parts", &self.parts).finish_non_exhaustive()
    }
}

impl Drop for ControlPlane {
    fn drop(&mut self) {
        for part in self.parts.iter().rev() {
            part.kill();
        }
    }
}

fn is_ready(node: &Node) -> bool {
    let conditions = node.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions.is_some_and(|all| all.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True"))
}

fn parts(
    assets: &Assets,
    spec: &ControlPlaneSpec,
    port_numbers: &commands::Ports,
    server: &Server,
    kubeconfig: &Path,
) -> Vec<Arc<Part>> {
    let part = |name: &str, launch, ready| Part::new(&format!("{}/{name}", spec.name), launch, &spec.logs, ready);
    let etcd_ready = Readiness::Http { url: format!("http://127.0.0.1:{}/health", port_numbers.etcd), ca: None };
    let api_ready = Readiness::Http { url: format!("{}/readyz", server.url), ca: Some(server.ca.clone()) };
    let mut parts = vec![
        part("etcd", commands::etcd(assets, &spec.dir, port_numbers), etcd_ready),
        part("apiserver", commands::apiserver(assets, spec, port_numbers), api_ready),
    ];
    // These components expose no port to probe. Ready nodes and workloads show that they work.
    if spec.role != Role::Hub {
        parts.push(part(
            "controller-manager",
            commands::controller_manager(assets, &spec.dir, kubeconfig),
            Readiness::Immediate,
        ));
        parts.push(part("scheduler", commands::scheduler(assets, kubeconfig), Readiness::Immediate));
    }
    if matches!(spec.role, Role::Member { .. }) {
        // Scripts stop this part by the name of Kubernetes' own node simulator, and part names are stable.
        parts.push(part("kwok", commands::kubelet_simulator(assets, &spec.dir, &server.url), Readiness::Immediate));
    }
    parts
}
