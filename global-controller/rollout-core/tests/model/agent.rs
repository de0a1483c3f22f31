//! A model of `cluster-agent`: which assignments it accepts, and its work as a sequence of durable steps.

use crds::{Intent, ReportOutcome, images_hash};

use super::Guarantee;
use super::setup::{Bug, Fleet, images, is_bad};
use super::state::{Agent, Assignment, Deadline, LocalAssignment, Member, OUTCOMES, Report, State, Tag};

/// Maximum number of delayed reports in flight, in addition to the latest.
const MAX_DELAYED_REPORTS: usize = 1;

impl Agent {
    pub fn new(image: Tag) -> Self {
        Self {
            high_water_mark: 0,
            local: None,
            image,
            ready: !is_bad(image),
            applied_fence: 0,
            healthy_fence: 0,
            ran_bad: false,
            reverted_fence: 0,
        }
    }
}

/// Returns true if the agent would accept the assignment: it has seen no newer fence and has not stored this one yet.
pub fn accepts(fleet: &Fleet, agent: &Agent, assignment: &Assignment) -> bool {
    let stored_fence = agent.local.as_ref().map_or(0, |local| local.assignment.fence);
    if fleet.has_bug(Bug::AgentAcceptsLowerFence) {
        return assignment.fence != stored_fence;
    }
    assignment.fence > agent.high_water_mark
        || (assignment.fence == agent.high_water_mark && stored_fence < assignment.fence)
}

/// Raises the fence high-water mark. This happens before the assignment is stored, and the agent may crash in between.
pub fn raise_high_water_mark(agent: &mut Agent, assignment: &Assignment) {
    agent.high_water_mark = agent.high_water_mark.max(assignment.fence);
}

/// Accepts and stores an assignment.
pub fn accept_assignment(state: &mut State, member: usize, assignment: Assignment) {
    let Member { agent, .. } = &mut state.members[member];
    raise_high_water_mark(agent, &assignment);
    let deadline = match assignment.intent {
        Intent::Apply if assignment.reverts_on_deadline => Deadline::Running(super::setup::DEADLINE_UNITS),
        _ => Deadline::None,
    };
    agent.local = Some(LocalAssignment { assignment, reported: None, applied: None, deadline });
    if !assignment.committed {
        state.violation = Some((Guarantee::Committed, format!("fence {} is not committed", assignment.fence)));
    }
}

/// Restarts the agent from its durable state. In-flight reports are lost, but the agent resends the latest one.
pub fn restart(fleet: &Fleet, state: &mut State, member: usize) {
    let member = &mut state.members[member];
    let latest = member.sent.iter().max().copied();
    member.sent = latest.into_iter().collect();
    if fleet.has_bug(Bug::MarksLostAtRestart) {
        (member.agent.high_water_mark, member.agent.local) = (0, None);
    }
    if let Some(local) = &mut member.agent.local
        && fleet.has_bug(Bug::RevertLostAtRestart)
        && local.deadline == Deadline::Passed
    {
        (local.deadline, local.reported) = (Deadline::Met, None);
    }
}

/// The agent's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Persist the decision to roll back.
    Revert,
    /// Update the workload.
    SetImage(Tag),
    /// Report the outcome.
    Report(ReportOutcome),
}

fn next_step(fleet: &Fleet, agent: &Agent) -> Option<Step> {
    let local = agent.local.as_ref()?;
    let LocalAssignment { assignment, reported, applied, deadline } = local;
    // The high-water mark is ahead of the stored assignment, so a newer assignment is on its way.
    if assignment.fence < agent.high_water_mark && !fleet.has_bug(Bug::AgentAcceptsLowerFence) {
        return None;
    }
    let report = |outcome: ReportOutcome| (*reported != Some(outcome)).then_some(Step::Report(outcome));
    let reverted = *deadline == Deadline::Passed;
    let desired = match assignment.intent {
        Intent::Withdraw => return report(ReportOutcome::Withdrawn),
        Intent::Observe => return report(ReportOutcome::Observed),
        Intent::Apply if !reverted => assignment.tag,
        Intent::Apply | Intent::Rollback => assignment.previous?,
    };
    if *reported == Some(ReportOutcome::PreviousChanged) {
        return None;
    }
    let overdue = *deadline == Deadline::Running(0);
    if agent.image != desired && assignment.reports_drift {
        return report(ReportOutcome::Drifted);
    }
    if agent.image == desired {
        let healthy = agent.ready || fleet.has_bug(Bug::AgentReportsHealthyEarly);
        return match (reverted, healthy) {
            (true, _) => report(ReportOutcome::Reverted),
            (false, true) => report(ReportOutcome::Healthy),
            (false, false) if overdue => Some(Step::Revert),
            (false, false) => report(ReportOutcome::Progressing),
        };
    }
    if overdue {
        return Some(Step::Revert);
    }
    let drifted = *applied == Some(desired);
    let expected = reverted
        || assignment.expected.map_or(assignment.intent == Intent::Rollback, |expected| expected == agent.image);
    if drifted || expected { Some(Step::SetImage(desired)) } else { report(ReportOutcome::PreviousChanged) }
}

