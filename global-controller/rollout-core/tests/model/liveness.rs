//! Checks liveness by following a fair schedule: no more faults occur, every actor does its pending work, and time
//! advances only when there is none.
//!
//! Each step of the schedule is a step of the model, so the intermediate states are explored too. Once a state is known
//! to terminate, so is every state that leads to it.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::PoisonError;

use crds::Phase;
use rollout_core::{Reachability, summarize, waiting_on};

use crate::agent;
use crate::leader::inputs;
use crate::setup::{Fleet, NOW, Scenario};
use crate::state::State;
use crate::step::Action;

/// Upper bound on the length of a fair schedule. Each run has two steps with a deadline or pause, forward and in
/// rollback.
const MAX_STEPS: usize = 2_000;

/// Returns true if the fair schedule from this state reaches a terminal phase, or a hold that a user can resolve.
pub fn terminates(fleet: &Fleet, state: &State) -> bool {
    let mut terminating = fleet.terminating.lock().unwrap_or_else(PoisonError::into_inner);
    let (mut state, mut path) = (state.clone(), HashSet::new());
    for _ in 0..MAX_STEPS {
        // The violated property reports this itself.
        if state.violation.is_some() {
            return true;
        }
        let digest = digest(&state);
        if terminating.contains(&digest) {
            terminating.extend(path);
            return true;
        }
        if !path.insert(digest) {
            // The schedule has a cycle.
            return false;
        }
        match next(fleet, &state) {
            Some(next) => state = next,
            None if is_terminal(fleet, &state) => {
                terminating.extend(path);
                return true;
            }
            None => {
                if !fleet.apply_action(&mut state, Action::AdvanceTime) {
                    return false;
                }
            }
        }
    }
    false
}

fn digest(state: &State) -> u64 {
    let mut hasher = DefaultHasher::new();
    state.hash(&mut hasher);
    hasher.finish()
}

/// Takes the first enabled action that changes the state: links first, then an approval, the leader and the members.
fn next(fleet: &Fleet, state: &State) -> Option<State> {
    let try_action = |action: Action| {
        let mut next = state.clone();
        (fleet.apply_action(&mut next, action) && next != *state).then_some(next)
    };
    for (number, member) in state.members.iter().enumerate() {
        if !member.link_up {
            return try_action(Action::Reconnect(number));
        }
        if state.leader.reachability[number] != Reachability::Reachable {
            return try_action(Action::MarkReachable(number));
        }
    }
    if fleet.setup.scenario == Scenario::Stages
        && let Some(approved) = try_action(Action::Submit)
    {
        return Some(approved);
    }
    let late = state.deposed.as_ref().and_then(|_| try_action(Action::CommitLate));
    let decides = || try_action(if state.leader.proposal.is_some() { Action::Commit } else { Action::Decide });
    late.or_else(decides).or_else(|| {
        state.members.iter().enumerate().find_map(|(number, member)| {
            let newest = member.assignments.len().checked_sub(1);
            let acceptable = newest.filter(|index| agent::accepts(fleet, &member.agent, &member.assignments[*index]));
            let accepted = acceptable.and_then(|index| try_action(Action::Deliver(number, index)));
            let ready = || agent::may_become_ready(&member.agent).then(|| try_action(Action::Ready(number))).flatten();
            let latest =
                || member.sent.len().checked_sub(1).and_then(|index| try_action(Action::Report(number, index)));
            accepted.or_else(|| try_action(Action::Work(number))).or_else(ready).or_else(latest)
        })
    })
}

fn is_terminal(fleet: &Fleet, state: &State) -> bool {
    let inputs = inputs(fleet, state, NOW);
    let status = summarize(&state.committed.state, &inputs).status;
    let waiting = waiting_on(&state.committed.state, &inputs);
    let finished = matches!(status.phase, Some(Phase::Succeeded | Phase::RolledBack | Phase::Failed));
    let on_hold =
        matches!(status.phase, Some(Phase::Holding | Phase::Pending)) && waiting.is_some_and(|wait| wait.is_hold());
    finished || on_hold
}
