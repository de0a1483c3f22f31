//! Updates the stored state at the start of a change, and after each write and prune. No I/O.

use std::collections::BTreeMap;

use crds::ObjectRef;
use field_ownership::FieldSet;
use field_ownership::handover::helm_release;
use serde_json::{Value, json};

use super::prune::PruneAction;
use crate::apply::desired::{DesiredObject, DesiredObjects};
use crate::apply::diff::ManifestDiff;
use crate::apply::diff::completed_jobs::is_job;
use crate::apply::diff::removed::collect_removed_fields;
use crate::apply::snapshot::{InventoryEntry, ManifestState, SavedObject, is_creator};
use crate::cluster::assignment::Assignment;
use crate::common::packed::PackedJson;
use crate::health::live_objects::{LiveObject, LiveObjects};
use crate::health::readiness::Readiness;

/// A hook with the version in its name leaves an object in every release. The message has no room for more than these.
const MAX_NAMED_HOOKS: usize = 32;

/// A [`ManifestDiff`] whose stored state can change.
pub struct Recorder<'a> {
    /// The assignment that the objects belong to.
    pub assignment: &'a Assignment,
    /// The desired state.
    pub desired: &'a DesiredObjects,
    /// The stored state of the rollout.
    pub state: &'a mut ManifestState,
    /// The live objects, without the change that is being recorded.
    pub live_objects: &'a LiveObjects,
    /// The result of a forced dry-run apply for each existing object that is out of sync.
    pub predicted: &'a BTreeMap<ObjectRef, PackedJson>,
    /// The rollout's field manager.
    pub manager: &'a str,
}

impl Recorder<'_> {
    /// Records the snapshot and the change that is about to be applied. `live_hash` is the snapshot ID of the objects
    /// before their adoption.
    pub fn begin_change(&mut self, live_hash: &str) {
        let Self { assignment, desired, live_objects, predicted, manager, .. } = *self;
        let diff = ManifestDiff { assignment, desired, state: self.state, live_objects, predicted, manager };
        let current = diff.capture_for_rollback();
        let from_release = self.find_objects_of_replaced_release();
        self.retain_dropped_hooks();
        let state = &mut *self.state;
        state.retained.retain(|object| live_objects.get(object).is_some());
        if !desired.is_rollback {
            let is_owned = |(_, live): &(_, Option<LiveObject>)| {
                live.as_ref().is_some_and(|live| FieldSet::applied_by(manager, &live.value.unpack()).is_some())
            };
            let has_applied_before = !state.inventory.is_empty() || live_objects.0.iter().any(is_owned);
            state.save_snapshot(assignment.snapshot_id(), live_hash, &current, has_applied_before);
        } else if !state.has_started(&desired.hash, &assignment.spec.rollout) {
            state.forget_rejected_config_maps();
            state.forget_received_since_snapshot(&assignment.spec.rollout.name);
        }
        state.start_change(&desired.hash, &assignment.spec.rollout, &current);
        for entry in &mut state.inventory {
            entry.created |= from_release.contains(&entry.object);
        }
    }

    /// Records a write that has changed an object from `before` to `applied`, both without a pod canary. Returns the
    /// written object, whose readiness is not assessed yet.
    pub fn record_write(&mut self, target: &DesiredObject, before: Option<Value>, applied: Value) -> LiveObject {
        let object = &target.object;
        let manager = self.manager;
        let state = &mut *self.state;
        let own_fields = FieldSet::applied_by(manager, &applied).unwrap_or_default();
        // A rollback must also remove the fields that only a recreated object has.
        let mut altered =
            before.as_ref().map_or_else(|| own_fields.clone(), |before| FieldSet::difference(before, &applied));
        let last_apply =
            state.entry(object).filter(|entry| entry.manifest_hash.as_ref() == Some(&target.manifest_hash));
        let removed = if target.fields.is_none() {
            let earlier = last_apply.and_then(|entry| entry.removed.as_ref());
            let changed = before.as_ref().map(|before| altered.changed_paths(before, &applied)).unwrap_or_default();
            collect_removed_fields(earlier, &changed, &applied, &target.replicas)
        } else {
            None
        };
        let kept_replicas = state.replaced_replicas.remove(&object.to_string());
        if !self.desired.is_rollback {
            if kept_replicas.is_some() {
                altered.remove(&target.replicas.names());
            }
            let before = before.unwrap_or_else(|| json!({}));
            state.extend_snapshot(&SavedObject::capture(object, Some(&before), altered));
        }
        // A Job that was deleted has finished.
        if !target.is_field_patch && !is_job(object) {
            let set = own_fields.union(&FieldSet::patched_by(manager, &applied));
            state.record_applied(SavedObject::capture(object, Some(&applied), set).with_ready(true));
        }
        let is_new = self.live_objects.get(object).is_none() && is_creator(manager, &applied);
        let written = LiveObject::new(applied, Readiness::Unchecked);
        let previous = state.entry(object).filter(|entry| entry.uid.as_deref() == Some(written.uid.as_str()));
        let created = is_new || previous.is_some_and(|entry| entry.created);
        state.upsert_entry(InventoryEntry {
            object: object.clone(),
            uid: Some(written.uid.clone()),
            created,
            manifest_hash: Some(target.manifest_hash.clone()),
            fields_hash: Some(target.compare(&written, removed.as_ref(), manager).fields_hash),
            removed,
        });
        written
    }

    /// Returns the objects that the rollout is about to adopt from the Helm release that it replaces. That release is the
    /// one that a manifest names, as those of `render` do, or else the one with the rollout's name.
    fn find_objects_of_replaced_release(&self) -> Vec<ObjectRef> {
        let mut objects = Vec::new();
        for target in &self.desired.objects {
            let object = &target.object;
            if target.is_field_patch || object.is_helm_release() || self.state.entry(object).is_some() {
                continue;
            }
            let live = self.live_objects.value(object).unwrap_or_default();
            let Some((namespace, name)) = helm_release(&live) else { continue };
            let is_replaced = match helm_release(&target.manifest.unpack()) {
                Some(release) => release == (namespace, name),
                None => name == self.assignment.spec.rollout.name,
            };
            if is_replaced && !self.desired.is_rollback {
                objects.push(object.clone());
            }
        }
        objects
    }

    /// Marks the hooks that the revision omits as retained, so that the status names them.
    fn retain_dropped_hooks(&mut self) {
        if self.desired.is_rollback {
            return;
        }
        let state = &mut *self.state;
        let hooks: Vec<ObjectRef> = self.desired.hooks.iter().map(|hook| hook.target.object.clone()).collect();
        for object in std::mem::take(&mut state.hooks) {
            if !hooks.contains(&object) && state.retained.len() < MAX_NAMED_HOOKS {
                state.mark_retained(&object);
            }
        }
        state.retained.retain(|object| !hooks.iter().any(|hook| hook.is_same(object)));
        state.hooks = hooks;
    }
}

/// Records that `action` was carried out on an object. Returns true if the object needs no further attempt.
pub fn record_prune(state: &mut ManifestState, object: &ObjectRef, action: &PruneAction) -> bool {
    match action {
        PruneAction::Defer | PruneAction::AwaitDeletion | PruneAction::AwaitUnused(_) => return false,
        PruneAction::Protect => state.mark_retained(object),
        PruneAction::Retain | PruneAction::HandOver { is_reported: true } => {
            state.mark_retained(object);
            state.remove_entry(object);
        }
        PruneAction::Forget | PruneAction::Delete | PruneAction::HandOver { is_reported: false } => {
            state.remove_entry(object);
        }
    }
    true
}
