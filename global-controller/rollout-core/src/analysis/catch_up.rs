//! Measures the members that get a revision after their stage has passed, each like a step of its own (rule 35).

use std::collections::BTreeMap;

use crds::Verdict;

use super::preflight::VALID_FOR;
use super::request::DueMeasurements;
use super::run::Subject;
use super::series::Series;
use super::verdict::SortedSeries;
use super::{AnalysisRun, Preflight, UNDECIDED_GRACE, missing_source_in_run};
use crate::common::{MemberName, Timestamp};
use crate::model::{CatchUp, Inputs, MemberRecord, Outage, RolloutState, Run};
use crate::planning::untested::untested_content;
use crate::progress::category::Category;
use crate::progress::view::{RolloutView, RunView};
use crate::target::rejected_revision;

/// What the gate says about one member that catches up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CatchUpResult {
    /// The member has passed. It keeps this state, if any.
    Ended(Option<CatchUp>),
    /// The member has failed with this evidence, and rolls back.
    Failed(String),
    /// The member needs more measurements.
    Pending { text: String, until: Option<Timestamp> },
    /// The member needs a user.
    Held { verdict: Verdict, text: String },
}

/// Returns whether an update would change a member after the last pause or soak of its stage has begun.
pub(crate) fn needs_own_verdict(run: &Run, name: &MemberName, state: &RolloutState, inputs: &Inputs) -> bool {
    let Some(record) = state.members.get(name) else { return false };
    let stage = inputs.stage_of(run, name, Some(record));
    let is_late = if run.stage_at(stage).has_passed() {
        untested_content(run, name, state, inputs).is_none()
    } else {
        // The member has joined during the pause at 100%, and no soak follows.
        stage == run.stage_index && !run.measures_from(run.step) && run.stage_spec().ends_with_pause()
    };
    is_late
        && !inputs.has_run_content(run, name, record)
        && inputs.find_matching_observation(run, name).is_none()
        && run.gate_of(stage).is_some()
}

/// Returns whether a member's stage has passed while the member was out of contact in the middle of its update.
pub(crate) fn has_missed_its_pauses(run: &Run, name: &MemberName, record: &MemberRecord, inputs: &Inputs) -> bool {
    let stage = inputs.stage_of(run, name, Some(record));
    let is_changed = record.is_unproven() && record.previous().is_some_and(|one| one.matched_revision.is_none());
    record.outage != Outage::None && is_changed && run.stage_at(stage).has_succeeded() && run.gate_of(stage).is_some()
}

/// Returns whether a ready member of a stage that has succeeded must wait for its baseline.
pub(crate) fn lacks_baseline(view: RunView<'_>, stage: usize, name: &MemberName) -> bool {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    // The replacement of a rejected revision is a rollback, which nothing delays.
    if !needs_own_verdict(run, name, state, inputs)
        || rejected_revision(name, state, inputs).is_some()
        || missing_source_in_run(run, &inputs.gates).is_some()
    {
        return false;
    }
    let Some(gate) = run.gate_of(stage) else { return false };
    let preflight = Preflight::for_baselines(run, &gate, state, inputs);
    preflight.is_needed(name) && preflight.sample(name).is_none_or(|sample| inputs.now >= sample.at + VALID_FOR)
}

/// Returns the members that would catch up next if they had a baseline, each with the index of its stage.
pub(crate) fn list_lacking_baselines(view: RunView<'_>) -> impl Iterator<Item = (usize, &MemberName)> {
    let run = view.run;
    let is_open = move |stage: &usize| run.stage_at(*stage).has_succeeded() && view.can_update(*stage);
    let stages = (0..run.stages.len()).filter(|_| !run.is_catch_up_held()).filter(is_open);
    stages.flat_map(move |stage| {
        // One decision assigns no more members than this.
        let count = run.stage_at(stage).concurrency_limit().min(view.rollout.inputs.batch_size + 1);
        let next = view.in_stage(stage, Category::Ready).take(count);
        next.filter(move |name| lacks_baseline(view, stage, name)).map(move |name| (stage, name))
    })
}

/// Adds the preflights of the members that wait for their baseline.
pub(super) fn add_due(view: RunView<'_>, due: &mut DueMeasurements) {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    for (stage, name) in list_lacking_baselines(view) {
        let Some(gate) = run.gate_of(stage) else { continue };
        due.requests.extend(Preflight::for_baselines(run, &gate, state, inputs).request(name));
        due.wake_at(inputs.now + VALID_FOR);
    }
}

