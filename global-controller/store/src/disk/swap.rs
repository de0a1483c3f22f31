//! The folders beside a replica's own: the one that takes its place at the next start, and the one that it had before.
//!
//! They are for replicas whose folder nobody can touch while they are stopped, such as pods. Each step is one rename.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::identity::Identity;
use super::{Layout, files};

/// The time for which a next folder counts. One that somebody prepared and forgot must not replace a live store weeks
/// later, when a node is drained.
const NEXT_COUNTS_FOR: Duration = Duration::from_hours(1);

/// The folder that takes the place of `folder` at the next start.
pub(crate) fn next(folder: &Path) -> PathBuf {
    folder.with_added_extension("next")
}

/// Puts the next folder in its place, if there is one.
pub(crate) fn take_next(folder: &Path) -> io::Result<()> {
    if !next(folder).try_exists()? {
        return Ok(());
    }
    if next(folder).metadata()?.modified()?.elapsed().is_ok_and(|age| age > NEXT_COUNTS_FOR) {
        tracing::warn!(folder = %next(folder).display(), "a restore that was prepared over an hour ago is ignored");
        return Ok(());
    }
    if Identity::peek(&Layout::at(folder)).is_ok_and(|identity| identity.formation.is_none()) {
        // It never belonged to a store, as after a restore that is tried again: the folder before it is the one to keep.
        files::remove_folder(folder)?;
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
    files::remove_folder(&previous)?;
    tracing::warn!(kept_in = %previous.display(), "this replica's folder is set aside");
    files::publish(folder, &previous)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_restore_that_was_forgotten_replaces_nothing() {
        let volume = tempfile::tempdir().unwrap();
        let folder = volume.path().join("store");
        fs::create_dir_all(folder.join("live")).unwrap();
        fs::create_dir_all(next(&folder)).unwrap();
        let long_ago = std::time::SystemTime::now() - 2 * NEXT_COUNTS_FOR;
        fs::File::open(next(&folder)).unwrap().set_modified(long_ago).unwrap();
        take_next(&folder).unwrap();
        assert!(folder.join("live").exists());
    }

    #[test]
    fn a_restore_that_is_tried_again_keeps_the_folder_from_before_the_first_try() {
        let volume = tempfile::tempdir().unwrap();
        let folder = volume.path().join("store");
        fs::create_dir_all(folder.join("original")).unwrap();
        for _ in 0..2 {
            Identity::open(&Layout::new(&next(&folder)).unwrap(), "test", "c", 1).unwrap();
            take_next(&folder).unwrap();
        }
        assert!(volume.path().join("store.previous/original").exists());
    }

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
