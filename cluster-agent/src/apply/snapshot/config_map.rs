//! Persists the [`ManifestState`] of each rollout in a `ConfigMap` in the member cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use crds::AGENT_MANAGER;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DeleteParams, ListParams, ObjectMeta, PostParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};

use super::ManifestState;
use crate::cluster::{self, call, limits};
use crate::common::clock::now;

const STATE_KEY: &str = "state";
/// Maximum size of the state: the 1 MiB `ConfigMap` limit minus the key.
const MAX_BYTES: usize = (1 << 20) - STATE_KEY.len();

/// The label of a state that outlives its rollout (rule 51). The value is the time of the withdrawal, in Unix seconds.
const RETAINED_LABEL: &str = "rollout.example.com/retained-since";
/// How long a state is retained, in seconds: the week in which a rollout can inherit it, and another for that rollout's
/// run to reach this member.
const RETENTION_SECONDS: i64 = 14 * 86_400;
/// The maximum number of retained states, as on the hub. They take at most 256 MiB, and typically a few KiB each.
const MAX_RETAINED: usize = 256;
/// The interval at which expired states are deleted. It is negligible compared to the retention.
const CLEANUP_INTERVAL: Duration = Duration::from_hours(1);

fn config_map_name(rollout: &str) -> String {
    format!("cluster-agent-manifests-{rollout}")
}

/// An error from writing the state.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The state exceeds the `ConfigMap` size limit.
    #[error("the rollback snapshot is {0} bytes, which exceeds the ConfigMap limit of {MAX_BYTES}")]
    TooLarge(usize),
    /// The API request failed or hit a conflict.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
}

/// A state as it was read. Writing it back fails if it was modified concurrently.
#[derive(Clone, Debug, Default)]
pub struct StoredState {
    /// The state. Empty if it was lost or never existed.
    pub state: ManifestState,
    object: Option<ConfigMap>,
}

impl StoredState {
    /// Returns true if the state is retained for a rollout that replaces a deleted one.
    pub fn is_retained(&self) -> bool {
        self.object.as_ref().is_some_and(|object| object.labels().contains_key(RETAINED_LABEL))
    }
}

/// Reads and writes the state of manifest rollouts.
#[derive(Clone, Debug)]
pub struct StateStore {
    api: Api<ConfigMap>,
    namespace: String,
}

impl StateStore {
    /// Creates a store in this namespace.
    pub fn new(client: Client, namespace: &str) -> Self {
        Self { api: Api::namespaced(client, namespace), namespace: namespace.to_owned() }
    }

    /// Returns the display name of a rollout's state `ConfigMap`.
    pub fn location(&self, rollout: &str) -> String {
        format!("ConfigMap {}/{}", self.namespace, config_map_name(rollout))
    }

    /// Reads a rollout's state with a quorum read.
    pub async fn read(&self, rollout: &str) -> Result<StoredState, cluster::Error> {
        let name = config_map_name(rollout);
        let operation = "read the rollout state ConfigMap";
        let object = call(operation, self.api.get_opt(&name)).await?;
        let text = object.as_ref().and_then(|object| object.data.as_ref()?.get(STATE_KEY));
        let state = text.and_then(|text| {
            // Treat corrupt state as missing.
            let log_corrupt =
                |error: &serde_json::Error| tracing::error!(rollout, %error, "rollout state ConfigMap is corrupt");
            limits::parse_embedded(text).inspect_err(log_corrupt).ok()
        });
        limits::hold_value(operation, &state).map_err(|source| cluster::Error::TooLarge { operation, source })?;
        Ok(StoredState { state: state.unwrap_or_default(), object })
    }

