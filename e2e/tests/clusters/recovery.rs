//! Recovery from store loss. State is rebuilt from the hub and members, nothing is rolled back, and a user decides
//! about runs that were in progress.

use std::path::{Path, PathBuf};

use crate::common::canary::{checkout, fleet};
use crate::common::{
    BAD, CANARY, V1, V2, V3, V4, apply, assert_only_ran, checkout_states, controllers, copy_dir, members_with, status,
    stop_fleet, wait_for_describe, wait_for_phase, wait_for_reason, wait_for_rolled_out, wait_for_status, watch_images,
};
use crds::{ClusterScopeRolloutStatus, Phase};
use e2e::harness::{CHECKOUT, TestDir};
use e2e::playground::Playground;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_42_lost_store_is_rebuilt_from_hub_and_members() {
    let dir = TestDir::new("recovery").unwrap();
    let playground = fleet(dir.path()).await;
    loss_after_rollback(&playground).await;
    loss_after_success(&playground).await;
    rewind_to_older_data(&playground, dir.path()).await;
    loss_during_run(&playground).await;
    resume_continues_and_abort_rolls_back(&playground).await;
    stop_fleet(playground).await;
}

/// The rollout stays rolled back, and its revision stays quarantined.
async fn loss_after_rollback(playground: &Playground) {
    apply(playground, &checkout(BAD, 1)).await;
    let before = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    wait_for_rolled_out(playground, None, CHECKOUT).await;
    let states = checkout_states(playground).await;
    let watches = watch_images(playground).await;
    lose_store(playground).await;
    wait_for_describe(playground, "checkout", &["Adopted", "The run had already finished", "Quarantined"]).await;
    let after = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    assert_eq!(after.quarantined_revisions, before.quarantined_revisions);
    assert_eq!((after.run, after.revision), (before.run, before.revision));
    assert_eq!(checkout_states(playground).await, states, "no member is changed");
    assert_only_ran(watches, |_| V1);
}

/// A new payload rolls out on the rebuilt store, and its accepted revision survives another loss.
async fn loss_after_success(playground: &Playground) {
    apply(playground, &checkout(V2, 1)).await;
    let before = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((before.run, members_with(playground, V2).await.len()), (2, 3));
    let states = checkout_states(playground).await;
    lose_store(playground).await;
    wait_for_adoption(playground, &before).await;
    let after = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((after.accepted_revision, after.counts), (before.accepted_revision, before.counts));
    assert_eq!(checkout_states(playground).await, states, "no member is changed");
}

/// The store's files are replaced with an older copy, and the controllers are not notified. The hub and members know of
/// a run that the store does not.
async fn rewind_to_older_data(playground: &Playground, dir: &Path) {
    let backup = dir.join("backup");
    controllers::stop_all(playground).await;
    for id in controllers::ids(playground) {
        copy_dir(&store_dir(playground, &id), &backup.join(&id));
    }
    controllers::start_all(playground).await;
    apply(playground, &checkout(V3, 1)).await;
    wait_for_status(playground, "checkout", "to start the third run", |status| status.run == 3).await;
    let before = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    let (states, epoch) = (checkout_states(playground).await, controllers::epoch(playground).await);
    let watches = watch_images(playground).await;
    controllers::stop_all(playground).await;
    for id in controllers::ids(playground) {
        std::fs::remove_dir_all(store_dir(playground, &id)).unwrap();
        copy_dir(&backup.join(&id), &store_dir(playground, &id));
    }
    controllers::start_all(playground).await;
    wait_for_adoption(playground, &before).await;
    let after = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((after.run, after.accepted_revision), (3, before.accepted_revision));
    assert!(controllers::epoch(playground).await > epoch, "members reject assignments unless the epoch increases");
    assert_eq!(checkout_states(playground).await, states, "no member is changed");
    assert_only_ran(watches, |_| V3);
}

/// The run holds with a reason, and no new assignment is sent.
async fn loss_during_run(playground: &Playground) {
    apply(playground, &checkout(V4, 3_600)).await;
    wait_for_reason(playground, "checkout", "Pause").await;
    assert_eq!(members_with(playground, V4).await, [CANARY]);
    let states = checkout_states(playground).await;
    let watches = watch_images(playground).await;
    lose_store(playground).await;
    let held = wait_for_reason(playground, "checkout", "StoreRebuilt").await;
    wait_for_status(playground, "checkout", "to hold", |status| status.phase == Some(Phase::Holding)).await;
    wait_for_describe(playground, "checkout", &["StoreRebuilt", "kubectl clusterrollout resume checkout"]).await;
    assert_eq!((held.run, held.counts.healthy), (4, 1));
    assert_eq!(checkout_states(playground).await, states, "no member is changed");
    assert_only_ran(watches, |member| if member == CANARY { V4 } else { V3 });
}

/// After another loss, an abort restores the canary's previous image, which only the canary had recorded.
async fn resume_continues_and_abort_rolls_back(playground: &Playground) {
    let plugin = playground.plugin();
    plugin.ok(&["resume", "checkout", "--reason", "looked at it"]).await.unwrap();
    wait_for_reason(playground, "checkout", "Pause").await;
    lose_store(playground).await;
    wait_for_reason(playground, "checkout", "StoreRebuilt").await;
    plugin.ok(&["abort", "checkout", "--reason", "not today"]).await.unwrap();
    wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    assert_eq!(members_with(playground, V3).await.len(), 3);
}

/// Stops every controller, deletes its data, and restarts it.
pub async fn lose_store(playground: &Playground) {
    controllers::stop_all(playground).await;
    for id in controllers::ids(playground) {
        std::fs::remove_dir_all(store_dir(playground, &id)).unwrap();
    }
    controllers::start_all(playground).await;
}

fn store_dir(playground: &Playground, controller: &str) -> PathBuf {
    playground.slot(controller).unwrap().dir.join("data/store")
}

/// Waits until the rebuilt store has adopted this finished run, that is, recovered it from the hub and the members. The
/// Event must name this run, because an earlier adoption left a similar one. Callers must wait for this before applying
/// the next payload.
async fn wait_for_adoption(playground: &Playground, before: &ClusterScopeRolloutStatus) {
    let (run, revision) = (before.run, before.revision.as_ref().unwrap());
    let adopted = format!(
        "run {run} (revision {}) was recovered from the hub and the clusters. The run had already finished",
        revision.short()
    );
    wait_for_describe(playground, "checkout", &[&adopted]).await;
    assert_ne!(status(playground, "checkout").await.unwrap().phase, Some(Phase::Holding));
}
