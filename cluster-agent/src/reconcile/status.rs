//! The next status of an assignment. No I/O: the time is an argument.

use crds::{Cause, ReportOutcome, RolloutAssignmentStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::deadline;
use super::ladder::Assessment;
use crate::assignment::Assignment;

/// Longest message in characters, as the schema says.
const MAX_MESSAGE_CHARS: usize = 1_024;
/// Longest cause in characters, as the schema says.
const MAX_CAUSE_CHARS: usize = 512;

/// The status that says `answer`; `None` when the last one says the same already.
pub fn next(assignment: &Assignment, answer: Assessment, now: Time) -> Option<RolloutAssignmentStatus> {
    let cause = cause(assignment, &answer, &now);
    let Assessment { outcome, message, cause: reason, completed_jobs, workload, applied_hash, gives_up } = answer;
    let now_millis = now.0.as_millisecond();
    let before = assignment.status.as_ref();
    let unchanged_since =
        before.filter(|before| before.outcome == outcome).and_then(|before| before.changed_at.clone());
    // An error or a reason that lasts is said with the time since when it does.
    let lasts = reason.is_some() && matches!(outcome, ReportOutcome::Progressing | ReportOutcome::Refused);
    let since = cause
        .as_ref()
        .filter(|_| lasts)
        .map_or_else(String::new, |cause| format!(" (since {})", in_seconds(&cause.since)));
    let mut status = RolloutAssignmentStatus {
        deadline: deadline::next(assignment, outcome, gives_up, &now),
        fence: assignment.spec.fence,
        sequence: before.map_or(0, |before| before.sequence),
        outcome,
        applied_hash,
        workload,
        message: within(outcome, &message, MAX_MESSAGE_CHARS - since.len()) + &since,
        return_refusal: assignment.return_refusal().map(bounded),
        changed_at: Some(unchanged_since.unwrap_or(now)),
        cause,
        completed_jobs: completed_jobs
            .unwrap_or_else(|| before.map(|before| before.completed_jobs.clone()).unwrap_or_default()),
    };
    if before == Some(&status) {
        return None;
    }
    status.sequence = assignment.next_sequence(now_millis);
    Some(status)
}

/// A text of at most so many characters. Lines that a person is to copy stay whole as long as they fit.
fn within(outcome: ReportOutcome, text: &str, most: usize) -> String {
    if outcome == ReportOutcome::OwnedByGit { crds::bounded(text, most) } else { crds::shortened(text, most) }
}

/// The time as the API server keeps it: a message must not change when it is read back.
fn in_seconds(time: &Time) -> Timestamp {
    crds::time_from_millis(time.0.as_millisecond() / 1_000 * 1_000).0
}

/// The reason why the member is not what it is to be. What it went back for stays known until another assignment comes;
/// the time is that when it was said first.
fn cause(assignment: &Assignment, answer: &Assessment, now: &Time) -> Option<Cause> {
    let known = assignment.status.as_ref().and_then(|status| status.cause.clone());
    let is_well = matches!(
        answer.outcome,
        ReportOutcome::Accepted | ReportOutcome::Observed | ReportOutcome::Healthy | ReportOutcome::Withdrawn
    );
    if is_well {
        return None;
    }
    let said = match &answer.cause {
        _ if assignment.has_given_up() && known.is_some() => return known,
        None if answer.gives_up && known.is_some() => return known,
        said => said.as_ref().unwrap_or(&answer.message),
    };
    let message = within(answer.outcome, said, MAX_CAUSE_CHARS);
    let since = known.filter(|known| known.message == message).map(|known| known.since);
    Some(Cause { message, since: since.unwrap_or_else(|| now.clone()) })
}

/// A message that the schema takes.
pub fn bounded(message: &str) -> String {
    crds::shortened(message, MAX_MESSAGE_CHARS)
}

#[cfg(test)]
mod tests {
    use crds::time_from_millis;

    use super::*;
    use crate::assignment::fixtures::{self, accepted, as_read, assignment};

    fn answer(outcome: ReportOutcome, message: &str) -> Assessment {
        super::super::ladder::answer(&as_read(&assignment(5)), None, outcome, message.to_owned())
    }

    #[test]
    fn each_new_status_has_the_next_sequence_and_an_equal_one_is_none() {
        let mut assignment = as_read(&assignment(5));
        let first = next(&assignment, answer(ReportOutcome::Progressing, "1 of 3"), time_from_millis(1_000)).unwrap();
        assert_eq!((first.sequence, first.fence), (1_001, assignment.spec.fence));
        assignment.status = Some(first.clone());
        assert_eq!(next(&assignment, answer(ReportOutcome::Progressing, "1 of 3"), time_from_millis(9_000)), None);
        let second = next(&assignment, answer(ReportOutcome::Progressing, "2 of 3"), time_from_millis(9_000)).unwrap();
        assert_eq!((second.sequence, &second.changed_at), (9_001, &first.changed_at));
        assignment.status = Some(second);
        let third = next(&assignment, answer(ReportOutcome::Healthy, "3 of 3"), time_from_millis(9_000)).unwrap();
        assert_eq!((third.sequence, third.changed_at), (9_002, Some(time_from_millis(9_000))));
    }

    #[test]
    fn what_keeps_a_member_waiting_has_the_time_since_when_and_outlives_its_return() {
        let mut assignment = assignment(5);
        assignment.spec.on_deadline = crds::OnDeadline::Return;
        let mut assignment = as_read(&assignment);
        let dead = "failed calling webhook \"a.b\": connection refused";
        let say = |assignment: &mut Assignment, answer: Assessment, at: i64| {
            let status = next(assignment, answer, time_from_millis(at * 1_000)).unwrap();
            assignment.status = Some(status.clone());
            status
        };
        let waits =
            |message: &str| Assessment { cause: Some(dead.to_owned()), ..answer(ReportOutcome::Progressing, message) };
        let first = say(&mut assignment, waits(dead), 1);
        assert_eq!(first.message, format!("{dead} (since 1970-01-01T00:00:01Z)"));
        let later = say(&mut assignment, waits("1 of 3"), 60);
        assert_eq!((later.message.as_str(), &later.cause), ("1 of 3 (since 1970-01-01T00:00:01Z)", &first.cause));
        // The deadline has passed, it goes back, and it is back.
        say(&mut assignment, Assessment { gives_up: true, ..answer(ReportOutcome::Progressing, "not in time") }, 100);
        say(&mut assignment, answer(ReportOutcome::Progressing, "2 of 3"), 101);
        let back = say(&mut assignment, answer(ReportOutcome::Reverted, "went back"), 102);
        assert_eq!(back.cause, first.cause);
        assignment.spec.fence.generation += 1;
        assert_eq!(say(&mut assignment, answer(ReportOutcome::Healthy, "3 of 3"), 200).cause, None);
    }

    #[test]
    fn the_sequence_goes_on_under_another_fence_and_after_a_restart() {
        let mut object = accepted(&assignment(5).spec, None);
        let assignment = Assignment::of(&object);
        object.status = next(&assignment, answer(ReportOutcome::Observed, ""), time_from_millis(0));
        let assignment = Assignment::of(&accepted(&fixtures::assignment(6).spec, Some(&object)));
        let status = next(&assignment, answer(ReportOutcome::Observed, ""), time_from_millis(0)).unwrap();
        assert_eq!((status.sequence, status.fence.generation), (2, 6));
    }

    #[test]
    fn a_status_after_a_direct_report_has_a_higher_sequence() {
        let assignment = assignment(5);
        let said_at = Timestamp::from_millisecond(1_800_000_000_000).unwrap();
        let direct = crate::accept::unstored_report(&assignment, ReportOutcome::Refused, "invalid", said_at);
        let status = next(&as_read(&assignment), answer(ReportOutcome::Progressing, ""), Time(said_at)).unwrap();
        assert_eq!(status.fence, direct.status.fence);
        assert!(status.sequence > direct.status.sequence);
    }

    #[test]
    fn a_message_is_cut_to_what_the_schema_takes() {
        let assignment = as_read(&assignment(5));
        let status =
            next(&assignment, answer(ReportOutcome::Refused, &"ü".repeat(2_000)), time_from_millis(0)).unwrap();
        assert_eq!(status.message.chars().count(), 1_024);
    }
}
