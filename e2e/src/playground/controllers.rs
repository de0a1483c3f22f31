//! The controllers of a playground: where each listens, and their configuration on the hub.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::PostParams;
use serde_json::Value;

use super::charts::NAMESPACE;
use crate::control_plane::ControlPlane;
use crate::disk;
use crate::harness::wait_for;
use crate::node::Slot;

/// The name of the controllers' `StatefulSet` here. Its pods count from 1, and so have the names of the parts.
pub(super) const STATEFUL_SET: &str = "controller";
/// The name that the chart gives to the `StatefulSet` and to the `ConfigMap`.
pub(super) const NAME_IN_CHART: &str = "global-controller";
/// The key of the configuration in its `ConfigMap`, and its folder in a pod.
const CONFIGURATION: (&str, &str) = ("config.yaml", "/etc/global-controller/config");
/// The time in which a changed `ConfigMap` reaches the pods, on a busy machine.
const CHANGE_DEADLINE: Duration = Duration::from_mins(1);

/// One replica of the controller.
#[derive(Debug)]
pub(super) struct Controller {
    pub(super) id: String,
    /// Base URL of its listener for people.
    pub(super) url: String,
    /// Base URL of its listener for agents.
    pub(super) agents_url: String,
    pub(super) slot: Arc<Slot>,
}

impl Controller {
    /// The controller with this number, from 1, on the chart's ports.
    pub(super) fn new(hub: &ControlPlane, number: usize, logs: &Path) -> Self {
        let id = format!("{STATEFUL_SET}-{number}");
        let slot = Slot::new(hub, &id, &id, logs);
        let (url, agents_url) = (format!("http://{}:8080", slot.address), format!("https://{}:7443", slot.address));
        Self { id, url, agents_url, slot }
    }

    /// The text of its configuration, as its pod has it.
    pub(super) fn configuration(&self) -> Result<String> {
        disk::read(&self.slot.file(CONFIGURATION.1).join(CONFIGURATION.0))
    }
}

/// The URLs at which agents reach the controllers.
pub(super) fn agents_urls(controllers: &[Controller]) -> Vec<&str> {
    controllers.iter().map(|controller| controller.agents_url.as_str()).collect()
}

/// Changes the configuration in its `ConfigMap`, and waits until each pod has the new file.
pub(super) async fn configure(
    hub: &ControlPlane,
    controllers: &[Controller],
    change: impl FnOnce(&mut Value),
) -> Result<()> {
    let before: Vec<String> = controllers.iter().map(Controller::configuration).collect::<Result<_>>()?;
    let maps: Api<ConfigMap> = Api::namespaced(hub.client().await?, NAMESPACE);
    let mut map = maps.get(NAME_IN_CHART).await?;
    let text = map.data.as_mut().and_then(|data| data.get_mut(CONFIGURATION.0)).context("there is no configuration")?;
    let mut config: Value = crds::yaml::from_str(text)?;
    change(&mut config);
    *text = crds::yaml::to_string(&config)?;
    maps.replace(NAME_IN_CHART, &PostParams::default(), &map).await?;
    for (controller, before) in controllers.iter().zip(&before) {
        wait_for(&format!("{} to get another configuration", controller.id), CHANGE_DEADLINE, || async {
            let now = controller.configuration()?;
            Ok(if now == *before { Err(now) } else { Ok(()) })
        })
        .await?;
    }
    Ok(())
}
