use rollout_core::{ProblemScope, Target};
use serde_json::{Value, json};

use super::*;
use crate::testing::objects::action;

fn item(name: &str, generation: i64, spec: &Value) -> RawObject {
    let metadata =
        json!({"name": name, "uid": format!("uid-{name}"), "resourceVersion": "1", "generation": generation});
    let json = json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "K", "metadata": metadata, "spec": spec});
    RawObject::from_json(&json.to_string()).unwrap()
}

fn problem() -> Problem {
    let text = String::new;
    Problem { field: text(), value: text(), message: text(), scope: ProblemScope::Field }
}

/// Caches the object, or its fallback if it is unreadable.
fn ingest<K: CachedKind>(cache: &mut HubCache, item: &RawObject) -> Vec<Notification> {
    let object = K::read(item).ok().or_else(|| K::fallback(item, problem(), cache));
    object.map(|object| K::put(cache, object)).unwrap_or_default()
}

#[test]
fn unreadable_member_keeps_previous_spec() {
    let mut cache = HubCache::default();
    ingest::<MemberCluster>(&mut cache, &item("m", 1, &json!({"connection": {"endpoint": "https://m:1"}})));
    ingest::<MemberCluster>(&mut cache, &item("m", 2, &json!({"connection": {"type": "Carrier pigeon"}})));
    let spec = &cache.member("m").unwrap().spec;
    assert_eq!((spec.connection.endpoint.as_deref(), spec.cordoned), (Some("https://m:1"), false));
}

#[test]
fn unreadable_member_status_does_not_hide_the_spec() {
    let read = |time: &str| {
        let metadata = json!({"name": "m", "uid": "u", "resourceVersion": "1"});
        let json = json!({"metadata": metadata, "spec": {"cordoned": true}, "status": {"lastHeartbeat": time}});
        let member = MemberCluster::read(&RawObject::from_json(&json.to_string()).unwrap()).unwrap();
        (member.spec.cordoned, member.status.is_some())
    };
    assert_eq!(read("2026-01-01T00:00:00Z"), (true, true));
    assert_eq!(read("9999-12-31T23:59:59-23:00"), (true, false));
}

#[test]
fn never_readable_member_is_cordoned() {
    let mut cache = HubCache::default();
    ingest::<MemberCluster>(&mut cache, &item("m", 1, &json!({"connection": {"type": "Carrier pigeon"}})));
    assert!(cache.member("m").unwrap().spec.cordoned, "the member must exist, or its assignments would be dropped");
}

#[test]
fn unreadable_action_is_skipped() {
    let mut cache = HubCache::default();
    assert_eq!(ingest::<RolloutAction>(&mut cache, &item("a", 1, &json!({"action": "Pray"}))), []);
    assert_eq!(cache.actions.rollout_uids().count(), 0);
}

#[test]
fn unreadable_rollout_notifies_its_former_claims() {
    let mut cache = HubCache::default();
    let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}});
    let strategy = json!({"canary": {"steps": [{"setWeight": 10}]}});
    ingest::<HubRollout>(&mut cache, &item("r", 1, &json!({"workload": workload, "rolloutStrategy": strategy})));
    let changes = ingest::<HubRollout>(&mut cache, &item("r", 2, &json!({"workload": 7})));
    let kind = "Deployment.apps".to_owned();
    let target = Target { kind, namespace: "shop".to_owned(), name: "checkout".to_owned() };
    assert!(changes.contains(&Notification::Claims { target }), "{changes:?}");
    assert!(cache.rollout("r").unwrap().desired().rollout().is_none());
}

/// Returns the object "x" with additional or overridden metadata.
fn item_with(extra: &Value, spec: &Value) -> RawObject {
    let mut metadata = json!({"name": "x", "uid": "u", "resourceVersion": "1", "generation": 1});
    metadata.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    RawObject::from_json(&json!({"metadata": metadata, "spec": spec}).to_string()).unwrap()
}

#[test]
fn unreadable_object_does_not_fall_back_to_deleted_object_with_same_name() {
    let mut cache = HubCache::default();
    ingest::<MemberCluster>(&mut cache, &item_with(&json!({}), &json!({})));
    ingest::<RolloutAction>(&mut cache, &item_with(&json!({}), &json!(action("Abort", &json!({})).spec)));
    let [same, recreated] = ["u", "new"].map(|uid| item_with(&json!({"uid": uid}), &json!(7)));
    assert!(RolloutAction::fallback(&same, problem(), &cache).is_some());
    assert!(
        RolloutAction::fallback(&recreated, problem(), &cache).is_none(),
        "the deleted action would still be executed"
    );
    let member = MemberCluster::fallback(&recreated, problem(), &cache).unwrap();
    assert_eq!((member.metadata.uid.as_deref(), member.spec.cordoned), (Some("new"), true));
}

