//! Reconstructs a run after the store was lost or rewound (rule 42). The sources are the remaining records, the status
//! on the hub, and the assignments that members upload.
//!
//! The most recent source determines the run. When in doubt, recovery picks the more cautious option: a run that is not
//! certainly finished goes on hold, the current step restarts, and a revision that any source reports as rolled back is
//! quarantined.
//!
//! Rebuilding the records in this way is called adoption. A [`Campaign`] is the latest run or the catch-up, and its
//! plan is its ordered member list.

pub(crate) mod hub;
pub(crate) mod member;

use std::collections::BTreeSet;

use crds::{
    AssignedFields, ClusterScopeRolloutStatus, Content, FieldsPayload, Intent, Location, Manifests, Phase, Revision,
    RollbackScope, RolloutAssignment, RolloutAssignmentSpec, StagePhase, StageStatus, WorkloadPayload,
    millis_from_time,
};

use crate::model::state;
use crate::planning::approvals::Position;
use crate::planning::catch_up::catch_up_after_failure;
use crate::planning::waves::step_size;
use crate::{
    Campaign, Coverage, Header, Hold, Inputs, LastSuccess, MemberPhase, MemberRecord, Payload, Recovery, Rollout,
    RolloutState, Run, RunPhase, StageProgress, Step, Strategy, Weight, select_members,
};

pub(crate) use member::{AdoptedMember, adopt_member};

/// Returns whether the state must be adopted first, because its records are from an earlier epoch or a member reports a
/// later run.
pub(crate) fn needs_adoption(state: &RolloutState, recovery: &Recovery) -> bool {
    let header = &state.header;
    let has_runs = header.runs_started > 0 || recovery.status.run > 0;
    let has_later_run =
        recovery.assignments.values().any(|assignment| assignment.spec.rollout.run > header.runs_started);
    (has_runs && header.epoch != recovery.epoch) || has_later_run
}

/// Returns whether the rollout is still being recovered. Until recovery completes, its decisions do nothing else.
pub fn is_recovering(state: &RolloutState, inputs: &Inputs) -> bool {
    inputs.hub.restored.is_none() && has_adoption_work(state, inputs)
}

/// Returns whether the stored records may be behind the members or the hub. Nothing is adopted while the hub is on
/// hold, so the records then stay behind.
pub(crate) fn is_store_behind(state: &RolloutState, inputs: &Inputs) -> bool {
    let is_status_ahead = |recovery: &Recovery| recovery.status.run > state.header.runs_started;
    has_adoption_work(state, inputs) || inputs.recovery.as_deref().is_some_and(is_status_ahead)
}

fn has_adoption_work(state: &RolloutState, inputs: &Inputs) -> bool {
    let Some(recovery) = inputs.recovery.as_deref() else { return false };
    let has_uploads = recovery.assignments.keys().any(|name| inputs.has_agent(name));
    let outdated = inputs.assignments.values().any(|assignment| is_outdated(assignment, recovery));
    has_uploads || outdated || needs_adoption(state, recovery)
}

/// Returns whether an assignment was restored from a store backup, that is, whether its assignment fence is from an
/// earlier store epoch.
///
/// Only the member knows whether it received the assignment or a later one, so the assignment is neither sent nor
/// counted.
pub(crate) fn is_outdated(assignment: &RolloutAssignmentSpec, recovery: &Recovery) -> bool {
    assignment.fence.epoch < recovery.epoch
}

