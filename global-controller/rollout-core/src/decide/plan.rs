//! Syncs the plan and the live runs with the spec and the fleet (rules 7, 21, 24 and 55).

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::{IfMissing, ReportOutcome};

use super::draft::Draft;
use super::{advance, claims, failures, inherit};
use crate::common::{MemberName, RunId, format};
use crate::model::{
    ClusterContent, EventKind, Inputs, MemberPhase, MemberRecord, Rollout, RolloutState, Run, RunPhase, UpdateStatus,
};
use crate::planning::dependencies::run_prerequisites;
use crate::planning::removal::{assess_removal, count_moving_objects};
use crate::planning::selection::select_members_for;
use crate::planning::stages::{admit, count_members};
use crate::planning::strategy::{coverage_after, protect_stages};
use crate::planning::untested::is_evidence;
use crate::progress::reports::{MemberProblem, current_report, member_problem};

/// Syncs the plan, which was `before` at the start of the decision. Returns whether it stays current until the spec, a
/// policy, a claim or a member's labels change.
pub(super) fn sync_plan(draft: &mut Draft<'_>, rollout: &Rollout, before: &Arc<Vec<MemberName>>) -> bool {
    let inputs = draft.inputs;
    let Some(latest) = draft.state.run() else { return false };
    let selected = select_members_for(&latest.pipeline, rollout, &inputs.members).members;
    let contested = claims::acquire_claims(draft, rollout, &selected);
    let skips_members = rollout.payload.as_ref().is_some_and(|payload| payload.content.if_missing() == IfMissing::Skip);
    let skipped = sync_skips(draft, skips_members);
    let state = &draft.state;
    let mut plan = selected.clone();
    plan.retain(|name| !contested.contains(name) && state.phase_of(name) != MemberPhase::Skipped);
    // With `ifMissing: Skip`, a report alone can change the plan. A conflict also keeps the decisions from being
    // incremental.
    let is_stable = !skips_members && state.header.contested_with.is_empty();
    draft.state.plan = if plan == **before { Arc::clone(before) } else { Arc::new(plan) };
    failures::follow_clusters(draft);
    draft.discard_tally();

    let admitted_counts: Vec<_> = draft.state.active_runs().map(|run| (run.id, run.admitted.len())).collect();
    let mut ids = draft.live_run_ids();
    // The latest run follows the spec even if it was rejected, because its settings govern the rollback.
    ids.extend(draft.state.run().map(|run| run.id).filter(|id| !ids.contains(id)));
    for id in ids {
        draft.update_run(id, |run, state| {
            run.follow_settings(rollout);
            run.prerequisites = run_prerequisites(run, state, rollout, inputs);
            count_members(run, &state.plan, state, inputs);
            if run.evaluates_members() {
                sync_policies(run, state, inputs);
                run.coverage = coverage_after(run, before, &selected, rollout, state, inputs);
            }
        });
    }
    for (id, admitted_before) in admitted_counts {
        advance::restart_for_untested_content(draft, id);
        refill_step(draft, id, admitted_before, !skipped.is_empty());
    }
    report_skips(draft, &skipped);
    inherit::inherit_previous_states(draft);
    let has_dropped_objects = claims::holds_claim_on_dropped_object(draft, rollout);
    is_stable && !has_dropped_objects
}

/// Records what the runs would delete. That depends on other rollouts and on the earlier runs (rule 20).
pub(super) fn sync_removals(draft: &mut Draft<'_>) {
    for id in draft.active_run_ids() {
        let Draft { state, inputs, .. } = &*draft;
        let Some(run) = state.find_run(id) else { continue };
        let removal = assess_removal(run, &state.plan, state, inputs);
        let moving_objects = count_moving_objects(inputs);
        if removal != run.removal || moving_objects != run.moving_objects {
            draft.needs_replan |= removal != run.removal;
            draft.update_run(id, |run, _| (run.removal, run.moving_objects) = (removal, moving_objects));
        }
    }
}

/// Applies what the policies demand of a run's stages.
fn sync_policies(run: &mut Run, state: &RolloutState, inputs: &Inputs) {
    // A fallback from v3 to v2 prunes the objects that v3 added, so the policies for the namespaces of v3 apply too.
    if let Some(latest) = state.run().filter(|latest| latest.id != run.id && run.is_finished()) {
        let rejected = state.runs.iter().filter(|other| other.is_rolled_back() && other.has_assigned());
        run.previous_namespaces = rejected.flat_map(Run::affected_namespaces).map(str::to_owned).collect();
        run.previous_namespaces.extend(latest.previous_namespaces.iter().cloned());
    }
    // The pipeline of a run is fixed. If a policy now demands an approval that it lacks, a successor must take over.
    if !protect_stages(run, &state.plan, state, inputs).is_empty() {
        run.coverage = None;
    }
    if run.expedited_by.is_some() && run.is_progressing() {
        // One member whose policy lacks `allowExpedite` keeps the pauses of its whole stage (rule 59).
        let excluded = state.plan.iter().filter(|name| !inputs.is_expedited(run, name));
        let stages: BTreeSet<usize> =
            excluded.map(|name| inputs.stage_of(run, name, state.members.get(name))).collect();
        for (index, stage) in run.stages.iter_mut().enumerate() {
            stage.is_expedited = !stages.contains(&index);
        }
        // A pause or soak that is under way ends at once.
        if run.stage().is_expedited && run.phase.clock().is_some() {
            run.phase = RunPhase::Updating;
        }
    }
}

