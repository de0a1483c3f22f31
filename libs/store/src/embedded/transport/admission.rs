//! Authorizes `/raft` requests. Only replicas of this store, and tools that hold a replica's certificate, are admitted.
//!
//! The roster is the newest membership that this replica knows. The formation is the initial membership, and is absent
//! until the replica belongs to a store.

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use mtls::{Peer, Role};

use crate::embedded::replica::ReplicaState;
use crate::protocol::CLUSTER_HEADER;

/// Header with the sender's incarnation.
const INCARNATION_HEADER: &str = "x-store-incarnation";
/// Header with the recipient's Raft ID. Needed because a replacement replica has the same name and URL.
pub(crate) const RECIPIENT_HEADER: &str = "x-store-recipient";

/// A rejected request. The reason is sent as the response body.
pub(crate) struct Rejection {
    status: StatusCode,
    reason: String,
}

impl Rejection {
    pub(crate) fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Self { status, reason: reason.into() }
    }

    /// Creates a 400 response for an invalid request body.
    pub(crate) fn bad_request(reason: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, reason.to_string())
    }
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            // Expected while a replica starts or stops. The client retries, or reports the reason.
            tracing::info!(reason = self.reason, "not ready for a /raft request");
        } else {
            tracing::warn!(status = self.status.as_u16(), reason = self.reason, "rejected a /raft request");
        }
        (self.status, self.reason).into_response()
    }
}

/// Authorizes another replica that is in the roster or in the configuration, and returns the name in its certificate. A
/// removed replica gets 410, and any other client 403.
pub(crate) fn authorize_replica(shared: &ReplicaState, parts: &Parts) -> Result<String, Rejection> {
    let name = authenticate(shared, parts)?;
    if name == shared.config.own_replica.id {
        let reason = format!("'{name}' is this replica's own name");
        return Err(Rejection::new(StatusCode::FORBIDDEN, reason));
    }
    Ok(name)
}

/// Authorizes a handshake. With fixed names any replica certificate is accepted, because the replica list can grow at
/// runtime and a removed replica's name may now belong to its replacement.
pub(crate) fn authorize_handshake(shared: &ReplicaState, parts: &Parts) -> Result<(), Rejection> {
    let is_replica = parts.extensions.get::<Peer>().is_some_and(|peer| peer.role == Role::Replica);
    if is_replica && shared.config.has_fixed_names() { Ok(()) } else { authorize_replica(shared, parts).map(drop) }
}

fn authenticate(shared: &ReplicaState, parts: &Parts) -> Result<String, Rejection> {
    let forbidden = |reason: String| Rejection::new(StatusCode::FORBIDDEN, reason);
    let peer = parts.extensions.get::<Peer>();
    let peer = peer.ok_or_else(|| forbidden("client certificate required".to_owned()))?;
    let Peer { role, name, enrolled_at: _ } = peer;
    if *role != Role::Replica {
        return Err(forbidden(format!("'{name}' is not a replica")));
    }
    let roster = shared.roster.borrow();
    if roster.was_removed(name) {
        if shared.config.has_fixed_names() {
            // The peer may be a replacement that was added after the last local entry.
            shared.unknown_peer_seen.notify_one();
        }
        return Err(Rejection::new(StatusCode::GONE, format!("'{name}' was removed from this store")));
    }
    if roster.by_name(name).is_none() && shared.config.by_name(name).is_none() {
        // The peer may have joined after the last local entry.
        shared.unknown_peer_seen.notify_one();
        return Err(forbidden(format!("'{name}' is not a replica of this store")));
    }
    Ok(name.clone())
}

/// Returns true if the request has no incarnation header, which identifies an admin tool.
pub(crate) fn is_from_tool(parts: &Parts) -> bool {
    !parts.headers.contains_key(INCARNATION_HEADER)
}

/// Authorizes an admin tool. It needs the certificate of any replica, including this one, and the cluster name.
pub(crate) fn authorize_admin(shared: &ReplicaState, parts: &Parts) -> Result<(), Rejection> {
    authenticate(shared, parts)?;
    check_cluster(shared, parts)
}

fn check_cluster(shared: &ReplicaState, parts: &Parts) -> Result<(), Rejection> {
    let own_cluster = shared.config.inner.cluster.as_str();
    let cluster = header_str(&parts.headers, CLUSTER_HEADER);
    if cluster == Some(own_cluster) {
        return Ok(());
    }
    Err(Rejection::new(StatusCode::CONFLICT, format!("this is cluster '{own_cluster}', not {cluster:?}")))
}

/// Authorizes a voter or learner of the same bootstrapped store with the expected incarnation, and returns its Raft ID.
pub(crate) fn authorize_current_replica(shared: &ReplicaState, parts: &Parts) -> Result<u64, Rejection> {
    let name = authorize_replica(shared, parts)?;
    if shared.identity().formation.is_none() {
        return Err(Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "store is not bootstrapped yet"));
    }
    check_cluster(shared, parts)?;
    // Peers connect as soon as the handshake shows a formation, which is before the roster is loaded.
    if shared.roster.borrow().members.is_empty() {
        shared.unknown_peer_seen.notify_one();
        return Err(Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "membership is not loaded yet"));
    }
    let incarnation = header_str(&parts.headers, INCARNATION_HEADER).and_then(|text| text.parse::<u64>().ok());
    let Some(peer) = shared.peer_by_name(&name) else {
        shared.unknown_peer_seen.notify_one();
        return Err(Rejection::new(StatusCode::FORBIDDEN, format!("'{name}' is not a replica of this store")));
    };
    let known_incarnation = peer.incarnation;
    if incarnation != Some(known_incarnation) {
        // The peer may have replaced the incarnation in the local roster.
        shared.unknown_peer_seen.notify_one();
        let reason = format!("'{name}' is known as incarnation {known_incarnation}, not {incarnation:?}");
        return Err(Rejection::new(StatusCode::CONFLICT, reason));
    }
    if let Some(other) =
        header_str(&parts.headers, RECIPIENT_HEADER).filter(|raft_id| raft_id.parse() != Ok(shared.raft_id()))
    {
        return Err(Rejection::new(StatusCode::CONFLICT, format!("this is replica {}, not {other}", shared.raft_id())));
    }
    Ok(peer.number)
}

/// Adds the headers that [`authorize_current_replica`] requires.
pub(crate) fn add_identity_headers(shared: &ReplicaState, request: reqwest::RequestBuilder) -> reqwest::RequestBuilder {
    let identity = shared.identity();
    request.header(CLUSTER_HEADER, identity.cluster).header(INCARNATION_HEADER, identity.incarnation)
}

fn header_str<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}
