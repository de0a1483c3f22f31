//! Determines which run the spec calls for (rules 1, 52, 55 and 56).

use crds::{OnNewRevision, Revision};

use super::dependencies::dependency_wait;
use super::image_holds::find_blocking_image;
use super::promotion::{MAX_ACTIVE_RUNS, can_finish};
use super::strategy::needs_restart;
use crate::model::{Inputs, Payload, Rollout, RolloutState, Run};

/// The number of consecutive superseded runs from which a rollout warns. Two are common while a user fixes a mistake.
const SUPERSEDED_RUNS_WARNING: u32 = 3;

/// A run that has yet to start.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NextRun<'a> {
    /// The first run of the spec's revision.
    New(&'a Payload),
    /// The successor of this run, with the pipeline of the spec.
    Successor(&'a Run),
}

impl NextRun<'_> {
    pub fn payload(&self) -> &crds::Payload {
        match self {
            Self::New(payload) => &payload.content,
            Self::Successor(run) => &run.payload,
        }
    }

    pub fn revision(&self) -> &Revision {
        match self {
            Self::New(payload) => &payload.revision,
            Self::Successor(run) => &run.revision,
        }
    }
}

/// Returns the payload of the spec. Before the first run, an empty one has nothing to delete, and counts as none (rule 3).
pub(crate) fn payload_to_run<'a>(state: &RolloutState, rollout: &'a Rollout) -> Option<&'a Payload> {
    rollout.payload.as_ref().filter(|payload| !payload.content.is_empty() || state.run().is_some())
}

/// Returns the run that the spec calls for, unless that is the latest run or is queued behind it.
pub(crate) fn next_run<'a>(state: &'a RolloutState, rollout: &'a Rollout, inputs: &Inputs) -> Option<NextRun<'a>> {
    let payload = payload_to_run(state, rollout)?;
    if run_ahead_of_queue(state, inputs).is_some() {
        return None;
    }
    match state.live_runs().find(|run| run.revision == payload.revision) {
        Some(run) => needs_successor(run, rollout, state, inputs).then_some(NextRun::Successor(run)),
        None => Some(NextRun::New(payload)),
    }
}

/// Returns whether the live run of the spec's revision must continue under a new number (rule 1).
fn needs_successor(run: &Run, rollout: &Rollout, state: &RolloutState, inputs: &Inputs) -> bool {
    let is_retried = run.retry_requested_at.is_some();
    // The spec has returned to v2 after v3 started (rule 52), or its pipeline was edited.
    if run.number < state.header.runs_started || run.pipeline.hash != rollout.pipeline.hash {
        return true;
    }
    // A further stage of the accepted revision has failed. Only a user starts it again (rule 55).
    if run.is_rolled_back() {
        return is_retried;
    }
    if needs_restart(run, rollout, &state.plan, state, inputs) {
        return true;
    }
    // Editing a template affects no run, unless a user asks for that or the template keeps the run from its first change.
    let is_stuck = run.is_progressing() && !run.has_assigned() && state.header.held_for.is_some();
    let has_newer_templates = rollout.has_newer_templates(&run.pipeline);
    if has_newer_templates && (is_retried || is_stuck) {
        return true;
    }
    if run.is_progressing() || run.is_catch_up_held() {
        return false;
    }
    // The accepted revision must go through a stage that it has not passed, or that has untested content.
    if run.next_stage().is_some() {
        return true;
    }
    // If the strategy has gained a stage since v2 succeeded, its members need a run through it (rule 70).
    let awaits_new_stage =
        |name| state.phase_in(run, name).is_unassigned() && !run.is_open(inputs.stage_in_spec(rollout, name));
    has_newer_templates && state.plan.iter().any(awaits_new_stage)
}

/// Returns the live run of a revision, and the later runs in progress, which a spec with that revision rejects (rule 52).
pub(crate) fn find_revert<'a>(state: &'a RolloutState, revision: &Revision) -> Option<(&'a Run, Vec<&'a Run>)> {
    let target = state.live_runs().find(|run| run.revision == *revision)?;
    Some((target, state.active_runs().filter(|run| run.id > target.id).collect()))
}

/// Returns the run that the spec's revision is queued behind, if any (rule 56).
pub(crate) fn run_ahead_of_queue<'a>(state: &'a RolloutState, inputs: &Inputs) -> Option<&'a Run> {
    let rollout = inputs.desired.rollout()?;
    let revision = rollout.revision()?;
    // A revision that is already in progress is not queued, and neither is a revert to the accepted one.
    if state.live_runs().any(|run| run.revision == *revision) {
        return None;
    }
    let run = state.active_runs().next_back()?;
    // A revision that would only go on hold must not stop a hotfix, or be released by a `resume` for it (rule 57).
    if state.header.revisions.held_by(revision).is_none()
        && find_blocking_image(state, rollout.payload.as_ref()?).is_some()
    {
        return can_finish(state, run, revision, inputs).then_some(run);
    }
    let must_wait = match run.on_new_revision(rollout) {
        OnNewRevision::Supersede => false,
        OnNewRevision::Queue => true,
        OnNewRevision::Pipeline => state.active_runs().count() >= MAX_ACTIVE_RUNS,
    };
    (must_wait && can_finish(state, run, revision, inputs) && !skips_queue(state, run, rollout, inputs)).then_some(run)
}

/// Returns whether the spec's revision is expedited, and may supersede `run` now (rule 59).
fn skips_queue(state: &RolloutState, run: &Run, rollout: &Rollout, inputs: &Inputs) -> bool {
    state.header.expedited.as_ref().is_some_and(|(revision, _)| Some(revision) == rollout.revision())
        && dependency_wait(state, rollout, inputs).is_none()
        && state.plan.iter().all(|name| inputs.policies_for(run, name).all(|policy| policy.allow_expedite))
}

/// Returns the spec's revision while it is queued.
pub(crate) fn queued_revision<'a>(state: &RolloutState, inputs: &'a Inputs) -> Option<&'a Revision> {
    run_ahead_of_queue(state, inputs)?;
    inputs.desired.rollout()?.revision()
}

/// Returns the latest run, unless it is about to be replaced by a run of another revision or a second attempt.
pub(crate) fn current_run<'a>(state: &'a RolloutState, inputs: &Inputs) -> Option<&'a Run> {
    let run = state.run().filter(|run| !state.awaits_rerun(run))?;
    let Some(rollout) = inputs.desired.rollout() else { return Some(run) };
    (rollout.revision() == Some(&run.revision) || run_ahead_of_queue(state, inputs).is_some()).then_some(run)
}

/// Returns a warning if several runs in a row were superseded before they reached all members.
pub(crate) fn starvation_warning(state: &RolloutState) -> Option<String> {
    let count = state.header.superseded_runs;
    (count >= SUPERSEDED_RUNS_WARNING).then(|| {
        format!(
            "The last {count} runs were superseded before they reached all clusters. To let each run finish, set spec.rolloutStrategy.onNewRevision to Queue or Pipeline"
        )
    })
}
