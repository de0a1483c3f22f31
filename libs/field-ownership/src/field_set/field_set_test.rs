//! Tests field sets against an abridged response from a real API server.

use serde_json::json;

use super::*;

const OWN_MANAGER: &str = "rollout.example.com:checkout";
const MANAGED: &str = include_str!("managed.yaml");

/// Replacements in the fixture, and the paths that are expected to differ.
type Row<'a> = (&'a [(&'a str, &'a str)], Vec<String>);

/// Returns the fixture with text replacements applied.
fn managed_object(replacements: &[(&str, &str)]) -> Value {
    let mut text = MANAGED.to_owned();
    for (from, to) in replacements {
        assert!(text.contains(from), "'{from}' is not in the fixture");
        text = text.replace(from, to);
    }
    crds::yaml::from_str(&text).unwrap()
}

fn own_fields() -> FieldSet {
    FieldSet::applied_by(OWN_MANAGER, &managed_object(&[])).unwrap()
}

fn set(fields: Value) -> FieldSet {
    FieldSet::from(fields)
}

fn format_paths(paths: &[FieldPath]) -> Vec<String> {
    paths.iter().map(ToString::to_string).collect()
}

/// Returns the path of a container's image and its display form.
fn image_of(container: &str) -> (FieldPath, String) {
    let list = json!({"f:containers": {format!("k:{{\"name\":\"{container}\"}}"): {"f:image": {}}}});
    let paths = set(json!({"f:spec": {"f:template": {"f:spec": list}}})).paths();
    (paths[0].clone(), format!(".spec.template.spec.containers[name=\"{container}\"].image"))
}

#[test]
fn projection_contains_only_own_fields() {
    let expected = json!({
        "metadata": {
            "finalizers": ["example.com/hold"],
            "labels": {"app.kubernetes.io/name": "checkout"},
        },
        "spec": {
            "selector": {"matchLabels": {"app": "checkout"}},
            "template": {
                "metadata": {"annotations": {"example.com/a.b": "x"}},
                "spec": {
                    "containers": [{
                        "name": "app",
                        "image": "shop:v1",
                        "args": ["a", "b"],
                        "env": [{"name": "A", "value": "1"}],
                        "ports": [{"containerPort": 53, "protocol": "UDP"}, {"containerPort": 53, "protocol": "TCP"}],
                        // Applied as an empty map. The limits belong to another manager.
                        "resources": {},
                    }],
                    "volumes": [{"name": "tmp", "emptyDir": {}}],
                },
            },
        },
    });
    assert_eq!(own_fields().project(&managed_object(&[])), expected);
}

#[test]
fn applying_a_projection_yields_the_same_set() {
    // The API server's response after applying the projection, in which the protocol is explicit.
    let explicit = "f:containerPort: {}\n                    f:protocol: {}\n                  k:";
    let applied = managed_object(&[("f:containerPort: {}\n                  k:", explicit)]);
    assert_eq!(FieldSet::applied_by(OWN_MANAGER, &applied), Some(own_fields()));
    assert_eq!(own_fields().project(&applied), own_fields().project(&managed_object(&[])));
}

#[test]
fn only_applied_fields_count_as_owned() {
    let object = managed_object(&[]);
    assert_eq!(FieldSet::applied_by("kubectl-edit", &object), None);
    assert_eq!(FieldSet::applied_by("rollout.example.com:check", &object), None);
    assert_eq!(FieldSet::applied_by(OWN_MANAGER, &json!({"kind": "Secret"})), None);
    // Entries for subresources do not count.
    let status = managed_object(&[("time: \"2026-11-30T15:06:36Z\"", "subresource: scale")]);
    assert_eq!(FieldSet::applied_by(OWN_MANAGER, &status), None);
}

#[test]
fn identity_status_and_rollout_label_are_excluded() {
    let applied_fields_of = |fields: Value| {
        let entry = json!({"manager": OWN_MANAGER, "operation": "Apply", "fieldsV1": fields});
        FieldSet::applied_by(OWN_MANAGER, &json!({"metadata": {"managedFields": [entry]}})).unwrap()
    };
    let label = json!({"f:rollout.example.com/rollout": {}});
    let metadata = json!({"f:name": {}, "f:namespace": {}, "f:uid": {}, "f:labels": label});
    let excluded = applied_fields_of(json!({"f:metadata": metadata, "f:status": {"f:replicas": {}}, "f:kind": {}}));
    assert!(excluded.is_empty());
    // A map with no other owned fields must not be treated as atomic.
    let live =
        json!({"metadata": {"name": "x", "labels": {"rollout.example.com/rollout": "x", "a": "b"}}, "kind": "X"});
    assert_eq!(excluded.project(&live), json!({}));
    // The same label on the pod template belongs to the user.
    let template = json!({"f:spec": {"f:template": {"f:metadata": {"f:labels": label}}}});
    assert_eq!(applied_fields_of(template.clone()), set(template));
    assert!(applied_fields_of(json!({"f:metadata": {"f:labels": {}, "f:annotations": {}}})).is_empty());
    let template = json!({"f:spec": {"f:template": {"f:metadata": {"f:annotations": {}}}}});
    assert_eq!(applied_fields_of(template.clone()), set(template));
}

