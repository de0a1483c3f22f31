//! Persists the [`ManifestState`] of each rollout in a `ConfigMap` in the member cluster, with chunks if it is large.

use std::collections::BTreeMap;
use std::time::Duration;

use crds::{AGENT_MANAGER, DeletedRollout, UnreadableRecord, short_sha256, split_off_surplus};
use kube::api::{ListParams, ObjectMeta, PostParams};
use kube::{Api, Client, ResourceExt as _};

use super::{ManifestState, encoding};
use crate::cluster::chunks::{ChunkStore, Head};
use crate::cluster::{self, call, limits};
use crate::common::clock::now;

const STATE_KEY: &str = "state";
/// Maximum length of a state that is stored as readable JSON. This fits nearly all states of inline manifests.
const MAX_PLAIN_BYTES: usize = 512 * 1024;

/// The label of a state that outlives its rollout (rule 51). The value is the time of the withdrawal, in Unix seconds.
const RETAINED_LABEL: &str = "rollout.example.com/retained-since";
/// How long a state is retained, in seconds: the week in which a rollout can inherit it, and another for that rollout's
/// run to reach this member.
const RETENTION_SECONDS: i64 = 14 * 86_400;
/// The interval at which expired states are deleted. It is negligible compared to the retention.
const CLEANUP_INTERVAL: Duration = Duration::from_hours(1);

fn config_map_name(rollout: &str) -> String {
    format!("cluster-agent-manifests-{rollout}")
}

/// Returns the name under which a deleted rollout's state is stored once another rollout has its name. No assignment has
/// two dots in its name.
fn displaced_name(rollout: &str, uid: &str) -> String {
    format!("{rollout}.{}.deleted", short_sha256(uid))
}

/// An error from writing the state.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The state exceeds the size limits.
    #[error(
        "the rollback snapshot exceeds 40 MiB, or 15 MiB when compressed; split the objects across several rollouts"
    )]
    TooLarge,
    /// The API request failed or hit a conflict.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
}

/// A state as it was read. Writing it back fails if it was modified concurrently.
#[derive(Clone, Debug, Default)]
pub struct StoredState {
    /// The state. Empty if it was lost or never existed.
    pub state: ManifestState,
    head: Head,
}

impl StoredState {
    /// Returns true if the state is retained for a rollout that replaces a deleted one.
    pub fn is_retained(&self) -> bool {
        self.head.object.as_ref().is_some_and(|object| object.labels().contains_key(RETAINED_LABEL))
    }
}

/// Reads and writes the state of manifest rollouts.
#[derive(Clone, Debug)]
pub struct StateStore {
    chunks: ChunkStore,
    namespace: String,
}

impl StateStore {
    /// Creates a store in this namespace.
    pub fn new(client: Client, namespace: &str) -> Self {
        Self { chunks: ChunkStore(Api::namespaced(client, namespace)), namespace: namespace.to_owned() }
    }

    /// Returns the display name of a rollout's state `ConfigMap`.
    pub fn location(&self, rollout: &str) -> String {
        format!("ConfigMap {}/{}", self.namespace, config_map_name(rollout))
    }

    /// Reads a rollout's state with a quorum read.
    pub async fn read(&self, rollout: &str) -> Result<StoredState, cluster::Error> {
        self.load(self.read_head(rollout).await?).await
    }

    /// Reads the state that a deleted rollout has left, whoever has its name now.
    pub async fn read_deleted(&self, deleted: &DeletedRollout) -> Result<Option<ManifestState>, cluster::Error> {
        for name in [deleted.name.clone(), displaced_name(&deleted.name, &deleted.uid)] {
            let state = self.read(&name).await?.state;
            if state.rollout_uid == deleted.uid {
                return Ok(Some(state));
            }
        }
        Ok(None)
    }

