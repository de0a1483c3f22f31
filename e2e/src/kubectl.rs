//! Runs kubectl as a person would, with a kubeconfig and nothing else of the caller's.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::harness::wait_for;

/// Longest time that one command may take: `kubectl wait` included.
const DEADLINE: Duration = Duration::from_mins(2);

/// kubectl or our plugin to it, bound to one cluster.
#[derive(Clone, Debug)]
pub struct Kubectl {
    program: PathBuf,
    kubeconfig: PathBuf,
    /// Folder of what kubectl remembers of the API's resources. It would otherwise be shared with, and stale from, other
    /// clusters.
    cache: PathBuf,
    /// The caller's `PATH`, with kubectl before anything else: its plugins run it.
    path: OsString,
}

/// The output of a command, and whether it succeeded.
#[derive(Clone, Debug)]
pub struct Output {
    /// True when the exit code was 0.
    pub success: bool,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl Kubectl {
    /// kubectl at `program`, with the rights of `kubeconfig`.
    pub fn new(program: &Path, kubeconfig: &Path) -> Self {
        let cache = kubeconfig.with_extension("cache");
        let mut path = program.parent().unwrap_or(program).as_os_str().to_owned();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        Self { program: program.to_path_buf(), kubeconfig: kubeconfig.to_path_buf(), cache, path }
    }

    /// Our plugin at `program`, for the same cluster with the same rights.
    #[must_use]
    pub fn plugin(&self, program: &Path) -> Self {
        Self { program: program.to_path_buf(), ..self.clone() }
    }

    /// Runs a command and returns what it printed; that it failed is an answer, not an error.
    pub async fn run<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Result<Output> {
        self.run_with_input(arguments, "").await
    }

    /// Runs a command with a text on its standard input (`-f -`).
    pub async fn run_with_input<S: AsRef<OsStr>>(&self, arguments: &[S], input: &str) -> Result<Output> {
        let mut command = self.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("failed to run \"{}\"", self.program.display()))?;
        let mut stdin = child.stdin.take().context("kubectl has no standard input")?;
        let feed = async move {
            // A command that reads nothing closes its end; its own answer tells what is wrong.
            let _ = stdin.write_all(input.as_bytes()).await;
        };
        let work = async { tokio::join!(feed, child.wait_with_output()).1 };
        let output = tokio::time::timeout(DEADLINE, work).await.context("kubectl took over two minutes")??;
        Ok(Output {
            success: output.status.success(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }

    /// Starts a command that goes on until it is dropped, and returns it with the first line that it prints.
    pub async fn start<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Result<(Child, String)> {
        let mut command = self.command(arguments);
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let output = child.stdout.take().context("it has no standard output")?;
        let mut line = String::new();
        tokio::time::timeout(DEADLINE, BufReader::new(output).read_line(&mut line)).await??;
        Ok((child, line.trim().to_owned()))
    }

    fn command<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("--kubeconfig").arg(&self.kubeconfig);
        command.args(arguments).env("PATH", &self.path).env("KUBECACHEDIR", &self.cache);
        // It ends within moments, so collecting its garbage is work for nothing.
        command.env("GOGC", "off").env("GOMEMLIMIT", "300MiB");
        command.env_remove("KUBECONFIG").kill_on_drop(true);
        command
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub async fn ok<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Result<String> {
        self.ok_with_input(arguments, "").await
    }

    /// Waits until the API server serves these resources: some time after their CRDs are established,
    /// discovery does not list them yet, and kubectl then says that there is no such type.
    pub async fn await_resources(&self, names: &[&str]) -> Result<()> {
        for name in names {
            wait_for(&format!("the API server to serve \"{name}\""), DEADLINE, || async {
                let output = self.run(&["get", name]).await?;
                Ok(if output.success { Ok(()) } else { Err(output.stderr) })
            })
            .await?;
        }
        Ok(())
    }

    /// `kubectl apply --server-side` of a text with one or more objects.
    pub async fn apply_server_side(&self, yaml: &str) -> Result<String> {
        let answer = self.ok_with_input(&["apply", "--server-side", "--force-conflicts", "-f", "-"], yaml).await?;
        keep(yaml);
        Ok(answer)
    }

    /// Applies the objects that every fleet begins with. To check their fields, which the tests of the charts do, the API
    /// server would first describe all its types.
    pub async fn set_up(&self, yaml: &str) -> Result<String> {
        self.ok_with_input(&["apply", "--server-side", "--force-conflicts", "--validate=false", "-f", "-"], yaml).await
    }

    /// Plain `kubectl apply` of a text; refusal is an answer.
    pub async fn apply(&self, yaml: &str) -> Result<Output> {
        let output = self.run_with_input(&["apply", "-f", "-"], yaml).await?;
        if output.success {
            keep(yaml);
        }
        Ok(output)
    }

    /// Runs a command that must succeed, with a text on its standard input.
    pub async fn ok_with_input<S: AsRef<OsStr>>(&self, arguments: &[S], input: &str) -> Result<String> {
        let output = self.run_with_input(arguments, input).await?;
        if !output.success {
            let words: Vec<_> = arguments.iter().map(|word| word.as_ref().to_string_lossy()).collect();
            bail!("kubectl {} failed: {}{}", words.join(" "), output.stderr, output.stdout);
        }
        Ok(output.stdout)
    }
}

/// Keeps what an API server has taken in the folder that `OBJECTS` names, if it does: docs/versions.md says how a
/// release keeps the objects that later ones must go on understanding.
fn keep(yaml: &str) {
    let Some(folder) = std::env::var_os("OBJECTS") else { return };
    let file = Path::new(&folder).join(format!("{}.yaml", crds::short_sha256(yaml)));
    if let Err(error) = std::fs::write(&file, yaml) {
        tracing::warn!(file = %file.display(), %error, "an object was not kept");
    }
}
