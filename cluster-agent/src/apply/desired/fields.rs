//! Field patches: rollouts that set individual fields of an existing object instead of a full manifest. No I/O.
//!
//! The fields are written with a JSON patch. Server-side apply would replace a whole list that a CRD marks as atomic.

use std::collections::BTreeMap;

use crds::{AssignedFields, FieldValue, ObjectRef, PathSegment};
use field_ownership::FieldSet;
use field_ownership::path::{FieldPath, PathStep};
use serde_json::{Value, json};

use super::{DesiredObject, DesiredObjects};
use crate::cluster::assignment::Assignment;
use crate::common::packed::PackedJson;
use crate::health::live_objects::LiveObjects;
use crate::health::readiness::{items_at, string_at};

/// Builds the desired object for a field patch. The error is a message for the user.
pub(crate) fn desired_patch(fields: &AssignedFields) -> Result<DesiredObject, String> {
    let mut set = FieldSet::default();
    let mut values = json!({});
    for field in &fields.set {
        let path = path(field).ok_or_else(|| format!("{}: invalid path '{}'", fields.object, field.path))?;
        set = set.union(&FieldSet::atomic(&path));
        let not_a_map =
            || format!("{}: '{}' selects a list element, so its value must be a map", fields.object, field.path);
        values = set.merge(&values, &nest_value(&path.0, &field.value).ok_or_else(not_a_map)?);
    }
    Ok(DesiredObject {
        is_field_patch: true,
        ..DesiredObject::from_fields(&fields.object, PackedJson::new(set), PackedJson::new(values))
    })
}

/// Points the images of a field patch to the lists in which the live object has their containers.
///
/// The error is a message for the user about an object without a pod template.
pub(crate) fn resolve_images(
    assignment: &Assignment,
    desired: &mut DesiredObjects,
    live_objects: &LiveObjects,
) -> Result<(), String> {
    // A rollback restores the paths in its snapshot, which are already resolved.
    if desired.is_rollback {
        return Ok(());
    }
    let Some(fields) = assignment.fields() else { return Ok(()) };
    let target = desired.objects.iter_mut().find(|target| target.is_field_patch);
    if let Some((target, live)) = target.zip(live_objects.value(&fields.object)) {
        *target = desired_patch(&with_resolved_images(fields, &live)?)?;
        super::pins::add_pins(assignment, target);
    }
    Ok(())
}

fn with_resolved_images(fields: &AssignedFields, live: &Value) -> Result<AssignedFields, String> {
    let object = &fields.object;
    let mut resolved = fields.clone();
    for field in &mut resolved.set {
        let Some(name) = field.container(object) else { continue };
        if container_names(object, live, "containers").is_empty() {
            return Err(describe_missing_template(object, live));
        }
        if container_names(object, live, "initContainers").contains(&name) {
            field.path = format!("{}.initContainers[name={name}].image", object.pod_spec_path());
        }
    }
    Ok(resolved)
}

/// Returns the names in one list of containers of an object's pod template.
fn container_names<'a>(object: &ObjectRef, live: &'a Value, list: &str) -> Vec<&'a str> {
    let pointer = format!("/{}/{list}", object.pod_spec_path().replace('.', "/"));
    items_at(live, &pointer).map(|container| string_at(container, "/name")).collect()
}

fn describe_missing_template(object: &ObjectRef, live: &Value) -> String {
    match ["kind", "name"].map(|field| string_at(live, &format!("/spec/workloadRef/{field}"))) {
        [_, ""] => format!(
            "{object} has no pod template at {}, so workload.images does not apply; name the field of the image in workload.set",
            object.pod_spec_path()
        ),
        // A rollout of the referenced workload alone would not check the pods of this object.
        [kind, name] => format!(
            "{object} takes its pod template from {kind} '{name}' (spec.workloadRef), so workload.images does not apply; roll out both objects with manifests, and change the image in the {kind}"
        ),
    }
}

fn path(field: &FieldValue) -> Option<FieldPath> {
    let step = |step: PathSegment| match step {
        PathSegment::Field(name) => PathStep::Field(name),
        PathSegment::Element(key, value) => PathStep::Key(BTreeMap::from([(key, value.to_string())])),
    };
    Some(FieldPath(field.segments()?.into_iter().map(step).collect()))
}

/// Builds an object that contains only `value` at the end of `steps` and the list keys along the path. Returns `None`
/// if a list element would not be a map.
fn nest_value(steps: &[PathStep], value: &Value) -> Option<Value> {
    match steps {
        [] => Some(value.clone()),
        [PathStep::Field(name), rest @ ..] => Some(json!({name: nest_value(rest, value)?})),
        [PathStep::Key(keys), rest @ ..] => {
            let mut element = nest_value(rest, value).filter(Value::is_object)?;
            for (name, text) in keys {
                element[name] = serde_json::from_str(text).unwrap_or_default();
            }
            Some(json!([element]))
        }
        [PathStep::Item(_), ..] => None,
    }
}

