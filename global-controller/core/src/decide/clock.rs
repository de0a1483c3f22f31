//! The clock of a pause or soak: it starts, stands still while the rollout is paused, and ends.

use super::draft::Draft;
use crate::decision::EventKind;
use crate::{Clock, Millis, Stage, words};

/// True if the clock has run out.
pub(super) fn is_over(clock: Clock, now: Millis) -> bool {
    matches!(clock, Clock::Running { ends_at } if ends_at <= now)
}

/// Begins a pause, or in the `last` step the soak, and its gate with it.
pub(super) fn start(draft: &mut Draft<'_>, last: bool, pause_seconds: u32, healthy: usize) {
    let now = draft.inputs.now;
    let ends_at = now + i64::from(pause_seconds) * 1000;
    let clock = Clock::Running { ends_at };
    if let Some(run) = draft.active_run_mut() {
        run.stage = if last { Stage::Soaking(clock) } else { Stage::Pausing(clock) };
        run.gating.began_at = now;
    }
    let (reason, word) = if last { ("SoakStarted", "soak") } else { ("PauseStarted", "pause") };
    let message = format!(
        "{} healthy: {word} of {} until {}",
        words::members(healthy),
        words::seconds(i64::from(pause_seconds)),
        words::time(ends_at)
    );
    draft.announce(EventKind::Normal, reason, &message);
}

/// Stops the clock while the rollout is paused, or its object is invalid, and keeps what is left of it; else lets it
/// run on.
pub(super) fn hold(draft: &mut Draft<'_>, hold: bool) {
    let now = draft.inputs.now;
    let Some(run) = draft.active_run_mut() else { return };
    if let Stage::Pausing(clock) | Stage::Soaking(clock) = &mut run.stage {
        *clock = match *clock {
            Clock::Running { ends_at } if hold => Clock::Stopped { remaining_millis: (ends_at - now).max(0) },
            Clock::Stopped { remaining_millis } if !hold => Clock::Running { ends_at: now + remaining_millis },
            unchanged => unchanged,
        };
    }
}
