//! Follows the members that have fallen behind their wave, because they were already failing or have failed once (rules 91
//! to 93). [`Attempt`] has the states.

use std::collections::{BTreeMap, BTreeSet};

use crds::{Reason, Verdict};

use super::baselines::{DRAIN, HEALTHY_SECONDS, SHORTEST_SECONDS, find_preflight};
use super::preflight::{VALID_FOR, is_failure_accepted, may_update_failing};
use super::run::Subject;
use super::{AnalysisRun, Preflight, UNDECIDED_GRACE};
use crate::common::{MemberName, TimeDelta, Timestamp, format};
use crate::gate::Sample;
use crate::model::{Attempt, Inputs, MemberPhase, MemberRecord, Run};
use crate::progress::category::Category;
use crate::progress::view::{RolloutView, RunView};

/// What a delayed member waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delay {
    /// Whether it waits because it is failing without the revision, which `resume` accepts.
    pub is_baseline_failing: bool,
    /// Whether it has failed with the revision.
    pub is_retry: bool,
    /// The state and its evidence, as a phrase that follows the name of the member.
    pub text: String,
    /// The earliest time at which the wait can end, if that is known.
    pub until: Option<Timestamp>,
    /// The time from which the wait is too long for a burst, and needs a user.
    pub hold_at: Option<Timestamp>,
}

impl Delay {
    /// Returns the machine-readable reason.
    pub fn reason(&self) -> Reason {
        match (self.is_baseline_failing, self.is_retry) {
            (true, _) => Reason::BaselineFailing,
            (false, true) => Reason::MemberRetry,
            (false, false) => Reason::Measurement,
        }
    }
}

/// Returns the preflight of a member, if it shows how the member is doing now.
fn current_preflight<'a>(run: &Run, name: &MemberName, inputs: &'a Inputs) -> Option<&'a Sample> {
    let sample = find_preflight(run, name, inputs)?;
    (sample.gate.run == run.number && sample.is_complete_preflight() && inputs.now < sample.at + VALID_FOR)
        .then_some(sample)
}

/// Returns the evidence that a member is failing without the revision, unless the run updates it regardless.
pub(crate) fn find_baseline_fault(view: RunView<'_>, name: &MemberName) -> Option<String> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let record = state.members.get(name).filter(|record| !may_update_failing(view, name, record))?;
    let sample = find_preflight(run, name, inputs).filter(|sample| sample.gate.run == run.number)?;
    // If prod is postponed and its queries then fail, it goes on waiting. Only evidence ends a wait.
    let is_unread = record.attempt.waiting_since().is_some() && sample.baselines.values().any(|one| one.is_unread);
    sample.find_fault().or_else(|| is_unread.then(|| "no new evidence, because its queries fail".to_owned()))
}

/// Returns the members that would be updated next, but are failing without the revision.
pub(crate) fn find_failing_members(view: RunView<'_>) -> Vec<MemberName> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let Some(preflight) = Preflight::of(run, state, inputs) else { return Vec::new() };
    let is_failing = |name: &&MemberName| {
        current_preflight(run, name, inputs).is_some()
            && find_baseline_fault(view, name).is_some()
            && view.category_of(name) == Some(Category::Ready)
    };
    preflight.upcoming_members(view).filter(is_failing).cloned().collect()
}

/// Returns the waiting members that may now be updated.
pub(crate) fn find_recovered_members(view: RunView<'_>) -> Vec<MemberName> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let has_recovered = |name: &&MemberName| {
        let Some(record) = state.members.get(*name).filter(|record| !record.is_rolling_back_for_retry()) else {
            return false;
        };
        // A successor may have no gate, and then takes no baselines.
        if run.stage().is_expedited || run.gate_of(inputs.stage_of(run, name, Some(record))).is_none() {
            return true;
        }
        current_preflight(run, name, inputs)
            .is_some_and(|sample| retry_at(record).is_none_or(|at| sample.at - sample.lag() >= at))
            && find_baseline_fault(view, name).is_none()
    };
    view.members(Category::AwaitingBaseline).filter(has_recovered).cloned().collect()
}

