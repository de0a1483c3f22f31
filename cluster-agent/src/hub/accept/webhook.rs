//! `POST /reconcile`: a webhook through which the hub can deliver assignments without the stream. Every pod serves it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequest as _, Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Router, middleware};
use crds::RolloutAssignment;
use mtls::{Peer, Role};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::{Acceptance, Acceptor, Error, Source};
use crate::cluster::lease::LeaseWatch;
use crate::hub::outbox::Outbox;

/// The maximum size of a request body. A rendered payload is at most 192 KiB, and the rest of an assignment is small.
const MAX_BODY_BYTES: usize = 256 * 1024;
/// The maximum number of concurrent requests. They are processed one at a time anyway, and the hub retries.
const MAX_REQUESTS: usize = 64;
/// The request timeout. The hub gives up after 5s, so a later response would be wasted.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(4_500);

type WebhookResponse = (StatusCode, String);

struct Webhook {
    acceptor: Arc<Acceptor>,
    outbox: Arc<Outbox>,
    lease_watch: LeaseWatch,
    permits: Semaphore,
}

/// Builds the router. `lease_watch` indicates whether this pod is the one that sends reports.
pub fn router(acceptor: Arc<Acceptor>, outbox: Arc<Outbox>, lease_watch: LeaseWatch) -> Router {
    let webhook = Arc::new(Webhook { acceptor, outbox, lease_watch, permits: Semaphore::new(MAX_REQUESTS) });
    Router::new()
        .route("/reconcile", post(reconcile))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(middleware::from_fn_with_state(Arc::clone(&webhook), admit))
        .with_state(webhook)
}

/// Admits only controller replicas and limits concurrency, before any body is read.
async fn admit(
    State(webhook): State<Arc<Webhook>>,
    Extension(peer): Extension<Peer>,
    request: Request,
    next: Next,
) -> Response {
    if peer.role != Role::Replica {
        return (StatusCode::FORBIDDEN, format!("'{}' is not a controller replica", peer.name)).into_response();
    }
    let Ok(_permit) = webhook.permits.try_acquire() else {
        return (StatusCode::SERVICE_UNAVAILABLE, "too many concurrent requests").into_response();
    };
    next.run(request).await
}

async fn reconcile(State(webhook): State<Arc<Webhook>>, request: Request) -> WebhookResponse {
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let body = match timeout_at(deadline, Bytes::from_request(request, &())).await {
        Ok(Ok(body)) => body,
        Ok(Err(error)) => return (error.status(), error.body_text()),
        Err(_) => return (StatusCode::REQUEST_TIMEOUT, "timed out reading the request body".to_owned()),
    };
    let assignment: RolloutAssignment = match serde_json::from_slice(&body) {
        Ok(assignment) => assignment,
        Err(error) => return (StatusCode::UNPROCESSABLE_ENTITY, format!("invalid assignment: {error}")),
    };
    match timeout_at(deadline, webhook.acceptor.accept(&assignment, Source::Webhook)).await {
        Ok(Ok(accepted)) => webhook.respond(accepted),
        Ok(Err(error)) => {
            let fence = assignment.spec.fence;
            tracing::warn!(rollout = assignment.spec.rollout.name, %fence, %error, "failed to accept assignment from webhook");
            (status_code(&error), crate::common::logging::with_causes(&error))
        }
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "timed out waiting for the local API server".to_owned()),
    }
}

impl Webhook {
    fn respond(&self, accepted: Acceptance) -> WebhookResponse {
        match accepted {
            Acceptance::Stored => (StatusCode::OK, "accepted".to_owned()),
            Acceptance::AlreadyWithdrawn(report) if self.lease_watch.is_held() => {
                self.outbox.put(*report);
                (StatusCode::OK, "nothing to withdraw".to_owned())
            }
            // Only the Lease holder sends reports. It receives the same withdrawal on its stream.
            Acceptance::AlreadyWithdrawn(_) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "nothing to withdraw, and this pod cannot report that because it does not hold the Lease".to_owned(),
            ),
        }
    }
}

fn status_code(error: &Error) -> StatusCode {
    match error {
        Error::Stale { .. } => StatusCode::CONFLICT,
        Error::WrongMember { .. } | Error::Rejected { .. } => StatusCode::UNPROCESSABLE_ENTITY,
        Error::Unsynced | Error::Full(_) | Error::TooManyConflicts | Error::Cluster(_) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
    }
}

#[cfg(test)]
mod tests {
    use crds::Fence;

    use super::*;

    #[test]
    fn stale_fence_returns_conflict_with_both_fences() {
        let low = Fence { epoch: 1, generation: 4 };
        let high = Fence { epoch: 2, generation: 3 };
        let error = Error::Stale { fence: low, seen: high };
        assert_eq!(status_code(&error), StatusCode::CONFLICT);
        assert_eq!(error.to_string(), "fence 1/4 is stale: already seen 2/3");
    }

    #[test]
    fn rule_16_unsynced_fences_return_service_unavailable() {
        assert_eq!(status_code(&Error::Unsynced), StatusCode::SERVICE_UNAVAILABLE);
        let wrong_member = Error::WrongMember { target: "west".to_owned(), local: "east".to_owned() };
        assert_eq!(status_code(&wrong_member), StatusCode::UNPROCESSABLE_ENTITY);
    }
}
