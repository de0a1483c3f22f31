//! Tests the shipped queries on a workload that has only a native histogram. No text format can carry one, so a real
//! Prometheus scrapes a protobuf message.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crds::MeasuredFrom;
use e2e::assets::{Assets, Tool};
use e2e::harness::{TestDir, wait_for};
use e2e::part::{Part, Readiness};
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use rollout_core::{Query, Search, Template};
use serde_json::json;
use server_client::Secrets;

use super::common::{config, is_prometheus_2, sources_with_metrics};
use super::outcomes::{list_counts, render, run_all_at};

const CONTENT_TYPE: &str =
    "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited";
/// The requests per minute by status, with their duration in seconds.
const REQUESTS: [(&str, u32, f64); 5] =
    [("200", 5, 0.05), ("307", 1, 0.05), ("404", 2, 0.001), ("499", 1, 30.0), ("500", 1, 0.001)];
/// Each cluster, and its multiple of [`REQUESTS`].
const CLUSTERS: [(&str, u32); 2] = [("east", 1), ("west", 3)];
/// The scrape at which the queries are evaluated. `usual_fall` reads the eight minutes before it.
const MEASURED_SCRAPE: u32 = 10;

fn varint(mut number: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
    bytes
}

fn integer(field: usize, value: u32) -> Vec<u8> {
    [varint(field << 3), varint(value as usize)].concat()
}

fn double(field: usize, value: f64) -> Vec<u8> {
    [varint(field << 3 | 1), value.to_le_bytes().to_vec()].concat()
}

fn bytes(field: usize, value: &[u8]) -> Vec<u8> {
    [varint(field << 3 | 2), varint(value.len()), value.to_vec()].concat()
}

/// Returns the time of a scrape's samples in Unix milliseconds. They are a minute apart, and between the steps of a subquery.
fn sample_time(first_minute: i64, scrape: u32) -> i64 {
    (first_minute + i64::from(scrape)) * 60_000 + 30_000
}

/// Returns a `MetricFamily` of `metrics.proto` with the [`REQUESTS`] of `number` minutes.
fn encode_scrape(first_minute: i64, number: u32) -> Vec<u8> {
    let mut family = [bytes(1, b"http_request_duration_seconds"), integer(3, 4)].concat();
    let time = [varint(6 << 3), varint(sample_time(first_minute, number).try_into().unwrap())].concat();
    for (cluster, factor) in CLUSTERS {
        for (code, requests, seconds) in REQUESTS {
            let labels = [("cluster", cluster), ("code", code), ("namespace", "a"), ("pod", "shop-0")];
            let labels =
                labels.map(|(name, value)| bytes(1, &[bytes(1, name.as_bytes()), bytes(2, value.as_bytes())].concat()));
            let count = factor * requests * number;
            // One span with one bucket. Its count is a signed integer, in zigzag encoding.
            let bucket = [bytes(12, &integer(2, 1)), integer(13, 2 * count)].concat();
            let histogram =
                [integer(1, count), double(2, f64::from(count) * seconds), double(6, 1e-9), bucket].concat();
            family.extend(bytes(4, &[labels.concat(), time.clone(), bytes(7, &histogram)].concat()));
        }
    }
    [varint(family.len()), family].concat()
}

/// Finds the instrumentation, and checks each of its queries in a batch for all clusters and as it is shown.
async fn assert_measured(url: &str, at_millis: i64) {
    let (sources, metrics) = sources_with_metrics(config(url), Secrets::none());
    let (names, templates): (Vec<_>, Vec<_>) = Search::Common.queries(None, MeasuredFrom::Hub).into_iter().unzip();
    let search: Vec<_> = templates.iter().map(|template| render(template, "east", "a", "shop-0")).collect();
    let results = run_all_at(&sources, &search, at_millis).await;
    let queries = Search::Common.read(names.into_iter().zip(&results)).unwrap().queries(MeasuredFrom::Hub);

    let assert_values = async |template: &Template, expected: [f64; 2]| {
        let batch = CLUSTERS.map(|(cluster, _)| render(template, cluster, "a", "shop-0"));
        let shown = batch.clone().map(|query| Query { count: None, member_pattern: None, ..query });
        for (sent, requests) in [(batch, 1), (shown, 2)] {
            let before = metrics.success_count("central");
            let results = run_all_at(&sources, &sent, at_millis).await;
            let found: Vec<_> = results.iter().map(|result| result.first_number().unwrap_or(f64::NAN)).collect();
            assert_eq!(format!("{found:.3?}"), format!("{expected:.3?}"), "{}: {results:?}", sent[0].text);
            assert_eq!(metrics.success_count("central") - before, requests, "{}", sent[0].text);
        }
    };
    let in_clusters = |value: f64| CLUSTERS.map(|(_, factor)| value * f64::from(factor));
    for (template, per_minute) in list_counts(queries).into_iter().zip([5.0, 6.0, 8.0, 9.0, 10.0]) {
        assert_values(template, in_clusters(2.0 * per_minute)).await;
    }
    assert_values(&queries.current_rate, in_clusters(6.0 / 60.0)).await;
    assert_values(&queries.worst_pod, in_clusters(4.0 / 60.0)).await;
    assert_values(&queries.usual_fall, [1.0; 2]).await;
    assert_values(&queries.duration, [0.05; 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_native_histogram_is_found_and_measured() {
    e2e::install_crypto_provider();
    // Prometheus accepts samples that are up to an hour old.
    let first_minute = jiff::Timestamp::now().as_second() / 60 - 30;
    let scrapes = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&scrapes);
    let scrape = move || async move {
        ([("content-type", CONTENT_TYPE)], encode_scrape(first_minute, counter.fetch_add(1, Ordering::Relaxed) + 1))
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let job = json!({"job_name": "shop", "static_configs": [{"targets": [listener.local_addr().unwrap()]}]});
    tokio::spawn(
        axum::serve(listener, axum::Router::new().route("/metrics", axum::routing::get(scrape))).into_future(),
    );

    let (dir, port) = (TestDir::new("native-histograms").unwrap(), Port::reserve().unwrap());
    let assets = Assets::ensure(&[Tool::Prometheus], &Progress::stderr()).await.unwrap();
    let mut config = json!({"global": {"scrape_interval": "1s"}, "scrape_configs": [job]});
    // Current versions have a setting in place of the feature flag, and Prometheus 2 rejects it.
    if !is_prometheus_2().await {
        config["global"]["scrape_native_histograms"] = json!(true);
    }
    std::fs::write(dir.path().join("prometheus.yml"), config.to_string()).unwrap();
    let address = format!("127.0.0.1:{}", port.number());
    let url = format!("http://{address}");
    let launch = Launch::new(assets.path(Tool::Prometheus))
        .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--enable-feature=native-histograms"])
        .args(["--web.listen-address", &address])
        .dir(dir.path());
    let prometheus =
        Part::new("prometheus", launch, dir.path(), Readiness::Http { url: format!("{url}/-/ready"), ca: None });
    prometheus.start().await.unwrap();
    // The samples of a scrape are stored before the next one starts.
    let check =
        || async { Ok(if scrapes.load(Ordering::Relaxed) > MEASURED_SCRAPE { Ok(()) } else { Err(String::new()) }) };
    wait_for("Prometheus to scrape", Duration::from_mins(2), check).await.unwrap();
    assert_measured(&url, sample_time(first_minute, MEASURED_SCRAPE) + 1000).await;
}
