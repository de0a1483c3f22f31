//! A replica's folder: identity, log, snapshots, and the journal with its index.

pub(crate) mod files;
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

/// The places in a replica's folder.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    root: PathBuf,
}

impl Layout {
    pub(crate) fn new(root: &Path) -> io::Result<Self> {
        let layout = Self { root: root.to_owned() };
        for folder in [layout.root.clone(), layout.log(), layout.snapshots(), layout.journal()] {
            files::make_folder(&folder)?;
        }
        Ok(layout)
    }

    /// The places in a folder of which nothing is to be made or changed.
    pub(crate) fn at(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn identity(&self) -> PathBuf {
        self.root.join("identity.json")
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.root.join("log")
    }

    pub(crate) fn repair(&self) -> PathBuf {
        self.root.join("repair.json")
    }

    pub(crate) fn snapshots(&self) -> PathBuf {
        self.root.join("snapshots")
    }

    /// The backup that a restored replica begins from; gone once the store is formed.
    pub(crate) fn restored(&self) -> PathBuf {
        self.root.join("restored.snapshot")
    }

    /// The sealed files of the journal.
    pub(crate) fn journal(&self) -> PathBuf {
        self.root.join("journal")
    }

    /// The index of the journal, made anew at each start.
    pub(crate) fn sled(&self) -> PathBuf {
        self.root.join("sled")
    }
}
