//! Reconstructs a member's record, and the assignment to reissue, from the assignment that the member uploaded.

use crds::{
    DeadlineState, Intent, OnDeadline, OnDrift, ReportOutcome, RolloutAssignment, RolloutAssignmentSpec,
    RolloutAssignmentStatus, RunOutcome,
};

use super::belongs_to_run;
use crate::progress::reports::proves_health;
use crate::progress::rollback::convert_to_rollback;
use crate::{AssignmentPolicy, MemberPhase, MemberRecord, Millis, RolloutState, Run, RunPhase, UpdateStatus};

/// A member as reconstructed from its uploaded assignment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AdoptedMember {
    /// The member's record.
    pub record: MemberRecord,
    /// The assignment to write for the member, if any. The controller fills in its assignment fence at commit time.
    pub assignment: Option<RolloutAssignmentSpec>,
}

/// Reconstructs a member from its uploaded assignment.
///
/// `accepted` is the previously accepted run that members are catching up to, if any. Returns `None` for an assignment
/// that changes the workload but has no previous state, which this controller never writes.
pub(crate) fn adopt_member(
    assignment: &RolloutAssignment,
    state: &RolloutState,
    accepted: Option<&Run>,
    now: Millis,
) -> Option<AdoptedMember> {
    let spec = &assignment.spec;
    let modifies_workload = matches!(spec.intent, Intent::Apply | Intent::Rollback);
    if modifies_workload && spec.previous.is_none() {
        return None;
    }
    let mut record = recover_record(assignment, state, now);
    if missed_rollback(spec, record.phase, state) {
        return Some(adopt_as_rollback(record, spec, state, now));
    }
    let is_from_accepted_run = accepted.is_some_and(|run| belongs_to_run(&assignment.spec, run));
    let rolls_back =
        spec.intent == Intent::Rollback || (spec.intent == Intent::Apply && must_roll_back(assignment, state));
    if rolls_back && is_from_accepted_run {
        // Only a failed member rolls back from an accepted revision.
        record.failed_in = spec.rollout.run;
    }
    if spec.intent != Intent::Apply {
        return Some(AdoptedMember { record, assignment: Some(spec.clone()) });
    }
    if rolls_back {
        return Some(adopt_as_rollback(record, spec, state, now));
    }
    // Do not reissue an assignment for a revision that is being rolled back. The member's next assignment is the
    // rollback.
    let is_quarantined = state.header.quarantine.contains(&spec.revision) && !keeps_revision(assignment, state);
    Some(AdoptedMember { record, assignment: (!is_quarantined).then(|| spec.clone()) })
}

fn recover_record(assignment: &RolloutAssignment, state: &RolloutState, now: Millis) -> MemberRecord {
    let spec = &assignment.spec;
    let mut record = MemberRecord::new(spec.rollout.run);
    record.previous.clone_from(&spec.previous);
    record.inherited.clone_from(&spec.inherited);
    match spec.intent {
        Intent::Observe => record.updated = if spec.previous.is_some() { UpdateStatus::Yes } else { UpdateStatus::No },
        Intent::Apply => {
            let applied = content_report(assignment).is_some_and(|report| report.applied_hash.is_some());
            record.updated = if applied { UpdateStatus::Yes } else { UpdateStatus::Maybe };
            record.policy.rollback_after = (spec.on_deadline == OnDeadline::Rollback).then_some(spec.deadline_seconds);
        }
        Intent::Rollback | Intent::Withdraw => record.updated = UpdateStatus::Yes,
    }
    if spec.previous.is_none() {
        record.updated = UpdateStatus::No;
    }
    if matches!(spec.intent, Intent::Apply | Intent::Rollback) {
        record.policy.on_drift = spec.on_drift;
    }
    // A member that is only observed may have been updated by an earlier run.
    if record.updated != UpdateStatus::No {
        record.containers = spec.images().keys().cloned().collect();
    }
    record.containers.extend(spec.inherited.iter().flat_map(|inherited| inherited.containers.clone()));
    record.phase = recover_phase(assignment, now);
    if matches!(record.phase, MemberPhase::Healthy { .. }) {
        record.healthy_revision = Some(spec.revision.clone());
        record.replaced_previous = true;
    }
    let run = state.run();
    if spec.intent == Intent::Rollback
        && run.is_some_and(|run| belongs_to_run(&assignment.spec, run) && !run.is_rolled_back())
    {
        record.failed_in = spec.rollout.run;
    }
    if spec.intent != Intent::Withdraw && is_from_unknown_run(assignment, state) {
        // The member gets a new assignment and keeps its previous state in case it must roll back.
        record.run = state.header.runs_started;
        record.phase = MemberPhase::Planned;
        record.updated = if record.updated == UpdateStatus::No { UpdateStatus::No } else { UpdateStatus::Yes };
    }
    record
}

