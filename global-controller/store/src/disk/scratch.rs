//! Reading a replica's folder without changing anything in it.
//!
//! Opening a log repairs it: a torn tail is cut, and new files begin. So the log is copied, which its bound on disk
//! allows, and opened as a copy; snapshots are only ever read and are linked.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

use super::{Layout, files, snapshot};

/// A copy of a replica's folder, removed when it is dropped.
pub(crate) struct Scratch {
    layout: Layout,
}

impl Scratch {
    /// Copies what is needed to recover from `folder` into a new folder under `place`.
    pub(crate) fn of(folder: &Path, place: &Path) -> io::Result<Self> {
        let original = Layout::at(&fs::canonicalize(folder)?);
        let root = place.join(format!("store-reading-{}", crate::unique::number()));
        let scratch = Self { layout: Layout::new(&root)? };
        copy_files(&original.log(), &scratch.layout.log())?;
        // Without the note, what is left in a folder in repair would be taken for a whole replica.
        files::if_there(fs::copy(original.repair(), scratch.layout.repair()))?;
        for file in snapshot::list(&original.snapshots())? {
            symlink(&file.path, snapshot::path_of(&scratch.layout.snapshots(), file.position))?;
        }
        Ok(scratch)
    }

    pub(crate) fn layout(&self) -> &Layout {
        &self.layout
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(self.layout.root()) {
            tracing::warn!(%error, folder = %self.layout.root().display(), "failed to remove a temporary folder");
        }
    }
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            fs::copy(entry.path(), to.join(entry.file_name()))?;
        }
    }
    Ok(())
}
