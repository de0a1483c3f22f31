//! Tests decisions and messages for manifest rollouts.

use crds::{ReportOutcome, RolloutAssignment};
use serde_json::json;

use super::*;
use crate::apply::desired::{desired_state, owned_fields_hash};
use crate::apply::snapshot::InventoryEntry;
use crate::apply::state_machine::{Assessment, NextStep, next_step};
use crate::cluster::assignment::fixtures::{accepted, with_status};
use crate::health::readiness;
use crate::testing::objects::{
    OWN_MANAGER, config_map, config_map_ref, created_entry, live, live_config_maps, managed_entry, manifest_assignment,
    owned_config_map, with_bundle,
};

/// All inputs to one decision.
struct Case {
    assignment: RolloutAssignment,
    objects: Vec<Value>,
    /// The outcome reported under the assignment's current fence, and the hash applied at that time.
    reported: Option<(ReportOutcome, Option<&'static str>)>,
    state: ManifestState,
    live_objects: LiveObjects,
    predicted: BTreeMap<ObjectRef, PackedJson>,
}

impl Case {
    /// Creates a case in which these `ConfigMap`s are to be applied.
    fn new(objects: &[Value], live_values: &[(&str, Option<Value>)]) -> Self {
        let assignment = manifest_assignment();
        let live_objects = live_config_maps(live_values);
        Self {
            assignment,
            objects: objects.to_vec(),
            reported: None,
            state: ManifestState::default(),
            live_objects,
            predicted: BTreeMap::new(),
        }
    }

    /// Creates a case in which `ConfigMap` "a" was applied with x = 1 and now has the given live state.
    fn applied(current: Option<Value>) -> Self {
        let manifest = config_map("a", json!({"x": "1"}));
        let as_applied = owned_config_map("a", "u1", json!({"x": "1"}));
        let mut case = Self::new(std::slice::from_ref(&manifest), &[("a", current)]);
        case.reported = Some((ReportOutcome::Healthy, Some("desired")));
        let body = Some(crate::apply::desired::hash(&manifest));
        case.state.upsert_entry(InventoryEntry {
            manifest_hash: body,
            fields_hash: Some(owned_fields_hash(&as_applied, OWN_MANAGER)),
            ..created_entry("a")
        });
        case.predicted.insert(config_map_ref("a"), PackedJson::new(as_applied));
        case
    }

    fn parsed_assignment(&self) -> Assignment {
        let assignment = Assignment::from_object(&match self.reported {
            Some((outcome, applied)) => with_status(&self.assignment.spec, outcome, applied),
            None => accepted(&self.assignment.spec, None),
        });
        with_bundle(assignment, &self.objects)
    }

