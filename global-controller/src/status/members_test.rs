//! Tests for the member status that users read to diagnose an unreachable member.

use axum::http::StatusCode;
use rollout_core::Timestamp;
use serde_json::Value;
use store::Op;

use super::*;
use crate::common::keys;
use crate::common::records::{EnrollmentRecord, ReachabilityRecord, RevocationCause, put};
use crate::testing::environment::{caches, commit};
use crate::testing::hub::FakeHub;

fn member(status: &Value) -> MemberCluster {
    let mut member = MemberCluster::new("m1", crds::MemberClusterSpec::default());
    member.labels_mut().insert(MEMBER_LABEL.to_owned(), "m1".to_owned());
    member.status = serde_json::from_value(status.clone()).unwrap();
    member
}

fn info() -> Op {
    put(keys::info("m1"), &AgentInfo::default()).unwrap()
}

fn put_reachability(reachable: bool, last_seen: i64) -> Op {
    put(
        keys::reachability("m1"),
        &ReachabilityRecord {
            reachable,
            since: Timestamp::from_millis(1),
            last_seen: (last_seen > 0).then_some(Timestamp::from_millis(last_seen)),
        },
    )
    .unwrap()
}

/// Returns the patch written for a member when the store has these records, or null if there is none.
async fn written_patch(member: MemberCluster, records: Vec<Op>) -> Value {
    let (caches, hub) = (caches(&[]), FakeHub::new(StatusCode::OK));
    caches.hub.update(|hub| hub.put(member));
    commit(&caches, records);
    publish(&caches.hub, &caches.mirror, &hub.client(), "m1").await.unwrap();
    hub.take_requests().pop().unwrap_or_default().1
}

#[tokio::test]
async fn unreachable_member_has_reason_and_hint() {
    let epoch = put(keys::EPOCH.to_owned(), &7).unwrap();
    let ahead =
        put(keys::ahead("m1"), &json!({"storeEpoch": 7, "fence": {"epoch": 9, "generation": 1}, "at": 1})).unwrap();
    for (records, reason, expected) in [
        (vec![put_reachability(false, 0)], "NeverConnected", "install the rollout-member chart"),
        (vec![info(), put_reachability(false, 0)], "HeartbeatTimeout", "No heartbeat from the agent:"),
        (
            vec![info(), put_reachability(false, 60_000)],
            "HeartbeatTimeout",
            "No heartbeat from the agent since 1970-01-01T00:01:00Z",
        ),
        (vec![info(), put_reachability(true, 1), epoch, ahead], "AheadOfStore", "never issued"),
    ] {
        let patch = written_patch(member(&Value::Null), records).await;
        let condition = &patch["status"]["conditions"][1];
        assert_eq!([&condition["status"], &condition["reason"]], ["False", reason]);
        assert!(condition["message"].as_str().unwrap().contains(expected), "{condition}");
    }
}

/// The hub stores whole seconds, so a status with finer timestamps would never equal the stored one.
#[tokio::test]
async fn unchanged_status_is_not_rewritten() {
    let records = vec![info(), put_reachability(true, 60_123)];
    let patch = written_patch(member(&Value::Null), records.clone()).await;
    assert_eq!(written_patch(member(&patch["status"]), records).await, Value::Null);
}

#[tokio::test]
async fn last_heartbeat_survives_leader_change() {
    let previous = json!({"lastHeartbeat": "2026-01-01T00:00:00Z"});
    let patch = written_patch(member(&previous), vec![info(), put_reachability(false, 0)]).await;
    assert_eq!(patch["status"]["lastHeartbeat"], previous["lastHeartbeat"]);
}

#[tokio::test]
async fn remote_agent_condition_is_quoted_but_not_owned() {
    let theirs = json!({"type": CONNECTED_CONDITION, "status": "False", "reason": "Rejected", "message": "the token has expired",
                        "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let agentless = |conditions: &[Value]| {
        let mut member = member(&json!({"conditions": conditions}));
        member.spec.connection.connection_type = ConnectionType::Kubeconfig;
        member
    };
    let mut conditions = vec![theirs];
    let patch = written_patch(agentless(&conditions), vec![put_reachability(false, 0)]).await;
    let ours = patch["status"]["conditions"].as_array().unwrap();
    assert_eq!(
        ours.iter().map(|condition| &condition["type"]).collect::<Vec<_>>(),
        [REGISTERED, REACHABLE, BLOCKED_CONDITION, crds::BOUND_CONDITION]
    );
    assert_eq!(ours[1]["message"], "No remote agent has ever connected: the token has expired");
    conditions.extend_from_slice(ours);
    assert_eq!(written_patch(agentless(&conditions), vec![put_reachability(false, 0)]).await, Value::Null);
}

#[tokio::test]
async fn copied_member_gets_own_name_label() {
    let mut copy = member(&Value::Null);
    copy.labels_mut().insert(MEMBER_LABEL.to_owned(), "m2".to_owned());
    assert_eq!(written_patch(copy, Vec::new()).await["metadata"]["labels"], json!({MEMBER_LABEL: "m1"}));
}

#[tokio::test]
async fn enrolled_member_is_annotated_and_a_revoked_one_reports_that_enrollment_is_required() {
    let record =
        EnrollmentRecord { enrolled_at: 100, revoked: Some(RevocationCause::Deleted), ..EnrollmentRecord::default() };
    let records = vec![put(keys::enrollment("m1"), &record).unwrap(), put_reachability(false, 0)];
    let mut member = member(&Value::Null);
    let patch = written_patch(member.clone(), records.clone()).await;
    assert_eq!(patch["metadata"]["annotations"], json!({ENROLLMENT_ANNOTATION: "m1/100"}));
    // This object does not belong to the record, so it gets a status but no annotation.
    member.metadata.uid = Some("recreated".to_owned());
    let condition = &written_patch(member, records).await["status"]["conditions"][1];
    assert_eq!(condition["reason"], "CertificateRevoked");
    assert!(condition["message"].as_str().unwrap().ends_with("kubectl clusterrollout enroll m1"), "{condition}");
}
