//! Tests of member uploads to a real store during recovery.

use std::time::Duration;

use rollout_core::Timestamp;
use serde_json::{Value, json};
use store::Op;
use tokio::time::Instant;

use super::uploads::validate;
use crate::common::keys;
use crate::common::records::{RecoveryCause, RecoveryRecord, put};
use crate::server::agent::rate_limit::WriteKind;
use crate::testing::objects::{EPOCH, assignment_spec, set};
use crate::testing::replica::TestReplica;
use crate::testing::requests::rollout;

fn start_recovery_operations(epoch: i64) -> Vec<Op> {
    vec![
        put(
            keys::RECOVERY.to_owned(),
            &RecoveryRecord { epoch, cause: RecoveryCause::Rebuilt, at: Timestamp::EPOCH, open: true },
        )
        .unwrap(),
    ]
}

/// Returns the assignment of rollout "r" as the member stores it.
fn member_assignment(member: &str) -> Value {
    json!(crds::RolloutAssignment::new("r", serde_json::from_value(assignment_spec(member, "r", "u")).unwrap()))
}

async fn upload(replica: &TestReplica, member: &str, assignments: &[Value], complete: bool) -> u16 {
    let highest_fence = json!({"epoch": EPOCH - 1, "generation": 900});
    let body =
        json!({"member": member, "highestFence": highest_fence, "assignments": assignments, "complete": complete});
    replica.post_as(member, "/v1/uploads", &body).await
}

