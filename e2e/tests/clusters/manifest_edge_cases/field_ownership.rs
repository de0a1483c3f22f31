//! Objects with several field managers. The rollout's fields are applied, and conflicts are reported first.

use std::time::Duration;

use super::{apply_on_members, expect_success, field_values, revisions_in, wait_for_field};
use crate::common::{CANARY, apply, eventually, kubectl_on, member_kubectl, wait_for_phase, wait_for_reason};
use crds::Phase;
use e2e::playground::Playground;

/// Namespaces used by these cases.
pub(super) const NAMESPACES: [&str; 2] = ["shared", "contested"];

pub(super) async fn fields_of_other_managers_do_not_block_apply(playground: &Playground) {
    let revisions = revisions_in(include_str!("shared.yaml"));
    for member in super::MEMBERS {
        let create = ["create", "deployment", "app", "-n", "shared", "--image=app", "--field-manager=helm"];
        kubectl_on(playground, member, &create).await;
    }
    expect_success(playground, "shared", 1, revisions[0]).await;
    let strategy = field_values(playground, "shared", "deployment/app", "{.spec.strategy}").await;
    assert_eq!(strategy, [r#"{"type":"Recreate"}"#; 2]);
    let canary = member_kubectl(playground, CANARY);
    let rolling =
        ["patch", "deployment/app", "-n", "shared", "-p", r#"{"spec": {"strategy": {"type": "RollingUpdate"}}}"#];
    canary.ok(&rolling).await.unwrap();
    wait_for_field(playground, "shared", "deployment/app", "{.spec.strategy}", r#"{"type":"Recreate"}"#).await;
    canary.ok(&["set", "env", "deployment/app", "-n", "shared", "-c", "shim", "HAND=1"]).await.unwrap();
    expect_success(playground, "shared", 2, revisions[1]).await;
    let containers =
        field_values(playground, "shared", "deployment/app", "{.spec.template.spec.containers[*].name}").await;
    assert_eq!(containers, ["app"; 2]);
}

/// The rejection cannot be detected until the other objects exist.
pub(super) async fn rejection_after_partial_apply_rolls_back(playground: &Playground) {
    let rollout = revisions_in(include_str!("contested.yaml"))[1];
    apply(playground, rollout).await;
    wait_for_phase(playground, "halved", Phase::RolledBack).await;
    let message = wait_for_reason(playground, "halved", "Quarantined").await.waiting_on.unwrap().message;
    let expected = "the change was partially applied and then rejected: Service halved/web";
    assert!(message.contains(expected), "{message}");
    assert_eq!(field_values(playground, "contested", "configmap/halved", "{.metadata.name}").await, [""; 2]);
}

/// Nothing has been changed, so there is nothing to roll back.
pub(super) async fn rejection_before_any_change_waits_without_deadline(playground: &Playground) {
    let before = "{apiVersion: v1, kind: ConfigMap, metadata: {namespace: contested, name: settings}, data: {color: blue}}\n---\n\
                  {apiVersion: v1, kind: Service, metadata: {namespace: contested, name: old}, spec: {type: NodePort, ports: \
                  [{port: 80, nodePort: 31234}]}}";
    apply_on_members(playground, before).await;
    let rollout = revisions_in(include_str!("contested.yaml"))[0];
    apply(playground, rollout).await;
    let message = wait_for_reason(playground, "contested", "Rejected").await.waiting_on.unwrap().message;
    assert!(message.contains(".data.color is owned by 'kubectl"), "{message}");
    tokio::time::sleep(Duration::from_secs(8)).await;
    wait_for_reason(playground, "contested", "Rejected").await;
    // The short deadline has served its purpose, and a busy machine would miss it.
    let rollout = rollout.replace("progressDeadlineSeconds: 5,", "progressDeadlineSeconds: 120,");
    apply(playground, &rollout.replace("spec:\n  targetClusters", "spec:\n  forceConflicts: true\n  targetClusters"))
        .await;
    eventually("only the port conflict to be reported", || async {
        let message = wait_for_reason(playground, "contested", "Rejected").await.waiting_on.unwrap().message;
        Ok(if message.contains("already allocated") && !message.contains("color") { Ok(()) } else { Err(message) })
    })
    .await;
    for member in super::MEMBERS {
        kubectl_on(playground, member, &["delete", "service", "old", "-n", "contested"]).await;
    }
    wait_for_phase(playground, "contested", Phase::Succeeded).await;
    assert_eq!(field_values(playground, "contested", "configmap/settings", "{.data.color}").await, ["red"; 2]);
}
