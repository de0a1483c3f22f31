//! Tests the shipped queries on a workload that has only a native histogram. No text format can carry one, so a real
//! Prometheus scrapes a protobuf message.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crds::{MeasuredFrom, QueryResult, RequestOutcome};
use e2e::assets::{Assets, Tool};
use e2e::harness::{TestDir, wait_for};
use e2e::part::{Part, Readiness};
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use rollout_core::Template;
use serde_json::{Value, json};

const CONTENT_TYPE: &str =
    "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited";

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

/// Returns a `MetricFamily` of `metrics.proto` with 6 successful requests of 50 ms, 3 client errors and 1 server error per
/// scrape.
fn encode_scrape(number: u32) -> Vec<u8> {
    let mut family = [bytes(1, b"http_request_duration_seconds"), integer(3, 4)].concat();
    for (code, requests, seconds) in [("200", 6, 0.05), ("404", 3, 0.001), ("500", 1, 0.001)] {
        let labels = [("code", code), ("namespace", "a"), ("pod", "shop-0")];
        let labels =
            labels.map(|(name, value)| bytes(1, &[bytes(1, name.as_bytes()), bytes(2, value.as_bytes())].concat()));
        let count = requests * number;
        // One span with one bucket. Its count is a signed integer, in zigzag encoding.
        let bucket = [bytes(12, &integer(2, 1)), integer(13, 2 * count)].concat();
        let histogram = [integer(1, count), double(2, f64::from(count) * seconds), double(6, 1e-9), bucket].concat();
        family.extend(bytes(4, &[labels.concat(), bytes(7, &histogram)].concat()));
    }
    [varint(family.len()), family].concat()
}

async fn evaluate(url: &str, template: &Template, at: &str) -> QueryResult {
    let sent = template.count().map_or(template, |count| &count.by_outcome);
    let query = sent.as_str().replace("{{namespace}}", "a").replace("{{pods}}", "shop-0").replace("{{window}}", "60s");
    let request =
        reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap().get(format!("{url}/api/v1/query"));
    let response: Value =
        request.query(&[("query", query.as_str()), ("time", at)]).send().await.unwrap().json().await.unwrap();
    let series = response["data"]["result"].as_array().unwrap_or_else(|| panic!("{query}: {response}"));
    let parse = |one: &Value| {
        (serde_json::from_value(one["metric"].clone()).unwrap(), one["value"][1].as_str().unwrap().parse().unwrap())
    };
    let series: Vec<_> = series.iter().map(parse).collect();
    match template.count() {
        Some(count) => count.worst.select_count(RequestOutcome::count_requests(&series)),
        None => QueryResult::Values(series.into_iter().map(|(_, value)| value).collect()),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_native_histogram_is_found_and_measured() {
    e2e::install_crypto_provider();
    let scrapes = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&scrapes);
    let scrape = move || async move {
        ([("content-type", CONTENT_TYPE)], encode_scrape(counter.fetch_add(1, Ordering::Relaxed) + 1))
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
    let version = std::process::Command::new(assets.path(Tool::Prometheus)).arg("--version").output().unwrap();
    if !String::from_utf8_lossy(&[version.stdout, version.stderr].concat()).contains("version 2.") {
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
    let wait_for_scrapes = async |count: u32| {
        let check = || async { Ok(if scrapes.load(Ordering::Relaxed) >= count { Ok(()) } else { Err(String::new()) }) };
        wait_for("Prometheus to scrape", Duration::from_mins(2), check).await.unwrap();
    };
    wait_for_scrapes(3).await;
    let at = jiff::Timestamp::now().to_string();
    // All samples until then are stored before the next scrape starts.
    wait_for_scrapes(scrapes.load(Ordering::Relaxed) + 2).await;

    let mut results = Vec::new();
    for (query, template) in rollout_core::Search::Common.queries(None, MeasuredFrom::Member) {
        results.push((query, evaluate(&url, template, &at).await));
    }
    let queries = rollout_core::Search::Common
        .read(results.iter().map(|(query, result)| (*query, result)))
        .unwrap()
        .queries(MeasuredFrom::Member);
    let read = async |template| evaluate(&url, template, &at).await.first_number().unwrap();
    let total = read(&queries.total).await;
    let measured =
        [read(&queries.successful).await / total, read(&queries.good).await / total, read(&queries.duration).await];
    assert_eq!(measured.map(|value| format!("{value:.2}")), ["0.60", "0.90", "0.05"]);
    assert!(read(&queries.current_rate).await > 0.0);
}
