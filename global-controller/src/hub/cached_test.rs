use rollout_core::{Concern, Target};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::*;
use crate::test_objects::action;

fn item(name: &str, generation: i64, spec: &Value) -> Item {
    let metadata =
        json!({"name": name, "uid": format!("uid-{name}"), "resourceVersion": "1", "generation": generation});
    let json = json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "K", "metadata": metadata, "spec": spec});
    Item::of(RawValue::from_string(json.to_string()).unwrap()).unwrap()
}

fn problem() -> Problem {
    let text = String::new;
    Problem { field: text(), value: text(), message: text(), concern: Concern::Field }
}

/// Takes up this object, or what stands in its place.
fn take<K: Cached>(cache: &mut HubCache, item: &Item) -> Vec<Notice> {
    let object = K::read(item).ok().or_else(|| K::in_place_of(item, problem(), cache));
    object.map(|object| K::put(cache, object)).unwrap_or_default()
}

#[test]
fn a_member_that_can_not_be_read_stays_what_it_was() {
    let mut cache = HubCache::default();
    take::<MemberCluster>(&mut cache, &item("m", 1, &json!({"connection": {"endpoint": "https://m:1"}})));
    take::<MemberCluster>(&mut cache, &item("m", 2, &json!({"connection": {"type": "Carrier pigeon"}})));
    let spec = &cache.member("m").unwrap().spec;
    assert_eq!((spec.connection.endpoint.as_deref(), spec.cordoned), (Some("https://m:1"), false));
}

#[test]
fn a_member_that_could_never_be_read_is_there_and_gets_nothing_new() {
    let mut cache = HubCache::default();
    take::<MemberCluster>(&mut cache, &item("m", 1, &json!({"connection": {"type": "Carrier pigeon"}})));
    assert!(cache.member("m").unwrap().spec.cordoned, "or all that it was told would be forgotten");
}

#[test]
fn an_action_that_can_not_be_read_is_left_out() {
    let mut cache = HubCache::default();
    assert_eq!(take::<RolloutAction>(&mut cache, &item("a", 1, &json!({"action": "Pray"}))), []);
    assert_eq!(cache.actions.rollouts().count(), 0);
}

#[test]
fn others_hear_of_what_a_rollout_claims_no_more_since_it_can_not_be_read() {
    let mut cache = HubCache::default();
    let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}});
    let strategy = json!({"canary": {"steps": [{"setWeight": 10}]}});
    take::<HubRollout>(&mut cache, &item("r", 1, &json!({"workload": workload, "rolloutStrategy": strategy})));
    let changes = take::<HubRollout>(&mut cache, &item("r", 2, &json!({"workload": 7})));
    let kind = "Deployment.apps".to_owned();
    let target = Target { kind, namespace: "shop".to_owned(), name: "checkout".to_owned() };
    assert!(changes.contains(&Notice::Claims { target }), "{changes:?}");
    assert!(cache.rollout("r").unwrap().desired().rollout().is_none());
}

/// The object "x" with more metadata, or other.
fn item_with(more: &Value, spec: &Value) -> Item {
    let mut metadata = json!({"name": "x", "uid": "u", "resourceVersion": "1", "generation": 1});
    metadata.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    Item::of(RawValue::from_string(json!({"metadata": metadata, "spec": spec}).to_string()).unwrap()).unwrap()
}

#[test]
fn an_object_that_can_not_be_read_is_not_taken_for_a_deleted_one_of_its_name() {
    let mut cache = HubCache::default();
    take::<MemberCluster>(&mut cache, &item_with(&json!({}), &json!({})));
    take::<RolloutAction>(&mut cache, &item_with(&json!({}), &json!(action("Abort", &json!({})).spec)));
    let [same, namesake] = ["u", "new"].map(|uid| item_with(&json!({"uid": uid}), &json!(7)));
    assert!(RolloutAction::in_place_of(&same, problem(), &cache).is_some());
    assert!(RolloutAction::in_place_of(&namesake, problem(), &cache).is_none(), "it would still be carried out");
    let member = MemberCluster::in_place_of(&namesake, problem(), &cache).unwrap();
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
fn managed_fields_and_annotations_are_kept_of_no_kind() {
    let more = json!({
        "labels": {"env": "prod"},
        "annotations": {"kubectl.kubernetes.io/last-applied-configuration": "all of the object once more"},
        "managedFields": [{"manager": "kubectl", "fieldsV1": {"f:spec": {}}}],
    });
    let action = json!({"rollout": {"name": "r", "uid": "u"}, "run": 1, "step": 1, "revision": "r", "action": "Abort", "who": "a"});
    for kept in [
        MemberCluster::read(&item_with(&more, &json!({}))).unwrap().metadata,
        RolloutAction::read(&item_with(&more, &action)).unwrap().metadata,
        HubRollout::read(&item_with(&more, &rollout_spec("v2"))).unwrap().metadata.clone(),
    ] {
        assert_eq!((kept.managed_fields, kept.annotations), (None, None));
        assert_eq!(kept.labels.unwrap()["env"], "prod");
    }
}

#[test]
fn semantics_43_a_specification_is_read_again_unless_it_is_the_very_same() {
    let known = HubRollout::read(&item_with(&json!({}), &rollout_spec("v2"))).unwrap();
    let again = |more: &Value, image| known.again(&item_with(more, &rollout_spec(image)));
    assert!(again(&json!({"finalizers": [crds::FINALIZER]}), "v2").unwrap().has_finalizer());
    assert!(again(&json!({}), "v1").is_none(), "a restored hub has another one under the same generation");
    for other in [json!({"uid": "new"}), json!({"generation": 2}), json!({"deletionTimestamp": "2026-01-01T00:00:00Z"})]
    {
        assert!(again(&other, "v2").is_none(), "{other}");
    }
}

#[test]
fn semantics_43_a_rollout_that_is_created_again_is_another_one_and_outlives_news_of_the_old_ones_end() {
    let mut cache = HubCache::default();
    let [old, new] = ["old", "new"].map(|uid| item_with(&json!({"uid": uid}), &rollout_spec("v2")));
    take::<HubRollout>(&mut cache, &old);
    let changes = take::<HubRollout>(&mut cache, &new);
    assert!(["old", "new"].iter().all(|uid| changes.contains(&Notice::Rollout { uid: (*uid).to_owned() })));
    assert!(cache.rollout_by_uid("old").is_none());
    HubRollout::remove(&mut cache, &old.metadata);
    assert!(cache.rollout_by_uid("new").is_some());
    HubRollout::replace(&mut cache, Vec::new());
    assert_eq!((cache.has_ended("old"), cache.has_ended("new")), (true, false), "a backup may just lack it");
}
