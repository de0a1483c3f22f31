//! Interprets the reports of agents.

use crds::{Intent, ReportOutcome, RolloutAssignmentSpec, RolloutAssignmentStatus};

use crate::{Inputs, MemberName, MemberPhase, Run};

/// A member and the latest report of its agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberProblem {
    /// The member.
    pub name: MemberName,
    /// The outcome reported for the current assignment, if there is a report yet.
    pub outcome: Option<ReportOutcome>,
    /// The agent's message. May be empty.
    pub message: String,
    /// The cause of the delay or failure, as reported by the component that blocks the member. May be empty.
    pub cause: String,
}

/// Returns the member's report on the assignment that its phase refers to. Reports for another run, revision or intent
/// are ignored.
pub(crate) fn current_report<'a>(
    run: &Run,
    name: &MemberName,
    phase: MemberPhase,
    inputs: &'a Inputs,
) -> Option<(&'a RolloutAssignmentSpec, &'a RolloutAssignmentStatus)> {
    let (assignment, report) = inputs.report(name)?;
    let intent = if phase.is_assigned() { Intent::Apply } else { Intent::Observe };
    let is_current = assignment.intent == intent && run.has_issued(assignment);
    let is_complete = report.outcome != ReportOutcome::Observed || report.workload.is_some();
    (is_current && is_complete).then_some((assignment, report))
}

/// Returns whether a report proves health at the revision: the agent saw a healthy workload status for the current
/// generation, with the assigned images.
pub(crate) fn proves_health(assignment: &RolloutAssignmentSpec, report: &RolloutAssignmentStatus) -> bool {
    let keeps_old_pods = report.workload.as_ref().is_some_and(|observed| !observed.canaries.is_empty());
    if keeps_old_pods && assignment.pod_limit.is_none() {
        return false;
    }
    report.outcome == ReportOutcome::Healthy && confirms_applied(assignment, report)
}

/// Returns whether a report confirms the assigned content, both by hash and by the observed workload.
pub(crate) fn confirms_applied(assignment: &RolloutAssignmentSpec, report: &RolloutAssignmentStatus) -> bool {
    let spec = assignment;
    let is_hash_confirmed = report.applied_hash.as_ref().is_none_or(|hash| Some(hash) == spec.content_hash().as_ref());
    is_hash_confirmed && report.workload.as_ref().is_some_and(|workload| spec.may_match(workload))
}

/// Returns the given members with their reports on their rollback assignments.
pub(crate) fn rollback_problems<'n>(
    names: impl IntoIterator<Item = &'n MemberName>,
    inputs: &Inputs,
) -> Vec<MemberProblem> {
    let to_problem = |name: &MemberName| member_problem(name, rollback_report(name, inputs).map(|(_, report)| report));
    names.into_iter().map(to_problem).collect()
}

pub(crate) fn member_problem(name: &MemberName, report: Option<&RolloutAssignmentStatus>) -> MemberProblem {
    MemberProblem {
        name: name.clone(),
        outcome: report.map(|report| report.outcome),
        message: report.map(|report| report.message.clone()).unwrap_or_default(),
        cause: report.and_then(|report| report.cause.as_ref()).map(|cause| cause.message.clone()).unwrap_or_default(),
    }
}

/// Returns the member's rollback assignment and its report on it, from any run.
pub(crate) fn rollback_report<'a>(
    name: &MemberName,
    inputs: &'a Inputs,
) -> Option<(&'a RolloutAssignmentSpec, &'a RolloutAssignmentStatus)> {
    inputs.report(name).filter(|(assignment, _)| assignment.intent == Intent::Rollback)
}
