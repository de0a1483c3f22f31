//! The progress of a run in one stage.

use std::sync::Arc;

use crds::{IntOrPercent, StagePhase};
use serde::{Deserialize, Serialize};

use crate::common::{StageName, Timestamp};
use crate::model::{Inputs, RolloutState, Run, RunPhase, Stage};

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
    #[serde(default, skip_serializing_if = "crate::gate::sample::is_default")]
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
}

impl StageProgress {
    /// Creates the progress of a stage that the run has not reached.
    pub(crate) fn of(stage: &Stage) -> Self {
        let mut progress = Self::of_name(stage.name.clone());
        progress.set_limits(stage);
        progress
    }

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
        }
    }

    pub(crate) fn set_limits(&mut self, stage: &Stage) {
        self.max_concurrency = stage.max_concurrency;
        self.max_failures = stage.max_failures;
    }

    pub(crate) fn has_succeeded(&self) -> bool {
        self.phase == StagePhase::Succeeded
    }

    /// Returns whether members with tested content may catch up.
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

impl Run {
    /// Moves the run to the first step of a stage. If the current stage has not succeeded, it is pending again.
    pub(crate) fn enter_stage(&mut self, index: usize) {
        self.leave_stage();
        if let Some(stage) = self.stages.get_mut(index) {
            stage.is_repeated = stage.has_succeeded();
            stage.phase = StagePhase::Progressing;
        }
        self.stage_index = index;
        self.step = 0;
        self.phase = RunPhase::Updating;
        self.gating.gate = self.build_gate(index);
    }

    /// Forgets the position in the current stage.
    pub(crate) fn leave_stage(&mut self) {
        self.admitted = Arc::default();
        for stage in self.stages.iter_mut().filter(|stage| stage.phase == StagePhase::Progressing) {
            stage.phase = if stage.is_repeated { StagePhase::Succeeded } else { StagePhase::Pending };
            stage.is_repeated = false;
        }
    }

    /// Ends the run without a verdict.
    pub(crate) fn supersede(&mut self, now: Timestamp) {
        self.leave_stage();
        self.phase = RunPhase::Superseded;
        self.finished_at = Some(now);
    }

    /// Raises the failures of each stage to the number of its members whose records show a failure in the run.
    pub(crate) fn count_failures(&mut self, state: &RolloutState, inputs: &Inputs) {
        let failed = state.members.iter().filter(|(_, record)| record.failed_in == Some(self.id));
        let stages: Vec<usize> = failed.map(|(name, record)| inputs.stage_of(self, name, Some(record))).collect();
        for (index, stage) in self.stages.iter_mut().enumerate() {
            stage.failures = stage.failures.max(stages.iter().filter(|other| **other == index).count());
        }
    }

    /// Returns the first stage that is not skipped, and has not succeeded or has untested content.
    pub(crate) fn next_stage(&self) -> Option<usize> {
        let mut remaining = (0..self.stages.len())
            .filter(|index| !self.stage_at(*index).has_succeeded() || self.stage_at(*index).untested > 0);
        remaining.find(|index| self.stage_at(*index).members > 0 || self.holds_if_empty(*index))
    }

    /// Returns the empty stage that holds the run: any stage before the first change, and later the current one.
    pub(crate) fn empty_stage(&self) -> Option<&StageProgress> {
        let mut checked = (0..self.stages.len()).filter(|index| !self.has_assigned() || *index == self.stage_index);
        let index = checked.find(|index| self.stage_at(*index).members == 0 && self.holds_if_empty(*index))?;
        self.stages.get(index)
    }

    /// Skipping such a stage would hide a wrong selector, bypass an approval, or continue without any evidence.
    pub(crate) fn holds_if_empty(&self, index: usize) -> bool {
        let stage = self.stage_at(index);
        let is_required = !self.pipeline.stage_at(index).optional
            && matches!(stage.phase, StagePhase::Pending | StagePhase::Progressing)
            && !self.is_accepted();
        let is_needed = !self.has_passed_any() || !self.pending_approvals(index).is_empty();
        stage.required_by.is_some() || (is_required && is_needed)
    }

    /// Returns the number of the current stage's members that the current step covers.
    pub(crate) fn step_size(&self) -> usize {
        self.weight().of(self.stage().step_members())
    }
}
