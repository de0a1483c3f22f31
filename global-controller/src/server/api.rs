//! The dashboard listener: `/` and `/api/v1`, for users and their tools.
//!
//! [`Authenticator`] authenticates requests.
//!
//! The store holds the recent decisions of each rollout. Older decisions are archived in the store's journal.

#[cfg(test)]
mod api_test;
mod changes;
mod charts;
mod health;
mod history;
mod pages;
mod plan;
mod receivers;
mod replay;
mod report;
mod runs;
mod user_limits;

use std::sync::Arc;

use axum::extract::{FromRef, Query, Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use axum::routing::get;
use axum::{Json, Router, middleware};
use crds::{DecisionRecord, Leader};
use mtls::{BodyLimiter, BodyLimits, buffer_body};
use serde::Deserialize;
use store::{ReadError, Store};
use tokio::sync::Semaphore;

use super::auth::login::{self, Authenticator, Username};
use super::auth::proxy::{self, ProxySecret};
use super::auth::visibility::Visibility;
use super::{ErrorResponse, dashboard, guard, rollout_uid};
use crate::cache::{SharedHub, SharedMirror};
use crate::common::keys;
use crate::config::DashboardAccess;
use crate::context::Context;
use crate::delivery::manifests::PayloadCache;
use crate::server::view::DashboardView;
use crate::status::history::{older_decisions, recent_decisions};
use pages::EventStreams;
use user_limits::{UserLimits, limit_fetches, limit_user};

/// Default and maximum number of decisions per response.
const DECISION_LIMITS: (usize, usize) = (100, 1_000);

/// Number of decisions per store read.
const PAGE_SIZE: usize = 500;
/// Maximum number of concurrent history queries.
const MAX_CONCURRENT_QUERIES: usize = 2;
/// Maximum number of concurrent reports. Each can hold 40 MB of runs.
const MAX_CONCURRENT_REPORTS: usize = 1;
/// Limits for the bodies of authenticated users. Only plans and undo requests are large, so an abort never waits.
const BODY_LIMITS: BodyLimits = BodyLimits { max_bytes: 2 * 1024 * 1024, small_bytes: 16 * 1024, max_large_bodies: 32 };

/// Shared state of the dashboard routes.
#[derive(Clone)]
pub(super) struct RouteState {
    pub hub: Arc<SharedHub>,
    pub mirror: Arc<SharedMirror>,
    pub store: Store,
    pub payloads: Arc<PayloadCache>,
    streams: EventStreams,
    /// Limits concurrent requests that read thousands of records.
    pub query_permits: Arc<Semaphore>,
    /// Separate from `query_permits`, because a report can read the whole journal.
    report_permits: Arc<Semaphore>,
}

impl FromRef<RouteState> for EventStreams {
    fn from_ref(state: &RouteState) -> Self {
        state.streams.clone()
    }
}

/// Returns the routes of a dashboard listener. Tokens are checked against the hub in `hub_config`.
pub(crate) fn router(
    context: &Context,
    identity: &Arc<mtls::Identity>,
    view: Arc<DashboardView>,
    hub_config: kube::Config,
    access: DashboardAccess,
) -> Router {
    let Context { caches, store, metrics, payloads, .. } = context;
    let authenticator = Authenticator::new(hub_config, Arc::clone(&caches.hub), access == DashboardAccess::Token);
    let rejections = &metrics.rejections.dashboard;
    let body_limiters = BodyLimiters {
        authenticated: BodyLimiter::new(BODY_LIMITS, Arc::clone(rejections)),
        anonymous: BodyLimiter::new(BodyLimits::ANONYMOUS, Arc::clone(rejections)),
    };
    let user_limits = UserLimits::new();
    let plan_route = plan::route(context);
    let state = RouteState {
        hub: Arc::clone(&caches.hub),
        mirror: Arc::clone(&caches.mirror),
        store: store.clone(),
        payloads: Arc::clone(payloads),
        streams: EventStreams::new(view),
        query_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_QUERIES)),
        report_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_REPORTS)),
    };
    let routes = Router::new()
        .route("/api/v1/leader", get(get_leader))
        .route("/api/v1/rollouts", get(pages::list_rollouts))
        .route("/api/v1/rollouts/{name}", get(pages::get_rollout))
        .route("/api/v1/rollouts/{name}/history", get(history::get_history))
        .route("/api/v1/rollouts/{name}/payloads/{revision}", get(history::get_payload))
        .route("/api/v1/clusters", get(pages::list_clusters))
        .route("/api/v1/clusters/{cluster}", get(pages::get_cluster))
        .route("/api/v1/clusters/{cluster}/changes", get(changes::list_changes))
        .route("/api/v1/images", get(pages::search_images))
        .route("/api/v1/matrix", get(pages::get_matrix))
        .route("/api/v1/decisions", get(list_decisions))
        .route("/api/v1/report", get(report::get_report))
        .route("/api/v1/runs", get(runs::list_runs))
        .route("/api/v1/runs/{uid}/{run}", get(runs::get_run))
        .merge(dashboard::router())
        .with_state(state)
        .route("/api/v1/plan", plan_route)
        .route("/api/v1/plan/strategy", plan::strategy_route(context))
        .route("/api/v1/rollouts/{name}/runs/{run}/diff", plan::diff_route(context))
        .merge(charts::routes(context))
        .merge(health::routes(context, identity))
        .merge(receivers::routes(context))
        .merge(replay::routes(context))
        .merge(rollout_client::dashboard_api::routes())
        .merge(authenticator.routes())
        .layer(middleware::from_fn_with_state(Arc::clone(&user_limits), limit_fetches))
        .layer(middleware::from_fn(buffer_body))
        .layer(middleware::from_fn_with_state(user_limits, limit_user))
        .layer(middleware::from_fn_with_state(body_limiters, select_limits))
        .layer(middleware::from_fn_with_state(authenticator, login::authenticate))
        .layer(middleware::from_fn_with_state(Arc::clone(caches), guard::require_synced));
    let routes = match access {
        DashboardAccess::Loopback => routes.layer(middleware::from_fn(guard::check_host)),
        DashboardAccess::Token => routes,
        DashboardAccess::Proxy(file) => {
            routes.layer(middleware::from_fn_with_state(ProxySecret::new(file), proxy::require_secret))
        }
    };
    routes.layer(middleware::from_fn_with_state((Arc::clone(metrics), "dashboard"), guard::count_rejections))
}

