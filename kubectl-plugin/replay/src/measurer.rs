//! Answers the gate's queries from the history, in few requests.
//!
//! The gate asks the same query for each cluster and every 30 seconds. One range query therefore answers it for many clusters and
//! times. Each of its points is evaluated like an instant query, from the samples until then, and the gate gets it only at that time.

use std::collections::BTreeMap;

use crds::QueryResult;
use futures::future::join_all;
use gate_query::{BatchQuery, Batcher, MAX_QUERY_BYTES, batch_size, read_output};
use prometheus_query::{QueryFailure, QueryOutput, RangeSeries};
use rollout_core::{MEMBER_MARK, Query, TimeDelta, Timestamp};

use crate::scan::SHORT_STEP;
use crate::server::{Server, Times, may_be_too_big, round_down};
use crate::signals::quote;
use crate::workload::cluster_value;

/// The longest time for which a query is answered in advance.
const LONGEST_RANGE: TimeDelta = TimeDelta::from_mins(30);

/// Replaces the pattern of a workload's pods with their names. Prometheus looks up a name, but tests a pattern against every pod
/// that it has stored, which takes most of the time of a query.
#[derive(Clone, Default)]
pub(crate) struct PodNames {
    pub pattern: String,
    /// The names as a regular expression, if all are known.
    pub names: Option<String>,
}

impl PodNames {
    pub fn apply(&self, query: &str) -> String {
        let narrowed = self.names.as_ref().map(|names| query.replace(&self.pattern, names));
        narrowed.filter(|narrowed| narrowed.len() <= MAX_QUERY_BYTES).unwrap_or_else(|| query.to_owned())
    }
}

/// A query and its evaluation time.
#[derive(Clone, Copy)]
pub(crate) struct TimedQuery<'a> {
    pub query: &'a Query,
    pub at: Timestamp,
    /// The time until which the gate is likely to ask the same, for any cluster.
    pub again_until: Timestamp,
}

/// The answer to a query for some clusters and times.
struct Answer {
    times: Times,
    /// By the value of the cluster label.
    series: BTreeMap<String, Result<Vec<RangeSeries>, QueryFailure>>,
    /// The batch that was sent, which knows the result of a cluster without series.
    batch: Option<BatchQuery>,
}

/// Answers the queries about one workload in a short period.
pub(crate) struct Measurer<'a> {
    server: &'a Server<'a>,
    /// `None` if the queries cannot be batched.
    batcher: Option<&'a Batcher>,
    /// The sorted values of the cluster label.
    clusters: Vec<String>,
    pods: PodNames,
    /// By the template of their query.
    answers: BTreeMap<String, Vec<Answer>>,
}

impl<'a> Measurer<'a> {
    pub fn new(
        server: &'a Server<'a>,
        batcher: Option<&'a Batcher>,
        mut clusters: Vec<String>,
        pods: PodNames,
    ) -> Self {
        clusters.sort();
        Self { server, batcher, clusters, pods, answers: BTreeMap::new() }
    }

    /// Returns the result of each query at its time.
    ///
    /// # Errors
    ///
    /// Fails if the server has an outage. A query that it rejects has a result, which the gate judges.
    pub async fn run(&mut self, queries: &[TimedQuery<'_>]) -> Result<Vec<QueryResult>, QueryFailure> {
        let mut missing: BTreeMap<(&str, bool, Timestamp), (Times, Vec<&str>)> = BTreeMap::new();
        let earliest = queries.iter().map(|one| one.at).min().unwrap_or_default();
        for &TimedQuery { query, at, again_until } in
            queries.iter().filter(|one| self.find(one.query, one.at).is_none())
        {
            let (template, cluster) = split(query);
            let is_aligned = round_down(at, SHORT_STEP) == at;
            let (wanted, group) = if is_aligned {
                let last = again_until.clamp(at, at + LONGEST_RANGE);
                (Times::aligned(at, last, SHORT_STEP), round_down(Timestamp::EPOCH + (at - earliest), LONGEST_RANGE))
            } else {
                (Times::once(at), at)
            };
            let (times, clusters) = missing.entry((template, is_aligned, group)).or_insert((wanted, Vec::new()));
            *times = Times { first: times.first.min(wanted.first), last: times.last.max(wanted.last), ..wanted };
            clusters.push(cluster);
        }
        let fetches = missing.iter().map(|((template, ..), (times, clusters))| self.fetch(template, clusters, *times));
        let fetched = join_all(fetches).await;
        for ((template, ..), answers) in missing.into_keys().zip(fetched) {
            self.answers.entry(template.to_owned()).or_default().extend(answers?);
        }
        let read = |&TimedQuery { query, at, .. }: &TimedQuery<'_>| {
            let (_, cluster) = split(query);
            let output =
                self.find(query, at).map_or(QueryOutput::Failed(QueryFailure::Busy), |answer| answer.read(cluster, at));
            read_output(query, "", &output)
        };
        Ok(queries.iter().map(read).collect())
    }

