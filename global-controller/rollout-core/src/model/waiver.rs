//! What `resume` can accept.

/// A finding that a user can accept.
#[derive(Clone, Copy)]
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
