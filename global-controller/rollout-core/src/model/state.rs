//! The persisted state of a rollout.
//!
//! It is stored as separate records so that the cost of a write is proportional to the change: the header with the
//! latest run, the plan with the earlier runs, the history, each payload, and one record per cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{Reason, Revision, RunOutcome};
use persistent_map::Map;
use serde::{Deserialize, Serialize};

use crate::common::run_id::UNKNOWN_GENERATION;
use crate::common::{MemberMap, MemberName, RolloutName, RunId, RunNumber, StageName, Timestamp};
use crate::model::{
    ActionLog, Alerts, Attempt, Cause, FailedClusters, History, Inputs, MemberPhase, MemberRecord, OwnerLabels,
    Prerequisites, PulledBuilds, RevisionEvent, RevisionOrigin, RevisionPhase, Revisions, RolledBackImages, Run,
    RunPhase, SeenSpec,
};

/// The maximum number of superseded runs that are kept. Each has a copy of its payload and its pipeline.
const MAX_SUPERSEDED_RUNS: usize = 4;

/// The persisted state of one rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RolloutState {
    /// The state that outlives runs.
    pub header: Header,
    /// The runs that members may still run or return to, oldest first. The last one is the latest run.
    pub runs: Vec<Run>,
    /// The plan: the members that the runs update, in order.
    pub plan: Arc<Vec<MemberName>>,
    /// The records of the members that have had an assignment.
    pub members: MemberMap<MemberRecord>,
    /// The runs of the rollout and their payloads.
    pub history: History,
}

/// The part of a rollout's state that outlives its runs.
#[allow(clippy::struct_excessive_bools)] // The flags are independent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Header {
    /// The rollout's `metadata.name`.
    pub name: RolloutName,
    /// The rollout's `metadata.uid`.
    pub uid: String,
    /// The rollout's labels when its latest run started. The history needs them after a deletion too (rule 101).
    #[serde(skip_serializing_if = "OwnerLabels::is_empty")]
    pub labels: OwnerLabels,
    /// The number of the latest run, or `NONE` before the first.
    pub runs_started: RunNumber,
    /// The number of the last run that has ended other than by being superseded, or `NONE`. It never decreases.
    pub settled_run: RunNumber,
    /// The last seen `spec.paused`, so that a change emits only one Event.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Whether the last valid spec referenced a strategy with approvals, so that an invalid spec does not lift their
    /// protection (rule 44).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub strategy_has_approvals: bool,
    /// The phase of each revision.
    pub revisions: Revisions,
    /// The images that users have rolled back (rule 57).
    #[serde(skip_serializing_if = "crate::common::is_default")]
    pub rolled_back_images: RolledBackImages,
    /// The builds that the updates have pulled (rule 30).
    #[serde(skip_serializing_if = "crate::common::is_default")]
    pub pulled_builds: PulledBuilds,
    /// The clusters on which a revision has failed without being quarantined (rule 33).
    #[serde(skip_serializing_if = "FailedClusters::is_empty")]
    pub failed_clusters: FailedClusters,
    /// The UIDs of the deleted rollouts whose rejections are copied, but still list this rollout's clusters (rule 51).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub inherited_from: BTreeSet<String>,
    /// Whether the records were ever rebuilt after a store loss. Only then can a member that has never reported have a revision.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_lost_store: bool,
    /// The queued revision, so that it emits only one Event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queued: Option<Revision>,
    /// Who set the spec's revision, which may start its run much later.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<Box<RevisionOrigin>>,
    /// The spec's revision and the user who expedited it, until its run starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expedited: Option<(Revision, String)>,
    /// The dependencies as they were when the spec's payload was set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prerequisites: Option<Prerequisites>,
    /// The number of consecutive runs that were superseded before they reached all members.
    pub superseded_runs: u32,
    /// The number of decisions that changed something.
    pub decisions: u64,
    /// The time of the latest decision. Later decisions never use an earlier time.
    pub decided_at: Timestamp,
    /// Whether the rollout's deletion has been observed.
    pub deleting: bool,
    /// Whether everything that the deletion requires is committed. The driver removes the finalizer whenever this is
    /// set, so a crash after the decision is harmless.
    pub finalizer_released: bool,
    /// The reason of the last hold Event for the run, so that each hold emits only one Event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_for: Option<Reason>,
    /// The reason of the last hold Event for the catch-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catch_up_held_for: Option<Reason>,
    /// The outcomes of recent user actions, so that none is applied twice.
    #[serde(default, skip_serializing_if = "ActionLog::is_empty")]
    pub handled: ActionLog,
    /// The rollouts that hold claims on selected members, as last reported in an Event. Runs continue without those
    /// members.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub contested_with: BTreeSet<RolloutName>,
    /// The store epoch in which the runs were started or adopted, or 0 if the store was never lost or rewound. In a
    /// later epoch, the runs are adopted before anything else is decided.
    pub epoch: i64,
    /// The time at which unfinished runs were recovered after a store loss, until an operator releases the hold (rule 42).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebuilt_at: Option<Timestamp>,
    /// The time from which actions count, after unreadable records were discarded. Set until the runs are adopted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebuild_requested_at: Option<Timestamp>,
    /// The spec that the last decision was based on. An older spec on the hub means that the hub was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<SeenSpec>,
    /// The time at which the rollout was found missing from the hub, while it is on hold for that reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_since: Option<Timestamp>,
    /// The firing and recently resolved alerts.
    #[serde(default, skip_serializing_if = "Alerts::is_empty")]
    pub alerts: Alerts,
}

