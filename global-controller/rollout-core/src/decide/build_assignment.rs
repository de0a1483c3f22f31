//! Builds assignments and adds them to the [`Draft`], the decision under construction. Most functions also update the
//! member's record.
//!
//! The assignments are complete except for the assignment fence ([`Fence`]), which orders a member's assignments and is
//! set when the decision is committed.

use crds::{
    AssignedManifests, AssignedRollout, Fence, ImageBuilds, Intent, OnBehalfOf, OnDeadline, OnDrift, PodLimit,
    PreviousState, RolloutAssignmentSpec, WorkloadObservation,
};

use super::draft::Draft;
use crate::analysis::assess::report::GateReport;
use crate::analysis::assess::spreading::is_any_suspect;
use crate::analysis::probe::late_members::needs_own_verdict;
use crate::common::{MemberName, RunId};
use crate::gate::baseline::COMPARABLE_FOR;
use crate::model::content::MemberContent;
use crate::model::{
    AssignmentPolicy, Attempt, CatchUp, ClusterContent, Command, EventKind, Inputs, MemberPhase, MemberRecord, Outage,
    PodCanary, Reachability, RestorePoint, RevisionEvent, RolloutState, Run, RunPhase, UpdateStatus,
};
use crate::planning::handover::objects_to_hand_over;
use crate::planning::rejected_builds::rejected_builds;
use crate::planning::untested::{unplan_content, untested_content};
use crate::progress::hooks::stop_hooks_after_abort;
use crate::progress::pod_canary::plan_pod_canary;
use crate::progress::rollback::convert_to_rollback;
use crate::target::rejected_revision;

/// A member can return to the accepted revision, or to its predecessor after a rollback (rule 57).
const MAX_ACCEPTED_HASHES: usize = 2;

/// Assigns `Observe`. The state that the agent reports becomes the member's previous state when it is updated, unless
/// the member keeps an earlier one.
pub(super) fn observe(draft: &mut Draft<'_>, run: &Run, name: &MemberName) {
    let policy = run.observe_policy();
    let accepted_hashes = accepted_hashes(draft, name);
    let updated = if keeps_previous(draft, run, name) { UpdateStatus::Yes } else { UpdateStatus::No };
    draft.update_record(run.id, name, |record| {
        record.accepted_hashes = accepted_hashes.into();
        record.set_updated(updated);
        record.phase = MemberPhase::Observing;
        record.outage = Outage::None;
        record.policy = policy;
    });
    let previous = if updated == UpdateStatus::Yes { previous_state_of(draft, name) } else { None };
    let mut spec = build_spec(draft, run, name, Intent::Observe, previous);
    policy.write_to(&mut spec);
    push_assignment(draft, spec);
}

/// Returns whether a member keeps its previous state through an update by `run`.
fn keeps_previous(draft: &Draft<'_>, run: &Run, name: &MemberName) -> bool {
    let Draft { state, inputs, .. } = draft;
    let Some(record) = state.members.get(name) else { return false };
    let Some(point) = &record.restore_point else { return false };
    // If the run of v2 observes a member again after its `Apply`, the member may already have v2. A rollback must still
    // restore v1.
    if record.run == run.id && !record.phase.is_rollback_assigned() && !run.is_accepted() {
        return record.updated() != UpdateStatus::No;
    }
    // If a member went from v1 to v2 and is assigned v2 again, a rollback must still restore v1. Likewise, content that
    // has passed no stage must not become the state that a rollback restores.
    if is_confirmation(run, name, record, inputs) || run.untested_update(record).is_some() {
        return true;
    }
    // If a member falls back from the rejected v3 to v2 because restoring its previous state would delete objects, a
    // failure of that update must not restore that state either.
    let is_fallback = !record.phase.has_pending_rollback() && rejected_revision(name, state, inputs).is_some();
    if run.payload.manifests().is_some() && is_fallback && record.run != run.id {
        return false;
    }
    // Suppose v2 sets the image of a sidecar that the accepted v1 omits. If v2 and v3 both fail, applying v1 does not
    // reset the sidecar. Only the state from before v2 has its original image.
    let sets_all = |run: &Run| {
        run.payload.workload().is_none_or(|one| point.containers.iter().all(|name| one.images.contains_key(name)))
    };
    let has_fallback =
        run.payload.workload().is_none() || (sets_all(run) && state.accepted_run().is_some_and(sets_all));
    // In a pipeline, v2 has passed the member's stage when v3 arrives. A rollback of v3 returns to v2 (rule 13).
    let is_final_in_pipeline = has_fallback && record.run < run.id && state.has_passed_with(record);
    state.is_updated(record) && !is_final_in_pipeline
}

