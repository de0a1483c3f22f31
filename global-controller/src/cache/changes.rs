//! Maps notifications to the rollouts that they affect (rule 61).

use std::cell::LazyCell;
use std::collections::BTreeSet;

use rollout_core::{
    DesiredState, Impact, MemberInfo, MemberMap, Policies, RolloutName, RolloutState, annotations_read,
    involves_member, member_impact,
};

use super::Caches;
use super::bus::DirtySet;

/// The number of simultaneous member changes from which every rollout counts as affected. Checking each change against
/// each rollout would cost more than reconciling them all.
const MAX_CHECKED_CHANGES: usize = 256;

/// Tracks the member facts and the policies that one subscriber has seen.
#[derive(Default)]
pub(crate) struct ChangeTracker {
    members: MemberMap<MemberInfo>,
    policies: Policies,
}

impl ChangeTracker {
    /// Returns the UIDs of the rollouts whose decisions or status may differ after the changes in `dirty`.
    pub fn affected_rollouts(&mut self, caches: &Caches, dirty: &DirtySet) -> BTreeSet<String> {
        let before = std::mem::replace(&mut self.members, caches.member_facts());
        let policies_before = std::mem::replace(&mut self.policies, caches.hub.read().policies.current().clone());
        // Other tools may keep rewriting an annotation on all members.
        let read = LazyCell::new(|| {
            let mut keys = BTreeSet::new();
            visit_rollouts(caches, |_, state, desired| keys.extend(annotations_read(state, desired)));
            keys
        });
        let is_relevant = |(old, new): (&MemberInfo, &MemberInfo)| {
            old.annotations == new.annotations || old.with_annotations(&read) != new.with_annotations(&read)
        };
        let changes = self.members.changes_since(&before).filter(|(_, old, new)| old.zip(*new).is_none_or(is_relevant));
        let changes: Vec<_> = changes.take(MAX_CHECKED_CHANGES).collect();
        let mut uids = dirty.rollouts.clone();
        let has_hub_changed = changes.iter().any(|(name, ..)| **name == caches.hub.hub_member_name);
        if dirty.everything || dirty.leader || has_hub_changed || changes.len() == MAX_CHECKED_CHANGES {
            uids.extend(caches.rollout_uids());
            return uids;
        }
        uids.extend(caches.hub.rollouts_overlapping(&dirty.claims));
        // A rollout whose spec has dropped an object hands it over once another spec has it.
        for target in &dirty.claims {
            uids.extend(caches.mirror.read().claims().holders_of(target).cloned());
        }
        uids.extend(caches.hub.read().dependents(&dirty.dependencies));
        if !changes.is_empty() {
            visit_rollouts(caches, |uid, state, desired| {
                if changes.iter().any(|(name, old, new)| {
                    member_impact(state, desired, &self.policies, name, *old, *new) != Impact::None
                }) {
                    uids.insert(uid);
                }
            });
        }
        if policies_before != self.policies {
            uids.extend(self.affected_by_policies(caches, &policies_before));
        }
        uids
    }

    /// Returns the rollouts that match the old or the new version of a changed policy.
    fn affected_by_policies(&self, caches: &Caches, before: &Policies) -> Vec<String> {
        let old = &before.0;
        let new = &self.policies.0;
        let added = new.iter().filter(|policy| !old.contains(policy));
        let changed: Policies = old.iter().filter(|policy| !new.contains(policy)).chain(added).cloned().collect();
        let selected = self.members.filtered(|name, info| changed.0.iter().any(|one| one.selects(name, &info.labels)));
        let mut uids = Vec::new();
        visit_rollouts(caches, |uid, state, desired| {
            if !rollout_core::relevant_policies(&changed, state, desired).is_empty()
                && selected.iter().any(|(name, info)| involves_member(state, desired, name, info))
            {
                uids.push(uid);
            }
        });
        uids
    }

    /// Returns the facts as of the last call of [`Self::affected_rollouts`].
    pub fn members(&self) -> &MemberMap<MemberInfo> {
        &self.members
    }
}

/// Calls `visit` with the UID, state and spec of each rollout.
fn visit_rollouts(caches: &Caches, mut visit: impl FnMut(String, &RolloutState, &DesiredState)) {
    let deleted = DesiredState::Deleted { generation: 0 };
    let unstarted = RolloutState::new(&RolloutName::default(), "");
    for uid in caches.rollout_uids() {
        let hub = caches.hub.read();
        let mirror = caches.mirror.read();
        let desired = hub.rollout_by_uid(&uid).map_or(&deleted, |object| object.desired());
        let state = mirror.rollout(&uid).map_or(&unstarted, |stored| &stored.state);
        visit(uid, state, desired);
    }
}
