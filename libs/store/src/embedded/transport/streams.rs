//! The long-lived request that streams Raft messages to a peer.
//!
//! Before it connects, the sender checks that the peer has the same formation (the initial membership, which identifies
//! the store), and the incarnation listed in the roster (the newest known membership).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use bytes::Bytes;
use futures::StreamExt;
use store_node::{DiskState, MAX_MESSAGE_BYTES, Message, PeerMessage, encode_message};
use tokio::sync::OwnedMutexGuard;
use tokio::sync::mpsc::Receiver;

use super::admission::{self, Rejection};
use super::frames::{self, FrameDecoder};
use super::hello;
use crate::api::error_chain;
use crate::config::ReplicaConfig;
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::inbox::Command;

/// Maximum queued messages batched into one chunk.
const MESSAGES_PER_CHUNK: usize = 256;

/// How long queued messages may go unsent before reconnecting. A slow disk on the peer does not cause a stall, because
/// the peer drops excess messages.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects and streams messages until the connection ends, and returns the reason. The request body holds the queue
/// lock, which is released when the client drops the body.
pub(crate) async fn connect(
    shared: &ReplicaState,
    peer: &ReplicaConfig,
    queue: OwnedMutexGuard<Receiver<Message>>,
    bytes: &Arc<AtomicUsize>,
) -> String {
    if let Err(reason) = verify_peer(shared, peer).await {
        return reason;
    }
    let Some(http_client) = &shared.config.inner.http_client else { return "no TLS client is configured".to_owned() };
    let sent_chunks = Arc::new(AtomicU64::new(0));
    let body = reqwest::Body::wrap_stream(message_chunks(queue, Arc::clone(bytes), Arc::clone(&sent_chunks)));
    let url = format!("{}/raft/stream", peer.url.trim_end_matches('/'));
    let request = admission::add_identity_headers(shared, http_client.post(url))
        .header(admission::RECIPIENT_HEADER, peer.raft_id)
        .body(body);
    let exchange = async {
        match request.send().await {
            Ok(response) => {
                let status = response.status();
                format!("peer returned {status}: {}", response.text().await.unwrap_or_default())
            }
            Err(error) => error_chain(&error),
        }
    };
    tokio::select! {
        reason = exchange => reason,
        () = wait_for_stall(&sent_chunks, bytes, || tokio::time::sleep(STALL_TIMEOUT)) => {
            let seconds = STALL_TIMEOUT.as_secs();
            tracing::warn!(peer = peer.id, "no message was sent for {seconds}s; reconnecting to the peer");
            format!("no message was sent for {seconds}s")
        }
    }
}

/// Completes when messages are queued and none was sent during one `wait`.
///
/// The stream request cannot have a deadline, because its response only arrives at the end. Without this check, a
/// client waiting on a broken connection that another request opened would hang forever and partition the peer.
async fn wait_for_stall<F: Future<Output = ()>>(
    sent_chunks: &AtomicU64,
    queued_bytes: &AtomicUsize,
    mut wait: impl FnMut() -> F,
) {
    loop {
        let before = sent_chunks.load(Ordering::Relaxed);
        wait().await;
        if queued_bytes.load(Ordering::Relaxed) > 0 && sent_chunks.load(Ordering::Relaxed) == before {
            return;
        }
    }
}

/// Verifies the peer's name, store and incarnation before any Raft traffic is sent.
async fn verify_peer(shared: &ReplicaState, peer: &ReplicaConfig) -> Result<(), String> {
    let hello = hello::handshake(shared, peer).await.map_err(|error| {
        if matches!(error, hello::Error::Rejected { status, .. } if status == StatusCode::GONE.as_u16()) {
            shared.mark_removed(&peer.id);
        }
        error_chain(&error)
    })?;
    if let Err(error) = hello::check_formation(shared, &hello) {
        // The first replica was down when this one started. After the restart, the startup check detects this and
        // waits.
        crate::fatal::abort("this replica's store was replaced", &error);
    }
    let own = shared.identity().formation;
    if hello.formation.is_none() || hello.formation != own {
        return Err(format!("peer belongs to a different store: formation is {:?}, expected {own:?}", hello.formation));
    }
    if hello.roster.is_some_and(|roster| roster.retired.contains_key(&shared.raft_id())) {
        shared.mark_removed(&peer.id);
        return Err("this replica was removed".to_owned());
    }
    let known = shared.peer_by_raft_id(peer.raft_id).map(|peer| peer.incarnation);
    if known != Some(hello.incarnation) {
        return Err(format!("peer has incarnation {}, expected {known:?}", hello.incarnation));
    }
    Ok(())
}

