//! Connects to a controller's dashboard listener, at a URL given by the user or through `kubectl port-forward` with the
//! user's own credentials.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::Child;
use tokio::time::timeout;

use crate::arguments::{Connection, ControllerOptions};
use crate::discovery::controller_namespace;
use crate::kubectl::{KUBECTL_NOT_FOUND, check_output, kubectl};

/// Timeout for kubectl to find a pod, and to open the port.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The kubectl output template that prints each pod's name and readiness.
const POD_TEMPLATE: &str =
    r#"jsonpath={range .items[*]}{.metadata.name} {.status.containerStatuses[0].ready}{"\n"}{end}"#;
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
        None => forward_to_pod(connection, controller, None).await,
    }
}

/// Returns the name of a controller pod, preferring a ready one. Selects by label, because an overlay may rename the
/// `StatefulSet`.
async fn find_pod(connection: &Connection, namespace: &str) -> Result<String> {
    let mut command = kubectl(connection);
    command.args(["get", "pods", "--selector=app.kubernetes.io/name=global-controller", "--output", POD_TEMPLATE]);
    let output = timeout(TIMEOUT, command.args(["--namespace", namespace]).output()).await;
    let output = output
        .with_context(|| format!("timed out after {}s listing controller pods; {URL_HINT}", TIMEOUT.as_secs()))?;
    let output = output.context(KUBECTL_NOT_FOUND)?;
    let text = check_output(&output)
        .map_err(|stderr| anyhow!("unable to list controller pods: {}", add_hint(&stderr, namespace)))?;
    let text = String::from_utf8_lossy(text);
    let preferred_pod = text.lines().filter_map(|line| line.split_once(' ')).min_by_key(|(_, ready)| *ready != "true");
    let (name, _) =
        preferred_pod.with_context(|| format!("no controller pod found in namespace {namespace}; {URL_HINT}"))?;
    Ok(name.to_owned())
}

/// Starts a port-forward from a free local port to `pod`, or else to any controller pod.
pub(crate) async fn forward_to_pod(
    connection: &Connection,
    controller: &ControllerOptions,
    pod: Option<&str>,
) -> Result<ControllerAddress> {
    let namespace = controller_namespace(connection, controller.namespace.as_deref()).await?;
    let mut command = kubectl(connection);
    command.args(["port-forward", "--address=127.0.0.1", "--namespace", &namespace]);
    let pod = match pod {
        Some(pod) => format!("pod/{pod}"),
        None => find_pod(connection, &namespace).await?,
    };
    command.arg(pod).arg(format!(":{}", controller.dashboard_port));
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

/// Adds the next step to an error of kubectl.
fn add_hint(stderr: &str, namespace: &str) -> String {
    if !stderr.contains(" is forbidden: ") {
        return format!("{stderr}; {URL_HINT}");
    }
    format!(
        "{stderr}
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