#[test]
fn projection_omits_missing_fields_and_keeps_owned_empty_maps() {
    let rows = [
        (json!({"f:data": {"f:a": {}, "f:b": {}}}), json!({"data": {"b": "1", "c": "2"}}), json!({"data": {"b": "1"}})),
        (json!({"f:data": {"f:a": {}}}), json!({"data": {"c": "2"}}), json!({})),
        (json!({"f:data": {".": {}, "f:a": {}}}), json!({"data": {"c": "2"}}), json!({"data": {}})),
        (json!({"f:data": {"f:a": {}}}), json!({}), json!({})),
        (json!({"f:data": {"f:a": {}}}), json!({"data": "of another kind"}), json!({})),
        (json!({"f:data": {}}), json!({"data": {"a": {"b": [1]}}}), json!({"data": {"a": {"b": [1]}}})),
        (json!({"f:list": {"v:1": {}, "v:\"1\"": {}}}), json!({"list": [2, "1", 1]}), json!({"list": ["1", 1]})),
        // An atomic element.
        (
            json!({"f:list": {"k:{\"n\":1}": {}}}),
            json!({"list": [{"n": 1, "a": 2}]}),
            json!({"list": [{"n": 1, "a": 2}]}),
        ),
        (json!({"f:list": {"k:{\"n\":1}": {".": {}}}}), json!({"list": [{"n": 2}]}), json!({})),
        (json!({}), json!({"data": {"a": "1"}}), json!({})),
    ];
    for (fields, live, expected) in rows {
        assert_eq!(set(fields.clone()).project(&live), expected, "{fields} of {live}");
    }
}

#[test]
fn union_difference_and_subset() {
    let both = json!({"f:spec": {"f:a": {}, "f:list": {
        "k:{\"n\":1}": {".": {}, "f:n": {}, "f:x": {}, "f:y": {}},
        "k:{\"n\":2}": {".": {}, "f:n": {}},
    }}});
    let first = set(json!({"f:spec": {"f:a": {}, "f:list": {"k:{\"n\":1}": {"f:x": {}}}}}));
    let second = set(json!({"f:spec": {"f:list": {"k:{\"n\":1}": {"f:y": {}}, "k:{\"n\":2}": {"f:n": {}}}}}));
    let union = first.union(&second);
    assert_eq!((&union, &second.union(&first), Value::from(union.clone())), (&set(both.clone()), &union, both));
    assert!(union.contains(&first) && union.contains(&second) && !first.contains(&second));
    assert!(first.contains(&FieldSet::default()) && first.contains(&first) && !FieldSet::default().contains(&first));
    // List elements keep their keys.
    assert_eq!(union.minus(&first), second);
    assert_eq!(first.minus(&second), first);
    assert!(first.minus(&union).is_empty() && first.minus(&first).is_empty());
    // An empty map is implied by its children.
    let (leaf, filled) = (set(json!({"f:a": {}})), set(json!({"f:a": {"f:b": {}}})));
    assert!(leaf.minus(&filled).is_empty());
    assert_eq!(filled.minus(&leaf), filled);
    assert_eq!(Value::from(leaf.union(&filled)), json!({"f:a": {".": {}, "f:b": {}}}));
}

