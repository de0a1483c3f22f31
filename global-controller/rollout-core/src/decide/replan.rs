//! Adapts the plan of a run to members that join, leave or move to another stage (rules 24, 35 and 55).

use std::collections::BTreeSet;

use super::draft::Draft;
use super::{skip, stages, start};
use crate::model::campaign::CampaignKind;
use crate::{MemberPhase, Payload, Rollout, RunPhase, StageProgress};

/// Adds and removes members. If all updated members of the stage have left, the step restarts with the next members in
/// order, because evidence from the departed members says nothing about the others.
pub(super) fn sync_membership(draft: &mut Draft<'_>, rollout: &Rollout, desired: &[String]) {
    let (Some(run), inputs) = (draft.state.run().cloned(), draft.inputs) else { return };
    let started_before = if run.restoring { draft.state.started_members().len() } else { run.stage().started };
    let may_join = |name: &str| run.accepts_members(inputs.stage_of(&run, name, None));
    let skip::SelectedMembers { members, skipped } = skip::apply_skips(draft, rollout, desired, may_join);
    let mut members = with_pending_leavers(draft, &members);
    reset_returning_members(draft, &mut members);
    replan(draft, &members, may_join);
    let state = &draft.state;
    let in_step = |name: &&String| run.restoring || state.stage_of(name, inputs) == run.stage().name;
    let started: Vec<&String> = state.started_members().iter().filter(in_step).collect();
    let evidence_lost = (started.is_empty() || started.len() < started_before)
        && started.iter().all(|name| state.phase_of(name).is_rollback_assigned());
    if !evidence_lost || !run.is_progressing() || run.step_number() == 0 {
        return skip::refill_wave(draft, started_before, &skipped);
    }
    let min_members = started.len() + 1;
    restart_step(draft, rollout);
    replan(draft, &members, |_| true);
    skip::refill_wave(draft, 0, &skipped);
    stages::start_step_with_min_members(draft, min_members);
    // The run may now be at a step that skipped members can join.
    draft.has_more |= skip::can_skipped_member_join(draft, desired);
}

fn replan(draft: &mut Draft<'_>, members: &[String], may_join: impl Fn(&str) -> bool) {
    if let Some(latest) = &mut draft.state.latest {
        latest.replan(members, may_join);
    }
    sync_stages(draft, CampaignKind::Latest, members);
}

/// Prepares to repeat the current step. After the last step, that would update all members at once, so the stage
/// repeats its steps instead.
fn restart_step(draft: &mut Draft<'_>, rollout: &Rollout) {
    let inputs = draft.inputs;
    let Some(run) = draft.active_run_mut() else { return };
    run.phase = RunPhase::Updating;
    if run.restoring {
        // No member that ran the revision before is left, so the others need the steps.
        let payload = Payload { revision: run.revision.clone(), content: run.payload.clone() };
        let previous_namespaces = std::mem::take(&mut run.previous_namespaces);
        *run = start::new_run(run.number, rollout, &payload, &inputs.gates, run.started_at);
        run.previous_namespaces = previous_namespaces;
    } else if run.is_past_steps() || run.step == 0 {
        let was_approved = run.strategy.has_approval_before();
        run.enter_stage(run.stage_index);
        run.step = usize::from(was_approved && run.strategy.has_approval_before());
    }
    draft.clear_tallies();
}

/// Recounts the stages of a campaign whose plan is `members`, and makes its started waves agree with them.
pub(super) fn sync_stages(draft: &mut Draft<'_>, kind: CampaignKind, members: &[String]) {
    let (inputs, passed) = (draft.inputs, draft.state.header.accepted_stages.clone());
    let Some((campaign, records)) = draft.campaign_mut(kind) else { return };
    let before = campaign.run.stages.clone();
    campaign.count_stages(records, inputs);
    if campaign.run.phase == RunPhase::Succeeded || campaign.run.is_restoring() {
        campaign.run.open_accepted_stages(&passed);
    }
    if !campaign.run.is_failed_or_aborted() && !campaign.run.is_restoring() && before.len() > 1 {
        unstart_moved_members(draft, kind, &before, members);
        start_catch_up_in_run(draft);
    }
}

