//! Determines which run the spec calls for, and builds it (rules 1, 52, 55 and 56).

use std::sync::Arc;

use crds::{OnNewRevision, Revision, StagePhase};

use super::approvals::inherit_approvals;
use super::dependencies::dependency_wait;
use super::image_holds::find_blocking_image;
use super::policy::previous_namespaces;
use super::promotion::MAX_ACTIVE_RUNS;
use super::promotion::can_finish;
use super::stages::count_members;
use super::strategy::initial_coverage;
use super::strategy::{needs_restart, protect_stages};
use crate::analysis::GateEvaluation;
use crate::common::MemberName;
use crate::model::{Effect, Inputs, Payload, Rollout, RolloutState, Run, RunPhase};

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

/// Returns the run that the spec calls for, unless that is the latest run or is queued behind it.
pub(crate) fn next_run<'a>(state: &'a RolloutState, rollout: &'a Rollout, inputs: &Inputs) -> Option<NextRun<'a>> {
    let payload = rollout.payload.as_ref()?;
    if run_ahead_of_queue(state, inputs).is_some() {
        return None;
    }
    match state.live_runs().find(|run| run.revision == payload.revision) {
        Some(run) => needs_successor(run, rollout, state, inputs).then_some(NextRun::Successor(run)),
        None => Some(NextRun::New(payload)),
    }
}

fn needs_successor(run: &Run, rollout: &Rollout, state: &RolloutState, inputs: &Inputs) -> bool {
    let is_retried = run.retry_requested_at.is_some();
    if run.number < state.header.runs_started || run.pipeline.hash != rollout.pipeline.hash {
        return true;
    }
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
    run.next_stage().is_some()
        || (has_newer_templates
            && state
                .plan
                .iter()
                .any(|name| state.phase_in(run, name).is_unassigned() && !run.is_open(rollout.stage_of(name, inputs))))
}

/// Gives a run that has not started the approvals that a required strategy implies (rule 75).
pub(crate) fn protect(run: &mut Run, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) {
    for index in protect_stages(run, plan, state, inputs) {
        run.add_approval_before(index);
    }
}

/// Builds the next run for the members in `plan`. It has not entered a stage.
pub(crate) fn build_run(
    next: NextRun<'_>,
    rollout: &Rollout,
    plan: &[MemberName],
    state: &RolloutState,
    inputs: &Inputs,
) -> Run {
    let payload = match next {
        NextRun::New(payload) => payload.clone(),
        NextRun::Successor(base) => Payload { revision: base.revision.clone(), content: base.payload.clone() },
    };
    let mut run = Run::new(state.header.runs_started.next(), payload, Arc::clone(&rollout.pipeline), inputs.now);
    // If the version changed from 1.4 to 1.5 but the commit annotation did not, it still names the commit of 1.4.
    let info = &mut run.payload.info;
    if state
        .run()
        .is_some_and(|last| last.payload.info.commit == info.commit && last.payload.info.version != info.version)
    {
        info.commit.clear();
    }
    run.rules = rollout.failures;
    run.follow_settings(rollout);
    run.gating.defaults = Some(inputs.gates.current_defaults());
    run.coverage = initial_coverage(rollout);
    run.previous_namespaces = previous_namespaces(state, inputs);
    if let NextRun::Successor(base) = next {
        continue_from(base, &mut run);
        let is_restart = if base.is_accepted() {
            needs_restart(base, rollout, plan, state, inputs)
        } else {
            // A successor discards the measurements. If it continued at the same step, editing the strategy would get a
            // revision past a gate that has failed (rule 32).
            GateEvaluation::find_failure(base, state, inputs).is_some()
                || (run.coverage.is_some() && run.followed_strategy() != base.followed_strategy())
        };
        if !is_restart {
            keep_passed_stages(base, &mut run, plan, state, inputs);
        }
        count_members(&mut run, plan, state, inputs);
        run.count_failures(state, inputs);
        inherit_approvals(&mut run, base, state, inputs);
    }
    count_members(&mut run, plan, state, inputs);
    protect(&mut run, plan, state, inputs);
    run
}

