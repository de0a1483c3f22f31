//! `/healthz`, `/readyz`, `/metrics` and `/debug/consistency`.

use std::sync::Arc;

use axum::extract::{FromRef, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router, middleware};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::readers::{self, Readers};
use super::{alerts, guard};
use crate::consistency;
use crate::remote::Secrets;
use crate::world::World;

/// A check looks at everything, so that one after the other is enough.
const CHECKS_AT_ONCE: usize = 1;

#[derive(Clone)]
struct Operations {
    world: Arc<World>,
    checks: Arc<Semaphore>,
    /// The threads for checks, which take long: those that answer here are for what is quick.
    elsewhere: Handle,
}

impl FromRef<Operations> for Arc<World> {
    fn from_ref(operations: &Operations) -> Self {
        Self::clone(&operations.world)
    }
}

/// Routes for kubelet and Prometheus.
///
/// `readers` checks who may see figures; none: everybody may. Alertmanagers tell of alerts here too, so that the dashboard
/// need not be exposed to them.
pub(crate) fn router(world: Arc<World>, secrets: Secrets, readers: Option<Arc<Readers>>) -> Router {
    let webhook = alerts::route(Arc::clone(&world.pictures), world.store.clone(), Arc::clone(&world.metrics), secrets);
    let counted = (Arc::clone(&world.metrics), "operations");
    let state = Operations { world, checks: Arc::new(Semaphore::new(CHECKS_AT_ONCE)), elsewhere: Handle::current() };
    let figures = Router::new().route("/metrics", get(metrics)).route("/debug/consistency", get(consistency));
    let figures = match readers {
        Some(readers) => figures.layer(middleware::from_fn_with_state(readers, readers::check)),
        None => figures,
    };
    Router::new()
        .route("/healthz", get(|| async { "ok" }))
        .route("/readyz", get(ready))
        .merge(figures)
        .with_state(state)
        .route("/api/v1/alerts", webhook)
        .layer(middleware::from_fn_with_state(counted, guard::count))
}

/// The readiness of this replica: it can serve agents and people, and take over, when the store has a leader and both
/// pictures are complete.
async fn ready(State(world): State<Arc<World>>) -> Response {
    let mut missing = Vec::new();
    if world.store.leadership().borrow().leader.is_none() {
        missing.push("the store has no leader");
    }
    // Whoever waits for one replica before they take the next one down counts on its vote.
    if world.store.embedded().is_some_and(|replica| !replica.votes()) {
        missing.push("this replica has no vote in the store yet");
    }
    if !world.pictures.is_mirrored() {
        missing.push("the store was not read yet");
    }
    if !world.pictures.hub().is_complete() {
        missing.push("the hub was not read yet");
    }
    if *world.clock_off.borrow() {
        missing.push("the clock is more than a second off those of the other replicas");
    }
    if missing.is_empty() {
        return "ok".into_response();
    }
    (StatusCode::SERVICE_UNAVAILABLE, missing.join("; ")).into_response()
}

async fn metrics(State(world): State<Arc<World>>) -> Response {
    match world.metrics.encode() {
        Ok(text) => {
            let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            ([(header::CONTENT_TYPE, kind)], text).into_response()
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// The answer of the check: 200 when nothing is broken, 500 with the faults, 503 while nothing can be said.
async fn consistency(State(Operations { world, checks, elsewhere }): State<Operations>) -> Response {
    let Ok(_turn) = checks.try_acquire() else {
        return (StatusCode::TOO_MANY_REQUESTS, "a check is under way; ask again").into_response();
    };
    let checked =
        elsewhere.spawn(async move { consistency::check(&world.pictures, &world.store, &world.metrics).await }).await;
    match checked.unwrap_or_else(|panicked| Err(panicked.into())) {
        Ok(findings) if findings.found == 0 => Json(findings).into_response(),
        Ok(findings) => (StatusCode::INTERNAL_SERVER_ERROR, Json(findings)).into_response(),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, crate::logging::with_causes(&error)).into_response(),
    }
}
