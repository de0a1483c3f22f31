//! The embedded backend's handle: one replica of ours behind [`crate::Store`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use axum::Router;
use store_node::{KeyValue, Op, ProposalOutcome, SharedTable, TermFence, Txn, TxnOutcome, VersionedValue, When};
use tokio::sync::{Notify, Semaphore, SemaphorePermit, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::config::{CheckedConfig, Config, OpenError, Tuning};
use crate::disk::Layout;
use crate::disk::identity::Identity;
use crate::disk::space::LogSpace;
use crate::history::History;
use crate::inbox::Command;
use crate::journal::{self, Book, Files, JournalPage};
use crate::leadership::Leadership;
use crate::received::ReceivedSnapshots;
use crate::roster::Roster;
use crate::transport::forward::{self, TxnAnswer};
use crate::watch::Watch;

/// A write is answered within this time: several elections fit into it, and no caller should wait longer.
pub(crate) const WRITE_DEADLINE: Duration = Duration::from_secs(5);
/// A read is answered within this time, for the same reasons.
pub(crate) const READ_DEADLINE: Duration = Duration::from_secs(5);
/// Reads and writes under way at once; the rest waits for its turn within its deadline.
pub(crate) const OPERATIONS: usize = 4096;
/// Pause before a write is offered again to a leader that said it isn't one, or a command to a full inbox.
const RETRY_PAUSE: Duration = Duration::from_millis(10);
/// Keys of one page, whatever the caller asks for: a page is read under the table's lock.
pub(crate) const MAX_PAGE: usize = 10_000;

/// One page of a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The keys, in order.
    pub items: Vec<KeyValue>,
    /// Revision of the whole store at which this page was read.
    pub revision: u64,
    /// True when keys follow after this page.
    pub more: bool,
}

/// A failed read. Nothing was changed; it may be repeated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No majority answered within the deadline.
    #[error("no leader confirmed the read within {} s", READ_DEADLINE.as_secs())]
    Unavailable,
    /// The store was closed.
    #[error("the store is closed")]
    Closed,
}

/// A failed write, by whether it may have happened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum WriteError {
    /// The write certainly didn't happen, and never will.
    #[error("not applied: {reason}")]
    NotApplied { reason: String },
    /// The write may have happened, or may still happen.
    #[error("perhaps applied: {reason}")]
    Unknown { reason: String },
    /// The transaction is outside the limits.
    #[error("invalid transaction: {reason}")]
    Invalid { reason: String },
}

pub(crate) fn not_applied(reason: impl Into<String>) -> WriteError {
    WriteError::NotApplied { reason: reason.into() }
}

pub(crate) fn unknown(reason: impl Into<String>) -> WriteError {
    WriteError::Unknown { reason: reason.into() }
}

/// The state that the handle, the router and the connections share.
pub(crate) struct ReplicaState {
    pub(crate) config: CheckedConfig,
    pub(crate) layout: Layout,
    pub(crate) tuning: Tuning,
    pub(crate) identity: Mutex<Identity>,
    pub(crate) inbox: SyncSender<Command>,
    pub(crate) table: SharedTable,
    pub(crate) history: Arc<History>,
    pub(crate) journal: Files,
    pub(crate) leadership: watch::Sender<Leadership>,
    /// The members of the store; empty before it is formed.
    pub(crate) roster: watch::Sender<Roster>,
    /// Someone was refused who isn't known here.
    pub(crate) strangers: Notify,
    /// This replica was removed from the store.
    pub(crate) removed: AtomicBool,
    /// Known once the replica has started.
    pub(crate) log_space: OnceLock<Arc<LogSpace>>,
    pub(crate) operations: Semaphore,
    pub(crate) snapshot_reception: Semaphore,
    pub(crate) received: ReceivedSnapshots,
    /// Backups sent at once.
    pub(crate) backups: Arc<Semaphore>,
    /// Nothing new is begun any more.
    pub(crate) closed: CancellationToken,
    /// Threads end without finishing what they were given.
    pub(crate) abandoned: AtomicBool,
    pub(crate) threads: Mutex<Vec<JoinHandle<()>>>,
    /// Held while the folder's beginning is written and the threads are started.
    pub(crate) starting: tokio::sync::Mutex<()>,
}

