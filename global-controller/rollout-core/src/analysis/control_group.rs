//! Selects the members that a comparison queries: the updated members, and the control group of members that the run
//! has not reached yet.
//!
//! Both are taken from the plan (the ordered member list) of the latest run's [`Campaign`].

use std::collections::BTreeMap;

use super::ActiveGate;
use crate::gate::comparison::{Group, GroupMember};
use crate::{Campaign, Inputs, MemberPhase, Millis, RolloutState};

/// The maximum number of members per group, taken from either side of the wave boundary in plan order. More members
/// would make each measurement more expensive but barely speed up the test.
pub(crate) const MAX_COMPARED: usize = 32;

/// Returns the current stage's members that this run has not reached. Members that an earlier run updated are excluded,
/// because they may still run its revision.
pub(super) fn control_group_candidates<'a>(
    state: &'a RolloutState,
    inputs: &'a Inputs,
) -> impl Iterator<Item = &'a String> {
    let is_in_stage = |name: &&String| state.run().is_some_and(|run| run.stage().name == state.stage_of(name, inputs));
    let is_unchanged = |name: &&String| !state.members.get(*name).is_some_and(|record| state.is_updated(record));
    let is_unreached = |name: &&String| matches!(state.phase_of(name), MemberPhase::Planned | MemberPhase::Observing);
    let not_started = state.latest.as_ref().map_or(&[] as &[String], Campaign::unstarted_members);
    let waiting = state.run().map_or(0, |run| run.stage().members - run.stage().started);
    not_started.iter().filter(is_in_stage).take(waiting).filter(is_unreached).filter(is_unchanged)
}

/// Returns whether there is a control group, reachable or not.
pub(crate) fn has_control_group(state: &RolloutState, inputs: &Inputs) -> bool {
    control_group_candidates(state, inputs).next().is_some()
}

/// Returns the members to compare, control group first. `updated` maps the healthy updated members to the time they
/// became healthy.
pub(crate) fn compared_members(
    gate: &ActiveGate<'_>,
    updated: &BTreeMap<&str, Millis>,
    state: &RolloutState,
    inputs: &Inputs,
) -> Vec<GroupMember> {
    let is_reachable = |name: &&String| inputs.is_reachable(name);
    let group_member = |name: &str, group, since: Millis| GroupMember {
        name: name.to_owned(),
        group,
        since: since.max(gate.id.started_at),
    };
    let control = control_group_candidates(state, inputs)
        .filter(is_reachable)
        .take(MAX_COMPARED)
        .map(|name| group_member(name, Group::Control, 0));
    let last_updated =
        state.started_members().iter().rev().filter_map(|name| Some((name, updated.get(name.as_str())?)));
    let updated = last_updated.take(MAX_COMPARED).map(|(name, since)| group_member(name, Group::Updated, *since));
    control.chain(updated).collect()
}
