//! The progress of a run in one stage.

use crds::{IntOrPercent, StagePhase};
use serde::{Deserialize, Serialize};

use crate::Weight;

/// The progress and the limits of a run in one stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StageProgress {
    /// The name of the stage. Empty for `canary`.
    pub name: String,
    /// How far the run has come. Never `Failed`, which the status derives from the run.
    pub phase: StagePhase,
    /// The number of planned members.
    pub members: usize,
    /// The number of members in started waves.
    pub started: usize,
    /// The number of failures, including those of departed members and of the catch-up.
    pub failures: usize,
    /// The last seen `maxConcurrency`.
    pub max_concurrency: IntOrPercent,
    /// The last seen `maxFailures`.
    pub max_failures: IntOrPercent,
    /// `maxConcurrency` as a number of members. It grows with the waves and decreases only if the spec changes.
    pub concurrency_limit: usize,
    /// `maxFailures` as a number of members. It grows with the waves and decreases only if the spec changes.
    pub failure_limit: usize,
    /// The weights of the approvals that the stage needs once it is entered, in ascending order. Those of the current
    /// stage are in the run's steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approvals: Vec<Weight>,
    /// For a stage that was removed from the spec, the stages that matched its updated members at the last edit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub successors: Vec<String>,
    /// The policy that forbids skipping the stage, while it is empty (rule 75).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required_by: Option<String>,
}

impl StageProgress {
    /// Creates the progress of a stage that the run has not reached.
    pub(crate) const fn new(name: String) -> Self {
        Self {
            name,
            phase: StagePhase::Pending,
            members: 0,
            started: 0,
            failures: 0,
            max_concurrency: IntOrPercent::Count(1),
            max_failures: IntOrPercent::Count(0),
            concurrency_limit: 1,
            failure_limit: 0,
            approvals: Vec::new(),
            successors: Vec::new(),
            required_by: None,
        }
    }

    /// Returns the name of the stage in the spec whose analysis applies, so that renaming a stage does not drop it.
    pub(crate) fn measured_as(&self) -> &str {
        self.successors.first().unwrap_or(&self.name)
    }

    pub(crate) fn has_succeeded(&self) -> bool {
        self.phase == StagePhase::Succeeded
    }

    pub(crate) fn exceeds_budget(&self) -> bool {
        self.failures > self.failure_limit
    }

    /// Sets the limits. A changed limit applies immediately, even if it is lower.
    pub(crate) fn set_limits(&mut self, max_concurrency: IntOrPercent, max_failures: IntOrPercent) {
        if std::mem::replace(&mut self.max_concurrency, max_concurrency) != max_concurrency {
            self.concurrency_limit = 1;
        }
        if std::mem::replace(&mut self.max_failures, max_failures) != max_failures {
            self.failure_limit = 0;
        }
        self.raise_limits();
    }

    /// Resolves the limits against the members in started waves (rule 12).
    pub(crate) fn raise_limits(&mut self) {
        self.concurrency_limit = self.concurrency_limit.max(self.max_concurrency.resolve_ceil(self.started));
        self.failure_limit = self.failure_limit.max(self.max_failures.resolve_floor(self.started));
    }

    pub(crate) fn add_approvals(&mut self, weights: impl IntoIterator<Item = Weight>) {
        self.approvals.extend(weights);
        self.approvals.sort_unstable();
        self.approvals.dedup();
    }
}
