//! The agent's stored state for a manifest rollout: the previous objects, the inventory, and the change in progress. No
//! I/O.
//!
//! The state is written before the changes it describes, so the agent can resume or roll back after a crash at any
//! point.

pub mod config_map;
mod encoding;
pub mod hooks;
mod inherit;
mod moves;

use std::collections::{BTreeMap, BTreeSet};

use crds::{AssignedRollout, ObjectRef, short_sha256};
use field_ownership::{FieldSet, entry_string, managed_entries};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::common::packed::PackedJson;
use crate::health::live_objects::LiveObject;

/// The maximum number of references in an assignment and its stored state. A rollback lists each of a payload's 1,000
/// objects three times, and the state adds those of earlier revisions. The member controls both, and references are
/// compared pairwise.
pub const MAX_REFERENCES: usize = 12_000;

/// The stored state of one rollout.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ManifestState {
    /// The UID of the rollout that the state belongs to.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub rollout_uid: String,
    /// Objects in an inherited snapshot that this rollout has never listed. Only a rollback may change them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unlisted: Vec<ObjectRef>,
    /// The objects as they were before the rollout first changed them. `None` if unknown.
    #[serde(default)]
    pub snapshot: Option<Snapshot>,
    /// The objects in which the rollout owns fields, or is about to.
    #[serde(default)]
    pub inventory: Vec<InventoryEntry>,
    /// The UIDs of the objects that another rollout has created and handed over. A later revision may prune them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub received: BTreeSet<String>,
    /// The objects of the inventory as they were last written. A snapshot uses these for objects that someone has deleted,
    /// and a field patch for an object that someone has re-created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_applied: Vec<SavedObject>,
    /// The most recently started change, complete or not. Until another starts, the live state may include the agent's
    /// own writes.
    #[serde(default)]
    pub applying: Option<StartedChange>,
    /// Objects that are no longer desired but stay in the cluster (rule 20).
    #[serde(default)]
    pub retained: Vec<ObjectRef>,
    /// The hooks of the last revision that was started. They are not in the inventory, and never pruned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<ObjectRef>,
    /// The Job or Pod that was last started as a hook, until it has succeeded. It is stored before its creation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_hook: Option<hooks::LastHook>,
    /// The objects whose last change waits for pods or for a hook. That change is no drift repair.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held: Vec<ObjectRef>,
    /// The objects that Helm would not delete from the releases as they were before the most recently started change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_by_helm: Vec<ObjectRef>,
    /// The replica counts with which the objects that are being replaced are created again, by display name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replaced_replicas: BTreeMap<String, Value>,
    /// Hash of the last applied state whose rollback has been dry-run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_checked: Option<String>,
    /// When the dependencies of a partially applied change were applied, in Unix milliseconds. `None` if no object is
    /// waiting for another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partially_applied_at: Option<i64>,
    /// The restarts of the most recently started change.
    #[serde(default)]
    pub config: ConfigRestarts,
}

/// How changes to `ConfigMap`s reach the pods (rule 84).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigRestarts {
    /// The value of the pod template annotation, by the display name of the workload.
    pub revisions: BTreeMap<String, String>,
    /// The workloads that are not restarted for their changed `ConfigMap`, each with an explanation.
    pub untested: Vec<(ObjectRef, String)>,
    /// The ID of a snapshot, and the time at which a `ConfigMap` with readers first changed since, in Unix seconds.
    pub first_change: Option<(String, i64)>,
    /// The pods that have read a rejected `ConfigMap`, and that the rollback may not restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exposed: Vec<ExposedPods>,
}

/// The pods of one workload that started while a rejected `ConfigMap` was live.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExposedPods {
    /// The workload.
    pub workload: ObjectRef,
    /// When those pods started, in Unix seconds.
    pub started: std::ops::RangeInclusive<i64>,
}

/// A change that has been started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StartedChange {
    /// Hash of the desired state.
    pub hash: String,
    /// The run of the rollout that the change belongs to.
    pub rollout: AssignedRollout,
    /// The progress of the change's hooks, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hooks: Option<hooks::HookProgress>,
}

/// The state of the objects at one point in time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    /// The ID by which the hub knows the snapshot. It does not change when objects are added later.
    pub id: String,
    /// The saved objects.
    pub objects: Vec<SavedObject>,
}

