//! The diff between the inputs of two consecutive decisions.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::{Fence, RolloutAssignmentSpec, RolloutAssignmentStatus};
use serde::{Deserialize, Serialize};

use super::MapDiff;
use crate::planning::impact::{annotations_read, concerns_member};
use crate::{
    ClaimTable, Claims, Command, Inputs, Map, MemberInfo, Millis, ReceivedAlert, ReceivedAlerts, RetainedState,
    RolloutState, Sample, SampleKey, Samples,
};

/// The changes to the inputs since the previous decision, excluding those caused by its commit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InputsDiff {
    /// The time of the decision.
    pub now: Millis,
    /// The assignment fence that the previous decision's assignments received when they were committed.
    pub fence: Fence,
    /// The members that changed.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub members: MapDiff<MemberInfo>,
    /// The assignments that differ from what was decided.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub assignments: MapDiff<RolloutAssignmentSpec>,
    /// The reports that changed.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub reports: MapDiff<RolloutAssignmentStatus>,
    /// The members whose claims changed.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub held: ClaimTable,
    /// The members whose reservations by older rollouts changed.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub reserved: ClaimTable,
    /// The deleted rollouts whose retained previous states changed.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub retained: MapDiff<Map<RetainedState>>,
    /// The series that were measured or removed.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub samples: MapDiff<Sample, SampleKey>,
    /// The alerts that were received or removed.
    #[serde(default, skip_serializing_if = "MapDiff::is_empty")]
    pub alerts: MapDiff<ReceivedAlert>,
    /// All other inputs, with empty maps, if any of them changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub others: Option<Box<Inputs>>,
}

impl Inputs {
    /// Returns the inputs that are relevant to a decision on `state`. Omits members that the rollout neither selects
    /// nor has records of, and annotations that it does not read.
    #[must_use]
    pub fn relevant_to(&self, state: &RolloutState) -> Self {
        let planned = std::cell::LazyCell::new(|| state.planned_members().iter().collect::<BTreeSet<_>>());
        let pipelines = self.desired.rollout().map(|rollout| &rollout.pipeline).into_iter();
        let reads_fleet = self.hub.policies.0.iter().any(|policy| !policy.allowed_strategies.is_empty())
            && pipelines.chain(state.run().map(|run| &run.pipeline)).any(|one| one.strategy_name().is_some());
        let members = self.members.filtered(|name, info| {
            reads_fleet
                || state.members.contains_key(name)
                || concerns_member(state, &self.desired, name, info)
                || self.assignments.contains_key(name)
                || self.recovery.as_ref().is_some_and(|recovery| recovery.assignments.contains_key(name))
                || planned.contains(name)
        });
        let keys = annotations_read(state, &self.desired);
        let annotated = members.iter().filter(|(_, info)| info.annotations.keys().any(|key| !keys.contains(key)));
        let mut relevant = Self { members: members.clone(), ..self.clone() };
        relevant.members.extend(annotated.map(|(name, info)| (name.clone(), info.with_annotations(&keys))));
        relevant.with_current_windows(state)
    }

    /// Returns the inputs without the closed periods that a decision on `state` does not read.
    #[must_use]
    pub fn with_current_windows(mut self, state: &RolloutState) -> Self {
        self.hub.policies = self.hub.policies.as_of(self.now.max(state.header.decided_at));
        self
    }

    /// Applies the input changes that result from committing `commands`. New assignments get `fence` as their
    /// assignment fence.
    pub fn apply_commands(&mut self, commands: &[Command], fence: Fence) {
        for command in commands {
            match command {
                Command::Assign { member, spec } => {
                    self.assignments.insert(member.clone(), RolloutAssignmentSpec { fence, ..(**spec).clone() });
                }
                Command::Forget { member } => {
                    self.assignments.remove(member);
                    self.reports.remove(member);
                }
                Command::Claim { members, targets, claim } => self.claims.held.claim(members, targets, claim),
                Command::Release { members, targets } => self.claims.held.release(members, targets),
                Command::SetRetained { uid, member, state } => {
                    self.claims.retained.set(uid, member, state.as_deref().cloned());
                }
                Command::DeleteUpload { member } => {
                    if let Some(recovery) = &mut self.recovery {
                        Arc::make_mut(recovery).assignments.remove(member);
                    }
                }
                Command::EmitEvent { .. } | Command::AcceptHub | Command::ReleaseFinalizer => {}
            }
        }
    }

    /// Returns the diff from these inputs to `next`. `fence` is the assignment fence that the previous decision's
    /// assignments received.
    pub fn diff_to(&self, next: &Self, fence: Fence) -> InputsDiff {
        let others = next.without_maps();
        InputsDiff {
            now: next.now,
            fence,
            members: MapDiff::between(&self.members, &next.members),
            assignments: MapDiff::between(&self.assignments, &next.assignments),
            reports: MapDiff::between(&self.reports, &next.reports),
            held: self.claims.held.diff_to(&next.claims.held),
            reserved: self.claims.reserved.diff_to(&next.claims.reserved),
            retained: MapDiff::between(&self.claims.retained.0, &next.claims.retained.0),
            samples: MapDiff::between(&self.samples, &next.samples),
            alerts: MapDiff::between(&self.alerts, &next.alerts),
            others: (others != self.without_maps()).then(|| Box::new(others)),
        }
    }

    /// Applies a diff to these inputs.
    pub fn apply_diff(&mut self, diff: &InputsDiff) {
        let InputsDiff {
            now,
            fence: _,
            members,
            assignments,
            reports,
            held,
            reserved,
            retained,
            samples,
            alerts,
            others,
        } = diff;
        members.apply(&mut self.members);
        assignments.apply(&mut self.assignments);
        reports.apply(&mut self.reports);
        self.claims.held.apply_diff(held);
        self.claims.reserved.apply_diff(reserved);
        retained.apply(&mut self.claims.retained.0);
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
            alerts: ReceivedAlerts::new(),
            ..self.clone()
        }
    }

    /// Returns the number of map entries, which is roughly proportional to the size of the inputs.
    pub fn entry_count(&self) -> usize {
        let uploaded = self.recovery.as_ref().map_or(0, |recovery| recovery.assignments.len());
        self.assignments.len()
            + self.reports.len()
            + self.claims.held.values().next().map_or(0, |claims| claims.len())
            + self.samples.len()
            + uploaded
    }
}