/// Returns the result of each member that is being measured in its catch-up.
pub(crate) fn judge_catch_ups(view: RunView<'_>) -> Vec<(&MemberName, CatchUpResult)> {
    let RunView { run, rollout: RolloutView { state, inputs, tally, .. } } = view;
    if view.catching_up(CatchUp::Measuring).next().is_none() {
        return Vec::new();
    }
    let mut results = Vec::new();
    for active in AnalysisRun::of_stages(run).iter().filter(|active| active.subject == Subject::CatchUp) {
        let SortedSeries { judged, dismissed } = active.sort_series(state, inputs);
        let mut by_member: BTreeMap<&MemberName, Vec<&Series<'_>>> = BTreeMap::new();
        for series in judged.iter().chain(&dismissed) {
            series.key.member.iter().for_each(|name| by_member.entry(name).or_default().push(series));
        }
        let is_in_stage = |name: &&MemberName| tally.progress_of(name).is_some_and(|one| one.stage == active.stage);
        for name in view.catching_up(CatchUp::Measuring).filter(is_in_stage) {
            let own = by_member.get(name).map_or(&[][..], Vec::as_slice);
            results.extend(judge_member(active, name, own, state, inputs).map(|result| (name, result)));
        }
    }
    results
}

/// Returns whether a member has failed in its catch-up, and keeps the revision.
pub(crate) fn has_failed_catch_up(view: RunView<'_>) -> bool {
    judge_catch_ups(view).iter().any(|(_, result)| matches!(result, CatchUpResult::Held { verdict: Verdict::Fail, .. }))
}

/// Returns the result of a member with these series, or `None` while it is not healthy.
fn judge_member(
    active: &AnalysisRun<'_>,
    name: &MemberName,
    own: &[&Series<'_>],
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<CatchUpResult> {
    let record = state.members.get(name)?;
    let failed = own.iter().find(|series| series.exceeds_failure_limit()).map(|series| series.describe_failure());
    if let Some(text) = failed.or_else(|| active.find_member_alert(name, state, inputs)) {
        // If the member has fallen back from the rejected v3 to v2, its previous state is no way out.
        let previous = record.previous().and_then(|previous| previous.revision.as_ref());
        let can_return = previous.is_none_or(|revision| !state.revision_phase(revision).is_rejected());
        return Some(if can_return && active.run.rolls_back(record) {
            CatchUpResult::Failed(text)
        } else {
            CatchUpResult::Held { verdict: Verdict::Fail, text }
        });
    }
    let ends_at = active.run.catch_up_ends_at(active.stage, record)?;
    if let Some(series) = own.iter().find(|series| active.finding_of(series, inputs.now).holds()) {
        return Some(CatchUpResult::Held { verdict: Verdict::Inconclusive, text: series.describe_latest() });
    }
    let unpassed = own.iter().find(|series| !has_passed(series, ends_at, state));
    if inputs.now < ends_at {
        let text = unpassed.map_or_else(|| "no failure so far".to_owned(), |series| series.describe());
        return Some(CatchUpResult::Pending { text, until: Some(ends_at) });
    }
    if let Some(series) = unpassed {
        let text = series.describe();
        let is_overdue = series.latest.is_some_and(|latest| latest.at >= ends_at + UNDECIDED_GRACE);
        return Some(if is_overdue {
            CatchUpResult::Held { verdict: Verdict::Inconclusive, text }
        } else {
            CatchUpResult::Pending { text, until: None }
        });
    }
    if let Some(text) = active.gate.alerts.iter().find_map(|rule| rule.missing_watchdog([name].into_iter(), inputs)) {
        return Some(CatchUpResult::Held { verdict: Verdict::NoData, text });
    }
    let mut judged = own.iter().filter(|series| !series.is_dismissed());
    let is_measured = if active.gate.metrics.iter().any(|metric| metric.rule.is_success_rate()) {
        judged.any(|series| series.metric.rule.is_success_rate())
    } else {
        judged.next().is_some() || active.has_alert_evidence(inputs)
    };
    Some(CatchUpResult::Ended((!is_measured).then_some(CatchUp::Unmeasured)))
}

/// Returns whether a series has passed at the end of its member's pause, or has had nothing to measure until then.
fn has_passed(series: &Series<'_>, ends_at: Timestamp, state: &RolloutState) -> bool {
    if series.is_dismissed() {
        return series.has_had_time_to_appear(Some(ends_at), state);
    }
    series.has_passed_since(ends_at)
}
