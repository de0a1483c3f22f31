//! Proposals of callers: those that wait for the next message to the log, and those that lie in the log at a known
//! place.

use raft::StateRole;
use raft::eraftpb::{Entry, Message, MessageType};

use crate::RequestId;
use crate::interface::Outputs;
use crate::log_places::{Fate, LogPlaces};
use crate::node::{Error, Node};
use crate::table::{AppliedState, Position};
use crate::txn::{Txn, TxnOutcome};

/// Entries proposed in one message; the rest of a batch of inputs follows in the next.
const MAX_PROPOSED_AT_ONCE: usize = 1024;

/// The answer to whoever proposed a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProposalOutcome {
    /// The transaction went through the log.
    Applied(TxnOutcome),
    /// The transaction never entered the log: this replica doesn't lead.
    NotLeader,
    /// The transaction never entered the log: too much is proposed and not yet committed.
    Overloaded,
    /// The transaction lost its place in the log to another leader's entry, and never takes effect.
    Replaced,
    /// The transaction entered the log of a leader that lost its office; perhaps it takes effect.
    Unknown,
}

/// Proposals that have no answer yet.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    waiting: Vec<(RequestId, Entry)>,
    placed: LogPlaces,
}

impl Proposals {
    /// Takes a transaction that goes into the log at the end of this step.
    pub(crate) fn add(&mut self, id: RequestId, txn: &Txn) {
        self.waiting.push((id, Entry { data: txn.encode().into(), ..Entry::default() }));
    }

    /// Answers everything placed up to and with `position`, which was applied with `outcome`.
    pub(crate) fn applied(
        &mut self,
        position: Position,
        mut outcome: Option<TxnOutcome>,
        answers: &mut Vec<(RequestId, ProposalOutcome)>,
    ) {
        self.placed.settle(position, |id, fate| {
            let answer = match fate {
                Fate::Applied => outcome.take().map_or(ProposalOutcome::Unknown, ProposalOutcome::Applied),
                Fate::Replaced => ProposalOutcome::Replaced,
                Fate::Skipped => ProposalOutcome::Unknown,
            };
            answers.push((id, answer));
        });
    }

    /// Counts a tick, and gives up what was placed too long ago.
    pub(crate) fn tick(&mut self, answers: &mut Vec<(RequestId, ProposalOutcome)>) {
        self.placed.tick(|id| answers.push((id, ProposalOutcome::Unknown)));
    }
}

impl<S: AppliedState> Node<S> {
    /// Proposes all that waits as one message, so that each follower gets one append for all of it.
    pub(crate) fn propose(&mut self, out: &mut Outputs) -> Result<(), Error> {
        while !self.proposals.waiting.is_empty() {
            let count = self.proposals.waiting.len().min(MAX_PROPOSED_AT_ONCE);
            let (ids, entries): (Vec<_>, Vec<_>) = self.proposals.waiting.drain(..count).unzip();
            if self.raw.raft.state != StateRole::Leader {
                out.proposals.extend(ids.into_iter().map(|id| (id, ProposalOutcome::NotLeader)));
                continue;
            }
            let mut message = Message::default();
            message.set_msg_type(MessageType::MsgPropose);
            message.from = self.config.id;
            message.set_entries(entries.into());
            let next = self.last_index() + 1;
            match self.raw.raft.step(message) {
                Ok(()) => {
                    let term = self.raw.raft.term;
                    for (index, id) in (next..).zip(ids) {
                        self.proposals.placed.place(id, Position { term, index });
                    }
                }
                Err(raft::Error::ProposalDropped) => {
                    out.proposals.extend(ids.into_iter().map(|id| (id, ProposalOutcome::Overloaded)));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> Position {
        Position { term, index }
    }

    #[test]
    fn a_proposal_whose_place_went_to_another_term_certainly_has_no_effect() {
        let mut proposals = Proposals::default();
        proposals.placed.place(1, at(3, 10));
        proposals.placed.place(2, at(5, 10));
        proposals.placed.place(3, at(3, 11));
        let mut answers = Vec::new();
        let outcome = TxnOutcome::Committed { revision: 7 };
        proposals.applied(at(5, 10), Some(outcome.clone()), &mut answers);
        assert_eq!(answers, vec![(1, ProposalOutcome::Replaced), (2, ProposalOutcome::Applied(outcome))]);
    }

    #[test]
    fn a_proposal_that_a_snapshot_skips_is_unknown() {
        let mut proposals = Proposals::default();
        proposals.placed.place(1, at(3, 10));
        let mut answers = Vec::new();
        proposals.applied(at(4, 20), None, &mut answers);
        assert_eq!(answers, vec![(1, ProposalOutcome::Unknown)]);
    }
}
