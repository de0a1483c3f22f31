//! Keeps a rollout from evading a required strategy through its selection of members (rule 75).
//!
//! A member is *protected* if a matching policy has `allowedStrategies`. Tenants choose the selection but cannot label
//! members, so these functions compare the plan with all members of the hub.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::selection::order_members;
use crate::{Campaign, Coverage, Inputs, Map, MemberRecord, Policy, Rollout, RolloutState, Run, RunPhase, Weight};

impl Inputs {
    /// Returns the policies that require a strategy for a member of the run.
    fn strategy_policies<'a>(&'a self, run: &'a Run, member: &'a str) -> impl Iterator<Item = &'a Arc<Policy>> {
        self.policies_for(run, member).filter(|policy| !policy.allowed_strategies.is_empty())
    }

    /// Returns whether a policy requires a strategy for a member of the run.
    pub(crate) fn is_protected(&self, run: &Run, member: &str) -> bool {
        self.strategy_policies(run, member).next().is_some()
    }
}

impl Coverage {
    /// Returns the coverage of a run that starts at the beginning of the rollout's strategy, unless that is inline.
    pub(crate) fn of(rollout: &Rollout) -> Option<Self> {
        let strategy = rollout.pipeline.strategy_name()?.to_owned();
        Some(Self { strategy, selection_hash: rollout.selection_hash(), is_partial: false })
    }
}

impl RolloutState {
    /// Returns the coverage of the accepted revision, if it includes every member that the rollout selects now.
    pub(crate) fn accepted_coverage_for(&self, rollout: &Rollout) -> Option<Coverage> {
        self.header.accepted_coverage.clone().filter(|accepted| Coverage::of(rollout).as_ref() == Some(accepted))
    }

    /// Returns whether a planned member cannot be updated in the latest run, but could be under the strategy of the spec.
    pub(crate) fn waits_for_strategy_of(&self, rollout: &Rollout, inputs: &Inputs) -> bool {
        let Some(latest) = &self.latest else { return false };
        let (followed, referenced) = (latest.run.followed_strategy(), rollout.pipeline.strategy_name());
        let allows = |member: &str, strategy: Option<&str>| {
            inputs.strategy_policies(&latest.run, member).all(|policy| policy.allows_strategy(strategy))
        };
        let is_waiting = |member: &str| !allows(member, followed) && allows(member, referenced);
        followed != referenced && latest.unassigned_members(&self.members).into_iter().any(is_waiting)
    }

    /// Returns whether the revision of the latest run must start again from the beginning of the spec's strategy.
    pub(crate) fn needs_restart(&self, rollout: &Rollout, inputs: &Inputs) -> bool {
        let revision = rollout.payload.as_ref().map(|payload| &payload.revision);
        let Some(run) = self.run().filter(|run| Some(&run.revision) == revision) else { return false };
        let is_active = run.is_progressing() && !run.restoring;
        (is_active && rollout.has_other_strategy(&run.pipeline))
            || ((is_active || run.phase == RunPhase::Succeeded) && self.waits_for_strategy_of(rollout, inputs))
    }
}

impl Campaign {
    /// Forbids skipping the empty stages that precede a protected member, and requires an `approvalBefore` for the stages
    /// in which the rollout has chosen its own canaries. Returns the indexes of the latter.
    pub(crate) fn protect_stages(&mut self, records: &Map<MemberRecord>, inputs: &Inputs) -> Vec<usize> {
        let run = &self.run;
        if run.pipeline.strategy_name().is_none() || !run.is_progressing() || run.restoring {
            return Vec::new();
        }
        // The name of a policy for each stage that has a protected member.
        let mut policies = vec![None; run.stages.len()];
        for name in self.members.iter() {
            if let Some(policy) = inputs.strategy_policies(run, name).next()
                && let Some(slot) = policies.get_mut(inputs.stage_of(run, name, records.get(name)))
            {
                slot.get_or_insert_with(|| policy.name.clone());
            }
        }
        let protected = policies.iter().enumerate().filter(|(_, policy)| policy.is_some()).map(|(index, _)| index);
        let exposed: Vec<usize> = protected.filter(|index| self.has_own_canaries(*index, records, inputs)).collect();
        let required_by: Vec<_> =
            (0..run.stages.len()).map(|index| required_by(run, index, &policies, inputs)).collect();
        self.run.has_protected_members = policies.iter().any(Option::is_some);
        for ((index, stage), policy) in self.run.stages.iter_mut().enumerate().zip(required_by) {
            stage.required_by = policy;
            stage.add_approvals(exposed.contains(&index).then_some(Weight::ZERO));
        }
        exposed
    }

