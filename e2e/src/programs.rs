//! Builds the controller, the agent and the kubectl plugin from this workspace.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::Value;
use tokio::sync::OnceCell;

use crate::assets::run_build;
use crate::process::Launch;
use crate::progress::{Progress, human};
use crate::{disk, repository};

/// The variable that names a folder with our programs, such as those of a release; nothing is built then.
const PROGRAMS: &str = "PROGRAMS";
const WHAT: &str = "global-controller, cluster-agent and the kubectl plugin";

/// Our own programs, as they were built from this workspace.
#[derive(Clone, Debug)]
pub struct OwnPrograms {
    /// The controller.
    pub controller: PathBuf,
    /// The agent.
    pub agent: PathBuf,
    /// The kubectl plugin.
    pub plugin: PathBuf,
}

impl OwnPrograms {
    /// Builds them, once in the life of this process: tests start many playgrounds.
    pub async fn ensure(logs: &Path, progress: &Progress) -> Result<Self> {
        static BUILT: OnceCell<OwnPrograms> = OnceCell::const_new();
        BUILT.get_or_try_init(|| build(logs, progress)).await.cloned()
    }
}

/// Builds them, in the profile of this very program; when nothing changed, cargo only says where they are. The whole
/// workspace is named, as in the Makefile: features are unified over what is named, and another choice would be another
/// build of half the dependencies.
async fn build(logs: &Path, progress: &Progress) -> Result<OwnPrograms> {
    if let Some(folder) = std::env::var_os(PROGRAMS).map(PathBuf::from) {
        progress.line(format!("{WHAT} are taken from {}", folder.display()));
        let program = |name| folder.join(name);
        return Ok(OwnPrograms {
            controller: program("global-controller"),
            agent: program("cluster-agent"),
            plugin: program("kubectl-clusterrollout"),
        });
    }
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let launch = Launch::new(cargo)
        .args(["build", "--profile", &profile(), "--workspace", "--bins", "--locked"])
        .args(["--message-format", "json-render-diagnostics"])
        .outside_of_cargo()
        .dir(repository());
    let log = logs.join("build.log");
    progress.line(format!("building {WHAT}"));
    let compiled = |log: &str| log.lines().filter(|line| line.trim_start().starts_with("Compiling")).count();
    let far = |log: &str| format!("compiled {} packages", compiled(log));
    let took = run_build(&launch, &log, WHAT, progress, far).await?;
    let text = disk::read(&log)?;
    progress.line(format!("built {WHAT} in {}", human(took)));
    Ok(OwnPrograms {
        controller: executable(&text, "global-controller")?,
        agent: executable(&text, "cluster-agent")?,
        plugin: executable(&text, "kubectl-clusterrollout")?,
    })
}

/// Cargo's profile of the program that runs, as the folder says in which it was built.
fn profile() -> String {
    let program = std::env::current_exe().unwrap_or_default();
    let folders = program.ancestors().skip(1).filter_map(|folder| folder.file_name()?.to_str());
    match folders.into_iter().find(|name| !["deps", "examples"].contains(name)) {
        None | Some("debug") => "dev".to_owned(),
        Some(other) => other.to_owned(),
    }
}

/// Path of a program in cargo's own account of what it built.
fn executable(log: &str, name: &str) -> Result<PathBuf> {
    let messages = log.lines().filter(|line| line.starts_with('{'));
    let path = messages.filter_map(|line| serde_json::from_str::<Value>(line).ok()).find_map(|message| {
        let ours = message["target"]["name"] == name;
        ours.then(|| message["executable"].as_str().map(PathBuf::from)).flatten()
    });
    path.with_context(|| format!("cargo built no program \"{name}\""))
}
