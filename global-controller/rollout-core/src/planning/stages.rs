//! The order in which a run enters its stages, and how it follows edits to them (rules 54 and 55).

use std::sync::Arc;

use crds::StagePhase;

use super::approvals::Position;
use crate::{Inputs, MemberPhase, Pipeline, Rollout, RolloutState, Run, RunPhase, StageProgress, Weight};

/// The maximum number of stages that a run keeps after they were removed from the spec. The status lists 64 stages.
const MAX_REMOVED_STAGES: usize = 32;

impl Run {
    /// Makes the run follow `pipeline`. Stages keep their progress by name. A stage that the pipeline lacks is kept if it
    /// has [`successors`](StageProgress::successors), and otherwise passes its approvals on.
    pub(crate) fn set_pipeline(&mut self, pipeline: &Arc<Pipeline>, successors: impl Fn(&str) -> Vec<String>) {
        let current = self.stages.get(self.stage_index).map(|stage| stage.name.clone());
        self.save_approvals();
        let (mut kept, mut removed) = (Vec::new(), Vec::new());
        let (mut lost_any_approval, mut lost_preceding_approval) = (false, false);
        for mut stage in std::mem::take(&mut self.stages) {
            let spec = pipeline.stage(&stage.name);
            stage.successors = if spec.is_none() { successors(&stage.name) } else { Vec::new() };
            if let Some(spec) = spec {
                if stage.phase == StagePhase::Pending && lost_preceding_approval {
                    // An optional stage may be skipped together with the approval.
                    lost_preceding_approval = spec.optional;
                    stage.add_approvals([Weight::ZERO]);
                }
                kept.push(stage);
            } else if !stage.successors.is_empty() && removed.len() < MAX_REMOVED_STAGES {
                removed.push(stage);
            } else if !stage.approvals.is_empty() {
                (lost_any_approval, lost_preceding_approval) = (true, true);
            }
        }
        self.stages = removed;
        for spec in &pipeline.stages {
            let mut stage =
                kept.iter().find(|stage| stage.name == spec.name).cloned().unwrap_or_else(|| StageProgress {
                    approvals: lost_any_approval.then_some(Weight::ZERO).into_iter().collect(),
                    ..StageProgress::new(spec.name.clone())
                });
            stage.add_approvals(spec.approvals());
            stage.set_limits(spec.max_concurrency, spec.max_failures);
            self.stages.push(stage);
        }
        for stage in
            self.stages.iter_mut().filter(|stage| stage.has_succeeded() || stage.phase == StagePhase::Progressing)
        {
            stage.approvals.clear();
        }
        self.pipeline = Arc::clone(pipeline);
        let position = self.stages.iter().position(|stage| Some(&stage.name) == current.as_ref());
        self.stage_index = position.unwrap_or(self.stages.len().saturating_sub(1));
        if position.is_none() && self.is_progressing() && !self.restoring {
            self.strategy.steps.clear();
            self.enter_stage(self.stages.iter().position(|stage| !stage.has_succeeded()).unwrap_or(self.stage_index));
        }
    }

    /// Marks the stages as succeeded in which members may catch up to the accepted revision, which has succeeded in the
    /// stages `passed`. A skipped stage stays skipped while it has no members.
    pub(crate) fn open_accepted_stages(&mut self, passed: &[String]) {
        for stage in self.stages.iter_mut().filter(|stage| stage.members > 0 || passed.contains(&stage.name)) {
            if self.pipeline.stage(&stage.name).is_none_or(|spec| spec.allows_catch_up(passed)) {
                stage.phase = StagePhase::Succeeded;
                stage.approvals.clear();
            }
        }
    }

    /// Moves the run to the first step of a stage. If the current stage has not succeeded, it is pending again.
    pub(crate) fn enter_stage(&mut self, index: usize) {
        self.save_approvals();
        if let Some(left) = self.stages.get_mut(self.stage_index).filter(|stage| stage.phase == StagePhase::Progressing)
        {
            left.phase = StagePhase::Pending;
        }
        let Some(stage) = self.stages.get_mut(index) else { return };
        stage.phase = StagePhase::Progressing;
        let spec = self.pipeline.stage(&stage.name);
        let position =
            Position { index: 0, weight: Weight::ZERO, pending_approvals: std::mem::take(&mut stage.approvals) };
        (self.strategy.steps, self.step) = position.map_to(spec.map_or(&[], |spec| &spec.steps));
        self.strategy.soak_seconds = spec.map_or(0, |spec| spec.soak_seconds);
        (self.stage_index, self.phase) = (index, RunPhase::Updating);
        self.gating.gate = self.build_gate(&self.pipeline, index);
    }

