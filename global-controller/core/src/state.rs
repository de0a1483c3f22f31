//! The durable state of a rollout.
//!
//! Stored as separate records, so that the work per change is proportional to the change: the header with the latest
//! run, the plan, the history, each payload in it, and one record per member.

use std::collections::BTreeSet;

use crds::Revision;
use serde::{Deserialize, Serialize};

use crate::actions::ActionLog;
use crate::alerts::Alerts;
use crate::campaign::Which;
use crate::gates::{OpenGate, OpenTrial};
use crate::{Campaign, History, Map, MemberRecord, MemberStage, Millis, Run, SeenSpec, Stage};

/// Revisions that a rollout keeps in quarantine; the oldest gives way to a further one.
pub(crate) const MAX_QUARANTINED: usize = 64;

/// The durable state of one rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RolloutState {
    /// The part that outlives runs.
    pub header: Header,
    /// The latest run, ended ones included.
    pub latest: Option<Campaign>,
    /// Members that get what was accepted before the latest run, which was given up; none while nobody needs it, or has
    /// failed at it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catch_up: Option<Campaign>,
    /// Members that an assignment was written for.
    pub members: Map<MemberRecord>,
    /// The runs that the rollout has had, and their payloads.
    pub history: History,
}

/// The part of a rollout's state that outlives its runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Header {
    /// metadata.name of the rollout.
    pub name: String,
    /// metadata.uid of the rollout.
    pub uid: String,
    /// Number of the latest run; 0 before the first.
    pub runs_started: i64,
    /// Number of the last run that succeeded or was rolled back; 0 before the first. Previous states recorded up to it
    /// are void, but for those that members have not returned to yet.
    pub settled_run: i64,
    /// Revision of the last run that succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_revision: Option<Revision>,
    /// Revisions that were rolled back, the latest last: never rolled out again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quarantine: Vec<Revision>,
    /// Decisions taken so far: those that changed something.
    pub decisions: u64,
    /// Time of the latest decision. Time in decisions never runs back behind it.
    pub decided_at: Millis,
    /// True if the rollout's deletion was seen.
    pub deleting: bool,
    /// True if everything that deletion needs is durable: the driver removes the finalizer whenever it sees this, so
    /// that a crash after the decision forgets nothing.
    pub finalizer_released: bool,
    /// Reason for which the run was last announced to hold, so that each hold is announced once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_for: Option<String>,
    /// Reason for which the catch-up was last announced to hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catch_up_held_for: Option<String>,
    /// The outcomes of the last actions of people: none is applied twice.
    #[serde(default, skip_serializing_if = "ActionLog::is_empty")]
    pub handled: ActionLog,
    /// Rollouts that hold members which this one means, as last announced: its runs go on without these members.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub contested_with: BTreeSet<String>,
    /// Epoch of the store under which its runs started or were adopted; 0 in a store that was never lost nor went back.
    /// Under a later one they are adopted before anything else is decided.
    pub epoch: i64,
    /// The reason for which nothing moves until a person decides; none while things move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
    /// The specification that was last decided on: a hub that tells of an older one went back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<SeenSpec>,
    /// The alerts for people: the present ones, and those of late.
    #[serde(default, skip_serializing_if = "Alerts::is_empty")]
    pub alerts: Alerts,
}

/// The reason for which nothing of a rollout moves until a person decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "name")]
pub enum Hold {
    /// The store was lost or went back in the middle of a run, which is known from the hub and the members only.
    StoreRebuilt {
        /// The time at which the hold began.
        since: Millis,
    },
}

impl RolloutState {
    /// The state of a rollout that nothing was decided about.
    pub fn new(name: &str, uid: &str) -> Self {
        let header = Header { name: name.to_owned(), uid: uid.to_owned(), ..Header::default() };
        Self { header, latest: None, catch_up: None, members: Map::new(), history: History::default() }
    }

    /// One of the rollout's two campaigns.
    pub(crate) fn campaign(&self, which: Which) -> Option<&Campaign> {
        match which {
            Which::Latest => self.latest.as_ref(),
            Which::CatchUp => self.catch_up.as_ref(),
        }
    }

    /// One of the rollout's two campaigns, to be changed.
    pub(crate) fn campaign_mut(&mut self, which: Which) -> Option<&mut Campaign> {
        match which {
            Which::Latest => self.latest.as_mut(),
            Which::CatchUp => self.catch_up.as_mut(),
        }
    }

    /// The latest run, ended ones included.
    pub fn run(&self) -> Option<&Run> {
        self.latest.as_ref().map(|latest| &latest.run)
    }

    /// Members of the latest run, in their order.
    pub fn planned(&self) -> &[String] {
        self.latest.as_ref().map_or(&[], |latest| &latest.members)
    }

    /// Members of the latest run whose waves have begun.
    pub fn begun(&self) -> &[String] {
        self.latest.as_ref().map_or(&[], Campaign::begun)
    }

    /// The stage of a member in the latest run.
    pub fn stage_of(&self, member: &str) -> MemberStage {
        self.latest.as_ref().map_or(MemberStage::Planned, |latest| latest.stage_of(&self.members, member))
    }

    /// True if the rollout is deleted and every member has forgotten it: its records can be removed.
    pub fn is_spent(&self) -> bool {
        self.header.finalizer_released && self.members.is_empty()
    }

    /// True if alerts that are told can change what is decided.
    pub fn heeds_alerts(&self) -> bool {
        let heeds =
            |run: &Run| run.goes_forward() && run.gating.gate.as_ref().is_some_and(|gate| gate.alerts.is_some());
        !self.header.deleting && self.run().is_some_and(heeds)
    }

    /// True if metrics are measured at present: a pause or the soak is on, and it has a gate, or that is tried.
    pub fn is_measured(&self) -> bool {
        let measures = |run: &Run| OpenGate::is_any(run) || OpenTrial::of(run).is_some();
        !self.header.deleting && self.run().is_some_and(measures)
    }

    /// True if a member runs, or may run, something else than it did before this rollout.
    pub(crate) fn is_touched(&self, record: &MemberRecord) -> bool {
        let unsettled = record.run > self.header.settled_run || record.stage.owes_return() || record.is_unproven();
        record.touched != crate::TouchState::No && unsettled
    }

    /// The latest run, while its members are going back.
    pub(crate) fn rolling_back(&self) -> Option<&Run> {
        self.run().filter(|run| run.stage == Stage::RollingBack)
    }

    /// Members that are left out of the plan because they lack the workload.
    pub(crate) fn skipped(&self) -> Vec<&str> {
        let skipped = |name: &&str| self.stage_of(name) == MemberStage::Skipped;
        self.members.keys().map(String::as_str).filter(skipped).collect()
    }
}
