//! Reconciles one assignment: reads the live state, decides, applies, and reports.
//!
//! The [`Applier`] changes the cluster. This module reads the assignment, writes its status, and reports it to the hub.

pub mod bundles;
pub mod deadline;
pub mod pod_tracker;
mod prepare;
pub mod reported;
mod reuse;
pub mod slots;
pub mod status;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crds::{AGENT_MANAGER, Fence, Intent, ProblemReason, Report, ReportOutcome, RolloutAssignment};
use futures::FutureExt as _;
use kube::api::{DeleteParams, PostParams, Preconditions};
use kube::{Api, ResourceExt as _};
use parking_lot::Mutex;
use tracing::Instrument as _;

use self::bundles::BundleStore;
use self::deadline::Deadlines;
use self::pod_tracker::{MIN_LIST_INTERVAL, PodTracker};
use self::prepare::Heads;
use self::reported::ReportedRollouts;
use self::reuse::{AssignmentVersion, choose_reuse};
use self::slots::Slots;
use crate::apply::errors::Error;
use crate::apply::manifests::RolloutObjects;
use crate::apply::state_machine::{self, Assessment};
use crate::apply::{Applier, SyncResult};
use crate::cluster::assignment::{Assignment, BundledObjects, check_format};
use crate::cluster::assignment_cache::{AssignmentCache, is_active};
use crate::cluster::lease::LeaseWatch;
use crate::cluster::response_cache::{self, Key, ResponseCache, Reuse};
use crate::cluster::watch_scopes::{self, Coverage, WatchRegistry};
use crate::cluster::workload::Workload;
use crate::cluster::{self, call, limits, read_only};
use crate::common::clock::now;
use crate::common::logging::with_causes;
use crate::common::metrics::Metrics;
use crate::common::problems::Problems;
use crate::controller::queue::Requeue;
use crate::health::footprint::Footprint;
use crate::hub::outbox::Outbox;
use crate::hub::resync::Resync;

/// Maximum consecutive passes in one reconcile. The watch cache can lag behind the API server, in which case the pass
/// is repeated with the newer assignment.
const MAX_PASSES: u32 = 3;
/// How long a healthy observation of a large payload is not repeated. Each one dry-runs all objects, and a member can wait
/// for its turn for hours. The apply verifies that the objects are still as observed.
const OBSERVATION_TTL: Duration = Duration::from_mins(10);

/// The result of one reconcile pass.
enum PassResult {
    Done(Requeue),
    /// The pass must be repeated with quorum reads, for this assignment.
    Repeat(Box<RolloutAssignment>),
}

/// The live target of an assignment. It has a workload or objects, or neither if the live state is not needed.
#[derive(Default)]
struct LiveTarget {
    /// The workload, if it exists.
    workload: Option<Workload>,
    /// The objects of a manifest rollout.
    objects: RolloutObjects,
    /// True if the objects are too many or too large to be read often.
    is_large: bool,
}

/// Reconciles assignments against the member cluster.
pub struct Reconciler {
    /// Changes the member cluster.
    pub applier: Applier,
    /// The manifests of the assignments.
    pub bundles: BundleStore,
    /// Bounds the concurrent passes over large payloads.
    pub slots: Slots,
    /// The fence and time of the last healthy observation of each large payload.
    pub observations: Mutex<BTreeMap<String, (Fence, Instant)>>,
    /// API for the member's `RolloutAssignment` objects.
    pub assignments: Api<RolloutAssignment>,
    /// Watch cache of the local assignments.
    pub cache: Arc<AssignmentCache>,
    /// Queue of reports for the hub.
    pub outbox: Arc<Outbox>,
    /// Tracks whether this pod holds the Lease. Only the holder acts.
    pub lease_watch: LeaseWatch,
    /// Requests the full list of assignments from the hub.
    pub resync: Arc<Resync>,
    /// Rollouts whose current status has been reported to the hub since this pod acquired the Lease.
    pub reported_rollouts: ReportedRollouts,
    /// Running progress deadlines.
    pub deadlines: Deadlines,
    /// Follows the pods of the assignments.
    pub pod_tracker: PodTracker,
    /// The objects that each rollout depends on.
    pub watch_registry: Arc<WatchRegistry>,
    /// What the latest pass of each rollout has received.
    pub responses: ResponseCache,
    /// The errors that keep the hub from getting any report.
    pub problems: Arc<Problems>,
    /// The agent's metrics.
    pub metrics: Arc<Metrics>,
}