/// Removes members from the started waves that have moved to a stage that the run has not reached, or beyond the step
/// of the current one. `before` are the stages as of the last decision.
fn unstart_moved_members(draft: &mut Draft<'_>, kind: CampaignKind, before: &[StageProgress], members: &[String]) {
    let (Some(campaign), inputs) = (draft.state.campaign(kind).cloned(), draft.inputs) else { return };
    let run = &campaign.run;
    let is_current = |index: usize| run.is_progressing() && index == run.stage_index;
    let allowed = before.get(run.stage_index).map_or(0, |stage| stage.started);
    let (mut surplus, mut moved) = (run.stage().started.saturating_sub(allowed), BTreeSet::new());
    for name in campaign.started_members().iter().rev() {
        let index = inputs.stage_of(run, name, draft.state.members.get(name));
        let phase = campaign.phase_of(&draft.state.members, name);
        let is_allowed = run.stage_at(index).has_succeeded() || (is_current(index) && surplus == 0);
        if is_allowed || phase.is_assigned() || phase.is_rollback_assigned() {
            continue;
        }
        if phase == MemberPhase::Observing {
            if !draft.reserve_member(name) {
                continue;
            }
            draft.update_record(kind, name, |record| record.phase = MemberPhase::Planned);
        }
        surplus -= usize::from(is_current(index));
        moved.insert(name);
    }
    let is_incomplete = draft.has_more && surplus > 0 && run.is_progressing();
    let Some((campaign, records)) = draft.campaign_mut(kind).filter(|_| is_incomplete || !moved.is_empty()) else {
        return;
    };
    let started: Vec<String> =
        campaign.started_members().iter().filter(|name| !moved.contains(name)).cloned().collect();
    let planned = std::sync::Arc::clone(&campaign.members);
    let planned: BTreeSet<&str> = planned.iter().map(String::as_str).collect();
    campaign.set_plan(started, campaign.wave_end - moved.len());
    campaign.replan(members, |name| planned.contains(name));
    // The moved members must not raise the limits of their new stages.
    for (stage, old) in campaign.run.stages.iter_mut().zip(before) {
        (stage.concurrency_limit, stage.failure_limit) = (old.concurrency_limit, old.failure_limit);
    }
    campaign.count_stages(records, inputs);
    if let Some(stage) = campaign.run.stages.get_mut(campaign.run.stage_index).filter(|_| is_incomplete) {
        // The next decision removes the rest.
        stage.started = allowed;
    }
}

/// Starts the members that joined a stage after it had succeeded, while a later stage is in progress.
///
/// An unreachable member waits, so that it does not hold the run. An extending run leaves the members that already have
/// the revision alone until it has succeeded.
fn start_catch_up_in_run(draft: &mut Draft<'_>) {
    let (Some(run), inputs) = (draft.active_run().filter(|_| !draft.has_more).cloned(), draft.inputs) else { return };
    let Some((latest, records)) = draft.campaign_mut(CampaignKind::Latest) else { return };
    let has_revision =
        |name: &str| records.get(name).is_some_and(|record| record.healthy_revision.as_ref() == Some(&run.revision));
    let is_next = |name: &str, index| {
        run.stage_at(index).has_succeeded() && inputs.is_reachable(name) && !(run.extending && has_revision(name))
    };
    let count = latest.start_members(usize::MAX, is_next, records, inputs);
    stages::record_catch_up(draft, CampaignKind::Latest, count);
}

/// Returns the desired members, followed by departed members whose withdrawal must wait for a later decision.
///
/// Those members keep their position until then. Otherwise a member that rejoined in between would be outside the
/// started waves while still holding an assignment from an earlier wave.
fn with_pending_leavers(draft: &mut Draft<'_>, desired: &[String]) -> Vec<String> {
    let remaining: BTreeSet<&str> = desired.iter().map(String::as_str).collect();
    let has_assignment =
        |name: &String| !matches!(draft.state.phase_of(name), MemberPhase::Planned | MemberPhase::Withdrawing);
    let is_leaving = |name: &&String| !remaining.contains(name.as_str()) && has_assignment(name);
    let leavers: Vec<String> = draft.state.started_members().iter().filter(is_leaving).cloned().collect();
    let pending = leavers.into_iter().filter(|name| must_stay_in_plan(draft, name) || !draft.reserve_member(name));
    desired.iter().cloned().chain(pending).collect()
}

/// Returns whether a member stays in the plan if it is deselected, until the analysis of a policy has ended (rule 76).
pub(super) fn must_stay_in_plan(draft: &Draft<'_>, name: &str) -> bool {
    let is_unverified = draft
        .state
        .members
        .get(name)
        .is_some_and(|record| record.is_unverified() && !draft.inputs.is_undeliverable(&draft.state, name, record));
    is_unverified && draft.state.phase_of(name).is_assigned() && draft.inputs.has_agent(name)
}

/// Makes members that left, kept their assignment and are selected again wait for a wave. Those that do not fit in this
/// decision are removed from `members`.
fn reset_returning_members(draft: &mut Draft<'_>, members: &mut Vec<String>) {
    let planned: BTreeSet<&String> = draft.state.planned_members().iter().collect();
    let has_assignment = |name: &str| {
        let phase = draft.state.phase_of(name);
        phase.is_assigned() || phase == MemberPhase::Observing || draft.state.was_canceled(name)
    };
    let returning = members.iter().filter(|name| !planned.contains(name) && has_assignment(name));
    for name in returning.cloned().collect::<Vec<_>>() {
        if draft.reserve_member(&name) {
            draft.update_record(CampaignKind::Latest, &name, |record| record.phase = MemberPhase::Planned);
        } else {
            members.retain(|member| *member != name);
        }
    }
}

/// Returns the members that are in the plan only because of [`must_stay_in_plan`].
pub(super) fn retained_leavers(draft: &Draft<'_>, selected: &[String]) -> Vec<String> {
    if !draft.state.header.verifying {
        return Vec::new();
    }
    let selected: BTreeSet<&String> = selected.iter().collect();
    let leavers = draft.state.started_members().iter().filter(|name| !selected.contains(name));
    leavers.filter(|name| must_stay_in_plan(draft, name)).cloned().collect()
}
