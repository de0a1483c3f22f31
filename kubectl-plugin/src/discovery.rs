//! Finds the controller's namespace on the hub.
//!
//! The source is the subject of the controller's `ClusterRoleBinding`, which only an administrator can write. A search
//! for labeled pods or `ConfigMap`s would let a tenant pose as the controller from the tenant's own namespace.

use anyhow::{Result, anyhow};
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use kube::Api;
use rollout_client::{HubClient, with_timeout};

/// The namespace of the controller and of the agent in the Kustomize bases.
pub(crate) const DEFAULT_NAMESPACE: &str = "rollout-system";
/// Selects the controller's pods and its `StatefulSet`, which an overlay may rename.
pub(crate) const CONTROLLER_SELECTOR: &str = "app.kubernetes.io/name=global-controller";

/// Returns `requested`, or else the namespace in which the controller is installed. Returns the default namespace if
/// the binding does not exist, because an overlay may rename it.
pub(crate) async fn controller_namespace(hub: &HubClient, requested: Option<&str>) -> Result<String> {
    if let Some(namespace) = requested {
        return Ok(namespace.to_owned());
    }
    let bindings = Api::<ClusterRoleBinding>::all(hub.client());
    let binding = with_timeout(bindings.get_opt("global-controller")).await.map_err(|cause| {
        anyhow!(
            "unable to find the controller's namespace on the hub: {cause:#}; specify it with --controller-namespace"
        )
    })?;
    let subjects = binding.and_then(|binding| binding.subjects).unwrap_or_default();
    let mut accounts = subjects.into_iter().filter(|subject| subject.kind == "ServiceAccount");
    Ok(accounts.find_map(|account| account.namespace).unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned()))
}
