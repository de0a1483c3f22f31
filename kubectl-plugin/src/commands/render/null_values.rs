//! Carries the null values of a `HelmRelease` as text in a `ConfigMap`.
//!
//! To Helm, a null removes a default of the chart. To `kubectl apply`, it removes the field from the rollout, so that the
//! default would apply again.

use crds::{Manifest, ObjectRef};
use serde_json::{Map, Value, json};

/// The key that Flux reads by default.
const VALUES_KEY: &str = "values.yaml";

/// Returns true for a `ConfigMap` that [`move_to_config_map`] has built for this `HelmRelease`.
pub(super) fn is_config_map_of(object: &ObjectRef, release: &ObjectRef) -> bool {
    object.is_config_map() && object.namespace == release.namespace && has_own_name(&object.name, release)
}

fn has_own_name(name: &str, release: &ObjectRef) -> bool {
    name.starts_with(&format!("{}-null-values-", release.name))
}

/// Moves the nulls from `spec.values` to a `ConfigMap` in `spec.valuesFrom`, and returns it if there are any.
///
/// The name has a hash of the content, so that a change or its rollback changes the `HelmRelease`, which Flux acts on.
pub(super) fn move_to_config_map(release: &mut Manifest) -> Option<Manifest> {
    let object = release.object();
    let spec = release.0["spec"].as_object_mut()?;
    let nulls = spec.get_mut("values").and_then(Value::as_object_mut).map(take_nulls).unwrap_or_default();
    let mut sources = spec.get("valuesFrom").and_then(Value::as_array).cloned().unwrap_or_default();
    sources.retain(|source| !has_own_name(source["name"].as_str().unwrap_or_default(), &object));
    let mut config_map = None;
    if !nulls.is_empty() {
        let text = crds::yaml::format_block(&nulls.into(), 0);
        let name = format!("{}-null-values-{:.10}", object.name, crds::short_sha256(&text));
        // Like `values`, it overrides the user's other sources, except those with a `targetPath`.
        let index = sources.iter().rposition(|source| source["targetPath"].is_null()).map_or(0, |index| index + 1);
        sources.insert(index, json!({"kind": "ConfigMap", "name": name}));
        let metadata = json!({"namespace": object.namespace, "name": name});
        config_map =
            Some(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {VALUES_KEY: text}}));
    }
    spec.insert("valuesFrom".to_owned(), sources.into());
    spec.retain(|key, value| {
        !matches!(key.as_str(), "values" | "valuesFrom") || ![json!({}), json!([])].contains(value)
    });
    config_map.map(Manifest)
}

/// Removes and returns the nulls. Helm never merges lists, so one that contains a null moves as a whole.
fn take_nulls(values: &mut Map<String, Value>) -> Map<String, Value> {
    let mut taken = Map::new();
    values.retain(|key, value| {
        if !contains_null(value) {
            return true;
        }
        let Value::Object(fields) = value else {
            taken.insert(key.clone(), value.take());
            return false;
        };
        taken.insert(key.clone(), take_nulls(fields).into());
        !fields.is_empty()
    });
    taken
}

fn contains_null(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().any(contains_null),
        Value::Array(items) => items.iter().any(contains_null),
        other => other.is_null(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nulls_travel_as_text_and_leave_nothing_behind() {
        let sources = json!([{"kind": "Secret", "name": "a"}, {"kind": "Secret", "name": "b", "targetPath": "b"}]);
        let values = json!({"a": {"b": null, "c": 1, "d": {}}, "e": {"f": null}, "g": [{"h": null}, 1], "i": [1]});
        let metadata = json!({"namespace": "shop", "name": "web"});
        let mut release = Manifest(json!({"metadata": metadata, "spec": {"values": values, "valuesFrom": sources}}));
        let config_map = move_to_config_map(&mut release).unwrap();
        assert!(is_config_map_of(&config_map.object(), &release.object()));
        let nulls: Value = oci_artifact::yaml::from_str(config_map.0["data"][VALUES_KEY].as_str().unwrap()).unwrap();
        assert_eq!(nulls, json!({"a": {"b": null}, "e": {"f": null}, "g": [{"h": null}, 1]}));
        assert_eq!(release.0["spec"]["values"], json!({"a": {"c": 1, "d": {}}, "i": [1]}));
        assert_eq!(release.0["spec"]["valuesFrom"][1], json!({"kind": "ConfigMap", "name": config_map.object().name}));

        assert_eq!(move_to_config_map(&mut release), None);
        assert_eq!(release.0["spec"]["valuesFrom"], sources);
    }
}
