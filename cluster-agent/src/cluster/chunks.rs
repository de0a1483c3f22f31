//! Stores data that can exceed the size of one `ConfigMap` (ADR 16).
//!
//! A *head* is a `ConfigMap` with a fixed name. It can reference *chunks*, which are immutable `ConfigMap`s. A write
//! creates new chunks, replaces the head with a `resourceVersion` precondition, and then deletes all older chunks. After
//! a crash at any point, the head references complete data, and the next write or deletion removes what is left over.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use crds::{AGENT_MANAGER, RECORD_FORMAT, RECORD_FORMAT_KEY, short_sha256};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DeleteParams, ListParams, ObjectMeta, PostParams, Preconditions};
use kube::{Api, ResourceExt as _};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::limits::{self, MIB};
use super::response_cache::{self, Key};
use super::{Error, call, call_mutation};

/// The size of a chunk. It takes 1 MiB in a request.
const CHUNK_BYTES: usize = 768 * 1024;
/// The maximum size of all chunks of a head. A snapshot can hold the objects of several bundles of 4 MiB.
pub const MAX_BYTES: usize = 15 * MIB;
const CHUNK_PREFIX: &str = "cluster-agent-chunk-";
/// The label of a chunk. The value is a hash of the name of its head.
const CHUNK_OF_LABEL: &str = "rollout.example.com/chunk-of";
/// The key of the [`Index`] in a head.
const INDEX_KEY: &str = "chunks";
/// The key of the bytes in a chunk.
const CHUNK_KEY: &str = "chunk";

/// The reference from a head to its chunks.
#[derive(Debug, Serialize, Deserialize)]
struct Index {
    id: String,
    bytes: usize,
    sha256: String,
}

impl Index {
    fn names(&self) -> Vec<String> {
        (0..self.bytes.div_ceil(CHUNK_BYTES)).map(|number| format!("{CHUNK_PREFIX}{}-{number}", self.id)).collect()
    }
}

/// A head as it was read.
#[derive(Clone, Debug, Default)]
pub struct Head {
    name: String,
    /// The `ConfigMap`, if it exists.
    pub object: Option<ConfigMap>,
}

impl Head {
    /// Returns the value of a key in the head itself.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.object.as_ref()?.data.as_ref()?.get(key).map(String::as_str)
    }

    /// Returns true if the head references chunks.
    pub fn has_chunks(&self) -> bool {
        self.get(INDEX_KEY).is_some()
    }

    fn index(&self) -> Option<Index> {
        let is_valid = |index: &Index| index.bytes <= MAX_BYTES && crds::is_dns_label(&index.id);
        serde_json::from_str(self.get(INDEX_KEY)?).ok().filter(is_valid)
    }

    fn version(&self) -> String {
        self.object.as_ref().and_then(kube::ResourceExt::resource_version).unwrap_or_default()
    }
}

impl From<ObjectMeta> for Head {
    fn from(metadata: ObjectMeta) -> Self {
        let object = ConfigMap { metadata, ..ConfigMap::default() };
        Self { name: object.name_any(), object: Some(object) }
    }
}

/// Reads and writes heads and their chunks in the agent's namespace.
#[derive(Clone, Debug)]
pub struct ChunkStore(pub Api<ConfigMap>);

impl ChunkStore {
    /// Reads a head with a quorum read. Fails if it has a newer format.
    pub async fn read_head(&self, name: String) -> Result<Head, Error> {
        let object = call("read the rollout state ConfigMap", self.0.get_opt(&name)).await?;
        object.iter().try_for_each(check_format)?;
        Ok(Head { name, object })
    }

    /// Like [`Self::read_head`], but the head can come from the [`response_cache`]. Use this only for a head that no
    /// other rollout's reconcile writes.
    pub async fn read_own_head(&self, name: String) -> Result<Head, Error> {
        let key = Key::Head(name.clone());
        if let Some(object) = response_cache::recall(&key) {
            return Ok(Head { name, object });
        }
        self.read_head(name).await.inspect(|head| response_cache::remember(key, &head.object))
    }

    /// Reads the chunks of a head. Returns `None` if there are none, or if one is lost or corrupt.
    ///
    /// # Errors
    ///
    /// Returns a conflict if the chunks are gone because the head was replaced.
    pub async fn read_chunks(&self, head: &Head) -> Result<Option<Vec<u8>>, Error> {
        let Some(index) = head.index() else { return Ok(None) };
        let operation = "read a chunk ConfigMap";
        let mut bytes = Vec::with_capacity(index.bytes);
        for name in index.names() {
            // A chunk can take longer than other reads on the link to an agentless member.
            let chunk = limits::hold_packed(call_mutation(operation, self.0.get_opt(&name))).await?;
            let chunk = chunk.and_then(|chunk| chunk.binary_data?.remove(CHUNK_KEY)).unwrap_or_default().0;
            bytes.extend_from_slice(&chunk[..chunk.len().min(CHUNK_BYTES)]);
        }
        if digest(&bytes) == index.sha256 {
            return Ok(Some(bytes));
        }
        if self.read_head(head.name.clone()).await?.version() != head.version() {
            let message = format!("ConfigMap {} was modified concurrently", head.name);
            return Err(Error::Status { operation, code: 409, message, causes: Vec::new() });
        }
        tracing::error!(config_map = head.name, "a chunk is missing or corrupt");
        Ok(None)
    }