/// Reconstructs the state except for the member records, which are adopted one by one afterward.
pub(crate) fn adopt_state(state: &RolloutState, recovery: &Recovery, inputs: &Inputs) -> RolloutState {
    let sources = RecoverySources { recovery, rollout: inputs.desired.rollout().map(AsRef::as_ref), inputs };
    let mut next = state.clone();
    next.header.epoch = recovery.epoch;
    merge_outcomes(&mut next.header, &recovery.status);
    let stored_run_number = next.header.runs_started;
    if let Some((number, run)) = sources.recover_latest_run(stored_run_number, &next) {
        next.header.runs_started = number;
        let existing =
            next.latest.take().filter(|existing| number == stored_run_number && !existing.members.is_empty());
        if number > stored_run_number {
            next.catch_up = None;
        }
        next.latest = run.map(|run| match existing {
            Some(existing) => Campaign { run, ..existing },
            None => sources.recover_campaign(run),
        });
        if let Some(latest) = next.latest.as_mut() {
            recover_revert(&next.header, &mut latest.run, &recovery.status);
            record_outcome(&mut next.header, &latest.run);
            recover_last_success(&mut next.header, &latest.run, &recovery.status);
            latest.count_stages(&next.members, inputs);
            if latest.run.is_progressing() && !latest.run.restoring {
                latest.grow_stage(step_size(&latest.run), &next.members, inputs);
            }
        } else {
            next.header.last_success = None;
        }
    }
    if let Some(accepted) = next.header.accepted_revision.clone()
        && let Some(payload) = sources.exact_payload(&accepted, state.run())
    {
        next.history.record_payload(&accepted, &payload);
    }
    let status_is_current = recovery.status.run == next.header.runs_started && recovery.is_current;
    let is_finished = next.run().is_some_and(|run| run.is_finished() && phase_is_terminal(&recovery.status));
    next.header.hold =
        (!(status_is_current && is_finished)).then_some(Hold::StoreRebuilt { since: inputs.now }).or(next.header.hold);
    next
}

/// Merges the outcomes that outlive runs from the hub status into the header.
///
/// The status is never behind the store it was computed from, so its accepted revision is correct unless the store has
/// started a later run. A revision that either source quarantines stays quarantined.
fn merge_outcomes(header: &mut Header, status: &ClusterScopeRolloutStatus) {
    header.settled_run_peak = header.settled_run_peak.max(status.settled_run.min(status.run));
    header.strategy_has_approvals |= status.strategy_has_approvals;
    // The store may have started a rollback after success that the status does not show yet.
    let is_outdated = status
        .rollback
        .as_ref()
        .is_some_and(|rollback| status.run == header.runs_started && header.quarantine.contains(&rollback.revision));
    if status.run >= header.runs_started && !is_outdated {
        // A rollback after success resets the accepted revision and the settled run.
        let is_quarantined = |revision: &Revision| status.quarantined_revisions.contains(revision);
        let stored = header.accepted_revision.take();
        let settled_run = if stored.as_ref().is_some_and(is_quarantined) { 0 } else { header.settled_run };
        header.settled_run = settled_run.max(status.settled_run).min(status.run);
        header.accepted_revision =
            status.accepted_revision.clone().or(stored.clone().filter(|stored| !is_quarantined(stored)));
        if header.accepted_revision != stored {
            header.accepted_stages.clear();
            header.accepted_coverage = None;
        }
    }
    for revision in &status.quarantined_revisions {
        if !header.quarantine.contains(revision) {
            header.quarantine.push(revision.clone());
        }
    }
    let surplus = header.quarantine.len().saturating_sub(state::MAX_QUARANTINED);
    header.quarantine.drain(..surplus);
}

/// Recognizes the two runs of a revert (rule 52). Only a revert rolls back a revision that is not quarantined.
fn recover_revert(header: &Header, run: &mut Run, status: &ClusterScopeRolloutStatus) {
    run.failure.reverted = run.phase == RunPhase::RollingBack && !header.quarantine.contains(&run.revision);
    let is_restoring = status.run == run.number && status.restoring;
    if run.is_progressing() && is_restoring && header.accepted_revision.as_ref() == Some(&run.revision) {
        (run.restoring, run.step) = (true, run.strategy.steps.len());
    }
}

/// Quarantines the revision of a failed run, and marks a run that succeeded or was rolled back as settled.
fn record_outcome(header: &mut Header, run: &Run) {
    if run.is_failed_or_aborted() && !run.failure.reverted && !header.quarantine.contains(&run.revision) {
        header.quarantine.push(run.revision.clone());
    }
    if matches!(run.phase, RunPhase::Succeeded | RunPhase::RolledBack) {
        header.settled_run = run.number;
    }
}

