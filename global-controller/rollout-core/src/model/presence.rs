//! Where the record of a cluster is: with the members, or with the clusters that have left (ADR 94).

use std::collections::BTreeSet;

use crds::Revision;
use serde::{Deserialize, Serialize};

use crate::{ClusterContent, Inputs, MemberName, MemberRecord, RolloutState, Standing, Timestamp};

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

/// A cluster whose member was deselected, deleted or rebound while it had a revision that can be rejected (rules 36 and 53).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FormerMember {
    /// The name of its `MemberCluster` when it left.
    pub name: MemberName,
    /// The UID of its `kube-system` namespace, or empty if that is unknown.
    pub cluster_id: String,
    /// What it was left with, which counts as unconfirmed because anyone may have changed it since.
    pub content: ClusterContent,
    /// The time of its last update.
    pub assigned_at: Timestamp,
}

impl FormerMember {
    /// Describes a member as if it left now. Returns `None` if it would take no revision with it.
    pub(crate) fn of(name: &MemberName, state: &RolloutState, inputs: &Inputs) -> Option<Self> {
        let binding = inputs.assignments.get(name).map(|spec| &*spec.binding).or(inputs.binding(name))?;
        let record = state.members.get(name)?;
        // If the catch-up from v2 to the accepted v3 has failed, the cluster is on its way back to v2.
        let is_returning = record.phase.has_pending_rollback()
            && !record.content.revisions().any(|revision| state.standing(revision).is_untrusted());
        let content = if is_returning {
            ClusterContent::unconfirmed(&record.previous()?.revision)
        } else {
            ClusterContent::unconfirmed(record.content.revisions())
        };
        if content == ClusterContent::Untouched {
            return None;
        }
        let cluster_id = binding.cluster_id.clone();
        Some(Self {
            name: name.clone(),
            cluster_id,
            content,
            assigned_at: record.assigned_at.unwrap_or(Timestamp::EPOCH),
        })
    }

    /// Returns the key of the record. A name alone is not enough, because another cluster can take it.
    pub fn key(&self) -> String {
        format_key(&self.cluster_id, &self.name)
    }

    /// Returns whether a member is this cluster, under its old name or a new one.
    pub(crate) fn is_member(&self, name: &MemberName, inputs: &Inputs) -> bool {
        let Some(binding) = inputs.binding(name).filter(|one| one.cluster_id == self.cluster_id) else { return false };
        if *name == self.name {
            return true;
        }
        // A clone has the same ID. It exists beside the old member, or was bound before that one was updated.
        let is_clone = inputs.binding(&self.name).is_some_and(|old| old.cluster_id == self.cluster_id)
            || binding.serial <= self.assigned_at.as_millis();
        !self.cluster_id.is_empty() && !is_clone
    }

    /// Returns the cluster's revisions that are rejected or can still be.
    pub(crate) fn revisions_at_risk<'a>(&'a self, state: &'a RolloutState) -> impl Iterator<Item = &'a Revision> {
        self.content.revisions().filter(|one| !matches!(state.standing(one), Standing::Submitted | Standing::Replaced))
    }
}

fn format_key(cluster_id: &str, name: &MemberName) -> String {
    format!("{}{name}", key_prefix(cluster_id))
}

/// An agent supplies the ID, so it must not be able to add a segment to a store key.
fn key_prefix(cluster_id: &str) -> String {
    format!("{}_", cluster_id.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-"))
}

impl RolloutState {
    /// Returns the record of the cluster that a member is bound to.
    pub(crate) fn presence_of(&self, name: &MemberName, inputs: &Inputs) -> Presence<'_> {
        match self.members.get(name) {
            Some(record) => Presence::Managed(record),
            None => self.find_former_member(name, inputs).map_or(Presence::Unknown, Presence::Left),
        }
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

/// What the members that have not uploaded their assignments since a store loss may run (rule 42).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unlocated {
    /// The revisions that were in the fleet at the time of the loss.
    pub revisions: Vec<Revision>,
    /// The members that were deselected before they uploaded. A full list stands for all members.
    pub deselected: BTreeSet<MemberName>,
}

impl Unlocated {
    /// The checkpoint carries these names, in up to 4 KiB.
    const MAX_DESELECTED: usize = 64;

    /// Returns whether a member that is not selected may have been at the time of the loss.
    pub(crate) fn was_selected(&self, name: &MemberName) -> bool {
        self.deselected.len() >= Self::MAX_DESELECTED || self.deselected.contains(name)
    }

    /// Returns the revisions that a member may have although no record shows it.
    pub(crate) fn revisions_of(&self, name: &MemberName, inputs: &Inputs) -> &[Revision] {
        if !inputs.has_uploaded(name) && (inputs.is_selected(name) || self.was_selected(name)) {
            &self.revisions
        } else {
            &[]
        }
    }

    /// Remembers members that were deselected before they uploaded.
    pub(crate) fn add_deselected<'a>(&mut self, names: impl IntoIterator<Item = &'a MemberName>) {
        for name in names {
            if self.deselected.len() < Self::MAX_DESELECTED {
                self.deselected.insert(name.clone());
            }
        }
    }

    /// Forgets the members that have uploaded, and the revisions once all have.
    pub(crate) fn forget_uploaded(&mut self, inputs: &Inputs) {
        if self.deselected.len() < Self::MAX_DESELECTED {
            self.deselected.retain(|name| !inputs.has_uploaded(name));
        }
        if self.revisions.is_empty() || inputs.members.keys().all(|name| self.revisions_of(name, inputs).is_empty()) {
            *self = Self::default();
        }
    }
}
