//! Reconstructs a member's record, and the assignment to reissue, from the assignment that the member uploaded.

use crds::{
    DeadlineState, Intent, OnDeadline, OnDrift, ReportOutcome, RolloutAssignment, RolloutAssignmentSpec,
    RolloutAssignmentStatus,
};

use crate::common::{MemberName, RunId, RunNumber, Timestamp};
use crate::model::{
    AssignmentPolicy, Attempt, ClusterContent, ContentId, Inputs, MemberPhase, MemberRecord, PodCanary, RestorePoint,
    RolloutState, Run, RunPhase, UpdateStatus,
};
use crate::progress::reports::proves_health;
use crate::progress::rollback::convert_to_rollback;

/// A member as reconstructed from its uploaded assignment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AdoptedMember {
    /// The member's record.
    pub record: MemberRecord,
    /// The assignment to write for the member. The controller fills in its assignment fence at commit time.
    pub assignment: RolloutAssignmentSpec,
}

/// Reconstructs a member from its uploaded assignment.
///
/// Returns `None` for an assignment that changes the workload but has no previous state, which this controller never
/// writes.
pub(crate) fn adopt_member(
    name: &MemberName,
    assignment: &RolloutAssignment,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<AdoptedMember> {
    let spec = &assignment.spec;
    if matches!(spec.intent, Intent::Apply | Intent::Rollback) && spec.previous.is_none() {
        return None;
    }
    let run = state.runs.iter().rfind(|run| run.has_issued(spec));
    let mut adopted =
        AdoptedMember { record: recover_record(assignment, run, state, inputs.now), assignment: spec.clone() };
    // If the agent has rolled back on its own (rule 17), reissuing its `Apply` would bring the failed revision back.
    if spec.intent == Intent::Apply && has_reverted(assignment) {
        adopt_as_rollback(&mut adopted, state, inputs.now);
    }
    let record = &mut adopted.record;
    if record.phase.is_unassigned() {
        // After a revert to v2, a member that runs v2 is observed with the previous state v1. If v2 counted as an
        // unfinished update, the rollback of v3 would restore v1.
        if is_healthy_with_revision(assignment) {
            record.converge(inputs.now);
        }
        return Some(adopted);
    }
    let Some(run) = run else { return Some(adopted) };
    // A pipeline that was lost does not say which members a stage has.
    if !run.pipeline.is_lost() {
        record.stage = Some(run.stage_at(inputs.stage_of(run, name, None)).name.clone());
    }
    if record.phase.is_rollback_assigned() {
        // Only a failed member or an abandoned pod canary rolls back from a revision that is not rejected.
        if run.is_rolled_back() || adopted.assignment.pod_limit.is_some() {
            return Some(adopted);
        }
        if spec.intent == Intent::Rollback && may_await_retry(run) {
            // It is unknown how long the update lasted, so the retry gets the longest pause.
            record.attempt = Attempt::RolledBack { since: inputs.now, failed_after: i64::MAX };
        } else {
            record.failed_in = Some(run.id);
        }
        return Some(adopted);
    }
    let is_from_successor = spec.rollout.run == run.number.get() && run.is_successor();
    // The labels may have changed since the assignment.
    if spec.content_hash() == Some(inputs.content_for(&run.payload, name).hash()) {
        let content = ContentId::of(&run.payload, name, inputs.labels_of(name)).filter(|_| run.tracks_contents());
        // A catch-up to the accepted v2 delivers only tested content. Untested content comes from a stage that a
        // successor repeats (rule 80).
        record.untested_content =
            content.filter(|id| !run.is_accepted() || is_from_successor || run.contents.planned.contains(id));
    }
    // If a further stage of the accepted v2 fails, only the updates since its successor started are undone (rule 55).
    // This update was assigned after that start.
    if is_from_successor && run.phase != RunPhase::Succeeded {
        record.assigned_at = Some(run.started_at);
    }
    // A member that is still being updated to an accepted revision is catching up, so it was assigned after the
    // success.
    if run.is_accepted() && record.content.converged_at().is_none() {
        record.assigned_at = Some(inputs.now);
    }
    Some(adopted)
}

/// Returns whether a member that rolls back in a recovered run has probably failed only its success rate (rule 92). The
/// checkpoint would have counted any other failure. If it is out of date, that failure recurs in the retry.
fn may_await_retry(run: &Run) -> bool {
    let mut metrics = run.gating.gate.iter().flat_map(|gate| &gate.metrics);
    run.failures() == 0 && run.can_retry_members() && metrics.any(|metric| metric.rule.is_success_rate())
}

/// Rebuilds what the assignment and its report say about a member. `run` issued the assignment, if it is still known.
fn recover_record(
    assignment: &RolloutAssignment,
    run: Option<&Run>,
    state: &RolloutState,
    now: Timestamp,
) -> MemberRecord {
    let spec = &assignment.spec;
    let mut record =
        MemberRecord::new(run.map_or(RunId::starting_with(RunNumber::new(spec.rollout.run)), |run| run.id));
    record.restore_point = recover_restore_point(assignment);
    if spec.intent == Intent::Apply && spec.on_deadline == OnDeadline::Rollback {
        record.policy.rollback_after = Some(spec.deadline_seconds);
    }
    if matches!(spec.intent, Intent::Apply | Intent::Rollback) {
        record.policy.on_drift = spec.on_drift;
    }
    record.phase = recover_phase(assignment, now);
    if matches!(spec.intent, Intent::Apply | Intent::Observe)
        && let Some(limit) = spec.pod_limit.as_deref()
    {
        let canary = record.pod_canary.insert(PodCanary::new(limit.clone()).into());
        if let Some(report) = content_report(assignment) {
            canary.record_pods(report);
        }
    }
    recover_content(&mut record, spec, now);
    if spec.intent != Intent::Withdraw && run.is_none() && is_from_unknown_run(assignment, state) {
        // The member gets a new assignment and keeps its previous state in case it must roll back.
        record.run = state.run().map_or(RunId::NONE, |run| run.id);
        record.phase = MemberPhase::Planned;
        record.set_updated(UpdateStatus::Yes);
    }
    record
}

/// Rebuilds what a rollback would restore from the previous state that the assignment carries.
fn recover_restore_point(assignment: &RolloutAssignment) -> Option<RestorePoint> {
    let spec = &assignment.spec;
    let previous = spec.previous.as_ref()?;
    let mut point = RestorePoint::new(previous.clone(), UpdateStatus::Yes);
    // Without a report of what was applied, the agent may or may not have changed the member.
    if spec.intent == Intent::Apply && content_report(assignment).is_none_or(|report| report.applied_hash.is_none()) {
        point.updated = UpdateStatus::Maybe;
    }
    // If the previous state is v1 and the member ran v2 before this assignment, the pods of v1 count as replaced.
    point.pods_replaced = spec.intent != Intent::Rollback && previous.revision != spec.running_revision;
    point.inherited.clone_from(&spec.inherited);
    point.containers = spec.images().keys().cloned().collect();
    point.containers.extend(spec.inherited.iter().flat_map(|inherited| inherited.containers.clone()));
    // A member that is only observed may have been updated by an earlier run.
    if matches!(spec.intent, Intent::Observe | Intent::Withdraw)
        && let Some(live) = assignment.status.as_ref().and_then(|report| report.workload.as_ref())
    {
        let changed = previous.images.iter().filter(|(name, image)| live.images.get(*name) != Some(image));
        point.containers.extend(changed.map(|(name, _)| name.clone()));
    }
    Some(point)
}

fn recover_phase(assignment: &RolloutAssignment, now: Timestamp) -> MemberPhase {
    match assignment.spec.intent {
        Intent::Observe => MemberPhase::Observing,
        Intent::Apply if content_report(assignment).is_some_and(|report| proves_health(&assignment.spec, report)) => {
            MemberPhase::Healthy { since: now }
        }
        // The drift policy is set to `Report` only after a member has converged. The member therefore completed this
        // assignment earlier, regardless of what it runs now.
        Intent::Apply if assignment.spec.on_drift == OnDrift::Report => MemberPhase::Unhealthy { since: now },
        Intent::Rollback if assignment.spec.on_drift == OnDrift::Report => MemberPhase::RolledBack { since: now },
        Intent::Apply => MemberPhase::Applying { since: now },
        Intent::Rollback => MemberPhase::RollingBack { since: now },
        Intent::Withdraw => MemberPhase::Withdrawing,
    }
}

/// Returns the member's report on this exact assignment, matched by the assignment fence.
fn matching_report(assignment: &RolloutAssignment) -> Option<&RolloutAssignmentStatus> {
    assignment.status.as_ref().filter(|report| report.fence == assignment.spec.fence)
}

/// Returns the member's report on this assignment, or on the preceding one if it applied the same content.
///
/// A rewound store reissues every assignment. After a second rewind, the member may not have reported on the reissued
/// assignment yet.
fn content_report(assignment: &RolloutAssignment) -> Option<&RolloutAssignmentStatus> {
    let hash = assignment.spec.content_hash();
    let has_same_content =
        |report: &&RolloutAssignmentStatus| report.applied_hash.is_some() && report.applied_hash == hash;
    matching_report(assignment).or_else(|| assignment.status.as_ref().filter(has_same_content))
}

/// Returns whether an observed member is healthy, and already has the content that it is observed for.
fn is_healthy_with_revision(assignment: &RolloutAssignment) -> bool {
    let spec = &assignment.spec;
    if spec.intent != Intent::Observe || spec.running_revision.as_ref() != Some(&spec.revision) {
        return false;
    }
    let Some(report) = content_report(assignment) else { return false };
    let Some(observed) = &report.workload else { return false };
    let has_content = if spec.manifests.is_some() { observed.matches_payload } else { spec.may_match(observed) };
    proves_health(spec, report) || (observed.healthy && has_content)
}

/// Returns whether the assignment belongs to a run that this store does not know: the run was lost with the store, and
/// its number may have been reused.
fn is_from_unknown_run(assignment: &RolloutAssignment, state: &RolloutState) -> bool {
    let number = RunNumber::new(assignment.spec.rollout.run);
    state.find_run(RunId::starting_with(number)).is_some() || number >= state.header.runs_started
}

/// Returns whether the agent has rolled back on its own, or has started to.
fn has_reverted(assignment: &RolloutAssignment) -> bool {
    matching_report(assignment).is_some_and(|report| {
        report.outcome == ReportOutcome::Reverted
            || report.deadline.as_ref().is_some_and(|deadline| deadline.state == DeadlineState::Exceeded)
    })
}

/// Restores what the member runs.
fn recover_content(record: &mut MemberRecord, spec: &RolloutAssignmentSpec, now: Timestamp) {
    let running = spec.running_revision.clone();
    record.content = match spec.intent {
        Intent::Apply => ClusterContent::Changing { from: running.clone(), to: spec.revision.clone() },
        Intent::Observe | Intent::Rollback | Intent::Withdraw => ClusterContent::unconfirmed(running.clone()),
    };
    match record.phase {
        MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. } => record.converge(now),
        MemberPhase::RolledBack { .. } => record.return_to_previous(now),
        // The agent deletes its snapshot.
        MemberPhase::Withdrawing if spec.manifests.is_some() => record.forget_previous(),
        // An assignment without a previous state means that no update is unfinished.
        _ if spec.previous.is_none() => record.content = ClusterContent::converged(running, now),
        _ => {}
    }
}

/// Turns an `Apply` that the agent has reverted into a rollback, both in the record and in the assignment to reissue.
fn adopt_as_rollback(AdoptedMember { record, assignment }: &mut AdoptedMember, state: &RolloutState, now: Timestamp) {
    record.phase = MemberPhase::RollingBack { since: now };
    record.set_updated(UpdateStatus::Yes);
    record.policy = AssignmentPolicy::default();
    record.pod_canary = None;
    assignment.intent = Intent::Rollback;
    assignment.expected_hash = None;
    assignment.running_revision = state.least_trusted_revision(record).cloned();
    record.policy.write_to(assignment);
    if let Some(point) = &record.restore_point {
        convert_to_rollback(assignment, point);
    }
}
