//! Syncs the run with the current spec and fleet.
//!
//! A new payload starts a run unless something blocks it. Otherwise the current run picks up changes to the membership,
//! limits, gate, pause and steps.
//!
//! The functions here change the [`Draft`], the decision under construction. A [`Campaign`] is the latest run or the
//! catch-up to the last accepted revision, and its plan is its ordered member list.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use crds::{OnDrift, PreviousState, ReportOutcome};

use super::claims::ClaimedMembers;
use super::draft::Draft;
use super::stages::start_step;
use super::start::Repetition;
use super::{claims, coverage, gate, replan, revert, start, timer};
use crate::analysis::missing_source;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::planning::approvals::{Position, has_irreplaceable_member, order_canaries_first};
use crate::planning::catch_up::catch_up_after_failure;
use crate::planning::dependencies::dependency_wait;
use crate::planning::stages::needs_extending_run;
use crate::planning::waves::current_weight;
use crate::{
    Campaign, Clock, MemberPhase, MemberSelection, Payload, Pipeline, Rollout, Run, RunPhase, Step, Target,
    select_members, targets, targets_of,
};

/// Starts a run if the payload is new and nothing blocks it, and otherwise syncs the latest run with the spec. Returns
/// the selected members that the rollout has claimed.
///
/// A rollback in progress finishes first, and a quarantined payload never starts a run.
pub(super) fn sync_latest_run(draft: &mut Draft<'_>, rollout: &Rollout, selection: &MemberSelection) -> ClaimedMembers {
    revert::roll_back_if_reverted(draft, rollout);
    start::track_newest_revision(draft, rollout);
    let inputs = draft.inputs;
    let new_payload = rollout
        .payload
        .as_ref()
        .filter(|payload| needs_new_run(draft, payload) && dependency_wait(&draft.state, rollout, inputs).is_none());
    let claimed_members = claims::acquire_claims(draft, rollout, selection, new_payload.is_some());
    let repetition = find_repetition(draft, rollout, &claimed_members.members);
    if let Some(payload) = new_payload.or(rollout.payload.as_ref().filter(|_| repetition.is_some())) {
        let can_start = !claimed_members.members.is_empty() && !draft.has_more;
        let restoring = revert::restoring_campaign(draft, rollout, payload, &claimed_members.members);
        let has_metric_source = restoring.is_some() || missing_source(rollout, &draft.inputs.gates).is_none();
        let claimed: BTreeSet<&String> = claimed_members.members.iter().collect();
        let has_all_members = selection.missing.is_empty()
            && !has_irreplaceable_member(&draft.state, rollout, &selection.members, inputs, |name| {
                !claimed.contains(name)
            });
        if has_all_members && can_start && has_metric_source && draft.inputs.hub_fresh {
            let campaign = restoring
                .unwrap_or_else(|| start::new_campaign(draft, rollout, payload, &claimed_members.members, repetition));
            start::start_run(draft, rollout, campaign);
            coverage::sync_coverage(draft, rollout, None, &selection.members, &claimed_members.members);
            return claimed_members;
        }
    }
    restore_payload(draft, rollout);
    if draft.state.takes_newer_templates(inputs) {
        gate::unpin_templates(draft);
    }
    sync_pipeline(draft, CampaignKind::Latest, rollout);
    let members = ordered_members(draft, rollout, selection, &claimed_members);
    let before = draft.state.latest.as_ref().filter(|latest| latest.run.coverage.is_some()).cloned();
    replan::sync_membership(draft, rollout, &members);
    coverage::sync_coverage(draft, rollout, before.as_ref(), &selection.members, &claimed_members.members);
    sync_spec(draft, rollout);
    draft.has_more |= repetition.is_none() && find_repetition(draft, rollout, &claimed_members.members).is_some();
    claimed_members
}

/// Returns the kind of run that the revision of the latest run needs next, if any.
fn find_repetition(draft: &Draft<'_>, rollout: &Rollout, claimed: &[String]) -> Option<Repetition> {
    let Draft { state, inputs, .. } = draft;
    if state.needs_restart(rollout, inputs) {
        return Some(Repetition::Restart);
    }
    let run = state.run().filter(|_| needs_extending_run(state, rollout, claimed, inputs))?;
    if run.pipeline.resolution.strategy != rollout.pipeline.resolution.strategy {
        return Some(Repetition::Restart);
    }
    // An extending run takes over the coverage, which must first account for the new members.
    let planned: BTreeSet<&String> = state.planned_members().iter().collect();
    let is_known = |name: &String| planned.contains(name) || state.phase_of(name) == MemberPhase::Skipped;
    (run.coverage.is_none() || claimed.iter().all(is_known)).then_some(Repetition::Extend)
}

