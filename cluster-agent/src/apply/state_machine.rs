//! The state machine shared by image and manifest assignments. No I/O.
//!
//! Decides the next step from the assignment's spec, its last reported status, and the live state.

use crds::{
    Intent, OnDrift, PodEvidence, ReportOutcome, Revision, RevisionFingerprint, WorkloadObservation, WorkloadRecords,
};

use crate::cluster::assignment::Assignment;
use crate::cluster::workload::Recreation;
use crate::health::Health;

/// Message for an assignment that differs from the one the hub sent.
pub const SCHEMA_PRUNED: &str = "SchemaPruned: the cluster's API server dropped fields from the assignment, or a user edited it; update the RolloutAssignment CRD in that cluster";
/// Message for a rollback without a previous state.
pub const NO_PREVIOUS_STATE: &str = "no previous state to roll back to";

/// The agent's assessment of an assignment, from which the report is built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    /// The outcome to report.
    pub outcome: ReportOutcome,
    /// Human-readable summary.
    pub message: String,
    /// One-sentence reason the member is unhealthy, if known. Otherwise only `message` applies.
    pub cause: Option<String>,
    /// The pod behind the cause. `None` leaves the stored evidence unchanged.
    pub evidence: Option<Box<PodEvidence>>,
    /// Identifiers of completed Jobs, as stored in the status. `None` leaves the stored list unchanged.
    pub completed_jobs: Option<Vec<String>>,
    /// The observed workload, or `None` if it does not exist.
    pub workload: Option<WorkloadObservation>,
    /// Hash of the state applied under this rollout UID and revision.
    pub applied_hash: Option<String>,
    /// True if the deadline has expired and the next step is a rollback. This is persisted first, so that a restart
    /// cannot reapply the failed revision.
    pub starts_rollback: bool,
    /// A failure that the status must record, if any.
    pub failure: Option<Failure>,
    /// The baselines and the progress of the workloads. `None` leaves the stored records unchanged.
    pub workload_records: Option<WorkloadRecords>,
    /// True if the update or rollback has come further than ever before, which restarts the deadline.
    pub has_progressed: bool,
    /// The cause of a hold, should the update stall: every unready object had the same faults before it.
    pub old_fault: Option<String>,
}

impl Assessment {
    /// Returns the records for the next status, which start as the stored ones.
    pub fn records_mut(&mut self, assignment: &Assignment) -> &mut WorkloadRecords {
        self.workload_records.get_or_insert_with(|| assignment.workload_records().cloned().unwrap_or_default())
    }
}

/// A failure that is recorded in the status because later reconciles depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Part of the change was applied and the rest was rejected.
    PartiallyApplied,
    /// A workload has no ready pod left, and its new pods cannot start.
    Outage,
    /// The snapshot to roll back to is missing.
    SnapshotLost,
}

/// The live state, compared with the desired state.
pub trait LiveState {
    /// Returns the hash of the desired state.
    fn desired_hash(&self) -> String;
    /// Returns true if the live state matches the desired state.
    fn is_in_sync(&self) -> bool;
    /// Returns true if the live state has this hash.
    fn has_hash(&self, hash: &str) -> bool;
    /// Returns true if the agent has started applying the desired state, so that the live state may include its own
    /// changes.
    fn has_started_apply(&self) -> bool;
    /// Returns true if all that differs are objects whose last change has been waiting for pods or for a hook.
    fn has_only_held_changes(&self) -> bool {
        false
    }
    /// Returns true if a field manager other than Argo CD or Flux has restored the previous state, or if
    /// `kubectl rollout undo` has restored any pod template.
    fn is_undone(&self, assignment: &Assignment) -> bool;
    /// Returns the revision of the live objects, if the agent has applied it before. The hub recognizes images by itself.
    fn recognize_revision(&self) -> Option<Revision> {
        None
    }
    /// Returns the fingerprints to store once the live state matches the desired state, or `None` if they are unchanged.
    fn next_fingerprints(&self) -> Option<Vec<RevisionFingerprint>> {
        None
    }
    /// Assesses the health of the live state.
    fn health(&self) -> Health;
    /// Returns the identifiers of completed Jobs, or `None` if the target cannot contain Jobs.
    fn completed_jobs(&self) -> Option<Vec<String>> {
        None
    }
    /// Formats the message for a live state that differs from the one the hub observed.
    fn mismatch_message(&self) -> String;
    /// Formats the message for drift that is reported but not repaired.
    fn drift_message(&self, assignment: &Assignment) -> String;
    /// Formats the message for fields that another field manager keeps changing.
    fn contention_message(&self, assignment: &Assignment) -> String;
}

