//! Middleware that validates the `Host` header, checks the caches and the format of the store, and counts rejected requests.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::error::ApiError;
use crate::cache::{Caches, SharedMirror};
use crate::common::metrics::{Metrics, ResponseLabels};

/// Status codes that count as rejections.
const REJECTION_STATUSES: [StatusCode; 7] = [
    StatusCode::UNAUTHORIZED,
    StatusCode::FORBIDDEN,
    StatusCode::REQUEST_TIMEOUT,
    StatusCode::PAYLOAD_TOO_LARGE,
    StatusCode::MISDIRECTED_REQUEST,
    StatusCode::UNPROCESSABLE_ENTITY,
    StatusCode::TOO_MANY_REQUESTS,
];

/// Fails while a response would miss objects or records.
pub(crate) fn check_synced(caches: &Caches) -> Result<(), (StatusCode, String)> {
    caches.check_synced().map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))
}

/// The routes under `/api/v1/` that must work on a replica that cannot sync. An action goes straight to the hub, and `health`
/// says what is wrong with the store.
const UNCACHED_ROUTES: [&str; 5] = ["login", "me", "leader", "actions", "health"];

/// Counts the rejected requests of a listener.
pub(crate) async fn count_rejections(
    State((metrics, listener)): State<(Arc<Metrics>, &'static str)>,
    request: Request,
    next: Next,
) -> Response {
    let response = next.run(request).await;
    if REJECTION_STATUSES.contains(&response.status()) {
        let labels = ResponseLabels { listener, status: response.status().as_u16() };
        metrics.requests_rejected.get_or_create(&labels).inc();
    }
    response
}

/// Rejects requests while the store has a newer format. Every route that writes to the store needs this.
pub(crate) async fn require_supported_format(
    State(mirror): State<Arc<SharedMirror>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    mirror.read().check_format().map_err(|newer| ApiError::Unavailable(newer.to_string()))?;
    Ok(next.run(request).await)
}

/// Rejects API requests until the caches are synced, because an empty cache would read as an empty fleet.
///
/// This must precede authentication, which finds no visible rollout in an empty cache and would deny the request.
pub(crate) async fn require_synced(State(caches): State<Arc<Caches>>, request: Request, next: Next) -> Response {
    let route = request.uri().path().strip_prefix("/api/v1/");
    if route.is_some_and(|route| !UNCACHED_ROUTES.contains(&route))
        && let Err((status, message)) = check_synced(&caches)
    {
        return (status, [(header::RETRY_AFTER, "1")], message).into_response();
    }
    next.run(request).await
}

/// Rejects requests whose `Host` is not loopback.
///
/// This prevents DNS rebinding. Without a login, a malicious site could otherwise resolve its own name to this listener
/// and read the API through the user's browser.
pub(crate) async fn check_host(request: Request, next: Next) -> Response {
    if has_loopback_host(request.headers()) {
        return next.run(request).await;
    }
    let message = "the dashboard is only served on localhost. To expose it under another host name, set dashboard.login in the Helm chart";
    (StatusCode::MISDIRECTED_REQUEST, message).into_response()
}

/// Returns true if the request comes from loopback and has a loopback `Host`, which implies an authorized port-forward.
///
/// A sidecar proxy also connects from loopback, but its requests name another host.
pub(crate) fn is_local(peer: SocketAddr, headers: &HeaderMap) -> bool {
    peer.ip().to_canonical().is_loopback() && has_loopback_host(headers)
}

fn has_loopback_host(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(header::HOST).and_then(|host| host.to_str().ok()) else { return false };
    // Strip the port. A trailing colon-separated part can also belong to an IPv6 address.
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) && !name.ends_with(':') => name,
        _ => host,
    };
    let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    name.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(host: &str) -> bool {
        has_loopback_host(&[(header::HOST, host.parse().unwrap())].into_iter().collect())
    }

    #[test]
    fn only_loopback_hosts_are_accepted() {
        for host in ["localhost", "LocalHost:8080", "127.0.0.1:41234", "127.0.0.2", "[::1]:80", "[::1]"] {
            assert!(accepts(host), "{host}");
        }
        for host in ["evil.example", "evil.example:8080", "localhost.evil.example", "10.0.0.1", "127.0.0.1.nip.io", ""]
        {
            assert!(!accepts(host), "{host}");
        }
        assert!(!has_loopback_host(&HeaderMap::new()));
    }

    #[test]
    fn sidecar_proxy_is_not_a_local_user() {
        let with_host = |host: &str| [(header::HOST, host.parse().unwrap())].into_iter().collect::<HeaderMap>();
        let loopback = "127.0.0.1:5".parse().unwrap();
        let remote = "10.0.0.7:5".parse().unwrap();
        assert!(is_local(loopback, &with_host("localhost:8080")));
        assert!(!is_local(loopback, &with_host("rollouts.example.com")));
        assert!(!is_local(remote, &with_host("localhost")));
    }
}