impl RolloutState {
    /// Creates the state of a rollout before its first decision.
    pub fn new(name: &RolloutName, uid: &str) -> Self {
        let header = Header { name: name.clone(), uid: uid.to_owned(), ..Header::default() };
        Self { header, runs: Vec::new(), plan: Arc::default(), members: Map::new(), history: History::default() }
    }

    /// Returns the phase of a revision.
    pub fn revision_phase(&self, revision: &Revision) -> RevisionPhase {
        self.header.revisions.phase_of(revision)
    }

    /// Updates the revisions' phases after something has happened to one of them. The runs must already reflect the event.
    pub fn record_event(&mut self, revision: &Revision, event: RevisionEvent) {
        self.header.revisions.record(revision, event, &self.runs);
    }

    /// Returns the latest run, finished or not.
    pub fn run(&self) -> Option<&Run> {
        self.runs.last()
    }

    /// Returns the run with this ID, if it is kept.
    pub fn find_run(&self, id: RunId) -> Option<&Run> {
        self.runs.iter().rfind(|run| run.id == id)
    }

    pub(crate) fn find_run_mut(&mut self, id: RunId) -> Option<&mut Run> {
        self.runs.iter_mut().rfind(|run| run.id == id)
    }

    /// Returns the runs that can update members, oldest first: the accepted run, and the runs in progress.
    pub fn live_runs(&self) -> impl DoubleEndedIterator<Item = &Run> {
        let accepted = self.accepted_run().map(|run| run.id);
        self.runs.iter().filter(move |run| run.is_progressing() || Some(run.id) == accepted)
    }

    /// Returns the runs that are progressing through their steps, oldest first. Only a pipeline has several (rule 79).
    pub fn active_runs(&self) -> impl DoubleEndedIterator<Item = &Run> + Clone {
        self.runs.iter().filter(|run| run.is_progressing())
    }

    /// Returns whether a member has been healthy with the revision of a run in progress that has passed its stage. A later run
    /// returns to that revision if it fails (rule 79).
    pub(crate) fn has_passed_with(&self, record: &MemberRecord) -> bool {
        let Some(run) = self.find_run(record.run).filter(|run| run.is_candidate()) else { return false };
        record.phase.is_assigned()
            && !record.is_unproven()
            && run.untested_update(record).is_none()
            && record.stage.as_ref().is_some_and(|name| run.has_passed(name))
    }