/// Returns whether a member already runs the content that it gets from the accepted `run`.
fn is_confirmation(run: &Run, name: &MemberName, record: &MemberRecord, inputs: &Inputs) -> bool {
    record.content.converged_revision() == Some(&run.revision) && inputs.has_run_content(run, name, record)
}

/// Records that a member is updated from the `observed` state to the revision of `run`.
fn record_update(draft: &mut Draft<'_>, run: &Run, name: &MemberName, observed: &WorkloadObservation) {
    let Draft { state, inputs, .. } = &*draft;
    let Some(mut record) = state.members.get(name).cloned() else { return };
    let is_confirmation = is_confirmation(run, name, &record, inputs);
    // The revision that this update replaces.
    let mut outgoing = state.least_trusted_revision(&record).cloned();
    if record.updated() == UpdateStatus::No {
        // v3 was rejected, and an operator has reset the member by hand. The rollback of v4 restores that state, not
        // v3.
        outgoing.take_if(|revision| {
            state.revision_phase(revision).is_untrusted() && is_replaced_by_hand(state, revision, observed)
        });
        let mut previous = PreviousState::from_observation(observed, &run.revision);
        previous.matched_revision =
            is_applied_by_hand(run, name, &record, observed, inputs).then(|| run.revision.clone());
        // If someone has replaced v2 with v3 by hand, a rollback to that state does not bring v2 back.
        if previous.matched_revision.is_none() || outgoing == previous.matched_revision {
            previous.revision.clone_from(&outgoing);
        }
        record.forget_previous();
        let was_installed = run.payload.manifests().is_some() && (observed.serving || !observed.workloads.is_empty());
        record.restore_point = Some(RestorePoint { was_installed, ..RestorePoint::new(previous, UpdateStatus::Maybe) });
    }
    if !is_confirmation {
        // If the update from v2 to v3 is assigned again, the member may still have v2.
        let from = if outgoing.as_ref() == Some(&run.revision) { record.content.outgoing().cloned() } else { outgoing };
        record.content = ClusterContent::Changing { from, to: run.revision.clone() };
    }
    if let Some(point) = &mut record.restore_point {
        // These are the containers that any update has set since the previous state, and that still exist.
        point.containers.retain(|container| observed.images.contains_key(container));
        let assigned = run.payload.workload().into_iter().flat_map(|workload| workload.images.keys().cloned());
        point.containers.extend(assigned);
    }
    // From the first `Apply` of v3, a member may have it, so a rejection of v3 has something to roll back (rule 30).
    if !run.is_accepted() && !draft.state.revision_phase(&run.revision).is_unaccepted() {
        draft.state.record_event(&run.revision, RevisionEvent::Assigned);
        draft.discard_tally();
    }
    draft.set_record(name, record);
}

/// Returns whether a member already has the revision of `run`, although the rollout has no record of assigning it.
fn is_applied_by_hand(
    run: &Run,
    name: &MemberName,
    record: &MemberRecord,
    observed: &WorkloadObservation,
    inputs: &Inputs,
) -> bool {
    // If v3 changes only an override or a variant of other members, this member's content is still that of the accepted
    // v2.
    let has_overrides = !run.payload.overrides_for(name, inputs.labels_of(name)).is_empty();
    if has_overrides || record.accepted_hashes.contains(&inputs.content_for(&run.payload, name).hash()) {
        return false;
    }
    observed.matches_payload || inputs.runs_revision(run, name, &observed.images)
}

