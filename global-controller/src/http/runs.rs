//! `/api/v1/runs`: the runs of the past, and one of them with all that is known of it.

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use crds::{RunList, RunStory};
use serde::Deserialize;

use super::ErrorAnswer;
use super::people::{RouteState, unread};
use super::sight::Sight;
use crate::past;

/// Runs of one answer unless the question says otherwise, and at most.
const RUNS: (usize, usize) = (50, 500);

#[derive(Deserialize)]
pub(super) struct RunsQuery {
    /// metadata.name of a rollout, which may be gone; its runs only.
    rollout: Option<String>,
    /// `next` of the page before.
    before: Option<String>,
    /// The most runs to answer, 1 to 500.
    limit: Option<usize>,
}

pub(super) async fn list(
    State(RouteState { store, readers, .. }): State<RouteState>,
    Extension(sight): Extension<Sight>,
    Query(query): Query<RunsQuery>,
) -> Result<Json<RunList>, ErrorAnswer> {
    // Nobody closes it.
    let _turn = readers.acquire().await;
    let limit = query.limit.unwrap_or(RUNS.0).clamp(1, RUNS.1);
    let is_wanted = |name: &str| sight.has(name) && query.rollout.as_ref().is_none_or(|wanted| wanted == name);
    let found = past::list(&store, is_wanted, query.before.as_deref(), limit).await;
    found.map(Json).map_err(unread)
}

pub(super) async fn story(
    State(RouteState { pictures, store, readers, .. }): State<RouteState>,
    Extension(sight): Extension<Sight>,
    Path((uid, run)): Path<(String, i64)>,
) -> Result<Json<RunStory>, ErrorAnswer> {
    // Nobody closes it.
    let _turn = readers.acquire().await;
    let found = past::story(&pictures, &store, &uid, run).await.map_err(unread)?;
    if found.is_none() && past::is_incomplete(&store).await.map_err(unread)? {
        let why = "this controller still fetches files of the past: try again in a moment";
        return Err((StatusCode::SERVICE_UNAVAILABLE, why.to_owned()));
    }
    let unknown = || (StatusCode::NOT_FOUND, format!("nobody knows run {run} of {uid} any more"));
    found.filter(|story| sight.has(&story.record.rollout)).map(Json).ok_or_else(unknown)
}
