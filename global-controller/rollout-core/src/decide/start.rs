//! Starts the run that the spec calls for, and keeps track of a revision that waits for its run.

use std::sync::Arc;

use crds::Reason;

use super::build_run::build_run;
use super::draft::Draft;
use super::{advance, no_op, reject, run_facts};
use crate::common::{RunId, format};
use crate::holds::{may_follow_spec, may_start};
use crate::model::{Cause, Effect, EventKind, Inputs, MemberPhase, RevisionEvent, Rollout, RolloutState, Run};
use crate::planning::dependencies::prerequisites;
use crate::planning::image_holds::hold_for_rolled_back_image;
use crate::planning::next_run::{find_revert, next_run, queued_revision, run_ahead_of_queue, starvation_warning};
use crate::planning::promotion::MAX_ACTIVE_RUNS;
use crate::planning::untested::describe_untested;

/// Returns whether the next decision would start a run or change the queue.
pub(super) fn is_start_due(state: &RolloutState, inputs: &Inputs) -> bool {
    let Ok(rollout) = may_follow_spec(state, inputs) else { return false };
    // If a cluster leaves and its stage becomes empty, the run ahead of the queue can no longer finish.
    if inputs.hub_fresh && state.header.queued.as_ref() != queued_revision(state, inputs) {
        return true;
    }
    next_run(state, rollout, inputs).is_some_and(|next| may_start(next, rollout, state, inputs).is_ok())
}

/// Starts the next run, unless a hold prevents that.
pub(super) fn start_next_run(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    let Ok(rollout) = may_follow_spec(&draft.state, inputs) else { return };
    // If the run for v3 has started, a stale watch may still show v2. That must not count as a revert to v2.
    if !inputs.hub_fresh || draft.has_more {
        return;
    }
    reject_if_reverted(draft, rollout);
    // A queued revision is not held yet. Otherwise, resuming the run ahead of it would allow its images unnoticed.
    if let Some(payload) = &rollout.payload
        && run_ahead_of_queue(&draft.state, inputs).is_none()
    {
        hold_for_rolled_back_image(&mut draft.state, payload);
    }
    track_spec_revision(draft, rollout);
    let Some(next) = next_run(&draft.state, rollout, inputs) else { return };
    let Ok(plan) = may_start(next, rollout, &draft.state, inputs) else { return };
    let run = build_run(next, rollout, &plan, &draft.state, inputs);
    draft.state.plan = Arc::new(plan);
    start_run(draft, run, rollout);
}

/// Rejects the later runs in progress if the spec has returned to the revision of a live run (rule 52).
fn reject_if_reverted(draft: &mut Draft<'_>, rollout: &Rollout) {
    let Some((target, later)) = rollout.revision().and_then(|revision| find_revert(&draft.state, revision)) else {
        return;
    };
    let kind = if target.is_accepted() { "accepted" } else { "earlier" };
    let later: Vec<(RunId, String)> = later
        .into_iter()
        .map(|run| {
            let message = format!(
                "Spec reverted to {kind} revision {}. Rolling back all clusters that run {} (revision {}) updated.",
                target.revision.short(),
                run.number,
                run.revision.short()
            );
            (run.id, message)
        })
        .collect();
    for (id, message) in later {
        reject::reject(draft, id, Cause::Revert, &format!("the spec was reverted to the {kind} revision"));
        draft.emit_run_event(id, EventKind::Normal, "RevertStarted", &message);
    }
}

/// Records the queue and the dependencies of the spec's revision, and forgets that another revision was expedited.
fn track_spec_revision(draft: &mut Draft<'_>, rollout: &Rollout) {
    draft.state.header.prerequisites = prerequisites(&draft.state, rollout, draft.inputs);
    draft.state.header.expedited.take_if(|(revision, _)| Some(&*revision) != rollout.revision());
    let queued = queued_revision(&draft.state, draft.inputs);
    let replaced = std::mem::replace(&mut draft.state.header.queued, queued.cloned());
    let Some(queued) = queued.filter(|queued| replaced.as_ref() != Some(queued)) else { return };
    let suffix =
        replaced.map(|old| format!(". It replaces revision {}, which never ran.", old.short())).unwrap_or_default();
    let message =
        format!("Revision {} is queued until run {} ends{suffix}", queued.short(), draft.state.header.runs_started);
    draft.emit_event(EventKind::Normal, "RevisionQueued", &message);
}

