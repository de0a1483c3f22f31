//! Keeps a rollout from evading a required strategy through its selection of members (rule 75).
//!
//! A member is *protected* if a matching policy has `allowedStrategies`. Tenants choose the selection but cannot label
//! members, so these functions compare the plan with all members of the hub.

use std::collections::BTreeSet;

use super::approvals::order_canaries_first;
use super::policy::{is_protected, strategy_policies};
use super::selection::order_members;
use super::untested::is_evidence;
use crate::common::MemberName;
use crate::model::{Coverage, Inputs, Rollout, RolloutState, Run, Weight};

/// Returns the coverage of a run that starts at the beginning of the rollout's strategy, unless that is inline.
pub(crate) fn initial_coverage(rollout: &Rollout) -> Option<Coverage> {
    let strategy = rollout.pipeline.strategy_name()?.to_owned();
    Some(Coverage { strategy, selection_hash: rollout.selection_hash(), is_partial: false })
}

/// Returns whether one of the `members` cannot be updated in `run`, but could be if the run followed the strategy of the spec
/// from its beginning.
pub(crate) fn needs_restart(
    run: &Run,
    rollout: &Rollout,
    members: &[MemberName],
    state: &RolloutState,
    inputs: &Inputs,
) -> bool {
    let followed = run.followed_strategy();
    let referenced = rollout.pipeline.strategy_name();
    if referenced.is_none() || followed == referenced {
        return false;
    }
    // If v2 succeeded with inline stages and the spec now references the strategy that prod requires, v2 starts over.
    members.iter().any(|name| {
        let record = state.members.get(name);
        state.phase_in(run, name).is_unassigned()
            && !strategy_policies(run, name, inputs).all(|policy| policy.allows_strategy(followed))
            && strategy_policies(run, name, inputs).all(|policy| policy.allows_strategy(referenced))
            && !record.is_some_and(|record| inputs.has_run_content(run, name, record))
    })
}

/// Forbids skipping the empty stages that precede a protected member of `plan`. Returns the stages in which the rollout has
/// chosen its own canaries, so that they need an `approvalBefore`.
pub(crate) fn protect_stages(run: &mut Run, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) -> Vec<usize> {
    // The name of a policy for each stage that has a protected member.
    let mut policies = vec![None; run.stages.len()];
    if run.pipeline.strategy_name().is_some() && run.is_progressing() {
        for name in plan {
            if let Some(policy) = strategy_policies(run, name, inputs).next()
                && let Some(slot) = policies.get_mut(inputs.stage_of(run, name, state.members.get(name)))
            {
                slot.get_or_insert_with(|| policy.name.clone());
            }
        }
    }
    let required_by: Vec<_> = (0..run.stages.len()).map(|index| required_by(run, index, &policies, inputs)).collect();
    for (stage, policy) in run.stages.iter_mut().zip(required_by) {
        stage.required_by = policy;
    }
    let protected = policies.iter().enumerate().filter(|(_, policy)| policy.is_some()).map(|(index, _)| index);
    protected.filter(|index| has_own_canaries(run, *index, plan, state, inputs)).collect()
}

/// Returns whether a protected member would be updated before the first approval of a stage, although it would not be
/// if the rollout selected all members of the hub, or all protected ones.
fn has_own_canaries(run: &Run, index: usize, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) -> bool {
    let steps = run.unapproved_steps(index);
    let Some(approval) = steps.last().filter(|step| step.weight > Weight::ZERO) else { return false };
    // The check ends with the first approval of the stage.
    if run.stage_at(index).is_repeated
        || run.pending_approvals(index).len() < run.pipeline.stage_at(index).approvals().count()
    {
        return false;
    }
    // Before `{setWeight: 100, pods: 1, approval: Required}`, it matters which members `{setWeight: 10}` updates in full.
    let mut largest = steps.iter().filter(|step| !approval.covers(step)).chain([approval]);
    largest.any(|step| has_own_members(run, index, step.weight, plan, state, inputs))
}

