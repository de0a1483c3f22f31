//! The progress of a run in one stage.

use crds::{IntOrPercent, StagePhase};
use serde::{Deserialize, Serialize};

use crate::common::StageName;
use crate::model::Stage;

/// The progress and the limits of a run in one stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StageProgress {
    /// The name of the stage. Empty for `canary`.
    pub name: StageName,
    /// How far the run has come. Never `Failed`, which the status derives from the run.
    pub phase: StagePhase,
    /// The number of planned members.
    pub members: usize,
    /// The number of members that need the steps for untested content (rule 80).
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub untested: usize,
    /// Whether the stage has succeeded before, and now runs only for those members.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_repeated: bool,
    /// The largest number of members that the run has admitted. Percentages refer to it, so no limit shrinks when members leave.
    pub reached: usize,
    /// The number of failures, including those of departed members and of the catch-up.
    pub failures: usize,
    /// The last seen `maxConcurrency`.
    pub max_concurrency: IntOrPercent,
    /// The last seen `maxFailures`.
    pub max_failures: IntOrPercent,
    /// Whether the stage skips its pauses and its soak (rule 59).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_expedited: bool,
    /// The policy that forbids skipping the stage, while it is empty (rule 75).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required_by: Option<String>,
    /// What the stage's last pause or soak did not measure.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub gaps: Gaps,
}

/// What a gate has skipped, because there was nothing to measure (rule 96).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Gaps {
    /// Lowercase fragments that follow "not measured:", each with its cause.
    pub notes: Vec<String>,
    /// Whether the gate had no evidence at all.
    pub is_total: bool,
}

impl StageProgress {
    /// Creates the progress of a stage that the run has not reached.
    pub(crate) fn of(stage: &Stage) -> Self {
        let mut progress = Self::of_name(stage.name.clone());
        progress.set_limits(stage);
        progress
    }

    /// Creates the progress of a stage that the run has not reached, with the strictest limits.
    pub(crate) const fn of_name(name: StageName) -> Self {
        Self {
            name,
            phase: StagePhase::Pending,
            members: 0,
            untested: 0,
            is_repeated: false,
            reached: 0,
            failures: 0,
            max_concurrency: IntOrPercent::Count(1),
            max_failures: IntOrPercent::Count(0),
            is_expedited: false,
            required_by: None,
            gaps: Gaps { notes: Vec::new(), is_total: false },
        }
    }

    pub(crate) fn set_limits(&mut self, stage: &Stage) {
        self.max_concurrency = stage.max_concurrency;
        self.max_failures = stage.max_failures;
    }

    /// Returns whether the stage has succeeded and is not being repeated. See also [`Self::has_passed`].
    pub(crate) fn has_succeeded(&self) -> bool {
        self.phase == StagePhase::Succeeded
    }

    /// Returns whether the stage has succeeded, even if it is being repeated. Members with tested content may catch up.
    pub(crate) fn has_passed(&self) -> bool {
        self.has_succeeded() || self.is_repeated
    }

    /// Returns the number of members that the weights of the steps refer to.
    pub(crate) fn step_members(&self) -> usize {
        if self.is_repeated { self.untested } else { self.members }
    }

    /// Returns `maxConcurrency` as a number of members, at least 1 (rule 12).
    pub fn concurrency_limit(&self) -> usize {
        self.max_concurrency.resolve_ceil(self.reached).max(1)
    }

    /// Returns `maxFailures` as a number of members (rule 12).
    pub fn failure_limit(&self) -> usize {
        self.max_failures.resolve_floor(self.reached)
    }

    /// Returns whether more members have failed than `maxFailures` allows.
    pub fn exceeds_budget(&self) -> bool {
        self.failures > self.failure_limit()
    }
}
