//! The persisted state of a rollout.
//!
//! It is stored as separate records so that the cost of a write is proportional to the change: the header with the
//! latest run, the plan, the history, each payload, and one record per member.
//!
//! The plan is the ordered member list of a [`Campaign`], which is the latest run or the catch-up to the last accepted
//! revision.

use std::collections::BTreeSet;

use crds::Revision;
use serde::{Deserialize, Serialize};

use super::alerts::Alerts;
use crate::model::actions::ActionLog;
use crate::model::campaign::CampaignKind;
use crate::{
    Campaign, Coverage, History, Inputs, Map, MemberPhase, MemberRecord, Millis, Prerequisites, Run, RunPhase, SeenSpec,
};

/// The maximum number of quarantined revisions. The oldest is evicted first.
pub(crate) const MAX_QUARANTINED: usize = 64;

/// The persisted state of one rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RolloutState {
    /// The state that outlives runs.
    pub header: Header,
    /// The latest run, finished or not.
    pub latest: Option<Campaign>,
    /// The catch-up to the previously accepted revision after a failed run. `None` if no member needs it or has failed
    /// in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catch_up: Option<Campaign>,
    /// The records of the members that have had an assignment.
    pub members: Map<MemberRecord>,
    /// The runs of the rollout and their payloads.
    pub history: History,
}

/// The part of a rollout's state that outlives its runs.
#[allow(clippy::struct_excessive_bools)] // The flags are independent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Header {
    /// The rollout's `metadata.name`.
    pub name: String,
    /// The rollout's `metadata.uid`.
    pub uid: String,
    /// The number of the latest run, or 0 before the first.
    pub runs_started: i64,
    /// The number of the last run that succeeded or was rolled back, or 0. Previous states recorded up to that run are
    /// obsolete, except for members that have yet to roll back to them.
    pub settled_run: i64,
    /// The highest `settled_run` before a rollback after success lowered it.
    pub settled_run_peak: i64,
    /// The revision of the last successful run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_revision: Option<Revision>,
    /// The named stages in which the accepted revision has succeeded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accepted_stages: Vec<String>,
    /// The `RolloutStrategy` that the accepted revision has passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accepted_coverage: Option<Coverage>,
    /// Whether the last valid spec referenced a strategy with approvals, so that an invalid spec does not lift their
    /// protection (rule 44).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub strategy_has_approvals: bool,
    /// The last successful run, until it is rolled back or a later run changes a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_success: Option<LastSuccess>,
    /// The queued revision, so that it emits only one Event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queued: Option<Revision>,
    /// Who set the spec's revision, which may start its run much later.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<Box<crate::RevisionOrigin>>,
    /// The spec's revision and the user who expedited it, until its run starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expedited: Option<(Revision, String)>,
    /// The dependencies as they were when the spec's payload was set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prerequisites: Option<Prerequisites>,
    /// The number of consecutive runs that were superseded before they reached all members.
    pub superseded_runs: u32,
    /// The revisions whose runs failed or were aborted, oldest first. They are not rolled out again unless retried.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quarantine: Vec<Revision>,
    /// The number of decisions that changed something.
    pub decisions: u64,
    /// The time of the latest decision. Later decisions never use an earlier time.
    pub decided_at: Millis,
    /// Whether the analysis of a policy applies to any member now (rule 76).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub verifying: bool,
    /// Whether the rollout's deletion has been observed.
    pub deleting: bool,
    /// Whether everything that the deletion requires is committed. The driver removes the finalizer whenever this is
    /// set, so a crash after the decision is harmless.
    pub finalizer_released: bool,
    /// The reason of the last hold Event for the run, so that each hold emits only one Event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_for: Option<String>,
    /// The reason of the last hold Event for the catch-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catch_up_held_for: Option<String>,
    /// The outcomes of recent user actions, so that none is applied twice.
    #[serde(default, skip_serializing_if = "ActionLog::is_empty")]
    pub handled: ActionLog,
    /// The rollouts that hold claims on selected members, as last reported in an Event. Runs continue without those
    /// members.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub contested_with: BTreeSet<String>,
    /// The store epoch in which the runs were started or adopted, or 0 if the store was never lost or rewound. In a
    /// later epoch, the runs are adopted before anything else is decided.
    pub epoch: i64,
    /// The hold after a store loss, which only an operator can release. Other holds are not stored here, but derived in
    /// each decision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
    /// The spec that the last decision was based on. An older spec on the hub means that the hub was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<SeenSpec>,
    /// The time at which the rollout was found missing from the hub, while it is on hold for that reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_since: Option<Millis>,
    /// The firing and recently resolved alerts.
    #[serde(default, skip_serializing_if = "Alerts::is_empty")]
    pub alerts: Alerts,
}

