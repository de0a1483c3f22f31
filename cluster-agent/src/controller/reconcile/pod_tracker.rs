//! Decides when to list the pods of an assignment. Adds their baselines, progress and crashes to its assessment (rules 28,
//! 85 and 86).

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crds::{Intent, PodState, ReportOutcome, WorkloadBaseline, WorkloadRecords};
use parking_lot::Mutex;

use crate::apply::Applier;
use crate::apply::state_machine::Assessment;
use crate::cluster::Error;
use crate::cluster::assignment::{Assignment, truncate_message};
use crate::common::clock::now;
use crate::common::logging::with_causes;
use crate::health::baseline::{self, ExcusedPods};
use crate::health::crashes::Crashes;
use crate::health::footprint::{Footprint, PodSet};
use crate::health::pods::{self, list_pods};
use crate::health::progress::PodCounts;

/// The shortest time between two lists, and the delay of an extra one within the default `minReadySeconds`.
pub const MIN_LIST_INTERVAL: Duration = Duration::from_secs(3);
/// The time between lists once a member has been healthy for [`SETTLED_SECONDS`] and no container has just crashed.
const SETTLED_LIST_INTERVAL: Duration = Duration::from_mins(1);
const SETTLED_SECONDS: i64 = 1800;
/// The wait is at least this many times as long as the last list took, because a `DaemonSet` can have thousands of pods.
const LIST_COST_FACTOR: u32 = 10;
/// How long an old fault must be the only one before it explains why Argo CD, Flux or an operator reports no health. They
/// need time to begin.
const BLOCKED_AFTER: Duration = Duration::from_secs(30);

/// What the pods of each assignment have shown, by rollout. Bounded by the number of assignments.
#[derive(Debug, Default)]
pub struct PodTracker(Mutex<BTreeMap<String, TrackedRun>>);

#[derive(Clone, Debug)]
struct TrackedRun {
    uid: String,
    run: i64,
    intent: Intent,
    crashes: Crashes,
    /// The restarts that do not count against the revision.
    excused: Option<String>,
    /// The old fault of a workload whose health the agent does not judge, and since when no pod has had another.
    block: Option<(String, Instant)>,
    /// Whether an old fault was the only one until Helm timed out. Afterward, that fault can end, or Helm's own rollback
    /// can remove the broken pods.
    was_blocked_at_timeout: bool,
    next_list_at: Instant,
}

impl PodTracker {
    /// Starts following the pods of an assignment. Call this before applying it.
    pub fn sync(&self, assignment: &Assignment) {
        let rollout = &assignment.spec.rollout;
        let intent = assignment.effective_intent();
        let mut runs = self.0.lock();
        if runs
            .get(&rollout.name)
            .is_some_and(|tracked| tracked.uid == rollout.uid && tracked.run == rollout.run && tracked.intent == intent)
        {
            return;
        }
        let mut changes = assignment.status.iter().flat_map(|status| &status.change_log.entries);
        let logged_at = changes.find(|change| change.is_for(&assignment.spec)).map(|change| change.started_at / 1000);
        let crashes = Crashes::new(logged_at.unwrap_or_else(|| now().0.as_second()));
        let tracked = TrackedRun {
            uid: rollout.uid.clone(),
            run: rollout.run,
            intent,
            crashes,
            excused: None,
            block: None,
            // A restart of the agent must not end a hold.
            was_blocked_at_timeout: assignment.reported_outcome() == Some(ReportOutcome::ManualPodDeletion),
            next_list_at: Instant::now(),
        };
        runs.insert(rollout.name.clone(), tracked);
    }

    /// Forgets the crashes of a rollout.
    pub fn forget(&self, rollout: &str) {
        self.0.lock().remove(rollout);
    }

