//! Paces the statuses in which only progress has changed, so that the work for the controller and the hub is bounded
//! however many members report (rule 61).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use tokio::time::Instant;

use crate::cache::Caches;

/// The delay after a paced status: at most 20 per second.
const INTERVAL: Duration = Duration::from_millis(50);
/// The additional delay per member of the rollout. A status takes about 2 µs per member to compute.
const INTERVAL_PER_MEMBER: Duration = Duration::from_micros(100);
/// While changed rollouts are waiting, the resync gets one in this many turns.
const RESYNC_TURN_INTERVAL: u64 = 4;

/// The rollouts whose status waits for its turn.
#[derive(Default)]
pub(super) struct Pacer {
    /// The [`milestone`] at which each rollout was last admitted, by UID.
    milestones: BTreeMap<String, u64>,
    waiting: VecDeque<String>,
    /// The rollouts that wait only for the periodic resync.
    resyncing: VecDeque<String>,
    next_turn: Option<Instant>,
    turns: u64,
}

impl Pacer {
    /// Returns whether a changed rollout is written at once, because it has reached a milestone. Otherwise it waits.
    pub fn admit(&mut self, caches: &Caches, uid: &String) -> bool {
        let Some(milestone) = milestone(caches, uid) else {
            self.milestones.remove(uid);
            return true;
        };
        let is_new = self.milestones.insert(uid.clone(), milestone) != Some(milestone);
        if !is_new && !self.waiting.contains(uid) {
            self.waiting.push_back(uid.clone());
        }
        is_new
    }

    /// Queues unchanged rollouts. Those that an earlier resync has not reached yet keep their place.
    pub fn resync(&mut self, mut uids: BTreeSet<String>) {
        self.resyncing.retain(|uid| uids.remove(uid));
        self.resyncing.extend(uids);
    }

    /// Returns the time of the next turn, if a rollout is waiting.
    pub fn next_turn(&self) -> Option<Instant> {
        if self.waiting.is_empty() && self.resyncing.is_empty() { None } else { self.next_turn }
    }

    /// Removes the rollout that has waited longest, if its turn has come.
    pub fn take_due(&mut self, caches: &Caches, now: Instant) -> Option<String> {
        let is_resync_turn =
            self.turns % RESYNC_TURN_INTERVAL == RESYNC_TURN_INTERVAL - 1 && !self.resyncing.is_empty();
        let queue = if self.waiting.is_empty() || is_resync_turn { &mut self.resyncing } else { &mut self.waiting };
        let uid = queue.pop_front_if(|_| self.next_turn.is_none_or(|at| at <= now))?;
        self.turns += 1;
        let members = caches.mirror.read().rollout(&uid).map_or(0, |stored| stored.state.plan.len());
        self.next_turn = Some(now + INTERVAL + INTERVAL_PER_MEMBER * u32::try_from(members).unwrap_or(u32::MAX));
        Some(uid)
    }
}

/// Returns a hash of what users, actions and recovery wait for in the status: the spec, the position of the run and its
/// holds. Returns `None` if the rollout is not on the hub or its finalizer may need a write.
fn milestone(caches: &Caches, uid: &str) -> Option<u64> {
    let hub = caches.hub.read();
    let mirror = caches.mirror.read();
    let mut hasher = DefaultHasher::new();
    let object = hub.rollout_by_uid(uid).filter(|object| object.has_finalizer())?;
    (object.metadata.generation, object.unvalidated_since()).hash(&mut hasher);
    hub.templates.resolved.get(uid).map(|(_, desired)| desired.generation()).hash(&mut hasher);
    if let Some(state) = mirror.rollout(uid).map(|stored| &stored.state) {
        let header = Some(&state.header).filter(|header| !header.finalizer_released)?;
        (header.epoch, header.rebuilt_at.is_some(), &header.held_for, header.revisions.quarantined().count())
            .hash(&mut hasher);
        for run in &state.runs {
            (run.number, run.stage_index, run.step, run.phase.as_str()).hash(&mut hasher);
        }
    }
    Some(hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_overtake_the_resync_without_starving_it() {
        let caches = crate::testing::environment::caches(&[]);
        let mut pacer = Pacer::default();
        pacer.resync(["x", "y"].map(String::from).into());
        pacer.waiting.extend(["a", "b", "c", "d"].map(String::from));
        let turns = (0..).map_while(|turn| pacer.take_due(&caches, Instant::now() + INTERVAL * turn));
        assert_eq!(turns.collect::<String>(), "abcxdy");
    }
}
