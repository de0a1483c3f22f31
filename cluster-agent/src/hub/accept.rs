//! Accepts assignments from the webhook and the stream, and stores them in the member.
//!
//! A [`Fence`] is the fencing token that orders assignments, and a mark ([`HighWaterMarks`]) is the highest fence seen
//! for a target. The mark is stored first. The assignment is then written only if it has not changed since it was read.
//! As a result, the highest fence wins regardless of crashes and delivery order. Both writes have preconditions, so the
//! first attempt can start from what this process has last seen.

pub mod fences;
pub mod high_water_marks;
pub mod webhook;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crds::{
    AGENT_MANAGER, Binding, Fence, Intent, Report, ReportOutcome, RolloutAssignment, RolloutAssignmentSpec,
    RolloutAssignmentStatus,
};
use futures::future::join_all;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use tokio::sync::Mutex;
use tracing::Instrument as _;

use self::fences::{FenceStore, StoredMarks};
use self::high_water_marks::{FenceCheck, HighWaterMarks};
use crate::cluster::assignment::{Assignment, Target, apply_body, check_format, truncate_message};
use crate::cluster::assignment_cache::AssignmentCache;
use crate::cluster::id::ClusterId;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::{self, call, limits};
use crate::common::backoff;
use crate::common::logging::with_causes;
use crate::common::metrics::Metrics;

/// The maximum number of attempts to write the marks. Writes conflict when the hub posts to several pods, and one of
/// them succeeds in each attempt.
const MAX_ATTEMPTS: usize = 6;
/// The minimum and maximum delay between attempts.
const RETRY_DELAY: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(200));

/// The channel through which an assignment arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The assignment was posted to the webhook.
    Webhook,
    /// The assignment arrived on the stream before the first `Synced`, as part of a complete, linearizable list.
    List,
    /// The assignment arrived on the stream after the initial list.
    Stream,
}

impl Source {
    /// Returns the metric label value.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::List => "list",
            Self::Stream => "stream",
        }
    }
}

/// The result of accepting an assignment.
#[derive(Clone, Debug, PartialEq)]
pub enum Acceptance {
    /// The assignment is stored in the local object, either by this call or earlier.
    Stored,
    /// The assignment withdraws one that this member does not have. Only the report needs to be sent.
    AlreadyWithdrawn(Box<Report>),
}

/// The reason that an assignment was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The assignment is for another member.
    #[error("assignment is for cluster '{target}', but this is cluster '{local}'")]
    WrongMember {
        /// The member that the assignment names.
        target: String,
        /// The name of this member.
        local: String,
    },
    /// A higher fence has already been seen.
    #[error("fence {fence} is stale: already seen {seen}")]
    Stale {
        /// The fence of the assignment.
        fence: Fence,
        /// The higher fence.
        seen: Fence,
    },
    /// The marks are missing or incomplete.
    #[error("fences are not synced yet; waiting for the hub's full assignment list on the stream")]
    Unsynced,
    /// The limit on the number of marks has been reached.
    #[error(transparent)]
    Full(#[from] high_water_marks::MarksFull),
    /// The local API server rejected the object as invalid, or the existing object cannot be read.
    #[error("the cluster rejected the assignment: {message}")]
    Rejected {
        /// The reason.
        message: String,
    },
    /// Every attempt conflicted with a concurrent write.
    #[error("failed to write the assignment after {MAX_ATTEMPTS} conflicts")]
    TooManyConflicts,
    /// A request to the local API server failed.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
}

/// The result for one assignment.
pub type AcceptResult = Result<Acceptance, Error>;

/// What the member has stored, as the basis of one attempt.
struct LocalState {
    marks: StoredMarks,
    /// The local object for each assignment of the batch.
    assignments: Vec<Result<Option<RolloutAssignment>, Error>>,
}

/// Accepts and stores the assignments of one member.
pub struct Acceptor {
    member: String,
    api: Api<RolloutAssignment>,
    cluster_id: Arc<ClusterId>,
    fences: FenceStore,
    cache: Arc<AssignmentCache>,
    metrics: Arc<Metrics>,
    /// Serializes acceptance within this process, because every assignment writes the same marks.
    write_lock: Mutex<()>,
}

