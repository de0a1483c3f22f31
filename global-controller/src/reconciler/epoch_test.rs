//! Tests for raising the epoch, with a real store and a scripted hub.

use axum::http::StatusCode;
use rollout_core::Timestamp;

use super::*;
use crate::common::records::AheadRecord;
use crate::testing::hub::FakeHub;
use crate::testing::replica::{DEPOSED_FENCE, TestReplica};

/// Returns a plausible epoch that stays ahead of the clock for the duration of a test.
fn in_an_hour() -> i64 {
    clock::now().as_secs() + 3_600
}

fn hub_with(epoch: i64) -> FakeHub {
    FakeHub::scripted(move |_, _| Ok(json!({"data": {EPOCH_KEY: epoch.to_string()}})))
}

async fn establish_with(replica: &TestReplica, hub: &FakeHub, fence: TermFence) -> Result<i64> {
    let epoch_store = HubEpochStore { client: hub.client(), namespace: "system".to_owned() };
    establish_epoch(&replica.caches, &replica.store, &replica.metrics, &epoch_store, fence).await
}

fn recovery(replica: &TestReplica) -> Option<(i64, RecoveryCause, bool)> {
    replica.caches.mirror.read().recovery.map(|recovery| (recovery.epoch, recovery.cause, recovery.open))
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_41_empty_store_starts_above_hub_epoch_and_updates_it() {
    let (replica, lost) = (TestReplica::open().await, in_an_hour());
    let hub = hub_with(lost);
    assert_eq!(establish_with(&replica, &hub, replica.fence).await.unwrap(), lost + 1);
    let (line, body) = hub.take_requests().pop().unwrap();
    assert_eq!(line, "PATCH /api/v1/namespaces/system/configmaps/rollout-epoch");
    assert_eq!(body["data"], json!({"epoch": (lost + 1).to_string()}));
    assert_eq!(recovery(&replica), Some((lost + 1, RecoveryCause::Rebuilt, true)));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_uses_stored_epoch_while_hub_is_down() {
    let replica = TestReplica::open().await;
    replica.put(keys::EPOCH, &7).await;
    let unavailable = FakeHub::new(StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(establish_with(&replica, &unavailable, replica.fence).await.unwrap(), 7);
    assert_eq!(recovery(&replica), None);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_41_epoch_requires_hub_read_and_write_by_leader() {
    let replica = TestReplica::open().await;
    for rejected in ["GET", "PATCH"] {
        let hub =
            FakeHub::scripted(
                move |line, _| {
                    if line.starts_with(rejected) { Err(StatusCode::FORBIDDEN) } else { Ok(json!({})) }
                },
            );
        assert!(establish_with(&replica, &hub, replica.fence).await.is_err(), "{rejected}");
    }
    assert!(establish_with(&replica, &hub_with(1), DEPOSED_FENCE).await.is_err());
    assert_eq!(replica.keys("meta/").await, [""; 0]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_41_rewind_evidence_raises_epoch_once() {
    let (replica, epoch) = (TestReplica::open().await, in_an_hour());
    replica.put(keys::EPOCH, &epoch).await;
    let fence = crds::Fence { epoch, generation: 1 };
    replica.put(keys::REWIND, &RewindEvidence { fence, message: String::new(), at: Timestamp::from_millis(1) }).await;
    for _ in 0..2 {
        assert_eq!(establish_with(&replica, &hub_with(1), replica.fence).await.unwrap(), epoch + 1);
    }
    assert_eq!(recovery(&replica), Some((epoch + 1, RecoveryCause::Rewound, true)));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_epoch_replaces_an_unreadable_epoch_recovery_or_rewind_record() {
    for key in [keys::EPOCH, keys::RECOVERY, keys::REWIND] {
        let (replica, epoch) = (TestReplica::open().await, in_an_hour());
        replica.put(keys::EPOCH, &epoch).await;
        replica.put(key, &"damaged").await;
        assert!(replica.caches.mirror.read().needs_new_epoch(), "{key}");
        assert_eq!(establish_with(&replica, &hub_with(epoch), replica.fence).await.unwrap(), epoch + 1, "{key}");
        assert_eq!(replica.caches.mirror.read().count_unreadable(), Ok(0), "{key}");
        replica.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_41_raising_epoch_requires_two_members() {
    let (replica, reported, hub) = (TestReplica::open().await, in_an_hour(), hub_with(1));
    let ahead = |epoch| AheadRecord {
        store_epoch: 7,
        fence: crds::Fence { epoch, generation: 1 },
        at: Timestamp::from_millis(1),
    };
    replica.put(keys::EPOCH, &7).await;
    replica.put(keys::ahead("m1"), &ahead(reported + 100)).await;
    assert_eq!(establish_with(&replica, &hub, replica.fence).await.unwrap(), 7);
    replica.put(keys::ahead("m2"), &ahead(reported)).await;
    for _ in 0..2 {
        assert_eq!(establish_with(&replica, &hub, replica.fence).await.unwrap(), reported + 1);
    }
    replica.close().await;
}
