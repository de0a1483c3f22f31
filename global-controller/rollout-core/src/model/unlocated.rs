//! What stands in for the records that were lost with the store.

use std::collections::BTreeSet;

use crds::Revision;
use serde::{Deserialize, Serialize};

use crate::{Inputs, MemberName};

/// What the members that have not uploaded their assignments since a store loss may run (rule 42).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnlocatedRevisions {
    /// The revisions that were in the fleet at the time of the loss.
    pub revisions: Vec<Revision>,
    /// The members that were deselected before they uploaded. A full list stands for all members.
    pub deselected: BTreeSet<MemberName>,
}

impl UnlocatedRevisions {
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
