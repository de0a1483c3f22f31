//! Takes over the snapshot of a deleted rollout (rule 51). No I/O.

use crds::{ObjectRef, Scopes};
use field_ownership::handover::is_from_rollout;
use field_ownership::{FieldSet, entry_fields, managed_entries, owner_of};
use serde_json::Value;

use super::{InventoryEntry, ManifestState, SavedObject, Snapshot, uid};

impl ManifestState {
    /// Converts the state of a deleted rollout into that of the rollout `rollout_uid`, with the snapshot `id`.
    ///
    /// Objects outside `scopes` are dropped before anything reads them, because the rollout's authors have no
    /// permission there.
    #[must_use]
    pub fn into_inherited(self, rollout_uid: &str, id: &str, scopes: &Scopes) -> Self {
        let objects = self.snapshot.map(|snapshot| snapshot.objects).unwrap_or_default();
        let mut state = Self {
            rollout_uid: rollout_uid.to_owned(),
            unlisted: objects.iter().map(|saved| saved.object.clone()).collect(),
            snapshot: Some(Snapshot { id: id.to_owned(), objects }),
            ..Self::default()
        };
        state.inventory = self.inventory.into_iter().filter(|entry| state.has_saved(&entry.object)).collect();
        state.forget_unlisted(|object| !scopes.includes(object));
        state
    }

    /// Drops the objects that someone has changed since the deleted rollout applied them. Their live state is their
    /// previous state. `live` returns `None` for an object that could not be read, which is kept.
    pub fn forget_changed(&mut self, live: impl Fn(&ObjectRef) -> Option<Option<Value>>) {
        let saved = self.snapshot.iter().flat_map(|snapshot| &snapshot.objects);
        let is_changed = |saved: &&SavedObject| {
            live(&saved.object).is_some_and(|live| !is_as_left(saved, self.entry(&saved.object), live.as_ref()))
        };
        let changed: Vec<ObjectRef> = saved.filter(is_changed).map(|saved| saved.object.clone()).collect();
        self.forget_unlisted(|object| changed.contains(object));
    }

    /// Removes the unlisted objects that match `include` from the state.
    pub fn forget_unlisted(&mut self, include: impl Fn(&ObjectRef) -> bool) {
        let forgotten: Vec<ObjectRef> = self.unlisted.extract_if(.., |object| include(object)).collect();
        let is_kept = |object: &ObjectRef| !forgotten.iter().any(|other| other.is_same(object));
        self.inventory.retain(|entry| is_kept(&entry.object));
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.objects.retain(|saved| is_kept(&saved.object));
        }
    }
}

/// Returns true if a rollback of the object would undo only what rollouts did to it.
fn is_as_left(saved: &SavedObject, entry: Option<&InventoryEntry>, live: Option<&Value>) -> bool {
    // A pruned object has no entry.
    let (Some(entry), Some(live)) = (entry, live) else { return entry.is_none() && live.is_none() };
    // After a crash, the entry of a created object may lack its UID.
    if entry.uid.as_ref().is_some_and(|recorded| *recorded != uid(live)) {
        return false;
    }
    let Some(before) = &saved.fields else { return entry.created && !is_edited(live) };
    let mut set = saved.set.unpack();
    // Scaling does not change what the member runs.
    set.remove(&["spec", "replicas"]);
    let restored = set.changed_paths(&set.project(&before.unpack()), &set.project(live));
    let own: Vec<FieldSet> = managed_entries(live).filter(|entry| is_from_rollout(entry)).map(entry_fields).collect();
    restored.iter().all(|path| own.iter().any(|set| set.contains_path(path)) || owner_of(live, path, "").is_none())
}

/// Returns true if a field manager other than a rollout has written the content of an object, apart from scaling it.
fn is_edited(live: &Value) -> bool {
    managed_entries(live).any(|entry| {
        let mut fields = entry.get("fieldsV1").map(FieldSet::from).unwrap_or_default();
        let ignored: [&[&str]; 4] =
            [&["metadata"], &["status"], &["spec", "replicas"], &["spec", "template", "metadata"]];
        for names in ignored {
            fields.remove(names);
        }
        !is_from_rollout(entry) && !fields.is_empty()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::objects::{OWN_MANAGER, config_map_ref, created_entry, live, managed_entry, owned_config_map};

    fn state(before: Option<&Value>, entry: Option<InventoryEntry>, namespace: &str) -> ManifestState {
        let set = FieldSet::applied_by(OWN_MANAGER, &owned_config_map("a", "u1", json!({"x": ""}))).unwrap();
        let objects = vec![SavedObject::capture(&config_map_ref("a"), before, set).with_ready(true)];
        let snapshot = Some(Snapshot { id: "before".to_owned(), objects });
        let deleted = ManifestState { snapshot, inventory: entry.into_iter().collect(), ..ManifestState::default() };
        let scopes = Scopes { namespaces: [namespace.to_owned()].into(), ..Scopes::default() };
        deleted.into_inherited("uid-2", "before", &scopes)
    }

    #[test]
    fn rule_51_only_objects_that_no_one_else_changed_are_inherited() {
        let old = owned_config_map("a", "u1", json!({"x": "1"}));
        let applied = owned_config_map("a", "u1", json!({"x": "2"}));
        let own = managed_entry(OWN_MANAGER, "Apply", 1, &["x"]);
        let edited = live("a", "u1", json!({"x": "3"}), vec![managed_entry("kubectl-edit", "Update", 2, &["x"])]);
        let extended =
            live("a", "u1", json!({"x": "2", "y": "1"}), vec![own, managed_entry("other", "Update", 2, &["y"])]);
        let replaced = owned_config_map("a", "u2", json!({"x": "2"}));
        for (case, before, is_in_inventory, now, is_inherited) in [
            ("updated", Some(&old), true, Some(&applied), true),
            ("updated, then another field was set", Some(&old), true, Some(&extended), true),
            ("updated, then edited", Some(&old), true, Some(&edited), false),
            ("updated, then replaced", Some(&old), true, Some(&replaced), false),
            ("updated, then deleted", Some(&old), true, None, false),
            ("created", None, true, Some(&applied), true),
            ("created, then edited", None, true, Some(&edited), false),
            ("pruned", Some(&old), false, None, true),
            ("pruned, then created by someone else", Some(&old), false, Some(&replaced), false),
        ] {
            let mut state = state(before, is_in_inventory.then(|| created_entry("a")), "shop");
            state.forget_changed(|_| Some(now.cloned()));
            assert_eq!(state.objects().next().is_some(), is_inherited, "{case}");
        }
    }

    #[test]
    fn rule_51_objects_outside_the_scopes_are_never_inherited() {
        assert_eq!(state(None, Some(created_entry("a")), "pay").objects().count(), 0);
    }
}
