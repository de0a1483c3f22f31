//! Interprets the reports of agents.

use crds::{Intent, ReportOutcome, RolloutAssignmentSpec, RolloutAssignmentStatus};

use crate::common::{MemberName, ShortList, format};
use crate::model::{Inputs, MemberPhase, Run};

/// The text shown for a member whose agent has not reported on its assignment.
pub(crate) const NO_REPORT_YET: &str = "assignment sent, no report yet";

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

impl MemberProblem {
    /// Returns the cause of the delay or failure, falling back to the agent's message.
    pub(crate) fn cause(&self) -> &str {
        if self.cause.is_empty() { &self.message } else { &self.cause }
    }

    /// Formats the cause in at most `max_chars` characters, falling back to the reported outcome.
    fn format_cause(&self, max_chars: usize) -> String {
        match (self.outcome, self.cause()) {
            (None, "") => NO_REPORT_YET.to_owned(),
            (Some(ReportOutcome::Healthy), _) => "healthy, waiting for minReadySeconds".to_owned(),
            (Some(outcome), "") => outcome.as_str().to_owned(),
            (_, cause) => crds::shorten_message(cause.trim_end_matches('.'), max_chars),
        }
    }

    /// Formats the member with its latest report: "m1 (Rejected: no such kind)".
    pub(crate) fn format_with_report(&self) -> String {
        format!("{} ({})", self.name, self.format_report())
    }

    /// Formats the latest report without the member's name: "Rejected: no such kind".
    pub(crate) fn format_report(&self) -> String {
        self.format_report_within(format::MAX_PROBLEMS * format::MAX_PROBLEM_CHARS)
    }

    fn format_report_within(&self, max_chars: usize) -> String {
        let message = crds::shorten_message(self.message.trim_end_matches('.'), max_chars);
        match self.outcome {
            None => NO_REPORT_YET.to_owned(),
            Some(outcome) if message.is_empty() => outcome.as_str().to_owned(),
            Some(outcome) => format!("{}: {message}", outcome.as_str()),
        }
    }
}

impl ShortList<MemberProblem> {
    /// Returns whether each listed member reports this outcome. Members that are only counted are not checked.
    pub(crate) fn all_report(&self, outcome: ReportOutcome) -> bool {
        self.first.iter().all(|member| member.outcome == Some(outcome))
    }

    /// Formats the members as "cluster m1" or "3 clusters".
    pub(crate) fn subject(&self) -> String {
        match self.first.as_slice() {
            [one] if self.total == 1 => format!("cluster {}", one.name),
            _ => format::clusters(self.total),
        }
    }

    /// Formats the causes that follow [`Self::subject`]. Names are included only if there are several members.
    pub(crate) fn format_causes(&self) -> String {
        match self.first.as_slice() {
            [one] if self.total == 1 => one.format_cause(format::MAX_PROBLEMS * format::MAX_PROBLEM_CHARS),
            _ => self.format_names_with_causes(),
        }
    }

    /// Formats the reports that follow [`Self::subject`]. Names are included only if there are several members.
    pub(crate) fn format_reports(&self) -> String {
        match self.first.as_slice() {
            [one] if self.total == 1 => one.format_report(),
            _ => self.format_each(|one, max_chars| format!("{} ({})", one.name, one.format_report_within(max_chars))),
        }
    }

    /// Formats each name with its cause: "m1 (image not found), m2 (quota exceeded) and 3 more".
    pub(crate) fn format_names_with_causes(&self) -> String {
        self.format_each(|member, max_chars| format!("{} ({})", member.name, member.format_cause(max_chars)))
    }

    /// Formats the names of members that are rolling back, with a cause for each member that is blocked.
    pub(crate) fn format_rolling_back(&self) -> String {
        self.format_each(|member, max_chars| match member.cause.as_str() {
            "" => member.name.to_string(),
            cause => format!("{} ({})", member.name, crds::shorten_message(cause, max_chars)),
        })
    }

    /// Formats the first few members and counts the rest. The closure receives the character budget of one member.
    fn format_each(&self, format_member: impl Fn(&MemberProblem, usize) -> String) -> String {
        let first = self.first.iter().take(format::MAX_PROBLEMS);
        let entries: Vec<String> = first.map(|member| format_member(member, 2 * format::MAX_PROBLEM_CHARS)).collect();
        format::list_of(format::fit_list(&entries), self.total)
    }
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
    // An observation becomes the member's previous state, so it is of no use without the workload (rule 13).
    let is_complete = report.outcome != ReportOutcome::Observed || report.workload.is_some();
    (is_current && is_complete).then_some((assignment, report))
}

/// Returns whether a report proves health at the revision: the agent saw a healthy workload status for the current
/// generation, with the assigned images.
pub(crate) fn proves_health(assignment: &RolloutAssignmentSpec, report: &RolloutAssignmentStatus) -> bool {
    // After a full promotion of v2, a healthy canary beside the pods of v1 is not enough (rule 89).
    let keeps_old_pods = report.workload.as_ref().is_some_and(|observed| !observed.canaries.is_empty());
    if keeps_old_pods && assignment.pod_limit.is_none() {
        return false;
    }
    report.outcome == ReportOutcome::Healthy && confirms_applied(assignment, report)
}

/// Returns whether a report confirms the assigned content, both by hash and by the observed workload.
pub(crate) fn confirms_applied(assignment: &RolloutAssignmentSpec, report: &RolloutAssignmentStatus) -> bool {
    let is_hash_confirmed = report.applied_hash.is_none() || report.applied_hash == assignment.content_hash();
    is_hash_confirmed && report.workload.as_ref().is_some_and(|workload| assignment.may_match(workload))
}

/// Returns the given members with their reports on their rollback assignments.
pub(crate) fn rollback_problems<'n>(
    names: impl IntoIterator<Item = &'n MemberName>,
    inputs: &Inputs,
) -> Vec<MemberProblem> {
    let to_problem = |name: &MemberName| member_problem(name, rollback_report(name, inputs).map(|(_, report)| report));
    names.into_iter().map(to_problem).collect()
}

/// Returns a member with what a report says about it.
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
