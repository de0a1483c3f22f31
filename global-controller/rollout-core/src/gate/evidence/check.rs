//! The state of a check that outlives the call that starts it (rule 67).

use crds::{Check, QueryResult};
use serde::{Deserialize, Serialize};

/// A check that has been started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckProgress {
    /// The latest call, with only the settings that polling and canceling need.
    pub(crate) handle: Check,
    pub(crate) phase: CheckPhase,
    /// The last known problem of the check's pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) diagnosis: Option<crds::Diagnosis>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CheckPhase {
    /// The provider has not confirmed the start, so the start is repeated.
    Starting,
    Running,
    /// The check has started, but the latest poll reported a problem.
    Stalled,
    /// The verdict is final for this gate.
    Finished,
}

impl CheckPhase {
    /// Returns the phase after a call. A check that has started never returns to `Starting`.
    pub(crate) fn after(operation: crds::CheckOperation, result: Option<&QueryResult>) -> Self {
        match result {
            Some(QueryResult::Finished(..) | QueryResult::Diagnosed(crds::Diagnosis { verdict: Some(_), .. })) => {
                Self::Finished
            }
            Some(QueryResult::Running(_)) => Self::Running,
            _ if operation == crds::CheckOperation::Start => Self::Starting,
            _ => Self::Stalled,
        }
    }
}