fn recover_phase(assignment: &RolloutAssignment, now: Millis) -> MemberPhase {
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

/// Returns whether the assignment belongs to a run that this store does not know: the run was lost with the store, and
/// its number may have been reused.
fn is_from_unknown_run(assignment: &RolloutAssignment, state: &RolloutState) -> bool {
    let number = assignment.spec.rollout.run;
    let is_number_reused =
        state.run().is_some_and(|run| run.number == number && run.revision != assignment.spec.revision);
    is_number_reused || number > state.header.runs_started
}

/// Returns whether the member rolls back regardless of how the run is resumed: it already rolled back on its own, or
/// its run was rolled back and has finished.
fn must_roll_back(assignment: &RolloutAssignment, state: &RolloutState) -> bool {
    let report = matching_report(assignment);
    let deadline_passed = |report: &RolloutAssignmentStatus| {
        report.outcome == ReportOutcome::Reverted
            || report.deadline.as_ref().is_some_and(|deadline| deadline.state == DeadlineState::Exceeded)
    };
    let is_quarantined =
        state.header.quarantine.contains(&assignment.spec.revision) && !keeps_revision(assignment, state);
    let is_finished = state.run().is_some_and(|run| {
        if belongs_to_run(&assignment.spec, run) { run.is_finished() } else { state.header.hold.is_none() }
    });
    report.is_some_and(deadline_passed) || (is_quarantined && is_finished)
}

/// Returns whether an earlier run updated the member, and a later run was rolled back before the member uploaded its
/// assignment. If the history of the earlier run is lost, a healthy member may be at an earlier accepted revision.
fn missed_rollback(spec: &RolloutAssignmentSpec, phase: MemberPhase, state: &RolloutState) -> bool {
    let runs = state.history.runs.iter().rev().zip((1..=state.header.runs_started).rev());
    // A run that is missing from the history may have succeeded.
    let was_superseded = runs
        .take_while(|(run, number)| run.number == *number && run.outcome != Some(RunOutcome::Succeeded))
        .any(|(run, number)| number == spec.rollout.run && run.outcome == Some(RunOutcome::Superseded));
    let is_unsettled = match phase {
        MemberPhase::Observing => spec.previous.is_some(),
        MemberPhase::Applying { .. } => true,
        phase => phase.is_assigned() && was_superseded,
    };
    is_unsettled
        && state.header.hold.is_none()
        && state.header.accepted_revision.as_ref() != Some(&spec.revision)
        && state.run().is_some_and(|run| run.is_finished() && run.is_rolled_back())
}

/// Returns whether the assignment's run failed but lets healthy members keep the revision.
fn keeps_revision(assignment: &RolloutAssignment, state: &RolloutState) -> bool {
    state.run().is_some_and(|run| {
        belongs_to_run(&assignment.spec, run) && matches!(run.phase, RunPhase::Halted | RunPhase::Finishing)
    })
}

fn adopt_as_rollback(
    mut record: MemberRecord,
    spec: &RolloutAssignmentSpec,
    state: &RolloutState,
    now: Millis,
) -> AdoptedMember {
    record.phase = MemberPhase::RollingBack { since: now };
    record.updated = UpdateStatus::Yes;
    record.policy = AssignmentPolicy::default();
    if state.run().is_some_and(|run| run.number == record.run && !run.is_rolled_back()) {
        record.failed_in = record.run;
    }
    let mut assignment = spec.clone();
    assignment.intent = Intent::Rollback;
    assignment.expected_hash = None;
    record.policy.write_to(&mut assignment);
    if let Some(previous) = &record.previous {
        convert_to_rollback(&mut assignment, &record, previous);
    }
    AdoptedMember { record, assignment: Some(assignment) }
}