/// Ends the threads when the last handle is dropped without [`EmbeddedStore::close`].
struct Guard(Arc<ReplicaState>);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.abandoned.store(true, Ordering::Relaxed);
        self.0.closed.cancel();
    }
}

/// A replica of ours. Clones share it; when the last one is dropped, its threads end.
#[derive(Clone)]
pub struct EmbeddedStore {
    shared: Arc<ReplicaState>,
    _guard: Arc<Guard>,
}

impl EmbeddedStore {
    /// Opens this replica. Returns once it has recovered from its folder and doesn't wait for others; the router,
    /// whose routes are under `/raft/`, must be served with mutual TLS for the replicas to reach each other.
    pub async fn open(config: Config, tuning: Tuning) -> Result<(Self, Router), OpenError> {
        let (shared, router) = crate::lifecycle::open(config, tuning).await?;
        let guard = Arc::new(Guard(Arc::clone(&shared)));
        Ok((Self { shared, _guard: guard }, router))
    }

    /// A key's value, linearizable: at least as new as anything acknowledged before the call.
    pub async fn get(&self, key: &str) -> Result<Option<VersionedValue>, ReadError> {
        self.confirm_read().await?;
        Ok(self.shared.table.read().get(key).cloned())
    }

    /// Reads up to `limit` keys under `prefix` that come after the key `after`. Each page is linearizable; the pages
    /// together are no snapshot. A page has at most 10,000 keys.
    pub async fn range(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, ReadError> {
        self.confirm_read().await?;
        let table = self.shared.table.read();
        let (items, more) = table.page(prefix, after, limit.min(MAX_PAGE));
        Ok(Page { items, revision: table.revision(), more })
    }

    /// The newest records of a book before `before`, a time and a name; linearizable like all reads.
    pub async fn journal(
        &self,
        book: Book<'_>,
        before: Option<(u64, &str)>,
        limit: usize,
    ) -> Result<JournalPage, ReadError> {
        self.confirm_read().await?;
        // Some files of some MiB at most, from the disk.
        let (shared, lifetime, name) = (Arc::clone(&self.shared), book.lifetime, book.name.to_owned());
        let before = before.map(|(at, name)| (at, name.to_owned()));
        let read = move || {
            let before = before.as_ref().map(|(at, name)| (*at, name.as_str()));
            journal::read(&shared, Book { lifetime, name: &name }, before, limit)
        };
        let page = tokio::task::spawn_blocking(read).await.map_err(|_| ReadError::Closed)?;
        page.map_err(|error| {
            tracing::error!(%error, "the journal can't be read");
            ReadError::Unavailable
        })
    }

    /// Applies `then` as one revision if all of `when` holds and the fence, if given, is the current term's.
    /// Conditions and operations count together towards the limit of 100.
    pub async fn txn(
        &self,
        fence: Option<TermFence>,
        when: Vec<When>,
        then: Vec<Op>,
    ) -> Result<TxnOutcome, WriteError> {
        self.shared.txn(fence, when, then).await
    }

    /// Changes under `prefix` with revisions above `from`, in order, as this replica learns of them.
    pub fn watch(&self, prefix: &str, from: u64) -> Watch {
        crate::watch::of_history(Arc::clone(&self.shared.history), self.shared.closed.clone(), prefix, from)
    }

    /// The leader, as it changes.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.subscribe()
    }

    /// Hands leadership over if this replica has it, writes what is queued, and ends the threads.
    pub async fn close(self) {
        self.shared.tell(Command::Close).await;
        let starting = self.shared.end_start(false).await;
        self.shared.join().await;
        self.shared.closed.cancel();
        if self.is_removed()
            && self.shared.config.has_fixed_names()
            && let Err(error) = crate::disk::swap::set_aside(self.shared.layout.root())
        {
            tracing::error!(%error, "failed to set the folder of this removed replica aside: empty it by hand");
        }
        drop(starting);
    }

