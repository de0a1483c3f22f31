//! Tests of writing reports to a real store, including with a lagging mirror.

use std::time::Duration;

use crds::WorkloadObservation;
use serde_json::{Value, json};
use store::Op;
use tokio::time::Instant;

use super::reports::validate;
use crate::common::keys;
use crate::common::records::put;
use crate::server::agent::rate_limit::WriteKind;
use crate::testing::objects::{EPOCH, assignment_spec, set};
use crate::testing::replica::TestReplica;

fn assignment(member: &str) -> Op {
    put(keys::assignment(member, "r"), &assignment_spec(member, "r", "u")).unwrap()
}

fn report(member: &str, sequence: i64) -> Value {
    let status = json!({"fence": {"epoch": EPOCH, "generation": 1}, "sequence": sequence});
    json!({"member": member, "rollout": "r", "rolloutUid": "u", "run": 1, "status": status})
}

fn on_behalf_of(member: &str) -> Value {
    json!({"member": member, "rollout": "r", "name": "{{cluster}}-app"})
}

/// Sends a report with the certificate of the member that the report names.
async fn send(replica: &TestReplica, report: &Value) -> u16 {
    replica.post_as(report["member"].as_str().unwrap(), "/v1/reports", &json!({"reports": [report]})).await
}

/// Returns the sequence number of the member's stored report.
async fn sequence(replica: &TestReplica, member: &str) -> Option<i64> {
    replica.stored_value(&keys::report(member, "r")).await?["status"]["sequence"].as_i64()
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_replica_keeps_the_newest_report() {
    let existing = put(keys::report("m2", "r"), &report("m2", 1)).unwrap();
    let mut replica = TestReplica::with_records(vec![assignment("m1"), assignment("m2"), existing]).await;
    replica.freeze_mirror().await;
    for member in ["m1", "m2"] {
        for (sent, stored) in [(5, 5), (4, 5), (6, 6)] {
            assert_eq!(send(&replica, &report(member, sent)).await, 204);
            assert_eq!(sequence(&replica, member).await, Some(stored), "{member} sent {sent}");
        }
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_replaces_an_unreadable_one() {
    let damaged = put(keys::report("m1", "r"), &"damaged").unwrap();
    let replica = TestReplica::with_records(vec![assignment("m1"), damaged]).await;
    assert_eq!(replica.caches.mirror.read().count_unreadable(), Ok(1));
    assert_eq!(send(&replica, &report("m1", 1)).await, 204);
    replica.catch_up().await;
    assert_eq!((sequence(&replica, "m1").await, replica.caches.mirror.read().count_unreadable()), (Some(1), Ok(0)));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn newest_of_concurrent_reports_wins() {
    let replica = TestReplica::with_records(vec![assignment("m1")]).await;
    let reports = [2, 4, 1, 3].map(|sequence| report("m1", sequence));
    assert_eq!(replica.post_as("m1", "/v1/reports", &json!({"reports": reports})).await, 204);
    assert_eq!(sequence(&replica, "m1").await, Some(4));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_for_an_unmirrored_assignment_is_stored_and_not_treated_as_a_rewind() {
    let mut replica = TestReplica::with_records(vec![assignment("m2")]).await;
    replica.freeze_mirror().await;
    for member in ["m1", "m2"] {
        replica.write_without_waiting(assignment(member)).await;
        let issued_generation = replica.store.get(&keys::assignment(member, "r")).await.unwrap().unwrap().revision;
        assert_eq!(send(&replica, &set(report(member, 1), "status.fence.generation", issued_generation)).await, 204);
        assert_eq!(sequence(&replica, member).await, Some(1), "{member}");
        assert_eq!(replica.stored_value(&keys::ahead(member)).await, None);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_for_a_deleted_or_unknown_assignment_is_not_stored() {
    let mut replica = TestReplica::with_records(vec![assignment("m1"), assignment("m2")]).await;
    replica.freeze_mirror().await;
    replica.write_without_waiting(Op::Delete { key: keys::assignment("m1", "r") }).await;
    let before = replica.key_revisions().await;
    let for_other_uid = set(report("m2", 1), "rolloutUid", "earlier");
    for report in [report("m1", 1), for_other_uid, set(report("m1", 1), "rollout", "../m2/r")] {
        assert_eq!(send(&replica, &report).await, 204);
        assert_eq!(replica.key_revisions().await, before, "{report}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_with_an_unissued_fence_does_not_block_later_reports() {
    let replica = TestReplica::with_records(vec![assignment("m1")]).await;
    assert_eq!(send(&replica, &set(report("m1", 9), "status.fence.generation", i64::MAX)).await, 204);
    assert_eq!(send(&replica, &report("m1", 1)).await, 204);
    assert_eq!(sequence(&replica, "m1").await, Some(1));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_50_only_the_hub_reports_on_hub_objects_and_only_on_those() {
    let hub_assignment =
        put(keys::assignment("m1", "r"), &set(assignment_spec("m1", "r", "u"), "onBehalfOf", on_behalf_of("m1")))
            .unwrap();
    let replica = TestReplica::with_records(vec![hub_assignment, assignment("m2")]).await;
    let delegated = |sender: &str, member: &str| set(report(sender, 1), "onBehalfOf", on_behalf_of(member));
    let before = replica.key_revisions().await;
    for (report, status) in [
        (delegated("m2", "m1"), 403),
        (delegated("m1", "m1"), 403),
        (report("m1", 1), 204),
        (delegated("hub", "m2"), 204),
        (delegated("hub", "m1/r"), 422),
    ] {
        assert_eq!(send(&replica, &report).await, status, "{report}");
        assert_eq!(replica.key_revisions().await, before, "{report}");
    }
    assert_eq!(send(&replica, &delegated("hub", "m1")).await, 204);
    assert_eq!(sequence(&replica, "m1").await, Some(1));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unwritten_report_is_not_acknowledged() {
    let replica = TestReplica::with_records(vec![assignment("m1"), assignment("m2")]).await;
    assert_eq!(replica.post_as("m1", "/v1/reports", &json!({"reports": vec![report("m1", 1); 257]})).await, 422);
    assert_eq!(send(&replica, &set(report("m1", 1), "status.message", "x".repeat(1025))).await, 422);
    replica.budgets.spend("m1", WriteKind::Report, Instant::now() + Duration::from_hours(1)).unwrap();
    assert_eq!(send(&replica, &report("m1", 1)).await, 429);
    assert_eq!(sequence(&replica, "m1").await, None);
    replica.close().await;
    assert_eq!(send(&replica, &report("m2", 1)).await, 503);
    assert_eq!(send(&replica, &set(report("m2", 1), "rollout", "not-mirrored")).await, 503);
}

#[test]
fn rule_45_report_fields_are_limited_to_their_schema_maximum() {
    type Generator = fn(usize) -> Value;
    let bytes: Generator = |count| "x".repeat(count).into();
    let characters: Generator = |count| "€".repeat(count).into();
    let images: Generator = |count| (0..count).map(|number| (format!("c{number}"), "v1")).collect();
    let limits: [(&str, usize, Generator); 12] = [
        ("status.message", 1024, characters),
        ("status.rollbackRejection", 1024, characters),
        ("status.cause.message", 512, characters),
        ("status.appliedHash", 64, bytes),
        ("status.completedJobs", 1_000, |count| vec!["7a"; count].into()),
        ("status.completedJobs", 32, |count| vec!["x".repeat(count)].into()),
        ("status.workload.uid", 64, bytes),
        ("status.workload.snapshot", 64, bytes),
        ("status.workload.images", 64, images),
        ("status.workload.images", 16, |count| (0..count).map(|at| (format!("{at:02}"), "x".repeat(510))).collect()),
        ("status.workload.rewritten", 64, images),
        ("status.workload.rewritten.app", 512, bytes),
    ];
    let valid = set(report("m1", 1), "status.workload", json!(WorkloadObservation::default()));
    let valid = set(valid, "status.cause", json!({"message": "", "since": "2026-01-01T00:00:00Z"}));
    let fits =
        |path: &str, value: Value| validate(&serde_json::from_value(set(valid.clone(), path, value)).unwrap()).is_ok();
    let unenforced_limits =
        limits.into_iter().filter(|(path, max, fill)| !fits(path, fill(*max)) || fits(path, fill(max + 1)));
    assert_eq!(unenforced_limits.map(|(path, ..)| path).collect::<Vec<_>>(), [""; 0]);
}