    /// Returns the run of the accepted revision (rule 4).
    pub fn accepted_run(&self) -> Option<&Run> {
        self.runs.iter().rfind(|run| run.is_accepted())
    }

    /// Returns the revision of the last successful run that was not rejected (rule 4).
    pub fn accepted_revision(&self) -> Option<&Revision> {
        self.accepted_run().map(|run| &run.revision)
    }

    /// Returns the revision that is accepted again if the accepted one is rejected.
    pub(crate) fn previous_revision(&self) -> Option<&Revision> {
        self.runs.iter().filter(|run| run.is_accepted()).nth_back(1).map(|run| &run.revision)
    }

    /// Returns the accepted run if it can be rolled back (rule 57).
    pub(crate) fn successful_run(&self) -> Option<&Run> {
        // After a rollback from v3 to v2, v2 is accepted again, but v1 is no longer kept to return to.
        self.accepted_run().filter(|run| run.acceptance.is_some_and(|acceptance| !acceptance.is_reinstated))
    }

    /// Returns the accepted run while its rollback window is open (rule 58).
    pub(crate) fn run_in_window(&self) -> Option<&Run> {
        self.accepted_run().filter(|run| run.window_ends_at().is_some() && !self.header.deleting)
    }

    /// Returns the newest run that is rolling back.
    pub fn rolling_back_run(&self) -> Option<&Run> {
        self.runs.iter().rfind(|run| run.phase == RunPhase::RollingBack)
    }

    /// Returns the newest run that is rolling back and is older than the run `id`. The rollback of a later run delays nothing.
    pub(crate) fn rollback_before(&self, id: RunId) -> Option<&Run> {
        self.runs.iter().rfind(|run| run.phase == RunPhase::RollingBack && run.id < id)
    }

    /// Drops the earlier runs that can no longer update a member, be rejected, or be returned to.
    pub(crate) fn prune_runs(&mut self) {
        let RolloutState { header, runs, .. } = self;
        runs.retain(|run| {
            // If v3 has superseded v2, clusters may still run v2, and a user can still roll it back (rule 57).
            let may_be_running =
                run.phase == RunPhase::Superseded && header.revisions.phase_of(&run.revision).is_unaccepted();
            let is_current = run.number == header.runs_started || run.is_accepted() || !run.is_finished();
            is_current || may_be_running
        });
        let mut evicted: Vec<RunId> = runs
            .iter()
            .filter(|run| run.number < header.runs_started && run.is_finished() && !run.is_accepted())
            .map(|run| run.id)
            .collect();
        evicted.truncate(evicted.len().saturating_sub(MAX_SUPERSEDED_RUNS));
        runs.retain(|run| !evicted.contains(&run.id));
    }

    /// Returns whether a run waits for the rollback of an earlier one, or for a user after that rollback (rule 57).
    pub(crate) fn is_held(&self, run: &Run) -> bool {
        run.is_candidate()
            && (self.rollback_before(run.id).is_some() || self.header.revisions.held_by(&run.revision).is_some())
    }

    /// Returns whether a rejected run has ended and its revision may run again, because it was retried or only reverted.
    pub(crate) fn awaits_rerun(&self, run: &Run) -> bool {
        run.is_finished() && !run.is_accepted() && !self.needs_retry(&run.revision)
    }

    /// Returns whether a revision runs again only after `retry`: it is quarantined, or the latest run has failed in what
    /// may be a shared outage (rule 90).
    pub fn needs_retry(&self, revision: &Revision) -> bool {
        // If v2 was rolled back because the unchanged clusters failed too, it is not quarantined. It must still not start again
        // by itself, because it may have caused that outage.
        let awaits_retry = |run: &Run| {
            let is_unattributed = matches!(run.cause(), Some(Cause::Unattributed(_)));
            run.revision == *revision && is_unattributed && !run.is_accepted() && run.retry_requested_at.is_none()
        };
        self.header.revisions.is_quarantined(revision) || self.run().is_some_and(awaits_retry)
    }

