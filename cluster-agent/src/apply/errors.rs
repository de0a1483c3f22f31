//! The errors of a reconcile: how they are classified and collected, and which of them are reported. No I/O.

pub(super) mod rejections;

use crds::{Intent, ObjectRef, OnDrift, PodState, ReportOutcome, WorkloadObservation};

use crate::apply::state_machine::{Assessment, assess_error, build_assessment};
use crate::cluster;
use crate::cluster::assignment::Assignment;
use crate::common::logging::with_causes;

/// A reconcile error. Failed reconciles are retried with backoff.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An API request failed or hit a conflict.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    /// An API request for one object of a manifest rollout failed or hit a conflict.
    #[error("{object}")]
    Object {
        /// The object's display name.
        object: String,
        /// The underlying error.
        source: cluster::Error,
    },
    /// The API server rejected the desired state. The rejection has already been reported.
    #[error("the API server rejected the change: {0}")]
    Rejected(String),
    /// The policy does not allow the object. Holds the message for the user.
    #[error("{0}")]
    NotAllowed(String),
    /// The assignment changed during every reconcile attempt.
    #[error("the assignment changed during each of {0} reconcile attempts")]
    AssignmentChanged(u32),
    /// An object was modified concurrently during every apply attempt. Holds the object's display name.
    #[error("{0} was modified concurrently while the agent was updating it; retrying")]
    ObjectChanged(String),
    /// The bundle could not be fetched from the hub. Holds the reason.
    #[error("failed to fetch the manifests of this revision; retrying: {0}")]
    Bundle(String),
    /// The bundle could not be stored in the member.
    #[error("failed to fetch the manifests of this revision; retrying")]
    BundleWrite(#[source] cluster::Error),
    /// The stored bundle was incomplete and has been deleted.
    #[error("the stored manifests are damaged; fetching them again")]
    BundleDamaged,
    /// Another pod holds the Lease.
    #[error("this pod does not hold the Lease")]
    LeaseNotHeld,
    /// A fence higher than the assignment's has been observed.
    #[error("a newer assignment (epoch/generation {0}) has replaced this one")]
    Superseded(crds::Fence),
}

impl Error {
    /// Returns true if the error is a write conflict.
    pub(crate) fn is_conflict(&self) -> bool {
        matches!(self, Self::Cluster(error) | Self::Object { source: error, .. } if error.is_conflict())
    }

    /// Returns true if a record in the member is damaged or has a newer format.
    pub(crate) fn is_unreadable_record(&self) -> bool {
        use cluster::Error::Unreadable;
        matches!(self, Self::Cluster(Unreadable { .. }) | Self::Object { source: Unreadable { .. }, .. })
    }

    /// Returns true if the error is likely to persist across retries: the API server returned an error, or one of its
    /// dependencies, such as a webhook, is unavailable.
    pub(crate) fn is_persistent(&self) -> bool {
        match self {
            _ if self.is_unreadable_record() => true,
            Self::Cluster(error) | Self::Object { source: error, .. } => error.may_persist(),
            Self::Bundle(_) | Self::BundleWrite(_) => true,
            _ => false,
        }
    }

    /// Returns true if the API server or the hub is slow or failing, which says nothing about the change.
    pub(super) fn is_overload(&self) -> bool {
        match self {
            Self::Cluster(error) | Self::Object { source: error, .. } => error.is_overload(),
            Self::BundleWrite(error) => error.is_overload() || error.is_conflict(),
            Self::Bundle(_) => true,
            _ => false,
        }
    }

    /// Builds the assessment for this error. Overload is no rejection, and fails a healthy member only at its progress
    /// deadline, like any disruption.
    pub(crate) fn assess(&self, assignment: &Assignment, workload: Option<WorkloadObservation>) -> Assessment {
        let message = with_causes(self);
        if assignment.spec.intent == Intent::Observe {
            let outcome = if self.is_overload() { ReportOutcome::Progressing } else { ReportOutcome::Rejected };
            return Assessment {
                cause: Some(message.clone()),
                ..build_assessment(assignment, workload, outcome, message)
            };
        }
        let mut workload = workload.unwrap_or_default();
        if self.is_overload() && assignment.healthy_at().is_some() {
            workload.pod_state.get_or_insert(PodState::Disrupted);
        }
        assess_error(assignment, workload, message)
    }

