//! The guide's Alertmanager routes, added to a user's own configuration on a real Alertmanager.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::routing::post;
use axum::{Json, Router};
use e2e::alertmanager::{Alertmanager, AlertmanagerSetup};
use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::progress::Progress;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::common::eventually;

/// An Alertmanager whose receivers all record what they get.
struct Routing {
    alertmanager: Alertmanager,
    /// Each delivered alert, as `RECEIVER ALERTNAME`.
    deliveries: Arc<Mutex<BTreeSet<String>>>,
    _dir: TestDir,
}

impl Routing {
    async fn start(mut config: Value) -> Self {
        let deliveries = Arc::<Mutex<BTreeSet<String>>>::default();
        let recorded = Arc::clone(&deliveries);
        let record = move |Json(notification): Json<Value>| async move {
            let receiver = notification["receiver"].as_str().unwrap();
            for alert in notification["alerts"].as_array().unwrap() {
                recorded.lock().insert(format!("{receiver} {}", alert["labels"]["alertname"].as_str().unwrap()));
            }
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, Router::new().route("/", post(record))).await });

        let dir = TestDir::new("alert-routes").unwrap();
        let assets = Assets::ensure(&[Tool::Alertmanager], &Progress::stderr()).await.unwrap();
        let setup = AlertmanagerSetup { name: "alertmanager", dir: dir.path(), logs: dir.path() };
        let alertmanager = Alertmanager::prepare(&assets, &setup).unwrap();
        let receivers = ["pager", "dead-mans-switch", "database", "audit", "on-call", "shop-on-call", "release-chat"]
            .map(|name| json!({"name": name, "webhook_configs": [{"url": url}]}));
        config["receivers"] = receivers.into_iter().chain([json!({"name": "null"})]).collect();
        alertmanager.set_config(&config).unwrap();
        alertmanager.part().start().await.unwrap();
        Self { alertmanager, deliveries, _dir: dir }
    }

    /// Fires alerts with these labels, and waits until exactly `expected` has been delivered since the start.
    async fn assert_delivers(&self, labels: &[Value], expected: &[&str]) {
        self.alertmanager.post(&labels.iter().map(|labels| json!({"labels": labels})).collect()).await.unwrap();
        let expected: BTreeSet<String> = expected.iter().map(ToString::to_string).collect();
        eventually(&format!("the deliveries to be {expected:?}"), || async {
            let delivered = self.deliveries.lock().clone();
            Ok(if delivered == expected { Ok(()) } else { Err(format!("{delivered:?}")) })
        })
        .await;
    }
}

/// Returns a configuration after the changes that the guide describes.
fn follow_guide(existing: &Value) -> Value {
    let guide = std::fs::read_to_string(e2e::repository().join("docs/guides/notifications.md")).unwrap();
    let block = guide.split("```yaml\n").find(|block| block.starts_with("route:")).unwrap();
    let added: Value = crds::yaml::from_str(block.split_once("```").unwrap().0).unwrap();
    let mut config = existing.clone();
    for list in ["/route/routes", "/inhibit_rules"] {
        let items = [&added, existing].map(|part| part.pointer(list).unwrap().as_array().unwrap().clone());
        *config.pointer_mut(list).unwrap() = items.concat().into();
    }
    config
}

/// Asserts that the user's own alerts reach the same receivers with and without the guide's routes.
async fn assert_guide_only_adds(routes: Value, expected: &[&str]) {
    let root = json!({"receiver": "pager", "group_by": ["..."], "group_wait": "1s", "routes": routes});
    let inhibition = json!({"source_matchers": ["severity=critical"], "target_matchers": ["severity=~warning|info"], "equal": ["namespace", "alertname"]});
    let existing = json!({"route": root, "inhibit_rules": [inhibition]});
    let mut alerts = vec![
        json!({"alertname": "Watchdog", "severity": "none"}),
        json!({"alertname": "Errors", "severity": "critical"}),
        json!({"alertname": "Latency", "severity": "warning"}),
        json!({"alertname": "DiskFull", "severity": "critical", "team": "database"}),
        json!({"alertname": "Login", "severity": "critical", "team": "audit"}),
        // A user's own alert, such as one about Argo Rollouts.
        json!({"alertname": "RolloutDegraded", "severity": "critical"}),
    ];
    let before = Routing::start(existing.clone()).await;
    before.assert_delivers(&alerts, expected).await;
    before.alertmanager.part().stop().await;

    for (name, severity, stage, namespace) in [
        ("GateFailed", "critical", "prod", "pay"),
        ("RollingBack", "warning", "prod", "pay"),
        ("ApprovalWaiting", "info", "prod", "pay"),
        ("Held", "critical", "staging", "shop"),
        ("RollbackIncomplete", "critical", "prod", "shop"),
    ] {
        alerts.push(json!({"alertname": format!("Rollout{name}"), "severity": severity, "hub": "eu", "stage": stage,
                           "namespace": namespace, "rollout": namespace, "uid": namespace, "run": "1"}));
    }
    let added = [
        "on-call RolloutGateFailed",
        "shop-on-call RolloutRollbackIncomplete",
        "release-chat RolloutApprovalWaiting",
        "release-chat RolloutHeld",
    ];
    let after = Routing::start(follow_guide(&existing)).await;
    after.assert_delivers(&alerts, &[expected, &added].concat()).await;
    after.alertmanager.part().stop().await;
}

#[tokio::test]
async fn guide_takes_no_alert_from_the_default_receiver() {
    let expected = ["pager Errors", "pager Latency", "pager DiskFull", "pager Login", "pager RolloutDegraded"];
    assert_guide_only_adds(json!([{"matchers": ["alertname=Watchdog"], "receiver": "null"}]), &expected).await;
}

#[tokio::test]
async fn guide_takes_no_alert_from_existing_routes() {
    let routes = json!([
        {"matchers": ["alertname=Watchdog"], "receiver": "dead-mans-switch"},
        {"matchers": ["team=database"], "receiver": "database"},
        {"matchers": ["team=audit"], "receiver": "audit", "continue": true},
    ]);
    let expected = [
        "dead-mans-switch Watchdog",
        "database DiskFull",
        "audit Login",
        "pager Errors",
        "pager Latency",
        "pager RolloutDegraded",
    ];
    assert_guide_only_adds(routes, &expected).await;
}
