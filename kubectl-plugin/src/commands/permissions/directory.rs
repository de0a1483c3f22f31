//! Finds the rollouts that kubectl skips in a directory, whose permissions would be missing from the values.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use crate::input::{has_manifest_extension, read_file};

/// Fails if a subdirectory of `path` has one of this project's objects.
pub(super) fn check_subdirectories(path: &Path) -> Result<()> {
    if let Some(file) = list_entries(path).filter(|entry| is_subdirectory(entry)).find_map(|dir| find_file(&dir)) {
        bail!(
            "{} is in a subdirectory, so its permissions would be missing. To include the subdirectories, add -R. To skip \
             them, add --recursive=false",
            file.display()
        );
    }
    Ok(())
}

fn find_file(dir: &Path) -> Option<PathBuf> {
    list_entries(dir).find_map(|entry| {
        if is_subdirectory(&entry) { find_file(&entry) } else { has_hub_object(&entry).then_some(entry) }
    })
}

/// Returns nothing for a file, a URL or an unreadable directory, which are left to kubectl.
fn list_entries(dir: &Path) -> std::vec::IntoIter<PathBuf> {
    let mut paths: Vec<_> = dir.read_dir().into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths.into_iter()
}

/// Like `kubectl -R`, follows no link to a directory.
fn is_subdirectory(path: &Path) -> bool {
    path.is_dir() && !path.is_symlink() && !path.ends_with(".git")
}

fn has_hub_object(file: &Path) -> bool {
    if !has_manifest_extension(file) {
        return false;
    }
    let text = read_file(file).unwrap_or_default();
    oci_artifact::parse_manifests(&text).flatten().any(|manifest| manifest.object().group() == crds::GROUP)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_subdirectory_with_rollouts_needs_a_choice() {
        let dir = tempfile::tempdir().unwrap();
        let rollout = format!("apiVersion: {}/v1alpha1\nkind: ClusterScopeRollout\n", crds::GROUP);
        std::fs::create_dir_all(dir.path().join("a/b")).unwrap();
        std::fs::write(dir.path().join("rollout.yaml"), &rollout).unwrap();
        std::fs::write(dir.path().join("a/values.yaml"), "replicas: 1").unwrap();
        check_subdirectories(dir.path()).unwrap();
        check_subdirectories(Path::new("-")).unwrap();
        std::fs::write(dir.path().join("a/b/rollout.yaml"), &rollout).unwrap();
        assert!(check_subdirectories(dir.path()).unwrap_err().to_string().contains("add -R"));
    }
}
