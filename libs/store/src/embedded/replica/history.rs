//! The watch history: recent revisions in memory, shared by all watchers. A watcher is a cursor into it and has no
//! queue of its own.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};
use store_node::{Changes, KeyChange};
use tokio::sync::watch;

/// Maximum revisions scanned per lock acquisition.
const SCAN_REVISIONS: usize = 4096;
/// The bytes that are retained even if every watcher has read them, so that a watch can start at a recent revision.
const MIN_BYTES: usize = 4 * 1024 * 1024;

#[derive(Debug)]
struct Ring {
    items: VecDeque<Changes>,
    bytes: usize,
    /// All revisions above this one are retained.
    floor: u64,
    /// The latest revision.
    latest: u64,
}

/// A ring buffer of recent revisions.
#[derive(Debug)]
pub(crate) struct History {
    ring: RwLock<Ring>,
    latest: watch::Sender<u64>,
    /// The position of each watcher.
    positions: Mutex<Vec<Weak<AtomicU64>>>,
    max_revisions: usize,
    max_bytes: usize,
}

/// The result of scanning the history from a watcher's position.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HistoryScan {
    /// The position has been compacted. Contains the latest revision.
    Compacted { latest: u64 },
    /// The next revision with changes under the prefix.
    Found { revision: u64, changes: Vec<KeyChange> },
    /// There are no changes under the prefix up to and including this revision.
    NoChanges { upto: u64, more: bool },
}

impl History {
    pub(crate) fn new(max_revisions: usize, max_bytes: usize) -> Self {
        let ring = Ring { items: VecDeque::new(), bytes: 0, floor: 0, latest: 0 };
        Self {
            ring: RwLock::new(ring),
            latest: watch::Sender::new(0),
            positions: Mutex::default(),
            max_revisions,
            max_bytes,
        }
    }

    /// Clears the history and restarts it at `revision`.
    pub(crate) fn reset(&self, revision: u64) {
        let mut ring = self.ring.write();
        *ring = Ring { items: VecDeque::new(), bytes: 0, floor: revision, latest: revision };
        drop(ring);
        self.latest.send_replace(revision);
    }

    /// Appends revisions in order.
    pub(crate) fn extend(&self, revisions: Vec<Changes>) {
        let Some(latest) = revisions.last().map(|changes| changes.revision) else { return };
        let mut ring = self.ring.write();
        ring.latest = latest;
        for changes in revisions {
            ring.bytes += estimated_bytes(&changes);
            ring.items.push_back(changes);
        }
        let slowest = self
            .positions
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .map(|position| position.load(Ordering::Relaxed))
            .min();
        while ring.items.len() > self.max_revisions
            || ring.bytes > self.max_bytes
            || (ring.bytes > MIN_BYTES && slowest.is_none_or(|slowest| ring.floor < slowest))
        {
            let Some(oldest) = ring.items.pop_front() else { break };
            ring.bytes -= estimated_bytes(&oldest);
            ring.floor = oldest.revision;
        }
        drop(ring);
        self.latest.send_replace(latest);
    }

    /// Retains the revisions after the returned position, within the limits, until it is dropped.
    pub(crate) fn retain_after(&self, position: u64) -> Arc<AtomicU64> {
        let position = Arc::new(AtomicU64::new(position));
        let mut positions = self.positions.lock();
        positions.retain(|position| position.strong_count() > 0);
        positions.push(Arc::downgrade(&position));
        position
    }

    /// Subscribes to the latest revision.
    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        self.latest.subscribe()
    }

    /// Finds the next changes after `position` under `prefix`.
    pub(crate) fn scan_after(&self, position: u64, prefix: &str) -> HistoryScan {
        let ring = self.ring.read();
        if position < ring.floor {
            return HistoryScan::Compacted { latest: ring.latest };
        }
        let start = ring.items.partition_point(|changes| changes.revision <= position);
        let mut upto = position;
        for changes in ring.items.iter().skip(start).take(SCAN_REVISIONS) {
            upto = changes.revision;
            let matching: Vec<_> = changes.changes.iter().filter(|change| change.key.starts_with(prefix)).collect();
            if !matching.is_empty() {
                return HistoryScan::Found { revision: upto, changes: matching.into_iter().cloned().collect() };
            }
        }
        HistoryScan::NoChanges { upto, more: ring.items.len() > start + SCAN_REVISIONS }
    }
}

fn estimated_bytes(changes: &Changes) -> usize {
    const OVERHEAD_BYTES: usize = 64;
    let values = changes
        .changes
        .iter()
        .map(|change| OVERHEAD_BYTES + change.key.len() + change.value.as_ref().map_or(0, bytes::Bytes::len));
    OVERHEAD_BYTES + values.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_beyond_the_minimum_are_retained_only_for_a_watcher() {
        let history = History::new(100, usize::MAX);
        let change = KeyChange { key: "k".to_owned(), value: Some(vec![0; MIN_BYTES / 2].into()) };
        let append = |revision| history.extend(vec![Changes { revision, changes: vec![change.clone()] }]);
        let is_retained = |position| matches!(history.scan_after(position, ""), HistoryScan::Found { .. });
        let watcher = history.retain_after(1);
        (1..=5).for_each(append);
        assert!(!is_retained(0) && is_retained(1));
        drop(watcher);
        append(6);
        assert!(!is_retained(1) && is_retained(5));
    }
}