    /// Adds what the pods show to an assessment.
    ///
    /// # Errors
    ///
    /// Fails if an overloaded API server keeps an observation from having its baselines.
    pub async fn assess(
        &self,
        applier: &Applier,
        assignment: &Assignment,
        footprint: &Footprint,
        assessment: &mut Assessment,
    ) -> Result<(), Error> {
        let rollout = &assignment.spec.rollout.name;
        let Some(mut tracked) = self.0.lock().get(rollout).cloned() else { return Ok(()) };
        // The last pod is progress too, because the hub's deadline includes `minReadySeconds`.
        let outcomes = [Some(assessment.outcome), assignment.reported_outcome()];
        if outcomes.contains(&Some(ReportOutcome::Progressing)) && tracked.intent != Intent::Observe {
            add_progress(applier, assignment, footprint, assessment).await;
        }
        match (tracked.intent, assessment.outcome) {
            (Intent::Observe, ReportOutcome::Observed) => {
                tracked.add_baselines(applier, assignment, footprint, assessment).await?;
            }
            (Intent::Apply, ReportOutcome::Progressing | ReportOutcome::Healthy) => {
                tracked.add_crashes(applier, assignment, footprint, assessment).await;
                tracked.add_old_faults(assignment, footprint, assessment);
            }
            (Intent::Rollback, ReportOutcome::Progressing) if !assignment.baselines().is_empty() => {
                if tracked.next_list_at <= Instant::now() {
                    tracked.list_pods(applier, assignment, footprint).await;
                }
                tracked.add_old_faults(assignment, footprint, assessment);
            }
            _ => {}
        }
        self.0.lock().entry(rollout.clone()).and_modify(|entry| *entry = tracked);
        Ok(())
    }
}

async fn read_pod_sets(applier: &Applier, footprint: &Footprint) -> Result<Vec<PodSet>, Error> {
    pods::read_pod_sets(&applier.client, footprint, |target| applier.policy.check_images(target).is_none()).await
}

/// Records whether a workload has come further than before, or more objects are ready.
async fn add_progress(applier: &Applier, assignment: &Assignment, footprint: &Footprint, assessment: &mut Assessment) {
    let sets = read_pod_sets(applier, footprint).await.unwrap_or_else(|_| footprint.pod_sets.clone());
    let mut all: Vec<PodCounts> = sets.into_iter().filter_map(|set| set.counts).collect();
    all.extend_from_slice(&footprint.remote_counts);
    if assignment.spec.manifests.is_some()
        && let Some(objects) = assessment.workload.as_ref().filter(|objects| objects.updated > 0)
    {
        let (desired, updated) = (objects.desired, objects.updated);
        // An object that is not applied yet may be ready in its previous state.
        let available = if updated == desired { objects.available } else { 0 };
        all.push(PodCounts { template: "objects".to_owned(), desired, total: desired, updated, available });
    }
    let mut records = assignment.workload_records().cloned().unwrap_or_default();
    for counts in all {
        assessment.has_progressed |= counts.record(assignment.effective_intent(), &mut records.updates);
    }
    assessment.workload_records = Some(records);
    // The update may have continued while the agent was down.
    if assessment.has_progressed && assessment.failure.is_none() {
        assessment.starts_rollback = false;
    }
}

impl TrackedRun {
    async fn add_baselines(
        &mut self,
        applier: &Applier,
        assignment: &Assignment,
        footprint: &Footprint,
        assessment: &mut Assessment,
    ) -> Result<(), Error> {
        let mut baselines = assignment.baselines().to_vec();
        let is_due = assignment.reported_outcome() != Some(assessment.outcome)
            || assessment.workload.as_ref().map(|observed| observed.available)
                != assignment.status.as_ref().and_then(|status| Some(status.workload.as_ref()?.available))
            || self.next_list_at <= Instant::now();
        if is_due && assignment.records_baselines() {
            baselines = match read_baselines(applier, assignment, footprint).await {
                Err(error) if !error.is_overload() => Vec::new(),
                baselines => baselines?,
            };
            self.next_list_at = Instant::now() + SETTLED_LIST_INTERVAL;
        }
        assessment.workload_records = Some(WorkloadRecords { baselines, updates: Vec::new() });
        Ok(())
    }

    /// Names the faults that a healthy member is excused for. Holds a member if an old fault explains its unready
    /// objects, whose controllers excuse nothing.
    fn add_old_faults(&self, assignment: &Assignment, footprint: &Footprint, assessment: &mut Assessment) {
        let Some(observed) = &mut assessment.workload else { return };
        if assessment.outcome == ReportOutcome::Healthy {
            let pods = footprint.pod_sets.iter().filter_map(|set| Some(format!("{set}: {}", set.excused.as_ref()?)));
            let excused: BTreeSet<String> = pods.chain(self.excused.clone()).collect();
            if !excused.is_empty() {
                let text = truncate_message(&Vec::from_iter(excused).join("; "));
                assessment.message = format!("{}; {text}", assessment.message);
                observed.excused = Some(text);
            }
        } else if let Some((text, since)) = &self.block
            && (since.elapsed() >= BLOCKED_AFTER || assignment.is_overdue)
            && observed.updated == observed.desired
            && observed.ready + observed.unchecked < observed.desired
            && !footprint.has_unready_object
            && observed.pod_state != Some(PodState::CrashLooping)
        {
            // A rollback keeps its deadline, after which a fix can start.
            if self.intent == Intent::Apply {
                assessment.outcome = ReportOutcome::ManualPodDeletion;
                assessment.starts_rollback = false;
            }
            assessment.message = format!("{}; {text}", assessment.message);
            assessment.cause = Some(text.clone());
        }
    }