/// Stores a new run or a successor, and enters its first stage.
fn start_run(draft: &mut Draft<'_>, mut run: Run, rollout: &Rollout) {
    let id = run.id;
    if let Some((_, user)) = draft.state.header.expedited.take() {
        run.expedited_by = Some(user);
    }
    // A revert from v2 to v1 has changed the fleet, even if the members only confirm v1 after their rollback.
    if draft.state.is_revert(&run.revision) {
        run.effect = Effect::Changed;
    }
    run.no_op_check = no_op::initial_check(&run, &draft.state, draft.inputs);
    let message = describe_start(&run, &draft.state, draft.inputs);
    if !run.is_successor() {
        supersede_active_runs(draft, &run, rollout);
    }
    let state = &mut draft.state;
    state.header.runs_started = run.number;
    state.header.epoch = draft.inputs.recovery.as_ref().map_or(0, |recovery| recovery.epoch);
    state.header.labels.clone_from(&draft.inputs.hub.labels);
    let facts = run_facts::initial_facts(&run, state);
    state.history.record_start(&run, rollout.generation, Some(facts));
    let revision = run.revision.clone();
    state.runs.retain(|other| other.id != id);
    state.runs.push(run);
    state.record_event(&revision, RevisionEvent::RunStarted);
    state.prune_runs();
    draft.discard_tally();
    draft.emit_run_event(id, EventKind::Normal, Reason::RunStarted, &message);
    // A successor of the accepted run succeeds at once if no stage is left to pass (rule 52).
    if !advance::start_next_stage(draft, id) && draft.state.accepted_run().is_some_and(|run| run.id == id) {
        advance::mark_succeeded(draft, id);
    }
}

/// Returns the message of the Event `RunStarted`. `state` does not have the run yet.
fn describe_start(run: &Run, state: &RolloutState, inputs: &Inputs) -> String {
    let revision = run.revision.short();
    let total = format::clusters(state.plan.len());
    let strategy = run.pipeline.strategy_name().map(|name| format!(" with RolloutStrategy {name}")).unwrap_or_default();
    let purpose = match state.find_run(run.id) {
        None => format!("updating {total} to revision {revision}{strategy}"),
        Some(_) if state.is_revert(&run.revision) => format!("confirming accepted revision {revision} on {total}"),
        Some(base) if base.is_accepted() && run.next_stage().is_some() => {
            let repeated = run.next_stage().filter(|index| run.stage_at(*index).has_succeeded());
            let cause = repeated.and_then(|index| describe_untested(run, index, state, inputs));
            cause
                .unwrap_or_else(|| format!("a stage that accepted revision {revision} has not passed now has clusters"))
        }
        Some(base) => format!(
            "revision {revision} continues from run {} with the current stages, steps and analysis{strategy}. Updated clusters are left as they are.",
            base.number
        ),
    };
    format!("Run {} started: {purpose}", run.number)
}

/// Ends the runs in progress that do not continue in a pipeline, and counts the runs that left members behind.
fn supersede_active_runs(draft: &mut Draft<'_>, next: &Run, rollout: &Rollout) {
    // The count is of consecutive runs, so a start that supersedes no run resets it (rule 56).
    let count = std::mem::take(&mut draft.state.header.superseded_runs);
    let mut ended: Vec<&Run> = draft.state.active_runs().filter(|run| !run.is_pipelined(rollout)).collect();
    // If a run starts although the pipeline is full, it takes the place of the newest one.
    if ended.is_empty() && draft.state.active_runs().count() >= MAX_ACTIVE_RUNS {
        ended.extend(draft.state.active_runs().next_back());
    }
    let Some(run) = ended.last() else { return };
    let left_behind = draft.state.members_in(run, MemberPhase::is_unassigned);
    let names = format::named_clusters(&left_behind);
    let count = if left_behind.is_empty() { 0 } else { count.saturating_add(1) };
    for id in ended.iter().map(|run| run.id).collect::<Vec<_>>() {
        advance::supersede(draft, id, next);
    }
    draft.state.header.superseded_runs = count;
    if let Some(warning) = starvation_warning(&draft.state) {
        draft.emit_event(EventKind::Warning, "ClustersLeftBehind", &format!("No update reached {names}. {warning}."));
    }
}
