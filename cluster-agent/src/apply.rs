//! Changes the member cluster to match an assignment, by setting [`images`] or by applying [`manifests`].
//!
//! The [`Applier`] reads the live state, runs the [`state_machine`] on it, and makes the change. It returns an
//! [`Assessment`] (the outcome and message) for the agent's controller to report. It never writes the assignment or
//! contacts the hub.
//!
//! Every assignment carries a fence ([`crds::Fence`]), a fencing token that orders the assignments for one target.

mod application;
pub(crate) mod argo_rollouts;
mod assess;
pub mod change_log;
pub mod contention;
mod deletion;
pub mod desired;
pub mod diff;
pub mod drift_events;
mod dry_run;
mod enforce;
pub mod errors;
pub(crate) mod gitops_settings;
mod helm_release;
pub mod images;
pub mod manifests;
pub(crate) mod ownership;
pub mod plan;
pub(crate) mod pod_canary;
pub mod policy;
mod prune;
pub mod snapshot;
pub mod state_machine;

use std::sync::Arc;
use std::time::Instant;

use crds::{Intent, ObjectRef, ReportOutcome, WorkloadObservation};
use kube::Client;

use self::change_log::UnsavedChanges;
use self::contention::DriftRepairs;
use self::desired::DesiredObjects;
use self::diff::ManifestDiff;
use self::drift_events::DriftEvents;
use self::dry_run::DryRunResults;
use self::errors::{Error, Rejection, SyncError};
use self::manifests::hooks::running::SparedHook;
use self::plan::selectors::Transition;
use self::policy::Policy;
use self::snapshot::ConfigRestarts;
use self::snapshot::config_map::{self, StateStore, StoredState};
use self::state_machine::{Assessment, Failure, LiveState as _};
use crate::cluster;
use crate::cluster::assignment::{Assignment, Target};
use crate::cluster::assignment_cache::AssignmentCache;
use crate::cluster::discovery::DiscoveryCache;
use crate::cluster::lease::LeaseWatch;
use crate::cluster::permissions::PermissionCache;
use crate::common::metrics::Metrics;
use crate::health::disruption::PodClassifier;
use crate::health::inspector::Inspector;
use crate::health::live_objects::LiveObjects;
use crate::hub::accept::fences::FenceStore;
use crate::hub::resync::Resync;

/// Maximum number of concurrent reads or dry runs.
const MAX_CONCURRENCY: usize = 8;
/// Exclusive upper bound on write attempts for an object that conflicts only because of status updates.
const ATTEMPT_LIMIT: u32 = 4;

/// Applies assignments to the member cluster.
pub struct Applier {
    /// Client for the member's API server.
    pub client: Client,
    /// Assesses the health of live workloads and objects.
    pub inspector: Inspector,
    /// Watch cache of the local assignments, to detect objects that other rollouts use.
    pub cache: Arc<AssignmentCache>,
    /// The highest assignment fence observed per target. Assignments with a lower fence are not acted on.
    pub fences: FenceStore,
    /// Tracks whether this pod holds the Lease. Only the holder acts.
    pub lease_watch: LeaseWatch,
    /// Requests the full list of assignments when a local one turns out to be stale.
    pub resync: Arc<Resync>,
    /// Recent drift repairs, counted to detect another field manager that keeps reverting them.
    pub drift_repairs: DriftRepairs,
    /// Writes an Event on each repaired workload.
    pub drift_events: DriftEvents,
    /// The writes that the next status must log.
    pub changes: UnsavedChanges,
    /// Persistent state of manifest rollouts.
    pub state_store: StateStore,
    /// API discovery cache. Use `find_allowed_kind` for a rollout's objects.
    pub kinds: DiscoveryCache,
    /// Cache of the agent's RBAC permissions to create objects.
    pub permissions: PermissionCache,
    /// Policy that limits what rollouts may change.
    pub policy: Policy,
    /// The agent's metrics.
    pub metrics: Arc<Metrics>,
}

/// The result of syncing an assignment: what to report, and when to reconcile again.
#[derive(Debug)]
pub struct SyncResult {
    /// The assessment to report.
    pub assessment: Assessment,
    /// The assignment with the result of the rollback dry run, if one ran.
    pub rollback_checked: Option<Box<Assignment>>,
    /// The time at which to reconcile again, if no watch event will trigger it.
    pub requeue_at: Option<Instant>,
    /// The error with which the reconcile fails once the assessment is reported, so that it is retried with backoff.
    pub error: Option<Error>,
}

impl From<Assessment> for SyncResult {
    fn from(assessment: Assessment) -> Self {
        Self { assessment, rollback_checked: None, requeue_at: None, error: None }
    }
}

