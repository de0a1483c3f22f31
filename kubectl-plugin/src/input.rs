//! Reads the text files that a user names.

use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result};

/// Returns the text of a file in any encoding that kubectl reads.
pub(crate) fn read_file(path: &Path) -> Result<String> {
    let read = || anyhow::Ok(oci_artifact::yaml::decode(&std::fs::read(path)?)?);
    read().with_context(|| format!("failed to read {}", path.display()))
}

/// Returns true for a file that kubectl reads when it is given the file's directory.
pub(crate) fn has_manifest_extension(path: &Path) -> bool {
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