    fn save_approvals(&mut self) {
        let pending = self.pending_approvals();
        if let Some(stage) = self.stages.get_mut(self.stage_index).filter(|stage| !stage.has_succeeded()) {
            stage.add_approvals(pending);
        }
    }

    /// Returns the weight of each approval that a stage still needs, in ascending order.
    pub(crate) fn pending_approvals_of(&self, index: usize) -> Vec<Weight> {
        if index == self.stage_index || !self.is_progressing() || self.restoring {
            return self.pending_approvals();
        }
        self.stage_at(index).approvals.clone()
    }

    /// Returns the named stages that have succeeded.
    pub(crate) fn succeeded_stages(&self) -> Vec<String> {
        let succeeded = self.stages.iter().filter(|stage| stage.has_succeeded() && !stage.name.is_empty());
        succeeded.map(|stage| stage.name.clone()).collect()
    }

    /// Returns the first stage that has not succeeded and is not skipped.
    pub(crate) fn next_stage(&self) -> Option<usize> {
        let is_due = |index: &usize| self.stage_at(*index).members > 0 || self.holds_if_empty(*index);
        (0..self.stages.len()).filter(|index| !self.stage_at(*index).has_succeeded()).find(is_due)
    }

    /// Returns the first stage that has succeeded and has members whose wave has not started.
    pub(crate) fn next_catch_up_stage(&self) -> Option<usize> {
        self.stages.iter().position(|stage| stage.has_succeeded() && stage.started < stage.members)
    }

    /// Returns the empty stage that holds the run: any stage before the first change, and later the current one.
    pub(crate) fn empty_stage(&self) -> Option<&StageProgress> {
        let mut checked = (0..self.stages.len()).filter(|index| !self.has_assigned || *index == self.stage_index);
        let index = checked.find(|index| self.stage_at(*index).members == 0 && self.holds_if_empty(*index))?;
        self.stages.get(index)
    }

    /// Skipping such a stage would hide a wrong selector, bypass an approval, or continue without any evidence.
    pub(crate) fn holds_if_empty(&self, index: usize) -> bool {
        let stage = self.stage_at(index);
        // The members of a renamed stage stay under its old name.
        let is_renamed = self.stages.iter().any(|removed| removed.successors.contains(&stage.name));
        let is_required = self.pipeline.stage(&stage.name).is_some_and(|spec| !spec.optional)
            && matches!(stage.phase, StagePhase::Pending | StagePhase::Progressing)
            && !(self.restoring || self.extending)
            && !is_renamed;
        let is_needed =
            !self.stages.iter().any(StageProgress::has_succeeded) || !self.pending_approvals_of(index).is_empty();
        stage.required_by.is_some() || (is_required && is_needed)
    }

    /// Returns whether members may join a stage now. In the last step, they would be updated without a canary, so they
    /// catch up after the stage has succeeded.
    pub(crate) fn accepts_members(&self, index: usize) -> bool {
        let is_last_step =
            self.is_past_steps() && (self.restoring || (index == self.stage_index && self.stage().started > 0));
        self.phase == RunPhase::Succeeded || (self.is_progressing() && !is_last_step)
    }
}

/// Returns whether the spec's revision has succeeded, but one of the `members` waits for it in a stage that it skipped.
pub(crate) fn needs_extending_run(
    state: &RolloutState,
    rollout: &Rollout,
    members: &[String],
    inputs: &Inputs,
) -> bool {
    let is_current = |run: &&Run| Some(&run.revision) == rollout.newest_revision() && run.phase == RunPhase::Succeeded;
    let Some(run) = state.run().filter(is_current) else { return false };
    let has_waiting_member = |pipeline: &Pipeline| {
        let stages = pipeline.stages.iter().enumerate();
        let skipped: Vec<usize> = stages
            .filter(|(_, stage)| !stage.allows_catch_up(&state.header.accepted_stages))
            .map(|(index, _)| index)
            .collect();
        let is_waiting = |name: &String| {
            matches!(state.phase_of(name), MemberPhase::Planned | MemberPhase::Withdrawing)
                && skipped.contains(&pipeline.position_of(name, inputs.labels_of(name)))
        };
        !skipped.is_empty() && run.allows_catch_up() && members.iter().any(is_waiting)
    };
    // The run keeps the stages of a strategy that has been edited or replaced.
    let is_pinned = run.pipeline.resolution.strategy != rollout.pipeline.resolution.strategy;
    has_waiting_member(&rollout.pipeline) || (is_pinned && has_waiting_member(&run.pipeline))
}
