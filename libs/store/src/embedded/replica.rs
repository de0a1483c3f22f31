//! The state that the handle, the routes, the peer connections and the threads of one replica share.

pub(crate) mod history;
pub(crate) mod inbox;
mod peers;
pub(crate) mod received;
pub(crate) mod roster;

use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{SyncSender, TrySendError};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use store_node::{DiskState, SharedTable};
use tokio::sync::{Notify, Semaphore, SemaphorePermit, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::api::{Leadership, ReadError, WriteError, not_applied, unknown};
use crate::config::{Tuning, ValidatedConfig};
use crate::disk::Layout;
use crate::disk::identity::Identity;
use crate::disk::space::WalSpace;
use crate::journal::JournalFiles;
use history::History;
use inbox::Command;
use received::ReceivedSnapshots;
use roster::Roster;

/// Delay before retrying a write that reached a non-leader, or a command that found the inbox full.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// The state shared by the handle, the router and the peer connections.
pub(crate) struct ReplicaState {
    pub(crate) config: ValidatedConfig,
    pub(crate) layout: Layout,
    pub(crate) tuning: Tuning,
    pub(crate) identity: Mutex<Identity>,
    pub(crate) inbox: SyncSender<Command>,
    pub(crate) table: SharedTable,
    pub(crate) history: Arc<History>,
    pub(crate) journal: JournalFiles,
    pub(crate) leadership: watch::Sender<Leadership>,
    /// The newest membership that this replica has applied or learned from a peer. Empty before bootstrap.
    pub(crate) roster: watch::Sender<Roster>,
    /// Notified when a request from an unknown peer is rejected.
    pub(crate) unknown_peer_seen: Notify,
    /// True once this replica has been removed from the store.
    pub(crate) removed: AtomicBool,
    /// Set once the replica has started.
    pub(crate) wal_space: OnceLock<Arc<WalSpace>>,
    pub(crate) operation_permits: Semaphore,
    pub(crate) snapshot_reception_permit: Semaphore,
    pub(crate) received_snapshots: ReceivedSnapshots,
    /// Allows only one backup at a time.
    pub(crate) backup_permit: Arc<Semaphore>,
    /// Canceled when the store closes. No new work starts afterwards.
    pub(crate) closed: CancellationToken,
    /// If true, threads exit without finishing queued work.
    pub(crate) aborted: AtomicBool,
    pub(crate) threads: Mutex<Vec<JoinHandle<()>>>,
    /// Held while the data directory is initialized and the threads are started.
    pub(crate) startup_lock: tokio::sync::Mutex<()>,
}

impl ReplicaState {
    /// Waits for a read index round, after which the local state reflects every write acknowledged before the call.
    pub(crate) async fn wait_for_read_index(&self, deadline: Instant) -> Result<(), ReadError> {
        let _permit = match timeout_at(deadline, self.operation_permits.acquire()).await {
            Ok(Ok(permit)) => permit,
            Ok(Err(_)) => return Err(ReadError::Closed),
            Err(_) => return Err(ReadError::Unavailable),
        };
        let (reply, response) = oneshot::channel();
        if self.closed.is_cancelled() || self.inbox.try_send(Command::Read { reply }).is_err() {
            return Err(if self.closed.is_cancelled() { ReadError::Closed } else { ReadError::Unavailable });
        }
        match timeout_at(deadline, response).await {
            Ok(Ok(confirmed)) => confirmed,
            Err(_) => Err(ReadError::Unavailable),
            Ok(Err(_)) => Err(ReadError::Closed),
        }
    }

    pub(crate) async fn acquire_permit(&self, deadline: Instant) -> Result<SemaphorePermit<'_>, WriteError> {
        match timeout_at(deadline, self.operation_permits.acquire()).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) => Err(not_applied("store is closed")),
            Err(_) => Err(not_applied("too many concurrent operations")),
        }
    }

    pub(crate) async fn await_leader(
        &self,
        leadership: &mut watch::Receiver<Leadership>,
        deadline: Instant,
    ) -> Result<String, WriteError> {
        let leader = async {
            let found = leadership.wait_for(|view| view.leader.is_some()).await;
            found.ok().and_then(|view| view.leader.clone())
        };
        tokio::select! {
            () = self.closed.cancelled() => Err(not_applied("store is closed")),
            () = sleep_until(deadline) => Err(not_applied("timed out waiting for a leader")),
            leader = leader => leader.ok_or_else(|| not_applied("store is closed")),
        }
    }

    pub(crate) async fn wait_before_retry(
        &self,
        leadership: &mut watch::Receiver<Leadership>,
        deadline: Instant,
    ) -> Result<(), WriteError> {
        if Instant::now() + RETRY_DELAY >= deadline {
            return Err(not_applied("timed out waiting for a leader"));
        }
        let _ = tokio::time::timeout(RETRY_DELAY, leadership.changed()).await;
        Ok(())
    }

    /// Sends a proposal command to the node and waits for the response.
    pub(crate) async fn propose<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
        deadline: Instant,
    ) -> Result<T, WriteError> {
        let (reply, response) = oneshot::channel();
        self.check_proposable()?;
        if self.inbox.try_send(command(reply)).is_err() {
            return Err(not_applied("replica is overloaded or closed"));
        }
        match timeout_at(deadline, response).await {
            Ok(Ok(outcome)) => Ok(outcome),
            Ok(Err(_)) => Err(unknown("store was closed before a response arrived")),
            Err(_) => Err(unknown("timed out waiting for a response")),
        }
    }

    /// Rejects a proposal before it is appended if the store is closed or this replica cannot write.
    fn check_proposable(&self) -> Result<(), WriteError> {
        if self.closed.is_cancelled() {
            return Err(not_applied("store is closed"));
        }
        match self.write_error() {
            Some(problem) => {
                Err(not_applied(format!("replica '{}' cannot write: {problem}", self.config.own_replica.id)))
            }
            None => Ok(()),
        }
    }

    /// Returns the reason why this replica cannot write, if any.
    pub(crate) fn write_error(&self) -> Option<String> {
        self.wal_space.get()?.write_error()
    }

    pub(crate) fn disk_state(&self) -> DiskState {
        self.wal_space.get().map_or(DiskState::Writable, |space| space.disk_state())
    }

    /// Sends a command that must not be lost, retrying while the inbox is full. The node drains the inbox continuously.
    pub(crate) async fn send_command(&self, mut command: Command) {
        while let Err(TrySendError::Full(unsent)) = self.inbox.try_send(command) {
            command = unsent;
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Waits for any startup in progress, which may still write files and spawn threads. The returned guard blocks
    /// further startups.
    ///
    /// Cancels the `closed` token if a startup is in progress, because it may be waiting for disk space.
    pub(crate) async fn block_startup(&self) -> tokio::sync::MutexGuard<'_, ()> {
        if let Ok(guard) = self.startup_lock.try_lock() {
            return guard;
        }
        self.closed.cancel();
        self.startup_lock.lock().await
    }

    /// Waits for all threads to exit.
    pub(crate) async fn join_threads(&self) {
        let threads = std::mem::take(&mut *self.threads.lock());
        let joined = tokio::task::spawn_blocking(move || {
            // A panicking thread has already aborted the process.
            for thread in threads {
                drop(thread.join());
            }
        });
        let _ = joined.await;
        self.journal.flush_index();
        // Commands still in the inbox fail when their response channels are dropped.
        self.leadership.send_replace(Leadership::default());
    }

    /// Returns the current identity.
    pub(crate) fn identity(&self) -> Identity {
        self.identity.lock().clone()
    }

    /// Returns this replica's Raft ID: the configured one, unless the leader assigned another when it joined.
    pub(crate) fn raft_id(&self) -> u64 {
        self.identity.lock().number
    }
}