    fn with_diff<T>(&self, inspect: impl FnOnce(&Assignment, &ManifestDiff<'_>) -> T) -> T {
        let assignment = self.parsed_assignment();
        let desired = desired_state(&assignment, &self.state, "").unwrap();
        let state = &self.state;
        let objects = &self.live_objects;
        let predicted = &self.predicted;
        inspect(
            &assignment,
            &ManifestDiff {
                assignment: &assignment,
                desired: &desired,
                state,
                live_objects: objects,
                predicted,
                manager: OWN_MANAGER,
            },
        )
    }

    fn next_step(&self) -> NextStep {
        self.with_diff(|assignment, observed| next_step(assignment, observed))
    }

    fn assessment(&self) -> Assessment {
        match self.next_step() {
            NextStep::Report(assessment) => assessment,
            NextStep::Apply { drifted } => panic!("expected a report, got an apply (drifted: {drifted})"),
        }
    }
}

#[test]
fn rule_13_objects_are_applied_only_over_observed_state() {
    let existing = live("a", "u1", json!({"x": "0", "y": "0"}), vec![managed_entry("user", "Apply", 1, &["x", "y"])]);
    let mut case = Case::new(
        &[config_map("a", json!({"x": "1"})), config_map("b", json!({}))],
        &[("a", Some(existing)), ("b", None)],
    );
    case.predicted.insert(config_map_ref("a"), PackedJson::new(owned_config_map("a", "u1", json!({"x": "1"}))));
    let mut observe = Case { assignment: case.assignment.clone(), ..case };
    observe.assignment.spec.intent = Intent::Observe;
    let assessment = observe.assessment();
    let observed = assessment.workload.unwrap();
    assert_eq!(
        (assessment.outcome, observed.desired, observed.ready, observed.healthy),
        (ReportOutcome::Observed, 2, 1, true)
    );
    let mut case = Case { assignment: observe.assignment.clone(), ..observe };
    case.assignment.spec.intent = Intent::Apply;
    case.assignment.spec.expected_hash = observed.snapshot;
    assert_eq!(case.next_step(), NextStep::Apply { drifted: false });
    // A change to an untracked field is ignored. A change to a tracked field is not.
    case.live_objects.0[0].1.as_mut().unwrap().value.edit(|value| value["data"]["y"] = "1".into());
    assert_eq!(case.next_step(), NextStep::Apply { drifted: false });
    case.live_objects.0[0].1.as_mut().unwrap().value.edit(|value| value["data"]["x"] = "9".into());
    assert_eq!(case.assessment().outcome, ReportOutcome::PreviousChanged);
    // The change is accepted if the apply has already started.
    case.state.start_change("desired", &case.assignment.spec.rollout.clone(), &[]);
    assert_eq!(case.next_step(), NextStep::Apply { drifted: false });
    // An apply that was started in an earlier run does not count.
    case.assignment.spec.rollout.run += 1;
    assert_eq!(case.assessment().outcome, ReportOutcome::PreviousChanged);
}

#[test]
fn rule_13_unreported_apply_is_not_mistaken_for_previous_state() {
    let mut case = Case::applied(Some(owned_config_map("a", "u1", json!({"x": "changed"}))));
    case.assignment.spec.expected_hash = Some("before".to_owned());
    case.reported = None;
    case.state.start_change("desired", &case.assignment.spec.rollout.clone(), &[]);
    assert_eq!(case.next_step(), NextStep::Apply { drifted: false });
}

#[test]
fn rule_20_terminating_object_counts_as_missing() {
    let existing = owned_config_map("a", "u1", json!({"x": "1"}));
    let mut terminating = existing.clone();
    terminating["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    let observe_live = |live: Option<Value>| {
        let mut case = Case::new(&[config_map("a", json!({"x": "1"}))], &[("a", live)]);
        case.assignment.spec.intent = Intent::Observe;
        case.predicted.insert(config_map_ref("a"), PackedJson::new(existing.clone()));
        if let Some((_, Some(live))) = case.live_objects.0.first_mut() {
            live.readiness = readiness::readiness(&live.value.unpack());
        }
        case.with_diff(|_, observed| (observed.capture_current(), observed.health().observation.healthy))
    };
    let (saved, healthy) = observe_live(Some(terminating.clone()));
    assert_eq!(
        (id(&saved), saved[0].uid.as_deref(), saved[0].ready, healthy),
        (id(&observe_live(None).0), None, false, true)
    );
    assert_ne!(id(&saved), id(&observe_live(Some(existing.clone())).0));
    // A terminating object is not rolled back either, even if it need not be ready.
    let mut case = Case::applied(Some(terminating));
    let set = FieldSet::applied_by(OWN_MANAGER, &existing).unwrap();
    let objects = vec![SavedObject::capture(&config_map_ref("a"), Some(&existing), set)];
    case.state.snapshot = Some(crate::apply::snapshot::Snapshot { id: "before".to_owned(), objects });
    case.assignment.spec.intent = Intent::Rollback;
    assert_eq!(case.assessment().outcome, ReportOutcome::Progressing);
    case.live_objects = live_config_maps(&[("a", Some(existing))]);
    assert_eq!(case.assessment().outcome, ReportOutcome::Healthy);
}

#[test]
fn outcome_follows_object_readiness() {
    let existing = owned_config_map("a", "u1", json!({"x": "1"}));
    let mut case = Case::applied(Some(existing));
    let assessment = case.assessment();
    assert_eq!((assessment.outcome, assessment.message.as_str()), (ReportOutcome::Healthy, "1 of 1 objects ready"));
    assert_eq!(assessment.applied_hash.as_deref(), Some("desired"));
    let live = case.live_objects.0[0].1.as_mut().unwrap();
    live.readiness = Readiness::InProgress("1 of 3 pods updated".to_owned());
    let assessment = case.assessment();
    let message = "0 of 1 objects ready; ConfigMap shop/a: 1 of 3 pods updated";
    assert_eq!((assessment.outcome, assessment.message.as_str()), (ReportOutcome::Progressing, message));
    case.live_objects.0[0].1.as_mut().unwrap().readiness = Readiness::Held("old pods are left".to_owned());
    assert_eq!(case.assessment().outcome, ReportOutcome::UpdateBlocked);
}

#[test]
fn rule_20_retained_objects_are_listed_while_they_exist() {
    let mut case = Case::applied(Some(owned_config_map("a", "u1", json!({"x": "1"}))));
    case.state.retained = vec![config_map_ref("old"), config_map_ref("gone")];
    case.live_objects.insert(&config_map_ref("old"), case.live_objects.get(&config_map_ref("a")).cloned());
    let message = "1 of 1 objects ready; not pruned: ConfigMap shop/old";
    assert_eq!(case.assessment().message, message);
}

#[test]
fn message_lists_failed_objects_first_and_truncates() {
    let names = ["a", "b", "c", "d", "e"];
    let objects: Vec<Value> = names.iter().map(|name| config_map(name, json!({}))).collect();
    let mut case = Case::new(&objects, &names.map(|name| (name, Some(owned_config_map(name, "u", json!({}))))));
    for (index, (_, live)) in case.live_objects.0.iter_mut().enumerate() {
        let live = live.as_mut().unwrap();
        live.readiness = match index {
            0 => Readiness::Ready,
            4 => Readiness::Failed("it can't".to_owned()),
            _ => Readiness::InProgress("soon".to_owned()),
        };
    }
    let message = case.with_diff(|_, observed| observed.health().message);
    let expected =
        "1 of 5 objects ready; ConfigMap shop/e: it can't; ConfigMap shop/b: soon; ConfigMap shop/c: soon; and 1 more";
    assert_eq!(message, expected);
}

#[test]
fn rule_22_drift_is_repaired_or_reported_with_manager() {
    let other_entries =
        vec![managed_entry(OWN_MANAGER, "Apply", 1, &[]), managed_entry("kubectl-edit", "Update", 2, &["x"])];
    let mut case = Case::applied(Some(live("a", "u1", json!({"x": "9"}), other_entries)));
    assert_eq!(case.next_step(), NextStep::Apply { drifted: true });
    case.assignment.spec.on_drift = OnDrift::Report;
    let assessment = case.assessment();
    let message = "kubectl-edit changed ConfigMap shop/a .data.x";
    assert_eq!((assessment.outcome, assessment.message.as_str()), (ReportOutcome::Drifted, message));
    // A change of ownership alone is not drift.
    let same = vec![managed_entry(OWN_MANAGER, "Apply", 1, &[]), managed_entry("kubectl-edit", "Update", 2, &["x"])];
    case.live_objects = live_config_maps(&[("a", Some(live("a", "u1", json!({"x": "1"}), same)))]);
    assert_eq!(case.assessment().outcome, ReportOutcome::Healthy);
    // No dry-run result is available.
    case.predicted.clear();
    assert_eq!(case.assessment().message, "an unknown client changed ConfigMap shop/a");
    case.live_objects = live_config_maps(&[("a", None)]);
    assert_eq!(case.assessment().message, "an unknown client changed ConfigMap shop/a (deleted)");
}

#[test]
fn rule_22_contention_names_the_manager() {
    let other_entries =
        vec![managed_entry(OWN_MANAGER, "Apply", 1, &[]), managed_entry("kubectl-edit", "Update", 2, &["x"])];
    let case = Case::applied(Some(live("a", "u1", json!({"x": "9"}), other_entries)));
    let actual = case.with_diff(|assignment, observed| {
        let mut assignment = assignment.clone();
        assignment.repairs_exhausted = true;
        next_step(&assignment, observed)
    });
    let NextStep::Report(assessment) = actual else { panic!("{actual:?}") };
    let message = "kubectl-edit changed applied fields 3 times within 60m, most recently ConfigMap shop/a .data.x";
    assert_eq!((assessment.outcome, assessment.message.as_str()), (ReportOutcome::Contended, message));
}

#[test]
fn rule_13_rollback_completes_when_restored_and_pruned() {
    let mut case = Case::applied(Some(owned_config_map("a", "u1", json!({"x": "1"}))));
    let set = FieldSet::applied_by(OWN_MANAGER, &owned_config_map("a", "u1", json!({"x": "1"}))).unwrap();
    let before = live("a", "u1", json!({"x": "old"}), vec![managed_entry(OWN_MANAGER, "Apply", 1, &["x"])]);
    let missing = SavedObject::capture(&config_map_ref("b"), None, FieldSet::default());
    let objects = vec![SavedObject::capture(&config_map_ref("a"), Some(&before), set).with_ready(true), missing];
    case.state.snapshot = Some(crate::apply::snapshot::Snapshot { id: "before".to_owned(), objects });
    case.assignment.spec.intent = Intent::Rollback;
    assert_eq!(case.next_step(), NextStep::Apply { drifted: false });
    case.live_objects = live_config_maps(&[("a", Some(before)), ("b", Some(owned_config_map("b", "u2", json!({}))))]);
    assert_eq!(case.assessment().applied_hash.as_deref(), Some("before"));
    case.state.upsert_entry(InventoryEntry {
        object: config_map_ref("b"),
        uid: None,
        created: true,
        manifest_hash: None,
        fields_hash: None,
        removed: None,
    });
    assert_eq!(case.next_step(), NextStep::Apply { drifted: false });
}

#[test]
fn rule_22_drift_during_rollback_is_compared_with_snapshot() {
    let other_entries =
        vec![managed_entry(OWN_MANAGER, "Apply", 1, &[]), managed_entry("kubectl-edit", "Update", 2, &["x"])];
    let mut case = Case::applied(Some(live("a", "u1", json!({"x": "9"}), other_entries)));
    let before = owned_config_map("a", "u1", json!({"x": "old"}));
    let objects = vec![
        SavedObject::capture(&config_map_ref("a"), Some(&before), FieldSet::applied_by(OWN_MANAGER, &before).unwrap())
            .with_ready(true),
    ];
    case.state.snapshot = Some(crate::apply::snapshot::Snapshot { id: "before".to_owned(), objects });
    case.assignment.spec.intent = Intent::Rollback;
    case.predicted.clear();
    let actual = case.with_diff(|assignment, observed| observed.drift_message(assignment));
    assert_eq!(actual, "kubectl-edit changed ConfigMap shop/a .data.x");
}

#[test]
fn rule_19_objects_are_scaled_to_zero_if_no_workload_has_replicas() {
    for (replicas, expected) in [(&[0, 0][..], true), (&[0, 1], false), (&[], false)] {
        let deployment = |(index, count): (usize, &i32)| {
            let metadata = json!({"namespace": "shop", "name": format!("web-{index}")});
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {"replicas": count}})
        };
        let objects: Vec<Value> =
            replicas.iter().enumerate().map(deployment).chain([config_map("a", json!({}))]).collect();
        let mut case = Case::new(&objects, &[]);
        for value in objects {
            let object = crds::Manifest(value.clone()).object();
            case.live_objects.insert(&object, Some(LiveObject::new(value, Readiness::Ready)));
        }
        assert_eq!(case.with_diff(|_, diff| diff.health().observation.scaled_to_zero), expected, "{replicas:?}");
    }
}

