//! Decides when to list the pods of an applied revision, and adds their crashes to its assessment (rule 28).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crds::{Intent, PodState, ReportOutcome};
use parking_lot::Mutex;

use crate::apply::Applier;
use crate::apply::state_machine::Assessment;
use crate::cluster::assignment::Assignment;
use crate::common::clock::now;
use crate::common::logging::with_causes;
use crate::health::crashes::{Crashes, list_restarts};
use crate::health::footprint::Footprint;

/// The shortest time between two lists, and the delay of an extra one within the default `minReadySeconds`.
pub const MIN_LIST_INTERVAL: Duration = Duration::from_secs(3);
/// The time between lists once a member has been healthy for [`SETTLED_SECONDS`] and no container has just crashed.
const SETTLED_LIST_INTERVAL: Duration = Duration::from_mins(1);
const SETTLED_SECONDS: i64 = 1800;
/// The wait is at least this many times as long as the last list took, because a `DaemonSet` can have thousands of pods.
const LIST_COST_FACTOR: u32 = 10;

/// The crashes of each applied revision, by rollout. Bounded by the number of assignments.
#[derive(Debug, Default)]
pub struct RestartTracker(Mutex<BTreeMap<String, TrackedRun>>);

#[derive(Clone, Debug)]
struct TrackedRun {
    uid: String,
    run: i64,
    crashes: Crashes,
    next_list_at: Instant,
}

impl RestartTracker {
    /// Starts or stops following the pods of an assignment. Call this before applying it.
    pub fn sync(&self, assignment: &Assignment) {
        let rollout = &assignment.spec.rollout;
        if assignment.effective_intent() != Intent::Apply {
            return self.forget(&rollout.name);
        }
        let mut runs = self.0.lock();
        if runs.get(&rollout.name).is_some_and(|tracked| tracked.uid == rollout.uid && tracked.run == rollout.run) {
            return;
        }
        let mut changes = assignment.status.iter().flat_map(|status| &status.change_log.entries);
        let logged_at = changes.find(|change| change.is_for(&assignment.spec)).map(|change| change.started_at / 1000);
        let crashes = Crashes::new(logged_at.unwrap_or_else(|| now().0.as_second()));
        let tracked = TrackedRun { uid: rollout.uid.clone(), run: rollout.run, crashes, next_list_at: Instant::now() };
        runs.insert(rollout.name.clone(), tracked);
    }

    /// Forgets the crashes of a rollout.
    pub fn forget(&self, rollout: &str) {
        self.0.lock().remove(rollout);
    }

    /// Adds the crashes to an assessment. A member whose container keeps crashing is not healthy.
    pub async fn assess(
        &self,
        applier: &Applier,
        assignment: &Assignment,
        footprint: &Footprint,
        assessment: &mut Assessment,
    ) {
        let rollout = &assignment.spec.rollout.name;
        let is_applied = matches!(assessment.outcome, ReportOutcome::Progressing | ReportOutcome::Healthy);
        let Some(observed) = assessment.workload.as_mut().filter(|_| is_applied) else { return };
        let Some(mut tracked) = self.0.lock().get(rollout).cloned() else { return };
        let has_changed = assignment.reported_outcome() != Some(assessment.outcome);
        if has_changed || observed.pod_state == Some(PodState::Crashing) || tracked.next_list_at <= Instant::now() {
            tracked.list_pods(applier, assignment, footprint).await;
            if assessment.outcome == ReportOutcome::Healthy {
                tracked.crashes.deleted = None;
            }
            self.0.lock().insert(rollout.clone(), tracked.clone());
        }
        let now = now().0.as_second();
        let crash = tracked.crashes.describe_recent(now);
        observed.recent_crash = crash.clone().map(Box::new);
        observed.pod_state = tracked.crashes.refine_state(observed.pod_state, now);
        if let (None, Some(deleted)) = (&crash, &tracked.crashes.deleted) {
            let cause = assessment.cause.as_ref().unwrap_or(&assessment.message);
            assessment.cause = Some(format!("{cause}; deleted {deleted}"));
        }
        if let Some(crash) = crash.filter(|_| observed.pod_state == Some(PodState::CrashLooping)) {
            observed.healthy = false;
            assessment.outcome = ReportOutcome::Progressing;
            // A diagnosis can include log lines.
            if assessment.cause.is_none() || applier.inspector.cause_finder.log_lines == 0 {
                assessment.message.clone_from(&crash.message);
                assessment.cause = Some(crash.message);
            }
        }
    }
}

impl TrackedRun {
    async fn list_pods(&mut self, applier: &Applier, assignment: &Assignment, footprint: &Footprint) {
        let started = Instant::now();
        let now = now().0.as_second();
        let healthy_at = assignment.healthy_at();
        match list_restarts(&applier.client, footprint, |target| applier.policy.check_images(target).is_none()).await {
            Ok(workloads) => self.crashes.observe(&workloads, healthy_at.is_some(), now),
            Err(error) => self.crashes.record_list_error(&with_causes(&error)),
        }
        let is_settled = healthy_at.is_some_and(|at| at.as_second() + SETTLED_SECONDS < now)
            && self.crashes.describe_recent(now).is_none();
        let interval = if is_settled { SETTLED_LIST_INTERVAL } else { MIN_LIST_INTERVAL };
        self.next_list_at = started + interval.max(started.elapsed() * LIST_COST_FACTOR);
    }
}
