//! Serves the kubelet's port-forward and exec endpoints. Uses kwok's streaming server, which must know the pods in
//! advance.

use anyhow::Result;
use serde_json::json;

use super::Cluster;
use super::pod::EXEC_SCRIPT;
use super::services::address_of;
use crate::assets::{Assets, Tool};
use crate::control_plane::{ControlPlane, STAGES};
use crate::ports::Port;
use crate::process::{Launch, Process};
use crate::progress::Progress;
use crate::{disk, objects};

/// Namespace, name prefix and dashboard port of the controller pods. A port-forward works in any namespace.
const PODS: (&str, &str, u16) = ("rollout-system", "global-controller", 8080);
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
        let dir = &cluster.dir;
        let assets = Assets::ensure(&[Tool::Kwok], &Progress::stderr()).await?;
        let port = Port::reserve()?;
        let (namespace, name, dashboard_port) = PODS;
        let mut text = STAGES.to_owned();
        let parts = cluster.setup.slots.iter().map(|slot| slot.part.name().to_owned());
        for name in (0..MAX_REPLICAS).map(|number| format!("{name}-{number}")).chain(parts) {
            let target = json!({"port": dashboard_port, "address": address_of(&plane.server().url, &name)});
            let forward = json!({
                "apiVersion": "kwok.x-k8s.io/v1alpha1",
                "kind": "ClusterPortForward",
                "metadata": {"name": name},
                "spec": {"selector": {"matchNames": [name]}, "forwards": [{"ports": [dashboard_port], "target": target}]},
            });
            let exec = json!({
                "apiVersion": "kwok.x-k8s.io/v1alpha1",
                "kind": "Exec",
                "metadata": {"namespace": namespace, "name": name},
                "spec": {"execs": [{"local": {"workDir": dir.join(&name)}}]},
            });
            text.push_str(&objects::to_yaml(&[forward, exec])?);
        }
        // An exec command runs on this machine in the pod's directory. This wrapper on kwok's `PATH` enters the
        // container.
        disk::write_script(&dir.join(name), &format!("#!/bin/sh\nexec sh {EXEC_SCRIPT} \"$@\"\n"))?;
        let path = format!("{}:{}", dir.display(), std::env::var("PATH").unwrap_or_default());
        let file = dir.join("forwards.yaml");
        disk::write(&file, text)?;
        let launch = Launch::new(assets.path(Tool::Kwok)).arg("--kubeconfig").arg(plane.kubeconfig());
        let launch = launch.env("PATH", &path).arg("--config").arg(&file).args([
            // No node has this label, so this kwok instance manages none.
            "--manage-all-nodes=false".to_owned(),
            "--manage-nodes-with-label-selector=rollout.example.com/none".to_owned(),
            "--node-name=localhost".to_owned(),
            format!("--node-port={}", port.number()),
            format!("--server-address=127.0.0.1:{}", port.number()),
        ]);
        Ok(Self { port, _process: Process::start(&launch.on_loopback_only(), &cluster.log_path())? })
    }
}