    /// Returns the metric label value.
    pub(crate) fn as_str(&self) -> &'static str {
        match self {
            _ if self.is_conflict() => "conflict",
            Self::Cluster(_) | Self::Object { .. } | Self::Bundle(_) | Self::BundleWrite(_) | Self::BundleDamaged => {
                "error"
            }
            Self::Rejected(_) | Self::NotAllowed(_) => "rejected",
            Self::AssignmentChanged(_) => "assignment_changed",
            Self::ObjectChanged(_) => "object_changed",
            Self::LeaseNotHeld => "lease_not_held",
            Self::Superseded(_) => "superseded",
        }
    }
}

/// A problem that blocks an assignment until a user changes something. It displays as the message for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The API server or the agent rejected the desired state.
    #[error("{0}")]
    Invalid(String),
    /// A check that precedes the apply failed, so this reconcile changed nothing.
    #[error("nothing was applied: {0}")]
    Preflight(String),
    /// The snapshot to roll back to is missing.
    #[error(
        "no snapshot of the state before this rollout: {location} is missing or holds a different snapshot; restore the objects manually"
    )]
    SnapshotLost {
        /// The display name of the `ConfigMap` that should hold the snapshot.
        location: String,
    },
}

impl Rejection {
    /// Returns the message without stating whether anything was applied.
    pub(super) fn detail(&self) -> String {
        match self {
            Self::Invalid(detail) | Self::Preflight(detail) => detail.clone(),
            Self::SnapshotLost { .. } => self.to_string(),
        }
    }
}

/// The reason a manifest reconcile stopped early.
#[derive(Debug)]
pub(super) enum SyncError {
    /// A rejection that persists until a user changes something.
    Rejected(Rejection),
    /// A failure that is worth retrying.
    Failed(Error),
}

impl SyncError {
    /// Creates a [`Rejection::Invalid`] error.
    pub(super) fn rejected(message: String) -> Self {
        Self::Rejected(Rejection::Invalid(message))
    }

    /// Classifies an error for an object as a rejection or a retryable failure.
    pub(super) fn classify(object: &ObjectRef, error: Error) -> Self {
        match error {
            Error::Cluster(source) => match rejections::rejection_message(object, &source) {
                Some(message) => Self::rejected(message),
                None => Self::Failed(Error::Object { object: object.to_string(), source }),
            },
            error => error.into(),
        }
    }

    /// Returns the message for the user.
    pub(super) fn message(&self) -> String {
        match self {
            Self::Rejected(rejection) => rejection.to_string(),
            Self::Failed(error) => with_causes(error),
        }
    }

    /// Returns true if this reconcile must not make any further changes.
    pub(super) fn is_fatal(&self) -> bool {
        matches!(self, Self::Failed(Error::LeaseNotHeld | Error::Superseded(_)))
    }
}

impl From<Error> for SyncError {
    fn from(error: Error) -> Self {
        match error {
            Error::NotAllowed(message) => Self::rejected(message),
            error => Self::Failed(error),
        }
    }
}

impl From<cluster::Error> for SyncError {
    fn from(error: cluster::Error) -> Self {
        Self::Failed(error.into())
    }
}

/// The first failure and first wait reason among objects that are processed independently.
#[derive(Debug, Default)]
pub(super) struct ApplyErrors {
    first_failure: Option<SyncError>,
    /// Human-readable description of what must happen first.
    wait_reason: Option<String>,
}

impl ApplyErrors {
    /// Records the result for one or more objects. Returns the error if it must abort the whole reconcile.
    pub(super) fn record(&mut self, result: Result<Option<String>, SyncError>) -> Result<(), SyncError> {
        match result {
            Ok(wait_reason) => self.wait_reason = self.wait_reason.take().or(wait_reason),
            Err(sync_error) if sync_error.is_fatal() => return Err(sync_error),
            Err(sync_error) => self.first_failure = self.first_failure.take().or(Some(sync_error)),
        }
        Ok(())
    }

