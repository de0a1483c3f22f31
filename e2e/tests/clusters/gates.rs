//! Metric gates with a real Prometheus that scrapes simulated traffic: passing, rolling back and holding.

use crate::common::{
    CANARY, V2, apply, assert_contains_all, assert_fails, assert_only_rolled_back, checkout_states, controllers,
    members_with, rollout, shared, status, wait_for_describe, wait_for_phase, wait_for_reason, wait_for_status,
};
use crds::{GateStatus, Phase, Verdict};
use e2e::playground::{Playground, Rule};

const MEMBERS: [&str; 3] = [CANARY, "prod-us-west", "prod-mars"];
/// An image with a 99.9% success rate.
const GOOD: &str = "registry.example.com/checkout:v2-e1";
/// An image with a 95% success rate.
const FAILING: &str = "registry.example.com/checkout:v3-e50";

/// Returns a rollout of `image` to all three members, canary first. `analysis` is flow-style YAML.
fn checkout(image: &str, analysis: &str) -> String {
    let targets = format!("targetClusters: [{}]\n  analysis: {analysis}", MEMBERS.join(", "));
    let strategy = "{maxConcurrency: 2, canary: {steps: [{setWeight: 10, pause: 15}], soak: 10}}";
    rollout("checkout", &targets, image, strategy)
}

fn image(tag: &str) -> String {
    format!("registry.example.com/checkout:{tag}")
}

#[test]
fn rule_23_to_29_good_image_passes() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        good_image_passes(playground).await;
    });
}

#[test]
fn rule_29_failing_image_is_rolled_back() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        failing_image_is_rolled_back(playground).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_27_missing_traffic_holds() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        missing_traffic_holds(playground).await;
    });
}

#[test]
fn invalid_analysis_is_reported_before_any_update() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        let before = checkout_states(playground).await;
        let broken = "{metrics: [{name: lag, query: 'sum(lag{cluster=\"{{cluster}}\"}', condition: value < 1}]}";
        apply(playground, &checkout(V2, broken)).await;
        let invalid = wait_for_reason(playground, "checkout", "Invalid").await.waiting_on.unwrap().message_with_steps();
        assert!(invalid.contains("spec.analysis.metrics[0].query") && invalid.contains("must be PromQL"), "{invalid}");
        apply(playground, &checkout(V2, "{prometheus: {source: elsewhere}}")).await;
        let source_missing = wait_for_reason(playground, "checkout", "SourceMissing").await;
        assert_eq!(source_missing.phase, Some(Phase::Pending));
        assert!(
            source_missing.waiting_on.unwrap().message_with_steps().contains("the configured sources are central.")
        );
        apply(playground, &checkout(V2, "{prometheus: {address: 'http://127.0.0.1:9090/base'}}")).await;
        let waiting =
            wait_for_reason(playground, "checkout", "SourceNotAllowed").await.waiting_on.unwrap().message_with_steps();
        assert!(waiting.contains("Add http://127.0.0.1:9090 to gates.allowedPrometheusOrigins"), "{waiting}");
        // The API server rejects everything that the schema can express.
        let out_of_range = "{interval: 1, successRate: {minimum: 101%}}";
        let violates_cel_rules =
            "{successRate: {good: x}, metrics: [{name: success-rate, query: x, condition: value > 1}]}";
        let measured_timer = "{timerOnly: true, successRate: {minimum: 99%}}";
        let incomplete =
            "{from: Member, prometheus: {source: central}, successRate: {convention: Istio, good: a, total: b}}";
        let credentials = "{prometheus: {address: 'http://me:secret@127.0.0.1'}}";
        let both = "{prometheus: {source: central, address: 'http://127.0.0.1:9090'}}";
        let invalid_cases: [(&str, [&str; 2]); 6] = [
            (credentials, ["spec.analysis.prometheus.address", "should match"]),
            (both, ["spec.analysis.prometheus.source", "exactly one of source or address must be set"]),
            (incomplete, ["prometheus must not be set", "set either convention"]),
            (measured_timer, ["spec.analysis.timerOnly", "must not be combined"]),
            (out_of_range, ["spec.analysis.interval", "spec.analysis.successRate.minimum"]),
            (violates_cel_rules, ["good and total must be set together", "are reserved for"]),
        ];
        for (analysis, expected) in invalid_cases {
            let rejected = playground.kubectl().apply(&checkout(V2, analysis)).await.unwrap();
            assert_fails(&rejected, &expected);
        }
        assert_eq!(checkout_states(playground).await, before);
    });
}

