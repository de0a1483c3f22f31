//! Programs that others have compiled already: unpacked from packages of Debian or conda-forge, and not installed.
//! Installing Debian's would start servers.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};
use tokio::process::Command;
use tokio::time::{Duration, timeout};

use super::{Program, golang, version};
use crate::process::find_on_path;

/// Longest time for one command: the packages of Kubernetes have 100 MB.
const DEADLINE: Duration = Duration::from_mins(5);
/// Clients of conda-forge, the quickest first. They take the same arguments.
const CONDA_CLIENTS: [&str; 3] = ["micromamba", "mamba", "conda"];

/// A collection of packages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Registry {
    Debian,
    CondaForge,
}

impl Registry {
    /// The registry from which this machine can get a program; none if it has to be compiled.
    pub(super) fn of(program: Program) -> Option<Self> {
        let (registry, _) = program.package()?;
        (!golang::is_asked_for() && registry.client().is_some()).then_some(registry)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Debian => "Debian",
            Self::CondaForge => "conda-forge",
        }
    }

    /// Puts programs into a folder, all or none. It fails if a package can't be had, or is too old.
    pub(super) async fn unpack(self, programs: &[Program], into: &Path) -> Result<()> {
        let client = self.client().context("its client is not on the PATH")?;
        // Beside their place, so that they are moved and not copied.
        let scratch = tempfile::tempdir_in(into).context("failed to create a temporary folder")?;
        let folder = match self {
            Self::Debian => from_debian(client, &names(programs), scratch.path()).await?,
            Self::CondaForge => from_conda_forge(client, &names(programs), scratch.path()).await?,
        };
        for program in programs {
            version::check(*program, &folder.join(program.name()))
                .map_err(|why| anyhow!("{} is not taken: {why}", program.name()))?;
        }
        for name in programs.iter().map(|program| program.name()) {
            std::fs::rename(folder.join(name), into.join(name)).with_context(|| format!("failed to move {name}"))?;
        }
        Ok(())
    }

    fn client(self) -> Option<&'static str> {
        let clients: &[&str] = match self {
            Self::Debian => &["apt-get"],
            Self::CondaForge => &CONDA_CLIENTS,
        };
        clients.iter().copied().find(|client| find_on_path(client).is_some())
    }
}

/// The packages that have these programs, each once.
pub(super) fn names(programs: &[Program]) -> Vec<&'static str> {
    let mut names: Vec<_> = programs.iter().filter_map(|program| Some(program.package()?.1)).collect();
    names.dedup();
    names
}

/// Unpacks packages of Debian, and returns the folder with their programs.
async fn from_debian(client: &str, packages: &[&str], into: &Path) -> Result<PathBuf> {
    let download = [&["download"], packages].concat();
    if run(client, &download, into).await.is_err() {
        // The list of packages is missing or old; only root may renew it, and who may not reads that here.
        run(client, &["update"], into).await?;
        run(client, &download, into).await?;
    }
    let files: Vec<PathBuf> = std::fs::read_dir(into)?.filter_map(|entry| Some(entry.ok()?.path())).collect();
    for file in files {
        run("dpkg", &["-x", &file.display().to_string(), "."], into).await?;
    }
    Ok(into.join("usr/bin"))
}

/// Unpacks packages of conda-forge, and returns the folder with their programs.
async fn from_conda_forge(client: &str, packages: &[&str], into: &Path) -> Result<PathBuf> {
    // The programs are static, and a kubelet is among what their packages depend on.
    let create = ["create", "--yes", "--quiet", "--no-deps", "--prefix", "./unpacked"];
    let channel = ["--override-channels", "--channel", "conda-forge"];
    run(client, &[&create[..], &channel, packages].concat(), into).await?;
    Ok(into.join("unpacked/bin"))
}

async fn run(program: &str, arguments: &[&str], folder: &Path) -> Result<()> {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(folder).kill_on_drop(true);
    let output = timeout(DEADLINE, command.output()).await.with_context(|| format!("{program} took too long"))??;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} {} says: {}", arguments.join(" "), said.trim());
    Ok(())
}
