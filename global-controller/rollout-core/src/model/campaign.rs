//! A campaign is the delivery of one revision to an ordered list of members, called its plan.
//!
//! A rollout has at most two campaigns. The first is the latest run. The second is the catch-up (rule 35): after a
//! failed run, members that joined late or were unreachable receive the previously accepted revision. The same decision
//! code handles both.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Inputs, Map, MemberPhase, MemberRecord, Run};

/// The delivery of one revision to the members of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Campaign {
    /// The run.
    pub run: Run,
    /// The plan: the member names, in update order.
    pub members: Arc<Vec<String>>,
    /// The number of members in started waves, counted from the start of `members`. The remaining members get no
    /// assignment.
    pub wave_end: usize,
}

/// Selects one of a rollout's two campaigns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CampaignKind {
    /// The campaign of the latest run.
    Latest,
    /// The catch-up to the revision that was accepted before the latest run.
    CatchUp,
}

impl Campaign {
    /// Creates a campaign in which no wave has started.
    pub(crate) fn new(run: Run, members: Vec<String>) -> Self {
        Self { run, members: Arc::new(members), wave_end: 0 }
    }

    /// Returns the members in started waves.
    pub fn started_members(&self) -> &[String] {
        self.members.get(..self.wave_end).unwrap_or(&self.members)
    }

    /// Returns the members whose waves have not started.
    pub fn unstarted_members(&self) -> &[String] {
        self.members.get(self.wave_end..).unwrap_or_default()
    }

    /// Returns a member's phase in the run.
    pub(crate) fn phase_of(&self, records: &Map<MemberRecord>, member: &str) -> MemberPhase {
        records.get(member).map_or(MemberPhase::Planned, |record| self.run.phase_of(record))
    }

    /// Returns the planned members whose phase matches `predicate`.
    fn members_in_phase<'a>(
        &'a self,
        records: &Map<MemberRecord>,
        predicate: impl Fn(MemberPhase) -> bool,
    ) -> Vec<&'a str> {
        self.members.iter().map(String::as_str).filter(|name| predicate(self.phase_of(records, name))).collect()
    }

    /// Returns the planned members that failed in the run and were assigned a rollback.
    pub(crate) fn failed_members(&self, records: &Map<MemberRecord>) -> Vec<&str> {
        self.members_in_phase(records, MemberPhase::is_rollback_assigned)
    }

    /// Returns the planned members that failed and have rolled back.
    pub(crate) fn rolled_back_members(&self, records: &Map<MemberRecord>) -> Vec<&str> {
        self.members_in_phase(records, |phase| matches!(phase, MemberPhase::RolledBack { .. }))
    }

    /// Returns the planned members that have neither reached the revision nor failed. After a successful run, these are
    /// the deferred members.
    pub(crate) fn pending_members(&self, records: &Map<MemberRecord>) -> Vec<&str> {
        self.members_in_phase(records, MemberPhase::is_pending)
    }

    /// Returns the planned members that still need the revision and have not been assigned it.
    pub(crate) fn unassigned_members(&self, records: &Map<MemberRecord>) -> Vec<&str> {
        self.members_in_phase(records, |phase| !phase.is_assigned() && !phase.is_rollback_assigned())
    }

    /// Splits the pending members into `(unreachable or updating, cordoned)`.
    pub(crate) fn deferred_members(&self, records: &Map<MemberRecord>, inputs: &Inputs) -> (Vec<&str>, Vec<&str>) {
        self.pending_members(records)
            .into_iter()
            .partition(|name| !inputs.is_blocked_by_cordon(name, self.phase_of(records, name)))
    }

    /// Returns the planned members that are healthy at the revision but still run pods of an older template.
    pub(crate) fn partial_members(&self, records: &Map<MemberRecord>) -> Vec<&str> {
        let mut healthy = self.members_in_phase(records, |phase| matches!(phase, MemberPhase::Healthy { .. }));
        healthy.retain(|name| records.get(*name).is_some_and(|record| record.partial));
        healthy
    }
}