async fn good_image_passes(playground: &Playground) {
    let analysis = "{interval: 5, metrics: [{name: targets-up, query: 'sum(up)', condition: value >= 1}]}";
    apply(playground, &checkout(GOOD, analysis)).await;
    wait_for_phase(playground, "checkout", Phase::Verifying).await;
    let done = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((done.counts.healthy, done.counts.failed), (3, 0));
    let expected = ["GatePassed", "success-rate passed on cluster prod-us-east (", "%, minimum 99.5%, "];
    wait_for_describe(playground, "checkout", &expected).await;
}

async fn failing_image_is_rolled_back(playground: &Playground) {
    let before = checkout_states(playground).await;
    apply(playground, &checkout(FAILING, "{interval: 5}")).await;
    let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    assert_eq!((status.counts.rolled_back, status.counts.not_started), (1, 2));
    assert_eq!(status.quarantined_revisions, [status.revision.clone().unwrap()]);
    assert_only_rolled_back(playground, &before, CANARY).await;
    let expected =
        ["RollbackStarted", "success-rate failed on cluster prod-us-east (9", "%, minimum 99.5%, ", "Quarantined"];
    wait_for_describe(playground, "checkout", &expected).await;
    assert_gate_matches_prometheus(playground, &status.gate.unwrap()).await;
}

/// Reruns the status's queries at the recorded time and asserts that they match its message.
async fn assert_gate_matches_prometheus(playground: &Playground, gate: &GateStatus) {
    let (prometheus, at) = (playground.prometheus().unwrap(), gate.measured_at.as_ref().unwrap().0.to_string());
    let mut counts = Vec::new();
    for query in &gate.queries {
        counts.push(prometheus.query_at(query, &at).await.unwrap()[0].value);
    }
    let [good, total] = counts.try_into().unwrap();
    let percent = (good / total * 1e4 + 1e-6).floor() / 1e2;
    let prefix = format!("Metric success-rate failed on cluster {CANARY} ({percent}%, minimum 99.5%, ");
    assert!(gate.message.starts_with(&prefix), "{} does not start with {prefix}", gate.message);
    assert_eq!(gate.verdict, Some(Verdict::Fail));
}

/// The agents run the queries. Their streams may be connected to any replica.
#[test]
#[ignore = "make test-long"]
fn member_side_analysis_passes_and_fails() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        let count = |extra: &str| {
            let series = format!("http_requests_total{{cluster=\"{{{{cluster}}}}\",workload=\"checkout\"{extra}}}");
            format!("'sum(increase({series}[{{{{window}}}}])) or vector(0)'")
        };
        let (good, total) = (count(",code!~\"5..\""), count(""));
        let analysis = format!("{{from: Member, interval: 5, successRate: {{good: {good}, total: {total}}}}}");
        apply(playground, &checkout(&image("v3-e0"), &analysis)).await;
        let done = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!((done.counts.healthy, done.counts.failed), (3, 0));
        let expected = ["GatePassed", "success-rate passed on cluster prod-us-east (100%, ", "%, minimum 99.5%, "];
        wait_for_describe(playground, "checkout", &expected).await;
        apply(playground, &checkout(&image("v3-e40"), &analysis)).await;
        let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
        assert_eq!((status.counts.rolled_back, status.counts.not_started), (1, 2));
        wait_for_describe(
            playground,
            "checkout",
            &["RollbackStarted", "success-rate failed on cluster prod-us-east (9"],
        )
        .await;
    });
}

/// With no pause and one member at a time, the last members are never reached. Within a wave, the members that report
/// first are updated first.
#[test]
#[ignore = "make test-long"]
fn failure_rolls_back_mid_wave() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        let targets = format!("targetClusters: [{}]\n  analysis: {{interval: 5}}", MEMBERS.join(", "));
        let strategy = "{maxConcurrency: 1, minReadySeconds: 20, canary: {steps: [{setWeight: 100}], soak: 600}}";
        let failing = image("v3-e60");
        apply(playground, &rollout("checkout", &targets, &failing, strategy)).await;
        let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
        assert!(status.counts.not_started > 0, "{status:?}");
        let output = wait_for_describe(playground, "checkout", &["RollbackStarted", "Quarantined"]).await;
        let is_named = |member: &&str| output.contains(&format!("success-rate failed on cluster {member} (9"));
        assert!(MEMBERS.iter().any(is_named), "{output}");
        assert_eq!(members_with(playground, &failing).await, Vec::<String>::new());
    });
}

