//! Tracks whether the WAL can be written, so that a replica gives up leadership before it runs out of space.
//!
//! An allocation error ends only when a whole segment has been allocated, so the state does not flap near the limit.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use store_node::DiskState;
use tokio_util::sync::CancellationToken;

/// Interval between attempts to allocate a segment. Short, so that the store resumes soon after space is freed.
pub(crate) const ALLOCATION_RETRY: Duration = Duration::from_secs(1);
/// Time after which a write counts as hung. Twice the deadline of a write, so its caller has long given up.
const HUNG_AFTER: Duration = Duration::from_secs(10);

/// WAL space accounting, shared by the writer, the preallocation thread and the store's callers.
#[derive(Debug)]
pub(crate) struct WalSpace {
    /// The current segment allocation error, if any.
    problem: Mutex<Option<String>>,
    /// The start of the write in progress.
    write_started: Mutex<Option<Instant>>,
    /// Bytes that can be written without allocating another segment.
    available: AtomicU64,
    /// Bytes reserved for the hard state. Entries from the leader must not use them.
    reserve: u64,
    /// Canceled when the store closes, which ends any wait for space.
    closed: CancellationToken,
}

impl WalSpace {
    /// Creates the accounting for a WAL that reserves `reserve` bytes for the hard state.
    pub(crate) fn new(reserve: u64, closed: CancellationToken) -> Arc<Self> {
        Arc::new(Self {
            problem: Mutex::new(None),
            write_started: Mutex::new(None),
            available: AtomicU64::new(u64::MAX),
            reserve,
            closed,
        })
    }

    /// Returns the reason why the next segment cannot be allocated, if any.
    pub(crate) fn allocation_error(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    /// Returns the reason for which proposals must be rejected, if any.
    pub(crate) fn write_error(&self) -> Option<String> {
        let describe_hang = || format!("a WAL write has not finished within {}s", HUNG_AFTER.as_secs());
        self.allocation_error().or_else(|| self.is_write_hung().then(describe_hang))
    }

    pub(crate) fn disk_state(&self) -> DiskState {
        let is_full = self.problem.lock().is_some();
        if self.is_write_hung() || (is_full && self.available.load(Ordering::Relaxed) < self.reserve) {
            return DiskState::Stalled;
        }
        if is_full { DiskState::Full } else { DiskState::Writable }
    }

    fn is_write_hung(&self) -> bool {
        self.write_started.lock().is_some_and(|started| started.elapsed() > HUNG_AFTER)
    }

    /// Runs a write, and records that it is in progress.
    pub(crate) fn track_write<T>(&self, write: impl FnOnce() -> T) -> T {
        *self.write_started.lock() = Some(Instant::now());
        let result = write();
        *self.write_started.lock() = None;
        result
    }

    pub(crate) fn set_available(&self, bytes: u64) {
        self.available.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn set_allocation_error(&self, problem: Option<String>) {
        *self.problem.lock() = problem;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }
}

/// Returns the bytes available to this process on the file system of `dir`.
pub(crate) fn free_bytes(dir: &Path) -> std::io::Result<u64> {
    let stats = nix::sys::statvfs::statvfs(dir)?;
    Ok(stats.blocks_available().saturating_mul(stats.fragment_size()))
}
