//! The agent, as `cluster-agent` has it: what it takes in, and one durable step after the other of what it does.

use crds::{Intent, ReportOutcome, images_hash};

use super::Guarantee;
use super::setup::{Bug, Fleet, images, is_bad};
use super::state::{Agent, Assignment, Deadline, Local, Member, OUTCOMES, Report, State, Tag};

/// Late reports that may be under way beside the latest.
const LATE_REPORTS: usize = 1;

impl Agent {
    pub fn new(runs: Tag) -> Self {
        Self {
            mark: 0,
            local: None,
            runs,
            ready: !is_bad(runs),
            changed_under: 0,
            proven: 0,
            ran_bad: false,
            gave_up: 0,
        }
    }
}

/// True if the agent would take this assignment in: it has seen nothing newer, and doesn't have it already.
pub fn takes(fleet: &Fleet, agent: &Agent, assignment: &Assignment) -> bool {
    let written = agent.local.as_ref().map_or(0, |local| local.assignment.fence);
    if fleet.has(Bug::AgentTakesLowerFence) {
        return assignment.fence != written;
    }
    assignment.fence > agent.mark || (assignment.fence == agent.mark && written < assignment.fence)
}

/// The mark rises before the assignment is written down; in between the agent may die.
pub fn mark(agent: &mut Agent, assignment: &Assignment) {
    agent.mark = agent.mark.max(assignment.fence);
}

/// Takes an assignment in.
pub fn take(state: &mut State, member: usize, assignment: Assignment) {
    let Member { agent, .. } = &mut state.members[member];
    mark(agent, &assignment);
    let deadline = match assignment.intent {
        Intent::Apply if assignment.returns => Deadline::Running(super::setup::DEADLINE_UNITS),
        _ => Deadline::None,
    };
    agent.local = Some(Local { assignment, said: None, applied: None, deadline });
    if !assignment.committed {
        state.broken = Some((Guarantee::Committed, format!("fence {} is not committed", assignment.fence)));
    }
}

/// The agent's process dies, and another one begins with what is durable. Reports on their way are lost, but it says
/// the latest again.
pub fn restart(fleet: &Fleet, state: &mut State, member: usize) {
    let member = &mut state.members[member];
    let latest = member.sent.iter().max().copied();
    member.sent = latest.into_iter().collect();
    if fleet.has(Bug::MarksLostAtRestart) {
        (member.agent.mark, member.agent.local) = (0, None);
    }
    if let Some(local) = &mut member.agent.local
        && fleet.has(Bug::GivenUpForgotten)
        && local.deadline == Deadline::Passed
    {
        (local.deadline, local.said) = (Deadline::Met, None);
    }
}

/// The agent's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Write down that the agent goes back.
    GiveUp,
    /// Change the workload.
    Change(Tag),
    /// Report the outcome.
    Say(ReportOutcome),
}

fn next_step(fleet: &Fleet, agent: &Agent) -> Option<Step> {
    let local = agent.local.as_ref()?;
    let Local { assignment, said, applied, deadline } = local;
    // Between mark and object it has something newer coming.
    if assignment.fence < agent.mark && !fleet.has(Bug::AgentTakesLowerFence) {
        return None;
    }
    let say = |outcome: ReportOutcome| (*said != Some(outcome)).then_some(Step::Say(outcome));
    let given_up = *deadline == Deadline::Passed;
    let wanted = match assignment.intent {
        Intent::Withdraw => return say(ReportOutcome::Withdrawn),
        Intent::Observe => return say(ReportOutcome::Observed),
        Intent::Apply if !given_up => assignment.tag,
        Intent::Apply | Intent::Return => assignment.back?,
    };
    if *said == Some(ReportOutcome::PreviousChanged) {
        return None;
    }
    let overdue = *deadline == Deadline::Running(0);
    if agent.runs != wanted && assignment.reports_drift {
        return say(ReportOutcome::Drifted);
    }
    if agent.runs == wanted {
        let healthy = agent.ready || fleet.has(Bug::AgentSaysHealthyEarly);
        return match (given_up, healthy) {
            (true, _) => say(ReportOutcome::Reverted),
            (false, true) => say(ReportOutcome::Healthy),
            (false, false) if overdue => Some(Step::GiveUp),
            (false, false) => say(ReportOutcome::Progressing),
        };
    }
    if overdue {
        return Some(Step::GiveUp);
    }
    let drifted = *applied == Some(wanted);
    let expected =
        given_up || assignment.expected.map_or(assignment.intent == Intent::Return, |expected| expected == agent.runs);
    if drifted || expected { Some(Step::Change(wanted)) } else { say(ReportOutcome::PreviousChanged) }
}

