//! A pod canary that gets too few requests for a success rate. It is checked for gross faults, and a later pause measures its
//! whole cluster (rule 90).

use std::collections::BTreeMap;

use super::AnalysisRun;
use super::series::{PodScope, Series};
use crate::Run;

/// A canary is quiet if it is expected to get fewer requests in its pause. With the default minimum, the error budget of this
/// many is one failure.
pub(crate) const QUIET_REQUESTS: f64 = 200.0;
/// The fewest requests whose mean duration is compared. One cold start would decide the mean of a handful.
pub(super) const MIN_TIMED_REQUESTS: f64 = 100.0;

/// Sets [`Series::is_quiet`], and removes the durations of canaries that have too few requests for a mean.
pub(super) fn mark_quiet_canaries(active: &AnalysisRun<'_>, all_series: &mut Vec<Series<'_>>) {
    let Some(pause_seconds) = find_quiet_pause(active) else { return };
    let mut predicted = BTreeMap::new();
    for series in all_series.iter() {
        if let Some((canary, rate)) = identify(series).zip(predict_rate(series)) {
            predicted.insert(canary, rate * pause_seconds);
        }
    }
    all_series.retain_mut(|series| {
        let Some(&requests) = identify(series).and_then(|canary| predicted.get(&canary)) else { return true };
        series.is_quiet = requests < QUIET_REQUESTS;
        let is_duration = series.scope == PodScope::Canary && series.metric.rule.max_slowdown().is_some();
        !(is_duration && requests < MIN_TIMED_REQUESTS)
    });
}

/// Returns the length of the current step's pause in seconds, if a quiet canary may pass it.
pub(super) fn find_quiet_pause(active: &AnalysisRun<'_>) -> Option<f64> {
    let run = active.run;
    let is_canary_step = active.policy.is_none() && active.stage == run.stage_index && run.step_pods().is_some();
    (is_canary_step && run.pause_seconds() > 0 && is_measured_again(run)).then(|| run.pause_seconds().into())
}

/// Returns whether another pause or the soak follows the current step before any further cluster is updated.
fn is_measured_again(run: &Run) -> bool {
    let members = run.stage().step_members();
    let size = run.step_size().max(run.admitted.len());
    let mut later = run.stage_spec().steps.iter().skip(run.step + 1);
    later.any(|step| step.pause_seconds > 0 && step.weight.of(members) <= size)
        || (run.stage_spec().soak_seconds > 0 && members <= size)
}

/// Returns the requests per second that the canary should get, if the series counts those of its whole workload.
fn predict_rate(series: &Series<'_>) -> Option<f64> {
    if series.scope != PodScope::Mixed || !series.metric.rule.is_success_rate() {
        return None;
    }
    // At one request per minute, there are too few for a baseline.
    let rate = match series.baseline {
        Some(baseline) => baseline.request_rate(),
        None => series.latest?.history.rate.usual_total()? / series.metric.schedule.rate_window().as_secs_f64(),
    };
    Some(rate * series.canary.as_ref()?.pods.share())
}

/// Identifies the canary of a series by its member and its workload.
fn identify(series: &Series<'_>) -> Option<(crate::MemberName, String)> {
    Some((series.key.member.clone()?, super::series::format_workload(&series.canary.as_ref()?.pods.workload)))
}
