//! A slot: a part of a playground that is played by one pod after the other.
//!
//! The part keeps its name, address and log when its pod is replaced. Its container is not started again by itself:
//! whoever stops or kills a part wants to see the fleet without it, and a test must notice a crash.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;

use super::surroundings::address_of;
use crate::control_plane::ControlPlane;
use crate::harness::wait_for;
use crate::lock;
use crate::part::{Part, Ready};

/// The port of probes and metrics in all pods of the charts.
const OPERATIONS_PORT: u16 = 8081;
/// The time in which a cluster makes and schedules a pod, on a busy machine.
const POD_DEADLINE: Duration = Duration::from_mins(2);

/// A part of a playground, and the pods that may play it.
#[derive(Debug)]
pub struct Slot {
    /// The container.
    pub part: Arc<Part>,
    /// The address of its pod.
    pub address: String,
    /// The folder of its pod: `root`, and a link for each volume that can be written.
    pub dir: PathBuf,
    /// The beginning of the names of its pods.
    prefix: String,
    tenant: Mutex<Option<Tenant>>,
}

/// The pod that has a slot.
#[derive(Debug)]
struct Tenant {
    name: String,
    /// The reason why its container was not started yet.
    obstacle: Option<String>,
}

impl Slot {
    /// The slot of the part `name`, for pods of a cluster whose names begin with `prefix`.
    pub fn new(plane: &ControlPlane, name: &str, prefix: &str, logs: &Path) -> Arc<Self> {
        let address = address_of(&plane.server().url, name);
        let ready = Ready::Http { url: format!("http://{address}:{OPERATIONS_PORT}/readyz"), ca: None };
        Arc::new(Self {
            part: Part::without_command(name, logs, ready),
            address,
            dir: super::folder(plane).join(name.rsplit('/').next().unwrap_or(name)),
            prefix: prefix.to_owned(),
            tenant: Mutex::default(),
        })
    }

    /// The address and port of probes and metrics.
    pub fn operations(&self) -> String {
        format!("{}:{OPERATIONS_PORT}", self.address)
    }

    /// The name of the present pod.
    pub fn pod(&self) -> Option<String> {
        lock(&self.tenant).as_ref().map(|tenant| tenant.name.clone())
    }

    /// The place on this machine of a file that the pod has from its image, a `ConfigMap` or a Secret.
    pub fn file(&self, path: &str) -> PathBuf {
        super::root(&self.dir).join(path.trim_start_matches('/'))
    }

    /// Waits until a pod runs in this slot and is ready.
    pub async fn await_ready(&self) -> Result<()> {
        wait_for(&format!("the pod of {} to start", self.part.name()), POD_DEADLINE, || async {
            Ok(match lock(&self.tenant).as_ref() {
                Some(Tenant { obstacle: None, .. }) => Ok(()),
                Some(Tenant { obstacle: Some(obstacle), name }) => Err(format!("{name} waits: {obstacle}")),
                None => Err(format!("no pod {}… is on a node; `kubectl get events -A` says why", self.prefix)),
            })
        })
        .await?;
        self.part.start().await
    }

    /// Gives the slot to this pod if it is free and meant for it; true then.
    pub(super) fn take(&self, pod: &str) -> bool {
        let mut tenant = lock(&self.tenant);
        let fits = tenant.is_none() && pod.starts_with(&self.prefix);
        if fits {
            *tenant = Some(Tenant { name: pod.to_owned(), obstacle: Some("it is new".to_owned()) });
        }
        fits
    }

    pub(super) fn set_obstacle(&self, obstacle: Option<String>) {
        if let Some(tenant) = lock(&self.tenant).as_mut() {
            tenant.obstacle = obstacle;
        }
    }

    pub(super) fn release(&self) {
        *lock(&self.tenant) = None;
    }
}
