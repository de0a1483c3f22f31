//! Sends the newest snapshot file to a lagging follower, in bounded chunks and in a separate request.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use bytes::Bytes;
use futures::StreamExt;
use store_node::{SnapshotMessage, SnapshotRequest, Table};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;

use super::admission::{self, Rejection};
use super::frames::{self, FrameDecoder};
use crate::api::error_chain;
use crate::disk::snapshot;
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::inbox::Command;

/// Chunk size for reading, sending and writing.
pub(crate) const CHUNK_BYTES: usize = 256 * 1024;
/// Maximum snapshot size. The largest supported store (50,000 member clusters) is far smaller.
pub(crate) const MAX_SNAPSHOT_BYTES: u64 = 4 * 1024 * 1024 * 1024;
/// Transfer timeout, enough for 3 GB at 10 MB/s. A follower that takes longer gets a newer snapshot.
const DEADLINE: Duration = Duration::from_mins(5);
/// Maximum header size: the names and URLs of all replicas and a thousand removed names.
const MAX_HEADER_BYTES: usize = 512 * 1024;

/// The reason why sending a snapshot failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("replica {raft_id} is not a known member")]
    Unknown { raft_id: u64 },
    #[error("no snapshot at or after index {index}")]
    Missing { index: u64 },
    #[error("failed to read the snapshot")]
    Io(#[from] std::io::Error),
    #[error("failed to verify the snapshot")]
    Snapshot(#[from] snapshot::Error),
    #[error("failed to verify the snapshot")]
    Task(#[from] tokio::task::JoinError),
    #[error("failed to send the snapshot")]
    Http(#[from] reqwest::Error),
    #[error("follower returned {status}: {reason}")]
    Rejected { status: u16, reason: String },
}

/// Sends the newest snapshot.
pub(crate) async fn send(shared: &ReplicaState, snapshot_request: SnapshotRequest) -> Result<(), Error> {
    let raft_id = snapshot_request.to;
    let peer = shared.peer_by_raft_id(raft_id).zip(shared.config.inner.http_client.as_ref());
    let (peer, http_client) = peer.ok_or(Error::Unknown { raft_id })?;
    let index = snapshot_request.index;
    let newest = snapshot::list(&shared.layout.snapshots_dir())?.into_iter().next();
    let newest = newest.filter(|file| file.position.index >= index).ok_or(Error::Missing { index })?;
    let path = newest.path.clone();
    // Verify the file before sending, so that corruption is reported on this replica.
    let meta = tokio::task::spawn_blocking(move || snapshot::verify(&path)).await??;
    let file = tokio::fs::File::open(&newest.path).await?;
    let mut header = Vec::new();
    frames::push(&mut header, &SnapshotMessage::encode(snapshot_request.term, &meta));
    let first = futures::stream::once(async move { Ok::<_, std::io::Error>(Bytes::from(header)) });
    let url = format!("{}/raft/snapshot", peer.url.trim_end_matches('/'));
    let request = admission::add_identity_headers(shared, http_client.post(url))
        .header(admission::RECIPIENT_HEADER, peer.number)
        .timeout(DEADLINE);
    let response = request.body(reqwest::Body::wrap_stream(first.chain(stream_file(file)))).send().await?;
    let status = response.status();
    if status.is_success() {
        return Ok(());
    }
    let reason = response.text().await.unwrap_or_default();
    Err(Error::Rejected { status: status.as_u16(), reason })
}

/// Streams a file in bounded chunks.
pub(crate) fn stream_file(file: tokio::fs::File) -> impl futures::Stream<Item = std::io::Result<Bytes>> {
    futures::stream::unfold(file, |mut file| async move {
        let mut chunk = vec![0; CHUNK_BYTES];
        match file.read(&mut chunk).await {
            Ok(0) => None,
            Ok(count) => {
                chunk.truncate(count);
                Some((Ok(Bytes::from(chunk)), file))
            }
            Err(error) => Some((Err(error), file)),
        }
    })
}

/// Receives a snapshot from the leader, verifies it and passes it to the node.
pub(crate) async fn receive(
    State(shared): State<Arc<ReplicaState>>,
    request: Request,
) -> Result<StatusCode, Rejection> {
    let (parts, body) = request.into_parts();
    let from = admission::authorize_current_replica(&shared, &parts)?;
    let Ok(_one_at_a_time) = shared.snapshot_reception_permit.try_acquire() else {
        return Err(Rejection::new(StatusCode::TOO_MANY_REQUESTS, "another snapshot is being received"));
    };
    let file = shared.layout.snapshots_dir().join(format!("received-{}.tmp", crate::random_id::random_id()));
    let received = download(&shared, from, body, &file).await;
    let (message, table) = match received {
        Ok(received) => received,
        Err(rejection) => {
            let _ = tokio::fs::remove_file(&file).await;
            return Err(rejection);
        }
    };
    let (reply, processed) = oneshot::channel();
    let message = Box::new(message);
    let table = Box::new(table);
    let command = Command::SnapshotReceived { message, table, file: file.clone(), reply };
    if shared.inbox.try_send(command).is_err() {
        let _ = tokio::fs::remove_file(&file).await;
        return Err(Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "replica is overloaded or closed"));
    }
    processed.await.map_err(|_| Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "replica is closed"))?;
    Ok(StatusCode::OK)
}

async fn download(
    shared: &ReplicaState,
    from: u64,
    body: Body,
    path: &Path,
) -> Result<(SnapshotMessage, Table), Rejection> {
    let internal_error = |error: std::io::Error| Rejection::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string());
    let mut frames = FrameDecoder::new(MAX_HEADER_BYTES);
    let mut stream = body.into_data_stream();
    let header = loop {
        if let Some(frame) = frames.next().map_err(Rejection::bad_request)? {
            break frame;
        }
        match stream.next().await {
            Some(Ok(chunk)) => frames.feed(&chunk),
            _ => return Err(Rejection::bad_request("snapshot stream ended before its header")),
        }
    };
    let message = SnapshotMessage::decode(header, from, shared.raft_id());
    let message = message.map_err(|error| Rejection::bad_request(error_chain(&error)))?;
    let mut file = tokio::fs::File::create(path).await.map_err(internal_error)?;
    let mut length: u64 = 0;
    let mut chunk = frames.take_remaining();
    loop {
        length += chunk.len() as u64;
        if length > MAX_SNAPSHOT_BYTES {
            return Err(Rejection::bad_request(format!("snapshot exceeds {MAX_SNAPSHOT_BYTES} bytes")));
        }
        file.write_all(&chunk).await.map_err(internal_error)?;
        match stream.next().await {
            Some(Ok(next)) => chunk = next,
            Some(Err(error)) => return Err(Rejection::bad_request(error)),
            None => break,
        }
    }
    file.sync_all().await.map_err(internal_error)?;
    let table = load(path.to_owned()).await?;
    if table.meta() != *message.meta() {
        return Err(Rejection::bad_request("snapshot does not match its header"));
    }
    Ok((message, table))
}

async fn load(path: PathBuf) -> Result<Table, Rejection> {
    let loaded = tokio::task::spawn_blocking(move || snapshot::load(&path)).await;
    let loaded = loaded.map_err(Rejection::bad_request)?;
    loaded.map_err(Rejection::bad_request)
}
