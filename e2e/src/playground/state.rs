//! `state.json`: the playground's addresses, paths and process IDs, for users and scripts.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use super::Fleet;
use crate::control_plane::ControlPlane;
use crate::disk;

/// Contents of `state.json`. Fields of absent or stopped parts are null.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaygroundState {
    /// The hub.
    pub hub: HubState,
    /// The members, in order.
    pub members: Vec<MemberState>,
    /// The controllers, in order.
    pub controllers: Vec<ControllerState>,
    /// URL of the dashboard.
    pub dashboard: Option<String>,
    /// Base URL of Prometheus, or null if disabled.
    pub prometheus: Option<String>,
    /// Base URL of the first Alertmanager, or null if disabled.
    pub alertmanager: Option<String>,
    /// URL of the simulated traffic metrics, or null if Prometheus is disabled.
    pub traffic: Option<String>,
    /// URL of the OCI registry, such as `oci://127.0.0.1:5000`. It uses plain HTTP.
    pub registry: String,
    /// Path of a kubectl that matches the clusters' version.
    pub kubectl: PathBuf,
}

/// State of the hub.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HubState {
    /// Path of the admin kubeconfig.
    pub kubeconfig: PathBuf,
    /// Process ID of the API server.
    pub apiserver_pid: Option<u32>,
    /// Process ID of etcd.
    pub etcd_pid: Option<u32>,
}

/// State of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberState {
    /// The member's name.
    pub name: String,
    /// Path of the admin kubeconfig.
    pub kubeconfig: PathBuf,
    /// Process ID of the API server.
    pub apiserver_pid: Option<u32>,
    /// Process ID of etcd.
    pub etcd_pid: Option<u32>,
    /// Process IDs of the agents.
    pub agent_pids: Vec<u32>,
}

/// State of a controller replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControllerState {
    /// Replica ID.
    pub id: String,
    /// Process ID.
    pub pid: Option<u32>,
    /// Base URL of the dashboard listener.
    pub url: String,
}

impl Fleet {
    pub(super) fn state(&self) -> PlaygroundState {
        let pid = |plane: &ControlPlane, name: &str| plane.part(name).and_then(|part| part.pid());
        let hub = HubState {
            kubeconfig: self.hub.kubeconfig().to_path_buf(),
            apiserver_pid: pid(&self.hub, "apiserver"),
            etcd_pid: pid(&self.hub, "etcd"),
        };
        let members = self.members.iter().map(|member| MemberState {
            name: member.plane.name().to_owned(),
            kubeconfig: member.plane.kubeconfig().to_path_buf(),
            apiserver_pid: pid(&member.plane, "apiserver"),
            etcd_pid: pid(&member.plane, "etcd"),
            agent_pids: member.agent().iter().filter_map(|agent| agent.part.pid()).collect(),
        });
        let controllers = self.controllers.iter().map(|controller| ControllerState {
            id: controller.id.clone(),
            pid: controller.slot.part.pid(),
            url: controller.url.clone(),
        });
        PlaygroundState {
            hub,
            members: members.collect(),
            controllers: controllers.collect(),
            dashboard: self.controllers.first().map(|controller| format!("{}/", controller.url)),
            prometheus: self.metrics.as_ref().map(|metrics| metrics.prometheus.url().to_owned()),
            alertmanager: self.alertmanagers.first().map(|alertmanager| alertmanager.url().to_owned()),
            traffic: self.metrics.as_ref().map(|metrics| metrics.traffic.url()),
            registry: self.registry.url(),
            kubectl: self.kubectl.clone(),
        }
    }

    /// Writes `state.json` atomically.
    pub(super) async fn write_state(&self) -> Result<()> {
        let _guard = self.state_lock.lock().await;
        let text = serde_json::to_string_pretty(&self.state()).context("failed to serialize the playground state")?;
        disk::write_atomically(&self.dir.state_file(), text + "\n")
    }
}
