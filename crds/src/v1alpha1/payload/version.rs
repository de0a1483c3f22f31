//! What users call a revision, and where it comes from.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{credentials, truncate_middle};

/// The annotation of a rollout that names the version of its manifests or fields.
pub const VERSION_ANNOTATION: &str = "org.opencontainers.image.version";
/// The annotation of a rollout that names the commit of its payload.
pub const COMMIT_ANNOTATION: &str = "org.opencontainers.image.revision";
/// The annotation of a rollout that links to the source of its payload.
pub const SOURCE_ANNOTATION: &str = "org.opencontainers.image.source";

/// The number of hexadecimal digits that stand for the digest of an image.
const DIGEST_CHARS: usize = 12;
/// The maximum length of a version or a commit, in characters.
const MAX_NAME_CHARS: usize = 64;
/// The maximum length of a link, in bytes.
const MAX_SOURCE_BYTES: usize = 256;

/// Describes a revision to users. It is not part of the revision's hash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct RevisionInfo {
    /// The display name: declaredVersion if that is new, or else the tags of the images that the revision changes. If an
    /// earlier revision has the same name, the start of the hash follows, as in v2+ccaf0e5. Unset if unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub version: String,
    /// The rollout's org.opencontainers.image.version annotation, such as the version of a chart. Unset for images.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub declared_version: String,
    /// The commit, from the rollout's org.opencontainers.image.revision annotation.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub commit: String,
    /// An HTTP or HTTPS link to the source, from the rollout's org.opencontainers.image.source annotation.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 256))]
    pub source: String,
}

impl RevisionInfo {
    /// Reads the annotations of a rollout. Control characters and credentials are removed, and an unusable link is dropped.
    pub fn from_annotations(annotations: &BTreeMap<String, String>) -> Self {
        let clean = |text: &String| credentials::redact(&text.replace(char::is_control, ""));
        let read = |key: &str| annotations.get(key).map(clean).unwrap_or_default();
        let source = read(SOURCE_ANNOTATION);
        let is_link = source.starts_with("https://") || source.starts_with("http://");
        let version = truncate_middle(&read(VERSION_ANNOTATION), MAX_NAME_CHARS);
        Self {
            declared_version: version.clone(),
            version,
            commit: truncate_middle(&read(COMMIT_ANNOTATION), MAX_NAME_CHARS),
            source: if is_link && source.len() <= MAX_SOURCE_BYTES { source } else { String::new() },
        }
    }

    /// Returns whether nothing is known.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Returns the version that these images stand for: their tags, each with the start of its digest, such as `v2` or
/// `v2@0a1b2c3d4e5f,1.30`. It has at most 64 characters. Returns `None` without images.
pub fn version_of_images<'a>(images: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let abbreviate = |image: &str| {
        // A registry's port also follows a colon.
        let name = image.rsplit('/').next().unwrap_or(image);
        let (name, digest) = name.split_once('@').unwrap_or((name, ""));
        let tag = name.rsplit(':').next().unwrap_or(name);
        match digest.split_once(':') {
            Some((_, digits)) => format!("{tag}@{digits:.DIGEST_CHARS$}"),
            None => tag.to_owned(),
        }
    };
    let mut tags: Vec<String> = images.into_iter().map(abbreviate).collect();
    let mut seen = BTreeSet::new();
    tags.retain(|tag| seen.insert(tag.clone()));
    (!tags.is_empty()).then(|| truncate_middle(&tags.join(",").replace(char::is_control, ""), MAX_NAME_CHARS))
}

/// Returns the version of a workload if it is unknown which of its `images`, by container, have changed. That is the tag
/// of the container or the image with the workload's name, or of the container `app` or `main`, or else all tags.
pub fn version_of_workload<'a>(
    name: &str,
    images: impl Iterator<Item = (&'a String, &'a String)> + Clone,
) -> Option<String> {
    let is_named = |image: &str| image.rsplit('/').next().and_then(|last| last.split([':', '@']).next()) == Some(name);
    let named = images.clone().find(|(container, image)| *container == name || is_named(image));
    match named.or_else(|| images.clone().find(|(container, _)| matches!(container.as_str(), "app" | "main"))) {
        Some((_, image)) => version_of_images([image.as_str()]),
        None => version_of_images(images.map(|(_, image)| image.as_str())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_98_link_has_no_credentials() {
        let annotations = [(SOURCE_ANNOTATION.to_owned(), "https://ci:MARK@example.com/shop.git".to_owned())].into();
        assert_eq!(RevisionInfo::from_annotations(&annotations).source, "https://example.com/shop.git");
    }
}
