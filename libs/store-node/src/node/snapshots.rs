//! Scheduling of local snapshots.

use raft::eraftpb::Entry;

use crate::config::SnapshotPolicy;
use crate::entry::entry_bytes;

/// How many times the byte threshold the log may grow for a follower that is catching up. Under heavy load, a snapshot is
/// due every few seconds, which is less than a large one takes to install.
const CATCH_UP_FACTOR: u64 = 4;

/// Counts applied entries until the next snapshot is due, and allows only one snapshot at a time.
#[derive(Debug)]
pub(crate) struct SnapshotSchedule {
    policy: SnapshotPolicy,
    entries: u64,
    bytes: u64,
    in_progress: bool,
}

impl SnapshotSchedule {
    pub(crate) fn new(policy: SnapshotPolicy) -> Self {
        Self { policy, entries: 0, bytes: 0, in_progress: false }
    }

    /// Records applied entries.
    pub(crate) fn record_applied(&mut self, entries: &[Entry]) {
        self.entries += entries.len() as u64;
        self.bytes += entries.iter().map(|entry| entry_bytes(entry) as u64).sum::<u64>();
    }

    /// Returns true if a snapshot threshold has been reached.
    pub(crate) fn is_due(&self, is_follower_catching_up: bool) -> bool {
        let factor = if is_follower_catching_up { CATCH_UP_FACTOR } else { 1 };
        self.entries >= self.policy.entries || self.bytes >= self.policy.bytes.saturating_mul(factor)
    }

    /// Resets the counters, because a snapshot of the current state exists or is being written.
    pub(crate) fn reset(&mut self) {
        self.entries = 0;
        self.bytes = 0;
    }

    /// Starts a snapshot. Returns false while another one is in progress; the thresholds are checked again afterwards.
    pub(crate) fn try_start(&mut self) -> bool {
        if self.in_progress {
            return false;
        }
        self.in_progress = true;
        self.reset();
        true
    }

    /// Records that the snapshot was written or failed.
    pub(crate) fn finish(&mut self) {
        self.in_progress = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follower_that_is_catching_up_postpones_a_snapshot_within_a_bound() {
        let mut schedule = SnapshotSchedule::new(SnapshotPolicy { entries: 100, bytes: 1000 });
        for _ in 0..CATCH_UP_FACTOR {
            assert!(!schedule.is_due(true));
            schedule.record_applied(&[Entry { data: vec![0; 1000].into(), ..Entry::default() }]);
            assert!(schedule.is_due(false));
        }
        assert!(schedule.is_due(true));
    }
}