impl Reconciler {
    /// Reconciles the assignment of one rollout.
    pub async fn reconcile(&self, rollout: &str) -> Result<Requeue, Error> {
        let Some(cached) = self.cache.get(rollout) else {
            self.forget_rollout(rollout);
            return Ok(Requeue::Forget);
        };
        let assigned = &cached.spec.rollout;
        // Idle assignments are still reconciled, possibly for months. Keep those reconciles out of the trace.
        let span = if is_active(&cached) {
            telemetry::span("apply", &assigned.uid, assigned.run)
        } else {
            telemetry::log_span(&assigned.uid, assigned.run)
        };
        let result = self.reconcile_latest(rollout, &cached).instrument(span.clone()).await;
        if let Err(error) = &result {
            span.in_scope(|| tracing::warn!(rollout, error = with_causes(error), "reconcile failed; retrying"));
        }
        result
    }

    async fn reconcile_latest(&self, rollout: &str, cached: &RolloutAssignment) -> Result<Requeue, Error> {
        let started = Instant::now();
        let reuse = choose_reuse(cached, self.responses.peek(rollout, &Key::Assignment).as_ref());
        let mut result = self.reconcile_in_scope(rollout, cached, reuse).await;
        for _ in 1..MAX_PASSES {
            let Ok(PassResult::Repeat(newer)) = &result else { break };
            let newer = newer.clone();
            result = self.reconcile_in_scope(rollout, &newer, Reuse::Nothing).await;
        }
        let result = match result {
            Ok(PassResult::Done(requeue)) => Ok(requeue),
            Ok(PassResult::Repeat(_)) => Err(Error::AssignmentChanged(MAX_PASSES)),
            Err(error) => self.report_error(cached, error).await,
        };
        if matches!(result, Ok(Requeue::Forget)) {
            self.forget_rollout(rollout);
        }
        let result_label = result.as_ref().map_or_else(Error::as_str, |_| "ok");
        self.metrics.record_reconcile(cached.spec.intent.as_str(), result_label, started.elapsed());
        result
    }

    async fn reconcile_in_scope(
        &self,
        rollout: &str,
        cached: &RolloutAssignment,
        reuse: Reuse,
    ) -> Result<PassResult, Error> {
        // Each pass has its own scope, so that an error can still be reported after a pass has exceeded the limits.
        self.responses.scope(rollout, reuse, limits::hold_responses(self.reconcile_once(rollout, cached, reuse))).await
    }

    /// Reports a persistent reconcile error to the hub, which has no other way to learn why the member is stalled. The
    /// progress deadline keeps running and can expire.
    async fn report_error(&self, cached: &RolloutAssignment, error: Error) -> Result<Requeue, Error> {
        // A withdrawal has no status for this, and an unreadable assignment must not be written.
        if error.is_unreadable_record() {
            self.problems.fail(ProblemReason::RecordUnreadable, with_causes(&error));
        }
        let should_report =
            error.is_persistent() && cached.spec.intent != Intent::Withdraw && self.lease_watch.is_held();
        if !should_report {
            return Err(error);
        }
        let current = call("read the assignment", self.assignments.get_opt(&cached.name_any())).await;
        let Ok(Some(current)) = current else { return Err(error) };
        if is_outdated(cached, &current) || check_format(&current).is_err() {
            return Err(error);
        }
        let mut assignment = Assignment::from_object(&current);
        assignment.is_overdue = self.deadlines.has_expired(&assignment, Instant::now());
        let last_observed = assignment.status.as_ref().and_then(|status| status.workload.clone());
        let assessment = error.assess(&assignment, last_observed);
        let starts_rollback = assessment.starts_rollback;
        match self.report_status(&assignment, current, assessment).await {
            Ok(requeue) if starts_rollback => Ok(requeue),
            _ => Err(error),
        }
    }

