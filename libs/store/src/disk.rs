//! A replica's data directory: identity, WAL, snapshots, and the journal with its index.

pub(crate) mod files;
pub(crate) mod format;
pub(crate) mod identity;
pub(crate) mod recover;
pub(crate) mod repair;
pub(crate) mod scratch;
pub(crate) mod snapshot;
pub(crate) mod space;
pub(crate) mod swap;
pub(crate) mod wal;

use std::io;
use std::path::{Path, PathBuf};

/// The paths within a replica's data directory.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    root: PathBuf,
}

impl Layout {
    pub(crate) fn new(root: &Path) -> io::Result<Self> {
        let layout = Self { root: root.to_owned() };
        for dir in [layout.root.clone(), layout.wal_dir(), layout.snapshots_dir(), layout.journal_dir()] {
            files::create_dir(&dir)?;
        }
        Ok(layout)
    }

    /// Returns the layout of a directory without creating or modifying anything.
    pub(crate) fn at(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn identity_file(&self) -> PathBuf {
        self.root.join("identity.json")
    }

    pub(crate) fn wal_dir(&self) -> PathBuf {
        self.root.join("log")
    }

    pub(crate) fn repair_marker_file(&self) -> PathBuf {
        self.root.join("repair.json")
    }

    pub(crate) fn snapshots_dir(&self) -> PathBuf {
        self.root.join("snapshots")
    }

    /// Returns the path of the backup that a restored replica starts from. It is deleted after bootstrap.
    pub(crate) fn restored_backup_file(&self) -> PathBuf {
        self.root.join("restored.snapshot")
    }

    /// Returns the directory of the sealed journal files.
    pub(crate) fn journal_dir(&self) -> PathBuf {
        self.root.join("journal")
    }

    /// Returns the directory of the journal index, which is rebuilt at every start.
    pub(crate) fn journal_index_dir(&self) -> PathBuf {
        self.root.join("sled")
    }
}

/// Returns the path of the journal file with this name.
pub(crate) fn journal_file_path(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.journal"))
}
