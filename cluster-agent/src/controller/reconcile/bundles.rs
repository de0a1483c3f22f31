//! Fetches manifests from the hub, and keeps them in the member (ADR 16).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use crds::{BundleError, BundleRequest, ManifestBundle, Manifests, short_sha256};

use super::slots::{Lane, Slots};
use crate::apply::errors::Error;
use crate::cluster::assignment::BundledObjects;
use crate::cluster::assignment_cache::{AssignmentCache, object_id};
use crate::cluster::chunks::{ChunkStore, Head};
use crate::cluster::{self, limits};
use crate::common::logging::with_causes;
use crate::common::packed::PackedJson;
use crate::hub::HubClient;

/// The key of the [`BundleRequest::content_id`] in the head.
const CONTENT_KEY: &str = "content";
/// The key of the length of all objects as JSON.
const JSON_BYTES_KEY: &str = "jsonBytes";
/// The key of the space-separated [`object_id`] of each object.
const OBJECTS_KEY: &str = "objects";
/// The key of a small bundle in base64. Without chunks, each reconcile saves a request, and each revision five.
const BUNDLE_KEY: &str = "bundle";
/// The key of the hash of that text.
const BUNDLE_HASH_KEY: &str = "bundleHash";

/// Stores the latest bundle of each rollout.
pub struct BundleStore {
    /// The `ConfigMap`s of the agent.
    pub chunks: ChunkStore,
    /// The client for the hub's controller replicas.
    pub hub: Arc<HubClient>,
    /// The local assignments, which learn from this store which objects they include.
    pub cache: Arc<AssignmentCache>,
}

impl BundleStore {
    /// Returns the head of the requested bundle, after fetching and storing the bundle if necessary.
    pub async fn ensure(&self, request: &BundleRequest, slots: &Slots) -> Result<Head, Error> {
        let mut head = self.chunks.read_own_head(head_name(&request.rollout)).await?;
        if !is_requested(&head, request) {
            let slot = slots.acquire(Lane::Download).await;
            let (mut data, bundle) = slot.run(self.download(request)).await?;
            let mut bytes = bundle.as_bytes();
            if bytes.len() <= Manifests::MAX_INLINE_BYTES {
                // A slow member must not delay the small payloads of the others.
                drop(slot);
                let text = BASE64_STANDARD.encode(std::mem::take(&mut bytes));
                data.extend([(BUNDLE_HASH_KEY.to_owned(), short_sha256(&text)), (BUNDLE_KEY.to_owned(), text)]);
            }
            self.chunks.write(&mut head, data, bytes).await.map_err(Error::BundleWrite)?;
        }
        self.cache.index_bundle(request, object_ids(&head));
        Ok(head)
    }

    /// Returns the data of the head, and the bundle.
    async fn download(&self, request: &BundleRequest) -> Result<(BTreeMap<String, String>, ManifestBundle), Error> {
        let bytes = self.hub.fetch_bundle(request).await.map_err(|error| match error {
            crate::hub::Error::Status { reason, .. } => Error::Bundle(reason),
            error => unavailable(error),
        })?;
        let bundle = ManifestBundle::from_bytes(&bytes).map_err(unavailable)?;
        drop(bytes);
        let objects = unpack(&bundle).map_err(unavailable)?;
        let ids: Vec<String> = objects.iter().map(|(object, _)| object_id(object).to_string()).collect();
        let json_bytes: usize = objects.iter().map(|(_, manifest)| manifest.json_len()).sum();
        drop(objects);
        let data = [
            (CONTENT_KEY, request.content_id()),
            (JSON_BYTES_KEY, json_bytes.to_string()),
            (OBJECTS_KEY, ids.join(" ")),
        ];
        let data = data.map(|(key, value)| (key.to_owned(), value)).into();
        tracing::info!(rollout = request.rollout, objects = ids.len(), json_bytes, "fetched manifests from the hub");
        Ok((data, bundle))
    }

    /// Reads the objects of a stored bundle. A damaged bundle is deleted, so that the next reconcile fetches it again.
    pub async fn load(&self, head: &Head) -> Result<BundledObjects, Error> {
        let operation = "load the stored manifests";
        let bytes = match head.get(BUNDLE_KEY) {
            Some(text) if head.get(BUNDLE_HASH_KEY) == Some(&short_sha256(text)) => BASE64_STANDARD.decode(text).ok(),
            _ => self.chunks.read_chunks(head).await?,
        };
        let Some(objects) = bytes.and_then(|bytes| unpack(&ManifestBundle::from_bytes(&bytes).ok()?).ok()) else {
            self.chunks.delete(head).await?;
            return Err(Error::BundleDamaged);
        };
        let json_bytes = objects.iter().map(|(_, manifest)| manifest.json_len()).sum();
        limits::hold_bytes(operation, json_bytes).map_err(|source| cluster::Error::TooLarge { operation, source })?;
        Ok(objects)
    }

    /// Records in the cache which objects the stored bundles include, so that no rollout prunes an object of another one that
    /// this process has not reconciled yet.
    pub async fn index_all(&self) -> Result<(), cluster::Error> {
        for request in self.cache.unindexed_bundles() {
            let head = limits::hold_responses(self.read_head(&request.rollout)).await?;
            let ids = if is_requested(&head, &request) { object_ids(&head) } else { BTreeSet::new() };
            self.cache.index_bundle(&request, ids);
        }
        Ok(())
    }

    /// Deletes the bundle of a rollout, if there is one.
    pub async fn delete(&self, rollout: &str) -> Result<(), cluster::Error> {
        self.chunks.delete(&self.read_head(rollout).await?).await
    }

    async fn read_head(&self, rollout: &str) -> Result<Head, cluster::Error> {
        self.chunks.read_head(head_name(rollout)).await
    }
}

fn head_name(rollout: &str) -> String {
    format!("cluster-agent-bundle-{rollout}")
}

/// Returns true if a stored bundle exceeds the limits of inline manifests.
pub fn is_large(head: &Head) -> bool {
    let json_bytes = head.get(JSON_BYTES_KEY).and_then(|bytes| bytes.parse::<usize>().ok());
    json_bytes.is_none_or(|bytes| bytes > Manifests::MAX_INLINE_BYTES)
        || object_ids(head).len() > Manifests::MAX_INLINE_OBJECTS
}

fn is_requested(head: &Head, request: &BundleRequest) -> bool {
    head.get(CONTENT_KEY) == Some(&request.content_id())
}

fn object_ids(head: &Head) -> BTreeSet<u64> {
    let ids = head.get(OBJECTS_KEY).unwrap_or_default().split(' ');
    ids.take(ManifestBundle::MAX_OBJECTS).filter_map(|id| id.parse().ok()).collect()
}

fn unpack(bundle: &ManifestBundle) -> Result<BundledObjects, BundleError> {
    bundle
        .manifests()
        .map(|manifest| manifest.map(|manifest| (manifest.object(), PackedJson::new(manifest.0))))
        .collect()
}

fn unavailable(error: impl std::error::Error + 'static) -> Error {
    Error::Bundle(with_causes(&error))
}
