//! `/healthz`, `/readyz` and `/metrics`, over plain HTTP, and the signs of life behind them.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::lock::lock;
use crate::metrics::Metrics;

/// The time within which the main loop must turn. It turns at least every 15 s, deadlines included; four missed turns
/// mean that it hangs.
const BEAT_WITHIN: Duration = Duration::from_mins(1);
/// The time within which the API server must answer. It is asked every 5 s; a restart of it takes less than this.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The times at which the main loop last turned and the API server last answered.
#[derive(Debug)]
pub struct Vitals {
    beat: Mutex<Instant>,
    answered: Mutex<Option<Instant>>,
}

impl Default for Vitals {
    fn default() -> Self {
        Self { beat: Mutex::new(Instant::now()), answered: Mutex::new(None) }
    }
}

impl Vitals {
    /// Notes that the main loop turned.
    pub fn beat(&self) {
        *lock(&self.beat) = Instant::now();
    }

    /// Notes that the API server answered.
    pub fn answered(&self) {
        *lock(&self.answered) = Some(Instant::now());
    }

    /// True if the main loop turned lately.
    pub fn is_alive(&self) -> bool {
        lock(&self.beat).elapsed() < BEAT_WITHIN
    }

    /// True if the API server answered lately.
    pub fn is_connected(&self) -> bool {
        lock(&self.answered).is_some_and(|at| at.elapsed() < ANSWER_WITHIN)
    }
}

/// The questions of probes; an error says what is wrong.
pub trait Probes: Send + Sync + 'static {
    /// Checks that the process does not hang.
    fn is_alive(&self) -> Result<(), &'static str>;
    /// Checks that the process can do its work.
    fn is_ready(&self) -> Result<(), &'static str>;
}

/// The parts that the routes look at.
#[derive(Clone)]
struct Operations {
    probes: Arc<dyn Probes>,
    metrics: Arc<Metrics>,
}

/// Serves until `stop` fires; answers what it was.
pub async fn serve(
    listener: TcpListener,
    probes: Arc<dyn Probes>,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
) -> &'static str {
    let router = Router::new()
        .route("/healthz", get(async |state: State<Operations>| answer(state.probes.is_alive())))
        .route("/readyz", get(async |state: State<Operations>| answer(state.probes.is_ready())))
        .route("/metrics", get(self::metrics))
        .with_state(Operations { probes, metrics });
    if let Err(error) = mutual_tls::serve_plain(listener, router, Arc::default(), stop).await {
        tracing::error!(%error, "failed to serve the operations' routes");
    }
    "the operations' routes"
}

fn answer(found: Result<(), &'static str>) -> (StatusCode, &'static str) {
    match found {
        Ok(()) => (StatusCode::OK, "ok"),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

async fn metrics(State(operations): State<Operations>) -> impl IntoResponse {
    match operations.metrics.encode() {
        Ok(text) => (StatusCode::OK, [(header::CONTENT_TYPE, OPENMETRICS)], text),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, [(header::CONTENT_TYPE, "text/plain")], error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fresh_process_is_alive_and_not_connected() {
        let vitals = Vitals::default();
        assert!(vitals.is_alive());
        assert!(!vitals.is_connected());
        vitals.answered();
        assert!(vitals.is_connected());
    }
}
