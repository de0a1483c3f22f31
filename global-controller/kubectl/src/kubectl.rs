//! kubectl itself, for what it does better than code of ours: it reads files, applies them, and forwards ports.

use std::process::{Output, Stdio};

use anyhow::{Context as _, Result};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::arguments::Connection;

/// Context of an error where there is no kubectl.
pub(crate) const MISSING: &str = "failed to run kubectl: it must be on your PATH";

/// kubectl for the same cluster as the same user.
pub(crate) fn kubectl(connection: &Connection) -> Command {
    let Connection { kubeconfig, context, as_user, as_groups } = connection;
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

/// Runs a command with this input.
pub(crate) async fn run_with_input(mut command: Command, input: &[u8]) -> Result<Output> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context(MISSING)?;
    let stdin = child.stdin.take();
    let feed = async move {
        if let Some(mut stdin) = stdin {
            // Who reads nothing says himself what is wrong.
            let _ = stdin.write_all(input).await;
        }
    };
    let (output, ()) = tokio::join!(child.wait_with_output(), feed);
    output.context("failed to read what kubectl prints")
}

/// The standard output of a success, whose warnings are passed on; or what it says is wrong.
pub(crate) fn printed(output: &Output) -> Result<&[u8], String> {
    let words = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        eprint!("{words}");
        return Ok(&output.stdout);
    }
    let words = words.trim();
    Err(words.strip_prefix("error: ").unwrap_or(words).to_owned())
}