    /// Returns whether a protected member would be updated before the first approval of a stage, although it would not be
    /// if the rollout selected all members of the hub, or all protected ones.
    fn has_own_canaries(&self, index: usize, records: &Map<MemberRecord>, inputs: &Inputs) -> bool {
        let (run, stage) = (&self.run, self.run.stage_at(index));
        let was_approved =
            index == run.stage_index && run.strategy.steps.iter().take(run.step).any(|step| step.approval.is_some());
        let first = run.pending_approvals_of(index).first().copied();
        let Some(weight) = first.filter(|weight| *weight > Weight::ZERO && !was_approved) else { return false };
        let canaries_among = |is_selected: &dyn Fn(&str) -> bool| {
            let members = inputs
                .members
                .iter()
                .filter(|(name, _)| inputs.stage_of(run, name, None) == index && is_selected(name));
            let mut ordered = order_members(&run.pipeline, &BTreeSet::new(), members);
            ordered.truncate(weight.of(ordered.len()));
            ordered
        };
        let allowed: BTreeSet<String> = canaries_among(&|_| true)
            .into_iter()
            .chain(canaries_among(&|name| inputs.is_protected(run, name)))
            .collect();
        let planned = self.members.iter().filter(|name| inputs.stage_of(run, name, records.get(*name)) == index);
        planned.take(weight.of(stage.members).max(stage.started)).any(|name| {
            !allowed.contains(name) && inputs.is_protected(run, name) && !self.phase_of(records, name).is_assigned()
        })
    }

    /// Keeps the pending approvals of a run of the same revision that this one replaces. The stages and steps may be
    /// unrelated, so each member that was behind an approval gets one before its stage, or before an earlier one.
    pub(crate) fn inherit_approvals(&mut self, replaced: &Self, records: &Map<MemberRecord>, inputs: &Inputs) {
        let old = &replaced.run;
        let is_pending = |index: usize| {
            (old.stage_at(index).members > 0 || old.holds_if_empty(index))
                && !old.pending_approvals_of(index).is_empty()
        };
        let Some(first) = (0..old.stages.len()).find(|index| is_pending(*index)) else { return };
        // The new and the old stage of each member behind an approval.
        let moves: BTreeSet<(usize, usize)> = replaced
            .members
            .iter()
            .map(|name| (inputs.stage_of(&self.run, name, None), inputs.stage_of(old, name, records.get(name))))
            .filter(|(_, from)| *from >= first)
            .collect();
        let earliest = moves.first().map(|(to, _)| *to).or_else(|| self.run.next_stage());
        for index in moves.iter().filter(|(_, from)| is_pending(*from)).map(|(to, _)| *to).chain(earliest) {
            if let Some(stage) = self.run.stages.get_mut(index) {
                stage.add_approvals([Weight::ZERO]);
            }
        }
    }
}

/// Returns the policy that forbids skipping a stage. `policies` has one for each stage with a protected member.
fn required_by(run: &Run, index: usize, policies: &[Option<String>], inputs: &Inputs) -> Option<String> {
    let stage = run.stages.get(index).filter(|stage| stage.members == 0 && !stage.has_succeeded())?;
    let later = run.stages.iter().zip(policies).skip(index + 1);
    let policy =
        later.filter(|(later, _)| later.started == 0 && !later.has_succeeded()).find_map(|(_, one)| one.clone())?;
    let has_candidates = || inputs.members.keys().any(|name| inputs.stage_of(run, name, None) == index);
    (!run.pipeline.stage(&stage.name)?.optional || has_candidates()).then_some(policy)
}