    /// Records the result of a write to an assignment, unless it only lost a race.
    fn record_update<T>(&self, result: Result<T, cluster::Error>) -> Result<T, cluster::Error> {
        if !result.as_ref().is_err_and(|error| error.is_conflict() || error.is_not_found()) {
            self.problems.record(ProblemReason::AssignmentUpdateFailed, &result);
        }
        result
    }

    /// Drops the in-memory state of a rollout whose assignment no longer exists.
    pub fn forget_rollout(&self, rollout: &str) {
        self.reported_rollouts.remove(rollout);
        self.deadlines.forget(rollout);
        self.pod_tracker.forget(rollout);
        self.observations.lock().remove(rollout);
        self.applier.drift_repairs.forget(rollout);
        self.applier.changes.forget(rollout);
        self.watch_registry.forget(rollout);
        self.responses.forget(rollout);
    }

    /// Prepares and runs one reconcile pass.
    async fn reconcile_once(
        &self,
        rollout: &str,
        cached: &RolloutAssignment,
        reuse: Reuse,
    ) -> Result<PassResult, Error> {
        check_format(cached)?;
        // State is stored under the name in the spec, and forgotten under the object's name. If a user has edited the
        // former, a resync from the hub rewrites the assignment.
        if cached.spec.rollout.name != rollout {
            self.resync.request();
            return Ok(PassResult::Done(Requeue::Backoff));
        }
        let is_recent = |(fence, at): &(Fence, Instant)| *fence == cached.spec.fence && at.elapsed() < OBSERVATION_TTL;
        if !is_active(cached)
            && self.reported_rollouts.contains(rollout)
            && self.observations.lock().get(rollout).is_some_and(is_recent)
        {
            return Ok(PassResult::Done(Requeue::SlowResync));
        }
        let operation = "load the assignment";
        limits::hold_value(operation, cached).map_err(|source| cluster::Error::TooLarge { operation, source })?;
        let (heads, slot) = tokio::select! {
            biased;
            prepared = Box::pin(self.prepare(cached)) => prepared?,
            // A rollback must not wait for the download or the slot of the revision that it replaces.
            () = self.superseded(cached) => return Ok(PassResult::Done(Requeue::At(Instant::now()))),
        };
        // Without erasing the type, the proof that a reconcile is `Send` exceeds the compiler's recursion limit.
        let pass = self.watch_registry.track(rollout, self.run_pass(cached, heads).boxed());
        let pass = async {
            if reuse != Reuse::Reads {
                return pass.await;
            }
            let repeat = || Ok(PassResult::Repeat(Box::new(cached.clone())));
            match read_only::scope(pass).await {
                None => repeat(),
                // The status was written for an assignment that has changed or is gone.
                Some(Err(Error::Cluster(error))) if error.is_conflict() || error.is_not_found() => repeat(),
                Some(result) => result,
            }
        };
        let Some(slot) = slot else { return pass.await };
        slot.run(pass).await
    }

