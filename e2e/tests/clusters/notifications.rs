//! The receivers of `examples/notifications-values.yaml`, beside one that hangs and one of another team.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::routing::post;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::Playground;
use parking_lot::Mutex;
use ring::hmac;
use serde_json::{Value, json};

use crate::common::browser::Browser;
use crate::common::{
    V2, apply, assert_contains_all, controllers, eventually, rollout, shared, wait_for_approval, wait_for_phase,
};

const NAME: &str = "notified";
const STAGING: &str = "fake-0001";
const PROD: &str = "fake-0002";
const KEY: [u8; 32] = [7; 32];
const STRATEGY: &str = "
    stages:
    - {name: staging, clusterSelector: {matchLabels: {env: staging}}, soak: 1s}
    - {name: prod, clusterSelector: {matchLabels: {env: prod}}, approvalBefore: Required, soak: 1s}";

/// An HTTP server with one path per receiver.
#[derive(Default)]
struct Receivers {
    requests: Mutex<Vec<(String, HeaderMap, String)>>,
    /// Until this is set, the path `hanging` reads each request and never responds.
    has_recovered: AtomicBool,
}

async fn receive(State(receivers): State<Arc<Receivers>>, Path(path): Path<String>, headers: HeaderMap, body: String) {
    let hangs = path == "hanging" && !receivers.has_recovered.load(Ordering::SeqCst);
    receivers.requests.lock().push((path, headers, body));
    if hangs {
        std::future::pending::<()>().await;
    }
}

impl Receivers {
    /// Returns the bodies that a path has received, and verifies those that must be signed.
    fn bodies(&self, path: &str) -> Vec<Value> {
        let requests = self.requests.lock();
        let bodies = requests.iter().filter(|(found, ..)| found == path).map(|(_, headers, text)| {
            let body: Value = serde_json::from_str(text).unwrap();
            if path != "slack" {
                let [id, timestamp, signature] = ["webhook-id", "webhook-timestamp", "webhook-signature"]
                    .map(|name| headers[name].to_str().unwrap());
                let tag = STANDARD.decode(signature.strip_prefix("v1,").unwrap()).unwrap();
                let content = format!("{id}.{timestamp}.{text}");
                hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, &KEY), content.as_bytes(), &tag).unwrap();
                assert_eq!(body["data"]["id"], id);
                assert!(timestamp.parse::<i64>().unwrap().abs_diff(jiff::Timestamp::now().as_second()) < 3600);
            }
            body
        });
        bodies.collect()
    }

    /// Waits for a body that contains `text`. Returns all bodies, except for repetitions and the holds that a busy machine
    /// can cause.
    async fn wait_for(&self, path: &str, text: &str) -> Vec<Value> {
        eventually(&format!("{path} to receive \"{text}\""), || async {
            let mut bodies = self.bodies(path);
            bodies.dedup();
            bodies.retain(|body| !body.to_string().to_lowercase().contains("unreachable"));
            let all = json!(bodies).to_string();
            Ok(if all.contains(text) { Ok(bodies) } else { Err(all) })
        })
        .await
    }
}

/// Starts the receivers, and adds them to the configuration of the running controllers.
async fn configure(playground: &Playground) -> Arc<Receivers> {
    let receivers = Arc::<Receivers>::default();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let routes = Router::new().route("/{path}", post(receive)).with_state(Arc::clone(&receivers));
    tokio::spawn(axum::serve(listener, routes).into_future());
    let key = STANDARD.encode(KEY);
    for command in [
        &format!(
            "create secret generic notifications --from-literal=slack-url={url}/slack --from-literal=signing-key=whsec_{key}"
        ),
        "label secret notifications rollout.example.com/credentials=notifications",
        "create role notifications --verb=get --resource=secrets --resource-name=notifications",
        "create rolebinding notifications --role=notifications --serviceaccount=rollout-system:global-controller",
    ] {
        let arguments: Vec<&str> = command.split(' ').chain(["-n", "rollout-system"]).collect();
        playground.kubectl().ok(&arguments).await.unwrap();
    }
    let example = include_str!("../../../examples/notifications-values.yaml")
        .replace("https://audit.example.com/rollouts", &format!("{url}/audit"))
        .replace("https://rollouts.example.com", &controllers::dashboard_url(playground));
    let mut section = crds::yaml::from_str::<Value>(&example).unwrap()["notifications"].take();
    let list = section["receivers"].as_array_mut().unwrap();
    for (name, namespace) in [("hanging", "shop"), ("payments", "payments")] {
        list.push(json!({"name": name, "address": format!("{url}/{name}"), "namespaces": [namespace],
                         "timeoutSeconds": 60, "signingKeySecretRef": list[1]["signingKeySecretRef"]}));
    }
    playground.configure(|config| config["notifications"] = section).await.unwrap();
    wait_until_delivered(playground, "audit").await;
    receivers
}

