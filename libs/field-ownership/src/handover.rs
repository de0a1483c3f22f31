//! Hands an object over to Helm or `kubectl apply` when a rollout stops managing it (rule 87).
//!
//! Server-side apply removes a field only when its last owner omits it. The rollout's fields therefore pass to the tool
//! that is expected to apply the object next, as if that tool had applied the manifest itself.

use crds::config_changes::CONFIG_REVISION_ANNOTATION;
use crds::{ROLLOUT_LABEL, WORKLOAD_MANAGER_PREFIX};
use serde_json::{Value, json};

use crate::field_set::{FieldSet, entry_fields, entry_string, managed_entries};

/// The annotation in which `kubectl apply` stores the last applied manifest.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The field manager of `kubectl apply --server-side`.
pub const KUBECTL: &str = "kubectl";
/// The field manager of client-side `kubectl apply`. A handover is written under this name, which then owns [`LAST_APPLIED`].
pub const KUBECTL_CLIENT: &str = "kubectl-client-side-apply";
/// The field manager of Helm, with both client-side and server-side apply.
pub const HELM: &str = "helm";

/// The time of an entry that was handed over. The API server replaces it when the new owner changes the object.
/// Until then, a recreated rollout takes the fields back without `forceConflicts`. An annotation would stay forever.
const HANDOVER_TIME: &str = "1970-01-01T00:00:00Z";
/// Replaces [`HANDOVER_TIME`] if a rollout has created the object and it moves to another rollout, which may then prune it.
const CREATED_HANDOVER_TIME: &str = "1970-01-01T00:00:01Z";
/// The API server's limit for all annotations of an object.
const MAX_ANNOTATION_BYTES: usize = 256 * 1024;
/// Fields that a rollout can own although its manifest lacks them. They get no owner, or the next apply would scale or
/// restart the workload.
const UNOWNED_FIELDS: [&[&str]; 6] = [
    &["spec", "replicas"],
    &["spec", "template", "metadata", "annotations", CONFIG_REVISION_ANNOTATION],
    &["spec", "template", "metadata", "annotations", "kubectl.kubernetes.io/restartedAt"],
    &["metadata", "annotations", LAST_APPLIED],
    &["metadata", "finalizers"],
    &["metadata", "ownerReferences"],
];

/// Returns the object without the label and the field ownership of the rollout with this field manager. The result equals
/// `live` if there is nothing to hand over.
///
/// An image or a patched field gets no owner, because the rest of the object already has one.
pub fn hand_over(live: &Value, manager: &str) -> Value {
    let (own, mut entries): (Vec<Value>, Vec<Value>) =
        managed_entries(live).cloned().partition(|entry| entry_string(entry, "manager") == manager);
    let rollout = live["metadata"]["labels"][ROLLOUT_LABEL].as_str();
    let is_manifest = rollout.is_some() && rollout == manager.strip_prefix(WORKLOAD_MANAGER_PREFIX);
    let mut next = live.clone();
    // Argo CD may ignore an image by its manager's name, and would revert the image once that manager is gone.
    if !is_manifest && (own.is_empty() || is_synced_by_argo_cd(live)) {
        return next;
    }
    if is_manifest {
        let fields = transferable_fields(&own);
        if let Some(labels) = next["metadata"]["labels"].as_object_mut() {
            labels.remove(ROLLOUT_LABEL);
        }
        if helm_release(live).is_some() {
            add_owner(&mut entries, HELM, &fields, live);
        } else {
            add_owner(&mut entries, KUBECTL, &fields, live);
            set_last_applied(&mut next, fields.project(live));
        }
    }
    // The API server treats an empty list as unchanged, and one empty entry as none.
    next["metadata"]["managedFields"] = if entries.is_empty() { json!([{}]) } else { entries.into() };
    next
}

/// Returns true if an entry of `managedFields` was handed over, and its manager has not changed the object since.
pub fn is_handed_over(entry: &Value) -> bool {
    matches!(entry_string(entry, "time"), HANDOVER_TIME | CREATED_HANDOVER_TIME)
}

/// Records in the result of [`hand_over`] that the rollout had created the object.
pub fn mark_created_by_rollout(object: &mut Value) {
    let entries = object.pointer_mut("/metadata/managedFields").and_then(Value::as_array_mut);
    for entry in entries.into_iter().flatten().filter(|entry| is_handed_over(entry)) {
        entry["time"] = CREATED_HANDOVER_TIME.into();
    }
}

/// Returns true if a rollout has created the object and handed it over, and no other tool has applied it since.
pub fn was_created_by_rollout(live: &Value) -> bool {
    managed_entries(live).any(|entry| entry_string(entry, "time") == CREATED_HANDOVER_TIME)
}

/// Returns true if a rollout, existing or deleted, wrote the fields of an entry of `managedFields`.
pub fn is_from_rollout(entry: &Value) -> bool {
    entry_string(entry, "manager").starts_with(WORKLOAD_MANAGER_PREFIX) || is_handed_over(entry)
}

/// Returns the Helm release that a manifest or live object belongs to, as (namespace, name).
pub fn helm_release(content: &Value) -> Option<(&str, &str)> {
    let annotations = &content["metadata"]["annotations"];
    annotations["meta.helm.sh/release-namespace"].as_str().zip(annotations["meta.helm.sh/release-name"].as_str())
}

