//! Follows the members that have fallen behind their wave, because they were already failing or have failed once (rules 91
//! to 93). [`Attempt`] has the states.

use std::collections::{BTreeMap, BTreeSet};

use crds::Verdict;

use super::assessment::Assessment;
use super::preflight::{is_failure_accepted, may_update_failing};
use crate::analysis::probe::preflight::{Preflight, VALID_FOR, upcoming_members};
use crate::analysis::series::baselines::find_preflight;
use crate::analysis::series::timing::{DRAIN, HEALTHY_SECONDS, SHORTEST_SECONDS, UNDECIDED_GRACE};
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::{PreflightResult, Sample, SeriesKey, SeriesName};
use crate::model::run::subject::Subject;
use crate::model::{Attempt, Inputs, MemberPhase, MemberRecord, Run};
use crate::progress::category::Category;
use crate::progress::view::{RolloutView, RunView};

/// The evidence that a member is failing without the revision.
#[derive(Clone, Copy)]
pub(crate) enum BaselineFault<'a> {
    /// The preflight has described a fault of this series.
    Found(&'a SeriesName, &'a str),
    /// The member was failing, and its queries have failed since. Only evidence ends a wait.
    Unread,
}

/// What a delayed member waits for.
pub(crate) struct MemberDelay<'a> {
    pub state: DelayState<'a>,
    /// Whether it has failed with the revision.
    pub is_retry: bool,
    /// The earliest time at which the wait can end, if that is known.
    pub until: Option<Timestamp>,
    /// The time from which the wait is too long for a burst, and needs a user.
    pub hold_at: Option<Timestamp>,
}

/// How far a delayed member is from its wave.
pub(crate) enum DelayState<'a> {
    /// A policy delays its update.
    Policy,
    /// It has yet to finish the rollback before its retry.
    RollingBack,
    /// It waits for a healthy baseline. If a user has accepted its failure, it waits only for the time to pass.
    AwaitingBaseline { fault: Option<BaselineFault<'a>>, is_accepted: bool },
    /// It may be updated or has been, and has yet to pass a pause of its own.
    OwnPause(Option<Obstacle<'a>>),
}

/// Why a delayed member does not pass its pause.
pub(crate) enum Obstacle<'a> {
    Unreachable,
    NoPods,
    /// The series has not passed since the end of the pause.
    Series(&'a SeriesKey, &'a Sample),
}

/// Returns the preflight of a member, if it shows how the member is doing now.
fn current_preflight<'a>(run: &Run, name: &MemberName, inputs: &'a Inputs) -> Option<&'a PreflightResult> {
    let last = find_preflight(run, name, inputs)?;
    (last.gate.run == run.number && last.is_complete() && inputs.now < last.at + VALID_FOR).then_some(last)
}

/// Returns the evidence that a member is failing without the revision, unless the run updates it regardless.
pub(crate) fn find_baseline_fault<'a>(view: RunView<'a>, name: &MemberName) -> Option<BaselineFault<'a>> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let record = state.members.get(name).filter(|record| !may_update_failing(view, name, record))?;
    let last = find_preflight(run, name, inputs).filter(|last| last.gate.run == run.number)?;
    let is_unread = record.attempt.waiting_since().is_some() && last.has_unread_baseline();
    last.find_fault()
        .map(|(series, text)| BaselineFault::Found(series, text))
        .or(is_unread.then_some(BaselineFault::Unread))
}

/// Returns the members that would be updated next, but are failing without the revision.
pub(crate) fn find_failing_members(view: RunView<'_>) -> Vec<MemberName> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    if Preflight::of(run, state, inputs).is_none() {
        return Vec::new();
    }
    let is_failing = |name: &&MemberName| {
        current_preflight(run, name, inputs).is_some()
            && find_baseline_fault(view, name).is_some()
            && view.category_of(name) == Some(Category::Ready)
    };
    upcoming_members(view).filter(is_failing).cloned().collect()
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
        current_preflight(run, name, inputs).is_some_and(|last| retry_at(record).is_none_or(|at| last.data_at() >= at))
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
    let is_measured = find_preflight(run, name, inputs).is_some_and(|last| last.data_at() >= measurable_at);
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
fn find_obstacle<'a>(run: &Run, name: &MemberName, record: &MemberRecord, inputs: &Inputs) -> Option<Obstacle<'a>> {
    if !inputs.is_reachable(name) {
        return Some(Obstacle::Unreachable);
    }
    let lacks_pods = record.idle && record.attempt.has_failed_once() && !run.gating.waivers.covers_traffic(record);
    lacks_pods.then_some(Obstacle::NoPods)
}

