//! Identifies a Kubernetes object that is held as JSON.

use k8s_openapi::Resource;
use serde_json::Value;

/// The type and the name of an object in JSON form.
pub(crate) trait JsonObject {
    /// Returns the object's kind, or an empty string if it has none.
    fn kind(&self) -> &str;

    /// Returns `KIND NAMESPACE/NAME`.
    fn format_name(&self) -> String;

    /// Returns true if the object has the API version and the kind of `K`.
    fn is<K: Resource>(&self) -> bool;

    /// Returns true if the object has the kind of `K` in any API group. For example, Volcano's `Job` also matches `Job`.
    fn has_kind<K: Resource>(&self) -> bool {
        self.kind() == K::KIND
    }
}

impl JsonObject for Value {
    fn kind(&self) -> &str {
        self["kind"].as_str().unwrap_or_default()
    }

    fn format_name(&self) -> String {
        let [namespace, name] = ["namespace", "name"].map(|key| self["metadata"][key].as_str().unwrap_or_default());
        format!("{} {namespace}/{name}", self.kind())
    }

    fn is<K: Resource>(&self) -> bool {
        self["apiVersion"] == K::API_VERSION && self.has_kind::<K>()
    }
}
