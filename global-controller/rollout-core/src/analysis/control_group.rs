//! Selects the members that a comparison queries: the updated members, and the control group of members that the run
//! has not reached yet.

use std::collections::BTreeMap;

use crate::common::{MemberName, Timestamp};
use crate::gate::comparison::{Group, GroupMember};
use crate::model::{Inputs, MemberRecord, RolloutState, Run};

/// The maximum number of members per group, taken from either side of the wave boundary in plan order. More members
/// would make each measurement more expensive but barely speed up the test.
pub(crate) const MAX_COMPARED: usize = 32;

/// Returns the current stage's members that a run has not reached. Members that an earlier run updated are excluded,
/// because they may still run its revision, unless that has passed their stage.
pub(super) fn control_group_candidates<'a>(
    run: &'a Run,
    state: &'a RolloutState,
    inputs: &'a Inputs,
) -> impl Iterator<Item = &'a MemberName> {
    let waiting = state.plan.iter().filter(move |name| {
        !run.admitted.contains(*name) && inputs.stage_of(run, name, state.members.get(*name)) == run.stage_index
    });
    waiting.take(run.stage().members.saturating_sub(run.admitted.len())).filter(move |name| {
        state.members.get(*name).is_none_or(|record| {
            run.phase_of(record).is_unassigned() && (!state.is_updated(record) || state.has_passed_with(record))
        })
    })
}

/// Returns whether there is a control group, reachable or not.
pub(crate) fn has_control_group(run: &Run, state: &RolloutState, inputs: &Inputs) -> bool {
    control_group_candidates(run, state, inputs).next().is_some()
}

/// Returns the members to compare, control group first. `updated` maps the healthy updated members to the time they
/// became healthy, and `started_at` is the start of the gate.
pub(crate) fn compared_members(
    run: &Run,
    started_at: Timestamp,
    updated: &BTreeMap<&MemberName, Timestamp>,
    state: &RolloutState,
    inputs: &Inputs,
) -> Vec<GroupMember> {
    let is_reachable = |name: &&MemberName| inputs.is_reachable(name);
    let group_member = |name: &MemberName, group, since: Timestamp| GroupMember {
        name: name.clone(),
        group,
        since: since.max(started_at),
    };
    let control = control_group_candidates(run, state, inputs)
        .filter(is_reachable)
        .take(MAX_COMPARED)
        .map(|name| group_member(name, Group::Control, Timestamp::EPOCH));
    let last_updated = state.plan.iter().rev().filter_map(|name| Some((name, updated.get(name)?)));
    let updated = last_updated.take(MAX_COMPARED).map(|(name, since)| group_member(name, Group::Updated, *since));
    control.chain(updated).collect()
}

/// Returns a few reachable members without the run's revision that have neither been updated nor rolled back since `since`.
/// They are from the current stage if it has any, because its members tend to share a region. With `allows_unreachable`,
/// unreachable ones stand in if none is reachable.
pub(super) fn unchanged_members<'a>(
    run: &Run,
    since: Timestamp,
    allows_unreachable: bool,
    state: &'a RolloutState,
    inputs: &Inputs,
) -> Vec<&'a MemberName> {
    /// The median of five ignores two clusters that have problems of their own.
    const COUNT: usize = 5;
    let is_unchanged = |record: &MemberRecord| {
        // A cluster that has just rolled back from v2 still has the errors of v2 in its window.
        let changed_at = record.assigned_at.max(record.content.converged_at());
        let is_changing = record.phase.is_updating() || record.phase.has_pending_rollback();
        // The revision may have left damage on a cluster that has rolled back. One that has long been postponed has its own problem.
        let attempt = run.attempt_of(record);
        let is_suspect = attempt.has_failed_once() || attempt.waiting_since().is_some_and(|at| at < since);
        !is_changing
            && !is_suspect
            && changed_at.is_none_or(|at| at < since)
            && record.content.revision() != Some(&run.revision)
    };
    let unchanged = state.plan.iter().filter(|name| state.members.get(*name).is_none_or(is_unchanged));
    let takes_any = allows_unreachable && !unchanged.clone().any(|name| inputs.is_reachable(name));
    let unchanged = unchanged.filter(|name| takes_any || inputs.is_reachable(name));
    let in_stage = unchanged.clone().filter(|name| inputs.stage_of(run, name, None) == run.stage_index);
    let members: Vec<_> = in_stage.take(COUNT).collect();
    if members.is_empty() { unchanged.take(COUNT).collect() } else { members }
}
