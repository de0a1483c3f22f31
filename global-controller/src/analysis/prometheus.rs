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
use crds::QueryResult;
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
            (one.source, one.at_millis, &one.query.text)
        }
        // The preflights of all members contain the same fleet-wide queries, which are sent once.
        let distinct: BTreeMap<_, SourceQuery<'_>> = queries.iter().map(|one| (key(one), *one)).collect();
        Box::pin(async move {
            let outputs = run_queries(self, &distinct.values().copied().collect::<Vec<_>>()).await;
            let by_key: BTreeMap<_, QueryOutput> = distinct.into_keys().zip(outputs).collect();
            queries.iter().filter_map(|one| by_key.get(&key(one)).cloned()).map(to_query_result).collect()
        })
    }
}

/// Converts a Prometheus result to a provider's result, dropping the labels.
fn to_query_result(result: QueryOutput) -> QueryResult {
    match result {
        QueryOutput::Vector(series) => QueryResult::Values(series.into_iter().map(|(_, value)| value).collect()),
        QueryOutput::Scalar(value) => QueryResult::Values(vec![value]),
        QueryOutput::Failed(failure) if failure.is_outage() => QueryResult::Unavailable(failure.to_string()),
        QueryOutput::Failed(failure) => QueryResult::Failed(failure.to_string()),
    }
}
