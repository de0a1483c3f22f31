//! The way of an alert from the store to Alertmanagers, while rollouts, the configuration and the leader change.

use axum::{Json, Router};
use federated_store::Op;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::*;
use crate::config::{AlertsConfig, Credentials, Headers, Server, ServerTls, Settings};
use crate::records::put;
use crate::test_replica::Replica;
use crate::test_world::{serve, until};
use crate::{clock, keys};

/// The configuration of an Alertmanager that has these routes.
pub(super) async fn receiver(routes: Router) -> ReceiverConfig {
    let (tls, headers) = (ServerTls::default(), Headers::default());
    let server = Server { address: serve(routes).await, tls, credentials: Credentials::None, headers };
    ReceiverConfig { server, timeout: Duration::from_mins(5) }
}

/// An Alertmanager that takes everything.
struct Alertmanager {
    config: ReceiverConfig,
    posts: mpsc::UnboundedReceiver<Vec<Value>>,
}

impl Alertmanager {
    async fn start() -> Self {
        let (sender, posts) = mpsc::unbounded_channel();
        let take = move |Json(alerts): Json<Vec<Value>>| async move { drop(sender.send(alerts)) };
        Self { config: receiver(Router::new().fallback(take)).await, posts }
    }

    /// The alerts of the next post, each as "ROLLOUT lasts" or "ROLLOUT is over".
    async fn next(&mut self) -> Vec<String> {
        let post = tokio::time::timeout(Duration::from_mins(1), self.posts.recv()).await.unwrap().unwrap();
        let words = |alert: &Value| {
            let ends: jiff::Timestamp = alert["endsAt"].as_str().unwrap().parse().unwrap();
            let state = if ends > jiff::Timestamp::now() { "lasts" } else { "is over" };
            format!("{} {state}", alert["labels"]["rollout"].as_str().unwrap())
        };
        post.iter().map(words).collect()
    }
}

/// The header of a rollout that holds, or did until then.
fn held(name: &str, until: Option<i64>) -> Op {
    let alert = json!({"fact": {"kind": "Held"}, "since": 1_000, "until": until});
    put(keys::header(name), &json!({"name": name, "uid": name, "alerts": [alert]})).unwrap()
}

/// Configures these Alertmanagers. Nothing is repeated within a test.
fn configure(replica: &Replica, alertmanagers: &[&ReceiverConfig]) {
    let alertmanagers = alertmanagers.iter().copied().cloned().collect();
    let alerts = AlertsConfig { alertmanagers, resend: Duration::from_mins(5), ..AlertsConfig::default() };
    replica.set_settings(Settings { alerts, ..Settings::default() });
}

/// A new leader, whose store says that rollout "a" holds.
async fn lead(alertmanagers: &[&ReceiverConfig]) -> (Replica, JoinHandle<()>) {
    let replica = Replica::mirrored().await;
    replica.pictures.change_hub(|hub| hub.fill(Vec::new(), &[]));
    configure(&replica, alertmanagers);
    replica.write(vec![held("a", None)]).await;
    let (pictures, metrics) = (Arc::clone(&replica.pictures), Arc::clone(&replica.metrics));
    let telling = tokio::spawn(run(pictures, replica.store.clone(), metrics, Secrets::none(), replica.stop.clone()));
    (replica, telling)
}

fn has_figure(replica: &Replica, part: &str) -> bool {
    replica.metrics.encode().unwrap().contains(part)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alert_is_told_when_it_begins_and_when_it_ends_also_if_its_rollout_just_goes() {
    let mut alertmanager = Alertmanager::start().await;
    let (replica, _) = lead(&[&alertmanager.config]).await;
    assert_eq!(alertmanager.next().await, ["a lasts"]);
    for (change, told) in [
        (held("b", None), "b lasts"),
        (held("b", Some(clock::now_millis())), "b is over"),
        (Op::Delete { key: keys::header("a") }, "a is over"),
    ] {
        replica.write(vec![change]).await;
        assert_eq!(alertmanager.next().await, [told]);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alertmanager_that_hangs_delays_neither_another_one_nor_the_end_of_the_term() {
    let hanging = receiver(Router::new().fallback(std::future::pending::<()>)).await;
    let mut other = Alertmanager::start().await;
    let (replica, telling) = lead(&[&hanging, &other.config]).await;
    assert_eq!(other.next().await, ["a lasts"]);
    replica.write(vec![held("b", None)]).await;
    assert_eq!(other.next().await, ["b lasts"]);
    replica.stop.cancel();
    tokio::time::timeout(Duration::from_mins(1), telling).await.unwrap().unwrap();
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_reload_a_new_alertmanager_hears_everything_a_kept_one_only_news_and_a_removed_one_nothing() {
    let (mut kept, mut removed) = (Alertmanager::start().await, Alertmanager::start().await);
    let (replica, _) = lead(&[&kept.config, &removed.config]).await;
    assert_eq!(kept.next().await, removed.next().await);
    let up = format!("alertmanager_up{{alertmanager=\"{}\"}}", removed.config.server.address);
    until("the figure", || has_figure(&replica, &up)).await;
    let mut added = Alertmanager::start().await;
    configure(&replica, &[&kept.config, &added.config]);
    assert_eq!(added.next().await, ["a lasts"]);
    replica.write(vec![held("b", None)]).await;
    assert_eq!(kept.next().await, ["b lasts"]);
    assert!(removed.posts.is_empty() && !has_figure(&replica, &up));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_leads_no_longer_says_nothing_of_alerts_or_of_an_alertmanager_that_was_away() {
    let away = receiver(Router::new()).await;
    let (replica, telling) = lead(&[&away]).await;
    until("the figures", || has_figure(&replica, "alertmanager_up{") && has_figure(&replica, "alerts_firing 1")).await;
    replica.stop.cancel();
    telling.await.unwrap();
    assert!(has_figure(&replica, "alerts_firing 0"));
    assert!(!has_figure(&replica, "alertmanager_up{"), "it would be 0 for ever");
    replica.close().await;
}