/// Returns whether a member has rolled back for its retry, and no measurement since has shown that its failure has ended.
pub(crate) fn may_still_fail(view: RunView<'_>, name: &MemberName) -> bool {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let Some(record) = state.members.get(name).filter(|record| matches!(record.attempt, Attempt::RolledBack { .. }))
    else {
        return false;
    };
    let Some(restored_at) = record.content.converged_at().filter(|_| !record.is_rolling_back_for_retry()) else {
        return true;
    };
    let measurable_at = restored_at + DRAIN + TimeDelta::from_secs(SHORTEST_SECONDS);
    let is_measured = find_preflight(run, name, inputs).is_some_and(|sample| sample.at - sample.lag() >= measurable_at);
    // A successor may have no gate, and then takes no baselines.
    let needs_no_measurement =
        is_failure_accepted(run, record) || run.gate_of(inputs.stage_of(run, name, Some(record))).is_none();
    // If prod has just returned to v1, nothing shows yet whether v2 has damaged it, so it counts as failing until it is measured.
    !(is_measured || needs_no_measurement) || find_baseline_fault(view, name).is_some()
}

/// Returns the earliest time for the retry of a member that has rolled back.
fn retry_at(record: &MemberRecord) -> Option<Timestamp> {
    let restored_at = record.content.converged_at().filter(|_| record.attempt.has_failed_once())?;
    Some(restored_at + TimeDelta::from_secs(HEALTHY_SECONDS))
}

/// Returns the time at which the pause of a delayed member ends, if it is healthy with the revision.
fn own_pause_end(run: &Run, name: &MemberName, record: &MemberRecord, inputs: &Inputs) -> Option<Timestamp> {
    // A member whose rollback waits for its turn is still healthy, with the update that has failed.
    let (MemberPhase::Healthy { since }, None) = (record.phase, record.attempt.waiting_since()) else { return None };
    let stage = inputs.stage_of(run, name, Some(record));
    let pause = if run.stage().is_expedited { TimeDelta::ZERO } else { run.own_pause(stage, record.attempt) };
    // A restart of the analysis discards the evidence.
    Some(since.max(run.gating.measured_since) + pause)
}

/// Returns why an updated member has no series that could pass.
fn find_obstacle(run: &Run, name: &MemberName, record: &MemberRecord, inputs: &Inputs) -> Option<&'static str> {
    if !inputs.is_reachable(name) {
        return Some("its agent is unreachable");
    }
    let lacks_pods = record.idle && record.attempt.has_failed_once() && !run.gating.waivers.covers_traffic(record);
    lacks_pods.then_some("it has no pods")
}

/// Returns the delayed members that the run waits for.
///
/// If prod is cordoned during its second update, it must still pass. Once its traffic is moved away too, nothing can be
/// measured there. The run then continues without it, and its retry does not count as passed.
pub(crate) fn list_awaited_members(view: RunView<'_>) -> Vec<&MemberName> {
    let RunView { run, rollout: RolloutView { inputs, .. } } = view;
    let is_drained = |name: &MemberName| {
        let mut own = inputs.samples.iter().filter(|(key, _)| key.member.as_ref() == Some(name));
        own.any(|(_, sample)| sample.history.analysis == run.analysis_id() && sample.history.finding.lacks_requests())
    };
    view.delayed().filter(|name| !(inputs.is_cordoned(name) && is_drained(name))).collect()
}

/// Returns the delayed members that have now passed a pause of their own.
pub(crate) fn find_passed_members(view: RunView<'_>) -> BTreeSet<MemberName> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let mut unmeasured = BTreeSet::new();
    let mut ends = BTreeMap::new();
    for (name, record) in list_awaited_members(view).into_iter().filter_map(|name| state.members.get_key_value(name)) {
        let Some(ends_at) = own_pause_end(run, name, record, inputs) else { continue };
        // `expedite` skips the pause. A member that has failed with this revision still needs a passing measurement.
        if run.stage().is_expedited && !record.attempt.has_failed_once() {
            unmeasured.insert(name);
        } else if ends_at <= inputs.now && find_obstacle(run, name, record, inputs).is_none() {
            ends.insert(name, ends_at);
        }
    }
    // Listing the series is far more work than the above.
    let stages = if ends.is_empty() { Vec::new() } else { AnalysisRun::of_stages(run) };
    for active in stages.iter().filter(|one| one.subject == Subject::Run && !run.ignores_failures_in(one.stage)) {
        // The pause is repeated for a Job, so the gate waits for that itself.
        for series in active.judged_series(state, inputs).iter().filter(|series| !series.metric.rule.runs_once()) {
            let Some((name, ends_at)) = series.key.member.as_ref().and_then(|name| ends.get_key_value(name)) else {
                continue;
            };
            if !series.has_passed_since(*ends_at) {
                ends.remove(*name);
            }
        }
    }
    ends.into_keys().chain(unmeasured).cloned().collect()
}

