//! Rules and board of the hub's chart: promtool tests the rules, and a Prometheus that scrapes a controller answers each
//! query of the board about real rollouts.

use std::collections::BTreeSet;
use std::path::Path;

use crds::Phase;
use e2e::assets::{Assets, Program};
use e2e::harness::TestFolder;
use e2e::playground::{Playground, charts};
use e2e::progress::Progress;
use e2e::prometheus::{Prometheus, Setup};
use serde_json::Value;
use tokio::process::Command;

use crate::common::{V2, apply, controllers, eventually, rollout, shared, until_phase};
use crate::hostile::deep;

/// The rules and the board's queries, as the hub's chart renders them for the Prometheus Operator and for Grafana.
struct Rendered {
    rules: Value,
    queries: Vec<String>,
}

impl Rendered {
    async fn of(assets: &Assets) -> Self {
        let objects = charts::render(assets, "rollout-hub", &["--set", "monitoring.enabled=true"]).await.unwrap();
        let of_kind = |kind: &str| objects.iter().filter(|object| object["kind"] == kind).collect::<Vec<_>>();
        assert_eq!(of_kind("ServiceMonitor").len(), 1);
        let [rules] = of_kind("PrometheusRule")[..] else { panic!("no rules") };
        let board = of_kind("ConfigMap").into_iter().find_map(|object| object["data"]["rollouts.json"].as_str());
        let board: Value = serde_json::from_str(board.unwrap()).unwrap();
        let targets = board["panels"].as_array().unwrap().iter().flat_map(|panel| panel["targets"].as_array().unwrap());
        let queries = targets.map(|target| target["expr"].as_str().unwrap().replace("$rollout", ".*")).collect();
        Self { rules: rules["spec"].clone(), queries }
    }
}

/// Every metric of ours in these rules and queries, but for what rules record.
fn metrics_in(rules: &Value, queries: &[String]) -> BTreeSet<String> {
    let rules = rules["groups"].as_array().unwrap().iter().flat_map(|group| group["rules"].as_array().unwrap());
    let asked = rules.map(|rule| rule["expr"].as_str().unwrap()).chain(queries.iter().map(String::as_str));
    let is_inner = |letter: char| letter.is_ascii_alphanumeric() || letter == '_' || letter == ':';
    let words = asked.flat_map(|query| query.split(|letter| !is_inner(letter)));
    let prefixes = ["clusterrollout_", "rollout_controller_", "cluster_agent_"];
    words.filter(|word| prefixes.iter().any(|of| word.starts_with(of))).map(str::to_owned).collect()
}

#[test]
fn each_alert_fires_for_its_reason_and_each_query_has_an_answer() {
    shared::MEASURED_TWO.run(rules_and_board);
}

async fn rules_and_board(playground: &Playground) {
    // The counters of earlier tests must not answer for this one.
    controllers::stop_all(playground).await;
    controllers::start_all(playground).await;
    let programs = [&Program::CLUSTERS[..], &[Program::Prometheus, Program::Promtool]].concat();
    let assets = Assets::ensure(&programs, &Progress::stderr()).await.unwrap();
    let (rendered, folder) = (Rendered::of(&assets).await, TestFolder::new("monitoring").unwrap());
    promtool(&assets, (&rendered.rules, include_str!("monitoring/rules_test.yaml")), folder.path()).await;
    let objects = charts::render(&assets, "rollout-member", &["--set", "monitoring.enabled=true"]).await.unwrap();
    let rules = objects.iter().find(|object| object["kind"] == "PrometheusRule").unwrap();
    promtool(&assets, (&rules["spec"], include_str!("monitoring/agent_rules_test.yaml")), folder.path()).await;

    board(&assets, playground, &rendered, folder.path()).await;
    let unreadable = format!(
        r#"{{"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout", "metadata": {{"name": "deep"}},
            "spec": {{"targetClusters": ["member-1"], "rolloutStrategy": {{"canary": {{"steps": [{{"setWeight": 100}}]}}}}, {}}}}}"#,
        deep()
    );
    playground.kubectl().ok_with_input(&["create", "-f", "-"], &unreadable).await.unwrap();
    let (hub, member) = (metrics_in(&rendered.rules, &rendered.queries), metrics_in(&rules["spec"], &[]));
    until_there_is_each(playground, "controller-1", &hub).await;
    until_there_is_each(playground, "member-1/agent", &member).await;
}

