//! A Prometheus that hangs, returns errors or returns unusable data. No fault passes or fails the gate, each is
//! reported, and the run recovers automatically. A proxy in front of a real Prometheus injects the faults.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::{apply, members_with, rollout, shared, wait_for_describe, wait_for_phase, wait_for_status};
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use crds::{ClusterScopeRolloutStatus, Phase, Verdict};
use e2e::playground::Playground;
use tokio::net::TcpListener;

const CANARY: &str = "member-1";
const IMAGE: &str = "registry.example.com/checkout:v2-e0";
/// Requires more samples than the test can collect, so the gate cannot pass until the spec changes.
const NEVER_ENOUGH: &str = "{interval: 5, minSamples: 1000}";

/// Behavior of the proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyMode {
    Forward,
    Hang,
    Respond { status: u16, body: &'static str },
}

const HTML: &str = "<html>log in</html>";
const QUERY_ERROR: &str = r#"{"status":"error","errorType":"execution","error":"many-to-many matching"}"#;
/// The canary shares its queries with the unchanged member, so a series needs the label `cluster`, besides `outcome`.
const NAN: &str = r#"{"status":"success","data":{"resultType":"vector","result":[
    {"metric":{"cluster":"member-1","outcome":"success"},"value":[1,"NaN"]}]}}"#;
const EMPTY: &str = r#"{"status":"success","data":{"resultType":"vector","result":[]}}"#;
const TWO_SERIES: &str = r#"{"status":"success","data":{"resultType":"vector","result":[
    {"metric":{"cluster":"member-1","outcome":"success","a":"1"},"value":[1,"500"]},
    {"metric":{"cluster":"member-1","outcome":"success","a":"2"},"value":[1,"500"]}]}}"#;
/// A partial response whose data would pass the gate.
const PARTIAL: &str = r#"{"status":"success","data":{"resultType":"vector","result":[
    {"metric":{"cluster":"member-1","outcome":"success"},"value":[1,"500"]}]},
    "warnings":["store member-1-sidecar:10901 did not answer: context deadline exceeded"]}"#;

/// Proxy mode, expected verdict, and expected substring of the gate's message.
const CASES: [(ProxyMode, Verdict, &str); 8] = [
    (ProxyMode::Respond { status: 500, body: "" }, Verdict::Inconclusive, "server returned HTTP 500"),
    (ProxyMode::Respond { status: 422, body: QUERY_ERROR }, Verdict::Inconclusive, "many-to-many matching"),
    (ProxyMode::Respond { status: 200, body: HTML }, Verdict::Inconclusive, "invalid response"),
    (ProxyMode::Respond { status: 200, body: NAN }, Verdict::NoData, "not a number (NaN)"),
    (ProxyMode::Respond { status: 200, body: EMPTY }, Verdict::NoData, "no requests to Deployment shop/checkout found"),
    (
        ProxyMode::Respond { status: 200, body: TWO_SERIES },
        Verdict::Inconclusive,
        "several series have outcome=success",
    ),
    (
        ProxyMode::Respond { status: 200, body: PARTIAL },
        Verdict::Inconclusive,
        "store member-1-sidecar:10901 did not answer",
    ),
    (ProxyMode::Hang, Verdict::Inconclusive, "query timed out"),
];

#[derive(Clone)]
pub struct Proxy {
    mode: Arc<Mutex<ProxyMode>>,
    upstream: String,
    client: reqwest::Client,
}

impl Proxy {
    /// Starts a proxy for `upstream` and returns it with its base URL.
    pub async fn start(upstream: &str) -> (Self, String) {
        let client = reqwest::Client::builder().tls_certs_only([]).build().unwrap();
        let proxy = Self { mode: Arc::new(Mutex::new(ProxyMode::Forward)), upstream: upstream.to_owned(), client };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let router = Router::new().fallback(handle_query).with_state(proxy.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        (proxy, url)
    }

    pub fn set_mode(&self, mode: ProxyMode) {
        *self.mode.lock().unwrap() = mode;
    }
}

async fn handle_query(State(proxy): State<Proxy>, uri: Uri, body: Bytes) -> Response {
    let mode = *proxy.mode.lock().unwrap();
    match mode {
        ProxyMode::Forward => {
            let request = proxy.client.post(format!("{}{uri}", proxy.upstream)).body(body);
            let request = request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
            let response = request.send().await.unwrap();
            let status = StatusCode::from_u16(response.status().as_u16()).unwrap();
            (status, response.bytes().await.unwrap()).into_response()
        }
        ProxyMode::Hang => std::future::pending().await,
        ProxyMode::Respond { status, body } => (StatusCode::from_u16(status).unwrap(), body).into_response(),
    }
}

#[test]
#[ignore = "make test-long"]
fn rule_27_prometheus_faults_hold_gate_and_recover() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        let upstream = playground.prometheus().unwrap().url().to_owned();
        let (proxy, url) = Proxy::start(&upstream).await;
        // Use a short timeout and no retries, to keep the test fast.
        let sources = serde_json::json!([{"name": "central", "address": url, "timeoutSeconds": 2, "retries": 0}]);
        playground.configure(|config| config["prometheus"]["sources"] = sources).await.unwrap();

        apply(playground, &checkout(NEVER_ENOUGH)).await;
        wait_for_gate(playground, None, "(100%, minimum ").await;
        for (mode, verdict, expected) in CASES {
            proxy.set_mode(mode);
            wait_for_gate(playground, Some(verdict), expected).await;
            if matches!(mode, ProxyMode::Respond { status: 500, .. } | ProxyMode::Hang) {
                wait_for_describe(playground, "checkout", &["GateInconclusive", expected]).await;
            }
            assert_eq!(members_with(playground, IMAGE).await, [CANARY], "{mode:?} must neither pass nor fail the gate");
            proxy.set_mode(ProxyMode::Forward);
            wait_for_gate(playground, None, "(100%, minimum ").await;
        }
        apply(playground, &checkout("{interval: 5}")).await;
        let done = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!((done.counts.healthy, done.counts.failed), (2, 0));
    });
}

fn checkout(analysis: &str) -> String {
    let targets = format!("targetClusters: [member-1, member-2]\n  analysis: {analysis}");
    rollout("checkout", &targets, IMAGE, "{canary: {steps: [{setWeight: 50, pause: 5}], soak: 1}}")
}

/// Waits until the gate has the given verdict and message. With a verdict, also waits for the run to hold.
async fn wait_for_gate(playground: &Playground, verdict: Option<Verdict>, expected: &str) {
    let matches = |status: &ClusterScopeRolloutStatus| {
        let holds = status.phase == Some(Phase::Holding);
        let gate = status.gate.as_ref();
        gate.is_some_and(|gate| gate.verdict == verdict && gate.message.contains(expected))
            && (verdict.is_none() || holds && status.quarantined_revisions.is_empty())
    };
    tokio::time::timeout(Duration::from_mins(2), wait_for_status(playground, "checkout", expected, matches))
        .await
        .unwrap();
}