/// Returns whether a member is known to have none of the images of a revision.
fn is_replaced_by_hand(state: &RolloutState, revision: &crds::Revision, observed: &WorkloadObservation) -> bool {
    let payload = state.history.payloads.get(revision);
    let uniform = payload.filter(|payload| payload.is_uniform());
    let Some(workload) = uniform.and_then(crds::Payload::workload) else { return false };
    // An admission webhook may have changed the registry or added a digest.
    workload.images.iter().all(|(container, image)| {
        let name = image.rsplit('/').next().unwrap_or(image);
        observed.images.get(container).is_some_and(|live| !live.contains(name))
    })
}

/// Adds the previous image of each container that a revision changed without being accepted and that `spec` omits.
fn restore_dropped_images(spec: &mut RolloutAssignmentSpec, state: &RolloutState) {
    let Some((workload, record)) = spec.workload.as_mut().zip(state.members.get(spec.member.as_str())) else { return };
    if !record.content.outgoing().is_some_and(|revision| state.revision_phase(revision).is_untrusted()) {
        return;
    }
    let Some(point) = &record.restore_point else { return };
    for (container, image) in point.state.images.iter() {
        if point.containers.contains(container) && !workload.images.contains_key(container) {
            workload.images.insert(container.clone(), image.clone());
        }
    }
}

/// Assigns `Apply`. The agent applies it only if the workload still matches `observed`.
pub(super) fn apply(draft: &mut Draft<'_>, run: &Run, name: &MemberName, observed: &WorkloadObservation) {
    let since = draft.inputs.now;
    let stage = run.stages.get(draft.inputs.stage_of(run, name, draft.state.members.get(name)));
    let content = untested_content(run, name, &draft.state, draft.inputs);
    let pod_limit = choose_pod_limit(draft, run, name);
    let needs_own_verdict = needs_own_verdict(run, name, &draft.state, draft.inputs);
    repeat_pause(draft, run, name);
    record_update(draft, run, name, observed);
    record_first_update(draft, run.id);
    draft.update_record(run.id, name, |record| {
        record.pod_canary = pod_limit.clone().map(PodCanary::new).map(Box::new);
        record.phase = MemberPhase::Applying { since };
        record.assigned_at = Some(since);
        record.canary_since = None;
        record.deletes_deferred = false;
        record.untested_content = content;
        // A member that is assigned the revision again before its verdict already runs it, and still needs that verdict.
        record.catch_up = if needs_own_verdict {
            Some(CatchUp::Measuring)
        } else {
            record.catch_up.filter(|one| *one != CatchUp::Failed)
        };
        // A member that was cordoned while it was postponed catches up after the success, and then waits no longer.
        if matches!(record.attempt, Attempt::Postponed { .. }) {
            record.attempt = Attempt::First;
        }
        record.stage = stage.map(|stage| stage.name.clone());
        record.policy = run.apply_policy(record);
        record.outage = Outage::None;
        record.ready_since = None;
        record.is_deadline_suspended = false;
    });
    let previous = previous_state_of(draft, name);
    let mut spec = build_spec(draft, run, name, Intent::Apply, previous);
    restore_dropped_images(&mut spec, &draft.state);
    spec.expected_hash = Some(observed.content_hash());
    spec.pod_limit = pod_limit.map(Box::new);
    draft.state.members.get(name).map(|record| record.policy).unwrap_or_default().write_to(&mut spec);
    push_assignment(draft, spec);
}

/// Sets the time with which unchanged clusters are compared. In a long run, it moves to a later update, because a daily cycle
/// changes the duration (rule 92).
fn record_first_update(draft: &mut Draft<'_>, id: RunId) {
    let inputs = draft.inputs;
    let Some(run) = draft.state.find_run_mut(id).filter(|run| run.is_progressing()) else { return };
    if run.gating.first_update_at.is_none_or(|at| inputs.now > at + COMPARABLE_FOR && !is_any_suspect(&inputs.evidence))
    {
        run.gating.first_update_at = Some(inputs.now);
    }
}

