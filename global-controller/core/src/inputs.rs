//! All that a decision is taken on beside the rollout's own state, as one value that can be recorded.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{ClusterScopeRolloutStatus, RolloutAssignment, RolloutAssignmentStatus};
use serde::{Deserialize, Serialize};

use crate::{
    ActionFacts, Claims, GateSettings, HeardAlerts, HubFacts, Map, MemberStage, Millis, Problem, Rollout, Run, Samples,
};

/// All that a decision about one rollout is taken on beside its state.
///
/// Copying it costs little, whatever the size of the fleet. The driver fills it only from complete lists: an empty
/// `members` means that the hub has none, and every assignment is forgotten then. `assignments` must be at least as new
/// as the state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Inputs {
    /// The time of the decision.
    pub now: Millis,
    /// The rollout's object as the hub has it.
    pub desired: DesiredState,
    /// Every `MemberCluster` on the hub.
    pub members: Map<MemberFacts>,
    /// The committed assignments of this rollout by member, with `spec.fence` as the store's revision made it.
    pub assignments: Map<RolloutAssignment>,
    /// The newest report about this rollout's uid of each member.
    pub reports: Map<RolloutAssignmentStatus>,
    /// The claims on what this rollout changes; as new as the state.
    pub claims: Claims,
    /// The actions of people on this rollout's runs, as far as their outcome is not on the hub yet, by (`created_at`,
    /// uid).
    pub actions: Vec<ActionFacts>,
    /// The measurements, each series of this rollout with its latest gate.
    pub samples: Samples,
    /// The alerts that Alertmanagers have told of, by fingerprint.
    pub alerts: HeardAlerts,
    /// The configuration of gates.
    pub gates: Arc<GateSettings>,
    /// True if the hub's watch is alive. While it is silent nothing goes forward.
    pub hub_fresh: bool,
    /// The time at which this leader began to decide; 0 for somebody who only looks. What fell due before, while nobody
    /// may have been able to report, is not held against a member before its report had time to arrive.
    pub judging_since: Millis,
    /// The facts about the hub, beside the rollout's own object.
    pub hub: HubFacts,
    /// The sources that tell of runs which the store may not know. A store that began empty has them too, for good.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Arc<Recovery>>,
}

/// The rollout's object as the hub has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "is")]
pub enum DesiredState {
    /// The object is there and valid.
    Present {
        /// The specification that a person asked for.
        rollout: Arc<Rollout>,
    },
    /// The object is there and invalid, which happens only to an object that was stored before a schema change. A run
    /// goes on being watched, members that fail return, and it takes no step forward.
    Invalid {
        /// All that is wrong with the object; not empty.
        problems: Arc<[Problem]>,
        /// The object's metadata.generation.
        generation: i64,
    },
    /// The object's deletion was asked for: a rollback under way is finished, then the rollout is withdrawn from every
    /// member, and no other workload changes. The same counts for an object that is gone, until
    /// [`crate::RolloutState::is_spent`].
    Deleted {
        /// The object's metadata.generation.
        generation: i64,
    },
}

/// The sources that tell of runs which the store may not know, because it was lost or went back (rule 42).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// Epoch of the store. Records of an earlier one are adopted before anything else is decided.
    pub epoch: i64,
    /// Status of the rollout on the hub; the default of a rollout that has none, or is gone.
    pub status: ClusterScopeRolloutStatus,
    /// True if the status speaks of the specification of now.
    pub is_current: bool,
    /// The assignment of this rollout that each member has, with its status, as uploaded and not taken up yet.
    pub assignments: Map<RolloutAssignment>,
}

/// The facts about one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberFacts {
    /// Labels of the `MemberCluster`.
    pub labels: BTreeMap<String, String>,
    /// The state of the connection to the member's agent.
    pub reachable: Reachability,
    /// True if a person keeps the member out of new waves.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cordoned: bool,
    /// True if the store knows what the member was told before: always, but in a store that was lost or went back,
    /// which the member has to tell first.
    pub uploaded: bool,
    /// The API level that the member's agent understands, see [`crds::AGENT_API_LEVEL`]; 1 where it has not said so.
    pub api_level: i32,
}

/// The state of the connection to a member's agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reachability {
    /// The agent was heard lately.
    Reachable,
    /// The agent has been silent for too long.
    Unreachable,
    /// A new leader has not heard the agent yet and can't judge.
    Unknown,
}

impl MemberFacts {
    /// Value of a label; empty where the member doesn't have it.
    pub(crate) fn label(&self, key: &str) -> &str {
        self.labels.get(key).map_or("", String::as_str)
    }
}

impl DesiredState {
    /// The valid specification, where there is one.
    pub fn rollout(&self) -> Option<&Arc<Rollout>> {
        match self {
            Self::Present { rollout } => Some(rollout),
            Self::Invalid { .. } | Self::Deleted { .. } => None,
        }
    }

