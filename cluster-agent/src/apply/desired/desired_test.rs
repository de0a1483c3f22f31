//! Table-driven tests of the desired state.

use crds::{Intent, ROLLOUT_LABEL, ReportOutcome, RolloutAssignment, RolloutAssignmentStatus};
use serde_json::json;

use super::*;
use crate::apply::policy::validate_manifests;
use crate::apply::snapshot::{SavedObject, Snapshot};
use crate::cluster::assignment::fixtures::{accepted, with_status};
use crate::testing::objects::{
    OWN_MANAGER, config_map, config_map_ref, created_entry, live, managed_entry, manifest_assignment, owned_config_map,
    ready, with_bundle,
};

fn reported_assignment(assignment: &RolloutAssignment, applied: Option<&str>) -> Assignment {
    Assignment::from_object(&with_status(&assignment.spec, ReportOutcome::Healthy, applied))
}

/// Returns a state in which "a" existed but was not ready and "b" did not exist. The inventory holds "a", "b" and "c".
fn state() -> ManifestState {
    let a = owned_config_map("a", "u1", json!({"x": "old"}));
    let set = FieldSet::applied_by(OWN_MANAGER, &a).unwrap();
    let objects = vec![
        SavedObject::capture(&config_map_ref("a"), Some(&a), set.clone()),
        SavedObject::capture(&config_map_ref("b"), None, FieldSet::default()),
    ];
    let snapshot = Some(Snapshot { id: "before".to_owned(), objects });
    ManifestState { snapshot, inventory: ["a", "b", "c"].map(created_entry).into(), ..ManifestState::default() }
}

#[test]
fn apply_prunes_objects_of_earlier_revisions() {
    let objects = [config_map("a", json!({"x": "new"})), config_map("d", json!({}))];
    let assignment = with_bundle(reported_assignment(&manifest_assignment(), None), &objects);
    let desired = desired_state(&assignment, &state(), "").unwrap();
    let names: Vec<&str> = desired.objects.iter().map(|target| target.object.name.as_str()).collect();
    assert_eq!((desired.hash.as_str(), names, desired.is_rollback), ("desired", vec!["a", "d"], false));
    assert_eq!(desired.to_prune, [config_map_ref("b"), config_map_ref("c")]);
    assert!(desired.objects.iter().all(|target| target.must_be_ready));
}

#[test]
fn rule_66_variables_cannot_rename_objects_or_exhaust_memory() {
    let is_accepted = |names: &[&str]| {
        let objects: Vec<_> = names.iter().map(|name| config_map(name, json!({"x": "${A}".repeat(200)}))).collect();
        let mut assignment = manifest_assignment();
        assignment.spec.manifests.as_mut().unwrap().variables.insert("A".to_owned(), "a".repeat(4_000));
        desired_state(&with_bundle(reported_assignment(&assignment, None), &objects), &state(), "").is_ok()
    };
    assert_eq!([is_accepted(&["a"]), is_accepted(&["a", "b"]), is_accepted(&["${A}"])], [true, false, false]);
}

#[test]
fn rule_42_lost_manifests_prune_nothing() {
    for intent in [Intent::Observe, Intent::Apply] {
        let mut lost = manifest_assignment();
        lost.spec.intent = intent;
        assert_eq!(
            desired_state(&reported_assignment(&lost, Some("desired")), &state(), "").unwrap_err().to_string(),
            MANIFESTS_LOST
        );
    }
}

#[test]
fn rule_13_rollback_targets_the_snapshot() {
    let mut rollback = manifest_assignment();
    rollback.spec.intent = Intent::Rollback;
    let desired = desired_state(&reported_assignment(&rollback, Some("desired")), &state(), "").unwrap();
    assert_eq!((desired.hash.as_str(), desired.is_rollback), ("before", true));
    let [target] = &desired.objects[..] else { panic!("{desired:?}") };
    assert_eq!(target.manifest.unpack(), config_map("a", json!({"x": "old"})));
    // The object was not ready before, so it need not be ready now.
    assert!(!target.must_be_ready);
    // "c" may have existed before, and it has not been changed since.
    assert_eq!(desired.to_prune, [config_map_ref("b")]);
}

