//! Builds assignments and adds them to the [`Draft`], the decision under construction. Most functions also update the
//! member's record for one [`crate::Campaign`] (the latest run or the catch-up).
//!
//! The assignments are complete except for the assignment fence ([`Fence`]), which orders a member's assignments and is
//! set when the decision is committed.

use crds::{
    AssignedManifests, AssignedRollout, Fence, Intent, OnBehalfOf, OnDeadline, OnDrift, PreviousState,
    RolloutAssignmentSpec, WorkloadObservation,
};

use super::draft::Draft;
use crate::model::campaign::CampaignKind;
use crate::model::content::MemberContent;
use crate::model::decision::Command;
use crate::progress::rollback::convert_to_rollback;
use crate::{AssignmentPolicy, MemberPhase, Outage, Reachability, Run, UpdateStatus};

/// Assigns `Observe`. The state that the agent reports is recorded as the member's previous state (its rollback
/// target), unless a change was already applied.
pub(super) fn observe(draft: &mut Draft<'_>, kind: CampaignKind, run: &Run, name: &str) {
    let policy = run.observe_policy();
    let accepted_hash = accepted_hash(draft, name);
    let keeps_previous = draft.state.success_confirmed_by(run).is_some();
    draft.update_record(kind, name, |record| {
        if !keeps_previous {
            record.accepted_hash = accepted_hash;
        }
        if (record.phase, record.updated) == (MemberPhase::Observing, UpdateStatus::No) {
            record.forget_previous();
        }
        record.phase = MemberPhase::Observing;
        record.policy = policy;
        if record.updated == UpdateStatus::Maybe {
            record.updated = UpdateStatus::Yes;
        }
    });
    let previous = previous_state_of(draft, name);
    let mut spec = build_spec(draft, run, name, Intent::Observe, previous);
    policy.write_to(&mut spec);
    push_assignment(draft, spec);
}

/// Assigns `Apply`. The agent applies it only if the workload still matches `observed`.
pub(super) fn apply(draft: &mut Draft<'_>, kind: CampaignKind, run: &Run, name: &str, observed: &WorkloadObservation) {
    let since = draft.inputs.now;
    let policy = run.apply_policy();
    let stage = run.stages.get(draft.inputs.stage_of(run, name, draft.state.members.get(name)));
    let verification = draft.inputs.new_verification(run, name, draft.state.members.get(name));
    draft.state.header.verifying |= verification.is_some();
    draft.update_record(kind, name, |record| {
        record.phase = MemberPhase::Applying { since };
        // A payload that has left the policy's namespaces may leave the unverified objects behind.
        if verification.is_some() || !record.is_unverified() {
            record.verification = verification;
        }
        record.assigned_at = since;
        record.stage = stage.map(|stage| stage.name.clone());
        record.settled = None;
        record.policy = policy;
        record.outage = Outage::None;
        record.ready_since = None;
        record.awaits_pod_deletion = false;
        if record.updated == UpdateStatus::No {
            record.updated = UpdateStatus::Maybe;
        }
        let images = run.payload.workload().into_iter().flat_map(|workload| workload.images.keys().cloned());
        record.containers.extend(images);
    });
    let previous = previous_state_of(draft, name);
    let mut spec = build_spec(draft, run, name, Intent::Apply, previous);
    spec.expected_hash = Some(observed.content_hash());
    policy.write_to(&mut spec);
    push_assignment(draft, spec);
}

/// Assigns a rollback to the member's previous state, regardless of what it runs now. An unreachable member receives
/// the assignment when it reconnects.
pub(super) fn roll_back(draft: &mut Draft<'_>, kind: CampaignKind, run: &Run, name: &str, phase: MemberPhase) {
    let is_reachability_unknown = draft.inputs.reachability(name) == Reachability::Unknown;
    draft.update_record(kind, name, |record| {
        record.phase = phase;
        record.verification = None;
        record.policy = AssignmentPolicy::default();
        record.ready_since = None;
        record.awaits_pod_deletion = false;
        record.outage = if is_reachability_unknown { Outage::Ongoing } else { Outage::None };
    });
    let Some(record) = draft.state.members.get(name) else { return };
    let Some(previous) = &record.previous else { return };
    let mut spec = build_spec(draft, run, name, Intent::Rollback, Some(previous.clone()));
    convert_to_rollback(&mut spec, record, previous);
    push_assignment(draft, spec);
}

/// Like [`roll_back`], and defers the rollback's deadline if the member is unreachable.
pub(super) fn roll_back_or_defer(draft: &mut Draft<'_>, kind: CampaignKind, run: &Run, name: &str) {
    let since = draft.inputs.now;
    let phase =
        if draft.inputs.is_unreachable(name) { MemberPhase::Deferred } else { MemberPhase::RollingBack { since } };
    roll_back(draft, kind, run, name, phase);
}

/// Assigns `Withdraw`, which makes the member forget the rollout regardless of its current assignment.
pub(super) fn withdraw(draft: &mut Draft<'_>, current: &RolloutAssignmentSpec, retain_snapshot: bool) {
    let (fence, on_drift) = (Fence::default(), OnDrift::default());
    let spec = RolloutAssignmentSpec { intent: Intent::Withdraw, fence, on_drift, ..current.clone() };
    push_assignment(draft, RolloutAssignmentSpec { inherited: None, retain_snapshot, ..spec });
}

