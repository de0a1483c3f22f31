//! The progress deadline after which the agent rolls back on its own (rule 17).
//!
//! The expiry is persisted at each progress, using the member's wall clock, so that a restart cannot extend it. A running agent
//! uses its monotonic clock.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crds::{Deadline, DeadlineState, Fence, ReportOutcome, RolloutAssignmentStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use parking_lot::Mutex;

use crate::cluster::assignment::Assignment;

/// Returns the deadline for the next status, given its `outcome` and the current time.
pub fn next_deadline(
    assignment: &Assignment,
    outcome: ReportOutcome,
    starts_rollback: bool,
    now: &Time,
) -> Option<Deadline> {
    if !assignment.rolls_back_on_deadline() {
        return None;
    }
    let without_expiry = |state| Some(Deadline { state, until: None });
    let previous = assignment.deadline();
    let running = previous.filter(|previous| previous.state == DeadlineState::Running);
    match (previous.map(|previous| previous.state), outcome) {
        // `Exceeded` and `Met` are final under this fence.
        (Some(DeadlineState::Exceeded), _) => without_expiry(DeadlineState::Exceeded),
        (Some(DeadlineState::Met), _) | (_, ReportOutcome::Healthy) => without_expiry(DeadlineState::Met),
        _ if starts_rollback => without_expiry(DeadlineState::Exceeded),
        (
            _,
            ReportOutcome::WorkloadMissing
            | ReportOutcome::PreviousChanged
            | ReportOutcome::UpdateBlocked
            | ReportOutcome::WaitingForHook
            | ReportOutcome::Contended
            | ReportOutcome::Undone
            | ReportOutcome::ManagedByGitOps,
        ) => without_expiry(DeadlineState::Suspended),
        _ => match running {
            Some(running) => Some(running.clone()),
            None => Some(Deadline {
                state: DeadlineState::Running,
                until: Some(add_seconds(now, assignment.spec.deadline_seconds)),
            }),
        },
    }
}

pub(super) fn add_seconds(now: &Time, seconds: i64) -> Time {
    crds::time_from_millis(now.0.as_millisecond().saturating_add(seconds.saturating_mul(1_000)))
}

/// A running deadline and its expiry on the monotonic clock.
#[derive(Clone, Debug, PartialEq)]
struct RunningDeadline {
    fence: Fence,
    until: Time,
    expires_at: Instant,
}

impl RunningDeadline {
    /// Converts the remaining wall-clock time to a monotonic expiry. The result is capped at `timeout` in case the wall
    /// clock was adjusted.
    fn new(fence: Fence, until: &Time, timeout: Duration, wall: Timestamp, now: Instant) -> Self {
        let remaining = until.0.as_millisecond().saturating_sub(wall.as_millisecond());
        let remaining = Duration::from_millis(u64::try_from(remaining).unwrap_or(0)).min(timeout);
        Self { fence, until: until.clone(), expires_at: now + remaining }
    }
}

/// Running deadlines by rollout. Bounded by the number of assignments.
#[derive(Debug, Default)]
pub struct Deadlines(Mutex<BTreeMap<String, RunningDeadline>>);

impl Deadlines {
    /// Returns the expiry of the deadline in `status`, if it is running.
    pub fn expiry(&self, assignment: &Assignment, status: &RolloutAssignmentStatus) -> Option<Instant> {
        let name = &assignment.spec.rollout.name;
        let running = status.deadline.as_ref().filter(|_| status.fence == assignment.spec.fence);
        let until =
            running.filter(|entry| entry.state == DeadlineState::Running).and_then(|entry| entry.until.as_ref());
        let mut deadlines = self.0.lock();
        let Some(until) = until else {
            deadlines.remove(name);
            return None;
        };
        let existing =
            deadlines.get(name).filter(|existing| existing.fence == status.fence && existing.until == *until);
        if let Some(existing) = existing {
            return Some(existing.expires_at);
        }
        let timeout = Duration::from_secs(u64::try_from(assignment.spec.deadline_seconds).unwrap_or(0));
        let entry = RunningDeadline::new(status.fence, until, timeout, Timestamp::now(), Instant::now());
        let expires_at = entry.expires_at;
        deadlines.insert(name.clone(), entry);
        Some(expires_at)
    }

