//! The routes of the dashboard's pages. Each returns JSON, or server-sent events with `watch=true`.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::StreamExt as _;
use tokio::sync::Semaphore;

use crate::common::fair_pool::NamedSemaphores;
use crate::server::auth::login::{Session, Username};
use crate::server::auth::visibility::Visibility;
use crate::server::gzip::accepts_gzip;
use crate::server::view::{DashboardView, GZIP_HEADER, PageKind, PageQuery, PageRequest};

/// Maximum number of concurrent streams. Each costs a task and one copy of its page.
const MAX_STREAMS: usize = 500;
/// The share of [`MAX_STREAMS`] that one user can take.
const MAX_STREAMS_PER_USER: usize = 100;
/// Maximum length of a parameter in an error.
const MAX_QUOTED_CHARS: usize = 80;

/// State of the page routes.
#[derive(Clone)]
pub(super) struct EventStreams {
    pub(super) view: Arc<DashboardView>,
    permits: Arc<Semaphore>,
    user_permits: Arc<NamedSemaphores>,
}

impl EventStreams {
    pub(super) fn new(view: Arc<DashboardView>) -> Self {
        let user_permits = Arc::new(NamedSemaphores::new(MAX_STREAMS_PER_USER));
        Self { view, permits: Arc::new(Semaphore::new(MAX_STREAMS)), user_permits }
    }
}

pub(super) async fn list_rollouts(State(streams): State<EventStreams>, parts: Parts) -> Response {
    serve(streams, PageKind::Rollouts, parts).await
}

pub(super) async fn get_rollout(
    State(streams): State<EventStreams>,
    Path(name): Path<String>,
    parts: Parts,
) -> Response {
    serve(streams, PageKind::Rollout(name), parts).await
}

pub(super) async fn search_images(State(streams): State<EventStreams>, parts: Parts) -> Response {
    serve(streams, PageKind::Images, parts).await
}

pub(super) async fn get_matrix(State(streams): State<EventStreams>, parts: Parts) -> Response {
    serve(streams, PageKind::Matrix, parts).await
}

pub(super) async fn list_clusters(State(streams): State<EventStreams>, parts: Parts) -> Response {
    serve(streams, PageKind::Clusters, parts).await
}

pub(super) async fn get_cluster(
    State(streams): State<EventStreams>,
    Path(name): Path<String>,
    parts: Parts,
) -> Response {
    serve(streams, PageKind::Cluster(name), parts).await
}

async fn serve(streams: EventStreams, kind: PageKind, mut parts: Parts) -> Response {
    let Some(visibility) = parts.extensions.remove::<Visibility>() else {
        return StatusCode::UNAUTHORIZED.into_response();
    };
    let request = match parse_query(&parts.uri) {
        Ok(query) => PageRequest { kind, query, visibility },
        Err(message) => return (StatusCode::BAD_REQUEST, message).into_response(),
    };
    let user = parts.extensions.get().map(|Username(user)| &**user);
    if request.query.watch {
        return watch_page(streams, request, user, &parts);
    }
    let page = streams.view.get(request, user.unwrap_or_default()).await;
    page.map(Json).map_err(|error| (StatusCode::NOT_FOUND, error.to_string())).into_response()
}

/// Parses the query of a page. The error quotes the parameter that is to blame, because it comes from a link that a user wrote.
fn parse_query(uri: &Uri) -> Result<PageQuery, String> {
    if let Ok(Query(query)) = Query::try_from_uri(uri) {
        return Ok(query);
    }
    let is_valid =
        |pair: &str| format!("/?{pair}").parse().is_ok_and(|uri| Query::<PageQuery>::try_from_uri(&uri).is_ok());
    match uri.query().unwrap_or_default().split('&').find(|pair| !is_valid(pair)) {
        Some(pair) => Err(format!("\"{}\" is not a valid filter", crds::truncate_middle(pair, MAX_QUOTED_CHARS))),
        None => Err("a filter is given more than once".to_owned()),
    }
}

/// Serves one event stream until the user's session ends.
fn watch_page(streams: EventStreams, request: PageRequest, user: Option<&str>, parts: &Parts) -> Response {
    let EventStreams { view, permits, user_permits } = streams;
    let user_permit = user.map(|user| user_permits.get(user).try_acquire_owned());
    let Ok(user_permit) = user_permit.transpose() else {
        let message = "too many open event streams for this user; close other dashboard pages";
        return (StatusCode::TOO_MANY_REQUESTS, message).into_response();
    };
    let Ok(permit) = permits.try_acquire_owned() else {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("too many open event streams (limit {MAX_STREAMS})"))
            .into_response();
    };
    let session = parts.extensions.get::<Session>().cloned();
    let updates = view.watch(request, user.unwrap_or_default().to_owned()).take_until(async move {
        let _permits = (permit, user_permit);
        match session {
            Some(session) => session.wait_until_invalid().await,
            None => std::future::pending().await,
        }
    });
    let response_headers =
        [(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-cache"), (VARY, "accept-encoding")];
    if accepts_gzip(&parts.headers) {
        let header = futures::stream::iter([Bytes::from_static(&GZIP_HEADER)]);
        let body = header.chain(updates.map(|update| update.compressed())).map(Ok::<_, Infallible>);
        (response_headers, [(CONTENT_ENCODING, "gzip")], Body::from_stream(body)).into_response()
    } else {
        (response_headers, Body::from_stream(updates.map(|update| Ok::<_, Infallible>(update.uncompressed()))))
            .into_response()
    }
}

#[cfg(test)]
#[path = "pages_test.rs"]
mod tests;
