//! Builds a new run or a successor from the spec (rules 1 and 55).

use std::sync::Arc;

use crds::StagePhase;

use crate::analysis::assess::report::GateReport;
use crate::common::MemberName;
use crate::model::{Cause, Effect, Inputs, Payload, Rollout, RolloutState, Run, RunPhase};
use crate::planning::approvals::inherit_approvals;
use crate::planning::next_run::NextRun;
use crate::planning::policy::previous_namespaces;
use crate::planning::removal::assess_removal;
use crate::planning::stages::{count_failures, count_members};
use crate::planning::strategy::{initial_coverage, needs_restart, protect_stages};
use crate::planning::version::describe_revision;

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
    run.payload.info = describe_revision(&run.revision, &run.payload, state);
    // If the version changed from 1.4 to 1.5 but the commit annotation did not, it still names the commit of 1.4.
    let info = &mut run.payload.info;
    if let Some(last) = state.run()
        && last.payload.info.commit == info.commit
        && last.revision.strip_from(&last.payload.info.version) != run.revision.strip_from(&info.version)
    {
        info.commit.clear();
    }
    // If v2 needs half as many requests, each attempt would be rolled back. The retry holds instead, and `resume` accepts that.
    run.gating.waivers.silence = state.run().is_some_and(|last| {
        last.revision == run.revision
            && (last.gating.waivers.silence || matches!(last.cause(), Some(Cause::Unattributed(_))))
    });
    run.rules = rollout.failures;
    run.follow_settings(rollout);
    run.pin_gates(inputs.gates.current_defaults());
    run.coverage = initial_coverage(rollout);
    run.previous_namespaces = previous_namespaces(state, inputs);
    if let NextRun::Successor(base) = next {
        continue_from(base, &mut run);
        let is_restart = if base.is_accepted() {
            needs_restart(base, rollout, plan, state, inputs)
        } else {
            // A successor discards the measurements. If it continued at the same step, editing the strategy would get a
            // revision past a gate that has failed, or let a wave go on that is on hold (rule 32).
            // A newly referenced strategy also starts from its first stage (rule 72).
            let gate = GateReport::of(base, state, inputs);
            gate.failure().is_some()
                || (base.phase == RunPhase::Updating && gate.hold().is_some())
                || (run.coverage.is_some() && run.followed_strategy() != base.followed_strategy())
        };
        if !is_restart {
            keep_passed_stages(base, &mut run, plan, state, inputs);
        }
        count_members(&mut run, plan, state, inputs);
        count_failures(&mut run, state, inputs);
        inherit_approvals(&mut run, base, state, inputs);
    }
    count_members(&mut run, plan, state, inputs);
    protect(&mut run, plan, state, inputs);
    run.removal = assess_removal(&run, plan, state, inputs);
    run
}

/// Gives a run that has not started the approvals that a required strategy implies (rule 75).
pub(crate) fn protect(run: &mut Run, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) {
    for index in protect_stages(run, plan, state, inputs) {
        run.add_approval_before(index);
    }
}

/// Copies what an edit must not reset.
fn continue_from(base: &Run, run: &mut Run) {
    run.id = base.id;
    run.contents = base.contents.clone();
    run.acceptance = base.acceptance;
    run.payload.info = base.payload.info.clone();
    run.prerequisites.clone_from(&base.prerequisites);
    run.rollback_check = base.rollback_check.clone();
    run.removal = base.removal.clone();
    run.moving_objects = base.moving_objects;
    run.retry_requested_at = base.retry_requested_at;
    run.first_failure.clone_from(&base.first_failure);
    run.gating.passed_at = base.gating.passed_at;
    run.gating.has_catch_up = base.gating.has_catch_up;
    if base.is_progressing() {
        run.gating.passed_in_stage.clone_from(&base.gating.passed_in_stage);
        run.moved_tag.clone_from(&base.moved_tag);
        run.gating.waivers = base.gating.waivers;
        run.gating.first_update_at = base.gating.first_update_at;
        run.started_at = base.started_at;
        run.effect = base.effect;
        run.expedited_by.clone_from(&base.expedited_by);
    } else {
        run.effect = Effect::Confirmed;
    }
    // If a further stage of the accepted v2 has failed, its successor starts as a retry, so that the failed members get
    // v2 again.
    if base.is_rolled_back() {
        run.retry_requested_at = Some(run.started_at);
    }
    for (index, stage) in run.stages.iter_mut().enumerate() {
        let renamed = || Some(base.stage_at(run.pipeline.find_same_stage(index, &base.pipeline)?));
        if let Some(old) = base.stages.iter().find(|old| old.name == stage.name).or_else(renamed) {
            stage.failures = old.failures;
            stage.gaps = old.gaps.clone();
            // A stage that restarts with 3 failures among 100 admitted members keeps its budget. Measured against its
            // first step, those failures would reject the run at once (rule 12).
            stage.reached = if old.has_passed() || old.failures > 0 { old.reached } else { 0 };
        }
    }
}

/// Marks the stages as succeeded that a successor need not repeat.
fn keep_passed_stages(base: &Run, run: &mut Run, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) {
    run.coverage =
        base.coverage.clone().filter(|coverage| Some(coverage.strategy.as_str()) == run.pipeline.strategy_name());
    // For each stage that has members, whether all of them have been healthy with the revision.
    let mut completeness = vec![None; run.stages.len()];
    for name in plan {
        let record = state.members.get(name);
        let has_revision = record.is_some_and(|record| record.content.converged_revision() == Some(&run.revision));
        if let Some(slot) = completeness.get_mut(inputs.stage_of(run, name, record)) {
            *slot = Some(slot.unwrap_or(true) && has_revision);
        }
    }
    let has_succeeded = base.is_accepted() && base.phase == RunPhase::Succeeded;
    for (index, stage) in run.stages.iter_mut().enumerate() {
        let spec = run.pipeline.stage_at(index);
        let same = run.pipeline.find_same_stage(index, &base.pipeline);
        let has_passed = match completeness[index] {
            _ if same.is_some_and(|old| base.stage_at(old).has_passed()) => true,
            // While v2 is in progress, it must pass every stage that is new or was edited (rule 1).
            _ if !base.is_accepted() => false,
            // An empty stage has no members that could show the revision, so only its name counts.
            None => base.has_passed(&spec.name),
            // If stage prod is split into prod-eu and prod-us after the release, their members already have the
            // revision, so both new stages count as passed.
            Some(is_complete) => base.is_open(spec) || (has_succeeded && is_complete),
        };
        if has_passed {
            stage.phase = StagePhase::Succeeded;
        }
    }
}