/// The next step for an assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant)] // Only one short-lived value exists at a time.
pub enum NextStep {
    /// Report this assessment without applying anything.
    Report(Assessment),
    /// Apply the desired state.
    Apply {
        /// True if the desired state was applied before and has drifted since.
        drifted: bool,
    },
}

/// Decides the next step of an `Observe`, `Apply` or `Rollback` assignment.
pub fn next_step(assignment: &Assignment, live: &impl LiveState) -> NextStep {
    let spec = &assignment.spec;
    let health = live.health();
    let observe =
        || WorkloadObservation { recognized_revision: live.recognize_revision(), ..health.observation.clone() };
    let report =
        |outcome, message: String| NextStep::Report(build_assessment(assignment, Some(observe()), outcome, message));
    if spec.intent == Intent::Observe {
        let mut observed =
            build_assessment(assignment, Some(observe()), ReportOutcome::Observed, health.message.clone());
        // The hub now knows that the update is gone, so its next `Apply` is a new one.
        observed.applied_hash.take_if(|hash| *hash == live.desired_hash() && is_undone(assignment, live));
        return NextStep::Report(observed);
    }
    if is_outcome_final(assignment) {
        return match &assignment.status {
            Some(status) if status.outcome == ReportOutcome::Contended => {
                report(ReportOutcome::Contended, status.message.clone())
            }
            _ => report(ReportOutcome::PreviousChanged, live.mismatch_message()),
        };
    }
    let hash = live.desired_hash();
    if live.is_in_sync() {
        let mut assessment =
            Assessment { completed_jobs: live.completed_jobs(), ..assess_in_sync(assignment, &health, hash) };
        if let Some(fingerprints) = live.next_fingerprints() {
            assessment.records_mut(assignment).fingerprints = fingerprints;
        }
        return NextStep::Report(assessment);
    }
    // The agent has restored the old template itself, so that is no drift.
    match health.recreation {
        _ if assignment.applied_hash() != Some(&hash) => {}
        Some(Recreation::Removing) => return NextStep::Report(assess_in_sync(assignment, &health, hash)),
        Some(Recreation::Due) => return NextStep::Apply { drifted: false },
        Some(Recreation::Needed) | None => {}
    }
    if spec.on_drift == OnDrift::Report {
        return report(ReportOutcome::Drifted, live.drift_message(assignment));
    }
    if assignment.applied_hash() == Some(&hash) && live.has_only_held_changes() {
        return NextStep::Apply { drifted: false };
    }
    if assignment.is_overdue && !assignment.is_self_reverted() {
        return NextStep::Report(assess_deadline_exceeded(assignment, health.observation));
    }
    let drifted = assignment.applied_hash() == Some(&hash);
    // After these outcomes, only a user's request brings an assignment that repairs drift.
    let is_requested = matches!(assignment.last_outcome(), Some(ReportOutcome::Drifted | ReportOutcome::Contended));
    if drifted
        && !is_requested
        && assignment.allows_undo
        && assignment.effective_intent() == Intent::Apply
        && is_undone(assignment, live)
    {
        return report(ReportOutcome::Undone, live.drift_message(assignment));
    }
    if drifted && assignment.repairs_exhausted {
        return report(ReportOutcome::Contended, live.contention_message(assignment));
    }
    if drifted || live.has_started_apply() || matches_observed_state(assignment, live) {
        return NextStep::Apply { drifted };
    }
    report(ReportOutcome::PreviousChanged, live.mismatch_message())
}

/// Returns true if the applied state was undone by hand (rule 22). A further change does not end that, because its repair
/// would apply the revision again.
fn is_undone(assignment: &Assignment, live: &impl LiveState) -> bool {
    match assignment.last_outcome() {
        Some(ReportOutcome::ManagedByGitOps) => false,
        last => !live.is_in_sync() && (last == Some(ReportOutcome::Undone) || live.is_undone(assignment)),
    }
}

/// Returns true if the outcome reported for the assignment's current fence is final, regardless of the live state.
///
/// After `PreviousChanged`, the hub requests a new observation, which must not include the agent's own changes. After
/// `Contended`, the agent neither applies nor rolls back.
pub fn is_outcome_final(assignment: &Assignment) -> bool {
    matches!(assignment.reported_outcome(), Some(ReportOutcome::PreviousChanged | ReportOutcome::Contended))
}

