//! Runs `examples/rings.yaml` against a real Prometheus behind a proxy that requires short-lived access tokens.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::routing::post;
use axum::{Json, Router};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use crds::{Phase, Verdict};
use e2e::harness::TestDir;
use e2e::playground::{ALL_MEMBERS, Options, Playground, Rule};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::common::{
    HIGH_TRAFFIC, apply, assert_contains_all, checkout_states, members_with, start_fleet, stop_fleet, wait_for_image,
    wait_for_reason, wait_for_run, wait_for_status,
};

/// No shared fleet has both Prometheus and a member for each ring.
const RINGS: [&str; 4] = ["staging", "prod-ap", "prod-eu", "prod-us"];
const NO_TRAFFIC: Rule = Rule { rps: Some(0.0), ..HIGH_TRAFFIC };
const HEALTHY: &str = "registry.example.com/checkout:v2-e0";
const FAILING: &str = "registry.example.com/checkout:v3-e300";
/// Shorter than the time from an update to its first measurement, so every ring needs a new token.
const TOKEN_LIFETIME: Duration = Duration::from_secs(4);

/// A token endpoint, and a proxy for Prometheus that accepts its tokens.
#[derive(Default)]
struct Gateway {
    upstream: String,
    /// When each token was issued. A token is an index into this list.
    issued: Vec<Instant>,
    is_issuer_down: bool,
    /// If true, the controller learns only from HTTP 401 that a token has expired.
    omits_expiry: bool,
    rejections: usize,
}

type SharedGateway = Arc<Mutex<Gateway>>;

async fn issue_token(
    State(gateway): State<SharedGateway>,
    headers: HeaderMap,
    form: String,
) -> (StatusCode, Json<Value>) {
    let mut gateway = gateway.lock();
    if gateway.is_issuer_down {
        return (StatusCode::SERVICE_UNAVAILABLE, Json(Value::Null));
    }
    let expected = format!("Basic {}", BASE64_STANDARD.encode("rollout:hunter2"));
    if headers.get(header::AUTHORIZATION).is_none_or(|value| *value != expected)
        || form != "grant_type=client_credentials&scope=metrics.read"
    {
        return (StatusCode::UNAUTHORIZED, Json(json!({"error": "invalid_client"})));
    }
    let mut token = json!({"access_token": gateway.issued.len().to_string(), "token_type": "bearer"});
    if !gateway.omits_expiry {
        token["expires_in"] = json!(TOKEN_LIFETIME.as_secs());
    }
    gateway.issued.push(Instant::now());
    (StatusCode::OK, Json(token))
}

async fn forward_query(State(gateway): State<SharedGateway>, headers: HeaderMap, form: String) -> (StatusCode, String) {
    let url = {
        let mut gateway = gateway.lock();
        let token = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        let issued = token.and_then(|token| gateway.issued.get(token.parse::<usize>().ok()?));
        if issued.is_none_or(|at| at.elapsed() > TOKEN_LIFETIME) {
            gateway.rejections += 1;
            return (StatusCode::UNAUTHORIZED, String::new());
        }
        format!("{}/api/v1/query?{form}", gateway.upstream)
    };
    let response = reqwest::Client::builder().tls_certs_only([]).build().unwrap().get(url).send().await.unwrap();
    (response.status(), response.text().await.unwrap())
}

fn read_example(file: &str) -> String {
    std::fs::read_to_string(e2e::repository().join("examples").join(file)).unwrap()
}

/// Starts the gateway, and adds the example's source for it.
async fn add_source(playground: &Playground) -> SharedGateway {
    let upstream = playground.prometheus().unwrap().url().to_owned();
    let gateway = Arc::new(Mutex::new(Gateway { upstream, ..Gateway::default() }));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let routes = Router::new().route("/oauth2/token", post(issue_token)).route("/api/v1/query", post(forward_query));
    tokio::spawn(axum::serve(listener, routes.with_state(Arc::clone(&gateway))).into_future());

    // The chart would grant this, but the test changes only its ConfigMap.
    for command in [
        "-n rollout-system create role metrics-client --verb=get --resource=secrets --resource-name=metrics-client",
        "-n rollout-system create rolebinding metrics-client --role=metrics-client --serviceaccount=rollout-system:global-controller",
    ] {
        playground.kubectl().ok(&command.split(' ').collect::<Vec<_>>()).await.unwrap();
    }
    let values = read_example("oauth2-values.yaml")
        .replace("https://metrics.example.com", &url)
        .replace("https://sso.example.com", &url);
    let source = crds::yaml::from_str::<Value>(&values).unwrap()["prometheus"]["sources"][0].take();
    playground.configure(|config| config["prometheus"]["sources"].as_array_mut().unwrap().push(source)).await.unwrap();
    gateway
}

