//! Starts the run that the spec calls for, and keeps track of a revision that waits for its run.

use std::sync::Arc;

use super::draft::Draft;
use super::{advance, reject};
use crate::common::format;
use crate::holds::{may_follow_spec, may_start};
use crate::planning::dependencies::prerequisites;
use crate::planning::next_run::{build_run, next_run};
use crate::{Cause, Effect, EventKind, Inputs, MemberPhase, Rollout, RolloutState, Run};

/// Returns whether the next decision would start a run.
pub(super) fn is_start_due(state: &RolloutState, inputs: &Inputs) -> bool {
    let Ok(rollout) = may_follow_spec(state, inputs) else { return false };
    next_run(state, rollout, inputs).is_some_and(|next| may_start(next, rollout, state, inputs).is_ok())
}

/// Starts the next run, unless a hold prevents that.
pub(super) fn start_next_run(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    let Ok(rollout) = may_follow_spec(&draft.state, inputs) else { return };
    // A stale watch may show the spec from before the run.
    if !inputs.hub_fresh || draft.has_more {
        return;
    }
    reject_if_reverted(draft, rollout);
    track_spec_revision(draft, rollout);
    let Some(next) = next_run(&draft.state, rollout, inputs) else { return };
    let Ok(plan) = may_start(next, rollout, &draft.state, inputs) else { return };
    let run = build_run(next, rollout, &plan, &draft.state, inputs);
    draft.state.plan = Arc::new(plan);
    start_run(draft, run, rollout.generation);
}

/// Rejects the run in progress if the spec has returned to the accepted revision (rule 52).
fn reject_if_reverted(draft: &mut Draft<'_>, rollout: &Rollout) {
    let Some((run, revision)) = draft.state.active_run().zip(rollout.revision()) else { return };
    if !draft.state.is_revert(revision) {
        return;
    }
    let message = format!(
        "Spec reverted to accepted revision {}. Rolling back all clusters that run {} (revision {}) updated.",
        revision.short(),
        run.number,
        run.revision.short()
    );
    reject::reject(draft, run.id, Cause::Revert, "the spec was reverted to the accepted revision");
    draft.emit_event(EventKind::Normal, "RevertStarted", &message);
}

/// Records the queue and the dependencies of the spec's revision, and forgets that another revision was expedited.
fn track_spec_revision(draft: &mut Draft<'_>, rollout: &Rollout) {
    draft.state.header.prerequisites = prerequisites(&draft.state, rollout, draft.inputs);
    draft.state.header.expedited.take_if(|(revision, _)| Some(&*revision) != rollout.revision());
    let queued = draft.state.queued_revision(draft.inputs);
    let replaced = std::mem::replace(&mut draft.state.header.queued, queued.cloned());
    let Some(queued) = queued.filter(|queued| replaced.as_ref() != Some(queued)) else { return };
    let suffix =
        replaced.map(|old| format!(". It replaces revision {}, which never ran.", old.short())).unwrap_or_default();
    let message =
        format!("Revision {} is queued until run {} ends{suffix}", queued.short(), draft.state.header.runs_started);
    draft.emit_event(EventKind::Normal, "RevisionQueued", &message);
}

fn start_run(draft: &mut Draft<'_>, mut run: Run, generation: i64) {
    let id = run.id;
    if let Some((_, user)) = draft.state.header.expedited.take() {
        run.expedited_by = Some(user);
    }
    if draft.state.is_revert(&run.revision) {
        run.effect = Effect::Changed;
    }
    let message = describe_start(&run, &draft.state);
    if run.number == id {
        supersede_active_run(draft, &run);
    }
    draft.emit_event(EventKind::Normal, "RunStarted", &message);
    let state = &mut draft.state;
    state.header.runs_started = run.number;
    state.header.epoch = draft.inputs.recovery.as_ref().map_or(0, |recovery| recovery.epoch);
    state.history.record_start(&run, generation);
    state.runs.retain(|other| other.id != id);
    state.runs.push(run);
    state.prune_runs();
    draft.discard_tally();
    if !advance::start_next_stage(draft, id) && draft.state.accepted_run().is_some_and(|run| run.id == id) {
        advance::mark_succeeded(draft, id);
    }
}

fn describe_start(run: &Run, state: &RolloutState) -> String {
    let revision = run.revision.short();
    let total = format::clusters(state.plan.len());
    let strategy = run.pipeline.strategy_name().map(|name| format!(" with RolloutStrategy {name}")).unwrap_or_default();
    let purpose = match state.find_run(run.id) {
        None => format!("updating {total} to revision {revision}{strategy}"),
        Some(_) if state.is_revert(&run.revision) => format!("confirming accepted revision {revision} on {total}"),
        Some(base) if base.is_accepted() && run.next_stage().is_some() => {
            format!("a stage that accepted revision {revision} has not passed now has clusters")
        }
        Some(base) => format!(
            "revision {revision} continues from run {} with the current stages, steps and analysis{strategy}. Updated clusters are left as they are.",
            base.number
        ),
    };
    format!("Run {} started: {purpose}", run.number)
}

/// Ends the run in progress, and counts the runs that left members behind.
fn supersede_active_run(draft: &mut Draft<'_>, next: &Run) {
    let count = std::mem::take(&mut draft.state.header.superseded_runs);
    let Some(run) = draft.state.active_run() else { return };
    let id = run.id;
    let message = format!(
        "Run {} (revision {}) superseded by run {} (revision {})",
        run.number,
        run.revision.short(),
        next.number,
        next.revision.short()
    );
    let left_behind = draft.state.members_in(run, MemberPhase::is_unassigned);
    let names = format::named_clusters(&left_behind);
    if !left_behind.is_empty() {
        draft.state.header.superseded_runs = count.saturating_add(1);
    }
    if let Some(run) = draft.state.find_run_mut(id) {
        run.supersede(draft.inputs.now);
    }
    draft.emit_event(EventKind::Normal, "Superseded", &message);
    if let Some(warning) = draft.state.starvation_warning() {
        draft.emit_event(EventKind::Warning, "ClustersLeftBehind", &format!("No update reached {names}. {warning}."));
    }
}
