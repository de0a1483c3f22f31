//! `render --path`: reads the manifests in a file or a directory.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use crds::Manifest;

use super::record::is_rendered;
use crate::input::{read_file, walk_directory};

/// Files that mark a directory as the input of a tool, and the flag that runs the tool.
const MARKER_FILES: [(&str, &str); 4] = [
    ("Chart.yaml", "--chart"),
    ("kustomization.yaml", "--kustomize"),
    ("kustomization.yml", "--kustomize"),
    ("Kustomization", "--kustomize"),
];

/// Reads a file, or a directory in name order. Skips the rollout's own file. Skips hidden entries, such as
/// `.gitlab-ci.yml`, and names those that kubectl would read.
///
/// A subdirectory may hold a part of the service, or another environment that `kubectl apply -f` has always skipped. Only
/// the user knows which, so one with manifests is an error unless `recursive` is set.
pub(super) fn read_manifests(path: &Path, recursive: Option<bool>, own_file: Option<&Path>) -> Result<Vec<Manifest>> {
    let own_file = own_file.and_then(|file| file.canonicalize().ok());
    let is_own_file = |file: &Path| own_file.is_some() && file.canonicalize().ok() == own_file;
    ensure!(!is_own_file(path), "--path {} is the rollout itself; name the manifests instead", path.display());
    let mut hidden = Vec::new();
    let mut files = if path.is_dir() { list_files(path, recursive, &mut hidden)? } else { vec![path.to_owned()] };
    files.retain(|file| !is_own_file(file));
    if recursive.is_none()
        && let Some(nested) =
            files.iter().find(|file| *file != path && file.parent() != Some(path) && has_payload(file))
    {
        bail!(
            "{} is in a subdirectory, which kubectl apply -f skips. To include the subdirectories, add -R. To skip them, \
             add --recursive=false",
            nested.display()
        );
    }
    for entry in hidden.iter().filter(|entry| !is_own_file(entry)) {
        eprintln!("Omitted {}: it is hidden. To include it, remove the dot from its name", entry.display());
    }
    let mut manifests = Vec::new();
    for file in &files {
        if let Some((name, flag)) = MARKER_FILES.iter().find(|(name, _)| file.ends_with(name)) {
            let dir = file.parent().unwrap_or(file);
            bail!("{} contains {name}; render it with {flag} instead of --path", dir.display());
        }
        for manifest in oci_artifact::parse_manifests(&read_file(file)?) {
            manifests.push(manifest.with_context(|| format!("failed to read {}", file.display()))?);
        }
    }
    Ok(manifests)
}

/// Returns false for the output of `render`, including the empty file that a shell has just created for it.
fn has_payload(file: &Path) -> bool {
    let Ok(text) = read_file(file) else { return true };
    !oci_artifact::parse_manifests(&text).all(|manifest| manifest.is_ok_and(|manifest| is_rendered(&manifest)))
}

/// Lists the files that can have manifests. Of a chart or an overlay, lists only the file that marks it. Adds the hidden
/// entries that kubectl would read to `hidden`.
fn list_files(dir: &Path, recursive: Option<bool>, hidden: &mut Vec<PathBuf>) -> Result<Vec<PathBuf>> {
    if let Some(marker) = find_marker(dir) {
        return Ok(vec![marker]);
    }
    let should_enter = |dir: &Path| recursive != Some(false) && !is_hidden(dir) && find_marker(dir).is_none();
    let mut files = Vec::new();
    for path in walk_directory(dir, &should_enter)? {
        match (path.is_dir(), is_hidden(&path)) {
            (false, false) => files.push(path),
            (false, true) => hidden.push(path),
            (true, true) if recursive == Some(true) => hidden.push(path),
            (true, false) if recursive != Some(false) => match find_marker(&path) {
                Some(marker) => files.push(marker),
                // Skipping the link would prune the objects behind it.
                None => ensure!(
                    !walk_directory(&path, &should_enter)?.iter().any(|file| !is_hidden(file) && has_payload(file)),
                    "{} is a link to a directory, which kubectl apply -R skips. To include its files, link each of them \
                     instead. To skip all subdirectories, add --recursive=false",
                    path.display()
                ),
            },
            (true, _) => {}
        }
    }
    Ok(files)
}

