//! Decides whether the preflights admit the members that would be updated next (rule 26).

use super::alert_coverage::{AlertCoverage, AlertGap};
use crate::analysis::probe::preflight::{Preflight, VALID_FOR, upcoming_members};
use crate::common::{MemberName, Timestamp};
use crate::gate::{PreflightOutcome, PreflightResult};
use crate::model::{Inputs, MemberPhase, MemberRecord, Run};
use crate::progress::reports::current_report;
use crate::progress::view::{RolloutView, RunView};
use crate::target::rejected_revision;

/// Why the preflight does not admit a member, in ascending order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PreflightFinding {
    /// The queries have no recent result.
    Pending,
    /// The workload is healthy, but the member has no request metrics for it.
    NoRequestMetrics,
    /// The source is unreachable, and the member's workload is healthy.
    SourceUnreachable,
    /// The source rejected a query, or the gate could not evaluate its result.
    QueryRejected,
    /// A placeholder has no value.
    PlaceholderUnresolved,
    /// The step sets `pods`, but a workload cannot be updated in part.
    PodCanaryUnsupported,
}

impl PreflightFinding {
    /// Returns the finding of a preflight with this outcome, regardless of the workload's health.
    pub(crate) fn of(outcome: PreflightOutcome) -> Option<Self> {
        match outcome {
            PreflightOutcome::Rejected => Some(Self::QueryRejected),
            PreflightOutcome::Unreachable => Some(Self::SourceUnreachable),
            PreflightOutcome::Passed | PreflightOutcome::NoSeries => None,
        }
    }
}

/// The worst finding among the members that would be updated next. It keeps all of them from being updated.
pub(crate) struct PreflightBlock<'a> {
    pub finding: PreflightFinding,
    pub member: &'a MemberName,
    pub result: Option<&'a PreflightResult>,
    /// The cause, if it is the alert gate and not a query.
    pub alert_gap: Option<AlertGap<'a>>,
}

/// Returns a predicate for the ready members that may be updated now.
pub(crate) fn admit_members(view: RunView<'_>) -> impl Fn(&&MemberName) -> bool {
    let finding = find_preflight_block(view).map(|block| block.finding);
    // The revision may be what repairs the source.
    move |name| finding.is_none() || (finding == Some(PreflightFinding::SourceUnreachable) && is_down(view, name))
}

pub(crate) fn find_preflight_block(view: RunView<'_>) -> Option<PreflightBlock<'_>> {
    let blocks = find_query_block(view).into_iter().chain(find_alert_block(view));
    blocks.min_by_key(|block| std::cmp::Reverse(block.finding))
}

fn find_query_block(view: RunView<'_>) -> Option<PreflightBlock<'_>> {
    let preflight = Preflight::of(view.run, view.rollout.state, view.rollout.inputs)?;
    let blocks = upcoming_members(view).filter(|member| preflight.is_needed(member)).filter_map(|member| {
        let result = preflight.result(member);
        Some(PreflightBlock { finding: assess_result(view, member, result)?, member, result, alert_gap: None })
    });
    blocks.min_by_key(|block| std::cmp::Reverse(block.finding))
}

/// Checks that an alert about the next members would be seen.
fn find_alert_block(view: RunView<'_>) -> Option<PreflightBlock<'_>> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let coverage = find_awaited_alerts(run, inputs)?;
    let unassigned = upcoming_members(view).filter(|member| !state.phase_in(run, member).is_assigned());
    let blocks = unassigned.filter_map(|member| {
        let gap = coverage.find_gap(&[member], Timestamp::MIN)?;
        let finding =
            if gap.verdict().is_some() { assess_unreachable(view, member)? } else { PreflightFinding::Pending };
        Some(PreflightBlock { finding, member, result: None, alert_gap: Some(gap) })
    });
    blocks.min_by_key(|block| std::cmp::Reverse(block.finding))
}

/// Returns the coverage of the alert gate, if a run has one and a pause or soak follows its next update.
pub(crate) fn find_awaited_alerts<'a>(run: &Run, inputs: &'a Inputs) -> Option<AlertCoverage<'a>> {
    let rules = &run.gating.gate.as_ref()?.alerts;
    let is_awaited = !rules.is_empty() && run.is_progressing() && run.measures_from(run.step);
    is_awaited.then(|| AlertCoverage::of(rules, inputs))
}

/// Returns why a member is not updated while a source is unreachable.
fn assess_unreachable(view: RunView<'_>, member: &MemberName) -> Option<PreflightFinding> {
    match is_serving(view, member) {
        Some(true) => Some(PreflightFinding::SourceUnreachable),
        // A workload that is already down is updated anyway.
        Some(false) => None,
        None => Some(PreflightFinding::Pending),
    }
}

/// Returns why the result for a member's current queries does not admit it.
fn assess_result(view: RunView<'_>, member: &MemberName, result: Option<&PreflightResult>) -> Option<PreflightFinding> {
    let Some(result) = result else { return Some(PreflightFinding::Pending) };
    match PreflightFinding::of(result.outcome) {
        // A late refresh must not interrupt the hold and its alert, so the age of the result does not matter.
        None if result.lacks_series && needs_series(view, member) => {
            let is_health_known = is_serving(view, member).is_some();
            Some(if is_health_known { PreflightFinding::NoRequestMetrics } else { PreflightFinding::Pending })
        }
        None => (view.rollout.inputs.now >= result.at + VALID_FOR).then_some(PreflightFinding::Pending),
        Some(PreflightFinding::SourceUnreachable) => assess_unreachable(view, member),
        finding => finding,
    }
}

/// Returns whether a member must have request metrics before its update.
fn needs_series(view: RunView<'_>, member: &MemberName) -> bool {
    // If v2 hangs and exports nothing, its fix must not wait for its metrics.
    let is_excused = view.rollout.state.members.get(member).is_some_and(|record| {
        !record.is_at_previous() || record.attempt.has_failed_once() || may_update_failing(view, member, record)
    });
    !(is_excused || view.run.gating.waivers.missing_metrics || is_down(view, member))
}

/// Returns whether the member's workload is running and healthy, or `None` before the member has reported.
fn is_serving(view: RunView<'_>, member: &MemberName) -> Option<bool> {
    let (_, report) = current_report(view.run, member, MemberPhase::Observing, view.rollout.inputs)?;
    Some(report.workload.as_ref()?.is_serving(&view.run.payload))
}

fn is_down(view: RunView<'_>, member: &MemberName) -> bool {
    is_serving(view, member) == Some(false)
}

/// Returns whether a user has accepted that a member is failing without the revision.
pub(super) fn is_failure_accepted(run: &Run, record: &MemberRecord) -> bool {
    // A `resume` at noon says nothing about a cluster that fails at one o'clock, and whose retry would fail for the same cause.
    let rolled_back_at = record.content.converged_at().filter(|_| record.attempt.has_failed_once());
    run.stage().is_expedited || run.gating.waivers.failing_baseline.is_some_and(|at| Some(at) >= rolled_back_at)
}

/// Returns whether a member is updated even if it is failing without the revision.
pub(super) fn may_update_failing(view: RunView<'_>, name: &MemberName, record: &MemberRecord) -> bool {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    if is_failure_accepted(run, record) {
        return true;
    }
    // A return to what has served, and the replacement of a rejected revision, may be what ends the errors.
    let is_return = state.header.revisions.was_accepted(&run.revision)
        || record.previous().is_some_and(|previous| inputs.runs_revision(run, name, &previous.images));
    // If the member has the revision already, waiting protects nothing.
    is_return || rejected_revision(name, state, inputs).is_some() || record.content.revision() == Some(&run.revision)
}
