//! Locates an object's replica count, which a manifest can leave to an autoscaler. No I/O.

use serde_json::{Map, Value};

/// The maximum length of a path from a CRD, which the discovery cache keeps. Real paths have about 20 bytes.
const MAX_PATH_BYTES: usize = 256;

/// The path of the replica count: `.spec.replicas`, unless the kind's CRD specifies another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicasPath(Vec<String>);

impl Default for ReplicasPath {
    fn default() -> Self {
        Self(vec!["spec".to_owned(), "replicas".to_owned()])
    }
}

impl ReplicasPath {
    /// Returns the CRD's `specReplicasPath` for this version, or `None` if it has no scale subresource.
    pub(crate) fn from_crd(crd: &Value, version: &str) -> Option<Self> {
        let version = crd["spec"]["versions"].as_array()?.iter().find(|candidate| candidate["name"] == version)?;
        Self::parse(
            version["subresources"]["scale"]["specReplicasPath"]
                .as_str()
                .filter(|path| path.len() <= MAX_PATH_BYTES)?,
        )
    }

    /// Parses a path such as `.spec.size`. The API server allows only field names.
    pub(crate) fn parse(path: &str) -> Option<Self> {
        let names: Vec<String> = path.split('.').filter(|name| !name.is_empty()).map(ToOwned::to_owned).collect();
        (!names.is_empty()).then_some(Self(names))
    }

    /// Returns the field names along the path.
    pub(crate) fn names(&self) -> Vec<&str> {
        self.0.iter().map(String::as_str).collect()
    }

    /// Returns an object's replica count.
    pub(crate) fn find<'a>(&self, object: &'a Value) -> Option<&'a Value> {
        self.0.iter().try_fold(object, |value, name| value.get(name))
    }

    /// Removes an object's replica count.
    pub(crate) fn remove(&self, object: &mut Value) {
        let Some((last, parents)) = self.0.split_last() else { return };
        if let Some(Value::Object(fields)) = parents.iter().try_fold(object, |value, name| value.get_mut(name)) {
            fields.remove(last);
        }
    }

    /// Sets an object's replica count. Does nothing if a parent field is not a map.
    pub(crate) fn set(&self, object: &mut Value, replicas: &Value) {
        let Some((last, parents)) = self.0.split_last() else { return };
        let mut current = object;
        for name in parents {
            let Some(fields) = current.as_object_mut() else { return };
            current = fields.entry(name.clone()).or_insert_with(|| Value::Object(Map::new()));
        }
        if let Some(fields) = current.as_object_mut() {
            fields.insert(last.clone(), replicas.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn replicas_path_is_read_from_crd() {
        let scale = json!({"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"});
        let version = |name: &str, subresources: Value| json!({"name": name, "served": true, "storage": true, "subresources": subresources});
        let crd = json!({"metadata": {"name": "caches.example.com"}, "spec": {
            "group": "example.com", "scope": "Namespaced", "names": {"kind": "Cache", "plural": "caches"},
            "versions": [version("v1", json!({"scale": scale})), version("v1beta1", json!({"status": {}}))],
        }});
        let path = ReplicasPath::from_crd(&crd, "v1").unwrap();
        assert_eq!(path.names(), ["spec", "size"]);
        assert_eq!(ReplicasPath::from_crd(&crd, "v1beta1"), None);
        assert_eq!(ReplicasPath::default().names(), ["spec", "replicas"]);
        let mut object = json!({"kind": "Cache"});
        path.set(&mut object, &json!(6));
        assert_eq!((path.find(&object), &object["spec"]), (Some(&json!(6)), &json!({"size": 6})));
        let mut malformed = json!({"spec": "none"});
        path.set(&mut malformed, &json!(6));
        assert_eq!(malformed, json!({"spec": "none"}));
    }
}