impl Acceptor {
    /// Creates an acceptor for the member.
    pub fn new(
        member: &str,
        cluster_id: Arc<ClusterId>,
        client: Client,
        fences: FenceStore,
        cache: Arc<AssignmentCache>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            member: member.to_owned(),
            cluster_id,
            api: Api::all(client),
            fences,
            cache,
            metrics,
            write_lock: Mutex::new(()),
        }
    }

    /// Accepts one assignment. When this returns `Ok`, the assignment is durable.
    pub async fn accept(&self, assignment: &RolloutAssignment, source: Source) -> AcceptResult {
        self.check_member(&assignment.spec)?;
        self.accept_all(&[assignment], source).await?.pop().unwrap_or(Err(Error::TooManyConflicts))
    }

    /// Accepts assignments of distinct rollouts with one write of the marks, and returns an outcome for each.
    ///
    /// # Errors
    ///
    /// Fails if the cluster is the wrong one, or if the marks cannot be used.
    pub async fn accept_all(&self, batch: &[&RolloutAssignment], source: Source) -> Result<Vec<AcceptResult>, Error> {
        let _guard = self.write_lock.lock().await;
        // Only quorum reads can refuse an assignment, and the full list must repair whatever the member has lost.
        if source != Source::List
            && let Some(state) = self.find_last_seen(batch)
            && let Ok(outcomes) = self.try_accept(batch, source, state).await
            && outcomes.iter().all(Result::is_ok)
        {
            return Ok(self.record_outcomes(outcomes, source));
        }
        let is_conflict = |error: &Error| matches!(error, Error::Cluster(error) if error.is_conflict());
        for attempt in 0..MAX_ATTEMPTS {
            match self.try_accept(batch, source, self.read_state(batch).await?).await {
                Ok(outcomes) if !outcomes.iter().any(|outcome| outcome.as_ref().is_err_and(is_conflict)) => {
                    return Ok(self.record_outcomes(outcomes, source));
                }
                Err(error) if !is_conflict(&error) => return Err(error),
                // The next attempt does not write what this one has stored.
                _ => {}
            }
            tokio::time::sleep(backoff::backoff_delay(attempt, RETRY_DELAY.0, RETRY_DELAY.1, backoff::jitter())).await;
        }
        Err(Error::TooManyConflicts)
    }

    fn record_outcomes(&self, outcomes: Vec<AcceptResult>, source: Source) -> Vec<AcceptResult> {
        for outcome in &outcomes {
            if outcome.is_ok() {
                self.metrics.record_accepted(source.as_str());
            } else if matches!(outcome, Err(Error::Stale { .. })) {
                self.metrics.fences_rejected.inc();
            }
        }
        outcomes
    }

    /// Returns the last seen state, provided that each assignment is a duplicate, or needs both writes. Their
    /// preconditions then fail if that state is stale.
    fn find_last_seen(&self, batch: &[&RolloutAssignment]) -> Option<LocalState> {
        let stored_marks = self.fences.last_seen()?;
        let marks = stored_marks.marks.as_ref()?;
        if find_other_binding(batch, self.cluster_id.last_seen()?).is_some() {
            return None;
        }
        let mut assignments = Vec::new();
        for RolloutAssignment { spec, .. } in batch {
            self.check_member(spec).ok()?;
            let current = self.cache.get_latest(&spec.rollout.name)?;
            match marks.check_fence(spec, Some(current.spec.fence)) {
                FenceCheck::Newer => {}
                FenceCheck::Known if is_stored(spec, &current) => {}
                FenceCheck::Known | FenceCheck::Stale { .. } => return None,
            }
            assignments.push(Ok(Some(current)));
        }
        Some(LocalState { marks: Arc::unwrap_or_clone(stored_marks), assignments })
    }

    async fn read_state(&self, batch: &[&RolloutAssignment]) -> Result<LocalState, Error> {
        // The webhook of every pod accepts assignments, whether or not the hub has admitted this cluster.
        if batch.iter().any(|assignment| !assignment.spec.binding.cluster_id.is_empty())
            && let Some(other) = find_other_binding(batch, &self.cluster_id.read().await?)
        {
            return Err(cluster::Error::WrongCluster { expected: other.cluster_id.clone() }.into());
        }
        let marks = self.fences.read().await?;
        let assignments = join_all(batch.iter().map(|assignment| self.read_assignment(&assignment.spec))).await;
        Ok(LocalState { marks, assignments })
    }

    fn check_member(&self, spec: &RolloutAssignmentSpec) -> Result<(), Error> {
        if spec.member == self.member {
            return Ok(());
        }
        Err(Error::WrongMember { target: spec.member.clone(), local: self.member.clone() })
    }

    /// Records that the hub's full list has been accepted, so that the marks can be trusted to detect stale
    /// assignments. `highest_fence` is the highest fence in the list; see [`HighWaterMarks::sync`].
    pub async fn mark_synced(&self, highest_fence: Fence) -> Result<(), Error> {
        let _guard = self.write_lock.lock().await;
        for attempt in 0..MAX_ATTEMPTS {
            let stored_marks = self.fences.read().await?;
            let mut marks = match &stored_marks.marks {
                Some(marks) if marks.synced => return Ok(()),
                Some(marks) => marks.clone(),
                None => HighWaterMarks::default(),
            };
            marks.sync(highest_fence);
            match self.fences.write(stored_marks, &marks).await {
                Err(error) if error.is_conflict() => {
                    tokio::time::sleep(backoff::backoff_delay(
                        attempt,
                        RETRY_DELAY.0,
                        RETRY_DELAY.1,
                        backoff::jitter(),
                    ))
                    .await;
                }
                result => return Ok(result?),
            }
        }
        Err(Error::TooManyConflicts)
    }

    /// Returns the highest fence that this member has seen and all stored assignments, using a consistent read.
    /// Assignments that were edited locally or altered by the API server are omitted.
    pub async fn list_for_upload(&self) -> Result<(Fence, Vec<RolloutAssignment>), Error> {
        let _guard = self.write_lock.lock().await;
        let marks = self.fences.read().await?.marks.unwrap_or_default();
        let list =
            list_mapped("list assignments", &self.api, ListParams::default(), OnOversized::Skip, |mut assignment| {
                assignment.metadata.managed_fields = None;
                Some(assignment)
            });
        let mut assignments = limits::hold_responses(list).await?;
        self.cluster_id.verify().await?;
        assignments.iter().try_for_each(check_format)?;
        assignments.retain(|assignment| {
            let intact = Assignment::from_object(assignment).is_intact;
            if !intact {
                tracing::error!(
                    rollout = assignment.name_any(),
                    "assignment was modified locally; omitting it from the upload to the hub"
                );
            }
            intact
        });
        let fences = assignments.iter().map(|assignment| assignment.spec.fence);
        let highest_fence = fences.chain(marks.marks.values().map(|mark| mark.fence)).chain([marks.floor]).max();
        Ok((highest_fence.unwrap_or_default(), assignments))
    }

    /// Returns true if the marks exist and are complete.
    pub async fn is_synced(&self) -> Result<bool, Error> {
        Ok(self.fences.read().await?.marks.is_some_and(|marks| marks.synced))
    }

    async fn try_accept(
        &self,
        batch: &[&RolloutAssignment],
        source: Source,
        state: LocalState,
    ) -> Result<Vec<AcceptResult>, Error> {
        let LocalState { marks: stored_marks, assignments: reads } = state;
        let mut marks = match &stored_marks.marks {
            Some(marks) if marks.synced || source == Source::List => marks.clone(),
            None if source == Source::List => HighWaterMarks::default(),
            _ => return Err(Error::Unsynced),
        };
        // The Lease holder has yet to remove what an earlier binding left behind.
        if source == Source::Webhook
            && let Some(owner) = &marks.owner
            && batch.iter().any(|assignment| assignment.spec.binding.serial != owner.serial)
        {
            return Err(Error::Unsynced);
        }
        let mut writes = Vec::new();
        let mut is_raised = false;
        for (&assignment, read) in batch.iter().zip(reads) {
            let spec = &assignment.spec;
            let checked = read.and_then(|current| {
                match marks.check_fence(spec, current.as_ref().map(|current| current.spec.fence)) {
                    FenceCheck::Stale { seen } => return Err(Error::Stale { fence: spec.fence, seen }),
                    FenceCheck::Known => {}
                    FenceCheck::Newer => {
                        self.raise_mark(&mut marks, spec, batch)?;
                        is_raised = true;
                    }
                }
                Ok(current)
            });
            let span = telemetry::span("accept", &spec.rollout.uid, spec.rollout.run);
            writes.push(async move { self.store_assignment(assignment, checked?).await }.instrument(span));
        }
        if is_raised {
            self.fences.write(stored_marks, &marks).await?;
        }
        // The writes start only now, after their marks are stored.
        Ok(join_all(writes).await)
    }

    async fn read_assignment(&self, spec: &RolloutAssignmentSpec) -> Result<Option<RolloutAssignment>, Error> {
        self.check_member(spec)?;
        call("read the assignment", self.api.get_opt(&spec.rollout.name)).await.map_err(reject_if_oversized)
    }

    async fn store_assignment(
        &self,
        assignment: &RolloutAssignment,
        current: Option<RolloutAssignment>,
    ) -> AcceptResult {
        let spec = &assignment.spec;
        current.iter().try_for_each(check_format).map_err(|error| Error::Rejected { message: with_causes(&error) })?;
        match &current {
            Some(current) if is_stored(spec, current) => {
                // The webhook of another pod may have stored it.
                self.cache.offer(current);
                Ok(Acceptance::Stored)
            }
            None if spec.intent == Intent::Withdraw => {
                Ok(Acceptance::AlreadyWithdrawn(Box::new(withdrawn_report(assignment))))
            }
            _ => self.write_assignment(assignment, current.as_ref()).await,
        }
    }

    fn raise_mark(
        &self,
        marks: &mut HighWaterMarks,
        spec: &RolloutAssignmentSpec,
        batch: &[&RolloutAssignment],
    ) -> Result<(), Error> {
        let mut in_use = BTreeSet::new();
        if marks.marks.len() >= high_water_marks::MAX_MARKS {
            // Until the local assignments are listed, it is unknown which marks belong to withdrawn assignments.
            if !self.cache.has_synced() {
                return Err(Error::Full(high_water_marks::MarksFull));
            }
            in_use = self.cache.targets();
            in_use.extend(batch.iter().map(|assignment| Target::from(&assignment.spec)));
        }
        let dropped = marks.raise(spec, &in_use)?;
        if dropped > 0 {
            self.metrics.fences_dropped.inc_by(dropped as u64);
            tracing::warn!(dropped, "dropped the oldest fences of withdrawn assignments");
        }
        Ok(())
    }

    async fn write_assignment(
        &self,
        assignment: &RolloutAssignment,
        current: Option<&RolloutAssignment>,
    ) -> Result<Acceptance, Error> {
        let spec = &assignment.spec;
        let name = &spec.rollout.name;
        let fence = spec.fence;
        let body = apply_body(assignment, current);
        let parameters = PatchParams::apply(AGENT_MANAGER).force();
        let written = call("write the assignment", self.api.patch(name, &parameters, &Patch::Apply(body))).await;
        let written = written.map_err(classify_write_error)?;
        self.cache.offer(&written);
        if Assignment::from_object(&written).is_intact {
            tracing::info!(rollout = name, intent = spec.intent.as_str(), %fence, "accepted assignment");
        } else {
            tracing::error!(rollout = name, %fence, "stored assignment differs from the one sent to the API server");
        }
        Ok(Acceptance::Stored)
    }
}

