//! The reasons why a replay has no result.

use prometheus_query::QueryFailure;
use rollout_core::format_list;

/// The reason why a replay has no result. Its message says what was found instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A query that all others depend on has failed, or the server has become unreachable.
    #[error("{0}")]
    Query(QueryFailure),
    /// The caller may not search all namespaces, or there are too many.
    #[error("failed to list the namespaces: {0}. Name one with --namespace")]
    Namespaces(QueryFailure),
    /// No series has a pod of any namespace.
    #[error(
        "found no pod in the period, in up, target_info, kube-state-metrics or a known request metric. {}. Check the address and --since, or \
         name the labels with --namespace-label and --pod-label",
        describe_found("The series of up have the labels", .labels, "There is no series of up either")
    )]
    NoPods {
        /// The label names of `up`.
        labels: Vec<String>,
    },
    /// The namespace has no pod.
    #[error(
        "found no pod of namespace {namespace} in the period. {}. If its series have unusual labels, set --namespace-label and --pod-label",
        describe_found("Namespaces with pods:", .others, "Check its name and --since")
    )]
    EmptyNamespace {
        /// The namespace.
        namespace: String,
        /// The namespaces that have pods.
        others: Vec<String>,
    },
    /// No series has the cluster label that the user has named.
    #[error(
        "no series of namespace {namespace} has the cluster label {label}. {}. Name another one with --cluster-label, or omit that for one cluster",
        describe_found("They have the labels", .labels, "They have no other label")
    )]
    NoClusterLabel {
        /// The namespace.
        namespace: String,
        /// The missing label.
        label: String,
        /// The labels that the series have.
        labels: Vec<String>,
    },
    /// None of the wanted workloads has a pod.
    #[error(
        "found no pod of workload {} in the period. {}",
        format_list(.wanted),
        describe_found("Workloads with pods:", .others, "A StatefulSet or DaemonSet needs kube-state-metrics")
    )]
    UnknownWorkload {
        /// The names of the wanted workloads.
        wanted: Vec<String>,
        /// Those that have pods.
        others: Vec<String>,
    },
    /// The rollout's gate has nothing that a history can answer.
    #[error("the gate of the rollout has no metric that can be replayed. {}", describe_found("It has only", .omitted, "It only waits"))]
    NoMetrics {
        /// What it has instead.
        omitted: Vec<String>,
    },
}

/// The most names in a message.
const MAX_NAMES: usize = 30;

fn describe_found(introduction: &str, names: &[String], without_any: &str) -> String {
    if names.is_empty() {
        return without_any.to_owned();
    }
    let shown: Vec<_> = names.iter().take(MAX_NAMES).map(String::as_str).collect();
    let more = if names.len() > MAX_NAMES { format!(" and {} more", names.len() - MAX_NAMES) } else { String::new() };
    format!("{introduction} {}{more}", shown.join(", "))
}
