//! The inventory for SIG Multicluster's Cluster Inventory API, which reads `ClusterProfile` objects.
//!
//! A profile has no credentials. A Secret in the same namespace can provide a kubeconfig, as specified in KEP-4322.
//! Without one, the member needs an agent.

use kube::api::DynamicObject;
use kube::core::ApiResource;

use super::{
    ConnectionMethod, CredentialsRef, Inventory, ListedCluster, PROVIDER_LABEL, REGION_LABEL, SecretData,
    VERSION_LABEL, labels, member_name, resource, secret_text, string_at,
};

/// The label on a Secret that holds the kubeconfig of a `ClusterProfile`.
const PROFILE_LABEL: &str = "x-k8s.io/cluster-profile";
/// The standardized or commonly used names of the region property.
const REGION_PROPERTIES: [&str; 2] = ["region", "location.topology.k8s.io"];

pub(super) struct ClusterProfiles;

impl Inventory for ClusterProfiles {
    fn name(&self) -> &'static str {
        "cluster-profile"
    }

    fn resources(&self) -> Vec<ApiResource> {
        vec![resource("multicluster.x-k8s.io", "v1alpha1", "ClusterProfile", "clusterprofiles")]
    }

    fn credentials(&self, object: &DynamicObject) -> CredentialsRef {
        let name = object.metadata.name.as_deref().unwrap_or_default();
        let namespace = object.metadata.namespace.clone().unwrap_or_default();
        CredentialsRef::Labeled(namespace, format!("{PROFILE_LABEL}={name}"))
    }

    fn cluster(&self, object: &DynamicObject, secret: Option<&SecretData>) -> Result<ListedCluster, String> {
        let display_name = string_at(object, "/spec/displayName").or(object.metadata.name.as_deref());
        let name = display_name.and_then(member_name).ok_or("name cannot be converted to a valid member name")?;
        let properties = object.data.pointer("/status/properties").and_then(|list| list.as_array());
        let region = properties.into_iter().flatten().find_map(|property| {
            let is_region = property["name"].as_str().is_some_and(|name| REGION_PROPERTIES.contains(&name));
            if is_region { property["value"].as_str() } else { None }
        });
        let extra = [
            (REGION_LABEL, region),
            (PROVIDER_LABEL, string_at(object, "/spec/clusterManager/name")),
            (VERSION_LABEL, string_at(object, "/status/version/kubernetes")),
        ];
        let kubeconfig = secret.and_then(|data| secret_text(data, "config"));
        let connection = kubeconfig.map_or(ConnectionMethod::NoCredentials, ConnectionMethod::Kubeconfig);
        Ok(ListedCluster { name, labels: labels(object, &extra), connection })
    }
}
