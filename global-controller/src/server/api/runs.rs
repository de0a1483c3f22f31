//! `/api/v1/runs`: lists finished runs and returns the details of one run.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use crds::RunList;
use serde::Deserialize;
use serde_json::Value;

use super::{RouteState, read_error_response};
use crate::server::ErrorResponse;
use crate::server::auth::visibility::{Grants, Visibility};
use crate::server::view::build_run_page;
use crate::status::history;

/// Default and maximum number of runs per response.
const RUN_LIMITS: (usize, usize) = (50, 500);

#[derive(Deserialize)]
pub(super) struct RunsQuery {
    /// Only return runs of the rollout with this name. The rollout may have been deleted.
    rollout: Option<String>,
    /// The `next` cursor of the previous page.
    before: Option<String>,
    /// Maximum number of runs to return, 1 to 500.
    limit: Option<usize>,
}

pub(super) async fn list_runs(
    State(RouteState { hub, mirror, store, query_permits, .. }): State<RouteState>,
    Extension(visibility): Extension<Visibility>,
    Extension(grants): Extension<Arc<Grants>>,
    Query(query): Query<RunsQuery>,
) -> Result<Json<RunList>, ErrorResponse> {
    // The semaphore is never closed.
    let _permit = query_permits.acquire().await;
    let limit = query.limit.unwrap_or(RUN_LIMITS.0).clamp(1, RUN_LIMITS.1);
    let should_include =
        |name: &str| visibility.includes(name) && query.rollout.as_ref().is_none_or(|requested| requested == name);
    let result = history::list_runs(&store, should_include, query.before.as_deref(), limit).await;
    let mut list = result.map_err(read_error_response)?;
    list.runs.retain(|record| grants.may_read(&hub, &mirror, &record.into()));
    Ok(Json(list))
}

pub(super) async fn get_run(
    State(RouteState { hub, mirror, store, query_permits, .. }): State<RouteState>,
    Extension(grants): Extension<Arc<Grants>>,
    Path((uid, run)): Path<(String, i64)>,
) -> Result<Json<Value>, ErrorResponse> {
    // The semaphore is never closed.
    let _permit = query_permits.acquire().await;
    let run_details = history::run_details(&mirror, &store, &uid, run).await.map_err(read_error_response)?;
    if run_details.is_none() && history::is_incomplete(&store).await.map_err(read_error_response)? {
        let message = "this replica is still fetching history files; try again shortly";
        return Err((StatusCode::SERVICE_UNAVAILABLE, message.to_owned()));
    }
    let not_found = || (StatusCode::NOT_FOUND, format!("run {run} of rollout {uid} not found"));
    run_details
        .filter(|details| grants.may_read(&hub, &mirror, &(&details.record).into()))
        .map(|details| Json(build_run_page(&details)))
        .ok_or_else(not_found)
}
