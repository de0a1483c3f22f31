//! Lists and transfers sealed journal files between replicas.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use futures::StreamExt;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;

use super::admission::{self, Rejection};
use super::snapshots::{MAX_SNAPSHOT_BYTES, stream_file};
use crate::api::error_chain;
use crate::disk::journal_file_path;
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::roster::RosterEntry;
use crate::journal::{FileIndex, verify};
use crate::protocol::read_limited;

/// Timeout for listing files. The response is small and comes from a nearby process.
const DEADLINE: Duration = Duration::from_secs(2);
/// Timeout for fetching a file of a few MiB. The next maintenance pass retries.
const FILE_DEADLINE: Duration = Duration::from_mins(1);
const MAX_REQUEST_BYTES: usize = 1024;
/// Maximum size of a file list: 100 bytes each for 100,000 files.
const MAX_FILE_LIST_BYTES: usize = 16 * 1024 * 1024;

/// Identifies a file by its name and record digest.
#[derive(Debug, Serialize, Deserialize)]
struct FileRequest {
    name: String,
    digest: String,
}

fn check_loaded(shared: &ReplicaState) -> Result<(), Rejection> {
    let still_loading = || Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "journal index is still loading");
    if shared.journal.is_loaded() { Ok(()) } else { Err(still_loading()) }
}

/// Handles the request from [`list_files`].
pub(crate) async fn handle_list(
    State(shared): State<Arc<ReplicaState>>,
    request: Request,
) -> Result<Json<BTreeMap<String, String>>, Rejection> {
    let (parts, _) = request.into_parts();
    if shared.identity().formation.is_none() {
        // A replica that lost its data has no files, and must be able to report that so that it can be removed.
        admission::authorize_replica(&shared, &parts)?;
        return Ok(Json(BTreeMap::new()));
    }
    admission::authorize_current_replica(&shared, &parts)?;
    check_loaded(&shared)?;
    Ok(Json(shared.journal.intact_digests()))
}

/// Handles the request from [`fetch`].
pub(crate) async fn send(State(shared): State<Arc<ReplicaState>>, request: Request) -> Result<Body, Rejection> {
    let (parts, body) = request.into_parts();
    admission::authorize_current_replica(&shared, &parts)?;
    check_loaded(&shared)?;
    let bytes = to_bytes(body, MAX_REQUEST_BYTES).await.map_err(Rejection::bad_request)?;
    let FileRequest { name, digest } = serde_json::from_slice(&bytes).map_err(Rejection::bad_request)?;
    // Only names of indexed files are turned into paths.
    if shared.journal.intact_digests().get(&name) != Some(&digest) {
        return Err(Rejection::new(StatusCode::NOT_FOUND, format!("journal file '{name}' not found")));
    }
    let file = tokio::fs::File::open(journal_file_path(&shared.layout.journal_dir(), &name)).await;
    let file = file.map_err(|error| Rejection::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
    Ok(Body::from_stream(stream_file(file)))
}

/// The reason why a request to a replica failed.
pub(crate) enum PeerError {
    /// No connection could be established.
    Unreachable,
    /// The replica may respond to a later request.
    Busy(String),
}

impl PeerError {
    fn describe(self) -> String {
        match self {
            Self::Unreachable => "unreachable".to_owned(),
            Self::Busy(reason) => reason,
        }
    }
}

/// Returns the digests of another replica's files, by name.
pub(crate) async fn list_files(
    shared: &ReplicaState,
    peer: &RosterEntry,
) -> Result<BTreeMap<String, String>, PeerError> {
    let response = post(shared, peer, "held", &(), DEADLINE).await?;
    let busy = |reason: String| PeerError::Busy(reason);
    let bytes = read_limited(response, MAX_FILE_LIST_BYTES).await.map_err(|error| busy(error_chain(&error)))?;
    serde_json::from_slice(&bytes.unwrap_or_default()).map_err(|error| busy(error.to_string()))
}

/// Downloads a file from any replica that has it to a temporary path. On failure, returns each replica's error.
pub(crate) async fn fetch(shared: &ReplicaState, name: &str, digest: &str) -> Result<(PathBuf, FileIndex), String> {
    let own_raft_id = shared.raft_id();
    let peers = shared.roster.borrow().members.clone();
    let file_request = FileRequest { name: name.to_owned(), digest: digest.to_owned() };
    let mut reasons = Vec::new();
    for peer in peers.iter().filter(|peer| peer.number != own_raft_id) {
        let downloaded = match post(shared, peer, "file", &file_request, FILE_DEADLINE).await {
            Ok(response) => download(shared, response, name, digest).await,
            Err(peer_error) => Err(peer_error.describe()),
        };
        match downloaded {
            Ok(downloaded) => return Ok(downloaded),
            Err(reason) => reasons.push(format!("{}: {reason}", peer.id)),
        }
    }
    Err(if reasons.is_empty() { "no other replica to fetch from".to_owned() } else { reasons.join("; ") })
}

async fn post(
    shared: &ReplicaState,
    peer: &RosterEntry,
    route: &str,
    body: &impl Serialize,
    deadline: Duration,
) -> Result<reqwest::Response, PeerError> {
    let http_client = shared.config.inner.http_client.as_ref().ok_or(PeerError::Unreachable)?;
    let url = format!("{}/raft/journal/{route}", peer.url.trim_end_matches('/'));
    let request = admission::add_identity_headers(shared, http_client.post(url)).timeout(deadline).json(body);
    let peer_error = |error: reqwest::Error| {
        let is_unreachable = error.is_connect() && !error.is_timeout();
        if is_unreachable { PeerError::Unreachable } else { PeerError::Busy(error_chain(&error)) }
    };
    let response = request.send().await.map_err(peer_error)?;
    let status = response.status();
    if status.is_success() { Ok(response) } else { Err(PeerError::Busy(format!("peer returned {status}"))) }
}

async fn download(
    shared: &ReplicaState,
    response: reqwest::Response,
    name: &str,
    digest: &str,
) -> Result<(PathBuf, FileIndex), String> {
    let temporary = journal_file_path(&shared.layout.journal_dir(), name)
        .with_extension(format!("{}.tmp", crate::random_id::random_id()));
    let downloaded = async {
        let mut file = tokio::fs::File::create(&temporary).await.map_err(|error| error_chain(&error))?;
        let mut stream = response.bytes_stream();
        let mut length = 0_u64;
        while let Some(chunk) = stream.next().await {
            let chunk = chunk.map_err(|error| error_chain(&error))?;
            length += chunk.len() as u64;
            if length > MAX_SNAPSHOT_BYTES {
                return Err(format!("file exceeds {MAX_SNAPSHOT_BYTES} bytes"));
            }
            file.write_all(&chunk).await.map_err(|error| error_chain(&error))?;
        }
        file.sync_all().await.map_err(|error| error_chain(&error))?;
        let from = temporary.clone();
        let digest = digest.to_owned();
        let checked = tokio::task::spawn_blocking(move || {
            let index = verify(&from).map_err(|error| error_chain(&error))?;
            if index.digest != digest {
                return Err("file digest mismatch".to_owned());
            }
            Ok((from, index))
        });
        checked.await.map_err(|error| error_chain(&error))?
    };
    let downloaded = downloaded.await;
    if downloaded.is_err() {
        let _ = tokio::fs::remove_file(&temporary).await;
    }
    downloaded
}
