//! The programs of control planes and of metrics: found on this machine, unpacked or built, once.
//!
//! A program in `KUBEBUILDER_ASSETS` (envtest's convention) or on the `PATH` is taken when it is new enough. The others
//! come into a cache folder whose name says what they are made of, so that a changed version is another folder and a
//! second start reuses what is there.

mod cache;
mod golang;
mod packages;
mod program;
mod version;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

pub use golang::go_module;
pub use program::Program;

use crate::process::{Launch, Process, tail};
use crate::progress::{Progress, human};
use cache::Place;
use packages::Registry;
use program::Origin;

/// Longest time that building programs may take: the slowest take ten minutes on two cores.
const BUILD_DEADLINE: Duration = Duration::from_mins(40);
/// Time between two lines that say how far a long build is.
const REMINDER: Duration = Duration::from_secs(30);

/// Paths of the programs.
#[derive(Clone, Debug)]
pub struct Assets {
    paths: BTreeMap<Program, PathBuf>,
}

impl Assets {
    /// Finds these programs, and obtains those that are missing.
    pub async fn ensure(programs: &[Program], progress: &Progress) -> Result<Self> {
        let search = Search::start(programs)?;
        let chores = search.chores();
        search.finish(progress, 1, chores).await
    }

    /// True if the API server has `MutatingAdmissionPolicy` only as a beta that must be switched on: before 1.36.
    pub fn has_beta_mutating_policies(&self) -> bool {
        static IS_OLDER: OnceLock<bool> = OnceLock::new();
        let server = Program::KubeApiserver;
        *IS_OLDER.get_or_init(|| version::of(server, self.path(server)).is_ok_and(|found| found < (1, 36)))
    }

    /// Path of a program; of one that was not asked for, its name, which is then looked for on the `PATH`.
    pub fn path(&self, program: Program) -> &Path {
        self.paths.get(&program).map_or_else(|| Path::new(program.name()), PathBuf::as_path)
    }
}

/// Programs that were looked for: those that are here, and places that have to be filled with the others.
#[derive(Debug)]
pub(crate) struct Search {
    paths: BTreeMap<Program, PathBuf>,
    missing: Vec<Place>,
    /// Lines for people about programs that were found and are too old.
    notes: Vec<String>,
}

impl Search {
    /// Looks for these programs; obtains nothing.
    pub(crate) fn start(programs: &[Program]) -> Result<Self> {
        let mut search = Self { paths: BTreeMap::new(), missing: Vec::new(), notes: Vec::new() };
        for origin in Origin::ALL.into_iter().filter(|origin| origin.programs().any(|one| programs.contains(&one))) {
            // All that come from there, asked for or not, so that whoever asks next finds the same build.
            let mut absent: BTreeMap<Option<Registry>, Vec<Program>> = BTreeMap::new();
            for program in origin.programs() {
                match version::installed(program, &mut search.notes) {
                    Some(path) => drop(search.paths.insert(program, path)),
                    None => absent.entry(Registry::of(program)).or_default().push(program),
                }
            }
            absent.retain(|_, together| together.iter().any(|program| programs.contains(program)));
            for (registry, together) in absent.into_iter().rev() {
                let place = Place::of(origin, registry, together)?;
                search.paths.extend(place.paths());
                if !place.is_filled() {
                    search.missing.push(place);
                }
            }
        }
        Ok(search)
    }

    /// Number of places to fill, each of which is told as one chore.
    pub(crate) fn chores(&self) -> usize {
        self.missing.len()
    }

    /// Obtains what is missing; `first` is the number of its first chore, of so many.
    pub(crate) async fn finish(self, progress: &Progress, first: usize, chores: usize) -> Result<Assets> {
        if !self.missing.is_empty() {
            self.notes.iter().for_each(|note| progress.line(note));
        }
        for (number, place) in (first..).zip(&self.missing) {
            place.fill(&progress.chore(number, chores)).await?;
        }
        Ok(Assets { paths: self.paths })
    }
}

/// Runs a build and says now and then how far it is, which `far` reads from the log. Returns how long it took.
pub(crate) async fn run_build(
    launch: &Launch,
    log: &Path,
    what: &str,
    progress: &Progress,
    far: impl Fn(&str) -> String,
) -> Result<Duration> {
    let _ = std::fs::remove_file(log);
    let started = Instant::now();
    let process = Process::start(launch, log)?;
    let status = loop {
        match tokio::time::timeout(REMINDER, process.wait()).await {
            Ok(status) => break status,
            Err(_) if started.elapsed() > BUILD_DEADLINE => {
                bail!("building {what} took over {}", human(BUILD_DEADLINE))
            }
            Err(_) => {
                progress.line(format!("{} after {}", far(&tail(log, usize::MAX)), human(started.elapsed())));
            }
        }
    };
    if !status.is_some_and(|status| status.success()) {
        bail!("failed to build {what} (whole log in \"{}\"):\n{}", log.display(), tail(log, 20));
    }
    Ok(started.elapsed())
}
