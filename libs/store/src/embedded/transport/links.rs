//! Outgoing peer connections: one bounded queue and one long-lived request per peer.
//!
//! The connections follow the [`Roster`], which is the newest known membership.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use store_node::{Message, SnapshotRequest};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::sync::{Mutex, watch};

use super::{snapshots, streams};
use crate::api::error_chain;
use crate::config::ReplicaConfig;
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::inbox::Command;
use crate::embedded::replica::roster::{Roster, RosterEntry};
use crate::embedded::transport::streams::queued_size;

/// Maximum queued messages per peer. Raft tolerates message loss, so further messages are dropped and counted.
const QUEUE_CAPACITY: usize = 4096;
/// Maximum queued bytes of entries per peer: twice the limit on uncommitted entries.
const QUEUE_BYTES: usize = 64 * 1024 * 1024;
/// Reconnect backoff. The first delay is short, because leadership can change within 200 ms.
const MIN_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// The queue to one peer. Dropping it closes the connection.
struct Link {
    peer: ReplicaConfig,
    queue: Sender<Message>,
    bytes: Arc<AtomicUsize>,
    dropped: AtomicU64,
}

/// The queues to all peers.
pub(crate) struct Links {
    by_raft_id: HashMap<u64, Link>,
    roster: watch::Receiver<Roster>,
    shared: Arc<ReplicaState>,
    runtime: Handle,
}

impl Links {
    /// Starts connecting to every other replica.
    pub(crate) fn start(shared: &Arc<ReplicaState>, runtime: &Handle) -> Self {
        let roster = shared.roster.subscribe();
        let mut links =
            Self { by_raft_id: HashMap::new(), roster, shared: Arc::clone(shared), runtime: runtime.clone() };
        links.sync_with_roster();
        links
    }

    /// Updates the connections if the roster changed. Returns true if it did.
    pub(crate) fn sync_if_changed(&mut self) -> bool {
        let changed = self.roster.has_changed().unwrap_or(false);
        if changed {
            self.sync_with_roster();
        }
        changed
    }

    fn sync_with_roster(&mut self) {
        // Mark before reading, so that a concurrent change is seen next time.
        self.roster.mark_unchanged();
        let desired_peers = self.desired_peers();
        self.by_raft_id.retain(|raft_id, link| desired_peers.get(raft_id) == Some(&link.peer));
        self.connect_new_replicas();
    }

    /// Connects to new replicas. Connections to removed replicas stay open for now, because the queued messages notify
    /// them of their removal.
    pub(crate) fn connect_new_replicas(&mut self) {
        for (raft_id, peer) in self.desired_peers() {
            let shared = &self.shared;
            let runtime = &self.runtime;
            self.by_raft_id.entry(raft_id).or_insert_with(|| Link::start(shared, runtime, peer));
        }
    }

    /// Returns all other replicas in the roster, or none if this replica is no longer part of the store.
    fn desired_peers(&self) -> HashMap<u64, ReplicaConfig> {
        let own_raft_id = self.shared.raft_id();
        let roster = self.roster.borrow();
        if roster.by_raft_id(own_raft_id).is_none() || self.shared.removed.load(Ordering::Relaxed) {
            return HashMap::new();
        }
        let others = roster.members.iter().filter(|peer| peer.number != own_raft_id).cloned();
        others
            .map(|RosterEntry { number: raft_id, id, url, .. }| (raft_id, ReplicaConfig { id, raft_id, url }))
            .collect()
    }

    /// Queues messages, in order per peer. Returns the peers for which messages were dropped.
    pub(crate) fn send(&self, messages: Vec<Message>) -> Vec<u64> {
        let mut peers_with_drops = Vec::new();
        for message in messages {
            let to = message.to;
            let Some(link) = self.by_raft_id.get(&to) else { continue };
            if !link.push(message) && !peers_with_drops.contains(&to) {
                peers_with_drops.push(to);
            }
        }
        peers_with_drops
    }

    /// Sends a snapshot in a separate request.
    pub(crate) fn send_snapshot(&self, request: SnapshotRequest) {
        let shared = Arc::clone(&self.shared);
        self.runtime.spawn(async move {
            let peer = request.to;
            let sent = snapshots::send(&shared, request).await;
            if let Err(error) = &sent {
                tracing::warn!(peer, error = error_chain(error), "failed to send a snapshot");
            }
            // Raft pauses this follower until it gets the result, so this command must not be dropped.
            shared.send_command(Command::SnapshotSent { peer, delivered: sent.is_ok() }).await;
        });
    }
}

impl Link {
    fn start(shared: &Arc<ReplicaState>, runtime: &Handle, peer: ReplicaConfig) -> Self {
        let (queue, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let bytes = Arc::new(AtomicUsize::new(0));
        let connected = keep_connected(Arc::clone(shared), peer.clone(), receiver, Arc::clone(&bytes));
        runtime.spawn(shared.closed.clone().run_until_cancelled_owned(connected));
        Self { peer, queue, bytes, dropped: AtomicU64::new(0) }
    }

    fn push(&self, message: Message) -> bool {
        let message_bytes = queued_size(&message);
        if self.bytes.load(Ordering::Relaxed) + message_bytes > QUEUE_BYTES {
            self.count_drop();
            return false;
        }
        self.bytes.fetch_add(message_bytes, Ordering::Relaxed);
        if self.queue.try_send(message).is_ok() {
            return true;
        }
        self.bytes.fetch_sub(message_bytes, Ordering::Relaxed);
        self.count_drop();
        false
    }

    fn count_drop(&self) {
        let dropped = self.dropped.fetch_add(1, Ordering::Relaxed) + 1;
        // Log only at powers of two, because messages to a dead peer are dropped continuously.
        if dropped.is_power_of_two() {
            tracing::warn!(dropped, "peer queue is full; dropping messages");
        }
    }
}

async fn keep_connected(
    shared: Arc<ReplicaState>,
    peer: ReplicaConfig,
    queue: Receiver<Message>,
    bytes: Arc<AtomicUsize>,
) {
    let queue = Arc::new(Mutex::new(queue));
    let backoff = ExponentialBuilder::new().with_min_delay(MIN_BACKOFF).with_max_delay(MAX_BACKOFF).without_max_times();
    let mut delays = backoff.build();
    // The shortest delay is for a connection that had been working.
    delays.next();
    loop {
        let mut receiver = Arc::clone(&queue).lock_owned().await;
        // Discard messages queued while disconnected. Raft resends what is still needed.
        while let Ok(message) = receiver.try_recv() {
            bytes.fetch_sub(queued_size(&message), Ordering::Relaxed);
        }
        let started = tokio::time::Instant::now();
        let error = streams::connect(&shared, &peer, receiver, &bytes).await;
        if queue.lock().await.is_closed() {
            return;
        }
        tracing::debug!(peer = peer.id, error, "peer connection closed");
        let _ = shared.inbox.try_send(Command::Unreachable(peer.raft_id));
        if started.elapsed() > MAX_BACKOFF {
            delays = backoff.build();
        }
        tokio::time::sleep(delays.next().unwrap_or(MAX_BACKOFF)).await;
    }
}
