//! Routes each query to its provider on the hub, or to the agent of its member.

use std::collections::BTreeMap;
use std::sync::Arc;

use analysis_provider::Provider as _;
use crds::{Check, CheckSpec, QueryResult};
use futures::future::join_all;
use rollout_core::{DataState, Fact, MeasurementRequest, Query, QueryTarget, Timestamp, check_data};
use store::Store;

use super::members::AgentQueries;
use super::web::{WebQuery, WebSources};
use super::{MemberQueries, SourceQuery, Sources};
use crate::cache::Caches;
use crate::common::metrics::Metrics;

/// What a measurement round reads, queries and writes. Shared by the tasks of all rounds.
pub(crate) struct Measurer {
    /// Snapshots of the caches determine which measurements are due.
    pub caches: Arc<Caches>,
    pub store: Store,
    pub metrics: Arc<Metrics>,
    pub sources: Arc<Sources>,
    pub web_sources: Arc<WebSources>,
    pub member_queries: Arc<MemberQueries>,
}

impl Measurer {
    pub(crate) fn agent_queries<'a>(&'a self, tenant: &'a str) -> AgentQueries<'a> {
        AgentQueries { tenant, caches: &self.caches, pending: &self.member_queries, metrics: &self.metrics.queries }
    }
}

/// What has become of the requests of a round.
#[derive(Default)]
pub(crate) struct PartialResults {
    /// The requests whose data has arrived.
    pub requests: Vec<MeasurementRequest>,
    /// One result for each query of each of them.
    pub results: Vec<Vec<QueryResult>>,
    /// Where the data ends, for the members on which it is late or has just caught up.
    pub data_ends: Vec<Fact>,
}

/// Runs the requests whose data has reached their evaluation time (rule 95). All requests have the same rollout.
pub(crate) async fn run_ready_requests(
    measurer: &Measurer,
    tenant: &str,
    requests: Vec<MeasurementRequest>,
) -> PartialResults {
    let checks: Vec<_> = requests.iter().flat_map(|request| &request.data_checks).collect();
    let at = checks.first().map_or(Timestamp::EPOCH, |check| check.at);
    let queries: Vec<_> = checks.iter().map(|check| &check.query).collect();
    let mut checked = run_simultaneous(measurer, tenant, &queries, at).await.into_iter();
    let mut answered = PartialResults::default();
    let mut unavailable = Vec::new();
    for mut request in requests {
        let results: Vec<_> = checked.by_ref().take(request.data_checks.len()).collect();
        match check_data(&mut request, &results, &mut answered.data_ends) {
            DataState::Ready => answered.requests.push(request),
            DataState::Late => {}
            DataState::Unavailable(outage) => unavailable.push((request, outage)),
        }
    }
    // A success rate and its duration have the same check, and a transaction may write a key only once.
    answered.data_ends.sort_by_cached_key(Fact::key);
    answered.data_ends.dedup_by_key(|fact| fact.key());
    answered.results = run_requests(measurer, tenant, &answered.requests).await;
    for (request, outage) in unavailable {
        answered.results.push(vec![outage; request.queries.len()]);
        answered.requests.push(request);
    }
    answered
}

/// Returns one result for each query of each request. All requests have the same rollout.
pub(crate) async fn run_requests(
    measurer: &Measurer,
    tenant: &str,
    requests: &[MeasurementRequest],
) -> Vec<Vec<QueryResult>> {
    let mut by_time: BTreeMap<Timestamp, Vec<&Query>> = BTreeMap::new();
    for request in requests {
        by_time.entry(request.at).or_default().extend(&request.queries);
    }
    let results = join_all(by_time.iter().map(|(at, queries)| run_simultaneous(measurer, tenant, queries, *at))).await;
    let mut results: BTreeMap<_, _> = by_time.keys().zip(results.into_iter().map(Vec::into_iter)).collect();
    let mut take_results =
        |request: &MeasurementRequest| Some(results.get_mut(&request.at)?.take(request.queries.len()).collect());
    requests.iter().map(|request| take_results(request).unwrap_or_default()).collect()
}

/// Returns the result of each query, evaluated `at` one time. Only such queries can share a batch.
async fn run_simultaneous(measurer: &Measurer, tenant: &str, queries: &[&Query], at: Timestamp) -> Vec<QueryResult> {
    let mut for_agents = Vec::new();
    let mut for_sources = Vec::new();
    let mut checks = Vec::new();
    for &query in queries {
        match (&query.target, &query.check) {
            (QueryTarget::Member(member), _) => for_agents.push((member.as_str(), query)),
            (QueryTarget::Source(source), None) => {
                for_sources.push(SourceQuery { source, tenant, query, at_millis: at.as_millis() });
            }
            (QueryTarget::Source(_), Some(check)) => checks.push(check),
        }
    }
    let checks = join_all(checks.into_iter().map(|check| run_check(&measurer.web_sources, tenant, check)));
    let agents = measurer.agent_queries(tenant);
    let results = tokio::join!(agents.run(&for_agents, at), measurer.sources.start_all(&for_sources), checks);
    let [mut from_agents, mut from_sources, mut from_checks] = <[_; 3]>::from(results).map(Vec::into_iter);
    let next_result = |query: &&Query| match (&query.target, &query.check) {
        (QueryTarget::Member(_), _) => from_agents.next(),
        (QueryTarget::Source(_), None) => from_sources.next(),
        (QueryTarget::Source(_), Some(_)) => from_checks.next(),
    };
    queries.iter().filter_map(next_result).collect()
}

/// Each provider limits its own concurrency, so that a slow source does not delay the requests to another.
async fn run_check(web_sources: &WebSources, tenant: &str, check: &Check) -> QueryResult {
    match &check.spec {
        CheckSpec::Web(web) => {
            let query = WebQuery { rollout: &check.rollout, tenant, check: web };
            web_sources.call(check.operation, &query).await
        }
        CheckSpec::Job(_) => QueryResult::Failed("only an agent can run a Job".to_owned()),
    }
}