/// A successful run that can still be rolled back, and the header fields that its success replaced (rule 57).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastSuccess {
    /// The run, once a later run has started. Until then it is the latest run.
    pub run: Option<Box<Run>>,
    /// The time at which the revision was accepted, from which its rollback window counts.
    pub accepted_at: Millis,
    /// The revision that was accepted before.
    pub previous_revision: Option<Revision>,
    /// The named stages in which that revision had succeeded.
    pub previous_stages: Vec<String>,
    /// The `RolloutStrategy` that that revision had passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_coverage: Option<Coverage>,
    /// The run that was settled before.
    pub previous_settled_run: i64,
}

/// The reason a rollout is on hold until an operator acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "name")]
pub enum Hold {
    /// The store was lost or rewound during a run, which was recovered from the hub and the members.
    StoreRebuilt {
        /// The time at which the hold started.
        since: Millis,
    },
}

impl Header {
    /// Returns the last run that has ever succeeded or been rolled back. It never decreases in an intact store.
    pub fn highest_settled_run(&self) -> i64 {
        self.settled_run.max(self.settled_run_peak)
    }
}

impl RolloutState {
    /// Returns the artifacts that the store must keep (rule 63): those that members can still be assigned, and that of the
    /// success before the accepted revision, for a late rollback or an undo.
    pub fn needed_artifacts(&self) -> impl Iterator<Item = &crds::Artifact> {
        let accepted = self.header.accepted_revision.as_ref();
        let before_success = self.header.last_success.as_ref().and_then(|success| success.previous_revision.as_ref());
        let earlier = self
            .history
            .runs
            .iter()
            .rfind(|run| run.outcome == Some(crds::RunOutcome::Succeeded) && Some(&run.revision) != accepted);
        let revisions = [accepted, before_success, earlier.map(|run| &run.revision)].into_iter().flatten();
        let running = self.latest.iter().chain(&self.catch_up).map(|campaign| &campaign.run.payload);
        revisions
            .filter_map(|revision| self.history.payloads.get(revision))
            .chain(running)
            .filter_map(crds::Payload::artifact)
    }

    /// Creates the state of a rollout before its first decision.
    pub fn new(name: &str, uid: &str) -> Self {
        let header = Header { name: name.to_owned(), uid: uid.to_owned(), ..Header::default() };
        Self { header, latest: None, catch_up: None, members: Map::new(), history: History::default() }
    }

    /// Returns one of the rollout's two campaigns.
    pub(crate) fn campaign(&self, kind: CampaignKind) -> Option<&Campaign> {
        match kind {
            CampaignKind::Latest => self.latest.as_ref(),
            CampaignKind::CatchUp => self.catch_up.as_ref(),
        }
    }

    /// Returns one of the rollout's two campaigns mutably.
    pub(crate) fn campaign_mut(&mut self, kind: CampaignKind) -> Option<&mut Campaign> {
        match kind {
            CampaignKind::Latest => self.latest.as_mut(),
            CampaignKind::CatchUp => self.catch_up.as_mut(),
        }
    }

    /// Returns the latest run, finished or not.
    pub fn run(&self) -> Option<&Run> {
        self.latest.as_ref().map(|latest| &latest.run)
    }

    /// Returns the members of the latest run, in update order.
    pub fn planned_members(&self) -> &[String] {
        self.latest.as_ref().map_or(&[], |latest| &latest.members)
    }

    /// Returns the members in the started waves of the latest run.
    pub fn started_members(&self) -> &[String] {
        self.latest.as_ref().map_or(&[], Campaign::started_members)
    }

    /// Returns a member's phase in the latest run.
    pub fn phase_of(&self, member: &str) -> MemberPhase {
        self.latest.as_ref().map_or(MemberPhase::Planned, |latest| latest.phase_of(&self.members, member))
    }

    /// Returns whether the rollout is deleted and all members have forgotten it, so that its records can be removed.
    pub fn is_fully_deleted(&self) -> bool {
        self.header.finalizer_released && self.members.is_empty()
    }

    /// Returns the name of a member's stage in the latest run. Empty for `canary`.
    pub fn stage_of(&self, member: &str, inputs: &Inputs) -> &str {
        self.run().map_or("", |run| &run.stage_at(inputs.stage_of(run, member, self.members.get(member))).name)
    }

    /// Returns the successful run that can still be rolled back (rule 57).
    pub(crate) fn successful_run(&self) -> Option<&Run> {
        self.header.last_success.as_ref()?.run.as_deref().or(self.run())
    }

