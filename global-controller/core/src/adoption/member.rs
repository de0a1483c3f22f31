//! Reading of a member's own assignment, which tells the member's record and the assignment to write for it.

use crds::{
    DeadlineState, Intent, OnDeadline, OnDrift, ReportOutcome, RolloutAssignment, RolloutAssignmentSpec,
    RolloutAssignmentStatus,
};

use super::is_of;
use crate::returns::turn_back;
use crate::tally::proves_health;
use crate::{MemberRecord, MemberStage, Millis, RolloutState, Run, Stage, Standing, TouchState};

/// A member as its own assignment describes it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TakenUp {
    /// The member's record.
    pub record: MemberRecord,
    /// The assignment that is written for the member, if any; the fence is filled in by the driver.
    pub assignment: Option<RolloutAssignmentSpec>,
}

/// Takes an assignment up. None: it tells to change something and not what was there before, which no assignment of
/// ours does. `accepted` is the run that members catch up with which was accepted before the latest one, if they do.
pub(crate) fn taken_up(
    assignment: &RolloutAssignment,
    state: &RolloutState,
    accepted: Option<&Run>,
    now: Millis,
) -> Option<TakenUp> {
    let spec = &assignment.spec;
    let touches = matches!(spec.intent, Intent::Apply | Intent::Return);
    if touches && spec.previous.is_none() {
        return None;
    }
    let mut record = record(assignment, state, now);
    let of_accepted = accepted.is_some_and(|run| is_of(assignment, run));
    let goes_back = spec.intent == Intent::Return || (spec.intent == Intent::Apply && gives_back(assignment, state));
    if goes_back && of_accepted {
        // Nobody else goes back from what was accepted.
        record.failed_in = spec.rollout.run;
    }
    if spec.intent != Intent::Apply {
        return Some(TakenUp { record, assignment: Some(spec.clone()) });
    }
    if goes_back {
        return Some(given_back(record, spec, state, now));
    }
    // An assignment to run what is being rolled back is not repeated: what comes next is its return.
    let refused = state.header.quarantine.contains(&spec.revision) && !keeps(assignment, state);
    Some(TakenUp { record, assignment: (!refused).then(|| spec.clone()) })
}

fn record(assignment: &RolloutAssignment, state: &RolloutState, now: Millis) -> MemberRecord {
    let spec = &assignment.spec;
    let mut record = MemberRecord::new(spec.rollout.run);
    record.previous.clone_from(&spec.previous);
    match spec.intent {
        Intent::Observe => record.touched = if spec.previous.is_some() { TouchState::Yes } else { TouchState::No },
        Intent::Apply => {
            let applied = said_of_images(assignment).is_some_and(|report| report.applied_hash.is_some());
            record.touched = if applied { TouchState::Yes } else { TouchState::Perhaps };
            record.standing.returns_after = (spec.on_deadline == OnDeadline::Return).then_some(spec.deadline_seconds);
        }
        Intent::Return | Intent::Withdraw => record.touched = TouchState::Yes,
    }
    if spec.previous.is_none() {
        record.touched = TouchState::No;
    }
    if matches!(spec.intent, Intent::Apply | Intent::Return) {
        record.standing.on_drift = spec.on_drift;
        record.containers = spec.images().keys().cloned().collect();
    }
    record.stage = stage(assignment, now);
    if matches!(record.stage, MemberStage::Healthy { .. }) {
        record.arrived_at = Some(spec.revision.clone());
    }
    let run = state.run();
    if spec.intent == Intent::Return && run.is_some_and(|run| is_of(assignment, run) && !run.is_rolled_back()) {
        record.failed_in = spec.rollout.run;
    }
    if spec.intent != Intent::Withdraw && is_foreign(assignment, state) {
        // It is told anew, and goes back, if it must, where it was before.
        record.run = state.header.runs_started;
        record.stage = MemberStage::Planned;
        record.touched = if record.touched == TouchState::No { TouchState::No } else { TouchState::Yes };
    }
    record
}

