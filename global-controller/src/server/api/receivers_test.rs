//! Tests of the coverage of holds, and of who may send tests where.

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::*;
use crate::config::notifications::parse;
use crate::config::{AlertsConfig, Credentials, Headers, ReceiverConfig, Server, ServerTls, Settings};
use crate::server::auth::login::hub_client_with_token;
use crate::testing::environment::serve;
use crate::testing::objects::set;
use crate::testing::replica::TestReplica;
use crate::testing::requests::{TestRequest, TestResponse, rollout};
use crate::testing::users::FakeUsers;

type Requests = Arc<Mutex<Vec<(String, Value)>>>;

/// Returns a replica with a rollout in each of the namespaces shop and pay, and with receivers that record their requests.
async fn start(has_alertmanager: bool) -> (TestReplica, Requests) {
    let replica = TestReplica::open().await;
    for name in ["shop", "pay"] {
        let object = set(rollout(), "metadata", json!({"name": name, "uid": name, "labels": {"team": name}}));
        replica.add_rollout(set(object, "spec.workload.namespace", json!(name)));
    }
    let requests = Requests::default();
    let recorded = Arc::clone(&requests);
    let record = move |uri: axum::http::Uri, Json(body): Json<Value>| async move {
        recorded.lock().push((uri.path().to_owned(), body));
        if uri.path() == "/gone" { StatusCode::NOT_FOUND } else { StatusCode::OK }
    };
    let address = serve(Router::new().fallback(record)).await;
    let receivers = [("shop", "shop", "OnHold"), ("gone", "pay", "Succeeded")].map(|(name, namespace, event)| {
        let file = replica.write_file(name, &format!("{address}/{name}"));
        json!({"name": name, "type": "Slack", "addressFile": file, "namespaces": [namespace], "events": [event]})
    });
    let notifications = parse(&json!({"receivers": receivers}).to_string()).unwrap();
    let server =
        Server { address, tls: ServerTls::default(), credentials: Credentials::None, headers: Headers::default() };
    let alertmanager = ReceiverConfig { server, timeout: std::time::Duration::from_mins(1) };
    let alertmanagers = Vec::from_iter(has_alertmanager.then_some(alertmanager));
    let alerts = AlertsConfig { alertmanagers, ..AlertsConfig::default() };
    replica.set_settings(Settings { alerts, notifications, ..Settings::default() });
    (replica, requests)
}

fn port_forward(replica: &TestReplica) -> Router {
    let peer = ConnectInfo("127.0.0.1:5".parse::<SocketAddr>().unwrap());
    routes(replica).layer(Extension(peer)).layer(Extension(Visibility::All))
}

async fn request_test(routes: &Router, prefix: &str) -> TestResponse {
    let request = TestRequest::post(&format!("/api/v1/{prefix}receivers/test"), &json!({}));
    request.header("host", "localhost").send(routes).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_is_uncovered_unless_a_receiver_or_an_alertmanager_gets_its_holds() {
    for (has_alertmanager, expected) in [(false, json!(["pay"])), (true, json!([]))] {
        let (replica, _) = start(has_alertmanager).await;
        let coverage = TestRequest::get("/api/v1/receivers").send(&port_forward(&replica)).await.json();
        assert_eq!((&coverage["uncovered"], &coverage["receivers"]), (&expected, &json!(1)));
        replica.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn test_of_a_rollout_takes_the_route_of_its_holds_and_spends_only_its_own_budget() {
    let (replica, requests) = start(true).await;
    let routes = port_forward(&replica);
    assert_eq!(request_test(&routes, "rollouts/shop/").await.status, 200);
    let received: std::collections::BTreeMap<_, _> = requests.lock().drain(..).collect();
    assert_eq!(received.keys().collect::<Vec<_>>(), ["/api/v2/alerts", "/shop"]);
    let labels = &received["/api/v2/alerts"][0]["labels"];
    assert_eq!([&labels["alertname"], &labels["namespace"], &labels["team"]], ["RolloutTest", "shop", "shop"]);

    for _ in 0..4 {
        assert_eq!(request_test(&routes, "rollouts/shop/").await.status, 200);
    }
    requests.lock().clear();
    assert_eq!(request_test(&routes, "rollouts/shop/").await.status, 429);
    assert!(requests.lock().is_empty());
    assert_eq!(request_test(&routes, "rollouts/pay/").await.status, 200);
    let all = request_test(&routes, "").await.json();
    assert_eq!(
        [&all[0]["error"], &all[1]["error"], &all[2]["error"]],
        [&Value::Null, &json!("HTTP 404 Not Found"), &Value::Null]
    );
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_user_who_may_deploy_can_send_a_test() {
    let (replica, requests) = start(true).await;
    let (_users, config) = FakeUsers::serve(&[("sam", "deploy namespaces shop")]).await;
    let sam = port_forward(&replica).layer(Extension(hub_client_with_token(&config, "sam").unwrap()));
    let remote = routes(&replica).layer(Extension(Visibility::All));
    for (routes, prefix) in [(&sam, "rollouts/pay/"), (&sam, ""), (&remote, "rollouts/shop/"), (&remote, "")] {
        assert_eq!(request_test(routes, prefix).await.status, 403, "{prefix}");
    }
    let mut form = TestRequest::post("/api/v1/receivers/test", &json!({})).header("host", "localhost");
    form.0.headers_mut().insert(header::CONTENT_TYPE, "text/plain".parse().unwrap());
    assert_eq!(form.send(&port_forward(&replica)).await.status, 415);
    assert!(requests.lock().is_empty());
    assert_eq!(request_test(&sam, "rollouts/shop/").await.status, 200);
    replica.close().await;
}
