//! Commits independent conditional writes in shared transactions.
//!
//! No write waits for a timer: a batch is whatever arrived during the previous commit.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use store::{MAX_OPERATIONS, MAX_TXN_BYTES, Op, Precondition, Store, TxnOutcome};
use tokio::sync::oneshot;

use crate::common::records::unchanged;
use crate::server::error::ApiError;

/// Maximum number of writes per transaction. Each has up to two operations and two preconditions.
const MAX_BATCH: usize = MAX_OPERATIONS / 4;
/// Maximum number of concurrent transactions. Allows 10,000 writes per second if a commit takes 50ms.
const MAX_COMMITTERS: usize = 20;

/// A write of one key. The value must be smaller than a quarter of a transaction.
pub(super) struct Write {
    pub key: String,
    pub value: Bytes,
    /// The key and value of a journal record to commit with the write.
    pub journal: Option<(String, Bytes)>,
    pub preconditions: [Precondition; 2],
}

struct QueuedWrite {
    write: Write,
    /// Receives whether the write was committed.
    result: oneshot::Sender<Result<bool, ApiError>>,
}

#[derive(Default)]
struct Queue {
    /// Bounded by the listener's limits on requests.
    writes: VecDeque<QueuedWrite>,
    committers: usize,
}

/// Batches the writes of all members on this replica.
pub(super) struct BatchWriter {
    store: Store,
    queue: Mutex<Queue>,
}

impl BatchWriter {
    pub fn new(store: Store) -> Arc<Self> {
        Arc::new(Self { store, queue: Mutex::default() })
    }

    /// Returns true once the write is committed, or false if its own preconditions failed or another write to its key
    /// came first.
    pub async fn write(self: &Arc<Self>, write: Write) -> Result<bool, ApiError> {
        let (result, outcome) = oneshot::channel();
        {
            let mut queue = self.queue.lock();
            queue.writes.push_back(QueuedWrite { write, result });
            if queue.committers < queue.writes.len().div_ceil(MAX_BATCH).min(MAX_COMMITTERS) {
                queue.committers += 1;
                tokio::spawn(Arc::clone(self).drain_queue());
            }
        }
        outcome.await.unwrap_or_else(|_| Err(ApiError::Unavailable("this replica is shutting down".to_owned())))
    }

    async fn drain_queue(self: Arc<Self>) {
        while let Some((batch, duplicates)) = self.take_batch() {
            self.commit(batch).await;
            respond(duplicates, || Ok(false));
        }
    }

    /// Returns the next batch and the later writes to its keys, or retires the calling committer.
    fn take_batch(&self) -> Option<(Vec<QueuedWrite>, Vec<QueuedWrite>)> {
        let mut queue = self.queue.lock();
        let mut batch = Vec::<QueuedWrite>::new();
        let mut duplicates = Vec::new();
        let mut bytes = 0;
        while batch.len() < MAX_BATCH
            && bytes < MAX_TXN_BYTES / 2
            && let Some(queued) = queue.writes.pop_front()
        {
            if batch.iter().any(|earlier| earlier.write.key == queued.write.key) {
                duplicates.push(queued);
            } else if !queued.result.is_closed() {
                bytes += queued.write.value.len() + queued.write.journal.as_ref().map_or(0, |(_, value)| value.len());
                batch.push(queued);
            }
        }
        if batch.is_empty() {
            queue.committers -= 1;
            queue.writes.shrink_to(MAX_BATCH);
            return None;
        }
        Some((batch, duplicates))
    }

    /// Commits the batch. After a conflict, commits the writes that did not cause it.
    async fn commit(&self, mut batch: Vec<QueuedWrite>) {
        while !batch.is_empty() {
            let writes = || batch.iter().map(|queued| &queued.write);
            let preconditions = writes().flat_map(|write| write.preconditions.clone()).collect();
            let puts =
                writes().flat_map(|write| [Some((write.key.clone(), write.value.clone())), write.journal.clone()]);
            let puts = puts.flatten().map(|(key, value)| Op::Put { key, value }).collect();
            let current: Vec<Precondition> = match self.store.txn(None, preconditions, puts).await {
                Ok(TxnOutcome::Committed { .. }) => return respond(batch, || Ok(true)),
                Ok(TxnOutcome::Conflict { current }) => {
                    current.into_iter().map(|(key, revision)| unchanged(key, revision)).collect()
                }
                Ok(TxnOutcome::Fenced) => Vec::new(),
                Err(error) => return respond(batch, || Err(ApiError::Unavailable(error.to_string()))),
            };
            let holds = |queued: &QueuedWrite| queued.write.preconditions.iter().all(|own| current.contains(own));
            let (valid, conflicting): (Vec<_>, Vec<_>) = batch.into_iter().partition(holds);
            if conflicting.is_empty() {
                return respond(valid, || Ok(false));
            }
            respond(conflicting, || Ok(false));
            batch = valid;
        }
    }
}

fn respond(writes: Vec<QueuedWrite>, result: impl Fn() -> Result<bool, ApiError>) {
    for queued in writes {
        // The client may have disconnected.
        let _ = queued.result.send(result());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::replica::TestReplica;

    #[tokio::test(flavor = "multi_thread")]
    async fn writes_share_a_transaction_and_fail_separately() {
        let replica = TestReplica::unsynced().await;
        let writer = BatchWriter::new(replica.store.clone());
        writer.queue.lock().committers = 1;
        let writes = [("a", None), ("b", Some(7)), ("a", None), ("c", None)].map(|(key, revision)| {
            let preconditions = [unchanged(key.to_owned(), revision), unchanged(format!("{key}/parent"), None)];
            writer.write(Write { key: key.to_owned(), value: Bytes::from_static(b"1"), journal: None, preconditions })
        });
        let (results, ()) = futures::join!(futures::future::try_join_all(writes), Arc::clone(&writer).drain_queue());
        assert_eq!(results.unwrap(), [true, false, false, true]);
        let stored = async |key| replica.store.get(key).await.unwrap();
        assert_eq!(stored("a").await.unwrap().revision, stored("c").await.unwrap().revision);
        assert_eq!(stored("b").await, None);
        replica.close().await;
    }
}