fn stage(assignment: &RolloutAssignment, now: Millis) -> MemberStage {
    match assignment.spec.intent {
        Intent::Observe => MemberStage::Observing,
        Intent::Apply if said_of_images(assignment).is_some_and(|report| proves_health(assignment, report)) => {
            MemberStage::Healthy { since: now }
        }
        // Drift is only reported where the member had arrived, whatever runs there by now.
        Intent::Apply if assignment.spec.on_drift == OnDrift::Report => MemberStage::Unhealthy { since: now },
        Intent::Return if assignment.spec.on_drift == OnDrift::Report => MemberStage::Returned { since: now },
        Intent::Apply => MemberStage::Applying { since: now },
        Intent::Return => MemberStage::Returning { since: now },
        Intent::Withdraw => MemberStage::Withdrawing,
    }
}

/// The member's report about this very assignment.
fn answer(assignment: &RolloutAssignment) -> Option<&RolloutAssignmentStatus> {
    assignment.status.as_ref().filter(|report| report.fence == assignment.spec.fence)
}

/// The member's report about this very assignment, or about the one before it, if that was to apply the same: a store
/// that goes back gives each assignment again, and one that does so twice may ask before the member has answered the
/// second.
fn said_of_images(assignment: &RolloutAssignment) -> Option<&RolloutAssignmentStatus> {
    let hash = assignment.spec.content_hash();
    let of_it = |report: &&RolloutAssignmentStatus| report.applied_hash.is_some() && report.applied_hash == hash;
    answer(assignment).or_else(|| assignment.status.as_ref().filter(of_it))
}

/// True if the assignment is of a run that never was, as this store counts them: one that was lost with the store, and
/// whose number another one has now.
fn is_foreign(assignment: &RolloutAssignment, state: &RolloutState) -> bool {
    let number = assignment.spec.rollout.run;
    let other = state.run().is_some_and(|run| run.number == number && run.revision != assignment.spec.revision);
    other || number > state.header.runs_started
}

/// True if the member goes back to what it ran before, whoever resumes: it has by itself, or its run is rolled back and
/// over.
fn gives_back(assignment: &RolloutAssignment, state: &RolloutState) -> bool {
    let report = answer(assignment);
    let passed = |report: &RolloutAssignmentStatus| {
        report.outcome == ReportOutcome::Reverted
            || report.deadline.as_ref().is_some_and(|deadline| deadline.state == DeadlineState::Passed)
    };
    let refused = state.header.quarantine.contains(&assignment.spec.revision) && !keeps(assignment, state);
    let over =
        state.run().is_some_and(|run| if is_of(assignment, run) { run.is_over() } else { state.header.hold.is_none() });
    report.is_some_and(passed) || (refused && over)
}

/// True if the assignment's run lets members that were healthy keep the revision, though too many have failed.
fn keeps(assignment: &RolloutAssignment, state: &RolloutState) -> bool {
    state.run().is_some_and(|run| is_of(assignment, run) && matches!(run.stage, Stage::GivenUp | Stage::Finishing))
}

fn given_back(mut record: MemberRecord, spec: &RolloutAssignmentSpec, state: &RolloutState, now: Millis) -> TakenUp {
    record.stage = MemberStage::Returning { since: now };
    record.touched = TouchState::Yes;
    record.standing = Standing::default();
    if state.run().is_some_and(|run| run.number == record.run && !run.is_rolled_back()) {
        record.failed_in = record.run;
    }
    let mut assignment = spec.clone();
    assignment.intent = Intent::Return;
    assignment.expected_hash = None;
    record.standing.write_to(&mut assignment);
    if let Some(previous) = &record.previous {
        turn_back(&mut assignment, &record, previous);
    }
    TakenUp { record, assignment: Some(assignment) }
}