    /// Returns the last success if `run` only confirms its revision. Members then keep the previous state of that
    /// success, so that it can still be rolled back.
    pub(crate) fn success_confirmed_by(&self, run: &Run) -> Option<&LastSuccess> {
        self.header.last_success.as_ref().filter(|_| run.is_restoring() || run.phase == RunPhase::Succeeded)
    }

    /// Returns the successful run while its rollback window is open (rule 58).
    pub(crate) fn run_in_window(&self) -> Option<&Run> {
        self.successful_run().filter(|run| run.gating.window_ends_at.is_some() && !self.header.deleting)
    }

    /// Returns the planned members that have a record for `run`, which is the latest run or the successful one.
    pub(crate) fn records_in<'a>(
        &'a self,
        run: &Run,
    ) -> impl Iterator<Item = (&'a String, &'a MemberRecord)> + use<'a> {
        let number = run.number;
        let names = if run.is_progressing() { self.started_members() } else { self.planned_members() };
        names.iter().filter_map(move |name| Some((name, self.members.get(name)?.in_run(number)?)))
    }

    /// Returns whether the latest run is on hold before its first change, and its templates have been edited (rule 70).
    pub(crate) fn takes_newer_templates(&self, inputs: &Inputs) -> bool {
        let held = self.run().filter(|run| self.header.held_for.is_some() && run.is_progressing() && !run.has_assigned);
        let rollout = inputs.desired.rollout().filter(|_| inputs.hub_fresh);
        held.zip(rollout).is_some_and(|(run, rollout)| rollout.has_newer_templates(&run.pipeline))
    }

    /// Returns whether the referenced strategy has approvals, in its current version or in that of the run in progress.
    pub(crate) fn strategy_has_approvals(&self, inputs: &Inputs) -> bool {
        inputs.desired.rollout().map_or(self.header.strategy_has_approvals, |rollout| {
            let in_run = self.run().is_some_and(|run| run.is_progressing() && run.pipeline.has_approvals());
            rollout.pipeline.strategy_name().is_some() && (rollout.pipeline.has_approvals() || in_run)
        })
    }

    /// Returns whether received alerts can affect decisions.
    pub fn watches_alerts(&self) -> bool {
        let has_alert_gate = |run: &Run| run.pipeline.analyses().any(|(_, analysis)| analysis.alerts.is_some());
        let progressing = self.run().filter(|run| run.is_progressing() && !self.header.deleting);
        self.header.verifying || progressing.into_iter().chain(self.run_in_window()).any(has_alert_gate)
    }

    /// Returns whether a member's update was canceled: it has a rollback, but neither the member nor the run failed (rule 77).
    pub(crate) fn was_canceled(&self, name: &str) -> bool {
        self.run().zip(self.members.get(name)).is_some_and(|(run, record)| {
            run.phase_of(record).is_rollback_assigned() && record.failed_in != run.number && !run.is_failed_or_aborted()
        })
    }

    /// Returns whether the rollout has, or may have, changed a member from its previous state.
    pub(crate) fn is_updated(&self, record: &MemberRecord) -> bool {
        let unsettled =
            record.run > self.header.settled_run || record.phase.has_pending_rollback() || record.is_unproven();
        (record.updated != crate::UpdateStatus::No && unsettled)
            || record.settled.as_ref().is_some_and(|settled| settled.run > self.header.settled_run)
    }

    /// Returns whether a spec with this revision returns to the accepted revision from a later run (rule 52).
    pub(crate) fn is_revert(&self, revision: &Revision) -> bool {
        let is_accepted = self.header.accepted_revision.as_ref() == Some(revision);
        is_accepted
            && !self.header.quarantine.contains(revision)
            && self.run().is_some_and(|run| run.revision != *revision)
    }

    /// Returns the deadline of the catch-up that completes a rollback after success, while it is in progress (rule 57).
    pub(crate) fn catch_up_deadline(&self) -> Option<Millis> {
        self.run()?.failure.catch_up_deadline
    }

    /// Returns the latest run if it is rolling back.
    pub(crate) fn rolling_back_run(&self) -> Option<&Run> {
        self.run().filter(|run| run.phase == RunPhase::RollingBack)
    }

    /// Returns the members that are excluded from the plan because they lack the workload.
    pub(crate) fn skipped_members(&self) -> Vec<&str> {
        let is_skipped = |name: &&str| self.phase_of(name) == MemberPhase::Skipped;
        self.members.keys().map(String::as_str).filter(is_skipped).collect()
    }
}