    /// Adds the crashes to an assessment. A member whose container keeps crashing is not healthy.
    async fn add_crashes(
        &mut self,
        applier: &Applier,
        assignment: &Assignment,
        footprint: &Footprint,
        assessment: &mut Assessment,
    ) {
        let Some(observed) = &mut assessment.workload else { return };
        let has_changed = assignment.reported_outcome() != Some(assessment.outcome);
        if has_changed || observed.pod_state == Some(PodState::Crashing) || self.next_list_at <= Instant::now() {
            self.list_pods(applier, assignment, footprint).await;
            if assessment.outcome == ReportOutcome::Healthy {
                self.crashes.deleted = None;
            }
        }
        let now = now().0.as_second();
        let crash = self.crashes.describe_recent(now);
        observed.recent_crash = crash.clone().map(Box::new);
        observed.pod_state = self.crashes.refine_state(observed.pod_state, now);
        if let (None, Some(deleted)) = (&crash, &self.crashes.deleted) {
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

    async fn list_pods(&mut self, applier: &Applier, assignment: &Assignment, footprint: &Footprint) {
        let started = Instant::now();
        let now = now().0.as_second();
        let healthy_at = assignment.healthy_at();
        if let Err(error) = self.observe_pods(applier, assignment, footprint).await {
            self.crashes.record_list_error(&with_causes(&error));
        }
        let is_settled = healthy_at.is_some_and(|at| at.as_second() + SETTLED_SECONDS < now)
            && self.crashes.describe_recent(now).is_none();
        let interval = if is_settled { SETTLED_LIST_INTERVAL } else { MIN_LIST_INTERVAL };
        self.next_list_at = started + interval.max(started.elapsed() * LIST_COST_FACTOR);
    }

    async fn observe_pods(
        &mut self,
        applier: &Applier,
        assignment: &Assignment,
        footprint: &Footprint,
    ) -> Result<(), Error> {
        let now = now().0.as_second();
        let mut workloads = Vec::new();
        let mut block = None;
        let mut is_worse = false;
        for set in read_pod_sets(applier, footprint).await? {
            let mut pods = list_pods(&applier.client, &set).await?;
            let before = set.find_baseline(assignment.baselines());
            if let Some(text) = baseline::excuse_restarts(&before, &mut pods, now) {
                self.excused = Some(format!("{set}: {text}"));
            }
            match ExcusedPods::of(&before, set.desired(), &pods, now) {
                Some(excused) if !set.is_judged_by_agent => block = block.or(excused.describe_block()),
                Some(_) => {}
                None => is_worse = true,
            }
            workloads.push(pods);
        }
        self.crashes.observe(&workloads, assignment.healthy_at().is_some(), now);
        match &footprint.retry_command {
            None => self.was_blocked_at_timeout = block.is_some() && !is_worse,
            Some(command) if self.was_blocked_at_timeout => {
                block.get_or_insert(format!(
                    "Helm timed out on a fault from before the release; run in that cluster: {command}"
                ));
            }
            Some(_) => block = None,
        }
        let since = self.block.take().map_or_else(Instant::now, |(_, since)| since);
        if !is_worse && !footprint.has_unready_object {
            self.block = block.map(|text| (text, since));
        }
        Ok(())
    }
}

async fn read_baselines(
    applier: &Applier,
    assignment: &Assignment,
    footprint: &Footprint,
) -> Result<Vec<WorkloadBaseline>, Error> {
    let mut baselines = Vec::new();
    for set in read_pod_sets(applier, footprint).await? {
        let pods = list_pods(&applier.client, &set).await?;
        let earlier = set.find_baseline(assignment.baselines());
        baselines.extend(baseline::record(&earlier, set.desired(), &pods, now().0.as_second()));
    }
    baselines.truncate(WorkloadRecords::MAX_BASELINES);
    Ok(baselines)
}