/// Like [`has_own_canaries`], for a step with this weight.
fn has_own_members(
    run: &Run,
    index: usize,
    weight: Weight,
    plan: &[MemberName],
    state: &RolloutState,
    inputs: &Inputs,
) -> bool {
    // If prod-1 comes first by label, a rollout that lists prod-7 first in `targetClusters` has chosen its own canary.
    let mut allowed = BTreeSet::new();
    for includes_all in [true, false] {
        let members = inputs.members.iter().filter(|(name, _)| {
            inputs.stage_of(run, name, None) == index && (includes_all || is_protected(run, name, inputs))
        });
        let mut ordered = order_members(&run.pipeline, &BTreeSet::new(), members);
        ordered.truncate(weight.of(ordered.len()));
        allowed.extend(ordered);
    }
    let mut planned = order_canaries_first(state, &run.pipeline, plan.to_vec(), inputs);
    planned.retain(|name| inputs.stage_of(run, name, state.members.get(name)) == index);
    // This predicts which members the steps admit first. `false` sorts first.
    planned.sort_by_key(|name| {
        let is_unassigned = state.phase_in(run, name).is_unassigned();
        (!is_evidence(run, name, state, inputs), is_unassigned, !run.admitted.contains(name))
    });
    let admitted = if index == run.stage_index { run.admitted.len() } else { 0 };
    planned.iter().take(weight.of(planned.len()).max(admitted)).any(|name| {
        !allowed.contains(name) && is_protected(run, name, inputs) && !state.phase_in(run, name).is_assigned()
    })
}

/// Returns the policy that forbids skipping a stage. `policies` has one for each stage with a protected member.
fn required_by(run: &Run, index: usize, policies: &[Option<String>], inputs: &Inputs) -> Option<String> {
    let stage = run.stage_at(index);
    if stage.members > 0 || stage.has_succeeded() {
        return None;
    }
    let later = run.stages.iter().zip(policies).skip(index + 1);
    let mut unreached =
        later.filter(|(later, _)| later.reached == 0 || (!later.has_succeeded() && later.name != *run.stage_name()));
    let policy = unreached.find_map(|(_, policy)| policy.clone())?;
    // If the hub has a staging member and the rollout does not select it, even an `optional` staging cannot be skipped.
    let is_required = !run.pipeline.stage_at(index).optional
        || inputs.members.keys().any(|name| inputs.stage_of(run, name, None) == index);
    is_required.then_some(policy)
}

/// Returns the coverage of a run after its plan has changed from `before` to the one in `state`. A run without coverage updates
/// no protected member.
pub(crate) fn coverage_after(
    run: &Run,
    before: &[MemberName],
    selected: &[MemberName],
    rollout: &Rollout,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<Coverage> {
    let coverage = run.coverage.as_ref()?;
    let selection_hash = rollout.selection_hash();
    // If v2 passes prod with one member and the tenant then selects ten more, those would get v2 without the steps.
    // With the same selection, a new member has joined the hub or was relabeled, which no tenant can cause.
    let may_be_widened = coverage.is_partial || coverage.selection_hash != selection_hash;
    if may_be_widened {
        let known: BTreeSet<&MemberName> = before.iter().collect();
        if state.plan.iter().any(|name| !known.contains(name) && is_late(run, name, inputs)) {
            return None;
        }
    }
    // A claim or `ifMissing: Skip` keeps such a member out of the plan, and a tenant controls both.
    let planned: BTreeSet<&MemberName> = state.plan.iter().collect();
    let has_omitted = selected.iter().any(|name| !planned.contains(name) && is_protected(run, name, inputs));
    let is_partial = has_omitted && (may_be_widened || run.is_progressing());
    Some(Coverage { selection_hash, is_partial, strategy: coverage.strategy.clone() })
}

/// Returns whether a member may be protected, and its stage has already begun.
fn is_late(run: &Run, name: &MemberName, inputs: &Inputs) -> bool {
    // An unreadable policy may turn out to require a strategy.
    if !is_protected(run, name, inputs) && inputs.policies_for(run, name).all(|policy| policy.problem.is_none()) {
        return false;
    }
    let index = inputs.stage_of(run, name, None);
    // In the first step of the first stage, members may still be added until one has been assigned the revision.
    let is_past_start = run.has_assigned() || run.stage_index > 0;
    let has_begun = run.step > 0 || (is_past_start && run.stage().reached > 0);
    !run.is_progressing() || run.stage_at(index).has_passed() || (index == run.stage_index && has_begun)
}
