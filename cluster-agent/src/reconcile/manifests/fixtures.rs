//! Objects for the tests of the modules here.

// Data is written where it is used, with json!.
#![allow(clippy::needless_pass_by_value, clippy::unwrap_used)]

use crds::{AssignedManifests, Manifest, ObjectRef, Previous, RolloutAssignment};
use serde_json::{Map, Value, json};

use super::readiness::Readiness;
use super::sight::{Live, Lives};
use super::state::Entry;
use crate::assignment::fixtures::assignment;

/// The field manager of the rollout in [`assignment`].
pub(crate) const OURS: &str = "rollout.example.com:checkout";

/// An object that an API server has answered, by the name of its file.
pub(crate) fn answer(name: &str) -> Value {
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

/// A `ConfigMap` in namespace shop.
pub(crate) fn config(name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "shop"}, "data": data})
}

/// The reference to a `ConfigMap` in namespace shop.
pub(crate) fn config_ref(name: &str) -> ObjectRef {
    Manifest(config(name, json!({}))).object()
}

/// The reference to any object.
pub(crate) fn reference(api_version: &str, kind: &str, namespace: &str, name: &str) -> ObjectRef {
    let [api_version, kind, namespace, name] = [api_version, kind, namespace, name].map(str::to_owned);
    ObjectRef { api_version, kind, namespace, name }
}

/// The record's entry for a `ConfigMap` that the rollout has made, with the uid "u1".
pub(crate) fn made(name: &str) -> Entry {
    Entry { object: config_ref(name), uid: Some("u1".to_owned()), created: true, body: None, seen: None }
}

/// An entry of managed fields: who owns which keys of a `ConfigMap`, since when (seconds).
pub(crate) fn managed(manager: &str, operation: &str, seconds: u8, keys: &[&str]) -> Value {
    let fields: Map<String, Value> = keys.iter().map(|key| (format!("f:{key}"), json!({}))).collect();
    json!({"manager": manager, "operation": operation, "time": format!("2026-01-01T00:00:{seconds:02}Z"),
        "fieldsType": "FieldsV1", "fieldsV1": {"f:data": fields}})
}

/// A `ConfigMap` as the API server has it.
pub(crate) fn live(name: &str, uid: &str, data: Value, managed: Vec<Value>) -> Value {
    let mut object = config(name, data);
    object["metadata"]["uid"] = uid.into();
    object["metadata"]["managedFields"] = managed.into();
    object
}

/// A `ConfigMap` that only the rollout owns.
pub(crate) fn ours(name: &str, uid: &str, data: Value) -> Value {
    let keys: Vec<&str> = data.as_object().into_iter().flatten().map(|(key, _)| key.as_str()).collect();
    let managed = vec![managed(OURS, "Apply", 1, &keys)];
    live(name, uid, data.clone(), managed)
}

/// The objects that were read: these `ConfigMap`s, which are ready, or missing.
pub(crate) fn lives(all: &[(&str, Option<Value>)]) -> Lives {
    let ready = |value: &Value| Live { value: value.clone(), readiness: Readiness::Ready, is_partial: false };
    Lives(all.iter().map(|(name, value)| (config_ref(name), value.as_ref().map(ready))).collect())
}

/// An assignment to apply these objects, over a snapshot named "before".
pub(crate) fn as_read(objects: &[Value]) -> RolloutAssignment {
    let mut assignment = assignment(5);
    assignment.spec.workload = None;
    let objects = objects.iter().cloned().map(Manifest).collect();
    assignment.spec.manifests =
        Some(AssignedManifests { hash: "wanted".to_owned(), objects, ..AssignedManifests::default() });
    assignment.spec.previous = Some(Previous {
        uid: String::new(),
        images: std::collections::BTreeMap::new(),
        healthy: true,
        snapshot: Some("before".to_owned()),
    });
    assignment
}
