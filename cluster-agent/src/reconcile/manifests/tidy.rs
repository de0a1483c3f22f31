//! Manifests that `kubectl apply` takes and server-side apply doesn't, or not as they are meant. No I/O.

use serde_json::{Map, Value};

use super::twice;

/// API groups whose pods are Kubernetes' own, with its aliases and its lists.
const GROUPS: [&str; 3] = ["", "apps", "batch"];

/// Annotations that a cluster's own controllers and kubectl write. They come with manifests that were read from a
/// cluster, and are those of that one.
const WRITTEN: [&str; 4] = [
    "autoscaling.alpha.kubernetes.io/conditions",
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
    "kubectl.kubernetes.io/last-applied-configuration",
];

/// The manifest without what a control plane fills in, and with each key of a list once.
pub(super) fn tidied(manifest: &Value) -> Value {
    let mut manifest = manifest.clone();
    // kubectl's files have an empty one; nobody applies a status.
    if let Some(fields) = manifest.as_object_mut() {
        fields.remove("status");
    }
    let has_pods = has_pods(&manifest);
    if let Some(metadata) = manifest.get_mut("metadata") {
        if let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut) {
            annotations.retain(|name, _| !WRITTEN.contains(&name.as_str()));
        }
        twice::unite(metadata.get_mut("finalizers"), &[]);
    }
    if manifest["kind"] == "ClusterRole"
        && manifest.get("aggregationRule").is_some_and(|rule| !rule.is_null())
        && let Some(role) = manifest.as_object_mut()
    {
        role.remove("rules");
        return manifest;
    }
    // Its data may have any name.
    if manifest["kind"] == "ConfigMap" {
        return manifest;
    }
    if manifest["kind"] == "ServiceAccount" {
        twice::unite(manifest.get_mut("secrets"), &["name"]);
    }
    tidy(&mut manifest, has_pods);
    manifest
}

/// True if pods in this manifest are Kubernetes' own.
pub(super) fn has_pods(manifest: &Value) -> bool {
    let version = manifest["apiVersion"].as_str().unwrap_or_default();
    GROUPS.contains(&version.rsplit_once('/').map_or("", |(group, _)| group))
}

fn tidy(value: &mut Value, has_pods: bool) {
    match value {
        Value::Object(fields) => {
            if has_pods && fields.get("containers").is_some_and(Value::is_array) {
                tidy_pod(fields);
            }
            // Whoever signs the certificate fills it in. In a schema a field of that name is an object.
            fields.retain(|name, value| name != "caBundle" || !(value.is_null() || is_placeholder(value)));
            fields.values_mut().for_each(|value| tidy(value, has_pods));
        }
        Value::Array(elements) => elements.iter_mut().for_each(|value| tidy(value, has_pods)),
        _ => {}
    }
}

/// True if a certificate is none yet: nothing, or blanks, as in the line feed `Cg==` that generators write.
fn is_placeholder(bundle: &Value) -> bool {
    const BLANKS: [&str; 4] = ["", "Cg==", "DQo=", "IA=="];
    bundle.as_str().is_some_and(|text| BLANKS.contains(&text.trim()))
}

/// The specification of a pod.
fn tidy_pod(pod: &mut Map<String, Value>) {
    if let Some(account) = pod.remove("serviceAccount") {
        pod.entry("serviceAccountName").or_insert(account);
    }
    twice::unite_pod(pod);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_variable_or_port_that_is_there_twice_counts_as_kubernetes_takes_it() {
        let pod = |env: Value, ports: Value, account: &str| {
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"template": {"spec":
                {account: "web", "containers": [{"name": "app", "env": env, "ports": ports}]}}}})
        };
        let env = json!([{"name": "A", "value": "0"}, {"name": "B", "value": "1"}, {"name": "A", "value": "2"}]);
        let ports = json!([{"containerPort": 53}, {"containerPort": 53, "protocol": "UDP"}]);
        let expected = json!([{"name": "B", "value": "1"}, {"name": "A", "value": "2"}]);
        assert_eq!(tidied(&pod(env, ports.clone(), "serviceAccount")), pod(expected, ports, "serviceAccountName"));
    }

    #[test]
    fn what_a_control_plane_fills_in_is_not_applied() {
        let role = |rest: Value| {
            let mut role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole"});
            rest.as_object().into_iter().flatten().for_each(|(name, value)| role[name] = value.clone());
            role
        };
        let rule = json!({"clusterRoleSelectors": []});
        assert_eq!(
            tidied(&role(json!({"aggregationRule": rule, "rules": []}))),
            role(json!({"aggregationRule": rule}))
        );
        let copied = role(json!({"aggregationRule": rule, "metadata": {"annotations": {WRITTEN[0]: "x"}}}));
        assert_eq!(tidied(&copied)["metadata"]["annotations"], json!({}));
        assert_eq!(tidied(&role(json!({"rules": []}))), role(json!({"rules": []})));
        let hook = |bundle: Value| json!({"apiVersion": "admissionregistration.k8s.io/v1", "webhooks": [{"clientConfig": bundle}]});
        assert_eq!(tidied(&hook(json!({"caBundle": ""}))), hook(json!({})));
        assert_eq!(tidied(&hook(json!({"caBundle": "Cg=="}))), hook(json!({})), "a line feed is no certificate");
        assert_eq!(tidied(&hook(json!({"caBundle": "QQ=="}))), hook(json!({"caBundle": "QQ=="})));
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"caBundle": ""}});
        assert_eq!(tidied(&map), map);
        let noted = |annotations: Value| json!({"kind": "Deployment", "metadata": {"annotations": annotations}});
        let copied = noted(json!({"deployment.kubernetes.io/revision": "7", "team": "a"}));
        assert_eq!(tidied(&copied), noted(json!({"team": "a"})), "another one in each cluster");
        let schema = hook(json!({"properties": {"caBundle": {"type": "string"}}}));
        assert_eq!(tidied(&schema), schema, "a field of a definition");
    }
}