fn message_chunks(
    queue: OwnedMutexGuard<Receiver<Message>>,
    bytes: Arc<AtomicUsize>,
    sent_chunks: Arc<AtomicU64>,
) -> impl futures::Stream<Item = Result<Bytes, std::io::Error>> + Send {
    futures::stream::unfold((queue, bytes, sent_chunks), |(mut queue, bytes, sent_chunks)| async move {
        let mut messages = Vec::new();
        if queue.recv_many(&mut messages, MESSAGES_PER_CHUNK).await == 0 {
            return None;
        }
        sent_chunks.fetch_add(1, Ordering::Relaxed);
        let mut chunk = Vec::new();
        for message in &messages {
            bytes.fetch_sub(queued_size(message), Ordering::Relaxed);
            match encode_message(message) {
                Ok(frame) => frames::push(&mut chunk, &frame),
                Err(error) => tracing::error!(%error, "failed to encode a message"),
            }
        }
        Some((Ok(Bytes::from(chunk)), (queue, bytes, sent_chunks)))
    })
}

/// Receives a peer's messages until the peer ends the request.
pub(crate) async fn receive(
    State(shared): State<Arc<ReplicaState>>,
    request: Request,
) -> Result<StatusCode, Rejection> {
    let (parts, body) = request.into_parts();
    let from = admission::authorize_current_replica(&shared, &parts)?;
    let to = shared.raft_id();
    let mut roster = shared.roster.subscribe();
    let mut frames = FrameDecoder::new(MAX_MESSAGE_BYTES);
    let mut stream = body.into_data_stream();
    loop {
        let chunk = tokio::select! {
            () = shared.closed.cancelled() => return Ok(StatusCode::SERVICE_UNAVAILABLE),
            // Stop accepting messages from a removed replica. It gets the reason when it reconnects.
            _ = roster.wait_for(|roster| roster.by_raft_id(from).is_none()) => return Ok(StatusCode::GONE),
            chunk = stream.next() => chunk,
        };
        let Some(Ok(chunk)) = chunk else { return Ok(StatusCode::OK) };
        frames.feed(&chunk);
        while let Some(frame) = frames.next().map_err(Rejection::bad_request)? {
            let message = PeerMessage::decode(frame, from, to);
            let message = message.map_err(|error| Rejection::bad_request(error_chain(&error)))?;
            // Drop appends that cannot be written. Otherwise they would accumulate in memory.
            if message.has_entries() && shared.disk_state() == DiskState::Stalled {
                continue;
            }
            // A full inbox drops the message. Raft tolerates that, and the peer retries.
            let _ = shared.inbox.try_send(Command::Message(message));
        }
    }
}

/// Returns the size that a message counts toward the queue limit.
pub(crate) fn queued_size(message: &Message) -> usize {
    message.get_entries().iter().map(|entry| entry.data.len() + 32).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stall_is_detected_only_when_queued_messages_are_not_sent() {
        let (sent_chunks, queued_bytes) = (AtomicU64::new(0), AtomicUsize::new(0));
        let mut periods = 0;
        let wait = || {
            periods += 1;
            // Four periods without queued messages, then twenty in which messages are sent, then a stall.
            queued_bytes.store(usize::from(periods > 4), Ordering::Relaxed);
            sent_chunks.fetch_add(u64::from((5..25).contains(&periods)), Ordering::Relaxed);
            assert!(periods <= 25, "the stall was not detected");
            std::future::ready(())
        };
        wait_for_stall(&sent_chunks, &queued_bytes, wait).await;
        assert_eq!(periods, 25);
    }
}
