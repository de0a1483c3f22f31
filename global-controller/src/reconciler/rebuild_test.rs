//! Tests for the hold of a rollout with an unreadable record, and for each way out of it.

use std::sync::Arc;

use crds::RECORD_FORMAT;
use crds::{ClusterScopeRolloutStatus, Intent, Reason};
use rollout_core::{RunPhase, Timestamp};
use serde_json::{Value, json};

use super::*;
use crate::cache::mirror;
use crate::common::records::{RecoveryCause, RecoveryRecord};
use crate::reconciler::consistency;
use crate::reconciler::iteration_test::{driver, leader_replica, reconcile_until_idle};
use crate::reconciler::tests::report;
use crate::testing::objects::{EPOCH, MEMBERS, action, checkout, merge};
use crate::testing::replica::TestReplica;

/// Returns a merge patch with which `checkout` awaits an approval after its first member.
fn with_approval(patch: &Value) -> Value {
    let strategy = json!({"canary": {"steps": [{"setWeight": 50, "approval": "Required"}]}});
    let mut object = json!({"spec": {"rolloutStrategy": strategy, "analysis": {"timerOnly": true}}});
    merge(&mut object, patch);
    object
}

/// Decides and reports until nothing changes.
async fn settle(replica: &TestReplica) {
    let mut revision = 0;
    while std::mem::replace(&mut revision, replica.revision().await) != revision {
        reconcile_until_idle(replica).await;
        let mirror = replica.caches.mirror.read().clone();
        let reports = mirror.reports_by_rollout("u");
        for (member, spec) in mirror.assignments_by_rollout("u").iter() {
            if reports.get(member).is_none_or(|previous| previous.fence != spec.fence) {
                replica.put(keys::report(member, "checkout"), &report(spec, reports.get(member))).await;
            }
        }
    }
    assert_eq!(replica.metrics.invariant_violations.get(), 0);
}

fn status(replica: &TestReplica) -> ClusterScopeRolloutStatus {
    replica.caches.summary("u", &replica.caches.member_facts()).unwrap().status
}

fn reason(replica: &TestReplica) -> Reason {
    status(replica).waiting_on.unwrap().reason
}

/// Returns a replica on which `m1` has gone from v1 to v2, and the published status of that run.
async fn replica_with_canary() -> (TestReplica, ClusterScopeRolloutStatus) {
    let replica = leader_replica(&with_approval(&json!({}))).await;
    let recovery = RecoveryRecord { epoch: EPOCH, cause: RecoveryCause::Rebuilt, at: Timestamp::EPOCH, open: false };
    replica.put(keys::RECOVERY, &recovery).await;
    for member in MEMBERS {
        replica.put(keys::upload_complete(member), &EPOCH).await;
    }
    settle(&replica).await;
    assert_eq!(reason(&replica), Reason::Approval);
    let status = status(&replica);
    replica.set_rollouts(vec![checkout(&with_approval(&json!({"status": status})))]);
    (replica, status)
}

async fn damage(replica: &TestReplica, key: &str) {
    replica.write(vec![Op::Put { key: key.to_owned(), value: "{damaged".into() }]).await;
}

/// Loads the mirror again, as a restart does.
async fn reload(replica: &mut TestReplica) {
    replica.freeze_mirror().await;
    replica.caches.mirror.replace(Mirror::default());
    tokio::spawn(mirror::follow(Arc::clone(&replica.caches.mirror), replica.store.clone()));
    replica.catch_up().await;
}

fn submit(replica: &TestReplica, kind: &str, uid: &str, status: &ClusterScopeRolloutStatus) {
    let now = crate::common::clock::now().to_time();
    let metadata = json!({"name": uid, "uid": uid, "creationTimestamp": now});
    let patch = json!({"metadata": metadata, "spec": {"revision": status.revision}});
    replica.caches.hub.update(|hub| hub.put(action(kind, &patch)));
}

