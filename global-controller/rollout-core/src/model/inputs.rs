//! The inputs of a decision other than the rollout's own state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{ClusterScopeRolloutStatus, RolloutAssignment, RolloutAssignmentSpec, RolloutAssignmentStatus};

use crate::common::{MemberMap, MemberName, Timestamp};
use crate::gate::{AlertQuery, AlertReadings, Evidence, FiringAlert, GateSettings};
use crate::model::{
    ActionInfo, Claims, HubInfo, MemberInfo, MemberPhase, MemberRecord, Policy, Problem, Reachability, Rollout, Run,
    Stage, Target,
};

/// The inputs of a decision about one rollout, other than its state.
///
/// Cloning is cheap regardless of fleet size. The driver must build the inputs from complete lists only: an empty
/// `members` means that the hub has no members, and all assignments are then forgotten. `assignments` must be at least
/// as recent as the state.
#[derive(Clone, Debug, PartialEq)]
pub struct Inputs {
    /// The time of the decision.
    pub now: Timestamp,
    /// The rollout object on the hub.
    pub desired: DesiredState,
    /// Every `MemberCluster` on the hub.
    pub members: MemberMap<MemberInfo>,
    /// The rollout's committed assignments by member. Each assignment fence (`spec.fence`) is derived from the store
    /// revision.
    pub assignments: MemberMap<RolloutAssignmentSpec>,
    /// Each member's latest report for this rollout's UID.
    pub reports: MemberMap<RolloutAssignmentStatus>,
    /// The claims on the rollout's targets. Must be as recent as the state.
    pub claims: Claims,
    /// The user actions on this rollout whose outcome is not yet on the hub, ordered by `created_at` and UID.
    pub actions: Vec<ActionInfo>,
    /// What the rollout's gates have measured.
    pub evidence: Evidence,
    /// What the leader has read from Alertmanager for the rollout's alert gates. It is not stored, and the driver
    /// replaces it every few seconds.
    pub alerts: AlertReadings,
    /// The gate settings.
    pub gates: Arc<GateSettings>,
    /// The maximum number of members that change in one decision, at least 1. Each needs up to three operations in the
    /// store transaction.
    pub batch_size: usize,
    /// Whether the hub watch is up to date. No run progresses while it is stale.
    pub hub_fresh: bool,
    /// The time at which this leader started deciding, or the epoch for a read-only caller.
    ///
    /// Members may have been unable to report before then, so an earlier deadline does not count against a member until
    /// its report has had time to arrive.
    pub leading_since: Timestamp,
    /// The state of the hub, other than the rollout object.
    pub hub: HubInfo,
    /// The data from which runs are rebuilt if the store was lost or rewound. Always set for a store that started
    /// empty.
    pub recovery: Option<Arc<Recovery>>,
}

/// The rollout object on the hub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DesiredState {
    /// The object exists and is valid.
    Present {
        /// The validated spec.
        rollout: Arc<Rollout>,
    },
    /// The object exists but is invalid, which happens only if it was stored before a schema change. The run is still
    /// monitored and failed members roll back, but it does not advance.
    Invalid {
        /// All validation problems. Never empty.
        problems: Arc<[Problem]>,
        /// The object's `metadata.generation`.
        generation: i64,
    },
    /// The object is being deleted. Unfinished runs are rolled back, and then all assignments are withdrawn.
    /// This also applies to an object that no longer exists, until
    /// [`super::RolloutState::is_fully_deleted`].
    Deleted {
        /// The object's `metadata.generation`.
        generation: i64,
    },
}

/// The data from which runs are rebuilt (adopted) after the store was lost or rewound (rule 42).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recovery {
    /// The epoch of the store. Records from an earlier epoch are adopted before anything else is decided.
    pub epoch: i64,
    /// The rollout's status on the hub, or the default if it has none or no longer exists.
    pub status: ClusterScopeRolloutStatus,
    /// Whether the status reflects the current spec.
    pub is_current: bool,
    /// The assignment and status that each member uploaded for this rollout and that have not been adopted yet.
    pub assignments: MemberMap<RolloutAssignment>,
}

impl DesiredState {
    /// Returns the validated spec, if there is one.
    pub fn rollout(&self) -> Option<&Arc<Rollout>> {
        match self {
            Self::Present { rollout } => Some(rollout),
            Self::Invalid { .. } | Self::Deleted { .. } => None,
        }
    }

