//! Reads and advances the [`HubMarker`], which distinguishes a restored hub from a rollout that a user removed.

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use tokio::time::timeout;

use super::epoch::{CONFIG_MAP, HubEpochStore, config_maps, get_config_map};
use crate::common::HUB_REQUEST_TIMEOUT;
use crate::common::records::HubMarker;

/// The key of the counter in the `ConfigMap`.
const MARKER_KEY: &str = "marker";
/// The marker has its own field manager, so that applying the epoch does not remove it.
const FIELD_MANAGER: &str = "global-controller-marker";

/// Returns the marker on the hub, with a quorum read.
pub(super) async fn read_marker(hub: &HubEpochStore) -> Result<HubMarker> {
    Ok(parse_marker(&get_config_map(hub).await?))
}

/// Increments the marker on the hub and returns the new one.
pub(super) async fn advance_marker(hub: &HubEpochStore) -> Result<HubMarker> {
    let config_map = get_config_map(hub).await?;
    let count = parse_marker(&config_map).count.saturating_add(1);
    // The resourceVersion keeps a delayed write of a deposed leader from lowering the counter.
    let metadata = json!({"name": CONFIG_MAP, "resourceVersion": config_map.metadata.resource_version});
    let data = json!({MARKER_KEY: count.to_string()});
    let patch = Patch::Apply(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}));
    let api = config_maps(hub);
    let parameters = PatchParams::apply(FIELD_MANAGER).force();
    let write = timeout(HUB_REQUEST_TIMEOUT, api.patch(CONFIG_MAP, &parameters, &patch));
    Ok(parse_marker(&write.await.context("request to the hub timed out")??))
}

fn parse_marker(config_map: &ConfigMap) -> HubMarker {
    let count = config_map.data.as_ref().and_then(|data| data.get(MARKER_KEY)?.parse().ok());
    HubMarker { uid: config_map.metadata.uid.clone().unwrap_or_default(), count: count.unwrap_or(0) }
}
