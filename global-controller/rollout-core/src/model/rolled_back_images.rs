//! The images that users have rolled back. A later revision with one of them waits for `resume` (rule 57, ADR 96).

use std::collections::BTreeSet;

use crds::{Payload, Revision};
use serde::{Deserialize, Serialize};

use super::content::MemberContent;
use crate::{Inputs, JsonSize, RolloutState, Run};

/// The maximum size of all entries as JSON: an eighth of `status.checkpoint`, or about 50 rollbacks of one image.
const MAX_BYTES: usize = 8 * 1024;

/// The images that each rolled-back revision introduced, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolledBackImages(Vec<Entry>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    revision: Revision,
    version: String,
    images: BTreeSet<String>,
    /// Whether a payload matches only with all `images`, because it is unknown which of them the revision introduced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    needs_all: bool,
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

/// Compares the digests if both images have one, and otherwise the names and tags.
fn is_same_image(one: &str, other: &str) -> bool {
    match (one.split_once('@'), other.split_once('@')) {
        (Some((_, digest)), Some((_, other_digest))) => digest == other_digest,
        _ => one.split('@').next() == other.split('@').next(),
    }
}

fn has_image(images: &BTreeSet<String>, image: &str) -> bool {
    images.iter().any(|other| is_same_image(image, other))
}

impl Entry {
    fn applies_to(&self, images: &BTreeSet<String>) -> bool {
        !self.needs_all || self.images.iter().all(|image| has_image(images, image))
    }
}

impl RolledBackImages {
    fn push(&mut self, mut entry: Entry) {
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

/// The images of a run, by whether a member had them before it. An image can be in both sets.
#[derive(Default)]
struct ObservedImages {
    changed: BTreeSet<String>,
    unchanged: BTreeSet<String>,
}

impl ObservedImages {
    /// Both sets are empty for manifests and fields, whose previous state only the agents have.
    fn of(run: &Run, state: &RolloutState, inputs: &Inputs) -> Self {
        let mut observed = Self::default();
        for (name, record) in state.members.iter().filter(|(_, record)| record.run == run.id) {
            let previous = record.previous().filter(|previous| previous.revision.as_ref() != Some(&run.revision));
            let Some(previous) = previous else { continue };
            let MemberContent::Workload(assigned) = inputs.content_for(&run.payload, name) else { break };
            for (container, image) in run.payload.images_for(name, inputs.labels_of(name)) {
                let is_unchanged = previous.images.get(&container) == assigned.images.get(&container);
                let images = if is_unchanged { &mut observed.unchanged } else { &mut observed.changed };
                images.insert(run.payload.expand_image(image));
            }
        }
        observed
    }
}

impl RolloutState {
    /// Records the images that a revision introduced, if a user's action has just quarantined it.
    pub(crate) fn record_rolled_back_images(&mut self, revision: &Revision, inputs: &Inputs) {
        if !self.header.revisions.is_quarantined(revision) {
            return;
        }
        let run = self.runs.iter().rfind(|run| run.revision == *revision);
        let Some(payload) = run.map(|run| &run.payload).or(self.history.payloads.get(revision)) else { return };
        let observed = run.map(|run| ObservedImages::of(run, self, inputs)).unwrap_or_default();
        let earlier = self.live_runs().filter(|other| other.is_accepted() || run.is_some_and(|run| other.id < run.id));
        let earlier: Vec<&Run> = earlier.filter(|other| self.has_payload(other)).collect();
        let version = payload.info.version.clone();
        let mut entry = Entry { revision: revision.clone(), version, images: payload.images(), needs_all: false };
        if !earlier.is_empty() {
            let mut kept = &observed.unchanged - &observed.changed;
            kept.extend(earlier.iter().flat_map(|other| other.payload.images()));
            entry.images.retain(|image| !kept.contains(image));
        } else if observed.changed.is_empty() && observed.unchanged.is_empty() {
            entry.needs_all = true;
        } else {
            entry.images = observed.changed;
        }
        self.header.rolled_back_images.push(entry);
        let later = self
            .active_runs()
            .map(|run| crate::Payload { revision: run.revision.clone(), content: run.payload.clone() });
        for payload in later.collect::<Vec<_>>() {
            self.hold_for_rolled_back_image(&payload);
        }
    }

    /// Returns the most recently rolled-back image of a payload. The images of the accepted revision do not count.
    pub(crate) fn find_rolled_back_image(&self, payload: &Payload) -> Option<RolledBackImage> {
        let entries = &self.header.rolled_back_images.0;
        if entries.is_empty() {
            return None;
        }
        let images = payload.images();
        let accepted = self.accepted_run().map(|run| run.payload.images()).unwrap_or_default();
        entries.iter().rev().filter(|entry| entry.applies_to(&images)).find_map(|entry| {
            let matching = images.difference(&accepted).filter(|image| has_image(&entry.images, image));
            // The image that the version is named after is the one that users recognize.
            let image = matching.max_by_key(|image| image.ends_with(&entry.version))?.clone();
            Some(RolledBackImage { image, revision: entry.revision.clone(), version: entry.version.clone() })
        })
    }

    /// Returns the rolled-back image for which a revision must wait. A quarantined revision waits for `retry` instead.
    pub(crate) fn find_blocking_image(&self, payload: &crate::Payload) -> Option<RolledBackImage> {
        if self.header.revisions.is_quarantined(&payload.revision) {
            return None;
        }
        self.find_rolled_back_image(&payload.content).filter(|found| found.revision != payload.revision)
    }

    /// Makes a revision wait for `resume` if it has a rolled-back image.
    pub(crate) fn hold_for_rolled_back_image(&mut self, payload: &crate::Payload) {
        if let Some(found) = self.find_blocking_image(payload) {
            self.header.revisions.hold(&payload.revision, &found.revision);
        }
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
