//! Tests the playground's Prometheus and simulated traffic, which the gate tests rely on.

use std::time::Duration;

use crate::common::{V2, controllers, rollout, set_image_manually, shared};
use e2e::harness::wait_for;
use e2e::playground::{Playground, Rule};

const DEADLINE: Duration = Duration::from_mins(1);
/// Query window: long enough for several scrapes, and short enough to drop earlier behavior quickly.
const WINDOW: &str = "4s";

#[test]
#[ignore = "make test-long"]
fn success_ratio_follows_running_image() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        let state = playground.state();
        assert_eq!(state.prometheus.as_deref(), Some(playground.prometheus().unwrap().url()));
        assert!(state.traffic.unwrap().ends_with("/metrics"));
        for member in ["member-1", "member-2"] {
            wait_for_ratio(playground, member, 1.0).await;
        }

        set_image_manually(playground, "member-1", "registry.example.com/checkout:v2-e100").await;
        wait_for_ratio(playground, "member-1", 0.9).await;
        wait_for_ratio(playground, "member-2", 1.0).await;

        // Rules in `traffic.json` override the tag. A member with `silent` set exposes no series.
        let worse = Rule { error_permille: Some(500.0), ..Rule::default() };
        let no_series = Rule { silent: Some(true), ..Rule::default() };
        playground.set_traffic_rules(&[("member-1", worse), ("member-2", no_series)]).unwrap();
        wait_for_ratio(playground, "member-1", 0.5).await;
        wait_for_series(playground, "member-2", 0).await;
        playground.set_traffic_rules(&[]).unwrap();
        wait_for_ratio(playground, "member-1", 0.9).await;
        wait_for_ratio(playground, "member-2", 1.0).await;

        // With the old image restored, errors stop.
        set_image_manually(playground, "member-1", "registry.example.com/checkout:v1").await;
        wait_for_ratio(playground, "member-1", 1.0).await;

        // Traffic does not depend on the API server, and Prometheus keeps its data across a restart.
        playground.stop_part("member-1/apiserver").await.unwrap();
        playground.stop_part("prometheus").await.unwrap();
        assert!(playground.prometheus().unwrap().query("up").await.is_err());
        playground.start_part("prometheus").await.unwrap();
        wait_for_series(playground, "member-1", 3).await;
        wait_for_ratio(playground, "member-1", 1.0).await;
    });
}

#[test]
fn controller_reloads_and_queries_prometheus_sources() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        assert_plan_queries(playground, "central").await;
        playground.configure(|config| config["prometheus"]["sources"][0]["name"] = "another".into()).await.unwrap();
        assert_plan_queries(playground, "another").await;
    });
}

/// Checks that the preflight of `plan` gets an answer from the source.
async fn assert_plan_queries(playground: &Playground, source: &str) {
    let before = successful_queries(playground, source).await;
    let targets = format!("targetClusters: [member-1, member-2]\n  analysis: {{prometheus: {{source: {source}}}}}");
    let manifest = rollout("checkout", &targets, V2, "{canary: {steps: [{setWeight: 50, pause: 300}]}}");
    let file = playground.dir().join("source.yaml");
    std::fs::write(&file, manifest).unwrap();
    let url = controllers::dashboard_url(playground);
    let plan = playground.plugin().ok(&["plan", "-f", file.to_str().unwrap(), "--controller", &url]).await.unwrap();
    assert!(successful_queries(playground, source).await > before, "{plan}");
}

/// Waits until the controller has loaded the source, and returns the number of its successful queries.
async fn successful_queries(playground: &Playground, source: &str) -> u64 {
    let series = format!("clusterrollout_controller_prometheus_queries_total{{source=\"{source}\",result=\"ok\"}} ");
    wait_for(&format!("the controller to load the source {source}"), DEADLINE, || async {
        let metrics = playground.metrics("controller-1").await?;
        let count = metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse::<u64>().ok());
        Ok(count.ok_or(metrics))
    })
    .await
    .unwrap()
}

/// Waits until the recent success ratio of a member's checkout is within 0.02 of `expected`.
async fn wait_for_ratio(playground: &Playground, member: &str, expected: f64) {
    let sum = |matchers: &str| {
        let series = format!("http_requests_total{{cluster=\"{member}\",workload=\"checkout\"{matchers}}}");
        format!("sum(increase({series}[{WINDOW}]))")
    };
    let query = format!("{} / {}", sum(",code!~\"5..\""), sum(""));
    wait_for(&format!("the success ratio of {member} to be {expected}"), DEADLINE, || async {
        let found = playground.prometheus()?.query(&query).await?;
        let near = found.first().is_some_and(|series| (series.value - expected).abs() < 0.02);
        Ok(if near { Ok(()) } else { Err(format!("{found:?}")) })
    })
    .await
    .unwrap();
}

async fn wait_for_series(playground: &Playground, member: &str, expected: usize) {
    let query = format!("http_requests_total{{cluster=\"{member}\",workload=\"checkout\",code=\"200\"}}");
    wait_for(&format!("{expected} series of {member}"), DEADLINE, || async {
        let found = playground.prometheus()?.query(&query).await?;
        Ok(if found.len() == expected { Ok(()) } else { Err(format!("{found:?}")) })
    })
    .await
    .unwrap();
}
