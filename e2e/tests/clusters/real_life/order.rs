//! Objects that come and go in an order of their own: those that a rollout drops, hands on, hides or blocks.

use super::{MEMBERS, ends, found, on_members, revisions_in, specs, succeeds, until_found};
use crate::common::{apply, eventually, kubectl, until_phase, until_waiting};
use crds::Phase;
use e2e::playground::Playground;

/// A policy without its fields would block all pods of its namespace.
pub async fn what_was_there_before_keeps_its_content_when_it_is_dropped(playground: &Playground) {
    on_members(playground, include_str!("dropped-before.yaml")).await;
    let before = specs(playground, "dropped", "networkpolicies").await;
    let revisions = revisions_in(include_str!("dropped.yaml"));
    succeeds(playground, "dropped", 1, revisions[0]).await;
    let label = "{.metadata.labels.rollout\\.example\\.com/rollout}";
    assert_eq!(found(playground, "dropped", "networkpolicy/db", label).await, ["dropped"; 2]);
    succeeds(playground, "dropped", 2, revisions[1]).await;
    until_found(playground, "dropped", "networkpolicy/db", label, "").await;
    assert_eq!(specs(playground, "dropped", "networkpolicies").await, before);
}

pub async fn an_object_moves_from_one_rollout_to_another(playground: &Playground) {
    let revisions = revisions_in(include_str!("moved.yaml"));
    succeeds(playground, "moved-from", 1, revisions[0]).await;
    let before = found(playground, "moved", "configmap/kept", "{.metadata.uid}").await;
    apply(playground, revisions[1]).await;
    until_waiting(playground, "moved-to", "Conflicted").await;
    succeeds(playground, "moved-from", 2, revisions[2]).await;
    until_phase(playground, "moved-to", Phase::Succeeded).await;
    for name in ["configmap/moved", "configmap/kept"] {
        assert_eq!(found(playground, "moved", name, "{.data.owner}").await, ["to"; 2]);
    }
    assert_eq!(found(playground, "moved", "configmap/kept", "{.metadata.uid}").await, before, "never missing");
}

/// While nobody converts them, objects of the kind can't be read.
pub async fn a_definition_that_hides_its_objects_is_taken_back(playground: &Playground) {
    let revisions = revisions_in(include_str!("hidden.yaml"));
    succeeds(playground, "hidden", 1, revisions[0]).await;
    ends(playground, ("hidden", 2), revisions[1], Phase::RolledBack).await;
    let size = async || found(playground, "hidden", "pump/main", "{.spec.size}").await;
    assert_eq!(size().await, MEMBERS.map(|_| "1"));
    succeeds(playground, "hidden", 3, revisions[2]).await;
    assert_eq!(size().await, MEMBERS.map(|_| "3"));
}

pub async fn a_webhook_without_a_server_is_mended_by_the_change_that_it_blocks(playground: &Playground) {
    for (run, revision) in (1..).zip(revisions_in(include_str!("blocked.yaml"))) {
        succeeds(playground, "blocked", run, revision).await;
    }
    assert_eq!(found(playground, "blocked", "configmap/rules", "{.data.level}").await, ["2"; 2]);
}

/// A claim can't become smaller again, so a person accepts that before the second member gets the larger one.
pub async fn a_larger_volume_claim_waits_for_a_person(playground: &Playground) {
    on_members(playground, include_str!("enlarged-class.yaml")).await;
    let first = include_str!("enlarged.yaml");
    apply(playground, first).await;
    // No controller binds volumes here.
    let bound = r#"{"status": {"phase": "Bound", "capacity": {"storage": "5Gi"}}}"#;
    let bind = ["patch", "pvc/data", "-n", "enlarged", "--subresource=status", "--type=merge", "-p", bound];
    for member in MEMBERS {
        eventually("the claim to be there", || async {
            let output = kubectl(playground, member).run(&bind).await?;
            Ok(if output.success { Ok(()) } else { Err(output.stderr) })
        })
        .await;
    }
    until_phase(playground, "enlarged", Phase::Succeeded).await;
    apply(playground, &first.replace("5Gi", "6Gi")).await;
    let told = until_waiting(playground, "enlarged", "NoWayBack").await.waiting_on.unwrap().message;
    assert!(told.contains("PersistentVolumeClaim enlarged/data") && told.contains("can not be less"), "{told}");
    let size = async || found(playground, "enlarged", "pvc/data", "{.spec.resources.requests.storage}").await;
    assert_eq!(size().await, ["6Gi", "5Gi"]);
    let why = ["resume", "enlarged", "--why", "the data needs the room"];
    playground.plugin().ok(&why).await.unwrap();
    until_phase(playground, "enlarged", Phase::Succeeded).await;
    assert_eq!(size().await, ["6Gi"; 2]);
}
