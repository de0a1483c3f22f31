//! The provider for the Prometheus sources of the hub.
//!
//! ```text
//! queries: batches ─▶ sources: by name or address ─▶ client: concurrency permit ─▶ attempt ─▶ attempt … ─▶ result
//!                                                                                    └─ credentials, TLS
//! ```

mod batch;
mod client;
pub(super) mod queries;
pub(super) mod sources;

use std::collections::BTreeMap;

use analysis_provider::Provider;
use crds::{QueryResult, RequestOutcome};
use futures::future::BoxFuture;
use prometheus_query::QueryOutput;

use queries::{SourceQuery, run_queries};
use sources::Sources;

/// The tenant of all plans. The hub has not admitted their rollouts, so they use no real tenant's share.
pub(crate) const PLAN_TENANT: &str = "plan";

impl<'q> Provider<SourceQuery<'q>> for Sources {
    async fn start(&self, query: &SourceQuery<'q>) -> QueryResult {
        self.start_all(&[*query]).await.pop().unwrap_or(QueryResult::Values(Vec::new()))
    }

    fn start_all<'a>(&'a self, queries: &'a [SourceQuery<'q>]) -> BoxFuture<'a, Vec<QueryResult>> {
        fn key<'a>(one: &SourceQuery<'a>) -> (&'a str, i64, &'a str) {
            (one.source, one.at_millis, one.query.sent_text())
        }
        // The preflights of all members contain the same fleet-wide queries, which are sent once. So is the query
        // that `good`, `total` and `successful` share.
        let distinct: BTreeMap<_, SourceQuery<'_>> = queries.iter().map(|one| (key(one), *one)).collect();
        Box::pin(async move {
            let outputs = run_queries(self, &distinct.values().copied().collect::<Vec<_>>()).await;
            let by_key: BTreeMap<_, QueryOutput> = distinct.into_keys().zip(outputs).collect();
            queries.iter().filter_map(|one| Some(read_output(one, by_key.get(&key(one))?))).collect()
        })
    }
}

/// Returns the result of a query, given the output of its sent text.
fn read_output(SourceQuery { query, source, .. }: &SourceQuery<'_>, output: &QueryOutput) -> QueryResult {
    query.select_result(match output {
        QueryOutput::Vector(series) if query.count.is_some() => RequestOutcome::count_requests(series),
        QueryOutput::Vector(series) if query.wants_labels => {
            QueryResult::of_labels(series.iter().map(|(labels, _)| labels.clone()))
        }
        QueryOutput::Scalar(_) if query.count.is_some() => RequestOutcome::missing(),
        _ => to_query_result(source, output.clone()),
    })
}

/// Converts a Prometheus result to a provider's result, dropping the labels.
fn to_query_result(source: &str, result: QueryOutput) -> QueryResult {
    match result {
        QueryOutput::Vector(series) => QueryResult::Values(series.into_iter().map(|(_, value)| value).collect()),
        QueryOutput::Scalar(value) => QueryResult::Values(vec![value]),
        QueryOutput::Range(_) => QueryResult::Failed("the result is a range".to_owned()),
        // Messages quote this after the name of a cluster, which would otherwise seem to be down.
        QueryOutput::Failed(failure) if failure.is_outage() => {
            QueryResult::Unavailable(format!("Prometheus source '{source}' is unavailable: {failure}"))
        }
        QueryOutput::Failed(failure) => QueryResult::Failed(failure.to_string()),
    }
}
