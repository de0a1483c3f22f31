//! Keeps the timer and the gate of each run in progress up to date.

use super::draft::Draft;
use crate::common::{RunId, TimeDelta, format};
use crate::model::{Clock, EventKind, Rollout, RunPhase};

/// Stops the timer while the rollout is paused or its spec is unusable, and restarts the pause if its evidence no
/// longer counts.
///
/// `rollout` is `None` if there is no usable spec.
pub(super) fn sync_gate(draft: &mut Draft<'_>, rollout: Option<&Rollout>) {
    if let Some(rollout) = rollout {
        sync_paused(draft, rollout.paused);
    }
    for id in draft.live_run_ids() {
        sync_defaults(draft, id);
    }
    for id in draft.active_run_ids() {
        sync_timer(draft, id, rollout.is_none_or(|rollout| rollout.paused));
    }
}

/// Stops or continues the timer of a pause or soak.
fn sync_timer(draft: &mut Draft<'_>, id: RunId, is_stopped: bool) {
    let inputs = draft.inputs;
    if let Some(run) = draft.state.find_run_mut(id)
        && let RunPhase::Pausing(clock) | RunPhase::Soaking(clock) = &mut run.phase
    {
        let remaining = clock.remaining(inputs.now);
        *clock = match *clock {
            _ if is_stopped => Clock::Stopped { remaining },
            Clock::Stopped { .. } => Clock::Running { ends_at: inputs.now + remaining },
            running @ Clock::Running { .. } => running,
        };
    }
}

/// Records `spec.paused`, and emits an Event if it changes while a run is in progress.
fn sync_paused(draft: &mut Draft<'_>, paused: bool) {
    let was_paused = std::mem::replace(&mut draft.state.header.paused, paused);
    if paused == was_paused || draft.active_run_ids().is_empty() {
        return;
    }
    if paused {
        let message = "Rollout paused. No more clusters are updated until it is resumed.";
        draft.emit_event(EventKind::Normal, "Paused", message);
    } else {
        draft.emit_event(EventKind::Normal, "Resumed", "Rollout resumed");
    }
}

/// Pins the defaults of the controller's configuration, if they were not available when the run started (rule 26).
fn sync_defaults(draft: &mut Draft<'_>, id: RunId) {
    let Some(run) = draft.state.find_run(id) else { return };
    let stored = run.gating.defaults.clone();
    let needs_source = run.pipeline.needs_source(stored.as_ref().map(|stored| stored.from).unwrap_or_default());
    let is_unchanged = run.is_progressing() && run.first_update_at().is_none();
    let defaults = draft.inputs.gates.defaults(stored, needs_source, is_unchanged);
    if Some(&defaults) == run.gating.defaults.as_ref() {
        return;
    }
    let has_changed = draft.update_run(id, |run, _| {
        run.pin_gates(defaults);
        let gate = run.build_gate(run.stage_index);
        std::mem::replace(&mut run.gating.gate, gate) != run.gating.gate
    });
    if has_changed == Some(true) {
        restart_gate(draft, id, "GateChanged", "Pause restarted: a metric source was configured");
    }
}

/// Discards all measurements of a run, and restarts its current pause or soak in full.
pub(super) fn restart_gate(draft: &mut Draft<'_>, id: RunId, reason: &'static str, message: &str) {
    let Some(run) = draft.state.find_run_mut(id) else { return };
    run.gating.measured_since = draft.inputs.now;
    // A step that already waits for approval repeats its pause too, because the evidence for that approval is gone.
    if run.is_progressing() && run.phase != RunPhase::Updating && run.pause_seconds() > 0 {
        draft.emit_run_event(id, EventKind::Normal, reason, message);
        start_timer(draft, id);
    }
}

/// Starts the timer and the gate of the current pause or soak.
pub(super) fn start_timer(draft: &mut Draft<'_>, id: RunId) {
    let now = draft.inputs.now;
    let healthy = draft.run_view(id).map_or(0, |view| view.evidence());
    let Some(run) = draft.state.find_run_mut(id) else { return };
    let seconds = i64::from(run.pause_seconds());
    let ends_at = now + TimeDelta::from_secs(seconds);
    let clock = Clock::Running { ends_at };
    run.gating.started_at = now;
    run.phase = if run.is_past_steps() { RunPhase::Soaking(clock) } else { RunPhase::Pausing(clock) };
    let (reason, label) = if run.is_past_steps() { ("SoakStarted", "Soak") } else { ("PauseStarted", "Pause") };
    let message = format!(
        "{label} started{} with {} healthy: lasts {}, until {}",
        format::in_stage(run.stage_name()),
        format::clusters(healthy),
        format::duration(seconds),
        format::time(ends_at)
    );
    draft.emit_run_event(id, EventKind::Normal, reason, &message);
}
