//! Layout and locking of the playground's directory.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

use crate::disk;

/// Entries that an earlier playground may have left. Nothing else in the directory is ever removed.
const MANAGED_ENTRIES: [&str; 16] = [
    "hub",
    "members",
    "faults",
    "kubeconfigs",
    "prometheus",
    "alertmanagers",
    "registry",
    "logs",
    "state.json",
    "state.json.unfinished",
    "fakes.json",
    "fakes.json.unfinished",
    "traffic.json",
    "traffic.json.unfinished",
    "playground.sock",
    "kubectl",
];
/// Lock file, held while a playground runs. Its presence marks the directory as a playground's.
const LOCK: &str = "playground.lock";

/// A directory owned exclusively by this playground until dropped.
#[derive(Debug)]
pub(super) struct PlaygroundDir {
    path: PathBuf,
    _lock: File,
}

impl PlaygroundDir {
    /// Locks the directory and removes the files of any earlier playground.
    pub(super) fn acquire(dir: &Path) -> Result<Self> {
        disk::create_dir(dir)?;
        let path = dir.canonicalize().with_context(|| format!("failed to resolve \"{}\"", dir.display()))?;
        let is_playground = path.join(LOCK).exists();
        if let Some(name) = MANAGED_ENTRIES.iter().find(|name| !is_playground && path.join(name).exists()) {
            bail!(
                "\"{}\" contains \"{name}\", which was not created by a playground; choose another directory",
                path.display()
            );
        }
        let lock = disk::open_lock_file(&path.join(LOCK))?;
        if lock.try_lock().is_err() {
            bail!("\"{}\" is in use by another playground; stop it or choose another directory", path.display());
        }
        for name in MANAGED_ENTRIES {
            remove(&path.join(name))?;
        }
        let acquired = Self { path, _lock: lock };
        disk::create_dir(&acquired.logs())?;
        Ok(acquired)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn logs(&self) -> PathBuf {
        self.path.join("logs")
    }

    /// Returns the kubeconfig directory that the local remote agent watches.
    pub(super) fn kubeconfigs(&self) -> PathBuf {
        self.path.join("kubeconfigs")
    }

    /// Returns the fault injection file.
    pub(super) fn fault_file(&self) -> PathBuf {
        self.path.join("faults").join("fault")
    }

    /// Writes a `kubectl` wrapper script with admin access to the hub and the plugin on its `PATH`.
    pub(super) fn write_kubectl(&self, kubectl: &Path, helm: &Path, plugin: &Path, kubeconfig: &Path) -> Result<()> {
        // The plugin itself invokes kubectl and Helm.
        let helm_dir = helm.parent().unwrap_or(helm).display();
        let (plugin_dir, kubectl_dir) = (plugin.parent().unwrap_or(plugin), kubectl.parent().unwrap_or(kubectl));
        let (plugin_dir, kubectl_dir) = (plugin_dir.display(), kubectl_dir.display());
        let (kubectl, kubeconfig) = (kubectl.display(), kubeconfig.display());
        let text = format!(
            "#!/bin/sh\nexport KUBECONFIG='{kubeconfig}' PATH='{plugin_dir}:{kubectl_dir}:{helm_dir}':\"$PATH\"\nexec '{kubectl}' \"$@\"\n"
        );
        disk::write_script(&self.path.join("kubectl"), &text)
    }

    pub(super) fn state_file(&self) -> PathBuf {
        self.path.join("state.json")
    }

    /// Removes the files that signal a running playground.
    pub(super) fn remove_state(&self) {
        for name in ["state.json", "playground.sock"] {
            // The next playground removes any leftovers.
            let _ = remove(&self.path.join(name));
        }
    }
}

fn remove(path: &Path) -> Result<()> {
    let result = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match result {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("failed to remove \"{}\"", path.display()))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locked_directory_is_rejected_and_later_cleared() {
        let dir = tempfile::tempdir().unwrap();
        let first = PlaygroundDir::acquire(dir.path()).unwrap();
        fs::write(first.state_file(), "{}").unwrap();
        assert!(PlaygroundDir::acquire(dir.path()).unwrap_err().to_string().contains("in use"));
        drop(first);
        assert!(!PlaygroundDir::acquire(dir.path()).unwrap().state_file().exists());
    }

    #[test]
    fn unrelated_files_are_never_removed() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("logs")).unwrap();
        assert!(PlaygroundDir::acquire(dir.path()).unwrap_err().to_string().contains("not created by a playground"));
        assert!(dir.path().join("logs").exists());
    }
}