    /// Returns whether the payload of a run is known. After a store loss, it may not be.
    pub(crate) fn has_payload(&self, run: &Run) -> bool {
        self.history.payloads.contains_key(&run.revision)
    }

    /// Returns the artifacts that the store must keep (rule 63): those that members can still be assigned, and that of the
    /// success before the accepted revision, for a late rollback or an undo.
    pub fn needed_artifacts(&self) -> impl Iterator<Item = &crds::Artifact> {
        let mut successes = self.history.runs.iter().filter(|entry| entry.outcome == Some(RunOutcome::Succeeded));
        let earlier_success = successes.rfind(|entry| Some(&entry.revision) != self.accepted_revision());
        let earlier_payload = earlier_success.and_then(|entry| self.history.payloads.get(&entry.revision));
        let assignable = self.runs.iter().filter(|run| run.phase != RunPhase::Superseded || run.is_accepted());
        earlier_payload.into_iter().chain(assignable.map(|run| &run.payload)).filter_map(crds::Payload::artifact)
    }

    /// Returns a member's phase in the latest run.
    pub fn phase_of(&self, member: &MemberName) -> MemberPhase {
        self.run().map_or(MemberPhase::Planned, |run| self.phase_in(run, member))
    }

    /// Returns the newest live run that has started to update a stage with this name, or has passed it.
    pub(crate) fn run_in_stage(&self, name: &StageName) -> Option<&Run> {
        self.live_runs().rfind(|run| run.has_passed(name) || (run.stage_name() == name && !run.admitted.is_empty()))
    }

    /// Returns the generation at which a revision first ran, or 0 if it is unknown. If the spec goes from v1 to v2 and
    /// back, v1 therefore does not count as later than v2 (rule 60).
    pub fn generation_of(&self, revision: &Revision) -> i64 {
        let first = self.history.runs.iter().find(|entry| entry.revision == *revision);
        first.map_or(UNKNOWN_GENERATION, |entry| entry.generation)
    }

    /// Returns [`DependencyInfo::passed`](super::DependencyInfo::passed).
    pub fn passed_stages(&self) -> BTreeMap<StageName, (Revision, i64)> {
        let mut passed = BTreeMap::new();
        // The runs are ordered by age, so v3 replaces v2 in a stage that both have passed.
        for run in self.runs.iter().filter(|run| run.is_candidate() && !self.is_held(run)) {
            for stage in run.stages.iter().filter(|stage| stage.has_succeeded()) {
                passed.insert(stage.name.clone(), (run.revision.clone(), self.generation_of(&run.revision)));
            }
        }
        passed
    }

    /// Returns a member's phase in a run.
    pub(crate) fn phase_in(&self, run: &Run, member: &MemberName) -> MemberPhase {
        self.members.get(member).map_or(MemberPhase::Planned, |record| run.phase_of(record))
    }

    /// Returns the planned members whose phase in a run matches `predicate`.
    pub(crate) fn members_in(&self, run: &Run, predicate: impl Fn(MemberPhase) -> bool) -> Vec<&MemberName> {
        self.plan.iter().filter(|name| predicate(self.phase_in(run, name))).collect()
    }

    /// Returns whether a member gets the revision of a run only after a retry, because it has failed with it (rule 33).
    pub(crate) fn has_failed_with(&self, run: &Run, name: &MemberName) -> bool {
        self.members.get(name).is_some_and(|record| run.has_given_up_on(record)) || self.has_failed_before(run, name)
    }

