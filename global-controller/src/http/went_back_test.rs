use crds::{Report, Reports, RolloutAssignmentStatus, Upload};
use rollout_core::Reachability;
use serde::Serialize;
use serde_json::json;

use super::*;
use crate::test_objects::{assigned, set};
use crate::test_replica::Replica;

/// The store's epoch: some time in 2026.
const EPOCH: i64 = 1_767_225_600;

/// A store of this epoch that has told each of these members something about rollout "r" of uid "u".
async fn fleet(members: &[&str]) -> Replica {
    let replica = Replica::mirrored().await;
    let mut then = vec![put(keys::EPOCH.to_owned(), &EPOCH).unwrap()];
    for member in members {
        let spec = set(assigned(member, "r", "u"), "fence.epoch", EPOCH);
        then.push(put(keys::assignment(member, "r"), &spec).unwrap());
        replica.pictures.change_hub(|hub| hub.add_member(member));
    }
    replica.write(then).await;
    replica
}

async fn post<T: Serialize>(replica: &Replica, member: &str, path: &str, body: &T) -> u16 {
    let status = replica.hear(member, path, &json!(body)).await;
    replica.catch_up().await;
    status
}

/// The member reports about a rollout of this uid, under this fence.
async fn report(replica: &Replica, member: &str, uid: &str, fence: (i64, i64)) -> u16 {
    let fence = Fence { epoch: fence.0, generation: fence.1 };
    let status = RolloutAssignmentStatus { fence, ..RolloutAssignmentStatus::default() };
    let (member, rollout, rollout_uid) = (member.to_owned(), "r".to_owned(), uid.to_owned());
    let report = Report { member: member.clone(), rollout, rollout_uid, run: 1, stands_for: None, status };
    post(replica, &member, "/v1/reports", &Reports { reports: vec![report] }).await
}

fn is_told(replica: &Replica, member: &str) -> bool {
    let facts = replica.pictures.member_facts();
    facts[member].uploaded && facts[member].reachable != Reachability::Unreachable
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_about_what_was_never_assigned_says_nothing_of_the_store() {
    let replica = fleet(&["m1"]).await;
    assert_eq!(report(&replica, "m1", "made up", (EPOCH + 7, 1)).await, 204);
    assert_eq!((replica.pictures.told_epoch(EPOCH), is_told(&replica, "m1")), (None, true));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_an_epoch_that_can_not_be_is_refused_with_the_members_name() {
    let replica = fleet(&["m1"]).await;
    assert_eq!(report(&replica, "m1", "u", (i64::MAX, 1)).await, 422);
    let seen = Fence { epoch: i64::MAX, generation: 1 };
    let upload = Upload { member: "m1".to_owned(), seen, assignments: Vec::new(), complete: true };
    assert_eq!(post(&replica, "m1", "/v1/uploads", &upload).await, 422);
    let figures = replica.metrics.encode().unwrap();
    assert!(figures.contains("rollout_controller_epochs_refused_total{member=\"m1\"} 2"), "{figures}");
    assert_eq!((replica.pictures.told_epoch(EPOCH), is_told(&replica, "m1")), (None, true));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_one_members_word_stops_that_member_and_a_second_ones_all() {
    let replica = fleet(&["m1", "m2", "m3"]).await;
    for generation in [1_000_000, 1_000_001] {
        assert_eq!(report(&replica, "m1", "u", (EPOCH + 9, generation)).await, 204);
    }
    assert_eq!(replica.pictures.told_epoch(EPOCH), None, "one that says it twice is one");
    assert_eq!(["m1", "m2", "m3"].map(|member| is_told(&replica, member)), [false, true, true]);
    report(&replica, "m2", "u", (EPOCH, 1_000_000)).await;
    assert_eq!(replica.pictures.told_epoch(EPOCH), Some(EPOCH), "no epoch that one alone tells of");
    replica.write(vec![put(keys::EPOCH.to_owned(), &(EPOCH + 1)).unwrap()]).await;
    assert_eq!(replica.pictures.told_epoch(EPOCH + 1), None, "a new epoch answers both");
    assert!(is_told(&replica, "m1"));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_member_of_a_hub_needs_no_second_one() {
    let replica = fleet(&["m1"]).await;
    report(&replica, "m1", "u", (EPOCH, 1_000_000)).await;
    assert_eq!(replica.pictures.told_epoch(EPOCH), Some(EPOCH));
    replica.close().await;
}
