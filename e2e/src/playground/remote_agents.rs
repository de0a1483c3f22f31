//! The playground's remote agents, which manage agentless members, and their kubeconfigs.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use crds::{
    Connection, ConnectionType, KUBECONFIG_KEY, KUBECONFIG_LABEL, KubeconfigSecret, KubeconfigSource,
    REMOTE_AGENT_NAMESPACE,
};
use serde_json::json;

use super::controllers::{Controller, agents_urls};
use super::directory::PlaygroundDir;
use super::options::Options;
use crate::control_plane::ControlPlane;
use crate::disk;
use crate::node::Slot;
use crate::objects::secret;
use crate::part::{Part, Readiness};
use crate::ports::Port;
use crate::process::Launch;

/// Part name of the remote agent that watches a kubeconfig directory.
const LOCAL_PART_NAME: &str = "host-folder";

/// A remote agent that watches a kubeconfig directory. It is not a pod: users run it on their own machine with their
/// own credentials.
#[derive(Debug)]
pub(super) struct LocalRemoteAgent {
    pub(super) part: Arc<Part>,
    _port: Port,
}

impl LocalRemoteAgent {
    /// Creates the directory and the command line. Does not start the process.
    pub(super) fn prepare(
        hub: &ControlPlane,
        controllers: &[Controller],
        playground_dir: &PlaygroundDir,
        agent: &Path,
        options: &Options,
    ) -> Result<Self> {
        let (port, dir) = (Port::reserve()?, playground_dir.kubeconfigs());
        disk::create_dir(&dir)?;
        let operations = format!("127.0.0.1:{}", port.number());
        let launch = Launch::new(agent)
            .args(["remote", "--hub", &agents_urls(controllers).join(","), "--operations", &operations])
            .args(["--log-format", "text", "--identity", LOCAL_PART_NAME, "--hub-kubeconfig"])
            .arg(hub.kubeconfig())
            .arg(format!("--manifests={}", options.manifests_value()))
            .arg(format!("--analysis-jobs={}", options.analysis_jobs))
            .arg(format!("--analysis-web={}", options.analysis_web["enabled"]))
            .arg("--kubeconfig-dir")
            .arg(dir);
        let ready = Readiness::Http { url: format!("http://{operations}/readyz"), ca: None };
        Ok(Self { part: Part::new(LOCAL_PART_NAME, launch, &playground_dir.logs(), ready), _port: port })
    }
}

/// Returns the slots of the remote agent pods and the inventory pod.
pub(super) fn slots(hub: &ControlPlane, options: &Options, logs: &Path) -> Vec<Arc<Slot>> {
    let remote_agents = (1..=options.remote_agents()).map(|number| (format!("host-{number}"), "cluster-agent-remote-"));
    let inventory = (!options.inventories.is_empty()).then(|| ("inventory".to_owned(), "cluster-inventory-"));
    remote_agents.chain(inventory).map(|(name, pods)| Slot::new(hub, &name, pods, logs)).collect()
}

/// Stores a member's kubeconfig in a Secret for the remote agents, and returns the connection that references it.
pub(super) async fn store_kubeconfig(hub: &ControlPlane, member: &str, path: &Path) -> Result<Connection> {
    let text = disk::read(path)?;
    let name = format!("{member}-kubeconfig");
    let mut secret = secret(REMOTE_AGENT_NAMESPACE, &name, &json!({KUBECONFIG_KEY: text}));
    secret["metadata"]["labels"] = json!({KUBECONFIG_LABEL: "true"});
    hub.kubectl().apply_unvalidated(&secret.to_string()).await?;
    let kubeconfig =
        Some(KubeconfigSource { secret_ref: KubeconfigSecret { name, key: KubeconfigSecret::default_key() } });
    Ok(Connection { connection_type: ConnectionType::Kubeconfig, kubeconfig, endpoint: None })
}