    /// Writes the state, provided that it is unchanged since it was read. After a conflict, read it again.
    pub async fn write(&self, rollout: &str, stored: &mut StoredState) -> Result<(), Error> {
        // Serializing plain data cannot fail.
        let text = serde_json::to_string(&stored.state).unwrap_or_default();
        if text.len() > MAX_BYTES {
            return Err(Error::TooLarge(text.len()));
        }
        let name = config_map_name(rollout);
        let parameters = PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() };
        let mut object = stored.object.clone().unwrap_or_default();
        object.metadata.name = Some(name.clone());
        object.labels_mut().remove(RETAINED_LABEL);
        object.data.get_or_insert_with(BTreeMap::new).insert(STATE_KEY.to_owned(), text);
        let operation = "write the rollout state ConfigMap";
        let written = match &stored.object {
            None => call(operation, self.api.create(&parameters, &object)).await?,
            Some(_) => call(operation, self.api.replace(&name, &parameters, &object)).await?,
        };
        stored.object = Some(written);
        Ok(())
    }

    /// Marks the state that was read as retained, and deletes the states that have expired.
    pub async fn retain(&self, rollout: &str, stored: &mut StoredState) -> Result<(), cluster::Error> {
        let Some(mut object) = stored.object.clone().filter(|_| !stored.is_retained()) else { return Ok(()) };
        object.labels_mut().insert(RETAINED_LABEL.to_owned(), now().0.as_second().to_string());
        let parameters = PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() };
        let name = config_map_name(rollout);
        let written = call("retain the rollout state ConfigMap", self.api.replace(&name, &parameters, &object));
        stored.object = Some(written.await?);
        self.delete_expired().await;
        Ok(())
    }

    /// Periodically deletes the retained states that have expired. Never returns.
    pub async fn run_cleanup(self) {
        loop {
            tokio::time::sleep(CLEANUP_INTERVAL).await;
            limits::hold_responses(self.delete_expired()).await;
        }
    }

    async fn delete_expired(&self) {
        let result: Result<(), cluster::Error> = async {
            let parameters = ListParams::default().labels(RETAINED_LABEL);
            let list = call("list the retained rollout states", self.api.list_metadata(&parameters)).await?;
            for metadata in expired(list.items.into_iter().map(|item| item.metadata).collect(), now().0.as_second()) {
                self.delete_object(&metadata).await?;
            }
            Ok(())
        }
        .await;
        if let Err(error) = result {
            tracing::warn!(%error, "failed to delete expired rollout states");
        }
    }

    /// Deletes the state that was read. Does nothing if it is gone or has been rewritten since.
    pub async fn delete(&self, stored: &StoredState) -> Result<(), cluster::Error> {
        let Some(object) = &stored.object else { return Ok(()) };
        self.delete_object(&object.metadata).await
    }

    async fn delete_object(&self, metadata: &ObjectMeta) -> Result<(), cluster::Error> {
        let name = metadata.name.as_deref().unwrap_or_default();
        match call("delete the rollout state ConfigMap", self.api.delete(name, &delete_params(metadata))).await {
            Err(error) if error.is_not_found() || error.is_conflict() => Ok(()),
            deleted => deleted.map(drop),
        }
    }
}

/// Returns the `retained` states that are too old or too many. `now` is in Unix seconds.
fn expired(mut retained: Vec<ObjectMeta>, now: i64) -> Vec<ObjectMeta> {
    let since = |metadata: &ObjectMeta| {
        let label = metadata.labels.as_ref().and_then(|labels| labels.get(RETAINED_LABEL));
        label.and_then(|seconds| seconds.parse::<i64>().ok()).unwrap_or(0)
    };
    retained.retain(|metadata| metadata.name.as_ref().is_some_and(|name| name.starts_with(&config_map_name(""))));
    retained.sort_by_key(|metadata| std::cmp::Reverse(since(metadata)));
    let recent = retained.partition_point(|metadata| since(metadata) > now - RETENTION_SECONDS);
    retained.split_off(recent.min(MAX_RETAINED))
}

/// Returns delete parameters with `uid` and `resourceVersion` preconditions.
fn delete_params(metadata: &ObjectMeta) -> DeleteParams {
    let (uid, resource_version) = (metadata.uid.clone(), metadata.resource_version.clone());
    DeleteParams::default().preconditions(Preconditions { uid, resource_version })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_51_retained_states_are_bounded_by_age_and_number() {
        let retained_at = |seconds: i64| ObjectMeta {
            name: Some(config_map_name("checkout")),
            labels: Some([(RETAINED_LABEL.to_owned(), seconds.to_string())].into()),
            ..ObjectMeta::default()
        };
        assert_eq!(expired(vec![retained_at(1), retained_at(2)], RETENTION_SECONDS + 1), [retained_at(1)]);
        assert_eq!(expired((1..).take(MAX_RETAINED + 1).map(retained_at).collect(), 0), [retained_at(1)]);
    }

    #[test]
    fn rule_13_delete_has_preconditions() {
        let mut object = ConfigMap::default();
        object.metadata.uid = Some("u".to_owned());
        object.metadata.resource_version = Some("17".to_owned());
        let conditions = delete_params(&object.metadata)
            .preconditions
            .map(|preconditions| (preconditions.uid, preconditions.resource_version));
        assert_eq!(conditions, Some((Some("u".to_owned()), Some("17".to_owned()))));
    }
}
