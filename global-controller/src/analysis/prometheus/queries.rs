//! Runs the queries of a measurement round (everything that is due for one rollout) in as few Prometheus requests as
//! possible.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use gate_query::{BatchQuery, batch_size};
use prometheus_query::{QueryFailure, QueryOutput, QueryRequest};
use rollout_core::{MemberPattern, Query, QueryText};
use tokio::time::Instant;

use super::client::TimeLimit;
use super::sources::Sources;
use crate::common::fair_pool::FairPool;

/// Maximum number of concurrent requests per round. Each server also has its own limit.
const MAX_CONCURRENT_REQUESTS: usize = 64;
/// The number of parts into which a rejected batch is split. A full one reaches single members in two steps.
const SPLIT_PARTS: usize = 10;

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
    let requests = plan_requests(sources, input).await;
    let mut results = run_all(sources, requests, TimeLimit::AfterWaitSince(Instant::now())).await;
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

async fn plan_requests<'a>(sources: &Sources, input: &[SourceQuery<'a>]) -> Vec<PlannedRequest<'a>> {
    let mut requests = Vec::new();
    let mut groups: Vec<(&QueryText, Vec<IndexedQuery<'a>>)> = Vec::new();
    let mut positions = HashMap::new();
    for (index, entry) in input.iter().enumerate() {
        let Some(MemberPattern { marked, .. }) = &entry.query.member_pattern else {
            requests.push(PlannedRequest::Single((index, *entry)));
            continue;
        };
        let position = *positions.entry((entry.source, entry.at_millis, marked.key())).or_insert(groups.len());
        match groups.get_mut(position) {
            Some((_, group)) => group.push((index, *entry)),
            None => groups.push((marked, vec![(index, *entry)])),
        }
    }
    for (marked, mut group) in groups {
        // Each round then sends the same batches, which a server may have cached.
        group.sort_by_key(|(_, entry)| member_value(entry));
        let size = batch_size(marked, group.iter().map(|(_, entry)| member_value(entry)));
        requests.extend(plan_batches(sources, marked, &group, size).await);
    }
    requests
}

/// Returns the requests for `queries` that share a `template`, with up to `size` members each.
async fn plan_batches<'a>(
    sources: &Sources,
    template: &str,
    queries: &[IndexedQuery<'a>],
    size: usize,
) -> Vec<PlannedRequest<'a>> {
    let mut requests = Vec::new();
    for chunk in queries.chunks(size) {
        match build_batch(sources, template, chunk).await {
            Some(batch) => requests.push(PlannedRequest::Batched(batch, chunk.to_vec())),
            None => requests.extend(chunk.iter().copied().map(PlannedRequest::Single)),
        }
    }
    requests
}

/// Returns one query for all of `queries`, if there are several and their `template` allows it.
async fn build_batch(sources: &Sources, template: &str, queries: &[IndexedQuery<'_>]) -> Option<BatchQuery> {
    // Parsing is too slow for the async runtime. A round submits one job at a time, so rollouts take turns.
    static POOL: LazyLock<FairPool> = LazyLock::new(FairPool::default);
    if queries.len() < 2 {
        return None;
    }
    let template = template.to_owned();
    let values: Vec<String> = queries.iter().map(|(_, entry)| member_value(entry).to_owned()).collect();
    let batcher = Arc::clone(&sources.batcher);
    let build = move || batcher.build(&template, &values.iter().map(String::as_str).collect::<Vec<_>>());
    POOL.run(&[], build).await
}

/// Returns the label value that identifies the member in the query.
fn member_value<'a>(input: &SourceQuery<'a>) -> &'a str {
    input.query.member_pattern.as_ref().map_or("", |pattern| &pattern.value)
}

