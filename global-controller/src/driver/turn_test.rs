//! Single turns of the driver: when it leaves a rollout alone, and what it does when store or hub went back.

use crds::RecordedEvent;
use k8s_openapi::api::core::v1::ObjectReference;
use serde_json::json;

use super::*;
use crate::records::{Cause, HubRecord, ReachRecord, RecoveryRecord, Rewind};
use crate::test_objects::{EPOCH, MEMBERS, checkout};
use crate::test_replica::{DEPOSED, Replica};
use crate::test_world::in_time;
use crate::{keys, past};

/// A store with an epoch, in which all members are heard, and a hub with this rollout.
pub(super) async fn deciding(patch: &serde_json::Value) -> Replica {
    let replica = Replica::with(Vec::new()).await;
    for member in MEMBERS {
        replica.put(keys::reach(member), &ReachRecord { reachable: true, since: 1, last_heard: 1 }).await;
    }
    replica.list(vec![checkout(patch)]);
    replica
}

pub(super) fn driver(replica: &Replica) -> Driver<'_> {
    Driver::new(&replica.world, replica.fence, EPOCH)
}

/// Lets a new leader decide until it writes nothing more.
pub(super) async fn settle(replica: &Replica) {
    let (mut driver, mut revision) = (driver(replica), 0);
    let deciding = async {
        while std::mem::replace(&mut revision, replica.revision().await) != revision {
            turn(&mut driver).await;
        }
    };
    in_time(Box::pin(deciding)).await;
}

async fn turn(driver: &mut Driver<'_>) -> Turn {
    let members = driver.members().await;
    driver.turn("u", &members).await
}

