//! Runs the shell commands in the documentation verbatim.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use e2e::assets::{Assets, Tool};
use e2e::binaries::ProductBinaries;
use e2e::progress::Progress;
use tokio::process::Command;

/// Returns the `sh` code blocks of a Markdown page.
pub fn shell_blocks(page: &str) -> Vec<&str> {
    page.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap_or_default()).collect()
}

/// Returns the `sh` code blocks under a heading of `docs/operations/{page}.md`.
pub fn operations_blocks(page: &str, heading: &str) -> Vec<String> {
    let text = std::fs::read_to_string(e2e::repository().join(format!("docs/operations/{page}.md"))).unwrap();
    let (_, below) = text.split_once(&format!("## {heading}\n")).expect(heading);
    let found = shell_blocks(below.split("\n##").next().unwrap());
    assert!(!found.is_empty(), "no commands under \"{heading}\"");
    found.into_iter().map(str::to_owned).collect()
}

/// Returns the `sh` code blocks of the installation guide, from `make publish` to the first rollout. They install the
/// plugin into `bin` in the current directory.
pub fn installation_blocks() -> Vec<String> {
    let guide = std::fs::read_to_string(e2e::repository().join("docs/getting-started/installation.md")).unwrap();
    let (steps, _) = guide.split_once("\n## Installation options\n").unwrap();
    shell_blocks(steps).into_iter().map(|block| block.replace("/usr/local/bin", "bin")).collect()
}

/// A shell environment like that of a reader of the docs.
#[derive(Clone)]
pub struct Shell {
    dir: PathBuf,
    variables: Vec<(&'static str, OsString)>,
    timeout: Duration,
}

impl Shell {
    /// Creates a shell in `dir`, with `path_dirs` prepended to its `PATH`.
    pub fn new(dir: &Path, path_dirs: &[&Path]) -> Self {
        let mut path = std::env::join_paths(path_dirs).unwrap();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        Self { dir: dir.to_owned(), variables: vec![("PATH", path)], timeout: Duration::from_mins(3) }
    }

    /// Creates a shell with kubectl, the plugin and Helm. Its home is `dir`, so it has no kubeconfig or credentials.
    pub async fn with_tools(dir: &Path) -> Self {
        let assets = Assets::ensure(&Tool::CLUSTERS, &Progress::stderr()).await.unwrap();
        let plugin = ProductBinaries::ensure(dir, &Progress::stderr()).await.unwrap().plugin;
        let executables = [&plugin, assets.path(Tool::Kubectl), assets.path(Tool::Helm)];
        let shell = Self::new(dir, &executables.map(|binary| binary.parent().unwrap()));
        shell.with_env("HOME", dir).with_env("KUBECONFIG", "").with_env("DOCKER_CONFIG", "")
    }

    /// Returns a copy of the shell with an additional environment variable.
    pub fn with_env(&self, name: &'static str, value: impl Into<OsString>) -> Self {
        let mut shell = self.clone();
        shell.variables.push((name, value.into()));
        shell
    }

    /// Returns a copy of the shell in which `make publish` and Helm reach `$REGISTRY` at `$PUSH_REGISTRY`. Its commands
    /// may take as long as the installation guide waits for a rollout.
    pub fn with_release(&self) -> Self {
        let functions = e2e::repository().join("e2e/tests/clusters/common/reader.sh");
        let shell = self.with_env("BASH_ENV", functions).with_env("REPOSITORY", e2e::repository());
        Self { timeout: Duration::from_mins(10), ..shell }
    }

    /// Runs commands and returns their combined output. Panics on failure.
    pub async fn run(&self, commands: &str) -> String {
        let mut shell = Command::new("bash");
        shell.args(["-euo", "pipefail", "-c", commands]).env_remove("COLUMNS").envs(self.variables.clone());
        let shell = shell.current_dir(&self.dir).stdin(Stdio::null()).kill_on_drop(true).output();
        let output = tokio::time::timeout(self.timeout, shell).await.expect(commands).unwrap();
        let combined =
            format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        eprintln!("{commands}{combined}");
        assert!(output.status.success(), "{commands}\n{combined}");
        combined
    }

    /// Runs the commands under a heading of `docs/operations/{page}.md`.
    pub async fn run_section(&self, page: &str, heading: &str) -> String {
        self.run(&operations_blocks(page, heading).concat()).await
    }
}