/// Repeats the current pause if it has measured the pods that an update replaces.
///
/// If a pod canary is removed and created again, the old measurements and Jobs would otherwise answer for the new pods.
fn repeat_pause(draft: &mut Draft<'_>, run: &Run, name: &MemberName) {
    let Draft { state, inputs, .. } = &*draft;
    let Some(current) = state.find_run(run.id) else { return };
    let keeps_pods = state.members.get(name).is_some_and(|record| is_confirmation(run, name, record, inputs));
    // A delayed member has a pause of its own, but a Job runs only once in a pause (rule 93).
    let is_delayed = state.members.get(name).is_some_and(|record| run.attempt_of(record).is_delayed());
    if !keeps_pods
        && GateReport::of(current, state, inputs).has_measured(name, |metric| !is_delayed || metric.rule.runs_once())
    {
        draft.update_run(run.id, |run, _| run.phase = RunPhase::Updating);
        let message = format!("Pause will be repeated: an update replaces the measured pods of cluster {name}");
        draft.emit_run_event(run.id, EventKind::Normal, "PauseRepeated", &message);
    }
}

/// Returns the pod limit of an update. Emits an Event if the step has one that cannot apply.
fn choose_pod_limit(draft: &mut Draft<'_>, run: &Run, name: &MemberName) -> Option<PodLimit> {
    match plan_pod_canary(run, name, &draft.state, draft.inputs)? {
        Ok(limit) => Some(limit),
        Err(reason) => {
            let message = format!("Updating all pods of cluster {name}: {reason}");
            draft.emit_run_event(run.id, EventKind::Warning, "PodCanarySkipped", &message);
            None
        }
    }
}

/// Extends a healthy pod canary to the pods of the current step. That is judged like a new update.
pub(super) fn promote(draft: &mut Draft<'_>, run: &Run, name: &MemberName) {
    record_first_update(draft, run.id);
    let inputs = draft.inputs;
    let Some((current, record)) = inputs.assignments.get(name).zip(draft.record_mut(name)) else { return };
    // A step without `pods` ends the canary, and updates all pods.
    let limit = record.pod_canary.take().zip(run.step_pods()).map(|(canary, pods)| PodLimit { pods, ..canary.limit });
    record.pod_canary = limit.clone().map(PodCanary::new).map(Box::new);
    record.canary_since = record.canary_since.or(record.assigned_at);
    extend_update(draft, run, name, RolloutAssignmentSpec { pod_limit: limit.map(Box::new), ..current.clone() });
}

/// Lets a member delete the objects that its agent has deferred. That is judged like a catch-up (rule 97).
pub(super) fn permit_deletions(draft: &mut Draft<'_>, run: &Run, name: &MemberName) {
    let inputs = draft.inputs;
    let Some((current, record)) = inputs.assignments.get(name).zip(draft.record_mut(name)) else { return };
    record.catch_up = run.gate_of(inputs.stage_of(run, name, Some(record))).map(|_| CatchUp::Measuring);
    record.canary_since = None;
    record.deletes_deferred = true;
    let mut spec = current.clone();
    if let Some(manifests) = &mut spec.manifests {
        manifests.delete_deferred = true;
    }
    extend_update(draft, run, name, spec);
}

/// Assigns `spec`, which goes further than the member's current `Apply`, with a new deadline.
fn extend_update(draft: &mut Draft<'_>, run: &Run, name: &MemberName, mut spec: RolloutAssignmentSpec) {
    let now = draft.inputs.now;
    let Some(record) = draft.record_mut(name) else { return };
    record.phase = MemberPhase::Applying { since: now };
    record.assigned_at = Some(now);
    record.policy = run.apply_policy(record);
    record.outage = Outage::None;
    record.is_deadline_suspended = false;
    spec.fence = Fence::default();
    record.policy.write_to(&mut spec);
    push_assignment(draft, spec);
}

