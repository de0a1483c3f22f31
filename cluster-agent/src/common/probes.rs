//! Serves `/healthz`, `/readyz` and `/metrics` over plain HTTP, and tracks the health state behind them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::common::metrics::Metrics;

/// The maximum time between iterations of the main loop. It iterates at least every 15s, including timeouts, so four
/// missed iterations mean that it is stalled.
const LIVENESS_TIMEOUT: Duration = Duration::from_mins(1);
/// The maximum time without a response from the API server. It is polled every 3s, and a restart takes less than this.
const API_SERVER_TIMEOUT: Duration = Duration::from_secs(30);
const OPENMETRICS_CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The times of the last main loop iteration and the last API server response.
#[derive(Debug)]
pub struct HealthTracker {
    last_tick: Mutex<Instant>,
    last_response: Mutex<Option<Instant>>,
}

impl Default for HealthTracker {
    fn default() -> Self {
        Self { last_tick: Mutex::new(Instant::now()), last_response: Mutex::new(None) }
    }
}

impl HealthTracker {
    /// Records an iteration of the main loop.
    pub fn record_tick(&self) {
        *self.last_tick.lock() = Instant::now();
    }

    /// Records a response from the API server.
    pub fn record_response(&self) {
        *self.last_response.lock() = Some(Instant::now());
    }

    /// Returns true if the main loop has iterated recently.
    pub fn is_alive(&self) -> bool {
        self.last_tick.lock().elapsed() < LIVENESS_TIMEOUT
    }

    /// Returns true if the API server has responded recently.
    pub fn is_connected(&self) -> bool {
        self.last_response.lock().is_some_and(|at| at.elapsed() < API_SERVER_TIMEOUT)
    }
}

/// The liveness and readiness checks. An error describes the problem.
pub trait Probes: Send + Sync + 'static {
    /// Checks that the process is not stalled.
    fn is_alive(&self) -> Result<(), &'static str>;
    /// Checks that the process is ready to work.
    fn is_ready(&self) -> Result<(), &'static str>;
}

/// The state that the handlers share.
#[derive(Clone)]
struct HandlerState {
    probes: Arc<dyn Probes>,
    metrics: Arc<Metrics>,
}

/// Serves the endpoints until `stop` is canceled, and returns the name of the task.
pub async fn serve(
    listener: TcpListener,
    probes: Arc<dyn Probes>,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
) -> &'static str {
    let router = Router::new()
        .route("/healthz", get(async |state: State<HandlerState>| probe_response(state.probes.is_alive())))
        .route("/readyz", get(async |state: State<HandlerState>| probe_response(state.probes.is_ready())))
        .route("/metrics", get(self::metrics))
        .with_state(HandlerState { probes, metrics });
    if let Err(error) = mtls::serve_plain(listener, router, Arc::default(), stop).await {
        tracing::error!(%error, "failed to serve the operations endpoints");
    }
    "operations server"
}

fn probe_response(result: Result<(), &'static str>) -> (StatusCode, &'static str) {
    match result {
        Ok(()) => (StatusCode::OK, "ok"),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, reason),
    }
}

async fn metrics(State(operations): State<HandlerState>) -> impl IntoResponse {
    match operations.metrics.encode() {
        Ok(text) => (StatusCode::OK, [(header::CONTENT_TYPE, OPENMETRICS_CONTENT_TYPE)], text),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, [(header::CONTENT_TYPE, "text/plain")], error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_process_is_alive_but_not_connected() {
        let health = HealthTracker::default();
        assert!(health.is_alive());
        assert!(!health.is_connected());
        health.record_response();
        assert!(health.is_connected());
    }
}