fn phase_is_terminal(status: &ClusterScopeRolloutStatus) -> bool {
    matches!(status.phase, Some(Phase::Succeeded | Phase::RolledBack | Phase::Failed))
}

/// Restores the possibility of a rollback after success. It needs the previous states, which the assignments of a later
/// run no longer have.
fn recover_last_success(header: &mut Header, run: &Run, status: &ClusterScopeRolloutStatus) {
    let rollback = status.rollback.as_ref().filter(|_| run.phase == RunPhase::Succeeded);
    header.last_success = rollback.map(|rollback| LastSuccess {
        previous_revision: rollback.previous_revision.clone(),
        accepted_at: run.finished_at.unwrap_or_default(),
        previous_settled_run: run.number - 1,
        ..LastSuccess::default()
    });
    if run.phase == RunPhase::Succeeded {
        header.accepted_stages = run.succeeded_stages();
        header.accepted_coverage.clone_from(&run.coverage);
    }
}

/// Returns the stages in the status, and the index of the current one.
fn stages_in_status(status: &ClusterScopeRolloutStatus) -> (Vec<StageProgress>, usize) {
    let canary = StageStatus {
        phase: StagePhase::Progressing,
        failed: status.counts.failed,
        pending_approvals: status.pending_approvals.clone(),
        ..StageStatus::default()
    };
    let listed = if status.stages.is_empty() { std::slice::from_ref(&canary) } else { &status.stages };
    let recover = |stage: &StageStatus| StageProgress {
        phase: if stage.phase == StagePhase::Failed { StagePhase::Progressing } else { stage.phase },
        failures: usize::try_from(stage.failed).unwrap_or(0),
        approvals: stage.pending_approvals.iter().copied().filter_map(parse_weight).collect(),
        ..StageProgress::new(stage.name.clone())
    };
    (listed.iter().map(recover).collect(), listed.iter().position(|stage| stage.name == status.stage).unwrap_or(0))
}

fn parse_weight(percent: i32) -> Option<Weight> {
    Weight::try_from(i64::from(percent)).ok()
}

/// The recovery sources other than the stored records.
struct RecoverySources<'a> {
    recovery: &'a Recovery,
    rollout: Option<&'a Rollout>,
    inputs: &'a Inputs,
}

