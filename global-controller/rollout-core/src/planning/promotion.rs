//! Decides which run has a stage when several are in progress (`onNewRevision: Pipeline`, rule 79).
//!
//! A run *occupies* its stage from the time it admits a member there until it has passed. Until then it waits at the entry. Each
//! stage keeps only its oldest and its newest run.

use super::strategy::needs_restart;
use crate::common::RunId;
use crate::model::{Inputs, RolloutState, Run};

/// The maximum number of runs in progress. Each has a copy of its payload and its pipeline. A further revision is queued.
pub(crate) const MAX_ACTIVE_RUNS: usize = 8;

/// Returns whether it is worth waiting for a run before `next` starts. What would let the run continue usually arrives together
/// with a new payload.
pub(crate) fn can_finish(state: &RolloutState, run: &Run, next: &crds::Revision, inputs: &Inputs) -> bool {
    // If v2 waits for `resume` after a rollback and v3 does not, v3 is the new payload that ends the hold (rule 57).
    let is_replaced =
        state.header.revisions.held_by(&run.revision).is_some() && state.header.revisions.held_by(next).is_none();
    // If v2 would delete all workloads by mistake, v3 is likely its correction (rule 20).
    let cannot_start = !run.has_assigned() && (run.empty_stage().is_some() || run.removal.is_unconfirmed());
    let must_restart =
        || inputs.desired.rollout().is_some_and(|rollout| needs_restart(run, rollout, &state.plan, state, inputs));
    !is_replaced && !run.gating.awaits_fix && !state.is_lost(run) && !cannot_start && !must_restart()
}

/// Returns the earlier runs in progress that a run has caught up with, oldest first, each with the index of its stage
/// in `run`. A stage that `run` does not know counts as its first.
fn runs_caught_by<'a>(state: &'a RolloutState, run: &'a Run) -> impl Iterator<Item = (&'a Run, usize)> {
    state.active_runs().filter(|other| other.id < run.id).filter_map(|other| {
        let index = run.stages.iter().position(|stage| stage.name == *other.stage_name()).unwrap_or(0);
        (index <= run.stage_index).then_some((other, index))
    })
}

/// Returns the earlier run that keeps a run from entering its stage. An expedited run overtakes it.
pub(crate) fn find_occupant<'a>(state: &'a RolloutState, run: &'a Run, inputs: &Inputs) -> Option<&'a Run> {
    if run.stage().is_expedited {
        return None;
    }
    let caught = runs_caught_by(state, run).map(|(other, _)| other).filter(|other| !other.admitted.is_empty());
    // If v2 is in prod and retries a cluster of dev, v3 must not take that cluster before v2 has its verdict (rule 93).
    let retrying = state.active_runs().filter(|other| other.id < run.id && has_open_retry(state, other, run, inputs));
    caught.chain(retrying).find(|other| can_finish(state, other, &run.revision, inputs))
}

/// Returns whether a member of the stage that `later` is in has failed once in `run`, and has yet to pass.
fn has_open_retry(state: &RolloutState, run: &Run, later: &Run, inputs: &Inputs) -> bool {
    state.members.iter().any(|(name, record)| {
        run.attempt_of(record).is_being_retried()
            && inputs.is_available(name)
            && inputs.stage_of(later, name, None) == later.stage_index
    })
}

/// Returns an earlier run that can no longer continue, and the run that replaces it.
pub(crate) fn find_replaced_run(state: &RolloutState, inputs: &Inputs) -> Option<(RunId, RunId)> {
    let latest = state.run()?;
    if let Some(lost) = state.active_runs().find(|run| run.id < latest.id && state.is_lost(run)) {
        return Some((lost.id, latest.id));
    }
    for run in state.active_runs().filter(|run| !state.is_held(run)) {
        let is_blocked = find_occupant(state, run, inputs).is_some();
        for (position, (other, index)) in runs_caught_by(state, run).enumerate() {
            // If v2 awaits approval for a stage and v3 reaches the same stage, v2 can still be approved. Otherwise,
            // frequent releases would replace each run before its approver could act.
            let is_on_offer = position == 0 && index == run.stage_index && run.admitted.is_empty();
            // A run can take the stage of one that has lost its payload, which may then get it back.
            let is_displaced = !run.admitted.is_empty() && other.stage_name() == run.stage_name();
            let is_occupant = is_blocked && !other.admitted.is_empty() && !is_displaced;
            let may_continue = (is_on_offer || is_occupant) && can_finish(state, other, &run.revision, inputs);
            if !may_continue {
                return Some((other.id, run.id));
            }
        }
    }
    None
}
