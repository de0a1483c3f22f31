//! The root folder of a pod: the unpacked image, and files in it that the pod's user can read.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::disk;

/// The kubeconfig with the pod's token, for a program that doesn't have this root folder.
pub(super) const KUBECONFIG: &str = "kubeconfig";

/// A folder of this machine that is to appear in the pod's root folder.
#[derive(Clone, Debug)]
pub(super) struct Mount {
    pub from: PathBuf,
    /// Path without the first slash.
    pub to: String,
}

/// The name and the path of an unpacked image's program, which is named as the image.
pub(super) fn entrypoint(image: &Path) -> (String, PathBuf) {
    let name = image.file_name().unwrap_or_default();
    (name.to_string_lossy().into_owned(), image.join(name))
}

/// Makes a root folder of an unpacked image. The program is large, so it gets an empty file to be mounted on.
pub(super) fn make_root(image: &Path, root: &Path) -> Result<()> {
    let (name, program) = entrypoint(image);
    copy_all(image, root, &program)?;
    for folder in ["proc", "dev"] {
        make_folder(&root.join(folder))?;
    }
    write(&root.join(name), b"")
}

/// Writes a file for the pod's user unless it is the same. Whole or not at all: the pod may be reading it.
pub(super) fn write(file: &Path, bytes: &[u8]) -> Result<()> {
    if fs::read(file).is_ok_and(|there| there == bytes) {
        return Ok(());
    }
    let unfinished = file.with_extension("unfinished");
    make_folder(file.parent().context("a file needs a folder")?)?;
    fs::write(&unfinished, bytes)?;
    fs::set_permissions(&unfinished, fs::Permissions::from_mode(0o644))?;
    fs::rename(unfinished, file).with_context(|| format!("failed to write \"{}\"", file.display()))
}

/// Makes a folder that the pod's user can enter, whatever this process's umask is.
pub(super) fn make_folder(folder: &Path) -> Result<()> {
    let missing: Vec<&Path> = folder.ancestors().take_while(|folder| !folder.exists()).collect();
    disk::create_folder(folder)?;
    Ok(missing.into_iter().try_for_each(|made| fs::set_permissions(made, fs::Permissions::from_mode(0o755)))?)
}

fn copy_all(from: &Path, to: &Path, except: &Path) -> Result<()> {
    make_folder(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if source.is_dir() {
            copy_all(&source, &target, except)?;
        } else if source != except && fs::hard_link(&source, &target).is_err() {
            // The two folders are on different disks.
            fs::copy(source, target)?;
        }
    }
    Ok(())
}
