//! A replay through a query frontend that needs a token and limits ranges.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use e2e::history::{HOUR, Report};
use serde_json::json;
use tokio::net::TcpListener;

use super::{all_kinds, load};
use crate::common::assert_fails;

const TOKEN: &str = "token-of-the-test";
/// The longest range that the frontend accepts, in seconds.
const LONGEST_RANGE: u32 = HOUR / 2;

struct Frontend {
    prometheus: String,
    client: reqwest::Client,
    /// Each request in flight holds a clone.
    in_flight: Arc<()>,
    most_in_flight: AtomicUsize,
    refusals: AtomicUsize,
}

impl Frontend {
    /// Starts a frontend for the Prometheus at this URL, and returns it with its own URL.
    async fn start(prometheus: &str) -> (Arc<Self>, String) {
        e2e::install_crypto_provider();
        let frontend = Arc::new(Self {
            prometheus: prometheus.to_owned(),
            client: reqwest::Client::builder().no_proxy().build().unwrap(),
            in_flight: Arc::default(),
            most_in_flight: AtomicUsize::new(0),
            refusals: AtomicUsize::new(0),
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let router = Router::new().fallback(forward).with_state(Arc::clone(&frontend));
        tokio::spawn(async move { axum::serve(listener, router).await });
        (frontend, url)
    }
}

async fn forward(
    State(frontend): State<Arc<Frontend>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    form: String,
) -> Response {
    let in_flight = Arc::clone(&frontend.in_flight);
    frontend.most_in_flight.fetch_max(Arc::strong_count(&in_flight) - 1, Ordering::SeqCst);
    let expected = format!("Bearer {TOKEN}");
    if headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()) != Some(expected.as_str()) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    if read_range_seconds(&uri, &form) > f64::from(LONGEST_RANGE) {
        frontend.refusals.fetch_add(1, Ordering::SeqCst);
        let error = json!({"status": "error", "errorType": "bad_data", "error": "the time range exceeds the limit"});
        return (StatusCode::BAD_REQUEST, Json(error)).into_response();
    }
    let request = frontend.client.request(method, format!("{}{uri}", frontend.prometheus));
    let request = request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(form);
    let response = request.send().await.unwrap();
    let status = response.status();
    (status, [(header::CONTENT_TYPE, "application/json")], response.bytes().await.unwrap()).into_response()
}

/// Returns the length of a range query, or 0 for an instant query.
fn read_range_seconds(uri: &Uri, form: &str) -> f64 {
    let url = reqwest::Url::parse(&format!("http://127.0.0.1/?{}&{form}", uri.query().unwrap_or_default())).unwrap();
    let parameters: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
    let read = |name: &str| parameters.get(name).map_or(0.0, |seconds| seconds.parse::<f64>().unwrap());
    read("end") - read("start")
}

#[tokio::test]
async fn rule_100_frontend_gets_its_token_shorter_ranges_and_a_bounded_concurrency() {
    let past = load([all_kinds("shop")]).await;
    let spec = &past.history("shop").spec;
    let direct = past.assert_replayed("shop", &[]).await;

    let (frontend, url) = Frontend::start(past.server.url()).await;
    let token_file = past.dir.path().join("token");
    std::fs::write(&token_file, format!("{TOKEN}\n")).unwrap();
    let arguments = ["--prometheus-token-file", token_file.to_str().unwrap(), "--concurrency", "2", "-o", "json"];
    let output = past.plugin.run(&url, spec, &arguments).await.unwrap();
    assert_eq!(Report::parse(&output).unwrap().releases, direct.releases);
    assert!(!output.stdout.contains(TOKEN) && !output.stderr.contains(TOKEN));
    assert!(frontend.refusals.load(Ordering::SeqCst) > 0, "no range was too long");
    let most_in_flight = frontend.most_in_flight.load(Ordering::SeqCst);
    assert!(most_in_flight <= 2, "{most_in_flight} queries were in flight");

    assert_fails(&past.plugin.run(&url, spec, &[]).await.unwrap(), &["401"]);
}
