//! Syncs the run's gate with the spec, and restarts the pause when the gate changes.
//!
//! The functions here change the [`Draft`], the decision under construction.

use super::draft::Draft;
use super::timer;
use crate::analysis::GateEvaluation;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::progress::tally::MemberCategory;
use crate::{Gate, Rollout, RunPhase};

/// Syncs the gate with the spec. A change restarts the current pause or soak in full.
///
/// Defaults from the controller configuration are fixed when the run starts, or when they first become available (rules
/// 1 and 26).
pub(super) fn sync_gate(draft: &mut Draft<'_>, rollout: &Rollout) {
    let (settings, analysis) = (&draft.inputs.gates, rollout.analysis.as_ref());
    let Some(run) = draft.active_run_mut() else { return };
    run.gating.defaults = settings.refresh_defaults(run.gating.defaults.take(), analysis);
    let desired_gate = Gate::of(analysis, &run.payload, run.gating.defaults.as_ref());
    if run.gating.gate == desired_gate {
        return restart_after_degradation(draft);
    }
    run.gating.gate = desired_gate;
    // Member categories depend on the gate's placeholders.
    drop(draft.take_tallies());
    restart_gate(draft, "GateChanged", "Pause restarted: the analysis changed");
}

/// Restarts the pause when a degradation that affected both the updated members and the control group ends.
/// Measurements from that period say nothing about the revision, and that period is not queried again.
fn restart_after_degradation(draft: &mut Draft<'_>) {
    if !GateEvaluation::has_recovered(&draft.state, draft.inputs) {
        return;
    }
    let now = draft.inputs.now;
    if let Some(run) = draft.active_run_mut() {
        run.gating.degraded_until = now;
    }
    restart_gate(draft, "ControlGroupRecovered", "Pause restarted: the control group recovered");
}

/// Restarts the current pause or soak in full, and the background analysis, discarding all measurements.
pub(super) fn restart_gate(draft: &mut Draft<'_>, reason: &'static str, message: &str) {
    let healthy_count = draft.tally(CampaignKind::Latest).map_or(0, |tally| tally.count(MemberCategory::Healthy));
    let now = draft.inputs.now;
    let Some(run) = draft.active_run_mut() else { return };
    run.start_background(now);
    let (is_last_step, pause_seconds) = (run.is_past_steps(), run.pause_seconds());
    let is_gate_active = matches!(run.phase, RunPhase::Pausing(_) | RunPhase::AwaitingApproval | RunPhase::Soaking(_));
    if is_gate_active && pause_seconds > 0 {
        draft.emit_event(EventKind::Normal, reason, message);
        timer::start_timer(draft, is_last_step, pause_seconds, healthy_count);
    }
}

/// Returns whether the gate has failed.
pub(super) fn has_failed(draft: &Draft<'_>) -> bool {
    GateEvaluation::of(&draft.state, draft.inputs).is_some_and(|evaluation| evaluation.failure().is_some())
}
