//! An index of the hub's rollouts by the objects in their specs.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use kube::ResourceExt as _;
use rollout_core::Target;

use super::HubRollout;

/// The hash of each object, with the names of the rollouts that have it. A hash takes a tenth of the memory of a target.
#[derive(Debug, Default)]
pub(super) struct TargetIndex(BTreeSet<(u64, Arc<str>)>);

impl TargetIndex {
    pub fn insert(&mut self, rollout: &HubRollout) {
        self.0.extend(entries_of(rollout));
    }

    /// Replaces a version of a rollout. Most versions differ only in their status.
    pub fn replace(&mut self, old: Option<&HubRollout>, new: &HubRollout) {
        if old.is_some_and(|old| old.objects() == new.objects()) {
            return;
        }
        if let Some(old) = old {
            self.remove(old);
        }
        self.insert(new);
    }

    pub fn remove(&mut self, rollout: &HubRollout) {
        for entry in entries_of(rollout) {
            self.0.remove(&entry);
        }
    }

    /// Returns the names of the rollouts that may have an object. The caller must check that they do.
    pub fn find(&self, target: &Target) -> impl Iterator<Item = &str> + use<'_> {
        let key = hash(target);
        self.0.range((key, Arc::<str>::from(""))..).take_while(move |(other, _)| *other == key).map(|(_, name)| &**name)
    }
}

fn entries_of(rollout: &HubRollout) -> Vec<(u64, Arc<str>)> {
    let name: Arc<str> = rollout.name_any().into();
    rollout.targets().iter().map(|target| (hash(target), Arc::clone(&name))).collect()
}

fn hash(target: &Target) -> u64 {
    let mut hasher = DefaultHasher::new();
    target.hash(&mut hasher);
    hasher.finish()
}
