//! The reach of each step, and the number of members that may be in flux in it.

use crds::IntOrPercent;

use crate::{Run, Weight};

/// Weight of a run's current step; that of the implicit last one is everybody.
pub(crate) fn current_weight(run: &Run) -> Weight {
    run.strategy.steps.get(run.step).map_or(Weight::FULL, |step| step.weight)
}

/// Members that may be in flux at once while the waves up to `wave_end` are updated: percentages count from
/// the members planned up to there, round up, and give at least one, or nothing would ever move.
pub(crate) fn flux_limit(limit: IntOrPercent, wave_end: usize) -> usize {
    limit.of_rounded_up(wave_end).max(1)
}

/// Members that may fail, or be silent, while the waves up to `wave_end` are updated: a share that is no whole member
/// is none.
pub(crate) fn budget(limit: IntOrPercent, wave_end: usize) -> usize {
    limit.of_rounded_down(wave_end)
}

/// End of the waves begun when a step of `weight` begins: never less than before, because members that
/// joined or left since must not take a member's turn back.
pub(crate) fn wave_end(weight: Weight, members: usize, before: usize) -> usize {
    weight.of(members).max(before).min(members)
}

/// Resolves the limits against the members planned up to `wave_end`. They never fall.
pub(crate) fn raise_limits(run: &mut Run, wave_end: usize) {
    run.limits.flux = run.limits.flux.max(flux_limit(run.strategy.max_concurrency, wave_end));
    run.limits.failures = run.limits.failures.max(budget(run.strategy.failure_rules.max_failures, wave_end));
    run.limits.unreachable = run.limits.unreachable.max(budget(run.strategy.failure_rules.max_unreachable, wave_end));
    run.limits.unreachable_most = run.limits.unreachable_most.max(run.limits.unreachable);
}
