//! Measurements from each member's own Prometheus, queried through its agent (`analysis.from: Member`).

use std::collections::BTreeMap;

use crds::QueryResult;
use rollout_core::{MeasurementRequest, PrometheusResult};
use tokio::time::Instant;

use super::QueryMetrics;
use super::member_queries::{MemberQueries, MemberQueryError, QUERY_TIMEOUT};
use crate::cache::{SharedMirror, StreamWakers};

/// The `source` metric label for all member queries. It is not a valid source name.
const SOURCE_LABEL: &str = "(members)";

/// Runs the requests, given as (member, request), and returns their results in order. All requests for one member are
/// sent in a single member query.
pub(super) async fn query_members(
    mirror: &SharedMirror,
    streams: &StreamWakers,
    member_queries: &MemberQueries,
    metrics: &QueryMetrics,
    requests: &[(&str, &MeasurementRequest)],
) -> Vec<Vec<PrometheusResult>> {
    let mut by_member: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, (member, _)) in requests.iter().enumerate() {
        by_member.entry(member).or_default().push(index);
    }
    let futures_by_member = by_member.into_iter().map(|(member, indices)| async move {
        let member_requests: Vec<&MeasurementRequest> =
            indices.iter().filter_map(|index| requests.get(*index)).map(|(_, request)| *request).collect();
        let results = query_member(mirror, streams, member_queries, metrics, member, &member_requests).await;
        indices.into_iter().zip(results).collect::<Vec<_>>()
    });
    let mut results: Vec<(usize, Vec<PrometheusResult>)> =
        futures::future::join_all(futures_by_member).await.into_iter().flatten().collect();
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, results)| results).collect()
}

/// Runs all requests of one member. They share the same evaluation time.
async fn query_member(
    mirror: &SharedMirror,
    streams: &StreamWakers,
    member_queries: &MemberQueries,
    metrics: &QueryMetrics,
    member: &str,
    requests: &[&MeasurementRequest],
) -> Vec<Vec<PrometheusResult>> {
    let started = std::time::Instant::now();
    let queries: Vec<String> =
        requests.iter().flat_map(|request| &request.queries).map(|query| query.text.clone()).collect();
    let at_millis = requests.first().map_or(0, |request| request.at);
    let count = queries.len();
    let results = match send_query(mirror, streams, member_queries, member, (queries, at_millis)).await {
        Ok(agent_results) if agent_results.len() == count => agent_results.iter().map(to_prometheus_result).collect(),
        Ok(agent_results) => {
            failed_results(&format!("the agent returned {} results for {count} queries", agent_results.len()), count)
        }
        Err(error @ (MemberQueryError::Timeout | MemberQueryError::TooManyPending)) => {
            vec![PrometheusResult::Unavailable(error.to_string()); count]
        }
        Err(error) => failed_results(&error.to_string(), count),
    };
    let is_success = |result: &PrometheusResult| matches!(result, PrometheusResult::Values(_));
    let result = if results.iter().any(is_success) { "ok" } else { "failed" };
    metrics.record_query(SOURCE_LABEL, result, started.elapsed());
    let mut results = results.into_iter();
    requests.iter().map(|request| results.by_ref().take(request.queries.len()).collect()).collect()
}

async fn send_query(
    mirror: &SharedMirror,
    streams: &StreamWakers,
    member_queries: &MemberQueries,
    member: &str,
    request: (Vec<String>, i64),
) -> Result<Vec<QueryResult>, MemberQueryError> {
    // Bind the value first, because a guard in the scrutinee would be held through the arms.
    let has_prometheus = mirror.read().member(member).and_then(|stored| stored.info.as_ref()?.has_prometheus);
    match has_prometheus {
        // An agent that does not support queries would drop its stream.
        None => return Err(MemberQueryError::Unsupported),
        Some(false) => return Err(MemberQueryError::Unconfigured),
        Some(true) => {}
    }
    let handle = member_queries.start_query(member, request, Instant::now())?;
    streams.wake(member);
    handle.results(QUERY_TIMEOUT).await
}

fn to_prometheus_result(agent_result: &QueryResult) -> PrometheusResult {
    match agent_result.parse_values() {
        Ok(values) => PrometheusResult::Values(values),
        Err(reason) if matches!(agent_result, QueryResult::Unavailable(_)) => PrometheusResult::Unavailable(reason),
        Err(reason) => PrometheusResult::Failed(reason),
    }
}

fn failed_results(reason: &str, count: usize) -> Vec<PrometheusResult> {
    vec![PrometheusResult::Failed(reason.to_owned()); count]
}

#[cfg(test)]
#[path = "members_test.rs"]
mod tests;
