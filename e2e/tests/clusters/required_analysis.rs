//! The analysis of a required strategy, with a real Prometheus and `examples/required-analysis.yaml`.

use crds::Phase;
use e2e::playground::ALL_MEMBERS;
use e2e::repository;

use crate::common::{HIGH_TRAFFIC, V2, apply, members_with, rollout, shared, wait_for_describe, wait_for_run};

const NAME: &str = "evasive";
const FAILING: &str = "registry.example.com/checkout:v3-e300";

/// Returns a rollout that references the required strategy, and tries to lower its minimum.
fn evasive(image: &str) -> String {
    let fields = "clusterSelector: {matchLabels: {env: prod}}\n  \
                  analysis: {failureLimit: 1000, successRate: {minimum: '1%'}}";
    rollout(NAME, fields, image, "{name: measured}").replace("rolloutStrategy:", "strategyRef:")
}

#[test]
fn rule_75_analysis_of_a_required_strategy_rolls_back_an_evasive_rollout() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        playground.set_traffic_rules(&[(ALL_MEMBERS, HIGH_TRAFFIC)]).unwrap();
        let example = std::fs::read_to_string(repository().join("examples/required-analysis.yaml")).unwrap();
        apply(playground, &example.replace("30s", "5s").replace("10m", "5s")).await;
        apply(playground, &evasive(V2)).await;
        wait_for_run(playground, NAME, 1, Phase::Succeeded).await;

        apply(playground, &evasive(FAILING)).await;
        wait_for_run(playground, NAME, 2, Phase::RolledBack).await;
        wait_for_describe(playground, NAME, &["success-rate", "minimum 99%"]).await;
        assert_eq!(members_with(playground, V2).await.len(), 2);
    });
}