/// Returns the members that may be in the plan, in the order of the strategy that the latest run has pinned.
fn ordered_members(
    draft: &Draft<'_>,
    rollout: &Rollout,
    selection: &MemberSelection,
    claimed: &ClaimedMembers,
) -> Vec<String> {
    let Draft { state, inputs, .. } = draft;
    let eligible = eligible_members(draft, selection, claimed);
    let is_pinned = |run: &&Run| {
        !run.pipeline.stages.is_empty() && run.pipeline.resolution.strategy != rollout.pipeline.resolution.strategy
    };
    let Some(run) = state.run().filter(is_pinned) else {
        return order_canaries_first(state, rollout, eligible, inputs);
    };
    let pinned = Rollout { pipeline: Arc::clone(&run.pipeline), ..rollout.clone() };
    let (mut members, eligible) = (select_members(&pinned, &inputs.members).members, BTreeSet::from_iter(eligible));
    members.retain(|name| eligible.contains(name));
    order_canaries_first(state, &pinned, members, inputs)
}

/// Syncs the latest run with the spec, assuming that its membership is unchanged.
pub(super) fn sync_spec(draft: &mut Draft<'_>, rollout: &Rollout) {
    sync_limits(draft, CampaignKind::Latest, rollout);
    gate::sync_gate(draft);
    sync_paused(draft, rollout.paused);
    timer::set_timer_stopped(draft, rollout.paused);
    sync_steps(draft);
}

/// Returns the members that may be in the plan: the claimed ones, and planned ones on which another rollout holds a
/// newly added object.
fn eligible_members(draft: &Draft<'_>, selection: &MemberSelection, claimed_members: &ClaimedMembers) -> Vec<String> {
    if claimed_members.contested.is_empty() {
        return claimed_members.members.clone();
    }
    let planned: BTreeSet<&String> = draft.state.planned_members().iter().collect();
    let contested = claimed_members.contested.iter().filter(|name| planned.contains(name));
    let eligible: BTreeSet<&String> = claimed_members.members.iter().chain(contested).collect();
    selection.members.iter().filter(|name| eligible.contains(name)).cloned().collect()
}

/// Fills in the payload of an adopted run, which may have been known only from one member's assignment.
fn restore_payload(draft: &mut Draft<'_>, rollout: &Rollout) {
    let (Some(run), Some(payload)) = (draft.run_mut(CampaignKind::Latest), &rollout.payload) else { return };
    if run.revision == payload.revision && !run.has_complete_payload() {
        run.payload.clone_from(&payload.content);
        draft.state.history.record_payload(&payload.revision, &payload.content);
    }
}

fn needs_new_run(draft: &Draft<'_>, payload: &Payload) -> bool {
    let must_be_replaced = |run: &Run| {
        let is_outdated = run.revision != payload.revision || run.awaits_rerun();
        let awaits_catch_up = run.failure.catch_up_deadline.is_some() && draft.state.header.expedited.is_none();
        is_outdated && run.phase != RunPhase::RollingBack && !awaits_catch_up
    };
    draft.state.run().is_none_or(must_be_replaced) && !draft.state.header.quarantine.contains(&payload.revision)
}

/// Records that a user paused or resumed the run.
fn sync_paused(draft: &mut Draft<'_>, paused: bool) {
    let Some(run) = draft.active_run_mut().filter(|run| run.strategy.paused != paused) else { return };
    run.strategy.paused = paused;
    let (reason, message) = if paused {
        ("Paused", "Rollout paused. No more clusters are updated until it is resumed.")
    } else {
        ("Resumed", "Rollout resumed")
    };
    draft.emit_event(EventKind::Normal, reason, message);
}

/// Syncs the stages, their limits and their analysis. A rollback window keeps them once the spec has another revision.
fn sync_pipeline(draft: &mut Draft<'_>, kind: CampaignKind, rollout: &Rollout) {
    let inputs = draft.inputs;
    let Some((Campaign { run, .. }, records)) = draft.campaign_mut(kind) else { return };
    let is_pinned = run.gating.window_ends_at.is_some() && rollout.newest_revision() != Some(&run.revision);
    let pipeline = &rollout.pipeline_for(&run.pipeline);
    if is_pinned || !run.evaluates_members() || run.pipeline == *pipeline || has_foreign_checks(run, rollout, pipeline)
    {
        return;
    }
    // The stage of each updated member, and the position of the stage that matches the member now.
    let updated: BTreeSet<(&str, usize)> = records
        .iter()
        .filter(|(_, record)| record.run == run.number)
        .filter_map(|(name, record)| {
            Some((record.stage.as_deref()?, pipeline.position_of(name, inputs.labels_of(name))))
        })
        .collect();
    let before = run.clone();
    run.set_pipeline(pipeline, |stage| {
        let positions = updated.range((stage, 0)..(stage, usize::MAX));
        positions.filter_map(|(_, position)| Some(pipeline.stages.get(*position)?.name.clone())).collect()
    });
    let analysis_in = |run: &Run, name: &str| {
        let stage = run.stages.iter().find(|stage| stage.name == name)?;
        run.pipeline.analysis_of(stage.measured_as()).cloned()
    };
    if updated.iter().any(|(stage, _)| analysis_in(&before, stage) != analysis_in(run, stage)) {
        run.gating.measured_since = inputs.now;
    }
    draft.clear_tallies();
}

