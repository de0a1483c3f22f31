//! Files and folders, with errors that name the path.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};

/// Creates a folder, and those above it.
pub fn create_folder(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("failed to create \"{}\"", path.display()))
}

/// The text of a file.
pub fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("failed to read \"{}\"", path.display()))
}

/// Writes a file.
pub fn write(path: &Path, text: impl AsRef<[u8]>) -> Result<()> {
    fs::write(path, text).with_context(|| format!("failed to write \"{}\"", path.display()))
}

/// Writes a file in one rename, so that nobody reads half of it.
pub fn replace(path: &Path, text: impl AsRef<[u8]>) -> Result<()> {
    let unfinished = path.with_added_extension("unfinished");
    write(&unfinished, text)?;
    fs::rename(unfinished, path).with_context(|| format!("failed to put \"{}\" in place", path.display()))
}

/// Writes a file that can be run.
pub fn write_script(path: &Path, text: &str) -> Result<()> {
    write(path, text)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))
        .with_context(|| format!("failed to make \"{}\" a program", path.display()))
}

/// Opens a file that is only there to be locked, which is left to the caller.
pub fn lock_file(path: &Path) -> Result<File> {
    let file = File::options().create(true).truncate(false).write(true).open(path);
    file.with_context(|| format!("failed to open \"{}\"", path.display()))
}