    /// The object's metadata.generation.
    pub fn generation(&self) -> i64 {
        match self {
            Self::Present { rollout } => rollout.generation,
            Self::Invalid { generation, .. } | Self::Deleted { generation } => *generation,
        }
    }

    /// True if the rollout is to go, or is gone.
    pub fn is_deleted(&self) -> bool {
        matches!(self, Self::Deleted { .. })
    }
}

impl Inputs {
    /// The inputs at this time, if that is later: time in decisions never runs back behind the last one.
    pub(crate) fn not_before(&self, time: Millis) -> Self {
        Self { now: self.now.max(time), ..self.clone() }
    }

    /// True if nothing but the time, reports and assignments is other than in the inputs before.
    pub fn brings_only_reports(&self, before: &Self) -> bool {
        let others = |inputs: &Self| {
            // The status changes all the time, and is read only when one of these two asks for an adoption.
            let recovery = inputs.recovery.as_ref().map(|recovery| (recovery.epoch, recovery.assignments.clone()));
            (recovery, Self { now: 0, reports: Map::new(), assignments: Map::new(), recovery: None, ..inputs.clone() })
        };
        others(self) == others(before)
    }

    /// The state of the connection to a member's agent; a member without `MemberCluster` is unreachable. One that has
    /// not told yet what it was told before can't be judged.
    pub fn reachability(&self, member: &str) -> Reachability {
        match self.speaker(member) {
            None => Reachability::Unreachable,
            Some(MemberFacts { reachable: Reachability::Reachable, uploaded: false, .. }) => Reachability::Unknown,
            Some(facts) => facts.reachable,
        }
    }

    /// The facts about the member whose agent speaks for this one: its own, or the hub, which has its object also when its
    /// `MemberCluster` is gone. None if nobody does.
    fn speaker(&self, member: &str) -> Option<&MemberFacts> {
        self.hub.member.as_ref().map(|hub| &hub.facts).or_else(|| self.members.get(member))
    }

    /// True if somebody is left who can be told what a member is to do.
    pub(crate) fn is_there(&self, member: &str) -> bool {
        self.speaker(member).is_some()
    }

    /// True if a member's agent is heard.
    pub(crate) fn is_heard(&self, member: &str) -> bool {
        self.reachability(member) == Reachability::Reachable
    }

    /// True if a member's agent is silent.
    pub(crate) fn is_silent(&self, member: &str) -> bool {
        self.reachability(member) == Reachability::Unreachable
    }

    /// True if the store knows what the member was told before; there is nothing to know of one without
    /// `MemberCluster`.
    pub fn is_known(&self, member: &str) -> bool {
        self.speaker(member).is_none_or(|facts| facts.uploaded)
    }

    /// The images that a member gets in a run by its labels of this moment, by container.
    pub(crate) fn images_for(&self, run: &Run, member: &str) -> BTreeMap<String, String> {
        run.payload.images_for(member, self.labels_of(member))
    }

    /// True if a member of which these images were seen runs what it gets in a run by now. The hub can't see whether
    /// whole objects are as they are to be.
    pub(crate) fn runs_it(&self, run: &Run, member: &str, images: &BTreeMap<String, String>) -> bool {
        let wanted = self.images_for(run, member);
        run.payload.workload().is_some() && wanted.iter().all(|(container, image)| images.get(container) == Some(image))
    }

    /// The labels of a member; one without `MemberCluster` has none.
    pub(crate) fn labels_of(&self, member: &str) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.members.get(member).map_or(&NONE, |facts| &facts.labels)
    }

    /// True if a person keeps a member out of new waves.
    pub fn is_cordoned(&self, member: &str) -> bool {
        self.members.get(member).is_some_and(|facts| facts.cordoned)
    }

    /// True if a member's agent is too old for what a run delivers (rule 49): it would not understand the assignment.
    pub(crate) fn is_too_old(&self, run: &Run, member: &str) -> bool {
        self.speaker(member).is_some_and(|facts| facts.api_level < run.payload.api_level())
    }

    /// True if a cordon keeps a member from being told to run the revision: one that was told before goes on.
    pub(crate) fn keeps_out(&self, member: &str, stage: MemberStage) -> bool {
        self.is_cordoned(member) && !stage.is_assigned()
    }

    /// The member's report, if it answers its committed assignment. One that answers an earlier assignment
    /// says nothing about the present one: its health is that of another revision.
    pub fn report(&self, member: &str) -> Option<(&RolloutAssignment, &RolloutAssignmentStatus)> {
        let assignment = self.assignments.get(member)?;
        let report = self.reports.get(member)?;
        (report.fence == assignment.spec.fence).then_some((assignment, report))
    }
}