    /// Retains a copy of a deleted rollout's state, before another rollout with its name overwrites it.
    pub async fn displace(&self, rollout: &str, state: &ManifestState) -> Result<(), Error> {
        let name = displaced_name(rollout, &state.rollout_uid);
        let mut copy = StoredState { state: state.clone(), head: self.read_head(&name).await? };
        if copy.head.object.is_none() {
            self.write(&mut copy).await?;
        }
        Ok(self.retain(&name, &mut copy).await?)
    }

    /// Reads the head of a rollout's state with a quorum read.
    pub async fn read_head(&self, rollout: &str) -> Result<Head, cluster::Error> {
        self.chunks.read_head(config_map_name(rollout)).await
    }

    /// Reads the head of the rollout that is being reconciled, unless its previous pass has just done so.
    pub async fn read_own_head(&self, rollout: &str) -> Result<Head, cluster::Error> {
        self.chunks.read_own_head(config_map_name(rollout)).await
    }

    /// Reads the state that a head contains or references. Fails if it is damaged.
    pub async fn load(&self, head: Head) -> Result<StoredState, cluster::Error> {
        let Some(object) = &head.object else { return Ok(StoredState { state: ManifestState::default(), head }) };
        let parsed = match self.chunks.read_chunks(&head).await? {
            Some(bytes) => encoding::decompress(&bytes),
            None => match head.get(STATE_KEY) {
                Some(text) => limits::parse_embedded(text).map_err(Into::into),
                None => Err(std::io::Error::other("its state or one of its chunks is missing or altered")),
            },
        };
        let state =
            parsed.map_err(|error| cluster::Error::unreadable_config_map(object, UnreadableRecord::damaged(&error)))?;
        let operation = "load the rollout state";
        limits::hold_bytes(operation, encoding::json_len(&state))
            .map_err(|source| cluster::Error::TooLarge { operation, source })?;
        Ok(StoredState { state, head })
    }

    /// Writes the state, provided that it is unchanged since it was read. After a conflict, read it again.
    pub async fn write(&self, StoredState { state, head }: &mut StoredState) -> Result<(), Error> {
        let (data, bytes) = if encoding::json_len(state) <= MAX_PLAIN_BYTES {
            // Serializing plain data cannot fail.
            ([(STATE_KEY.to_owned(), serde_json::to_string(state).unwrap_or_default())].into(), Vec::new())
        } else {
            (BTreeMap::new(), encoding::compress(state).ok_or(Error::TooLarge)?)
        };
        if let Some(object) = &mut head.object {
            object.labels_mut().remove(RETAINED_LABEL);
        }
        Ok(self.chunks.write(head, data, &bytes).await?)
    }

    /// Marks the state that was read as retained, and deletes the states that have expired.
    pub async fn retain(&self, rollout: &str, stored: &mut StoredState) -> Result<(), cluster::Error> {
        if stored.is_retained() {
            return Ok(());
        }
        let Some(mut object) = stored.head.object.clone() else { return Ok(()) };
        object.labels_mut().insert(RETAINED_LABEL.to_owned(), now().0.as_second().to_string());
        let parameters = PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() };
        let name = config_map_name(rollout);
        let written = call("retain the rollout state ConfigMap", self.chunks.0.replace(&name, &parameters, &object));
        stored.head.object = Some(written.await?);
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
            let list = call("list the retained rollout states", self.chunks.0.list_metadata(&parameters)).await?;
            for metadata in expired(list.items.into_iter().map(|item| item.metadata).collect(), now().0.as_second()) {
                self.chunks.delete(&metadata.into()).await?;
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
        self.chunks.delete(&stored.head).await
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
    let mut expired = retained.split_off(recent);
    // The roles of teams grant names.
    expired.extend(split_off_surplus(&mut retained, |metadata| {
        metadata.name.as_ref()?.split('.').next().map(str::to_owned)
    }));
    expired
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
        assert_eq!(expired((1..).take(257).map(retained_at).collect(), 0), [retained_at(1)]);
    }
}