    /// Replaces the `data` of the head and the `bytes` in its chunks, at most [`MAX_BYTES`], provided that the head is
    /// unchanged since it was read.
    pub async fn write(&self, head: &mut Head, mut data: BTreeMap<String, String>, bytes: &[u8]) -> Result<(), Error> {
        let key = Key::Head(head.name.clone());
        response_cache::forget(&key);
        let sha256 = digest(bytes);
        let mut stale = Vec::new();
        let mut index = head.index().filter(|index| index.sha256 == sha256);
        if index.is_none() && (head.has_chunks() || !bytes.is_empty()) {
            // Once this write has changed the head, no writer of a chunk that already exists can succeed.
            stale = self.list_chunks(head).await?;
            // A retry reuses its chunks, and a later write never reuses chunks that this one deletes.
            let id = short_sha256(&format!("{} {} {sha256}", head.name, head.version()));
            let next = Index { id, bytes: bytes.len(), sha256 };
            for (name, chunk) in next.names().into_iter().zip(bytes.chunks(CHUNK_BYTES)) {
                stale.retain(|other| *other != name);
                limits::hold_responses(self.create_chunk(head, name, chunk)).await?;
            }
            index = Some(next).filter(|next| next.bytes > 0);
        }
        // Serializing plain data cannot fail.
        data.extend(index.map(|index| (INDEX_KEY.to_owned(), serde_json::to_string(&index).unwrap_or_default())));
        data.insert(RECORD_FORMAT_KEY.to_owned(), RECORD_FORMAT.to_string());
        let mut object = ConfigMap { data: Some(data), ..head.object.clone().unwrap_or_default() };
        object.metadata.name = Some(head.name.clone());
        let operation = "write the rollout state ConfigMap";
        let parameters = post_params();
        head.object = Some(match head.object {
            None => call(operation, self.0.create(&parameters, &object)).await?,
            Some(_) => call(operation, self.0.replace(&head.name, &parameters, &object)).await?,
        });
        response_cache::remember(key, &head.object);
        if let Err(error) = self.delete_chunks(stale).await {
            tracing::warn!(config_map = head.name, %error, "failed to delete old chunks; the next write retries");
        }
        Ok(())
    }

    /// Deletes a head and its chunks. Does nothing if the head has been rewritten since it was read.
    pub async fn delete(&self, head: &Head) -> Result<(), Error> {
        response_cache::forget(&Key::Head(head.name.clone()));
        let chunks = self.list_chunks(head).await?;
        if let Some(object) = &head.object {
            let uid = object.uid();
            let resource_version = object.resource_version();
            let parameters = DeleteParams::default().preconditions(Preconditions { uid, resource_version });
            match call("delete the rollout state ConfigMap", self.0.delete(&head.name, &parameters)).await {
                Err(error) if error.is_conflict() => return Ok(()),
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        } else if chunks.is_empty() || self.read_head(head.name.clone()).await?.object.is_some() {
            return Ok(());
        }
        self.delete_chunks(chunks).await
    }

    async fn create_chunk(&self, head: &Head, name: String, bytes: &[u8]) -> Result<(), Error> {
        let labels = Some([(CHUNK_OF_LABEL.to_owned(), short_sha256(&head.name))].into());
        let chunk = ConfigMap {
            metadata: ObjectMeta { name: Some(name), labels, ..ObjectMeta::default() },
            binary_data: Some([(CHUNK_KEY.to_owned(), ByteString(bytes.to_vec()))].into()),
            immutable: Some(true),
            data: None,
        };
        match call_mutation("create a chunk ConfigMap", self.0.create(&post_params(), &chunk)).await {
            // The admission of resource quotas also returns conflicts.
            Err(error) if error.is_conflict() => {
                call("read a chunk ConfigMap", self.0.get_metadata_opt(&chunk.name_any())).await?.map(drop).ok_or(error)
            }
            created => created.map(drop),
        }
    }

    async fn list_chunks(&self, head: &Head) -> Result<Vec<String>, Error> {
        let parameters = ListParams::default().labels(&format!("{CHUNK_OF_LABEL}={}", short_sha256(&head.name)));
        let list = call("list the chunk ConfigMaps", self.0.list_metadata(&parameters)).await?;
        Ok(list.into_iter().map(|chunk| chunk.name_any()).filter(|name| name.starts_with(CHUNK_PREFIX)).collect())
    }

    async fn delete_chunks(&self, names: Vec<String>) -> Result<(), Error> {
        for name in names {
            match call("delete a chunk ConfigMap", self.0.delete(&name, &DeleteParams::default())).await {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Fails if one of the agent's `ConfigMap`s has a newer format.
pub fn check_format(object: &ConfigMap) -> Result<(), Error> {
    let format = object.data.as_ref().and_then(|data| data.get(RECORD_FORMAT_KEY));
    crds::check_record_format(format.map(String::as_str)).map_err(|source| Error::unreadable_config_map(object, source))
}

fn digest(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(Sha256::digest(bytes))
}

fn post_params() -> PostParams {
    PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() }
}

#[cfg(test)]
#[path = "chunks_test.rs"]
mod tests;
