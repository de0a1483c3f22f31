//! The repairs of drift: how many were made lately, and when that is enough (rule 22 of `docs/rules.md`).
//!
//! The count is in memory, so a restart begins at zero. An assignment that was reported as `Contended` stays so.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crds::Fence;

use crate::assignment::Assignment;
use crate::lock::lock;

/// Changes by another field manager within [`WINDOW`] after which the agent gives way.
pub const MAX_REVERTS: usize = 3;
/// The time for which a change counts. Controllers that bring things back regularly do so every ten minutes or more often.
pub const WINDOW: Duration = Duration::from_hours(1);
/// Repairs within [`WINDOW`] at most: the change after these is not repaired any more.
const MAX_REPAIRS: usize = MAX_REVERTS - 1;

/// The latest repairs under one fence, at most [`MAX_REPAIRS`], the oldest first.
#[derive(Debug)]
struct RecentRepairs {
    fence: Fence,
    at: Vec<Instant>,
}

/// Repairs of drift, by rollout; at most as many as there are assignments. Each undid one change of somebody else:
/// changes themselves are seen more than once when a repair fails and is tried again.
#[derive(Debug, Default)]
pub struct Repairs(Mutex<BTreeMap<String, RecentRepairs>>);

impl Repairs {
    /// Notes that what this assignment demanded was set again, because somebody else had changed it.
    pub fn note(&self, assignment: &Assignment, now: Instant) {
        let fence = assignment.spec.fence;
        let mut repairs = lock(&self.0);
        let repaired =
            repairs.entry(assignment.spec.rollout.name.clone()).or_insert(RecentRepairs { fence, at: Vec::new() });
        if repaired.fence != fence {
            *repaired = RecentRepairs { fence, at: Vec::new() };
        }
        repaired.at.push(now);
        let surplus = repaired.at.len().saturating_sub(MAX_REPAIRS);
        repaired.at.drain(..surplus);
    }

    /// True if the next change is one too many.
    pub fn are_used_up(&self, assignment: &Assignment, now: Instant) -> bool {
        let repairs = lock(&self.0);
        let repaired =
            repairs.get(&assignment.spec.rollout.name).filter(|repaired| repaired.fence == assignment.spec.fence);
        let recent = |at: &&Instant| now.saturating_duration_since(**at) <= WINDOW;
        repaired.is_some_and(|repaired| repaired.at.iter().filter(recent).count() >= MAX_REPAIRS)
    }

    /// Forgets the repairs of a rollout whose assignment is gone.
    pub fn forget(&self, rollout: &str) {
        lock(&self.0).remove(rollout);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assignment::fixtures::{as_read, assignment};

    /// A tenth of the time for which a change counts.
    const TENTH: Duration = Duration::from_mins(6);

    #[test]
    fn semantics_22_the_third_change_within_an_hour_is_one_too_many() {
        let (repairs, assignment, start) = (Repairs::default(), as_read(&assignment(5)), Instant::now());
        assert!(!repairs.are_used_up(&assignment, start));
        repairs.note(&assignment, start);
        assert!(!repairs.are_used_up(&assignment, start + TENTH));
        repairs.note(&assignment, start + 9 * TENTH);
        assert!(repairs.are_used_up(&assignment, start + 10 * TENTH));
        // The first is too long ago by then.
        assert!(!repairs.are_used_up(&assignment, start + 11 * TENTH));
        repairs.note(&assignment, start + 11 * TENTH);
        assert!(repairs.are_used_up(&assignment, start + 19 * TENTH));
        assert!(!repairs.are_used_up(&assignment, start + 20 * TENTH));
    }

    #[test]
    fn semantics_22_another_fence_or_rollout_is_counted_by_itself() {
        let (repairs, first, start) = (Repairs::default(), as_read(&assignment(5)), Instant::now());
        repairs.note(&first, start);
        repairs.note(&first, start);
        let next = as_read(&assignment(6));
        let mut other = first.clone();
        other.spec.rollout.name = "payments".to_owned();
        assert!(!repairs.are_used_up(&next, start) && !repairs.are_used_up(&other, start));
        repairs.note(&next, start);
        assert!(!repairs.are_used_up(&next, start));
        repairs.note(&next, start);
        assert!(repairs.are_used_up(&next, start));
        repairs.forget("checkout");
        assert!(!repairs.are_used_up(&next, start));
    }
}
