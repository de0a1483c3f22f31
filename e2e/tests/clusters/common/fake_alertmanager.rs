//! A stand-in for Alertmanager, for the fleets whose tests only pass through an alert gate. `make test` builds no real one.
//!
//! All fleets share it. Its watchdog always fires, it ignores filters, and it discards the controllers' alerts.

use std::sync::LazyLock;

use axum::routing::get;
use axum::{Json, Router};
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use serde_json::{Value, json};

/// The labels and the start of the alert that fires beside the watchdog.
static ALERT: Mutex<Option<(Value, Timestamp)>> = Mutex::new(None);

/// The server has its own thread, because it outlives the runtime of each test.
static URL: LazyLock<String> = LazyLock::new(|| {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let routes = Router::new()
        .route("/api/v2/status", get(async || Json(json!({"uptime": Timestamp::UNIX_EPOCH.to_string()}))))
        .route("/api/v2/alerts", get(async || Json(list_alerts())).post(async || {}));
    let serve = async { axum::serve(tokio::net::TcpListener::from_std(listener).unwrap(), routes).await };
    std::thread::spawn(|| tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(serve));
    url
});

pub fn url() -> &'static str {
    &URL
}

/// Fires an alert until the result is dropped.
pub fn fire(labels: Value) -> Firing {
    *ALERT.lock() = Some((labels, Timestamp::now()));
    Firing
}

pub struct Firing;

impl Drop for Firing {
    fn drop(&mut self) {
        *ALERT.lock() = None;
    }
}

fn list_alerts() -> Value {
    let now = Timestamp::now();
    let watchdog = (json!({"alertname": "Watchdog"}), Timestamp::UNIX_EPOCH);
    let alerts = [watchdog].into_iter().chain(ALERT.lock().clone()).map(|(labels, starts_at)| {
        let ends_at = (now + SignedDuration::from_mins(4)).to_string();
        json!({"labels": labels, "startsAt": starts_at.to_string(), "updatedAt": now.to_string(), "endsAt": ends_at})
    });
    alerts.collect()
}
