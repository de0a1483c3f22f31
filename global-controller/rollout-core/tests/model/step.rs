//! The transitions of the model that `stateright` explores.

use std::sync::PoisonError;

use rollout_core::{Claims, Reachability, RolloutState};
use stateright::{Model, Property};

use super::agent;
use super::check;
use super::leader;
use super::setup::{Bug, Fleet, NOW, Scenario, initial_tag};
use super::state::{Agent, LONG_AGO_UNITS, Leader, Member, Shared, State, StoreContents};
use super::user::{self, UserChanges};

/// A transition. The arguments are the index of a member, then the index of an assignment or report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A user requests the next image.
    RequestNextImage,
    /// A user moves the member to the other stage.
    Relabel(usize),
    /// A user creates the approval or the rollback of the [`Scenario`].
    Submit,
    /// The leader decides and commits.
    Decide,
    /// The leader decides, but the commit is delayed.
    Stall,
    Commit,
    /// The leader crashes or is partitioned, and a new leader takes over.
    Crash,
    /// The deposed leader tries to commit its decision.
    CommitLate,
    /// An assignment arrives, possibly duplicated or out of order, and the agent carries it out as far as it can.
    Deliver(usize, usize),
    /// An assignment arrives as with `Deliver`, but the agent crashes before storing it.
    DeliverAndCrash(usize, usize),
    /// The agent performs all pending work.
    Work(usize),
    /// The agent performs one step of its work and crashes.
    WorkAndCrash(usize),
    /// The workload's pods become ready, and the agent reports it.
    Ready(usize),
    /// A report arrives.
    Report(usize, usize),
    /// The agent crashes and restarts.
    Restart(usize),
    Disconnect(usize),
    Reconnect(usize),
    /// The leader marks the member unreachable.
    MarkUnreachable(usize),
    /// The leader marks the member reachable.
    MarkReachable(usize),
    /// Time advances by one unit.
    AdvanceTime,
}

