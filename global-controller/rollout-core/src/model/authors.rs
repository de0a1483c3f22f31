//! Who set a revision, and who acted on its run (rule 78). No decision depends on these records.

use crds::{ActionKind, Author, Revision};
use serde::{Deserialize, Serialize};

use crate::common::Timestamp;

/// The maximum length of a stored name or change cause. The history has a few for each of a hundred runs.
pub const MAX_AUTHOR_CHARS: usize = 160;
/// The maximum number of actions stored per run. A change is attributed when it is reported, so the latest suffice.
pub(crate) const MAX_RUN_ACTIONS: usize = 4;

/// What a rollout's metadata says about the origin of its payload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Provenance {
    /// The user who set the payload in this generation, if admission verified the name.
    pub author: Author,
    /// The annotation `kubernetes.io/change-cause`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change_cause: Option<String>,
}

/// The provenance of the spec's revision when it was first seen. Later edits to other fields do not change it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RevisionOrigin {
    /// The revision.
    pub revision: Revision,
    /// The provenance, without a change cause that was left over from an earlier revision.
    pub provenance: Provenance,
    /// The last seen value of the change cause annotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_cause: Option<String>,
}

/// The users behind one run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RunAuthors {
    /// The provenance of the run's revision.
    pub provenance: Provenance,
    /// The author of the revert that rolled the run back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reverted_by: Option<Author>,
    /// The user whose `Abort` or `Rollback` action rolled the run back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rolled_back_by: Option<String>,
    /// The user whose `Retry` action started the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_by: Option<String>,
    /// The latest approvals and retries, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<RunAction>,
}

impl RunAuthors {
    pub(crate) fn is_unknown(&self) -> bool {
        *self == Self::default()
    }
}

/// An applied approval or retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunAction {
    /// `Approve` or `Retry`.
    pub kind: ActionKind,
    /// The user who created the action.
    pub user: String,
    /// The revision that the action names. For a retry, it can differ from that of the run.
    pub revision: Revision,
    /// The time at which the action was applied.
    pub at: Timestamp,
}