/// The body limiters of a dashboard listener.
#[derive(Clone)]
struct BodyLimiters {
    authenticated: Arc<BodyLimiter>,
    anonymous: Arc<BodyLimiter>,
}

/// Applies the connection and body limits of authenticated users to a request that may see rollouts, and those of
/// unauthenticated clients to any other request.
async fn select_limits(State(limiters): State<BodyLimiters>, mut request: Request, next: Next) -> Response {
    let limiter = if request.extensions().get::<Visibility>().is_some() {
        let user = request.extensions().get().map(|Username(user)| &**user);
        mtls::mark_authenticated(request.extensions(), user);
        limiters.authenticated
    } else {
        limiters.anonymous
    };
    request.extensions_mut().insert(limiter);
    next.run(request).await
}

async fn get_leader(State(EventStreams { view, .. }): State<EventStreams>) -> Json<Leader> {
    Json(view.leader())
}

#[derive(Deserialize)]
struct DecisionsQuery {
    /// Only return decisions for the rollout with this name.
    rollout: Option<String>,
    /// Maximum number of decisions to return, 1 to 1000.
    limit: Option<usize>,
    /// Only return decisions with a lower number. Requires `rollout`.
    before: Option<u64>,
}

/// Returns the latest decisions of one rollout or of all rollouts, in chronological order, using a linearizable read.
///
/// For a single rollout, older decisions are read from the journal if the recent ones do not fill the page.
async fn list_decisions(
    State(RouteState { hub, store, query_permits, .. }): State<RouteState>,
    Query(query): Query<DecisionsQuery>,
) -> Result<Json<Vec<DecisionRecord>>, ErrorResponse> {
    // The semaphore is never closed.
    let _permit = query_permits.acquire().await;
    let limit = query.limit.unwrap_or(DECISION_LIMITS.0).clamp(1, DECISION_LIMITS.1);
    let uid = query.rollout.as_ref().map(|name| rollout_uid(&hub, name)).transpose()?;
    if uid.is_none() && query.before.is_some() {
        return Err((
            StatusCode::UNPROCESSABLE_ENTITY,
            "before requires rollout, because decisions are numbered per rollout".to_owned(),
        ));
    }
    let prefix = uid.as_deref().map_or_else(|| keys::DECISIONS.to_owned(), keys::decisions_of);
    let mut records = recent_decisions(&store, &prefix, PAGE_SIZE).await.map_err(read_error_response)?;
    let before = query.before.unwrap_or(u64::MAX);
    let oldest_run_and_number = records.first().map(|record| (record.run, record.number.min(before)));
    records.retain(|record| record.number < before);
    if let Some(uid) = uid
        && let Some((run, number)) = oldest_run_and_number
        && records.len() < limit
    {
        records.extend(
            older_decisions(&store, &uid, run, number, limit - records.len()).await.map_err(read_error_response)?,
        );
    }
    // Successive leaders may have different clocks, so the decisions of a single rollout are sorted by number instead
    // of by time.
    records.sort_by_key(|record| (query.rollout.is_none().then_some(record.at), record.number));
    Ok(Json(records.split_off(records.len().saturating_sub(limit))))
}

#[allow(clippy::needless_pass_by_value)] // `map_err` passes the error by value.
pub(super) fn read_error_response(error: ReadError) -> ErrorResponse {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}
