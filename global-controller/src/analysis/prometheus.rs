//! The provider for the Prometheus sources of the hub.
//!
//! ```text
//! queries: batches ─▶ sources: by name or address ─▶ client: concurrency permit ─▶ attempt ─▶ attempt … ─▶ result
//!                                                                                    └─ credentials, TLS
//! ```

mod client;
pub(super) mod queries;
pub(super) mod sources;

use std::collections::BTreeMap;

use analysis_provider::Provider;
use crds::QueryResult;
use futures::future::BoxFuture;
use gate_query::read_output;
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
            queries.iter().filter_map(|one| Some(read_output(one.query, one.source, by_key.get(&key(one))?))).collect()
        })
    }
}
