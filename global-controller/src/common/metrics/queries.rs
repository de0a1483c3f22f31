//! Metrics for Prometheus queries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

/// The results of a query to a configured source.
const RESULTS: [&str; 10] = [
    "ok",
    "timeout",
    "http",
    "unreachable",
    "bad_query",
    "too_large",
    "warning",
    "invalid_response",
    "busy",
    "misconfigured",
];

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct QueryLabels {
    source: String,
    /// "ok", or the kind of failure.
    result: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct SourceLabels {
    source: String,
}

/// Metrics for Prometheus queries. Clones share the same values.
#[derive(Clone, Debug)]
pub struct QueryMetrics {
    queries: Family<QueryLabels, Counter>,
    duration: Family<SourceLabels, Histogram, fn() -> Histogram>,
    backlog_rounds: Family<SourceLabels, Gauge>,
    backlog_age: Family<SourceLabels, Gauge<f64, AtomicU64>>,
    /// The sources that have backlog series. An idle source exports zero, so that a missing series means a missing scrape.
    backlog_sources: Arc<Mutex<BTreeSet<String>>>,
}

/// Returns a duration histogram from 1ms (a server on the same node) to 65s (above the longest attempt timeout).
fn duration_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 17))
}

impl Default for QueryMetrics {
    fn default() -> Self {
        Self {
            queries: Family::default(),
            duration: Family::new_with_constructor(duration_histogram as fn() -> Histogram),
            backlog_rounds: Family::default(),
            backlog_age: Family::default(),
            backlog_sources: Arc::default(),
        }
    }
}

impl QueryMetrics {
    /// Registers the metrics.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let help = "Prometheus queries by source and result";
        registry.register("prometheus_queries", help, self.queries.clone());
        let help = "Duration of Prometheus queries including retries, by source";
        registry.register_with_unit("prometheus_query_duration", help, Unit::Seconds, self.duration.clone());
        let help = "Rollouts whose due measurements wait for a source or are querying it";
        registry.register("analysis_backlog_rollouts", help, self.backlog_rounds.clone());
        let help = "Time for which the oldest due measurement has waited for a source or queried it";
        registry.register_with_unit("analysis_backlog", help, Unit::Seconds, self.backlog_age.clone());
    }

    /// Replaces the number of unfinished rounds and the age of the oldest, by source.
    pub(crate) fn set_backlog(&self, backlog: &BTreeMap<&str, (u32, Duration)>) {
        let mut sources = self.backlog_sources.lock();
        sources.extend(backlog.keys().map(|source| (*source).to_owned()));
        for source in sources.iter() {
            let (rounds, age) = backlog.get(source.as_str()).copied().unwrap_or_default();
            let labels = SourceLabels { source: source.clone() };
            self.backlog_rounds.get_or_create(&labels).set(rounds.into());
            self.backlog_age.get_or_create(&labels).set(age.as_secs_f64());
        }
    }

    /// Returns the number of successful queries to a source.
    pub fn success_count(&self, source: &str) -> u64 {
        self.queries.get_or_create(&QueryLabels { source: source.to_owned(), result: "ok" }).get()
    }

    pub(crate) fn record_query(&self, source: &str, result: &'static str, elapsed: Duration) {
        self.queries.get_or_create(&QueryLabels { source: source.to_owned(), result }).inc();
        self.duration.get_or_create(&SourceLabels { source: source.to_owned() }).observe(elapsed.as_secs_f64());
    }

    /// Exports the series of a new source before its first query.
    pub(crate) fn add_source(&self, source: &str) {
        for result in RESULTS {
            drop(self.queries.get_or_create(&QueryLabels { source: source.to_owned(), result }));
        }
        let labels = SourceLabels { source: source.to_owned() };
        drop(self.backlog_rounds.get_or_create(&labels));
        drop(self.backlog_age.get_or_create(&labels));
    }
}
