//! Maps notifications to the rollouts that they affect (rule 61).

use std::collections::BTreeSet;

use rollout_core::{DesiredState, Impact, Map, MemberInfo, RolloutState, member_impact};

use super::Caches;
use super::bus::DirtySet;

/// The number of simultaneous member changes from which every rollout counts as affected. Checking each change against
/// each rollout would cost more than reconciling them all.
const MAX_CHECKED_CHANGES: usize = 256;

/// Tracks the member facts that one subscriber has seen.
#[derive(Default)]
pub(crate) struct ChangeTracker {
    members: Map<MemberInfo>,
}

impl ChangeTracker {
    /// Returns the UIDs of the rollouts whose decisions or status may differ after the changes in `dirty`.
    pub fn affected_rollouts(&mut self, caches: &Caches, dirty: &DirtySet) -> BTreeSet<String> {
        let before = std::mem::replace(&mut self.members, caches.member_facts());
        let changes: Vec<_> = self.members.changes_since(&before).take(MAX_CHECKED_CHANGES).collect();
        let mut uids = dirty.rollouts.clone();
        let has_hub_changed = changes.iter().any(|(name, ..)| **name == caches.hub.hub_member_name);
        if dirty.everything || dirty.leader || has_hub_changed || changes.len() == MAX_CHECKED_CHANGES {
            uids.extend(caches.rollout_uids());
            return uids;
        }
        uids.extend(caches.hub.rollouts_overlapping(&dirty.claims));
        uids.extend(caches.hub.read().dependents(&dirty.dependencies));
        if dirty.alerts {
            uids.extend(caches.mirror.read().rollouts_watching_alerts().cloned());
        }
        if !changes.is_empty() {
            let (deleted, unstarted) = (DesiredState::Deleted { generation: 0 }, RolloutState::new("", ""));
            uids.extend(caches.rollout_uids().into_iter().filter(|uid| {
                let (hub, mirror) = (caches.hub.read(), caches.mirror.read());
                let desired = hub.rollout_by_uid(uid).map_or(&deleted, |object| object.desired());
                let state = mirror.rollout(uid).map_or(&unstarted, |stored| &stored.state);
                changes.iter().any(|(name, old, new)| member_impact(state, desired, name, *old, *new) != Impact::None)
            }));
        }
        uids
    }

    /// Returns the facts as of the last call of [`Self::affected_rollouts`].
    pub fn members(&self) -> &Map<MemberInfo> {
        &self.members
    }
}