    /// Returns whether a member has failed with the revision of a run in an earlier run, or before it was released.
    pub(crate) fn has_failed_before(&self, run: &Run, name: &MemberName) -> bool {
        // The record knows better if the member has the revision, or is between its two attempts (rule 93).
        let is_known = |record: &MemberRecord| {
            record.content.revision() == Some(&run.revision)
                || record.failed_in == Some(run.id)
                || run.attempt_of(record).has_failed_once()
        };
        self.header.failed_clusters.contains(&run.revision, name) && !self.members.get(name).is_some_and(is_known)
    }

    /// Returns the planned members that roll back in a run because it failed, or that have failed with its revision.
    pub(crate) fn failed_members(&self, run: &Run) -> Vec<&MemberName> {
        if run.is_rolled_back() {
            return self.members_in(run, MemberPhase::is_rollback_assigned);
        }
        // A cluster also rolls back to remove an abandoned pod canary, which is no failure (rule 89).
        let mut members = self.members_in(run, |phase| !phase.is_assigned());
        members.retain(|name| self.has_failed_with(run, name));
        members
    }

    /// Returns a member on which a run has failed, or else one that it had reached. `None` if the run did not fail.
    pub(crate) fn find_failure_site(&self, run: &Run) -> Option<MemberName> {
        let failed = match run.cause()? {
            Cause::Analysis(evidence) | Cause::Unattributed(evidence) => evidence.member.as_ref(),
            Cause::Members => {
                self.members.iter().find(|(_, record)| record.failed_in == Some(run.id)).map(|(name, _)| name)
            }
            Cause::User(_) | Cause::Revert => return None,
        };
        failed.or_else(|| run.admitted.iter().next()).cloned()
    }

    /// Returns the planned members that have failed once in a run, and passed after their second update (rule 92).
    pub(crate) fn retried_members(&self, run: &Run) -> Vec<&MemberName> {
        let mut members = self.members_in(run, MemberPhase::is_assigned);
        members.retain(|name| self.members.get(*name).is_some_and(|record| record.attempt == Attempt::Retried));
        members
    }

    /// Returns the planned members that are healthy in a run but still run pods of an older template.
    pub(crate) fn partial_members(&self, run: &Run) -> Vec<&MemberName> {
        let mut healthy = self.members_in(run, |phase| matches!(phase, MemberPhase::Healthy { .. }));
        healthy.retain(|name| self.members.get(*name).is_some_and(|record| record.partial));
        healthy
    }

    /// Returns the members that are excluded from the plan because they lack the workload.
    pub(crate) fn skipped_members(&self) -> Vec<&MemberName> {
        self.members.keys().filter(|name| self.phase_of(name) == MemberPhase::Skipped).collect()
    }

    /// Returns the name of a member's stage in the latest run. Empty for `canary`.
    pub fn stage_of(&self, member: &MemberName, inputs: &Inputs) -> &StageName {
        self.run().map_or(StageName::UNNAMED, |run| {
            &run.stage_at(inputs.stage_of(run, member, self.members.get(member))).name
        })
    }

    /// Returns whether the rollout is deleted and all members have forgotten it, so that its records can be removed.
    pub fn is_fully_deleted(&self) -> bool {
        self.header.finalizer_released && self.members.is_empty()
    }

    /// Returns whether a later run may have caused what is measured for the rollout as a whole, and not for a member.
    pub(crate) fn is_overtaken(&self, run: &Run) -> bool {
        let Some(latest) = self.run().filter(|latest| latest.id != run.id) else { return false };
        // If v3 ran and was rolled back after v2, its errors may still be measured. They must not reject v2, even if
        // the latest run is that of v4 and has not updated a cluster yet.
        let has_run_in_between = latest.id.started_after(run.number.next());
        let has_later_revision = run.is_finished() && self.header.revisions.has_unaccepted_after(&run.revision);
        latest.has_assigned() || has_run_in_between || has_later_revision
    }

