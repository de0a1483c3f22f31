//! The store's membership as recorded in snapshots: voters, learners and removed replicas.

pub(crate) mod change;

use std::collections::BTreeMap;

use raft::eraftpb::ConfState;
use serde::{Deserialize, Serialize};

use crate::codec::{self, Reader, Writer};
use change::{MembershipChange, MembershipRejection};

/// Maximum number of voters and learners together: five voters, plus capacity to replace each of them.
pub const MAX_REPLICAS: usize = 16;
/// Maximum number of removed replicas over a store's lifetime. They are kept forever, in memory and in every snapshot.
/// A thousand maximum-length names take 256 KiB.
pub const MAX_REMOVED_REPLICAS: usize = 1024;
/// Maximum length of a replica name in bytes, the same as for a DNS name.
pub const MAX_NAME_BYTES: usize = 253;
/// Maximum length of a replica URL in bytes. Far more than a scheme, name and port need.
pub const MAX_URL_BYTES: usize = 1024;

/// Name, address and incarnation of a replica. Keyed by its Raft ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReplicaInfo {
    /// The replica's name, which is also the common name of its certificate.
    pub name: String,
    /// URL of the replica's listener.
    pub url: String,
    /// A random ID that is generated when the data directory is created. A replica that loses its data returns with a
    /// different incarnation.
    pub incarnation: u64,
}

/// A replica's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// A replica that counts toward the quorum for elections and commits.
    Voter,
    /// A replica that replicates the log but does not vote.
    Learner,
}

/// The replicas of the store by Raft ID. A joining replica starts with an empty membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// Replicas that vote.
    pub voters: BTreeMap<u64, ReplicaInfo>,
    /// Replicas that replicate the log but do not vote.
    pub learners: BTreeMap<u64, ReplicaInfo>,
    /// Names of removed replicas. Their Raft IDs are never reused.
    pub removed: BTreeMap<u64, String>,
}

impl Membership {
    /// Creates the initial membership of a new store.
    pub fn from_voters(voters: BTreeMap<u64, ReplicaInfo>) -> Self {
        Self { voters, ..Self::default() }
    }

    /// Returns all voters and learners with their Raft IDs, voters first.
    pub fn replicas(&self) -> impl Iterator<Item = (u64, &ReplicaInfo)> {
        self.voters.iter().chain(&self.learners).map(|(raft_id, info)| (*raft_id, info))
    }

    /// Returns true if the replica is a voter or a learner.
    pub fn contains(&self, raft_id: u64) -> bool {
        self.role(raft_id).is_some()
    }

    /// Returns a replica's role, or `None` if it is neither a voter nor a learner.
    pub fn role(&self, raft_id: u64) -> Option<Role> {
        if self.voters.contains_key(&raft_id) {
            return Some(Role::Voter);
        }
        self.learners.contains_key(&raft_id).then_some(Role::Learner)
    }

    /// Returns the membership after `change`, or the reason for rejecting it. Depends only on replicated state, so all
    /// replicas get the same result.
    pub fn with_change(&self, change: &MembershipChange) -> Result<Self, MembershipRejection> {
        let mut next = self.clone();
        match change {
            MembershipChange::AddLearner { raft_id, info } => {
                self.check_new_replica(*raft_id, info)?;
                next.learners.insert(*raft_id, info.clone());
            }
            MembershipChange::Promote { raft_id } => {
                self.check_current_replica(*raft_id)?;
                let learner =
                    next.learners.remove(raft_id).ok_or(MembershipRejection::AlreadyVoter { raft_id: *raft_id })?;
                next.voters.insert(*raft_id, learner);
            }
            MembershipChange::Remove { raft_id } => {
                self.check_current_replica(*raft_id)?;
                if self.removed.len() >= MAX_REMOVED_REPLICAS {
                    return Err(MembershipRejection::TooManyRemoved);
                }
                let removed = next.voters.remove(raft_id).or_else(|| next.learners.remove(raft_id));
                if next.voters.is_empty() {
                    return Err(MembershipRejection::LastVoter);
                }
                next.removed.extend(removed.map(|info| (*raft_id, info.name)));
            }
        }
        Ok(next)
    }

    fn check_current_replica(&self, raft_id: u64) -> Result<(), MembershipRejection> {
        match self.contains(raft_id) {
            true => Ok(()),
            false if self.removed.contains_key(&raft_id) => Err(MembershipRejection::Removed { raft_id }),
            false => Err(MembershipRejection::Unknown { raft_id }),
        }
    }

    fn check_new_replica(&self, raft_id: u64, info: &ReplicaInfo) -> Result<(), MembershipRejection> {
        let ReplicaInfo { name, url, incarnation } = info;
        let lengths_valid = (1..=MAX_NAME_BYTES).contains(&name.len()) && (1..=MAX_URL_BYTES).contains(&url.len());
        if raft_id == 0 || *incarnation == 0 || !lengths_valid {
            return Err(MembershipRejection::Invalid);
        }
        if self.removed.contains_key(&raft_id) {
            return Err(MembershipRejection::Removed { raft_id });
        }
        for (other_raft_id, other) in self.replicas() {
            if other_raft_id == raft_id || other.name == *name || other.incarnation == *incarnation {
                return Err(MembershipRejection::Duplicate);
            }
        }
        // Leave capacity in the list of removed replicas for every current one. Otherwise a broken replica could never
        // be replaced.
        let count = self.replicas().count();
        if count >= MAX_REPLICAS || self.removed.len() + count >= MAX_REMOVED_REPLICAS {
            return Err(MembershipRejection::TooManyReplicas);
        }
        Ok(())
    }

    /// Returns the Raft IDs as `raft`'s `ConfState`.
    pub(crate) fn to_raft(&self) -> ConfState {
        let mut state = ConfState::default();
        state.set_voters(self.voters.keys().copied().collect());
        state.set_learners(self.learners.keys().copied().collect());
        state
    }

    /// Encodes the membership.
    pub fn encode(&self, writer: &mut Writer) {
        let Self { voters, learners, removed } = self;
        for replicas in [voters, learners] {
            writer.count(replicas.len());
            for (raft_id, info) in replicas {
                writer.u64(*raft_id);
                info.encode(writer);
            }
        }
        writer.count(removed.len());
        for (raft_id, name) in removed {
            writer.u64(*raft_id);
            writer.bytes(name.as_bytes());
        }
    }

    /// Decodes the output of [`Membership::encode`].
    pub fn decode(reader: &mut Reader) -> Result<Self, codec::Error> {
        let mut membership = Self::default();
        for replicas in [&mut membership.voters, &mut membership.learners] {
            for _ in 0..reader.count("members", MAX_REPLICAS)? {
                replicas.insert(reader.u64("number")?, ReplicaInfo::decode(reader)?);
            }
        }
        for _ in 0..reader.count("retired replicas", MAX_REMOVED_REPLICAS)? {
            membership.removed.insert(reader.u64("number")?, reader.string("name", MAX_NAME_BYTES)?);
        }
        Ok(membership)
    }
}

impl ReplicaInfo {
    pub(crate) fn encode(&self, writer: &mut Writer) {
        let Self { name, url, incarnation } = self;
        writer.bytes(name.as_bytes());
        writer.bytes(url.as_bytes());
        writer.u64(*incarnation);
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, codec::Error> {
        let name = reader.string("name", MAX_NAME_BYTES)?;
        let url = reader.string("url", MAX_URL_BYTES)?;
        Ok(Self { name, url, incarnation: reader.u64("incarnation")? })
    }
}

#[cfg(test)]
#[path = "membership/membership_test.rs"]
mod tests;