fn find_marker(dir: &Path) -> Option<PathBuf> {
    MARKER_FILES.iter().map(|(name, _)| dir.join(name)).find(|file| file.is_file())
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'))
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    /// Returns a directory in which each file has an object with the file's name.
    fn create(files: &[&str]) -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        for name in files {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{{apiVersion: v1, kind: A, metadata: {{name: {name}}}}}")).unwrap();
        }
        dir
    }

    fn read(path: &Path, recursive: Option<bool>, own_file: Option<&Path>) -> Result<Vec<String>> {
        Ok(read_manifests(path, recursive, own_file)?.iter().map(|manifest| manifest.object().name).collect())
    }

    #[test]
    fn subdirectory_with_manifests_needs_a_choice() {
        let dir = create(&["a.yaml", "dev/b.yaml"]);
        assert!(read(dir.path(), None, None).unwrap_err().to_string().contains("add -R"));
        assert_eq!(read(dir.path(), Some(true), None).unwrap(), ["a.yaml", "dev/b.yaml"]);
        assert_eq!(read(dir.path(), Some(false), None).unwrap(), ["a.yaml"]);
        let flat = create(&["a.yaml", "docs/README.md", ".github/ci.yaml"]);
        for suffix in ["", ".", "a.yaml"] {
            assert_eq!(read(&flat.path().join(suffix), None, None).unwrap(), ["a.yaml"], "{suffix}");
        }
    }

    #[test]
    #[cfg(unix)]
    fn link_to_a_file_is_read_and_link_to_a_directory_with_manifests_is_refused() {
        let dir = create(&["app/a.yaml", "shared/b.yaml", "docs/README.md"]);
        let app = dir.path().join("app");
        std::os::unix::fs::symlink("../shared/b.yaml", app.join("b.yaml")).unwrap();
        std::os::unix::fs::symlink("../docs", app.join("docs")).unwrap();
        assert_eq!(read(&app, Some(true), None).unwrap(), ["app/a.yaml", "shared/b.yaml"]);
        for target in ["../shared", "."] {
            std::os::unix::fs::symlink(target, app.join("link")).unwrap();
            for recursive in [None, Some(true)] {
                assert!(read(&app, recursive, None).unwrap_err().to_string().contains("link to a directory"));
            }
            assert_eq!(read(&app, Some(false), None).unwrap().len(), 2);
            std::fs::remove_file(app.join("link")).unwrap();
        }
    }

    #[test]
    fn own_file_is_never_a_source() {
        let dir = create(&["a.yaml", "out/rollout.yaml"]);
        let own_file = dir.path().join("out/../out/rollout.yaml");
        assert_eq!(read(dir.path(), None, Some(&own_file)).unwrap(), ["a.yaml"]);
        assert!(read(&dir.path().join("out/rollout.yaml"), None, Some(&own_file)).is_err());
    }

    #[test]
    fn redirected_output_needs_no_choice() {
        let dir = create(&["a.yaml", "deploy/rollout.yaml"]);
        std::fs::write(dir.path().join("deploy/rollout.yaml"), "").unwrap();
        assert_eq!(read(dir.path(), None, None).unwrap(), ["a.yaml"]);
    }

    #[test]
    fn hidden_entries_that_kubectl_reads_are_named() {
        let dir = create(&["a.yaml", ".b.yaml", ".gitignore", ".c/d.yaml", ".git/config"]);
        for (recursive, names) in [(None, vec![".b.yaml"]), (Some(true), vec![".b.yaml", ".c"])] {
            let mut hidden = Vec::new();
            assert_eq!(list_files(dir.path(), recursive, &mut hidden).unwrap(), [dir.path().join("a.yaml")]);
            assert_eq!(hidden, names.into_iter().map(|name| dir.path().join(name)).collect::<Vec<_>>());
        }
    }
}
