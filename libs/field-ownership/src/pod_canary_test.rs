//! Tests for borrowing the fields of a rolling update and giving them back.

use crds::IntOrPercent::{self, Count, Percent};
use crds::{RECORD_FORMAT, UnreadableRecord};
use serde_json::{Value, json};

use crate::pod_canary::history::{History, ReplicaSet, extract_template};
use crate::pod_canary::{
    ANNOTATION, BorrowedFields, Goal, HELD_MIN_READY_SECONDS, apply_own_values, has_borrowed_fields, without_canary,
};

const MANAGER: &str = "rollout.example.com:checkout";

/// Returns `managedFields` in which one manager owns `minReadySeconds`.
fn owned_by(manager: &str) -> Value {
    json!([{
        "manager": manager, "operation": "Apply", "apiVersion": "apps/v1", "fieldsType": "FieldsV1",
        "fieldsV1": {"f:spec": {"f:minReadySeconds": {}}},
    }])
}

fn deployment() -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"managedFields": owned_by("helm")},
        "spec": {
            "replicas": 10, "minReadySeconds": 5, "progressDeadlineSeconds": 600,
            "strategy": {"rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}},
        },
    })
}

/// Writes the next state. Like the API server, it makes the writer the owner of a changed `minReadySeconds`.
fn write(live: &Value, pods: Option<IntOrPercent>) -> Value {
    let mut next =
        BorrowedFields::of(live).unwrap_or_default().next_state(live, pods.map_or(Goal::Release, Goal::Hold));
    if next["spec"]["minReadySeconds"] != live["spec"]["minReadySeconds"] {
        next["metadata"]["managedFields"] = owned_by(MANAGER);
    }
    next
}

fn held() -> Value {
    write(&deployment(), Some(Count(1)))
}

#[test]
fn rule_89_deployment_is_held_with_a_surge() {
    let expected = json!({
        "replicas": 10, "minReadySeconds": HELD_MIN_READY_SECONDS, "progressDeadlineSeconds": i32::MAX,
        "strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}},
    });
    assert_eq!(held()["spec"], expected);
    assert_eq!(write(&held(), Some(Count(1))), held());
}

#[test]
fn rule_89_first_write_restores_the_values_and_the_second_their_owners() {
    let restored = write(&held(), None);
    assert_eq!(restored["spec"], deployment()["spec"]);
    assert!(has_borrowed_fields(&restored));
    assert_eq!(write(&restored, None), deployment());
    assert!(!has_borrowed_fields(&deployment()));
}

#[test]
fn rule_89_wider_limit_keeps_the_originals() {
    let wider = write(&held(), Some(Percent(50)));
    assert_eq!(wider["spec"]["strategy"]["rollingUpdate"]["maxSurge"], "50%");
    assert_eq!(without_canary(wider), deployment());
}

#[test]
fn rule_89_field_that_someone_changed_keeps_its_value_and_owner() {
    let mut live = held();
    live["spec"]["minReadySeconds"] = 30.into();
    live["metadata"]["managedFields"] = owned_by("kubectl");
    let own = without_canary(live);
    assert_eq!(own["spec"]["minReadySeconds"], 30);
    assert_eq!(own["metadata"]["managedFields"], owned_by("kubectl"));
    assert_eq!(own["spec"]["strategy"], deployment()["spec"]["strategy"]);
}

#[test]
fn rule_89_values_of_the_payload_become_the_originals() {
    let mut live = deployment();
    apply_own_values(&mut live, &json!({"spec": {"minReadySeconds": 20}}), MANAGER);
    assert_eq!(without_canary(write(&live, Some(Count(1))))["spec"]["minReadySeconds"], 20);
}

#[test]
fn rule_89_lost_annotation_does_not_stall_a_deployment() {
    let mut live = held();
    live["metadata"]["annotations"] = json!({});
    let own = without_canary(live);
    assert!(own["spec"]["minReadySeconds"].is_null() && own["spec"]["progressDeadlineSeconds"].is_null());
}

