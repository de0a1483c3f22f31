//! Starts and stops the timer ([`Clock`]) of a step's pause or the final soak in the [`Draft`], the decision under
//! construction. The timer stops while a user has paused the rollout.

use super::draft::Draft;
use crate::common::format;
use crate::model::decision::EventKind;
use crate::{Clock, Millis, Run, RunPhase};

/// Returns whether the timer has expired.
pub(super) fn is_expired(clock: Clock, now: Millis) -> bool {
    matches!(clock, Clock::Running { ends_at } if ends_at <= now)
}

/// Starts the timer and the gate of a pause, or of the soak if `is_last_step` is set. `healthy_count` is used only in
/// the Event.
pub(super) fn start_timer(draft: &mut Draft<'_>, is_last_step: bool, pause_seconds: u32, healthy_count: usize) {
    let now = draft.inputs.now;
    let ends_at = now + i64::from(pause_seconds) * 1000;
    let clock = Clock::Running { ends_at };
    if let Some(run) = draft.active_run_mut() {
        run.phase = if is_last_step { RunPhase::Soaking(clock) } else { RunPhase::Pausing(clock) };
        run.gating.started_at = now;
    }
    let (reason, label) = if is_last_step { ("SoakStarted", "Soak") } else { ("PauseStarted", "Pause") };
    let message = format!(
        "{label} started{} with {} healthy: lasts {}, until {}",
        format::in_stage(draft.state.run().map_or("", Run::stage_name)),
        format::clusters(healthy_count),
        format::duration(i64::from(pause_seconds)),
        format::time(ends_at)
    );
    draft.emit_event(EventKind::Normal, reason, &message);
}

/// Stops the timer and saves the remaining time, or resumes it with that time. The timer is stopped while the rollout
/// is paused or its spec is invalid.
pub(super) fn set_timer_stopped(draft: &mut Draft<'_>, stopped: bool) {
    let now = draft.inputs.now;
    let Some(run) = draft.active_run_mut() else { return };
    if let RunPhase::Pausing(clock) | RunPhase::Soaking(clock) = &mut run.phase {
        *clock = match *clock {
            Clock::Running { ends_at } if stopped => Clock::Stopped { remaining_millis: (ends_at - now).max(0) },
            Clock::Stopped { remaining_millis } if !stopped => Clock::Running { ends_at: now + remaining_millis },
            unchanged => unchanged,
        };
    }
}
