//! Runs gates in MetricsQL, and a replay, against a real VictoriaMetrics with its default settings.
//!
//! Run with `make test-others`, which builds VictoriaMetrics.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::time::Instant;

use axum::Router;
use common::gates::{manifest, run};
use common::past::Past;
use common::{apply, assert_contains_all, start_fleet, stop_fleet, wait_for_status};
use crds::Phase;
use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::history::{Backend, History, Spec};
use e2e::part::{Part, Readiness};
use e2e::playground::Options;
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use serde_json::json;
use tokio::net::TcpListener;

/// The share of requests that take at most 250 ms. Only MetricsQL can read buckets with the label `vmrange`.
const FAST_SHARE: &str = r#"WITH (buckets = increase(latency_seconds_bucket{workload="{{workload}}"}[{{window}}]))
    histogram_share(0.25, sum by (vmrange) (buckets))"#;

/// Starts an exporter with histograms for the workloads `fast` and `slow`. Returns its host and port.
async fn start_exporter() -> String {
    let started = Instant::now();
    let metrics = async move || {
        let count = started.elapsed().as_millis();
        let bucket = |(workload, range)| {
            format!("latency_seconds_bucket{{workload=\"{workload}\",vmrange=\"{range}\"}} {count}\n")
        };
        [("fast", "1.000e-01...1.136e-01"), ("slow", "4.642e+00...5.275e+00")].map(bucket).concat()
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(metrics)).await });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn metricsql_gates_pass_and_fail() {
    let dir = TestDir::new("victoria-metrics").unwrap();
    let assets = Assets::ensure(&[Tool::VictoriaMetrics], &Progress::stderr()).await.unwrap();
    let port = Port::reserve().unwrap();
    let address = format!("127.0.0.1:{}", port.number());
    let job =
        json!({"job_name": "app", "scrape_interval": "1s", "static_configs": [{"targets": [start_exporter().await]}]});
    let config = dir.path().join("scrape.yaml");
    std::fs::write(&config, json!({"scrape_configs": [job]}).to_string()).unwrap();
    let launch = Launch::new(assets.path(Tool::VictoriaMetrics))
        .args(["-httpListenAddr", &address, "-promscrape.config"])
        .arg(&config)
        .arg("-storageDataPath")
        .arg(dir.path().join("data"));
    let ready = Readiness::Http { url: format!("http://{address}/health"), ca: None };
    let server = Part::new("victoria-metrics", launch, dir.path(), ready);
    server.start().await.unwrap();

    let playground = start_fleet(Options::new(dir.path().join("playground"), 1, 1)).await;
    let address = format!("{address}/prometheus/api/v1/query?extra_label=job=app");
    let sources = json!([{"name": "tenant", "address": address, "queryLanguage": "MetricsQL"}]);
    playground.configure(|config| config["prometheus"]["sources"] = sources).await.unwrap();
    let share = (FAST_SHARE, "value > 0.95");
    let (fast, slow) = (manifest("fast", "v2", "", share), manifest("slow", "v2", "", share));
    tokio::join!(run(&playground, "fast", &fast, Phase::Succeeded), run(&playground, "slow", &slow, Phase::RolledBack));

    // With `-search.latencyOffset` in effect, `time()` would be 30s behind the server's clock.
    let delay = manifest("delay", "v2", "", ("now() - time()", "value < 25"));
    run(&playground, "delay", &delay, Phase::Succeeded).await;

    // The server checks the syntax, before any member changes.
    let typo = manifest("typo", "v2", "", ("histogram_shar(1, up)", "value > 0"))
        .replace("name: typo, images", "name: checkout, images");
    apply(&playground, &typo).await;
    let is_rejected = |status: &crds::ClusterScopeRolloutStatus| {
        status.waiting_on.as_ref().is_some_and(|waiting| waiting.message.contains("invalid query"))
    };
    let held = wait_for_status(&playground, "typo", "to report the rejected query", is_rejected).await;
    assert_contains_all(&held.waiting_on.unwrap().queries.concat(), &["histogram_shar"]);
    assert_eq!(held.counts.healthy, 0);
    stop_fleet(playground).await;
    server.stop().await;
}

#[tokio::test]
async fn rule_100_replay_finds_and_judges_the_releases_of_a_history() {
    let past = Past::load(Backend::VictoriaMetrics, vec![History::generate(Spec::new("shop", 1))]).await;
    past.assert_replayed("shop", &[]).await;
}
