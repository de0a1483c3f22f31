//! Computes the next status of an assignment. No I/O; the time is a parameter.

use crds::{Cause, ChangeLog, ReportOutcome, RolloutAssignmentStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::deadline;
use crate::apply::change_log;
use crate::apply::state_machine::{Assessment, Failure};
use crate::cluster::assignment::{Assignment, MAX_MESSAGE_CHARS, truncate_message};

/// Maximum cause length in characters, as limited by the CRD schema.
const MAX_CAUSE_CHARS: usize = 512;

/// Builds the status for `assessment`. Returns `None` if it equals the current status.
pub fn next_status(assignment: &Assignment, assessment: Assessment, now: Time) -> Option<RolloutAssignmentStatus> {
    let cause = next_cause(assignment, &assessment, &now);
    let Assessment {
        outcome,
        message,
        cause: cause_message,
        evidence: _,
        completed_jobs,
        workload,
        applied_hash,
        starts_rollback,
        failure,
        workload_records,
        has_progressed,
        old_fault: _,
    } = assessment;
    let now_millis = now.0.as_millisecond();
    let previous = assignment.status.as_ref();
    let unchanged_since =
        previous.filter(|previous| previous.outcome == outcome).and_then(|previous| previous.changed_at.clone());
    // A persistent error or cause is reported with the time it started.
    let is_persistent =
        cause_message.is_some() && matches!(outcome, ReportOutcome::Progressing | ReportOutcome::Rejected);
    let since_suffix = match &cause {
        Some(cause) if is_persistent => format!(" (since {})", truncate_to_seconds(&cause.since)),
        _ => String::new(),
    };
    let becomes_healthy = outcome == ReportOutcome::Healthy && assignment.reported_outcome() != Some(outcome);
    // After an undo, the next update starts its pods anew.
    let last_healthy_at = assignment.healthy_at().filter(|_| outcome != ReportOutcome::Undone);
    let mut deadline = deadline::next_deadline(assignment, outcome, starts_rollback, &now);
    if has_progressed && let Some(until) = deadline.as_mut().and_then(|deadline| deadline.until.as_mut()) {
        *until = deadline::add_seconds(&now, assignment.spec.deadline_seconds);
    }
    let mut status = RolloutAssignmentStatus {
        progress: previous.map_or(0, |previous| previous.progress).wrapping_add(has_progressed.into()),
        workload_records: workload_records.or_else(|| assignment.workload_records().cloned()).map(Box::new),
        healthy_at: if becomes_healthy { Some(now.clone()) } else { last_healthy_at.map(Time) },
        deadline,
        fence: assignment.spec.fence,
        sequence: previous.map_or(0, |previous| previous.sequence),
        outcome,
        applied_hash,
        workload,
        message: truncate_for_outcome(outcome, &message, MAX_MESSAGE_CHARS - since_suffix.len()) + &since_suffix,
        rollback_rejection: assignment.rollback_rejection().map(truncate_message),
        changed_at: Some(unchanged_since.unwrap_or(now)),
        cause,
        snapshot_lost: failure == Some(Failure::SnapshotLost),
        completed_jobs: completed_jobs
            .unwrap_or_else(|| previous.map(|previous| previous.completed_jobs.clone()).unwrap_or_default()),
        change_log: ChangeLog::default(),
    };
    status.change_log = change_log::next_log(assignment, &status, now_millis);
    if previous == Some(&status) {
        return None;
    }
    status.sequence = assignment.next_sequence(now_millis);
    Some(status)
}

/// Truncates a message to `max_chars`. Configuration that the user is meant to copy stays intact if it fits.
fn truncate_for_outcome(outcome: ReportOutcome, text: &str, max_chars: usize) -> String {
    if outcome == ReportOutcome::ManagedByGitOps {
        crds::truncate_middle(text, max_chars)
    } else {
        crds::shorten_message(text, max_chars)
    }
}

/// Truncates a time to seconds, as the API server does, so that the message is unchanged when it is read back.
fn truncate_to_seconds(time: &Time) -> Timestamp {
    crds::time_from_millis(time.0.as_millisecond() / 1_000 * 1_000).0
}

/// Returns the reason the member is not in its desired state, with the time it was first reported. The cause of an
/// automatic rollback is kept until the next assignment.
fn next_cause(assignment: &Assignment, assessment: &Assessment, now: &Time) -> Option<Cause> {
    let previous = assignment.status.as_ref().and_then(|status| status.cause.clone());
    let is_ok = match assessment.outcome {
        ReportOutcome::Withdrawn => assessment.cause.is_none(),
        outcome => matches!(outcome, ReportOutcome::Accepted | ReportOutcome::Observed | ReportOutcome::Healthy),
    };
    if is_ok {
        return None;
    }
    let text = match &assessment.cause {
        _ if assignment.is_self_reverted() && previous.is_some() => return previous,
        None if assessment.starts_rollback && previous.is_some() => return previous,
        text => text.as_ref().unwrap_or(&assessment.message),
    };
    let message = truncate_for_outcome(assessment.outcome, text, MAX_CAUSE_CHARS);
    let since = previous.filter(|previous| previous.message == message).map(|previous| previous.since);
    let partially_applied = assessment.failure == Some(Failure::PartiallyApplied);
    let evidence = match (assignment.reported_evidence(), assessment.evidence.as_deref()) {
        // The kubelet deletes the logs of old containers, and a read can time out.
        (Some(saved), Some(new)) if saved.pod == new.pod && has_log(saved) && !has_log(new) => Some(saved),
        (saved, new) => new.or(saved),
    };
    let evidence = evidence.cloned().map(Box::new);
    let outage = assessment.failure == Some(Failure::Outage);
    Some(Cause { message, since: since.unwrap_or_else(|| now.clone()), partially_applied, outage, evidence })
}

fn has_log(evidence: &crds::PodEvidence) -> bool {
    evidence.log_lines.as_ref().is_some_and(|lines| !lines.is_empty())
}

#[cfg(test)]
mod tests {
    use crds::time_from_millis;

    use super::*;
    use crate::cluster::assignment::fixtures::{self, accepted, assignment, read_accepted};

    fn assessment(outcome: ReportOutcome, message: &str) -> Assessment {
        crate::apply::state_machine::build_assessment(&read_accepted(&assignment(5)), None, outcome, message.to_owned())
    }

    #[test]
    fn sequence_increases_only_when_status_changes() {
        let mut assignment = read_accepted(&assignment(5));
        let first = next_status(&assignment, assessment(ReportOutcome::Progressing, "1 of 3"), time_from_millis(1_000))
            .unwrap();
        assert_eq!((first.sequence, first.fence), (1_001, assignment.spec.fence));
        assignment.status = Some(first.clone());
        assert_eq!(
            next_status(&assignment, assessment(ReportOutcome::Progressing, "1 of 3"), time_from_millis(9_000)),
            None
        );
        let second =
            next_status(&assignment, assessment(ReportOutcome::Progressing, "2 of 3"), time_from_millis(9_000))
                .unwrap();
        assert_eq!((second.sequence, &second.changed_at), (9_001, &first.changed_at));
        assignment.status = Some(second);
        let third =
            next_status(&assignment, assessment(ReportOutcome::Healthy, "3 of 3"), time_from_millis(9_000)).unwrap();
        assert_eq!((third.sequence, third.changed_at), (9_002, Some(time_from_millis(9_000))));
    }

    #[test]
    fn cause_keeps_start_time_and_survives_rollback() {
        let mut assignment = assignment(5);
        assignment.spec.on_deadline = crds::OnDeadline::Rollback;
        let mut assignment = read_accepted(&assignment);
        let webhook_error = "failed calling webhook \"a.b\": connection refused";
        let report = |assignment: &mut Assignment, assessment: Assessment, at: i64| {
            let status = next_status(assignment, assessment, time_from_millis(at * 1_000)).unwrap();
            assignment.status = Some(status.clone());
            status
        };
        let waiting = |message: &str| Assessment {
            cause: Some(webhook_error.to_owned()),
            ..assessment(ReportOutcome::Progressing, message)
        };
        let first = report(&mut assignment, waiting(webhook_error), 1);
        assert_eq!(first.message, format!("{webhook_error} (since 1970-01-01T00:00:01Z)"));
        let later = report(&mut assignment, waiting("1 of 3"), 60);
        assert_eq!((later.message.as_str(), &later.cause), ("1 of 3 (since 1970-01-01T00:00:01Z)", &first.cause));
        // The deadline expires, and the rollback starts and completes.
        report(
            &mut assignment,
            Assessment { starts_rollback: true, ..assessment(ReportOutcome::Progressing, "deadline exceeded") },
            100,
        );
        report(&mut assignment, assessment(ReportOutcome::Progressing, "2 of 3"), 101);
        let reverted = report(&mut assignment, assessment(ReportOutcome::Reverted, "rolled back"), 102);
        assert_eq!(reverted.cause, first.cause);
        assignment.spec.fence.generation += 1;
        assert_eq!(report(&mut assignment, assessment(ReportOutcome::Healthy, "3 of 3"), 200).cause, None);
    }

    #[test]
    fn evidence_outlives_its_pod_but_not_its_assignment() {
        let mut assignment = read_accepted(&assignment(5));
        let failing =
            Assessment { evidence: Some(Box::default()), ..assessment(ReportOutcome::Progressing, "pulling") };
        assignment.status = next_status(&assignment, failing, time_from_millis(0));
        let next = assessment(ReportOutcome::HookFailed, "deadline exceeded");
        assert!(next_cause(&assignment, &next, &time_from_millis(1)).unwrap().evidence.is_some());
        assignment.spec.fence.generation += 1;
        assert!(next_cause(&assignment, &next, &time_from_millis(1)).unwrap().evidence.is_none());
    }

    #[test]
    fn unreadable_log_does_not_replace_a_saved_one() {
        let failing = |lines: Vec<String>| Assessment {
            evidence: Some(Box::new(crds::PodEvidence { log_lines: Some(lines), ..Default::default() })),
            ..assessment(ReportOutcome::Progressing, "crashing")
        };
        let mut assignment = read_accepted(&assignment(5));
        assignment.status = next_status(&assignment, failing(vec!["panic".to_owned()]), time_from_millis(0));
        assert_eq!(next_status(&assignment, failing(Vec::new()), time_from_millis(1)), None);
    }

    #[test]
    fn failures_are_recorded_in_the_status() {
        let mut assignment = assignment(5);
        assignment.spec.on_deadline = crds::OnDeadline::Rollback;
        let mut assignment = read_accepted(&assignment);
        let report = |assignment: &mut Assignment, failure: Option<Failure>, starts_rollback: bool| {
            let assessment = Assessment { starts_rollback, failure, ..assessment(ReportOutcome::Rejected, "no") };
            let status = next_status(assignment, assessment, time_from_millis(0)).unwrap();
            assignment.status = Some(status.clone());
            (status.cause.unwrap().partially_applied, status.snapshot_lost)
        };
        assert_eq!(report(&mut assignment, None, false), (false, false));
        assignment.status = None;
        assert_eq!(report(&mut assignment, Some(Failure::PartiallyApplied), true), (true, false));
        // The cause of a rollback is kept, whereas a lost snapshot can be restored.
        assert_eq!(report(&mut assignment, Some(Failure::SnapshotLost), false), (true, true));
        assert_eq!(report(&mut assignment, None, false), (true, false));
    }

    #[test]
    fn sequence_continues_across_fences_and_restarts() {
        let mut object = accepted(&assignment(5).spec, None);
        let assignment = Assignment::from_object(&object);
        object.status = next_status(&assignment, assessment(ReportOutcome::Observed, ""), time_from_millis(0));
        let assignment = Assignment::from_object(&accepted(&fixtures::assignment(6).spec, Some(&object)));
        let status = next_status(&assignment, assessment(ReportOutcome::Observed, ""), time_from_millis(0)).unwrap();
        assert_eq!((status.sequence, status.fence.generation), (2, 6));
    }

    #[test]
    fn rule_19_healthy_rollback_does_not_confirm_a_retry() {
        let with_intent = |generation, intent| crds::RolloutAssignmentSpec { intent, ..assignment(generation).spec };
        let mut object = accepted(&with_intent(5, crds::Intent::Rollback), None);
        let healthy = assessment(ReportOutcome::Healthy, "");
        object.status = next_status(&Assignment::from_object(&object), healthy, time_from_millis(0));
        for (intent, expected) in [(crds::Intent::Rollback, true), (crds::Intent::Apply, false)] {
            let next = Assignment::from_object(&accepted(&with_intent(6, intent), Some(&object)));
            assert_eq!(next.healthy_at().is_some(), expected, "{intent:?}");
        }
    }

    #[test]
    fn status_after_direct_report_has_higher_sequence() {
        let assignment = assignment(5);
        let reported_at = Timestamp::from_millisecond(1_800_000_000_000).unwrap();
        let direct = crate::hub::accept::unstored_report(&assignment, ReportOutcome::Rejected, "invalid", reported_at);
        let status =
            next_status(&read_accepted(&assignment), assessment(ReportOutcome::Progressing, ""), Time(reported_at))
                .unwrap();
        assert_eq!(status.fence, direct.status.fence);
        assert!(status.sequence > direct.status.sequence);
    }

    #[test]
    fn message_is_truncated_to_schema_limit() {
        let assignment = read_accepted(&assignment(5));
        let status =
            next_status(&assignment, assessment(ReportOutcome::Rejected, &"ü".repeat(2_000)), time_from_millis(0))
                .unwrap();
        assert_eq!(status.message.chars().count(), 1_024);
    }
}