    /// Ends the threads at once: leadership isn't handed over and what is queued isn't written. As close to a crash
    /// as a process can come without ending.
    pub async fn abort(self) {
        self.shared.abandoned.store(true, Ordering::Relaxed);
        let starting = self.shared.end_start(true).await;
        self.shared.join().await;
        drop(starting);
    }

    /// Allows or forbids this replica to lead. One that may not hands leadership over and doesn't campaign.
    pub async fn stand_for_election(&self, stands: bool) {
        self.shared.tell(Command::Stand(stands)).await;
    }

    /// Urls of the other members.
    pub fn others(&self) -> Vec<String> {
        let own = self.shared.number();
        let roster = self.shared.roster.borrow();
        roster.members.iter().filter(|peer| peer.number != own).map(|peer| peer.url.clone()).collect()
    }

    /// The epoch of the state that was last read: 1 in a new store, raised by each restore.
    pub fn epoch(&self) -> u64 {
        self.shared.table.read().epoch()
    }

    pub(crate) fn shared(&self) -> &ReplicaState {
        &self.shared
    }

    async fn confirm_read(&self) -> Result<(), ReadError> {
        self.shared.confirm(Instant::now() + READ_DEADLINE).await
    }
}

impl ReplicaState {
    /// Waits until a majority has confirmed that the state is as new as anything acknowledged before the call.
    pub(crate) async fn confirm(&self, deadline: Instant) -> Result<(), ReadError> {
        let _permit = match timeout_at(deadline, self.operations.acquire()).await {
            Ok(Ok(permit)) => permit,
            Ok(Err(_)) => return Err(ReadError::Closed),
            Err(_) => return Err(ReadError::Unavailable),
        };
        let (answer, answered) = oneshot::channel();
        if self.closed.is_cancelled() || self.inbox.try_send(Command::Read { answer }).is_err() {
            return Err(if self.closed.is_cancelled() { ReadError::Closed } else { ReadError::Unavailable });
        }
        match timeout_at(deadline, answered).await {
            Ok(Ok(confirmed)) => confirmed,
            Err(_) => Err(ReadError::Unavailable),
            Ok(Err(_)) => Err(ReadError::Closed),
        }
    }

    /// Checks a transaction, brings it to the leader, wherever that is, and its outcome back.
    pub(crate) async fn txn(
        &self,
        fence: Option<TermFence>,
        when: Vec<When>,
        then: Vec<Op>,
    ) -> Result<TxnOutcome, WriteError> {
        let txn = Txn::new(fence, when, then).map_err(|error| WriteError::Invalid { reason: error.to_string() })?;
        let deadline = Instant::now() + WRITE_DEADLINE;
        let _permit = self.permit(deadline).await?;
        let mut leadership = self.leadership.subscribe();
        loop {
            let leader = self.await_leader(&mut leadership, deadline).await?;
            let outcome = if leader == self.config.own.id {
                self.write_here(txn.clone(), deadline).await?
            } else {
                forward::txn(self, &leader, &txn, deadline).await?
            };
            match outcome {
                TxnAnswer::Outcome(outcome) => return Ok(outcome),
                // It didn't enter any log, so it may be offered again.
                TxnAnswer::NotLeader => self.pause(&mut leadership, deadline).await?,
            }
        }
    }