impl RecoverySources<'_> {
    /// Returns the latest run and its number, if a source other than the store determines it. The run is `None` if its
    /// target object is unknown.
    fn recover_latest_run(&self, stored_run_number: i64, state: &RolloutState) -> Option<(i64, Option<Run>)> {
        let uploaded = self
            .recovery
            .assignments
            .values()
            .max_by_key(|assignment| (assignment.spec.rollout.run, assignment.spec.fence));
        let uploaded = uploaded.map(|assignment| (assignment.spec.rollout.run, assignment.spec.revision.clone()));
        let status = &self.recovery.status;
        match (uploaded, &status.revision) {
            (Some((number, revision)), status_revision)
                if number > stored_run_number && (number > status.run || status_revision.is_none()) =>
            {
                let phase = self.recover_phase(&revision, &state.header, None);
                Some((number, self.recover_run((number, &revision), phase, state.run())))
            }
            (_, Some(revision)) if status.run > 0 && status.run >= stored_run_number => {
                let phase = self.recover_phase(revision, &state.header, status.phase);

                Some((status.run, self.recover_run((status.run, revision), phase, state.run())))
            }
            // Only the run number is known. The store must not fall behind it.
            (_, None) if status.run > stored_run_number => Some((status.run, None)),
            _ => None,
        }
    }

    fn recover_phase(&self, revision: &Revision, header: &Header, published: Option<Phase>) -> RunPhase {
        let is_quarantined = header.quarantine.contains(revision);
        let member_scope = self.rollout.is_some_and(|rollout| rollout.failures.scope == RollbackScope::Member);
        let is_halted =
            self.recovery.status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason == "MaxFailuresExceeded");
        match published {
            Some(Phase::Succeeded) if !is_quarantined && header.accepted_revision.as_ref() == Some(revision) => {
                RunPhase::Succeeded
            }
            Some(Phase::RolledBack) => RunPhase::RolledBack,
            Some(Phase::Failed) if is_halted => RunPhase::Halted,
            Some(Phase::Failed) => RunPhase::Failed,
            Some(Phase::RollingBack) => RunPhase::RollingBack,
            _ if is_quarantined && member_scope => RunPhase::Finishing,
            _ if is_quarantined => RunPhase::RollingBack,
            _ => RunPhase::Updating,
        }
    }

    fn recover_run(&self, (number, revision): (i64, &Revision), phase: RunPhase, stored: Option<&Run>) -> Option<Run> {
        let payload = Payload { revision: revision.clone(), content: self.recover_payload(revision, stored)? };
        let status = Some(&self.recovery.status).filter(|status| status.run == number);
        let time = |time: Option<&_>| time.map_or(self.inputs.now, millis_from_time);
        let mut run = Run {
            strategy: self.rollout.map(Strategy::of).unwrap_or_default(),
            changed_members: true,
            has_assigned: status.is_some_and(|status| status.counts.assigned > 0),
            coverage: status.and_then(|status| self.recover_coverage(status)),
            expedited_by: status.and_then(|status| status.expedited_by.clone()),
            ..Run::new(number, payload, time(status.and_then(|status| status.started_at.as_ref())))
        };
        self.recover_stage(&mut run, status);
        // The step in the status says nothing about a stage that has replaced its own. A restoring run names no stage.
        let position = status.filter(|status| {
            status.stage == run.stage().name || (status.stage.is_empty() && !status.stages.is_empty())
        });
        let step_number = position.and_then(|status| usize::try_from(status.step).ok()).unwrap_or(0);
        let step = step_number.saturating_sub(usize::from(!run.strategy.has_approval_before()));
        run.step = if phase == RunPhase::Succeeded { usize::MAX } else { step }.min(run.strategy.steps.len());
        run.phase = phase;
        run.finished_at = run.is_finished().then(|| time(status.and_then(|status| status.finished_at.as_ref())));
        if run.is_progressing() {
            Self::recover_position(&mut run, position);
        }
        Some(run)
    }

    /// Returns the coverage in the status, unless the strategy or the selection has changed since it was written.
    fn recover_coverage(&self, status: &ClusterScopeRolloutStatus) -> Option<Coverage> {
        let pinned = status.strategy.clone()?;
        let coverage = Coverage { strategy: pinned.name, selection_hash: pinned.selection_hash?, is_partial: false };
        Coverage::of(self.rollout?).filter(|current| *current == coverage)
    }

    /// Gives a new run the stages of the spec with their progress in the status, and enters the current one.
    fn recover_stage(&self, run: &mut Run, status: Option<&ClusterScopeRolloutStatus>) {
        (run.stages, run.stage_index) = stages_in_status(status.unwrap_or(&ClusterScopeRolloutStatus::default()));
        if let Some(rollout) = self.rollout {
            run.set_pipeline(&rollout.pipeline, |_| Vec::new());
        }
        let phase = run.stage().phase;
        run.enter_stage(run.stage_index);
        if let Some(stage) = run.stages.get_mut(run.stage_index) {
            stage.phase = phase;
        }
    }

    /// Moves a progressing run to the weight in the status, and restores its pending approvals. The step number alone
    /// is not enough, because the steps may have changed since the status was written.
    fn recover_position(run: &mut Run, status: Option<&ClusterScopeRolloutStatus>) {
        let first_weight = run.strategy.steps.first().map_or(Weight::MIN, |step| step.weight);
        let weight = status.and_then(|status| parse_weight(status.weight)).unwrap_or(first_weight);
        let pending_approvals: Vec<Weight> =
            status.iter().flat_map(|status| &status.pending_approvals).copied().filter_map(parse_weight).collect();
        if run.is_past_steps() && weight == Weight::FULL && pending_approvals.is_empty() {
            return;
        }
        // Without a valid spec there are no steps, and a run without steps would update all members.
        if run.strategy.steps.is_empty() {
            run.strategy.steps.push(Step { weight, pause_seconds: 0, approval: None, retained: false });
        }
        let position = Position { index: run.step, weight, pending_approvals };
        (run.strategy.steps, run.step) = position.map_to(&run.strategy.steps);
    }

    /// Returns the payload of a revision from any source that has it.
    ///
    /// If no source has it, returns a payload without content. That is sufficient, because a run assigns nothing when
    /// its revision is not the desired one or its payload is unknown.
    fn recover_payload(&self, revision: &Revision, stored: Option<&Run>) -> Option<crds::Payload> {
        let others = self.recovery.assignments.values().map(payload_of);
        let any_payload = || self.known_payloads(stored).into_iter().map(|(_, payload)| payload).chain(others).next();
        let exact = self.exact_payload(revision, stored);
        exact.or_else(|| {
            let mut payload = any_payload()?;
            match &mut payload.content {
                Content::Images(workload) => workload.images.clear(),
                Content::Manifests(manifests) => manifests.hash.clear(),
                Content::Fields(fields) => fields.set.clear(),
            }
            payload.overrides.clear();
            payload.substitute.clear();
            Some(payload)
        })
    }

    fn exact_payload(&self, revision: &Revision, stored: Option<&Run>) -> Option<crds::Payload> {
        self.known_payloads(stored)
            .into_iter()
            .find(|(candidate, _)| *candidate == revision)
            .map(|(_, payload)| payload)
    }

    /// Returns the payloads from all sources, with their revisions.
    fn known_payloads<'a>(&'a self, stored: Option<&'a Run>) -> Vec<(&'a Revision, crds::Payload)> {
        let desired = self.rollout.and_then(|rollout| rollout.payload.as_ref());
        let desired = desired.map(|payload| (&payload.revision, payload.content.clone()));
        let stored = stored.map(|run| (&run.revision, run.payload.clone()));
        let is_apply_or_observe =
            |assignment: &&RolloutAssignment| matches!(assignment.spec.intent, Intent::Apply | Intent::Observe);
        let assigned = self
            .recovery
            .assignments
            .values()
            .filter(is_apply_or_observe)
            .map(|assignment| (&assignment.spec.revision, payload_of(assignment)));
        desired.into_iter().chain(stored).chain(assigned).collect()
    }

    /// Builds the campaign of a run. Members with an assignment from the run come first, then the others, each group in
    /// plan order.
    ///
    /// After a successful run, members that have not uploaded their assignments also count as started: they either have
    /// the revision or are deferred.
    fn recover_campaign(&self, run: Run) -> Campaign {
        let members = match self.rollout {
            Some(rollout) => select_members(rollout, &self.inputs.members).members,
            None => self.recovery.assignments.keys().cloned().collect(),
        };
        let assignments = self.recovery.assignments.iter();
        let assigned: BTreeSet<&String> = assignments
            .filter(|(_, assignment)| belongs_to_run(&assignment.spec, &run))
            .map(|(name, _)| name)
            .collect();
        let succeeded = run.phase == RunPhase::Succeeded;
        let is_started = |name: &String| assigned.contains(name) || (succeeded && !self.inputs.has_uploaded(name));
        let (mut members, rest): (Vec<String>, Vec<String>) = members.into_iter().partition(is_started);
        let wave_end = members.len();
        members.extend(rest);
        Campaign { wave_end, ..Campaign::new(run, members) }
    }
}

