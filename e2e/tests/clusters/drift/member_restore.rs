//! A member's etcd is restored from a backup that has a revision which was rolled back since.

use std::path::Path;

use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};
use serde_json::json;

use crate::common::pods::{Pods, workload};
use crate::common::{
    EAST, V1, V2, apply, copy_dir, kubectl_on, member_kubectl, rollout, rollout_of, start_fleet, stop_fleet,
    wait_for_describe, wait_for_image, wait_for_output, wait_for_phase, wait_for_reason, wait_for_run,
};

const WITH_APPROVAL: &str = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100, approval: Required}], soak: 0}}";
const AT_ONCE: &str = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100}], soak: 0}}";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_30_restored_member_is_rolled_back_again() {
    let dir = TestDir::new("member-restore").unwrap();
    let rules = json!([{"apiGroups": ["apps"], "resources": ["deployments"]}]);
    let playground = start_fleet(Options::new(dir.path(), 1, 1).named(&[EAST]).with_manifests("shop", rules)).await;
    let targets = format!("targetClusters: [{EAST}]");
    let cart = |tag, strategy| {
        let manifest = workload("Deployment", "cart", tag, json!({"replicas": 1}));
        rollout_of("cart", &targets, &format!("manifests: [{manifest}]"), strategy)
    };
    apply(&playground, &cart("v1", AT_ONCE)).await;
    wait_for_phase(&playground, "cart", Phase::Succeeded).await;
    apply(&playground, &cart("v2", WITH_APPROVAL)).await;
    apply(&playground, &rollout("checkout", &targets, V2, WITH_APPROVAL)).await;
    for name in ["cart", "checkout"] {
        wait_for_reason(&playground, name, "Approval").await;
    }
    let backup = dir.path().join("backup");
    while_stopped(&playground, |data| copy_dir(data, &backup)).await;
    for name in ["cart", "checkout"] {
        playground.plugin().ok(&["abort", name, "--reason", "errors"]).await.unwrap();
        wait_for_phase(&playground, name, Phase::RolledBack).await;
    }

    restore(&playground, &backup).await;
    for name in ["cart", "checkout"] {
        wait_for_describe(&playground, name, &["RejectedRevisionReturned"]).await;
    }
    wait_for_image(&playground, EAST, V1).await;
    let pods = Pods::of_workload(&playground, EAST, "cart").await;
    pods.wait_for(0, "rejected", |pod| pod.tag == "v2").await;
    wait_for_run(&playground, "checkout", 1, Phase::RolledBack).await;
    wait_for_run(&playground, "cart", 2, Phase::RolledBack).await;

    // After a rollback, the template that kubectl returns to is the rejected one.
    kubectl_on(&playground, EAST, &["-n", "shop", "rollout", "undo", "deployment", "cart"]).await;
    let get = ["-n", "shop", "get", "deployment", "cart", "-o=jsonpath={..containers[0].image}"];
    wait_for_output(&member_kubectl(&playground, EAST), &get, "registry.example.com/app:v1").await;
    wait_for_run(&playground, "cart", 2, Phase::RolledBack).await;

    // The backup knows neither the accepted v3 nor the snapshot that the rollback of v4 restores.
    apply(&playground, &cart("v3", AT_ONCE)).await;
    wait_for_run(&playground, "cart", 3, Phase::Succeeded).await;
    apply(&playground, &cart("v4", WITH_APPROVAL)).await;
    wait_for_reason(&playground, "cart", "Approval").await;
    playground.plugin().ok(&["abort", "cart", "--reason", "errors"]).await.unwrap();
    wait_for_run(&playground, "cart", 4, Phase::RolledBack).await;
    restore(&playground, &backup).await;
    wait_for_describe(&playground, "cart", &["older than its previous state"]).await;
    wait_for_output(&member_kubectl(&playground, EAST), &get, "registry.example.com/app:v3").await;
    wait_for_run(&playground, "cart", 4, Phase::RolledBack).await;
    stop_fleet(playground).await;
}

async fn restore(playground: &Playground, backup: &Path) {
    while_stopped(playground, |data| {
        std::fs::remove_dir_all(data).unwrap();
        copy_dir(backup, data);
    })
    .await;
}

/// Runs `action` on the data directory of the member's etcd, while the member and its agent are stopped.
async fn while_stopped(playground: &Playground, action: impl FnOnce(&Path)) {
    let agent = format!("{EAST}/agent");
    let member = playground.member(EAST).unwrap();
    let data = playground.dir().join("members").join(EAST).join("etcd");
    playground.stop_part(&agent).await.unwrap();
    member.stop().await;
    action(&data);
    member.start().await.unwrap();
    playground.start_part(&agent).await.unwrap();
}
