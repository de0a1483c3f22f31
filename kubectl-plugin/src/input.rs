//! Reads the text files and directories that a user names.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

/// Returns the text of a file in any encoding that kubectl reads.
pub(crate) fn read_file(path: &Path) -> Result<String> {
    let read = || anyhow::Ok(oci_artifact::yaml::decode(&std::fs::read(path)?)?);
    read().with_context(|| format!("failed to read {}", path.display()))
}

/// Lists the files that `kubectl -R` reads and the directories that are not entered, in name order.
///
/// Enters a subdirectory if `should_enter` accepts it. Like kubectl, never enters a link to a directory.
pub(crate) fn walk_directory(dir: &Path, should_enter: &impl Fn(&Path) -> bool) -> Result<Vec<PathBuf>> {
    let entries = dir.read_dir().and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut entries: Vec<PathBuf> = entries.with_context(|| format!("failed to read {}", dir.display()))?;
    entries.sort();
    let mut found = Vec::new();
    for path in entries.into_iter().filter(|path| !path.ends_with(".git")) {
        if path.is_dir() && !path.is_symlink() && should_enter(&path) {
            found.extend(walk_directory(&path, should_enter)?);
        } else if path.is_dir() || has_manifest_extension(&path) {
            found.push(path);
        }
    }
    Ok(found)
}

fn has_manifest_extension(path: &Path) -> bool {
    matches!(path.extension().and_then(|extension| extension.to_str()), Some("yaml" | "yml" | "json"))
}

/// Like [`read_file`], but `-` stands for the standard input.
pub(crate) fn read_file_or_stdin(name: &str) -> Result<String> {
    if name != "-" {
        return read_file(Path::new(name));
    }
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes).context("failed to read the standard input")?;
    oci_artifact::yaml::decode(&bytes).context("failed to read the standard input")
}
