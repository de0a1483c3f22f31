//! Tests of what objects are to be, in tables.

use crds::{Intent, ReportOutcome, RolloutAssignment, RolloutAssignmentStatus};
use serde_json::json;

use super::super::fixtures::{OURS, as_read, config, config_ref, live, made, managed, ours};
use super::super::state::{SavedObject, Snapshot};
use super::*;
use crate::assignment::fixtures::{accepted, answered};

fn of(assignment: &RolloutAssignment, applied: Option<&str>) -> Assignment {
    Assignment::of(&answered(&assignment.spec, ReportOutcome::Healthy, applied))
}

/// A test's record: "a" was there and not ready, "b" was not; the rollout has fields of both, and of "c".
fn state() -> ManifestState {
    let a = ours("a", "u1", json!({"x": "old"}));
    let set = FieldSet::of(OURS, &a).unwrap();
    let objects = vec![
        SavedObject::of(&config_ref("a"), Some(&a), set.clone(), false),
        SavedObject::of(&config_ref("b"), None, FieldSet::default(), false),
    ];
    let snapshot = Some(Snapshot { id: "before".to_owned(), objects });
    ManifestState { snapshot, inventory: ["a", "b", "c"].map(made).into(), ..ManifestState::default() }
}

#[test]
fn an_apply_wants_its_objects_and_leaves_those_of_earlier_revisions() {
    let assignment = of(&as_read(&[config("a", json!({"x": "new"})), config("d", json!({}))]), None);
    let wanted = wanted(&assignment, &state(), "").unwrap();
    let names: Vec<&str> = wanted.objects.iter().map(|target| target.object.name.as_str()).collect();
    assert_eq!((wanted.hash.as_str(), names, wanted.is_return), ("wanted", vec!["a", "d"], false));
    assert_eq!(wanted.gone, [config_ref("b"), config_ref("c")]);
    assert!(wanted.objects.iter().all(|target| target.must_be_ready));
}

#[test]
fn semantics_42_an_order_whose_objects_are_lost_removes_nothing() {
    for intent in [Intent::Observe, Intent::Apply] {
        let mut lost = as_read(&[]);
        lost.spec.intent = intent;
        assert_eq!(wanted(&of(&lost, Some("wanted")), &state(), "").unwrap_err(), UNKNOWN);
    }
}

#[test]
fn semantics_13_a_return_wants_what_was_there_before() {
    let mut back = as_read(&[]);
    back.spec.intent = Intent::Return;
    let wanted = wanted(&of(&back, Some("wanted")), &state(), "").unwrap();
    assert_eq!((wanted.hash.as_str(), wanted.is_return), ("before", true));
    let [target] = &wanted.objects[..] else { panic!("{wanted:?}") };
    assert_eq!(target.manifest, config("a", json!({"x": "old"})));
    // It was not ready before, and need not be.
    assert!(!target.must_be_ready);
    // "c" may have been there: nothing was changed of it since.
    assert_eq!(wanted.gone, [config_ref("b")]);
}

#[test]
fn semantics_13_without_its_record_nothing_is_brought_back_unless_there_is_nothing_to_bring_back() {
    let mut back = as_read(&[]);
    back.spec.intent = Intent::Return;
    let lost = wanted(&of(&back, Some("wanted")), &ManifestState::default(), "ConfigMap x/y").unwrap_err();
    assert!(
        lost.starts_with("there is no record of what was there before") && lost.contains("ConfigMap x/y"),
        "{lost}"
    );
    for applied in [None, Some("before")] {
        let wanted = wanted(&of(&back, applied), &ManifestState::default(), "").unwrap();
        assert!(wanted.objects.is_empty() && wanted.gone.is_empty() && wanted.hash == "before", "{applied:?}");
    }
    // Its assignment is new: what an earlier one did, whose record went with it, nobody knows.
    let new = Assignment::of(&accepted(&back.spec, None));
    assert_eq!(wanted(&new, &ManifestState::default(), "ConfigMap x/y").unwrap_err(), lost);
    assert!(wanted(&new, &state(), "").is_ok(), "the record is there");
    // Having said so makes it no better, also when it is tried again.
    let mut again = accepted(&back.spec, None);
    again.spec.fence.generation += 1;
    let status =
        RolloutAssignmentStatus { outcome: ReportOutcome::Refused, message: lost.clone(), ..Default::default() };
    again.status = Some(status);
    assert_eq!(wanted(&Assignment::of(&again), &ManifestState::default(), "ConfigMap x/y").unwrap_err(), lost);
    // Something was applied since the record was lost.
    let mut since = state();
    since.snapshot = None;
    assert!(wanted(&of(&back, None), &since, "").is_err());
    back.spec.previous = None;
    assert_eq!(wanted(&of(&back, None), &state(), "").unwrap_err(), NOWHERE);
}