#[test]
fn rule_89_partition_is_never_lowered() {
    for (own, pods, expected) in [(0, Count(1), 9), (0, Percent(25), 7), (0, Count(20), 0), (8, Count(5), 8)] {
        let spec = json!({"replicas": 10, "updateStrategy": {"rollingUpdate": {"partition": own}}});
        let live = write(&json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": spec}), Some(pods));
        assert_eq!(live["spec"]["updateStrategy"]["rollingUpdate"]["partition"], expected);
        assert_eq!(without_canary(live)["spec"], spec);
    }
}

#[test]
fn rule_89_newer_or_damaged_annotation_is_not_absent() {
    let annotation = r#"{"pods": 1, "fields": {"partition": {"original": 0, "borrowed": 9, "owners": []}}}"#;
    let find = |text: &str| History::default().find_borrowed(&json!({"metadata": {"annotations": {ANNOTATION: text}}}));
    assert!(find(annotation).is_ok());
    for damaged in [annotation.replace("partition", "replicas"), format!("{annotation:9000}"), "{".to_owned()] {
        assert!(matches!(find(&damaged), Err(UnreadableRecord::Damaged(_))), "{damaged}");
    }
    assert_eq!(find(r#"{"format": 99, "fields": []}"#), Err(UnreadableRecord::Newer(99)));
}

#[test]
fn rule_89_only_a_new_canary_gets_the_format_number() {
    let mut held = write(&write(&deployment(), Some(Count(1))), Some(Count(1)));
    let annotation = &mut held["metadata"]["annotations"][ANNOTATION];
    let mut record: Value = serde_json::from_str(annotation.as_str().unwrap()).unwrap();
    assert_eq!(record["format"], RECORD_FORMAT);
    record.as_object_mut().unwrap().retain(|key, _| key != "format");
    *annotation = record.to_string().into();
    assert_eq!(write(&held, Some(Count(1))), held);
}

/// Returns the `ReplicaSet`s `0`, `1` and so on, from whether each is a canary, and from its desired and ready pods.
fn history(sets: &[(bool, i32, i32)]) -> History {
    let parse = |(index, (is_canary, replicas, ready)): (usize, &(bool, i32, i32))| {
        let mut set = if *is_canary { held() } else { deployment() };
        set["metadata"]["name"] = index.to_string().into();
        set["metadata"]["ownerReferences"] = json!([{"uid": "web"}]);
        set["metadata"]["labels"] = json!({"pod-template-hash": "a"});
        set["metadata"]["annotations"]["deployment.kubernetes.io/revision"] = index.to_string().into();
        set["spec"]["replicas"] = json!(replicas);
        set["status"]["readyReplicas"] = json!(ready);
        ReplicaSet::parse(&set, "web").unwrap()
    };
    History::new(sets.iter().enumerate().map(parse).collect())
}

#[test]
fn rule_89_removal_raises_max_unavailable_only_to_the_pods_that_are_unready_anyway() {
    for (sets, expected) in [
        ([(false, 10, 10), (true, 1, 0)], json!("25%")),
        ([(false, 10, 8), (true, 1, 1)], json!("25%")),
        ([(false, 10, 7), (true, 1, 1)], json!(3)),
        ([(false, 0, 0), (true, 10, 10)], json!("25%")),
        ([(false, 0, 0), (true, 10, 0)], json!(10)),
    ] {
        let next = BorrowedFields::of(&held()).unwrap().next_state(&held(), history(&sets).plan_removal(&held()));
        assert_eq!(next["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"], expected, "{sets:?}");
        assert_eq!(without_canary(next)["spec"], deployment()["spec"]);
    }
}

#[test]
fn rule_89_replica_sets_have_the_old_template_and_the_values_that_an_undo_drops() {
    let mut undone = held();
    undone["metadata"]["annotations"][ANNOTATION].take();
    let restarted = history(&[(false, 0, 0), (false, 10, 10), (true, 0, 0), (true, 1, 1)]);
    let fields = restarted.find_borrowed(&undone).unwrap();
    assert_eq!(fields.give_back(&undone)["spec"], deployment()["spec"]);
    assert_eq!(restarted.find_previous(&fields), Some("1"));
}

#[test]
fn rule_89_template_of_another_workload_is_not_restored() {
    let template = json!({"$patch": "replace", "metadata": {"labels": {"app": "web"}}});
    let revision = json!({"metadata": {"ownerReferences": [{"uid": "web"}]}, "data": {"spec": {"template": template}}});
    assert_eq!(extract_template(&revision, "web"), Some(json!({"metadata": {"labels": {"app": "web"}}})));
    assert_eq!(extract_template(&revision, "other"), None);
}

#[test]
fn rule_89_pause_ends_with_the_canary_or_its_release() {
    let paused = BorrowedFields::default().next_state(&deployment(), Goal::Pause);
    assert_eq!(paused["spec"]["paused"], true);
    assert_eq!(write(&paused, Some(Count(1)))["spec"], held()["spec"]);
    assert_eq!(write(&write(&paused, None), None), deployment());
}

#[test]
fn rule_89_every_goal_is_reached_without_min_ready_seconds() {
    // Like the API server, which omits a value of 0.
    let store = |mut workload: Value| {
        workload["spec"].as_object_mut().unwrap().retain(|name, value| name != "minReadySeconds" || *value != 0);
        workload
    };
    let next = |live: &Value, goal| BorrowedFields::of(live).unwrap_or_default().next_state(live, goal);
    for goal in [Goal::Pause, Goal::Hold(Count(1)), Goal::Remove { unavailable: 5 }] {
        let mut live = deployment();
        live["spec"]["minReadySeconds"] = 0.into();
        let live = store(next(&store(live), goal));
        assert_eq!(next(&live, goal), live, "{goal:?}");
    }
}