    /// Like [`Self::is_overtaken`], for the measurements of one stage.
    pub(crate) fn is_overtaken_in(&self, run: &Run, stage: usize) -> bool {
        if run.is_finished() {
            return self.is_overtaken(run);
        }
        // In a pipeline, v2 has passed dev and is in prod. What is measured for dev as a whole may now be due to v3.
        run.number < self.header.runs_started && run.stage_at(stage).has_succeeded() && run.is_progressing()
    }

    /// Returns the planned members whose measurements say something about a run, with their records.
    pub(crate) fn records_in<'a, 'r>(
        &'a self,
        run: &'r Run,
    ) -> impl Iterator<Item = (&'a MemberName, &'a MemberRecord)> + use<'a, 'r> {
        let planned = self.plan.iter().filter_map(|name| self.members.get_key_value(name));
        planned.filter(move |(_, record)| {
            if record.run == run.id {
                return record.phase.is_assigned();
            }
            // A member that v3 has only observed still counts for the accepted v2. A member that was updated to v3 and
            // rolled back does not, because the errors of v3 may still be measured there.
            run.is_accepted()
                && record.content.revision() == Some(&run.revision)
                && matches!(record.phase, MemberPhase::Planned | MemberPhase::Observing)
                && record.restored_state().is_none()
        })
    }

    /// Returns whether the referenced strategy has approvals, in its current version or in that of the run in progress.
    pub(crate) fn strategy_has_approvals(&self, inputs: &Inputs) -> bool {
        let Some(rollout) = inputs.desired.rollout().filter(|rollout| !rollout.lacks_strategy()) else {
            // Deleting the strategy or making the spec invalid must not lift the protection of rule 44.
            return self.header.strategy_has_approvals;
        };
        let in_run = self.active_runs().any(|run| run.pipeline.has_approvals());
        rollout.pipeline.strategy_name().is_some() && (rollout.pipeline.has_approvals() || in_run)
    }

    /// Returns whether the alerts in Alertmanager can affect decisions.
    pub fn watches_alerts(&self) -> bool {
        let mut analyses = self.measured_runs().flat_map(|run| run.pipeline.analyses());
        analyses.any(|(_, analysis)| analysis.alerts.is_some())
    }

    /// Returns the runs whose own analysis can still reject them, or fail a member that catches up.
    pub(crate) fn measured_runs(&self) -> impl Iterator<Item = &Run> {
        let is_measured =
            |run: &&Run| run.is_progressing() || run.window_ends_at().is_some() || run.gating.has_catch_up;
        self.live_runs().filter(is_measured).filter(|_| !self.header.deleting)
    }

    /// Returns whether a member has, or may have, an update that is not final. Its previous state is then kept through
    /// later updates.
    pub(crate) fn is_updated(&self, record: &MemberRecord) -> bool {
        if record.is_at_previous() {
            return false;
        }
        // If v3 supersedes v2 on a cluster that ran v1, a rollback of v3 must restore v1, not v2 (rule 13).
        record.content.revisions().any(|revision| self.revision_phase(revision).is_untrusted())
            || record.phase.has_pending_rollback()
            || record.is_unproven()
    }

    /// Returns whether a member has an update without a verdict, or a rejected one, that a rollback would change.
    pub(crate) fn has_unaccepted_update(&self, record: &MemberRecord) -> bool {
        let matched = record.previous().and_then(|previous| previous.matched_revision.as_ref());
        let is_unaccepted = |revision| self.revision_phase(revision).is_untrusted() && Some(revision) != matched;
        !record.is_at_previous() && record.content.revisions().any(is_unaccepted)
    }

    /// Returns whether a rollback may uninstall a member's manifests although their revision has not failed.
    ///
    /// If the first revision serves on dev and waits for an approval, deleting the rollout must not delete that service.
    pub(crate) fn may_uninstall_unasked(&self, record: &MemberRecord) -> bool {
        let has_manifests = self.run().is_some_and(|run| run.payload.manifests().is_some());
        let has_failed = record.content.revision().is_some_and(|one| self.header.revisions.is_quarantined(one));
        let point = record.restore_point.as_ref();
        has_manifests && !has_failed && point.is_some_and(|point| !point.is_installed())
    }

