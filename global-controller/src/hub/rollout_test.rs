use kube::ResourceExt as _;
use serde_json::json;
use serde_json::value::RawValue;

use super::*;

fn unread(metadata: &str) -> HubRollout {
    let json = format!(r#"{{"metadata": {metadata}, "spec": 7, "status": {{"run": 3}}}}"#);
    let item = Item::of(RawValue::from_string(json).unwrap()).unwrap();
    let problem = item.parse::<ClusterScopeRollout>().unwrap_err();
    HubRollout::unread(&item, problem)
}

fn metadata() -> ObjectMeta {
    ObjectMeta { generation: Some(4), ..ObjectMeta::default() }
}

#[test]
fn one_that_can_not_be_read_is_invalid_and_keeps_its_finalizer_and_its_status() {
    let metadata = format!(r#"{{"name": "r", "uid": "u", "resourceVersion": "7", "finalizers": ["{FINALIZER}"]}}"#);
    let rollout = unread(&metadata);
    let DesiredState::Invalid { problems, .. } = rollout.desired() else { panic!("{:?}", rollout.desired()) };
    assert_eq!(problems[0].field, "spec");
    assert_eq!((rollout.name_any(), rollout.has_finalizer()), ("r".to_owned(), true));
    assert_eq!((rollout.status.as_ref().unwrap().run, rollout.targets()), (3, Vec::new()));
}

#[test]
fn one_that_is_being_deleted_is_that_whatever_is_in_it() {
    let rollout = unread(
        r#"{"name": "r", "uid": "u", "resourceVersion": "7", "generation": 5, "deletionTimestamp": "2026-01-01T00:00:00Z"}"#,
    );
    assert!(matches!(rollout.desired(), DesiredState::Deleted { generation: 5 }));
}

#[test]
fn a_check_that_panics_makes_the_object_invalid_and_nothing_else_of_it() {
    let found = desired(&metadata(), || panic!("as a parser does"));
    let DesiredState::Invalid { problems, generation: 4 } = found else { panic!("{found:?}") };
    assert!(problems[0].message.contains("take the latest change back"), "{}", problems[0]);
}

#[test]
fn a_query_that_the_parser_panics_at_is_named() {
    let object = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "ClusterScopeRollout",
        "metadata": {"name": "poison", "uid": "u", "generation": 1},
        "spec": {
            "targetClusters": ["prod-us-east"],
            "rolloutStrategy": {"canary": {"steps": [{"setWeight": 100}]}},
            "analysis": {"metrics": [{"name": "x", "query": "up offset 1e30", "condition": "value < 1"}]},
        },
    });
    let rollout = HubRollout::new(serde_json::from_value(object).unwrap());
    let DesiredState::Invalid { problems, .. } = rollout.desired() else { panic!("{:?}", rollout.desired()) };
    assert_eq!(problems[0].field, "spec.analysis.metrics[0].query");
}
