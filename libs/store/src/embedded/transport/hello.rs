//! The handshake that precedes Raft traffic, in which a replica reports its identity and its store.
//!
//! A store is identified by its [`Formation`] (the initial membership). The [`Roster`] is its current membership.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};

use super::admission::{self, Rejection};
use crate::config::{ReplicaConfig, Stage};
use crate::disk::identity::{Formation, RestoreMarker};
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::roster::Roster;
use crate::protocol::read_limited;

/// Handshake timeout. The response is a few hundred bytes from a nearby process.
const DEADLINE: Duration = Duration::from_secs(2);
/// Maximum response size: the names and URLs of all replicas and a thousand removed names, with every character
/// escaped.
const MAX_BYTES: usize = 1024 * 1024;

/// A handshake response, which describes a replica and its store. `id` is the replica's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) cluster: String,
    pub(crate) id: String,
    pub(crate) incarnation: u64,
    /// The store's initial membership, or `None` if the replica does not belong to a store yet.
    pub(crate) formation: Option<Formation>,
    /// The replica's Raft ID.
    pub(crate) number: u64,
    /// True while the replica is waiting to be added to a store.
    pub(crate) joins: bool,
    /// The store's current membership, or `None` before the replica has started.
    pub(crate) roster: Option<Roster>,
    /// The backup that the replica was restored from.
    pub(crate) restored: Option<RestoreMarker>,
    /// The reason why the replica cannot write.
    pub(crate) write_error: Option<String>,
}

/// The reason why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("handshake request failed")]
    Http(#[from] reqwest::Error),
    #[error("response exceeds {MAX_BYTES} bytes")]
    TooLong,
    #[error("failed to parse the response")]
    Format(#[from] serde_json::Error),
    #[error("peer returned {status}: {reason}")]
    Rejected { status: u16, reason: String },
    #[error("peer is '{id}' of cluster '{cluster}'")]
    UnexpectedPeer { id: String, cluster: String },
    #[error("no TLS client is configured")]
    NoClient,
}

/// Performs the handshake with a peer. Fails if the peer has a different name or cluster.
pub(crate) async fn handshake(shared: &ReplicaState, peer: &ReplicaConfig) -> Result<Hello, Error> {
    let http_client = shared.config.inner.http_client.as_ref().ok_or(Error::NoClient)?;
    let url = format!("{}/raft/hello", peer.url.trim_end_matches('/'));
    let response = http_client.post(url).timeout(DEADLINE).send().await?;
    let status = response.status();
    let bytes = read_limited(response, MAX_BYTES).await?.ok_or(Error::TooLong)?;
    if !status.is_success() {
        let reason = String::from_utf8_lossy(&bytes).into_owned();
        return Err(Error::Rejected { status: status.as_u16(), reason });
    }
    let hello: Hello = serde_json::from_slice(&bytes)?;
    if hello.id != peer.id || hello.cluster != shared.config.inner.cluster {
        return Err(Error::UnexpectedPeer { id: hello.id, cluster: hello.cluster });
    }
    Ok(hello)
}

/// Handles the request from [`handshake`].
pub(crate) async fn handle(
    State(shared): State<Arc<ReplicaState>>,
    request: Request,
) -> Result<Json<Hello>, Rejection> {
    let (parts, _) = request.into_parts();
    admission::authorize_handshake(&shared, &parts)?;
    if shared.closed.is_cancelled() {
        return Err(Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "store is closed"));
    }
    let identity = shared.identity();
    let roster = shared.applied_roster();
    let joins = Stage::of(&shared.config.inner, &identity) == Stage::Joining;
    Ok(Json(Hello {
        cluster: identity.cluster,
        id: identity.id,
        incarnation: identity.incarnation,
        number: identity.number,
        joins,
        formation: identity.formation,
        restored: identity.restored,
        write_error: shared.write_error(),
        roster: (roster.index > 0).then_some(roster),
    }))
}

/// This replica's data belongs to a store that has been replaced.
#[derive(Debug, thiserror::Error)]
#[error(
    "{first} belongs to a different store, so this replica's data directory is left over from an earlier one; delete \
     this pod and its PersistentVolumeClaim (see 'Recovering from a lost volume' in \
     docs/operations/disaster-recovery.md)"
)]
pub(crate) struct StaleDataDir {
    first: String,
}

/// Checks this replica's formation against a peer's handshake.
pub(crate) fn check_formation(shared: &ReplicaState, hello: &Hello) -> Result<(), StaleDataDir> {
    let is_first = first_replica(shared).is_some_and(|first| first.id == hello.id);
    if is_first && hello.formation.is_some() && hello.formation != shared.identity().formation {
        return Err(StaleDataDir { first: hello.id.clone() });
    }
    Ok(())
}

/// Returns the first configured replica, if replicas have fixed names and it is not this replica.
pub(crate) fn first_replica(shared: &ReplicaState) -> Option<&ReplicaConfig> {
    let config = &shared.config;
    config.inner.replicas.first().filter(|first| config.has_fixed_names() && first.id != config.own_replica.id)
}
