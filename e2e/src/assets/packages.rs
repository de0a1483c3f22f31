//! Extracts prebuilt tools from Debian or conda-forge packages without installing them. Installing the Debian packages
//! would start servers.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};
use tokio::process::Command;
use tokio::time::{Duration, timeout};

use super::tool::{Registry, is_source_build_forced};
use super::{Tool, version};
use crate::process::find_on_path;

/// Timeout of one command. The Kubernetes packages are 100 MB.
const DEADLINE: Duration = Duration::from_mins(5);
/// Clients for conda-forge, fastest first. All accept the same arguments.
const CONDA_CLIENTS: [&str; 3] = ["micromamba", "mamba", "conda"];

impl Registry {
    /// Returns the registry that can supply a tool on this machine, or `None` if the tool must be built from source.
    pub(super) fn for_tool(tool: Tool) -> Option<Self> {
        let (registry, _) = tool.package()?;
        // Debian's etcd is only tested with the packaged API server, which is older than the one in the Go module.
        if tool == Tool::ClusterEtcd && Self::for_tool(Tool::KubeApiserver).is_none() {
            return None;
        }
        (!is_source_build_forced() && registry.package_manager().is_some()).then_some(registry)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Debian => "Debian",
            Self::CondaForge => "conda-forge",
        }
    }

    /// Extracts all of the tools into `target`, or none. Fails if a package is unavailable or too old.
    pub(super) async fn unpack(self, tools: &[Tool], target: &Path) -> Result<()> {
        let package_manager = self.package_manager().context("no package manager for this registry is on the PATH")?;
        // Use the target's file system, so that files can be renamed instead of copied.
        let scratch = tempfile::tempdir_in(target).context("failed to create a temporary directory")?;
        let names = package_names(tools);
        let packages: Vec<&str> = names.iter().map(String::as_str).collect();
        let dir = match self {
            Self::Debian => unpack_debian(package_manager, &packages, scratch.path()).await?,
            Self::CondaForge => unpack_conda_forge(package_manager, &packages, scratch.path()).await?,
        };
        for tool in tools {
            version::check(*tool, &dir.join(tool.name()))
                .map_err(|reason| anyhow!("cannot use {}: {reason}", tool.name()))?;
        }
        for name in tools.iter().map(|tool| tool.name()) {
            std::fs::rename(dir.join(name), target.join(name)).with_context(|| format!("failed to move {name}"))?;
        }
        Ok(())
    }

    fn package_manager(self) -> Option<&'static str> {
        let clients: &[&str] = match self {
            Self::Debian => &["apt-get"],
            Self::CondaForge => &CONDA_CLIENTS,
        };
        clients.iter().copied().find(|client| find_on_path(client).is_some())
    }
}

/// Returns the deduplicated names of the packages that contain the given tools.
pub(super) fn package_names(tools: &[Tool]) -> Vec<String> {
    let mut package_names: Vec<_> = tools.iter().filter_map(|tool| Some(tool.package()?.1)).collect();
    package_names.dedup();
    package_names
}

/// Extracts conda-forge packages, such as `flux=2.8.8`, into `target` and returns the directory of their binaries.
///
/// Dependencies are left out, so `packages` must include the libraries that the binaries load.
pub async fn conda_packages(packages: &[&str], target: &Path) -> Result<PathBuf> {
    let client = Registry::CondaForge.package_manager().context("micromamba, mamba or conda must be on the PATH")?;
    unpack_conda_forge(client, packages, target).await
}

/// Extracts the wheels that a `requirements.txt` lists into `target`, and returns the value for `PYTHONPATH`.
pub async fn python_packages(requirements: &Path, target: &Path) -> Result<PathBuf> {
    // Without source packages, no code runs during the download.
    let install = ["-m", "pip", "install", "--quiet", "--no-cache-dir", "--only-binary=:all:", "--target=python"];
    let requirements = format!("--requirement={}", requirements.display());
    run_command("python3", &[&install[..], &[&requirements]].concat(), target).await.context("failed to run pip")?;
    Ok(target.join("python"))
}

/// Extracts Debian packages and returns the directory that contains their binaries.
async fn unpack_debian(package_manager: &str, packages: &[&str], target: &Path) -> Result<PathBuf> {
    let download = [&["download"], packages].concat();
    if run_command(package_manager, &download, target).await.is_err() {
        // The system's package index is missing or stale. A private index needs no root, and leaves the system as it is.
        let index = tempfile::tempdir_in(target).context("failed to create a temporary directory")?;
        let lists = format!("Dir::State::Lists={}", index.path().display());
        let cache = format!("Dir::Cache={}", index.path().display());
        let options = ["-o", &lists, "-o", &cache];
        run_command(package_manager, &[&options[..], &["update"]].concat(), target).await?;
        run_command(package_manager, &[&options[..], &download].concat(), target).await?;
    }
    let files: Vec<PathBuf> = std::fs::read_dir(target)?.filter_map(|entry| Some(entry.ok()?.path())).collect();
    for file in files {
        run_command("dpkg", &["-x", &file.display().to_string(), "."], target).await?;
    }
    Ok(target.join("usr/bin"))
}

/// Extracts conda-forge packages and returns the directory that contains their binaries.
async fn unpack_conda_forge(package_manager: &str, packages: &[&str], target: &Path) -> Result<PathBuf> {
    // Skip dependencies: the binaries are static, and the packages would pull in a kubelet.
    let create = ["create", "--yes", "--quiet", "--no-deps", "--prefix", "./unpacked"];
    let channel = ["--override-channels", "--channel", "conda-forge"];
    // Keep the downloads out of the user's package cache, and the temporary prefix out of the list of environments.
    let downloads = format!("CONDA_PKGS_DIRS={}", std::path::absolute(target)?.join("downloads").display());
    let command = [&downloads, "CONDA_REGISTER_ENVS=false", package_manager];
    run_command("env", &[&command[..], &create, &channel, packages].concat(), target).await?;
    Ok(target.join("unpacked/bin"))
}

pub(super) async fn run_command(executable: &str, arguments: &[&str], dir: &Path) -> Result<()> {
    let mut command = Command::new(executable);
    command.args(arguments).current_dir(dir).kill_on_drop(true);
    let output = timeout(DEADLINE, command.output()).await.with_context(|| format!("{executable} timed out"))??;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{executable} {} failed: {}", arguments.join(" "), stderr.trim());
    Ok(())
}
