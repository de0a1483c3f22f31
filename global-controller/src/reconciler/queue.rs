//! The order in which rollouts are reconciled: rollbacks first, and otherwise an equal share of time (rule 62).
//!
//! This is self-clocked fair queuing (Golestani, 1994). A queued rollout gets a virtual finish time, which is the virtual
//! clock plus the cost of its last decision. The earliest goes first, so a cheap decision overtakes expensive ones, and
//! every turn moves the clock toward those that wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

/// One in this many turns ignores priority, so that continuous rollbacks cannot starve other rollouts.
const FAIR_TURN_INTERVAL: u64 = 8;
/// The least that a turn advances the virtual clock.
const MIN_COST: Duration = Duration::from_micros(100);

/// The scheduling class of a rollout, in descending order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    Rollback,
    Normal,
}

/// The rollouts that need a decision now or later, by UID.
#[derive(Default)]
pub(super) struct WorkQueue {
    /// The priority and the virtual finish time of each queued rollout.
    queued: BTreeMap<String, (Priority, Duration)>,
    timers: BTreeMap<String, Instant>,
    clock: Duration,
    turns: u64,
}

impl WorkQueue {
    /// Queues a rollout whose next decision is expected to take `cost`. A queued rollout keeps its place.
    pub fn push(&mut self, uid: String, priority: Priority, cost: Duration) {
        self.queued.entry(uid).or_insert((priority, self.clock + cost.max(MIN_COST))).0 = priority;
    }

    /// Removes the next rollout that `is_ready`, and cancels its timer.
    pub fn pop(&mut self, is_ready: impl Fn(&str) -> bool) -> Option<String> {
        let is_fair_turn = (self.turns + 1).is_multiple_of(FAIR_TURN_INTERVAL);
        let ready = self.queued.iter().filter(|(uid, _)| is_ready(uid));
        let (uid, (_, finish)) =
            ready.min_by_key(|(_, (priority, finish))| ((!is_fair_turn).then_some(*priority), *finish))?;
        let uid = uid.clone();
        (self.clock, self.turns) = (self.clock.max(*finish), self.turns + 1);
        self.queued.remove(&uid);
        self.timers.remove(&uid);
        Some(uid)
    }

    /// Sets a rollout's timer, unless it already expires earlier.
    pub fn wake_at(&mut self, uid: &str, at: Instant) {
        let timer = self.timers.entry(uid.to_owned()).or_insert(at);
        *timer = at.min(*timer);
    }

    /// Returns the time at which the next timer expires.
    pub fn next_timer(&self) -> Option<Instant> {
        self.timers.values().copied().min()
    }

    /// Removes the expired timers and returns their rollouts.
    pub fn take_due(&mut self, now: Instant) -> BTreeSet<String> {
        self.timers.extract_if(.., |_, at| *at <= now).map(|(uid, _)| uid).collect()
    }

    pub fn len(&self) -> usize {
        self.queued.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LARGE: Duration = Duration::from_millis(5);

    /// Returns the turns of 100 large rollouts and one other, all of which always have more work.
    fn turns(priority: Priority, cost: Duration, count: usize) -> Vec<String> {
        let mut queue = WorkQueue::default();
        (0..100).for_each(|number| queue.push(format!("large-{number}"), Priority::Normal, LARGE));
        queue.push("other".to_owned(), priority, cost);
        let turn = |_| {
            let uid = queue.pop(|_| true).unwrap();
            let (priority, cost) = if uid == "other" { (priority, cost) } else { (Priority::Normal, LARGE) };
            queue.push(uid.clone(), priority, cost);
            uid
        };
        (0..count).map(turn).collect()
    }

    #[test]
    fn rule_62_rollbacks_and_small_rollouts_go_first_but_starve_nothing() {
        for (priority, cost) in [(Priority::Rollback, LARGE), (Priority::Normal, Duration::ZERO)] {
            assert_eq!(turns(priority, cost, 7), ["other"; 7]);
            assert_eq!(turns(priority, cost, 800).into_iter().collect::<BTreeSet<_>>().len(), 101);
        }
    }

    #[test]
    fn rollout_that_is_not_ready_stays_queued() {
        let mut queue = WorkQueue::default();
        queue.push("a".to_owned(), Priority::Rollback, LARGE);
        assert_eq!(queue.pop(|_| false), None);
        assert_eq!(queue.pop(|_| true).as_deref(), Some("a"));
    }
}
