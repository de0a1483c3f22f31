//! Finds the controller's namespace on the hub.
//!
//! The source is the subject of the controller's `ClusterRoleBinding`, which only an administrator can write. A search
//! for labeled pods or `ConfigMap`s would let a tenant pose as the controller from the tenant's own namespace.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};

use crate::arguments::Connection;
use crate::kubectl::{KUBECTL_NOT_FOUND, check_output, kubectl};

/// The namespace of the controller and of the agent in the Kustomize bases.
pub(crate) const DEFAULT_NAMESPACE: &str = "rollout-system";
/// Timeout for kubectl to read one object, including a credential plugin.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns `requested`, or else the namespace in which the controller is installed. Returns the default namespace if
/// the binding does not exist, because an overlay may rename it.
pub(crate) async fn controller_namespace(connection: &Connection, requested: Option<&str>) -> Result<String> {
    if let Some(namespace) = requested {
        return Ok(namespace.to_owned());
    }
    let mut command = kubectl(connection);
    command.args(["get", "clusterrolebinding", "global-controller", "--ignore-not-found"]);
    command.arg(r#"--output=jsonpath={.subjects[?(@.kind=="ServiceAccount")].namespace}"#);
    let failure = |cause: String| {
        anyhow!("unable to find the controller's namespace on the hub: {cause}; specify it with --controller-namespace")
    };
    let output = tokio::time::timeout(TIMEOUT, command.output()).await;
    let output = output.map_err(|_| failure(format!("timed out after {}s", TIMEOUT.as_secs())))?;
    let output = output.context(KUBECTL_NOT_FOUND)?;
    let namespaces = String::from_utf8_lossy(check_output(&output).map_err(failure)?);
    Ok(namespaces.split_whitespace().next().unwrap_or(DEFAULT_NAMESPACE).to_owned())
}
