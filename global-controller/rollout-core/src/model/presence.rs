//! Where the record of a cluster is: with the members, or with the clusters that have left (ADR 94).

use std::collections::BTreeSet;

use super::former_member::{format_key, key_prefix};
use crate::{ClusterContent, FormerMember, Inputs, MemberName, MemberRecord, RolloutState, Run, Timestamp};

/// The record that a rollout has of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Presence<'a> {
    /// The rollout manages the cluster.
    Managed(&'a MemberRecord),
    /// The cluster has left with a revision, and has had no assignment since.
    Left(&'a FormerMember),
    /// The cluster is new to the rollout, or its record was lost with the store.
    Unknown,
}

impl RolloutState {
    /// Returns the record of the cluster that a member is bound to.
    pub(crate) fn presence_of(&self, name: &MemberName, inputs: &Inputs) -> Presence<'_> {
        match self.members.get(name) {
            Some(record) => Presence::Managed(record),
            None => self.find_former_member(name, inputs).map_or(Presence::Unknown, Presence::Left),
        }
    }

    /// Returns the revisions that the clusters may have that have left the rollout.
    pub(crate) fn revisions_on_former_members(&self) -> impl Iterator<Item = &crds::Revision> {
        self.former_members.values().flat_map(|former| former.content.revisions())
    }

    /// Returns whether a member has a later revision than that of a run, and may keep it.
    pub(crate) fn is_ahead(&self, run: &Run, name: &MemberName, inputs: &Inputs) -> bool {
        // A candidate that has yet to update a member has no later run ahead of it.
        let is_unlisted = run.is_candidate() && self.header.revisions.position_of(&run.revision).is_none();
        if run.number == self.header.runs_started || is_unlisted {
            return false;
        }
        let revision = match self.presence_of(name, inputs) {
            Presence::Managed(record) if record.run.started_after(run.number) => record.content.revision(),
            Presence::Left(former) => former.content.revision(),
            Presence::Managed(_) | Presence::Unknown => None,
        };
        revision.is_some_and(|revision| {
            self.header.revisions.position_of(revision) > self.header.revisions.position_of(&run.revision)
                && !self.standing(revision).is_rejected()
        })
    }

    /// Describes a member as if it left now. Returns `None` if it would take no revision with it.
    pub(crate) fn to_former_member(&self, name: &MemberName, inputs: &Inputs) -> Option<FormerMember> {
        let binding = inputs.assignments.get(name).map(|spec| &*spec.binding).or(inputs.binding(name))?;
        let record = self.members.get(name)?;
        // A cluster that is rolling back from v3 to v2 may have either. An untrusted v3 still counts as its revision.
        let is_rolling_back = record.phase.has_pending_rollback();
        let previous = if is_rolling_back { record.previous().and_then(|state| state.revision.as_ref()) } else { None };
        let is_trusted = !record.content.revisions().any(|revision| self.standing(revision).is_untrusted());
        let revisions = if is_rolling_back && is_trusted {
            [record.content.revision(), previous]
        } else {
            [record.content.outgoing().or(previous), record.content.revision()]
        };
        let content = ClusterContent::unconfirmed(revisions.into_iter().flatten());
        if content == ClusterContent::Untouched {
            return None;
        }
        let cluster_id = binding.cluster_id.clone();
        Some(FormerMember {
            name: name.clone(),
            cluster_id,
            content,
            assigned_at: record.assigned_at.unwrap_or(Timestamp::EPOCH),
        })
    }

    /// Returns the record with which a member's cluster has left, under this name or another.
    pub(crate) fn find_former_member(&self, name: &MemberName, inputs: &Inputs) -> Option<&FormerMember> {
        if self.former_members.is_empty() {
            return None;
        }
        let cluster_id = &inputs.binding(name)?.cluster_id;
        let same_name = self.former_members.get(&format_key(cluster_id, name));
        same_name.into_iter().chain(self.former_members_with_id(cluster_id)).find(|one| one.is_member(name, inputs))
    }

    /// Returns the keys of the former members whose clusters have a `MemberCluster`.
    pub(crate) fn registered_former_members(&self, inputs: &Inputs) -> BTreeSet<String> {
        inputs.members.keys().filter_map(|name| self.find_former_member(name, inputs)).map(FormerMember::key).collect()
    }

    /// Returns whether a member with this cluster ID may be one that has left.
    pub(crate) fn has_former_member(&self, name: &MemberName, cluster_id: &str) -> bool {
        let Some(first) = self.former_members.values().next() else { return false };
        // With objects on the hub, every record has the ID of the hub's cluster.
        if self.run().is_some_and(|run| run.payload.is_on_hub()) {
            return self.former_members.contains_key(&format_key(&first.cluster_id, name));
        }
        self.former_members_with_id(cluster_id).next().is_some()
    }

    /// Returns the first former members with a cluster ID. Clones and unbound members can share one by the thousand.
    fn former_members_with_id(&self, cluster_id: &str) -> impl Iterator<Item = &FormerMember> + use<'_> {
        const MAX_CLONES: usize = 16;
        let prefix = key_prefix(cluster_id);
        let entries = self.former_members.iter_from(&prefix);
        entries.take_while(move |(key, _)| key.starts_with(&prefix)).take(MAX_CLONES).map(|(_, former)| former)
    }
}