    /// Drops the answers that have long ended at a time, so that a slow release takes no more memory.
    pub fn forget(&mut self, now: Timestamp) {
        self.answers.retain(|_, answers| {
            answers.retain(|answer| answer.times.last + LONGEST_RANGE >= now);
            !answers.is_empty()
        });
    }

    fn find(&self, query: &Query, at: Timestamp) -> Option<&Answer> {
        let (template, cluster) = split(query);
        self.answers
            .get(template)?
            .iter()
            .find(|answer| answer.times.contains(at) && answer.series.contains_key(cluster))
    }

    /// Answers a query for the `wanted` clusters, and for those that share a batch with them.
    async fn fetch(&self, template: &str, wanted: &[&str], times: Times) -> Result<Vec<Answer>, QueryFailure> {
        if !template.contains(MEMBER_MARK) {
            return Ok(vec![self.fetch_single(template, "", times).await?]);
        }
        let mut answers = Vec::new();
        for clusters in self.clusters.chunks(batch_size(template, self.clusters.iter().map(String::as_str))) {
            let wanted: Vec<_> = clusters.iter().filter(|cluster| wanted.contains(&cluster.as_str())).collect();
            let batcher = self.batcher.filter(|_| clusters.len() > 1 && !wanted.is_empty());
            let values: Vec<_> = clusters.iter().map(String::as_str).collect();
            if let Some(batch) = batcher.and_then(|batcher| batcher.build(template, &values)) {
                match self.server.query(&self.pods.apply(&batch.query), times).await {
                    Ok(series) => {
                        let mut parts = batch.split_by_member(series);
                        let part_of =
                            |cluster: &String| (cluster.clone(), Ok(parts.remove(cluster).unwrap_or_default()));
                        answers.push(Answer {
                            times,
                            series: clusters.iter().map(part_of).collect(),
                            batch: Some(batch),
                        });
                        continue;
                    }
                    Err(failure) if may_be_too_big(&failure) || !failure.is_outage() => {}
                    Err(failure) => return Err(failure),
                }
            }
            for answer in join_all(wanted.iter().map(|cluster| self.fetch_single(template, cluster, times))).await {
                answers.push(answer?);
            }
        }
        Ok(answers)
    }

    async fn fetch_single(&self, template: &str, cluster: &str, times: Times) -> Result<Answer, QueryFailure> {
        let quoted = quote(cluster);
        let escaped = quoted.get(1..quoted.len() - 1).unwrap_or_default();
        let series = match self.server.query_all(&self.pods.apply(template).replace(MEMBER_MARK, escaped), times).await
        {
            Err(failure) if failure.is_outage() => return Err(failure),
            series => series,
        };
        Ok(Answer { times, series: [(cluster.to_owned(), series)].into(), batch: None })
    }
}

impl Answer {
    fn read(&self, cluster: &str, at: Timestamp) -> QueryOutput {
        let all_series = match self.series.get(cluster) {
            Some(Ok(all_series)) => all_series.as_slice(),
            Some(Err(failure)) => return QueryOutput::Failed(failure.clone()),
            None => &[],
        };
        let point_of = |(labels, points): &RangeSeries| {
            let index = points.binary_search_by_key(&at, |(time, _)| Timestamp::from_secs_f64(*time)).ok()?;
            Some((labels.clone(), points.get(index)?.1))
        };
        let vector: Vec<_> = all_series.iter().filter_map(point_of).collect();
        match &self.batch {
            Some(batch) if vector.is_empty() => QueryOutput::Vector(batch.empty_result()),
            _ => QueryOutput::Vector(vector),
        }
    }
}

/// Returns the text of a query that is the same for all clusters, and the value of its cluster.
fn split(query: &Query) -> (&str, &str) {
    query
        .member_pattern
        .as_ref()
        .map_or((query.sent_text().as_str(), ""), |pattern| (pattern.marked.as_str(), cluster_value(&pattern.value)))
}