fn rollout_spec(image: &str) -> Value {
    json!({
        "targetClusters": ["m"],
        "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": image}},
        "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}},
    })
}

#[test]
fn managed_fields_and_annotations_are_stripped() {
    let extra = json!({
        "labels": {"env": "prod"},
        "annotations": {"kubectl.kubernetes.io/last-applied-configuration": "all of the object once more"},
        "managedFields": [{"manager": "kubectl", "fieldsV1": {"f:spec": {}}}],
    });
    let action = json!({"rollout": {"name": "r", "uid": "u"}, "run": 1, "step": 1, "revision": "r", "action": "Abort", "user": "a"});
    for (metadata, keeps_labels) in [
        (MemberCluster::read(&item_with(&extra, &json!({}))).unwrap().metadata, true),
        (RolloutAction::read(&item_with(&extra, &action)).unwrap().metadata, false),
        (HubRollout::read(&item_with(&extra, &rollout_spec("v2"))).unwrap().metadata.clone(), true),
    ] {
        assert_eq!((metadata.managed_fields, metadata.annotations), (None, None));
        assert_eq!(metadata.labels.is_some(), keeps_labels);
    }
}

#[test]
fn labels_of_a_rollout_change_without_another_validation() {
    let item = |team| item_with(&json!({"labels": {"team": team}}), &rollout_spec("v2"));
    let cached = HubRollout::read(&item("shop")).unwrap().validated();
    let relabeled = cached.with_metadata_and_status(&item("pay")).unwrap();
    assert_eq!([&cached, &relabeled].map(|rollout| rollout.labels()["team"].as_str()), ["shop", "pay"]);
    assert_eq!(relabeled.unvalidated_since(), None);
}

#[test]
fn oversized_member_or_action_is_unreadable() {
    let labels: std::collections::BTreeMap<_, _> = (0..2_000).map(|number| (number.to_string(), "")).collect();
    let problem = MemberCluster::read(&item_with(&json!({"labels": labels}), &json!({}))).unwrap_err();
    assert_eq!((problem.field.as_str(), problem.scope), ("metadata.labels", ProblemScope::Size));
    let item = item_with(&json!({}), &json!({"reason": "x".repeat(600_000)}));
    for problem in [MemberCluster::read(&item).unwrap_err(), RolloutAction::read(&item).unwrap_err()] {
        assert_eq!((problem.field.as_str(), problem.scope), ("spec", ProblemScope::Size));
    }
}

#[test]
fn rule_43_spec_hash_is_known_at_once_unless_the_generation_is_new() {
    let cached = HubRollout::read(&item_with(&json!({}), &rollout_spec("v2"))).unwrap();
    assert_eq!(cached.hash(), cached.validated().hash());
    let is_deferred = |generation: i64, source| {
        let item = item_with(&json!({"generation": generation}), &rollout_spec("v1"));
        HubRollout::read_unparsed(&item, Some(&cached), source).is_some()
    };
    assert!(is_deferred(2, Source::Watch));
    assert!(!is_deferred(1, Source::Watch) && !is_deferred(2, Source::List));
}

#[test]
fn rule_43_spec_is_reparsed_unless_identical() {
    let cached = HubRollout::read(&item_with(&json!({}), &rollout_spec("v2"))).unwrap();
    let refresh = |extra: &Value, image| cached.with_metadata_and_status(&item_with(extra, &rollout_spec(image)));
    assert!(refresh(&json!({"finalizers": [crds::FINALIZER]}), "v2").unwrap().has_finalizer());
    assert!(refresh(&json!({}), "v1").is_none(), "a restored hub can have a different spec with the same generation");
    for other in [json!({"uid": "new"}), json!({"generation": 2}), json!({"deletionTimestamp": "2026-01-01T00:00:00Z"})]
    {
        assert!(refresh(&other, "v2").is_none(), "{other}");
    }
}

#[test]
fn rule_43_recreated_rollout_survives_deletion_of_old_one() {
    let mut cache = HubCache::default();
    let [old, new] = ["old", "new"].map(|uid| item_with(&json!({"uid": uid}), &rollout_spec("v2")));
    ingest::<HubRollout>(&mut cache, &old);
    let changes = ingest::<HubRollout>(&mut cache, &new);
    assert!(["old", "new"].iter().all(|uid| changes.contains(&Notification::Rollout { uid: (*uid).to_owned() })));
    assert!(cache.rollout_by_uid("old").is_none());
    HubRollout::remove(&mut cache, &old.metadata);
    assert!(cache.rollout_by_uid("new").is_some());
    HubRollout::replace(&mut cache, Vec::new());
    assert_eq!(
        (cache.was_deleted("old"), cache.was_deleted("new")),
        (true, false),
        "an absent rollout may just be missing from a backup"
    );
}