/// Reconstructs a payload from an assignment. The result is complete if the payload has no overrides or variables.
/// For manifests, the objects and the hash are unknown.
fn payload_of(assignment: &RolloutAssignment) -> crds::Payload {
    let spec = &assignment.spec;
    if let Some(AssignedFields { object, set }) = spec.manifests.as_ref().and_then(|all| all.fields.clone()) {
        let location = if spec.on_behalf_of.is_some() { Location::Hub } else { Location::Member };
        return Content::Fields(FieldsPayload { object, location, set, if_missing: crds::IfMissing::Hold }).into();
    }
    let Some(workload) = &spec.workload else {
        let content = Content::Manifests(Manifests { objects: Vec::new().into(), hash: String::new(), artifact: None });
        return content.into();
    };
    let workload = WorkloadPayload {
        kind: workload.kind,
        namespace: workload.namespace.clone(),
        name: workload.name.clone(),
        images: workload.images.clone(),
        if_missing: crds::IfMissing::Hold,
    };
    workload.into()
}

/// Returns whether the assignment belongs to this run.
pub(crate) fn belongs_to_run(spec: &RolloutAssignmentSpec, run: &Run) -> bool {
    spec.rollout.run == run.number && spec.revision == run.revision && spec.intent != Intent::Withdraw
}

