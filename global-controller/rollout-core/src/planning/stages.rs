//! The order in which a run enters its stages, and the members that its steps admit (rules 54 and 55).

use std::sync::Arc;

use crds::StagePhase;

use super::approvals::is_canary;
use super::untested::{find_missing_canaries, is_evidence, needs_steps, untested_members};
use crate::common::MemberName;
use crate::model::{Inputs, RolloutState, Run};

/// The planned members of one stage.
#[derive(Clone, Default)]
struct MemberCounts {
    total: usize,
    /// Those that a step has admitted, that were assigned the revision, or that have failed with it.
    reached: usize,
    /// Those that need the steps for untested content.
    untested: usize,
}

/// Counts the members of each stage in `plan`, and forgets admitted members that have left the current one.
pub(crate) fn count_members(run: &mut Run, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) {
    let mut counts = vec![MemberCounts::default(); run.stages.len()];
    let mut admitted = Vec::new();
    for name in plan {
        let record = state.members.get(name);
        let index = inputs.stage_of(run, name, record);
        // The run for v2 never updates a member that already has v3, so that member is no evidence for v2.
        if !run.stage_at(index).has_succeeded() && run.is_candidate() && state.is_ahead(run, name) {
            continue;
        }
        let needs_steps = needs_steps(run, name, index, state, inputs);
        // In a repeated stage, a member that is relabeled back to tested content leaves the steps (rule 80).
        let is_admitted =
            index == run.stage_index && run.admitted.contains(name) && (needs_steps || !run.stage().is_repeated);
        let is_reached = is_admitted
            || record.is_some_and(|record| run.phase_of(record).is_assigned() || record.failed_in == Some(run.id));
        admitted.extend(is_admitted.then_some(name));
        if let Some(count) = counts.get_mut(index) {
            count.total += 1;
            count.untested += usize::from(needs_steps);
            count.reached += usize::from(is_reached);
        }
    }
    if admitted.len() < run.admitted.len() {
        run.admitted = Arc::new(admitted.into_iter().cloned().collect());
    }
    let is_catching_up = run.is_accepted() && !run.is_progressing() && run.failure.is_none();
    // A rejected run tests nothing more, and the rollbacks of its members cause no recount.
    let is_rejected = run.is_rolled_back() && !run.is_accepted();
    let was_no_op = run.was_no_op();
    for (index, (stage, count)) in run.stages.iter_mut().zip(counts).enumerate() {
        stage.members = count.total;
        if !is_rejected {
            stage.untested = count.untested;
        }
        // If a skipped stage without steps gains a member after v2 has succeeded, the catch-up is enough (rule 55).
        // After a no-op, any stage runs only for the members that differ (rule 94).
        if is_catching_up && stage.members > 0 && (was_no_op || run.pipeline.stage_at(index).is_trivial()) {
            stage.phase = StagePhase::Succeeded;
        }
        // A limit such as `maxFailures: 10%` must not shrink when members leave (rule 12).
        stage.reached = stage.reached.max(if stage.has_passed() { stage.members } else { count.reached });
    }
}

/// Admits members of the current stage until it has `size` of them. Those that the stage runs again for go first, then
/// those that already have the revision, the [canaries](is_canary), and then the others in the order of `plan`.
/// Each retested content gets a member, even beyond `size`. Returns the number of members that lack the revision.
pub(crate) fn admit(run: &mut Run, size: usize, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) -> usize {
    let mut waiting: Vec<&MemberName> = plan
        .iter()
        .filter(|name| inputs.stage_of(run, name, state.members.get(*name)) == run.stage_index)
        .filter(|name| !run.admitted.contains(*name))
        .filter(|name| !state.is_ahead(run, name))
        .filter(|name| !run.stage().is_repeated || needs_steps(run, name, run.stage_index, state, inputs))
        .collect();
    waiting.sort_by_cached_key(|name| {
        let is_unavailable = run.is_retesting() && !inputs.is_available(name);
        let is_unassigned = state.phase_in(run, name).is_unassigned();
        // A member that has failed with the revision is not updated, so it must not take the place of a canary.
        let is_useless = (state.has_failed_before(run, name), !is_evidence(run, name, state, inputs));
        // `false` sorts first.
        (is_useless, is_unavailable, is_unassigned, !is_canary(state, &run.pipeline, name))
    });
    let canaries = find_missing_canaries(run, waiting.iter().copied(), state, inputs);
    waiting.sort_by_key(|name| !canaries.contains(name));
    waiting.truncate(size.saturating_sub(run.admitted.len()).max(canaries.len()));
    let added = waiting.iter().filter(|name| state.phase_in(run, name).is_unassigned()).count();
    if !waiting.is_empty() {
        Arc::make_mut(&mut run.admitted).extend(waiting.into_iter().cloned());
        count_members(run, plan, state, inputs);
    }
    added
}

/// Marks the current stage as succeeded, and the content that its members run as passed.
pub(crate) fn pass_stage(run: &mut Run, state: &RolloutState, inputs: &Inputs) {
    for (name, content) in untested_members(run, run.stage_index, state, inputs) {
        // An unreachable member may be failing with its variant unseen, so that variant stays untested (rule 80).
        if state.phase_in(run, name).is_assigned() && inputs.is_reachable(name) {
            run.contents.passed.insert(content);
            let stage = run.stage_name().clone();
            if let Some(tested) = &mut run.contents.tested_stages {
                tested.insert(stage);
            }
        }
    }
    run.contents.planned.clear();
    run.contents.late.clear();
    if let Some(stage) = run.stages.get_mut(run.stage_index) {
        stage.phase = StagePhase::Succeeded;
        stage.is_repeated = false;
    }
    count_members(run, &state.plan, state, inputs);
}

/// Raises the failures of each stage to the number of its members whose records show a failure in the run.
pub(crate) fn count_failures(run: &mut Run, state: &RolloutState, inputs: &Inputs) {
    let failed = state.members.iter().filter(|(_, record)| record.failed_in == Some(run.id));
    let stages: Vec<usize> = failed.map(|(name, record)| inputs.stage_of(run, name, Some(record))).collect();
    for (index, stage) in run.stages.iter_mut().enumerate() {
        stage.failures = stage.failures.max(stages.iter().filter(|other| **other == index).count());
    }
}
