//! Starts the stages and steps of the latest run (rule 54).

use crds::{IMPLICIT_STAGE, StagePhase};

use super::draft::Draft;
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::planning::waves::{current_weight, step_size};

/// Enters the next stage and starts its first step. Returns `false` if no stage is left.
pub(super) fn start_next_stage(draft: &mut Draft<'_>) -> bool {
    let Some(run) = draft.active_run_mut().filter(|run| !run.restoring) else { return false };
    let Some(index) = run.next_stage() else { return false };
    run.enter_stage(index);
    let stage = run.stage().clone();
    skip_empty_stages(draft, index);
    if !stage.name.is_empty() && stage.members > 0 {
        let message = format!("Stage {} started with {}", stage.name, format::clusters(stage.members));
        draft.emit_event(EventKind::Normal, "StageStarted", &message);
    }
    start_step(draft);
    true
}

/// Marks the current stage as succeeded.
pub(super) fn finish_stage(draft: &mut Draft<'_>, healthy_count: usize) {
    let run = draft.active_run_mut().filter(|run| !run.restoring);
    let Some(stage) = run.and_then(|run| run.stages.get_mut(run.stage_index)) else { return };
    stage.phase = StagePhase::Succeeded;
    if !stage.name.is_empty() {
        let message = format!("Stage {} succeeded: {} healthy", stage.name, format::clusters(healthy_count));
        draft.emit_event(EventKind::Normal, "StageSucceeded", &message);
    }
}

/// Marks the stages before index `end` as skipped, unless they have succeeded.
pub(super) fn skip_empty_stages(draft: &mut Draft<'_>, end: usize) {
    let Some(run) = draft.active_run_mut() else { return };
    let mut events = Vec::new();
    for stage in run.stages.iter_mut().take(end).filter(|stage| stage.members == 0 && !stage.has_succeeded()) {
        let is_new = std::mem::replace(&mut stage.phase, StagePhase::Skipped) != StagePhase::Skipped;
        if is_new && stage.name != IMPLICIT_STAGE && !run.restoring {
            let is_expected = run.pipeline.stage(&stage.name).is_none_or(|spec| spec.optional);
            let message = format!("Stage {} skipped: it has no clusters. It runs when it gains clusters.", stage.name);
            events.push((if is_expected { EventKind::Normal } else { EventKind::Warning }, message));
        }
    }
    for (kind, message) in events {
        draft.emit_event(kind, "StageSkipped", &message);
    }
}

/// Starts the run's current step, resolving its weight and limits against the current plan.
pub(super) fn start_step(draft: &mut Draft<'_>) {
    start_step_with_min_members(draft, 1);
}

/// Starts the run's current step with at least `min_members` of the stage in the started waves, if it has that many.
pub(super) fn start_step_with_min_members(draft: &mut Draft<'_>, min_members: usize) {
    let inputs = draft.inputs;
    let Some((latest, records)) = draft.campaign_mut(CampaignKind::Latest) else { return };
    let size = step_size(&latest.run);
    // The stage is empty or waits for its `approvalBefore`.
    if size == 0 {
        return;
    }
    let added = latest.grow_stage(size.max(min_members), records, inputs);
    let (run, stage) = (&latest.run, latest.run.stage());
    // After an explicit step to 100%, only members that joined during that step are left to update.
    if run.is_past_steps() && !run.strategy.has_implicit_step() && added == 0 {
        return;
    }
    let format_limit =
        |limit: usize, verb: &str| if limit == 0 { String::new() } else { format!(", {limit} may {verb}") };
    let (fail, unreachable) =
        (format_limit(stage.failure_limit, "fail"), format_limit(run.limits.unreachable, "be unreachable"));
    let approval = if run.needs_approval() { "; requires approval" } else { "" };
    let message = format!(
        "Step {} of {} started{}: {}% covers {} of {} ({added} new); at most {} updating at once{fail}{unreachable}{approval}",
        run.step_number(),
        run.strategy.step_count(),
        format::in_stage(&stage.name),
        current_weight(run).percent(),
        stage.started,
        format::clusters(stage.members),
        stage.concurrency_limit
    );
    draft.emit_event(EventKind::Normal, "StepStarted", &message);
}

/// Records that the last `count` members of the started waves have started to catch up.
pub(super) fn record_catch_up(draft: &mut Draft<'_>, kind: CampaignKind, count: usize) {
    let Some(campaign) = draft.state.campaign_mut(kind).filter(|_| count > 0) else { return };
    campaign.run.caught_up += count;
    let names = format::named_clusters(campaign.started_members().get(campaign.wave_end - count..).unwrap_or_default());
    let (number, revision) = (campaign.run.number, campaign.run.revision.short());
    let message = if campaign.run.is_finished() {
        format!("Catch-up started on {names}: applying accepted revision {revision} from run {number}")
    } else {
        format!("Catch-up started on {names}: the stage has already succeeded with revision {revision}")
    };
    draft.emit_event(EventKind::Normal, "CatchUpStarted", &message);
}
