//! The embedded backend: one Raft replica behind [`crate::Store`].

mod discovery;
mod lifecycle;
mod membership;
mod replica;
mod resize;
mod routes;
mod threads;
mod transport;
mod watcher;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use futures::future::join_all;
use store_node::{Op, Precondition, TermFence, TxnOutcome, VersionedValue};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::api::{Leadership, MAX_PAGE, Page, READ_DEADLINE, ReadError, UnwritableReplica, Watch, WriteError};
use crate::config::{Config, OpenError, Tuning};
use crate::journal::{self, JournalPage, JournalPartition};
use replica::ReplicaState;
use replica::inbox::Command;
use transport::hello;

/// Stops the threads when the last handle is dropped without [`EmbeddedStore::close`].
struct AbortOnDrop(Arc<ReplicaState>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.aborted.store(true, Ordering::Relaxed);
        self.0.closed.cancel();
    }
}

/// An embedded Raft replica. Clones share it, and its threads stop when the last clone is dropped.
#[derive(Clone)]
pub struct EmbeddedStore {
    shared: Arc<ReplicaState>,
    _guard: Arc<AbortOnDrop>,
}

impl EmbeddedStore {
    /// Opens this replica. Returns after local recovery, without waiting for peers.
    ///
    /// The returned router has the `/raft/` routes and must be served over mutual TLS for the replicas to reach each
    /// other.
    pub async fn open(config: Config, tuning: Tuning) -> Result<(Self, Router), OpenError> {
        let (shared, router) = lifecycle::open(config, tuning).await?;
        let guard = Arc::new(AbortOnDrop(Arc::clone(&shared)));
        Ok((Self { shared, _guard: guard }, router))
    }

    /// Returns the value of a key. The read is linearizable: it reflects every write acknowledged before the call.
    pub async fn get(&self, key: &str) -> Result<Option<VersionedValue>, ReadError> {
        self.confirm_read().await?;
        Ok(self.shared.table.read().get(key).cloned())
    }

    /// Returns up to `limit` keys under `prefix` that sort after `after`, at most 10,000. Each page is linearizable,
    /// but multiple pages are not a consistent snapshot.
    pub async fn range(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, ReadError> {
        self.confirm_read().await?;
        let table = self.shared.table.read();
        let (items, more) = table.page(prefix, after, limit.min(MAX_PAGE));
        Ok(Page { items, revision: table.revision(), more })
    }

    /// Returns the newest records of a partition before the `(time, name)` cursor `before`. The read is linearizable.
    pub async fn journal(
        &self,
        partition: JournalPartition<'_>,
        before: Option<(u64, &str)>,
        limit: usize,
    ) -> Result<JournalPage, ReadError> {
        self.confirm_read().await?;
        // This reads up to a few MiB from disk.
        let shared = Arc::clone(&self.shared);
        let retention = partition.retention;
        let name = partition.name.to_owned();
        let before = before.map(|(at, name)| (at, name.to_owned()));
        let read = move || {
            let before = before.as_ref().map(|(at, name)| (*at, name.as_str()));
            journal::read(&shared.table, &shared.journal, JournalPartition { retention, name: &name }, before, limit)
        };
        let page = tokio::task::spawn_blocking(read).await.map_err(|_| ReadError::Closed)?;
        page.map_err(|error| {
            tracing::error!(%error, "failed to read the journal");
            ReadError::Unavailable
        })
    }

    /// Applies `then` as one revision if all of `when` holds and the leader-term fence, if given, matches the current
    /// term. A transaction can have at most 100 preconditions and operations in total.
    pub async fn txn(
        &self,
        fence: Option<TermFence>,
        when: Vec<Precondition>,
        then: Vec<Op>,
    ) -> Result<TxnOutcome, WriteError> {
        self.shared.txn(fence, when, then).await
    }

    /// Watches changes under `prefix` after revision `from`, in order, as this replica applies them.
    pub fn watch(&self, prefix: &str, from: u64) -> Watch {
        watcher::from_history(Arc::clone(&self.shared.history), self.shared.closed.clone(), prefix, from)
    }

    /// Subscribes to leadership changes.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.subscribe()
    }

    /// Shuts down gracefully: transfers leadership, persists queued writes and stops the threads.
    pub async fn close(self) {
        self.shared.send_command(Command::Close).await;
        let startup_guard = self.shared.block_startup().await;
        self.shared.join_threads().await;
        self.shared.closed.cancel();
        if self.is_removed()
            && self.shared.config.has_fixed_names()
            && let Err(error) = crate::disk::swap::move_aside(self.shared.layout.root())
        {
            tracing::error!(%error, "failed to move the data directory of this removed replica aside; empty it manually");
        }
        drop(startup_guard);
    }

    /// Stops the threads immediately, without transferring leadership or persisting queued writes. Simulates a crash.
    pub async fn abort(self) {
        self.shared.aborted.store(true, Ordering::Relaxed);
        let startup_guard = self.shared.block_startup().await;
        self.shared.closed.cancel();
        self.shared.join_threads().await;
        drop(startup_guard);
    }

    /// Sets whether this replica is eligible to lead. An ineligible replica transfers leadership and does not start
    /// elections.
    pub async fn set_leader_eligible(&self, eligible: bool) {
        self.shared.send_command(Command::SetEligible(eligible)).await;
    }

    /// Returns the URLs of the other replicas.
    pub fn peer_urls(&self) -> Vec<String> {
        let own_raft_id = self.shared.raft_id();
        let roster = self.shared.roster.borrow();
        roster.members.iter().filter(|peer| peer.number != own_raft_id).map(|peer| peer.url.clone()).collect()
    }

    /// Returns the epoch of the applied state. It is 1 in a new store and increases with each restore.
    pub fn epoch(&self) -> u64 {
        self.shared.table.read().epoch()
    }

    pub(crate) async fn unwritable_replicas(&self) -> Vec<UnwritableReplica> {
        let peers = self.shared.known_peers();
        let responses = join_all(peers.iter().map(|peer| hello::handshake(&self.shared, peer))).await;
        let mut errors: BTreeMap<_, _> =
            responses.into_iter().flatten().map(|hello| (hello.id, hello.write_error)).collect();
        errors.insert(self.shared.config.own_replica.id.clone(), self.shared.write_error());
        errors.into_iter().filter_map(|(id, error)| Some(UnwritableReplica { id, reason: error? })).collect()
    }

    pub(crate) fn shared(&self) -> &ReplicaState {
        &self.shared
    }

    async fn confirm_read(&self) -> Result<(), ReadError> {
        self.shared.wait_for_read_index(Instant::now() + READ_DEADLINE).await
    }
}
