//! A pod canary that gets too few requests for a success rate. It is checked for gross faults, and a later pause measures its
//! whole cluster (rule 90).

use super::run::AnalysisRun;
use crate::model::Run;

/// A canary is quiet if it is expected to get fewer requests in its pause. With the default minimum, the error budget of this
/// many is one failure.
pub(crate) const QUIET_REQUESTS: f64 = 200.0;
/// The fewest requests whose mean duration is compared. One cold start would decide the mean of a handful.
pub(crate) const MIN_TIMED_REQUESTS: f64 = 100.0;

/// Returns the length of the current step's pause in seconds, if a quiet canary may pass it.
pub(crate) fn find_quiet_pause(active: &AnalysisRun<'_>) -> Option<f64> {
    let run = active.run;
    let is_canary_step = active.stage == run.stage_index && run.step_pods().is_some();
    (is_canary_step && run.pause_seconds() > 0 && is_measured_again(run)).then(|| run.pause_seconds().into())
}

/// Returns whether another pause or the soak follows the current step before any further cluster is updated.
fn is_measured_again(run: &Run) -> bool {
    let members = run.stage().step_members();
    let size = run.step_size().max(run.admitted.len());
    let mut later = run.stage_spec().steps.iter().skip(run.step + 1);
    // If one pod at 10% is followed by all pods at 10% with a pause, that pause measures the same clusters. A pause at 50% comes
    // too late, because its step first updates more clusters.
    later.any(|step| step.pause_seconds > 0 && step.weight.of(members) <= size)
        || (run.stage_spec().soak_seconds > 0 && members <= size)
}
