//! Keeps a run's approvals in force when its steps change or another run supersedes it (rule 9).

use crds::Approval;

use crate::{Inputs, Rollout, RolloutState, Step, UpdateStatus, Weight};

/// How far a run has progressed, in terms that keep their meaning when the steps change.
pub(crate) struct Position {
    /// The 0-based index of the current step. It only distinguishes steps of the same weight.
    pub index: usize,
    /// The weight of the current step.
    pub weight: Weight,
    /// The weight of each approval that the run still needs. None is below `weight`.
    pub pending_approvals: Vec<Weight>,
}

impl Position {
    /// Returns the steps that the run follows under `spec_steps`, and the index of its current step.
    ///
    /// A pending approval that the spec no longer has is retained as an additional step. The run moves to the step with
    /// the same weight, or else the next higher weight, or else the last step. It never moves past a pending approval.
    pub(crate) fn map_to(&self, spec_steps: &[Step]) -> (Vec<Step>, usize) {
        let mut steps = spec_steps.to_vec();
        for &weight in &self.pending_approvals {
            if count_approvals(&steps, weight) == 0 {
                let retained = Step { weight, pause_seconds: 0, approval: Some(Approval::Required), retained: true };
                steps.insert(steps.partition_point(|step| step.weight <= weight), retained);
            }
        }
        let pending_here = self.pending_approvals.iter().filter(|weight| **weight == self.weight).count();
        let remaining = steps.get(self.index..).unwrap_or_default();
        let keeps_index = remaining.first().is_some_and(|step| step.weight == self.weight)
            && count_approvals(remaining, self.weight) >= pending_here;
        let next = steps.iter().position(|step| step.weight >= self.weight);
        // A stage that has started does not return to its `approvalBefore`.
        let last = steps.iter().rposition(|step| step.weight > Weight::ZERO);
        let index = if keeps_index { self.index } else { next.or(last).unwrap_or(steps.len()) };
        (steps, index)
    }
}

fn count_approvals(steps: &[Step], weight: Weight) -> usize {
    steps.iter().filter(|step| step.weight == weight && step.approval.is_some()).count()
}

/// Returns whether a member counts toward the share that the rollout may update without an approval: the rollout has
/// approvals, and updated the member after its last success or rollback.
fn is_canary(state: &RolloutState, rollout: &Rollout, member: &str) -> bool {
    let is_updated = || {
        let record = state.members.get(member);
        let mut records = record.into_iter().chain(record.and_then(|record| record.settled.as_deref()));
        records.any(|record| record.run > state.header.settled_run && record.updated != UpdateStatus::No)
    };
    rollout.pipeline.has_approvals() && is_updated()
}

/// Moves the [canaries](is_canary) to the front of their stages. Otherwise a series of superseding runs could update
/// a different share each, and reach the whole fleet without an approval.
pub(crate) fn order_canaries_first(
    state: &RolloutState,
    rollout: &Rollout,
    mut members: Vec<String>,
    inputs: &Inputs,
) -> Vec<String> {
    members.sort_by_cached_key(|name| {
        (rollout.pipeline.position_of(name, inputs.labels_of(name)), !is_canary(state, rollout, name))
    });
    members
}

/// Returns whether a new run must wait for a contested member: a [canary](is_canary), or one of the `selected` members
/// that is updated before the last approval. Another member would take its place, so a user who can create a conflict
/// could choose which members are updated without an approval.
pub(crate) fn has_irreplaceable_member(
    state: &RolloutState,
    rollout: &Rollout,
    selected: &[String],
    inputs: &Inputs,
    is_contested: impl Fn(&String) -> bool,
) -> bool {
    let mut stages = rollout.pipeline.stages.iter().enumerate().rev();
    let Some((last, weight)) = stages.find_map(|(index, stage)| Some((index, stage.approvals().last()?))) else {
        return false;
    };
    let stage_of = |name: &&String| rollout.pipeline.position_of(name, inputs.labels_of(name));
    let earlier = selected.iter().filter(|name| stage_of(name) < last).count();
    // The stage needs a member even for its `approvalBefore`, because an empty optional stage is skipped.
    let count = earlier + weight.max(Weight::MIN).of(selected.iter().filter(|name| stage_of(name) == last).count());
    let ordered = order_canaries_first(state, rollout, selected.to_vec(), inputs);
    ordered
        .iter()
        .enumerate()
        .any(|(position, name)| (position < count || is_canary(state, rollout, name)) && is_contested(name))
}
