//! Applies the policies to updates that are assigned but have not started (rule 77).
//!
//! Delivery and decisions use the same check, so that no deadline runs for an assignment that is not sent.

use std::sync::Arc;

use crds::{Intent, ReportOutcome, RolloutAssignmentSpec, RolloutAssignmentStatus};
use persistent_map::Map;

use super::policy::{has_applied, policy_block};
use crate::common::{MemberName, Timestamp};
use crate::gate::{AlertReadings, Evidence};
use crate::model::{
    Claims, DesiredState, HubInfo, Inputs, MemberInfo, MemberPhase, MemberRecord, Outage, Policies, RolloutState, Run,
    UpdateStatus,
};

/// An assignment that a replica is about to send.
#[derive(Clone, Copy, Debug)]
pub struct Delivery<'a> {
    /// The assignment as it is stored.
    pub assignment: &'a RolloutAssignmentSpec,
    /// The member's latest report for the rollout, under any fence.
    pub report: Option<&'a RolloutAssignmentStatus>,
    /// The state of the rollout.
    pub state: &'a RolloutState,
}

impl Delivery<'_> {
    fn record(&self) -> Option<&MemberRecord> {
        self.state.members.get(self.assignment.member.as_str())
    }

    /// Returns whether sending the assignment can start an update. No other assignment is ever withheld.
    pub fn starts_update(&self) -> bool {
        self.assignment.intent == Intent::Apply
            && self.record().is_none_or(|record| !has_started(self.assignment, self.report, record))
    }

    /// Returns whether the leader has stopped the member's deadline, because the member is unreachable or blocked.
    pub fn is_suspended(&self) -> bool {
        self.record().is_none_or(|record| matches!(record.outage, Outage::Ongoing | Outage::Withheld))
    }

    /// Returns whether a policy blocks the update at `now`. Only the labels and annotations of `member` are read.
    pub fn is_blocked(&self, policies: &Policies, member: MemberInfo, now: Timestamp) -> bool {
        let name = &MemberName::from(&self.assignment.member);
        let Some(run) = self.state.live_runs().rfind(|run| run.has_issued(self.assignment)) else {
            // Nothing waits for the assignments of a superseded run, and its selection is no longer checked.
            let mut selecting = policies.0.iter().filter(|policy| policy.selects(name, &member.labels));
            return selecting
                .any(|policy| policy.problem.is_some() || !policy.allows_strategy(None) || policy.is_closed_at(now));
        };
        let inputs = Inputs {
            now,
            members: [(name.clone(), member)].into_iter().collect(),
            hub: HubInfo { policies: policies.effective_at(now), ..HubInfo::default() },
            // The policies do not read the rest for an assigned member.
            desired: DesiredState::Deleted { generation: 0 },
            assignments: Map::new(),
            reports: Map::new(),
            claims: Claims::default(),
            actions: Vec::new(),
            evidence: Evidence::default(),
            alerts: AlertReadings::new(),
            gates: Arc::default(),
            batch_size: 1,
            hub_fresh: true,
            leading_since: Timestamp::EPOCH,
            recovery: None,
        };
        policy_block(run, name, self.record(), &inputs).is_some()
    }
}

/// Returns whether a policy blocks an update that the run has assigned and the agent is not known to have started.
pub(crate) fn is_withheld(run: &Run, member: &MemberName, record: &MemberRecord, inputs: &Inputs) -> bool {
    matches!(run.phase_of(record), MemberPhase::Applying { .. })
        && policy_block(run, member, Some(record), inputs).is_some()
        && inputs.assignments.get(member).is_some_and(|spec| !has_started(spec, inputs.reports.get(member), record))
}

/// Returns whether a reachable agent keeps retrying an update that a policy now blocks.
pub(crate) fn needs_recall(run: &Run, member: &MemberName, record: &MemberRecord, inputs: &Inputs) -> bool {
    is_withheld(run, member, record, inputs)
        && inputs.is_reachable(member)
        && inputs.reports.get(member).is_some_and(is_obstructed)
}

/// Returns whether the agent is known to have acted on an `Apply` assignment, or on an earlier issue of it.
fn has_started(spec: &RolloutAssignmentSpec, report: Option<&RolloutAssignmentStatus>, record: &MemberRecord) -> bool {
    match report {
        _ if matches!(record.phase, MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. }) => true,
        // The agent still holds the pod canary that this assignment promotes.
        Some(report) if report.fence != spec.fence && has_healthy_canary(report) => false,
        Some(report) if has_applied(spec, report) => true,
        // The agent has this assignment, and has acted on it unless it could apply nothing.
        Some(report) if report.fence == spec.fence => !is_obstructed(report),
        // Every `Apply` follows an `Observed` report, so this progress is not that of another update.
        Some(report) if report.fence.epoch == spec.fence.epoch => report.outcome == ReportOutcome::Progressing,
        // After a store loss, the record is rebuilt from the member's own copy.
        _ => record.updated() == UpdateStatus::Yes,
    }
}

/// Returns whether the agent reports a healthy pod canary beside the old pods.
fn has_healthy_canary(report: &RolloutAssignmentStatus) -> bool {
    report.workload.as_ref().is_some_and(|observed| observed.healthy && !observed.canaries.is_empty())
}

/// Returns whether the agent could apply nothing, and will apply the assignment as soon as it can.
fn is_obstructed(report: &RolloutAssignmentStatus) -> bool {
    matches!(report.outcome, ReportOutcome::Rejected | ReportOutcome::WorkloadMissing | ReportOutcome::ManagedByGitOps)
        && !report.cause.as_ref().is_some_and(|cause| cause.partially_applied)
}
