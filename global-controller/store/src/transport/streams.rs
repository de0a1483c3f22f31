//! The long-lived request that carries one replica's messages to another.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use bytes::Bytes;
use futures::StreamExt;
use store_node::{MAX_MESSAGE_BYTES, Message, PeerMessage, encode_message};
use tokio::sync::OwnedMutexGuard;
use tokio::sync::mpsc::Receiver;

use super::admission::{self, Refusal};
use super::frames::{self, Frames};
use super::hello;
use super::links::weight;
use crate::config::ReplicaConfig;
use crate::handle::ReplicaState;
use crate::inbox::Command;

/// Messages put into one chunk: they waited together, so they travel together.
const MESSAGES_PER_CHUNK: usize = 256;

/// The time for which messages may wait and none be taken. A slow disk at the other end doesn't hold them up: they are
/// dropped there when they are too many.
const STALL: Duration = Duration::from_secs(5);

/// Connects and sends until the connection ends, and says why it did. The body of the request holds the queue, whose
/// lock comes free when the client drops the body.
pub(crate) async fn connect(
    shared: &ReplicaState,
    peer: &ReplicaConfig,
    queue: OwnedMutexGuard<Receiver<Message>>,
    bytes: &Arc<AtomicUsize>,
) -> String {
    if let Err(reason) = greet(shared, peer).await {
        return reason;
    }
    let Some(client) = &shared.config.config.client else { return "no client is configured".to_owned() };
    let taken = Arc::new(AtomicU64::new(0));
    let body = reqwest::Body::wrap_stream(chunks(queue, Arc::clone(bytes), Arc::clone(&taken)));
    let url = format!("{}/raft/stream", peer.url.trim_end_matches('/'));
    let request = admission::introduce(shared, client.post(url)).header(admission::RECIPIENT, peer.number).body(body);
    let exchange = async {
        match request.send().await {
            Ok(answer) => {
                let status = answer.status();
                format!("it answered {status}: {}", answer.text().await.unwrap_or_default())
            }
            Err(error) => hello::describe(&error),
        }
    };
    tokio::select! {
        reason = exchange => reason,
        () = stall(&taken, bytes, STALL) => {
            let seconds = STALL.as_secs();
            tracing::warn!(peer = peer.id, "no message was taken for {seconds} s; connecting to the replica anew");
            format!("no message was taken for {seconds} s")
        }
    }
}

/// Ends when messages have waited for this long and none was taken. The answer comes only at the end of the request, so it
/// has no deadline. A client that waits for a connection that another request has begun, and that broke, would wait for
/// ever: the replica at the other end would be cut off by this one.
async fn stall(taken: &AtomicU64, waiting: &AtomicUsize, patience: Duration) {
    loop {
        let before = taken.load(Ordering::Relaxed);
        tokio::time::sleep(patience).await;
        if waiting.load(Ordering::Relaxed) > 0 && taken.load(Ordering::Relaxed) == before {
            return;
        }
    }
}

/// Checks, before any Raft byte, that it is the replica we think, of the same store and the same incarnation.
async fn greet(shared: &ReplicaState, peer: &ReplicaConfig) -> Result<(), String> {
    let hello = hello::ask(shared, peer).await.map_err(|error| {
        if matches!(error, hello::Error::Refused { status, .. } if status == StatusCode::GONE.as_u16()) {
            shared.note_removal(&peer.id);
        }
        hello::describe(&error)
    })?;
    if let Err(error) = crate::lifecycle::outdated::check(shared, &hello) {
        // The first replica was away when this one started. The next start finds it out, and waits.
        crate::fatal::end("this replica's store was replaced", &error);
    }
    let own = shared.identity().formation;
    if hello.formation.is_none() || hello.formation != own {
        return Err(format!("it belongs to another formation: {:?}, not {own:?}", hello.formation));
    }
    if hello.roster.is_some_and(|roster| roster.retired.contains_key(&shared.number())) {
        shared.note_removal(&peer.id);
        return Err("this replica was removed".to_owned());
    }
    let known = shared.peer_by_number(peer.number).map(|peer| peer.incarnation);
    if known != Some(hello.incarnation) {
        return Err(format!("it is incarnation {}, not {known:?}", hello.incarnation));
    }
    Ok(())
}

fn chunks(
    queue: OwnedMutexGuard<Receiver<Message>>,
    bytes: Arc<AtomicUsize>,
    taken: Arc<AtomicU64>,
) -> impl futures::Stream<Item = Result<Bytes, std::io::Error>> + Send {
    futures::stream::unfold((queue, bytes, taken), |(mut queue, bytes, taken)| async move {
        let mut messages = Vec::new();
        if queue.recv_many(&mut messages, MESSAGES_PER_CHUNK).await == 0 {
            return None;
        }
        taken.fetch_add(1, Ordering::Relaxed);
        let mut chunk = Vec::new();
        for message in &messages {
            bytes.fetch_sub(weight(message), Ordering::Relaxed);
            match encode_message(message) {
                Ok(frame) => frames::push(&mut chunk, &frame),
                Err(error) => tracing::error!(%error, "a message can't be sent"),
            }
        }
        Some((Ok(Bytes::from(chunk)), (queue, bytes, taken)))
    })
}

/// Takes a peer's messages until it ends the request.
pub(crate) async fn receive(State(shared): State<Arc<ReplicaState>>, request: Request) -> Result<StatusCode, Refusal> {
    let (parts, body) = request.into_parts();
    let from = admission::member(&shared, &parts)?;
    let to = shared.number();
    let mut roster = shared.roster.subscribe();
    let mut frames = Frames::new(MAX_MESSAGE_BYTES);
    let mut stream = body.into_data_stream();
    loop {
        let chunk = tokio::select! {
            () = shared.closed.cancelled() => return Ok(StatusCode::SERVICE_UNAVAILABLE),
            // One that was removed is no longer listened to; when it connects again it hears why.
            _ = roster.wait_for(|roster| roster.by_number(from).is_none()) => return Ok(StatusCode::GONE),
            chunk = stream.next() => chunk,
        };
        let Some(Ok(chunk)) = chunk else { return Ok(StatusCode::OK) };
        frames.feed(&chunk);
        while let Some(frame) = frames.next().map_err(Refusal::unfit)? {
            let message = PeerMessage::decode(frame, from, to);
            let message = message.map_err(|error| Refusal::unfit(hello::describe(&error)))?;
            // Without space for its entries a message is as good as lost: it would wait in memory for the log.
            if message.carries_entries() && shared.log_space.get().is_some_and(|space| space.exhausted()) {
                continue;
            }
            // A full inbox loses the message, which raft bears; the peer's retry is as good as a queue here.
            let _ = shared.inbox.try_send(Command::Message(message));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_millis(50);

    #[tokio::test]
    async fn a_connection_is_given_up_when_messages_wait_and_none_is_taken() {
        let (taken, waiting) = (AtomicU64::new(0), AtomicUsize::new(0));
        let quiet = tokio::time::timeout(PATIENCE * 4, stall(&taken, &waiting, PATIENCE)).await;
        assert!(quiet.is_err(), "nothing waits");
        waiting.store(1, Ordering::Relaxed);
        let busy = async {
            for _ in 0..20 {
                taken.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(PATIENCE / 5).await;
            }
        };
        tokio::select! {
            () = busy => {}
            () = stall(&taken, &waiting, PATIENCE) => panic!("messages are taken all the time"),
        }
        stall(&taken, &waiting, PATIENCE).await;
    }
}