/// Returns whether the spec's checks could run in a namespace for which its author was not authorized, because only the
/// payload of the run has that namespace (rule 67).
fn has_foreign_checks(run: &Run, rollout: &Rollout, pipeline: &Pipeline) -> bool {
    let namespaces = |targets: Vec<Target>| targets.into_iter().map(|target| target.namespace).collect::<BTreeSet<_>>();
    run.is_progressing()
        && pipeline.analyses().any(|(_, analysis)| analysis.checks().next().is_some())
        && !namespaces(targets_of(&run.payload)).is_subset(&namespaces(targets(rollout)))
}

/// Syncs the failure rules and the drift policy. Changes apply immediately, including to a rollback or catch-up.
fn sync_limits(draft: &mut Draft<'_>, kind: CampaignKind, rollout: &Rollout) {
    let Some(Campaign { run, wave_end, .. }) = draft.state.campaign_mut(kind) else { return };
    if run.is_finished() && run.phase != RunPhase::Succeeded {
        return;
    }
    let rules = revert::failure_rules_for(run, rollout);
    if run.strategy.failure_rules.max_unreachable != rules.max_unreachable {
        run.limits.unreachable = rules.max_unreachable.resolve_floor(*wave_end);
        run.limits.unreachable_peak = run.limits.unreachable_peak.max(run.limits.unreachable);
    }
    run.strategy.failure_rules = rules;
    run.strategy.on_drift = rollout.on_drift;
    run.strategy.on_conflict = rollout.on_conflict;
}

/// Syncs the steps and the soak. Changes apply to the current run, but completed waves stay completed, and
/// pending approvals stay pending.
fn sync_steps(draft: &mut Draft<'_>) {
    let Some(run) = draft.active_run_mut() else { return };
    let pipeline = Arc::clone(&run.pipeline);
    let Some(stage) = pipeline.stage(&run.stage().name) else { return };
    if run.strategy.soak_seconds != stage.soak_seconds {
        if let RunPhase::Soaking(clock) = &mut run.phase {
            shift_timer(clock, i64::from(stage.soak_seconds) - i64::from(run.strategy.soak_seconds));
        }
        run.strategy.soak_seconds = stage.soak_seconds;
    }
    let has_changed = run.strategy.steps.iter().filter(|step| !step.retained).ne(&stage.steps);
    if has_changed && move_to_steps(run, &stage.steps).is_break() {
        start_step(draft);
    }
}

/// Maps the run's position onto changed steps. Returns `Break` if the resulting step must be started.
///
/// If every step has a lower weight, the run moves to the last one, which adds no members but still runs its pause.
fn move_to_steps(run: &mut Run, spec_steps: &[Step]) -> ControlFlow<()> {
    if run.is_past_steps() {
        (run.strategy.steps, run.step) = (spec_steps.to_vec(), spec_steps.len());
        return ControlFlow::Continue(());
    }
    let (weight, pause_before) = (current_weight(run), run.pause_seconds());
    let position = Position { index: run.step, weight, pending_approvals: run.pending_approvals() };
    (run.strategy.steps, run.step) = position.map_to(spec_steps);
    match run.strategy.steps.get(run.step) {
        Some(step) if step.weight == weight => {
            if let RunPhase::Pausing(clock) = &mut run.phase {
                shift_timer(clock, i64::from(step.pause_seconds) - i64::from(pause_before));
            }
            ControlFlow::Continue(())
        }
        _ => {
            run.phase = RunPhase::Updating;
            ControlFlow::Break(())
        }
    }
}

fn shift_timer(clock: &mut Clock, seconds: i64) {
    match clock {
        Clock::Running { ends_at } => *ends_at += seconds * 1000,
        Clock::Stopped { remaining_millis } => *remaining_millis = (*remaining_millis + seconds * 1000).max(0),
    }
}

