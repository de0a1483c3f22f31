//! What a run deletes of the earlier revisions, and whether it may (rule 20).

use serde::{Deserialize, Serialize};

/// What a run deletes on its members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "is")]
pub enum Removal {
    /// No object that another rollout could be about to take over.
    #[default]
    None,
    /// Some objects, but not the whole service.
    Partial,
    /// All workloads, or all objects. No member is updated until a user confirms that.
    Unconfirmed {
        /// The first objects, such as "Deployment shop/web", starting with the workloads. Empty if they are unknown.
        objects: Vec<String>,
        /// The number of objects.
        total: usize,
    },
    /// A user has confirmed the deletions.
    Confirmed,
}

impl Removal {
    /// A removal of unknown objects, which awaits its confirmation.
    pub(crate) const UNKNOWN: Self = Self::Unconfirmed { objects: Vec::new(), total: 0 };

    /// Returns whether the run waits for a user's confirmation.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        matches!(self, Self::Unconfirmed { .. })
    }
}
