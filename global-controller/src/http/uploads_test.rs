//! Uploads of members into a real store that has to learn anew.

use std::time::Duration;

use federated_store::Op;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::test_calls::rollout;
use super::uploads::check;
use crate::budgets::Write;
use crate::records::{Cause, RecoveryRecord, put};
use crate::test_objects::{EPOCH, assigned, set};
use crate::test_replica::Replica;
use crate::{keys, mirror};

fn recovery(epoch: i64) -> Vec<Op> {
    vec![put(keys::RECOVERY.to_owned(), &RecoveryRecord { epoch, cause: Cause::Rebuilt, at: 0, open: true }).unwrap()]
}

/// The assignment of rollout "r" as a member has it.
fn held(member: &str) -> Value {
    json!(mirror::assignment("r", serde_json::from_value(assigned(member, "r", "u")).unwrap()))
}

async fn upload(replica: &Replica, member: &str, assignments: &[Value], complete: bool) -> u16 {
    let seen = json!({"epoch": EPOCH - 1, "generation": 900});
    let body = json!({"member": member, "seen": seen, "assignments": assignments, "complete": complete});
    replica.hear(member, "/v1/uploads", &body).await
}

async fn uploaded(replica: &Replica, member: &str) -> Option<Value> {
    replica.stored(&keys::uploaded_assignment(member, "r")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_42_a_member_is_waited_for_until_its_last_part_and_heard_once_in_each_epoch() {
    let replica = Replica::with(recovery(EPOCH)).await;
    let mark = keys::upload_complete("m1");
    assert_eq!(upload(&replica, "m1", &[held("m1")], false).await, 204);
    assert_eq!((uploaded(&replica, "m1").await, replica.stored(&mark).await), (Some(held("m1")), None));
    assert_eq!(upload(&replica, "m1", &[], true).await, 204);
    assert_eq!(replica.stored(&mark).await.unwrap(), EPOCH);

    replica.write(vec![Op::Delete { key: keys::uploaded_assignment("m1", "r") }]).await;
    assert_eq!(upload(&replica, "m1", &[held("m1")], true).await, 204);
    assert_eq!(uploaded(&replica, "m1").await, None, "it was taken up, and must not come again");

    replica.write(recovery(EPOCH + 1)).await;
    assert_eq!(upload(&replica, "m1", &[held("m1")], true).await, 204);
    assert_eq!(uploaded(&replica, "m1").await, Some(held("m1")));
    assert_eq!(replica.stored(&mark).await.unwrap(), EPOCH + 1);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_has_lost_nothing_takes_no_assignments_from_members() {
    let replica = Replica::with(Vec::new()).await;
    let before = replica.written().await;
    assert_eq!(upload(&replica, "m1", &[held("m1")], true).await, 204);
    assert_eq!(replica.written().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_keeps_the_way_back_and_the_status_and_neither_objects_nor_metadata() {
    let replica = Replica::with(recovery(EPOCH)).await;
    let kept = set(held("m1"), "spec.previous", json!({"uid": "w", "images": {"app": "v1"}, "healthy": true}));
    let kept = set(set(kept, "spec.manifests.hash", "7b"), "status.outcome", "Healthy");
    let sent = set(kept.clone(), "spec.manifests.objects", json!([{"kind": "ConfigMap"}]));
    assert_eq!(upload(&replica, "m1", &[set(sent, "metadata.annotations.a", "b")], true).await, 204);
    let stored = uploaded(&replica, "m1").await.unwrap();
    assert_eq!((&stored["spec"], &stored["metadata"]), (&kept["spec"], &kept["metadata"]));
    assert_eq!(stored["status"]["outcome"], "Healthy");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_50_nobody_but_the_hub_uploads_for_another_member() {
    let replica = Replica::with(recovery(EPOCH)).await;
    let standing = |speaker| set(held(speaker), "spec.standsFor", json!({"member": "m2", "rollout": "r", "name": "a"}));
    let before = replica.written().await;
    for foreign in [held("m2"), standing("m1")] {
        assert_eq!(upload(&replica, "m1", &[held("m1"), foreign], true).await, 403);
    }
    assert_eq!(replica.written().await, before);
    assert_eq!(upload(&replica, "hub", &[standing("hub")], true).await, 204);
    assert_eq!(uploaded(&replica, "m2").await.unwrap()["spec"]["member"], "m2");
    assert_eq!(replica.stored(&keys::upload_complete("m2")).await, None, "its own agent may have more to tell");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_upload_is_refused_is_still_waited_for() {
    let replica = Replica::with(recovery(EPOCH)).await;
    replica.show(set(rollout(), "status.run", 5));
    let of_run = |run: i64| [set(held("m1"), "spec.rollout.run", run)];
    assert_eq!(upload(&replica, "m1", &of_run(1_005), false).await, 204);
    let before = replica.written().await;
    assert_eq!(upload(&replica, "m1", &of_run(1_006), true).await, 422, "too far ahead of the hub");
    assert_eq!(upload(&replica, "m1", &vec![held("m1"); 9], true).await, 422);
    assert_eq!(upload(&replica, "m1", &[set(held("m1"), "metadata.name", "other")], true).await, 422);
    replica.budgets.spend("m1", Write::Report, Instant::now() + Duration::from_hours(1)).unwrap();
    assert_eq!(upload(&replica, "m1", &of_run(5), true).await, 429);
    assert_eq!(replica.written().await, before);
    replica.close().await;
    assert_eq!(upload(&replica, "m2", &[], true).await, 503);
}

#[test]
fn semantics_45_the_texts_of_an_upload_that_come_back_in_decisions_have_a_maximum() {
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
        ("spec.standsFor.name", 253),
        ("status.message", 1024),
    ];
    let sound = set(held("m1"), "spec.previous", json!({"uid": "w", "images": {}, "healthy": true}));
    let sound = set(sound, "spec.workload", rollout()["spec"]["workload"].clone());
    let sound = set(sound, "spec.standsFor", json!({"member": "m1", "rollout": "checkout", "name": "checkout"}));
    let fits = |path: &str, bytes: usize| {
        check(&serde_json::from_value(set(sound.clone(), path, "x".repeat(bytes))).unwrap()).is_ok()
    };
    let wrong = limits.into_iter().filter(|(path, most)| !fits(path, *most) || fits(path, most + 1));
    assert_eq!(wrong.map(|(path, _)| path).collect::<Vec<_>>(), [""; 0]);
    for (count, chars, fits) in [(32, 1024, true), (33, 1, false), (1, 1025, false)] {
        let checks = vec![json!({"apiVersion": "v1", "current": "x".repeat(chars)}); count];
        let upload = set(sound.clone(), "spec.manifests", json!({"hash": "h", "healthCheckExprs": checks}));
        assert_eq!(check(&serde_json::from_value(upload).unwrap()).is_ok(), fits, "{count} of {chars}");
    }
}
