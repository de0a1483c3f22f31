//! Reconstructs the runs after the store was lost or rewound (rule 42). This is called adoption.
//!
//! The runs are decoded from `status.checkpoint`, unless the stored ones are newer. The status lags, so an uploaded
//! assignment can show a later run. A run that is not certainly finished goes on hold, and a revision that any source
//! has rejected stays rejected.

pub(crate) mod checkpoint;
pub(crate) mod hub;
pub(crate) mod member;

use std::sync::Arc;

use crds::{
    AssignedFields, ClusterScopeRolloutStatus, Content, FieldsPayload, Location, Manifests, Phase, Revision,
    RolloutAssignment, RolloutAssignmentSpec, WorkloadPayload,
};

use crate::common::{RunId, RunNumber, StageName};
use crate::model::{
    Cause, Failure, Inputs, Payload, Pipeline, Recovery, RevisionEvent, RolloutState, Run, RunPhase, Stage,
};
use crate::planning::promotion::MAX_ACTIVE_RUNS;
use crate::planning::selection::select_members;
use crate::planning::version::describe_revision;

use checkpoint::{Checkpoint, SavedRun};
pub(crate) use member::{AdoptedMember, adopt_member};

/// Returns whether the state must be adopted first, because its records are from an earlier epoch or were unreadable, or a
/// member reports a later run.
pub(crate) fn needs_adoption(state: &RolloutState, recovery: &Recovery) -> bool {
    let header = &state.header;
    let has_runs = header.runs_started > RunNumber::NONE || recovery.status.run > 0;
    let has_later_run = recovery
        .assignments
        .values()
        .any(|assignment| RunNumber::new(assignment.spec.rollout.run) > header.runs_started);
    (has_runs && header.epoch != recovery.epoch) || has_later_run || header.rebuild_requested_at.is_some()
}

/// Returns whether the rollout is still being recovered. Until recovery completes, its decisions do nothing else.
pub fn is_recovering(state: &RolloutState, inputs: &Inputs) -> bool {
    inputs.hub.restored.is_none() && has_adoption_work(state, inputs)
}

/// Returns whether the stored records may be behind the members or the hub. Nothing is adopted while the hub is on
/// hold, so the records then stay behind.
pub(crate) fn is_store_behind(state: &RolloutState, inputs: &Inputs) -> bool {
    let is_status_ahead = |recovery: &Recovery| RunNumber::new(recovery.status.run) > state.header.runs_started;
    has_adoption_work(state, inputs) || inputs.recovery.as_deref().is_some_and(is_status_ahead)
}

/// Returns whether the runs, an upload or an assignment from a backup have yet to be adopted.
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
pub(crate) fn adopt_state(stored: &RolloutState, recovery: &Recovery, inputs: &Inputs) -> RolloutState {
    let status = &recovery.status;
    let mut state = stored.clone();
    state.header.epoch = recovery.epoch;
    state.header.has_lost_store = true;
    state.header.settled_run = state.header.settled_run.max(RunNumber::new(status.settled_run.min(status.run)));
    state.header.strategy_has_approvals |= status.strategy_has_approvals;
    let Checkpoint { runs, revisions, rolled_back_images, failed_clusters, .. } = Checkpoint::decode(status);
    if is_status_newer(stored, status) {
        state.header.runs_started = RunNumber::new(status.run);
        state.header.revisions = revisions;
        state.header.rolled_back_images = rolled_back_images;
        state.header.failed_clusters = failed_clusters;
        state.runs = runs.iter().filter_map(|saved| restore_run(saved, stored, recovery, inputs)).collect();
    }
    adopt_later_run(&mut state, recovery, inputs);
    recover_revision_phases(
        &mut state,
        stored.header.revisions.quarantined().chain(&status.quarantined_revisions),
        inputs,
    );
    state.plan = Arc::new(match inputs.desired.rollout() {
        Some(rollout) => select_members(rollout, &inputs.members).members,
        // Without a spec there is no selection, but the known members may still need a rollback or a withdrawal.
        None => stored
            .plan
            .iter()
            .chain(recovery.assignments.keys().filter(|name| !stored.plan.contains(name)))
            .cloned()
            .collect(),
    });
    for run in &state.runs {
        state.history.record_payload(&run.revision, &run.payload);
    }
    // If the status says that v2 has succeeded, but the spec or a member already has v3, the rollout is not finished.
    let is_status_current = recovery.is_current && RunNumber::new(status.run) == state.header.runs_started;
    let is_finished = state.run().is_some_and(Run::is_finished)
        && matches!(status.phase, Some(Phase::Succeeded | Phase::RolledBack | Phase::Failed));
    // If a `Rollback` action has requested the rebuild, it must not count as an action from before the loss.
    let lost_at = state.header.rebuild_requested_at.take().unwrap_or(inputs.now);
    if !is_finished || !is_status_current {
        state.header.rebuilt_at = Some(lost_at);
    }
    state
}

