//! Notices when someone restores a field that the revision has removed (rule 22). No I/O.
//!
//! Suppose v2 only deletes an environment variable, and `kubectl rollout undo` brings it back. All fields that the rollout owns
//! are still those of v2, and server-side apply would leave the variable to kubectl.

use field_ownership::FieldSet;
use field_ownership::path::FieldPath;
use serde_json::Value;

use super::ManifestDiff;
use crate::apply::desired::DesiredObject;
use crate::cluster::scale::ReplicasPath;
use crate::common::packed::PackedJson;

/// Fields that may return after a revision has removed them, like the replica count. Every `kubectl apply` restores its own
/// annotation in the metadata. Users set the others to pause or restart a workload, which does not bring back an old revision.
const UNTRACKED_FIELDS: [&[&str]; 4] = [
    &["metadata"],
    &["spec", "paused"],
    &["spec", "suspend"],
    &["spec", "template", "metadata", "annotations", "kubectl.kubernetes.io/restartedAt"],
];

/// Returns the `changed` fields that an apply has removed, together with those of `earlier` applies of the same manifest.
pub(crate) fn collect_removed_fields(
    earlier: Option<&PackedJson<FieldSet>>,
    changed: &[FieldPath],
    applied: &Value,
    replicas: &ReplicasPath,
) -> Option<PackedJson<FieldSet>> {
    let earlier = earlier.map(|set| set.unpack().paths()).unwrap_or_default();
    let removed =
        earlier.iter().chain(changed).filter(|path| path.find(applied).is_none() && is_tracked(path, replicas));
    removed.map(FieldSet::atomic).reduce(|all, one| all.union(&one)).map(PackedJson::new)
}

fn is_tracked(path: &FieldPath, replicas: &ReplicasPath) -> bool {
    !path.starts_with(&replicas.names()) && !UNTRACKED_FIELDS.iter().any(|names| path.starts_with(names))
}

impl ManifestDiff<'_> {
    /// Returns the fields that the last apply of an object removed, and that kubectl or Helm has set since.
    pub fn list_restored_fields(&self, target: &DesiredObject) -> Vec<FieldPath> {
        let removed = self.state.entry(&target.object).and_then(|entry| entry.removed.as_ref());
        let Some(removed) = removed else { return Vec::new() };
        let Some(live) = self.live_objects.get(&target.object) else { return Vec::new() };
        target.compare(live, Some(removed), self.manager).restored_fields
    }
}

#[cfg(test)]
mod tests {
    use crds::Manifest;
    use serde_json::json;

    use super::*;
    use crate::testing::objects::{OWN_MANAGER, config_map, live, managed_entry, ready};

    fn collect(before: &Value, applied: &Value) -> Option<PackedJson<FieldSet>> {
        let changed = FieldSet::difference(before, applied).changed_paths(before, applied);
        collect_removed_fields(None, &changed, applied, &ReplicasPath::default())
    }

    #[test]
    fn rule_22_scaling_pausing_and_restarting_restore_no_removed_field() {
        let annotations = json!({"kubectl.kubernetes.io/restartedAt": "2026-01-01T00:00:00Z", "scrape": "true"});
        let before = json!({"metadata": {"labels": {"tier": "gold"}}, "spec": {"replicas": 0, "paused": true,
            "suspend": true, "template": {"metadata": {"annotations": annotations}}}});
        let applied = json!({"metadata": {}, "spec": {"template": {"metadata": {}}}});
        let paths = collect(&before, &applied).unwrap().unpack().paths();
        let paths: Vec<String> = paths.iter().map(ToString::to_string).collect();
        assert_eq!(paths, [".spec.template.metadata.annotations.scrape"]);
    }

    #[test]
    fn rule_22_only_kubectl_and_helm_restore_a_removed_field() {
        let applied = config_map("a", json!({"x": "1"}));
        let removed = collect(&config_map("a", json!({"x": "1", "y": "1"})), &applied);
        let target = DesiredObject::from_manifest(&Manifest(applied));
        for (manager, count) in [("kubectl-edit", 1), ("helm", 1), ("cert-manager", 0)] {
            let entries = vec![managed_entry(manager, "Update", 2, &["y"])];
            let object = ready(&live("a", "u1", json!({"x": "1", "y": "1"}), entries));
            let restored = target.compare(&object, removed.as_ref(), OWN_MANAGER).restored_fields;
            assert_eq!(restored.len(), count, "{manager}");
            // The cached result does not hold for other removed fields.
            assert!(target.compare(&object, None, OWN_MANAGER).restored_fields.is_empty());
        }
    }
}
