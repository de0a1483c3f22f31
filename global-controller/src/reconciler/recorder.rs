//! Keeps the inputs of each rollout's latest decision in the leader's memory, so that a record only stores the
//! difference.
//!
//! A new leader starts with a record of the full inputs (a base). A decision with oversized inputs is marked as not
//! replayable instead, so that recording never makes a decision fail.

use std::ops::RangeInclusive;

use crds::Fence;
use rollout_core::replay::{RecordedInputs, RecordingGap};
use rollout_core::{Decision, Inputs, Map, MemberInfo, RolloutState};

/// Number of decisions between bases. At most this many older records must be retained to replay a decision.
pub(crate) const BASE_INTERVAL: u64 = 50;
/// Maximum size of one record's inputs: half of the transaction limit. The rest is for the decision itself.
const MAX_RECORDED_BYTES: usize = 512 * 1024;
/// The least compressed size of an entry (a record, assignment, report or claim), which predicts an oversized base.
const MIN_ENTRY_BYTES: usize = 60;

/// Records the inputs of one rollout's decisions.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    chain: Option<Chain>,
    /// The relevant inputs of the decision that is being committed.
    pending: Option<Inputs>,
    /// All member facts, as of the last search for the relevant ones.
    all_members: Map<MemberInfo>,
}

/// The records since the last base, or since a base was found too large.
#[derive(Debug)]
struct Chain {
    /// The numbers of the decisions.
    numbers: RangeInclusive<u64>,
    /// The stored size of the records.
    bytes: usize,
    /// The inputs after the last decision was committed, or `None` if they were too large.
    inputs: Option<Inputs>,
    /// The assignment fence of the last decision's assignments.
    fence: Fence,
}

/// Returns the maximum size of a record with inputs, if the store retains `allowance` bytes of the rollout's records.
pub(super) fn max_record_bytes(allowance: usize) -> usize {
    MAX_RECORDED_BYTES.min(allowance / 2)
}

impl Recorder {
    /// Returns the inputs to record for a decision, or `None` if there is nothing to commit. The store retains `allowance`
    /// bytes of the rollout's records, so a new base is recorded before the last one is dropped.
    pub fn record(
        &mut self,
        before: &RolloutState,
        decision: &Decision,
        inputs: &Inputs,
        allowance: usize,
    ) -> Option<RecordedInputs> {
        // Every decision that changes anything increments the counter.
        let number = Some(decision.state.header.decisions).filter(|number| *number != before.header.decisions)?;
        self.chain.take_if(|chain| {
            chain.numbers.end() + 1 != number
                || chain.numbers.start() + BASE_INTERVAL <= number
                || chain.bytes > allowance / 4 * 3
        });
        let previous = self.chain.as_ref().and_then(|chain| Some((chain.inputs.as_ref()?, chain.fence)));
        // After an oversized base, do not retry on every decision, because computing one is expensive.
        let is_too_large = (self.chain.is_some() && previous.is_none())
            || (before.members.len() + inputs.entry_count()) * MIN_ENTRY_BYTES > max_record_bytes(allowance);
        if is_too_large {
            return Some(RecordedInputs::NotReplayable { reason: RecordingGap::TooLarge });
        }
        let has_same_members = std::mem::replace(&mut self.all_members, inputs.members.clone()) == inputs.members
            && inputs.recovery.as_ref().is_none_or(|recovery| recovery.assignments.is_empty());
        let relevant = self.pending.insert(match previous {
            Some((previous, _)) if has_same_members && previous.desired == inputs.desired => {
                Inputs { members: previous.members.clone(), ..inputs.clone() }.with_current_windows(before)
            }
            _ => inputs.relevant_to(before),
        });
        Some(match previous {
            Some((previous, fence)) => {
                RecordedInputs::Difference { inputs: Box::new(previous.diff_to(relevant, fence)) }
            }
            None => RecordedInputs::Base { state: Box::new(before.clone()), inputs: Box::new(relevant.clone()) },
        })
    }

    /// Records that the decision was committed with a record of `bytes` bytes, and that its assignments have this assignment
    /// fence.
    pub fn mark_committed(&mut self, recorded: &RecordedInputs, bytes: usize, decision: &Decision, fence: Fence) {
        let number = decision.state.header.decisions;
        let mut inputs = self.pending.take().filter(|_| !matches!(recorded, RecordedInputs::NotReplayable { .. }));
        if let Some(inputs) = &mut inputs {
            inputs.apply_commands(&decision.commands, fence);
        }
        let (first, earlier_bytes) =
            self.chain.take().map_or((number, 0), |chain| (*chain.numbers.start(), chain.bytes));
        self.chain = Some(Chain { numbers: first..=number, bytes: earlier_bytes + bytes, inputs, fence });
    }

    /// Replaces the recorder's own copies of the committed assignments and claims with the mirror's, if they are equal.
    pub fn share_with(&mut self, assignments: Map<crds::RolloutAssignmentSpec>, claims: rollout_core::ClaimTable) {
        let Some(kept) = self.chain.as_mut().and_then(|chain| chain.inputs.as_mut()) else { return };
        if kept.assignments == assignments {
            kept.assignments = assignments;
        }
        if kept.claims.held == claims {
            kept.claims.held = claims;
        }
    }

    /// Drops the inputs of the last decision, unless a decision that builds on them is being committed.
    pub fn forget_committed(&mut self) {
        self.chain.take_if(|_| self.pending.is_none());
    }
}

#[cfg(test)]
#[path = "recorder_test.rs"]
mod tests;
