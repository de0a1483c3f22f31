//! The checks of requests by the host that they name, and the count of requests that were refused.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::metrics::{AnswerLabels, Metrics};

/// Statuses of answers that refuse something.
const REFUSALS: [StatusCode; 7] = [
    StatusCode::UNAUTHORIZED,
    StatusCode::FORBIDDEN,
    StatusCode::REQUEST_TIMEOUT,
    StatusCode::PAYLOAD_TOO_LARGE,
    StatusCode::MISDIRECTED_REQUEST,
    StatusCode::UNPROCESSABLE_ENTITY,
    StatusCode::TOO_MANY_REQUESTS,
];

/// Counts the refusals of a listener.
pub(crate) async fn count(
    State((metrics, listener)): State<(Arc<Metrics>, &'static str)>,
    request: Request,
    next: Next,
) -> Response {
    let answer = next.run(request).await;
    if REFUSALS.contains(&answer.status()) {
        let answered = AnswerLabels { listener, status: answer.status().as_u16() };
        metrics.requests_refused.get_or_create(&answered).inc();
    }
    answer
}

/// Refuses requests that were meant for another host. Where nobody logs in, a page of a stranger could else have its own
/// name lead here, and read what the person's browser may.
pub(crate) async fn check_host(request: Request, next: Next) -> Response {
    if names_this_host(request.headers()) {
        return next.run(request).await;
    }
    let why = "this page answers to localhost alone; to show it under another name, see people.login in the chart";
    (StatusCode::MISDIRECTED_REQUEST, why).into_response()
}

/// True if a request comes from this host and is meant for it: it was forwarded by somebody who may do that. One of a
/// proxy beside us comes from this host, too, and names another one.
pub(crate) fn is_local(peer: SocketAddr, headers: &HeaderMap) -> bool {
    peer.ip().to_canonical().is_loopback() && names_this_host(headers)
}

fn names_this_host(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(header::HOST).and_then(|host| host.to_str().ok()) else { return false };
    // An IPv6 address has colons of its own.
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

    fn names(host: &str) -> bool {
        names_this_host(&[(header::HOST, host.parse().unwrap())].into_iter().collect())
    }

    #[test]
    fn only_names_of_this_host_are_its_own() {
        for host in ["localhost", "LocalHost:8080", "127.0.0.1:41234", "127.0.0.2", "[::1]:80", "[::1]"] {
            assert!(names(host), "{host}");
        }
        for host in ["evil.example", "evil.example:8080", "localhost.evil.example", "10.0.0.1", "127.0.0.1.nip.io", ""]
        {
            assert!(!names(host), "{host}");
        }
        assert!(!names_this_host(&HeaderMap::new()));
    }

    #[test]
    fn a_proxy_in_the_same_pod_is_no_person_at_this_host() {
        let with = |host: &str| [(header::HOST, host.parse().unwrap())].into_iter().collect::<HeaderMap>();
        let (near, far) = ("127.0.0.1:5".parse().unwrap(), "10.0.0.7:5".parse().unwrap());
        assert!(is_local(near, &with("localhost:8080")));
        assert!(!is_local(near, &with("rollouts.example.com")));
        assert!(!is_local(far, &with("localhost")));
    }
}
