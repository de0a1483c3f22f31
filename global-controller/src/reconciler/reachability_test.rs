//! Tests for reachability records across a leader change and before the hub is listed.

use futures::FutureExt as _;
use rollout_core::{TimeDelta, Timestamp};

use super::*;
use crate::cache::liveness::GRACE_PERIOD;
use crate::common::records::AheadRecord;
use crate::testing::environment::{caches, commit, member_names, wait_until};
use crate::testing::replica::TestReplica;

fn put_reachable(member: &str) -> Op {
    put(
        keys::reachability(member),
        &ReachabilityRecord {
            reachable: true,
            since: Timestamp::from_millis(1),
            last_seen: Some(Timestamp::from_millis(1)),
        },
    )
    .unwrap()
}

fn stored_reachability(caches: &Caches, member: &str) -> Option<ReachabilityRecord> {
    caches.mirror.read().member(member)?.reachability.clone()
}

#[test]
fn rule_38_new_leader_keeps_record_during_grace_period() {
    let caches = caches(&member_names(1));
    commit(&caches, vec![put_reachable("m000")]);
    caches.liveness.record_remote_heartbeats([("m000".to_owned(), 20_000)]);
    caches.begin_term();
    assert!(ReachabilityMonitor::new(&caches).member_ops("m000").is_empty());
    caches.liveness.lock().begin_term(Instant::now() - GRACE_PERIOD);
    commit(&caches, ReachabilityMonitor::new(&caches).member_ops("m000"));
    let written = stored_reachability(&caches, "m000").unwrap();
    assert!(
        !written.reachable
            && (Timestamp::from_millis(1)..=written.since - TimeDelta::from_secs(20))
                .contains(&written.last_seen.unwrap()),
        "{written:?}"
    );
    assert!(
        ReachabilityMonitor::new(&caches).member_ops("m000").is_empty(),
        "continued unreachability causes no write"
    );
}

#[tokio::test]
async fn rule_38_timeouts_and_grace_expiry_send_notifications() {
    let caches = caches(&member_names(2));
    caches.liveness.lock().begin_term(Instant::now() - GRACE_PERIOD);
    caches.liveness.record_remote_heartbeats([("m000".to_owned(), clock::millis(UNREACHABLE_AFTER))]);
    let (monitor, mut changes) = (ReachabilityMonitor::new(&caches), caches.bus.subscribe(|_| true));
    changes.take_dirty();
    let dirty = tokio::select! {
        () = monitor.detect_timeouts() => unreachable!("the task never returns"),
        dirty = changes.next(Duration::ZERO, Some(Instant::now() + Duration::from_mins(1))) => dirty,
    };
    assert_eq!((dirty.members, dirty.everything), (["m000".to_owned()].into(), true));
}

#[test]
fn deleting_member_clears_ahead_record_while_agent_is_connected() {
    let caches = caches(&member_names(1));
    let ahead =
        AheadRecord { store_epoch: 5, fence: crds::Fence { epoch: 6, generation: 1 }, at: Timestamp::from_millis(1) };
    let epoch = put(keys::EPOCH.to_owned(), &5).unwrap();
    commit(&caches, vec![epoch, put(keys::ahead("m000"), &ahead).unwrap(), put_reachable("m000")]);
    caches.liveness.record_local_heartbeat("m000");
    commit(&caches, ReachabilityMonitor::new(&caches).member_ops("m000"));
    assert!(caches.mirror.read().is_ahead("m000"), "a heartbeat does not clear the record");
    caches.hub.update(|hub| hub.remove_member("m000"));
    commit(&caches, ReachabilityMonitor::new(&caches).member_ops("m000"));
    assert!(!caches.mirror.read().is_ahead("m000") && stored_reachability(&caches, "m000").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn member_records_are_deleted_only_after_hub_is_listed() {
    let replica = TestReplica::mirrored().await;
    replica.write(vec![put_reachable("m000"), put_reachable("gone")]).await;
    replica.caches.begin_term();
    let monitor = ReachabilityMonitor::new(&replica.caches);
    let mut writing = Box::pin(monitor.persist_reachability(&replica.store, replica.fence));
    // The first pass sees a hub that has not been listed.
    assert!(writing.as_mut().now_or_never().is_none());
    replica.caches.hub.update(|hub| hub.populate(Vec::new(), &member_names(1)));
    tokio::select! {
        () = writing => unreachable!("the task never returns"),
        () = wait_until("deletion of the member's records", || stored_reachability(&replica.caches, "gone").is_none()) => {}
    }
    assert!(stored_reachability(&replica.caches, "m000").is_some());
    replica.close().await;
}