    /// Returns true if the deadline in the assignment's current status had expired at this time.
    pub fn has_expired(&self, assignment: &Assignment, at: Instant) -> bool {
        let expiry = assignment.status.as_ref().and_then(|status| self.expiry(assignment, status));
        expiry.is_some_and(|expiry| expiry <= at)
    }

    /// Forgets the deadline of a rollout whose assignment is gone.
    pub fn forget(&self, rollout: &str) {
        self.0.lock().remove(rollout);
    }
}

#[cfg(test)]
mod tests {
    use crds::{OnDeadline, RolloutAssignment, time_from_millis};

    use super::*;
    use crate::cluster::assignment::fixtures::{accepted, assignment};

    const START: i64 = 1_800_000_000_000;

    fn with_auto_rollback() -> RolloutAssignment {
        let mut assignment = assignment(5);
        assignment.spec.on_deadline = OnDeadline::Rollback;
        assignment
    }

    /// Returns the assignment with `deadline` in its status, under the fence of generation 5.
    fn with_deadline(assignment: &RolloutAssignment, deadline: Option<Deadline>) -> Assignment {
        let mut object = accepted(&assignment.spec, None);
        let fence = Fence { epoch: 1, generation: 5 };
        object.status = Some(RolloutAssignmentStatus { fence, deadline, ..RolloutAssignmentStatus::default() });
        Assignment::from_object(&object)
    }

    fn state(state: DeadlineState) -> Deadline {
        let until = (state == DeadlineState::Running).then(|| time_from_millis(START + 600_000));
        Deadline { state, until }
    }

    fn next_state(assignment: &Assignment, outcome: ReportOutcome, starts_rollback: bool) -> DeadlineState {
        next_deadline(assignment, outcome, starts_rollback, &time_from_millis(START)).unwrap().state
    }

    #[test]
    fn rule_17_deadline_requires_apply_with_rollback_and_previous_state() {
        let now = time_from_millis(START);
        let initial_deadline = |assignment: &RolloutAssignment| {
            next_deadline(&with_deadline(assignment, None), ReportOutcome::Progressing, false, &now)
        };
        assert_eq!(initial_deadline(&with_auto_rollback()), Some(state(DeadlineState::Running)));
        assert_eq!(initial_deadline(&assignment(5)), None);
        let mut no_previous = with_auto_rollback();
        no_previous.spec.previous = None;
        assert_eq!(initial_deadline(&no_previous), None);
        let mut rollback = with_auto_rollback();
        rollback.spec.intent = crds::Intent::Rollback;
        assert_eq!(initial_deadline(&rollback), None);
    }

    #[test]
    fn rule_17_deadline_transitions_and_final_states() {
        use DeadlineState::{Exceeded, Met, Running, Suspended};
        let rows = [
            (Running, ReportOutcome::Progressing, false, Running),
            (Running, ReportOutcome::Rejected, false, Running),
            (Running, ReportOutcome::Healthy, false, Met),
            (Running, ReportOutcome::Progressing, true, Exceeded),
            (Running, ReportOutcome::WorkloadMissing, false, Suspended),
            (Running, ReportOutcome::Contended, false, Suspended),
            (Running, ReportOutcome::Undone, false, Suspended),
            (Running, ReportOutcome::WaitingForHook, false, Suspended),
            (Suspended, ReportOutcome::Contended, false, Suspended),
            (Suspended, ReportOutcome::Progressing, false, Running),
            (Running, ReportOutcome::UpdateBlocked, false, Suspended),
            (Suspended, ReportOutcome::UpdateBlocked, false, Suspended),
            (Suspended, ReportOutcome::Healthy, false, Met),
            (Met, ReportOutcome::UpdateBlocked, false, Met),
            (Exceeded, ReportOutcome::UpdateBlocked, false, Exceeded),
            (Met, ReportOutcome::Progressing, false, Met),
            (Met, ReportOutcome::WorkloadMissing, false, Met),
            (Exceeded, ReportOutcome::Reverted, false, Exceeded),
            (Exceeded, ReportOutcome::Rejected, false, Exceeded),
            (Exceeded, ReportOutcome::Contended, false, Exceeded),
        ];
        for (before, outcome, starts_rollback, after) in rows {
            let assignment = with_deadline(&with_auto_rollback(), Some(state(before)));
            assert_eq!(next_state(&assignment, outcome, starts_rollback), after, "{before:?} {outcome:?}");
        }
    }

