//! A member's status, as people read it to find out why a member is not heard.

use axum::http::StatusCode;
use federated_store::Op;
use serde_json::Value;

use super::*;
use crate::keys;
use crate::records::{ReachRecord, put};
use crate::test_hub::NotingHub;
use crate::test_world::{commit, pictures};

fn member(status: &Value) -> MemberCluster {
    let mut member = MemberCluster::new("m1", crds::MemberClusterSpec::default());
    member.labels_mut().insert(MEMBER_LABEL.to_owned(), "m1".to_owned());
    member.status = serde_json::from_value(status.clone()).unwrap();
    member
}

fn info() -> Op {
    put(keys::info("m1"), &AgentInfo::default()).unwrap()
}

fn reach(reachable: bool, last_heard: i64) -> Op {
    put(keys::reach("m1"), &ReachRecord { reachable, since: 1, last_heard }).unwrap()
}

/// The patch that a member gets when the store has these records; null if it gets none.
async fn written(member: MemberCluster, records: Vec<Op>) -> Value {
    let (pictures, hub) = (pictures(&[]), NotingHub::new(StatusCode::OK));
    pictures.change_hub(|hub| hub.put(member));
    commit(&pictures, records);
    publish(&pictures, &hub.client(), "m1").await.unwrap();
    hub.take().pop().unwrap_or_default().1
}

#[tokio::test]
async fn a_member_that_is_not_reachable_says_why() {
    let epoch = put(keys::EPOCH.to_owned(), &7).unwrap();
    let ahead = put(keys::ahead("m1"), &json!({"under": 7, "fence": {"epoch": 9, "generation": 1}, "at": 1})).unwrap();
    for (records, reason, words) in [
        (vec![reach(false, 0)], "NeverHeard", "install rollout-member"),
        (vec![info(), reach(false, 0)], "Silent", "the agent is silent"),
        (vec![info(), reach(false, 60_000)], "Silent", "last heard at 1970-01-01T00:01:00Z"),
        (vec![info(), reach(true, 1), epoch, ahead], "AheadOfStore", "never gave"),
    ] {
        let patch = written(member(&Value::Null), records).await;
        let condition = &patch["status"]["conditions"][1];
        assert_eq!([&condition["status"], &condition["reason"]], ["False", reason]);
        assert!(condition["message"].as_str().unwrap().contains(words), "{condition}");
    }
}

/// The hub keeps whole seconds: a status with finer times would never equal what comes back.
#[tokio::test]
async fn a_status_that_comes_back_from_the_hub_is_not_written_again() {
    let records = vec![info(), reach(true, 60_123)];
    let patch = written(member(&Value::Null), records.clone()).await;
    assert_eq!(written(member(&patch["status"]), records).await, Value::Null);
}

#[tokio::test]
async fn the_last_heartbeat_outlives_a_leader_that_never_heard_the_member() {
    let known = json!({"lastHeartbeat": "2026-01-01T00:00:00Z"});
    let patch = written(member(&known), vec![info(), reach(false, 0)]).await;
    assert_eq!(patch["status"]["lastHeartbeat"], known["lastHeartbeat"]);
}

#[tokio::test]
async fn the_condition_of_a_host_is_quoted_and_neither_taken_over_nor_fought_over() {
    let theirs = json!({"type": CONNECTED, "status": "False", "reason": "Refused", "message": "the token has expired",
                        "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let hosted = |conditions: &[Value]| {
        let mut member = member(&json!({"conditions": conditions}));
        member.spec.connection.connection_type = ConnectionType::Kubeconfig;
        member
    };
    let mut conditions = vec![theirs];
    let patch = written(hosted(&conditions), vec![reach(false, 0)]).await;
    let ours = patch["status"]["conditions"].as_array().unwrap();
    assert_eq!(ours.iter().map(|one| &one["type"]).collect::<Vec<_>>(), [REGISTERED, REACHABLE]);
    assert_eq!(ours[1]["message"], "no host was ever heard: the token has expired");
    conditions.extend_from_slice(ours);
    assert_eq!(written(hosted(&conditions), vec![reach(false, 0)]).await, Value::Null);
}

#[tokio::test]
async fn a_member_that_was_copied_from_another_gets_its_own_name_as_its_label() {
    let mut copy = member(&Value::Null);
    copy.labels_mut().insert(MEMBER_LABEL.to_owned(), "m2".to_owned());
    assert_eq!(written(copy, Vec::new()).await["metadata"]["labels"], json!({MEMBER_LABEL: "m1"}));
}