/// Assigns a rollback to the member's previous state, regardless of what it runs now. An unreachable member receives
/// the assignment when it reconnects.
pub(super) fn roll_back(draft: &mut Draft<'_>, id: RunId, name: &MemberName) {
    draft.keep_evidence(id, name);
    let since = draft.inputs.now;
    let phase =
        if draft.inputs.is_unreachable(name) { MemberPhase::Deferred } else { MemberPhase::RollingBack { since } };
    let is_reachability_unknown = draft.inputs.reachability(name) == Reachability::Unknown;
    let canary = draft.state.members.get(name).and_then(|record| record.pod_canary.as_ref());
    let pod_limit = canary.map(|canary| Box::new(canary.limit.clone()));
    draft.update_record(id, name, |record| {
        record.phase = phase;
        record.set_updated(UpdateStatus::Yes);
        record.pod_canary = None;
        record.untested_content = None;
        record.policy = AssignmentPolicy::default();
        record.ready_since = None;
        record.is_deadline_suspended = false;
        record.outage = if is_reachability_unknown { Outage::Ongoing } else { Outage::None };
    });
    let Some(record) = draft.state.members.get(name) else { return };
    let Some(point) = &record.restore_point else { return };
    let Some(run) = draft.state.find_run(id).or(draft.state.run()) else { return };
    let mut spec = build_spec(draft, run, name, Intent::Rollback, Some(point.state.clone()));
    // Of a run that is no longer kept, only the number and the revision are known.
    if run.id != id {
        spec.rollout.run = id.first_number().get();
        spec.revision = record.content.revision().cloned().unwrap_or(spec.revision);
    }
    convert_to_rollback(&mut spec, point);
    stop_hooks_after_abort(&mut spec, &draft.state);
    // After a store loss, the removal of an abandoned canary must not count as a failure of its member.
    if record.failed_in != Some(id) && record.attempt.waiting_since().is_none() {
        spec.pod_limit = pod_limit;
    }
    push_assignment(draft, spec);
}

/// Assigns `Withdraw`, which makes the member forget the rollout regardless of its current assignment.
pub(super) fn withdraw(draft: &mut Draft<'_>, current: &RolloutAssignmentSpec, retain_snapshot: bool) {
    let fence = Fence::default();
    let on_drift = OnDrift::default();
    let spec = RolloutAssignmentSpec { intent: Intent::Withdraw, fence, on_drift, ..current.clone() };
    let running_revision = running_revision(draft, &MemberName::from(&spec.member), Intent::Withdraw);
    push_assignment(draft, RolloutAssignmentSpec { inherited: None, running_revision, retain_snapshot, ..spec });
}

/// Replaces a member's `Apply` with `Observe`. The previous state is kept, because the agent may apply in between.
pub(super) fn recall(draft: &mut Draft<'_>, name: &MemberName) {
    let inputs = draft.inputs;
    let Some((current, record)) = inputs.assignments.get(name).zip(draft.record_mut(name)) else { return };
    let policy = AssignmentPolicy { on_conflict: record.policy.on_conflict, ..AssignmentPolicy::default() };
    record.phase = MemberPhase::Observing;
    // If prod is deselected at v3, reset by hand and selected again, v3 is a new update there, which a freeze blocks. With its stage,
    // it would count as an update that has only missed its recall.
    if !inputs.is_selected(name) {
        record.stage = None;
    }
    record.set_updated(UpdateStatus::Yes);
    record.policy = policy;
    record.is_deadline_suspended = false;
    let mut spec = RolloutAssignmentSpec {
        intent: Intent::Observe,
        fence: Fence::default(),
        expected_hash: None,
        running_revision: running_revision(draft, name, Intent::Observe),
        ..current.clone()
    };
    policy.write_to(&mut spec);
    push_assignment(draft, spec);
}

