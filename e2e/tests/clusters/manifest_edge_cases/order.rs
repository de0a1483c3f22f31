//! Ordering cases: objects that a rollout drops, hands over, makes unreadable or blocks.

use super::{
    MEMBERS, apply_on_members, expect_phase, expect_success, field_values, revisions_in, specs, wait_for_field,
};
use crate::common::{apply, eventually, member_kubectl, wait_for_phase, wait_for_reason};
use crds::Phase;
use e2e::playground::Playground;

/// A `NetworkPolicy` stripped of its fields would block all pods in its namespace.
pub async fn preexisting_object_keeps_content_when_orphaned(playground: &Playground) {
    apply_on_members(playground, include_str!("dropped-before.yaml")).await;
    let before = specs(playground, "dropped", "networkpolicies").await;
    let revisions = revisions_in(include_str!("dropped.yaml"));
    expect_success(playground, "dropped", 1, revisions[0]).await;
    let label = "{.metadata.labels.rollout\\.example\\.com/rollout}";
    assert_eq!(field_values(playground, "dropped", "networkpolicy/db", label).await, ["dropped"; 2]);
    expect_success(playground, "dropped", 2, revisions[1]).await;
    wait_for_field(playground, "dropped", "networkpolicy/db", label, "").await;
    assert_eq!(specs(playground, "dropped", "networkpolicies").await, before);
}

pub async fn object_moves_between_rollouts(playground: &Playground) {
    let revisions = revisions_in(include_str!("moved.yaml"));
    expect_success(playground, "moved-from", 1, revisions[0]).await;
    let before = field_values(playground, "moved", "configmap/kept", "{.metadata.uid}").await;
    apply(playground, revisions[1]).await;
    wait_for_reason(playground, "moved-to", "Conflicted").await;
    expect_success(playground, "moved-from", 2, revisions[2]).await;
    wait_for_phase(playground, "moved-to", Phase::Succeeded).await;
    for name in ["configmap/moved", "configmap/kept"] {
        assert_eq!(field_values(playground, "moved", name, "{.data.owner}").await, ["to"; 2]);
    }
    assert_eq!(
        field_values(playground, "moved", "configmap/kept", "{.metadata.uid}").await,
        before,
        "the object was never recreated"
    );
}

/// Without a working conversion webhook, objects of the kind cannot be read.
pub async fn crd_with_broken_conversion_is_rolled_back(playground: &Playground) {
    let revisions = revisions_in(include_str!("hidden.yaml"));
    expect_success(playground, "hidden", 1, revisions[0]).await;
    expect_phase(playground, ("hidden", 2), revisions[1], Phase::RolledBack).await;
    let size = async || field_values(playground, "hidden", "pump/main", "{.spec.size}").await;
    assert_eq!(size().await, MEMBERS.map(|_| "1"));
    expect_success(playground, "hidden", 3, revisions[2]).await;
    assert_eq!(size().await, MEMBERS.map(|_| "3"));
}

pub async fn change_fixes_the_webhook_that_blocks_it(playground: &Playground) {
    for (run, revision) in (1..).zip(revisions_in(include_str!("blocked.yaml"))) {
        expect_success(playground, "blocked", run, revision).await;
    }
    assert_eq!(field_values(playground, "blocked", "configmap/rules", "{.data.level}").await, ["2"; 2]);
}

/// A `PersistentVolumeClaim` cannot shrink, so this change cannot be rolled back. A user must resume the run before the
/// second member gets the larger size.
pub async fn volume_expansion_waits_for_user(playground: &Playground) {
    apply_on_members(playground, include_str!("enlarged-class.yaml")).await;
    let first = include_str!("enlarged.yaml");
    apply(playground, first).await;
    // No volume controller runs here, so bind the claim manually.
    let bound = r#"{"status": {"phase": "Bound", "capacity": {"storage": "5Gi"}}}"#;
    let bind = ["patch", "pvc/data", "-n", "enlarged", "--subresource=status", "--type=merge", "-p", bound];
    for member in MEMBERS {
        eventually("the claim to exist", || async {
            let output = member_kubectl(playground, member).run(&bind).await?;
            Ok(if output.success { Ok(()) } else { Err(output.stderr) })
        })
        .await;
    }
    wait_for_phase(playground, "enlarged", Phase::Succeeded).await;
    apply(playground, &first.replace("5Gi", "6Gi")).await;
    let message =
        wait_for_reason(playground, "enlarged", "RollbackBlocked").await.waiting_on.unwrap().message_with_steps();
    assert!(
        message.contains("PersistentVolumeClaim enlarged/data") && message.contains("can not be less"),
        "{message}"
    );
    let size = async || field_values(playground, "enlarged", "pvc/data", "{.spec.resources.requests.storage}").await;
    assert_eq!(size().await, ["6Gi", "5Gi"]);
    let resume = ["resume", "enlarged", "--reason", "the data needs more space"];
    playground.plugin().ok(&resume).await.unwrap();
    wait_for_phase(playground, "enlarged", Phase::Succeeded).await;
    assert_eq!(size().await, ["6Gi"; 2]);
}
