//! The cache folder: one place for each set of programs, filled once.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, bail};
use sha2::{Digest as _, Sha256};
use tokio::time::{Duration, sleep};

use super::{BUILD_DEADLINE, Origin, Program, Registry, golang, packages};
use crate::disk;
use crate::progress::{Progress, human};

/// Time between two tries of the lock, while another process fills the same place.
const LOCK_POLL: Duration = Duration::from_millis(500);

/// A folder for programs of one origin, and what they are made of.
#[derive(Debug)]
pub(super) struct Place {
    pub(super) origin: Origin,
    /// The registry that has them compiled; the Go module is for when it has not.
    registry: Option<Registry>,
    pub(super) programs: Vec<Program>,
    /// The Go module.
    pub(super) source: PathBuf,
    path: PathBuf,
}

impl Place {
    /// The place of these programs. Its name depends on the module's files and on the programs.
    pub(super) fn of(origin: Origin, registry: Option<Registry>, programs: Vec<Program>) -> Result<Self> {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tools").join(origin.module());
        let mut digest = Sha256::new();
        for file in files(&source)? {
            let text = fs::read(&file).with_context(|| format!("failed to read \"{}\"", file.display()))?;
            digest.update(text);
        }
        digest.update(golang::flags(origin, &programs).join(" "));
        digest.update(packages::names(&programs).join(" "));
        digest.update([u8::from(golang::is_asked_for())]);
        let mut name = format!("{}-", origin.module());
        for byte in digest.finalize().iter().take(8) {
            // Writing to a String cannot fail.
            let _ = write!(name, "{byte:02x}");
        }
        Ok(Self { origin, registry, programs, source, path: cache_folder()?.join(name) })
    }

    /// Paths of the programs, which are there once the place is filled.
    pub(super) fn paths(&self) -> impl Iterator<Item = (Program, PathBuf)> {
        self.programs.iter().map(|program| (*program, self.path.join(program.name())))
    }

    pub(super) fn is_filled(&self) -> bool {
        self.path.is_dir()
    }

    /// Obtains the programs, unless another process does or did. They appear all at once or not at all.
    pub(super) async fn fill(&self, progress: &Progress) -> Result<()> {
        let cache = cache_folder()?;
        disk::create_folder(&cache)?;
        let _lock = self.lock(progress).await?;
        if self.is_filled() {
            return Ok(());
        }
        let unfinished = self.path.with_extension("unfinished");
        // Whoever ended in the middle left something behind.
        let _ = fs::remove_dir_all(&unfinished);
        disk::create_folder(&unfinished)?;
        if !self.unpack(&unfinished, progress).await {
            golang::build(self, &unfinished, progress).await?;
        }
        fs::rename(&unfinished, &self.path)
            .with_context(|| format!("failed to put \"{}\" in place", self.path.display()))
    }

    /// The names of the programs, for people.
    pub(super) fn names(&self) -> String {
        self.programs.iter().map(|program| program.name()).collect::<Vec<_>>().join(", ")
    }

    /// Takes the programs out of packages; false if they have to be compiled.
    async fn unpack(&self, into: &Path, progress: &Progress) -> bool {
        let Some(registry) = self.registry else { return false };
        progress.line(format!("unpacking {} from {}, without installing them; seconds", self.names(), registry.name()));
        let unpacked = registry.unpack(&self.programs, into).await;
        unpacked.inspect_err(|error| progress.line(format!("nothing from {}: {error:#}", registry.name()))).is_ok()
    }

    async fn lock(&self, progress: &Progress) -> Result<File> {
        let path = self.path.with_extension("lock");
        let file = disk::lock_file(&path)?;
        let deadline = Instant::now() + BUILD_DEADLINE;
        let mut told = false;
        while file.try_lock().is_err() {
            if !told {
                progress.line("another process is building the same programs; waiting for it");
                told = true;
            }
            if Instant::now() > deadline {
                bail!("another process has held \"{}\" for {}", path.display(), human(BUILD_DEADLINE));
            }
            sleep(LOCK_POLL).await;
        }
        Ok(file)
    }
}

/// The files that a module consists of, in order.
fn files(source: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(source).with_context(|| format!("failed to list \"{}\"", source.display()))?;
    let mut files: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    files.retain(|file| file.extension().is_some_and(|end| ["go", "mod", "sum"].map(OsStr::new).contains(&end)));
    files.sort();
    Ok(files)
}

fn cache_folder() -> Result<PathBuf> {
    let set = |key: &str| std::env::var_os(key).filter(|value| !value.is_empty()).map(PathBuf::from);
    let base = set("XDG_CACHE_HOME").or_else(|| set("HOME").map(|home| home.join(".cache")));
    let base = base.context("neither XDG_CACHE_HOME nor HOME is set: there is no place for the built programs")?;
    Ok(base.join("clusterrollout"))
}
