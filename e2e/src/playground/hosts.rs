//! The hosts of a playground, which look after the members without an agent, and the kubeconfigs that they get.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use crds::{
    Connection, ConnectionType, HOSTS_NAMESPACE, KUBECONFIG_KEY, KUBECONFIG_LABEL, KubeconfigSecret, KubeconfigSource,
};
use serde_json::json;

use super::controllers::{Controller, agents_urls};
use super::folder::Folder;
use super::options::Options;
use crate::control_plane::ControlPlane;
use crate::disk;
use crate::node::Slot;
use crate::objects::secret;
use crate::part::{Part, Ready};
use crate::ports::Port;
use crate::process::Launch;

/// Name of the host that has a folder of kubeconfigs.
const WITH_FOLDER: &str = "host-folder";

/// The host with a folder of kubeconfigs. It is no pod: people run it on their own machine, with their own rights.
#[derive(Debug)]
pub(super) struct FolderHost {
    pub(super) part: Arc<Part>,
    _port: Port,
}

impl FolderHost {
    /// Makes the folder and the command line; starts nothing.
    pub(super) fn prepare(
        hub: &ControlPlane,
        controllers: &[Controller],
        folder: &Folder,
        agent: &Path,
    ) -> Result<Self> {
        let (port, dir) = (Port::take()?, folder.kubeconfigs());
        disk::create_folder(&dir)?;
        let operations = format!("127.0.0.1:{}", port.number());
        let launch = Launch::new(agent)
            .args(["hosted", "--hub", &agents_urls(controllers).join(","), "--operations", &operations])
            .args(["--log-format", "text", "--identity", WITH_FOLDER, "--hub-kubeconfig"])
            .arg(hub.kubeconfig())
            .arg("--kubeconfig-dir")
            .arg(dir);
        let ready = Ready::Http { url: format!("http://{operations}/readyz"), ca: None };
        Ok(Self { part: Part::new(WITH_FOLDER, launch, &folder.logs(), ready), _port: port })
    }
}

/// The slots of the pods beside the controllers: hosts, and the one that follows inventories.
pub(super) fn slots(hub: &ControlPlane, options: &Options, logs: &Path) -> Vec<Arc<Slot>> {
    let hosts = (1..=options.hosts()).map(|number| (format!("host-{number}"), "cluster-agent-hosted-"));
    let inventory = (!options.inventories.is_empty()).then(|| ("inventory".to_owned(), "cluster-inventory-"));
    hosts.chain(inventory).map(|(name, pods)| Slot::new(hub, &name, pods, logs)).collect()
}

/// Gives the hosts the kubeconfig of a member, and returns the connection that names it.
pub(super) async fn hand_over(hub: &ControlPlane, member: &str, path: &Path) -> Result<Connection> {
    let text = disk::read(path)?;
    let name = format!("{member}-kubeconfig");
    let mut secret = secret(HOSTS_NAMESPACE, &name, &json!({KUBECONFIG_KEY: text}));
    secret["metadata"]["labels"] = json!({KUBECONFIG_LABEL: "true"});
    hub.kubectl().set_up(&secret.to_string()).await?;
    let kubeconfig =
        Some(KubeconfigSource { secret_ref: KubeconfigSecret { name, key: KubeconfigSecret::default_key() } });
    Ok(Connection { connection_type: ConnectionType::Kubeconfig, kubeconfig, endpoint: None })
}
