//! Objects in which several people write: what the rollout wants comes, and what is somebody else's is named first.

use std::time::Duration;

use super::{found, on_members, revisions_in, succeeds, until_found};
use crate::common::{CANARY, apply, eventually, kubectl, on, until_phase, until_waiting};
use crds::Phase;
use e2e::playground::Playground;

/// The namespaces of these cases.
pub(super) const NAMESPACES: [&str; 2] = ["shared", "contested"];

pub(super) async fn what_others_have_set_beside_it_keeps_no_field_from_being_set(playground: &Playground) {
    let revisions = revisions_in(include_str!("shared.yaml"));
    for member in super::MEMBERS {
        let create = ["create", "deployment", "app", "-n", "shared", "--image=app", "--field-manager=helm"];
        on(playground, member, &create).await;
    }
    succeeds(playground, "shared", 1, revisions[0]).await;
    let strategy = found(playground, "shared", "deployment/app", "{.spec.strategy}").await;
    assert_eq!(strategy, [r#"{"type":"Recreate"}"#; 2]);
    let canary = kubectl(playground, CANARY);
    let rolling =
        ["patch", "deployment/app", "-n", "shared", "-p", r#"{"spec": {"strategy": {"type": "RollingUpdate"}}}"#];
    canary.ok(&rolling).await.unwrap();
    until_found(playground, "shared", "deployment/app", "{.spec.strategy}", r#"{"type":"Recreate"}"#).await;
    canary.ok(&["set", "env", "deployment/app", "-n", "shared", "-c", "shim", "HAND=1"]).await.unwrap();
    succeeds(playground, "shared", 2, revisions[1]).await;
    let containers = found(playground, "shared", "deployment/app", "{.spec.template.spec.containers[*].name}").await;
    assert_eq!(containers, ["app"; 2]);
}

/// The refusal can't be known before the rest is there.
pub(super) async fn what_is_refused_after_others_were_made_takes_them_back(playground: &Playground) {
    let rollout = revisions_in(include_str!("contested.yaml"))[1];
    apply(playground, rollout).await;
    until_phase(playground, "halved", Phase::RolledBack).await;
    let told = until_waiting(playground, "halved", "Quarantined").await.waiting_on.unwrap().message;
    let words = "a part of the change was refused after others were made: Service halved/web";
    assert!(told.contains(words), "{told}");
    assert_eq!(found(playground, "contested", "configmap/halved", "{.metadata.name}").await, [""; 2]);
}

/// Nothing is changed meanwhile, so there is nothing to take back.
pub(super) async fn what_is_refused_before_anything_is_changed_waits_without_a_deadline(playground: &Playground) {
    let before = "{apiVersion: v1, kind: ConfigMap, metadata: {namespace: contested, name: settings}, data: {color: blue}}\n---\n\
                  {apiVersion: v1, kind: Service, metadata: {namespace: contested, name: old}, spec: {type: NodePort, ports: \
                  [{port: 80, nodePort: 31234}]}}";
    on_members(playground, before).await;
    let rollout = revisions_in(include_str!("contested.yaml"))[0];
    apply(playground, rollout).await;
    let told = until_waiting(playground, "contested", "Refused").await.waiting_on.unwrap().message;
    assert!(told.contains(".data.color belongs to 'kubectl"), "{told}");
    tokio::time::sleep(Duration::from_secs(8)).await;
    until_waiting(playground, "contested", "Refused").await;
    apply(playground, &rollout.replace("spec:\n  targetClusters", "spec:\n  forceConflicts: true\n  targetClusters"))
        .await;
    eventually("the port alone to be named", || async {
        let told = until_waiting(playground, "contested", "Refused").await.waiting_on.unwrap().message;
        Ok(if told.contains("already allocated") && !told.contains("color") { Ok(()) } else { Err(told) })
    })
    .await;
    for member in super::MEMBERS {
        on(playground, member, &["delete", "service", "old", "-n", "contested"]).await;
    }
    until_phase(playground, "contested", Phase::Succeeded).await;
    assert_eq!(found(playground, "contested", "configmap/settings", "{.data.color}").await, ["red"; 2]);
}
