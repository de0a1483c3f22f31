//! Starts waves, and resolves the limits that apply to them.

use crate::{Campaign, Inputs, Map, MemberRecord, Run, Weight};

/// Returns the weight of the run's current step. After the explicit steps, it is 100%.
pub(crate) fn current_weight(run: &Run) -> Weight {
    run.strategy.steps.get(run.step).map_or(Weight::FULL, |step| step.weight)
}

/// Returns the number of the current stage's members that the current step covers.
pub(crate) fn step_size(run: &Run) -> usize {
    current_weight(run).of(run.stage().members)
}

impl Campaign {
    /// Moves up to `limit` members into the started waves, in plan order. `is_next` selects them by name and stage
    /// index. Returns their number.
    pub(crate) fn start_members(
        &mut self,
        limit: usize,
        is_next: impl Fn(&str, usize) -> bool,
        records: &Map<MemberRecord>,
        inputs: &Inputs,
    ) -> usize {
        let (mut added, mut waiting) = (Vec::new(), Vec::new());
        for name in self.unstarted_members() {
            let starts = added.len() < limit && is_next(name, inputs.stage_of(&self.run, name, records.get(name)));
            if starts { &mut added } else { &mut waiting }.push(name);
        }
        let count = added.len();
        if count > 0 {
            let members = self.started_members().iter().chain(added).chain(waiting).cloned().collect();
            self.set_plan(members, self.wave_end + count);
            self.count_stages(records, inputs);
        }
        count
    }

    /// Starts members of the current stage until `size` of them are in started waves. Returns the number of new ones.
    pub(crate) fn grow_stage(&mut self, size: usize, records: &Map<MemberRecord>, inputs: &Inputs) -> usize {
        let (current, missing) = (self.run.stage_index, size.saturating_sub(self.run.stage().started));
        self.start_members(missing, |_, stage| stage == current, records, inputs)
    }

    /// Counts the members of each stage after the plan has changed, and resolves the limits. Limits never decrease.
    pub(crate) fn count_stages(&mut self, records: &Map<MemberRecord>, inputs: &Inputs) {
        let Self { run, members, wave_end } = self;
        for stage in &mut run.stages {
            (stage.members, stage.started) = (0, 0);
        }
        for (position, name) in members.iter().enumerate() {
            let index = inputs.stage_of(run, name, records.get(name));
            if let Some(stage) = run.stages.get_mut(index) {
                stage.members += 1;
                stage.started += usize::from(position < *wave_end);
            }
        }
        for stage in &mut run.stages {
            stage.raise_limits();
        }
        let unreachable = run.strategy.failure_rules.max_unreachable.resolve_floor(*wave_end);
        run.limits.unreachable = run.limits.unreachable.max(unreachable);
        run.limits.unreachable_peak = run.limits.unreachable_peak.max(run.limits.unreachable);
    }

    /// Raises the failures of each stage to the number of its members whose records show a failure in the run.
    pub(crate) fn count_failures<'a>(
        &mut self,
        failed: impl Iterator<Item = (&'a String, &'a MemberRecord)>,
        inputs: &Inputs,
    ) {
        let stages: Vec<usize> = failed.map(|(name, record)| inputs.stage_of(&self.run, name, Some(record))).collect();
        for (index, stage) in self.run.stages.iter_mut().enumerate() {
            stage.failures = stage.failures.max(stages.iter().filter(|other| **other == index).count());
        }
    }
}
