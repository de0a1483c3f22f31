//! The `ConfigMap` that stores the marks ([`HighWaterMarks`]): the highest assignment fence seen for each target.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{AGENT_MANAGER, FENCES_CONFIG_MAP, FENCES_KEY, RECORD_FORMAT, RECORD_FORMAT_KEY};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::PostParams;
use kube::{Api, Client};
use parking_lot::Mutex;

use super::high_water_marks::HighWaterMarks;
use crate::cluster::chunks::check_format;
use crate::cluster::{Error, call, limits};

/// The memory up to which the `ConfigMap` is kept between requests. It fits 2,000 typical marks.
const MAX_KEPT_BYTES: usize = 512 * 1024;

/// The marks as they were read. Writing them back fails if they have changed in the meantime.
#[derive(Clone, Debug)]
pub struct StoredMarks {
    /// The marks, or `None` if they were lost or never existed.
    pub marks: Option<HighWaterMarks>,
    object: Option<ConfigMap>,
}

impl StoredMarks {
    fn version(&self) -> Option<&String> {
        self.object.as_ref()?.metadata.resource_version.as_ref()
    }
}

/// The latest marks that this process has read or written. An earlier version never replaces them.
#[derive(Debug, Default)]
struct LastSeen {
    stored: Option<Arc<StoredMarks>>,
    /// The number of finished requests.
    responses: u64,
}

impl LastSeen {
    /// Records the result of a request that was sent after `responses_before` others had finished.
    fn record(&mut self, responses_before: u64, result: Option<&StoredMarks>) {
        // Of two overlapping requests, either can have the later version.
        let is_ordered = self.responses == responses_before;
        let known_version = self.stored.as_ref().and_then(|known| known.version());
        let latest = result.filter(|stored| is_ordered || stored.version() == known_version);
        let kept = latest.filter(|stored| limits::value_size(&stored.object) <= MAX_KEPT_BYTES);
        self.stored = kept.cloned().map(Arc::new);
        self.responses += 1;
    }
}

/// Reads and writes the marks. Clones share what they have seen.
#[derive(Clone, Debug)]
pub struct FenceStore {
    api: Api<ConfigMap>,
    last_seen: Arc<Mutex<LastSeen>>,
}

impl FenceStore {
    /// Creates a store for the marks in the given namespace.
    pub fn new(client: Client, namespace: &str) -> Self {
        Self { api: Api::namespaced(client, namespace), last_seen: Arc::default() }
    }

    /// Returns the marks that this process has last read or written, without a request. Another pod may have raised
    /// them since.
    pub fn last_seen(&self) -> Option<Arc<StoredMarks>> {
        self.last_seen.lock().stored.clone()
    }

    /// Reads the marks with a quorum read. Fails if they have a newer format.
    pub async fn read(&self) -> Result<StoredMarks, Error> {
        self.track(self.get()).await
    }

    /// Replaces the marks that were read as `stored_marks`. On a conflict, the caller must read them again.
    pub async fn write(&self, stored_marks: StoredMarks, marks: &HighWaterMarks) -> Result<(), Error> {
        self.track(self.put(stored_marks, marks)).await.map(drop)
    }

    async fn track(&self, request: impl Future<Output = Result<StoredMarks, Error>>) -> Result<StoredMarks, Error> {
        let responses_before = self.last_seen.lock().responses;
        let result = request.await;
        self.last_seen.lock().record(responses_before, result.as_ref().ok());
        result
    }

    async fn get(&self) -> Result<StoredMarks, Error> {
        let read = call("read the fences ConfigMap", self.api.get_opt(FENCES_CONFIG_MAP));
        let object = limits::hold_responses(read).await?;
        object.iter().try_for_each(check_format)?;
        let text = object.as_ref().and_then(|object| object.data.as_ref()?.get(FENCES_KEY));
        let marks = text.and_then(|text| {
            // Corrupt marks are treated as lost, and the hub's full list rebuilds them.
            limits::parse_embedded(text)
                .inspect_err(|error| tracing::error!(%error, "fences ConfigMap is corrupt"))
                .ok()
        });
        Ok(StoredMarks { marks, object })
    }

    async fn put(&self, stored_marks: StoredMarks, marks: &HighWaterMarks) -> Result<StoredMarks, Error> {
        // The marks contain only strings and numbers, so serialization cannot fail.
        let text = serde_json::to_string(marks).unwrap_or_default();
        let parameters = PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() };
        let is_new = stored_marks.object.is_none();
        let mut object = stored_marks.object.unwrap_or_default();
        object.metadata.name = Some(FENCES_CONFIG_MAP.to_owned());
        let data = object.data.get_or_insert_with(BTreeMap::new);
        data.insert(FENCES_KEY.to_owned(), text);
        data.insert(RECORD_FORMAT_KEY.to_owned(), RECORD_FORMAT.to_string());
        let written = if is_new {
            call("create the fences ConfigMap", self.api.create(&parameters, &object)).await?
        } else {
            call("update the fences ConfigMap", self.api.replace(FENCES_CONFIG_MAP, &parameters, &object)).await?
        };
        Ok(StoredMarks { marks: Some(marks.clone()), object: Some(written) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(version: &str) -> StoredMarks {
        let mut object = ConfigMap::default();
        object.metadata.resource_version = Some(version.to_owned());
        StoredMarks { marks: None, object: Some(object) }
    }

    #[test]
    fn rule_16_late_response_does_not_bring_back_earlier_marks() {
        for (late, is_kept) in [(Some(stored("1")), false), (Some(stored("2")), true), (None, false)] {
            let mut last_seen = LastSeen::default();
            last_seen.record(0, Some(&stored("2")));
            last_seen.record(0, late.as_ref());
            assert_eq!(last_seen.stored.is_some(), is_kept, "{late:?}");
        }
    }
}
