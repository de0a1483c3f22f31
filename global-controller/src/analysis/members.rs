//! Runs queries through the agents of members: checks, and metric queries with `analysis.from: Member`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crds::{AgentInfo, OUTCOMES_API_LEVEL, ProviderQuery, QueryResult};
use rollout_core::{Query, Timestamp};
use tokio::time::Instant;

use super::QueryMetrics;
use super::member_queries::{MemberQueries, MemberQueryError, QUERY_TIMEOUT};
use crate::cache::Caches;

/// The `source` metric label for all member queries. It is not a valid source name.
pub(super) const SOURCE_LABEL: &str = "(members)";
/// The number of queries that an agent accepts at once.
const MAX_BATCH_SIZE: usize = 64;

/// Sends queries to agents and waits for their results.
pub(crate) struct AgentQueries<'a> {
    pub tenant: &'a str,
    pub caches: &'a Caches,
    pub pending: &'a MemberQueries,
    pub metrics: &'a QueryMetrics,
}

impl AgentQueries<'_> {
    /// Runs the queries, given as (member, query), and returns their results in order. Each member gets one message.
    pub async fn run(&self, queries: &[(&str, &Query)], at: Timestamp) -> Vec<QueryResult> {
        let queries: Vec<_> =
            queries.iter().map(|(member, query)| (*member, self.adapt_to_agent(member, query))).collect();
        let mut results = BTreeMap::new();
        let mut by_member: BTreeMap<&str, Vec<(usize, ProviderQuery)>> = BTreeMap::new();
        // Many series can ask the same of one control member, and the counts of requests share a query. Each query gets
        // the result of its first copy.
        let mut first_copies = BTreeMap::new();
        let mut sources = Vec::new();
        for (index, (member, query)) in queries.iter().enumerate() {
            let source = match query.check {
                Some(_) => index,
                None => {
                    *first_copies.entry((*member, query.sent_text().as_str(), query.count.is_some())).or_insert(index)
                }
            };
            sources.push(source);
            if source != index {
                continue;
            }
            let mirror = self.caches.mirror.read();
            match to_agent_query(query, mirror.member(member).and_then(|stored| stored.info.as_ref())) {
                Ok(query) => by_member.entry(member).or_default().push((index, query)),
                Err(reason) => drop(results.insert(index, QueryResult::Failed(reason.to_owned()))),
            }
        }
        let batches = by_member.into_iter().map(|(member, queries)| async move {
            let (indices, queries): (Vec<_>, Vec<_>) = queries.into_iter().unzip();
            let mut results = Vec::new();
            for batch in queries.chunks(MAX_BATCH_SIZE) {
                results.extend(self.run_batch(member, batch.to_vec(), at).await);
            }
            indices.into_iter().zip(results)
        });
        results.extend(futures::future::join_all(batches).await.into_iter().flatten());
        let copies = queries.iter().zip(&sources);
        copies.filter_map(|((_, query), source)| Some(query.select_result(results.get(source)?.clone()))).collect()
    }

    /// Returns a count of requests as its own query if the member's agent does not know all outcomes.
    fn adapt_to_agent<'q>(&self, member: &str, query: &'q Query) -> Cow<'q, Query> {
        if query.count.is_none() {
            return Cow::Borrowed(query);
        }
        let mirror = self.caches.mirror.read();
        let agent = mirror.member(member).and_then(|stored| stored.info.as_ref());
        if agent.is_some_and(|agent| agent.api_level >= OUTCOMES_API_LEVEL) {
            return Cow::Borrowed(query);
        }
        Cow::Owned(Query { count: None, ..query.clone() })
    }

    /// Sends one message to a member, and returns the results as its agent sent them.
    pub async fn send(
        &self,
        member: &str,
        queries: Vec<ProviderQuery>,
        at: Timestamp,
    ) -> Result<Vec<QueryResult>, MemberQueryError> {
        let handle = self.pending.start_query(member, self.tenant, queries, at.as_millis(), Instant::now())?;
        self.caches.streams.wake(member);
        handle.results(QUERY_TIMEOUT).await
    }

    async fn run_batch(&self, member: &str, queries: Vec<ProviderQuery>, at: Timestamp) -> Vec<QueryResult> {
        let started = Instant::now();
        let count = queries.len();
        let results = match self.send_in_turn(member, queries, at).await {
            Ok(results) if results.len() == count => results,
            Ok(results) => {
                let reason = format!("the agent returned {} results for {count} queries", results.len());
                vec![QueryResult::Failed(reason); count]
            }
            Err(error) => vec![QueryResult::Unavailable(error.to_string()); count],
        };
        let is_error = |result: &QueryResult| matches!(result, QueryResult::Failed(_) | QueryResult::Unavailable(_));
        self.metrics.record_query(
            SOURCE_LABEL,
            if results.iter().all(is_error) { "failed" } else { "ok" },
            started.elapsed(),
        );
        results
    }

    /// Like [`Self::send`], but first waits until the member's Prometheus has room for the metric queries.
    async fn send_in_turn(
        &self,
        member: &str,
        queries: Vec<ProviderQuery>,
        at: Timestamp,
    ) -> Result<Vec<QueryResult>, MemberQueryError> {
        let count = queries
            .iter()
            .filter(|query| {
                matches!(
                    query,
                    ProviderQuery::Metric(_) | ProviderQuery::Requests { .. } | ProviderQuery::Labels { .. }
                )
            })
            .count();
        let _permit = self.pending.permits.acquire(member, self.tenant, count).await?;
        let results = self.send(member, queries, at).await?;
        if count > 0 && results.iter().any(|result| matches!(result, QueryResult::Values(_) | QueryResult::Failed(_))) {
            self.pending.permits.record_response(member, self.tenant);
        }
        Ok(results)
    }
}

/// Returns the query to send, or why the agent cannot run it. An agent that cannot parse a query drops its stream.
fn to_agent_query(query: &Query, agent: Option<&AgentInfo>) -> Result<ProviderQuery, &'static str> {
    match (&query.check, agent.map(|agent| agent.has_prometheus)) {
        (Some(check), _) => Ok(ProviderQuery::Check(check.clone())),
        (None, Some(true)) => Ok(match &query.count {
            Some(count) => ProviderQuery::Requests { by_outcome: count.by_outcome.to_string() },
            None if query.wants_labels => ProviderQuery::Labels { labels_of: query.text.to_string() },
            None => ProviderQuery::Metric(query.text.to_string()),
        }),
        (None, Some(false)) => Err("the agent has no --prometheus-url"),
        (None, None) => Err("the agent reports no Prometheus"),
    }
}

#[cfg(test)]
#[path = "members_test.rs"]
mod tests;
