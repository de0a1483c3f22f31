//! Decides which files of an artifact contain its manifests.
//!
//! As with Flux, a directory with a kustomization contributes only its `resources`. A kustomization that does anything else
//! is refused, because ignoring it would apply other objects than its author reviewed.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::error::{Error, printable};
use crate::manifests::parse_documents;

const KUSTOMIZATION_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
/// The maximum size of all kustomizations, which stay in memory. Enough to list 1,000 files.
const MAX_KUSTOMIZATION_BYTES: usize = 256 * 1024;

/// Why a file is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SelectionReason {
    /// A kustomization lists the file, so it must contain manifests.
    AsResource,
    /// The file is YAML or JSON, but may be something else than manifests.
    ByExtension,
}

/// The files of an artifact.
#[derive(Default)]
pub(crate) struct Files {
    paths: BTreeSet<String>,
    /// The path and text of each kustomization, by directory.
    kustomizations: BTreeMap<String, (String, String)>,
    kustomization_bytes: usize,
}

impl Files {
    /// Adds a file by its normalized path. Calls `read` only for a kustomization.
    pub(crate) fn add(&mut self, path: &str, read: impl FnOnce() -> Result<String, Error>) -> Result<(), Error> {
        if !self.paths.insert(path.to_owned()) {
            return Err(Error::invalid("the archive contains this path twice"));
        }
        let (directory, name) = split(path);
        if KUSTOMIZATION_NAMES.contains(&name) {
            let text = read()?;
            self.kustomization_bytes += text.len();
            if self.kustomization_bytes > MAX_KUSTOMIZATION_BYTES {
                return Err(Error::TooLarge("the kustomizations exceed 256 KiB; render them first"));
            }
            if self.kustomizations.insert(directory.to_owned(), (path.to_owned(), text)).is_some() {
                return Err(Error::invalid("the directory has several kustomizations"));
            }
        }
        Ok(())
    }

    /// Returns the paths of the files to read.
    pub(crate) fn select(&self) -> Result<BTreeMap<&str, SelectionReason>, Error> {
        let mut selected = BTreeMap::new();
        let mut visited = BTreeSet::new();
        for path in &self.paths {
            let mut ancestors = [""].into_iter().chain(path.match_indices('/').map(|(end, _)| &path[..end]));
            let name = split(path).1;
            if let Some(directory) = ancestors.find(|directory| self.kustomizations.contains_key(*directory)) {
                visited.insert(directory);
            } else if name == "Chart.yaml" {
                return Err(Error::NotRendered("the artifact contains a Helm chart".to_owned()).in_entry(path));
            } else if has_manifest_name(name) {
                selected.insert(path.as_str(), SelectionReason::ByExtension);
            }
        }
        let mut pending: Vec<&str> = visited.iter().copied().collect();
        while let Some(directory) = pending.pop() {
            let (path, text) = &self.kustomizations[directory];
            for resource in parse_resources(text).map_err(|error| error.in_entry(path))? {
                let target = resolve(directory, &resource);
                if let Some(file) = target.as_ref().and_then(|target| self.paths.get(target)) {
                    selected.insert(file, SelectionReason::AsResource);
                } else if let Some((base, _)) = target.and_then(|target| self.kustomizations.get_key_value(&target)) {
                    pending.extend(visited.insert(base).then_some(base.as_str()));
                } else {
                    // A remote URL may contain a token.
                    let name =
                        if resource.contains([':', '@', '?']) { "a URL".to_owned() } else { printable(&resource) };
                    let problem = format!("the kustomization lists {name}, which is not in the artifact");
                    return Err(Error::NotRendered(problem).in_entry(path));
                }
            }
        }
        Ok(selected)
    }
}

fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

fn has_manifest_name(name: &str) -> bool {
    // The tar of macOS stores the attributes of each file in a binary file with the prefix `._`.
    matches!(name.to_ascii_lowercase().rsplit_once('.'), Some((_, "yaml" | "yml" | "json"))) && !name.starts_with("._")
}

/// Returns the normalized path of `path` in `directory`, or `None` if it is outside the artifact.
pub(crate) fn resolve(directory: &str, path: &str) -> Option<String> {
    let mut segments = Vec::new();
    for segment in directory.split('/').chain(path.split('/')) {
        match segment {
            "" | "." => {}
            ".." => _ = segments.pop()?,
            name => segments.push(name),
        }
    }
    (!path.starts_with('/')).then(|| segments.join("/"))
}

fn parse_resources(text: &str) -> Result<Vec<String>, Error> {
    let malformed = || Error::invalid("a kustomization must be a mapping whose resources are a list of paths");
    let mut resources = Vec::new();
    for document in parse_documents(text) {
        let Value::Object(fields) = document?.value else { return Err(malformed()) };
        for (field, value) in fields {
            match field.as_str() {
                _ if value.is_null() || value.as_array().is_some_and(Vec::is_empty) => {}
                "apiVersion" | "kind" | "metadata" => {}
                "resources" | "bases" => {
                    resources.extend(serde_json::from_value::<Vec<String>>(value).map_err(|_| malformed())?);
                }
                _ => return Err(Error::NotRendered(format!("the kustomization sets {}", printable(&field)))),
            }
        }
    }
    Ok(resources)
}