    /// Returns the object's `metadata.generation`.
    pub fn generation(&self) -> i64 {
        match self {
            Self::Present { rollout } => rollout.generation,
            Self::Invalid { generation, .. } | Self::Deleted { generation } => *generation,
        }
    }

    /// Returns whether the rollout is being deleted or no longer exists.
    pub fn is_deleted(&self) -> bool {
        matches!(self, Self::Deleted { .. })
    }
}

impl Inputs {
    /// Returns a copy whose time is at least `time`, so that time never goes backward between decisions.
    pub(crate) fn not_before(&self, time: Timestamp) -> Self {
        Self { now: self.now.max(time), ..self.clone() }
    }

    /// Returns the alerts in the latest reading of a query.
    pub(crate) fn alerts_of(&self, query: &AlertQuery) -> &[FiringAlert] {
        self.alerts.get(query).map_or(&[], |reading| &reading.alerts)
    }

    /// Returns the reachability of a member's agent. A member without a `MemberCluster` is unreachable. A connected
    /// member that has not uploaded its assignments is `Unknown`.
    pub fn reachability(&self, member: &MemberName) -> Reachability {
        match self.acting_member(member) {
            None => Reachability::Unreachable,
            Some(MemberInfo { reachable: Reachability::Reachable, uploaded: false, .. }) => Reachability::Unknown,
            Some(info) => info.reachable,
        }
    }

    /// Returns the member whose agent acts for `member`, if any. This is the member itself or, for objects on the hub,
    /// the hub member, even after the member's `MemberCluster` is deleted.
    fn acting_member(&self, member: &MemberName) -> Option<&MemberInfo> {
        self.hub.member.as_ref().map(|hub| &hub.info).or_else(|| self.members.get(member))
    }

    /// Returns the binding of the cluster to which the member's assignments are applied.
    pub(crate) fn binding(&self, member: &MemberName) -> Option<&crds::Binding> {
        self.acting_member(member).map(|info| &info.binding)
    }

    /// Returns the explanation if the agent that acts for the member reaches the wrong cluster (rule 53).
    pub(crate) fn mismatch(&self, member: &MemberName) -> Option<&str> {
        self.acting_member(member)?.mismatch.as_deref()
    }

    /// Returns the error that blocks the agent that acts for a member, if any.
    pub(crate) fn problem(&self, member: &MemberName) -> Option<&str> {
        self.acting_member(member)?.problem.as_deref().or_else(|| {
            // An observation has no progress to report, except that it is being retried.
            let (assignment, report) = self.report(member)?;
            let is_retried =
                assignment.intent == crds::Intent::Observe && report.outcome == crds::ReportOutcome::Progressing;
            is_retried.then_some(report.message.as_str())
        })
    }

    /// Returns whether there is an agent that can receive the member's assignments.
    pub(crate) fn has_agent(&self, member: &MemberName) -> bool {
        self.acting_member(member).is_some()
    }

    /// Returns whether a member's agent is reachable.
    pub(crate) fn is_reachable(&self, member: &MemberName) -> bool {
        self.reachability(member) == Reachability::Reachable
    }

    /// Returns whether a member's agent is unreachable.
    pub(crate) fn is_unreachable(&self, member: &MemberName) -> bool {
        self.reachability(member) == Reachability::Unreachable
    }

    /// Returns whether the store knows the member's assignments. Always true for a member without a `MemberCluster`.
    pub fn has_uploaded(&self, member: &MemberName) -> bool {
        self.acting_member(member).is_none_or(|info| info.uploaded)
    }

    /// Returns the index of a member's stage in a run: the stage that assigned it the revision, or else the first one
    /// that matches it.
    pub(crate) fn stage_of(&self, run: &Run, member: &MemberName, record: Option<&MemberRecord>) -> usize {
        if run.stages.len() <= 1 {
            return 0;
        }
        // A cluster that got v2 in staging and is then relabeled for prod stays in staging for v2 (rule 55).
        let updated = record.filter(|record| record.run == run.id && !record.phase.is_unassigned());
        let assigned_in = updated.and_then(|record| record.stage.as_ref());
        let index = assigned_in.and_then(|name| run.stages.iter().position(|stage| stage.name == *name));
        index.unwrap_or_else(|| run.pipeline.position_of(member, self.labels_of(member)))
    }

