//! Syncs the run's gate with the spec, and restarts the pause when the gate changes.
//!
//! The functions here change the [`Draft`], the decision under construction.

use std::sync::Arc;

use super::draft::Draft;
use super::timer;
use crate::analysis::GateEvaluation;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;

use crate::{Run, RunPhase};

/// Syncs the gate with the spec. A change restarts the current pause or soak in full.
///
/// Defaults from the controller configuration are fixed when the run starts, or when they first become available (rules
/// 1 and 26).
pub(super) fn sync_gate(draft: &mut Draft<'_>) {
    let settings = &draft.inputs.gates;
    let can_fail = |run: &&mut Run| (run.is_progressing() && !run.restoring) || run.gating.window_ends_at.is_some();
    let Some(run) = draft.run_mut(CampaignKind::Latest).filter(can_fail) else { return };
    run.gating.defaults = Some(settings.defaults(run.gating.defaults.take(), run.pipeline.needs_source()));
    let desired_gate = run.build_gate(&run.pipeline, run.stage_index);
    if run.gating.gate == desired_gate {
        return restart_after_degradation(draft);
    }
    run.gating.gate = desired_gate;
    draft.clear_tallies();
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

/// Restarts the current pause or soak in full, discarding all measurements of the run.
pub(super) fn restart_gate(draft: &mut Draft<'_>, reason: &'static str, message: &str) {
    let stage = draft.state.run().map_or(0, |run| run.stage_index);
    let healthy_count = draft.tally(CampaignKind::Latest).map_or(0, |tally| tally.stage(stage).healthy);
    let now = draft.inputs.now;
    let Some(run) = draft.active_run_mut() else { return };
    run.gating.measured_since = now;
    let (is_last_step, pause_seconds) = (run.is_past_steps(), run.pause_seconds());
    let is_gate_active = matches!(run.phase, RunPhase::Pausing(_) | RunPhase::AwaitingApproval | RunPhase::Soaking(_));
    if is_gate_active && pause_seconds > 0 {
        draft.emit_event(EventKind::Normal, reason, message);
        timer::start_timer(draft, is_last_step, pause_seconds, healthy_count);
    }
}

/// Makes the latest run pin the current templates when it is next synced with the spec (rule 70).
pub(super) fn unpin_templates(draft: &mut Draft<'_>) {
    let Some(run) = draft.run_mut(CampaignKind::Latest) else { return };
    Arc::make_mut(&mut run.pipeline).resolution.pinned.clear();
    let strategy = if run.pipeline.strategy_name().is_some() { "strategy and " } else { "" };
    let message = format!("Run {} now uses the current version of its {strategy}analysis templates", run.number);
    draft.emit_event(EventKind::Normal, "TemplatesUpdated", &message);
}

/// Returns whether the gate has failed.
pub(super) fn has_failed(draft: &Draft<'_>) -> bool {
    GateEvaluation::of(&draft.state, draft.inputs).is_some_and(|evaluation| evaluation.failure().is_some())
}

/// Returns whether a retry restarts the gate: it has failed, or one of its checks has ended without evidence.
pub(super) fn can_be_retried(draft: &Draft<'_>) -> bool {
    GateEvaluation::of(&draft.state, draft.inputs).is_some_and(|gate| gate.needs_retry || gate.failure().is_some())
}
