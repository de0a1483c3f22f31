//! Limits the concurrent requests of each user, so that one token can neither exhaust memory nor fill a shared queue.
//!
//! Excess requests wait, and the connection limit bounds their number. A request without a token has no user. Such a
//! request cannot fetch a rollout from the hub, and only the shared limits apply to it, except that all such replays
//! count as one user.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use tokio::sync::Semaphore;

use crate::common::fair_pool::NamedSemaphores;
use crate::server::auth::login::Username;

/// Maximum number of requests that fetch and parse a rollout at once. Each holds up to about 30 MiB.
const MAX_FETCHES: usize = 8;
/// Maximum number of actions of one user, and of permission checks. Together they take half of [`MAX_FETCHES`].
const MAX_FETCHES_PER_USER: usize = 2;
/// Maximum number of replay queries of one user. It is half of what all replays get of a source by default.
const MAX_REPLAY_QUERIES_PER_USER: usize = 4;
/// Maximum number of other requests of one user. An event stream counts only until it opens.
const MAX_OTHER_REQUESTS_PER_USER: usize = 4;
/// The name under which replays without a token are queued. No user has an empty name.
const TOKENLESS_USER: &str = "";

/// The request limits of a dashboard listener.
pub(super) struct UserLimits {
    /// Separate from the other queues, so that an abort does not wait for the user's own page to load.
    actions: NamedSemaphores,
    permissions: NamedSemaphores,
    /// Separate from `others`, because a replay keeps its queue full for minutes.
    replays: NamedSemaphores,
    others: NamedSemaphores,
    fetches: Semaphore,
}

impl UserLimits {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            actions: NamedSemaphores::new(MAX_FETCHES_PER_USER),
            permissions: NamedSemaphores::new(MAX_FETCHES_PER_USER),
            replays: NamedSemaphores::new(MAX_REPLAY_QUERIES_PER_USER),
            others: NamedSemaphores::new(MAX_OTHER_REQUESTS_PER_USER),
            fetches: Semaphore::new(MAX_FETCHES),
        })
    }

    /// Returns the queues of a request that fetches a rollout from the hub, or `None` for any other request.
    fn fetch_queues(&self, request: &Request) -> Option<&NamedSemaphores> {
        match request.uri().path() {
            "/api/v1/actions" => Some(&self.actions),
            path => path.ends_with("/permissions").then_some(&self.permissions),
        }
    }
}

/// Applies the user's own limit. Runs before the body is read, so that it also limits the user's stalled bodies.
pub(super) async fn limit_user(State(limits): State<Arc<UserLimits>>, request: Request, next: Next) -> Response {
    let is_replay = request.uri().path().starts_with("/api/v1/replay/");
    let user: &str = match request.extensions().get::<Username>() {
        Some(Username(user)) => user,
        None if is_replay => TOKENLESS_USER,
        None => return next.run(request).await,
    };
    let others = if is_replay { &limits.replays } else { &limits.others };
    let queue = limits.fetch_queues(&request).unwrap_or(others).get(user);
    // The semaphore is never closed.
    let _permit = queue.acquire().await;
    next.run(request).await
}

/// Applies [`MAX_FETCHES`]. Runs after the body is read, so that a stalled body holds no permit.
pub(super) async fn limit_fetches(State(limits): State<Arc<UserLimits>>, request: Request, next: Next) -> Response {
    let is_fetch = request.extensions().get::<Username>().is_some() && limits.fetch_queues(&request).is_some();
    let _permit = if is_fetch { limits.fetches.acquire().await.ok() } else { None };
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::{Router, middleware};
    use futures::FutureExt as _;

    use super::*;
    use crate::testing::requests::TestRequest;

    #[tokio::test]
    async fn rollout_fetches_are_limited_per_user_and_in_total() {
        let limits = UserLimits::new();
        let started = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&started);
        let never_respond = move || {
            counter.fetch_add(1, Ordering::Relaxed);
            std::future::pending::<()>()
        };
        let routes = Router::new()
            .fallback(never_respond)
            .layer(middleware::from_fn_with_state(Arc::clone(&limits), limit_fetches))
            .layer(middleware::from_fn_with_state(limits, limit_user));
        let mut open_requests = Vec::new();
        for (user, path, total) in [
            ("eve", "actions", 2),
            ("eve", "rollouts/r/permissions", 4),
            ("ada", "actions", 6),
            ("bob", "actions", MAX_FETCHES),
            ("una", "actions", MAX_FETCHES),
            ("una", "runs", MAX_FETCHES + MAX_OTHER_REQUESTS_PER_USER),
            ("una", "replay/query", MAX_FETCHES + MAX_OTHER_REQUESTS_PER_USER + MAX_REPLAY_QUERIES_PER_USER),
            ("", "replay/query", MAX_FETCHES + MAX_OTHER_REQUESTS_PER_USER + 2 * MAX_REPLAY_QUERIES_PER_USER),
        ] {
            for _ in 0..5 {
                let mut request = TestRequest::get(&format!("/api/v1/{path}"));
                if !user.is_empty() {
                    request.0.extensions_mut().insert(Username(user.into()));
                }
                let mut response = Box::pin(tokio::task::unconstrained(request.send(&routes)));
                assert!(response.as_mut().now_or_never().is_none());
                open_requests.push(response);
            }
            assert_eq!(started.load(Ordering::Relaxed), total, "{user} {path}");
        }
    }
}