/// Makes the revisions' phases agree with the recovered runs, and with the revisions that any source has `quarantined`.
fn recover_revision_phases<'a>(
    state: &mut RolloutState,
    quarantined: impl Iterator<Item = &'a Revision>,
    inputs: &Inputs,
) {
    // The runs may have assigned members since the status was written.
    let candidates = state.runs.iter().filter(|run| run.is_candidate());
    for revision in candidates.map(|run| run.revision.clone()).collect::<Vec<_>>() {
        state.record_event(&revision, RevisionEvent::Assigned);
    }
    for revision in quarantined {
        for run in state.runs.iter_mut().filter(|run| run.is_candidate() && run.revision == *revision) {
            let message = "the revision was rejected before the store was lost".to_owned();
            run.failure =
                Some(Failure { cause: Cause::Members, message, at: inputs.now, after_success: false, recheck: None });
            run.phase = RunPhase::RollingBack;
        }
        state.record_event(revision, RevisionEvent::Failed);
        state.header.revisions.release_holds(|held| held == revision);
    }
    // A backup may still quarantine a revision that was retried and accepted since.
    if let Some(accepted) = state.accepted_revision().cloned() {
        state.record_event(&accepted, RevisionEvent::Accepted);
    }
    // A run is lost if no source has any payload.
    if let Some(lost) = state.header.revisions.find_outdated(&state.runs).cloned() {
        state.record_event(&lost, RevisionEvent::RunStopped);
    }
}

/// Returns whether the status is at least as recent as the stored records. It is never ahead of the store that it was
/// computed from, but a backup of that store may have started a later run or a rollback after success.
fn is_status_newer(stored: &RolloutState, status: &ClusterScopeRolloutStatus) -> bool {
    let header = &stored.header;
    // If the backup has quarantined v2 and the status still calls it accepted, the status is from before that rollback.
    let lacks_rollback =
        status.accepted_revision.as_ref().is_some_and(|accepted| header.revisions.is_quarantined(accepted));
    // A status without a checkpoint must not erase the runs that were already recovered from the members.
    let is_adopted = header.rebuilt_at.is_some() && status.checkpoint.is_empty();
    RunNumber::new(status.run) > header.runs_started
        || (RunNumber::new(status.run) == header.runs_started && !lacks_rollback && !is_adopted)
}

/// Adds the run that a member shows and the status did not know yet. It is at its beginning, and keeps the pending
/// approvals if it is a successor.
fn adopt_later_run(state: &mut RolloutState, recovery: &Recovery, inputs: &Inputs) {
    let specs = recovery.assignments.values().map(|assignment| &assignment.spec);
    let Some(spec) = specs.max_by_key(|spec| (spec.rollout.run, spec.fence)) else { return };
    let number = RunNumber::new(spec.rollout.run);
    if state.run().is_some() && number <= state.header.runs_started {
        return;
    }
    state.header.runs_started = state.header.runs_started.max(number);
    let number = state.header.runs_started;
    // If the status knows v2 as run 4 and a member has it from run 5, that run is a successor. Its pipeline is unknown,
    // which an empty hash expresses.
    let base = state.live_runs().find(|run| run.revision == spec.revision).map(|run| run.id);
    if let Some(id) = base {
        let Some(mut run) = state.runs.extract_if(.., |run| run.id == id).next() else { return };
        run.number = number;
        Arc::make_mut(&mut run.pipeline).hash.clear();
        supersede_runs(state, id, inputs);
        state.runs.push(run);
        return;
    }
    let Some(content) = find_payload(&spec.revision, state, recovery, inputs) else { return };
    // If the member has v3 and the spec already has v4, the spec does not say which stages v3 had.
    let rollout = inputs.desired.rollout().filter(|rollout| rollout.revision() == Some(&spec.revision));
    let pipeline = match rollout.filter(|rollout| rollout.pipeline.resolution.problem.is_none()) {
        Some(rollout) => Arc::clone(&rollout.pipeline),
        None => Arc::new(Pipeline { stages: vec![Stage::of_name(StageName::unnamed())], ..Pipeline::default() }),
    };
    let mut run = Run::new(number, Payload { revision: spec.revision.clone(), content }, pipeline, inputs.now);
    run.rules = inputs.desired.rollout().map_or(run.rules, |rollout| rollout.failures);
    run.pin_gates(inputs.gates.current_defaults());
    run.enter_stage(0);
    supersede_runs(state, run.id, inputs);
    state.runs.retain(|run| run.is_accepted() || !run.is_rolled_back());
    state.runs.push(run);
}

