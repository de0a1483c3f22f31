//! Decides when to list the pods of an assignment. Adds their baselines, progress, crashes and templates to its
//! assessment (rules 25, 28, 85 and 86).

mod builds;
mod holds;
mod rollback;
mod templates;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crds::{
    ContainerBuild, DeadlineState, ImageBuild, ImageBuilds, Intent, PodState, ReportOutcome, WorkloadBaseline,
    WorkloadRecords,
};
use parking_lot::Mutex;

use self::holds::{Holds, PodFindings};
use self::templates::Templates;
use crate::apply::Applier;
use crate::apply::state_machine::{Assessment, Failure};
use crate::cluster::assignment::{Assignment, truncate_message};
use crate::cluster::{Error, watch_scopes};
use crate::common::clock::now;
use crate::common::logging::with_causes;
use crate::health::baseline::{self, ExcusedPods};
use crate::health::builds::pulled::{self, BeforeUpdate};
use crate::health::crashes::Crashes;
use crate::health::evidence::FailedPod;
use crate::health::footprint::{Footprint, PodSet};
use crate::health::gitops::Visibility;
use crate::health::pods::{has_new_outdated_pods, has_rejected_pods, list_pods, list_pods_and_ignored, read_pod_sets};
use crate::health::progress::{PodCounts, keeps_capacity};
use crate::health::{self, outage};

/// The shortest time between two lists, and the delay of an extra one within the default `minReadySeconds`.
pub const MIN_LIST_INTERVAL: Duration = Duration::from_secs(3);
/// The time between lists once a member has been healthy for [`SETTLED_SECONDS`] and no container has just crashed.
const SETTLED_LIST_INTERVAL: Duration = Duration::from_mins(1);
const SETTLED_SECONDS: i64 = 1800;
/// The wait is at least this many times as long as the last list took, because a `DaemonSet` can have thousands of pods.
const LIST_COST_FACTOR: u32 = 10;
/// The longest such wait during an update. Helm can undo an upgrade, and one slow list must not hide its pods.
const MAX_UPDATE_LIST_WAIT: Duration = Duration::from_secs(10);

/// What the pods of each assignment have shown, by rollout. Bounded by the number of assignments.
#[derive(Debug, Default)]
pub struct PodTracker(Mutex<BTreeMap<String, TrackedRun>>);

