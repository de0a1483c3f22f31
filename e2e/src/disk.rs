//! File system helpers whose errors include the path.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};

/// Creates a directory and its parents.
pub fn create_dir(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("failed to create \"{}\"", path.display()))
}

/// Reads a file into a string.
pub fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("failed to read \"{}\"", path.display()))
}

/// Writes a file.
pub fn write(path: &Path, text: impl AsRef<[u8]>) -> Result<()> {
    fs::write(path, text).with_context(|| format!("failed to write \"{}\"", path.display()))
}

/// Writes a file atomically through a rename, so readers never see partial content.
pub fn write_atomically(path: &Path, text: impl AsRef<[u8]>) -> Result<()> {
    let unfinished = path.with_added_extension("unfinished");
    write(&unfinished, text)?;
    fs::rename(unfinished, path).with_context(|| format!("failed to move \"{}\" into place", path.display()))
}

/// Writes an executable file.
pub fn write_script(path: &Path, text: &str) -> Result<()> {
    write(path, text)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))
        .with_context(|| format!("failed to make \"{}\" executable", path.display()))
}

/// Opens or creates a lock file. The caller acquires the lock.
pub fn open_lock_file(path: &Path) -> Result<File> {
    let file = File::options().create(true).truncate(false).write(true).open(path);
    file.with_context(|| format!("failed to open \"{}\"", path.display()))
}

/// Copies a directory. The new directories are writable, unlike those in the module cache.
pub fn copy_dir(from: &Path, to: &Path) -> Result<()> {
    create_dir(to)?;
    for entry in fs::read_dir(from).with_context(|| format!("failed to list \"{}\"", from.display()))? {
        let entry = entry?;
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy_dir(&path, &copy)?;
        } else {
            fs::copy(&path, &copy).with_context(|| format!("failed to copy \"{}\"", path.display()))?;
        }
    }
    Ok(())
}