#[test]
fn an_object_is_there_when_it_is_what_was_made_of_it() {
    let target = WantedObject::of(&Manifest(config("a", json!({"x": "1"}))));
    let there = ours("a", "u1", json!({"x": "1"}));
    let entry = Entry { body: Some(target.body.clone()), seen: Some(seen(&there, OURS)), ..made("a") };
    assert!(target.is_there(Some(&entry), Some(&there), OURS));
    let changed = ours("a", "u1", json!({"x": "2"}));
    let another = ours("a", "u2", json!({"x": "1"}));
    let mut taken = there.clone();
    taken["metadata"]["managedFields"][0]["manager"] = "kubectl-edit".into();
    for other in [None, Some(&changed), Some(&another), Some(&taken)] {
        assert!(!target.is_there(Some(&entry), other, OURS), "{other:?}");
    }
    assert!(!target.is_there(None, Some(&there), OURS));
    let older = Entry { body: Some("older".to_owned()), ..entry };
    assert!(!target.is_there(Some(&older), Some(&there), OURS));
}

#[test]
fn on_the_way_back_it_is_enough_that_an_object_is_as_it_was() {
    let mut back = as_read(&[]);
    back.spec.intent = Intent::Return;
    let wanted = wanted(&of(&back, Some("wanted")), &state(), "").unwrap();
    let untouched = ours("a", "u1", json!({"x": "old", "theirs": "1"}));
    assert!(wanted.objects[0].is_there(None, Some(&untouched), "nobody"));
    assert!(!wanted.objects[0].is_there(None, Some(&ours("a", "u1", json!({"x": "new"}))), OURS));
}

#[test]
fn the_number_of_a_custom_resource_stays_under_the_name_that_its_definition_gives_it() {
    let mut target = WantedObject::of(&Manifest(json!({"apiVersion": "example.com/v1", "kind": "Cache", "spec": {}})));
    let live = json!({"apiVersion": "example.com/v1", "kind": "Cache", "spec": {"size": 6}});
    assert_eq!(target.kept_replicas(&live, OURS), None);
    target.replicas = ReplicasPath::parse(".spec.size").unwrap();
    assert_eq!(target.kept_replicas(&live, OURS), Some(&json!(6)));
    target.manifest["spec"]["size"] = 3.into();
    assert_eq!(target.kept_replicas(&live, OURS), None);
}

#[test]
fn what_is_the_agents_own_or_there_twice_is_not_for_rollouts() {
    let grounds = Grounds { own: "rollout-system".to_owned(), ..Grounds::default() };
    let said = |objects: &[Value]| {
        let wanted = wanted(&of(&as_read(objects), None), &ManifestState::default(), "").unwrap();
        unfit(&wanted, "checkout", &grounds).unwrap_or_default()
    };
    let labelled = |value: &str| {
        let mut object = config("a", json!({}));
        object["metadata"]["labels"] = json!({ROLLOUT_LABEL: value});
        object
    };
    let mut fences = config("cluster-agent-fences", json!({}));
    fences["metadata"]["namespace"] = "rollout-system".into();
    let assignment =
        json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "RolloutAssignment", "metadata": {"name": "x"}});
    assert_eq!(
        said(&[config("a", json!({})), config("b", json!({})), labelled("checkout")]),
        "ConfigMap shop/a is there twice"
    );
    assert_eq!(said(&[labelled("checkout")]), "");
    let port = |name: &str| json!({"name": name, "containerPort": 80});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "namespace": "shop"},
        "spec": {"containers": [{"name": "app", "ports": [port("http"), port("metrics")]}]}});
    assert!(said(&[pod]).starts_with("Pod shop/a: container 'app' has port 80 twice, as 'http' and 'metrics'"));
    assert!(
        said(&[labelled("other")])
            .starts_with("ConfigMap shop/a: the label rollout.example.com/rollout is the agent's own")
    );
    for own in [fences, assignment] {
        assert!(said(&[own]).contains("what is the agent's own, or the cluster's, is not for rollouts"));
    }
}

#[test]
fn semantics_22_what_was_brought_back_is_seen_when_somebody_changes_it_again() {
    let mut back = as_read(&[]);
    back.spec.intent = Intent::Return;
    let target = wanted(&of(&back, Some("wanted")), &state(), "").unwrap().objects[0].clone();
    // The way back is an update, after which the rollout has applied none of these fields.
    let there = |x: &str| live("a", "u1", json!({"x": x}), vec![managed("people", "Update", 1, &["x"])]);
    let entry = Entry {
        object: target.object.clone(),
        uid: Some("u1".to_owned()),
        created: false,
        body: Some(target.body.clone()),
        seen: Some(target.seen(&there("rewritten"), OURS)),
    };
    assert!(target.is_there(Some(&entry), Some(&there("rewritten")), OURS), "as the API server has made it");
    assert!(!target.is_there(Some(&entry), Some(&there("bad again")), OURS));
}
