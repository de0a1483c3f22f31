//! The order in which a run enters its stages, and the members that its steps admit (rules 54 and 55).

use std::sync::Arc;

use crds::StagePhase;

use super::approvals::is_canary;
use crate::{Inputs, MemberName, RolloutState, Run, RunPhase, StageProgress};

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
    pub(crate) fn supersede(&mut self, now: crate::Timestamp) {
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

    /// Counts the members of each stage in `plan`, and forgets admitted members that have left the current one.
    pub(crate) fn count_members(&mut self, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) {
        let mut members = vec![0; self.stages.len()];
        let mut reached = members.clone();
        let mut untested = members.clone();
        let mut admitted = Vec::new();
        for name in plan {
            let record = state.members.get(name);
            let index = inputs.stage_of(self, name, record);
            // The run for v2 never updates a member that already has v3, so that member is no evidence for v2.
            if !self.stage_at(index).has_succeeded() && self.is_candidate() && state.is_ahead(self, name) {
                continue;
            }
            let needs_steps = self.needs_steps(name, index, state, inputs);
            let is_admitted =
                index == self.stage_index && self.admitted.contains(name) && (needs_steps || !self.stage().is_repeated);
            let is_reached = is_admitted
                || record
                    .is_some_and(|record| self.phase_of(record).is_assigned() || record.failed_in == Some(self.id));
            admitted.extend(is_admitted.then_some(name));
            if let Some((members, reached)) = members.get_mut(index).zip(reached.get_mut(index)) {
                *members += 1;
                untested[index] += usize::from(needs_steps);
                *reached += usize::from(is_reached);
            }
        }
        if admitted.len() < self.admitted.len() {
            self.admitted = Arc::new(admitted.into_iter().cloned().collect());
        }
        let is_open = self.is_accepted() && !self.is_progressing();
        // A rejected run tests nothing more, and the rollbacks of its members cause no recount.
        let is_rejected = self.is_rolled_back() && !self.is_accepted();
        for (index, stage) in self.stages.iter_mut().enumerate() {
            stage.members = members[index];
            if !is_rejected {
                stage.untested = untested[index];
            }
            if is_open && stage.members > 0 && self.pipeline.stage_at(index).is_trivial() && self.failure.is_none() {
                stage.phase = StagePhase::Succeeded;
            }
            stage.reached = stage.reached.max(if stage.has_passed() { stage.members } else { reached[index] });
        }
    }

    /// Admits members of the current stage until it has `size` of them. Those that the stage runs again for go first, then
    /// those that already have the revision, the [canaries](is_canary), and then the others in the order of `plan`.
    /// Each retested content gets a member, even beyond `size`. Returns the number of members that lack the revision.
    pub(crate) fn admit(&mut self, size: usize, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) -> usize {
        let mut waiting: Vec<&MemberName> = plan
            .iter()
            .filter(|name| inputs.stage_of(self, name, state.members.get(*name)) == self.stage_index)
            .filter(|name| !self.admitted.contains(*name))
            .filter(|name| !state.is_ahead(self, name))
            .filter(|name| !self.stage().is_repeated || self.needs_steps(name, self.stage_index, state, inputs))
            .collect();
        waiting.sort_by_cached_key(|name| {
            let is_unavailable = self.is_retesting() && !inputs.is_available(name);
            let is_unassigned = state.phase_in(self, name).is_unassigned();
            (
                !self.is_evidence(name, state, inputs),
                is_unavailable,
                is_unassigned,
                !is_canary(state, &self.pipeline, name),
            )
        });
        let canaries = self.find_missing_canaries(waiting.iter().copied(), state, inputs);
        waiting.sort_by_key(|name| !canaries.contains(name));
        waiting.truncate(size.saturating_sub(self.admitted.len()).max(canaries.len()));
        let added = waiting.iter().filter(|name| state.phase_in(self, name).is_unassigned()).count();
        if !waiting.is_empty() {
            Arc::make_mut(&mut self.admitted).extend(waiting.into_iter().cloned());
            self.count_members(plan, state, inputs);
        }
        added
    }
}
