//! Builds the controller, the agent and the kubectl plugin from this workspace.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::Value;
use tokio::sync::OnceCell;

use crate::assets::run_build;
use crate::process::Launch;
use crate::progress::{Progress, format_duration};
use crate::{disk, repository};

/// Environment variable naming a directory of prebuilt binaries, such as a release's. Skips the build.
const PREBUILT_DIR_ENV: &str = "PROGRAMS";
const DESCRIPTION: &str = "global-controller, cluster-agent and the kubectl plugin";
/// The binaries to build. The demo suggests commands of `playground`.
const BINARIES: [&str; 4] = ["global-controller", "cluster-agent", "kubectl-clusterrollout", "playground"];

/// Paths of the ClusterRollout binaries.
#[derive(Clone, Debug)]
pub struct ProductBinaries {
    /// The controller.
    pub controller: PathBuf,
    /// The agent.
    pub agent: PathBuf,
    /// The kubectl plugin.
    pub plugin: PathBuf,
}

impl ProductBinaries {
    /// Builds the binaries once per process, since tests start many playgrounds.
    pub async fn ensure(logs: &Path, progress: &Progress) -> Result<Self> {
        static BUILT: OnceCell<ProductBinaries> = OnceCell::const_new();
        BUILT.get_or_try_init(|| build(logs, progress)).await.cloned()
    }

    /// Returns the paths of prebuilt binaries in a directory.
    pub(crate) fn in_dir(dir: &Path) -> Self {
        Self {
            controller: dir.join("global-controller"),
            agent: dir.join("cluster-agent"),
            plugin: dir.join("kubectl-clusterrollout"),
        }
    }
}

/// Builds the binaries with the current executable's profile. If nothing changed, cargo only reports their paths.
///
/// Selects the whole workspace, as the Makefile does. Features are unified across the selected packages, so a different
/// selection would rebuild half of the dependencies.
async fn build(logs: &Path, progress: &Progress) -> Result<ProductBinaries> {
    if let Some(dir) = std::env::var_os(PREBUILT_DIR_ENV).map(PathBuf::from) {
        progress.line(format!("Using {DESCRIPTION} from {}", dir.display()));
        return Ok(ProductBinaries::in_dir(&dir));
    }
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let launch = Launch::new(cargo)
        .args(["build", "--profile", &profile(), "--workspace", "--locked"])
        .args(BINARIES.map(|name| format!("--bin={name}")))
        .args(["--message-format", "json-render-diagnostics"])
        .without_cargo_env()
        .dir(repository());
    let log = logs.join("build.log");
    progress.line(format!("Building {DESCRIPTION}"));
    let compiled = |log: &str| log.lines().filter(|line| line.trim_start().starts_with("Compiling")).count();
    let describe_progress = |log: &str| format!("Compiled {} crates", compiled(log));
    let elapsed = run_build(&launch, &log, DESCRIPTION, progress, describe_progress).await?;
    let text = disk::read(&log)?;
    progress.line(format!("Built {DESCRIPTION} in {}", format_duration(elapsed)));
    Ok(ProductBinaries {
        controller: executable(&text, "global-controller")?,
        agent: executable(&text, "cluster-agent")?,
        plugin: executable(&text, "kubectl-clusterrollout")?,
    })
}

/// Returns the cargo profile of the current executable, inferred from its directory.
fn profile() -> String {
    let binary = std::env::current_exe().unwrap_or_default();
    let dirs = binary.ancestors().skip(1).filter_map(|dir| dir.file_name()?.to_str());
    match dirs.into_iter().find(|name| !["deps", "examples"].contains(name)) {
        None | Some("debug") => "dev".to_owned(),
        Some(other) => other.to_owned(),
    }
}

/// Finds a binary's path in cargo's JSON output.
fn executable(log: &str, name: &str) -> Result<PathBuf> {
    let messages = log.lines().filter(|line| line.starts_with('{'));
    let path = messages.filter_map(|line| serde_json::from_str::<Value>(line).ok()).find_map(|message| {
        let is_match = message["target"]["name"] == name;
        is_match.then(|| message["executable"].as_str().map(PathBuf::from)).flatten()
    });
    path.with_context(|| format!("cargo did not build binary \"{name}\""))
}
