//! Tests of who may send which query through the controller.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::ConnectInfo;
use axum::{Extension, Json, Router};
use crds::ReplayFailure;
use prometheus_query::{Address, QueryFailure};
use serde_json::{Value, json};

use super::{MAX_QUERY_BYTES, encode_failure};
use crate::config::{DashboardAccess, Settings, SourceConfig};
use crate::server::api::router;
use crate::server::view::DashboardView;
use crate::testing::environment::serve;
use crate::testing::replica::TestReplica;
use crate::testing::requests::{TestRequest, TestResponse};
use crate::testing::users::{FakeUsers, VIEW_PERMISSION};

const OF_SHOP: &str = r#"up{namespace="shop"}"#;

/// Responds with one series, whose label `query` is the query that arrived.
async fn echo_query(form: String) -> Json<Value> {
    let (_, query) = form_urlencoded::parse(form.as_bytes()).find(|(name, _)| name == "query").unwrap();
    let series = json!({"metric": {"query": query}, "value": [1, "NaN"]});
    Json(json!({"status": "success", "data": {"resultType": "vector", "result": [series]}}))
}

/// Starts the dashboard routes for a port-forward, with the sources `central` and `payments`. The second is only for `pay`.
async fn setup() -> (TestReplica, FakeUsers, Router) {
    let replica = TestReplica::with_records(Vec::new()).await;
    let address = Address::parse(&serve(Router::new().fallback(echo_query)).await).unwrap();
    let names = ["central", "payments"];
    let sources = names.map(|name| SourceConfig::new(name, address.clone())).into();
    let mut settings = Settings { sources, ..Settings::default() };
    let gates = Arc::make_mut(&mut settings.gates);
    gates.sources = names.map(str::to_owned).into();
    gates.namespaces.insert("payments".to_owned(), ["pay".to_owned()].into());
    replica.set_settings(settings);
    let (users, hub_config) = FakeUsers::serve(&[
        ("admin", "list clusterscoperollouts, get namespaces, deploy namespaces"),
        ("viewer", VIEW_PERMISSION),
        ("shop", "list clusterscoperollouts, deploy namespaces shop"),
        ("pay", "list clusterscoperollouts, deploy namespaces pay"),
    ])
    .await;
    let view = DashboardView::new(Arc::clone(&replica.caches), replica.store.leadership(), "fleet".to_owned());
    let routes = router(&replica.context, &mtls::Identity::empty(), view, hub_config, DashboardAccess::Loopback);
    let peer = ConnectInfo("127.0.0.1:5".parse::<SocketAddr>().unwrap());
    (replica, users, routes.layer(Extension(peer)))
}

/// Sends a request as a user, or without a token if the name is empty.
async fn send(routes: &Router, user: &str, request: TestRequest) -> TestResponse {
    let request = request.header("host", "localhost:8080");
    let request = if user.is_empty() { request } else { request.bearer(user) };
    request.send(routes).await
}

fn query(source: &str, text: &str) -> TestRequest {
    TestRequest::post("/api/v1/replay/query", &json!({"source": source, "query": text, "atMillis": 1000}))
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_46_replay_reads_only_the_namespaces_of_the_caller() {
    let (replica, _, routes) = setup().await;
    for (user, source, text, status) in [
        ("shop", "central", OF_SHOP, 200),
        ("shop", "central", "up", 403),
        ("shop", "central", r#"up{namespace="shop"} or up{namespace="pay"}"#, 403),
        ("shop", "central", r#"up{kubernetes_namespace="shop",namespace="pay"}"#, 403),
        ("shop", "payments", OF_SHOP, 403),
        ("shop", "http://127.0.0.1:1", OF_SHOP, 404),
        ("pay", "central", OF_SHOP, 403),
        ("pay", "payments", r#"up{namespace="pay"}"#, 200),
        ("viewer", "central", OF_SHOP, 403),
        ("viewer", "central", "vector(1)", 403),
        ("admin", "payments", "up", 200),
        ("", "central", "up", 200),
        ("", "payments", r#"up{namespace="pay"}"#, 401),
    ] {
        let response = send(&routes, user, query(source, text)).await;
        assert_eq!(response.status, status, "{user} {source} {text}: {}", response.text);
    }
    let guarded = send(&routes, "shop", query("central", r#"up{kubernetes_namespace="shop"}"#)).await.json();
    assert_eq!(
        guarded,
        json!({"vector": [[{"query": r#"up{namespace=~"|shop",kubernetes_namespace="shop"}"#}, "NaN"]]})
    );
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn source_is_described_only_to_those_who_may_replay() {
    let (replica, _, routes) = setup().await;
    let get = async |user: &str, parameters: &str| {
        send(&routes, user, TestRequest::get(&format!("/api/v1/replay/source?{parameters}"))).await
    };
    let source = get("shop", "namespace=shop").await.json();
    assert_eq!((&source["name"], &source["clusterLabel"]), (&json!("central"), &json!("cluster")));
    assert_eq!(source["defaultGate"]["minRequests"], 100);
    get("shop", "").await.assert_contains(403, "name one with -n");
    get("viewer", "namespace=shop").await.assert_contains(403, "requires the deploy verb");
    get("admin", "name=other").await.assert_contains(404, "it has central, payments");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn later_queries_need_no_access_review() {
    let (replica, users, routes) = setup().await;
    send(&routes, "shop", query("central", OF_SHOP)).await.json();
    users.take_request_count();
    send(&routes, "shop", query("central", OF_SHOP)).await.json();
    assert_eq!(users.take_request_count(), 0);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_and_ranges_are_bounded() {
    let (replica, _, routes) = setup().await;
    send(&routes, "admin", query("central", &"1".repeat(MAX_QUERY_BYTES + 1))).await.assert_contains(422, "bytes");
    for (start, step, expected) in [(0, 1, "steps"), (0, 0, "at least 1s"), (i64::MIN, 60, "start before")] {
        let range = json!({"startMillis": start, "stepSeconds": step});
        let body = json!({"source": "central", "query": "up", "atMillis": 86_400_000, "range": range});
        send(&routes, "admin", TestRequest::post("/api/v1/replay/query", &body)).await.assert_contains(422, expected);
    }
    replica.close().await;
}

#[test]
fn rule_98_failure_does_not_name_the_source() {
    let encode = |failure| encode_failure(failure, "https://thanos:9090/base");
    let rejection = QueryFailure::BadQuery("Get https://me:hunter2@thanos:9090 failed".to_owned());
    assert_eq!(encode(rejection), ReplayFailure::BadQuery("Get https://REDACTED failed".to_owned()));
    assert_eq!(encode(QueryFailure::Http { status: 502, message: "thanos".to_owned() }), ReplayFailure::Http(502));
}
