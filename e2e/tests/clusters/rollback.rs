//! A bad image on three members. The updated member rolls back to its own previous image, and the others are unchanged.

mod moved_tags;

use crate::common::canary::checkout;
use crate::common::{
    BAD, CANARY, V1, V2, V3, WEST, apply, assert_only_rolled_back, checkout_states, members_with, rollout_of,
    set_image_manually, shared, wait_for_describe, wait_for_image, wait_for_phase, wait_for_reason,
    wait_for_rolled_out, wait_for_status,
};
use crds::Phase;
use e2e::harness::{CHECKOUT, LEDGER, views};
use e2e::playground::Playground;

#[test]
#[ignore = "make test-long"]
fn rule_28_to_33_bad_image_rolls_back_and_next_image_rolls_out() {
    shared::THREE.run(async |playground| {
        // Give the canary a different previous image than the other members.
        set_image_manually(playground, CANARY, V2).await;
        wait_for_image(playground, CANARY, V2).await;
        wait_for_rolled_out(playground, Some(CANARY), CHECKOUT).await;
        bad_image_is_rolled_back(playground).await;
        same_payload_stays_quarantined(playground).await;
    });
}

async fn bad_image_is_rolled_back(playground: &Playground) {
    let before = checkout_states(playground).await;
    apply(playground, &checkout(BAD, 1)).await;
    let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    assert_eq!((status.counts.failed, status.counts.rolled_back, status.counts.not_started), (1, 1, 2));
    assert_eq!(status.quarantined_revisions, [status.revision.unwrap()]);
    assert_eq!(status.accepted_revision, None);
    assert_only_rolled_back(playground, &before, CANARY).await;
    assert_eq!(members_with(playground, V2).await, [CANARY]);
    wait_for_rolled_out(playground, Some(CANARY), CHECKOUT).await;
    let expected = ["FailedMember", "RollbackStarted", "RolledBack", "Quarantined"];
    wait_for_describe(playground, "checkout", &expected).await;
}

async fn same_payload_stays_quarantined(playground: &Playground) {
    let again = wait_for_reason(playground, "checkout", "Quarantined").await;
    assert!(
        again
            .waiting_on
            .unwrap()
            .message_with_steps()
            .contains("is quarantined. Apply a fix or, to retry, run: kubectl clusterrollout retry")
    );
    apply(playground, &checkout(V3, 1)).await;
    let done = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((done.run, done.counts.healthy, done.counts.failed), (2, 3, 0));
    assert_eq!(members_with(playground, V3).await.len(), 3);

    let before = checkout_states(playground).await;
    apply(playground, &checkout(BAD, 1)).await;
    wait_for_reason(playground, "checkout", "Quarantined").await;
    apply(playground, &checkout(V1, 1)).await;
    wait_for_status(playground, "checkout", "to start the third run", |status| status.run == 3).await;
    let done = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!(done.run, 3, "the quarantined payload must not start a run");
    let after = checkout_states(playground).await;
    for ((member, _, old), (_, image, new)) in before.iter().zip(&after) {
        assert_eq!((image.as_str(), *new), (V1, old + 1), "{member}");
    }
}

/// The `StatefulSet` controller does not replace a never-ready pod when the template is reverted, so the agent must
/// delete it.
#[test]
fn rule_18_stateful_set_rollback_deletes_never_ready_pods() {
    shared::THREE.run(async |playground| {
        let image = "registry.example.com/ledger:never-ready";
        let payload =
            format!("workload: {{kind: StatefulSet, namespace: shop, name: ledger, images: {{app: '{image}'}}}}");
        let strategy = "{progressDeadlineSeconds: 10, minReadySeconds: 0, canary: {steps: [{setWeight: 50}]}}";
        let manifest = rollout_of("ledger", &format!("targetClusters: [{CANARY}, {WEST}]"), &payload, strategy);
        let clients = playground.member_clients().await.unwrap();
        let before = views(&clients, LEDGER).await.unwrap();
        apply(playground, &manifest).await;
        wait_for_phase(playground, "ledger", Phase::RolledBack).await;
        wait_for_rolled_out(playground, Some(CANARY), LEDGER).await;
        let after = views(&clients, LEDGER).await.unwrap();
        for (member, old) in &before {
            let new = &after[member];
            assert_eq!(new.image, old.image, "{member}");
            let changes = if member == CANARY { 2 } else { 0 };
            assert_eq!(new.generation, old.generation + changes, "{member}: generation");
        }
    });
}
