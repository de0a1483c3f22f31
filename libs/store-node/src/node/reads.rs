//! Linearizable reads using Raft's read index. Reads are batched into rounds, each with a unique context.

use std::collections::{BTreeMap, VecDeque};

use crate::RequestId;
use crate::config::InjectedBug;

/// Maximum concurrent rounds. A read that arrives during a round starts the next one without waiting.
const MAX_ROUNDS: usize = 8;
/// Ticks after which an unconfirmed round is retried. Messages can be lost, and a new leader does not know earlier
/// rounds.
const RETRY_TICKS: u64 = 5;
/// Ticks after which a read expires. Longer than any client deadline.
const EXPIRY_TICKS: u64 = 1_000;

struct Read {
    id: RequestId,
    created_at: u64,
}

struct Round {
    context: Vec<u8>,
    reads: Vec<Read>,
    started_at: u64,
}

pub(crate) struct Reads {
    raft_id: u64,
    boot_id: u64,
    counter: u64,
    /// Set only by the simulation, to prove that its checks detect the bug.
    injected_bug: InjectedBug,
    now: u64,
    waiting: Vec<Read>,
    rounds: VecDeque<Round>,
    confirmed: BTreeMap<u64, Vec<Read>>,
}

impl Reads {
    pub(crate) fn new(raft_id: u64, boot_id: u64, injected_bug: InjectedBug) -> Self {
        let waiting = Vec::new();
        let rounds = VecDeque::new();
        let confirmed = BTreeMap::new();
        Self { raft_id, boot_id, counter: 0, injected_bug, now: 0, waiting, rounds, confirmed }
    }

    pub(crate) fn add(&mut self, id: RequestId) {
        self.waiting.push(Read { id, created_at: self.now });
    }

    /// Starts a round for all waiting reads, if any, and returns its context.
    pub(crate) fn start_round(&mut self) -> Option<Vec<u8>> {
        if self.waiting.is_empty() || self.rounds.len() >= MAX_ROUNDS {
            return None;
        }
        if self.injected_bug == InjectedBug::SkipReadIndex {
            self.confirmed.entry(0).or_default().append(&mut self.waiting);
            return None;
        }
        self.counter += 1;
        let boot_id = if self.injected_bug == InjectedBug::ReusedReadContext { 0 } else { self.boot_id };
        let context = [self.raft_id, boot_id, self.counter].map(u64::to_le_bytes).concat();
        let reads = std::mem::take(&mut self.waiting);
        self.rounds.push_back(Round { context: context.clone(), reads, started_at: self.now });
        Some(context)
    }

    /// Records that a quorum confirmed a round. Its reads can be served once `index` is applied. Contexts of abandoned
    /// rounds are ignored.
    pub(crate) fn confirm(&mut self, context: &[u8], index: u64) {
        let Some(position) = self.rounds.iter().position(|round| round.context == context) else { return };
        if let Some(round) = self.rounds.remove(position) {
            self.confirmed.entry(index).or_default().extend(round.reads);
        }
    }

    /// Removes and returns the reads that can be served now.
    pub(crate) fn take_ready(&mut self, applied: u64) -> Vec<RequestId> {
        let mut ready = Vec::new();
        while let Some(first) = self.confirmed.first_entry() {
            if *first.key() > applied {
                break;
            }
            ready.extend(first.remove().into_iter().map(|read| read.id));
        }
        ready
    }

    /// Advances the clock by one tick, requeues the reads of timed-out rounds, and returns the expired reads.
    pub(crate) fn tick(&mut self) -> Vec<RequestId> {
        self.now += 1;
        while self.rounds.front().is_some_and(|round| self.now - round.started_at >= RETRY_TICKS) {
            if let Some(round) = self.rounds.pop_front() {
                self.waiting.extend(round.reads);
                if self.injected_bug == InjectedBug::ReusedReadContext {
                    self.counter -= 1;
                }
            }
        }
        let now = self.now;
        let expired = self.waiting.extract_if(.., |read| now - read.created_at >= EXPIRY_TICKS);
        expired.map(|read| read.id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retried_round_gets_new_context_and_ignores_the_old_one() {
        let mut reads = Reads::new(1, 2, InjectedBug::None);
        reads.add(10);
        let first = reads.start_round().unwrap();
        assert!(reads.start_round().is_none());
        for _ in 0..RETRY_TICKS {
            assert!(reads.tick().is_empty());
        }
        let second = reads.start_round().unwrap();
        assert_ne!(first, second);
        reads.confirm(&first, 5);
        assert!(reads.take_ready(9).is_empty());
        reads.confirm(&second, 5);
        assert!(reads.take_ready(4).is_empty());
        assert_eq!(reads.take_ready(5), vec![10]);
    }

    #[test]
    fn unconfirmed_read_expires() {
        let mut reads = Reads::new(1, 2, InjectedBug::None);
        reads.add(10);
        let expired: Vec<_> = (0..2 * EXPIRY_TICKS)
            .flat_map(|_| {
                reads.start_round();
                reads.tick()
            })
            .collect();
        assert_eq!(expired, vec![10]);
    }
}