#[derive(Clone, Debug)]
struct TrackedRun {
    uid: String,
    run: i64,
    intent: Intent,
    crashes: Crashes,
    failed_pod: Option<Box<FailedPod>>,
    /// The restarts that do not count against the revision.
    excused: Option<String>,
    /// A workload that has lost all its ready pods to the update.
    outage: Option<String>,
    holds: Holds,
    templates: Templates,
    /// When the update started, in Unix seconds.
    started_at: i64,
    /// The builds that the update has pulled.
    pulled: ImageBuilds,
    next_list_at: Instant,
    next_build_check_at: Instant,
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
        let started_at = logged_at.unwrap_or_else(|| now().0.as_second());
        let tracked = TrackedRun {
            uid: rollout.uid.clone(),
            run: rollout.run,
            intent,
            crashes: Crashes::new(started_at),
            failed_pod: None,
            excused: None,
            outage: None,
            holds: Holds::new(assignment, Instant::now()),
            templates: Templates::new(assignment),
            started_at,
            pulled: ImageBuilds::default(),
            next_list_at: Instant::now(),
            next_build_check_at: Instant::now(),
        };
        runs.insert(rollout.name.clone(), tracked);
    }

    /// Forgets the crashes of a rollout.
    pub fn forget(&self, rollout: &str) {
        self.0.lock().remove(rollout);
    }

    /// Adds what the pods show to an assessment. Returns true if that has changed the desired state.
    ///
    /// # Errors
    ///
    /// Fails if a failing API server keeps an observation from having its baselines, or if the workloads that
    /// confirm an update or a rollback cannot be read.
    pub async fn assess(
        &self,
        applier: &Applier,
        assignment: &Assignment,
        footprint: &Footprint,
        assessment: &mut Assessment,
    ) -> Result<bool, Error> {
        let rollout = &assignment.spec.rollout.name;
        let Some(mut tracked) = self.0.lock().get(rollout).cloned() else { return Ok(false) };
        await_managed_workloads(applier, assignment, footprint, assessment).await?;
        // The last pod is progress too, because the hub's deadline includes `minReadySeconds`.
        let outcomes = [Some(assessment.outcome), assignment.reported_outcome()];
        if outcomes.contains(&Some(ReportOutcome::Progressing)) && tracked.intent != Intent::Observe {
            add_progress(applier, assignment, footprint, assessment).await;
        }
        match (tracked.intent, assessment.outcome) {
            (Intent::Observe, ReportOutcome::Observed) => {
                if let Err(error) = tracked.add_baselines(applier, assignment, footprint, assessment).await {
                    reject_unreadable(error, assessment)?;
                }
            }
            (Intent::Apply, ReportOutcome::Progressing | ReportOutcome::Healthy) => {
                tracked.templates.record_outcome(assignment, assessment.outcome);
                tracked.add_crashes(applier, assignment, footprint, assessment).await;
                if let Some(observed) = &mut assessment.workload {
                    observed.revision_pods = tracked.templates.to_report();
                    observed.builds = tracked.pulled.clone();
                }
                tracked.add_outage(assignment, assessment);
                tracked.add_evidence(applier, footprint, assessment).await;
                tracked.add_excused(footprint, assessment);
                tracked.holds.assess_update(assignment, footprint, &tracked.crashes, assessment, Instant::now());
            }
            (Intent::Rollback, ReportOutcome::Progressing | ReportOutcome::UpdateBlocked | ReportOutcome::Healthy) => {
                let may_be_excused = assignment.baselines().iter().any(WorkloadBaseline::has_faults)
                    || footprint.has_managed_workloads();
                if may_be_excused
                    && assessment.outcome != ReportOutcome::Healthy
                    && tracked.next_list_at <= Instant::now()
                {
                    tracked.list_pods(applier, assignment, footprint).await;
                }
                let old_fault = tracked.holds.find_block(footprint, assessment, Instant::now());
                rollback::verify(&applier.client, assignment, footprint, old_fault, assessment).await?;
            }
            _ => {}
        }
        let has_new_pin = Box::pin(tracked.add_builds(applier, assignment, footprint, assessment)).await?;
        self.0.lock().entry(rollout.clone()).and_modify(|entry| *entry = tracked);
        Ok(has_new_pin)
    }
}

/// Keeps a member from being updated while the API server refuses to list its pods. Returns any other error for a retry.
fn reject_unreadable(error: Error, assessment: &mut Assessment) -> Result<(), Error> {
    let Some(reason) = error.rejection() else { return Err(error) };
    assessment.outcome = ReportOutcome::Rejected;
    assessment.cause = None;
    assessment.message = format!(
        "the agent cannot record which builds the pods run, so it could not confirm a rollback: {reason}; restore the agent's role from the member chart"
    );
    Ok(())
}

/// Keeps a member from becoming healthy while workloads behind a ready object are updating. By default, a Kustomization is
/// ready as soon as it has applied its manifests.
async fn await_managed_workloads(
    applier: &Applier,
    assignment: &Assignment,
    footprint: &Footprint,
    assessment: &mut Assessment,
) -> Result<(), Error> {
    if assignment.is_confirmed() || assessment.outcome != ReportOutcome::Healthy || !footprint.has_managed_workloads() {
        return Ok(());
    }
    let Some(set) = find_lagging(applier, assignment, footprint).await? else { return Ok(()) };
    let cause = format!("the pods of {set} are not updated and available yet");
    assessment.outcome = ReportOutcome::Progressing;
    assessment.starts_rollback = assignment.is_overdue;
    assessment.message = format!("{}; {cause}", assessment.message);
    assessment.cause = Some(cause);
    if let Some(observed) = &mut assessment.workload {
        observed.healthy = false;
        observed.ready = (observed.ready - 1).max(0);
        observed.available = observed.ready;
    }
    Ok(())
}

