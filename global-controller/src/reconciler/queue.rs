//! The order in which rollouts are reconciled: rollbacks first, and otherwise an equal share of time (rule 62).
//!
//! This is weighted fair queuing with equal weights. Each rollout has a virtual time, which its decisions advance by their
//! cost, and the turn that is expected to end first goes first.
//! A rollout that was idle starts slightly before the others, so
//! that a few cheap decisions overtake a backlog of expensive ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

/// One in this many turns ignores priority, so that continuous rollbacks cannot starve other rollouts.
const FAIR_TURN_INTERVAL: u64 = 8;
/// How far a rollback can move a rollout behind the others: a few turns.
const MAX_DEBT: Duration = Duration::from_millis(100);
/// How far an idle rollout starts before the busy ones: enough for all decisions of a run on a few members.
const IDLE_CREDIT: Duration = Duration::from_millis(10);

/// The scheduling class of a rollout, in descending order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    Rollback,
    Normal,
}

/// The rollouts that need a decision now or later, by UID.
#[derive(Default)]
pub(super) struct WorkQueue {
    /// The priority of each queued rollout, and the virtual times at which its turn would start and end.
    queued: BTreeMap<String, (Priority, Duration, Duration)>,
    timers: BTreeMap<String, Instant>,
    /// The virtual time of each rollout after its last turn.
    times: BTreeMap<String, Duration>,
    /// The latest virtual time at which a turn without priority has started.
    clock: Duration,
    turns: u64,
}

impl WorkQueue {
    /// Queues a rollout. A queued rollout keeps its place.
    pub fn push(&mut self, uid: String, priority: Priority, expected_cost: impl FnOnce() -> Duration) {
        let time = self.times.get(&uid).copied().unwrap_or_default().max(self.clock.saturating_sub(IDLE_CREDIT));
        self.queued.entry(uid).or_insert_with(|| (priority, time, time + expected_cost())).0 = priority;
    }

    /// Adds the cost of a turn to the rollout's virtual time.
    pub fn charge(&mut self, uid: &str, cost: Duration) {
        if let Some(time) = self.times.get_mut(uid) {
            *time += cost;
        }
    }

    /// Drops the virtual time of a deleted rollout.
    pub fn forget(&mut self, uid: &str) {
        self.times.remove(uid);
    }

    /// Removes the next rollout that `is_ready`, and cancels its timer.
    pub fn pop(&mut self, is_ready: impl Fn(&str) -> bool) -> Option<String> {
        let is_fair_turn = (self.turns + 1).is_multiple_of(FAIR_TURN_INTERVAL);
        let ready = self.queued.iter().filter(|(uid, _)| is_ready(uid));
        let (uid, &(priority, time, _)) =
            ready.min_by_key(|(_, (priority, _, end))| ((!is_fair_turn).then_some(*priority), *end))?;
        let uid = uid.clone();
        self.turns += 1;
        if priority == Priority::Normal {
            self.clock = self.clock.max(time);
        }
        // A rollback runs ahead of the clock. That must not delay the fix that follows it.
        self.times.insert(uid.clone(), time.min(self.clock + MAX_DEBT));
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

    /// Returns the turns of 100 large rollouts after one other has arrived. All of them always have more work.
    fn turns(priority: Priority, cost: Duration, count: usize) -> Vec<String> {
        let mut queue = WorkQueue::default();
        (0..100).for_each(|number| queue.push(format!("large-{number}"), Priority::Normal, || LARGE));
        let turn = |turn| {
            if turn == 8 {
                queue.push("other".to_owned(), priority, || cost);
            }
            let uid = queue.pop(|_| true).unwrap();
            let (priority, cost) = if uid == "other" { (priority, cost) } else { (Priority::Normal, LARGE) };
            queue.charge(&uid, cost);
            queue.push(uid.clone(), priority, || cost);
            uid
        };
        (0..8 + count).map(turn).collect::<Vec<_>>().split_off(8)
    }

    #[test]
    fn rule_62_rollbacks_and_small_rollouts_go_first_but_starve_nothing() {
        for (priority, cost) in [(Priority::Rollback, LARGE), (Priority::Normal, Duration::from_micros(200))] {
            assert_eq!(turns(priority, cost, 7), ["other"; 7]);
            assert_eq!(turns(priority, cost, 2000).into_iter().collect::<BTreeSet<_>>().len(), 101);
        }
    }

    #[test]
    fn rollout_that_is_not_ready_stays_queued() {
        let mut queue = WorkQueue::default();
        queue.push("a".to_owned(), Priority::Rollback, || LARGE);
        assert_eq!(queue.pop(|_| false), None);
        assert_eq!(queue.pop(|_| true).as_deref(), Some("a"));
    }
}
