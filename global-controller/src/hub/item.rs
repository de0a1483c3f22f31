//! One object of a list or a watch, as the hub's API server sends it.
//!
//! Each is parsed by itself, so one that can't be read is a matter of that object alone. (kube's `DeserializeGuard`
//! parses all of an object before it looks at the metadata, and fails with one that nests too deep.)

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Resource;
use kube::api::ObjectMeta;
use rollout_core::{Concern, Problem};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_path_to_error::Segment;

/// Parts of a path that a problem names: as many as `spec.overrides[0].jsonPatch[0].value` has. Those below may be
/// without end.
const MAX_SEGMENTS: usize = 6;
/// Characters of a problem's field, and of its message: keys and values of an object may be as long as the object.
const MAX_CHARS: usize = 200;

/// An object of which the metadata is read, and nothing else yet.
pub(crate) struct Item {
    /// The metadata by which the object is named, patched and deleted.
    pub metadata: ObjectMeta,
    json: Box<RawValue>,
}

/// The parts of an object that can be read whatever the others are: serde skips those without looking into them.
#[derive(Deserialize)]
struct Parts<'a> {
    #[serde(borrow)]
    metadata: &'a RawValue,
    #[serde(borrow, default)]
    spec: Option<&'a RawValue>,
    #[serde(borrow, default)]
    status: Option<&'a RawValue>,
}

/// Metadata that the API server itself writes or checks. `managedFields`, which is left out, nests as deep as people
/// like.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    name: String,
    uid: String,
    resource_version: String,
    generation: Option<i64>,
    creation_timestamp: Option<Time>,
    deletion_timestamp: Option<Time>,
    finalizers: Option<Vec<String>>,
    labels: Option<BTreeMap<String, String>>,
}

impl Item {
    /// Reads the metadata; that fails only where the sender is no API server.
    pub fn of(json: Box<RawValue>) -> Result<Self, serde_json::Error> {
        let parts: Parts<'_> = serde_json::from_str(json.get())?;
        let metadata: Metadata = serde_json::from_str(parts.metadata.get())?;
        let metadata = ObjectMeta {
            name: Some(metadata.name),
            uid: Some(metadata.uid),
            resource_version: Some(metadata.resource_version),
            generation: metadata.generation,
            creation_timestamp: metadata.creation_timestamp,
            deletion_timestamp: metadata.deletion_timestamp,
            finalizers: metadata.finalizers,
            labels: metadata.labels,
            ..ObjectMeta::default()
        };
        Ok(Self { metadata, json })
    }

    /// The object, with no more metadata than the item has: `managedFields` and kubectl's annotation take more memory
    /// than all the rest, and nobody reads them. The problem names the field that can't be read.
    pub fn parse<T: DeserializeOwned + Resource>(&self) -> Result<T, Problem> {
        let mut json = serde_json::Deserializer::from_str(self.json.get());
        let mut object: T = serde_path_to_error::deserialize(&mut json).map_err(|error| problem(&error))?;
        object.meta_mut().clone_from(&self.metadata);
        Ok(object)
    }

    /// The status alone; none where there is none, or none that can be read.
    pub fn status<T: DeserializeOwned>(&self) -> Option<T> {
        let parts: Parts<'_> = serde_json::from_str(self.json.get()).ok()?;
        serde_json::from_str(parts.status?.get()).ok()
    }

    /// The specification as it is written.
    pub fn spec(&self) -> &str {
        let parts: Option<Parts<'_>> = serde_json::from_str(self.json.get()).ok();
        parts.and_then(|parts| parts.spec).map_or("", RawValue::get)
    }
}

fn problem(error: &serde_path_to_error::Error<serde_json::Error>) -> Problem {
    let mut field = String::new();
    for segment in error.path().iter().take(MAX_SEGMENTS) {
        if !field.is_empty() && !matches!(segment, Segment::Seq { .. }) {
            field.push('.');
        }
        field.push_str(&segment.to_string());
    }
    let why = error.inner().to_string();
    // Where in the JSON is of no use to somebody who wrote YAML.
    let why = why.rsplit_once(" at line ").map_or(why.as_str(), |(why, _)| why);
    let (value, message) = if why == "recursion limit exceeded" {
        ("more than 100 levels".to_owned(), "must have at most 64 levels: nobody can read it otherwise".to_owned())
    } else {
        (String::new(), format!("can't be read by this version of the controller: {}", bounded(why)))
    };
    Problem { field: bounded(&field), value, message, concern: Concern::Field }
}

fn bounded(text: &str) -> String {
    text.chars().take(MAX_CHARS).collect()
}

#[cfg(test)]
#[path = "item_test.rs"]
mod tests;
