//! A webhook that Alertmanagers and controllers tell, and that counts what it was told.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use serde::Deserialize;
use tokio::net::TcpListener;

use super::eventually;

/// One alert of one notification.
#[derive(Clone, Debug, Deserialize)]
pub struct AlertMessage {
    /// `firing` or `resolved`.
    pub status: String,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    /// Base URL of the Alertmanager.
    #[serde(skip)]
    pub by: String,
}

impl AlertMessage {
    /// True if this Alertmanager says so of the alert with this name in this run.
    fn says(&self, by: &str, status: &str, (name, run): (&str, i64)) -> bool {
        let is_it = self.labels["alertname"] == name && self.labels.get("run") == Some(&run.to_string());
        is_it && self.by == by && self.status == status
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Notification {
    #[serde(rename = "externalURL")]
    by: String,
    alerts: Vec<AlertMessage>,
}

type Messages = Arc<Mutex<Vec<AlertMessage>>>;

/// The webhook, for as long as the test runs.
pub struct Receiver {
    heard: Messages,
    url: String,
}

impl Receiver {
    pub async fn start() -> Self {
        let heard = Messages::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let routes = Router::new().route("/alerts", post(hear));
        let router = routes.with_state(heard.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { heard, url }
    }

    /// The address at which Alertmanagers tell it of alerts.
    pub fn alerts(&self) -> String {
        format!("{}/alerts", self.url)
    }

    /// Counts the messages in which an Alertmanager said this of an alert with this name in this run.
    pub fn count(&self, by: &str, status: &str, alert: (&str, i64)) -> usize {
        self.heard.lock().unwrap().iter().filter(|one| one.says(by, status, alert)).count()
    }

    /// Waits until an Alertmanager has said this of an alert.
    pub async fn until(&self, by: &str, status: &str, (name, run): (&str, i64)) -> AlertMessage {
        let what = format!("{by} to say that {name} of run {run} is {status}");
        eventually(&what, || async {
            let heard = self.heard.lock().unwrap().clone();
            let found = heard.iter().find(|one| one.says(by, status, (name, run)));
            let said =
                || heard.iter().map(|one| format!("{} {} {:?}", one.by, one.status, one.labels)).collect::<Vec<_>>();
            Ok(found.cloned().ok_or_else(|| said().join("\n")))
        })
        .await
    }
}

async fn hear(State(heard): State<Messages>, Json(Notification { by, alerts }): Json<Notification>) {
    heard.lock().unwrap().extend(alerts.into_iter().map(|one| AlertMessage { by: by.clone(), ..one }));
}
