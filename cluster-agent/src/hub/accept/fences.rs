//! The `ConfigMap` that stores the marks ([`HighWaterMarks`]): the highest assignment fence seen for each target.

use std::collections::BTreeMap;

use crds::{AGENT_MANAGER, FENCES_CONFIG_MAP, FENCES_KEY, RECORD_FORMAT, RECORD_FORMAT_KEY};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::PostParams;
use kube::{Api, Client};

use super::high_water_marks::HighWaterMarks;
use crate::cluster::chunks::check_format;
use crate::cluster::{Error, call, limits};

/// The marks as they were read. Writing them back fails if they have changed in the meantime.
#[derive(Debug)]
pub struct StoredMarks {
    /// The marks, or `None` if they were lost or never existed.
    pub marks: Option<HighWaterMarks>,
    object: Option<ConfigMap>,
}

/// Reads and writes the marks.
#[derive(Clone, Debug)]
pub struct FenceStore {
    api: Api<ConfigMap>,
}

impl FenceStore {
    /// Creates a store for the marks in the given namespace.
    pub fn new(client: Client, namespace: &str) -> Self {
        Self { api: Api::namespaced(client, namespace) }
    }

    /// Reads the marks with a quorum read. Fails if they have a newer format.
    pub async fn read(&self) -> Result<StoredMarks, Error> {
        // A reconcile reads the marks before each write and does not keep them.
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

    /// Replaces the marks that were read as `stored_marks`. On a conflict, the caller must read them again.
    pub async fn write(&self, stored_marks: StoredMarks, marks: &HighWaterMarks) -> Result<(), Error> {
        // The marks contain only strings and numbers, so serialization cannot fail.
        let text = serde_json::to_string(marks).unwrap_or_default();
        let parameters = PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() };
        let is_new = stored_marks.object.is_none();
        let mut object = stored_marks.object.unwrap_or_default();
        object.metadata.name = Some(FENCES_CONFIG_MAP.to_owned());
        let data = object.data.get_or_insert_with(BTreeMap::new);
        data.insert(FENCES_KEY.to_owned(), text);
        data.insert(RECORD_FORMAT_KEY.to_owned(), RECORD_FORMAT.to_string());
        if is_new {
            call("create the fences ConfigMap", self.api.create(&parameters, &object)).await.map(drop)
        } else {
            call("update the fences ConfigMap", self.api.replace(FENCES_CONFIG_MAP, &parameters, &object))
                .await
                .map(drop)
        }
    }
}
