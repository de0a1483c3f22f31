//! What `resume` can accept.

/// A finding that a user can accept.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Waiver {
    /// A member would be unable to roll back.
    RollbackCheck,
    /// The revision deletes all workloads.
    Removal,
    /// Members have pulled different builds for one image.
    MovedTag,
    /// The workload has no request metrics.
    MissingMetrics,
    /// Members fail without the revision.
    FailingBaseline,
    /// A member cannot have a pod canary.
    PodCanary,
    /// A member has lost its traffic.
    Traffic,
    /// Too few requests reach a pod canary.
    CanaryTraffic,
    /// A member is slower than its baseline.
    Duration,
    /// Only an earlier stage fails.
    EarlierStages,
}

impl Waiver {
    /// Describes what happens once a user has accepted the finding.
    pub fn describe(self) -> &'static str {
        match self {
            Self::RollbackCheck => {
                "The run continues. A rollback will leave behind any changes that cannot be reverted."
            }
            Self::Removal => "The run deletes the objects that its revision drops, wave by wave.",
            Self::MovedTag => "The run continues with the builds that its clusters have pulled so far.",
            Self::MissingMetrics => "The run continues. Its gate passes only if the revision adds request metrics.",
            Self::FailingBaseline => {
                "The run updates clusters that are already failing. They must meet the minimum with the revision."
            }
            Self::PodCanary => "The run continues. It updates all pods of the clusters that cannot have a pod canary.",
            Self::CanaryTraffic => {
                "The current canary pods need no traffic. Their clusters are measured again after the next step."
            }
            Self::Traffic => "The clusters that are updated so far may have less traffic. Errors still fail the run.",
            Self::Duration => "The clusters that are updated so far may be slower. Errors still fail the run.",
            Self::EarlierStages => "The run continues, and ignores failures that only earlier stages show.",
        }
    }
}
