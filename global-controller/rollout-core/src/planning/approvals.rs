//! Keeps approvals in force when the pipeline is edited or another run supersedes a run (rule 9).

use std::collections::BTreeSet;

use crate::common::MemberName;
use crate::model::{Inputs, Pipeline, Rollout, RolloutState, Run, Step, UpdateStatus, Weight};

/// Returns whether a member counts toward the share that the rollout may update without an approval: the pipeline has
/// approvals, and the member was updated after the last success or rollback.
///
/// A step admits these members first. Otherwise a series of superseding runs could update a different share each, and reach
/// the whole fleet without an approval.
pub(crate) fn is_canary(state: &RolloutState, pipeline: &Pipeline, member: &MemberName) -> bool {
    if !pipeline.has_approvals() {
        return false;
    }
    let Some(record) = state.members.get(member) else { return false };
    let settled = state.header.settled_run;
    let is_updated = record.run.started_after(settled) && record.updated() != UpdateStatus::No;
    // If m1 failed in v2 and rolled back, it is still the canary of the v3 that supersedes v2.
    is_updated || record.failed_in.is_some_and(|id| id.started_after(settled))
}

/// Moves the [canaries](is_canary) to the front of their stages.
pub(crate) fn order_canaries_first(
    state: &RolloutState,
    pipeline: &Pipeline,
    mut members: Vec<MemberName>,
    inputs: &Inputs,
) -> Vec<MemberName> {
    members.sort_by_cached_key(|name| {
        (pipeline.position_of(name, inputs.labels_of(name)), !is_canary(state, pipeline, name))
    });
    members
}

/// Gives a successor an `approvalBefore` wherever its pipeline would update a member that `base` keeps behind an approval.
///
/// If v2 awaits an approval in prod and an edit moves prod-eu to staging, then staging needs an approval first.
pub(crate) fn inherit_approvals(run: &mut Run, base: &Run, state: &RolloutState, inputs: &Inputs) {
    let is_pending = |index: &usize| {
        (base.stage_at(*index).members > 0 || base.holds_if_empty(*index)) && !base.pending_approvals(*index).is_empty()
    };
    let pending: Vec<usize> = (0..base.stages.len()).filter(is_pending).collect();
    let Some(first) = pending.first().copied() else { return };
    // The old and the new stage of each member that is behind an approval.
    let stages = state.plan.iter().map(|name| {
        let record = state.members.get(name);
        (inputs.stage_of(base, name, record), inputs.stage_of(run, name, record))
    });
    let mut moves: BTreeSet<(usize, usize)> = stages.filter(|(from, _)| *from >= first).collect();
    // An approval also stays with the name of its stage. That of an empty, removed stage goes to the next stage to run.
    for from in &pending {
        let name = &base.stage_at(*from).name;
        let same_name = run.stages.iter().position(|stage| stage.name == *name);
        let is_empty = base.stage_at(*from).members == 0;
        let next = if is_empty { run.next_stage() } else { None };
        moves.extend(same_name.or(next).map(|to| (*from, to)));
    }
    for (from, to) in moves.iter().copied() {
        let is_kept = if base.pending_approvals(from).is_empty() {
            // The member is behind the approval of an earlier stage, and must stay behind it.
            moves.iter().any(|&(other_from, other_to)| other_from == first && other_to < to)
        } else {
            // An approval at 10% lets more members pass if the stage has grown, and other ones if it has merged.
            let has_same_members = moves.iter().all(|&(other_from, other_to)| other_to != to || other_from == from)
                && run.stage_at(to).members <= base.stage_at(from).members;
            let stage = run.pipeline.stage_at(to);
            stage.has_approval_before() || (has_same_members && keeps_approvals(&stage.steps, base, from))
        };
        if !is_kept {
            run.add_approval_before(to);
        }
    }
}

/// Returns whether `steps` update no more members or pods than a stage of `base` would, after any number of approvals.
///
/// Comparing only the steps with an approval would allow `{setWeight: 99}` before `{setWeight: 100, pods: 1, approval: Required}`.
fn keeps_approvals(steps: &[Step], base: &Run, index: usize) -> bool {
    let old = &base.pipeline.stage_at(index).steps;
    let mut old_ends = approval_positions(old).filter(|end| *end >= base.completed_steps(index));
    let mut new_ends = approval_positions(steps);
    old_ends.all(|old_end| {
        let is_covered = |step: &Step| old[..=old_end].iter().any(|old| old.covers(step));
        new_ends.next().is_some_and(|new_end| steps[..=new_end].iter().all(is_covered))
    })
}

fn approval_positions(steps: &[Step]) -> impl Iterator<Item = usize> {
    steps.iter().enumerate().filter(|(_, step)| step.approval.is_some()).map(|(position, _)| position)
}

/// Returns whether a new run must wait for a contested member: a [canary](is_canary), or one of the `selected` members
/// that is updated before the last approval. Another member would take its place, so a user who can create a conflict
/// could choose which members are updated without an approval.
pub(crate) fn has_irreplaceable_member(
    state: &RolloutState,
    rollout: &Rollout,
    selected: &[MemberName],
    inputs: &Inputs,
    is_contested: impl Fn(&MemberName) -> bool,
) -> bool {
    let mut stages = rollout.pipeline.stages.iter().enumerate().rev();
    let Some((last, weight)) = stages.find_map(|(index, stage)| Some((index, stage.approvals().last()?))) else {
        return false;
    };
    let stage_of = |name: &&MemberName| rollout.pipeline.position_of(name, inputs.labels_of(name));
    let earlier = selected.iter().filter(|name| stage_of(name) < last).count();
    // The stage needs a member even for its `approvalBefore`, because an empty optional stage is skipped.
    let count = earlier + weight.max(Weight::MIN).of(selected.iter().filter(|name| stage_of(name) == last).count());
    let ordered = order_canaries_first(state, &rollout.pipeline, selected.to_vec(), inputs);
    let mut contested = ordered.iter().enumerate().filter(|(_, name)| is_contested(name));
    contested.any(|(position, name)| position < count || is_canary(state, &rollout.pipeline, name))
}
