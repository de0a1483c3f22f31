//! Buffers request bodies before they reach a handler, with limits on time, size and concurrency.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hyper::body::Body as _;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::rejections::{RejectionCounters, RejectionReason};

/// Timeout for reading a body, including the wait for a permit. Allows one megabyte at 100 kB/s.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The limits of a [`BodyLimiter`].
#[derive(Clone, Copy, Debug)]
pub struct BodyLimits {
    /// Maximum body size in bytes. A route may set a lower limit.
    pub max_bytes: usize,
    /// Size in bytes up to which a body needs no permit, so that stalled bodies cannot delay it. The server's limits on
    /// connections and streams bound the memory of these bodies. If 0, nothing is read without a permit.
    pub small_bytes: usize,
    /// Maximum number of larger bodies that are being read or processed.
    pub max_large_bodies: usize,
}

impl BodyLimits {
    /// The limits for unauthenticated clients: every body is small, so no client waits for another. A token and a CSR
    /// take a few kilobytes.
    pub const ANONYMOUS: Self = Self { max_bytes: 16 * 1024, small_bytes: 16 * 1024, max_large_bodies: 0 };
}

/// Limits the request bodies that are being read or processed.
#[derive(Debug)]
pub struct BodyLimiter {
    limits: BodyLimits,
    permits: Semaphore,
    rejections: Arc<RejectionCounters>,
}

impl BodyLimiter {
    /// Creates a limiter that counts rejected bodies in `rejections`.
    pub fn new(limits: BodyLimits, rejections: Arc<RejectionCounters>) -> Arc<Self> {
        Arc::new(Self { limits, permits: Semaphore::new(limits.max_large_bodies), rejections })
    }

    /// Returns the body, with a permit if the body is large. Returns `None` if the body is too large or was truncated.
    async fn read(&self, mut body: Body) -> Option<(Vec<u8>, Option<SemaphorePermit<'_>>)> {
        let mut bytes = Vec::new();
        let mut permit = None;
        loop {
            // The hint is the rest of `Content-Length`, so a declared size is checked before the first byte is read.
            let size = usize::try_from(body.size_hint().lower()).ok()?.checked_add(bytes.len())?;
            if size > self.limits.max_bytes {
                return None;
            }
            let is_large = size > self.limits.small_bytes || self.limits.small_bytes == 0;
            if is_large && permit.is_none() {
                // The semaphore is never closed.
                permit = self.permits.acquire().await.ok();
            }
            let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await else {
                return Some((bytes, permit));
            };
            // Copy the data, because even a one-byte frame can keep a whole read buffer alive.
            bytes.extend_from_slice(&frame.ok()?.into_data().unwrap_or_default());
        }
    }
}

/// Middleware that buffers the request body. Authorization layers must run before it.
///
/// The server adds the client's [`BodyLimiter`] to the request extensions. Replicas have none, because they stream
/// their bodies.
pub async fn buffer_body(request: Request, next: Next) -> Response {
    if request.body().is_end_stream() {
        return next.run(request).await;
    }
    let limiter = request.extensions().get::<Arc<BodyLimiter>>().cloned();
    let Some(limiter) = limiter else { return next.run(request).await };
    let (parts, body) = request.into_parts();
    let (reason, status, message) = match timeout(BODY_TIMEOUT, limiter.read(body)).await {
        Ok(Some((bytes, _permit))) => return next.run(Request::from_parts(parts, Body::from(bytes))).await,
        Ok(None) => (
            RejectionReason::LargeBody,
            StatusCode::PAYLOAD_TOO_LARGE,
            "the request body is too large or was truncated",
        ),
        Err(_) => (RejectionReason::SlowBody, StatusCode::REQUEST_TIMEOUT, "timed out reading the request body"),
    };
    limiter.rejections.record(reason);
    (status, message).into_response()
}
