//! Judges the members that get a revision after their stage has passed, each like a step of its own (rule 35).

use std::collections::BTreeMap;

use crds::Verdict;

use super::alert_coverage::{AlertCoverage, AlertGap};
use super::alerts::MemberAlerts;
use super::assessment::Assessment;
use super::failure::Failure;
use super::findings::finding_of;
use super::sort::{has_had_time_to_appear, is_skipped};
use crate::analysis::series::run::AnalysisRun;
use crate::analysis::series::state::Series;
use crate::analysis::series::timing::UNDECIDED_GRACE;
use crate::common::{MemberName, Timestamp};
use crate::model::run::subject::Subject;
use crate::model::{CatchUp, RolloutState};
use crate::progress::view::RunView;

/// What the gate says about one member that catches up.
pub(crate) enum CatchUpResult<'a> {
    /// The member has passed. It keeps this state, if any.
    Ended(Option<CatchUp>),
    /// The member has failed, and rolls back.
    Failed(Failure<'a>),
    /// The member needs more measurements, such as those of this series.
    Pending { series: Option<Box<Series<'a>>>, until: Option<Timestamp> },
    /// The member needs a user.
    Held(CatchUpHold<'a>),
}

/// Why a member that catches up needs a user.
pub(crate) enum CatchUpHold<'a> {
    /// It has failed, and keeps the revision.
    Failed(Failure<'a>),
    /// The series lacks requests or stays slow.
    Finding(Box<Series<'a>>),
    /// The series has not passed long after the end of the member's pause.
    Overdue(Box<Series<'a>>),
    AlertGap(AlertGap<'a>),
}

impl CatchUpHold<'_> {
    pub fn verdict(&self) -> Verdict {
        match self {
            Self::Failed(_) => Verdict::Fail,
            Self::Finding(_) | Self::Overdue(_) => Verdict::Inconclusive,
            Self::AlertGap(_) => Verdict::NoData,
        }
    }
}

/// Returns the result of each member that is being measured in its catch-up.
pub(super) fn judge_catch_ups<'v, 'a>(
    gate: &Assessment<'a>,
    view: RunView<'v>,
) -> Vec<(&'v MemberName, CatchUpResult<'a>)> {
    let mut results = Vec::new();
    if view.catching_up(CatchUp::Measuring).next().is_none() {
        return results;
    }
    for stage in gate.stages().filter(|stage| stage.active.subject == Subject::CatchUp) {
        let mut by_member: BTreeMap<&MemberName, Vec<&Series<'_>>> = BTreeMap::new();
        for series in stage.judged().iter().chain(&stage.sorted().skipped) {
            series.key.member.iter().for_each(|name| by_member.entry(name).or_default().push(series));
        }
        let tally = view.rollout.tally;
        let is_in_stage =
            |name: &&MemberName| tally.progress_of(name).is_some_and(|one| one.stage == stage.active.stage);
        let rules = &stage.active.gate.alerts;
        let alerts: Vec<_> =
            rules.iter().map(|rule| MemberAlerts::of(rule, gate.run, gate.state, gate.inputs)).collect();
        let coverage = AlertCoverage::of(rules, gate.inputs);
        for name in view.catching_up(CatchUp::Measuring).filter(is_in_stage) {
            let own = by_member.get(name).map_or(&[][..], Vec::as_slice);
            results
                .extend(judge_member(gate, &stage.active, name, own, &alerts, &coverage).map(|result| (name, result)));
        }
    }
    results
}

/// Returns the result of a member with these series, or `None` while it is not healthy.
fn judge_member<'a>(
    gate: &Assessment<'a>,
    active: &AnalysisRun<'_>,
    name: &MemberName,
    own: &[&Series<'a>],
    alerts: &[MemberAlerts<'_, 'a>],
    coverage: &AlertCoverage<'a>,
) -> Option<CatchUpResult<'a>> {
    let Assessment { run, state, inputs, .. } = *gate;
    let find = |is_wanted: &dyn Fn(&Series<'_>) -> bool| {
        own.iter().find(|one| is_wanted(one)).map(|&one| Box::new(one.clone()))
    };
    let record = state.members.get(name)?;
    let failed = find(&|series| series.exceeds_failure_limit()).map(Failure::Series);
    if let Some(failure) = failed.or_else(|| alerts.iter().find_map(|rule| rule.find_firing(name)).map(Failure::Alerts))
    {
        // If the member has fallen back from the rejected v3 to v2, its previous state is no way out.
        let previous = record.previous().and_then(|previous| previous.revision.as_ref());
        let can_return = previous.is_none_or(|revision| !state.revision_phase(revision).is_rejected());
        if can_return && run.rolls_back(record) {
            return Some(CatchUpResult::Failed(failure));
        }
        return Some(CatchUpResult::Held(CatchUpHold::Failed(failure)));
    }
    let ends_at = run.catch_up_ends_at(active.stage, record)?;
    if let Some(series) = find(&|series| finding_of(active, series, inputs.now).holds()) {
        return Some(CatchUpResult::Held(CatchUpHold::Finding(series)));
    }
    match find(&|series| !has_passed(series, ends_at, state)) {
        series if inputs.now < ends_at => return Some(CatchUpResult::Pending { series, until: Some(ends_at) }),
        Some(series) if series.latest.is_some_and(|latest| latest.at >= ends_at + UNDECIDED_GRACE) => {
            return Some(CatchUpResult::Held(CatchUpHold::Overdue(series)));
        }
        series @ Some(_) => return Some(CatchUpResult::Pending { series, until: None }),
        None => {}
    }
    match coverage.find_gap(&[name], ends_at) {
        Some(AlertGap::Unread) => return Some(CatchUpResult::Pending { series: None, until: None }),
        Some(gap) => return Some(CatchUpResult::Held(CatchUpHold::AlertGap(gap))),
        None => {}
    }
    let mut judged = own.iter().filter(|series| !is_skipped(series));
    let is_measured = if active.gate.metrics.iter().any(|metric| metric.rule.is_success_rate()) {
        judged.any(|series| series.metric.rule.is_success_rate())
    } else {
        judged.next().is_some() || !alerts.is_empty()
    };
    Some(CatchUpResult::Ended((!is_measured).then_some(CatchUp::Unmeasured)))
}

/// Returns whether a series has passed at the end of its member's pause, or has had nothing to measure until then.
fn has_passed(series: &Series<'_>, ends_at: Timestamp, state: &RolloutState) -> bool {
    if is_skipped(series) {
        return has_had_time_to_appear(series, Some(ends_at), state);
    }
    series.has_passed_since(ends_at)
}