    /// Returns whether the rollout selects a member. A spec that cannot be read may select any, and a deleted one none.
    pub(crate) fn is_selected(&self, member: &MemberName) -> bool {
        if self.is_leaving(member) {
            return false;
        }
        let Some(rollout) = self.desired.rollout() else { return !self.desired.is_deleted() };
        rollout.targets.iter().any(|target| target == member) || rollout.matches(member, self.labels_of(member))
    }

    /// Returns whether the rollout selects a member that has a `MemberCluster`.
    pub(crate) fn is_selected_member(&self, member: &MemberName) -> bool {
        self.members.contains_key(member) && self.is_selected(member)
    }

    /// Returns whether a member's `MemberCluster` is being deleted, while its agent can still act.
    pub(crate) fn is_leaving(&self, member: &MemberName) -> bool {
        self.members.get(member).is_some_and(|info| info.is_leaving)
    }

    /// Returns a member's labels, which are empty if it has no `MemberCluster`.
    pub(crate) fn labels_of(&self, member: &MemberName) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.members.get(member).map_or(&NONE, |info| &info.labels)
    }

    /// Returns whether a member is cordoned.
    pub fn is_cordoned(&self, member: &MemberName) -> bool {
        self.members.get(member).is_some_and(|info| info.cordoned)
    }

    /// Returns whether a member's agent is too old to understand the run's assignments (rule 49).
    pub(crate) fn is_agent_too_old(&self, run: &Run, member: &MemberName) -> bool {
        self.acting_member(member).is_some_and(|info| info.api_level < self.required_api_level(run, member))
    }

    /// Returns the API level that a member's agent needs for a run. An agent that knows no handover would prune a moved object.
    pub(crate) fn required_api_level(&self, run: &Run, member: &MemberName) -> i32 {
        let uid = self.desired.rollout().map(|rollout| &rollout.uid);
        let would_be_pruned = |target: &Target| {
            self.claims.holder(member, target).is_some_and(|claim| Some(&claim.uid) == uid)
                && !run.payload.objects().iter().any(|object| target.is(object))
        };
        let needs_handover = self.wanted_elsewhere(member).into_iter().any(would_be_pruned);
        run.payload.api_level().max(if needs_handover { crds::HANDOVER_API_LEVEL } else { crds::FIRST_API_LEVEL })
    }

    /// Returns the objects that the spec has dropped, and that other rollouts want in a member (rule 7).
    pub(crate) fn wanted_elsewhere(&self, member: &MemberName) -> BTreeSet<&Target> {
        self.claims.recipients.iter().flat_map(|one| one.wanted_in(member, self.labels_of(member))).collect()
    }

    /// Returns whether a cordon prevents assigning the revision to a member. A member that was already assigned
    /// continues.
    pub(crate) fn is_blocked_by_cordon(&self, member: &MemberName, phase: MemberPhase) -> bool {
        self.is_cordoned(member) && !phase.is_assigned()
    }

    /// Returns the member's committed assignment and its report on that assignment, matched by the assignment fence. A
    /// report on an earlier assignment is ignored, because it may describe the health of a different revision.
    pub fn report(&self, member: &MemberName) -> Option<(&RolloutAssignmentSpec, &RolloutAssignmentStatus)> {
        let assignment = self.assignments.get(member)?;
        let report = self.reports.get(member)?;
        (report.fence == assignment.fence).then_some((assignment, report))
    }

    /// Returns whether a step could update and measure a member now.
    pub(crate) fn is_available(&self, name: &MemberName) -> bool {
        self.is_reachable(name) && self.has_uploaded(name) && !self.is_cordoned(name)
    }

    /// Returns a member's stage in the spec.
    pub(crate) fn stage_in_spec<'a>(&self, rollout: &'a Rollout, member: &MemberName) -> &'a Stage {
        rollout.pipeline.stage_at(rollout.pipeline.position_of(member, self.labels_of(member)))
    }

    /// Returns the policies that apply when a run updates a member.
    pub fn policies_for<'a>(
        &'a self,
        run: &'a Run,
        member: &'a MemberName,
    ) -> impl Iterator<Item = &'a Arc<Policy>> + Clone {
        self.hub.policies.matching(run, member, self.labels_of(member))
    }

    /// Returns whether the run is expedited, and every policy that matches on the member allows that.
    pub fn is_expedited(&self, run: &Run, member: &MemberName) -> bool {
        run.expedited_by.is_some() && self.policies_for(run, member).all(|policy| policy.allow_expedite)
    }
}
