//! Finds the fields of a manifest that are valid only in the cluster that it was copied from. The hub and `render`
//! both refuse them.

use std::fmt::Write as _;

use serde_json::Value;

use crate::{Manifest, ROLLOUT_LABEL};

/// The length at which a key is cut off in the path of a field.
const MAX_KEY_CHARS: usize = 253;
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

/// Receives the path of a field, its value or owner, and what is wrong with it.
type Report<'a> = &'a mut dyn FnMut(&str, &str, &str);

impl Manifest {
    /// Reports each field that another cluster cannot accept. The paths start with `field`.
    pub fn report_unportable_fields(&self, field: &str, report: Report<'_>) {
        for key in SERVER_POPULATED_FIELDS {
            // Generated manifests often have `creationTimestamp: null`.
            let is_set = !self.0["metadata"][key].is_null();
            let message = "must not be set: it is populated by the cluster's API server";
            if is_set {
                report(&format!("{field}.metadata.{key}"), &self.object().to_string(), message);
            }
        }
        let has_rollout_label = self.0["metadata"]["labels"].get(ROLLOUT_LABEL).is_some();
        let message = "must not be set: it is managed by the agent";
        if has_rollout_label {
            report(&format!("{field}.metadata.labels"), ROLLOUT_LABEL, message);
        }
        check_cluster_specific_fields(field, &self.0, report);
    }
}

/// Rejects values that are valid only in the cluster that the object was copied from.
fn check_cluster_specific_fields(field: &str, object: &Value, report: Report<'_>) {
    let string_at = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let owners = object.pointer("/metadata/ownerReferences").and_then(Value::as_array);
    if let Some(owner) = owners.and_then(|owners| owners.first()) {
        let part = |key: &str| owner.get(key).and_then(Value::as_str).unwrap_or_default();
        let owner = format!("{} {}", part("kind"), part("name"));
        let message = "must not be set: the owner's UID is specific to one cluster, so other clusters would garbage collect the object";
        report(&format!("{field}.metadata.ownerReferences"), &owner, message);
    }
    check_references(&mut field.to_owned(), object, report);
    let is_manual = object.pointer("/spec/manualSelector") == Some(&Value::Bool(true));
    if string_at("/kind") == "Job" && !is_manual {
        for path in ["spec.selector.matchLabels", "spec.template.metadata.labels"] {
            let labels = object.pointer(&format!("/{}", path.replace('.', "/")));
            for key in JOB_UID_LABELS {
                let is_set = labels.is_some_and(|labels| labels.get(key).is_some());
                let message = "must not be set: it is the Job's UID in the cluster that the manifest was copied from";
                if is_set {
                    report(&format!("{field}.{path}"), key, message);
                }
            }
        }
    }
    let is_bound = object
        .pointer("/metadata/annotations")
        .is_some_and(|annotations| annotations.get(BIND_COMPLETED_ANNOTATION).is_some());
    let message = "must not be set: it is specific to the cluster that the claim was copied from; also remove spec.volumeName unless every cluster has that volume";
    if is_bound {
        report(&format!("{field}.metadata.annotations"), BIND_COMPLETED_ANNOTATION, message);
    }
}

/// Rejects references that contain a UID, such as a volume's `claimRef`, at any depth. A UID identifies an object in
/// only one cluster.
///
/// `field` is extended and restored in place. Copying it for every value would take quadratic time under a long key.
fn check_references(field: &mut String, value: &Value, report: Report<'_>) {
    let length = field.len();
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                // Writing to a string cannot fail.
                let _ = write!(field, ".{key:.MAX_KEY_CHARS$}");
                let uid = value.get("uid").and_then(Value::as_str);
                if let Some(uid) = uid.filter(|uid| key.ends_with("Ref") && !uid.is_empty()) {
                    let message = "must not be set: a UID is specific to one cluster; refer to the object by name only";
                    report(&format!("{field}.uid"), uid, message);
                }
                check_references(field, value, report);
                field.truncate(length);
            }
        }
        Value::Array(values) => {
            for (index, value) in values.iter().enumerate() {
                let _ = write!(field, "[{index}]");
                check_references(field, value, report);
                field.truncate(length);
            }
        }
        _ => {}
    }
}