async fn assert_consistent(replica: &TestReplica) {
    let found = consistency::check(&replica.caches, &replica.store, &replica.metrics).await.unwrap();
    assert_eq!(found.faults, []);
    assert_eq!(replica.caches.mirror.read().count_unreadable(), Ok(0));
    assert!(!replica.caches.mirror.read().needs_new_epoch(), "a new epoch would hold all rollouts");
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_record_holds_its_rollout_until_an_abort_restores_the_previous_state() {
    let records = ["header", "plan", "history", "payloads/", "members/m1"].map(|name| format!("rollouts/u/{name}"));
    for prefix in records.into_iter().chain([keys::claims("u"), keys::assignment("m1", "checkout")]) {
        for is_reloaded in [false, true] {
            let (mut replica, published) = replica_with_canary().await;
            let key = replica.keys(&prefix).await.remove(0);
            let on_member = build_assignment(replica.caches.mirror.read().assignment("m1", "checkout").unwrap());
            damage(&replica, &key).await;
            if is_reloaded {
                reload(&mut replica).await;
            }
            let revision = replica.revision().await;
            settle(&replica).await;
            assert_eq!(replica.revision().await, revision, "{key}");
            assert_eq!(reason(&replica), Reason::RecordsUnreadable, "{key}");
            assert_eq!(status(&replica).checkpoint, published.checkpoint, "{key}");

            submit(&replica, "Abort", "a", &published);
            settle(&replica).await;
            if !replica.caches.mirror.read().has_uploaded("m1") {
                assert_eq!(reason(&replica), Reason::RollbackIncomplete, "{key}");
                replica.put(keys::uploaded_assignment("m1", "checkout"), &on_member).await;
                replica.put(keys::upload_complete("m1"), &EPOCH).await;
                settle(&replica).await;
            }
            let mirror = replica.caches.mirror.read().clone();
            let assignment = mirror.assignment("m1", "checkout").unwrap();
            assert_eq!((assignment.intent, assignment.images()["app"].as_str()), (Intent::Rollback, "v1"), "{key}");
            assert_eq!(mirror.rollout("u").unwrap().state.run().unwrap().phase, RunPhase::RolledBack, "{key}");
            assert_consistent(&replica).await;
            replica.close().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn first_resume_rebuilds_the_records_and_the_second_continues_the_run() {
    let (replica, published) = replica_with_canary().await;
    damage(&replica, &keys::header("u")).await;
    for (uid, expected) in [("a", Reason::StoreRebuilt), ("b", Reason::Approval)] {
        submit(&replica, "Resume", uid, &published);
        settle(&replica).await;
        assert_eq!(reason(&replica), expected);
    }
    assert_consistent(&replica).await;
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_rollout_releases_its_finalizer_and_its_claims_without_an_action() {
    for is_gone in [false, true] {
        let (mut replica, published) = replica_with_canary().await;
        damage(&replica, &keys::header("u")).await;
        reload(&mut replica).await;
        let deleted = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}, "status": published});
        replica.set_rollouts(if is_gone { Vec::new() } else { vec![checkout(&with_approval(&deleted))] });
        settle(&replica).await;
        let mirror = replica.caches.mirror.read().clone();
        assert!(mirror.rollout("u").unwrap().state.header.finalizer_released, "{is_gone}");
        assert_eq!(mirror.assignment("m1", "checkout").unwrap().intent, Intent::Withdraw);
        assert_eq!(replica.keys("claims/").await, [""; 0]);
        // An ordinary deletion rolls the member back, so it has no previous state left (rule 34).
        assert_eq!(replica.keys("retained/").await, Vec::from_iter(is_gone.then(|| keys::retained("u", "m1"))));
        replica.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_rollout_cannot_take_the_objects_of_unreadable_claims() {
    let (replica, _) = replica_with_canary().await;
    damage(&replica, &keys::claims("u")).await;
    let metadata = json!({"name": "rival", "uid": "r", "creationTimestamp": "2026-01-01T00:00:00Z"});
    replica.add_rollout(json!(checkout(&json!({"metadata": metadata}))));
    driver(&replica).reconcile("r", &replica.caches.member_facts()).await;
    assert_eq!(replica.keys("claims/").await, [keys::claims("u")]);
    let rival = replica.caches.summary("r", &replica.caches.member_facts()).unwrap().status;
    assert_eq!(rival.waiting_on.unwrap().reason, Reason::Conflicted);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn checkpoint_of_a_newer_format_is_kept_until_a_resume() {
    let (replica, mut published) = replica_with_canary().await;
    published.checkpoint = json!({"format": RECORD_FORMAT + 1, "runs": "unknown"}).to_string();
    replica.set_rollouts(vec![checkout(&with_approval(&json!({"status": published})))]);
    let revision = replica.revision().await;
    settle(&replica).await;
    assert_eq!((replica.revision().await, reason(&replica)), (revision, Reason::RecordsUnreadable));
    assert_eq!(status(&replica).checkpoint, published.checkpoint);

    submit(&replica, "Resume", "a", &published);
    settle(&replica).await;
    assert_eq!(reason(&replica), Reason::StoreRebuilt);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_hub_record_holds_rollouts_until_the_hub_is_accepted() {
    let (replica, published) = replica_with_canary().await;
    damage(&replica, keys::HUB).await;
    assert_eq!(reason(&replica), Reason::HubRestored);
    submit(&replica, "AcceptHub", "a", &published);
    settle(&replica).await;
    assert_eq!(reason(&replica), Reason::Approval);
    assert_consistent(&replica).await;
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn discard_deletes_only_unreadable_records_that_hold_no_rollout() {
    let (replica, _) = replica_with_canary().await;
    let orphans = [keys::assignment("m1", "gone"), keys::retained("gone", "m1")];
    for key in orphans.iter().chain([&keys::member("u", "m1")]) {
        damage(&replica, key).await;
    }
    let mut expected = replica.keys("").await;
    expected.retain(|key| !orphans.contains(key));
    let request = crate::testing::requests::TestRequest::post("/v1/discard", &json!(""));
    assert_eq!(request.send(&replica.routes(mtls::Role::Replica, "c")).await.status, 200);
    assert_eq!(replica.keys("").await, expected);
    replica.close().await;
}
