//! The recovery of a store: whom it waits for, and what it adopts.

use futures::FutureExt as _;
use serde_json::json;

use super::*;
use crate::driver::turn_test::{deciding, driver, settle};
use crate::records::{Cause, ReachRecord};
use crate::test_objects::{EPOCH, MEMBERS, checkout};
use crate::test_replica::{DEPOSED, Replica};
use crate::test_world::{commit, in_time, pictures};

const OPEN: RecoveryRecord = RecoveryRecord { epoch: EPOCH, cause: Cause::Rebuilt, at: 1, open: true };

/// A rebuilt store to which all members have told what they have.
async fn rebuilt() -> Replica {
    let replica = deciding(&json!({})).await;
    replica.put(keys::RECOVERY, &OPEN).await;
    for member in MEMBERS {
        replica.put(keys::upload_complete(member), &EPOCH).await;
    }
    replica
}

#[tokio::test]
async fn semantics_42_a_member_is_awaited_until_it_has_told_under_this_epoch_or_is_known_to_be_silent() {
    let reach = |reachable| put(keys::reach("m1"), &ReachRecord { reachable, since: 1, last_heard: 1 });
    for (record, waits) in [
        (put(keys::upload_complete("m1"), &EPOCH), false),
        (put(keys::upload_complete("m1"), &(EPOCH - 1)), true),
        (reach(true), true),
        (reach(false), false),
    ] {
        let (pictures, record) = (pictures(&["m1".to_owned()]), record.unwrap());
        commit(&pictures, vec![put(keys::RECOVERY.to_owned(), &OPEN).unwrap(), record.clone()]);
        assert_eq!(await_uploads(&pictures).now_or_never().is_none(), waits, "{record:?}");
    }
}

#[tokio::test]
async fn semantics_42_nothing_is_adopted_before_the_hub_was_listed_in_this_term() {
    let pictures = pictures(&[]);
    pictures.begin_term();
    assert!(await_uploads(&pictures).now_or_never().is_none());
    pictures.change_hub(|hub| hub.fill(Vec::new(), &[]));
    assert!(await_uploads(&pictures).now_or_never().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_42_a_run_is_adopted_and_holds_before_a_new_rollout_may_take_its_members() {
    let lost = deciding(&json!({})).await;
    settle(&lost).await;
    let status = lost.world.pictures.summary("u", &lost.world.pictures.member_facts()).status;
    let mut assignment = lost.world.pictures.mirror().assigned("u")["m1"].clone();
    assignment.spec.fence.epoch = EPOCH - 1;
    lost.close().await;

    let replica = rebuilt().await;
    let rival = checkout(&json!({"metadata": {"name": "rival", "uid": "a"}}));
    replica.list(vec![rival, checkout(&json!({"status": status}))]);
    replica.put(keys::uploaded_assignment("m1", "checkout"), &assignment).await;
    assert!(in_time(Box::pin(driver(&replica).recover())).await.is_none());
    let mirror = replica.pictures.mirror().clone();
    assert_eq!(mirror.recovery, Some(RecoveryRecord { open: false, ..OPEN }));
    assert!(mirror.rollout("u").unwrap().state.header.hold.is_some());
    assert!(mirror.uploads("u").is_empty());
    assert_eq!((mirror.rollout("a"), &mirror.proof), (None, &None));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_neither_adopts_a_run_nor_ends_the_recovery() {
    let replica = rebuilt().await;
    let before = replica.revision().await;
    for run in [0, 5] {
        replica.list(vec![checkout(&json!({"status": {"run": run}}))]);
        let ended = in_time(Box::pin(Driver::new(&replica.world, DEPOSED, EPOCH).recover())).await;
        assert!(matches!(ended, Some(StopReason::Fenced)), "run {run}");
    }
    assert_eq!(replica.revision().await, before);
    replica.close().await;
}
