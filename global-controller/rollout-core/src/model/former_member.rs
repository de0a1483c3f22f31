//! The record of a cluster that has left a rollout (ADR 94).

use crds::Revision;
use serde::{Deserialize, Serialize};

use crate::{ClusterContent, Inputs, MemberName, Revisions, Standing, Timestamp};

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
    pub(crate) fn revisions_at_risk<'a>(&'a self, revisions: &'a Revisions) -> impl Iterator<Item = &'a Revision> {
        self.content
            .revisions()
            .filter(|one| !matches!(revisions.standing(one), Standing::Submitted | Standing::Replaced))
    }
}

pub(super) fn format_key(cluster_id: &str, name: &MemberName) -> String {
    format!("{}{name}", key_prefix(cluster_id))
}

/// An agent supplies the ID, so it must not be able to add a segment to a store key.
pub(super) fn key_prefix(cluster_id: &str) -> String {
    format!("{}_", cluster_id.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-"))
}