/// Replaces a member's `Apply` with `Observe`. The previous state is kept, because the agent may apply in between.
pub(super) fn recall(draft: &mut Draft<'_>, run: &Run, name: &str) {
    let (inputs, policy) = (draft.inputs, run.observe_policy());
    let Some((current, record)) = inputs.assignments.get(name).zip(draft.record_mut(name)) else { return };
    (record.phase, record.updated, record.policy) = (MemberPhase::Observing, UpdateStatus::Yes, policy);
    record.awaits_pod_deletion = false;
    let mut spec = RolloutAssignmentSpec {
        intent: Intent::Observe,
        fence: Fence::default(),
        expected_hash: None,
        ..current.clone()
    };
    policy.write_to(&mut spec);
    push_assignment(draft, spec);
}

/// Reissues a member's assignment with a new policy and a new assignment fence, which makes the agent start over. The
/// member's record keeps referring to the same run.
pub(super) fn reissue(draft: &mut Draft<'_>, name: &str, policy: AssignmentPolicy) {
    let (inputs, now) = (draft.inputs, draft.inputs.now);
    let current = inputs.assignments.get(name);
    let Some(current) = current.filter(|spec| spec.intent != Intent::Withdraw) else { return };
    let Some(record) = draft.record_mut(name) else { return };
    record.policy = policy;
    if record.awaits_pod_deletion {
        // Until the member reports on the new assignment, it is unknown whether it still needs manual pod deletion.
        record.phase = record.phase.restarted_at(now);
    }
    let mut spec = RolloutAssignmentSpec { fence: Fence::default(), ..current.clone() };
    if let Some(manifests) = spec.manifests.as_mut().filter(|_| record.retried_at == now) {
        manifests.retried_at = Some(now);
    }
    policy.write_to(&mut spec);
    push_assignment(draft, spec);
}

/// Returns whether a member has been healthy with exactly the content that it gets in `run`, a run of the accepted
/// revision. Labels may have changed since, so that other overrides or values apply.
pub(super) fn has_run_content(draft: &Draft<'_>, run: &Run, name: &str) -> bool {
    let is_same = |hash| build_spec(draft, run, name, Intent::Apply, None).content_hash() == Some(hash);
    // After a store loss, only the previous state is known.
    let ran_images =
        |previous: PreviousState| previous.healthy && draft.inputs.runs_revision(run, name, &previous.images);
    accepted_hash(draft, name).is_some_and(is_same) || previous_state_of(draft, name).is_some_and(ran_images)
}

/// Returns the content hash with which a member was last healthy at an accepted revision.
fn accepted_hash(draft: &Draft<'_>, name: &str) -> Option<String> {
    let record = draft.state.members.get(name)?;
    let has_converged = matches!(record.phase, MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. });
    let accepted = draft.state.header.accepted_revision.as_ref();
    let current = draft.inputs.assignments.get(name);
    let current = current.filter(|spec| has_converged && !record.is_unverified() && Some(&spec.revision) == accepted);
    current.map_or_else(|| record.accepted_hash.clone(), RolloutAssignmentSpec::content_hash)
}

fn previous_state_of(draft: &Draft<'_>, name: &str) -> Option<PreviousState> {
    draft.state.members.get(name)?.previous.clone()
}

fn build_spec(
    draft: &Draft<'_>,
    run: &Run,
    member: &str,
    intent: Intent,
    previous: Option<PreviousState>,
) -> RolloutAssignmentSpec {
    let header = &draft.state.header;
    let (workload, manifests) = match draft.inputs.content_for(&run.payload, member) {
        MemberContent::Workload(workload) => (Some(workload), None),
        MemberContent::Manifests(assigned) => {
            let health_check_exprs = run.payload.health_check_exprs.clone();
            let skip_hooks = assigned.fields.is_none()
                && (run.is_restoring() || accepted_hash(draft, member).as_ref() == Some(&assigned.hash));
            let gate = run.gate_of(draft.inputs.stage_of(run, member, draft.state.members.get(member)));
            let metrics = gate.iter().flat_map(|gate| &gate.metrics);
            let listed = metrics.map(|metric| &metric.workloads).find(|workloads| !workloads.is_empty());
            let workloads = listed.cloned().unwrap_or_default();
            (None, Some(AssignedManifests { skip_hooks, health_check_exprs, workloads, ..assigned }))
        }
    };
    let hub_fields = run.payload.fields().filter(|fields| !fields.location.is_member());
    let on_behalf_of = hub_fields.map(|fields| OnBehalfOf {
        member: member.to_owned(),
        rollout: header.name.clone(),
        name: fields.object.name.clone(),
    });
    RolloutAssignmentSpec {
        member: member.to_owned(),
        binding: draft.inputs.binding(member).cloned().unwrap_or_default().into(),
        rollout: AssignedRollout { name: header.name.clone(), uid: header.uid.clone(), run: run.number }.into(),
        revision: run.revision.clone(),
        intent,
        fence: Fence::default(),
        workload: workload.map(Into::into),
        manifests: manifests.map(Into::into),
        on_behalf_of: on_behalf_of.map(Into::into),
        expected_hash: None,
        previous,
        inherited: draft.state.members.get(member).and_then(|record| record.inherited.clone()),
        retain_snapshot: false,
        deadline_seconds: run.strategy.failure_rules.progress_deadline_seconds,
        on_deadline: OnDeadline::Hold,
        on_drift: OnDrift::Repair,
    }
}

fn push_assignment(draft: &mut Draft<'_>, spec: RolloutAssignmentSpec) {
    draft.push_command(Command::Assign { member: spec.member.clone(), spec: Box::new(spec) });
}
