//! Whole objects, as far as they can be judged without the member's API server.

use std::collections::BTreeSet;

use crds::{Manifest, ObjectRef, is_dns_part};
use serde_json::Value;

use super::{Concern, Problem, Problems};
use crate::Target;
use crate::manifests::{MAX_BYTES, MAX_DEPTH, depth};

/// Most objects of one payload.
const MAX_OBJECTS: usize = 100;
/// Longest name of an object, in bytes.
const MAX_NAME_BYTES: usize = 253;
/// Longest kind, and longest group and version, in bytes: with member, namespace and name they make a key of the store.
const MAX_KIND_BYTES: usize = 63;
const MAX_VERSION_BYTES: usize = 317;
/// Fields that a member's API server writes, and a manifest can't set.
const NOT_OURS: [&str; 8] = [
    "managedFields",
    "resourceVersion",
    "uid",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "selfLink",
];
/// Labels of a Job's pods, and of its selector, that are the Job's own uid.
const JOB_UIDS: [&str; 2] = ["batch.kubernetes.io/controller-uid", "controller-uid"];
/// The annotation that a cluster puts on a claim for a volume that it has bound. Elsewhere such a claim is lost at
/// once.
const BOUND: &str = "pv.kubernetes.io/bind-completed";

const FIELD: &str = "spec.manifests";

pub(super) fn check(manifests: &[Manifest], problems: &mut Problems) {
    problems.count(FIELD, manifests.len(), 0..=MAX_OBJECTS, "must have at most 100 objects");
    check_size(FIELD, manifests, problems);
    let mut known = BTreeSet::new();
    for (index, manifest) in manifests.iter().enumerate() {
        let field = format!("{FIELD}[{index}]");
        let object = manifest.object();
        check_one(&field, manifest, &object, problems);
        problems.require(
            known.insert(Target::of_object(&object)),
            &field,
            &object.to_string(),
            "must not be there twice",
        );
    }
}

/// Checks the size of the objects, as one member gets them.
pub(super) fn check_size(field: &str, manifests: &[Manifest], problems: &mut Problems) {
    // Plain data: there is nothing in it that can't be written as JSON.
    let bytes = serde_json::to_string(manifests).map_or(0, |json| json.len());
    if bytes > MAX_BYTES {
        problems.0.push(Problem {
            field: field.to_owned(),
            value: format!("{bytes} bytes"),
            message: "must have at most 196608 bytes as JSON, all together: use several rollouts".to_owned(),
            concern: Concern::Size,
        });
    }
}

/// Checks one object, as it is written or as a patch has made it.
pub(super) fn check_one(field: &str, manifest: &Manifest, object: &ObjectRef, problems: &mut Problems) {
    let ObjectRef { api_version: _, kind, namespace, name } = object;
    check_kind(field, object, problems);
    let is_list = kind.ends_with("List") && manifest.0.get("items").is_some_and(Value::is_array);
    problems.require(!is_list, &format!("{field}.kind"), kind, "must be one object: write the items of the list");
    let named = (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(['/', '%']);
    problems.require(named, &format!("{field}.metadata.name"), name, "must be a name of 1 to 253 characters");
    if !namespace.is_empty() {
        problems.dns_label(&format!("{field}.metadata.namespace"), namespace);
    }
    let depth = depth(&manifest.0);
    problems.require(depth <= MAX_DEPTH, field, &format!("{depth} levels"), "must have at most 64 levels");
    for key in NOT_OURS {
        let absent = manifest.0.pointer("/metadata").is_none_or(|metadata| metadata.get(key).is_none());
        let message = "must not be set: the member's API server writes it";
        problems.require(absent, &format!("{field}.metadata.{key}"), &object.to_string(), message);
    }
    let label = manifest.0.pointer("/metadata/labels").is_none_or(|labels| labels.get(crds::ROLLOUT_LABEL).is_none());
    let message = "must not be set: the agents write it";
    problems.require(label, &format!("{field}.metadata.labels"), crds::ROLLOUT_LABEL, message);
    check_origin(field, &manifest.0, problems);
}

/// Checks the kind of an object: it is one, and no Secret.
pub(super) fn check_kind(field: &str, object: &ObjectRef, problems: &mut Problems) {
    let ObjectRef { api_version, kind, .. } = object;
    let parts: Vec<&str> = api_version.split('/').collect();
    let is_part = |part: &&str| !part.is_empty() && part.split('.').all(is_dns_part);
    let grouped = api_version.len() <= MAX_VERSION_BYTES && parts.len() <= 2 && parts.iter().all(is_part);
    problems.require(grouped, &format!("{field}.apiVersion"), api_version, "must be VERSION or GROUP/VERSION");
    let known = (1..=MAX_KIND_BYTES).contains(&kind.len()) && kind.chars().all(|one| one.is_ascii_alphanumeric());
    problems.require(known, &format!("{field}.kind"), kind, "must be a kind of at most 63 letters and digits");
    let is_secret = api_version == "v1" && kind == "Secret";
    problems.require(
        !is_secret,
        field,
        &object.to_string(),
        "must be no Secret: whoever may read rollouts could read it",
    );
}

/// Checks for what means something only in the cluster that an object was copied from: it is right in no other one.
fn check_origin(field: &str, object: &Value, problems: &mut Problems) {
    let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let owners = object.pointer("/metadata/ownerReferences").and_then(Value::as_array);
    if let Some(owner) = owners.and_then(|owners| owners.first()) {
        let part = |key: &str| owner.get(key).and_then(Value::as_str).unwrap_or_default();
        let owner = format!("{} {}", part("kind"), part("name"));
        let message = "must be left out: it names its owner by the uid of one cluster, and others delete it as garbage";
        problems.require(false, &format!("{field}.metadata.ownerReferences"), &owner, message);
    }
    check_references(field, object, problems);
    let is_manual = object.pointer("/spec/manualSelector") == Some(&Value::Bool(true));
    if text("/kind") == "Job" && !is_manual {
        for place in ["spec.selector.matchLabels", "spec.template.metadata.labels"] {
            let labels = object.pointer(&format!("/{}", place.replace('.', "/")));
            for key in JOB_UIDS {
                let absent = labels.is_none_or(|labels| labels.get(key).is_none());
                let message = "must be left out: it is the uid that the Job had in the cluster that it was copied from";
                problems.require(absent, &format!("{field}.{place}"), key, message);
            }
        }
    }
    let bound = object.pointer("/metadata/annotations").is_some_and(|annotations| annotations.get(BOUND).is_some());
    let message = "must be left out, and spec.volumeName with it unless each member has that volume: it is of the cluster \
                   that the claim was copied from";
    problems.require(!bound, &format!("{field}.metadata.annotations"), BOUND, message);
}

/// Checks for references with a uid, as a volume's `claimRef`, wherever they are: the uid is that of one object in one
/// cluster.
fn check_references(field: &str, value: &Value, problems: &mut Problems) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                let field = format!("{field}.{key}");
                let uid =
                    value.get("uid").and_then(Value::as_str).filter(|uid| key.ends_with("Ref") && !uid.is_empty());
                let message = "must be left out: it is that of one object in one cluster; the name is enough";
                problems.require(uid.is_none(), &format!("{field}.uid"), uid.unwrap_or_default(), message);
                check_references(&field, value, problems);
            }
        }
        Value::Array(values) => {
            for (index, value) in values.iter().enumerate() {
                check_references(&format!("{field}[{index}]"), value, problems);
            }
        }
        _ => {}
    }
}
