//! Recognizes the objects of a revision that the agent applied earlier, so that the hub notices a rejected one that has
//! returned (rule 30). No I/O.

use std::collections::BTreeMap;

use crds::{Intent, Revision, RevisionFingerprint, WorkloadRecords};
use serde_json::Value;

use super::ManifestDiff;
use super::undo::{TEMPLATE, WHOLE};
use crate::apply::desired::{DesiredObject, hash};

impl ManifestDiff<'_> {
    fn fingerprints(&self) -> &[RevisionFingerprint] {
        self.assignment.workload_records().map_or(&[], |records| &records.fingerprints)
    }

    /// Returns the latest revision whose objects are live.
    pub(super) fn find_live_revision(&self) -> Option<Revision> {
        Some(self.fingerprints().iter().rfind(|fingerprint| self.is_live(fingerprint))?.revision.clone())
    }

    /// Returns the fingerprints after the desired state has been applied, or `None` if they are unchanged.
    ///
    /// Those of other revisions that match this state are dropped. If v3 has the pod template of the rejected v2 and a
    /// fixed `ConfigMap`, that template no longer stands for v2.
    pub(super) fn update_fingerprints(&self) -> Option<Vec<RevisionFingerprint>> {
        let assignment = self.assignment;
        let revision = &assignment.spec.revision;
        let mut all = self.fingerprints().to_vec();
        if assignment.effective_intent() == Intent::Rollback {
            let restored = assignment.spec.previous.as_ref().and_then(|previous| previous.revision.as_ref());
            all.retain(|fingerprint| Some(&fingerprint.revision) == restored || !self.is_live(fingerprint));
            return (all.len() < self.fingerprints().len()).then_some(all);
        }
        let is_recorded = all.last().is_some_and(|latest| latest.revision == *revision);
        if is_recorded && assignment.applied_hash() == Some(&self.desired.hash) {
            return None;
        }
        all.retain(|fingerprint| fingerprint.revision != *revision && !self.is_live(fingerprint));
        all.push(self.take_fingerprint());
        Some(all.split_off(all.len().saturating_sub(WorkloadRecords::MAX_FINGERPRINTS)))
    }

    fn take_fingerprint(&self) -> RevisionFingerprint {
        let has_new_template = |target: &DesiredObject| self.is_live_as_saved(target, TEMPLATE) == Some(false);
        let templates = self.hash_objects(has_new_template, hash_template);
        let is_changed =
            |target: &DesiredObject| templates.is_empty() && self.is_live_as_saved(target, WHOLE) != Some(true);
        let objects = self.hash_objects(is_changed, hash_content);
        RevisionFingerprint { revision: self.assignment.spec.revision.clone(), templates, objects }
    }

    fn hash_objects(
        &self,
        include: impl Fn(&DesiredObject) -> bool,
        hash_object: fn(Value) -> String,
    ) -> BTreeMap<String, String> {
        let included = self.desired.objects.iter().filter(|target| include(target));
        let hashes = included.filter_map(|target| {
            Some((target.object.to_string(), hash_object(self.live_objects.value(&target.object)?)))
        });
        hashes.take(RevisionFingerprint::MAX_OBJECTS).collect()
    }

    fn is_live(&self, fingerprint: &RevisionFingerprint) -> bool {
        let RevisionFingerprint { templates, objects, .. } = fingerprint;
        templates.iter().any(|(name, hash)| self.find_value(name).map(hash_template).as_ref() == Some(hash))
            || (!objects.is_empty()
                && objects.iter().all(|(name, hash)| self.find_value(name).map(hash_content).as_ref() == Some(hash)))
    }

    /// Returns the live object with this display name.
    fn find_value(&self, name: &str) -> Option<Value> {
        let mut candidates = self.live_objects.0.iter().filter(|(object, _)| name.ends_with(&object.name));
        let (_, live) = candidates.find(|(object, _)| object.to_string() == name)?;
        Some(live.as_ref()?.value.unpack())
    }
}

fn hash_template(mut object: Value) -> String {
    hash(&object.pointer_mut(TEMPLATE).map(Value::take).unwrap_or_default())
}

/// Hashes an object without the parts that controllers change.
fn hash_content(mut object: Value) -> String {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|name, _| name != "metadata" && name != "status");
    }
    if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) {
        spec.remove("replicas");
    }
    hash(&object)
}
