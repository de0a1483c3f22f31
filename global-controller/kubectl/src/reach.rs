//! The way to a controller's listener for people: a URL that the user names, or else `kubectl port-forward`, which goes
//! through the hub's API server with the user's own rights.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::Child;
use tokio::time::timeout;

use crate::arguments::{Connection, Controller};
use crate::kubectl::{MISSING, kubectl, printed};

/// The time that kubectl may take to find a pod and open the port.
const DEADLINE: Duration = Duration::from_secs(20);
/// The template by which kubectl prints each pod as its name and whether it is ready.
const PODS: &str = r#"jsonpath={range .items[*]}{.metadata.name} {.status.containerStatuses[0].ready}{"\n"}{end}"#;
const WAY_OUT: &str = "name a controller's URL with --controller";

/// The address of a controller, which is there as long as this lives.
pub(crate) struct ControllerAddress {
    pub url: String,
    /// kubectl, which forwards the port; none where the user has named a URL.
    pub forward: Option<Child>,
}

/// Finds a way to a controller, to any free port of this machine.
pub(crate) async fn reach(connection: &Connection, controller: &Controller) -> Result<ControllerAddress> {
    match &controller.url {
        Some(url) => Ok(ControllerAddress { url: url.clone(), forward: None }),
        None => forward(connection, controller).await,
    }
}

/// A controller's pod, a ready one if there is any. It is found by its label, since an overlay may rename the `StatefulSet`.
async fn pod(connection: &Connection, namespace: &str) -> Result<String> {
    let mut command = kubectl(connection);
    command.args(["get", "pods", "--selector=app.kubernetes.io/name=global-controller", "--output", PODS]);
    let output = timeout(DEADLINE, command.args(["--namespace", namespace]).output()).await;
    let output = output.with_context(|| format!("the hub lists no pods within {} s: {WAY_OUT}", DEADLINE.as_secs()))?;
    let output = output.context(MISSING)?;
    let text = printed(&output).map_err(|words| anyhow!("there is no way to a controller: {words}; {WAY_OUT}"))?;
    let text = String::from_utf8_lossy(text);
    let best = text.lines().filter_map(|line| line.split_once(' ')).min_by_key(|(_, ready)| *ready != "true");
    let (name, _) = best.with_context(|| format!("namespace {namespace} has no pod of a controller: {WAY_OUT}"))?;
    Ok(name.to_owned())
}

/// Forwards any free port of this machine.
async fn forward(connection: &Connection, controller: &Controller) -> Result<ControllerAddress> {
    let mut command = kubectl(connection);
    command.args(["port-forward", "--address=127.0.0.1", "--namespace", &controller.namespace]);
    command.arg(pod(connection, &controller.namespace).await?).arg(format!(":{}", controller.people_port));
    let mut child =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().context(MISSING)?;
    let output = child.stdout.take().context("kubectl has no output")?;
    let mut line = String::new();
    let mut lines = BufReader::new(output);
    let read = timeout(DEADLINE, lines.read_line(&mut line)).await;
    // "Forwarding from 127.0.0.1:40123 -> 8080"
    if let Some(address) = line.strip_prefix("Forwarding from ").and_then(|rest| rest.split(' ').next()) {
        // Each connection prints a line, and must find somebody who reads it.
        let url = format!("http://{address}");
        tokio::spawn(async move { tokio::io::copy(&mut lines, &mut tokio::io::sink()).await });
        return Ok(ControllerAddress { url, forward: Some(child) });
    }
    if read.is_err() {
        bail!("kubectl port-forward found no way to a controller within {} s: {WAY_OUT}", DEADLINE.as_secs());
    }
    let mut words = String::new();
    if let Some(mut errors) = child.stderr.take() {
        let _ = timeout(DEADLINE, errors.read_to_string(&mut words)).await;
    }
    bail!("there is no way to a controller: {}; {WAY_OUT}", words.trim())
}