async fn stored_upload(replica: &TestReplica, member: &str) -> Option<Value> {
    replica.stored_value(&keys::uploaded_assignment(member, "r")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_42_upload_completes_with_its_last_part_and_once_per_epoch() {
    let replica = TestReplica::with_records(start_recovery_operations(EPOCH)).await;
    let marker = keys::upload_complete("m1");
    assert_eq!(upload(&replica, "m1", &[member_assignment("m1")], false).await, 204);
    assert_eq!(
        (stored_upload(&replica, "m1").await, replica.stored_value(&marker).await),
        (Some(member_assignment("m1")), None)
    );
    assert_eq!(upload(&replica, "m1", &[], true).await, 204);
    assert_eq!(replica.stored_value(&marker).await.unwrap(), EPOCH);

    replica.write(vec![Op::Delete { key: keys::uploaded_assignment("m1", "r") }]).await;
    assert_eq!(upload(&replica, "m1", &[member_assignment("m1")], true).await, 204);
    assert_eq!(stored_upload(&replica, "m1").await, None, "an adopted assignment must not be written again");

    replica.write(start_recovery_operations(EPOCH + 1)).await;
    assert_eq!(upload(&replica, "m1", &[member_assignment("m1")], true).await, 204);
    assert_eq!(stored_upload(&replica, "m1").await, Some(member_assignment("m1")));
    assert_eq!(replica.stored_value(&marker).await.unwrap(), EPOCH + 1);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_does_not_replace_an_assignment_of_the_current_epoch() {
    let replica = TestReplica::with_records(start_recovery_operations(EPOCH)).await;
    replica.put(keys::assignment("m1", "r"), &assignment_spec("m1", "r", "u")).await;
    assert_eq!(upload(&replica, "m1", &[member_assignment("m1")], true).await, 204);
    assert_eq!(stored_upload(&replica, "m1").await, None);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_are_ignored_outside_of_recovery() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let before = replica.key_revisions().await;
    assert_eq!(upload(&replica, "m1", &[member_assignment("m1")], true).await, 204);
    assert_eq!(replica.key_revisions().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_keeps_previous_state_and_status_but_drops_objects_and_metadata() {
    let replica = TestReplica::with_records(start_recovery_operations(EPOCH)).await;
    let expected =
        set(member_assignment("m1"), "spec.previous", json!({"uid": "w", "images": {"app": "v1"}, "healthy": true}));
    let expected = set(set(expected, "spec.manifests.hash", "7b"), "status.outcome", "Healthy");
    let sent = set(expected.clone(), "spec.manifests.objects", json!([{"kind": "ConfigMap"}]));
    assert_eq!(upload(&replica, "m1", &[set(sent, "metadata.annotations.a", "b")], true).await, 204);
    let stored = stored_upload(&replica, "m1").await.unwrap();
    assert_eq!((&stored["spec"], &stored["metadata"]), (&expected["spec"], &expected["metadata"]));
    assert_eq!(stored["status"]["outcome"], "Healthy");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_50_only_the_hub_uploads_for_another_member() {
    let replica = TestReplica::with_records(start_recovery_operations(EPOCH)).await;
    let delegated = |sender| {
        set(member_assignment(sender), "spec.onBehalfOf", json!({"member": "m2", "rollout": "r", "name": "a"}))
    };
    let before = replica.key_revisions().await;
    for foreign in [member_assignment("m2"), delegated("m1")] {
        assert_eq!(upload(&replica, "m1", &[member_assignment("m1"), foreign], true).await, 403);
    }
    assert_eq!(replica.key_revisions().await, before);
    assert_eq!(upload(&replica, "hub", &[delegated("hub")], true).await, 204);
    assert_eq!(stored_upload(&replica, "m2").await.unwrap()["spec"]["member"], "m2");
    assert_eq!(
        replica.stored_value(&keys::upload_complete("m2")).await,
        None,
        "the member's own agent may have more to upload"
    );
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_upload_is_not_marked_complete() {
    let replica = TestReplica::with_records(start_recovery_operations(EPOCH)).await;
    replica.add_rollout(set(rollout(), "status.run", 5));
    let with_run = |run: i64| [set(member_assignment("m1"), "spec.rollout.run", run)];
    assert_eq!(upload(&replica, "m1", &with_run(1_005), false).await, 204);
    let before = replica.key_revisions().await;
    assert_eq!(upload(&replica, "m1", &with_run(1_006), true).await, 422, "too far ahead of the hub");
    assert_eq!(upload(&replica, "m1", &vec![member_assignment("m1"); 9], true).await, 422);
    assert_eq!(upload(&replica, "m1", &[set(member_assignment("m1"), "metadata.name", "other")], true).await, 422);
    replica.budgets.spend("m1", WriteKind::Report, Instant::now() + Duration::from_hours(1)).unwrap();
    assert_eq!(upload(&replica, "m1", &with_run(5), true).await, 429);
    assert_eq!(replica.key_revisions().await, before);
    replica.close().await;
    assert_eq!(upload(&replica, "m2", &[], true).await, 503);
}

#[test]
fn rule_45_uploaded_strings_are_length_limited() {
    let limits = [
        ("spec.rollout.uid", 64),
        ("spec.revision", 64),
        ("spec.expectedHash", 64),
        ("spec.workload.namespace", 63),
        ("spec.workload.name", 253),
        ("spec.workload.images.app", 512),
        ("spec.manifests.hash", 64),
        ("spec.previous.uid", 64),
        ("spec.previous.snapshot", 64),
        ("spec.previous.images.app", 512),
        ("spec.onBehalfOf.name", 253),
        ("status.message", 1024),
    ];
    let valid = set(member_assignment("m1"), "spec.previous", json!({"uid": "w", "images": {}, "healthy": true}));
    let valid = set(valid, "spec.workload", rollout()["spec"]["workload"].clone());
    let valid = set(valid, "spec.onBehalfOf", json!({"member": "m1", "rollout": "checkout", "name": "checkout"}));
    let fits = |path: &str, bytes: usize| {
        validate(&serde_json::from_value(set(valid.clone(), path, "x".repeat(bytes))).unwrap()).is_ok()
    };
    let unenforced_limits = limits.into_iter().filter(|(path, max)| !fits(path, *max) || fits(path, max + 1));
    assert_eq!(unenforced_limits.map(|(path, _)| path).collect::<Vec<_>>(), [""; 0]);
    for (count, chars, fits) in [(32, 1024, true), (33, 1, false), (1, 1025, false)] {
        let checks = vec![json!({"apiVersion": "v1", "current": "x".repeat(chars)}); count];
        let upload = set(valid.clone(), "spec.manifests", json!({"hash": "h", "healthCheckExprs": checks}));
        assert_eq!(validate(&serde_json::from_value(upload).unwrap()).is_ok(), fits, "{count} of {chars}");
    }
}
