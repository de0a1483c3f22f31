//! Where the measurements of a run are heading, before the gate has a verdict. No decision depends on it.

use crds::Verdict;

use super::assessment::Assessment;
use super::sort::remove_idle;
use crate::analysis::series::state::Series;
use crate::gate::Sample;
use crate::model::Inputs;

/// How the series of a run are doing.
pub(crate) enum Trend<'a> {
    /// Nothing looks bad, but the evidence is missing, old or undecided.
    Unknown,
    /// Nothing looks bad, and most series of every metric have passed their latest measurement.
    Passing,
    /// The series cannot be measured.
    Blind(Box<Series<'a>>),
    /// The series has failed, or is beyond its limit without a verdict yet.
    AtRisk(Box<Series<'a>>),
}

pub(super) fn find_trend<'a>(gate: &Assessment<'a>) -> Trend<'a> {
    let mut is_passing = gate.stages().next().is_some();
    let mut blind = None;
    for stage in gate.stages().filter(|stage| !stage.is_ignored()) {
        let mut judged = stage.judged().to_vec();
        remove_idle(&mut judged, may_be_idle);
        if let Some(series) = find_at_risk(&judged).or_else(|| find_at_risk(stage.unreachable())) {
            return Trend::AtRisk(Box::new(series.clone()));
        }
        blind = judged.iter().find(|series| series.is_blind()).cloned().or(blind);
        // In a pipeline, a later run may have taken all members of an earlier stage.
        if stage.active.stage == gate.run.stage_index || !judged.is_empty() {
            is_passing &= are_passing(&judged, gate.inputs);
        }
    }
    match blind {
        Some(series) => Trend::Blind(Box::new(series)),
        None if is_passing => Trend::Passing,
        None => Trend::Unknown,
    }
}

/// Returns whether the workload has no data, and is not known to have served requests. The gate finds out whether it
/// is idle only after a whole window, and again in each pause.
fn may_be_idle(series: &Series<'_>) -> bool {
    let Some(Sample { verdict: Verdict::NoData, history, .. }) = series.latest else { return false };
    let has_served =
        history.is_serving == Some(true) || series.baseline.is_some_and(|baseline| baseline.requests.total > 0.0);
    series.is_optional() && series.metric.rule.is_success_rate() && !has_served && !history.rate.is_over_budget()
}

fn by_metric<'a, 'b>(all_series: &'a [Series<'b>]) -> impl Iterator<Item = &'a [Series<'b>]> {
    all_series.chunk_by(|one, next| one.metric.name == next.metric.name)
}

fn find_at_risk<'a, 'b>(all_series: &'a [Series<'b>]) -> Option<&'a Series<'b>> {
    by_metric(all_series).find_map(|series| {
        series.iter().find(|one| one.latest.is_some_and(|latest| latest.is_at_risk(&one.metric.rule, series.len())))
    })
}

/// Returns whether most series of every metric have a current pass. In a large fleet, some are always undecided.
fn are_passing(all_series: &[Series<'_>], inputs: &Inputs) -> bool {
    let has_passed = |series: &&Series<'_>| {
        series.latest.is_some_and(|latest| latest.verdict == Verdict::Pass && !series.is_too_old(latest, inputs.now))
    };
    !all_series.is_empty()
        && by_metric(all_series).all(|series| 2 * series.iter().filter(has_passed).count() > series.len())
}