/// The state of one object at one point in time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SavedObject {
    /// The reference to the object.
    pub object: ObjectRef,
    /// The object's `metadata.uid`, or `None` if it did not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<String>,
    /// The captured fields.
    pub set: PackedJson<FieldSet>,
    /// The object projected onto `set`, or null if it did not exist.
    pub fields: Option<PackedJson>,
    /// The replica count of an object that may be deleted, if the rollout did not own that field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<Value>,
    /// True if the object was ready.
    pub ready: bool,
}

/// The inventory record of one applied object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InventoryEntry {
    /// The reference to the object.
    pub object: ObjectRef,
    /// The object's `metadata.uid`, or `None` if it did not exist when the entry was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<String>,
    /// True if the rollout, or the Helm release that it replaces, created the object. Only then may it be deleted.
    pub created: bool,
    /// Hash of the last applied manifest, or `None` if none has been applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest_hash: Option<String>,
    /// Hash of the values of the rollout's fields after the last apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields_hash: Option<String>,
    /// The fields that applying this manifest has removed from the object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed: Option<PackedJson<FieldSet>>,
}

impl SavedObject {
    /// Captures the fields in `set` from a live object, which counts as not ready.
    pub fn capture(object: &ObjectRef, live: Option<&Value>, set: FieldSet) -> Self {
        // A Secret is saved as missing, so that a rollback does not restore it. Pruning never finds it either.
        let fields = if object.is_secret() { None } else { live.map(|live| PackedJson::new(set.project(live))) };
        let uid = live.map(uid);
        Self { object: object.clone(), uid, set: PackedJson::new(set), fields, replicas: None, ready: false }
    }

    /// Records whether the object was ready. A missing object is never ready.
    #[must_use]
    pub fn with_ready(self, ready: bool) -> Self {
        Self { ready: ready && self.uid.is_some(), ..self }
    }

    /// Captures the fields of all managers but `except`, for an object that is about to be deleted.
    pub fn capture_whole(object: &ObjectRef, live: &Value, except: &[&str]) -> Self {
        let mut set = FieldSet::managed_in(live);
        set.remove(except);
        set.remove(&["metadata", "annotations", "deployment.kubernetes.io/revision"]);
        Self { replicas: live.pointer("/spec/replicas").cloned(), ..Self::capture(object, Some(live), set) }
    }

    /// Adds fields that are captured for the first time. Previously captured fields keep their values.
    fn extend(&mut self, current: &Self) {
        // An object that was missing stays missing, even if it has been created since.
        let Some(fields) = &mut self.fields else { return };
        self.replicas = self.replicas.take().or_else(|| current.replicas.clone());
        let before = self.set.unpack();
        let captured = current.set.unpack();
        let added = captured.minus(&before);
        let set = before.union(&captured);
        if !added.is_empty()
            && let Some(live) = current.fields.as_ref()
        {
            *fields = PackedJson::new(set.merge(&fields.unpack(), &added.project(&live.unpack())));
        }
        self.set = PackedJson::new(set);
    }
}

/// Returns the snapshot ID: a hash of the captured field values and of which objects are missing.
pub fn id(objects: &[SavedObject]) -> String {
    let hash = |fields: &PackedJson| short_sha256(&fields.json());
    let mut all: Vec<_> = objects.iter().map(|saved| (&saved.object, saved.fields.as_ref().map(hash))).collect();
    all.sort_by_key(|(object, _)| *object);
    // Serializing plain data cannot fail. Map keys are sorted, so the hash is stable.
    short_sha256(&serde_json::to_string(&all).unwrap_or_default())
}

/// Returns the `metadata.uid` of a live object.
pub fn uid(live: &Value) -> String {
    live.pointer("/metadata/uid").and_then(Value::as_str).unwrap_or_default().to_owned()
}

impl ManifestState {
    /// Returns the inventory entry for an object, if any.
    pub fn entry(&self, object: &ObjectRef) -> Option<&InventoryEntry> {
        self.inventory.iter().find(|entry| entry.object.is_same(object))
    }

    /// Inserts or replaces an inventory entry.
    pub fn upsert_entry(&mut self, entry: InventoryEntry) {
        match self.inventory.iter_mut().find(|existing| existing.object.is_same(&entry.object)) {
            Some(existing) => *existing = entry,
            None => self.inventory.push(entry),
        }
    }

    /// Removes an object from the inventory.
    pub fn remove_entry(&mut self, object: &ObjectRef) {
        for entry in self.inventory.extract_if(.., |entry| entry.object.is_same(object)) {
            self.received.remove(&entry.uid.unwrap_or_default());
        }
        self.last_applied.retain(|applied| !applied.object.is_same(object));
    }

