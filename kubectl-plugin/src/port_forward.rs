//! Connects to a controller's dashboard listener, at a URL given by the user or through `kubectl port-forward` with the
//! user's own credentials.
//!
//! kubectl takes 0.1s to start, so it only forwards the port. `kube` could do that too, but only over a `WebSocket`, which
//! requires `get` on `pods/portforward`. kubectl falls back to SPDY, for which `create` is enough.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use rollout_client::{HubClient, with_timeout};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::Child;
use tokio::time::timeout;

use crate::arguments::{Connection, ControllerOptions};
use crate::discovery::{CONTROLLER_SELECTOR, controller_namespace};
use crate::kubectl::{KUBECTL_NOT_FOUND, kubectl};

/// Timeout for kubectl to open the port.
const TIMEOUT: Duration = Duration::from_secs(20);
const URL_HINT: &str = "use --controller to specify the controller URL";

/// The address of a controller. A port-forward stays open until this value is dropped.
pub(crate) struct ControllerAddress {
    pub url: String,
    /// The `kubectl port-forward` process, or `None` if the user specified a URL.
    pub port_forward: Option<Child>,
}

/// Returns the address of a controller, starting a port-forward unless a URL was specified.
pub(crate) async fn connect_to_controller(
    connection: &Connection,
    controller: &ControllerOptions,
) -> Result<ControllerAddress> {
    match &controller.url {
        Some(url) => Ok(ControllerAddress { url: url.clone(), port_forward: None }),
        None => Box::pin(forward_to_pod(connection, controller, None)).await,
    }
}

/// Returns the name of a controller pod, preferring a ready one.
async fn find_pod(hub: &HubClient, namespace: &str) -> Result<String> {
    let api = Api::<Pod>::namespaced(hub.client(), namespace);
    let pods = with_timeout(api.list(&ListParams::default().labels(CONTROLLER_SELECTOR)))
        .await
        .map_err(|error| anyhow!("unable to list controller pods: {}", add_hint(&format!("{error:#}"), namespace)))?;
    let preferred = pods.items.iter().min_by_key(|pod| !is_ready(pod));
    Ok(preferred.with_context(|| format!("no controller pod found in namespace {namespace}; {URL_HINT}"))?.name_any())
}

fn is_ready(pod: &Pod) -> bool {
    let containers = pod.status.as_ref().and_then(|status| status.container_statuses.as_deref());
    containers.unwrap_or_default().first().is_some_and(|container| container.ready)
}

/// Starts a port-forward from a free local port to `pod`, or else to any controller pod.
pub(crate) async fn forward_to_pod(
    connection: &Connection,
    controller: &ControllerOptions,
    pod: Option<&str>,
) -> Result<ControllerAddress> {
    let hub = crate::hub::connect(connection).await?;
    let namespace = controller_namespace(&hub, controller.namespace.as_deref()).await?;
    let mut command = kubectl(connection);
    command.args(["port-forward", "--address=127.0.0.1", "--namespace", &namespace]);
    let pod = match pod {
        Some(pod) => pod.to_owned(),
        None => find_pod(&hub, &namespace).await?,
    };
    command.arg(format!("pod/{pod}")).arg(format!(":{}", controller.dashboard_port));
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context(KUBECTL_NOT_FOUND)?;
    let output = child.stdout.take().context("failed to capture kubectl output")?;
    let mut line = String::new();
    let mut lines = BufReader::new(output);
    let read_result = timeout(TIMEOUT, lines.read_line(&mut line)).await;
    // kubectl prints a line such as "Forwarding from 127.0.0.1:40123 -> 8080".
    if let Some(address) = line.strip_prefix("Forwarding from ").and_then(|rest| rest.split(' ').next()) {
        // kubectl prints a line per connection and would block if its output were not drained.
        let url = format!("http://{address}");
        tokio::spawn(async move { tokio::io::copy(&mut lines, &mut tokio::io::sink()).await });
        return Ok(ControllerAddress { url, port_forward: Some(child) });
    }
    if read_result.is_err() {
        bail!("timed out after {}s waiting for kubectl port-forward; {URL_HINT}", TIMEOUT.as_secs());
    }
    let mut stderr = String::new();
    if let Some(mut errors) = child.stderr.take() {
        let _ = timeout(TIMEOUT, errors.read_to_string(&mut stderr)).await;
    }
    bail!("unable to port-forward to the controller: {}", add_hint(stderr.trim(), &namespace))
}

/// Adds the next step to an error of the hub or of kubectl.
fn add_hint(error: &str, namespace: &str) -> String {
    if !error.contains(" is forbidden: ") {
        return format!("{error}; {URL_HINT}");
    }
    format!(
        "{error}
You may not port-forward to the controller. For your team's rollouts, use the exposed dashboard instead:
  export CLUSTERROLLOUT_CONTROLLER=https://DASHBOARD_HOST CLUSTERROLLOUT_TOKEN=YOUR_HUB_TOKEN
An administrator exposes it with dashboard.exposed=true in the hub chart. These commands need no controller:
  for plan      kubectl clusterrollout diff -f FILE
  for history   kubectl clusterrollout get NAME
  for undo      kubectl clusterrollout rollback NAME --reason REASON, or apply the earlier file
A port-forward requires get and list on pods, and create on pods/portforward, in the namespace {namespace}. \
It reveals the rollouts of all teams."
    )
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use axum::{Json, Router};
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn ready_pod_is_found_in_the_namespace_of_the_binding_without_kubectl() {
        let subjects = json!([{"kind": "User", "name": "a", "namespace": "other"},
                              {"kind": "ServiceAccount", "name": "b", "namespace": "platform"}]);
        let binding = json!({"roleRef": {"apiGroup": "", "kind": "", "name": ""}, "subjects": subjects});
        let pods = [("down", false), ("up", true)].map(|(name, ready)| {
            let container = json!({"name": "a", "image": "", "imageID": "", "restartCount": 0, "ready": ready});
            json!({"metadata": {"name": name}, "status": {"containerStatuses": [container]}})
        });
        let binding_path = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/global-controller";
        let routes: Router = Router::new()
            .route(binding_path, get(async move || Json(binding)))
            .route("/api/v1/namespaces/platform/pods", get(async move || Json(json!({"metadata": {}, "items": pods}))));
        let hub = HubClient::new(kube::Client::new(routes, "default"));
        let namespace = controller_namespace(&hub, None).await.unwrap();
        assert_eq!(find_pod(&hub, &namespace).await.unwrap(), "up");
    }
}
