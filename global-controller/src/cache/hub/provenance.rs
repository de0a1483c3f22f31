//! Reads the origin of a rollout's payload from its metadata (rule 78).

use std::collections::BTreeSet;

use crds::{AUTHOR_ANNOTATION, AUTHOR_GENERATION_ANNOTATION, Author, author_generation, truncate_middle};
use kube::api::ObjectMeta;
use rollout_core::{MAX_AUTHOR_CHARS, Provenance};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// The fields that make up a revision, as pointers into the `f:spec` of a field set.
const PAYLOAD_FIELDS: [&str; 7] = [
    "/f:workload/f:images",
    "/f:workload/f:set",
    "/f:manifests",
    "/f:artifact/f:digest",
    "/f:overrides",
    "/f:substitute",
    "/f:healthCheckExprs",
];

#[derive(Deserialize)]
struct ManagedFields<'a> {
    manager: Option<String>,
    #[serde(borrow, rename = "fieldsV1")]
    fields: FieldSet<'a>,
}

#[derive(Deserialize)]
struct FieldSet<'a> {
    #[serde(borrow, rename = "f:spec")]
    spec: Option<&'a RawValue>,
}

/// Returns the provenance of an object. The caller must have checked the size of `managed_fields`, which is JSON.
pub(super) fn read(metadata: &ObjectMeta, managed_fields: Option<&str>) -> Provenance {
    let annotation = |key: &str| metadata.annotations.as_ref()?.get(key);
    let shorten = |text: &String| truncate_middle(text, MAX_AUTHOR_CHARS);
    // Admission verifies the author only for the generation that the annotation names.
    let current =
        author_generation(metadata.uid.as_deref().unwrap_or_default(), metadata.generation.unwrap_or_default());
    let user = annotation(AUTHOR_ANNOTATION).filter(|_| annotation(AUTHOR_GENERATION_ANNOTATION) == Some(&current));
    let managers = || Some(Author::FieldManager(shorten(&payload_managers(managed_fields?)?)));
    Provenance {
        author: user.map(shorten).map(Author::User).or_else(managers).unwrap_or_default(),
        change_cause: annotation("kubernetes.io/change-cause").map(shorten),
    }
}

/// Lists all managers of the payload. Their timestamps also change with other fields, so they cannot single one out.
fn payload_managers(json: &str) -> Option<String> {
    let entries: Vec<ManagedFields<'_>> = serde_json::from_str(json).ok()?;
    let managers = entries.into_iter().filter_map(|entry| {
        let spec: Value = serde_json::from_str(entry.fields.spec?.get()).ok()?;
        let owns = |pointer: &&str| {
            let children = spec.pointer(pointer).and_then(Value::as_object);
            // The creator of a map still owns the map itself after others have replaced all its entries.
            let is_map = pointer.ends_with("images") || pointer.ends_with("substitute");
            children.is_some_and(|children| !is_map || children.keys().any(|key| key != "."))
        };
        entry.manager.filter(|_| PAYLOAD_FIELDS.iter().any(owns))
    });
    managers.collect::<BTreeSet<_>>().into_iter().reduce(|list, name| format!("{list}, {name}"))
}
