//! The external etcd backend.
//!
//! Keys are stored under a prefix and use etcd's revisions. Leadership is a leased key whose create revision is the
//! leader-term fence ([`TermFence`]). This backend never runs compaction, because etcd may be shared.

mod connection;
mod election;
mod failure;
mod journal;
mod keys;
mod lease;
mod reading;
mod transaction;
mod watching;
mod write_probe;

use std::sync::Arc;
use std::time::Duration;

use store_node::{Op, Precondition, TermFence, Txn, TxnOutcome, VersionedValue};
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::api::MAX_OPERATIONS;
use crate::api::{
    Leadership, MAX_CONCURRENT_OPERATIONS, Page, READ_DEADLINE, ReadError, WRITE_DEADLINE, Watch, WriteError,
    not_applied, unknown,
};
use crate::config::OpenError;
use crate::config::etcd::EtcdConfig;
use crate::journal::{JournalPage, JournalPartition};
use connection::Connection;
use election::Election;
use failure::RequestError;
use keys::Keys;
use parking_lot::Mutex;

/// Delay before retrying a request that was not executed. A refused connection fails immediately.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Minimum time left for retrying a write. An attempt cut off by the deadline would turn a definite failure into an
/// unknown result.
const MIN_RETRY_TIME: Duration = Duration::from_secs(1);
/// Timeout for one read attempt, so that another etcd member can be tried within the overall deadline.
const READ_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);

/// The state shared by the handles and their tasks.
struct EtcdState {
    connection: Connection,
    keys: Keys,
    leadership: watch::Sender<Leadership>,
    /// The highest revision in any response. Watches make sure that they progress at least this far.
    observed_revision: watch::Sender<u64>,
    operation_permits: Semaphore,
    /// Canceled to give up leadership gracefully.
    resigned: CancellationToken,
    /// Canceled when the store closes. No new work starts afterwards.
    closed: CancellationToken,
    election: Mutex<Option<JoinHandle<()>>>,
    /// The reason why etcd rejected the last write probe.
    write_error: Mutex<Option<String>>,
}

/// A handle to the etcd backend. Clones share one connection and one election.
#[derive(Clone)]
pub(crate) struct Etcd {
    shared: Arc<EtcdState>,
    /// Stops the tasks when the last handle is dropped without [`Etcd::close`].
    _guard: Arc<DropGuard>,
}

impl Etcd {
    pub(crate) async fn open(config: EtcdConfig) -> Result<Self, OpenError> {
        config.validate()?;
        let closed = CancellationToken::new();
        let shared = Arc::new(EtcdState {
            connection: Connection::open(&config, closed.clone()).await?,
            keys: Keys::new(&config.full_prefix()),
            leadership: watch::Sender::new(Leadership::default()),
            observed_revision: watch::Sender::new(0),
            operation_permits: Semaphore::new(MAX_CONCURRENT_OPERATIONS),
            resigned: CancellationToken::new(),
            closed: closed.clone(),
            election: Mutex::new(None),
            write_error: Mutex::new(None),
        });
        let election = tokio::spawn(Election::new(Arc::clone(&shared), &config).run());
        *shared.election.lock() = Some(election);
        tokio::spawn(journal::run_retention(Arc::clone(&shared), config.journal, config.journal_interval));
        tokio::spawn(write_probe::run(Arc::clone(&shared)));
        Ok(Self { shared, _guard: Arc::new(closed.drop_guard()) })
    }

    pub(crate) async fn get(&self, key: &str) -> Result<Option<VersionedValue>, ReadError> {
        let keys = &self.shared.keys;
        self.shared.read(|client| reading::get(client, keys, key)).await
    }

    pub(crate) async fn range(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, ReadError> {
        let keys = &self.shared.keys;
        self.shared.read(|client| reading::page(client, keys, prefix, after, limit)).await
    }

    pub(crate) async fn journal(
        &self,
        partition: JournalPartition<'_>,
        before: Option<(u64, &str)>,
        limit: usize,
    ) -> Result<JournalPage, ReadError> {
        journal::read(&self.shared, partition, before, limit).await
    }

    pub(crate) async fn txn(
        &self,
        fence: Option<TermFence>,
        when: Vec<Precondition>,
        then: Vec<Op>,
    ) -> Result<TxnOutcome, WriteError> {
        self.shared.txn(fence, when, then).await
    }

    pub(crate) fn watch(&self, prefix: &str, from: u64) -> Watch {
        watching::start(&self.shared, prefix, from)
    }

    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.subscribe()
    }

    pub(crate) fn write_error(&self) -> Option<String> {
        self.shared.write_error.lock().clone()
    }

    pub(crate) async fn close(self) {
        self.shared.resigned.cancel();
        self.shared.shut_down().await;
    }

    pub(crate) async fn abort(self) {
        self.shared.closed.cancel();
        self.shared.shut_down().await;
    }
}