    async fn permit(&self, deadline: Instant) -> Result<SemaphorePermit<'_>, WriteError> {
        match timeout_at(deadline, self.operations.acquire()).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) => Err(not_applied("the store is closed")),
            Err(_) => Err(not_applied("too many operations are under way")),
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
            () = self.closed.cancelled() => Err(not_applied("the store is closed")),
            () = sleep_until(deadline) => Err(not_applied("no leader within the deadline")),
            leader = leader => leader.ok_or_else(|| not_applied("the store is closed")),
        }
    }

    pub(crate) async fn pause(
        &self,
        leadership: &mut watch::Receiver<Leadership>,
        deadline: Instant,
    ) -> Result<(), WriteError> {
        if Instant::now() + RETRY_PAUSE >= deadline {
            return Err(not_applied("no leader within the deadline"));
        }
        let _ = tokio::time::timeout(RETRY_PAUSE, leadership.changed()).await;
        Ok(())
    }

    /// Proposes a transaction on this replica.
    pub(crate) async fn write_here(&self, txn: Txn, deadline: Instant) -> Result<TxnAnswer, WriteError> {
        match self.propose(|answer| Command::Txn { txn, answer }, deadline).await? {
            ProposalOutcome::Applied(outcome) => Ok(TxnAnswer::Outcome(outcome)),
            ProposalOutcome::NotLeader => Ok(TxnAnswer::NotLeader),
            ProposalOutcome::Overloaded => Err(not_applied("too much is proposed and not yet committed")),
            ProposalOutcome::Replaced => Err(not_applied("another leader took over before it was committed")),
            ProposalOutcome::Unknown => Err(unknown("another leader took over")),
        }
    }

    /// Gives the node a command that goes into the log, and waits for its answer.
    pub(crate) async fn propose<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
        deadline: Instant,
    ) -> Result<T, WriteError> {
        let (answer, answered) = oneshot::channel();
        self.check_proposable()?;
        if self.inbox.try_send(command(answer)).is_err() {
            return Err(not_applied("the replica is overloaded or closed"));
        }
        match timeout_at(deadline, answered).await {
            Ok(Ok(outcome)) => Ok(outcome),
            Ok(Err(_)) => Err(unknown("the store was closed before an answer came")),
            Err(_) => Err(unknown("no answer within the deadline")),
        }
    }

    /// Refuses what would not fit into the log, before it is appended anywhere; what is left is for term and vote, and
    /// for what another leader sends.
    fn check_proposable(&self) -> Result<(), WriteError> {
        if self.closed.is_cancelled() {
            return Err(not_applied("the store is closed"));
        }
        match self.log_space.get().and_then(|space| space.refusal()) {
            Some(problem) => Err(not_applied(format!("no log space on replica '{}': {problem}", self.config.own.id))),
            None => Ok(()),
        }
    }

    /// Sends a command that must not be lost, waiting while the inbox is full; it is drained all the time.
    pub(crate) async fn tell(&self, mut command: Command) {
        while let Err(TrySendError::Full(refused)) = self.inbox.try_send(command) {
            command = refused;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Waits for a start under way, which may still write to the folder and spawn threads, and keeps another from
    /// beginning while the answer is held. A start that waits itself, for space on the disk, is told.
    async fn end_start(&self, at_once: bool) -> tokio::sync::MutexGuard<'_, ()> {
        let free = self.starting.try_lock();
        if at_once || free.is_err() {
            self.closed.cancel();
        }
        match free {
            Ok(guard) => guard,
            Err(_) => self.starting.lock().await,
        }
    }

    /// Waits until all threads have ended.
    async fn join(&self) {
        let threads = std::mem::take(&mut *self.threads.lock().unwrap_or_else(PoisonError::into_inner));
        let joined = tokio::task::spawn_blocking(move || {
            // A thread that panicked has ended the process already.
            for thread in threads {
                drop(thread.join());
            }
        });
        let _ = joined.await;
        self.journal.settle();
        // What was still waiting in the inbox is answered by dropping its channel.
        self.leadership.send_replace(Leadership::default());
    }

    /// The identity as it is now.
    pub(crate) fn identity(&self) -> Identity {
        self.identity.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// This replica's Raft id: the configured one, unless the leader gave it another when it joined.
    pub(crate) fn number(&self) -> u64 {
        self.identity.lock().unwrap_or_else(PoisonError::into_inner).number
    }
}
