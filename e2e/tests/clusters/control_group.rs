//! Control group analysis with a real Prometheus. A slightly worse revision is rolled back, and a fleet-wide
//! degradation holds the run.

use crate::common::{
    CANARY, V2, apply, checkout_states, members_with, rollout, shared, wait_for_describe, wait_for_phase,
    wait_for_reason, wait_minutes_for_phase,
};
use crds::{Phase, Verdict};
use e2e::playground::{ALL_MEMBERS, Playground, Rule};

const MEMBERS: [&str; 3] = [CANARY, "prod-us-west", "prod-mars"];
/// An image with a 99.55% success rate, down from 99.99%. That is 0.4 points lower but still above the 99.5% minimum.
/// The tag suffix `-e4.5` makes the simulated traffic fail 4.5 of every 1,000 requests.
const WORSE: &str = "registry.example.com/checkout:v3-e4.5";
/// High traffic, so that a few measurements are significant.
const BASELINE_TRAFFIC: Rule = Rule { rps: Some(20_000.0), ..Rule::NONE };

/// Returns a rollout of `image` to all three members, canary first.
fn checkout(image: &str) -> String {
    let analysis = "{interval: 5, compare: {with: NotYetUpdated, maxDrop: \"0.3%\"}}";
    let targets = format!("targetClusters: [{}]\n  analysis: {analysis}", MEMBERS.join(", "));
    let strategy = "{maxConcurrency: 2, canary: {steps: [{setWeight: 10, pause: 40}], soak: 5}}";
    rollout("checkout", &targets, image, strategy)
}

#[test]
#[ignore = "make test-long"]
fn updated_members_are_compared_with_control_group() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        playground.set_traffic_rules(&[(ALL_MEMBERS, BASELINE_TRAFFIC)]).unwrap();
        regression_above_minimum_is_rolled_back(playground).await;
        fleet_wide_degradation_holds_until_recovery(playground).await;
        // The next test on this fleet would take this traffic as its baseline, and see its own as a collapse.
        playground.set_traffic_rules(&[]).unwrap();
        playground.prometheus().unwrap().delete_samples("http_requests_total").await.unwrap();
    });
}

async fn regression_above_minimum_is_rolled_back(playground: &Playground) {
    let before = checkout_states(playground).await;
    apply(playground, &checkout(WORSE)).await;
    let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    assert_eq!((status.counts.rolled_back, status.counts.not_started), (1, 2));
    let after = checkout_states(playground).await;
    let images = |all: &[(String, String, i64)]| all.iter().map(|(_, image, _)| image.clone()).collect::<Vec<_>>();
    assert_eq!(images(&after), images(&before));
    let expected = [
        "RollbackStarted",
        "metric success-rate-drop failed (updated clusters 99.5",
        "requests, control group 99.9",
        "requests; drop exceeds 0.3%",
        "Quarantined",
    ];
    wait_for_describe(playground, "checkout", &expected).await;
}

async fn fleet_wide_degradation_holds_until_recovery(playground: &Playground) {
    apply(playground, &checkout(V2)).await;
    wait_for_phase(playground, "checkout", Phase::Verifying).await;
    playground.set_traffic_rules(&[(ALL_MEMBERS, Rule { error_permille: Some(100.0), ..BASELINE_TRAFFIC })]).unwrap();
    let held = wait_for_reason(playground, "checkout", "ControlGroupDegraded").await;
    assert_eq!((held.phase, held.step, held.counts.assigned), (Some(Phase::Holding), 1, 1));
    assert_eq!(held.gate.unwrap().verdict, Some(Verdict::Inconclusive));
    wait_for_describe(playground, "checkout", &["ControlGroupDegraded", "degraded along with the updated clusters"])
        .await;
    assert_eq!(members_with(playground, V2).await, [CANARY], "the rollout neither rolls back nor advances");

    playground.set_traffic_rules(&[(ALL_MEMBERS, BASELINE_TRAFFIC)]).unwrap();
    // The other members are postponed until their last two minutes are free of the errors (rule 91).
    let done = wait_minutes_for_phase(playground, "checkout", Phase::Succeeded, 3).await;
    assert_eq!((done.counts.healthy, done.counts.failed), (3, 0));
    wait_for_describe(playground, "checkout", &["ControlGroupRecovered", "Pause restarted", "GatePassed"]).await;
}