/// Checks the rules of a chart, and runs their tests.
async fn promtool(assets: &Assets, (rules, tests): (&Value, &str), folder: &Path) {
    std::fs::write(folder.join("rules.yaml"), crds::yaml::to_string(rules).unwrap()).unwrap();
    std::fs::write(folder.join("rules_test.yaml"), tests).unwrap();
    for arguments in [["check", "rules", "rules.yaml"], ["test", "rules", "rules_test.yaml"]] {
        let output = Command::new(assets.path(Program::Promtool)).args(arguments).current_dir(folder).output().await;
        let output = output.unwrap();
        let said = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&said));
    }
}

/// A good rollout and a bad one, and the board about them.
async fn board(assets: &Assets, playground: &Playground, rendered: &Rendered, folder: &Path) {
    let targets = [("controller", playground.slot("controller-1").unwrap().operations())];
    let (dir, logs) = (folder.join("prometheus"), folder.join("prometheus-logs"));
    std::fs::create_dir_all(&logs).unwrap();
    let prometheus =
        Prometheus::prepare(assets, &Setup { dir: &dir, logs: &logs, targets: &targets, web: None }).unwrap();
    std::fs::write(dir.join("hub.rules.yaml"), crds::yaml::to_string(&rendered.rules).unwrap()).unwrap();
    prometheus.part().start().await.unwrap();
    let strategy = "{canary: {steps: [{setWeight: 50, pause: 15}], soakSeconds: 1}, progressDeadlineSeconds: 20}";
    let targets = "targetClusters: [member-1, member-2]\n  analysis: {interval: 5}";
    apply(playground, &rollout("checkout", targets, V2, strategy)).await;
    until_phase(playground, "checkout", Phase::Succeeded).await;
    apply(playground, &rollout("checkout", targets, "registry.example.com/checkout:never-ready", strategy)).await;
    until_phase(playground, "checkout", Phase::RolledBack).await;
    eventually("an answer to each query of the board", || async {
        let mut without = Vec::new();
        for query in &rendered.queries {
            let found = prometheus.query(query).await?;
            if !found.iter().any(|series| series.value.is_finite()) {
                without.push(query);
            }
        }
        Ok(if without.is_empty() { Ok(()) } else { Err(format!("none to {without:#?}")) })
    })
    .await;
    eventually("the ends of both runs", || async {
        let found = prometheus.query("clusterrollout_run_duration_seconds_count").await?;
        let ended: BTreeSet<&str> = found.iter().map(|series| series.labels["outcome"].as_str()).collect();
        Ok(if ended == ["RolledBack", "Succeeded"].into() { Ok(()) } else { Err(format!("{ended:?}")) })
    })
    .await;
    prometheus.part().stop().await;
}

/// Waits until a program has each of these metrics: some tell only of what has happened.
async fn until_there_is_each(playground: &Playground, part: &str, metrics: &BTreeSet<String>) {
    assert!(!metrics.is_empty());
    eventually(&format!("{part} to have each metric"), || async {
        let text = playground.metrics(part).await?;
        let known: BTreeSet<&str> =
            text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
        let is_known = |metric: &&String| {
            let ends = ["", "_total", "_sum", "_count", "_bucket"];
            ends.iter().any(|end| metric.strip_suffix(end).is_some_and(|name| known.contains(name)))
        };
        let unknown: Vec<&String> = metrics.iter().filter(|metric| !is_known(metric)).collect();
        Ok(if unknown.is_empty() { Ok(()) } else { Err(format!("none has {unknown:?}")) })
    })
    .await;
}