async fn missing_traffic_holds(playground: &Playground) {
    playground.set_traffic_rules(&[(CANARY, Rule { silent: Some(true), ..Rule::default() })]).unwrap();
    apply(playground, &checkout(&image("v4"), "{interval: 5}")).await;
    let held = wait_for_reason(playground, "checkout", "GateNoData").await;
    assert_eq!((held.phase, held.step, held.counts.assigned), (Some(Phase::Holding), 1, 1));
    assert_eq!(held.gate.unwrap().verdict, Some(Verdict::NoData));
    // Too few requests also count as no data.
    playground.set_traffic_rules(&[(CANARY, Rule { rps: Some(1.0), ..Rule::default() })]).unwrap();
    let has_too_few_requests = |status: &crds::ClusterScopeRolloutStatus| {
        status
            .waiting_on
            .as_ref()
            .is_some_and(|waiting| waiting.message.contains("requests failed, minRequests is 100"))
    };
    wait_for_status(playground, "checkout", "to report too few requests", has_too_few_requests).await;
    playground.set_traffic_rules(&[]).unwrap();
    let done = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((done.counts.healthy, done.counts.failed), (3, 0));
}

#[test]
fn rule_27_prometheus_outage_is_inconclusive() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        apply(playground, &checkout(&image("v5"), "{interval: 5, onNoData: Rollback}")).await;
        wait_for_phase(playground, "checkout", Phase::Verifying).await;
        playground.stop_part("prometheus").await.unwrap();
        let held = wait_for_reason(playground, "checkout", "GateInconclusive").await;
        assert_eq!((held.phase, held.step, held.counts.assigned), (Some(Phase::Holding), 1, 1));
        assert_eq!(members_with(playground, &image("v5")).await, [CANARY]);
        playground.start_part("prometheus").await.unwrap();
        let done = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!(done.counts.healthy, 3);
    });
}

#[test]
#[ignore = "make test-long"]
fn leader_crash_during_pause_loses_no_measurements() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        apply(playground, &checkout(&image("v6"), "{interval: 5}")).await;
        wait_for_phase(playground, "checkout", Phase::Verifying).await;
        let leader = controllers::leader(playground).await;
        playground.kill_part(&leader).await.unwrap();
        let done = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!((done.counts.healthy, done.counts.failed), (3, 0));
        playground.start_part(&leader).await.unwrap();
    });
}

#[test]
#[ignore = "make test-long"]
fn plan_shows_steps_and_changes_nothing() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        good_image_passes(playground).await;

        let before = (checkout_states(playground).await, status(playground, "checkout").await.unwrap().run);
        let (plugin, url) = (playground.plugin(), controllers::dashboard_url(playground));
        let file = playground.dir().join("planned.yaml");
        let write = |yaml: &str| std::fs::write(&file, yaml).unwrap();
        let plan = async || {
            let arguments = ["plan", "--verbose", "-f", file.to_str().unwrap(), "--controller", &url];
            plugin.run(&arguments).await.unwrap()
        };
        write(&checkout(&image("v7"), "{interval: 5}"));
        let output = plan().await;
        assert!(output.success, "{output:?}");
        let expected = [
            "3 clusters, 2 steps, minimum duration 25s",
            "10s soak",
            "prod-us-west, prod-mars",
            "success-rate: success rate at least 99.5% over at least 100 requests",
            "cluster=\"prod-us-east\"",
        ];
        assert_contains_all(&output.stdout, &expected);

        // `plan` rejects an invalid spec as `apply` would, plus what only the controller can detect.
        write(&checkout(&image("v7"), "{interval: 1}"));
        let rejected = plan().await;
        assert!(!rejected.success && rejected.stderr.contains("spec.analysis.interval"), "{rejected:?}");
        write(&checkout(&image("v7"), "{metrics: [{name: lag, query: 'sum(', condition: value < 1}]}"));
        let rejected = plan().await;
        assert!(!rejected.success && rejected.stderr.contains("must be PromQL"), "{rejected:?}");
        let other = checkout(&image("v7"), "{interval: 5}").replacen("name: checkout", "name: other", 1);
        write(&other);
        let conflicted = plan().await;
        assert!(!conflicted.success && conflicted.stdout.contains("would not start: Conflicted"), "{conflicted:?}");
        let after = (checkout_states(playground).await, status(playground, "checkout").await.unwrap().run);
        assert_eq!(after, before, "plan must not change anything");
    });
}
