//! Watches on a replica: deliver whole revisions in order, or a resync event if the history was compacted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::stream;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::api::{Watch, WatchEvent};
use crate::embedded::replica::history::{History, HistoryScan};

/// A watcher without matching changes gets a progress event after this many revisions.
const PROGRESS_REVISIONS: u64 = 1_000;

struct Cursor {
    history: Arc<History>,
    latest: watch::Receiver<u64>,
    closed: CancellationToken,
    prefix: String,
    position: u64,
    retained_after: Arc<AtomicU64>,
    reported_revision: Option<u64>,
}

/// Starts a watch on a replica's history for changes under `prefix` after revision `from`.
pub(crate) fn from_history(history: Arc<History>, closed: CancellationToken, prefix: &str, from: u64) -> Watch {
    let latest = history.subscribe();
    let cursor = Cursor {
        retained_after: history.retain_after(from),
        history,
        latest,
        closed,
        prefix: prefix.to_owned(),
        position: from,
        reported_revision: None,
    };
    Box::pin(stream::unfold(cursor, |mut cursor| async move {
        let event = cursor.next().await?;
        Some((event, cursor))
    }))
}

impl Cursor {
    async fn next(&mut self) -> Option<WatchEvent> {
        loop {
            self.latest.mark_unchanged();
            self.retained_after.store(self.position, Ordering::Relaxed);
            match self.history.scan_after(self.position, &self.prefix) {
                HistoryScan::Compacted { latest } => {
                    self.position = latest;
                    self.reported_revision = Some(latest);
                    return Some(WatchEvent::Resync { revision: latest });
                }
                HistoryScan::Found { revision, changes } => {
                    self.position = revision;
                    self.reported_revision = Some(revision);
                    return Some(WatchEvent::Changes { revision, changes });
                }
                HistoryScan::NoChanges { upto, more } => {
                    self.position = upto;
                    if let Some(event) = self.progress_event_if_due(upto) {
                        return Some(event);
                    }
                    if !more && !self.wait().await {
                        return None;
                    }
                }
            }
        }
    }

    fn progress_event_if_due(&mut self, revision: u64) -> Option<WatchEvent> {
        let due =
            self.reported_revision.is_none_or(|reported_revision| revision >= reported_revision + PROGRESS_REVISIONS);
        if !due {
            return None;
        }
        self.reported_revision = Some(revision);
        Some(WatchEvent::Progress { revision })
    }

    /// Waits for a newer revision. Returns false if the store was closed.
    async fn wait(&mut self) -> bool {
        tokio::select! {
            () = self.closed.cancelled() => false,
            changed = self.latest.changed() => changed.is_ok(),
        }
    }
}