/// Returns the delayed members that the run waits for.
///
/// If prod is cordoned during its second update, it must still pass. Once its traffic is moved away too, nothing can be
/// measured there. The run then continues without it, and its retry does not count as passed.
pub(crate) fn list_awaited_members(view: RunView<'_>) -> Vec<&MemberName> {
    let RunView { run, rollout: RolloutView { inputs, .. } } = view;
    let is_drained = |name: &MemberName| {
        let mut own = inputs.evidence.samples_of(name);
        own.any(|(_, sample)| sample.history.analysis == run.analysis_id() && sample.history.finding.lacks_requests())
    };
    view.delayed().filter(|name| !(inputs.is_cordoned(name) && is_drained(name))).collect()
}

/// Returns the delayed members that have now passed a pause of their own.
pub(super) fn find_passed_members(gate: &Assessment<'_>, view: RunView<'_>) -> BTreeSet<MemberName> {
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
    let stages = (!ends.is_empty()).then(|| gate.stages());
    for stage in
        stages.into_iter().flatten().filter(|stage| stage.active.subject == Subject::Run && !stage.is_ignored())
    {
        // The pause is repeated for a Job, so the gate waits for that itself.
        for series in stage.judged().iter().filter(|series| !series.metric.rule.runs_once()) {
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

/// Returns what a delayed member waits for.
pub(crate) fn find_delay<'a>(view: RunView<'a>, name: &MemberName) -> Option<MemberDelay<'a>> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let record = state.members.get(name)?;
    let (state, until, long_since) = match record.attempt.waiting_since() {
        _ if matches!(view.category_of(name), Some(Category::WindowClosed | Category::PolicyHeld)) => {
            (DelayState::Policy, None, None)
        }
        Some(since) if record.is_rolling_back_for_retry() => (DelayState::RollingBack, None, Some(since)),
        Some(since) => {
            let fault = find_baseline_fault(view, name);
            let state = DelayState::AwaitingBaseline { fault, is_accepted: is_failure_accepted(run, record) };
            // Nothing shows yet that the rollback has brought the answers back, and a person must not learn of that 15 minutes late.
            let is_urgent = record.attempt.has_failed_once() && has_failed_by_silence(run, name, inputs);
            (state, retry_at(record), if is_urgent { Some(since - UNDECIDED_GRACE) } else { fault.map(|_| since) })
        }
        None => {
            let ends_at = own_pause_end(run, name, record, inputs);
            let obstacle =
                find_obstacle(run, name, record, inputs).or_else(|| find_unpassed(run, name, ends_at?, inputs));
            (DelayState::OwnPause(obstacle), ends_at, ends_at)
        }
    };
    Some(MemberDelay {
        state,
        is_retry: record.attempt.has_failed_once(),
        until: until.filter(|at| *at > inputs.now),
        hold_at: long_since.map(|since| since + UNDECIDED_GRACE),
    })
}

/// Returns whether a member waits for its retry because its answers were missing.
fn has_failed_by_silence(run: &Run, name: &MemberName, inputs: &Inputs) -> bool {
    inputs
        .evidence
        .samples_of(name)
        .any(|(_, sample)| sample.history.analysis == run.analysis_id() && sample.has_failed_by_silence())
}

/// Returns a series of a member that has not passed its first measurements after a pause that `ends_at` this time.
fn find_unpassed<'a>(run: &Run, name: &MemberName, ends_at: Timestamp, inputs: &'a Inputs) -> Option<Obstacle<'a>> {
    if ends_at > inputs.now {
        return None;
    }
    let (key, sample) = inputs.evidence.samples_of(name).find(|(_, sample)| {
        sample.history.analysis == run.analysis_id() && sample.at >= ends_at && sample.verdict != Verdict::Pass
    })?;
    Some(Obstacle::Series(key, sample))
}
