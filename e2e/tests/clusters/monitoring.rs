//! Tests the charts' alerting rules with promtool, and checks that every Grafana dashboard query returns data for real
//! rollouts.

use std::collections::BTreeSet;
use std::path::Path;

use crds::Phase;
use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::playground::{Playground, charts};
use e2e::process::resident_kibibytes;
use e2e::progress::Progress;
use e2e::prometheus::{Prometheus, PrometheusSetup};
use serde_json::Value;
use tokio::process::Command;

use crate::common::{V2, apply, controllers, eventually, rollout, shared, wait_for_phase};
use crate::malicious_input::deeply_nested_payload;

/// The Prometheus rules and Grafana dashboard queries rendered from the hub chart.
struct MonitoringConfig {
    rules: Value,
    queries: Vec<String>,
}

impl MonitoringConfig {
    async fn render(assets: &Assets) -> Self {
        let objects = charts::render(assets, "rollout-hub", &["--set", "monitoring.enabled=true"]).await.unwrap();
        let of_kind = |kind: &str| objects.iter().filter(|object| object["kind"] == kind).collect::<Vec<_>>();
        assert_eq!(of_kind("ServiceMonitor").len(), 1);
        let [rules] = of_kind("PrometheusRule")[..] else { panic!("expected exactly one PrometheusRule") };
        let dashboard = of_kind("ConfigMap").into_iter().find_map(|object| object["data"]["rollouts.json"].as_str());
        let dashboard: Value = serde_json::from_str(dashboard.unwrap()).unwrap();
        let targets =
            dashboard["panels"].as_array().unwrap().iter().flat_map(|panel| panel["targets"].as_array().unwrap());
        let queries = targets.map(|target| target["expr"].as_str().unwrap().replace("$rollout", ".*")).collect();
        Self { rules: rules["spec"].clone(), queries }
    }
}

/// Returns the ClusterRollout metrics that the rules and queries reference, excluding recorded series.
fn metrics_in(rules: &Value, queries: &[String]) -> BTreeSet<String> {
    let rules = rules["groups"].as_array().unwrap().iter().flat_map(|group| group["rules"].as_array().unwrap());
    let expressions = rules.map(|rule| rule["expr"].as_str().unwrap()).chain(queries.iter().map(String::as_str));
    let is_name_char = |letter: char| letter.is_ascii_alphanumeric() || letter == '_' || letter == ':';
    let words = expressions.flat_map(|query| query.split(|letter| !is_name_char(letter)));
    let prefixes = ["clusterrollout_", "clusterrollout_controller_", "clusterrollout_agent_"];
    words.filter(|word| prefixes.iter().any(|prefix| word.starts_with(prefix))).map(str::to_owned).collect()
}

#[test]
#[ignore = "make test-long"]
fn alert_rules_fire_and_dashboard_queries_return_data() {
    shared::TWO_WITH_PROMETHEUS.run(check_rules_and_dashboard);
}

async fn check_rules_and_dashboard(playground: &Playground) {
    // Notification metrics exist only with a receiver. Its Secret is missing, so every post fails.
    let receiver = serde_json::json!({"name": "dead", "address": "http://127.0.0.1:1", "signingKeySecretRef": {"name": "absent", "key": "key"}});
    playground
        .configure(|config| config["notifications"] = serde_json::json!({"receivers": [receiver]}))
        .await
        .unwrap();
    // Restart the controllers, so that counters from earlier tests cannot satisfy the queries.
    controllers::stop_all(playground).await;
    controllers::start_all(playground).await;
    let tools = [&Tool::CLUSTERS[..], &[Tool::Prometheus, Tool::Promtool]].concat();
    let assets = Assets::ensure(&tools, &Progress::stderr()).await.unwrap();
    let (rendered, dir) = (MonitoringConfig::render(&assets).await, TestDir::new("monitoring").unwrap());
    run_promtool(&assets, (&rendered.rules, include_str!("monitoring/rules_test.yaml")), dir.path()).await;
    let objects = charts::render(&assets, "rollout-member", &["--set", "monitoring.enabled=true"]).await.unwrap();
    let rules = objects.iter().find(|object| object["kind"] == "PrometheusRule").unwrap();
    run_promtool(&assets, (&rules["spec"], include_str!("monitoring/agent_rules_test.yaml")), dir.path()).await;

    check_dashboard_queries(&assets, playground, &rendered, dir.path()).await;
    let unreadable = format!(
        r#"{{"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout", "metadata": {{"name": "deep"}},
            "spec": {{"targetClusters": ["member-1"], "rolloutStrategy": {{"canary": {{"steps": [{{"setWeight": 100}}]}}}}, {}}}}}"#,
        deeply_nested_payload()
    );
    playground.kubectl().ok_with_input(&["create", "-f", "-"], &unreadable).await.unwrap();
    let (hub_metrics, member_metrics) =
        (metrics_in(&rendered.rules, &rendered.queries), metrics_in(&rules["spec"], &[]));
    wait_for_metrics(playground, "controller-1", &hub_metrics).await;
    wait_for_metrics(playground, "member-1/agent", &member_metrics).await;
    check_memory_gauges(playground).await;
}