    #[test]
    fn rule_18_deadline_restarts_after_manual_pod_deletion() {
        let assignment = with_deadline(&with_auto_rollback(), Some(state(DeadlineState::Suspended)));
        let resumed_at = START + 7_200_000;
        let next =
            next_deadline(&assignment, ReportOutcome::Progressing, false, &time_from_millis(resumed_at)).unwrap();
        assert_eq!((next.state, next.until), (DeadlineState::Running, Some(time_from_millis(resumed_at + 600_000))));
    }

    #[test]
    fn rule_17_higher_fence_restarts_deadline() {
        let mut next_assignment = with_auto_rollback();
        next_assignment.spec.fence.generation = 6;
        let assignment = with_deadline(&next_assignment, Some(state(DeadlineState::Exceeded)));
        assert!(!assignment.is_self_reverted());
        assert_eq!(next_state(&assignment, ReportOutcome::Progressing, false), DeadlineState::Running);
    }

    #[test]
    fn rule_42_same_assignment_from_rebuilt_store_keeps_deadline() {
        let first = with_auto_rollback();
        let mut stored = accepted(&first.spec, None);
        let status = |state| RolloutAssignmentStatus {
            fence: first.spec.fence,
            deadline: Some(self::state(state)),
            ..RolloutAssignmentStatus::default()
        };
        stored.status = Some(status(DeadlineState::Exceeded));
        let mut again = first.spec.clone();
        again.fence = Fence { epoch: 2, generation: 1 };
        assert!(Assignment::from_object(&accepted(&again, Some(&stored))).is_self_reverted());
        stored.status = Some(status(DeadlineState::Running));
        let assignment = Assignment::from_object(&accepted(&again, Some(&stored)));
        let next =
            next_deadline(&assignment, ReportOutcome::Progressing, false, &time_from_millis(START + 500_000)).unwrap();
        assert_eq!(next, state(DeadlineState::Running), "the deadline is not extended");
        let mut another = again.clone();
        another.revision.0 = "bbbb".to_owned().into();
        assert!(!Assignment::from_object(&accepted(&another, Some(&stored))).is_self_reverted());
    }

    #[test]
    fn rule_17_restart_keeps_remaining_time_capped_at_timeout() {
        let now = Instant::now();
        let timeout = Duration::from_mins(10);
        let until = time_from_millis(START + 600_000);
        let remaining = |wall: i64| {
            let wall = Timestamp::from_millisecond(wall).unwrap();
            RunningDeadline::new(Fence::default(), &until, timeout, wall, now).expires_at - now
        };
        assert_eq!(remaining(START + 200_000), Duration::from_secs(400));
        assert_eq!(remaining(START - 86_400_000), timeout);
        assert_eq!(remaining(START + 86_400_000), Duration::ZERO);
    }

    #[test]
    fn running_deadline_is_armed_once() {
        let deadlines = Deadlines::default();
        let assignment = with_deadline(&with_auto_rollback(), Some(state(DeadlineState::Running)));
        let status = assignment.status.clone().unwrap();
        let expiry = deadlines.expiry(&assignment, &status);
        assert!(expiry.is_some());
        assert_eq!(deadlines.expiry(&assignment, &status), expiry);
        let met = RolloutAssignmentStatus { deadline: Some(state(DeadlineState::Met)), ..status };
        assert_eq!(deadlines.expiry(&assignment, &met), None);
        assert!(deadlines.0.lock().is_empty());
    }
}