/// Returns the metadata that `helm install` adds and `helm template` omits. It stays with Helm, so that Helm can manage
/// the release again. `--create-namespace` sets the two name labels.
pub fn release_metadata() -> FieldSet {
    FieldSet::from(json!({"f:metadata": {
        "f:annotations": {"f:meta.helm.sh/release-name": {}, "f:meta.helm.sh/release-namespace": {}},
        "f:labels": {"f:app.kubernetes.io/managed-by": {}, "f:name": {}, "f:kubernetes.io/metadata.name": {}},
    }}))
}

fn is_synced_by_argo_cd(live: &Value) -> bool {
    live["metadata"]["annotations"]["argocd.argoproj.io/tracking-id"].is_string()
        || managed_entries(live).any(|entry| entry_string(entry, "manager").starts_with("argocd"))
}

fn transferable_fields(entries: &[Value]) -> FieldSet {
    let all = entries.iter().fold(FieldSet::default(), |all, entry| all.union(&entry_fields(entry)));
    let mut fields = all.without_identity();
    for names in UNOWNED_FIELDS {
        fields.remove(names);
    }
    fields
}

/// Adds `fields` to those that `manager` has applied.
fn add_owner(entries: &mut Vec<Value>, manager: &str, fields: &FieldSet, live: &Value) {
    let is_applied = |entry: &mut Value| {
        entry["manager"] == manager && entry["operation"] == "Apply" && entry_string(entry, "subresource").is_empty()
    };
    let existing = entries.extract_if(.., is_applied).next().unwrap_or_default();
    let existing_fields = entry_fields(&existing);
    // Fields that the manager has set beside the rollout must not seem to be the rollout's.
    let has_other_fields = !existing_fields.minus(fields).minus(&release_metadata()).is_empty();
    let time = if has_other_fields { existing["time"].clone() } else { HANDOVER_TIME.into() };
    entries.push(json!({"manager": manager, "operation": "Apply", "apiVersion": live["apiVersion"], "time": time,
        "fieldsType": "FieldsV1", "fieldsV1": Value::from(existing_fields.union(fields))}));
}

/// Records `manifest` for client-side apply, unless the object is too large for client-side apply.
fn set_last_applied(object: &mut Value, mut manifest: Value) {
    for name in ["apiVersion", "kind"] {
        manifest[name] = object[name].clone();
    }
    let text = manifest.to_string();
    let mut annotations = object["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
    annotations.insert(LAST_APPLIED.to_owned(), text.into());
    let bytes: usize = annotations.iter().map(|(key, value)| key.len() + value.as_str().map_or(0, str::len)).sum();
    if bytes <= MAX_ANNOTATION_BYTES {
        object["metadata"]["annotations"] = annotations.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANAGER: &str = "rollout.example.com:checkout";

    fn object(labels: &Value, annotations: &Value) -> Value {
        let fields = json!({"f:spec": {"f:replicas": {}, "f:mode": {}}});
        json!({"apiVersion": "v1", "kind": "Thing", "spec": {"replicas": 9, "mode": "a", "size": 1},
            "metadata": {"labels": labels, "annotations": annotations, "managedFields": [
                {"manager": "other", "operation": "Update", "fieldsV1": {"f:spec": {"f:size": {}}}},
                {"manager": MANAGER, "operation": "Apply", "fieldsV1": fields}]}})
    }

    #[test]
    fn rule_87_fields_pass_to_the_tool_that_applies_the_object_next() {
        let release = json!({"meta.helm.sh/release-name": "a", "meta.helm.sh/release-namespace": "b"});
        for (labels, annotations, managers) in [
            (json!({ROLLOUT_LABEL: "checkout"}), json!({}), &["other", KUBECTL][..]),
            (json!({ROLLOUT_LABEL: "checkout"}), release.clone(), &["other", HELM]),
            (json!({ROLLOUT_LABEL: "cart"}), json!({}), &["other"]),
            (json!({}), release, &["other"]),
            (json!({}), json!({"argocd.argoproj.io/tracking-id": "a"}), &["other", MANAGER]),
        ] {
            let live = object(&labels, &annotations);
            let next = hand_over(&live, MANAGER);
            assert_eq!(
                managed_entries(&next).map(|entry| entry_string(entry, "manager")).collect::<Vec<_>>(),
                managers
            );
            assert_eq!(next["spec"], live["spec"]);
            assert_eq!(next["metadata"]["labels"][ROLLOUT_LABEL].is_string(), labels[ROLLOUT_LABEL] == "cart");
            assert_eq!(hand_over(&next, MANAGER), next, "a handover can be repeated");
        }
    }

    #[test]
    fn rule_87_next_apply_cannot_remove_the_replica_count_or_the_fields_of_others() {
        let next = hand_over(&object(&json!({ROLLOUT_LABEL: "checkout"}), &json!({})), MANAGER);
        assert_eq!(FieldSet::applied_by(KUBECTL, &next).unwrap().project(&next), json!({"spec": {"mode": "a"}}));
        let last_applied = &next["metadata"]["annotations"][LAST_APPLIED];
        assert_eq!(last_applied, r#"{"apiVersion":"v1","kind":"Thing","spec":{"mode":"a"}}"#);
    }

    #[test]
    fn rule_87_large_object_gets_no_last_applied_annotation() {
        let mut live = object(&json!({ROLLOUT_LABEL: "checkout"}), &json!({}));
        live["spec"]["mode"] = "a".repeat(MAX_ANNOTATION_BYTES).into();
        assert_eq!(hand_over(&live, MANAGER)["metadata"]["annotations"], json!({}));
    }
}
