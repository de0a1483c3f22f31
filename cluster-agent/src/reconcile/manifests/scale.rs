//! The field in which an object says how many replicas it is to have: autoscalers change it, and a manifest may leave it
//! to them. No I/O.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use serde_json::{Map, Value};

/// The path to the number of replicas: `.spec.replicas`, but for kinds whose definition names another field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicasPath(Vec<String>);

impl Default for ReplicasPath {
    fn default() -> Self {
        Self(vec!["spec".to_owned(), "replicas".to_owned()])
    }
}

impl ReplicasPath {
    /// The path that a definition gives for its scale subresource in this version; none where it has no such thing.
    pub(super) fn defined(definition: &CustomResourceDefinition, version: &str) -> Option<Self> {
        let version = definition.spec.versions.iter().find(|one| one.name == version)?;
        Self::parse(&version.subresources.as_ref()?.scale.as_ref()?.spec_replicas_path)
    }

    /// Reads a path; API servers take those of names alone: `.spec.size`.
    pub(super) fn parse(path: &str) -> Option<Self> {
        let names: Vec<String> = path.split('.').filter(|name| !name.is_empty()).map(ToOwned::to_owned).collect();
        (!names.is_empty()).then_some(Self(names))
    }

    /// The names of the fields that lead to the number.
    pub(super) fn names(&self) -> Vec<&str> {
        self.0.iter().map(String::as_str).collect()
    }

    /// The number that an object has.
    pub(super) fn find<'a>(&self, object: &'a Value) -> Option<&'a Value> {
        self.0.iter().try_fold(object, |value, name| value.get(name))
    }

    /// Puts the number into an object, unless something that is no map is in its way.
    pub(super) fn put(&self, object: &mut Value, number: &Value) {
        let Some((last, above)) = self.0.split_last() else { return };
        let mut place = object;
        for name in above {
            let Some(fields) = place.as_object_mut() else { return };
            place = fields.entry(name.clone()).or_insert_with(|| Value::Object(Map::new()));
        }
        if let Some(fields) = place.as_object_mut() {
            fields.insert(last.clone(), number.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_definition_says_which_field_is_scaled() {
        let scale = json!({"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"});
        let version = |name: &str, subresources: Value| json!({"name": name, "served": true, "storage": true, "subresources": subresources});
        let definition = serde_json::from_value(json!({"metadata": {"name": "caches.example.com"}, "spec": {
            "group": "example.com", "scope": "Namespaced", "names": {"kind": "Cache", "plural": "caches"},
            "versions": [version("v1", json!({"scale": scale})), version("v1beta1", json!({"status": {}}))],
        }}))
        .unwrap();
        let path = ReplicasPath::defined(&definition, "v1").unwrap();
        assert_eq!(path.names(), ["spec", "size"]);
        assert_eq!(ReplicasPath::defined(&definition, "v1beta1"), None);
        assert_eq!(ReplicasPath::default().names(), ["spec", "replicas"]);
        let mut object = json!({"kind": "Cache"});
        path.put(&mut object, &json!(6));
        assert_eq!((path.find(&object), &object["spec"]), (Some(&json!(6)), &json!({"size": 6})));
        let mut malformed = json!({"spec": "none"});
        path.put(&mut malformed, &json!(6));
        assert_eq!(malformed, json!({"spec": "none"}));
    }
}