async fn wait_until_delivered(playground: &Playground, receiver: &str) {
    let line = format!("notifications_pending{{receiver=\"{receiver}\"}} 0");
    eventually(&line, || async {
        let metrics = playground.metrics(&controllers::leader(playground).await).await?;
        Ok(if metrics.contains(&line) { Ok(()) } else { Err(metrics) })
    })
    .await;
}

fn labeled_rollout(second_member: &str) -> String {
    let manifest = rollout(NAME, &format!("targetClusters: [{STAGING}, {second_member}]"), V2, STRATEGY);
    let mut object: Value = crds::yaml::from_str(&manifest).unwrap();
    object["metadata"]["labels"] = json!({"team": "checkout"});
    object["metadata"]["annotations"] =
        json!({crds::COMMIT_ANNOTATION: "1322830", crds::SOURCE_ANNOTATION: "https://github.com/acme/shop"});
    object.to_string()
}

async fn send_test(playground: &Playground, receivers: &Receivers) {
    let url = controllers::dashboard_url(playground);
    let report = playground.plugin().ok(&["check", "--notify", NAME, "--controller", &url]).await.unwrap();
    assert_contains_all(&report, &["receiver shop-chat accepted the test", "receiver audit accepted the test"]);
    assert_eq!(receivers.bodies("audit").last().unwrap()["type"], "rollout.test");
    assert_eq!(receivers.bodies("payments"), [Value::Null; 0]);
}

#[test]
fn rule_71_receivers_get_their_events_in_order_across_a_leader_crash() {
    shared::FAKES.run(async |playground| {
        let receivers = configure(playground).await;
        apply(playground, &labeled_rollout("absent")).await;
        receivers.wait_for("hanging", "TargetMissing").await;
        apply(playground, &labeled_rollout(PROD)).await;
        wait_for_approval(playground, NAME, "prod", 0).await;
        receivers.wait_for("audit", "ApprovalNeeded").await;
        assert_eq!(receivers.wait_for("hanging", "TargetMissing").await.len(), 1, "later notifications wait");

        let leader = controllers::leader(playground).await;
        assert_eq!(playground.get_operations(&leader, "/debug/consistency").await.unwrap().status(), 200);
        receivers.has_recovered.store(true, Ordering::SeqCst);
        playground.kill_part(&leader).await.unwrap();
        receivers.wait_for("hanging", "ApprovalNeeded").await;
        let repeated = receivers.bodies("hanging");
        assert_eq!(repeated[0], repeated[1], "the new leader sends the same ID and body");
        playground.start_part(&leader).await.unwrap();

        wait_for_approval(playground, NAME, "prod", 0).await;
        playground.plugin().ok(&["approve", NAME, "--stage", "prod"]).await.unwrap();
        wait_for_phase(playground, NAME, Phase::Succeeded).await;
        playground.plugin().ok(&["rollback", NAME, "--reason", "<!channel>"]).await.unwrap();
        let audit = receivers.wait_for("audit", "rollout.rolled_back").await;
        let field = |name: &str| audit.iter().map(|body| body["data"][name].as_str().unwrap()).collect::<Vec<_>>();
        assert_eq!(
            field("event").join(" "),
            "OnHold HoldEnded Started StageCompleted ApprovalNeeded StageCompleted Succeeded RolledBack"
        );
        assert_eq!(BTreeSet::from_iter(field("id")).len(), audit.len());
        assert_eq!(receivers.wait_for("hanging", "rollout.rolled_back").await, audit);
        let slack = receivers.wait_for("slack", "was rolled back").await;
        assert_eq!(slack.len(), 5, "{slack:#?}");
        assert_contains_all(
            &slack[4].to_string(),
            &["&lt;!channel&gt;", field("url")[7], "stage prod, namespace shop, team=checkout"],
        );
        wait_until_delivered(playground, "hanging").await;
        assert_eq!(receivers.bodies("payments"), [Value::Null; 0]);
        assert_eq!(BTreeSet::from_iter(field("commitUrl")), ["https://github.com/acme/shop/commit/1322830"].into());
        assert!(audit.iter().all(|body| body["data"]["labels"] == json!({"team": "checkout"})), "{audit:#?}");
        send_test(playground, &receivers).await;
        open_links(field("url")[4], field("url")[7]).await;
    });
}

async fn open_links(rollout_url: &str, run_url: &str) {
    let dir = TestDir::new("notifications").unwrap();
    let browser = Browser::open(dir.path()).await;
    browser.page.goto(rollout_url).await.unwrap();
    let shows_rollout =
        format!("return document.body.dataset.page === 'rollout' && document.body.innerText.includes('{STAGING}');");
    browser.wait_until("the rollout", &shows_rollout).await;
    browser.page.goto(run_url).await.unwrap();
    browser.wait_until("the run", "return document.getElementById('run').dataset.outcome === 'RolledBack';").await;
    browser.page.clone().close().await.unwrap();
}
