//! Measures the members that get a revision after their stage has passed, each like a step of its own (rule 35).

use std::collections::BTreeMap;

use crds::Verdict;

use super::run::Subject;
use super::series::Series;
use super::verdict::SortedSeries;
use super::{AnalysisRun, UNDECIDED_GRACE};
use crate::common::{MemberName, Timestamp};
use crate::model::{CatchUp, Inputs, RolloutState};
use crate::progress::view::{RolloutView, RunView};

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

/// Returns the result of each member that is being measured in its catch-up.
pub(crate) fn judge_catch_ups(view: RunView<'_>) -> Vec<(&MemberName, CatchUpResult)> {
    let RunView { run, rollout: RolloutView { state, inputs, tally, .. } } = view;
    if view.catching_up(CatchUp::Measuring).next().is_none() {
        return Vec::new();
    }
    let mut results = Vec::new();
    for active in AnalysisRun::of_stages(run).iter().filter(|active| active.subject == Subject::CatchUp) {
        let SortedSeries { judged, skipped } = active.sort_series(state, inputs);
        let mut by_member: BTreeMap<&MemberName, Vec<&Series<'_>>> = BTreeMap::new();
        for series in judged.iter().chain(&skipped) {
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
    let mut judged = own.iter().filter(|series| !series.is_skipped());
    let is_measured = if active.gate.metrics.iter().any(|metric| metric.rule.is_success_rate()) {
        judged.any(|series| series.metric.rule.is_success_rate())
    } else {
        judged.next().is_some() || active.has_alert_evidence(inputs)
    };
    Some(CatchUpResult::Ended((!is_measured).then_some(CatchUp::Unmeasured)))
}

/// Returns whether a series has passed at the end of its member's pause, or has had nothing to measure until then.
fn has_passed(series: &Series<'_>, ends_at: Timestamp, state: &RolloutState) -> bool {
    if series.is_skipped() {
        return series.has_had_time_to_appear(Some(ends_at), state);
    }
    series.has_passed_since(ends_at)
}