/// Compares the controller's memory gauges with the kernel's measurement and with the chart's default limit of 1Gi.
async fn check_memory_gauges(playground: &Playground) {
    eventually("the resident memory gauge to be within 1% of the kernel's value", || async {
        let text = playground.metrics("controller-1").await?;
        let read_gauge = |name: &str| -> u64 {
            text.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().parse().unwrap()
        };
        assert_eq!(read_gauge("clusterrollout_controller_memory_limit_bytes"), 1 << 30);
        let exported = read_gauge("clusterrollout_controller_memory_resident_bytes");
        let actual = resident_kibibytes(playground.pid("controller-1")?.unwrap())? * 1024;
        Ok(if exported.abs_diff(actual) < actual / 100 { Ok(()) } else { Err(format!("{exported}, not {actual}")) })
    })
    .await;
}

/// Checks a chart's rules and runs their unit tests.
async fn run_promtool(assets: &Assets, (rules, tests): (&Value, &str), dir: &Path) {
    std::fs::write(dir.join("rules.yaml"), crds::yaml::to_string(rules).unwrap()).unwrap();
    std::fs::write(dir.join("rules_test.yaml"), tests).unwrap();
    for arguments in [["check", "rules", "rules.yaml"], ["test", "rules", "rules_test.yaml"]] {
        let output = Command::new(assets.path(Tool::Promtool)).args(arguments).current_dir(dir).output().await;
        let output = output.unwrap();
        let printed = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
    }
}

/// Runs a good and a bad rollout, and checks the dashboard queries against them.
async fn check_dashboard_queries(assets: &Assets, playground: &Playground, rendered: &MonitoringConfig, dir: &Path) {
    let targets = [("controller", playground.slot("controller-1").unwrap().operations_address())];
    let (dir, logs) = (dir.join("prometheus"), dir.join("prometheus-logs"));
    std::fs::create_dir_all(&logs).unwrap();
    let prometheus =
        Prometheus::prepare(assets, &PrometheusSetup { dir: &dir, logs: &logs, targets: &targets, web: None }).unwrap();
    std::fs::write(dir.join("hub.rules.yaml"), crds::yaml::to_string(&rendered.rules).unwrap()).unwrap();
    prometheus.part().start().await.unwrap();
    let strategy = "{canary: {steps: [{setWeight: 50, pause: 15}], soak: 1}, progressDeadlineSeconds: 20}";
    let targets = "targetClusters: [member-1, member-2]\n  analysis: {interval: 5}";
    apply(playground, &rollout("checkout", targets, V2, strategy)).await;
    wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    apply(playground, &rollout("checkout", targets, "registry.example.com/checkout:never-ready", strategy)).await;
    wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    eventually("every dashboard query to return data", || async {
        let mut empty_queries = Vec::new();
        for query in &rendered.queries {
            let found = prometheus.query(query).await?;
            if !found.iter().any(|series| series.value.is_finite()) {
                empty_queries.push(query);
            }
        }
        Ok(if empty_queries.is_empty() { Ok(()) } else { Err(format!("no data for {empty_queries:#?}")) })
    })
    .await;
    eventually("the durations of both runs", || async {
        let found = prometheus.query("clusterrollout_run_duration_seconds_count > 0").await?;
        let ended: BTreeSet<&str> = found.iter().map(|series| series.labels["outcome"].as_str()).collect();
        Ok(if ended == ["RolledBack", "Succeeded"].into() { Ok(()) } else { Err(format!("{ended:?}")) })
    })
    .await;
    prometheus.part().stop().await;
}

/// Waits until a part exposes all the given metrics. Some appear only after a matching event.
async fn wait_for_metrics(playground: &Playground, part: &str, metrics: &BTreeSet<String>) {
    assert!(!metrics.is_empty());
    eventually(&format!("{part} to expose every metric"), || async {
        let text = playground.metrics(part).await?;
        let exposed: BTreeSet<&str> =
            text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
        let is_exposed = |metric: &&String| {
            let suffixes = ["", "_total", "_sum", "_count", "_bucket"];
            suffixes.iter().any(|suffix| metric.strip_suffix(suffix).is_some_and(|name| exposed.contains(name)))
        };
        let missing_metrics: Vec<&String> = metrics.iter().filter(|metric| !is_exposed(metric)).collect();
        Ok(if missing_metrics.is_empty() { Ok(()) } else { Err(format!("missing {missing_metrics:?}")) })
    })
    .await;
}
