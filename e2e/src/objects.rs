//! Builders for commonly used Kubernetes objects.

use anyhow::Result;
use k8s_openapi::api::core::v1::Node;
use kube::api::ObjectMeta;
use serde_json::{Value, json};

/// Returns a Namespace, optionally enforcing the `restricted` Pod Security Standard.
pub fn namespace(name: &str, is_restricted: bool) -> Value {
    let labels = if is_restricted { json!({"pod-security.kubernetes.io/enforce": "restricted"}) } else { json!({}) };
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
}

/// Returns a Secret with the given `stringData`.
pub fn secret(namespace: &str, name: &str, string_data: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": namespace, "name": name}, "stringData": string_data})
}

/// Returns a Node with the labels that a kubelet would set.
pub fn node(name: &str) -> Node {
    let architecture = release::image::Architecture::HOST.name();
    let labels =
        [("kubernetes.io/hostname", name), ("kubernetes.io/os", "linux"), ("kubernetes.io/arch", architecture)];
    let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let metadata = ObjectMeta { name: Some(name.to_owned()), labels: Some(labels.into()), ..ObjectMeta::default() };
    Node { metadata, ..Node::default() }
}

/// Serializes objects as multi-document YAML.
pub fn to_yaml<'a>(objects: impl IntoIterator<Item = &'a Value>) -> Result<String> {
    objects.into_iter().map(|object| Ok(format!("---\n{}", crds::yaml::to_readable_string(object)?))).collect()
}
