//! The part of a kubelet that forwards ports and runs the commands of `kubectl exec`. kwok has one, which wants to know the pods beforehand.

use anyhow::Result;
use serde_json::json;

use super::Cluster;
use super::pod::ENTER;
use super::surroundings::address_of;
use crate::assets::{Assets, Program};
use crate::control_plane::{ControlPlane, STAGES};
use crate::ports::Port;
use crate::process::{Launch, Process};
use crate::progress::Progress;
use crate::{disk, objects};

/// The namespace, the beginning of their name, and the port of the pods that people reach.
const PODS: (&str, &str, u16) = ("rollout-system", "global-controller", 8080);
/// So many of them there are at most.
const REPLICAS: usize = 5;

/// A server that the API server takes for the node's kubelet.
#[derive(Debug)]
pub(super) struct StreamingServer {
    pub port: Port,
    _process: Process,
}

impl StreamingServer {
    pub async fn start(plane: &ControlPlane, cluster: &Cluster) -> Result<Self> {
        let dir = &cluster.dir;
        let assets = Assets::ensure(&[Program::Kwok], &Progress::stderr()).await?;
        let port = Port::take()?;
        let (namespace, name, people) = PODS;
        let mut text = STAGES.to_owned();
        let parts = cluster.setup.slots.iter().map(|slot| slot.part.name().to_owned());
        for name in (0..REPLICAS).map(|number| format!("{name}-{number}")).chain(parts) {
            let target = json!({"port": people, "address": address_of(&plane.server().url, &name)});
            let forward = json!({
                "apiVersion": "kwok.x-k8s.io/v1alpha1",
                "kind": "PortForward",
                "metadata": {"namespace": namespace, "name": name},
                "spec": {"forwards": [{"ports": [people], "target": target}]},
            });
            let exec = json!({
                "apiVersion": "kwok.x-k8s.io/v1alpha1",
                "kind": "Exec",
                "metadata": forward["metadata"],
                "spec": {"execs": [{"local": {"workDir": dir.join(&name)}}]},
            });
            text.push_str(&objects::text(&[forward, exec])?);
        }
        // kwok runs a command on this machine, in the pod's folder. What it finds on its PATH leads into the container.
        disk::write_script(&dir.join(name), &format!("#!/bin/sh\nexec sh {ENTER} \"$@\"\n"))?;
        let path = format!("{}:{}", dir.display(), std::env::var("PATH").unwrap_or_default());
        let file = dir.join("forwards.yaml");
        disk::write(&file, text)?;
        let launch = Launch::new(assets.path(Program::Kwok)).arg("--kubeconfig").arg(plane.kubeconfig());
        let launch = launch.env("PATH", &path).arg("--config").arg(&file).args([
            // It looks after no node: there is none with this label.
            "--manage-all-nodes=false".to_owned(),
            "--manage-nodes-with-label-selector=rollout.example.com/nobody".to_owned(),
            "--node-name=localhost".to_owned(),
            format!("--node-port={}", port.number()),
            format!("--server-address=127.0.0.1:{}", port.number()),
        ]);
        Ok(Self { port, _process: Process::start(&launch.on_loopback_only(), &cluster.log())? })
    }
}
