//! Runs kubectl as a user would, with an explicit kubeconfig and isolated from the caller's configuration.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::poll::wait_for;

/// Timeout of one command, including `kubectl wait`.
const DEADLINE: Duration = Duration::from_mins(2);

/// Runs kubectl or the ClusterRollout plugin against one cluster.
#[derive(Clone, Debug)]
pub struct Kubectl {
    binary: PathBuf,
    kubeconfig: PathBuf,
    /// Discovery cache directory. The default one is shared with other clusters and would be stale.
    cache_dir: PathBuf,
    /// The caller's `PATH` with kubectl's directory first, because plugins invoke kubectl.
    search_path: OsString,
}

/// Output and exit status of a command.
#[derive(Clone, Debug)]
pub struct Output {
    /// Whether the exit code was 0.
    pub success: bool,
    /// The exit code, or `None` if a signal ended the command.
    pub code: Option<i32>,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl From<std::process::Output> for Output {
    fn from(output: std::process::Output) -> Self {
        Self {
            success: output.status.success(),
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

impl Kubectl {
    /// Creates a runner for the kubectl at `binary` that uses `kubeconfig`.
    pub fn new(binary: &Path, kubeconfig: &Path) -> Self {
        let cache_dir = kubeconfig.with_extension("cache");
        let mut search_path = binary.parent().unwrap_or(binary).as_os_str().to_owned();
        search_path.push(":");
        search_path.push(std::env::var_os("PATH").unwrap_or_default());
        Self { binary: binary.to_path_buf(), kubeconfig: kubeconfig.to_path_buf(), cache_dir, search_path }
    }

    /// Appends the directory of `tool` to the `PATH`, so that a plugin can run the tool.
    pub(crate) fn with_tool(mut self, tool: &Path) -> Self {
        self.search_path.push(":");
        self.search_path.push(tool.parent().unwrap_or(tool));
        self
    }

    /// Returns a runner for the plugin at `binary` with the same kubeconfig.
    #[must_use]
    pub fn plugin(&self, binary: &Path) -> Self {
        Self { binary: binary.to_path_buf(), ..self.clone() }
    }

    /// Runs a command and returns its output. A nonzero exit code is not an error.
    pub async fn run<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Result<Output> {
        self.run_with_input(arguments, "").await
    }

    /// Runs a command with `input` on stdin (for `-f -`).
    pub async fn run_with_input<S: AsRef<OsStr>>(&self, arguments: &[S], input: &str) -> Result<Output> {
        let mut command = self.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("failed to run \"{}\"", self.binary.display()))?;
        let mut stdin = child.stdin.take().context("kubectl has no standard input")?;
        let feed = async move {
            // A command that reads no input closes the pipe. Its own output explains any failure.
            let _ = stdin.write_all(input.as_bytes()).await;
        };
        let work = async { tokio::join!(feed, child.wait_with_output()).1 };
        let output = tokio::time::timeout(DEADLINE, work).await.context("kubectl timed out after 2m")??;
        Ok(output.into())
    }

    /// Starts a long-running command and returns it with its first line of output. Dropping the child kills it.
    pub async fn start<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Result<(Child, String)> {
        let mut command = self.command(arguments);
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let output = child.stdout.take().context("kubectl has no standard output")?;
        let mut line = String::new();
        tokio::time::timeout(DEADLINE, BufReader::new(output).read_line(&mut line)).await??;
        Ok((child, line.trim().to_owned()))
    }

    fn command<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Command {
        let mut command = Command::new(&self.binary);
        command.arg("--kubeconfig").arg(&self.kubeconfig);
        command.args(arguments).env("PATH", &self.search_path).env("KUBECACHEDIR", &self.cache_dir);
        // The process is short-lived, so garbage collection is wasted work.
        command.env("GOGC", "off").env("GOMEMLIMIT", "300MiB");
        command.env_remove("KUBECONFIG").env_remove("COLUMNS").kill_on_drop(true);
        command
    }

    /// Runs a command and returns its stdout. Fails on a nonzero exit code.
    pub async fn ok<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Result<String> {
        self.ok_with_input(arguments, "").await
    }

    /// Waits until the API server serves the given resources. Discovery lags behind established CRDs, and until then
    /// kubectl reports an unknown resource type.
    pub async fn wait_for_resources(&self, names: &[&str]) -> Result<()> {
        for name in names {
            wait_for(&format!("the API server to serve \"{name}\""), DEADLINE, || async {
                let output = self.run(&["get", name]).await?;
                Ok(if output.success { Ok(()) } else { Err(output.stderr) })
            })
            .await?;
        }
        Ok(())
    }

    /// Runs `kubectl apply --server-side` on one or more manifests.
    pub async fn apply_server_side(&self, yaml: &str) -> Result<String> {
        let stdout = self.ok_with_input(&["apply", "--server-side", "--force-conflicts", "-f", "-"], yaml).await?;
        save_applied_manifest(yaml);
        Ok(stdout)
    }

    /// Applies a fleet's initial objects without validation, which would make the API server generate its full `OpenAPI`
    /// schema. The chart tests validate these objects.
    pub async fn apply_unvalidated(&self, yaml: &str) -> Result<String> {
        self.ok_with_input(&["apply", "--server-side", "--force-conflicts", "--validate=false", "-f", "-"], yaml).await
    }

    /// Runs client-side `kubectl apply`. A rejection is returned as output, not as an error.
    pub async fn apply(&self, yaml: &str) -> Result<Output> {
        // The patch of a custom resource is the same without the `OpenAPI` schema, which takes seconds to generate and parse.
        let output = self.run_with_input(&["apply", "--openapi-patch=false", "-f", "-"], yaml).await?;
        if output.success {
            save_applied_manifest(yaml);
        }
        Ok(output)
    }

    /// Runs a command with `input` on stdin and returns its stdout. Fails on a nonzero exit code.
    pub async fn ok_with_input<S: AsRef<OsStr>>(&self, arguments: &[S], input: &str) -> Result<String> {
        let output = self.run_with_input(arguments, input).await?;
        if !output.success {
            let words: Vec<_> = arguments.iter().map(|word| word.as_ref().to_string_lossy()).collect();
            bail!("kubectl {} failed: {}{}", words.join(" "), output.stderr, output.stdout);
        }
        Ok(output.stdout)
    }
}

/// Saves accepted manifests in the directory named by `OBJECTS`, if set. Each release stores these objects to test the
/// compatibility of later releases (see docs/reference/versioning.md).
fn save_applied_manifest(yaml: &str) {
    let Some(dir) = std::env::var_os("OBJECTS") else { return };
    let file = Path::new(&dir).join(format!("{}.yaml", crds::short_sha256(yaml)));
    if let Err(error) = std::fs::write(&file, yaml) {
        tracing::warn!(file = %file.display(), %error, "failed to save the applied manifest");
    }
}