    /// Records the content of an object that was just written.
    pub fn record_applied(&mut self, applied: SavedObject) {
        self.last_applied.retain(|other| !other.object.is_same(&applied.object));
        self.last_applied.push(applied);
    }

    /// Returns the snapshot's record of an object.
    pub fn saved(&self, object: &ObjectRef) -> Option<&SavedObject> {
        self.snapshot.as_ref()?.objects.iter().find(|saved| saved.object.is_same(object))
    }

    /// Records that an object is no longer desired but is left unchanged.
    pub fn mark_retained(&mut self, object: &ObjectRef) {
        self.last_applied.retain(|applied| !applied.object.is_same(object));
        if !self.retained.iter().any(|existing| existing.is_same(object)) {
            self.retained.push(object.clone());
        }
    }

    /// Returns the snapshot if it has this ID.
    pub fn snapshot(&self, id: &str) -> Option<&Snapshot> {
        self.snapshot.as_ref().filter(|snapshot| snapshot.id == id)
    }

    /// Returns true if the snapshot records the object, even as missing.
    pub fn has_saved(&self, object: &ObjectRef) -> bool {
        self.saved(object).is_some()
    }

    /// Returns true if the snapshot with this ID records the object as missing.
    pub fn was_missing(&self, snapshot_id: Option<&str>, object: &ObjectRef) -> bool {
        let snapshot = snapshot_id.and_then(|snapshot_id| self.snapshot(snapshot_id));
        let mut saved = snapshot.into_iter().flat_map(|snapshot| &snapshot.objects);
        saved.any(|saved| saved.object.is_same(object) && saved.fields.is_none())
    }

    /// Returns true if the change with this hash was started for this run.
    ///
    /// The live state may then be partially applied, so it is not compared with the state that the hub observed.
    /// Changes that other field managers made in the meantime are still saved for rollback.
    pub fn has_started(&self, hash: &str, rollout: &AssignedRollout) -> bool {
        self.applying.as_ref().is_some_and(|started| started.hash == hash && started.rollout == *rollout)
    }

    /// Discards state left by a deleted rollout with the same name, whose objects this rollout must not prune.
    pub fn reset_if_other_rollout(&mut self, uid: &str) {
        if !self.rollout_uid.is_empty() && self.rollout_uid != uid {
            *self = Self::default();
        }
        uid.clone_into(&mut self.rollout_uid);
    }

    /// Returns the fields that the rollout last wrote to an object.
    pub fn find_last_applied(&self, object: &ObjectRef) -> Option<&SavedObject> {
        self.last_applied.iter().find(|applied| applied.object.is_same(object))
    }

    /// Clears the started change unless it has the hash of the live state. Returns true if one was cleared.
    pub fn clear_other_change(&mut self, hash: &str) -> bool {
        let is_cleared = self.applying.take_if(|started| started.hash != hash).is_some();
        if is_cleared {
            self.config = ConfigRestarts::default();
            self.forget_rejected_config_maps();
        }
        is_cleared
    }

    /// Forgets the content that a rollback is about to replace. If the agent crashed after restoring a `ConfigMap`, a
    /// retry of the rejected revision would otherwise seem to leave it unchanged, and restart nothing.
    pub fn forget_rejected_config_maps(&mut self) {
        let saved = self.snapshot.iter().flat_map(|snapshot| &snapshot.objects);
        for saved in saved.filter(|saved| saved.object.is_config_map()) {
            let is_rejected =
                |applied: &mut SavedObject| applied.object.is_same(&saved.object) && applied.fields != saved.fields;
            if self.last_applied.extract_if(.., is_rejected).count() > 0
                && let Some(entry) = self.inventory.iter_mut().find(|entry| entry.object.is_same(&saved.object))
            {
                entry.manifest_hash = None;
            }
        }
    }

    /// Returns true if objects were applied but the snapshot is lost.
    pub fn is_snapshot_lost(&self) -> bool {
        self.snapshot.is_none() && !self.inventory.is_empty()
    }

    /// Returns all objects in the inventory and the snapshot, and the hooks, possibly with duplicates.
    pub fn objects(&self) -> impl Iterator<Item = ObjectRef> {
        let saved = self.snapshot.iter().flat_map(|snapshot| &snapshot.objects).map(|saved| &saved.object);
        let hooks = self.hooks.iter().chain(self.last_hook.as_ref().map(|last| &last.object));
        self.inventory.iter().map(|entry| &entry.object).chain(saved).chain(hooks).cloned()
    }

