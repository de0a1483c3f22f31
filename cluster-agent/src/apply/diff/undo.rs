//! Recognizes objects that someone has returned to their snapshot (rule 22). No I/O.

use field_ownership::handover::{HELM, KUBECTL};
use field_ownership::path::FieldPath;
use field_ownership::{entry_fields, entry_string, managed_entries, owner_of};
use serde_json::Value;

use super::ManifestDiff;
use crate::apply::desired::DesiredObject;
use crate::cluster::workload::is_rollout_undo;
use crate::common::packed::PackedJson;

/// The JSON pointer to the part of a workload that `kubectl rollout undo` restores.
pub(super) const TEMPLATE: &str = "/spec/template";
/// The JSON pointer to a whole object.
pub(super) const WHOLE: &str = "";

impl ManifestDiff<'_> {
    /// Returns true if a workload has the pod template of the snapshot.
    pub fn has_previous_template(&self, target: &DesiredObject) -> bool {
        self.is_live_as_saved(target, TEMPLATE) == Some(true)
    }

    /// Returns true if the update of a pod template is gone, or all updates of existing objects are. The objects that the
    /// revision has added may remain, because applying the old manifests does not delete them.
    pub(super) fn has_previous_state(&self) -> bool {
        let targets = &self.desired.objects;
        let mut drifted = targets.iter().filter(|target| !self.is_object_in_sync(target));
        if drifted.clone().any(|target| self.has_lost_update(target, TEMPLATE)) {
            return true;
        }
        drifted.any(|target| self.has_lost_update(target, WHOLE))
            && targets.iter().all(|target| self.is_live_as_saved(target, WHOLE) != Some(false))
    }

    /// Returns true if `kubectl rollout undo` has changed a pod template. That template is older than the snapshot if the
    /// last revision left it alone, or with `--to-revision`.
    pub(super) fn has_undone_template(&self) -> bool {
        let workloads = self.desired.objects.iter().filter(|target| target.has_pod_template);
        workloads.filter(|target| !self.is_object_in_sync(target)).any(|target| {
            let Some(live) = self.live_objects.value(&target.object) else { return false };
            let Some((set, expected)) = self.expected_fields(target) else { return false };
            let mut changed = set.changed_paths(&expected, &set.project(&live));
            changed.extend(self.list_restored_fields(target));
            changed.iter().any(|path| is_set_by_undo(&live, path))
        })
    }

    /// Returns true if a user has undone a field that the rollout last wrote to an object, and now owns that field.
    ///
    /// The next revision overwrites the field. Otherwise, the fix after an undo would be rejected for a conflict.
    pub fn has_undone_field(&self, target: &DesiredObject) -> bool {
        let Some(applied) = self.state.find_last_applied(&target.object) else { return false };
        let Some((fields, live)) = applied.fields.as_ref().zip(self.live_objects.value(&target.object)) else {
            return false;
        };
        let is_as_saved = |path: &FieldPath| {
            let saved = self.state.saved(&target.object).and_then(|saved| saved.fields.as_ref());
            owner_of(&live, path, self.manager).is_some_and(|owner| owner.starts_with(KUBECTL) || owner == HELM)
                && saved.is_some_and(|saved| path.find(&saved.unpack()) == path.find(&live))
        };
        let set = applied.set.unpack();
        let live_fields = set.project(&live);
        let changed = set.changed_paths(&fields.unpack(), &live_fields);
        // A rollback to the same value ends the difference, but kubectl still shares the field.
        let changing = set.changed_paths(&set.project(&target.next_content(&live)), &live_fields);
        changed.iter().any(is_as_saved) || changed.iter().chain(&changing).any(|path| is_set_by_undo(&live, path))
    }

    /// Returns true if the revision changes a part of an object, and that part is as in the snapshot.
    fn has_lost_update(&self, target: &DesiredObject, part: &str) -> bool {
        let predicted = self.predicted.get(&target.object).map(PackedJson::unpack);
        let updated = predicted.or_else(|| target.patch(&self.live_objects.value(&target.object)?));
        let is_changed = updated.is_some_and(|updated| self.is_as_saved(target, &updated, part) == Some(false));
        // A dry run keeps the fields that someone else has restored.
        let names: Vec<&str> = part.split('/').skip(1).collect();
        self.is_live_as_saved(target, part) == Some(true)
            && (is_changed || self.list_restored_fields(target).iter().any(|path| path.starts_with(&names)))
    }

    pub(super) fn is_live_as_saved(&self, target: &DesiredObject, part: &str) -> Option<bool> {
        self.is_as_saved(target, &self.live_objects.value(&target.object)?, part)
    }

    /// Compares a part of `object` with the snapshot. Returns `None` if the snapshot has no such part.
    fn is_as_saved(&self, target: &DesiredObject, object: &Value, part: &str) -> Option<bool> {
        let snapshot = self.state.snapshot(self.assignment.snapshot_id()?)?;
        let saved = snapshot.objects.iter().find(|saved| saved.object.is_same(&target.object))?;
        let fields = saved.fields.as_ref()?.unpack();
        Some(saved.set.unpack().project(object).pointer(part) == Some(fields.pointer(part)?))
    }
}

/// Returns true if `kubectl rollout undo` has set this field of a pod template.
fn is_set_by_undo(live: &Value, path: &FieldPath) -> bool {
    let mut undos = managed_entries(live)
        .filter(|entry| is_rollout_undo(entry_string(entry, "manager"), entry_string(entry, "operation")));
    path.starts_with(&["spec", "template"]) && undos.any(|entry| entry_fields(entry).contains_path(path))
}