/// Copies what an edit must not reset.
fn continue_from(base: &Run, run: &mut Run) {
    run.id = base.id;
    run.contents = base.contents.clone();
    run.acceptance = base.acceptance;
    run.payload.info = base.payload.info.clone();
    run.prerequisites.clone_from(&base.prerequisites);
    run.rollback_check = base.rollback_check.clone();
    run.retry_requested_at = base.retry_requested_at;
    run.first_failure.clone_from(&base.first_failure);
    run.gating.passed_at = base.gating.passed_at;
    if base.is_progressing() {
        run.gating.passed_in_stage.clone_from(&base.gating.passed_in_stage);
        run.gating.waivers = base.gating.waivers;
        run.started_at = base.started_at;
        run.effect = base.effect;
        run.expedited_by.clone_from(&base.expedited_by);
    } else {
        run.effect = Effect::Confirmed;
    }
    if base.is_rolled_back() {
        run.retry_requested_at = Some(run.started_at);
    }
    for (index, stage) in run.stages.iter_mut().enumerate() {
        let renamed = || Some(base.stage_at(run.pipeline.find_same_stage(index, &base.pipeline)?));
        if let Some(old) = base.stages.iter().find(|old| old.name == stage.name).or_else(renamed) {
            stage.failures = old.failures;
            stage.reached = if old.has_passed() || old.failures > 0 { old.reached } else { 0 };
        }
    }
}

/// Marks the stages as succeeded that a successor need not repeat.
fn keep_passed_stages(base: &Run, run: &mut Run, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) {
    run.coverage =
        base.coverage.clone().filter(|coverage| Some(coverage.strategy.as_str()) == run.pipeline.strategy_name());
    // For each stage that has members, whether all of them have been healthy with the revision.
    let mut is_complete = vec![None; run.stages.len()];
    for name in plan {
        let record = state.members.get(name);
        let has_revision = record.is_some_and(|record| record.content.converged_revision() == Some(&run.revision));
        if let Some(slot) = is_complete.get_mut(inputs.stage_of(run, name, record)) {
            *slot = Some(slot.unwrap_or(true) && has_revision);
        }
    }
    let is_released = base.is_accepted() && base.phase == RunPhase::Succeeded;
    for (index, stage) in run.stages.iter_mut().enumerate() {
        let spec = run.pipeline.stage_at(index);
        let same = run.pipeline.find_same_stage(index, &base.pipeline);
        let has_passed = match is_complete[index] {
            _ if same.is_some_and(|old| base.stage_at(old).has_passed()) => true,
            _ if !base.is_accepted() => false,
            None => base.has_passed(&spec.name),
            // If stage prod is split into prod-eu and prod-us after the release, their members already have the
            // revision, so both new stages count as passed.
            Some(is_complete) => base.is_open(spec) || (is_released && is_complete),
        };
        if has_passed {
            stage.phase = StagePhase::Succeeded;
        }
    }
}

/// Returns the run that the spec's revision is queued behind, if any (rule 56).
pub(crate) fn run_ahead_of_queue<'a>(state: &'a RolloutState, inputs: &Inputs) -> Option<&'a Run> {
    let rollout = inputs.desired.rollout()?;
    let revision = rollout.revision()?;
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
    let must_wait = match rollout.on_new_revision_of(run) {
        OnNewRevision::Supersede => false,
        OnNewRevision::Queue => can_finish(state, run, revision, inputs),
        OnNewRevision::Pipeline => {
            state.active_runs().count() >= MAX_ACTIVE_RUNS && can_finish(state, run, revision, inputs)
        }
    };
    (must_wait && !skips_queue(state, run, rollout, inputs)).then_some(run)
}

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