/// Runs requests concurrently. The future is boxed, because a rejected batch calls this again.
fn run_all<'a>(
    sources: &'a Sources,
    requests: Vec<PlannedRequest<'a>>,
    limit: TimeLimit,
) -> BoxFuture<'a, Vec<(usize, QueryOutput)>> {
    // Collect the futures first. Otherwise the compiler cannot prove that the stream is `Send`.
    let pending: Vec<_> = requests.into_iter().map(|request| run_request(sources, request, limit).boxed()).collect();
    stream::iter(pending).buffer_unordered(MAX_CONCURRENT_REQUESTS).concat().boxed()
}

async fn run_request(sources: &Sources, request: PlannedRequest<'_>, limit: TimeLimit) -> Vec<(usize, QueryOutput)> {
    let (batch, members) = match request {
        PlannedRequest::Single((index, input)) => {
            return vec![(index, send(sources, input, input.query.sent_text(), limit).await)];
        }
        PlannedRequest::Batched(batch, members) => (batch, members),
    };
    let Some(&(_, first)) = members.first() else { return Vec::new() };
    match send(sources, first, &batch.query, limit).await {
        QueryOutput::Vector(series) => {
            let parts = batch.split_by_member(series);
            let part_of = |entry| parts.get(member_value(entry)).cloned().unwrap_or_else(|| batch.empty_result());
            members.iter().map(|(index, entry)| (*index, QueryOutput::Vector(part_of(entry)))).collect()
        }
        // A warning may come from the store of only some members, and they can be anywhere in the batch.
        QueryOutput::Failed(QueryFailure::Warning(_)) => split_batch(sources, &members, limit).await,
        failed @ QueryOutput::Failed(_) if !is_rejection(&failed) => repeat_for(&members, &failed),
        QueryOutput::Failed(_) | QueryOutput::Scalar(_) | QueryOutput::Range(_) => {
            match find_common_rejection(sources, &members, limit).await {
                Some(rejection) => repeat_for(&members, &rejection),
                None => split_batch(sources, &members, limit).await,
            }
        }
    }
}

/// Queries the members of a failed batch in smaller parts, because its size or one member may be the cause.
async fn split_batch(sources: &Sources, members: &[IndexedQuery<'_>], limit: TimeLimit) -> Vec<(usize, QueryOutput)> {
    let pattern = members.first().and_then(|(_, first)| first.query.member_pattern.as_ref());
    let template = pattern.map_or("", |pattern| pattern.marked.as_str());
    let parts = plan_batches(sources, template, members, members.len().div_ceil(SPLIT_PARTS)).await;
    run_all(sources, parts, limit).await
}

/// Returns the failure if the first, the middle and the last member are rejected alone too. The query is then the cause.
async fn find_common_rejection(
    sources: &Sources,
    members: &[IndexedQuery<'_>],
    limit: TimeLimit,
) -> Option<QueryOutput> {
    if members.len() <= SPLIT_PARTS {
        return None;
    }
    let mut rejection = None;
    for position in [members.len() - 1, members.len() / 2, 0] {
        let &(_, input) = members.get(position)?;
        let output = send(sources, input, input.query.sent_text(), limit).await;
        if !is_rejection(&output) {
            return None;
        }
        rejection = Some(output);
    }
    rejection
}

fn is_rejection(output: &QueryOutput) -> bool {
    matches!(output, QueryOutput::Failed(QueryFailure::BadQuery(_) | QueryFailure::TooLarge { .. }))
}

fn repeat_for(members: &[IndexedQuery<'_>], output: &QueryOutput) -> Vec<(usize, QueryOutput)> {
    members.iter().map(|(index, _)| (*index, output.clone())).collect()
}

/// Sends `query` with the source, the tenant and the time of `input`.
async fn send(sources: &Sources, input: SourceQuery<'_>, query: &str, limit: TimeLimit) -> QueryOutput {
    sources
        .query_within(
            input.source,
            input.tenant,
            QueryRequest { query, at_millis: input.at_millis, range: None },
            limit,
        )
        .await
}

#[cfg(test)]
#[path = "queries_test.rs"]
mod tests;
