//! Validates manifests, as far as possible without a member's API server.

use std::fmt::Write as _;

use crds::{Manifest, ObjectRef, is_dns_part};
use serde_json::Value;

use super::Problems;
use crate::model::manifests::{MAX_DEPTH, depth};

/// The maximum length of an object name, in bytes.
pub(super) const MAX_NAME_BYTES: usize = 253;
/// The maximum lengths of a kind and of an API version, in bytes. Together with the member, namespace and name, they
/// form a store key.
const MAX_KIND_BYTES: usize = 63;
const MAX_VERSION_BYTES: usize = 317;
/// Metadata fields that the member's API server populates and that a manifest must not set.
const SERVER_POPULATED_FIELDS: [&str; 8] = [
    "managedFields",
    "resourceVersion",
    "uid",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "selfLink",
];
/// The labels on a Job's selector and pods that contain the Job's UID.
const JOB_UID_LABELS: [&str; 2] = ["batch.kubernetes.io/controller-uid", "controller-uid"];
/// The annotation that a cluster adds to a bound `PersistentVolumeClaim`. On any other cluster, such a claim
/// immediately becomes `Lost`.
const BIND_COMPLETED_ANNOTATION: &str = "pv.kubernetes.io/bind-completed";

/// Checks one object, either as written or after a patch.
pub(super) fn check_manifest(field: &str, manifest: &Manifest, object: &ObjectRef, problems: &mut Problems) {
    let depth = depth(&manifest.0);
    problems.require(depth <= MAX_DEPTH, field, &format!("{depth} levels"), "must be nested at most 64 levels deep");
    if let Err(error) = manifest.check_secret() {
        problems.add(field, &object.to_string(), &error.to_string());
    }
    // An excluded hook is only stored. Hooks often have `generateName` instead of a name.
    if manifest.is_excluded_hook() {
        return;
    }
    let ObjectRef { api_version: _, kind, namespace, name } = object;
    check_kind(field, object, problems);
    let is_list = kind.ends_with("List") && manifest.0.get("items").is_some_and(Value::is_array);
    problems.require(
        !is_list,
        &format!("{field}.kind"),
        kind,
        "must be a single object; list the items as separate manifests",
    );
    let is_valid_name = (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(['/', '%']);
    let message = if manifest.0["metadata"]["generateName"].is_string() {
        "must be set instead of generateName; a hook with a fixed name is created again in each run"
    } else {
        "must be a name of 1 to 253 characters"
    };
    problems.require(is_valid_name, &format!("{field}.metadata.name"), name, message);
    if !namespace.is_empty() {
        problems.check_dns_label(&format!("{field}.metadata.namespace"), namespace);
    }
    for key in SERVER_POPULATED_FIELDS {
        // Generated manifests often have `creationTimestamp: null`.
        let is_absent = manifest.0["metadata"][key].is_null();
        let message = "must not be set: it is populated by the cluster's API server";
        problems.require(is_absent, &format!("{field}.metadata.{key}"), &object.to_string(), message);
    }
    let lacks_rollout_label =
        manifest.0.pointer("/metadata/labels").is_none_or(|labels| labels.get(crds::ROLLOUT_LABEL).is_none());
    let message = "must not be set: it is managed by the agent";
    problems.require(lacks_rollout_label, &format!("{field}.metadata.labels"), crds::ROLLOUT_LABEL, message);
    check_cluster_specific_fields(field, &manifest.0, problems);
}

/// Checks that the API version and kind are well formed.
pub(super) fn check_kind(field: &str, object: &ObjectRef, problems: &mut Problems) {
    let ObjectRef { api_version, kind, .. } = object;
    let parts: Vec<&str> = api_version.split('/').collect();
    let is_part = |part: &&str| !part.is_empty() && part.split('.').all(is_dns_part);
    let is_valid_version = api_version.len() <= MAX_VERSION_BYTES && parts.len() <= 2 && parts.iter().all(is_part);
    problems.require(is_valid_version, &format!("{field}.apiVersion"), api_version, "must be VERSION or GROUP/VERSION");
    let is_valid_kind =
        (1..=MAX_KIND_BYTES).contains(&kind.len()) && kind.chars().all(|character| character.is_ascii_alphanumeric());
    problems.require(is_valid_kind, &format!("{field}.kind"), kind, "must be a kind of at most 63 letters and digits");
}

/// Rejects values that are valid only in the cluster that the object was copied from.
fn check_cluster_specific_fields(field: &str, object: &Value, problems: &mut Problems) {
    let string_at = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let owners = object.pointer("/metadata/ownerReferences").and_then(Value::as_array);
    if let Some(owner) = owners.and_then(|owners| owners.first()) {
        let part = |key: &str| owner.get(key).and_then(Value::as_str).unwrap_or_default();
        let owner = format!("{} {}", part("kind"), part("name"));
        let message = "must not be set: the owner's UID is specific to one cluster, so other clusters would garbage collect the object";
        problems.add(&format!("{field}.metadata.ownerReferences"), &owner, message);
    }
    check_references(&mut field.to_owned(), object, problems);
    let is_manual = object.pointer("/spec/manualSelector") == Some(&Value::Bool(true));
    if string_at("/kind") == "Job" && !is_manual {
        for path in ["spec.selector.matchLabels", "spec.template.metadata.labels"] {
            let labels = object.pointer(&format!("/{}", path.replace('.', "/")));
            for key in JOB_UID_LABELS {
                let is_absent = labels.is_none_or(|labels| labels.get(key).is_none());
                let message = "must not be set: it is the Job's UID in the cluster that the manifest was copied from";
                problems.require(is_absent, &format!("{field}.{path}"), key, message);
            }
        }
    }
    let is_bound = object
        .pointer("/metadata/annotations")
        .is_some_and(|annotations| annotations.get(BIND_COMPLETED_ANNOTATION).is_some());
    let message = "must not be set: it is specific to the cluster that the claim was copied from; also remove spec.volumeName unless every cluster has that volume";
    problems.require(!is_bound, &format!("{field}.metadata.annotations"), BIND_COMPLETED_ANNOTATION, message);
}

/// Rejects references that contain a UID, such as a volume's `claimRef`, at any depth. A UID identifies an object in
/// only one cluster.
///
/// `field` is extended and restored in place. Copying it for every value would take quadratic time under a long key.
fn check_references(field: &mut String, value: &Value, problems: &mut Problems) {
    let length = field.len();
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                // Writing to a string cannot fail.
                let _ = write!(field, ".{key:.MAX_NAME_BYTES$}");
                let uid = value.get("uid").and_then(Value::as_str);
                if let Some(uid) = uid.filter(|uid| key.ends_with("Ref") && !uid.is_empty()) {
                    let message = "must not be set: a UID is specific to one cluster; refer to the object by name only";
                    problems.add(&format!("{field}.uid"), uid, message);
                }
                check_references(field, value, problems);
                field.truncate(length);
            }
        }
        Value::Array(values) => {
            for (index, value) in values.iter().enumerate() {
                let _ = write!(field, "[{index}]");
                check_references(field, value, problems);
                field.truncate(length);
            }
        }
        _ => {}
    }
}