impl EtcdState {
    /// Retries a read until it succeeds or the deadline passes. Reads are idempotent.
    async fn read<T, F>(&self, request: impl Fn(etcd_client::KvClient) -> F) -> Result<T, ReadError>
    where
        F: Future<Output = Result<(T, u64), RequestError>>,
    {
        let deadline = Instant::now() + READ_DEADLINE;
        let mut last_failure = None;
        let work = async {
            let _permit = self.operation_permits.acquire().await.map_err(|_| ReadError::Closed)?;
            loop {
                let client = self.connection.kv().await;
                match tokio::time::timeout(READ_ATTEMPT_TIMEOUT, request(client)).await {
                    Ok(Ok((response, revision))) => {
                        self.observe_revision(revision);
                        return Ok(response);
                    }
                    Ok(Err(RequestError::Rejected(reason))) => {
                        tracing::warn!(reason, "etcd rejected a read");
                        return Err(ReadError::Unavailable);
                    }
                    Ok(Err(failure)) => last_failure = Some(failure),
                    Err(_) => {}
                }
                sleep(RETRY_DELAY).await;
            }
        };
        tokio::select! {
            biased;
            () = self.closed.cancelled() => Err(ReadError::Closed),
            done = timeout_at(deadline, work) => done.unwrap_or_else(|_| {
                if let Some(reason) = last_failure {
                    tracing::warn!(%reason, "etcd read timed out");
                }
                Err(ReadError::Unavailable)
            }),
        }
    }

    async fn txn(
        &self,
        fence: Option<TermFence>,
        when: Vec<Precondition>,
        then: Vec<Op>,
    ) -> Result<TxnOutcome, WriteError> {
        let found = when.len() + then.len();
        if found > MAX_OPERATIONS {
            return Err(WriteError::Invalid {
                reason: format!("{found} conditions and operations, at most {MAX_OPERATIONS} are allowed"),
            });
        }
        let txn = Txn::new(fence, when, then).map_err(|error| WriteError::Invalid { reason: error.to_string() })?;
        let deadline = Instant::now() + WRITE_DEADLINE;
        let _permit = self.acquire_permit(deadline).await?;
        loop {
            let client = tokio::select! {
                biased;
                () = self.closed.cancelled() => return Err(not_applied("store is closed")),
                client = timeout_at(deadline, self.connection.kv()) => client,
            };
            let client = client.map_err(|_| not_applied("timed out connecting to etcd"))?;
            let response = tokio::select! {
                () = self.closed.cancelled() => return Err(unknown("store was closed before a response arrived")),
                response = timeout_at(deadline, transaction::execute(client, &self.keys, &txn)) => response,
            };
            let retry_reason = match response {
                Ok(Ok((outcome, revision))) => {
                    self.observe_revision(revision);
                    return Ok(outcome);
                }
                Ok(Err(RequestError::Retryable(reason))) => reason,
                Ok(Err(RequestError::Rejected(reason))) => return Err(not_applied(reason)),
                Ok(Err(failure @ (RequestError::Indeterminate(_) | RequestError::TooLarge))) => {
                    return Err(unknown(failure.to_string()));
                }
                Err(_) => return Err(unknown("timed out waiting for a response")),
            };
            if Instant::now() + MIN_RETRY_TIME >= deadline {
                return Err(not_applied(retry_reason));
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn acquire_permit(&self, deadline: Instant) -> Result<SemaphorePermit<'_>, WriteError> {
        if self.closed.is_cancelled() {
            return Err(not_applied("store is closed"));
        }
        match timeout_at(deadline, self.operation_permits.acquire()).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) => Err(not_applied("store is closed")),
            Err(_) => Err(not_applied("too many concurrent operations")),
        }
    }

    /// Records the revision from a response header.
    fn observe_revision(&self, revision: u64) {
        self.observed_revision.send_if_modified(|observed_revision| {
            let newer = revision > *observed_revision;
            *observed_revision = revision.max(*observed_revision);
            newer
        });
    }

    /// Waits for the election task to finish, then stops all other tasks.
    async fn shut_down(&self) {
        let election = self.election.lock().take();
        if let Some(election) = election {
            // The task has its own deadlines, and the runtime has already reported any panic.
            let _ = election.await;
        }
        self.closed.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::JournalLimits;

    /// On a busy machine, a real response can also arrive before the read first yields.
    #[tokio::test]
    async fn closed_store_starts_no_read() {
        let config = EtcdConfig {
            cluster: "test".into(),
            id: "controller-1".into(),
            url: "https://127.0.0.1:1".into(),
            endpoints: vec!["http://127.0.0.1:1".into()],
            prefix: None,
            tls: None,
            user: None,
            lease: EtcdConfig::LEASE,
            journal: JournalLimits::default(),
            journal_interval: EtcdConfig::JOURNAL_INTERVAL,
        };
        let store = Etcd::open(config).await.unwrap();
        store.clone().abort().await;
        // Without `biased`, `select!` picks a random branch.
        for _ in 0..32 {
            assert_eq!(store.shared.read(|_| std::future::ready(Ok(((), 1)))).await, Err(ReadError::Closed));
        }
    }
}