    /// Runs one reconcile pass.
    ///
    /// The order matters (rule 15): read the workload, read the assignment with a quorum read, check the assignment's
    /// fence, then check the Lease. If a newer assignment or Lease holder changes the workload after these checks, this
    /// pod's write fails on the workload's `resourceVersion`.
    async fn run_pass(&self, cached: &RolloutAssignment, heads: Heads) -> Result<PassResult, Error> {
        let read_at = Instant::now();
        let mut live = LiveTarget { is_large: heads.is_large(), ..LiveTarget::default() };
        let bundled = match &heads.bundle {
            Some(head) => self.bundles.load(head).await?,
            None => BundledObjects::default(),
        };
        match &cached.spec.workload {
            None if cached.spec.intent == Intent::Withdraw => {
                live.objects = self.applier.read_stored_state(heads.state).await?;
            }
            Some(_) if cached.spec.intent == Intent::Withdraw => {}
            // The agent may lack read permission for a workload that the policy does not let it change.
            Some(target) if self.applier.policy.check_images(target).is_err() => {}
            Some(target) => {
                live.workload = self.applier.read_workload(&Assignment::from_object(cached), target).await?;
            }
            None => {
                let mut assignment = Assignment::from_object(cached);
                assignment.bundled = Arc::clone(&bundled);
                live.objects = Box::pin(self.applier.read_objects(&assignment, heads.state)).await?;
            }
        }
        let Some(current) = self.read_assignment(cached).await? else {
            // An earlier reconcile may have deleted the assignment without receiving the response.
            if cached.spec.intent == Intent::Withdraw && self.lease_watch.is_held() {
                self.applier.delete_stored_state(&cached.spec, &live.objects).await;
            }
            return Ok(PassResult::Done(Requeue::Forget));
        };
        check_format(&current)?;
        self.cache.offer(&current);
        if is_outdated(cached, &current) {
            return Ok(PassResult::Repeat(Box::new(current)));
        }
        let mut assignment = Assignment::from_object(&current);
        // A workload that was read before the deadline may still have met it.
        assignment.is_overdue = self.deadlines.has_expired(&assignment, read_at);
        // Only quorum reads can show that an update has missed its deadline.
        if assignment.is_overdue && read_only::is_active() {
            return Ok(PassResult::Repeat(Box::new(current)));
        }
        // An update that has missed its deadline is rolled back in full, even if someone has undone it meanwhile.
        assignment.allows_undo &= !self.deadlines.has_expired(&assignment, Instant::now());
        assignment.bundled = bundled;
        assignment.finished_jobs = std::mem::take(&mut live.objects.finished_jobs);
        assignment.repairs_exhausted = self.applier.drift_repairs.are_exhausted(&assignment, Instant::now());
        if !assignment.is_intact {
            // A resync from the hub rewrites the assignment.
            self.resync.request();
        }
        Box::pin(self.sync(&assignment, current, live)).await.map(PassResult::Done)
    }

    /// Reads the assignment with a quorum read. A pass that can only write the status needs none, because that write has
    /// a precondition.
    async fn read_assignment(&self, cached: &RolloutAssignment) -> Result<Option<RolloutAssignment>, Error> {
        if read_only::is_active() && response_cache::recall::<AssignmentVersion>(&Key::Assignment).is_some() {
            return Ok(Some(cached.clone()));
        }
        let found = call("read the assignment", self.assignments.get_opt(&cached.name_any())).await;
        self.problems.record(ProblemReason::AssignmentReadFailed, &found);
        Ok(found?.inspect(|current| response_cache::remember(Key::Assignment, &AssignmentVersion::of(current))))
    }