    /// Returns true if nothing failed and nothing is waiting.
    pub(super) fn is_empty(&self) -> bool {
        self.first_failure.is_none() && self.wait_reason.is_none()
    }

    /// Returns the first failure, or else the first wait reason.
    pub(super) fn into_result(self) -> Result<Option<String>, SyncError> {
        self.first_failure.map_or(Ok(self.wait_reason), Err)
    }
}

/// Appends a prune error to the message. The outcome is unchanged, so a healthy member stays healthy.
pub(super) fn with_prune_error(assessment: Assessment, prune_error: Option<String>) -> Assessment {
    let Some(prune_error) = prune_error else { return assessment };
    let message = format!("{}; pruning is incomplete and will be retried: {prune_error}", assessment.message);
    Assessment { message, ..assessment }
}

/// Returns true if a reconcile error should be reported to the hub.
///
/// Assignments that apply changes report errors, because their deadline keeps running. Conflicts usually resolve on the
/// next reconcile, so they are reported only if nothing has been reported yet or the deadline has expired.
pub(super) fn should_report(assignment: &Assignment, error: &Error) -> bool {
    let spec = &assignment.spec;
    let applies = matches!(spec.intent, Intent::Apply | Intent::Rollback) && spec.on_drift == OnDrift::Repair;
    let is_transient = match error {
        Error::Cluster(_) | Error::Object { .. } => error.is_conflict(),
        Error::BundleDamaged | Error::ObjectChanged(_) => true,
        Error::Bundle(_) | Error::BundleWrite(_) | Error::NotAllowed(_) => false,
        Error::LeaseNotHeld | Error::Superseded(_) | Error::Rejected(_) | Error::AssignmentChanged(_) => return false,
    };
    applies && (!is_transient || assignment.reported_outcome().is_none() || assignment.is_overdue)
}

#[cfg(test)]
mod tests {
    use crds::{Fence, RolloutAssignmentStatus};

    use super::*;
    use crate::apply::state_machine;
    use crate::cluster::assignment::fixtures::accepted;
    use crate::testing::objects;

    fn rejected(message: &str) -> Result<Option<String>, SyncError> {
        Err(SyncError::rejected(message.to_owned()))
    }

    fn failed(code: u16) -> Error {
        let error = cluster::api_error(code, "failed calling webhook");
        let SyncError::Failed(error) = SyncError::classify(&objects::config_map_ref("a"), error.into()) else {
            panic!("unexpected rejection")
        };
        error
    }

    fn assignment_with(intent: Intent) -> Assignment {
        let mut spec = objects::manifest_assignment().spec;
        spec.intent = intent;
        spec.on_deadline = crds::OnDeadline::Rollback;
        Assignment::from_object(&accepted(&spec, None))
    }

    #[test]
    fn rule_17_first_failure_is_reported_and_processing_continues() {
        let mut errors = ApplyErrors::default();
        errors.record(Ok(None)).unwrap();
        assert!(errors.is_empty());
        for result in [Ok(Some("a".to_owned())), Ok(None), Ok(Some("b".to_owned()))] {
            errors.record(result).unwrap();
        }
        assert!(!errors.is_empty());
        errors.record(rejected("c")).unwrap();
        errors.record(Err(SyncError::Failed(failed(500)))).unwrap();
        assert!(
            matches!(errors.into_result(), Err(SyncError::Rejected(Rejection::Invalid(message))) if message == "c")
        );
        let waiting = ApplyErrors { wait_reason: Some("a".to_owned()), first_failure: None };
        assert_eq!(waiting.into_result().unwrap().as_deref(), Some("a"));
    }

