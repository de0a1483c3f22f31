use crds::{OnDeadline, RolloutAssignmentStatus, WorkloadObservation, WorkloadRecords};

use super::*;
use crate::apply::state_machine::build_assessment;
use crate::cluster::assignment::fixtures::{accepted, assignment};

/// An update of one unready object, with a deadline of ten minutes.
struct Update {
    assignment: Assignment,
    footprint: Footprint,
    pods: PodFindings,
    holds: Holds,
    now: Instant,
}

impl Update {
    fn new(state: SyncState, visibility: Visibility) -> Self {
        let mut object = accepted(&assignment(5).spec, None);
        object.spec.on_deadline = OnDeadline::Rollback;
        object.status =
            Some(RolloutAssignmentStatus { fence: object.spec.fence, ..RolloutAssignmentStatus::default() });
        let assignment = Assignment::from_object(&object);
        let mut footprint = Footprint::default();
        footprint.pending_syncs.push(PendingSync { state, visibility, ..PendingSync::default() });
        let now = Instant::now();
        Self { holds: Holds::new(&assignment, now), assignment, footprint, pods: PodFindings::default(), now }
    }

    /// Reconciles every ten seconds, and returns the last result.
    fn run(&mut self, seconds: u32) -> &'static str {
        let mut result = "";
        for _ in 0..seconds / 10 {
            self.now += Duration::from_secs(10);
            let observed = WorkloadObservation { desired: 1, updated: 1, ..WorkloadObservation::default() };
            let mut assessment =
                build_assessment(&self.assignment, Some(observed), ReportOutcome::Progressing, String::new());
            self.holds.record(self.pods.clone(), &self.footprint, self.now);
            self.holds.assess_update(&self.assignment, &self.footprint, &Crashes::new(0), &mut assessment, self.now);
            self.assignment.status.as_mut().unwrap().outcome = assessment.outcome;
            result = match assessment.outcome {
                _ if assessment.starts_rollback => "rolls back",
                ReportOutcome::UpdateBlocked => "holds",
                _ => "deadline runs",
            };
        }
        result
    }

    fn set_state(&mut self, state: SyncState) {
        self.footprint.pending_syncs[0].state = state;
    }
}

#[test]
fn rule_85_hidden_update_holds_until_the_tool_reports_a_lasting_failure() {
    let mut update = Update::new(SyncState::Waiting, Visibility::Nothing);
    assert_eq!([update.run(290), update.run(10), update.run(3600)], ["deadline runs", "holds", "holds"]);
    update.holds = Holds::new(&update.assignment, update.now);
    assert_eq!([update.run(10), update.run(600)], ["holds"; 2], "after a restart");
    update.set_state(SyncState::Degraded);
    assert_eq!(update.run(20), "deadline runs");
    update.set_state(SyncState::Waiting);
    assert_eq!(update.run(20), "deadline runs", "Flux retries");
    update.set_state(SyncState::Degraded);
    assert_eq!(update.run(10), "rolls back");
}

#[test]
fn rule_85_visible_failure_keeps_the_deadline() {
    assert_eq!(Update::new(SyncState::Waiting, Visibility::Pods).run(590), "deadline runs");
    assert_eq!(Update::new(SyncState::Waiting, Visibility::Counts).run(590), "deadline runs");
    assert_eq!(Update::new(SyncState::Other, Visibility::Nothing).run(590), "deadline runs");
    let mut with_broken_pod = Update::new(SyncState::Waiting, Visibility::Nothing);
    with_broken_pod.pods.is_worse = true;
    assert_eq!(with_broken_pod.run(590), "deadline runs");
}

#[test]
fn rule_86_hidden_workload_that_was_already_unhealthy_holds() {
    let mut update = Update::new(SyncState::Waiting, Visibility::Counts);
    let records = WorkloadRecords { had_hidden_fault: true, ..WorkloadRecords::default() };
    update.assignment.status.as_mut().unwrap().workload_records = Some(Box::new(records));
    assert_eq!(update.run(300), "holds");
}

#[test]
fn rule_85_helm_timeout_holds_only_if_the_slow_pods_of_the_revision_became_ready() {
    for (visibility, is_behind, is_worse, expected) in [
        (Visibility::Pods, false, false, "holds"),
        (Visibility::Nothing, false, false, "deadline runs"),
        (Visibility::Pods, true, false, "deadline runs"),
        (Visibility::Pods, false, true, "deadline runs"),
    ] {
        let mut update = Update::new(SyncState::Degraded, visibility);
        update.footprint.pending_syncs[0].retry_command = Some(String::new());
        update.pods.is_updating = true;
        assert_eq!(update.run(60), "deadline runs");
        update.pods = PodFindings { is_worse, ..PodFindings::default() };
        update.footprint.pending_syncs[0].is_behind = is_behind;
        assert_eq!(update.run(60), expected, "{visibility:?} {is_behind} {is_worse}");
    }
}