/// Returns the health during a rollback of one object, which is retained if it did not exist before.
fn rollback_health(before: Option<&Value>, current: Value) -> Health {
    let object = crds::Manifest(current.clone()).object();
    let missing = SavedObject::capture(&object, None, FieldSet::default()).with_ready(true);
    let saved = SavedObject { fields: before.cloned().map(PackedJson::new), ..missing };
    let mut case = Case::new(&[], &[]);
    case.assignment.spec.intent = Intent::Rollback;
    case.state.save_snapshot(None, "before", &[saved], false);
    if before.is_none() {
        case.state.mark_retained(&object);
    }
    case.live_objects.insert(&object, Some(LiveObject::new(current, Readiness::Ready)));
    case.with_diff(|_, diff| diff.health())
}

#[test]
fn rule_20_rollback_is_incomplete_while_an_added_crd_version_needs_a_webhook() {
    let crd = |strategy: &str, versions: &[&str]| {
        let versions: Vec<Value> = versions.iter().map(|name| json!({"name": name})).collect();
        json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "valves.example.com"},
            "spec": {"conversion": {"strategy": strategy}, "versions": versions}})
    };
    for (before, current, is_complete) in [
        ("None", crd("Webhook", &["v1", "v2"]), false),
        ("Webhook", crd("Webhook", &["v1", "v2"]), false),
        ("Webhook", crd("Webhook", &["v1"]), true),
        ("None", crd("None", &["v1", "v2"]), true),
    ] {
        let health = rollback_health(Some(&crd(before, &["v1"])), current);
        assert_eq!(health.observation.healthy, is_complete, "{}", health.message);
        assert_eq!(health.message.contains("keeps version v2"), !is_complete);
    }
}

