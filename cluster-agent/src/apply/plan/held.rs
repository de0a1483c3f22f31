//! Tracks the objects whose last change waits for pods or for a hook, so that this change is not taken for drift.

use crds::ObjectRef;

use crate::apply::diff::ManifestDiff;

/// Returns the next [`held`](crate::apply::snapshot::ManifestState::held) objects: those that are `waiting`, and earlier ones
/// that do not have their final state yet. Store the result before any write.
pub fn list_held<'a>(diff: &ManifestDiff<'_>, waiting: impl Iterator<Item = &'a ObjectRef>) -> Vec<ObjectRef> {
    let mut held: Vec<ObjectRef> = waiting.cloned().collect();
    if !diff.state.held.is_empty() {
        held.extend(diff.list_unsynced().filter(|object| diff.state.is_held(object)).cloned());
    }
    held.sort();
    held.dedup();
    held
}