#[test]
fn rule_57_rollback_restores_pruned_object_unless_another_rollout_has_it() {
    let mut rollback = manifest_assignment();
    rollback.spec.intent = Intent::Rollback;
    let mut pruned = state();
    pruned.remove_entry(&config_map_ref("a"));
    // In the last row, the rollout still owns the object, so the other rollout's assignment is stale.
    for (state, is_taken, restored) in [(&pruned, false, 1), (&pruned, true, 0), (&state(), true, 1)] {
        let mut desired = desired_state(&reported_assignment(&rollback, None), state, "").unwrap();
        desired.exclude_taken_over(state, |_| is_taken);
        assert_eq!(desired.objects.len(), restored, "{is_taken} {state:?}");
    }
}

#[test]
fn rule_13_rollback_without_snapshot_fails_unless_nothing_was_applied() {
    let mut rollback = manifest_assignment();
    rollback.spec.intent = Intent::Rollback;
    let lost =
        desired_state(&reported_assignment(&rollback, Some("desired")), &ManifestState::default(), "ConfigMap x/y")
            .unwrap_err();
    let message = lost.to_string();
    assert!(
        message.starts_with("no snapshot of the state before this rollout") && message.contains("ConfigMap x/y"),
        "{lost}"
    );
    for applied in [None, Some("before")] {
        let desired = desired_state(&reported_assignment(&rollback, applied), &ManifestState::default(), "").unwrap();
        assert!(desired.objects.is_empty() && desired.to_prune.is_empty() && desired.hash == "before", "{applied:?}");
    }
    // The assignment is new. An earlier one was deleted with its state, so its changes are unknown.
    let new = Assignment::from_object(&accepted(&rollback.spec, None));
    assert_eq!(desired_state(&new, &ManifestState::default(), "ConfigMap x/y").unwrap_err(), lost);
    assert!(desired_state(&new, &state(), "").is_ok(), "the snapshot exists");
    // Having reported the error does not clear it on retry.
    let mut again = accepted(&rollback.spec, None);
    again.spec.fence.generation += 1;
    let status = RolloutAssignmentStatus {
        outcome: ReportOutcome::Rejected,
        message,
        snapshot_lost: true,
        ..Default::default()
    };
    again.status = Some(status);
    assert_eq!(
        desired_state(&Assignment::from_object(&again), &ManifestState::default(), "ConfigMap x/y").unwrap_err(),
        lost
    );
    // Something was applied after the snapshot was lost.
    let mut since = state();
    since.snapshot = None;
    assert!(desired_state(&reported_assignment(&rollback, None), &since, "").is_err());
    rollback.spec.previous = None;
    assert_eq!(
        desired_state(&reported_assignment(&rollback, None), &state(), "").unwrap_err().to_string(),
        NO_PREVIOUS_STATE
    );
}

#[test]
fn object_is_in_sync_when_it_matches_last_apply() {
    let target = DesiredObject::from_manifest(&Manifest(config_map("a", json!({"x": "1"}))));
    let existing = owned_config_map("a", "u1", json!({"x": "1"}));
    let entry = InventoryEntry {
        manifest_hash: Some(target.manifest_hash.clone()),
        fields_hash: Some(owned_fields_hash(&existing, OWN_MANAGER)),
        ..created_entry("a")
    };
    assert!(target.is_in_sync(Some(&entry), Some(&ready(&existing)), OWN_MANAGER));
    let changed = owned_config_map("a", "u1", json!({"x": "2"}));
    let another = owned_config_map("a", "u2", json!({"x": "1"}));
    let mut taken = existing.clone();
    taken["metadata"]["managedFields"][0]["manager"] = "kubectl-edit".into();
    for other in [None, Some(&changed), Some(&another), Some(&taken)] {
        assert!(!target.is_in_sync(Some(&entry), other.map(ready).as_ref(), OWN_MANAGER), "{other:?}");
    }
    assert!(!target.is_in_sync(None, Some(&ready(&existing)), OWN_MANAGER));
    let older = InventoryEntry { manifest_hash: Some("older".to_owned()), ..entry };
    assert!(!target.is_in_sync(Some(&older), Some(&ready(&existing)), OWN_MANAGER));
}

#[test]
fn rollback_compares_only_field_values() {
    let mut rollback = manifest_assignment();
    rollback.spec.intent = Intent::Rollback;
    let desired = desired_state(&reported_assignment(&rollback, Some("desired")), &state(), "").unwrap();
    let untouched = owned_config_map("a", "u1", json!({"x": "old", "theirs": "1"}));
    assert!(desired.objects[0].is_in_sync(None, Some(&ready(&untouched)), "no-such-manager"));
    assert!(!desired.objects[0].is_in_sync(
        None,
        Some(&ready(&owned_config_map("a", "u1", json!({"x": "new"})))),
        OWN_MANAGER
    ));
}