#[test]
fn rule_20_remedy_for_a_retained_stateful_set_keeps_its_claims() {
    for policy in ["Delete", "Retain"] {
        let ledger = json!({"apiVersion": "apps/v1", "kind": "StatefulSet",
            "metadata": {"namespace": "shop", "name": "ledger"},
            "spec": {"replicas": 1, "volumeClaimTemplates": [{}],
                "persistentVolumeClaimRetentionPolicy": {"whenScaled": policy}}});
        let cause = rollback_health(None, ledger).cause.unwrap();
        assert_eq!(cause.contains("whenScaled to Retain"), policy == "Delete", "{cause}");
    }
}

#[test]
fn rule_22_only_a_return_to_the_snapshot_is_an_undo() {
    let is_undone = |saved_value: &str, data: Value, manager: &str| {
        let entries = vec![managed_entry(OWN_MANAGER, "Apply", 1, &[]), managed_entry(manager, "Update", 2, &["x"])];
        let mut case = Case::applied(Some(live("a", "u1", data, entries)));
        let before = owned_config_map("a", "u1", json!({"x": saved_value}));
        let set = FieldSet::applied_by(OWN_MANAGER, &before).unwrap();
        let objects = vec![SavedObject::capture(&config_map_ref("a"), Some(&before), set)];
        let id = case.parsed_assignment().snapshot_id().unwrap().to_owned();
        case.state.snapshot = Some(crate::apply::snapshot::Snapshot { id, objects });
        case.next_step() != NextStep::Apply { drifted: true } && case.assessment().outcome == ReportOutcome::Undone
    };
    assert!(is_undone("0", json!({"x": "0"}), "kubectl-edit"));
    assert!(!is_undone("0", json!({"x": "9"}), "kubectl-edit"), "other drift");
    assert!(!is_undone("0", json!({"x": "0"}), "kustomize-controller"), "GitOps");
    assert!(!is_undone("1", json!({"x": "1"}), "kubectl-edit"), "the revision does not change the object");
}

