//! Runs the queries of a measurement round (everything that is due for one rollout) in as few Prometheus requests as
//! possible.

use std::collections::BTreeMap;

use futures::{FutureExt as _, StreamExt as _, stream};
use prometheus_query::{QueryFailure, QueryOutput};
use rollout_core::{MEMBER_MARK, Query};
use tokio::time::{Duration, Instant};

use super::batch::BatchQuery;
use super::sources::Sources;
use crate::common::promql;

/// Maximum number of concurrent requests per round. Each server also has its own limit.
const MAX_CONCURRENT_REQUESTS: usize = 64;
/// Timeout of one request, including the wait for a concurrency permit. It equals the default interval.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of members per batched query. Larger batches make the query long for little gain.
const MAX_BATCH_SIZE: usize = 100;
/// Maximum length of a batched query, with room for its `by` clauses. VictoriaMetrics rejects more than 16 KiB by default.
const MAX_BATCH_BYTES: usize = 15_000;

/// A query to run against a source.
#[derive(Clone, Copy, Debug)]
pub struct SourceQuery<'a> {
    /// The name or address of the source.
    pub source: &'a str,
    /// Identifies the rollouts that share a part of the source's capacity.
    pub tenant: &'a str,
    /// The query.
    pub query: &'a Query,
    /// The evaluation time, in Unix milliseconds.
    pub at_millis: i64,
}

/// A query with its index in the input.
type IndexedQuery<'a> = (usize, SourceQuery<'a>);

enum PlannedRequest<'a> {
    Single(IndexedQuery<'a>),
    Batched(BatchQuery, Vec<IndexedQuery<'a>>),
}

/// Runs the queries and returns their results in order. Queries that differ only in the member are batched where
/// that gives the same results.
pub async fn run_queries(sources: &Sources, input: &[SourceQuery<'_>]) -> Vec<QueryOutput> {
    // Collect the futures first. Otherwise the compiler cannot prove that the stream is `Send`.
    let pending: Vec<_> =
        plan_requests(input).await.into_iter().map(|request| run_request(sources, request).boxed()).collect();
    let pending = stream::iter(pending).buffer_unordered(MAX_CONCURRENT_REQUESTS);
    let mut results: Vec<(usize, QueryOutput)> = pending.map(stream::iter).flatten().collect().await;
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

async fn plan_requests<'a>(input: &[SourceQuery<'a>]) -> Vec<PlannedRequest<'a>> {
    let mut requests = Vec::new();
    let mut groups: BTreeMap<(&str, i64, &str), Vec<IndexedQuery<'a>>> = BTreeMap::new();
    for (index, entry) in input.iter().enumerate() {
        match &entry.query.member_pattern {
            Some(pattern) => {
                groups.entry((entry.source, entry.at_millis, &pattern.marked)).or_default().push((index, *entry));
            }
            None => requests.push(PlannedRequest::Single((index, *entry))),
        }
    }
    for ((_, _, marked), group) in groups {
        for chunk in group.chunks(batch_size(marked, &group)) {
            match build_batch(marked, chunk).await {
                Some(batch) => requests.push(PlannedRequest::Batched(batch, chunk.to_vec())),
                None => requests.extend(chunk.iter().copied().map(PlannedRequest::Single)),
            }
        }
    }
    requests
}

/// Returns how many of `queries` fit in one batch. Each selector of their `template` lists all members.
fn batch_size(template: &str, queries: &[IndexedQuery<'_>]) -> usize {
    let longest_value = queries.iter().map(|(_, entry)| member_value(entry).len()).max().unwrap_or(0);
    let bytes_per_member = template.matches(MEMBER_MARK).count().max(1) * (longest_value + 1);
    (MAX_BATCH_BYTES.saturating_sub(template.len()) / bytes_per_member).clamp(1, MAX_BATCH_SIZE)
}

/// Returns one query for all of `queries`, if there are several and their `template` allows it.
async fn build_batch(template: &str, queries: &[IndexedQuery<'_>]) -> Option<BatchQuery> {
    if queries.len() < 2 {
        return None;
    }
    let template = template.to_owned();
    let values: Vec<String> = queries.iter().map(|(_, entry)| member_value(entry).to_owned()).collect();
    let build = move || BatchQuery::build(&template, &values.iter().map(String::as_str).collect::<Vec<_>>());
    promql::run_parser(build).await
}

/// Returns the label value that identifies the member in the query.
fn member_value<'a>(input: &SourceQuery<'a>) -> &'a str {
    input.query.member_pattern.as_ref().map_or("", |pattern| &pattern.value)
}

async fn run_request(sources: &Sources, request: PlannedRequest<'_>) -> Vec<(usize, QueryOutput)> {
    let (batch, members) = match request {
        PlannedRequest::Single((index, input)) => return vec![run_single(sources, index, input).await],
        PlannedRequest::Batched(batch, members) => (batch, members),
    };
    let Some((_, SourceQuery { source, tenant, at_millis, .. })) = members.first() else { return Vec::new() };
    match sources.query(source, tenant, &batch.query, *at_millis, request_deadline()).await {
        QueryOutput::Vector(series) => {
            let parts = batch.split_by_member(series);
            let part_of = |entry| parts.get(member_value(entry)).cloned().unwrap_or_else(|| batch.empty_result());
            members.iter().map(|(index, entry)| (*index, QueryOutput::Vector(part_of(entry)))).collect()
        }
        // One member may have caused the batch to fail, so query each member separately.
        QueryOutput::Scalar(_) | QueryOutput::Failed(QueryFailure::BadQuery(_) | QueryFailure::TooLarge { .. }) => {
            let pending: Vec<_> =
                members.into_iter().map(|(index, input)| run_single(sources, index, input).boxed()).collect();
            stream::iter(pending).buffer_unordered(MAX_CONCURRENT_REQUESTS).collect().await
        }
        failed @ QueryOutput::Failed(_) => members.iter().map(|(index, _)| (*index, failed.clone())).collect(),
    }
}

async fn run_single(sources: &Sources, index: usize, input: SourceQuery<'_>) -> (usize, QueryOutput) {
    let SourceQuery { source, tenant, query, at_millis } = input;
    (index, sources.query(source, tenant, &query.text, at_millis, request_deadline()).await)
}

fn request_deadline() -> Instant {
    Instant::now() + REQUEST_TIMEOUT
}

#[cfg(test)]
#[path = "queries_test.rs"]
mod tests;