#[test]
fn set_serializes_as_fields_v1() {
    let text = serde_json::to_string(&own_fields()).unwrap();
    assert_eq!(serde_json::from_str::<FieldSet>(&text).unwrap(), own_fields());
    assert!(text.contains(r#""f:env":{"k:{\"name\":\"A\"}":{".":{},"f:name":{},"f:value":{}}}"#), "{text}");
    assert!(text.contains(r#""f:finalizers":{"v:\"example.com/hold\"":{}}"#), "{text}");
    assert_eq!(Value::from(FieldSet::default()), json!({}));
}

#[test]
fn merge_never_overwrites_saved_values() {
    let first = set(json!({"f:list": {"k:{\"n\":1}": {"f:n": {}, "f:x": {}}}, "f:map": {"f:a": {}}, "f:whole": {}}));
    let saved = json!({"list": [{"n": 1, "x": "old"}], "whole": {"a": "old"}});
    let more = set(json!({
        "f:list": {"k:{\"n\":1}": {"f:y": {}}, "k:{\"n\":2}": {"f:n": {}}},
        "f:map": {"f:b": {}},
        "f:set": {"v:1": {}},
    }));
    let live = json!({
        "list": [{"n": 2}, {"n": 1, "x": "new", "y": "new"}],
        "map": {"a": "new", "b": "new"},
        "whole": {"a": "new", "b": "new"},
        "set": [1, 2],
    });
    let union = first.union(&more);
    let expected = json!({
        "list": [{"n": 1, "x": "old", "y": "new"}, {"n": 2}],
        // "a" was absent and stays absent.
        "map": {"b": "new"},
        "whole": {"a": "old"},
        "set": [1],
    });
    assert_eq!(union.merge(&saved, &more.minus(&first).project(&live)), expected);
    // The same holds for a projection onto the full set.
    let all = union.merge(&saved, &union.project(&live));
    assert_eq!((&all["list"], &all["whole"]), (&expected["list"], &expected["whole"]));
    assert_eq!(union.merge(&expected, &expected), expected);
}

#[test]
fn paths_format_like_api_server_errors() {
    let app = ".spec.template.spec.containers[name=\"app\"]";
    let expected = [
        ".metadata.finalizers[=\"example.com/hold\"]".to_owned(),
        ".metadata.labels.app.kubernetes.io/name".to_owned(),
        ".spec.selector".to_owned(),
        ".spec.template.metadata.annotations.example.com/a.b".to_owned(),
        format!("{app}.args"),
        format!("{app}.env[name=\"A\"].value"),
        format!("{app}.image"),
        format!("{app}.ports[containerPort=53,protocol=\"TCP\"]"),
        format!("{app}.ports[containerPort=53,protocol=\"UDP\"]"),
        format!("{app}.resources"),
        ".spec.template.spec.volumes[name=\"tmp\"].emptyDir".to_owned(),
    ];
    assert_eq!(format_paths(&own_fields().paths()), expected);
}

#[test]
fn rule_22_changes_are_listed_per_field() {
    let expected = own_fields().project(&managed_object(&[]));
    let app = ".spec.template.spec.containers[name=\"app\"]";
    let port = "        - {containerPort: 53, protocol: UDP}\n";
    let dns = "        - {containerPort: 53, protocol: TCP, name: dns}\n";
    let rows: [Row<'_>; 9] = [
        (&[], Vec::new()),
        (&[("replicas: 5", "replicas: 6"), ("cpu: \"1\"", "cpu: \"2\"")], Vec::new()),
        (&[("image: shop:v1", "image: shop:v2")], vec![format!("{app}.image")]),
        (&[("args: [a, b]", "args: [b, a]")], vec![format!("{app}.args")]),
        (
            &[("example.com/a.b: x, ", ""), ("value: \"1\"", "value: \"3\"")],
            vec![
                ".spec.template.metadata.annotations.example.com/a.b".to_owned(),
                format!("{app}.env[name=\"A\"].value"),
            ],
        ),
        (&[(port, "")], vec![format!("{app}.ports[containerPort=53,protocol=\"UDP\"]")]),
        (
            &[
                (port, ""),
                (dns, "        - {containerPort: 53, protocol: TCP}\n        - {containerPort: 53, protocol: UDP}\n"),
            ],
            vec![format!("{app}.ports")],
        ),
        (&[("- name: app", "- name: other")], vec![app.to_owned()]),
        (&[(", example.com/hold]", "]")], vec![".metadata.finalizers[=\"example.com/hold\"]".to_owned()]),
    ];
    for (replacements, paths) in rows {
        let live = own_fields().project(&managed_object(replacements));
        assert_eq!(format_paths(&own_fields().changed_paths(&expected, &live)), paths, "{replacements:?}");
        assert_eq!(format_paths(&own_fields().changed_paths(&live, &expected)), paths, "{replacements:?}, reversed");
    }
    assert_eq!(
        format_paths(&set(json!({"f:a": {}})).changed_paths(&json!({"a": {}}), &json!({"a": {"b": 1}}))),
        [".a"]
    );
}

#[test]
fn rule_22_owner_is_latest_other_manager() {
    let object = managed_object(&[]);
    let (app, name) = image_of("app");
    assert_eq!(app.to_string(), name);
    assert_eq!(owner_of(&object, &app, OWN_MANAGER), Some("kubectl-edit"));
    assert_eq!(owner_of(&object, &image_of("proxy").0, OWN_MANAGER), Some("kubectl-edit"));
    assert_eq!(owner_of(&object, &image_of("gone").0, OWN_MANAGER), None);
    let path = |fields: Value| set(fields).paths()[0].clone();
    let replicas = path(json!({"f:spec": {"f:replicas": {}}}));
    assert_eq!(owner_of(&object, &replicas, OWN_MANAGER), Some("kubectl"));
    let selector = path(json!({"f:spec": {"f:selector": {}}}));
    assert_eq!(owner_of(&object, &selector, OWN_MANAGER), None);
    // From another rollout's point of view, this rollout is a different manager.
    assert_eq!(owner_of(&object, &selector, "rollout.example.com:other"), Some(OWN_MANAGER));
}