/// Builds the assessment for an error that blocks progress. The deadline keeps running and can expire.
pub fn assess_error(assignment: &Assignment, workload: WorkloadObservation, error: String) -> Assessment {
    if assignment.is_overdue && !assignment.is_self_reverted() {
        return Assessment { cause: Some(error), ..assess_deadline_exceeded(assignment, workload) };
    }
    Assessment {
        cause: Some(error.clone()),
        ..build_assessment(assignment, Some(workload), ReportOutcome::Progressing, error)
    }
}

/// Builds the assessment for a change that was partially applied and then rejected. The whole change is rolled back.
pub fn assess_partial_apply(assignment: &Assignment, workload: WorkloadObservation, rejection: &str) -> Assessment {
    let message = format!("the change was partially applied and then rejected: {rejection}");
    let cause = Some(message.clone());
    Assessment {
        failure: Some(Failure::PartiallyApplied),
        starts_rollback: true,
        cause,
        ..build_assessment(assignment, Some(workload), ReportOutcome::Progressing, message)
    }
}

/// Builds an assessment whose outcome does not depend on health.
pub fn build_assessment(
    assignment: &Assignment,
    workload: Option<WorkloadObservation>,
    outcome: ReportOutcome,
    message: String,
) -> Assessment {
    let applied_hash = assignment.applied_hash().map(ToOwned::to_owned);
    Assessment {
        outcome,
        message,
        cause: None,
        evidence: None,
        completed_jobs: None,
        workload,
        applied_hash,
        starts_rollback: false,
        failure: None,
        workload_records: None,
        has_progressed: false,
        old_fault: None,
    }
}

/// Builds the assessment for a live state that matches the desired state.
fn assess_in_sync(assignment: &Assignment, health: &Health, hash: String) -> Assessment {
    let outcome = match health.is_healthy() {
        _ if assignment.is_self_reverted() => ReportOutcome::Reverted,
        true => ReportOutcome::Healthy,
        false if health.awaits_pod_deletion => ReportOutcome::UpdateBlocked,
        false => ReportOutcome::Progressing,
    };
    let message =
        if outcome == ReportOutcome::Reverted { rollback_message(assignment, health) } else { health.message.clone() };
    Assessment {
        cause: health.cause.clone(),
        applied_hash: Some(hash),
        starts_rollback: assignment.is_overdue && outcome == ReportOutcome::Progressing,
        ..build_assessment(assignment, Some(health.observation.clone()), outcome, message)
    }
}

/// Builds the assessment for a deadline that expired before the desired state was applied, or while it had drifted.
fn assess_deadline_exceeded(assignment: &Assignment, workload: WorkloadObservation) -> Assessment {
    let message = format!("no progress for {}s; rolling back automatically", assignment.spec.deadline_seconds);
    let cause = Some(message.clone());
    Assessment {
        starts_rollback: true,
        cause,
        ..build_assessment(assignment, Some(workload), ReportOutcome::Progressing, message)
    }
}

fn rollback_message(assignment: &Assignment, health: &Health) -> String {
    let cause = assignment.status.as_ref().and_then(|status| status.cause.as_ref());
    let reason = match cause {
        Some(cause) if cause.partially_applied => cause.message.clone(),
        Some(cause) if cause.outage => crds::strip_log_hints(&cause.message),
        Some(cause) => {
            format!("no progress for {}s ({})", assignment.spec.deadline_seconds, crds::strip_log_hints(&cause.message))
        }
        None => format!("no progress for {}s", assignment.spec.deadline_seconds),
    };
    format!("{reason}; rolled back automatically; health after the rollback: {}", health.message)
}

/// Returns the metric label value for a successful apply.
pub fn apply_result_label(assignment: &Assignment, drifted: bool) -> &'static str {
    match drifted {
        true => "repaired",
        false if assignment.is_self_reverted() => "reverted",
        false => "applied",
    }
}

/// Returns true if the live state is the one the hub observed. A rollback proceeds from any state unless the hub
/// specifies one.
fn matches_observed_state(assignment: &Assignment, live: &impl LiveState) -> bool {
    match &assignment.spec.expected_hash {
        _ if assignment.is_self_reverted() => true,
        Some(expected) => live.has_hash(expected),
        None => assignment.spec.intent == Intent::Rollback,
    }
}
