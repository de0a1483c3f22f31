//! Admission of requests: only replicas of this store may send them, and tools that hold a replica's certificate.

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use mutual_tls::{Peer, Role};

use crate::handle::ReplicaState;

/// Name of the sender's cluster.
pub(crate) const CLUSTER: &str = "x-store-cluster";
/// The sender's incarnation.
const INCARNATION: &str = "x-store-incarnation";
/// The number of the replica that Raft's messages are for: its successor has the same name and URL.
pub(crate) const RECIPIENT: &str = "x-store-recipient";

/// A refusal, with its reason in the body.
pub(crate) struct Refusal {
    status: StatusCode,
    reason: String,
}

impl Refusal {
    pub(crate) fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Self { status, reason: reason.into() }
    }

    /// The refusal of a request whose body can't be used.
    pub(crate) fn unfit(reason: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, reason.to_string())
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        tracing::warn!(status = self.status.as_u16(), reason = self.reason, "refused a request under /raft");
        (self.status, self.reason).into_response()
    }
}

/// The name of the replica that the certificate is for: a member, or one that is configured here. One that was removed
/// gets 410, anyone else 403.
pub(crate) fn replica(shared: &ReplicaState, parts: &Parts) -> Result<String, Refusal> {
    let name = certified(shared, parts)?;
    if name == shared.config.own.id {
        let reason = format!("'{name}' is this replica itself");
        return Err(Refusal::new(StatusCode::FORBIDDEN, reason));
    }
    Ok(name)
}

/// Checks who asks this replica who it is. Where names are fixed any replica may: the list of them grows while this one
/// runs, and the name of one that was removed may be its successor's by now.
pub(crate) fn greeter(shared: &ReplicaState, parts: &Parts) -> Result<(), Refusal> {
    let is_replica = parts.extensions.get::<Peer>().is_some_and(|peer| peer.role == Role::Replica);
    if is_replica && shared.config.has_fixed_names() { Ok(()) } else { replica(shared, parts).map(drop) }
}

fn certified(shared: &ReplicaState, parts: &Parts) -> Result<String, Refusal> {
    let forbidden = |reason: String| Refusal::new(StatusCode::FORBIDDEN, reason);
    let peer = parts.extensions.get::<Peer>();
    let peer = peer.ok_or_else(|| forbidden("a client certificate is needed".to_owned()))?;
    let Peer { role, name, enrolled_at: _ } = peer;
    if *role != Role::Replica {
        return Err(forbidden(format!("'{name}' is no replica")));
    }
    let roster = shared.roster.borrow();
    if roster.is_retired(name) {
        if shared.config.has_fixed_names() {
            // Perhaps it is a successor that was added after the last entry that is known here.
            shared.strangers.notify_one();
        }
        return Err(Refusal::new(StatusCode::GONE, format!("'{name}' was removed from this store")));
    }
    if roster.by_id(name).is_none() && shared.config.by_id(name).is_none() {
        // Perhaps it joined after the last entry that is known here.
        shared.strangers.notify_one();
        return Err(forbidden(format!("'{name}' is not a replica of this store")));
    }
    Ok(name.clone())
}

/// True when a request doesn't say which replica sends it, like a tool's.
pub(crate) fn introduces_no_replica(parts: &Parts) -> bool {
    !parts.headers.contains_key(INCARNATION)
}

/// A tool that holds the certificate of a replica, perhaps this one's, and knows the cluster.
pub(crate) fn administrator(shared: &ReplicaState, parts: &Parts) -> Result<(), Refusal> {
    certified(shared, parts)?;
    check_cluster(shared, parts)
}

fn check_cluster(shared: &ReplicaState, parts: &Parts) -> Result<(), Refusal> {
    let own = shared.config.config.cluster.as_str();
    let cluster = text(&parts.headers, CLUSTER);
    if cluster == Some(own) {
        return Ok(());
    }
    Err(Refusal::new(StatusCode::CONFLICT, format!("this is cluster '{own}', not {cluster:?}")))
}

/// The Raft id of a peer that belongs to the same formed store as the same incarnation.
pub(crate) fn member(shared: &ReplicaState, parts: &Parts) -> Result<u64, Refusal> {
    let replica = replica(shared, parts)?;
    if shared.identity().formation.is_none() {
        return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the store isn't formed yet"));
    }
    check_cluster(shared, parts)?;
    let incarnation = text(&parts.headers, INCARNATION).and_then(|text| text.parse::<u64>().ok());
    let Some(peer) = shared.peer_by_id(&replica) else {
        shared.strangers.notify_one();
        return Err(Refusal::new(StatusCode::FORBIDDEN, format!("'{replica}' is not a replica of this store")));
    };
    let known = peer.incarnation;
    if incarnation != Some(known) {
        // Perhaps it has replaced the one that is known here.
        shared.strangers.notify_one();
        let reason = format!("'{replica}' is known as incarnation {known}, not {incarnation:?}");
        return Err(Refusal::new(StatusCode::CONFLICT, reason));
    }
    if let Some(other) = text(&parts.headers, RECIPIENT).filter(|number| number.parse() != Ok(shared.number())) {
        return Err(Refusal::new(StatusCode::CONFLICT, format!("this is replica {}, not {other}", shared.number())));
    }
    Ok(peer.number)
}

/// Adds the headers to a request that [`member`] wants to see.
pub(crate) fn introduce(shared: &ReplicaState, request: reqwest::RequestBuilder) -> reqwest::RequestBuilder {
    let identity = shared.identity();
    request.header(CLUSTER, identity.cluster).header(INCARNATION, identity.incarnation)
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}
