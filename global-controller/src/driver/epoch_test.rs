//! The raising of the epoch, over a real store and a scripted hub.

use axum::http::StatusCode;

use super::*;
use crate::records::Ahead;
use crate::test_hub::NotingHub;
use crate::test_replica::{DEPOSED, Replica};

/// An epoch that is credible, and above the clock for as long as a test takes.
fn in_an_hour() -> i64 {
    clock::now_millis() / 1000 + 3_600
}

fn hub_with(epoch: i64) -> NotingHub {
    NotingHub::scripted(move |_, _| Ok(json!({"data": {ENTRY: epoch.to_string()}})))
}

async fn established(replica: &Replica, hub: &NotingHub, fence: TermFence) -> Result<i64> {
    let keeper = EpochKeeper { client: hub.client(), namespace: "system".to_owned() };
    establish(&replica.pictures, &replica.store, &replica.metrics, &keeper, fence).await
}

fn recovery(replica: &Replica) -> Option<(i64, Cause, bool)> {
    replica.pictures.mirror().recovery.map(|recovery| (recovery.epoch, recovery.cause, recovery.open))
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_an_empty_store_begins_above_the_epoch_on_the_hub_and_leaves_its_own_there() {
    let (replica, lost) = (Replica::open().await, in_an_hour());
    let hub = hub_with(lost);
    assert_eq!(established(&replica, &hub, replica.fence).await.unwrap(), lost + 1);
    let (line, body) = hub.take().pop().unwrap();
    assert_eq!(line, "PATCH /api/v1/namespaces/system/configmaps/rollout-epoch");
    assert_eq!(body["data"], json!({"epoch": (lost + 1).to_string()}));
    assert_eq!(recovery(&replica), Some((lost + 1, Cause::Rebuilt, true)));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_goes_on_under_the_stored_epoch_while_the_hub_is_away() {
    let replica = Replica::open().await;
    replica.put(keys::EPOCH, &7).await;
    let away = NotingHub::new(StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(established(&replica, &away, replica.fence).await.unwrap(), 7);
    assert_eq!(recovery(&replica), None);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_no_epoch_is_used_unless_the_hub_was_read_and_written_by_the_leader() {
    let replica = Replica::open().await;
    for refused in ["GET", "PATCH"] {
        let hub =
            NotingHub::scripted(
                move |line, _| {
                    if line.starts_with(refused) { Err(StatusCode::FORBIDDEN) } else { Ok(json!({})) }
                },
            );
        assert!(established(&replica, &hub, replica.fence).await.is_err(), "{refused}");
    }
    assert!(established(&replica, &hub_with(1), DEPOSED).await.is_err());
    assert_eq!(replica.keys("meta/").await, [""; 0]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_a_proof_that_the_store_went_back_raises_the_epoch_once() {
    let (replica, epoch) = (Replica::open().await, in_an_hour());
    replica.put(keys::EPOCH, &epoch).await;
    let fence = crds::Fence { epoch, generation: 1 };
    replica.put(keys::WENT_BACK, &Proof { fence, told: String::new(), at: 1 }).await;
    for _ in 0..2 {
        assert_eq!(established(&replica, &hub_with(1), replica.fence).await.unwrap(), epoch + 1);
    }
    assert_eq!(recovery(&replica), Some((epoch + 1, Cause::WentBack, true)));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_the_epoch_rises_above_what_two_members_know_and_not_by_the_word_of_one() {
    let (replica, told, hub) = (Replica::open().await, in_an_hour(), hub_with(1));
    let ahead = |epoch| Ahead { under: 7, fence: crds::Fence { epoch, generation: 1 }, at: 1 };
    replica.put(keys::EPOCH, &7).await;
    replica.put(keys::ahead("m1"), &ahead(told + 100)).await;
    assert_eq!(established(&replica, &hub, replica.fence).await.unwrap(), 7);
    replica.put(keys::ahead("m2"), &ahead(told)).await;
    for _ in 0..2 {
        assert_eq!(established(&replica, &hub, replica.fence).await.unwrap(), told + 1);
    }
    replica.close().await;
}