impl Model for Fleet {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let committed = StoreContents {
            state: RolloutState::new(&"checkout".into(), "11e8-b0a7"),
            assignments: [].into(),
            claims: Claims::default(),
        };
        let count = self.setup.members;
        let long_ago = NOW - super::setup::UNIT * i64::from(LONG_AGO_UNITS);
        vec![State {
            committed: Shared::<StoreContents>::from_value(committed),
            leader: Leader {
                judging_since: long_ago,
                reachability: vec![Reachability::Reachable; count],
                proposal: None,
            },
            deposed: None,
            members: (0..count).map(|number| Member::new(Agent::new(initial_tag(number)))).collect(),
            requested: 0,
            user: UserChanges::default(),
            deleting: false,
            accepted_earlier: None,
            remaining_faults: self.setup.faults,
            phase_age: 0,
            violation: None,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.violation.is_some() {
            return;
        }
        self.push_user_actions(state, actions);
        Self::push_leader_actions(state, actions);
        for (number, member) in state.members.iter().enumerate() {
            self.push_member_actions(state, number, member, actions);
        }
        actions.push(Action::AdvanceTime);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        let changed = self.apply_action(&mut state, action);
        (changed && state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        check::properties()
    }
}

impl Member {
    fn new(agent: Agent) -> Self {
        Self { link_up: true, assigned: 0, assignments: Vec::new(), agent, sent: Vec::new(), stored: None }
    }
}

impl Fleet {
    fn push_user_actions(&self, state: &State, actions: &mut Vec<Action>) {
        if user::may_request_next_image(self, state) {
            actions.push(Action::RequestNextImage);
        }
        if self.setup.scenario == Scenario::Stages && state.user.relabeled.is_none() {
            actions.extend((0..self.setup.members).map(Action::Relabel));
        }
        if user::possible_action(self, state).is_some() {
            actions.push(Action::Submit);
        }
    }

    fn push_leader_actions(state: &State, actions: &mut Vec<Action>) {
        if state.leader.proposal.is_none() {
            actions.push(Action::Decide);
            if state.remaining_faults.stalls > 0 {
                actions.push(Action::Stall);
            }
        } else {
            actions.push(Action::Commit);
        }
        if state.remaining_faults.crashes > 0 {
            actions.push(Action::Crash);
        }
        if state.deposed.is_some() {
            actions.push(Action::CommitLate);
        }
    }

    fn push_member_actions(&self, state: &State, number: usize, member: &Member, actions: &mut Vec<Action>) {
        let reachability = state.leader.reachability[number];
        if member.link_up {
            for (index, assignment) in member.assignments.iter().enumerate() {
                if agent::accepts(self, &member.agent, assignment) {
                    actions.push(Action::Deliver(number, index));
                    if state.remaining_faults.restarts > 0 {
                        actions.push(Action::DeliverAndCrash(number, index));
                    }
                }
            }
            actions.extend((0..member.sent.len()).map(|index| Action::Report(number, index)));
            if reachability != Reachability::Reachable {
                actions.push(Action::MarkReachable(number));
            }
            if state.remaining_faults.partitions > 0 {
                actions.push(Action::Disconnect(number));
            }
        } else {
            actions.push(Action::Reconnect(number));
            if reachability != Reachability::Unreachable {
                actions.push(Action::MarkUnreachable(number));
            }
        }
        actions.push(Action::Work(number));
        if state.remaining_faults.restarts > 0 {
            actions.push(Action::WorkAndCrash(number));
        }
        if agent::may_become_ready(&member.agent) {
            actions.push(Action::Ready(number));
        }
        if state.remaining_faults.restarts > 0 {
            actions.push(Action::Restart(number));
        }
    }

    /// Applies an action to the state. Returns false if it has no effect.
    pub fn apply_action(&self, state: &mut State, action: Action) -> bool {
        match action {
            Action::RequestNextImage => {
                state.requested += 1;
                state.deleting = self.setup.recreates;
            }
            Action::Relabel(number) => state.user.relabeled = Some(number),
            Action::Submit => {
                let Some(target) = user::possible_action(self, state) else { return false };
                state.user.action = Some(target);
            }
            Action::Decide if self.has_bug(Bug::ActsBeforeCommit) => {
                let decided = leader::propose(self, state);
                leader::commit(self, state);
                return decided;
            }
            Action::Decide => return leader::decide_and_commit(self, state),
            Action::Stall => {
                state.remaining_faults.stalls -= 1;
                return leader::propose(self, state);
            }
            Action::Commit => leader::commit(self, state),
            Action::Crash => {
                state.remaining_faults.crashes -= 1;
                leader::fail_over(state);
            }
            Action::CommitLate => leader::commit_late(self, state),
            Action::AdvanceTime => return self.advance_time(state),
            Action::Deliver(number, _)
            | Action::DeliverAndCrash(number, _)
            | Action::Work(number)
            | Action::WorkAndCrash(number)
            | Action::Ready(number)
            | Action::Report(number, _)
            | Action::Restart(number) => {
                let changed = self.apply_agent_action(state, number, action);
                state.canonicalize(number, leader::accepts_stale_assignments(self));
                return changed;
            }
            Action::Disconnect(number) => {
                state.remaining_faults.partitions -= 1;
                state.members[number].link_up = false;
            }
            Action::Reconnect(number) => state.members[number].link_up = true,
            Action::MarkUnreachable(number) => state.leader.reachability[number] = Reachability::Unreachable,
            Action::MarkReachable(number) => state.leader.reachability[number] = Reachability::Reachable,
        }
        true
    }

    fn apply_agent_action(&self, state: &mut State, number: usize, action: Action) -> bool {
        let restarts = matches!(action, Action::DeliverAndCrash(..) | Action::WorkAndCrash(_) | Action::Restart(_));
        state.remaining_faults.restarts -= u8::from(restarts);
        match action {
            Action::Deliver(_, index) => {
                let assignment = state.members[number].assignments[index];
                agent::accept_assignment(state, number, assignment);
                self.run_agent(state, number);
            }
            Action::DeliverAndCrash(_, index) => {
                let assignment = state.members[number].assignments[index];
                agent::raise_high_water_mark(&mut state.members[number].agent, &assignment);
                agent::restart(self, state, number);
            }
            Action::Work(_) => return self.run_agent(state, number),
            Action::WorkAndCrash(_) => {
                let worked = agent::run_step(self, state, number);
                agent::restart(self, state, number);
                return worked;
            }
            Action::Ready(_) => {
                state.members[number].agent.ready = true;
                self.run_agent(state, number);
            }
            Action::Report(_, index) => {
                let member = &mut state.members[number];
                member.stored = Some(member.sent[index]);
            }
            Action::Restart(_) => agent::restart(self, state, number),
            _ => return false,
        }
        true
    }

    /// Runs the agent's steps until it has no more work.
    fn run_agent(&self, state: &mut State, number: usize) -> bool {
        let mut worked = false;
        while state.violation.is_none() && agent::run_step(self, state, number) {
            worked = true;
        }
        worked
    }

    /// Advances time. This is free when all actors are idle, and uses up a delay otherwise.
    fn advance_time(&self, state: &mut State) -> bool {
        if self.is_busy(state) {
            if state.remaining_faults.delays == 0 {
                return false;
            }
            state.remaining_faults.delays -= 1;
        }
        let mut cache = self.advanced_stores.lock().unwrap_or_else(PoisonError::into_inner);
        state.advance_time(!self.has_bug(Bug::TimersNeverExpire), &mut cache);
        true
    }

    /// Returns true if any actor has pending work. Waiting for a link or for a user does not count.
    fn is_busy(&self, state: &State) -> bool {
        let stale_view = state.members.iter().zip(&state.leader.reachability).any(|(member, reachability)| {
            let actual = if member.link_up { Reachability::Reachable } else { Reachability::Unreachable };
            *reachability != actual
        });
        let has_work = |member: &Member| {
            let deliverable =
                member.assignments.iter().any(|assignment| agent::accepts(self, &member.agent, assignment));
            let has_messages = member.link_up && (deliverable || !member.sent.is_empty());
            has_messages || agent::has_work(self, &member.agent) || agent::may_become_ready(&member.agent)
        };
        stale_view
            || state.leader.proposal.is_some()
            || state.deposed.is_some()
            || state.members.iter().any(has_work)
            || leader::evaluate(self, state).has_changes()
    }
}
