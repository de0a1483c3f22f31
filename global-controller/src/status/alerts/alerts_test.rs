//! Tests for alert delivery from the store to Alertmanagers across rollout, configuration and leader changes.

use axum::{Json, Router};
use rollout_core::Timestamp;
use serde_json::{Value, json};
use store::Op;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::*;
use crate::common::records::put;
use crate::common::{clock, keys};
use crate::config::{AlertsConfig, Credentials, Headers, Server, ServerTls, Settings};
use crate::testing::environment::{serve, wait_until};
use crate::testing::replica::TestReplica;

/// Serves the routes and returns the configuration of an Alertmanager at that address.
pub(super) async fn receiver(routes: Router) -> ReceiverConfig {
    let (tls, headers) = (ServerTls::default(), Headers::default());
    let server = Server { address: serve(routes).await, tls, credentials: Credentials::None, headers };
    ReceiverConfig { server, timeout: Duration::from_mins(5) }
}

/// A fake Alertmanager that accepts everything.
struct Alertmanager {
    config: ReceiverConfig,
    posts: mpsc::UnboundedReceiver<Vec<Value>>,
}

impl Alertmanager {
    async fn start() -> Self {
        let (sender, posts) = mpsc::unbounded_channel();
        let handler = move |Json(alerts): Json<Vec<Value>>| async move { drop(sender.send(alerts)) };
        Self { config: receiver(Router::new().fallback(handler)).await, posts }
    }

    /// Returns the alerts of the next post, each as "ROLLOUT firing" or "ROLLOUT resolved".
    async fn next(&mut self) -> Vec<String> {
        let post = tokio::time::timeout(Duration::from_mins(1), self.posts.recv()).await.unwrap().unwrap();
        let describe = |alert: &Value| {
            let ends_at: jiff::Timestamp = alert["endsAt"].as_str().unwrap().parse().unwrap();
            let state = if ends_at > jiff::Timestamp::now() { "firing" } else { "resolved" };
            format!("{} {state}", alert["labels"]["rollout"].as_str().unwrap())
        };
        post.iter().map(describe).collect()
    }
}

/// Returns a write of the header of a rollout that is on hold, or was until `until`.
fn put_held_header(name: &str, until: Option<Timestamp>) -> Op {
    let alert = json!({"key": {"kind": "Held"}, "since": 1_000, "until": until});
    put(keys::header(name), &json!({"name": name, "uid": name, "alerts": [alert]})).unwrap()
}

/// Configures the Alertmanagers, with a resend interval longer than any test.
fn configure(replica: &TestReplica, alertmanagers: &[&ReceiverConfig]) {
    let alertmanagers = alertmanagers.iter().copied().cloned().collect();
    let alerts = AlertsConfig { alertmanagers, resend: Duration::from_mins(5), ..AlertsConfig::default() };
    replica.set_settings(Settings { alerts, ..Settings::default() });
}

/// Starts a leader whose store has rollout "a" on hold.
async fn start_leader(alertmanagers: &[&ReceiverConfig]) -> (TestReplica, JoinHandle<()>) {
    let replica = TestReplica::mirrored().await;
    replica.caches.hub.update(|hub| hub.populate(Vec::new(), &[]));
    configure(&replica, alertmanagers);
    replica.write(vec![put_held_header("a", None)]).await;
    let (caches, metrics) = (Arc::clone(&replica.caches), Arc::clone(&replica.metrics));
    let notifier = tokio::spawn(run(caches, replica.store.clone(), metrics, Secrets::none(), replica.stop.clone()));
    (replica, notifier)
}

fn has_metric(replica: &TestReplica, part: &str) -> bool {
    replica.metrics.encode().unwrap().contains(part)
}

#[tokio::test(flavor = "multi_thread")]
async fn alert_is_sent_on_firing_resolution_and_rollout_deletion() {
    let mut alertmanager = Alertmanager::start().await;
    let (replica, _) = start_leader(&[&alertmanager.config]).await;
    assert_eq!(alertmanager.next().await, ["a firing"]);
    for (change, expected) in [
        (put_held_header("b", None), "b firing"),
        (put_held_header("b", Some(clock::now())), "b resolved"),
        (Op::Delete { key: keys::header("a") }, "a resolved"),
    ] {
        replica.write(vec![change]).await;
        assert_eq!(alertmanager.next().await, [expected]);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_alertmanager_blocks_neither_others_nor_shutdown() {
    let hanging = receiver(Router::new().fallback(std::future::pending::<()>)).await;
    let mut other = Alertmanager::start().await;
    let (replica, notifier) = start_leader(&[&hanging, &other.config]).await;
    assert_eq!(other.next().await, ["a firing"]);
    replica.write(vec![put_held_header("b", None)]).await;
    assert_eq!(other.next().await, ["b firing"]);
    replica.stop.cancel();
    tokio::time::timeout(Duration::from_mins(1), notifier).await.unwrap().unwrap();
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reload_sends_all_alerts_to_new_receiver_only_changes_to_kept_one_and_none_to_removed_one() {
    let (mut existing, mut removed) = (Alertmanager::start().await, Alertmanager::start().await);
    let (replica, _) = start_leader(&[&existing.config, &removed.config]).await;
    assert_eq!(existing.next().await, removed.next().await);
    let up = format!("alertmanager_up{{alertmanager=\"{}\"}}", removed.config.server.address);
    wait_until("the metric", || has_metric(&replica, &up)).await;
    let mut added = Alertmanager::start().await;
    configure(&replica, &[&existing.config, &added.config]);
    assert_eq!(added.next().await, ["a firing"]);
    replica.write(vec![put_held_header("b", None)]).await;
    assert_eq!(existing.next().await, ["b firing"]);
    assert!(removed.posts.is_empty() && !has_metric(&replica, &up));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn former_leader_clears_alert_metrics() {
    let failing = receiver(Router::new()).await;
    let (replica, notifier) = start_leader(&[&failing]).await;
    wait_until("the metrics", || has_metric(&replica, "alertmanager_up{") && has_metric(&replica, "alerts_firing 1"))
        .await;
    replica.stop.cancel();
    notifier.await.unwrap();
    assert!(has_metric(&replica, "alerts_firing 0"));
    assert!(!has_metric(&replica, "alertmanager_up{"), "the gauge would stay 0 forever");
    replica.close().await;
}
