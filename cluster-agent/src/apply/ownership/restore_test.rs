//! Tests restoring fields, using responses recorded from Kubernetes 1.37.

use field_ownership::FieldSet;
use serde_json::{Value, json};

use crate::testing::objects::recorded_object;

/// Diffs two states and restores `before` from `after`.
fn roll_back(before: &Value, after: &Value) -> Value {
    let set = FieldSet::difference(before, after);
    set.restore_fields(after, &set.project(before))
}

fn spec(object: &Value) -> &Value {
    &object["spec"]
}

#[test]
fn rule_17_restore_undoes_change_including_defaults() {
    for (one, other) in [("rolling", "recreate"), ("kubectl", "without-shim"), ("rolling", "kubectl")] {
        let one = recorded_object(one);
        let other = recorded_object(other);
        assert_eq!(spec(&roll_back(&one, &other)), spec(&one));
        assert_eq!(spec(&roll_back(&other, &one)), spec(&other));
    }
}

#[test]
fn unchanged_object_is_not_modified() {
    let live = json!({"metadata": {"name": "extra"}});
    assert_eq!(FieldSet::default().restore_fields(&live, &json!({})), live);
}

#[test]
fn duplicate_list_keys_are_restored() {
    let mut before = recorded_object("kubectl");
    let env =
        json!([{"name": "DEBUG", "value": "0"}, {"name": "DEBUG", "value": "1"}, {"name": "TIER", "value": "gold"}]);
    before["spec"]["template"]["spec"]["containers"][0]["env"] = env;
    let after = recorded_object("without-shim");
    assert_eq!(spec(&roll_back(&before, &after)), spec(&before));
}

#[test]
fn later_changes_by_others_are_preserved() {
    let before = recorded_object("rolling");
    let mut after = recorded_object("recreate");
    let set = FieldSet::difference(&before, &after);
    let saved = set.project(&before);
    after["spec"]["replicas"] = 9.into();
    after["spec"]["template"]["spec"]["containers"][0]["env"] = json!([{"name": "A", "value": "1"}]);
    let restored = set.restore_fields(&after, &saved);
    assert_eq!(restored["spec"]["replicas"], 9);
    assert_eq!(restored["spec"]["template"]["spec"]["containers"][0]["env"][0]["name"], "A");
    assert_eq!(restored["spec"]["strategy"], before["spec"]["strategy"]);
}

#[test]
fn empty_map_is_restored() {
    let before = json!({"spec": {"podSelector": {}, "volumes": [{"name": "a", "emptyDir": {}}]}});
    let after = json!({"spec": {"podSelector": {"matchLabels": {"a": "b"}}, "volumes": []}});
    assert_eq!(roll_back(&before, &after), before);
    assert_eq!(roll_back(&after, &before), after);
}
