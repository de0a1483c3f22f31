//! Renders the bundles that agents fetch. The store holds the manifests only once per payload.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{FullPayload, ManifestBundle, Revision, RolloutAssignmentSpec};
use parking_lot::Mutex;
use rollout_core::manifests::render_object;
use store::{ReadError, Store};

use crate::cache::mirror::Mirror;
use crate::common::fair_pool::{FairPool, NamedSemaphores};
use crate::common::records::{decode, to_json};
use crate::common::{bundles, keys};

/// Maximum memory of the cached payloads, in bytes. A wave requests the same payload many times. This holds three of the
/// largest payloads, or hundreds of typical ones.
const MAX_CACHED_BYTES: usize = 32 * 1024 * 1024;
/// Maximum size of the cached bundles, in bytes. This holds eight of the largest.
const MAX_RENDERED_BYTES: usize = 32 * 1024 * 1024;

/// Read-through cache of the payloads in the store.
pub(crate) struct PayloadCache {
    store: Store,
    /// Recently read payloads. Payloads are immutable, so entries never go stale. A payload with missing manifests is
    /// not cached, because it may be rewritten with them.
    cache: Mutex<CachedPayloads>,
    /// Parses and patches manifests. Rollouts take turns.
    pool: FairPool,
    rendered: Mutex<RenderedManifests>,
    /// One permit per rollout, so that the members of a wave wait for one rendering.
    rendering: NamedSemaphores,
}

#[derive(Default)]
struct RenderedManifests {
    /// By rollout UID, revision, variant and overrides.
    entries: BTreeMap<(String, Revision, String, Vec<i32>), Option<ManifestBundle>>,
    bytes: usize,
}

/// Renders the manifests for the members with the same variant and overrides. `artifact` is `None` for inline manifests.
fn build_bundle(
    full: &FullPayload,
    artifact: Option<&ManifestBundle>,
    variant: &str,
    for_member: &[i32],
) -> anyhow::Result<ManifestBundle> {
    let manifests =
        full.manifests.iter().cloned().map(Ok).chain(artifact.into_iter().flat_map(ManifestBundle::manifests));
    let objects =
        manifests.map(|manifest| anyhow::Ok(render_object(manifest?, variant, &full.payload.overrides, for_member)?));
    ManifestBundle::build(objects.filter_map(Result::transpose))
}

#[derive(Default)]
struct CachedPayloads {
    payloads: BTreeMap<(String, Revision), Arc<FullPayload>>,
    /// The memory that the payloads take, in bytes.
    bytes: usize,
}

impl PayloadCache {
    pub fn new(store: Store) -> Self {
        Self {
            store,
            cache: Mutex::default(),
            pool: FairPool::default(),
            rendered: Mutex::default(),
            rendering: NamedSemaphores::new(1),
        }
    }

    /// Returns the stored payload of a rollout revision, including its manifests.
    pub async fn get(&self, uid: &str, revision: &Revision) -> Result<Option<Arc<FullPayload>>, ReadError> {
        let cache_key = (uid.to_owned(), revision.clone());
        if let Some(cached) = self.cache.lock().payloads.get(&cache_key) {
            return Ok(Some(Arc::clone(cached)));
        }
        let key = keys::payload(uid, revision);
        let Some(stored) = self.store.get(&key).await? else { return Ok(None) };
        let parse = move || {
            let json = to_json(&stored.value);
            (crds::parsed_size(&json), decode::<FullPayload>(&key, &json))
        };
        let (bytes, payload) = self.pool.run(&[uid], parse).await;
        let payload = payload.map(Arc::new);
        if let Some(payload) = payload.as_ref().filter(|payload| payload.is_complete()) {
            let mut cache = self.cache.lock();
            // Concurrent requests share one copy.
            if let Some(cached) = cache.payloads.get(&cache_key) {
                return Ok(Some(Arc::clone(cached)));
            }
            if cache.bytes.saturating_add(bytes) > MAX_CACHED_BYTES {
                *cache = CachedPayloads::default();
            }
            cache.bytes = cache.bytes.saturating_add(bytes);
            cache.payloads.insert(cache_key, Arc::clone(payload));
        }
        Ok(payload)
    }

    /// Returns the manifests of a variant of a revision with the given overrides applied and without excluded hooks, or
    /// `None` if they are not in the store.
    pub async fn render_bundle(
        &self,
        uid: &str,
        revision: &Revision,
        variant: &str,
        overrides: &[i32],
    ) -> Result<Option<ManifestBundle>, ReadError> {
        let key = (uid.to_owned(), revision.clone(), variant.to_owned(), overrides.to_vec());
        let cached = || self.rendered.lock().entries.get(&key).cloned();
        if let Some(rendering) = cached() {
            return Ok(rendering);
        }
        let _permit = self.rendering.get(uid).acquire_owned().await;
        if let Some(rendering) = cached() {
            return Ok(rendering);
        }
        let Some((full, bundle)) = self.get_with_bundle(uid, revision).await? else {
            tracing::warn!(uid, %revision, "manifests of this revision are no longer available");
            return Ok(None);
        };
        let for_member = overrides.to_vec();
        let variant = variant.to_owned();
        let rendering =
            self.pool.run(&[uid], move || build_bundle(&full, bundle.as_ref(), &variant, &for_member)).await;
        // Overrides were validated before the run started.
        let rendering =
            rendering.inspect_err(|error| tracing::error!(uid, %revision, %error, "failed to render manifests")).ok();
        let bytes = rendering.as_ref().map_or(0, |bundle| bundle.as_bytes().len()) + size_of_val(&key);
        let mut rendered = self.rendered.lock();
        if rendered.bytes + bytes > MAX_RENDERED_BYTES {
            *rendered = RenderedManifests::default();
        }
        rendered.bytes += bytes;
        rendered.entries.insert(key, rendering.clone());
        Ok(rendering)
    }

    /// Returns a stored payload and the manifests of its artifact, if it has one. Returns `None` if manifests are missing.
    pub async fn get_with_bundle(
        &self,
        uid: &str,
        revision: &Revision,
    ) -> Result<Option<(Arc<FullPayload>, Option<ManifestBundle>)>, ReadError> {
        let Some(full) = self.get(uid, revision).await?.filter(|full| full.is_complete()) else { return Ok(None) };
        let Some(artifact) = full.payload.artifact() else { return Ok(Some((full, None))) };
        Ok(bundles::read(&self.store, uid, &artifact.hash()).await?.map(|bundle| (full, Some(bundle))))
    }
}

/// Returns true if the member's agent supports the assignment. An agent below its API level would fail to parse it
/// and drop its stream, which also carries the assignments of all other rollouts (rule 49).
pub(crate) fn is_supported_by_agent(mirror: &Mirror, member: &str, assignment: &RolloutAssignmentSpec) -> bool {
    let info = mirror.member(member).and_then(|member| member.info.as_ref());
    info.is_none_or(|info| info.api_level >= assignment.api_level())
}

#[cfg(test)]
#[path = "manifests_test.rs"]
mod tests;
