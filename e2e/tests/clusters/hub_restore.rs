//! The hub's etcd is restored from an older backup. All rollouts hold until a user accepts the hub, and a recreated
//! rollout counts as new.

use std::path::{Path, PathBuf};

use crate::common::canary::{checkout, fleet};
use crate::common::{
    BAD, CANARY, V1, V2, V3, apply, assert_only_ran, checkout_states, controllers, copy_dir, members_with, stop_fleet,
    wait_for_describe, wait_for_image, wait_for_phase, wait_for_reason, wait_for_rolled_out, watch_images,
};
use crds::Phase;
use e2e::harness::{CHECKOUT, TestDir};
use e2e::playground::Playground;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_43_restored_hub_changes_nothing_until_accepted() {
    let dir = TestDir::new("hub-restore").unwrap();
    let playground = fleet(dir.path()).await;
    let [empty, second] = ["empty", "second"].map(|name| dir.path().join(name));
    back_up(&playground, &empty).await;
    apply(&playground, &checkout(V2, 1)).await;
    wait_for_phase(&playground, "checkout", Phase::Succeeded).await;
    back_up(&playground, &second).await;
    backup_predates_run(&playground, &second).await;
    backup_predates_rollout(&playground, &empty).await;
    unobserved_deletion_does_not_hold_the_hub(&playground).await;
    stop_fleet(playground).await;
}

/// A user removes the finalizer, deletes the rollout and recreates it while no controller is running.
async fn unobserved_deletion_does_not_hold_the_hub(playground: &Playground) {
    let kubectl = playground.kubectl();
    controllers::stop_all(playground).await;
    kubectl
        .ok(&["patch", "csro", "checkout", "--type", "merge", "--patch", "metadata: {finalizers: null}"])
        .await
        .unwrap();
    kubectl.ok(&["delete", "csro", "checkout"]).await.unwrap();
    apply(playground, &checkout(V1, 1)).await;
    controllers::start_all(playground).await;
    assert_eq!(wait_for_phase(playground, "checkout", Phase::Succeeded).await.run, 1);
}

/// The canary runs v3, but the restored hub specifies v2.
async fn backup_predates_run(playground: &Playground, backup: &Path) {
    apply(playground, &checkout(V3, 3_600)).await;
    wait_for_reason(playground, "checkout", "Pause").await;
    assert_eq!(members_with(playground, V3).await, [CANARY]);
    let before = checkout_states(playground).await;
    let watches = watch_images(playground).await;
    restore(playground, backup).await;
    let held = wait_for_reason(playground, "checkout", "HubRestored").await;
    assert_eq!((held.phase, held.run), (Some(Phase::Holding), 2), "the store still has the run");
    let expected = ["HubRestored", "no assignments are withdrawn", "kubectl clusterrollout accept-hub"];
    wait_for_describe(playground, "checkout", &expected).await;
    let plugin = playground.plugin();
    let explanation = plugin.ok(&["explain", "checkout"]).await.unwrap();
    assert!(explanation.contains("accept-hub checkout --reason REASON"), "{explanation}");
    let rejected = plugin.run(&["retry", "checkout", "--reason", "in doubt"]).await.unwrap();
    assert!(!rejected.success && rejected.stderr.contains("Accept the hub"), "{rejected:?}");
    assert_eq!(checkout_states(playground).await, before, "no member is changed");
    assert_only_ran(watches, |member| if member == CANARY { V3 } else { V2 });
    plugin.ok(&["abort", "checkout", "--reason", "v3 is broken"]).await.unwrap();
    wait_for_image(playground, CANARY, V2).await;
    wait_for_reason(playground, "checkout", "HubRestored").await;
    plugin.ok(&["accept-hub", "checkout", "--reason", "v2 is what we want"]).await.unwrap();
    let after = crate::common::wait_for_run(playground, "checkout", 3, Phase::Succeeded).await;
    assert_eq!((after.run, members_with(playground, V2).await.len()), (3, 3), "the rollout follows the restored spec");
}

/// The rollout is recreated with the image that the members already run.
async fn backup_predates_rollout(playground: &Playground, backup: &Path) {
    apply(playground, &checkout(BAD, 1)).await;
    wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    wait_for_rolled_out(playground, None, CHECKOUT).await;
    let before = checkout_states(playground).await;
    let watches = watch_images(playground).await;
    restore(playground, backup).await;
    apply(playground, &checkout(V2, 1)).await;
    wait_for_reason(playground, "checkout", "HubRestored").await;
    wait_for_describe(playground, "checkout", &["rollout checkout disappeared"]).await;
    assert_eq!(checkout_states(playground).await, before, "no member is changed");
    let plugin = playground.plugin();
    plugin.ok(&["accept-hub", "checkout", "--reason", "it is complete again"]).await.unwrap();
    let after = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((after.run, after.quarantined_revisions.len()), (1, 2), "only the rejections are inherited (rule 51)");
    assert_only_ran(watches, |_| V2);
    apply(playground, &checkout(V1, 1)).await;
    let last = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((last.run, members_with(playground, V1).await.len()), (2, 3));
}

async fn back_up(playground: &Playground, to: &Path) {
    playground.hub().stop().await;
    copy_dir(&etcd_data_dir(playground), to);
    playground.hub().start().await.unwrap();
}

async fn restore(playground: &Playground, backup: &Path) {
    playground.hub().stop().await;
    std::fs::remove_dir_all(etcd_data_dir(playground)).unwrap();
    copy_dir(backup, &etcd_data_dir(playground));
    playground.hub().start().await.unwrap();
}

/// Returns the data directory of the hub's etcd.
fn etcd_data_dir(playground: &Playground) -> PathBuf {
    playground.dir().join("hub").join("etcd")
}