#[test]
fn custom_replicas_path_is_preserved() {
    let mut target =
        DesiredObject::from_manifest(&Manifest(json!({"apiVersion": "example.com/v1", "kind": "Cache", "spec": {}})));
    let live = json!({"apiVersion": "example.com/v1", "kind": "Cache", "spec": {"size": 6}});
    assert_eq!(target.preserved_replicas(&live, OWN_MANAGER), None);
    target.replicas = ReplicasPath::parse(".spec.size").unwrap();
    assert_eq!(target.preserved_replicas(&live, OWN_MANAGER), Some(&json!(6)));
    target.manifest.edit(|manifest| manifest["spec"]["size"] = 3.into());
    assert_eq!(target.preserved_replicas(&live, OWN_MANAGER), None);
}

#[test]
fn reserved_label_and_duplicates_are_rejected() {
    let validate = |objects: &[Value]| {
        let desired = desired_state(
            &with_bundle(reported_assignment(&manifest_assignment(), None), objects),
            &ManifestState::default(),
            "",
        )
        .unwrap();
        validate_manifests(&desired, "checkout").err().unwrap_or_default()
    };
    let labeled = |value: &str| {
        let mut object = config_map("a", json!({}));
        object["metadata"]["labels"] = json!({ROLLOUT_LABEL: value});
        object
    };
    assert_eq!(
        validate(&[config_map("a", json!({})), config_map("b", json!({})), labeled("checkout")]),
        "ConfigMap shop/a is listed more than once"
    );
    assert_eq!(validate(&[labeled("checkout")]), "");
    let port = |name: &str| json!({"name": name, "containerPort": 80});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "namespace": "shop"},
        "spec": {"containers": [{"name": "app", "ports": [port("http"), port("metrics")]}]}});
    assert!(
        validate(&[pod]).starts_with("Pod shop/a: container 'app' declares port 80 twice, as 'http' and 'metrics'")
    );
    assert!(
        validate(&[labeled("other")])
            .starts_with("ConfigMap shop/a: the label rollout.example.com/rollout is reserved for the agent")
    );
}

#[test]
fn rule_22_drift_after_rollback_is_detected() {
    let mut rollback = manifest_assignment();
    rollback.spec.intent = Intent::Rollback;
    let target =
        desired_state(&reported_assignment(&rollback, Some("desired")), &state(), "").unwrap().objects[0].clone();
    // A rollback is an update, after which the rollout has no `Apply` entry for these fields.
    let existing = |x: &str| live("a", "u1", json!({"x": x}), vec![managed_entry("user", "Update", 1, &["x"])]);
    let entry = InventoryEntry {
        object: target.object.clone(),
        uid: Some("u1".to_owned()),
        created: false,
        manifest_hash: Some(target.manifest_hash.clone()),
        fields_hash: Some(target.fields_hash(&existing("rewritten"), OWN_MANAGER)),
        removed: None,
    };
    assert!(
        target.is_in_sync(Some(&entry), Some(&ready(&existing("rewritten"))), OWN_MANAGER),
        "as the API server stored it"
    );
    assert!(!target.is_in_sync(Some(&entry), Some(&ready(&existing("bad again"))), OWN_MANAGER));
}

#[test]
fn rule_07_object_that_has_moved_is_not_applied() {
    let mut assignment = manifest_assignment();
    assignment.spec.manifests.as_mut().unwrap().hand_over = vec![config_map_ref("a").key()];
    let assignment = with_bundle(reported_assignment(&assignment, None), &[config_map("a", json!({}))]);
    assert_eq!(desired_state(&assignment, &state(), "").unwrap().objects, []);
}

#[test]
fn rule_07_rollback_neither_restores_nor_deletes_an_object_that_has_moved() {
    let mut state = state();
    state.forget(&config_map_ref("a"));
    state.forget(&config_map_ref("b"));
    assert_eq!(state.objects().collect::<Vec<_>>(), [config_map_ref("c")]);
}

#[test]
fn rule_20_only_a_payload_that_is_meant_to_be_empty_prunes_everything() {
    let mut assignment = manifest_assignment();
    assert!(desired_state(&reported_assignment(&assignment, None), &state(), "").is_err());
    assignment.spec.manifests.as_mut().unwrap().empty = true;
    assert_eq!(desired_state(&reported_assignment(&assignment, None), &state(), "").unwrap().to_prune.len(), 3);
}