/// Continues the catch-up after a failed run, or starts it if a member needs it. Returns whether the catch-up may write
/// assignments.
///
/// `claimed` are the selected members on which the rollout holds its claims.
pub(super) fn sync_catch_up(draft: &mut Draft<'_>, rollout: &Rollout, claimed: &[String]) -> bool {
    let Some(mut campaign) = catch_up_after_failure(&draft.state) else { return false };
    let desired = sync_catch_up_membership(draft, &mut campaign, claimed);
    // Keep a catch-up that has failures even if it has no members left, because the failures of departed members still
    // count against the budget.
    if campaign.members.is_empty() && campaign.run.failures() == 0 {
        draft.state.catch_up = None;
        return false;
    }
    draft.state.catch_up = Some(campaign);
    sync_pipeline(draft, CampaignKind::CatchUp, rollout);
    coverage::set_coverage(draft, CampaignKind::CatchUp, draft.state.accepted_coverage_for(rollout));
    replan::sync_stages(draft, CampaignKind::CatchUp, &desired);
    sync_limits(draft, CampaignKind::CatchUp, rollout);
    if let Some(run) = draft.run_mut(CampaignKind::CatchUp) {
        // The latest run failed, so drift is only reported once a member has converged (rule 22).
        run.strategy.on_drift = OnDrift::Report;
    }
    true
}

/// Adds the members that need the catch-up and removes departed ones. Returns the members in the order of the spec.
///
/// Members that already have an assignment for the run count as started. They got it in the accepted run itself, or
/// after the backup that the store was restored from.
fn sync_catch_up_membership(draft: &Draft<'_>, campaign: &mut Campaign, claimed: &[String]) -> Vec<String> {
    let catch_up_members: BTreeSet<&String> = campaign.members.iter().collect();
    let belongs_in_catch_up =
        |name: &&String| catch_up_members.contains(name) || needs_accepted_revision(draft, &campaign.run, name);
    let desired: Vec<String> = claimed.iter().filter(belongs_in_catch_up).cloned().collect();
    campaign.replan(&desired, |_| true);
    let has_assignment = |name: &&String| {
        let phase = campaign.phase_of(&draft.state.members, name);
        phase.is_assigned() || phase == MemberPhase::Observing
    };
    for name in campaign.unstarted_members().iter().filter(has_assignment).cloned().collect::<Vec<_>>() {
        campaign.mark_started(&name);
    }
    desired
}

/// Returns whether any of the `claimed` members needs the catch-up and is not in it yet. This happens when a member is
/// withdrawn, forgotten and then selected again. The next decision adds it.
pub(super) fn has_catch_up_newcomers<'a>(draft: &Draft<'_>, claimed: impl IntoIterator<Item = &'a String>) -> bool {
    let Some(campaign) = catch_up_after_failure(&draft.state) else { return false };
    let catch_up_members: BTreeSet<&String> = campaign.members.iter().collect();
    claimed
        .into_iter()
        .any(|name| !catch_up_members.contains(name) && needs_accepted_revision(draft, &campaign.run, name))
}

/// Returns whether a member still needs the accepted revision, as far as is known.
///
/// A member that once had the revision keeps its current state, because a rollback may have restored a change made by
/// another field manager. A member with a pending rollback finishes that first. A member that failed at the revision
/// needs a retry. A member that kept the revision of a failed run continues to keep it.
fn needs_accepted_revision(draft: &Draft<'_>, accepted: &Run, name: &str) -> bool {
    let state = &draft.state;
    if state.catch_up_deadline().is_some() && !state.phase_of(name).is_rollback_assigned() {
        return false;
    }
    let (Some(record), Some(latest)) = (state.members.get(name), state.run()) else { return true };
    if record.failed_in == accepted.number || record.phase.has_pending_rollback() {
        return false;
    }
    let had_revision = record.healthy_revision.as_ref() == Some(&accepted.revision);
    match record.phase {
        // The member was withdrawn and is selected again.
        MemberPhase::Withdrawing => true,
        MemberPhase::Skipped => {
            let reported = draft.inputs.report(name);
            reported.is_some_and(|(_, report)| report.outcome == ReportOutcome::Observed)
        }
        MemberPhase::Applying { .. } => record.run < latest.number,
        // An observation repairs no drift, and a member that was only observed gets no rollback.
        MemberPhase::Observing if had_revision => {
            let observed = draft.inputs.report(name).and_then(|(_, report)| report.workload.as_ref());
            observed.is_some_and(|observed| observed.has_deleted_objects)
        }
        _ if had_revision => false,
        // A record that is older than the accepted run means that neither that run nor a later one reached the member.
        MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. } => record.run < accepted.number,
        // Check whether the member ran the revision when it was last observed.
        _ => {
            let runs_revision = |previous: &PreviousState| draft.inputs.runs_revision(accepted, name, &previous.images);
            !record.previous.as_ref().is_some_and(runs_revision)
        }
    }
}