fn is_stored(spec: &RolloutAssignmentSpec, current: &RolloutAssignment) -> bool {
    current.spec == *spec && Assignment::from_object(current).is_intact
}

/// Returns the binding of an assignment that was made for another cluster than the one with this ID.
fn find_other_binding<'a>(batch: &[&'a RolloutAssignment], id: &str) -> Option<&'a Binding> {
    let mut bindings = batch.iter().map(|assignment| &*assignment.spec.binding);
    bindings.find(|binding| !binding.cluster_id.is_empty() && !binding.allows(id))
}

/// Converts a failure to write the assignment. Only errors about the object itself are reported to the hub as
/// rejections.
fn classify_write_error(error: cluster::Error) -> Error {
    match error.invalid_object() {
        Some(message) => Error::Rejected { message: message.to_owned() },
        None => reject_if_oversized(error),
    }
}

/// Rejects an assignment whose local object is too large to read. Any other error would end the stream at that
/// assignment every time, and block those that follow it.
fn reject_if_oversized(error: cluster::Error) -> Error {
    if !error.is_oversized() {
        return Error::Cluster(error);
    }
    Error::Rejected { message: format!("{}; delete the RolloutAssignment on the cluster", with_causes(&error)) }
}

/// Returns the report for withdrawing an assignment that does not exist.
fn withdrawn_report(assignment: &RolloutAssignment) -> Report {
    unstored_report(assignment, ReportOutcome::Withdrawn, "assignment was already removed", Timestamp::now())
}