    /// Returns true if the last change to an object has been waiting for pods or for a hook.
    pub fn is_held(&self, object: &ObjectRef) -> bool {
        self.held.iter().any(|other| other.is_same(object))
    }

    /// Updates inventory entries for objects that were created or recreated but not recorded because of a crash.
    pub fn recover_inventory<'a>(&mut self, manager: &str, live: impl Fn(&ObjectRef) -> Option<&'a LiveObject>) {
        for entry in &mut self.inventory {
            let Some(live) = live(&entry.object).filter(|live| entry.uid.as_ref() != Some(&live.uid)) else { continue };
            let live = &live.value.unpack();
            if FieldSet::applied_by(manager, live).is_some() {
                let object = entry.object.clone();
                let uid = Some(uid(live));
                *entry = InventoryEntry {
                    object,
                    uid,
                    created: is_creator(manager, live),
                    manifest_hash: None,
                    fields_hash: None,
                    removed: None,
                };
            }
        }
    }

    /// Records the start of the change with this hash for this run. `current` is the current state of all affected
    /// objects.
    pub fn start_change(&mut self, hash: &str, rollout: &AssignedRollout, current: &[SavedObject]) {
        for SavedObject { object, uid, .. } in current {
            if self.entry(object).is_none() {
                let object = object.clone();
                let uid = uid.clone();
                self.inventory.push(InventoryEntry {
                    object,
                    uid,
                    created: false,
                    manifest_hash: None,
                    fields_hash: None,
                    removed: None,
                });
            }
        }
        let hooks = self.applying.take().filter(|started| started.hash == hash).and_then(|started| started.hooks);
        self.applying = Some(StartedChange { hash: hash.to_owned(), rollout: rollout.clone(), hooks });
        self.rollback_checked = None;
        self.retained.retain(|object| !current.iter().any(|saved| saved.object.is_same(object)));
    }

    /// Adds fields to the snapshot that only the actual apply revealed as changed.
    pub fn extend_snapshot(&mut self, saved: &SavedObject) {
        let mut objects = self.snapshot.iter_mut().flat_map(|snapshot| &mut snapshot.objects);
        if let Some(existing) = objects.find(|existing| existing.object.is_same(&saved.object)) {
            existing.extend(saved);
        }
    }

    /// Saves the `current` objects, whose snapshot ID is `current_id`, for a later rollback.
    ///
    /// `previous` is the ID of the hub's rollback target. An existing snapshot with that ID is only extended. A new ID
    /// starts a new snapshot, even if the objects have changed since they were observed, because nothing is applied
    /// before it is saved. `has_applied` is true if the rollout already owns fields in some object.
    pub fn save_snapshot(
        &mut self,
        previous: Option<&str>,
        current_id: &str,
        current: &[SavedObject],
        has_applied: bool,
    ) {
        let snapshot_id = previous.unwrap_or(current_id).to_owned();
        match &mut self.snapshot {
            Some(snapshot) if snapshot.id == snapshot_id => {
                for saved in current {
                    match snapshot.objects.iter_mut().find(|existing| existing.object.is_same(&saved.object)) {
                        Some(existing) => existing.extend(saved),
                        None => snapshot.objects.push(saved.clone()),
                    }
                }
            }
            // The snapshot is lost. The current state is not the previous state and must not be saved as such.
            None if has_applied && snapshot_id != current_id => {}
            snapshot => {
                *snapshot = Some(Snapshot { id: snapshot_id, objects: current.to_vec() });
                self.forget_unlisted(|_| true);
            }
        }
    }
}

/// Returns true if this field manager wrote before all others and therefore created the object. Subresource entries are
/// ignored because controllers write the status immediately.
pub fn is_creator(manager: &str, live: &Value) -> bool {
    let entries = managed_entries(live).filter(|entry| entry_string(entry, "subresource").is_empty());
    let (own, others): (Vec<&Value>, Vec<&Value>) = entries
        .partition(|entry| entry_string(entry, "manager") == manager && entry_string(entry, "operation") == "Apply");
    let Some(since) = own.iter().map(|entry| entry_string(entry, "time")).min() else { return false };
    // Timestamps have one-second resolution, so a tie is inconclusive, unless an operator only added its finalizer.
    let is_finalizer =
        |fields: &Value| fields["f:metadata"].get("f:finalizers").is_some() && fields.get("f:spec").is_none();
    others.iter().all(|entry| {
        let time = entry_string(entry, "time");
        time > since || (time == since && is_finalizer(&entry["fieldsV1"]))
    })
}

#[cfg(test)]
#[path = "snapshot/snapshot_test.rs"]
mod tests;
