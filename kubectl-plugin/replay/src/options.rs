//! What to replay, and where its data comes from.

use futures::future::BoxFuture;
use prometheus_query::{QueryOutput, QueryRequest};
use rollout_core::{DefaultRate, Rollout, SourceLabels, Timestamp};

/// A Prometheus-compatible server.
pub trait Source: Sync {
    /// Sends one query, and returns within its own deadline. The caller limits the concurrency, and repeats a query after an outage.
    fn query<'a>(&'a self, request: QueryRequest<'a>) -> BoxFuture<'a, QueryOutput>;
}

/// What to replay.
#[derive(Clone, Debug)]
pub struct Options {
    /// The namespace. `None` for those of the workloads of `rollout`, or else for all.
    pub namespace: Option<String>,
    /// The name of one workload. `None` for those of `rollout`, or else for all.
    pub workload: Option<String>,
    /// The start of the period.
    pub since: Timestamp,
    /// The end of the period, which is not in the future. No later sample is read.
    pub until: Timestamp,
    /// The names of the labels in the source.
    pub labels: SourceLabels,
    /// Whether the user has named the cluster label. It is then an error if no series has it.
    pub requires_cluster_label: bool,
    /// The default gate.
    pub defaults: DefaultRate,
    /// The rollout whose gate is replayed instead, with its strategy and templates resolved.
    pub rollout: Option<Rollout>,
    /// The maximum number of queries in flight, at least 1.
    pub concurrency: usize,
    /// The maximum number of releases that get [`rounds`](crate::ReplayedRelease::rounds). Stopped and reverted releases come first,
    /// and then the newest.
    pub max_charts: usize,
}

/// How far a replay is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// What is being done.
    pub task: Task,
    /// The finished parts of the task.
    pub done: usize,
    /// All parts of the task.
    pub total: usize,
}

/// The tasks of a replay, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// Reading which pods ran when. The parts are namespaces, or days of one namespace.
    Scan,
    /// Finding the exact times of updates. The parts are workloads.
    FindReleases,
    /// The parts are releases.
    Judge,
    /// Replaying with other settings. The parts are workloads.
    Advise,
    /// The parts are releases.
    Chart,
}
