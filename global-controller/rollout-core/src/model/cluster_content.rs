//! What a cluster runs, and what a rollback would restore on it (ADR 19).

use std::collections::BTreeSet;

use crds::{CopyOnWrite, PreviousState, PreviousStateOrigin, Revision};
use serde::{Deserialize, Serialize};

use crate::common::Timestamp;

/// What a cluster runs, as far as one rollout knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ClusterContent {
    /// The cluster has no revision of the rollout.
    #[default]
    Untouched,
    /// The cluster was assigned a revision, and has not been seen healthy with it.
    Changing {
        /// The revision that it may still have.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<Revision>,
        /// The revision that it was assigned.
        to: Revision,
    },
    /// The cluster has been healthy with a revision, or has rolled back to it.
    At {
        /// The revision.
        revision: Revision,
        /// The time at which that was first reported.
        since: Timestamp,
    },
    /// The cluster has rolled back to what it ran before the rollout.
    Restored {
        /// The time at which that was reported.
        since: Timestamp,
    },
}

impl ClusterContent {
    /// Returns the content of a cluster that has just arrived at a revision, or at what it ran before the rollout.
    pub(crate) fn converged(revision: Option<Revision>, since: Timestamp) -> Self {
        match revision {
            Some(revision) => Self::At { revision, since },
            None => Self::Restored { since },
        }
    }

    /// Returns the content of a cluster that may have a revision, but is not known to be healthy with it.
    pub(crate) fn unconfirmed(revision: Option<Revision>) -> Self {
        revision.map_or(Self::Untouched, |to| Self::Changing { from: None, to })
    }

    /// Returns the revision that the cluster was last assigned or has rolled back to.
    pub fn revision(&self) -> Option<&Revision> {
        match self {
            Self::Changing { to: revision, .. } | Self::At { revision, .. } => Some(revision),
            Self::Untouched | Self::Restored { .. } => None,
        }
    }

    /// Returns the revision that the cluster is moving away from.
    pub(crate) fn outgoing(&self) -> Option<&Revision> {
        match self {
            Self::Changing { from, .. } => from.as_ref(),
            Self::Untouched | Self::At { .. } | Self::Restored { .. } => None,
        }
    }

    /// Returns the revisions that the cluster may have, the older one first.
    pub fn revisions(&self) -> impl Iterator<Item = &Revision> {
        self.outgoing().into_iter().chain(self.revision())
    }

    /// Returns the revision with which the cluster has been healthy, or to which it has rolled back.
    pub(crate) fn converged_revision(&self) -> Option<&Revision> {
        match self {
            Self::At { revision, .. } => Some(revision),
            Self::Untouched | Self::Changing { .. } | Self::Restored { .. } => None,
        }
    }

    /// Returns the time at which the last update or rollback finished, unless another update has begun.
    pub(crate) fn converged_at(&self) -> Option<Timestamp> {
        match self {
            Self::At { since, .. } | Self::Restored { since } => Some(*since),
            Self::Untouched | Self::Changing { .. } => None,
        }
    }
}

/// What a rollback restores on a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestorePoint {
    /// What the agent observed before an update.
    pub state: PreviousState,
    /// Whether the rollout has changed the member since it last found it in a final state.
    pub updated: UpdateStatus,
    /// Whether an update has become healthy, so that none of the earlier pods are left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pods_replaced: bool,
    /// Whether the manifests are known to have been installed in this state, so that restoring it does not uninstall them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_installed: bool,
    /// The containers whose images a rollback sets, because updates have assigned them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub containers: CopyOnWrite<BTreeSet<String>>,
    /// The deleted rollouts that left this behind, until the agent has applied a revision of this one (rule 51).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited: Option<CopyOnWrite<PreviousStateOrigin>>,
}

impl RestorePoint {
    pub(crate) fn new(state: PreviousState, updated: UpdateStatus) -> Self {
        Self {
            state,
            updated,
            pods_replaced: false,
            was_installed: false,
            containers: CopyOnWrite::default(),
            inherited: None,
        }
    }

    /// Returns whether restoring this state is known to leave the manifests installed.
    pub(crate) fn is_installed(&self) -> bool {
        self.was_installed || self.state.revision.is_some()
    }
}

/// Whether the rollout has changed a member since it last observed it in a final state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateStatus {
    /// The member is certainly unchanged, so its next update takes a new restore point.
    No,
    /// The first `Apply` was assigned, and the agent may still report that it applied nothing.
    Maybe,
    /// The member was changed, or an `Apply` was superseded before the agent reported on it.
    Yes,
}
