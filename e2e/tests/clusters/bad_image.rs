//! A bad image on ten members: which members are updated, and which image each rolls back to.

use std::collections::BTreeSet;

use crate::common::{
    V1, apply, checkout_states, rollout, set_image_manually, shared, wait_for_phase, wait_for_rolled_out,
};
use crds::{ClusterScopeRolloutStatus, Phase, millis_from_time};
use e2e::harness::{CHECKOUT, Sampler};
use e2e::playground::Playground;

/// An image whose pods never become ready.
const BAD_IMAGE: &str = "registry.example.com/checkout:never-ready";
const SELECTOR: &str = "clusterSelector: {matchLabels: {env: prod}}";
/// `progressDeadlineSeconds`. A good image becomes healthy within 2s here.
const DEADLINE_SECONDS: i64 = 8;

/// Name, image and generation of each member, sorted by name (member-1, member-10, member-2).
type MemberStates = Vec<(String, String, i64)>;

#[test]
#[ignore = "make test-long"]
fn rule_28_ten_percent_step_rolls_back_one_member_in_time() {
    shared::TEN.run(async |playground| {
        let before = checkout_states(playground).await;
        let sampler = Sampler::start(playground.member_clients().await.unwrap(), CHECKOUT);
        let strategy = "{progressDeadlineSeconds: 8, minReadySeconds: 0, canary: {steps: [{setWeight: 10, pause: 1}]}}";
        let (status, updated) = roll_back(playground, "tenth", strategy, &before).await;
        let samples = sampler.stop();
        // The first member by name.
        assert_eq!(updated.iter().map(String::as_str).collect::<Vec<_>>(), ["member-1"]);
        assert_eq!((status.counts.failed, status.counts.rolled_back, status.counts.not_started), (1, 1, 9));
        let times = [status.started_at, status.finished_at].map(|time| millis_from_time(&time.unwrap()));
        let duration_millis = times[1] - times[0];
        // Allow one deadline for the update and one for the rollback. Status timestamps are truncated to seconds.
        assert!((7_000..=2_000 * DEADLINE_SECONDS).contains(&duration_millis), "the run took {duration_millis} ms");
        assert!(samples.len() > 10, "{} samples", samples.len());
        for (member, image, generation) in before.iter().filter(|(member, ..)| !updated.contains(member)) {
            let modified = samples.iter().find(|sample| {
                let view = &sample.views[member];
                (&view.image, view.generation) != (image, *generation)
            });
            assert!(modified.is_none(), "{member} was modified: {modified:?}");
        }
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_29_each_member_rolls_back_to_its_own_image() {
    shared::TEN.run(async |playground| {
        let own_image = |number: usize| format!("registry.example.com/checkout:own-{number}");
        for number in [1, 2, 3, 10] {
            set_image_manually(playground, &format!("member-{number}"), &own_image(number)).await;
        }
        wait_for_rolled_out(playground, None, CHECKOUT).await;
        let before = checkout_states(playground).await;
        let strategy =
            "{progressDeadlineSeconds: 8, minReadySeconds: 0, maxConcurrency: 5, canary: {steps: [{setWeight: 50}]}}";
        let (status, updated) = roll_back(playground, "own", strategy, &before).await;
        // The first five by name. Most have their own image, and the rest run the common one.
        let expected = ["member-1", "member-10", "member-2", "member-3", "member-4"];
        assert_eq!(updated.iter().map(String::as_str).collect::<Vec<_>>(), expected);
        assert_eq!(status.counts.rolled_back, 5);
        let images: BTreeSet<&str> = before.iter().map(|(_, image, _)| image.as_str()).collect();
        assert_eq!(images.len(), 5, "expected four distinct images plus {V1}: {images:?}");
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_12_run_updates_at_most_max_failures_plus_concurrency() {
    shared::TEN.run(async |playground| {
        let before = checkout_states(playground).await;
        let strategy = "{progressDeadlineSeconds: 8, minReadySeconds: 0, maxConcurrency: 4, maxFailures: 1, canary: {steps: [{setWeight: 100}]}}";
        let (status, updated) = roll_back(playground, "budget", strategy, &before).await;
        // Four update at once. The first failure is tolerated, so one more member may start.
        assert!((4..=5).contains(&updated.len()), "{updated:?}");
        assert!(status.counts.failed >= 2, "{:?}", status.counts);
    });
}

/// Rolls out the bad image, waits for the rollback, and deletes the rollout to release the workload.
///
/// Asserts that every member runs its previous image, after exactly one update and one rollback if it was updated.
/// Returns the final status and the updated members.
async fn roll_back(
    playground: &Playground,
    name: &str,
    strategy: &str,
    before: &MemberStates,
) -> (ClusterScopeRolloutStatus, BTreeSet<String>) {
    apply(playground, &rollout(name, SELECTOR, BAD_IMAGE, strategy)).await;
    let status = wait_for_phase(playground, name, Phase::RolledBack).await;
    let after = checkout_states(playground).await;
    let mut updated = BTreeSet::new();
    for ((member, old_image, old), (_, image, new)) in before.iter().zip(&after) {
        assert_eq!(image, old_image, "{member}");
        match new - old {
            0 => {}
            2 => drop(updated.insert(member.clone())),
            changes => panic!("the Deployment of {member} was changed {changes} times"),
        }
    }
    wait_for_rolled_out(playground, None, CHECKOUT).await;
    playground.kubectl().ok(&["delete", "csro", name, "--timeout=60s"]).await.unwrap();
    assert_eq!(checkout_states(playground).await, after, "deleting the rollout changed a workload");
    (status, updated)
}
