//! Records hook objects other than Jobs and Pods, so that a rollback restores or deletes them. No I/O.

use crds::{Hook, HookDeletePolicy, Intent, ROLLOUT_LABEL};
use field_ownership::FieldSet;

use crate::apply::desired::{DesiredHook, runs_to_completion};
use crate::apply::plan::hooks::is_created_by_agent;
use crate::apply::snapshot::{InventoryEntry, ManifestState, SavedObject, uid};
use crate::cluster::assignment::Assignment;
use crate::health::live_objects::LiveObjects;

/// Adds a hook's object to the snapshot if it is missing, or if it outlives its event.
pub(super) fn save_hook(state: &mut ManifestState, hook: &DesiredHook, live_objects: &LiveObjects) {
    let object = &hook.target.object;
    state.retained.retain(|other| !other.is_same(object));
    if runs_to_completion(object) || state.has_saved(object) {
        return;
    }
    let live = live_objects.value(object);
    let set = match &live {
        None => FieldSet::default(),
        // The accepted revision's policy counts, not that of the new manifest.
        Some(live) if Hook::parse(live).is_some_and(|hook| is_temporary(&hook)) => return,
        Some(live) => FieldSet::managed_in(live).union(&FieldSet::content_of(&hook.target.manifest.unpack())),
    };
    if let Some(snapshot) = &mut state.snapshot {
        snapshot.objects.push(SavedObject::capture(object, live.as_ref(), set));
    }
}

fn is_temporary(hook: &Hook) -> bool {
    hook.delete_policies.contains(&HookDeletePolicy::Succeeded)
}

/// During a rollback, adds the hook objects that the run created to the inventory, from which they are pruned.
pub(in crate::apply) fn track_added_hooks(
    state: &mut ManifestState,
    assignment: &Assignment,
    live_objects: &LiveObjects,
) {
    if assignment.effective_intent() != Intent::Rollback {
        return;
    }
    for (object, live) in &live_objects.0 {
        let Some(live) = live else { continue };
        if !state.was_missing(assignment.snapshot_id(), object) {
            continue;
        }
        let live = live.value.unpack();
        let is_own = live["metadata"]["labels"][ROLLOUT_LABEL] == assignment.spec.rollout.name;
        if is_own && is_created_by_agent(&live) {
            state.upsert_entry(InventoryEntry {
                object: object.clone(),
                uid: Some(uid(&live)),
                created: true,
                manifest_hash: None,
                fields_hash: None,
                removed: None,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crds::Manifest;
    use serde_json::json;

    use super::super::plan::UPDATE_MANAGER;
    use super::*;
    use crate::apply::desired::{DesiredObject, desired_state};
    use crate::apply::plan::hooks::CREATE_MANAGER;
    use crate::cluster::assignment::fixtures::accepted;
    use crate::testing::objects::{live, live_config_maps, managed_entry, manifest_assignment};

    #[test]
    fn rule_64_rollback_prunes_only_the_hook_objects_that_rejected_runs_created() {
        for (case, manager, rollout, is_pruned) in [
            ("created", CREATE_MANAGER, "checkout", true),
            ("only updated", UPDATE_MANAGER, "checkout", false),
            ("created by another rollout", CREATE_MANAGER, "cart", false),
        ] {
            let mut object = live("hook", "u1", json!({}), vec![managed_entry(manager, "Update", 1, &[])]);
            object["metadata"]["annotations"] = json!({"helm.sh/hook": "pre-upgrade"});
            object["metadata"]["labels"] = json!({ROLLOUT_LABEL: rollout});
            let manifest = Manifest(object.clone());
            let hook =
                DesiredHook { target: DesiredObject::from_manifest(&manifest), settings: manifest.hook().unwrap() };
            let mut spec = manifest_assignment().spec;
            let mut state = ManifestState::default();
            state.save_snapshot(None, "before", &[], false);
            state.start_change("desired", &spec.rollout, &[]);
            save_hook(&mut state, &hook, &LiveObjects::default());

            spec.intent = Intent::Rollback;
            let assignment = Assignment::from_object(&accepted(&spec, None));
            let live_objects = live_config_maps(&[("hook", Some(object))]);
            track_added_hooks(&mut state, &assignment, &live_objects);
            let to_prune = desired_state(&assignment, &state, "").unwrap().to_prune;
            assert_eq!(to_prune.contains(&hook.target.object), is_pruned, "{case}");
        }
    }
}
