//! The analysis that a policy requires, with a real Prometheus and `examples/required-analysis.yaml`.

use crds::Phase;
use e2e::playground::{ALL_MEMBERS, Playground};
use e2e::repository;

use crate::common::{
    HIGH_TRAFFIC, V2, apply, controllers, eventually, members_with, rollout, shared, wait_for_describe, wait_for_image,
    wait_for_reason, wait_for_run,
};

const NAME: &str = "evasive";
const METRIC: &str = "policy.prod-slo.slo.success-rate";
const FAILING: &str = "registry.example.com/checkout:v3-e300";

/// Returns a rollout with a token soak and no automatic rollbacks, which tries to lower the policy's minimum.
fn evasive(image: &str) -> String {
    let fields = "clusterSelector: {matchLabels: {env: prod}}\n  rollback: {mode: Manual}\n  \
                  analysis: {args: [{name: minimum, value: '1%'}], failureLimit: 1000, interval: 5, \
                  successRate: {minimum: '1%'}}";
    rollout(
        NAME,
        fields,
        image,
        "{maxConcurrency: 2, maxFailures: 2, canary: {steps: [{setWeight: 100}], soakSeconds: 1}}",
    )
}

#[test]
fn rule_76_policy_measures_and_rolls_back_an_evasive_rollout() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        playground.set_traffic_rules(&[(ALL_MEMBERS, HIGH_TRAFFIC)]).unwrap();
        let example = std::fs::read_to_string(repository().join("examples/required-analysis.yaml")).unwrap();
        let example = example.replace("30s", "5s").replace("10m", "5s");
        let (template, policy) = example.split_once("---\n").unwrap();
        apply(playground, &example).await;
        wait_for_plan(playground, METRIC).await;
        playground.kubectl().ok(&["delete", "roat", "slo"]).await.unwrap();
        wait_for_plan(playground, "blocks updates, because it cannot be read").await;
        apply(playground, &evasive(V2)).await;
        wait_for_reason(playground, NAME, "PolicyUnreadable").await;
        apply(playground, template).await;
        wait_for_run(playground, NAME, 1, Phase::Succeeded).await;

        apply(playground, &evasive(FAILING)).await;
        wait_for_run(playground, NAME, 2, Phase::RolledBack).await;
        wait_for_describe(playground, NAME, &["failed policy prod-slo", METRIC, "minimum 99%"]).await;
        assert_eq!(members_with(playground, V2).await.len(), 2);

        // This analysis cannot end before the finalizer is removed.
        apply(playground, &policy.replace("5s", "1h")).await;
        apply(playground, &evasive(crate::common::V4)).await;
        wait_for_reason(playground, NAME, "PolicyAnalysis").await;
        let hub = playground.kubectl();
        hub.ok(&["delete", "csro", NAME, "--wait=false"]).await.unwrap();
        wait_for_describe(playground, NAME, &["pass it or roll back first"]).await;
        hub.ok(&["patch", "csro", NAME, "--type=merge", "-p", r#"{"metadata":{"finalizers":null}}"#]).await.unwrap();
        for member in playground.member_names() {
            wait_for_image(playground, &member, V2).await;
        }
    });
}

async fn wait_for_plan(playground: &Playground, expected: &str) {
    let (file, url) = (playground.dir().join("evasive.yaml"), controllers::dashboard_url(playground));
    std::fs::write(&file, evasive(V2)).unwrap();
    eventually(expected, || async {
        let plan = playground.plugin().run(&["plan", "-f", file.to_str().unwrap(), "--controller", &url]).await?.stdout;
        Ok(if plan.contains(expected) { Ok(()) } else { Err(plan) })
    })
    .await;
}
