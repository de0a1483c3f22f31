//! Live objects together with their readiness. No I/O.

use std::sync::OnceLock;

use crds::{CanaryPods, ObjectRef};
use field_ownership::pod_canary::{has_borrowed_fields, without_canary};
use serde_json::Value;

use super::footprint::Footprint;
use super::readiness::Readiness;
use crate::cluster::objects::is_terminating;
use crate::common::packed::PackedJson;

/// A live object and its readiness.
#[derive(Clone, Debug, PartialEq)]
pub struct LiveObject {
    /// The object, including its managed fields, as it would be without a pod canary.
    pub value: PackedJson,
    /// The object's `metadata.uid`.
    pub uid: String,
    /// True if the object is being deleted.
    pub is_terminating: bool,
    /// The readiness of the object.
    pub readiness: Readiness,
    /// True if the object is ready although some pods run an older template.
    pub is_partial: bool,
    /// True if a pod canary has fields of the object to give back.
    pub has_borrowed_fields: bool,
    /// The pods of that canary.
    pub canary: Option<Box<CanaryPods>>,
    /// What the object deploys.
    pub footprint: Footprint,
    /// The workloads of a `HelmRelease`.
    pub workloads: LiveObjects,
    /// The first comparison with a desired state. A reconcile needs the same one many times.
    pub comparison: OnceLock<Comparison>,
}

/// The result of comparing a live object with a desired state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// The hash of the desired manifest, and that of its field set if it has one.
    pub desired: (String, Option<String>),
    /// The hash of the live values of the rollout's fields.
    pub fields_hash: String,
    /// True if the desired state consists of individual fields, and they have their values.
    pub fields_match: bool,
}

impl LiveObject {
    /// Packs an object.
    pub fn new(value: Value, readiness: Readiness) -> Self {
        Self {
            uid: value["metadata"]["uid"].as_str().unwrap_or_default().to_owned(),
            is_terminating: is_terminating(&value),
            has_borrowed_fields: has_borrowed_fields(&value),
            canary: None,
            value: PackedJson::new(without_canary(value)),
            readiness,
            is_partial: false,
            footprint: Footprint::default(),
            workloads: LiveObjects::default(),
            comparison: OnceLock::new(),
        }
    }
}

/// The objects that were read, by reference. `None` means that the object does not exist.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LiveObjects(pub Vec<(ObjectRef, Option<LiveObject>)>);

impl LiveObjects {
    /// Records that an object exists, without its content.
    pub fn insert_name(&mut self, object: &ObjectRef) {
        let value = crate::cluster::objects::manifest(object, &serde_json::json!({}));
        self.insert(object, Some(LiveObject::new(value, Readiness::Unchecked)));
    }

    /// Returns the object with this reference, if it exists.
    pub fn get(&self, object: &ObjectRef) -> Option<&LiveObject> {
        self.0.iter().find(|(existing, _)| existing.is_same(object)).and_then(|(_, live)| live.as_ref())
    }

    /// Unpacks the object with this reference, if it exists.
    pub fn value(&self, object: &ObjectRef) -> Option<Value> {
        self.get(object).map(|live| live.value.unpack())
    }

    /// Inserts or updates an object's live state.
    pub fn insert(&mut self, object: &ObjectRef, live: Option<LiveObject>) {
        match self.0.iter_mut().find(|(existing, _)| existing.is_same(object)) {
            Some((_, existing)) => *existing = live,
            None => self.0.push((object.clone(), live)),
        }
    }
}
