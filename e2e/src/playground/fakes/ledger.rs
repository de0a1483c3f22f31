//! What the fakes have received, as evidence that does not depend on the controller's status.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use crds::{AssignedRollout, Revision, RolloutAssignmentSpec};
use parking_lot::Mutex;

/// Totals over all fakes.
#[derive(Debug, Default)]
pub struct Ledger {
    connected: AtomicUsize,
    /// Number of fakes by rollout and version.
    versions: Mutex<HashMap<(String, String), usize>>,
    runs: Mutex<HashMap<String, ReceivedRun>>,
    pub(super) anomalies: Mutex<Anomalies>,
}

/// A run of which at least one fake has received an assignment.
#[derive(Clone, Debug)]
pub struct ReceivedRun {
    /// The rollout and the run's number.
    pub rollout: AssignedRollout,
    /// The revision of the first assignment.
    pub revision: Revision,
    /// When the first assignment arrived.
    pub at: Instant,
}

/// Counts of events that do not occur while each revision is rolled out once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Anomalies {
    /// A fake was updated to a revision again: after leaving it, in another run, or by an assignment that differs only
    /// in its fence.
    pub updated_twice: usize,
    /// An assignment had a lower fence than an earlier one.
    pub stale_assignments: usize,
    /// The hub rejected a report.
    pub rejected_reports: usize,
}

/// Counts a fake as connected until it is dropped.
pub(super) struct ConnectionGuard<'a>(&'a Ledger);

impl Drop for ConnectionGuard<'_> {
    fn drop(&mut self) {
        self.0.connected.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Ledger {
    /// Returns the number of fakes whose stream is open and has delivered the full list of assignments.
    pub fn connected(&self) -> usize {
        self.connected.load(Ordering::Relaxed)
    }

    /// Returns how many of the fakes that know a rollout have a version of it, healthy or not. The version is the first
    /// image's tag, or the first manifest's version label.
    pub fn count(&self, rollout: &str, version: &str) -> usize {
        self.versions.lock().get(&(rollout.to_owned(), version.to_owned())).copied().unwrap_or(0)
    }

    /// Returns the latest run of a rollout.
    pub fn latest_run(&self, rollout: &str) -> Option<ReceivedRun> {
        self.runs.lock().get(rollout).cloned()
    }

    /// Returns the anomalies so far.
    pub fn anomalies(&self) -> Anomalies {
        *self.anomalies.lock()
    }

    pub(super) fn record_connection(&self) -> ConnectionGuard<'_> {
        self.connected.fetch_add(1, Ordering::Relaxed);
        ConnectionGuard(self)
    }

    pub(super) fn record_assignment(&self, spec: &RolloutAssignmentSpec) {
        let (mut runs, rollout) = (self.runs.lock(), &spec.rollout);
        let known = runs.get(&rollout.name).map(|run| &run.rollout);
        if known.is_none_or(|known| known.uid != rollout.uid || known.run < rollout.run) {
            let run = ReceivedRun { rollout: rollout.clone(), revision: spec.revision.clone(), at: Instant::now() };
            runs.insert(rollout.name.clone(), run);
        }
    }

    pub(super) fn record_version(&self, rollout: &str, from: Option<&str>, to: &str) {
        let mut versions = self.versions.lock();
        if let Some(count) = from.and_then(|from| versions.get_mut(&(rollout.to_owned(), from.to_owned()))) {
            *count -= 1;
        }
        *versions.entry((rollout.to_owned(), to.to_owned())).or_default() += 1;
    }
}