/// Returns a message if a patched object or one of its selected list elements does not exist.
pub(crate) fn find_missing_target(desired: &[DesiredObject], live_objects: &LiveObjects) -> Option<String> {
    desired.iter().filter(|target| target.is_field_patch).find_map(|target| {
        let Some(live) = &live_objects.value(&target.object) else {
            return Some(format!("{} does not exist", target.object));
        };
        let (set, _) = target.unpack_fields()?;
        let element = set.element_paths().into_iter().find(|element| element.find(live).is_none())?;
        let names = ["containers", "initContainers"].map(|list| container_names(&target.object, live, list)).concat();
        let hint = match names.as_slice() {
            [] => String::new(),
            [""] => {
                "; its container has no name, so name the container or replace the list with workload.set".to_owned()
            }
            names => format!("; its containers are {}", names.join(", ")),
        };
        Some(format!("{} has no {element}{hint}", target.object))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::objects::ready;
    use crate::testing::objects::{config_map_ref, live, live_config_maps, managed_entry};

    fn fields(set: &[(&str, Value)]) -> AssignedFields {
        let field = |(path, value): &(&str, Value)| FieldValue { path: (*path).to_owned(), value: value.clone() };
        AssignedFields { object: config_map_ref("a"), set: set.iter().map(field).collect() }
    }

    /// Returns an object whose list and map are owned field by field by another manager.
    fn live_object() -> Value {
        let mut object = live("a", "u1", json!({"x": "1"}), vec![managed_entry("other", "Apply", 1, &["x"])]);
        object["spec"] = json!({
            "containers": [{"name": "app", "image": "v1", "env": [{"name": "a"}]}, {"name": "proxy", "image": "p1"}],
            "source": {"path": "shop", "revision": "v1"},
        });
        object["metadata"]["managedFields"][0]["fieldsV1"]["f:spec"] = json!({
            "f:containers": {r#"k:{"name":"app"}"#: {".": {}, "f:name": {}, "f:image": {}}},
            "f:source": {"f:path": {}, "f:revision": {}},
        });
        object
    }

    #[test]
    fn non_map_list_element_is_rejected() {
        let rejection = desired_patch(&fields(&[("spec.containers[name=app]", json!("v2"))])).unwrap_err();
        assert!(rejection.ends_with("must be a map"), "{rejection}");
    }

    #[test]
    fn rule_14_patch_changes_and_restores_only_named_fields() {
        let before = live_object();
        let target = desired_patch(&fields(&[
            ("spec.containers[name=app].image", json!("v2")),
            ("spec.source", json!({"revision": "v2"})),
            ("spec.new", json!([1])),
        ]))
        .unwrap();
        let (set, values) = target.unpack_fields().unwrap();
        assert!(!target.is_in_sync(None, Some(&ready(&before)), "ours"));
        let changed = set.restore_fields(&before, &values);
        let mut expected = before.clone();
        expected["spec"]["containers"][0]["image"] = "v2".into();
        expected["spec"]["source"] = json!({"revision": "v2"});
        expected["spec"]["new"] = json!([1]);
        assert_eq!(changed, expected);
        assert!(target.is_in_sync(None, Some(&ready(&changed)), "ours"));
        // The stored state serializes the set as JSON.
        let saved: FieldSet = serde_json::from_value(serde_json::to_value(&set).unwrap()).unwrap();
        assert_eq!(saved.restore_fields(&changed, &saved.project(&before)), before);
    }

    #[test]
    fn rule_14_images_resolve_to_the_list_that_has_the_container() {
        let resolve = |name: &str, spec: Value| {
            let fields = fields(&[(&format!("spec.template.spec.containers[name={name}].image"), json!("v2"))]);
            with_resolved_images(&fields, &json!({"spec": spec})).map(|mut resolved| resolved.set.remove(0).path)
        };
        let sidecar = json!({"name": "proxy", "restartPolicy": "Always"});
        let spec = json!({"template": {"spec": {"containers": [{"name": "app"}], "initContainers": [sidecar]}}});
        assert_eq!(resolve("app", spec.clone()).unwrap(), "spec.template.spec.containers[name=app].image");
        assert_eq!(resolve("proxy", spec).unwrap(), "spec.template.spec.initContainers[name=proxy].image");
        assert!(resolve("app", json!({"image": "v1"})).unwrap_err().contains("workload.set"));
        let reference = json!({"workloadRef": {"kind": "Deployment", "name": "web"}, "template": {"spec": {}}});
        assert!(resolve("app", reference).unwrap_err().contains("from Deployment 'web'"));
    }

    #[test]
    fn rule_14_missing_object_or_element_is_reported() {
        let target = desired_patch(&fields(&[("spec.containers[name=web].image", json!("v2"))])).unwrap();
        let message = |value| find_missing_target(std::slice::from_ref(&target), &live_config_maps(&[("a", value)]));
        assert_eq!(message(None).as_deref(), Some("ConfigMap shop/a does not exist"));
        assert_eq!(
            message(Some(live_object())).as_deref(),
            Some("ConfigMap shop/a has no .spec.containers[name=\"web\"]")
        );
        let plain = desired_patch(&fields(&[("spec.other", json!(1))])).unwrap();
        assert_eq!(
            find_missing_target(&[plain], &live_config_maps(&[("a", Some(live_object()))])),
            None,
            "a new field is allowed"
        );
    }
}
