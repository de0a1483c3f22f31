//! The images that users have rolled back. A later revision with one of them waits for `resume` (rule 57).

use std::collections::BTreeSet;

use crds::{Payload, Revision, is_same_image};
use serde::{Deserialize, Serialize};

use crate::model::JsonSize;

/// The maximum size of all entries as JSON: an eighth of `status.checkpoint`, or about 50 rollbacks of one image.
const MAX_BYTES: usize = 8 * 1024;
/// The limits of `status.rolledBackImages` in the schema.
const MAX_LISTED: usize = 64;
const MAX_LISTED_BYTES: usize = 512;

/// The images that each rolled-back revision introduced, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolledBackImages(Vec<Entry>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Entry {
    pub revision: Revision,
    pub version: String,
    pub images: BTreeSet<String>,
    /// Whether a payload matches only with all `images`, because it is unknown which of them the revision introduced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_all: bool,
}

/// An image of a payload that a user has rolled back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RolledBackImage {
    /// The image, as the payload has it.
    pub image: String,
    /// The rolled-back revision that introduced the image.
    pub revision: Revision,
    /// The version of that revision. Empty if unknown.
    pub version: String,
}

fn has_image(images: &BTreeSet<String>, image: &str) -> bool {
    images.iter().any(|other| is_same_image(image, other))
}

impl Entry {
    /// Returns false if the entry needs all of its images, and a payload with these `images` lacks one.
    fn applies_to(&self, images: &BTreeSet<String>) -> bool {
        !self.needs_all || self.images.iter().all(|image| has_image(images, image))
    }
}

impl RolledBackImages {
    /// Records the images of a rollback, and evicts the oldest entries beyond the size limit.
    pub(crate) fn push(&mut self, mut entry: Entry) {
        // One large chart must not evict all other entries.
        let mut bytes = 0;
        entry.images.retain(|image| {
            bytes += JsonSize::of_value(image).bytes + 1;
            bytes <= MAX_BYTES * 3 / 4
        });
        if !entry.images.is_empty() {
            self.0.push(entry);
        }
        while JsonSize::of_value(&self.0).bytes > MAX_BYTES {
            self.0.remove(0);
        }
    }

    /// Adds the images that a deleted rollout has recorded for these revisions.
    pub(crate) fn inherit(&mut self, deleted: &Self, revisions: &BTreeSet<&Revision>) {
        for entry in deleted.0.iter().filter(|entry| revisions.contains(&entry.revision)) {
            self.push(entry.clone());
        }
    }

    /// Returns the rolled-back images of `payload` that `accepted` does not have, the most recent rollback last.
    pub(crate) fn find(&self, payload: &Payload, accepted: Option<&Payload>) -> Vec<RolledBackImage> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let images = payload.images();
        let accepted = accepted.map(Payload::images).unwrap_or_default();
        let mut found = Vec::new();
        for entry in self.0.iter().filter(|entry| entry.applies_to(&images)) {
            let mut matching: Vec<_> =
                images.difference(&accepted).filter(|one| has_image(&entry.images, one)).collect();
            // The image that the version is named after is the one that users recognize.
            matching.sort_by_key(|image| image.ends_with(&entry.version));
            for image in matching.into_iter().cloned() {
                found.push(RolledBackImage { image, revision: entry.revision.clone(), version: entry.version.clone() });
            }
        }
        found
    }

    /// Returns the most recent images that hold a revision whatever its other images are, oldest first.
    pub(crate) fn list(&self, accepted: Option<&Payload>) -> Vec<String> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let accepted = accepted.map(Payload::images).unwrap_or_default();
        let entries = self.0.iter().filter(|entry| !entry.needs_all || entry.images.len() == 1);
        let mut images: Vec<String> = entries.flat_map(|entry| entry.images.difference(&accepted)).cloned().collect();
        images.retain(|image| image.len() <= MAX_LISTED_BYTES);
        images.split_off(images.len().saturating_sub(MAX_LISTED))
    }

    /// Forgets the images of a revision that a user has retried.
    pub(crate) fn forget(&mut self, revision: &Revision) {
        self.0.retain(|entry| entry.revision != *revision);
    }

    /// Forgets the images of a payload that a user has resumed.
    pub(crate) fn allow(&mut self, payload: &Payload) {
        let images = payload.images();
        for entry in self.0.iter_mut().filter(|entry| entry.applies_to(&images)) {
            entry.images.retain(|image| !has_image(&images, image));
        }
        self.0.retain(|entry| !entry.images.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_entries_are_evicted_and_a_large_one_is_truncated() {
        let mut all = RolledBackImages::default();
        for count in (1..100).chain([5_000]) {
            let images = (0..count).map(|index| format!("shop:{index}")).collect();
            let revision = Revision(count.to_string().into());
            all.push(Entry { revision: revision.clone(), version: String::new(), images, needs_all: false });
            assert!(JsonSize::of_value(&all).bytes <= MAX_BYTES);
            assert_eq!(all.0.last().unwrap().revision, revision);
        }
        assert!(all.0.len() > 1);
    }
}
