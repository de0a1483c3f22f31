//! Finds the rollouts that kubectl skips in a directory, whose permissions would be missing from the values.

use std::path::Path;

use anyhow::{Result, bail};

use crate::input::{read_file, walk_directory};

/// Fails if a subdirectory of `path` has one of this project's objects.
pub(super) fn check_subdirectories(path: &Path) -> Result<()> {
    // A file, a URL and an unreadable directory are left to kubectl.
    let entries = walk_directory(path, &|dir| dir.read_dir().is_ok()).unwrap_or_default();
    if let Some(file) = entries.iter().find(|entry| entry.parent() != Some(path) && has_hub_object(entry)) {
        bail!(
            "{} is in a subdirectory, so its permissions would be missing. To include the subdirectories, add -R. To skip \
             them, add --recursive=false",
            file.display()
        );
    }
    Ok(())
}

fn has_hub_object(file: &Path) -> bool {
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
