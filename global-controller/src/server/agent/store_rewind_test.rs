use crds::{Report, Reports, RolloutAssignmentStatus, Upload};
use rollout_core::Reachability;
use serde::Serialize;
use serde_json::json;

use super::*;
use crate::testing::objects::{assignment_spec, set};
use crate::testing::replica::TestReplica;

/// The store's epoch, a timestamp in 2026.
const EPOCH: i64 = 1_767_225_600;

/// Returns a replica at this epoch in which each member has an assignment for rollout "r" with UID "u".
async fn replica_with_members(members: &[&str]) -> TestReplica {
    let replica = TestReplica::mirrored().await;
    let mut operations = vec![put(keys::EPOCH.to_owned(), &EPOCH).unwrap()];
    for member in members {
        let spec = set(assignment_spec(member, "r", "u"), "fence.epoch", EPOCH);
        operations.push(put(keys::assignment(member, "r"), &spec).unwrap());
        replica.caches.hub.update(|hub| hub.add_member(member));
    }
    replica.write(operations).await;
    replica
}

async fn post<T: Serialize>(replica: &TestReplica, member: &str, path: &str, body: &T) -> u16 {
    let status = replica.post_as(member, path, &json!(body)).await;
    replica.catch_up().await;
    status
}

/// Sends a report from `member` for the rollout with this UID.
async fn report(replica: &TestReplica, member: &str, uid: &str, epoch: i64, generation: i64) -> u16 {
    let fence = Fence { epoch, generation };
    let status = RolloutAssignmentStatus { fence, ..RolloutAssignmentStatus::default() };
    let (member, rollout, rollout_uid) = (member.to_owned(), "r".to_owned(), uid.to_owned());
    let report = Report { member: member.clone(), rollout, rollout_uid, run: 1, on_behalf_of: None, status };
    post(replica, &member, "/v1/reports", &Reports { reports: vec![report] }).await
}

fn receives_assignments(replica: &TestReplica, member: &str) -> bool {
    let facts = replica.caches.member_facts();
    facts[member].uploaded && facts[member].reachable != Reachability::Unreachable
}

#[tokio::test(flavor = "multi_thread")]
async fn report_without_an_assignment_is_not_evidence_of_a_rewind() {
    let replica = replica_with_members(&["m1"]).await;
    assert_eq!(report(&replica, "m1", "unknown", EPOCH + 7, 1).await, 204);
    assert_eq!((replica.caches.epoch_reported_by_members(EPOCH), receives_assignments(&replica, "m1")), (None, true));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_41_implausible_epoch_is_rejected_and_counted_per_member() {
    let replica = replica_with_members(&["m1"]).await;
    assert_eq!(report(&replica, "m1", "u", i64::MAX, 1).await, 422);
    let implausible_fence = Fence { epoch: i64::MAX, generation: 1 };
    let upload =
        Upload { member: "m1".to_owned(), highest_fence: implausible_fence, assignments: Vec::new(), complete: true };
    assert_eq!(post(&replica, "m1", "/v1/uploads", &upload).await, 422);
    let metrics = replica.metrics.encode().unwrap();
    assert!(metrics.contains("clusterrollout_controller_epochs_rejected_total{member=\"m1\"} 2"), "{metrics}");
    assert_eq!((replica.caches.epoch_reported_by_members(EPOCH), receives_assignments(&replica, "m1")), (None, true));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_41_one_member_ahead_holds_itself_and_two_hold_all() {
    let replica = replica_with_members(&["m1", "m2", "m3"]).await;
    for generation in [1_000_000, 1_000_001] {
        assert_eq!(report(&replica, "m1", "u", EPOCH + 9, generation).await, 204);
    }
    assert_eq!(replica.caches.epoch_reported_by_members(EPOCH), None, "repeated reports from one member count once");
    assert_eq!(["m1", "m2", "m3"].map(|member| receives_assignments(&replica, member)), [false, true, true]);
    report(&replica, "m2", "u", EPOCH, 1_000_000).await;
    assert_eq!(
        replica.caches.epoch_reported_by_members(EPOCH),
        Some(EPOCH),
        "an epoch reported by only one member is not used"
    );
    replica.write(vec![put(keys::EPOCH.to_owned(), &(EPOCH + 1)).unwrap()]).await;
    assert_eq!(replica.caches.epoch_reported_by_members(EPOCH + 1), None, "a new epoch clears the evidence of both");
    assert!(receives_assignments(&replica, "m1"));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn single_member_fleet_needs_no_confirmation() {
    let replica = replica_with_members(&["m1"]).await;
    report(&replica, "m1", "u", EPOCH, 1_000_000).await;
    assert_eq!(replica.caches.epoch_reported_by_members(EPOCH), Some(EPOCH));
    replica.close().await;
}
