//! The WAL writer thread. Batches that queue up during one fsync are written together in the next (group commit).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use store_node::{Batch, Position};

use crate::disk::wal::{self, Wal};
use crate::disk::{files, snapshot};
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::inbox::Command;

/// Maximum batches per write. Each holds at most the output of one node step.
const MAX_BATCHES_PER_WRITE: usize = 256;
/// Idle time after which the WAL writes a single sync marker for its last fsync.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// An error that stops the writer and aborts the process.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("failed to write the WAL")]
    Log(#[from] wal::Error),
    #[error("failed to publish a received snapshot")]
    Snapshot(#[from] std::io::Error),
    #[error("the received snapshot at index {index} has no file")]
    NoFile { index: u64 },
}

pub(crate) struct WalWriter {
    pub(crate) shared: Arc<ReplicaState>,
    pub(crate) wal: Wal,
    pub(crate) batches: Receiver<Batch>,
}

impl WalWriter {
    /// Writes batches until the node exits. A write error aborts the process, because the replica can no longer
    /// guarantee durability.
    pub(crate) fn run(mut self) {
        let _guard = crate::fatal::PanicGuard("WAL writer");
        let space = self.wal.space();
        loop {
            let first = match self.batches.recv_timeout(IDLE_TIMEOUT) {
                Ok(first) => first,
                Err(_) if self.shared.aborted.load(Ordering::Relaxed) => return,
                Err(ended) => match space.track_write(|| self.wal.write_sync_marker()) {
                    Ok(()) if ended == RecvTimeoutError::Timeout => continue,
                    Ok(()) => return,
                    Err(error) => crate::fatal::abort("fatal WAL error", &error),
                },
            };
            let mut batches = vec![first];
            batches.extend(self.batches.try_iter().take(MAX_BATCHES_PER_WRITE - 1));
            if self.shared.aborted.load(Ordering::Relaxed) {
                return;
            }
            if let Err(error) = space.track_write(|| self.write(&batches)) {
                if matches!(error, Error::Log(wal::Error::Closed)) {
                    tracing::warn!("store was closed while the WAL was out of space; dropping pending writes");
                    return;
                }
                crate::fatal::abort("fatal WAL error", &error);
            }
        }
    }

    fn write(&mut self, batches: &[Batch]) -> Result<(), Error> {
        for batch in batches {
            if let Some(meta) = &batch.snapshot {
                self.publish_snapshot(meta.position)?;
            }
        }
        self.wal.write(batches)?;
        if let Some(last) = batches.last() {
            // This cannot deadlock, because the node drains its inbox without waiting for this thread. An error means
            // that the node has exited.
            let _ = self.shared.inbox.send(Command::Persisted(last.number));
        }
        Ok(())
    }

    /// Publishes a received snapshot before the WAL is reset. A crash in between leaves a stale WAL, which recovery
    /// detects, and never a WAL without its snapshot.
    fn publish_snapshot(&self, position: Position) -> Result<(), Error> {
        let index = position.index;
        let file = self.shared.received_snapshots.take(index).ok_or(Error::NoFile { index })?;
        files::publish(&file, &snapshot::path_of(&self.shared.layout.snapshots_dir(), position))?;
        Ok(())
    }
}