/// Supersedes the runs in progress, except those that continue ahead of the run `id` in a pipeline.
fn supersede_runs(state: &mut RolloutState, id: RunId, inputs: &Inputs) {
    let has_room = state.active_runs().count() < MAX_ACTIVE_RUNS;
    for run in state.runs.iter_mut().filter(|run| run.is_progressing()) {
        let is_ahead = run.id < id && inputs.desired.rollout().is_some_and(|rollout| run.is_pipelined(rollout));
        if !is_ahead || !has_room {
            run.supersede(inputs.now);
        }
    }
}

/// Rebuilds a run. Returns `None` if no source has a payload, so that even the kind of its objects is unknown.
fn restore_run(saved: &SavedRun, stored: &RolloutState, recovery: &Recovery, inputs: &Inputs) -> Option<Run> {
    let rollout = inputs.desired.rollout();
    let backup = stored.find_run(saved.id).filter(|run| run.revision == saved.revision);
    let pipelines: Vec<&Arc<Pipeline>> =
        rollout.map(|rollout| &rollout.pipeline).into_iter().chain(backup.map(|run| &run.pipeline)).collect();
    let mut run = saved.restore(find_payload(&saved.revision, stored, recovery, inputs)?, &pipelines, inputs);
    run.rules = rollout.map(|rollout| rollout.failures).or(backup.map(|run| run.rules)).unwrap_or_default();
    if let Some(backup) = backup {
        run.previous_namespaces.clone_from(&backup.previous_namespaces);
    }
    Some(run)
}

/// Returns the payload of a revision from any source that has it.
///
/// Otherwise returns a payload without content. That is sufficient for a rollback, and such a run updates no member.
fn find_payload(
    revision: &Revision,
    stored: &RolloutState,
    recovery: &Recovery,
    inputs: &Inputs,
) -> Option<crds::Payload> {
    let desired = inputs.desired.rollout().and_then(|rollout| rollout.payload.as_ref());
    if let Some(payload) = desired.filter(|payload| payload.revision == *revision) {
        return Some(payload.content.clone());
    }
    if let Some(payload) = stored.history.payloads.get(revision) {
        return Some(payload.clone());
    }
    let known = desired.map(|payload| &payload.content).or(stored.run().map(|run| &run.payload));
    let mut payload = known.cloned().or_else(|| recovery.assignments.values().map(payload_of).next())?;
    match &mut payload.content {
        Content::Images(workload) => workload.images.clear(),
        Content::Manifests(manifests) => {
            manifests.hash.clear();
            manifests.images.clear();
        }
        Content::Fields(fields) => fields.set.clear(),
    }
    payload.overrides.clear();
    payload.substitute.clear();
    payload.variants.clear();
    payload.info = crds::RevisionInfo::default();
    Some(payload)
}

/// Fills in the payload of the runs that were adopted without it.
pub(crate) fn restore_payload(state: &mut RolloutState, payload: &Payload) {
    if state.history.payloads.contains_key(&payload.revision) {
        return;
    }
    let info = describe_revision(&payload.revision, &payload.content, state);
    for run in state.runs.iter_mut().filter(|run| run.revision == payload.revision) {
        run.payload = crds::Payload { info: info.clone(), ..payload.content.clone() };
        state.history.record_payload(&payload.revision, &run.payload);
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
        let content = Content::Manifests(Manifests {
            objects: Vec::new().into(),
            omitted: [].into(),
            declared_workloads: [].into(),
            images: crds::CopyOnWrite::default(),
            image_tags: [].into(),
            target_namespaces: [].into(),
            has_hooks: false,
            hash: String::new(),
            artifact: None,
        });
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

/// Completes the payloads of runs from the assigned and the previous images of an upload. The revision is the hash
/// of the payload, so a member cannot supply a false one.
pub(crate) fn recover_payloads(state: &mut RolloutState, assignment: &RolloutAssignment) {
    let assigned = payload_of(assignment);
    let mut previous = assigned.clone();
    if let (Content::Images(workload), Some(before)) = (&mut previous.content, &assignment.spec.previous) {
        for (container, image) in &mut workload.images {
            *image = before.images.get(container).cloned().unwrap_or_default();
        }
    }
    for mut payload in [previous, assigned] {
        let version = payload.workload().and_then(|one| crds::version_of_workload(&one.name, one.images.iter()));
        payload.info.version = version.unwrap_or_default();
        restore_payload(state, &Payload::new(payload));
    }
}
