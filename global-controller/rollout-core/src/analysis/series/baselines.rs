//! Finds the baselines that a member's preflight has taken (rule 82).

use crate::common::{MemberName, Timestamp};
use crate::gate::{Baseline, PreflightResult, SeriesName};
use crate::model::{Inputs, RolloutState, Run};

/// Returns the preflight that has the baselines for a member's update by `run`.
pub(crate) fn find_preflight<'a>(run: &Run, member: &MemberName, inputs: &'a Inputs) -> Option<&'a PreflightResult> {
    inputs.evidence.preflight_of(member).filter(|preflight| preflight.gate.run.is_at_or_after(run.id))
}

/// Returns the baseline of a series on an updated member.
pub(crate) fn find_baseline<'a>(
    run: &Run,
    member: &MemberName,
    series: &SeriesName,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Option<&'a Baseline> {
    let baseline = find_preflight(run, member, inputs)?.baselines.get(series)?;
    // If a cluster runs v2, the preflight of v3 measures v2 there. That must not become the baseline of v2 itself.
    let assigned_at =
        state.members.get(member).map_or(Timestamp::MAX, |record| record.assigned_at.unwrap_or(Timestamp::EPOCH));
    baseline.period.is_none_or(|period| period.at <= assigned_at).then_some(baseline)
}