async fn go_on(mut driver: Driver<'_>) -> StopReason {
    let mut changes = driver.world.pictures.bus.subscribe();
    in_time(Box::pin(driver.go_on(&mut changes))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_decided_before_the_rollout_has_our_finalizer() {
    let replica = deciding(&json!({"metadata": {"finalizers": ["example.com/theirs"]}})).await;
    let before = replica.revision().await;
    settle(&replica).await;
    assert_eq!(replica.revision().await, before);
    replica.list(vec![checkout(&json!({}))]);
    settle(&replica).await;
    assert_eq!(replica.pictures.mirror().assigned("u")["m1"].spec.fence.epoch, EPOCH);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_does_not_repeat_what_the_one_before_has_decided() {
    let replica = deciding(&json!({})).await;
    settle(&replica).await;
    let before = replica.revision().await;
    settle(&replica).await;
    assert_eq!(replica.revision().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_of_decisions_that_a_leader_has_not_seen_being_committed_are_queued_once() {
    let replica = deciding(&json!({})).await;
    let mut unaware = driver(&replica);
    settle(&replica).await;
    let events = replica.take_events();
    assert!(events.iter().any(|(_, reason)| reason == "StepStarted"), "{events:?}");
    turn(&mut unaware).await;
    assert_eq!(replica.take_events(), events);
    turn(&mut unaware).await;
    assert_eq!(replica.take_events(), []);
    drop(unaware);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_may_be_missing_wait_for_room_in_the_queue_and_are_not_dropped() {
    let replica = deciding(&json!({})).await;
    settle(&replica).await;
    let events = replica.take_events();
    while replica.events.is_half_empty() {
        let event = RecordedEvent { kind: String::new(), reason: "Other".to_owned(), message: String::new() };
        replica.events.announce(ObjectReference::default(), event);
    }
    let mut next = driver(&replica);
    turn(&mut next).await;
    assert!(replica.take_events().iter().all(|(_, reason)| reason == "Other"));
    turn(&mut next).await;
    assert_eq!(replica.take_events(), events);
    drop(next);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_record_of_a_decision_says_that_a_person_has_paused_the_run() {
    let replica = deciding(&json!({})).await;
    settle(&replica).await;
    for (generation, paused, held_for) in [(2, true, "Paused"), (3, false, "")] {
        replica.list(vec![checkout(&json!({"metadata": {"generation": generation}, "spec": {"paused": paused}}))]);
        settle(&replica).await;
        let records = past::recent_decisions(&replica.store, keys::DECISIONS, 100).await.unwrap();
        assert_eq!(records.last().unwrap().held_for, held_for);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_writes_nothing_and_stops_deciding() {
    let replica = deciding(&json!({})).await;
    let before = replica.revision().await;
    assert!(matches!(go_on(Driver::new(&replica.world, DEPOSED, EPOCH)).await, StopReason::Fenced));
    assert_eq!(replica.revision().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_that_the_store_did_not_take_is_taken_again_soon_and_from_scratch() {
    let replica = deciding(&json!({})).await;
    replica.close().await;
    let mut driver = driver(&replica);
    assert!(matches!(turn(&mut driver).await, Turn::Done));
    assert!(driver.due["u"] <= Instant::now() + RETRY_PAUSE);
    assert!(driver.decided.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_a_status_that_is_ahead_of_the_store_ends_deciding_before_anything_is_assigned() {
    let replica = deciding(&json!({"status": {"run": 5, "revision": "7a"}})).await;
    assert!(matches!(go_on(driver(&replica)).await, StopReason::WentBack));
    let proof = replica.pictures.mirror().proof.clone().unwrap();
    assert!(proof.told.contains("rollout checkout"), "{proof:?}");
    assert_eq!(replica.keys(keys::ASSIGNMENTS).await, [""; 0]);
    replica.close().await;
}

/// The status is that of the next leader, whose decisions have not reached this replica's mirror yet.
#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_can_not_declare_that_the_store_went_back() {
    let replica = deciding(&json!({"status": {"run": 1}})).await;
    turn(&mut Driver::new(&replica.world, DEPOSED, EPOCH)).await;
    assert_eq!(replica.keys(keys::WENT_BACK).await, [""; 0]);
    replica.close().await;
}

/// The hub looks rewound to a restored store if a rollout was deleted since the backup. Nothing is adopted then, so no
/// new epoch would end the loss.
#[tokio::test(flavor = "multi_thread")]
async fn a_loss_waits_until_a_rewound_hub_is_accepted_and_uses_up_no_epochs() {
    let replica = deciding(&json!({"status": {"run": 5, "revision": "7a"}})).await;
    replica.put(keys::RECOVERY, &RecoveryRecord { epoch: EPOCH, cause: Cause::Restored, at: 1, open: false }).await;
    let rewound = Some(Rewind { since: 1, told: "basket is gone".to_owned() });
    replica.put(keys::HUB, &HubRecord { accepted: 0, rewound }).await;
    settle(&replica).await;
    assert_eq!(replica.keys(keys::WENT_BACK).await, [""; 0]);
    assert_eq!(replica.keys(keys::ASSIGNMENTS).await, [""; 0]);
    replica.put(keys::HUB, &HubRecord { accepted: 1, rewound: None }).await;
    settle(&replica).await;
    assert_eq!(replica.pictures.mirror().runs_started("u"), Some(5));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_43_each_sign_of_a_rewound_hub_is_written_down_and_moves_nobody() {
    let replica = deciding(&json!({"metadata": {"generation": 2}})).await;
    settle(&replica).await;
    let assigned = replica.pictures.mirror().assigned("u");
    let older = |generation: i64| {
        checkout(&json!({"metadata": {"generation": generation}, "spec": {"workload": {"images": {"app": "v0"}}}}))
    };
    for (rollouts, sign) in
        [(vec![older(1)], "had 2 before"), (vec![older(2)], "another specification"), (vec![], "is gone")]
    {
        replica.put(keys::HUB, &HubRecord::default()).await;
        replica.list(rollouts);
        settle(&replica).await;
        let mirror = replica.pictures.mirror();
        assert!(mirror.hub.rewound.as_ref().unwrap().told.contains(sign), "{:?}", mirror.hub);
        assert_eq!(mirror.assigned("u"), assigned, "{sign}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_43_neither_a_deposed_leader_nor_a_list_of_an_earlier_term_calls_the_hub_rewound() {
    let replica = deciding(&json!({})).await;
    settle(&replica).await;
    replica.list(Vec::new());
    in_time(Driver::new(&replica.world, DEPOSED, EPOCH).members()).await;
    replica.pictures.begin_term();
    driver(&replica).members().await;
    assert_eq!(replica.keys(keys::HUB).await, [""; 0]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_decider_remembers_in_a_store_that_began_empty_as_every_store_does() {
    let replica = deciding(&json!({})).await;
    replica.put(keys::RECOVERY, &RecoveryRecord { epoch: EPOCH, cause: Cause::Rebuilt, at: 1, open: false }).await;
    settle(&replica).await;
    let mut driver = driver(&replica);
    turn(&mut driver).await;
    assert!(driver.decided["u"].decider.remembers());
    drop(driver);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_42_a_status_without_a_revision_is_adopted_and_proves_no_further_loss() {
    let replica = deciding(&json!({"status": {"run": 5}})).await;
    replica.put(keys::RECOVERY, &RecoveryRecord { epoch: EPOCH, cause: Cause::WentBack, at: 1, open: false }).await;
    settle(&replica).await;
    assert_eq!(replica.pictures.mirror().runs_started("u"), Some(5));
    assert!(replica.pictures.mirror().proof.is_none());
    replica.close().await;
}
