//! The order in which rollouts are reconciled: rollbacks first, and otherwise an equal share of time (rule 62).
//!
//! This is weighted fair queuing. Each rollout has a virtual time, which its decisions advance by their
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
/// The work that a changed member causes after the decision: its commit, its delivery and its report.
const COST_PER_MEMBER: Duration = Duration::from_micros(100);
/// The number of members up to which a rollout is small.
const MAX_SMALL_MEMBERS: usize = 30;
/// The weight of a small rollout. Its run takes a dozen decisions, some of which read the whole fleet. With a weight of
/// one, those exceed one turn of a large rollout, and the run waits until each of a hundred large ones has had its own.
const SMALL_WEIGHT: u32 = 20;

/// The scheduling class of a rollout, in descending order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    Rollback,
    Normal,
}

/// The next decision of a queued rollout.
#[derive(Clone, Copy)]
pub(super) struct Turn {
    priority: Priority,
    /// The number of members that the decision can change.
    members: usize,
    /// The virtual time at which the turn starts.
    start: Duration,
}

impl Turn {
    /// Returns true for an update of many members.
    pub fn is_bulk(&self) -> bool {
        self.priority == Priority::Normal && self.members > MAX_SMALL_MEMBERS
    }

    fn end(&self) -> Duration {
        self.start + cost_of_members(self.members)
    }
}

fn cost_of_members(count: usize) -> Duration {
    COST_PER_MEMBER * u32::try_from(count).unwrap_or(u32::MAX)
}

/// The rollouts that need a decision now or later, by UID.
#[derive(Default)]
pub(super) struct WorkQueue {
    queued: BTreeMap<String, Turn>,
    timers: BTreeMap<String, Instant>,
    /// The last turn of each rollout, moved to the virtual time at which the next one can start.
    last_turns: BTreeMap<String, Turn>,
    /// The latest virtual time at which a turn without priority has started.
    clock: Duration,
    turns: u64,
}

impl WorkQueue {
    /// Queues a rollout, whose decision can change `count_members` members. A queued rollout keeps its place.
    pub fn push(&mut self, uid: String, priority: Priority, count_members: impl FnOnce() -> usize) {
        let earliest = self.clock.saturating_sub(IDLE_CREDIT);
        let start = self.last_turns.get(&uid).map_or(earliest, |turn| turn.start.max(earliest));
        self.queued.entry(uid).or_insert_with(|| Turn { priority, members: count_members(), start }).priority =
            priority;
    }

    /// Adds the cost of a turn to the rollout's virtual time.
    pub fn charge(&mut self, uid: &str, cpu_time: Duration, changed_members: usize) {
        if let Some(turn) = self.last_turns.get_mut(uid) {
            let weight = if turn.members > MAX_SMALL_MEMBERS { 1 } else { SMALL_WEIGHT };
            turn.start += (cpu_time + cost_of_members(changed_members)) / weight;
        }
    }

    /// Drops the virtual time of a deleted rollout.
    pub fn forget(&mut self, uid: &str) {
        self.last_turns.remove(uid);
    }

    /// Removes the next rollout that `is_ready`, and cancels its timer.
    pub fn pop(&mut self, is_ready: impl Fn(&str, &Turn) -> bool) -> Option<(String, Turn)> {
        let is_fair_turn = (self.turns + 1).is_multiple_of(FAIR_TURN_INTERVAL);
        let ready = self.queued.iter().filter(|(uid, turn)| is_ready(uid, turn));
        let (uid, &turn) = ready.min_by_key(|(_, turn)| ((!is_fair_turn).then_some(turn.priority), turn.end()))?;
        let uid = uid.clone();
        self.turns += 1;
        if turn.priority == Priority::Normal {
            self.clock = self.clock.max(turn.start);
        }
        // A rollback runs ahead of the clock. That must not delay the fix that follows it.
        self.last_turns.insert(uid.clone(), Turn { start: turn.start.min(self.clock + MAX_DEBT), ..turn });
        self.queued.remove(&uid);
        self.timers.remove(&uid);
        Some((uid, turn))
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

    const LARGE: usize = 250;

    /// Returns the turns of 100 large rollouts after one other has arrived. All of them always have more work, and every
    /// decision takes 10ms.
    fn turns(priority: Priority, members: usize, count: usize) -> Vec<String> {
        let mut queue = WorkQueue::default();
        (0..100).for_each(|number| queue.push(format!("large-{number}"), Priority::Normal, || LARGE));
        let turn = |turn| {
            if turn == 8 {
                queue.push("other".to_owned(), priority, || members);
            }
            let (uid, Turn { priority, members, .. }) = queue.pop(|_, _| true).unwrap();
            queue.charge(&uid, Duration::from_millis(10), members);
            queue.push(uid.clone(), priority, || members);
            uid
        };
        (0..8 + count).map(turn).collect::<Vec<_>>().split_off(8)
    }

    #[test]
    fn rule_62_rollbacks_and_small_rollouts_go_first_but_starve_nothing() {
        for (priority, members, in_a_row) in [(Priority::Rollback, LARGE, 7), (Priority::Normal, 1, 12)] {
            assert_eq!(turns(priority, members, in_a_row), vec!["other"; in_a_row]);
            assert_eq!(turns(priority, members, 2000).into_iter().collect::<BTreeSet<_>>().len(), 101);
        }
    }

    #[test]
    fn rollout_that_is_not_ready_stays_queued() {
        let mut queue = WorkQueue::default();
        queue.push("a".to_owned(), Priority::Rollback, || LARGE);
        assert!(queue.pop(|_, _| false).is_none());
        assert_eq!(queue.pop(|_, turn| !turn.is_bulk()).unwrap().0, "a");
    }
}