/// Skips the members that were observed to lack the workload, and returns them. Plans again those that now have it.
fn sync_skips(draft: &mut Draft<'_>, skips_members: bool) -> Vec<MemberProblem> {
    let inputs = draft.inputs;
    let mut changes = Vec::new();
    for (name, record) in draft.state.members.iter() {
        let run = draft.state.live_runs().find(|run| run.id == record.run);
        if record.phase == MemberPhase::Skipped {
            let has_workload = inputs.report(name).is_some_and(|(_, report)| report.outcome == ReportOutcome::Observed);
            if has_workload || !skips_members {
                changes.push((name.clone(), if run.is_some() { MemberPhase::Observing } else { MemberPhase::Planned }));
            }
        } else if let Some(run) = run
            && skips_members
            && can_skip(run, name, record, inputs)
        {
            changes.push((name.clone(), MemberPhase::Skipped));
        }
    }
    let mut skipped = Vec::new();
    for (name, phase) in changes {
        if !draft.reserve_member(&name) {
            break;
        }
        let Some(record) = draft.record_mut(&name) else { continue };
        record.phase = phase;
        if phase != MemberPhase::Skipped {
            continue;
        }
        let report = inputs.report(&name).map(|(_, report)| report);
        // A workload that only lacks a container still runs its revision, which can be rejected.
        if report.is_none_or(|report| report.workload.is_none()) {
            record.content = ClusterContent::Untouched;
            record.forget_previous();
        }
        skipped.push(member_problem(&name, report));
    }
    skipped
}

/// Returns whether a member was observed to lack the workload, and can leave the plan.
fn can_skip(run: &Run, name: &MemberName, record: &MemberRecord, inputs: &Inputs) -> bool {
    // A member that was already updated may need a rollback, so the run waits for it instead.
    let is_updated = record.updated() != UpdateStatus::No && record.inherited().is_none();
    if record.phase != MemberPhase::Observing || is_updated {
        return false;
    }
    let reported = current_report(run, name, record.phase, inputs);
    reported.is_some_and(|(_, report)| report.outcome == ReportOutcome::WorkloadMissing)
}

/// Admits the first members of a stage that has become free, or replaces those that the current step has lost. It had
/// `admitted` members before.
fn refill_step(draft: &mut Draft<'_>, id: RunId, admitted: usize, has_skipped: bool) {
    let inputs = draft.inputs;
    // Step 0 is the `approvalBefore`, which admits no member.
    if draft.state.find_run(id).is_none_or(|run| run.step_number() == 0) {
        return;
    }
    draft.update_run(id, |run, state| {
        // If the canary lacks the workload and is skipped, the next member takes its place. The step does not grow.
        if has_skipped && run.phase == RunPhase::Updating {
            admit(run, run.step_size().min(admitted), &state.plan, state, inputs);
        }
    });
    replace_lost_evidence(draft, id);
}

fn report_skips(draft: &mut Draft<'_>, skipped: &[MemberProblem]) {
    if !skipped.is_empty() {
        let reports: Vec<String> = skipped.iter().map(MemberProblem::format_with_report).collect();
        let message = format!(
            "Skipped {} because the workload is missing (ifMissing is Skip): {}. The plan now has {}.",
            format::clusters(skipped.len()),
            format::list_bounded(&reports, format::MAX_PROBLEMS),
            format::clusters(draft.state.plan.len())
        );
        draft.emit_event(EventKind::Normal, "MemberSkipped", &message);
    }
}

/// Repeats the step with the next members if all its members have left or failed, because their evidence says nothing
/// about the others. A recovered run has forgotten its members, and admits them again.
fn replace_lost_evidence(draft: &mut Draft<'_>, id: RunId) {
    let inputs = draft.inputs;
    let state = &draft.state;
    let Some(run) = state.find_run(id) else { return };
    // This also holds if no member is admitted.
    let have_all_failed = run.admitted.iter().all(|name| {
        state.members.get(name).is_some_and(|record| record.failed_in == Some(id)) || state.has_failed_before(run, name)
    });
    // The failures of a recovered run are judged once its hold ends.
    let is_unjudged = state.header.rebuilt_at.is_some() && !run.admitted.is_empty();
    if !have_all_failed || is_unjudged || run.retry_requested_at.is_some() || draft.has_more {
        return;
    }
    let in_stage =
        state.plan.iter().filter(|name| inputs.stage_of(run, name, state.members.get(*name)) == run.stage_index);
    // After a store loss, a member that has not uploaded its assignment yet may have the revision.
    let has_evidence = in_stage
        .filter(|name| is_evidence(run, name, state, inputs))
        .any(|name| state.phase_in(run, name).is_assigned() || !inputs.has_uploaded(name));
    let min_members = run.admitted.len() + 1;
    draft.update_run(id, |run, _| {
        run.phase = RunPhase::Updating;
        // The last step would update all members at once, so the stage repeats its steps instead.
        if run.is_past_steps() && !has_evidence {
            // This is the first step after the `approvalBefore`, which is not asked for again.
            run.step = usize::from(run.stage_spec().has_approval_before());
        }
    });
    advance::start_step(draft, id, min_members);
}
