//! Holds the stream events that wait for the member's API server, so that a rollback can overtake them. No I/O.

use std::collections::VecDeque;

use crds::{Fence, Intent, RolloutAssignment};

use crate::cluster::limits::{self, MIB};

/// The memory at which the stream is no longer read. It fits thousands of image assignments, or hundreds with manifests.
const MAX_BYTES: usize = 32 * MIB;
/// The same for an agentless member, which shares its process with up to thousands of others.
const MAX_AGENTLESS_BYTES: usize = MIB;
/// The maximum number of assignments that are stored concurrently.
const MAX_BATCH: usize = 8;
/// The memory at which a batch is complete. Storing an assignment takes several copies of it.
const BATCH_BYTES: usize = MIB;

/// An assignment that is not stored yet.
#[derive(Debug, PartialEq)]
pub(super) struct ReceivedAssignment {
    pub assignment: RolloutAssignment,
    /// The rollout's fence in the initial list, or the lowest fence if it was not listed. An update that overtakes the
    /// list must not raise the floor above other updates.
    pub listed_fence: Fence,
    bytes: usize,
}

/// The next thing to do.
#[derive(Debug, PartialEq)]
pub(super) enum Work {
    /// Store assignments of distinct rollouts.
    Accept(Vec<ReceivedAssignment>),
    Synced,
    Upload,
}

/// The unprocessed events of one stream.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The latest assignment of each rollout, in order of arrival.
    assignments: VecDeque<ReceivedAssignment>,
    /// At most one `Synced` and one `Upload`, each with the number of assignments that precede it.
    signals: VecDeque<(usize, Work)>,
    is_list_complete: bool,
    /// True if an event of the initial list was skipped.
    has_gap_in_list: bool,
    bytes: usize,
}

impl Inbox {
    /// Adds an assignment that takes `bytes` of memory. It replaces a waiting assignment of the same rollout.
    pub fn push_assignment(&mut self, assignment: RolloutAssignment, bytes: usize) {
        let listed_fence = if self.is_list_complete { Fence::default() } else { assignment.spec.fence };
        let name = &assignment.spec.rollout.name;
        self.bytes += bytes;
        if let Some(waiting) = self.assignments.iter_mut().find(|waiting| waiting.assignment.spec.rollout.name == *name)
        {
            self.bytes -= waiting.bytes;
            *waiting = ReceivedAssignment { assignment, listed_fence: listed_fence.max(waiting.listed_fence), bytes };
        } else {
            self.assignments.push_back(ReceivedAssignment { assignment, listed_fence, bytes });
        }
    }

    /// Adds `Synced` or `Upload`, which are processed after all earlier assignments.
    pub fn push_signal(&mut self, signal: Work) {
        self.is_list_complete |= signal == Work::Synced;
        if self.signals.iter().all(|(_, waiting)| *waiting != signal) {
            self.signals.push_back((self.assignments.len(), signal));
        }
    }

    /// Records that an event which may be an assignment was skipped.
    pub fn record_skipped(&mut self) {
        self.has_gap_in_list |= !self.is_list_complete;
    }

    pub fn has_gap_in_list(&self) -> bool {
        self.has_gap_in_list
    }

    pub fn has_rollback(&self) -> bool {
        self.assignments.iter().any(is_rollback)
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= if is_agentless() { MAX_AGENTLESS_BYTES } else { MAX_BYTES }
    }

    /// Returns the next work: rollbacks first, and everything else in order of arrival.
    pub fn pop(&mut self) -> Option<Work> {
        let has_rollback = self.has_rollback();
        // The memory budget of an agentless member covers one response at a time for the stream.
        let max_batch = if is_agentless() { 1 } else { MAX_BATCH };
        let mut batch = Vec::new();
        let bytes_before = self.bytes;
        while batch.len() < max_batch
            && bytes_before - self.bytes < BATCH_BYTES
            && (has_rollback || self.signals.front().is_none_or(|(preceding, _)| *preceding > 0))
            && let Some(index) = self.assignments.iter().position(|waiting| is_rollback(waiting) == has_rollback)
            && let Some(received) = self.assignments.remove(index)
        {
            for (preceding, _) in self.signals.iter_mut().filter(|(preceding, _)| index < *preceding) {
                *preceding -= 1;
            }
            self.bytes -= received.bytes;
            batch.push(received);
        }
        if batch.is_empty() {
            self.assignments.shrink_to_fit();
            return self.signals.pop_front().map(|(_, signal)| signal);
        }
        Some(Work::Accept(batch))
    }
}

fn is_rollback(waiting: &ReceivedAssignment) -> bool {
    waiting.assignment.spec.intent == Intent::Rollback
}

fn is_agentless() -> bool {
    limits::cache_limit().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::assignment::fixtures::assignment;

    fn push(inbox: &mut Inbox, name: &str, generation: i64, intent: Intent) {
        let mut object = assignment(generation);
        object.spec.rollout.name = name.to_owned();
        object.spec.intent = intent;
        inbox.push_assignment(object, 1);
    }

    /// Returns the generation and the listed generation of each assignment in the next batch.
    fn pop_batch(inbox: &mut Inbox) -> Vec<(i64, i64)> {
        let Some(Work::Accept(batch)) = inbox.pop() else { return Vec::new() };
        batch.iter().map(|item| (item.assignment.spec.fence.generation, item.listed_fence.generation)).collect()
    }

    #[test]
    fn rollbacks_overtake_the_list_without_raising_its_highest_fence() {
        let mut inbox = Inbox::default();
        for (name, generation) in [("a", 1), ("b", 2), ("c", 3)] {
            push(&mut inbox, name, generation, Intent::Apply);
        }
        inbox.push_signal(Work::Synced);
        push(&mut inbox, "d", 4, Intent::Apply);
        push(&mut inbox, "c", 5, Intent::Rollback);
        push(&mut inbox, "e", 6, Intent::Rollback);
        inbox.push_signal(Work::Synced);
        assert_eq!(pop_batch(&mut inbox), [(5, 3), (6, 0)]);
        assert_eq!(pop_batch(&mut inbox), [(1, 1), (2, 2)]);
        assert_eq!(inbox.pop(), Some(Work::Synced));
        assert_eq!(pop_batch(&mut inbox), [(4, 0)]);
        assert_eq!((inbox.pop(), inbox.bytes), (None, 0));
    }
}
