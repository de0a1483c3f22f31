//! A campaign: one revision on its way over the members of a plan.
//!
//! A rollout has at most two. The latest run is one. After a run that was given up, members that join later or were
//! silent catch up with what was accepted before it, which is the other (rule 35). What is decided about the one is
//! decided about the other by the same functions.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Inputs, Map, MemberRecord, MemberStage, Run};

/// One revision on its way over the members of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Campaign {
    /// The run.
    pub run: Run,
    /// Names of the members, in the order in which they are updated.
    pub members: Arc<Vec<String>>,
    /// The number of members whose waves have begun, from the first on. Those beyond get nothing.
    pub wave_end: usize,
}

/// The campaign that is meant, of the two that a rollout can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Which {
    /// The campaign of the latest run.
    Latest,
    /// The campaign of members that catch up with what was accepted before the latest run.
    CatchUp,
}

impl Campaign {
    /// A run with members none of whom was told anything yet.
    pub(crate) fn new(run: Run, members: Vec<String>) -> Self {
        Self { run, members: Arc::new(members), wave_end: 0 }
    }

    /// Members whose waves have begun.
    pub fn begun(&self) -> &[String] {
        self.members.get(..self.wave_end).unwrap_or(&self.members)
    }

    /// Members whose waves have not begun.
    pub fn beyond(&self) -> &[String] {
        self.members.get(self.wave_end..).unwrap_or_default()
    }

    /// The stage of a member in the run.
    pub(crate) fn stage_of(&self, records: &Map<MemberRecord>, member: &str) -> MemberStage {
        records.get(member).map_or(MemberStage::Planned, |record| self.run.stage_of(record))
    }

    /// Planned members whose stage fulfils the condition `is`.
    fn in_stage<'a>(&'a self, records: &Map<MemberRecord>, is: impl Fn(MemberStage) -> bool) -> Vec<&'a str> {
        self.members.iter().map(String::as_str).filter(|name| is(self.stage_of(records, name))).collect()
    }

    /// Planned members that failed in the run and were told to return.
    pub(crate) fn given_back(&self, records: &Map<MemberRecord>) -> Vec<&str> {
        self.in_stage(records, MemberStage::is_given_back)
    }

    /// Planned members that have failed, and are back.
    pub(crate) fn returned(&self, records: &Map<MemberRecord>) -> Vec<&str> {
        self.in_stage(records, |stage| matches!(stage, MemberStage::Returned { .. }))
    }

    /// Planned members that neither run the revision nor have failed at it: after a success those that it is owed to.
    pub(crate) fn pending(&self, records: &Map<MemberRecord>) -> Vec<&str> {
        self.in_stage(records, |stage| {
            let arrived = matches!(stage, MemberStage::Healthy { .. } | MemberStage::Unhealthy { .. });
            !arrived && !stage.is_given_back()
        })
    }

    /// Planned members that have still to get the revision, and were not told to run it yet.
    pub(crate) fn untold(&self, records: &Map<MemberRecord>) -> Vec<&str> {
        self.in_stage(records, |stage| !stage.is_assigned() && !stage.is_given_back())
    }

    /// Pending members: first those that are silent or on their way, then those that a person keeps out.
    pub(crate) fn owed(&self, records: &Map<MemberRecord>, inputs: &Inputs) -> (Vec<&str>, Vec<&str>) {
        self.pending(records).into_iter().partition(|name| !inputs.keeps_out(name, self.stage_of(records, name)))
    }

    /// Planned members that are healthy at the revision, and also run pods of an older template.
    pub(crate) fn partial(&self, records: &Map<MemberRecord>) -> Vec<&str> {
        let mut healthy = self.in_stage(records, |stage| matches!(stage, MemberStage::Healthy { .. }));
        healthy.retain(|name| records.get(*name).is_some_and(|record| record.partial));
        healthy
    }
}
