//! The members of the store: who votes, who only follows, and whose number is spent, as it lies in snapshots.

pub(crate) mod change;
pub(crate) mod leader;

use std::collections::BTreeMap;

use raft::eraftpb::ConfState;
use serde::{Deserialize, Serialize};

use crate::codec::{self, Reader, Writer};
use change::{MembershipChange, Refusal};

/// Replicas that may belong to a store at once: five voters, and room for replacing each of them.
pub const MAX_MEMBERS: usize = 16;
/// Replicas that may be removed in a store's life. Their ids are kept for ever, in memory and in each snapshot, and
/// a thousand of the longest names are a quarter of a mebibyte.
pub const MAX_RETIRED: usize = 1024;
/// Longest name of a replica in bytes: that of a DNS name.
pub const MAX_NAME_BYTES: usize = 253;
/// Longest url of a replica in bytes: a name, a scheme and a port need far less.
pub const MAX_URL_BYTES: usize = 1024;

/// Name, address and incarnation of a replica; its number stands beside it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReplicaInfo {
    /// The replica's id, also the common name of its certificate.
    pub name: String,
    /// Address of its listener.
    pub url: String,
    /// Made when its folder was new: a replica whose folder was lost comes back with another one.
    pub incarnation: u64,
}

/// A member's part in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// A member that counts in elections and commits.
    Voter,
    /// A member that only follows.
    Learner,
}

/// The members of the store by number. A replica that joins starts with an empty membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// Replicas that vote.
    pub voters: BTreeMap<u64, ReplicaInfo>,
    /// Replicas that only follow.
    pub learners: BTreeMap<u64, ReplicaInfo>,
    /// Names of the replicas that were removed. Their numbers are never used again.
    pub retired: BTreeMap<u64, String>,
}

impl Membership {
    /// The membership with which a store is formed.
    pub fn of_voters(voters: BTreeMap<u64, ReplicaInfo>) -> Self {
        Self { voters, ..Self::default() }
    }

    /// All members with their numbers, voters first.
    pub fn members(&self) -> impl Iterator<Item = (u64, &ReplicaInfo)> {
        self.voters.iter().chain(&self.learners).map(|(number, info)| (*number, info))
    }

    /// Looks a number up among the members.
    pub fn contains(&self, number: u64) -> bool {
        self.role(number).is_some()
    }

    /// A member's role; `None` for a stranger.
    pub fn role(&self, number: u64) -> Option<Role> {
        if self.voters.contains_key(&number) {
            return Some(Role::Voter);
        }
        self.learners.contains_key(&number).then_some(Role::Learner)
    }

    /// The membership after `change`, or the reason against it. Only looks at what all replicas know alike, so that all
    /// of them come to the same result.
    pub fn after(&self, change: &MembershipChange) -> Result<Self, Refusal> {
        let mut next = self.clone();
        match change {
            MembershipChange::AddLearner { number, info } => {
                self.check_new(*number, info)?;
                next.learners.insert(*number, info.clone());
            }
            MembershipChange::Promote { number } => {
                self.check_member(*number)?;
                let learner = next.learners.remove(number).ok_or(Refusal::AlreadyVoter { number: *number })?;
                next.voters.insert(*number, learner);
            }
            MembershipChange::Remove { number } => {
                self.check_member(*number)?;
                if self.retired.len() >= MAX_RETIRED {
                    return Err(Refusal::TooManyRetired);
                }
                let removed = next.voters.remove(number).or_else(|| next.learners.remove(number));
                if next.voters.is_empty() {
                    return Err(Refusal::NoVoter);
                }
                next.retired.extend(removed.map(|info| (*number, info.name)));
            }
        }
        Ok(next)
    }

    fn check_member(&self, number: u64) -> Result<(), Refusal> {
        match self.contains(number) {
            true => Ok(()),
            false if self.retired.contains_key(&number) => Err(Refusal::Retired { number }),
            false => Err(Refusal::Unknown { number }),
        }
    }

    fn check_new(&self, number: u64, info: &ReplicaInfo) -> Result<(), Refusal> {
        let ReplicaInfo { name, url, incarnation } = info;
        let fits = (1..=MAX_NAME_BYTES).contains(&name.len()) && (1..=MAX_URL_BYTES).contains(&url.len());
        if number == 0 || *incarnation == 0 || !fits {
            return Err(Refusal::Unfit);
        }
        if self.retired.contains_key(&number) {
            return Err(Refusal::Retired { number });
        }
        for (other_number, other) in self.members() {
            if other_number == number || other.name == *name || other.incarnation == *incarnation {
                return Err(Refusal::Taken);
            }
        }
        // Each member must be removable one day, or a broken one could never be replaced.
        let count = self.members().count();
        if count >= MAX_MEMBERS || self.retired.len() + count >= MAX_RETIRED {
            return Err(Refusal::TooManyMembers);
        }
        Ok(())
    }

    /// The numbers alone, as `raft` knows the members.
    pub(crate) fn to_raft(&self) -> ConfState {
        let mut state = ConfState::default();
        state.set_voters(self.voters.keys().copied().collect());
        state.set_learners(self.learners.keys().copied().collect());
        state
    }

    /// Writes all fields.
    pub fn encode(&self, writer: &mut Writer) {
        let Self { voters, learners, retired } = self;
        for replicas in [voters, learners] {
            writer.count(replicas.len());
            for (number, info) in replicas {
                writer.u64(*number);
                info.encode(writer);
            }
        }
        writer.count(retired.len());
        for (number, name) in retired {
            writer.u64(*number);
            writer.bytes(name.as_bytes());
        }
    }

    /// Reads the bytes of [`Membership::encode`].
    pub fn decode(reader: &mut Reader) -> Result<Self, codec::Error> {
        let mut membership = Self::default();
        for replicas in [&mut membership.voters, &mut membership.learners] {
            for _ in 0..reader.count("members", MAX_MEMBERS)? {
                replicas.insert(reader.u64("number")?, ReplicaInfo::decode(reader)?);
            }
        }
        for _ in 0..reader.count("retired replicas", MAX_RETIRED)? {
            membership.retired.insert(reader.u64("number")?, reader.text("name", MAX_NAME_BYTES)?);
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
        let (name, url) = (reader.text("name", MAX_NAME_BYTES)?, reader.text("url", MAX_URL_BYTES)?);
        Ok(Self { name, url, incarnation: reader.u64("incarnation")? })
    }
}

#[cfg(test)]
#[path = "membership/membership_test.rs"]
mod tests;
