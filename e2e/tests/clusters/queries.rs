//! Queries beyond a plain rate: baselines, idle series, MetricsQL behind a tenant's path, and strict proxies.

use axum::Router;
use axum::extract::RawQuery;
use axum::http::StatusCode;
use axum::routing::{get, post};
use crds::Phase;
use e2e::playground::Playground;
use serde_json::json;
use tokio::net::TcpListener;

use crate::common::gates::{manifest, run};
use crate::common::shared::Group;
use crate::common::{apply, assert_contains_all, shared, wait_for_reason};

const ERRORS: &str = r#"http_requests_total{cluster="{{cluster}}",workload="{{workload}}",code=~"5.."}"#;
const METRICSQL: &str =
    r#"histogram_share(0.25, sum by (vmrange) (increase(latency_seconds_bucket{cluster="{{cluster}}"}[{{window}}])))"#;

static QUERIES: Group =
    Group::new(&shared::TWO_WITH_PROMETHEUS).with_set_up(|playground| Box::pin(add_strict_source(playground)));

async fn add_strict_source(playground: &Playground) {
    let address = start_strict_proxy(playground.prometheus().unwrap().url()).await;
    add_source(playground, json!({"name": "strict", "address": address})).await;
}

#[test]
fn rule_25_baseline_by_offset_is_measured() {
    QUERIES.run(async |playground| {
        let query = format!("sum(rate({ERRORS}[{{{{window}}}}])) - (sum(rate({ERRORS}[5m] offset 1d)) or vector(0))");
        let manifest = manifest("baseline", "v2-e300", "", (&query, "value < 0.5"));
        run(playground, "baseline", &manifest, Phase::RolledBack).await;
    });
}

/// Returns a query for the error rate, and beside it the NaN of a route without requests.
fn with_idle_route() -> String {
    format!(r#"sum(rate({ERRORS}[{{{{window}}}}])) or label_replace(vector(0) / 0, "route", "/export", "", "")"#)
}

#[test]
fn rule_27_failing_series_outweighs_idle_one() {
    QUERIES.run(async |playground| {
        let manifest = manifest("idle-bad", "v2-e300", "", (&with_idle_route(), "max < 0.5"));
        let status = run(playground, "idle-bad", &manifest, Phase::RolledBack).await;
        assert_contains_all(&status.gate.unwrap().message, &["and 1 idle (NaN)"]);
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_27_idle_series_does_not_block() {
    QUERIES.run(async |playground| {
        let manifest = manifest("idle-good", "v2", "", (&with_idle_route(), "max < 0.5"));
        run(playground, "idle-good", &manifest, Phase::Succeeded).await;
    });
}

#[test]
fn rule_25_metricsql_runs_once_the_source_declares_it() {
    QUERIES.run(async |playground| {
        let manifest = manifest("dialect", "v2", "prometheus: {source: tenant}", (METRICSQL, "value > 0.95"));
        apply(playground, &manifest).await;
        let invalid = wait_for_reason(playground, "dialect", "Invalid").await;
        assert_contains_all(&invalid.waiting_on.unwrap().message, &["histogram_share", "set queryLanguage"]);
        let address =
            format!("{}/select/0:1/prometheus/api/v1/query?extra_label=team=shop", fake_victoria_metrics().await);
        add_source(playground, json!({"name": "tenant", "address": address, "queryLanguage": "MetricsQL"})).await;
        // The spec is unchanged, so only the reloaded configuration can make it valid.
        wait_for_reason(playground, "dialect", "WorkloadMissing").await;
        run(playground, "dialect", &manifest, Phase::Succeeded).await;
    });
}

/// Starts a fake that has a series only for the tenant's unchanged query. Returns its host and port.
async fn fake_victoria_metrics() -> String {
    let respond = async |RawQuery(parameters): RawQuery, form: String| {
        let is_expected = parameters.as_deref() == Some("extra_label=team%3Dshop")
            && form.contains("query=histogram_share%280.25%2C+sum+by+%28vmrange%29");
        let series = Vec::from_iter(is_expected.then(|| json!({"metric": {}, "value": [1, "0.99"]})));
        json!({"status": "success", "isPartial": false, "data": {"resultType": "vector", "result": series}}).to_string()
    };
    serve(Router::new().route("/select/0:1/prometheus/api/v1/query", post(respond))).await
}

/// The source forbids POST, like Thanos behind an RBAC proxy (`prometheus/client_golang#1619`). It also rejects unknown
/// parameters, like Google's managed Prometheus (`pyrra-dev/pyrra#1063`).
#[test]
fn rule_27_strict_source_is_measured() {
    QUERIES.run(async |playground| {
        let query = format!("sum(rate({ERRORS}[{{{{window}}}}]))");
        let manifest = manifest("strict", "v2-e300", "prometheus: {source: strict}", (&query, "value < 0.5"));
        run(playground, "strict", &manifest, Phase::RolledBack).await;
    });
}

/// Starts a proxy that forwards only GET requests with standard parameters. Returns its host and port.
async fn start_strict_proxy(upstream: &str) -> String {
    let (client, upstream) = (reqwest::Client::builder().tls_certs_only([]).build().unwrap(), upstream.to_owned());
    let forward = move |RawQuery(parameters): RawQuery| async move {
        let parameters = parameters.unwrap_or_default();
        for pair in parameters.split('&') {
            let (name, _) = pair.split_once('=').unwrap();
            if !matches!(name, "query" | "time" | "timeout") {
                let message = format!("Invalid JSON payload received. Unknown name \"{name}\"");
                return (StatusCode::BAD_REQUEST, json!({"error": {"code": 400, "message": message}}).to_string());
            }
        }
        let response = client.get(format!("{upstream}/api/v1/query?{parameters}")).send().await.unwrap();
        (response.status(), response.text().await.unwrap())
    };
    serve(Router::new().route("/api/v1/query", get(forward).post(async || StatusCode::FORBIDDEN))).await
}

async fn serve(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { axum::serve(listener, router).await });
    address
}

async fn add_source(playground: &Playground, source: serde_json::Value) {
    playground.configure(|config| config["prometheus"]["sources"].as_array_mut().unwrap().push(source)).await.unwrap();
}

#[test]
fn rule_25_impossible_range_is_invalid() {
    QUERIES.run(async |playground| {
        apply(playground, &manifest("too-long", "v2", "", (&format!("sum(rate({ERRORS}[1h]))"), "value < 1"))).await;
        let invalid = wait_for_reason(playground, "too-long", "Invalid").await;
        assert_contains_all(&invalid.waiting_on.unwrap().message, &["more than the 5s pause", "[{{window}}]"]);
    });
}