/// Returns a workload of Argo CD or Flux that is less complete than before the update.
async fn find_lagging(
    applier: &Applier,
    assignment: &Assignment,
    footprint: &Footprint,
) -> Result<Option<PodSet>, Error> {
    for set in read_pod_sets(&applier.client, footprint).await? {
        // The payload's own workloads have their own health checks.
        if footprint.pod_sets.contains(&set) {
            continue;
        }
        let before = set.find_baseline(assignment.baselines());
        let is_added = assignment.effective_intent() == Intent::Apply && !assignment.baselines().contains(&before);
        let is_down = set.counts.as_ref().is_some_and(|counts| counts.desired > 0 && counts.available == 0);
        let is_lagging = if is_down {
            before.was_serving || is_added
        } else if assignment.effective_intent() == Intent::Apply {
            set.is_rolling && has_new_outdated_pods(&applier.client, &set, &before).await?
        } else {
            set.is_rolling && has_rejected_pods(&applier.client, &set, &before).await?
        };
        if is_lagging || set.is_status_stale {
            return Ok(Some(set));
        }
    }
    Ok(None)
}

/// Records whether a workload has come further than before, or more objects are ready.
async fn add_progress(applier: &Applier, assignment: &Assignment, footprint: &Footprint, assessment: &mut Assessment) {
    let sets = read_pod_sets(&applier.client, footprint).await.unwrap_or_else(|_| footprint.pod_sets.clone());
    let mut all: Vec<PodCounts> = sets.into_iter().filter_map(|set| set.counts).collect();
    if let Some(observed) = assessment.workload.as_mut().filter(|_| assessment.outcome == ReportOutcome::Progressing) {
        // Argo CD does not say how many pods are available in another cluster.
        observed.keeps_capacity = footprint.remote_counts.is_empty() && keeps_capacity(&all);
    }
    all.extend_from_slice(&footprint.remote_counts);
    if assignment.spec.manifests.is_some()
        && let Some(objects) = assessment.workload.as_ref().filter(|objects| objects.updated > 0)
    {
        let desired = objects.desired;
        let updated = objects.updated;
        // An object that is not applied yet may be ready in its previous state.
        let available = if updated == desired { objects.available } else { 0 };
        all.push(PodCounts { template: "objects".to_owned(), desired, total: desired, updated, available });
    }
    for counts in all {
        let updates = &mut assessment.records_mut(assignment).updates;
        assessment.has_progressed |= counts.record(assignment.effective_intent(), updates);
    }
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
        let mut records = assessment.records_mut(assignment).clone();
        records.updates.clear();
        let is_due = assignment.reported_outcome() != Some(assessment.outcome)
            || assessment.workload.as_ref().map(|observed| observed.available)
                != assignment.status.as_ref().and_then(|status| Some(status.workload.as_ref()?.available))
            || self.next_list_at <= Instant::now();
        if is_due && assignment.records_baselines() {
            (records.baselines, records.builds) = read_baselines(applier, assignment, footprint).await?;
            self.next_list_at = Instant::now() + SETTLED_LIST_INTERVAL;
        } else if assignment.records_baselines() && footprint.has_workloads() {
            watch_scopes::recheck_at(self.next_list_at);
        } else if assignment.reported_outcome() != Some(assessment.outcome) {
            builds::record_missing(&applier.client, footprint, &mut records.builds).await?;
        }
        if assignment.records_baselines() {
            let mut syncs = footprint.pending_syncs.iter();
            let stuck = syncs.clone().filter_map(|sync| Some((sync.object.clone(), sync.stuck_at.clone()?)));
            records.stuck_syncs = stuck.take(WorkloadRecords::MAX_BASELINES).collect();
            records.active_consumers =
                footprint.active_consumers.iter().take(WorkloadRecords::MAX_CONSUMERS).cloned().collect();
            records.had_hidden_fault = syncs.any(|sync| sync.has_lasting_fault && sync.visibility != Visibility::Pods);
        }
        if let Some(observed) = &mut assessment.workload {
            observed.builds = health::builds::summarize(&records.builds);
        }
        assessment.workload_records = Some(records);
        Ok(())
    }

    /// Follows the builds of the pods through an update and its rollback. Returns true if an image has to be pinned.
    async fn add_builds(
        &mut self,
        applier: &Applier,
        assignment: &Assignment,
        footprint: &Footprint,
        assessment: &mut Assessment,
    ) -> Result<bool, Error> {
        if self.intent == Intent::Observe {
            return Ok(false);
        }
        builds::update_records(&applier.client, assignment, footprint, assessment).await?;
        builds::describe_pins(assignment, footprint, assessment);
        // The hub accepts an unhealthy rollback if the previous state was unhealthy too.
        let may_be_done = assessment.workload.as_ref().is_some_and(|observed| observed.healthy)
            || assignment.spec.previous.as_ref().is_some_and(|previous| !previous.healthy);
        let started = Instant::now();
        let is_due = may_be_done || self.next_build_check_at <= started;
        let Some(check) = builds::find_check(assignment, assessment).filter(|_| is_due) else { return Ok(false) };
        let has_new_pin = builds::verify(&applier.client, assignment, check, footprint, assessment).await?;
        self.next_build_check_at = started + started.elapsed() * LIST_COST_FACTOR;
        Ok(has_new_pin)
    }

    /// Names the faults that a healthy member is excused for.
    fn add_excused(&self, footprint: &Footprint, assessment: &mut Assessment) {
        let Some(observed) = &mut assessment.workload else { return };
        let pods = footprint.pod_sets.iter().filter_map(|set| Some(format!("{set}: {}", set.excused.as_ref()?)));
        let excused: BTreeSet<String> = pods.chain(self.excused.clone()).chain(observed.excused.take()).collect();
        if assessment.outcome == ReportOutcome::Healthy && !excused.is_empty() {
            let text = truncate_message(&Vec::from_iter(excused).join("; "));
            assessment.message = format!("{}; {text}", assessment.message);
            observed.excused = Some(text);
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
        } else if footprint.has_workloads() {
            watch_scopes::recheck_at(self.next_list_at);
        }
        let now = now().0.as_second();
        let crash = self.crashes.describe_recent(now);
        observed.recent_crash = crash.clone().map(Box::new);
        observed.pod_state = self.crashes.refine_state(observed.pod_state, now);
        if let (None, Some(deleted)) = (&crash, &self.crashes.deleted) {
            let cause = assessment.cause.as_ref().unwrap_or(&assessment.message);
            assessment.cause = Some(format!("{cause}; deleted {deleted}"));
        }
        if observed.pod_state == Some(PodState::CrashLooping)
            && let Some(crash) = crash
        {
            observed.healthy = false;
            assessment.outcome = ReportOutcome::Progressing;
            assessment.message.clone_from(&crash.message);
            assessment.cause = Some(crash.message);
        }
    }

    /// Fails a member with an outage before its deadline.
    fn add_outage(&self, assignment: &Assignment, assessment: &mut Assessment) {
        let Some(workload) = &self.outage else { return };
        if assessment.outcome != ReportOutcome::Progressing || assessment.failure.is_some() {
            return;
        }
        let cause = assessment.cause.as_ref().unwrap_or(&assessment.message);
        assessment.cause = Some(format!("no pod of {workload} is ready: {cause}"));
        assessment.failure = Some(Failure::Outage);
        // Once the member has been healthy, only the hub knows whether the revision can still be blamed.
        assessment.starts_rollback |= assignment.rolls_back_on_deadline()
            && assignment.deadline().is_some_and(|deadline| deadline.state == DeadlineState::Running);
    }

    /// Adds the evidence of a failed pod, unless a hook has supplied its own.
    async fn add_evidence(&self, applier: &Applier, footprint: &Footprint, assessment: &mut Assessment) {
        if assessment.cause.is_none() {
            return;
        }
        for pod in [&footprint.failed_pod, &self.failed_pod] {
            if assessment.evidence.is_none() {
                assessment.evidence = applier.inspector.cause_finder.collect_evidence(pod.as_deref()).await;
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
        // A gate that selects pods by their templates misses those of a restart until they are listed.
        let may_add_template = !footprint.is_steady() && !self.templates.to_report().is_empty();
        let is_settled = healthy_at.is_some_and(|at| at.as_second() + SETTLED_SECONDS < now)
            && !may_add_template
            && self.crashes.describe_recent(now).is_none();
        let interval = if is_settled { SETTLED_LIST_INTERVAL } else { MIN_LIST_INTERVAL };
        self.next_list_at = started + interval.max(started.elapsed() * LIST_COST_FACTOR);
        let is_updating = healthy_at.is_none() && assignment.deadline().is_none_or(|deadline| deadline.until.is_some());
        if is_updating && footprint.has_managed_workloads() {
            self.next_list_at = self.next_list_at.min(Instant::now() + MAX_UPDATE_LIST_WAIT);
        }
    }

    async fn observe_pods(
        &mut self,
        applier: &Applier,
        assignment: &Assignment,
        footprint: &Footprint,
    ) -> Result<(), Error> {
        let now = now().0.as_second();
        let mut workloads = Vec::new();
        let mut findings = PodFindings::default();
        let mut pulled = Vec::new();
        let mut judges_old_pods = assignment.healthy_at().is_some();
        self.outage = None;
        let sets = read_pod_sets(&applier.client, footprint).await?;
        let had_other_images = pulled::changes_images(assignment.builds(), &sets);
        for set in sets {
            let (mut pods, ignored) = list_pods_and_ignored(&applier.client, &set).await?;
            self.templates.record_pods(&set, &pods);
            let before = set.find_baseline(assignment.baselines());
            if !assignment.spec.accepted {
                let before = BeforeUpdate {
                    builds: assignment.builds(),
                    baseline: &before,
                    until: self.started_at,
                    had_other_images,
                };
                pulled.extend(pulled::list(before, &set, &pods));
            }
            let restarts = baseline::excuse_restarts(&before, &mut pods, now).map(|text| format!("{set}: {text}"));
            self.excused = restarts.clone().or(self.excused.take());
            baseline::mark_inconclusive_restarts(&before, &mut pods);
            if outage::is_down(&before, pods.iter().chain(&ignored), now) {
                self.outage = Some(set.to_string());
            }
            findings.is_updating |= set.counts.as_ref().is_some_and(|counts| counts.outdated() > before.outdated);
            match ExcusedPods::of(&before, set.desired(), &pods, now) {
                Some(_) if set.is_judged_by_agent || findings.old_fault.is_some() => {}
                Some(excused) if excused.are_recycling() => findings.old_fault = restarts,
                Some(excused) => findings.old_fault = excused.describe_block().or(set.node_fault),
                None => findings.is_worse = true,
            }
            // Among 20 old pods, the crashes of one canary pod would be routine.
            let (canary, others) = pods.into_iter().partition(|pod| set.canary_templates.contains(&pod.template));
            workloads.extend([canary, others]);
            judges_old_pods |= !set.canary_templates.is_empty();
        }
        self.pulled = ImageBuild::collect(pulled);
        self.crashes.observe(&workloads, judges_old_pods, now);
        self.failed_pod = self.crashes.find_failed_pod(&workloads, now);
        self.holds.record(findings, footprint, Instant::now());
        Ok(())
    }
}

async fn read_baselines(
    applier: &Applier,
    assignment: &Assignment,
    footprint: &Footprint,
) -> Result<(Vec<WorkloadBaseline>, Vec<ContainerBuild>), Error> {
    let mut baselines = Vec::new();
    let mut builds = Vec::new();
    for set in read_pod_sets(&applier.client, footprint).await? {
        let pods = list_pods(&applier.client, &set).await?;
        builds.extend(health::builds::record(assignment.builds(), builds::list_unusable(assignment), &set, &pods));
        let earlier = set.find_baseline(assignment.baselines());
        let mut baseline = baseline::record(&earlier, set.desired(), &pods, now().0.as_second());
        baseline.outdated = set.counts.as_ref().map_or(0, PodCounts::outdated);
        let templates: BTreeSet<String> =
            pods.into_iter().filter(|pod| !pod.is_leaving()).map(|pod| pod.template).collect();
        baseline.templates.extend(templates.into_iter().take(WorkloadBaseline::MAX_TEMPLATES));
        baselines.push(baseline);
    }
    baselines
        .sort_by_key(|one| !one.has_faults() && one.outdated == 0 && one.faulty == 0 && one.startup_exits.is_empty());
    baselines.truncate(WorkloadRecords::MAX_BASELINES);
    health::builds::truncate(&mut builds);
    Ok((baselines, builds))
}