#[test]
fn rule_30_objects_of_an_earlier_revision_are_recognized() {
    let with_value = |value: &str| Case::applied(Some(owned_config_map("a", "u1", json!({"x": value}))));
    let records = with_value("1").assessment().workload_records.unwrap();
    let recognize = |value: &str| {
        with_value(value).with_diff(|assignment, diff| {
            let mut assignment = assignment.clone();
            assignment.spec.intent = Intent::Observe;
            assignment.status.as_mut().unwrap().workload_records = Some(Box::new(records.clone()));
            let NextStep::Report(observed) = next_step(&assignment, &ManifestDiff { assignment: &assignment, ..*diff })
            else {
                panic!()
            };
            observed.workload.unwrap().recognized_revision
        })
    };
    assert_eq!((recognize("1"), recognize("9")), (Some(manifest_assignment().spec.revision), None));
}

#[test]
fn rule_22_next_revision_reclaims_only_the_fields_of_an_undo() {
    let is_reclaimed = |value: &str, manager: &str| {
        let entries = vec![managed_entry(OWN_MANAGER, "Apply", 1, &[]), managed_entry(manager, "Update", 2, &["x"])];
        let mut case = Case::applied(Some(live("a", "u1", json!({"x": value}), entries)));
        let capture = |value: &str| {
            let object = owned_config_map("a", "u1", json!({"x": value}));
            let set = FieldSet::applied_by(OWN_MANAGER, &object).unwrap();
            SavedObject::capture(&config_map_ref("a"), Some(&object), set)
        };
        case.state.snapshot =
            Some(crate::apply::snapshot::Snapshot { id: "id".to_owned(), objects: vec![capture("0")] });
        case.state.record_applied(capture("1"));
        case.with_diff(|_, diff| diff.has_undone_field(&diff.desired.objects[0]))
    };
    assert!(is_reclaimed("0", "kubectl-edit"));
    assert!(!is_reclaimed("9", "kubectl-edit"), "other drift");
    assert!(!is_reclaimed("0", "an-operator"), "a controller");
}
