//! Runs kubectl as a subprocess to read files, apply them and forward ports.

use std::path::Path;
use std::process::{Output, Stdio};

use anyhow::{Context as _, Result, anyhow};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::arguments::Connection;

/// Error context for a missing kubectl binary.
pub(crate) const KUBECTL_NOT_FOUND: &str = "failed to run kubectl; make sure that it is on your PATH";

/// Returns a kubectl command that uses the kubeconfig, context and impersonation of `connection`.
pub(crate) fn kubectl(connection: &Connection) -> Command {
    let Connection { kubeconfig, context, as_user, as_groups, client: _ } = connection;
    let mut command = Command::new("kubectl");
    if let Some(path) = kubeconfig {
        command.arg("--kubeconfig").arg(path);
    }
    command.args(context.iter().map(|context| format!("--context={context}")));
    command.args(as_user.iter().map(|user| format!("--as={user}")));
    command.args(as_groups.iter().map(|group| format!("--as-group={group}")));
    command.kill_on_drop(true);
    command
}

/// Returns the connection to a member, by default from the hub's kubeconfig. Impersonation applies only to the hub.
pub(crate) fn member_connection(hub: &Connection, kubeconfig: Option<&Path>, context: Option<&str>) -> Connection {
    Connection {
        kubeconfig: kubeconfig.or(hub.kubeconfig.as_deref()).map(Path::to_owned),
        context: context.map(str::to_owned),
        as_user: None,
        as_groups: Vec::new(),
        client: tokio::sync::OnceCell::new(),
    }
}

/// Returns the names of the contexts in the kubeconfig of `connection`.
pub(crate) async fn list_contexts(connection: &Connection) -> Result<Vec<String>> {
    let output = kubectl(connection).args(["config", "get-contexts", "--output=name"]).output().await;
    let output = output.context(KUBECTL_NOT_FOUND)?;
    let names = check_output(&output).map_err(|stderr| anyhow!("failed to read the kubeconfig: {stderr}"))?;
    Ok(String::from_utf8_lossy(names).lines().map(str::to_owned).collect())
}

/// Returns the cluster's name in a context of EKS, GKE, eksctl or kubeadm, and any other context as it is. Nothing is
/// rewritten, because the name has to match the `cluster` label of the member's metrics.
pub(crate) fn derive_name(context: &str) -> &str {
    if context.starts_with("arn:") {
        return context.rsplit('/').next().unwrap_or(context);
    }
    if context.starts_with("gke_") {
        return context.rsplit('_').next().unwrap_or(context);
    }
    let cluster = context.rsplit('@').next().unwrap_or(context);
    if cluster.ends_with(".eksctl.io") { cluster.split('.').next().unwrap_or(cluster) } else { cluster }
}

/// Runs `command` with `input` on stdin.
pub(crate) async fn run_with_input(mut command: Command, input: &[u8]) -> Result<Output> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let program = command.as_std().get_program().to_string_lossy().into_owned();
    let mut child =
        command.spawn().with_context(|| format!("failed to run {program}; make sure that it is on your PATH"))?;
    let stdin = child.stdin.take();
    let write_input = async move {
        if let Some(mut stdin) = stdin {
            // If the child does not read its input, its own error output explains why.
            let _ = stdin.write_all(input).await;
        }
    };
    let (output, ()) = tokio::join!(child.wait_with_output(), write_input);
    output.with_context(|| format!("failed to read the output of {program}"))
}

/// Returns stdout on success, passing any warnings through. Returns the error output on failure.
pub(crate) fn check_output(output: &Output) -> Result<&[u8], String> {
    let stderr = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        eprint!("{stderr}");
        return Ok(&output.stdout);
    }
    let stderr = stderr.trim();
    Err(stderr.strip_prefix("error: ").unwrap_or(stderr).to_owned())
}
