//! The provider for the Prometheus sources of the hub.
//!
//! ```text
//! queries: batches ─▶ sources: by name or address ─▶ client: concurrency permit ─▶ attempt ─▶ attempt … ─▶ result
//!                                                                                    └─ credentials, TLS
//! ```

mod client;
pub(super) mod queries;
pub(super) mod sources;

use std::collections::HashMap;

use analysis_provider::Provider;
use crds::QueryResult;
use futures::future::BoxFuture;
use gate_query::read_output;

use queries::{SourceQuery, run_queries};
use sources::Sources;

/// The tenant of all plans. The hub has not admitted their rollouts, so they use no real tenant's share.
pub(crate) const PLAN_TENANT: &str = "plan";

impl<'q> Provider<SourceQuery<'q>> for Sources {
    async fn start(&self, query: &SourceQuery<'q>) -> QueryResult {
        self.start_all(&[*query]).await.pop().unwrap_or(QueryResult::Values(Vec::new()))
    }

    fn start_all<'a>(&'a self, queries: &'a [SourceQuery<'q>]) -> BoxFuture<'a, Vec<QueryResult>> {
        // The preflights of all members contain the same fleet-wide queries, which are sent once. So is the query
        // that `good`, `total` and `successful` share.
        let mut distinct = Vec::new();
        let mut positions = HashMap::new();
        let mut find_position = |one: &'a SourceQuery<'q>| {
            *positions.entry((one.source, one.at_millis, one.query.sent_text().key())).or_insert_with(|| {
                distinct.push(*one);
                distinct.len() - 1
            })
        };
        let positions: Vec<usize> = queries.iter().map(&mut find_position).collect();
        Box::pin(async move {
            let outputs = run_queries(self, &distinct).await;
            let read =
                |(one, at): (&SourceQuery<'_>, usize)| Some(read_output(one.query, one.source, outputs.get(at)?));
            queries.iter().zip(positions).filter_map(read).collect()
        })
    }
}
