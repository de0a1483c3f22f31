//! Single fields of an object that exists: what a rollout names of it, instead of a whole manifest. No I/O.

use std::collections::BTreeMap;

use crds::{AssignedFields, FieldValue, PathStep};
use serde_json::{Value, json};

use super::fields::FieldSet;
use super::path::{FieldPath, Step};
use super::sight::Lives;
use super::wanted::WantedObject;

/// The object with these fields, as it is wanted; else, for people, why nobody can say.
pub(super) fn wanted(fields: &AssignedFields) -> Result<WantedObject, String> {
    let (mut set, mut values) = (FieldSet::default(), json!({}));
    for field in &fields.set {
        let path = path(field).ok_or_else(|| format!("{}: '{}' is no path", fields.object, field.path))?;
        set = set.union(&FieldSet::whole(&path));
        let no_map = || format!("{}: '{}' names an element of a list, which must be a map", fields.object, field.path);
        values = set.merge(&values, &within(&path.0, &field.value).ok_or_else(no_map)?);
    }
    Ok(WantedObject { is_part: true, ..WantedObject::of_fields(&fields.object, set, values) })
}

fn path(field: &FieldValue) -> Option<FieldPath> {
    let step = |step: PathStep| match step {
        PathStep::Field(name) => Step::Field(name),
        PathStep::Element(key, value) => Step::Key(BTreeMap::from([(key, value.to_string())])),
    };
    Some(FieldPath(field.steps()?.into_iter().map(step).collect()))
}

/// The object that has this value at the end of the steps, and nothing else but the keys on the way; none where an
/// element of a list would be no map.
fn within(steps: &[Step], value: &Value) -> Option<Value> {
    match steps {
        [] => Some(value.clone()),
        [Step::Field(name), rest @ ..] => Some(json!({name: within(rest, value)?})),
        [Step::Key(keys), rest @ ..] => {
            let mut element = within(rest, value).filter(Value::is_object)?;
            for (name, text) in keys {
                element[name] = serde_json::from_str(text).unwrap_or_default();
            }
            Some(json!([element]))
        }
        [Step::Item(_), ..] => None,
    }
}

/// The message about an object that doesn't exist, or has no such element in a list, where a rollout names fields of it.
pub(super) fn missing(wanted: &[WantedObject], lives: &Lives) -> Option<String> {
    wanted.iter().filter(|target| target.is_part).find_map(|target| {
        let Some(live) = lives.value(&target.object) else { return Some(format!("{} does not exist", target.object)) };
        let (set, _) = target.fields.as_ref()?;
        let element = set.elements().into_iter().find(|element| element.find(live).is_none())?;
        Some(format!("{} has no {element}", target.object))
    })
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{config_ref, live, lives, managed};
    use super::*;

    fn fields(set: &[(&str, Value)]) -> AssignedFields {
        let field = |(path, value): &(&str, Value)| FieldValue { path: (*path).to_owned(), value: value.clone() };
        AssignedFields { object: config_ref("a"), set: set.iter().map(field).collect() }
    }

    /// An object whose list and map belong to somebody else, part by part.
    fn there() -> Value {
        let mut object = live("a", "u1", json!({"x": "1"}), vec![managed("other", "Apply", 1, &["x"])]);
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
    fn an_element_of_a_list_that_would_be_no_map_is_refused() {
        let refused = wanted(&fields(&[("spec.containers[name=app]", json!("v2"))])).unwrap_err();
        assert!(refused.ends_with("must be a map"), "{refused}");
    }

    #[test]
    fn semantics_14_named_fields_change_alone_and_come_back_whoever_owns_what_is_in_them() {
        let before = there();
        let target = wanted(&fields(&[
            ("spec.containers[name=app].image", json!("v2")),
            ("spec.source", json!({"revision": "v2"})),
            ("spec.new", json!([1])),
        ]))
        .unwrap();
        let (set, values) = target.fields.clone().unwrap();
        assert!(!target.is_there(None, Some(&before), "ours"));
        let changed = set.restored(&before, &values);
        let mut expected = before.clone();
        expected["spec"]["containers"][0]["image"] = "v2".into();
        expected["spec"]["source"] = json!({"revision": "v2"});
        expected["spec"]["new"] = json!([1]);
        assert_eq!(changed, expected);
        assert!(target.is_there(None, Some(&changed), "ours"));
        // The record keeps the set as JSON.
        let kept: FieldSet = serde_json::from_value(serde_json::to_value(&set).unwrap()).unwrap();
        assert_eq!(kept.restored(&changed, &kept.project(&before)), before);
    }

    #[test]
    fn semantics_14_fields_of_what_is_not_there_are_missing() {
        let target = wanted(&fields(&[("spec.containers[name=web].image", json!("v2"))])).unwrap();
        let said = |value| missing(std::slice::from_ref(&target), &lives(&[("a", value)]));
        assert_eq!(said(None).as_deref(), Some("ConfigMap shop/a does not exist"));
        assert_eq!(said(Some(there())).as_deref(), Some("ConfigMap shop/a has no .spec.containers[name=\"web\"]"));
        let plain = wanted(&fields(&[("spec.other", json!(1))])).unwrap();
        assert_eq!(missing(&[plain], &lives(&[("a", Some(there()))])), None, "a field may be new");
    }
}