/// Builds a report that is not stored as a status in the member.
pub(crate) fn unstored_report(
    assignment: &RolloutAssignment,
    outcome: ReportOutcome,
    message: &str,
    now: Timestamp,
) -> Report {
    Report::new(&assignment.spec, unstored_status(assignment.spec.fence, outcome, message, now))
}

/// Builds the status of an [`unstored_report`].
///
/// Its sequence number is the current time in milliseconds, which is higher than that of every earlier status and lower
/// than that of every later one. See [`Assignment::next_sequence`].
pub(super) fn unstored_status(
    fence: Fence,
    outcome: ReportOutcome,
    message: &str,
    now: Timestamp,
) -> RolloutAssignmentStatus {
    RolloutAssignmentStatus {
        fence,
        sequence: now.as_millisecond(),
        outcome,
        message: truncate_message(message),
        changed_at: Some(crds::time_from_millis(now.as_millisecond())),
        ..RolloutAssignmentStatus::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::api_error;

    #[test]
    fn only_invalid_object_writes_are_rejections() {
        for code in [400, 413, 422] {
            assert!(
                matches!(classify_write_error(api_error(code, "no")), Error::Rejected { message } if message == "no"),
                "{code}"
            );
        }
        for code in [401, 403, 404, 408, 409, 429, 500, 503] {
            assert!(matches!(classify_write_error(api_error(code, "no")), Error::Cluster(_)), "{code}");
        }
        for code in [400, 401, 403, 404, 413, 422, 500] {
            assert!(matches!(Error::from(api_error(code, "no")), Error::Cluster(_)), "{code}");
        }
    }
}