/// Makes a member's run treat it like one that has just joined its stage. It keeps its assignment until then.
pub(super) fn replan(draft: &mut Draft<'_>, name: &MemberName) {
    let accepted_hashes = accepted_hashes(draft, name);
    let Some(record) = draft.record_mut(name) else { return };
    record.accepted_hashes = accepted_hashes.into();
    record.phase = MemberPhase::Planned;
    record.stage = None;
    let id = record.run;
    let inputs = draft.inputs;
    draft.needs_replan = true;
    // If an admitted member was relabeled for another variant, the steps so far have not tested its new content
    // (rule 80).
    if draft.state.find_run(id).is_some_and(|run| run.admitted.contains(name)) {
        draft.update_run(id, |run, state| unplan_content(run, name, state, inputs));
    }
}

/// Reissues a member's assignment with a new policy and a new assignment fence, which makes the agent start over. The
/// member's record keeps referring to the same run.
pub(super) fn reissue(draft: &mut Draft<'_>, name: &MemberName, policy: AssignmentPolicy) {
    let inputs = draft.inputs;
    let now = inputs.now;
    let Some(current) = inputs.assignments.get(name).filter(|spec| spec.intent != Intent::Withdraw) else { return };
    let Some(record) = draft.record_mut(name) else { return };
    record.policy = policy;
    if record.is_deadline_suspended {
        // Until the member reports on the new assignment, it is unknown whether it still waits for a user.
        record.phase = record.phase.restarted_at(now);
    }
    let mut spec = RolloutAssignmentSpec { fence: Fence::default(), ..current.clone() };
    // Only a retry in this decision repeats the hooks. A reissue for a new deadline or a drift repair does not (rule 64).
    let is_repair = record.drifted && matches!(record.phase, MemberPhase::Unhealthy { .. });
    if record.retried_at == Some(now)
        && !is_repair
        && let Some(manifests) = spec.manifests.as_mut()
    {
        manifests.retried_at = Some(now.as_millis());
    }
    stop_hooks_after_abort(&mut spec, &draft.state);
    policy.write_to(&mut spec);
    push_assignment(draft, spec);
}

/// Returns a member's [`accepted_hashes`](MemberRecord::accepted_hashes), including that of its assignment.
pub(super) fn accepted_hashes(draft: &Draft<'_>, name: &MemberName) -> Vec<String> {
    let Some(record) = draft.state.members.get(name) else { return Vec::new() };
    let mut hashes = record.accepted_hashes.to_vec();
    // The assignment counts once all pods have been healthy with it, and its content has passed the member's stage.
    if matches!(record.phase, MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. })
        && record.pod_canary.is_none()
        && draft.state.find_run(record.run).is_none_or(|run| run.untested_update(record).is_none())
        && let Some(current) = draft.inputs.assignments.get(name)
        && (draft.state.accepted_revision() == Some(&current.revision) || draft.state.has_passed_with(record))
    {
        hashes.extend(current.content_hash());
        hashes.dedup();
    }
    hashes.split_off(hashes.len().saturating_sub(MAX_ACCEPTED_HASHES))
}

/// Returns [`RolloutAssignmentSpec::running_revision`].
fn running_revision(draft: &Draft<'_>, name: &MemberName, intent: Intent) -> Option<crds::Revision> {
    let record = draft.state.members.get(name)?;
    if intent == Intent::Apply {
        return record.content.outgoing().cloned();
    }
    draft.state.least_trusted_revision(record).cloned()
}

fn previous_state_of(draft: &Draft<'_>, name: &MemberName) -> Option<PreviousState> {
    draft.state.members.get(name)?.previous().cloned()
}

/// Returns whether an update to the content with `hash` returns a member to an earlier state, and so runs no hooks
/// (rule 64).
fn skips_hooks(draft: &Draft<'_>, run: &Run, name: &MemberName, hash: &str) -> bool {
    // If v3 changes only an override of other members, this member gets the content that it had with v2.
    is_returning(draft, run, name) || accepted_hashes(draft, name).last().is_some_and(|last| last == hash)
}

/// Returns whether a member gets `run` as a fallback, or has had its content before.
fn is_returning(draft: &Draft<'_>, run: &Run, name: &MemberName) -> bool {
    let Draft { state, inputs, .. } = draft;
    let is_earlier = run.is_accepted() || run.number < state.header.runs_started;
    let is_fallback = is_earlier && rejected_revision(name, state, inputs).is_some();
    is_fallback || state.members.get(name).is_some_and(|record| inputs.has_run_content(run, name, record))
}