impl Applier {
    /// Checks that no fence higher than the assignment's has been observed.
    ///
    /// Two rollouts can briefly have assignments for the same object, and a paused pod can write a stale assignment.
    /// Only the highest fence may act. If the stored fences are lost while the hub is unreachable, the agent continues
    /// with the last known state.
    pub(crate) async fn check_fence(&self, assignment: &Assignment) -> Result<(), Error> {
        let marks = cluster::limits::hold_responses(self.fences.read()).await?.marks.unwrap_or_default();
        let mark = marks.get(&Target::from(&assignment.spec)).filter(|mark| mark.fence > assignment.spec.fence);
        let Some(mark) = mark else { return Ok(()) };
        if mark.rollout == assignment.spec.rollout.name {
            self.resync.request();
        }
        Err(Error::Superseded(mark.fence))
    }

    /// Returns a classifier for the pods if the member was healthy at the assigned revision and no longer is.
    fn pod_classifier(&self, assignment: &Assignment, assessment: &Assessment) -> Option<PodClassifier<'_>> {
        let is_unhealthy =
            assessment.outcome == ReportOutcome::Progressing && assignment.effective_intent() == Intent::Apply;
        if !is_unhealthy {
            return None;
        }
        Some(PodClassifier { client: &self.client, healthy_at: assignment.healthy_at()? })
    }

    /// Checks that this pod holds the Lease.
    pub(crate) fn check_lease(&self) -> Result<(), Error> {
        if self.lease_watch.is_held() { Ok(()) } else { Err(Error::LeaseNotHeld) }
    }

    /// Awaits a write, canceling it if the Lease is lost. A write can take longer than the gap between Lease expiry and
    /// the next holder's first reconcile.
    fn with_lease<T>(
        &self,
        change: impl Future<Output = Result<T, cluster::Error>>,
    ) -> impl Future<Output = Result<T, Error>> {
        // Boxed to keep the reconcile future small.
        let change = cluster::request_gate::skip(Box::pin(change));
        async move { self.lease_watch.while_held(change).await.ok_or(Error::LeaseNotHeld)?.map_err(Error::from) }
    }

    /// Writes the stored state of the rollout.
    async fn save_state(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        self.save_stored(&mut ctx.stored).await
    }

    /// Saves the state, unless the assignment has been replaced or the Lease is lost.
    async fn save_if_current(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        self.check_fence(ctx.assignment).await?;
        self.check_lease()?;
        self.save_state(ctx).await
    }

    async fn save_stored(&self, stored: &mut StoredState) -> Result<(), SyncError> {
        match cluster::limits::hold_responses(self.state_store.write(stored)).await {
            Ok(()) => Ok(()),
            Err(error @ config_map::Error::TooLarge) => {
                Err(SyncError::Rejected(Rejection::Preflight(error.to_string())))
            }
            Err(config_map::Error::Cluster(error)) => Err(error.into()),
        }
    }

    /// Records a rejection that needs user action, and returns the result that reports it.
    fn reject(
        &self,
        assignment: &Assignment,
        workload: Option<WorkloadObservation>,
        rejection: &Rejection,
    ) -> SyncResult {
        self.metrics.record_apply("rejected");
        let message = rejection.to_string();
        let assessment = Assessment {
            failure: matches!(rejection, Rejection::SnapshotLost { .. }).then_some(Failure::SnapshotLost),
            ..state_machine::build_assessment(assignment, workload, ReportOutcome::Rejected, message.clone())
        };
        SyncResult { error: Some(Error::Rejected(message)), ..assessment.into() }
    }
}

/// An unreadable object and its read error.
type UnreadableObject = (ObjectRef, cluster::Error);

/// The working data of one manifest sync, once the desired state is known.
struct SyncContext<'a> {
    assignment: &'a Assignment,
    manager: String,
    desired: DesiredObjects,
    stored: StoredState,
    live_objects: LiveObjects,
    /// Objects that cannot be read until their kind is available again.
    unreadable_objects: Vec<UnreadableObject>,
    dry_runs: DryRunResults,
    /// The restarts of the desired state. They are stored when its change begins.
    config: ConfigRestarts,
    /// The parts of the change that wait for pods.
    transition: Transition,
    /// The running hook for which a rollback leaves objects.
    spared_hook: Option<SparedHook>,
    /// True if this sync has seen a hook succeed, which is progress.
    has_finished_hook: bool,
    /// The failed pod of the hook that this sync checked last.
    hook_evidence: Option<Box<crds::PodEvidence>>,
    /// The assignment with the result of the rollback dry run, if one ran.
    rollback_checked: Option<Box<Assignment>>,
}

impl SyncContext<'_> {
    /// Returns true if part of this change was applied and the rest is waiting for it.
    fn is_partially_applied(&self) -> bool {
        // Repairing drift in a fully applied change does not count as a partial apply.
        let is_first_apply = self.assignment.applied_hash() != Some(&self.desired.hash);
        is_first_apply
            && !self.desired.is_rollback
            && self.stored.state.partially_applied_at.is_some()
            && self.diff().has_started_apply()
    }

    fn diff(&self) -> ManifestDiff<'_> {
        ManifestDiff {
            assignment: self.assignment,
            desired: &self.desired,
            state: &self.stored.state,
            live_objects: &self.live_objects,
            predicted: &self.dry_runs.predicted,
            manager: &self.manager,
        }
    }
}