/// Describes what a delayed member waits for.
pub(crate) fn describe_delay(view: RunView<'_>, name: &MemberName) -> Option<Delay> {
    let record = view.rollout.state.members.get(name)?;
    let is_retry = record.attempt.has_failed_once();
    let (text, hold_at) = match record.attempt.waiting_since() {
        _ if matches!(view.category_of(name), Some(Category::WindowClosed | Category::PolicyHeld)) => {
            ("has fallen behind its wave, and a policy delays its update", None)
        }
        Some(since) if record.is_rolling_back_for_retry() => {
            ("failed the analysis, and has not finished its rollback", Some(since + UNDECIDED_GRACE))
        }
        Some(since) => return Some(describe_wait(view, name, record, since)),
        None => return Some(describe_own_pause(view, name, record)),
    };
    Some(Delay { is_baseline_failing: false, is_retry, text: text.to_owned(), until: None, hold_at })
}

/// Describes a member that has been waiting for a healthy baseline `since` then.
fn describe_wait(view: RunView<'_>, name: &MemberName, record: &MemberRecord, since: Timestamp) -> Delay {
    let is_retry = record.attempt.has_failed_once();
    let fault = find_baseline_fault(view, name);
    let healthy_for = format::duration(HEALTHY_SECONDS);
    let next = if is_failure_accepted(view.run, record) {
        format!("it is updated again {healthy_for} after its rollback")
    } else {
        format!("it is updated again after {healthy_for} of meeting the minimum")
    };
    let text = match (is_retry, &fault) {
        (false, Some(fault)) => format!("is not updated, because it is already failing ({fault})"),
        (false, None) => "was already failing, and is measured again before its update".to_owned(),
        (true, Some(fault)) => {
            format!("was rolled back, and has been failing without the revision too ({fault}); {next}")
        }
        (true, None) => format!("failed the analysis and was rolled back; {next}"),
    };
    let until = retry_at(record).filter(|at| *at > view.rollout.inputs.now);
    let is_baseline_failing = fault.is_some();
    Delay {
        is_baseline_failing,
        is_retry,
        text,
        until,
        hold_at: is_baseline_failing.then_some(since + UNDECIDED_GRACE),
    }
}

/// Describes a member that may be updated, or has been.
fn describe_own_pause(view: RunView<'_>, name: &MemberName, record: &MemberRecord) -> Delay {
    let is_retry = record.attempt.has_failed_once();
    let RunView { run, rollout: RolloutView { inputs, .. } } = view;
    let ends_at = own_pause_end(run, name, record, inputs);
    let update = if is_retry { "gets its second update after a failed analysis" } else { "is updated late" };
    let mut text = format!("{update}, and has yet to pass a pause");
    if let Some(obstacle) = find_obstacle(run, name, record, inputs) {
        text = format!("{text} ({obstacle})");
    } else if ends_at.is_some_and(|at| at <= inputs.now) {
        let own = inputs.samples.iter().filter(|(key, _)| key.member.as_ref() == Some(name));
        let mut current =
            own.filter(|(_, sample)| sample.history.analysis == run.analysis_id() && Some(sample.at) >= ends_at);
        if let Some((key, sample)) = current.find(|(_, sample)| sample.verdict != Verdict::Pass) {
            text = format!("{text} ({}: {})", key.metric, sample.detail);
        }
    }
    let until = ends_at.filter(|at| *at > inputs.now);
    Delay { is_baseline_failing: false, is_retry, text, until, hold_at: ends_at.map(|at| at + UNDECIDED_GRACE) }
}
