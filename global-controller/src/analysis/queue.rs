//! Decides which measurement rounds run while a Prometheus source has more work than capacity.
//!
//! A waiting round is only a name. Its queries and their evaluation time are computed when it starts, so it takes no memory
//! and measures nothing stale. A rollout has at most one round, so the queue cannot outgrow the number of rollouts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

/// The Prometheus sources of a round, which are nearly always one. Only rounds with the same sources wait for each other, so
/// a source that hangs delays no round that does not need it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lane {
    /// Empty if the round has only checks and queries to agents. It then never waits here.
    pub sources: BTreeSet<String>,
    /// The number of rounds that may run at once.
    pub slots: usize,
}

/// A round that waits or runs.
#[derive(Clone, Debug)]
pub(super) struct Round {
    pub lane: Lane,
    pub tenant: String,
    /// The `source` labels of everything that the round queries, including web sources and agents.
    pub labels: BTreeSet<String>,
    pub queued_at: Instant,
    /// The time until which other rounds go first. Later than `queued_at` if the round has only preflights.
    pub yields_until: Instant,
}

/// The rounds, by rollout UID.
#[derive(Default)]
pub(super) struct RoundQueue {
    waiting: BTreeMap<String, Round>,
    running: BTreeMap<String, Round>,
}

impl RoundQueue {
    pub fn contains(&self, uid: &str) -> bool {
        self.waiting.contains_key(uid) || self.running.contains_key(uid)
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.running.is_empty()
    }

    /// Adds a round, and returns whether it may run at once. Call [`Self::start_next`] first, so that it overtakes none.
    pub fn push(&mut self, uid: String, round: Round) -> bool {
        let may_run = Load::of(&self.running).has_room_for(&round);
        let rounds = if may_run { &mut self.running } else { &mut self.waiting };
        rounds.insert(uid, round);
        may_run
    }

    /// Marks the next waiting round that may run as running, and returns its rollout.
    ///
    /// Measurements go first, then the tenant with the fewest running rounds, then the oldest round. A round that `is_stuck`
    /// needs no slot.
    pub fn start_next(&mut self, now: Instant, is_stuck: impl Fn(&Round) -> bool) -> Option<String> {
        let load = Load::of(&self.running);
        let startable = self.waiting.iter().filter(|(_, round)| load.has_room_for(round) || is_stuck(round));
        let (uid, _) =
            startable.min_by_key(|(_, round)| (round.yields_until > now, load.of_tenant(round), round.yields_until))?;
        let (uid, round) = self.waiting.remove_entry(&uid.clone())?;
        self.running.insert(uid.clone(), round);
        Some(uid)
    }

    /// Frees the slot of a running round.
    pub fn finish(&mut self, uid: &str) {
        self.running.remove(uid);
    }

    /// Returns the number of unfinished rounds and the age of the oldest, by `source` label.
    pub fn backlog(&self, now: Instant) -> BTreeMap<&str, (u32, Duration)> {
        let mut backlog: BTreeMap<&str, (u32, Duration)> = BTreeMap::new();
        for round in self.waiting.values().chain(self.running.values()) {
            for label in &round.labels {
                let (count, age) = backlog.entry(label).or_default();
                *count += 1;
                *age = now.saturating_duration_since(round.queued_at).max(*age);
            }
        }
        backlog
    }
}

/// The numbers of running rounds.
#[derive(Default)]
struct Load<'a> {
    by_lane: BTreeMap<&'a Lane, usize>,
    by_tenant: BTreeMap<(&'a Lane, &'a str), usize>,
}

impl<'a> Load<'a> {
    fn of(running: &'a BTreeMap<String, Round>) -> Self {
        let mut load = Self::default();
        for round in running.values().filter(|round| !round.lane.sources.is_empty()) {
            *load.by_lane.entry(&round.lane).or_default() += 1;
            *load.by_tenant.entry((&round.lane, round.tenant.as_str())).or_default() += 1;
        }
        load
    }

    fn of_tenant(&self, round: &'a Round) -> usize {
        self.by_tenant.get(&(&round.lane, round.tenant.as_str())).copied().unwrap_or(0)
    }

    /// A tenant gets a slot only while it has fewer than are free. One alone gets half, and a few leave room for another. Slow
    /// tenants can still fill the lane, so as many slots again are kept for those that have no running round.
    fn has_room_for(&self, round: &'a Round) -> bool {
        let used = self.by_lane.get(&round.lane).copied().unwrap_or(0);
        match self.of_tenant(round) {
            _ if round.lane.sources.is_empty() => true,
            0 => used < 2 * round.lane.slots,
            own => own < round.lane.slots.saturating_sub(used),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn round(source: &str, tenant: &str, queued_at: Instant) -> Round {
        let sources = BTreeSet::from([source.to_owned()]);
        let lane = Lane { sources: sources.clone(), slots: 4 };
        Round { lane, tenant: tenant.to_owned(), labels: sources, queued_at, yields_until: queued_at }
    }

    /// Returns a queue in which the tenant "shop" uses its half of "central", with the rounds "a" and "b".
    fn full_queue(now: Instant) -> RoundQueue {
        let mut queue = RoundQueue::default();
        assert!(["a", "b"].iter().all(|uid| queue.push((*uid).to_owned(), round("central", "shop", now))));
        queue
    }

    fn replace(queue: &mut RoundQueue, uid: &str, now: Instant) -> String {
        assert_eq!(queue.start_next(now, |_| false), None);
        queue.finish(uid);
        queue.start_next(now, |_| false).unwrap()
    }

    #[test]
    fn rule_27_measurements_go_before_preflights_until_those_have_waited() {
        let now = Instant::now();
        let mut queue = full_queue(now);
        queue.push("preflight".to_owned(), Round { yields_until: now + 60 * SECOND, ..round("central", "shop", now) });
        queue.push("early".to_owned(), round("central", "shop", now + SECOND));
        assert_eq!(replace(&mut queue, "a", now + SECOND), "early");
        queue.push("late".to_owned(), round("central", "shop", now + 61 * SECOND));
        assert_eq!(queue.backlog(now + 61 * SECOND), [("central", (4, 61 * SECOND))].into());
        assert_eq!(replace(&mut queue, "b", now + 61 * SECOND), "preflight");
    }

    #[test]
    fn rule_27_backlog_delays_no_other_tenant_or_source() {
        let now = Instant::now();
        let mut queue = full_queue(now);
        assert!(!queue.push("c".to_owned(), round("central", "shop", now)));
        assert!(queue.push("other-source".to_owned(), round("other", "shop", now)));
        assert!(queue.push("agents".to_owned(), Round { lane: Lane::default(), ..round("", "shop", now) }));
        assert!(
            ["t", "u", "v", "w", "x", "y"]
                .iter()
                .all(|name| queue.push((*name).to_owned(), round("central", name, now)))
        );
        assert!(!queue.push("z".to_owned(), round("central", "z", now + SECOND)));
        assert_eq!(replace(&mut queue, "x", now + SECOND), "z");
        assert_eq!(queue.start_next(now, |_| true).as_deref(), Some("c"), "a source that hangs frees no slot");
    }
}
