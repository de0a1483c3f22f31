//! Sets namespaces as `helm install` would. Helm asks the API server for the scope of each kind, but `render` has none.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use crds::{Manifest, ObjectRef};
use serde_json::{Value, json};

/// The cluster-scoped kinds of the built-in API groups and of common add-ons. The other kinds in these groups are
/// namespaced. `*` matches every kind.
const CLUSTER_SCOPED_KINDS: &[(&str, &[&str])] = &[
    ("", &["Namespace", "Node", "PersistentVolume"]),
    ("admissionregistration.k8s.io", &["*"]),
    ("apiextensions.k8s.io", &["*"]),
    ("apiregistration.k8s.io", &["*"]),
    ("apps", &[]),
    ("autoscaling", &[]),
    ("batch", &[]),
    ("certificates.k8s.io", &["CertificateSigningRequest", "ClusterTrustBundle"]),
    ("coordination.k8s.io", &[]),
    ("discovery.k8s.io", &[]),
    ("flowcontrol.apiserver.k8s.io", &["*"]),
    ("networking.k8s.io", &["IPAddress", "IngressClass", "ServiceCIDR"]),
    ("node.k8s.io", &["*"]),
    ("policy", &["PodSecurityPolicy"]),
    ("rbac.authorization.k8s.io", &["ClusterRole", "ClusterRoleBinding"]),
    ("resource.k8s.io", &["DeviceClass", "DeviceTaintRule", "ResourcePoolStatusRequest", "ResourceSlice"]),
    ("scheduling.k8s.io", &["PriorityClass"]),
    ("storage.k8s.io", &["CSIDriver", "CSINode", "StorageClass", "VolumeAttachment", "VolumeAttributesClass"]),
    ("storagemigration.k8s.io", &["*"]),
    // Add-ons whose custom resources often appear in other charts.
    ("cert-manager.io", &["ClusterIssuer"]),
    ("constraints.gatekeeper.sh", &["*"]),
    ("external-secrets.io", &["ClusterExternalSecret", "ClusterPushSecret", "ClusterSecretStore"]),
    ("gateway.networking.k8s.io", &["GatewayClass"]),
    ("kyverno.io", &["ClusterCleanupPolicy", "ClusterPolicy", "GlobalContextEntry"]),
    ("monitoring.coreos.com", &[]),
    ("snapshot.storage.k8s.io", &["VolumeSnapshotClass", "VolumeSnapshotContent"]),
    ("templates.gatekeeper.sh", &["*"]),
];

/// Sets `namespace` on namespaced objects that have none, and removes the namespace of cluster-scoped objects, as the API
/// server does. `cluster_scoped` has additional kinds, as `KIND` or `KIND.GROUP`.
///
/// Returns the unknown kinds that were given the namespace.
pub(super) fn set_namespaces(
    manifests: &mut [Manifest],
    namespace: Option<&str>,
    cluster_scoped: &[String],
) -> Result<BTreeSet<String>> {
    let defined: BTreeMap<_, _> = manifests.iter().filter_map(defined_kind).collect();
    let mut unknown_kinds = BTreeSet::new();
    for manifest in manifests {
        let object = manifest.object();
        let Some(metadata) = manifest.0.get_mut("metadata").and_then(Value::as_object_mut) else { continue };
        let kind = format!("{}.{}", object.kind, object.group());
        let is_named = |name: &String| name.eq_ignore_ascii_case(&kind) || name.eq_ignore_ascii_case(&object.kind);
        let is_cluster_scoped = defined.get(&kind).copied().or_else(|| is_known_cluster_scoped(&object));
        if is_cluster_scoped == Some(true) || cluster_scoped.iter().any(is_named) {
            metadata.remove("namespace");
        } else if object.namespace.is_empty() {
            let namespace = namespace.with_context(|| match is_cluster_scoped {
                Some(_) => format!("{object} has no namespace; add --namespace"),
                None => format!("{object} has no namespace; add --namespace or --cluster-scoped={kind}"),
            })?;
            metadata.insert("namespace".to_owned(), namespace.into());
            unknown_kinds.extend(is_cluster_scoped.is_none().then_some(kind));
        }
    }
    Ok(unknown_kinds)
}

/// Adds a Namespace, unless the manifests have it.
pub(super) fn add_namespace(manifests: &mut Vec<Manifest>, name: &str) {
    let namespace = Manifest(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}));
    if !manifests.iter().any(|manifest| manifest.object() == namespace.object()) {
        manifests.insert(0, namespace);
    }
}

/// For a CRD, returns `KIND.GROUP` and whether it is cluster-scoped.
fn defined_kind(Manifest(object): &Manifest) -> Option<(String, bool)> {
    if object["kind"] != "CustomResourceDefinition" {
        return None;
    }
    let spec = object.get("spec")?;
    Some((format!("{}.{}", spec["names"]["kind"].as_str()?, spec["group"].as_str()?), spec["scope"] == "Cluster"))
}

fn is_known_cluster_scoped(object: &ObjectRef) -> Option<bool> {
    let (_, kinds) = CLUSTER_SCOPED_KINDS.iter().find(|(group, _)| *group == object.group())?;
    Some(kinds.iter().any(|kind| *kind == "*" || *kind == object.kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespace_follows_the_scope_of_the_kind() {
        let text = "
- {apiVersion: v1, kind: Service, metadata: {name: a, namespace: null}}
- {apiVersion: v1, kind: Service, metadata: {name: a, namespace: other}}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: a, namespace: shop}}
- {apiVersion: example.com/v1, kind: Defined, metadata: {name: a}}
- {apiVersion: example.com/v1, kind: Flagged, metadata: {name: a}}
- {apiVersion: example.com/v1, kind: Node, metadata: {name: a}}
- {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: a},
   spec: {group: example.com, names: {kind: Defined}, scope: Cluster}}";
        let mut manifests: Vec<Manifest> = crds::yaml::from_str(text).unwrap();
        assert!(set_namespaces(&mut manifests, None, &[]).unwrap_err().to_string().contains("Service a"));
        let unknown = set_namespaces(&mut manifests, Some("shop"), &["flagged.example.com".to_owned()]).unwrap();
        assert_eq!(Vec::from_iter(unknown), ["Node.example.com"]);
        let namespaces: Vec<_> = manifests.iter().map(|manifest| manifest.object().namespace).collect();
        assert_eq!(namespaces, ["shop", "other", "", "", "", "shop", ""]);
    }
}
