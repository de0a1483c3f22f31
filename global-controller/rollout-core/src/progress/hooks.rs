//! Stops the hooks of an aborted run (rule 64). Any other rollback lets a running hook finish.

use crds::{Intent, ReportOutcome, RolloutAssignmentSpec};

use crate::common::MemberName;
use crate::model::{Inputs, RolloutState};

/// Makes a rollback of manifests stop the member's running hook, if a user has aborted the run.
pub(crate) fn stop_hooks_after_abort(spec: &mut RolloutAssignmentSpec, state: &RolloutState) {
    if must_stop_hooks(spec, state)
        && let Some(manifests) = spec.manifests.as_mut()
    {
        manifests.stop_hooks = true;
    }
}

/// Returns whether a rollback from before the abort waits for a hook, so that it must be assigned again.
///
/// If v3 supersedes the pod canary of v2, the member is already rolling back when a user aborts v3.
pub(crate) fn awaits_aborted_hook(name: &MemberName, state: &RolloutState, inputs: &Inputs) -> bool {
    let report = inputs.report(name).filter(|(_, report)| report.outcome == ReportOutcome::WaitingForHook);
    report.is_some_and(|(spec, _)| must_stop_hooks(spec, state))
}

fn must_stop_hooks(spec: &RolloutAssignmentSpec, state: &RolloutState) -> bool {
    let mut runs = state.runs.iter().filter(|run| run.number.get() >= spec.rollout.run);
    spec.intent == Intent::Rollback
        && spec.manifests.as_ref().is_some_and(|manifests| manifests.fields.is_none() && !manifests.stop_hooks)
        && runs.any(|run| run.aborted_by().is_some())
}
