//! The result of a replay, as `-o json` prints it.

use crds::MeasurementRound;
use rollout_core::Timestamp;
use serde::{Serialize, Serializer};

/// The result of a replay.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The workloads that had pods in the period, by namespace and name. Some may have no release.
    pub workloads: Vec<WorkloadSummary>,
    /// The releases, oldest first.
    pub releases: Vec<ReplayedRelease>,
    /// Sentences that say which gate was replayed, what it leaves out, and what limits the data.
    pub notes: Vec<String>,
    /// The number of queries that were sent.
    pub queries: u64,
}

/// The releases of one workload, counted by verdict.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadSummary {
    /// The namespace of the workload.
    pub namespace: String,
    /// Its name.
    pub workload: String,
    /// Its kind, as the names of its pods show it.
    pub kind: String,
    /// All releases.
    pub releases: usize,
    /// Those that pass.
    pub pass: usize,
    /// Those that hold.
    pub hold: usize,
    /// Those that roll back.
    pub roll_back: usize,
    /// Those without a verdict.
    pub not_judged: usize,
    /// Those that the team reverted, whatever their verdict.
    pub reverted: usize,
    /// The median of the success rates just before its updates, from 0 to 1.
    pub usual_rate: Option<f64>,
    /// Whether the gate fits the workload, and otherwise what to change.
    pub advice: Advice,
}

/// What to do about the gate of one workload.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Advice {
    /// A phrase for a table, such as `defaults fit` or `set minimum: "98.5%" (then 9 of 9 pass)`.
    pub summary: String,
    /// The fields to merge into `analysis`, such as `{"successRate": {"minimum": "98.5%"}}`.
    pub analysis: Option<serde_json::Value>,
}

/// What the gate would have done to a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Verdict {
    /// All clusters pass.
    Pass,
    /// A person would have been needed.
    Hold,
    /// The gate rolls back all clusters, or those that fail.
    RollBack,
    /// The data does not allow a verdict.
    NotJudged,
}

/// One release of a workload to one or more clusters.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplayedRelease {
    /// The namespace of the workload.
    pub namespace: String,
    /// Its name.
    pub workload: String,
    /// The image tag if kube-state-metrics shows it, or else the template hash on the first cluster.
    pub version: String,
    /// The images, if kube-state-metrics shows them.
    pub images: Vec<String>,
    /// The updated clusters, in the order of their updates. Series without the cluster label are the cluster `(unlabeled)`.
    pub clusters: Vec<String>,
    /// The start of the first update.
    #[serde(serialize_with = "as_time")]
    pub started_at: Timestamp,
    /// The time at which the first cluster began to return to an earlier template.
    #[serde(serialize_with = "as_optional_time")]
    pub reverted_at: Option<Timestamp>,
    /// The time of the verdict. For [`Verdict::NotJudged`], the time from which the release could not be judged.
    #[serde(serialize_with = "as_time")]
    pub decided_at: Timestamp,
    /// The verdict.
    pub verdict: Verdict,
    /// The gate's evidence, or the cause of [`Verdict::NotJudged`].
    pub evidence: String,
    /// The server errors of a reverted release, if they were over twice the usual.
    pub failed_requests: Option<FailedRequests>,
    /// The measurements for charts. Empty beyond [`Options::max_charts`](crate::Options::max_charts).
    #[serde(skip)]
    pub rounds: Vec<MeasurementRound>,
}

/// The server errors on the clusters of a reverted release, from its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FailedRequests {
    /// Those until the revert.
    pub total: u64,
    /// Those until the gate would have rolled back. It equals `total` for any other verdict.
    pub before_rollback: u64,
}

/// Formats a number as "1 release" or "2 releases".
pub fn count_releases(count: usize) -> String {
    if count == 1 { "1 release".to_owned() } else { format!("{count} releases") }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn as_time<S: Serializer>(time: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    time.to_time().serialize(serializer)
}

#[expect(clippy::ref_option, reason = "serde passes a reference")]
fn as_optional_time<S: Serializer>(time: &Option<Timestamp>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(Timestamp::to_time).serialize(serializer)
}
