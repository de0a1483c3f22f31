//! Finds, unpacks or builds the third-party tools that control planes and monitoring need.
//!
//! A tool in `KUBEBUILDER_ASSETS` (the envtest convention) or on the `PATH` is used if it is recent enough. Other tools
//! go into a cache directory named after a hash of their sources, so a version change uses a new directory and later
//! runs reuse the existing one.
//!
//! `TEST_KUBERNETES_VERSION`, such as `1.30`, selects an exact minor version of the Kubernetes control plane.

mod axe;
mod cache;
mod golang;
mod packages;
mod published;
mod tool;
mod version;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

pub use axe::axe_core_script;
pub use packages::{conda_packages, python_packages};
pub use published::{published_chart, published_file};
pub use tool::Tool;

use crate::process::{Launch, Process, tail};
use crate::progress::{Progress, format_duration};
use cache::CacheEntry;
use tool::Origin;
use tool::Registry;

/// Build timeout. The slowest build takes ten minutes on two cores.
const BUILD_DEADLINE: Duration = Duration::from_mins(40);
/// Interval between progress lines during a long build.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// Paths of the tools.
#[derive(Clone, Debug)]
pub struct Assets {
    paths: BTreeMap<Tool, PathBuf>,
}

impl Assets {
    /// Finds the given tools and downloads or builds the missing ones.
    pub async fn ensure(tools: &[Tool], progress: &Progress) -> Result<Self> {
        let search = ToolSearch::start(tools)?;
        let task_count = search.task_count();
        search.finish(progress, 1, task_count).await
    }

    /// Returns true if `MutatingAdmissionPolicy` is a beta API that must be enabled, which is the case in
    /// Kubernetes 1.34 and 1.35.
    pub fn has_beta_mutating_policies(&self) -> bool {
        static IS_BETA: OnceLock<bool> = OnceLock::new();
        let server = Tool::KubeApiserver;
        *IS_BETA.get_or_init(|| matches!(version::detect(server, self.path(server)), Ok((1, 34 | 35))))
    }

    /// Returns the path of a tool. For a tool that was not requested, returns its bare name, to be resolved through the
    /// `PATH`.
    pub fn path(&self, tool: Tool) -> &Path {
        self.paths.get(&tool).map_or_else(|| Path::new(tool.name()), PathBuf::as_path)
    }
}

/// Result of a tool search: the known paths and the cache entries that still need to be populated.
#[derive(Debug)]
pub(crate) struct ToolSearch {
    paths: BTreeMap<Tool, PathBuf>,
    missing_entries: Vec<CacheEntry>,
    /// Notices about tools that were found but are too old.
    notices: Vec<String>,
}

impl ToolSearch {
    /// Searches for the given tools without downloading or building anything.
    pub(crate) fn start(tools: &[Tool]) -> Result<Self> {
        let mut search = Self { paths: BTreeMap::new(), missing_entries: Vec::new(), notices: Vec::new() };
        for origin in Origin::ALL.into_iter().filter(|origin| origin.tools().any(|tool| tools.contains(&tool))) {
            // Include every tool of this origin, requested or not, so that later callers hit the same cache entry.
            let mut missing_tools: BTreeMap<Option<Registry>, Vec<Tool>> = BTreeMap::new();
            for tool in origin.tools() {
                match version::find_installed(tool, &mut search.notices) {
                    Some(path) => drop(search.paths.insert(tool, path)),
                    None => missing_tools.entry(Registry::for_tool(tool)).or_default().push(tool),
                }
            }
            missing_tools.retain(|_, group| group.iter().any(|tool| tools.contains(tool)));
            for (registry, group) in missing_tools.into_iter().rev() {
                let entry = CacheEntry::new(origin, registry, group)?;
                search.paths.extend(entry.paths());
                if !entry.is_populated() {
                    search.missing_entries.push(entry);
                }
            }
        }
        Ok(search)
    }

    /// Returns the number of cache entries to populate. Each is reported as one progress task.
    pub(crate) fn task_count(&self) -> usize {
        self.missing_entries.len()
    }

    /// Downloads or builds the missing tools. Progress tasks are numbered from `first`, out of `task_count`.
    pub(crate) async fn finish(self, progress: &Progress, first: usize, task_count: usize) -> Result<Assets> {
        if !self.missing_entries.is_empty() {
            self.notices.iter().for_each(|notice| progress.line(notice));
        }
        for (number, entry) in (first..).zip(&self.missing_entries) {
            entry.populate(&progress.for_task(number, task_count)).await?;
        }
        Ok(Assets { paths: self.paths })
    }
}

/// Runs a build and returns its duration. Periodically reports progress, which `describe_progress` derives from the
/// log.
pub(crate) async fn run_build(
    launch: &Launch,
    log: &Path,
    name: &str,
    progress: &Progress,
    describe_progress: impl Fn(&str) -> String,
) -> Result<Duration> {
    let _ = std::fs::remove_file(log);
    let started = Instant::now();
    let process = Process::start(launch, log)?;
    let status = loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, process.wait()).await {
            Ok(status) => break status,
            Err(_) if started.elapsed() > BUILD_DEADLINE => {
                bail!("timed out building {name} after {}", format_duration(BUILD_DEADLINE))
            }
            Err(_) => {
                progress.line(format!(
                    "{} after {}",
                    describe_progress(&tail(log, usize::MAX)),
                    format_duration(started.elapsed())
                ));
            }
        }
    };
    if !status.is_some_and(|status| status.success()) {
        bail!("failed to build {name} (full log in \"{}\"):\n{}", log.display(), tail(log, 20));
    }
    Ok(started.elapsed())
}
