//! Counts recent drift repairs to detect contention with another field manager (rule 22 in
//! `docs/development/rules.md`).
//!
//! The count is kept in memory and resets on restart. An assignment that was reported as `Contended` keeps that
//! outcome.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crds::Fence;
use parking_lot::Mutex;

use crate::cluster::assignment::Assignment;

/// Number of changes by another field manager within [`WINDOW`] after which the agent stops repairing.
pub const MAX_REVERTS: usize = 3;
/// How long a change counts. Controllers that periodically revert changes do so at least every ten minutes.
pub const WINDOW: Duration = Duration::from_hours(1);
/// Maximum repairs within [`WINDOW`]. The next change is not repaired.
const MAX_REPAIRS: usize = MAX_REVERTS - 1;

/// The times of the most recent repairs under one assignment fence, oldest first. Holds at most [`MAX_REPAIRS`].
#[derive(Debug)]
struct RecentRepairs {
    fence: Fence,
    times: Vec<Instant>,
}

/// Drift repairs by rollout. Bounded by the number of assignments.
///
/// Repairs are counted instead of external changes, because the same change is observed again when a repair fails and
/// is retried.
#[derive(Debug, Default)]
pub struct DriftRepairs(Mutex<BTreeMap<String, RecentRepairs>>);

impl DriftRepairs {
    /// Records a drift repair for this assignment.
    pub fn record(&self, assignment: &Assignment, now: Instant) {
        let fence = assignment.spec.fence;
        let mut repairs = self.0.lock();
        let recent_repairs =
            repairs.entry(assignment.spec.rollout.name.clone()).or_insert(RecentRepairs { fence, times: Vec::new() });
        if recent_repairs.fence != fence {
            *recent_repairs = RecentRepairs { fence, times: Vec::new() };
        }
        recent_repairs.times.push(now);
        let surplus = recent_repairs.times.len().saturating_sub(MAX_REPAIRS);
        recent_repairs.times.drain(..surplus);
    }

    /// Returns true if the repair budget is exhausted, so that the next change must not be repaired.
    pub fn are_exhausted(&self, assignment: &Assignment, now: Instant) -> bool {
        let repairs = self.0.lock();
        let recent_repairs = repairs
            .get(&assignment.spec.rollout.name)
            .filter(|recent_repairs| recent_repairs.fence == assignment.spec.fence);
        let is_recent = |at: &&Instant| now.saturating_duration_since(**at) <= WINDOW;
        recent_repairs
            .is_some_and(|recent_repairs| recent_repairs.times.iter().filter(is_recent).count() >= MAX_REPAIRS)
    }

    /// Forgets the repairs of a rollout whose assignment is gone.
    pub fn forget(&self, rollout: &str) {
        self.0.lock().remove(rollout);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::assignment::fixtures::{assignment, read_accepted};

    /// One tenth of [`WINDOW`].
    const TENTH_OF_WINDOW: Duration = Duration::from_mins(6);

    #[test]
    fn rule_22_third_change_within_an_hour_exhausts_repairs() {
        let repairs = DriftRepairs::default();
        let assignment = read_accepted(&assignment(5));
        let start = Instant::now();
        assert!(!repairs.are_exhausted(&assignment, start));
        repairs.record(&assignment, start);
        assert!(!repairs.are_exhausted(&assignment, start + TENTH_OF_WINDOW));
        repairs.record(&assignment, start + 9 * TENTH_OF_WINDOW);
        assert!(repairs.are_exhausted(&assignment, start + 10 * TENTH_OF_WINDOW));
        // The first repair has left the window by now.
        assert!(!repairs.are_exhausted(&assignment, start + 11 * TENTH_OF_WINDOW));
        repairs.record(&assignment, start + 11 * TENTH_OF_WINDOW);
        assert!(repairs.are_exhausted(&assignment, start + 19 * TENTH_OF_WINDOW));
        assert!(!repairs.are_exhausted(&assignment, start + 20 * TENTH_OF_WINDOW));
    }

    #[test]
    fn rule_22_repairs_are_counted_per_fence_and_rollout() {
        let repairs = DriftRepairs::default();
        let first = read_accepted(&assignment(5));
        let start = Instant::now();
        repairs.record(&first, start);
        repairs.record(&first, start);
        let next = read_accepted(&assignment(6));
        let mut other = first.clone();
        other.spec.rollout.name = "payments".to_owned();
        assert!(!repairs.are_exhausted(&next, start) && !repairs.are_exhausted(&other, start));
        repairs.record(&next, start);
        assert!(!repairs.are_exhausted(&next, start));
        repairs.record(&next, start);
        assert!(repairs.are_exhausted(&next, start));
        repairs.forget("checkout");
        assert!(!repairs.are_exhausted(&next, start));
    }
}
