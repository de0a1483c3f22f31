//! Tests for store recovery: which members it waits for and which runs it adopts.

use futures::FutureExt as _;
use rollout_core::Timestamp;
use serde_json::json;

use super::*;
use crate::cache::mirror::build_assignment;
use crate::common::records::{ReachabilityRecord, RecoveryCause};
use crate::reconciler::iteration_test::{driver, leader_replica, reconcile_until_idle, unavailable_hub};
use crate::testing::environment::{caches, commit, with_timeout};
use crate::testing::objects::{EPOCH, MEMBERS, checkout};
use crate::testing::replica::{DEPOSED_FENCE, TestReplica};

const OPEN: RecoveryRecord =
    RecoveryRecord { epoch: EPOCH, cause: RecoveryCause::Rebuilt, at: Timestamp::from_millis(1), open: true };

/// Returns a rebuilt store to which all members have uploaded their assignments.
async fn rebuilt_replica() -> TestReplica {
    let replica = leader_replica(&json!({})).await;
    replica.put(keys::RECOVERY, &OPEN).await;
    for member in MEMBERS {
        replica.put(keys::upload_complete(member), &EPOCH).await;
    }
    replica
}

#[tokio::test]
async fn rule_42_recovery_waits_for_upload_in_this_epoch_unless_unreachable() {
    let reach = |reachable| {
        put(
            keys::reachability("m1"),
            &ReachabilityRecord {
                reachable,
                since: Timestamp::from_millis(1),
                last_seen: Some(Timestamp::from_millis(1)),
            },
        )
    };
    for (record, waits) in [
        (put(keys::upload_complete("m1"), &EPOCH), false),
        (put(keys::upload_complete("m1"), &(EPOCH - 1)), true),
        (reach(true), true),
        (reach(false), false),
    ] {
        let (caches, record) = (caches(&["m1".to_owned()]), record.unwrap());
        commit(&caches, vec![put(keys::RECOVERY.to_owned(), &OPEN).unwrap(), record.clone()]);
        assert_eq!(wait_for_uploads(&caches).now_or_never().is_none(), waits, "{record:?}");
    }
}

#[tokio::test]
async fn rule_42_recovery_waits_for_hub_list_in_this_term() {
    let caches = caches(&[]);
    caches.begin_term();
    assert!(wait_for_uploads(&caches).now_or_never().is_none());
    caches.hub.update(|hub| hub.populate(Vec::new(), &[]));
    assert!(wait_for_uploads(&caches).now_or_never().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_42_run_is_adopted_and_held_before_new_rollout_claims_members() {
    let lost = leader_replica(&json!({})).await;
    reconcile_until_idle(&lost).await;
    let status = lost.context.caches.summary("u", &lost.context.caches.member_facts()).unwrap().status;
    let mut assignment = lost.context.caches.mirror.read().assignments_by_rollout("u")["m1"].clone();
    assignment.fence.epoch = EPOCH - 1;
    lost.close().await;

    let replica = rebuilt_replica().await;
    let rival = checkout(&json!({"metadata": {"name": "rival", "uid": "a"}}));
    replica.set_rollouts(vec![rival, checkout(&json!({"status": status}))]);
    replica.put(keys::uploaded_assignment("m1", "checkout"), &build_assignment(&assignment)).await;
    assert!(with_timeout(Box::pin(driver(&replica).recover())).await.is_none());
    let mirror = replica.caches.mirror.read().clone();
    assert_eq!(mirror.recovery, Some(RecoveryRecord { open: false, ..OPEN }));
    assert!(mirror.rollout("u").unwrap().state.header.rebuilt_at.is_some());
    assert!(mirror.uploads("u").is_empty());
    assert_eq!((mirror.rollout("a"), &mirror.rewind_evidence), (None, &None));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deposed_leader_cannot_adopt_or_finish_recovery() {
    let replica = rebuilt_replica().await;
    let before = replica.revision().await;
    for run in [0, 5] {
        replica.set_rollouts(vec![checkout(&json!({"status": {"run": run}}))]);
        let stop_reason =
            with_timeout(Box::pin(Driver::new(&replica.context, unavailable_hub(), DEPOSED_FENCE, EPOCH).recover()))
                .await;
        assert!(matches!(stop_reason, Some(StopReason::Fenced)), "run {run}");
    }
    assert_eq!(replica.revision().await, before);
    replica.close().await;
}
