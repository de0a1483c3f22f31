//! Objects of Kubernetes that several parts make.

use anyhow::Result;
use k8s_openapi::api::core::v1::Node;
use kube::api::ObjectMeta;
use serde_json::{Value, json};

/// A namespace. The pods of a restricted one must fit the strictest rules.
pub fn namespace(name: &str, is_restricted: bool) -> Value {
    let labels = if is_restricted { json!({"pod-security.kubernetes.io/enforce": "restricted"}) } else { json!({}) };
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
}

/// A Secret with these texts.
pub fn secret(namespace: &str, name: &str, texts: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": namespace, "name": name}, "stringData": texts})
}

/// A node with the labels that a kubelet gives it.
pub fn node(name: &str) -> Node {
    let labels = [("kubernetes.io/hostname", name), ("kubernetes.io/os", "linux")];
    let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let metadata = ObjectMeta { name: Some(name.to_owned()), labels: Some(labels.into()), ..ObjectMeta::default() };
    Node { metadata, ..Node::default() }
}

/// The objects as one text of YAML.
pub fn text<'a>(objects: impl IntoIterator<Item = &'a Value>) -> Result<String> {
    objects.into_iter().map(|object| Ok(format!("---\n{}", crds::yaml::to_string(object)?))).collect()
}