    /// Withdraws the assignment, or runs its next step and reports the result.
    async fn sync(
        &self,
        assignment: &Assignment,
        current: RolloutAssignment,
        mut live: LiveTarget,
    ) -> Result<Requeue, Error> {
        self.pod_tracker.sync(assignment);
        // An object on the hub deploys to another cluster.
        let manifests = assignment.spec.manifests.as_ref().filter(|_| assignment.spec.on_behalf_of.is_none());
        let listed = manifests.into_iter().flat_map(|manifests| &manifests.workloads);
        let mut footprint = match assignment.spec.workload.as_ref().zip(live.workload.as_ref()) {
            Some((target, workload)) => Footprint::of_workload(&target.namespace, &target.name, workload),
            None => live.objects.footprint(assignment).with_listed(listed),
        };
        footprint.retain_readable(|target| self.applier.policy.check_images(target).is_ok());
        // Boxed to keep this future small: both syncs contain many API calls.
        let result = match (&assignment.spec.workload, assignment.spec.intent) {
            (Some(_), Intent::Withdraw) => return self.withdraw(assignment, current, &live.objects).await,
            (None, Intent::Withdraw) => {
                self.applier.check_fence(assignment).await?;
                self.applier.retain_stored_state(&assignment.spec, &mut live.objects).await?;
                self.bundles.delete(&assignment.spec.rollout.name).await?;
                let requeue = self.withdraw(assignment, current, &live.objects).await?;
                self.applier.delete_stored_state(&assignment.spec, &live.objects).await;
                return Ok(requeue);
            }
            (Some(target), _) => Box::pin(self.applier.sync_images(assignment, target, live.workload)).await?,
            (None, _) => Some(Box::pin(self.applier.sync_with_moves(assignment, live.objects)).await?),
        };
        let Some(SyncResult { mut assessment, rollback_checked, requeue_at, error }) = result else {
            return Ok(Requeue::Backoff);
        };
        let assignment = rollback_checked.as_deref().unwrap_or(assignment);
        let has_new_pin =
            Box::pin(self.pod_tracker.assess(&self.applier, assignment, &footprint, &mut assessment)).await?;
        let requeue_at = has_new_pin.then(Instant::now).or(requeue_at);
        if let Some(observed) = &mut assessment.workload {
            observed.lacks_readiness_probe = footprint.lacks_readiness_probe;
            observed.target_namespaces = footprint.target_namespaces();
        }
        let may_crash_unnoticed = footprint.lacks_readiness_probe
            && assessment.outcome == ReportOutcome::Healthy
            && assignment.healthy_at().is_none();
        let is_observed_healthy = assessment.outcome == ReportOutcome::Observed
            && assessment.workload.as_ref().is_some_and(|observed| observed.healthy);
        let is_idle =
            matches!(assessment.outcome, ReportOutcome::Observed | ReportOutcome::Healthy | ReportOutcome::Drifted);
        if assessment.outcome != ReportOutcome::Observed && assignment.reported_outcome() != Some(assessment.outcome) {
            // The reported outcome is itself an input of the next pass.
            watch_scopes::recheck_at(Instant::now() + MIN_LIST_INTERVAL);
        }
        let is_settled = is_settled(&assessment) && footprint.is_steady();
        let requeue = match self.report_status(assignment, current, assessment).await? {
            Requeue::Resync if may_crash_unnoticed => Requeue::At(Instant::now() + MIN_LIST_INTERVAL),
            Requeue::Resync if is_settled && let Coverage::Watched(until) = watch_scopes::coverage() => {
                Requeue::Settled(until)
            }
            Requeue::Resync if live.is_large && is_idle => Requeue::SlowResync,
            requeue => requeue,
        };
        if live.is_large && is_observed_healthy {
            self.observations
                .lock()
                .insert(assignment.spec.rollout.name.clone(), (assignment.spec.fence, Instant::now()));
        }
        error.map_or(Ok(requeue_at.map_or(requeue, Requeue::At)), Err)
    }

    /// Hands over the objects, deletes the assignment and reports the withdrawal.
    async fn withdraw(
        &self,
        assignment: &Assignment,
        current: RolloutAssignment,
        objects: &RolloutObjects,
    ) -> Result<Requeue, Error> {
        let cause = Box::pin(self.applier.hand_over_all(assignment, objects.state())).await?;
        self.applier.check_lease()?;
        let name = &assignment.spec.rollout.name;
        let parameters = DeleteParams::default().preconditions(Preconditions {
            uid: current.metadata.uid,
            resource_version: current.metadata.resource_version,
        });
        match self.record_update(call("delete the assignment", self.assignments.delete(name, &parameters)).await) {
            Ok(_) => {}
            Err(error) if error.is_not_found() => {}
            Err(error) if error.is_conflict() => return Err(error.into()),
            Err(error) => {
                // The delete may have succeeded anyway. Without a resync, the hub would never find out.
                self.resync.request();
                return Err(error.into());
            }
        }
        tracing::info!(rollout = name, fence = %assignment.spec.fence, handover_error = cause, "assignment withdrawn");
        let assessment = state_machine::build_assessment(
            assignment,
            None,
            ReportOutcome::Withdrawn,
            "assignment withdrawn".to_owned(),
        );
        if let Some(status) = self.next_status(assignment, Assessment { cause, ..assessment }) {
            self.outbox.put(Report::new(&assignment.spec, status));
        }
        Ok(Requeue::Forget)
    }

    /// Returns the next status with the unsaved writes in its change log, or `None` if the status is unchanged.
    fn next_status(&self, assignment: &Assignment, assessment: Assessment) -> Option<crds::RolloutAssignmentStatus> {
        let mut assignment = Cow::Borrowed(assignment);
        if let Some(log) = self.applier.changes.get(&assignment) {
            assignment.to_mut().unsaved_changes = Some(log);
        }
        status::next_status(&assignment, assessment, now())
    }

