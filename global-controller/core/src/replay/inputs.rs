//! The differences between the inputs of one decision and those of the decision before.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{Fence, RolloutAssignment, RolloutAssignmentStatus};
use serde::{Deserialize, Serialize};

use super::MapDiff;
use crate::plan::order;
use crate::{
    Claim, Claims, Command, DesiredState, HeardAlert, HeardAlerts, Inputs, Map, MemberFacts, Millis, RolloutState,
    Sample, SampleKey, Samples, Target,
};

/// The differences between inputs and those of the decision before, after what that one's commit changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InputsDiff {
    /// The time of the decision.
    pub now: Millis,
    /// Fence that the assignments of the decision before have got.
    pub fence: Fence,
    /// Members whose facts are other.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub members: MapDiff<MemberFacts>,
    /// Assignments that are other than was decided.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub assignments: MapDiff<RolloutAssignment>,
    /// Reports that came.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub reports: MapDiff<RolloutAssignmentStatus>,
    /// Members on which claims are held by others than before.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub held: MapDiff<BTreeMap<Target, Claim>>,
    /// Members that older rollouts are about to claim, or no longer.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub wanted: MapDiff<BTreeMap<Target, Claim>>,
    /// Series that were measured since, or are measured no more.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub samples: MapDiff<Sample, SampleKey>,
    /// Alerts that were told since, or are kept no more.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub alerts: MapDiff<HeardAlert>,
    /// Everything else, if any of it is other: inputs whose maps are empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub others: Option<Box<Inputs>>,
}

impl Inputs {
    /// The inputs that matter to a decision about this state: members that the rollout neither means nor has records of
    /// are left out.
    #[must_use]
    pub fn relevant_to(&self, state: &RolloutState) -> Self {
        let names = self.relevant_members(state);
        let members = names.into_iter().filter_map(|name| self.members.get_key_value(name));
        Self { members: members.map(|(name, facts)| (name.clone(), facts.clone())).collect(), ..self.clone() }
    }

    /// Members that a decision may look at, in the order of their names.
    fn relevant_members<'a>(&'a self, state: &'a RolloutState) -> BTreeSet<&'a str> {
        let told = self.recovery.iter().flat_map(|recovery| recovery.assignments.keys());
        let known = state.planned().iter().chain(state.members.keys()).chain(self.assignments.keys()).chain(told);
        let mut relevant: BTreeSet<&str> = known.map(String::as_str).collect();
        match &self.desired {
            DesiredState::Present { rollout } => {
                let meant = order(rollout, &self.members).members;
                let found = meant.iter().filter_map(|name| self.members.get_key_value(name));
                relevant.extend(found.map(|(name, _)| name.as_str()));
            }
            DesiredState::Invalid { problems, .. } => {
                let named = |name: &str, facts: &MemberFacts| problems.iter().any(|one| one.is_about(name, facts));
                let found = self.members.iter().filter(|(name, facts)| named(name, facts));
                relevant.extend(found.map(|(name, _)| name.as_str()));
            }
            DesiredState::Deleted { .. } => {}
        }
        relevant
    }

    /// Takes over what the commit of these commands, under this fence, changes of the inputs.
    pub fn follow(&mut self, rollout: &str, commands: &[Command], fence: Fence) {
        for command in commands {
            match command {
                Command::Assign { member, spec } => {
                    let mut assignment = RolloutAssignment::new(rollout, (**spec).clone());
                    assignment.spec.fence = fence;
                    self.assignments.insert(member.clone(), assignment);
                }
                Command::Forget { member } => {
                    self.assignments.remove(member);
                    self.reports.remove(member);
                }
                Command::Claim { member, target, claim } => {
                    self.claims.take(member, target, claim.clone());
                }
                Command::Release { member, target } => {
                    self.claims.release(member, target);
                }
                Command::TakeUp { member } => {
                    if let Some(recovery) = &mut self.recovery {
                        Arc::make_mut(recovery).assignments.remove(member);
                    }
                }
                Command::Announce { .. } | Command::AcceptHub | Command::ReleaseFinalizer => {}
            }
        }
    }

    /// The differences that make the `next` inputs of these. `fence` is what the assignments of the decision before
    /// have got.
    pub fn until(&self, next: &Self, fence: Fence) -> InputsDiff {
        let others = next.without_maps();
        InputsDiff {
            now: next.now,
            fence,
            members: MapDiff::between(&self.members, &next.members),
            assignments: MapDiff::between(&self.assignments, &next.assignments),
            reports: MapDiff::between(&self.reports, &next.reports),
            held: MapDiff::between(&self.claims.held, &next.claims.held),
            wanted: MapDiff::between(&self.claims.wanted, &next.claims.wanted),
            samples: MapDiff::between(&self.samples, &next.samples),
            alerts: MapDiff::between(&self.alerts, &next.alerts),
            others: (others != self.without_maps()).then(|| Box::new(others)),
        }
    }

    /// Makes the changes of a difference to these inputs.
    pub fn apply(&mut self, diff: &InputsDiff) {
        let InputsDiff { now, fence: _, members, assignments, reports, held, wanted, samples, alerts, others } = diff;
        members.apply(&mut self.members);
        assignments.apply(&mut self.assignments);
        reports.apply(&mut self.reports);
        held.apply(&mut self.claims.held);
        wanted.apply(&mut self.claims.wanted);
        samples.apply(&mut self.samples);
        alerts.apply(&mut self.alerts);
        if let Some(others) = others {
            let Self { members, assignments, reports, claims, samples, alerts, .. } = self.clone();
            *self = Self { members, assignments, reports, claims, samples, alerts, ..(**others).clone() };
        }
        self.now = *now;
    }

    fn without_maps(&self) -> Self {
        Self {
            now: 0,
            members: Map::new(),
            assignments: Map::new(),
            reports: Map::new(),
            claims: Claims::default(),
            samples: Samples::new(),
            alerts: HeardAlerts::new(),
            ..self.clone()
        }
    }

    /// The number of entries of the inputs' maps, which their size is about proportional to.
    pub fn entries(&self) -> usize {
        let told = self.recovery.as_ref().map_or(0, |recovery| recovery.assignments.len());
        self.assignments.len() + self.reports.len() + self.claims.held.len() + self.samples.len() + told
    }
}
