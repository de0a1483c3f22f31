//! Opens, checks and closes the rollback window of the accepted run (rule 58).

use super::draft::Draft;
use super::reject;
use crate::analysis::assess::report::GateReport;
use crate::analysis::assess::window::WindowFailure;
use crate::analysis::describe::window::{describe_window_problem, describe_window_result};
use crate::common::{TimeDelta, format};
use crate::gate::Metric;
use crate::model::{Cause, EventKind, Run};

/// The time for the last measurement to arrive. It covers two query timeouts.
const VERDICT_SECONDS: u32 = 60;

/// Returns the shortest rollback window of a run in seconds. An expedited run can succeed before its first measurement,
/// and a slowdown fails only after a few measurements and a warm-up.
pub(super) fn min_seconds(run: &Run) -> u32 {
    if run.expedited_by.is_none() {
        return 0;
    }
    let metrics = run.gating.gate.iter().flat_map(|gate| &gate.metrics).map(AsRef::as_ref);
    let durations =
        metrics.filter(|metric: &&Metric| metric.rule.max_slowdown().is_some()).map(|Metric { schedule, .. }| {
            schedule.initial_delay_seconds
                + schedule.slow_start_seconds()
                + 4 * schedule.interval_seconds
                + VERDICT_SECONDS
        });
    durations.fold(run.pipeline.longest_pause() + run.pipeline.longest_warm_up(), u32::max)
}

/// Opens the rollback window, or adapts its length to the spec of the same revision.
pub(super) fn sync_window(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    let now = inputs.now;
    let Some(rollout) = inputs.desired.rollout().filter(|_| inputs.hub.restored.is_none()) else { return };
    // After a no-op, a rollback would change nothing either, until a stage has changed a member.
    let has_released = |run: &&Run| !run.was_no_op() || run.acceptance.is_some_and(|one| one.has_late_release);
    let Some(run) = draft.state.successful_run().filter(has_released) else { return };
    // If v3 is queued when v2 succeeds, the spec already names v3. The window of v2 still opens, with that spec's
    // length.
    let is_opening = run.finished_at == Some(now) && run.window_ends_at().is_none();
    if rollout.revision() != Some(&run.revision) && !is_opening {
        return;
    }
    let Some(run) = draft.state.find_run_mut(run.id) else { return };
    let Some(acceptance) = &mut run.acceptance else { return };
    let ends_at =
        acceptance.at + TimeDelta::from_secs(rollout.window_seconds.max(acceptance.min_window_seconds).into());
    if let Some(open) = &mut acceptance.window_ends_at {
        *open = ends_at;
    } else if ends_at > now {
        acceptance.window_ends_at = Some(ends_at);
        run.gating.measured_since = now;
        let message =
            format!("Rollback window of revision {} is open until {}", run.revision.short(), format::time(ends_at));
        let id = run.id;
        draft.emit_run_event(id, EventKind::Normal, "RollbackWindowStarted", &message);
    }
}

/// Rejects the accepted revision if its analysis has failed in the rollback window, and otherwise closes an expired
/// window.
pub(super) fn check_window(draft: &mut Draft<'_>) {
    let Draft { state, inputs, .. } = &*draft;
    let Some(run) = state.run_in_window().filter(|_| !draft.has_more) else { return };
    let id = run.id;
    let report = GateReport::of(run, state, inputs);
    // A failure that is only reported, as with `rollback.mode: Manual`, lets the window go on (rule 58).
    let failure = report.window_failure().filter(|failure| failure.only_reported.is_none());
    let failure = failure.map(|WindowFailure { problem, .. }| (problem.queries(), describe_window_problem(&problem)));
    let is_over = run.window_ends_at().is_some_and(|ends_at| ends_at <= inputs.now);
    let last_result = is_over.then(|| describe_window_result(&report.window_result()));
    drop(report);
    if let Some((queries, text)) = failure {
        reject::reject_accepted(draft, id, Cause::Analysis(queries), &text);
    } else if let Some(result) = last_result {
        close_window(draft, &format!(". Last result: {result}"));
        draft.needs_replan = true;
    }
}

/// Closes the rollback window, if it is open. `detail` ends the message of the Event.
pub(super) fn close_window(draft: &mut Draft<'_>, detail: &str) {
    let Some(run) = draft.state.runs.iter_mut().rfind(|run| run.is_accepted()) else { return };
    if run.acceptance.as_mut().and_then(|acceptance| acceptance.window_ends_at.take()).is_some() {
        let message = format!("Rollback window of revision {} ended{detail}", run.revision.short());
        draft.emit_event(EventKind::Normal, "RollbackWindowEnded", &message);
    }
}