    /// Writes the status if it changed, then reports it to the hub.
    async fn report_status(
        &self,
        assignment: &Assignment,
        mut current: RolloutAssignment,
        assessment: Assessment,
    ) -> Result<Requeue, Error> {
        let starts_rollback = assessment.starts_rollback;
        let Some(status) = self.next_status(assignment, assessment) else {
            return self.resend_status(assignment);
        };
        self.applier.check_lease()?;
        let name = assignment.spec.rollout.name.clone();
        // If the response is lost, the status may be written but never reported.
        self.reported_rollouts.remove(&name);
        current.status = Some(status.clone());
        let parameters = PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() };
        // The `resourceVersion` precondition ensures that a sequence number is never reused.
        let write = call("write the status", self.assignments.replace_status(&name, &parameters, &current));
        let written = self.record_update(read_only::exempt(write).await)?;
        self.cache.offer(&written);
        response_cache::remember(Key::Assignment, &AssignmentVersion::of(&written));
        self.applier.changes.forget(&name);
        if assignment.reported_outcome() != Some(status.outcome) {
            let outcome = status.outcome.as_str();
            let status_message = &status.message;
            tracing::info!(rollout = name, fence = %assignment.spec.fence, outcome, status_message, "reported new outcome");
        }
        let deadline_at = self.deadlines.expiry(assignment, &status);
        self.outbox.put(Report::new(&assignment.spec, status));
        self.reported_rollouts.insert(&name);
        if starts_rollback {
            tracing::warn!(rollout = name, fence = %assignment.spec.fence, "update failed; rolling back");
            return Ok(Requeue::At(Instant::now()));
        }
        Ok(deadline_at.map_or(Requeue::Resync, Requeue::At))
    }

    /// Resends the current status once after this pod has acquired the Lease.
    ///
    /// A previous holder may have written the status and crashed before reporting it. Duplicates are harmless because
    /// the hub tracks the sequence number.
    fn resend_status(&self, assignment: &Assignment) -> Result<Requeue, Error> {
        let name = &assignment.spec.rollout.name;
        if !self.reported_rollouts.contains(name)
            && let Some(status) = assignment.status.clone()
        {
            self.applier.check_lease()?;
            self.outbox.put(Report::new(&assignment.spec, status));
            self.reported_rollouts.insert(name);
        }
        let deadline_at = assignment.status.as_ref().and_then(|status| self.deadlines.expiry(assignment, status));
        Ok(deadline_at.map_or(Requeue::Resync, Requeue::At))
    }
}

/// Returns true if an assessment does not expire. A crash is forgotten after a time, and a pod canary has timers.
fn is_settled(assessment: &Assessment) -> bool {
    use ReportOutcome::{Drifted, Healthy, Observed, Reverted, WorkloadMissing};
    let mut observed = assessment.workload.iter();
    matches!(assessment.outcome, Observed | Healthy | Drifted | Reverted | WorkloadMissing)
        && observed.all(|one| one.recent_crash.is_none() && one.pod_state.is_none() && one.canaries.is_empty())
}

/// Returns true if the assignment's spec has changed since it was cached.
///
/// The spec can change under the same fence, for example when its objects or its target are rewritten. The live state
/// that was read for the old spec is then invalid.
fn is_outdated(cached: &RolloutAssignment, current: &RolloutAssignment) -> bool {
    current.spec != cached.spec
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::assignment::fixtures::assignment;

    #[test]
    fn rule_15_rewritten_assignment_is_outdated_even_under_same_fence() {
        let cached = assignment(5);
        let mut rewritten = assignment(5);
        rewritten.spec.deadline_seconds += 1;
        let mut with_status = cached.clone();
        with_status.metadata.resource_version = Some("42".to_owned());
        with_status.status = Some(crds::RolloutAssignmentStatus::default());
        let all = [assignment(6), rewritten, with_status];
        assert_eq!(all.map(|current| is_outdated(&cached, &current)), [true, true, false]);
    }
}
