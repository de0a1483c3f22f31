//! `/healthz`, `/readyz`, `/metrics` and `/debug/consistency`.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router, middleware};
use store::Store;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};

use super::auth::metrics::{self, MetricsAuth};
use super::guard;
use crate::cache::{Caches, SharedHub, SharedMirror};
use crate::common::metrics::Metrics;
use crate::context::Context;
use crate::reconciler::consistency;

/// Maximum number of concurrent consistency checks. Each scans the whole store.
const MAX_CONCURRENT_CHECKS: usize = 1;

/// State of `/readyz`.
#[derive(Clone)]
struct Readiness {
    store: Store,
    hub: Arc<SharedHub>,
    mirror: Arc<SharedMirror>,
    clock_skewed: watch::Receiver<bool>,
}

/// State of `/debug/consistency`, which takes a snapshot of every rollout.
#[derive(Clone)]
struct ConsistencyChecker {
    caches: Arc<Caches>,
    store: Store,
    metrics: Arc<Metrics>,
    check_permits: Arc<Semaphore>,
    /// The runtime for slow consistency checks. This listener's own threads are reserved for fast requests.
    main_runtime: Handle,
}

/// Returns the routes for the kubelet and Prometheus.
///
/// `metrics_auth` authorizes access to metrics. If it is `None`, metrics are public.
pub(crate) fn router(context: &Context, metrics_auth: Option<Arc<MetricsAuth>>) -> Router {
    let Context { caches, store, metrics, clock_skewed, .. } = context;
    let counter_state = (Arc::clone(metrics), "operations");
    let readiness = Readiness {
        store: store.clone(),
        hub: Arc::clone(&caches.hub),
        mirror: Arc::clone(&caches.mirror),
        clock_skewed: clock_skewed.subscribe(),
    };
    let checker = ConsistencyChecker {
        caches: Arc::clone(caches),
        store: store.clone(),
        metrics: Arc::clone(metrics),
        check_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_CHECKS)),
        main_runtime: Handle::current(),
    };
    let protected_routes = Router::new()
        .route("/metrics", get(refresh_and_get_metrics).with_state((Arc::clone(metrics), readiness.clone())))
        .route("/debug/consistency", get(check_consistency).with_state(checker));
    Router::new()
        .route("/healthz", get(|| async { "ok" }))
        .route("/readyz", get(readyz).with_state(readiness))
        .merge(with_metrics_auth(protected_routes, metrics_auth))
        .layer(middleware::from_fn_with_state(counter_state, guard::count_rejections))
}

/// Returns the routes of a replica that cannot start because a CA is lost. The replica is alive, because a restart would
/// not help.
pub(crate) fn lost_ca_router(metrics: Arc<Metrics>, metrics_auth: Option<Arc<MetricsAuth>>) -> Router {
    let problem = "a CA Secret is missing or damaged; see this pod's log for the next step";
    with_metrics_auth(Router::new().route("/metrics", get(get_metrics).with_state(metrics)), metrics_auth)
        .route("/healthz", get(|| async { "ok" }))
        .route("/readyz", get(move || async move { (StatusCode::SERVICE_UNAVAILABLE, problem) }))
}

fn with_metrics_auth(routes: Router, metrics_auth: Option<Arc<MetricsAuth>>) -> Router {
    match metrics_auth {
        Some(metrics_auth) => routes.layer(middleware::from_fn_with_state(metrics_auth, metrics::authorize)),
        None => routes,
    }
}

/// Reports readiness. A replica is ready once the store has a leader, the replica is a Raft voter (embedded store
/// only), the store mirror and hub cache have synced, and its clock is not skewed.
///
/// Unreadable records and a full disk leave it ready. They can affect all replicas at once, and the agents, the dashboard
/// and `check` would then reach none.
async fn readyz(State(Readiness { store, hub, mirror, clock_skewed }): State<Readiness>) -> Response {
    if let Err(newer) = mirror.read().check_format() {
        return (StatusCode::SERVICE_UNAVAILABLE, newer.to_string()).into_response();
    }
    let mut problems = Vec::new();
    if store.leadership().borrow().leader.is_none() {
        problems.push("the store has no leader");
    }
    if store.leadership().borrow().stalled {
        problems.push("this replica cannot store the leader's changes");
    }
    // A rolling restart takes down the next replica as soon as this one is ready. If this replica could not vote yet,
    // the store could lose its quorum.
    if store.embedded().is_some_and(|replica| !replica.is_voter()) {
        problems.push("this replica is not a voter yet");
    }
    if !mirror.is_loaded() {
        problems.push("the store mirror has not synced yet");
    }
    if !hub.read().is_complete() {
        problems.push("the hub cache has not synced yet");
    }
    if *clock_skewed.borrow() {
        problems.push("clock skew from the other replicas exceeds 1s");
    }
    if problems.is_empty() {
        return "ok".into_response();
    }
    (StatusCode::SERVICE_UNAVAILABLE, problems.join("; ")).into_response()
}

async fn refresh_and_get_metrics(State((metrics, replica)): State<(Arc<Metrics>, Readiness)>) -> Response {
    let unreadable = replica.mirror.read().count_unreadable();
    metrics.store.unreadable_records.set(unreadable.map_or(0, |count| i64::try_from(count).unwrap_or(i64::MAX)));
    metrics.store.format_unsupported.set(unreadable.is_err().into());
    metrics.store.unwritable.set(replica.store.write_error().is_some().into());
    get_metrics(State(metrics)).await
}

async fn get_metrics(State(metrics): State<Arc<Metrics>>) -> Response {
    match metrics.encode() {
        Ok(text) => {
            let content_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            ([(header::CONTENT_TYPE, content_type)], text).into_response()
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// Runs the consistency check. Returns 200 if it passes, 500 with the violations if it fails, and 503 if it cannot run.
async fn check_consistency(State(checker): State<ConsistencyChecker>) -> Response {
    let ConsistencyChecker { caches, store, metrics, check_permits, main_runtime } = checker;
    let Ok(_permit) = check_permits.try_acquire() else {
        return (StatusCode::TOO_MANY_REQUESTS, "a consistency check is already running; try again later")
            .into_response();
    };
    let result = main_runtime.spawn(async move { consistency::check(&caches, &store, &metrics).await }).await;
    match result.unwrap_or_else(|join_error| Err(join_error.into())) {
        Ok(report) if report.found == 0 => Json(report).into_response(),
        Ok(report) => (StatusCode::INTERNAL_SERVER_ERROR, Json(report)).into_response(),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, crate::common::logging::with_causes(&error)).into_response(),
    }
}