/// Moves a member that has an assignment from the latest run into the started waves.
pub(crate) fn mark_started(state: &mut RolloutState, name: &str) {
    let Some(latest) = state.latest.as_mut() else { return };
    let position = latest.members.iter().position(|member| member == name);
    let Some(position) = position.filter(|position| *position >= latest.wave_end) else { return };
    let members = std::sync::Arc::make_mut(&mut latest.members);
    let member = members.remove(position);
    members.insert(latest.wave_end, member);
    latest.wave_end += 1;
}

/// Adds a member to the started waves of the catch-up, if its assignment is from the run that was accepted before the
/// latest, failed run.
///
/// The member qualifies if it is applying, has failed, or is already part of the catch-up. `previous_record` is its
/// record before adoption. A failure that this record already shows does not qualify the member, because it happened in
/// the original run or has been counted.
pub(crate) fn add_to_catch_up(
    state: &mut RolloutState,
    name: &str,
    assignment: &RolloutAssignment,
    previous_record: Option<&MemberRecord>,
) {
    let Some(mut catch_up) =
        catch_up_after_failure(state).filter(|catch_up| belongs_to_run(&assignment.spec, &catch_up.run))
    else {
        return;
    };
    let Some(record) = state.members.get(name) else { return };
    let number = catch_up.run.number;
    let is_in_catch_up = catch_up.members.iter().any(|member| member == name);
    let is_started = match record.phase {
        MemberPhase::Applying { .. } => true,
        phase if phase.is_rollback_assigned() => {
            is_in_catch_up || previous_record.is_none_or(|previous_record| previous_record.failed_in != number)
        }
        _ => is_in_catch_up,
    };
    if !is_started {
        return;
    }
    catch_up.mark_started(name);
    state.catch_up = Some(catch_up);
}

/// Recounts the members and failures of both campaigns. The records may show more failures than the status did. Any
/// member of a stage that has succeeded may have been left behind, because that information was lost.
pub(crate) fn update_counts(state: &mut RolloutState, inputs: &Inputs) {
    let records = &state.members;
    if let Some(latest) = &mut state.latest {
        let number = latest.run.number;
        latest.count_stages(records, inputs);
        latest.count_failures(records.iter().filter(|(_, record)| record.failed_in == number), inputs);
        let in_progress = if latest.run.is_finished() { 0 } else { latest.run.stage().started };
        latest.run.caught_up = latest.run.caught_up.max(latest.wave_end - in_progress);
    }
    if let Some(catch_up) = &mut state.catch_up {
        let members = catch_up.members.iter().filter_map(|name| records.get_key_value(name));
        let failed: Vec<_> = members.filter(|(_, record)| record.failed_in == catch_up.run.number).collect();
        catch_up.count_stages(records, inputs);
        catch_up.count_failures(failed.into_iter(), inputs);
    }
}
