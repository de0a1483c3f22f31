//! Serves the kubelet's port-forward and exec endpoints. Uses the streaming server of `kubelet-simulator`, which must
//! know the pods in advance.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::json;

use super::Cluster;
use super::pod::EXEC_SCRIPT;
use super::services::address_of;
use crate::assets::{Assets, Tool};
use crate::control_plane::ControlPlane;
use crate::ports::Port;
use crate::process::{Launch, Process};
use crate::progress::Progress;

/// Name of the controller's binary, and name prefix of its pods.
const CONTROLLER: &str = "global-controller";
/// Maximum number of controller replicas.
const MAX_REPLICAS: usize = 5;

/// The server that the API server treats as the node's kubelet.
#[derive(Debug)]
pub(super) struct StreamingServer {
    pub port: Port,
    _process: Process,
}

impl StreamingServer {
    pub async fn start(plane: &ControlPlane, cluster: &Cluster) -> Result<Self> {
        let assets = Assets::ensure(&[Tool::KubeletSimulator], &Progress::stderr()).await?;
        let port = Port::reserve()?;
        let parts = cluster.setup.slots.iter().map(|slot| slot.part.name().to_owned());
        let mut pods = BTreeMap::new();
        for name in (0..MAX_REPLICAS).map(|number| format!("{CONTROLLER}-{number}")).chain(parts) {
            let script = cluster.dir.join(&name).join(EXEC_SCRIPT);
            let pod = json!({"ip": address_of(&plane.server().url, &name), "execScript": script});
            pods.insert(name, pod);
        }
        // The API server does not verify the certificates of kubelets, so its own is good enough.
        let tls = plane.kubeconfig().with_file_name("tls");
        let config = json!({
            "listen": format!("127.0.0.1:{}", port.number()),
            "certificate": tls.join("tls.crt"),
            "key": tls.join("tls.key"),
            "executable": CONTROLLER,
            "pods": pods,
        });
        let launch = Launch::new(assets.path(Tool::KubeletSimulator)).args(["stream", &config.to_string()]);
        Ok(Self { port, _process: Process::start(&launch.on_loopback_only(), &cluster.log_path())? })
    }
}
