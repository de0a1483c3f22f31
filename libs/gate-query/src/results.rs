//! Converts what Prometheus returns to what a gate reads.

use crds::{QueryResult, RequestOutcome};
use prometheus_query::QueryOutput;
use rollout_core::Query;

/// Returns the result of a query, given the output of its sent text from the source with this name.
pub fn read_output(query: &Query, source: &str, output: &QueryOutput) -> QueryResult {
    query.select_result(match output {
        QueryOutput::Vector(series) if query.count.is_some() => RequestOutcome::count_requests(series),
        QueryOutput::Vector(series) if query.wants_labels => {
            QueryResult::of_labels(series.iter().map(|(labels, _)| labels.clone()))
        }
        QueryOutput::Vector(series) => QueryResult::Values(series.iter().map(|(_, value)| *value).collect()),
        QueryOutput::Scalar(_) if query.count.is_some() => RequestOutcome::missing(),
        QueryOutput::Scalar(value) => QueryResult::Values(vec![*value]),
        QueryOutput::Range(_) => QueryResult::Failed("the result is a range".to_owned()),
        // Messages quote this after the name of a cluster, which would otherwise seem to be down.
        QueryOutput::Failed(failure) if failure.is_outage() => {
            QueryResult::Unavailable(format!("Prometheus source '{source}' is unavailable: {failure}"))
        }
        QueryOutput::Failed(failure) => QueryResult::Failed(failure.to_string()),
    })
}
