//! The state that the decision loop carries from one iteration to the next.

use std::collections::{BTreeMap, BTreeSet};

use rollout_core::{MemberInfo, MemberMap};
use tokio::time::Instant;

use super::queue::Turn;
use super::{MAX_BULK_COMMITS, MAX_CHECK_AGE, MAX_COMMITS};

/// The rollouts that have a commit in flight. Each has at most one.
#[derive(Default)]
pub(super) struct CommittingRollouts {
    names_by_uid: BTreeMap<String, String>,
    /// The rollouts that count toward [`MAX_BULK_COMMITS`].
    bulk_uids: BTreeSet<String>,
}

impl CommittingRollouts {
    /// Returns whether the rollout may start a commit now.
    pub fn can_start(&self, uid: &str, turn: &Turn) -> bool {
        if turn.is_bulk() && self.bulk_uids.len() >= MAX_BULK_COMMITS {
            return false;
        }
        self.names_by_uid.len() < MAX_COMMITS && !self.names_by_uid.contains_key(uid)
    }

    pub fn contains_name(&self, name: &str) -> bool {
        self.names_by_uid.values().any(|other| other == name)
    }

    pub fn insert(&mut self, uid: &str, name: String, turn: &Turn) {
        self.names_by_uid.insert(uid.to_owned(), name);
        if turn.is_bulk() {
            self.bulk_uids.insert(uid.to_owned());
        }
    }

    pub fn remove(&mut self, uid: &str) {
        self.names_by_uid.remove(uid);
        self.bulk_uids.remove(uid);
    }
}

/// The member facts as of the last check for a hub restore.
pub(super) struct CheckedMembers {
    pub facts: MemberMap<MemberInfo>,
    /// Whether a notification has arrived since.
    pub has_unchecked_changes: bool,
    checked_at: Instant,
}

impl CheckedMembers {
    pub fn new(facts: MemberMap<MemberInfo>) -> Self {
        Self { facts, has_unchecked_changes: false, checked_at: Instant::now() }
    }

    /// Returns whether the check is too old, or a member has changed since.
    pub fn is_outdated(&self, current: &MemberMap<MemberInfo>) -> bool {
        self.checked_at.elapsed() > MAX_CHECK_AGE || self.facts != *current
    }
}

/// Whether the hub cache was up to date in the last iteration.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HubFreshness {
    Fresh,
    Stale,
}

impl HubFreshness {
    /// Records the current freshness and returns whether it changed. `fresh_until` is `None` for a stale cache.
    pub fn update(&mut self, fresh_until: Option<Instant>) -> bool {
        let previous = *self;
        *self = if fresh_until.is_some() { Self::Fresh } else { Self::Stale };
        *self != previous
    }
}