    /// Returns whether a member's `MemberCluster` must outlast its deletion, so that its agent can still be told to roll
    /// back and to stop repairing drift (rule 36).
    pub fn needs_agent(&self, name: &MemberName) -> bool {
        self.members.get(name).is_some_and(|record| {
            record.phase.has_pending_rollback()
                || self.has_unaccepted_update(record)
                || !self.runs.iter().all(Run::is_finished)
        })
    }

    /// Returns the revision that matters most among those that a member may have: a rejected one, or else the oldest without a
    /// verdict, or else the newest.
    pub(crate) fn least_trusted_revision<'a>(&self, record: &'a MemberRecord) -> Option<&'a Revision> {
        // If someone applied v3 by hand before its run, the rollback of v3 restores v3.
        if let Some(matched) = record.restored_state().and_then(|state| state.matched_revision.as_ref())
            && self.header.revisions.is_quarantined(matched)
        {
            return Some(matched);
        }
        let content = &record.content;
        let rejected = content.revisions().find(|revision| self.revision_phase(revision).is_rejected());
        let untrusted = content.revisions().find(|revision| self.revision_phase(revision).is_untrusted());
        rejected.or(untrusted).or(content.revision())
    }

    /// Returns whether a member has a later revision than that of a run, and may keep it.
    ///
    /// In a pipeline, dev may already run v4 while v3 is still on its way through prod. The run of v3 leaves dev alone.
    pub(crate) fn is_ahead(&self, run: &Run, name: &MemberName) -> bool {
        let revisions = &self.header.revisions;
        let Some(record) = self.members.get(name) else { return false };
        let Some(revision) = record.content.revision() else { return false };
        if !record.run.started_after(run.number) || self.revision_phase(revision).is_rejected() {
            return false;
        }
        match revisions.position_of(&run.revision) {
            // A run that has yet to update a member has no later run ahead of it.
            None if run.is_candidate() => false,
            position => revisions.position_of(revision) > position,
        }
    }

    /// Returns whether a selected member is in an unknown state, because it has not reported since the store was lost.
    pub(crate) fn is_unreported(&self, name: &MemberName, inputs: &Inputs) -> bool {
        self.header.has_lost_store && !inputs.has_uploaded(name) && inputs.is_selected(name)
    }

    /// Returns whether a spec with this revision returns to the accepted revision from a later run (rule 52).
    pub(crate) fn is_revert(&self, revision: &Revision) -> bool {
        let accepted = self.accepted_run().filter(|run| run.revision == *revision);
        accepted.is_some_and(|run| run.number < self.header.runs_started)
    }

    /// Returns whether a member waits for its update or its retry, so that it may need a preflight.
    pub(crate) fn has_waiting_members(&self) -> bool {
        let is_waiting =
            |record: &&MemberRecord| record.phase == MemberPhase::Observing || record.attempt.waiting_since().is_some();
        self.members.values().filter(is_waiting).any(|record| self.live_runs().any(|run| run.id == record.run))
    }

    /// Returns whether the pipeline or the payload of a run was lost with the store.
    pub(crate) fn is_lost(&self, run: &Run) -> bool {
        run.pipeline.is_lost() || !self.has_payload(run)
    }

    /// Returns whether some planned members have not been reached, and are not about to be. The leader then asks them
    /// for their images (rule 81).
    pub fn has_unreached_members(&self) -> bool {
        let is_waiting =
            self.runs.iter().any(|run| run.phase.clock().is_some() || run.phase == RunPhase::AwaitingApproval);
        let has_stopped = self.run().is_some_and(Run::is_finished);
        (is_waiting || has_stopped) && !self.header.deleting && self.members.len() < self.plan.len()
    }
}
