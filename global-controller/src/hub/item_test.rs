use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus};
use serde_json::{Value, json};

use super::*;

const METADATA: &str = r#"{"name": "r", "uid": "u", "resourceVersion": "7", "generation": 2, "finalizers": ["f"]}"#;

/// A test's JSON with more objects within each other than any reader of JSON takes.
fn deep() -> String {
    format!("{}1{}", "{\"a\":".repeat(2_000), "}".repeat(2_000))
}

fn item(metadata: &str, spec: &str) -> Item {
    let json = format!(r#"{{"metadata": {metadata}, "spec": {spec}, "status": {{"run": 3}}}}"#);
    Item::of(RawValue::from_string(json).unwrap()).unwrap()
}

fn problem_of(spec: &Value) -> Problem {
    item(METADATA, &spec.to_string()).parse::<ClusterScopeRollout>().unwrap_err()
}

#[test]
fn an_object_that_nests_too_deep_is_known_by_its_metadata_and_its_status() {
    let strategy = r#""rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}}"#;
    let item = item(METADATA, &format!(r#"{{{strategy}, "manifests": [{{}}, {}]}}"#, deep()));
    assert_eq!((item.metadata.name.as_deref(), item.metadata.generation), (Some("r"), Some(2)));
    assert_eq!(item.metadata.finalizers.as_deref(), Some(["f".to_owned()].as_slice()));
    assert_eq!(item.status::<ClusterScopeRolloutStatus>().unwrap().run, 3);
    let problem = item.parse::<ClusterScopeRollout>().unwrap_err();
    assert_eq!(problem.field, "spec.manifests[1].a.a.a");
    assert_eq!(problem.message, "must have at most 64 levels: nobody can read it otherwise");
}

#[test]
fn a_value_that_this_release_does_not_know_names_its_field() {
    let mut spec =
        json!({"rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}}, "rollback": {"mode": "Later"}});
    let problem = problem_of(&spec);
    assert_eq!(problem.field, "spec.rollback.mode");
    assert!(problem.message.ends_with("unknown variant `Later`, expected `Automatic` or `Manual`"), "{problem}");
    spec["rollback"]["mode"] = "x".repeat(5_000).into();
    assert!(problem_of(&spec).message.len() < 300, "an object can make its own problem as long as it likes");
}

#[test]
fn what_somebody_has_written_into_managed_fields_hides_nothing() {
    let metadata = METADATA.replace('}', &format!(r#", "managedFields": [{{"fieldsV1": {}}}]}}"#, deep()));
    assert_eq!(item(&metadata, "{}").metadata.uid.as_deref(), Some("u"));
}