/// Returns [`RolloutAssignmentSpec::rejected_builds`].
fn choose_rejected_builds(
    state: &RolloutState,
    run: &Run,
    intent: Intent,
    previous: Option<&PreviousState>,
) -> ImageBuilds {
    match intent {
        Intent::Rollback => {
            rejected_builds(state, previous.and_then(|previous| previous.revision.as_ref()), Some(&run.revision))
        }
        _ if run.is_accepted() => rejected_builds(state, Some(&run.revision), None),
        _ => ImageBuilds::default(),
    }
}

/// Builds an assignment with the content that `run` has for a member. The caller adds its policy and pod limit.
fn build_spec(
    draft: &Draft<'_>,
    run: &Run,
    member: &MemberName,
    intent: Intent,
    previous: Option<PreviousState>,
) -> RolloutAssignmentSpec {
    let header = &draft.state.header;
    let (workload, manifests) = match draft.inputs.content_for(&run.payload, member) {
        MemberContent::Workload(workload) => (Some(workload), None),
        MemberContent::Manifests(assigned) => {
            let health_check_exprs = run.payload.health_check_exprs.clone();
            let skip_hooks = assigned.fields.is_none() && skips_hooks(draft, run, member, &assigned.hash);
            let record = draft.state.members.get(member);
            let gate = run.gate_of(draft.inputs.stage_of(run, member, record));
            let metrics = gate.iter().flat_map(|gate| &gate.metrics);
            let listed = metrics.map(|metric| &metric.workloads).find(|workloads| !workloads.is_empty());
            let workloads = listed.cloned().unwrap_or_default();
            (None, Some(AssignedManifests { skip_hooks, health_check_exprs, workloads, ..assigned }))
        }
    };
    let hub_fields = run.payload.fields().filter(|fields| !fields.location.is_member());
    let on_behalf_of = hub_fields.map(|fields| OnBehalfOf {
        member: member.to_string(),
        rollout: header.name.to_string(),
        name: fields.object.name.clone(),
    });
    let accepted = intent != Intent::Rollback && run.is_accepted();
    RolloutAssignmentSpec {
        member: member.to_string(),
        binding: draft.inputs.binding(member).cloned().unwrap_or_default().into(),
        rollout: AssignedRollout { name: header.name.to_string(), uid: header.uid.clone(), run: run.number.get() }
            .into(),
        revision: run.revision.clone(),
        accepted,
        returning: accepted && is_returning(draft, run, member),
        intent,
        fence: Fence::default(),
        workload: workload.map(Into::into),
        manifests: manifests.map(Into::into),
        on_behalf_of: on_behalf_of.map(Into::into),
        expected_hash: None,
        pod_limit: None,
        rejected_builds: choose_rejected_builds(&draft.state, run, intent, previous.as_ref()),
        previous,
        inherited: draft.state.members.get(member).and_then(|record| record.inherited().cloned()),
        retain_snapshot: false,
        running_revision: running_revision(draft, member, intent),
        deadline_seconds: run.rules.progress_deadline_seconds,
        on_deadline: OnDeadline::Hold,
        on_drift: OnDrift::Repair,
    }
}

fn push_assignment(draft: &mut Draft<'_>, mut spec: RolloutAssignmentSpec) {
    let moved = objects_to_hand_over(&spec, &draft.state, draft.inputs);
    let moved: Vec<String> = moved.into_iter().map(String::from).collect();
    // Members share equal manifests until one is written to.
    if let Some(manifests) = spec.manifests.as_mut().filter(|manifests| manifests.hand_over != moved) {
        manifests.hand_over = moved;
    }
    // A transaction writes each key once, and the last assignment is the one that the record refers to.
    draft.commands.retain(|command| !matches!(command, Command::Assign { member, .. } if *member == spec.member));
    draft.push_command(Command::Assign { member: MemberName::from(&spec.member), spec: Box::new(spec) });
}
