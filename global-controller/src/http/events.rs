//! `/api/v1/events`: the data of the dashboard, as server-sent events. First everything, then what changes.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use tokio::sync::Semaphore;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

use super::login::Session;
use super::sight::Sight;
use crate::board::{Board, GZIP_HEADER, Update, narrowed_updates};

/// Pages that are open at once; each costs a task and what it falls behind.
const MAX_PAGES: usize = 500;
/// The pages that one of only some rollouts counts for: it shares no work, and looks at all members each second.
const NARROWED_PAGE: u32 = 10;

/// The state of the route that pages call.
#[derive(Clone)]
pub(super) struct Pages {
    pub(super) board: Arc<Board>,
    open: Arc<Semaphore>,
}

impl Pages {
    pub(super) fn new(board: Arc<Board>) -> Self {
        Self { board, open: Arc::new(Semaphore::new(MAX_PAGES)) }
    }
}

struct Follower {
    board: Arc<Board>,
    receiver: Receiver<Update>,
    next: Option<Update>,
}

/// Serves one page, as long as its person's login lasts. The time, which is told each second, keeps the connection alive.
pub(super) async fn serve(
    State(Pages { board, open }): State<Pages>,
    Extension(sight): Extension<Sight>,
    session: Option<Extension<Session>>,
    headers: HeaderMap,
) -> Response {
    let Ok(permit) = open.try_acquire_many_owned(if sight == Sight::All { 1 } else { NARROWED_PAGE }) else {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("{MAX_PAGES} pages are open already")).into_response();
    };
    let updates = match sight {
        Sight::All => {
            let (snapshot, receiver) = board.subscribe();
            updates(Follower { board, receiver, next: Some(snapshot) }).boxed()
        }
        Sight::Only(names) => narrowed_updates(board, names).boxed(),
    };
    let updates = updates.take_until(async move {
        let _open = permit;
        match session {
            Some(Extension(session)) => session.ended().await,
            None => std::future::pending().await,
        }
    });
    let kind = [(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-cache"), (VARY, "accept-encoding")];
    if takes_gzip(&headers) {
        // A fleet of 10,000 members is some MB of text that repeats itself.
        let header = futures::stream::iter([Bytes::from_static(&GZIP_HEADER)]);
        let body = header.chain(updates.map(|update| update.compressed())).map(Ok::<_, Infallible>);
        (kind, [(CONTENT_ENCODING, "gzip")], Body::from_stream(body)).into_response()
    } else {
        (kind, Body::from_stream(updates.map(|update| Ok::<_, Infallible>(update.text())))).into_response()
    }
}

fn takes_gzip(headers: &HeaderMap) -> bool {
    let named = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    named.flat_map(|value| value.split(',')).any(|one| {
        let (coding, weight) = one.split_once(';').unwrap_or((one, ""));
        coding.trim().eq_ignore_ascii_case("gzip") && !matches!(weight.trim(), "q=0" | "q=0.0" | "q=0.00" | "q=0.000")
    })
}

fn updates(follower: Follower) -> impl Stream<Item = Update> {
    futures::stream::unfold(follower, |mut follower| async move {
        let update = match follower.next.take() {
            Some(update) => update,
            None => match follower.receiver.recv().await {
                Ok(update) => update,
                // A page that fell behind gets everything again.
                Err(RecvError::Lagged(_)) => {
                    let (snapshot, receiver) = follower.board.subscribe();
                    follower.receiver = receiver;
                    snapshot
                }
                Err(RecvError::Closed) => return None,
            },
        };
        Some((update, follower))
    })
}

#[cfg(test)]
#[path = "events_test.rs"]
mod tests;