    #[test]
    fn rule_15_lost_lease_or_fence_aborts_processing() {
        for error in [Error::LeaseNotHeld, Error::Superseded(Fence::default())] {
            assert!(!should_report(&assignment_with(Intent::Apply), &error), "{error}");
            let mut errors = ApplyErrors::default();
            assert!(errors.record(Err(SyncError::Failed(error))).is_err());
        }
    }

    #[test]
    fn rule_20_prune_error_does_not_change_outcome() {
        let healthy = state_machine::build_assessment(
            &assignment_with(Intent::Apply),
            None,
            ReportOutcome::Healthy,
            "1 of 1 objects ready".to_owned(),
        );
        assert_eq!(with_prune_error(healthy.clone(), None), healthy);
        let assessment =
            with_prune_error(healthy, Some(SyncError::rejected("ConfigMap shop/a: no".to_owned()).message()));
        assert_eq!(assessment.outcome, ReportOutcome::Healthy);
        assert!(
            assessment.message.starts_with("1 of 1 objects ready; ")
                && assessment.message.ends_with(": ConfigMap shop/a: no")
        );
    }

    #[test]
    fn rule_17_persistent_error_is_reported_and_rolls_back_at_deadline() {
        let mut assignment = assignment_with(Intent::Apply);
        assert!(should_report(&assignment, &failed(500)));
        let message = "ConfigMap shop/a: failed to apply an object: failed calling webhook (500)";
        assert_eq!(SyncError::Failed(failed(500)).message(), message);
        let assessment = assess_error(&assignment, WorkloadObservation::default(), "failed".to_owned());
        let actual = (assessment.outcome, assessment.message.as_str(), assessment.starts_rollback);
        assert_eq!(actual, (ReportOutcome::Progressing, "failed", false));
        assignment.is_overdue = true;
        assert!(should_report(&assignment, &failed(409)) && should_report(&assignment, &failed(500)));
        let assessment = assess_error(&assignment, WorkloadObservation::default(), "failed".to_owned());
        assert_eq!((assessment.outcome, assessment.starts_rollback), (ReportOutcome::Progressing, true));
    }

    #[test]
    fn rule_28_overload_is_neither_a_rejection_nor_a_pod_failure() {
        let timeout = cluster::Error::Timeout { operation: "read", within: cluster::REQUEST_TIMEOUT };
        let observe = assignment_with(Intent::Observe);
        let mut healthy = assignment_with(Intent::Apply);
        let healthy_at = Some(crds::time_from_millis(0));
        healthy.status = Some(RolloutAssignmentStatus { fence: healthy.spec.fence, healthy_at, ..Default::default() });
        for error in [timeout, cluster::api_error(429, ""), cluster::api_error(500, "etcd")].map(Error::from) {
            assert_eq!(error.assess(&observe, None).outcome, ReportOutcome::Progressing);
            assert_eq!(error.assess(&healthy, None).workload.unwrap().pod_state, Some(PodState::Disrupted));
        }
        assert_eq!(failed(500).assess(&observe, None).outcome, ReportOutcome::Rejected);
        for (code, outcome) in [(403, ReportOutcome::Rejected), (429, ReportOutcome::Progressing)] {
            assert_eq!(Error::BundleWrite(cluster::api_error(code, "")).assess(&observe, None).outcome, outcome);
        }
    }

    #[test]
    fn transient_errors_are_reported_only_without_earlier_report() {
        let changed = Error::ObjectChanged("ConfigMap shop/a".to_owned());
        let mut assignment = assignment_with(Intent::Apply);
        assert!(should_report(&assignment, &failed(409)) && should_report(&assignment, &changed));
        let fence = assignment.spec.fence;
        assignment.status = Some(RolloutAssignmentStatus { fence, ..RolloutAssignmentStatus::default() });
        assert!(
            !should_report(&assignment, &failed(409))
                && !should_report(&assignment, &changed)
                && should_report(&assignment, &failed(500))
        );
        let observe = self::assignment_with(Intent::Observe);
        assert!(!should_report(&observe, &failed(500)));
        assignment.spec.on_drift = OnDrift::Report;
        assert!(!should_report(&assignment, &failed(500)));
    }
}
