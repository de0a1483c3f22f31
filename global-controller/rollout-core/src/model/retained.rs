//! The previous states that outlive a rollout which was deleted before its run succeeded or was rolled back (rule 51).

use std::collections::BTreeSet;

use crds::{Content, PreviousState, PreviousStateOrigin, split_off_surplus};
use persistent_map::Map;
use serde::{Deserialize, Serialize};

use crate::common::{MemberMap, MemberName, TimeDelta, Timestamp};
use crate::model::Target;

/// How long a previous state is retained. A week covers a weekend between an uninstall and the next install, and a
/// revision that has run for longer is unlikely to be the one that a user wants to leave.
const RETENTION: TimeDelta = TimeDelta::from_days(7);

/// The previous state of one member, as a deleted rollout left it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RetainedState {
    /// The time of the deletion.
    pub since: Timestamp,
    /// Up to 100 objects of the deleted rollout. The next rollout that claims one of them inherits the state.
    pub targets: crds::CopyOnWrite<BTreeSet<Target>>,
    /// The serial number of the member's binding. The state is void once the member is bound to another cluster.
    pub binding_serial: i64,
    /// The kind of payload. Only a rollout with the same kind can restore the state.
    pub kind: PayloadKind,
    /// The previous state.
    pub previous: PreviousState,
    /// Whether the manifests are known to be installed in that state, so that restoring it does not uninstall them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_installed: bool,
    /// What the agent needs to verify the state. The inheriting rollout fills in its scopes.
    pub origin: PreviousStateOrigin,
}

/// The kind of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PayloadKind {
    /// The images of an `apps/v1` workload.
    Images,
    /// Fields of one object.
    Fields,
    /// Whole objects.
    Manifests,
}

impl PayloadKind {
    pub(crate) fn of(content: &Content) -> Self {
        match content {
            Content::Images(_) => Self::Images,
            Content::Fields(_) => Self::Fields,
            Content::Manifests(_) => Self::Manifests,
        }
    }
}

/// The retained states, by the UID of the deleted rollout and by member. Cloning is O(1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RetainedStates(pub(crate) Map<MemberMap<RetainedState>>);

impl RetainedStates {
    /// Returns whether nothing is retained.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Stores a member's state, or removes it if `state` is `None`.
    pub fn set(&mut self, uid: &str, member: &MemberName, state: Option<RetainedState>) {
        let mut members = self.0.get(uid).cloned().unwrap_or_default();
        match state {
            Some(state) => members.insert(member.clone(), state),
            None => drop(members.remove(member)),
        }
        if members.is_empty() {
            self.0.remove(uid);
        } else {
            self.0.insert(uid.to_owned(), members);
        }
    }

    /// Returns the states of the deleted rollouts that changed one of `targets`.
    #[must_use]
    pub fn for_targets(&self, targets: &[Target]) -> Self {
        let overlaps = |state: &RetainedState| targets.iter().any(|target| state.targets.contains(target));
        // All members of a rollout have the same targets.
        let found = self.0.iter().filter(|(_, members)| members.values().next().is_some_and(overlaps));
        Self(found.map(|(uid, members)| (uid.clone(), members.clone())).collect())
    }

    /// Returns the UID and member of each state that is too old, or beyond the limit on rollouts.
    pub fn expired(&self, now: Timestamp) -> impl Iterator<Item = (&String, &MemberName)> {
        let mut rollouts = self.newest_first();
        let young = rollouts.partition_point(|(_, members)| now < deleted_at(members) + RETENTION);
        let mut expired = rollouts.split_off(young);
        expired.extend(split_off_surplus(&mut rollouts, |(_, members)| owner_of(&members.values().next()?.targets)));
        expired.into_iter().flat_map(|(uid, members)| members.keys().map(move |member| (uid, member)))
    }

    /// Returns the UID and the states of each rollout, most recently deleted first.
    pub(crate) fn newest_first(&self) -> Vec<(&String, &MemberMap<RetainedState>)> {
        let mut rollouts: Vec<_> = self.0.iter().collect();
        rollouts.sort_by_key(|(_, members)| std::cmp::Reverse(deleted_at(members)));
        rollouts
    }
}

/// Returns the namespace whose share of the retained records a deleted rollout of these objects uses.
pub(super) fn owner_of(targets: &BTreeSet<Target>) -> Option<String> {
    targets.iter().map(|target| &target.namespace).max().cloned()
}

/// Returns the time at which a rollout was deleted, which all of its states have.
fn deleted_at(members: &MemberMap<RetainedState>) -> Timestamp {
    members.values().next().map_or(Timestamp::EPOCH, |state| state.since)
}