/// True if there is anything to do.
pub fn has_work(fleet: &Fleet, agent: &Agent) -> bool {
    next_step(fleet, agent).is_some()
}

/// One durable step; false if there is nothing to do.
pub fn work(fleet: &Fleet, state: &mut State, member: usize) -> bool {
    let Some(step) = next_step(fleet, &state.members[member].agent) else { return false };
    let agent = &mut state.members[member].agent;
    let Some(local) = &mut agent.local else { return false };
    match step {
        Step::GiveUp => {
            local.deadline = Deadline::Passed;
            agent.gave_up = local.assignment.fence;
        }
        Step::Change(tag) => {
            local.applied = Some(tag);
            let fence = local.assignment.fence;
            let lower = fence < agent.changed_under.max(agent.mark);
            agent.changed_under = agent.changed_under.max(fence);
            (agent.runs, agent.ready) = (tag, false);
            agent.ran_bad |= is_bad(tag);
            let again =
                agent.gave_up == fence && local.assignment.intent == Intent::Apply && tag == local.assignment.tag;
            if lower {
                let what = format!("{} changes under {fence}, seen {}", fleet.names[member], agent.mark);
                state.broken = Some((Guarantee::Fences, what));
            } else if again {
                let what = format!("{} runs {tag} again, which it has given up", fleet.names[member]);
                state.broken = Some((Guarantee::Refused, what));
            }
        }
        Step::Say(outcome) => say(state, member, outcome),
    }
    true
}

fn say(state: &mut State, member: usize, outcome: ReportOutcome) {
    let Member { agent, sent, stored, .. } = &mut state.members[member];
    let Some(local) = &mut agent.local else { return };
    local.said = Some(outcome);
    if outcome == ReportOutcome::Healthy && agent.ready && local.assignment.intent == Intent::Apply {
        agent.proven = local.assignment.fence;
    }
    if outcome == ReportOutcome::Healthy && matches!(local.deadline, Deadline::Running(_)) {
        local.deadline = Deadline::Met;
    }
    let sequence = sent.iter().chain(stored.iter()).map(|report| report.sequence).max().unwrap_or(0) + 1;
    let number = OUTCOMES.iter().position(|known| *known == outcome).unwrap();
    let outcome = u8::try_from(number).unwrap();
    let surplus = sent.len().saturating_sub(LATE_REPORTS);
    sent.drain(..surplus);
    sent.push(Report {
        fence: local.assignment.fence,
        sequence,
        outcome,
        runs: agent.runs,
        ready: agent.ready,
        applied: local.applied.or(Some(agent.runs).filter(|runs| *runs == local.assignment.tag)),
    });
}

/// True if pods that run now may become ready.
pub fn may_become_ready(agent: &Agent) -> bool {
    !agent.ready && !is_bad(agent.runs)
}

impl Report {
    /// The status as the leader reads it.
    pub fn status(self, epoch: i64) -> crds::RolloutAssignmentStatus {
        let observation = crds::WorkloadObservation {
            uid: "w".to_owned(),
            generation: 1,
            observed_generation: 1,
            images: images(self.runs),
            desired: 2,
            updated: 2,
            ready: if self.ready { 2 } else { 0 },
            available: if self.ready { 2 } else { 0 },
            healthy: self.ready,
            ..crds::WorkloadObservation::default()
        };
        crds::RolloutAssignmentStatus {
            fence: crds::Fence { epoch, generation: i64::from(self.fence) },
            sequence: i64::from(self.sequence),
            outcome: OUTCOMES[usize::from(self.outcome)],
            applied_hash: self.applied.map(|tag| images_hash(&images(tag))),
            workload: Some(observation),
            ..crds::RolloutAssignmentStatus::default()
        }
    }
}
