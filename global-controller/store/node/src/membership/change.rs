//! Changes of the membership: what may be asked for, the log entry of a change, and the answer to whoever asked.
//!
//! A change is an entry of a kind that `raft` recognizes by its type alone. The change stands in the entry's context in
//! our own encoding, and the data, which `raft`'s protobuf parser reads when an entry is proposed, is always empty: to
//! the parser that is "some single change".

use bytes::Bytes;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, Entry, EntryType};

use crate::RequestId;
use crate::codec::{self, Reader, Writer};
use crate::log_places::{Fate, LogPlaces};
use crate::membership::{MAX_NAME_BYTES, MAX_URL_BYTES, Membership, ReplicaInfo};
use crate::table::Position;

/// Largest encoded change in bytes.
pub(crate) const MAX_CHANGE_BYTES: usize = MAX_NAME_BYTES + MAX_URL_BYTES + 64;
const ENCODING_VERSION: u8 = 1;
const ADD_LEARNER: u8 = 1;
const PROMOTE: u8 = 2;
const REMOVE: u8 = 3;

/// A change of the membership. Changes follow one another, and each moves at most one vote, so that the majorities
/// before and after it overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum MembershipChange {
    /// A new replica follows without a vote.
    AddLearner { number: u64, info: ReplicaInfo },
    /// A learner gets a vote.
    Promote { number: u64 },
    /// A replica leaves for good; its number can't be used again.
    Remove { number: u64 },
}

/// The reason why a change is not made. Nothing of it entered the log, or took effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum Refusal {
    /// Changes follow one another; a new leader first settles what its predecessors began.
    #[error("another change is still in progress")]
    InProgress,
    /// A voter that lags would count in each majority and help none.
    #[error("replica {number} has not caught up: it holds entries up to {matched} of {last}")]
    NotCaughtUp { number: u64, matched: u64, last: u64 },
    /// Too few of the voters that there would be are heard from.
    #[error("only {heard} of the {voters} voters that there would be are heard from")]
    NoQuorum { heard: usize, voters: usize },
    /// No replica has this number.
    #[error("there is no replica {number}")]
    Unknown { number: u64 },
    /// The number belonged to a replica that was removed.
    #[error("replica {number} was removed; its number is never used again")]
    Retired { number: u64 },
    /// A member has this number, name or incarnation.
    #[error("a member has this number, name or incarnation already")]
    Taken,
    /// The replica has a vote already.
    #[error("replica {number} votes already")]
    AlreadyVoter { number: u64 },
    /// The last voter can't leave.
    #[error("no voter would be left")]
    NoVoter,
    /// A number or incarnation of zero, or a name or url that is empty or too long.
    #[error("number and incarnation must be above zero, name and url neither empty nor too long")]
    Unfit,
    /// The bound on members, or on all that ever were.
    #[error("too many replicas belong or belonged to this store")]
    TooManyMembers,
    /// The bound on removed replicas.
    #[error("too many replicas were removed from this store")]
    TooManyRetired,
    /// Another leader's entry took its place in the log.
    #[error("another leader took over before the change was committed")]
    Replaced,
}

impl Refusal {
    /// True when the same change may well be made a moment later.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::InProgress | Self::Replaced)
    }
}

/// The answer to whoever asked for a change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum MembershipOutcome {
    /// The change took effect; the membership after it.
    Applied(Membership),
    /// This replica doesn't lead, or is handing over because it is the one to be removed.
    NotLeader,
    /// The change takes no effect.
    Refused { reason: Refusal },
    /// The change entered the log of a leader that lost its office; perhaps it takes effect.
    Unknown,
}

impl MembershipChange {
    /// The entry to propose.
    pub(crate) fn to_entry(&self) -> Entry {
        let mut entry = Entry { context: self.encode().into(), ..Entry::default() };
        entry.set_entry_type(EntryType::EntryConfChange);
        entry
    }

    /// Reads an entry; `None` when it holds a transaction.
    pub(crate) fn of_entry(entry: &Entry) -> Result<Option<Self>, codec::Error> {
        match entry.get_entry_type() {
            EntryType::EntryNormal => Ok(None),
            EntryType::EntryConfChange if entry.data.is_empty() => Self::decode(entry.context.clone()).map(Some),
            _ => Err(codec::Error::Unknown { field: "entry kind", found: 0 }),
        }
    }

    /// The change in `raft`'s own terms, which it is told when the entry is applied.
    pub(crate) fn to_raft(&self) -> ConfChangeV2 {
        let (kind, number) = match self {
            Self::AddLearner { number, .. } => (ConfChangeType::AddLearnerNode, *number),
            Self::Promote { number } => (ConfChangeType::AddNode, *number),
            Self::Remove { number } => (ConfChangeType::RemoveNode, *number),
        };
        let mut single = ConfChangeSingle::default();
        single.set_change_type(kind);
        single.node_id = number;
        let mut change = ConfChangeV2::default();
        change.set_changes(vec![single].into());
        change
    }

    fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(ENCODING_VERSION);
        let (kind, number) = match self {
            Self::AddLearner { number, .. } => (ADD_LEARNER, number),
            Self::Promote { number } => (PROMOTE, number),
            Self::Remove { number } => (REMOVE, number),
        };
        writer.u8(kind);
        writer.u64(*number);
        if let Self::AddLearner { info, .. } = self {
            info.encode(&mut writer);
        }
        writer.finish()
    }

    fn decode(bytes: Bytes) -> Result<Self, codec::Error> {
        let mut reader = Reader::new(bytes);
        reader.version("change version", ENCODING_VERSION)?;
        let (kind, number) = (reader.u8("change")?, reader.u64("number")?);
        let change = match kind {
            ADD_LEARNER => Self::AddLearner { number, info: ReplicaInfo::decode(&mut reader)? },
            PROMOTE => Self::Promote { number },
            REMOVE => Self::Remove { number },
            found => return Err(codec::Error::Unknown { field: "change", found: found.into() }),
        };
        reader.finish()?;
        Ok(change)
    }
}

/// Callers who wait for a change that entered the log: a leader has one at most.
#[derive(Debug, Default)]
pub(crate) struct ChangeRequests(LogPlaces);

impl ChangeRequests {
    pub(crate) fn place(&mut self, id: RequestId, position: Position) {
        self.0.place(id, position);
    }

    /// Answers everything placed up to and with `position`, which was applied; `outcome` if it was a change.
    pub(crate) fn applied(
        &mut self,
        position: Position,
        outcome: Option<&MembershipOutcome>,
        answers: &mut Vec<(RequestId, MembershipOutcome)>,
    ) {
        self.0.settle(position, |id, fate| {
            let answer = match fate {
                Fate::Applied => outcome.cloned().unwrap_or(MembershipOutcome::Unknown),
                Fate::Replaced => MembershipOutcome::Refused { reason: Refusal::Replaced },
                Fate::Skipped => MembershipOutcome::Unknown,
            };
            answers.push((id, answer));
        });
    }

    pub(crate) fn tick(&mut self, answers: &mut Vec<(RequestId, MembershipOutcome)>) {
        self.0.tick(|id| answers.push((id, MembershipOutcome::Unknown)));
    }
}

#[cfg(test)]
#[path = "change_test.rs"]
mod tests;
