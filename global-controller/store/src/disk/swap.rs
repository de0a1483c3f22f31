//! The folders beside a replica's own: the one that takes its place at the next start, and the one that it had before.
//!
//! They are for replicas whose folder nobody can touch while they are stopped, such as pods. Each step is one rename.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::files;

/// The folder that takes the place of `folder` at the next start.
pub(crate) fn next(folder: &Path) -> PathBuf {
    folder.with_added_extension("next")
}

/// Puts the next folder in its place, if there is one.
pub(crate) fn take_next(folder: &Path) -> io::Result<()> {
    if !next(folder).try_exists()? {
        return Ok(());
    }
    set_aside(folder)?;
    files::publish(&next(folder), folder)
}

/// Moves a folder out of the way. It is kept until another one is set aside.
pub(crate) fn set_aside(folder: &Path) -> io::Result<()> {
    if !folder.try_exists()? {
        return Ok(());
    }
    let previous = folder.with_added_extension("previous");
    remove(&previous)?;
    tracing::warn!(kept_in = %previous.display(), "this replica's folder is set aside");
    files::publish(folder, &previous)
}

/// Removes a folder, if it is there.
pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_crash_between_the_two_renames_loses_neither_folder() {
        let volume = tempfile::tempdir().unwrap();
        let folder = volume.path().join("store");
        fs::create_dir_all(folder.join("old")).unwrap();
        fs::create_dir_all(next(&folder).join("new")).unwrap();
        set_aside(&folder).unwrap();
        for _ in 0..2 {
            take_next(&folder).unwrap();
            assert!(folder.join("new").exists() && volume.path().join("store.previous/old").exists());
        }
    }
}
