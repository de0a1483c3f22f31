//! Single turns of the driver: when it leaves a rollout alone, and what it does when store or hub went back.

#![allow(clippy::unwrap_used)]

use serde_json::json;

use super::*;
use crate::keys;
use crate::records::{Cause, HubRecord, ReachRecord, RecoveryRecord, Rewound};
use crate::test_scene::{DEPOSED, MEMBERS, Scene, checkout, in_time};

pub(super) const EPOCH: i64 = 7;

/// A store with an epoch, in which all members are heard, and a hub with this rollout.
pub(super) async fn scene(patch: &serde_json::Value) -> Scene {
    let scene = Scene::open().await;
    scene.put(keys::EPOCH, &EPOCH).await;
    for member in MEMBERS {
        scene.put(keys::reach(member), &ReachRecord { reachable: true, since: 1, last_heard: 1 }).await;
    }
    scene.list(vec![checkout(patch)]);
    scene
}

pub(super) fn driver(scene: &Scene) -> Driver<'_> {
    Driver::new(&scene.world, scene.fence, EPOCH)
}

/// Lets a new leader decide until it writes nothing more.
pub(super) async fn settle(scene: &Scene) {
    let (mut driver, mut revision) = (driver(scene), 0);
    let deciding = async {
        while std::mem::replace(&mut revision, scene.revision().await) != revision {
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
    let scene = scene(&json!({"metadata": {"finalizers": ["example.com/theirs"]}})).await;
    let before = scene.revision().await;
    settle(&scene).await;
    assert_eq!(scene.revision().await, before);
    scene.list(vec![checkout(&json!({}))]);
    settle(&scene).await;
    assert_eq!(scene.world.pictures.mirror().assigned("u")["m1"].spec.fence.epoch, EPOCH);
    scene.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_does_not_repeat_what_the_one_before_has_decided() {
    let scene = scene(&json!({})).await;
    settle(&scene).await;
    let before = scene.revision().await;
    settle(&scene).await;
    assert_eq!(scene.revision().await, before);
    scene.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_writes_nothing_and_stops_deciding() {
    let scene = scene(&json!({})).await;
    let before = scene.revision().await;
    assert!(matches!(go_on(Driver::new(&scene.world, DEPOSED, EPOCH)).await, StopReason::Fenced));
    assert_eq!(scene.revision().await, before);
    scene.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_that_the_store_did_not_take_is_taken_again_soon_and_from_scratch() {
    let scene = scene(&json!({})).await;
    scene.close().await;
    let mut driver = driver(&scene);
    assert!(matches!(turn(&mut driver).await, Turn::Done));
    assert!(driver.due["u"] <= Instant::now() + RETRY_PAUSE);
    assert!(driver.decided.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_a_status_that_is_ahead_of_the_store_ends_deciding_before_anything_is_assigned() {
    let scene = scene(&json!({"status": {"run": 5, "revision": "7a"}})).await;
    assert!(matches!(go_on(driver(&scene)).await, StopReason::WentBack));
    let proof = scene.world.pictures.mirror().proof.clone().unwrap();
    assert!(proof.told.contains("rollout checkout"), "{proof:?}");
    assert_eq!(scene.keys(keys::ASSIGNMENTS).await, [""; 0]);
    scene.close().await;
}

/// The status is that of the next leader, whose decisions have not reached this replica's mirror yet.
#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_can_not_declare_that_the_store_went_back() {
    let scene = scene(&json!({"status": {"run": 1}})).await;
    turn(&mut Driver::new(&scene.world, DEPOSED, EPOCH)).await;
    assert_eq!(scene.keys(keys::WENT_BACK).await, [""; 0]);
    scene.close().await;
}

/// The hub looks rewound to a restored store if a rollout was deleted since the backup. Nothing is adopted then, so no
/// new epoch would end the loss.
#[tokio::test(flavor = "multi_thread")]
async fn a_loss_waits_until_a_rewound_hub_is_accepted_and_uses_up_no_epochs() {
    let scene = scene(&json!({"status": {"run": 5, "revision": "7a"}})).await;
    scene.put(keys::RECOVERY, &RecoveryRecord { epoch: EPOCH, cause: Cause::Restored, at: 1, open: false }).await;
    let rewound = Some(Rewound { since: 1, told: "basket is gone".to_owned() });
    scene.put(keys::HUB, &HubRecord { accepted: 0, rewound }).await;
    settle(&scene).await;
    assert_eq!(scene.keys(keys::WENT_BACK).await, [""; 0]);
    assert_eq!(scene.keys(keys::ASSIGNMENTS).await, [""; 0]);
    scene.put(keys::HUB, &HubRecord { accepted: 1, rewound: None }).await;
    settle(&scene).await;
    assert_eq!(scene.world.pictures.mirror().runs_started("u"), Some(5));
    scene.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_43_each_sign_of_a_rewound_hub_is_written_down_and_moves_nobody() {
    let scene = scene(&json!({"metadata": {"generation": 2}})).await;
    settle(&scene).await;
    let assigned = scene.world.pictures.mirror().assigned("u");
    let older = |generation: i64| {
        checkout(&json!({"metadata": {"generation": generation}, "spec": {"workload": {"images": {"app": "v0"}}}}))
    };
    for (rollouts, sign) in
        [(vec![older(1)], "had 2 before"), (vec![older(2)], "another specification"), (vec![], "is gone")]
    {
        scene.put(keys::HUB, &HubRecord::default()).await;
        scene.list(rollouts);
        settle(&scene).await;
        let mirror = scene.world.pictures.mirror();
        assert!(mirror.hub.rewound.as_ref().unwrap().told.contains(sign), "{:?}", mirror.hub);
        assert_eq!(mirror.assigned("u"), assigned, "{sign}");
    }
    scene.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_43_neither_a_deposed_leader_nor_a_list_of_an_earlier_term_calls_the_hub_rewound() {
    let scene = scene(&json!({})).await;
    settle(&scene).await;
    scene.list(Vec::new());
    in_time(Driver::new(&scene.world, DEPOSED, EPOCH).members()).await;
    scene.world.pictures.begin_term();
    driver(&scene).members().await;
    assert_eq!(scene.keys(keys::HUB).await, [""; 0]);
    scene.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_decider_remembers_in_a_store_that_began_empty_as_every_store_does() {
    let scene = scene(&json!({})).await;
    scene.put(keys::RECOVERY, &RecoveryRecord { epoch: EPOCH, cause: Cause::Rebuilt, at: 1, open: false }).await;
    settle(&scene).await;
    let mut driver = driver(&scene);
    turn(&mut driver).await;
    assert!(driver.decided["u"].decider.remembers());
    drop(driver);
    scene.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_42_a_status_without_a_revision_is_adopted_and_proves_no_further_loss() {
    let scene = scene(&json!({"status": {"run": 5}})).await;
    scene.put(keys::RECOVERY, &RecoveryRecord { epoch: EPOCH, cause: Cause::WentBack, at: 1, open: false }).await;
    settle(&scene).await;
    assert_eq!(scene.world.pictures.mirror().runs_started("u"), Some(5));
    assert!(scene.world.pictures.mirror().proof.is_none());
    scene.close().await;
}