async fn set_client_secret(playground: &Playground, value: &str) {
    let labels = json!({"rollout.example.com/credentials": "prometheus"});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "stringData": {"secret": value},
                        "metadata": {"namespace": "rollout-system", "name": "metrics-client", "labels": labels}});
    apply(playground, &secret.to_string()).await;
}

/// Returns the example with seconds instead of hours.
fn shortened_example(image: &str) -> String {
    let [mut template, mut rollout] =
        crds::yaml::documents::<Value>(&read_example("rings.yaml")).unwrap().try_into().unwrap();
    template["spec"]["initialDelay"] = json!("2s");
    template["spec"]["interval"] = json!("5s");
    rollout["spec"]["workload"]["images"]["app"] = json!(image);
    for stage in rollout["spec"]["rolloutStrategy"]["stages"].as_array_mut().unwrap() {
        stage["soak"] = json!("7s");
    }
    format!("{template}\n{rollout}")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rings_advance_only_while_the_source_accepts_a_token() {
    let dir = TestDir::new("rings").unwrap();
    let fleet = start_fleet(Options::new(dir.path().join("playground"), 4, 1).named(&RINGS).with_prometheus()).await;
    let before = checkout_states(&fleet).await;
    set_client_secret(&fleet, "outdated").await;
    let gateway = add_source(&fleet).await;

    // The unchanged file is valid, and reaches the preflight.
    apply(&fleet, &read_example("rings.yaml")).await;
    let held = wait_for_reason(&fleet, "checkout", "QueryRejected").await;
    assert_contains_all(&held.waiting_on.unwrap().message, &["invalid_client"]);
    fleet.kubectl().ok_with_input(&["delete", "-f", "-"], &read_example("rings.yaml")).await.unwrap();

    gateway.lock().is_issuer_down = true;
    set_client_secret(&fleet, "hunter2").await;
    apply(&fleet, &shortened_example(HEALTHY)).await;
    wait_for_reason(&fleet, "checkout", "SourceUnreachable").await;
    assert_eq!(checkout_states(&fleet).await, before);

    // Without traffic, the first ring cannot pass before the token endpoint is down again.
    fleet.set_traffic_rules(&[(ALL_MEMBERS, NO_TRAFFIC)]).unwrap();
    gateway.lock().is_issuer_down = false;
    wait_for_status(&fleet, "checkout", "to update the first ring", |status| status.counts.healthy > 0).await;
    gateway.lock().is_issuer_down = true;
    wait_for_status(&fleet, "checkout", "to hold without a token", |status| {
        let gate = status.gate.as_ref();
        gate.is_some_and(|gate| gate.verdict == Some(Verdict::Inconclusive) && gate.message.contains("token endpoint"))
    })
    .await;
    apply(&fleet, &shortened_example(FAILING)).await;
    wait_for_status(&fleet, "checkout", "to start the next revision", |status| status.runs.len() == 2).await;
    assert_eq!(members_with(&fleet, HEALTHY).await, RINGS[..1]);

    fleet.set_traffic_rules(&[(ALL_MEMBERS, HIGH_TRAFFIC)]).unwrap();
    gateway.lock().omits_expiry = true;
    gateway.lock().is_issuer_down = false;
    // The next revision fails in the first ring, while the healthy one continues through the others.
    wait_for_run(&fleet, "checkout", 2, Phase::RolledBack).await;
    wait_for_image(&fleet, RINGS[2], HEALTHY).await;
    wait_for_status(&fleet, "checkout", "to accept the healthy revision", |status| status.accepted_revision.is_some())
        .await;
    // No revision was accepted yet, so the first ring has passed through its original image (rule 79).
    for ((member, _, old), (_, image, new)) in before.iter().zip(checkout_states(&fleet).await) {
        assert_eq!((image.as_str(), new - old), (HEALTHY, if member == RINGS[0] { 4 } else { 1 }), "{member}");
    }
    assert!(gateway.lock().rejections > 0, "no token expired");
    stop_fleet(fleet).await;
}