/// Returns true if the agent has work to do.
pub fn has_work(fleet: &Fleet, agent: &Agent) -> bool {
    next_step(fleet, agent).is_some()
}

/// Performs one durable step. Returns false if there is nothing to do.
pub fn run_step(fleet: &Fleet, state: &mut State, member: usize) -> bool {
    let Some(step) = next_step(fleet, &state.members[member].agent) else { return false };
    let agent = &mut state.members[member].agent;
    let Some(local) = &mut agent.local else { return false };
    match step {
        Step::Revert => {
            local.deadline = Deadline::Passed;
            agent.reverted_fence = local.assignment.fence;
        }
        Step::SetImage(tag) => {
            local.applied = Some(tag);
            let fence = local.assignment.fence;
            let lower = fence < agent.applied_fence.max(agent.high_water_mark);
            agent.applied_fence = agent.applied_fence.max(fence);
            (agent.image, agent.ready) = (tag, false);
            agent.ran_bad |= is_bad(tag);
            let reapplied = agent.reverted_fence == fence
                && local.assignment.intent == Intent::Apply
                && tag == local.assignment.tag;
            if lower {
                let detail = format!(
                    "{} applies fence {fence} after seeing fence {}",
                    fleet.names[member], agent.high_water_mark
                );
                state.violation = Some((Guarantee::Fences, detail));
            } else if reapplied {
                let detail = format!("{} reapplies image {tag} after reverting it", fleet.names[member]);
                state.violation = Some((Guarantee::Quarantine, detail));
            }
        }
        Step::Report(outcome) => send_report(state, member, outcome),
    }
    true
}

fn send_report(state: &mut State, member: usize, outcome: ReportOutcome) {
    let Member { agent, sent, stored, .. } = &mut state.members[member];
    let Some(local) = &mut agent.local else { return };
    local.reported = Some(outcome);
    if outcome == ReportOutcome::Healthy && agent.ready && local.assignment.intent == Intent::Apply {
        agent.healthy_fence = local.assignment.fence;
    }
    if outcome == ReportOutcome::Healthy && matches!(local.deadline, Deadline::Running(_)) {
        local.deadline = Deadline::Met;
    }
    let sequence = sent.iter().chain(stored.iter()).map(|report| report.sequence).max().unwrap_or(0) + 1;
    let number = OUTCOMES.iter().position(|candidate| *candidate == outcome).unwrap();
    let outcome = u8::try_from(number).unwrap();
    let surplus = sent.len().saturating_sub(MAX_DELAYED_REPORTS);
    sent.drain(..surplus);
    sent.push(Report {
        fence: local.assignment.fence,
        sequence,
        outcome,
        image: agent.image,
        ready: agent.ready,
        applied: local.applied.or(Some(agent.image).filter(|image| *image == local.assignment.tag)),
    });
}

/// Returns true if the current pods can still become ready.
pub fn may_become_ready(agent: &Agent) -> bool {
    !agent.ready && !is_bad(agent.image)
}

impl Report {
    /// Converts the report to the status that the leader reads.
    pub fn status(self, epoch: i64) -> crds::RolloutAssignmentStatus {
        let observation = crds::WorkloadObservation {
            uid: "w".to_owned(),
            generation: 1,
            observed_generation: 1,
            images: images(self.image).into(),
            desired: 2,
            updated: 2,
            ready: if self.ready { 2 } else { 0 },
            available: if self.ready { 2 } else { 0 },
            healthy: self.ready,
            // Only agents change workloads in the model.
            inherits_previous: true,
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
