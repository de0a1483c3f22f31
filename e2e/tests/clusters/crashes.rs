//! Releases whose simulated containers crash, with the default deadlines.

use crds::Phase;

use crate::common::{EAST, apply, assert_contains_all, members_with, rollout, shared, wait_for_phase};

#[test]
fn rule_28_crashing_releases_roll_back_before_the_progress_deadline() {
    shared::ONE.run(async |playground| {
        // The pods of the first release stay ready.
        for (tag, pause) in [("restarts", 8), ("exits", 0)] {
            let image = format!("registry.example.com/checkout:{tag}");
            let strategy = format!("{{canary: {{steps: [{{setWeight: 100, pause: {pause}}}]}}}}");
            apply(playground, &rollout("checkout", &format!("targetClusters: [{EAST}]"), &image, &strategy)).await;
            let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
            assert_contains_all(&status.waiting_on.unwrap().message, &["crashing repeatedly", "exit code 2"]);
            assert_eq!(members_with(playground, &image).await, [""; 0]);
        }
        let history = playground.plugin().ok(&["history", "checkout", "--run", "1"]).await.unwrap();
        assert_contains_all(&history, &["container app, exit code 2", "failures.logLines"]);
    });
}
