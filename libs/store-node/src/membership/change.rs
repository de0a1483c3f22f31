//! Membership changes: the request types, their log entry encoding and their results.
//!
//! `raft` recognizes a change by its entry type alone. The change itself is stored in the entry's context, in this
//! crate's encoding. The entry's data, which `raft` parses as protobuf on proposal, is always empty and parses as an
//! unspecified single change.

use bytes::Bytes;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, Entry, EntryType};

use crate::codec::{self, Reader, Writer};
use crate::membership::{MAX_NAME_BYTES, MAX_URL_BYTES, Membership, ReplicaInfo};

/// Maximum size of an encoded change in bytes.
pub(crate) const MAX_CHANGE_BYTES: usize = MAX_NAME_BYTES + MAX_URL_BYTES + 64;
const ENCODING_VERSION: u8 = 1;
const ADD_LEARNER: u8 = 1;
const PROMOTE: u8 = 2;
const REMOVE: u8 = 3;

/// A membership change. Changes are applied one at a time and each affects at most one voter, so the old and new
/// quorums overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum MembershipChange {
    /// Adds a replica as a learner.
    AddLearner { raft_id: u64, info: ReplicaInfo },
    /// Promotes a learner to voter.
    Promote { raft_id: u64 },
    /// Removes a replica permanently. Its Raft ID cannot be reused.
    Remove { raft_id: u64 },
}

/// The reason why a membership change was rejected. The change has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum MembershipRejection {
    /// Another change is pending, or a new leader has not yet applied the entries of earlier terms.
    #[error("another membership change is in progress")]
    InProgress,
    /// The learner lags. As a voter it would raise the quorum size without helping to reach it.
    #[error("replica {raft_id} has not caught up: matched index {matched}, last index {last}")]
    NotCaughtUp { raft_id: u64, matched: u64, last: u64 },
    /// Too few of the resulting voters are reachable.
    #[error("change would lose quorum: only {reachable} of {voters} voters are reachable")]
    NoQuorum { reachable: usize, voters: usize },
    /// No replica has this Raft ID.
    #[error("replica {raft_id} not found")]
    Unknown { raft_id: u64 },
    /// The Raft ID belonged to a removed replica.
    #[error("replica {raft_id} was removed and its number cannot be reused")]
    Removed { raft_id: u64 },
    /// A voter or learner already has this Raft ID, name or incarnation.
    #[error("a member with this number, name or incarnation already exists")]
    Duplicate,
    /// The replica is already a voter.
    #[error("replica {raft_id} is already a voter")]
    AlreadyVoter { raft_id: u64 },
    /// The last voter cannot be removed.
    #[error("cannot remove the last voter")]
    LastVoter,
    /// The Raft ID or incarnation is zero, or the name or URL is empty or too long.
    #[error("number and incarnation must be positive, and name and URL must not be empty or too long")]
    Invalid,
    /// The limit on current replicas, or on current and removed replicas together, is reached.
    #[error("too many current or former replicas in this store")]
    TooManyReplicas,
    /// The limit on removed replicas is reached.
    #[error("too many replicas were removed from this store")]
    TooManyRemoved,
    /// Another leader's entry overwrote the change in the log.
    #[error("leader changed before the membership change was committed")]
    Replaced,
}

impl MembershipRejection {
    /// Returns true if retrying the same change shortly can succeed.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::InProgress | Self::Replaced)
    }
}

/// The result of a membership change request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum MembershipOutcome {
    /// The change took effect. Contains the new membership.
    Applied(Membership),
    /// This replica is not the leader, or is transferring leadership because it is being removed.
    NotLeader,
    /// The change was rejected and has no effect.
    Rejected { reason: MembershipRejection },
    /// The change was appended by a leader that was then deposed. It may or may not take effect.
    Unknown,
}

impl MembershipChange {
    /// Builds the log entry to propose.
    pub(crate) fn to_entry(&self) -> Entry {
        let mut entry = Entry { context: self.encode().into(), ..Entry::default() };
        entry.set_entry_type(EntryType::EntryConfChange);
        entry
    }

    /// Decodes the change in an entry. Returns `None` if the entry holds a transaction.
    pub(crate) fn from_entry(entry: &Entry) -> Result<Option<Self>, codec::Error> {
        match entry.get_entry_type() {
            EntryType::EntryNormal => Ok(None),
            EntryType::EntryConfChange if entry.data.is_empty() => Self::decode(entry.context.clone()).map(Some),
            _ => Err(codec::Error::Unknown { field: "entry kind", found: 0 }),
        }
    }

    /// Converts the change to the form that `raft` needs when the entry is applied.
    pub(crate) fn to_raft(&self) -> ConfChangeV2 {
        let (kind, raft_id) = match self {
            Self::AddLearner { raft_id, .. } => (ConfChangeType::AddLearnerNode, *raft_id),
            Self::Promote { raft_id } => (ConfChangeType::AddNode, *raft_id),
            Self::Remove { raft_id } => (ConfChangeType::RemoveNode, *raft_id),
        };
        let mut single = ConfChangeSingle::default();
        single.set_change_type(kind);
        single.node_id = raft_id;
        let mut change = ConfChangeV2::default();
        change.set_changes(vec![single].into());
        change
    }

    fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(ENCODING_VERSION);
        let (kind, raft_id) = match self {
            Self::AddLearner { raft_id, .. } => (ADD_LEARNER, raft_id),
            Self::Promote { raft_id } => (PROMOTE, raft_id),
            Self::Remove { raft_id } => (REMOVE, raft_id),
        };
        writer.u8(kind);
        writer.u64(*raft_id);
        if let Self::AddLearner { info, .. } = self {
            info.encode(&mut writer);
        }
        writer.finish()
    }

    fn decode(bytes: Bytes) -> Result<Self, codec::Error> {
        let mut reader = Reader::new(bytes);
        reader.version("change version", ENCODING_VERSION)?;
        let kind = reader.u8("change")?;
        let raft_id = reader.u64("number")?;
        let change = match kind {
            ADD_LEARNER => Self::AddLearner { raft_id, info: ReplicaInfo::decode(&mut reader)? },
            PROMOTE => Self::Promote { raft_id },
            REMOVE => Self::Remove { raft_id },
            found => return Err(codec::Error::Unknown { field: "change", found: found.into() }),
        };
        reader.finish()?;
        Ok(change)
    }
}

#[cfg(test)]
#[path = "change_test.rs"]
mod tests;
