//! Test fixtures for the manifest modules.

// Helpers take `json!` values by value to keep call sites short.
#![allow(clippy::needless_pass_by_value, clippy::unwrap_used)]

use crds::{AssignedManifests, Manifest, ObjectRef, PreviousState, RolloutAssignment};
use serde_json::{Map, Value, json};

use crate::apply::snapshot::InventoryEntry;
use crate::cluster::assignment::Assignment;
use crate::cluster::assignment::fixtures::assignment;
use crate::health::live_objects::{LiveObject, LiveObjects};
use crate::health::readiness::Readiness;

/// The field manager of the rollout in [`assignment`].
pub(crate) const OWN_MANAGER: &str = "rollout.example.com:checkout";

/// Returns a recorded API server response by fixture name.
pub(crate) fn recorded_object(name: &str) -> Value {
    let text = match name {
        "rolling" => include_str!("fixtures/rolling.yaml"),
        "recreate" => include_str!("fixtures/recreate.yaml"),
        "kubectl" => include_str!("fixtures/kubectl.yaml"),
        "service" => include_str!("fixtures/service.yaml"),
        "plain-service" => include_str!("fixtures/plain-service.yaml"),
        _ => include_str!("fixtures/without-shim.yaml"),
    };
    crds::yaml::from_str(text).unwrap()
}

/// Returns a `ConfigMap` manifest in the `shop` namespace.
pub(crate) fn config_map(name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "shop"}, "data": data})
}

/// Returns a reference to a `ConfigMap` in the `shop` namespace.
pub(crate) fn config_map_ref(name: &str) -> ObjectRef {
    Manifest(config_map(name, json!({}))).object()
}

/// Returns a reference to an arbitrary object.
pub(crate) fn object_ref(api_version: &str, kind: &str, namespace: &str, name: &str) -> ObjectRef {
    let [api_version, kind, namespace, name] = [api_version, kind, namespace, name].map(str::to_owned);
    ObjectRef { api_version, kind, namespace, name }
}

/// Returns the inventory entry for a `ConfigMap` that the rollout created, with UID `u1`.
pub(crate) fn created_entry(name: &str) -> InventoryEntry {
    InventoryEntry {
        object: config_map_ref(name),
        uid: Some("u1".to_owned()),
        created: true,
        manifest_hash: None,
        fields_hash: None,
        removed: None,
    }
}

/// Returns a managed fields entry in which `manager` owns these `ConfigMap` keys, written at second `seconds`.
pub(crate) fn managed_entry(manager: &str, operation: &str, seconds: u8, keys: &[&str]) -> Value {
    let fields: Map<String, Value> = keys.iter().map(|key| (format!("f:{key}"), json!({}))).collect();
    json!({"manager": manager, "operation": operation, "time": format!("2026-01-01T00:00:{seconds:02}Z"),
        "fieldsType": "FieldsV1", "fieldsV1": {"f:data": fields}})
}

/// Returns a `ConfigMap` as the API server would return it.
pub(crate) fn live(name: &str, uid: &str, data: Value, entries: Vec<Value>) -> Value {
    let mut object = config_map(name, data);
    object["metadata"]["uid"] = uid.into();
    object["metadata"]["managedFields"] = entries.into();
    object
}

/// Returns a live `ConfigMap` that only the rollout owns.
pub(crate) fn owned_config_map(name: &str, uid: &str, data: Value) -> Value {
    let keys: Vec<&str> = data.as_object().into_iter().flatten().map(|(key, _)| key.as_str()).collect();
    let entries = vec![managed_entry(OWN_MANAGER, "Apply", 1, &keys)];
    live(name, uid, data.clone(), entries)
}

/// Returns a live object that is ready.
pub(crate) fn ready(value: &Value) -> LiveObject {
    LiveObject::new(value.clone(), Readiness::Ready)
}

/// Returns live objects from `ConfigMap`s that are either ready or missing.
pub(crate) fn live_config_maps(all: &[(&str, Option<Value>)]) -> LiveObjects {
    LiveObjects(all.iter().map(|(name, value)| (config_map_ref(name), value.as_ref().map(ready))).collect())
}

/// Returns an assignment of manifests, with a previous snapshot named `before`.
pub(crate) fn manifest_assignment() -> RolloutAssignment {
    let mut assignment = assignment(5);
    assignment.spec.workload = None;
    assignment.spec.manifests =
        Some(AssignedManifests { hash: "desired".to_owned(), ..AssignedManifests::default() }.into());
    assignment.spec.previous = Some(PreviousState {
        uid: String::new(),
        images: std::collections::BTreeMap::new().into(),
        healthy: true,
        snapshot: Some("before".to_owned()),
        matched_revision: None,
        revision: None,
        builds: crds::ImageBuilds::default(),
    });
    assignment
}

/// Adds the objects of an assignment's bundle.
pub(crate) fn with_bundle(mut assignment: Assignment, objects: &[Value]) -> Assignment {
    let pack =
        |object: &Value| (Manifest(object.clone()).object(), crate::common::packed::PackedJson::new(object.clone()));
    assignment.bundled = objects.iter().map(pack).collect();
    assignment
}
