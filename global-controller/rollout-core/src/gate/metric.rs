//! A metric: its rule, its source and its schedule.

use std::borrow::Cow;

use crds::{MeasuredFrom, MeasuredWorkload, MetricConvention, OnNoData, QueryLanguage};
use serde::{Deserialize, Serialize};

use super::baseline::{BASELINE_SECONDS, Discovery};
use super::queries::conventions::{
    BuiltInQueries, Instrumentation, MEAN_SECONDS, Quantile, cluster_data_end, quantile_of_means, slowdown_of,
};
use super::queries::discovery::SearchQuery;
use super::queries::query::QueryTarget;
use super::queries::template::Template;
use super::rule::Rule;
use crate::common::TimeDelta;

/// The name of the metric defined by `analysis.successRate` or by the controller configuration.
pub const SUCCESS_RATE: &str = "success-rate";
/// The name of the metric that compares the request duration with its baseline.
pub const MEAN_DURATION: &str = "mean-duration";
/// The name of the metric that counts restarts where no agent sees the pods.
pub(crate) const CONTAINER_RESTARTS: &str = "container-restarts";
/// The longest period in which restarts add up. A memory leak can take longer than a pause to repeat.
const RESTART_WINDOW_SECONDS: u32 = 1800;
/// The default `failureLimit` of queries and web checks. One bad scrape can be seen by two measurements.
const DEFAULT_FAILURE_LIMIT: u32 = 2;

/// A metric and its pass criteria.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Metric {
    /// The name of the metric, unique within its gate.
    pub name: String,
    /// The queries and pass criteria.
    pub rule: Rule,
    /// Set unless a user wrote the queries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub built_in: Option<BuiltIn>,
    /// Whether no user has asked for the metric, so that a workload without requests does not hold the run (rule 96).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_implied: bool,
    /// The workloads that the metric measures instead of those of the payload.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workloads: Vec<MeasuredWorkload>,
    /// Where the metric is measured. Set only in a [`Gate`](super::Gate), because it depends on the defaults of the run.
    pub source: MetricSource,
    /// When and how often the metric is measured.
    pub schedule: AnalysisSchedule,
}

/// Where a metric is measured.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MetricSource {
    /// The configured source or the address that the hub calls. `None` if each member's agent measures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The language that the rollout declares for the queries. `None` uses that of the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query_language: Option<QueryLanguage>,
}

/// Marks a metric whose queries depend on each workload's [`Instrumentation`]. Its rule has those of the most common one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuiltIn {
    /// The only convention that may be used.
    pub convention: Option<MetricConvention>,
}

impl Metric {
    /// Returns the metric that fails at the third restart of a container, or `None` unless this metric is a success rate
    /// with built-in queries (rule 28).
    pub(crate) fn restart_metric(&self) -> Option<Self> {
        let query = self.instrumentation(Discovery::default())?.queries(self.measured_from()).restarts.clone();
        Some(Self {
            name: format!("{}{CONTAINER_RESTARTS}", self.name.strip_suffix(SUCCESS_RATE)?),
            rule: Rule::Values { query, condition: "value <= 2".parse().ok()? },
            schedule: AnalysisSchedule {
                failure_limit: Some(0),
                max_pause_seconds: RESTART_WINDOW_SECONDS,
                ..self.schedule
            },
            ..self.clone()
        })
    }

    /// Returns the name of the success rate that this metric is derived from, or else its own name.
    pub(crate) fn rate_name(&self) -> Cow<'_, str> {
        let mut prefixes = [MEAN_DURATION, CONTAINER_RESTARTS].into_iter();
        match prefixes.find_map(|suffix| self.name.strip_suffix(suffix)) {
            Some(prefix) if self.built_in.is_some() || self.rule.counts_requests() => {
                format!("{prefix}{SUCCESS_RATE}").into()
            }
            _ => self.name.as_str().into(),
        }
    }

    /// Returns the instrumentation to query, or `None` if a user wrote the queries.
    pub(crate) fn instrumentation(&self, discovery: Discovery) -> Option<Instrumentation> {
        let convention = self.built_in?.convention;
        let found = discovery.found.filter(|found| convention.is_none_or(|allowed| found.convention() == allowed));
        Some(found.unwrap_or_else(|| Instrumentation::most_common(convention)))
    }

    /// Returns whether what an earlier search found is of a convention that this metric may use.
    pub(crate) fn accepts(&self, discovery: Discovery) -> bool {
        let default = discovery.is_confirmed.then(|| Instrumentation::most_common(None));
        self.instrumentation(discovery).zip(discovery.found.or(default)).is_none_or(|(used, found)| used == found)
    }

    /// Returns the query templates for a workload.
    pub(crate) fn templates(&self, discovery: Discovery) -> Vec<&Template> {
        let Some(instrumentation) = self.instrumentation(discovery) else { return self.rule.templates() };
        let queries = instrumentation.queries(self.measured_from());
        match self.rule {
            Rule::SuccessRate { .. } => vec![&queries.good, &queries.total],
            Rule::Duration { .. } => vec![&queries.duration],
            Rule::Values { .. } | Rule::Check { .. } => vec![&queries.restarts],
        }
    }

    /// Returns the built-in queries, if this is a success rate that has them.
    pub(crate) fn rate_queries(&self, discovery: Discovery) -> Option<&'static BuiltInQueries> {
        let instrumentation = self.instrumentation(discovery).filter(|_| self.rule.is_success_rate())?;
        Some(instrumentation.queries(self.measured_from()))
    }

    /// Returns the queries that search for a workload's instrumentation. Empty once it is known.
    pub(crate) fn discovery_queries(&self, discovery: Discovery) -> Vec<(SearchQuery, &'static Template)> {
        match self.built_in {
            Some(BuiltIn { convention }) if self.rule.is_success_rate() && !discovery.is_confirmed => {
                discovery.search.queries(convention, self.measured_from())
            }
            _ => Vec::new(),
        }
    }

    /// Returns the query for the time at which a cluster's data ends, if this is a success rate or a duration.
    pub(crate) fn data_end_template(&self, discovery: Discovery) -> Option<&'static Template> {
        let from = self.measured_from();
        let built_in = self.instrumentation(discovery).map(|found| &found.queries(from).data_end);
        self.rule.counts_requests().then(|| built_in.unwrap_or_else(|| cluster_data_end(from)))
    }

    /// Returns the query for a quantile of a duration's two-minute means that ended within the window.
    pub(crate) fn quantile_template(&self, discovery: Discovery, quantile: Quantile) -> Option<Cow<'static, Template>> {
        let Rule::Duration { query, .. } = &self.rule else { return None };
        let built_in = self.instrumentation(discovery).map(|found| found.queries(self.measured_from()));
        Some(match (built_in, quantile) {
            (Some(queries), Quantile::LowerQuartile) => Cow::Borrowed(&queries.usual_duration),
            (Some(queries), Quantile::Median) => Cow::Borrowed(&queries.median_duration),
            (None, _) => Cow::Owned(quantile_of_means(&query.over_seconds(MEAN_SECONDS), quantile)),
        })
    }

    /// Returns the query for the factor by which a duration has risen since the baseline that ended `offset_seconds` ago.
    pub(crate) fn slowdown_template(&self, discovery: Discovery, offset_seconds: i64) -> Option<Template> {
        let Rule::Duration { query, .. } = &self.rule else { return None };
        Some(match self.instrumentation(discovery) {
            Some(found) => found.slowdown_query(self.measured_from(), BASELINE_SECONDS, offset_seconds),
            None => slowdown_of(query, BASELINE_SECONDS, offset_seconds),
        })
    }

    /// Returns which side runs the queries.
    pub(crate) fn measured_from(&self) -> MeasuredFrom {
        if self.source.name.is_some() { MeasuredFrom::Hub } else { MeasuredFrom::Member }
    }

    /// Returns the number of failed measurements that a series may have. A statistical test allows for chance itself.
    pub(crate) fn failure_limit(&self) -> u32 {
        match self.schedule.failure_limit {
            _ if self.rule.runs_once() => 0,
            Some(limit) => limit,
            None if self.rule.counts_requests() => 0,
            None => DEFAULT_FAILURE_LIMIT,
        }
    }

    /// Returns whether this is a custom query or a web check whose author has left its tolerance to the defaults.
    pub(crate) fn tolerates_blips(&self) -> bool {
        self.schedule.failure_limit.is_none() && !self.rule.counts_requests() && !self.rule.runs_once()
    }

    /// Returns whether the metric is measured separately for each member.
    pub(crate) fn is_per_member(&self) -> bool {
        self.source.name.is_none() || self.rule.any_template(Template::selects_member)
    }

    /// Returns where the queries for a member run.
    pub(crate) fn target(&self, member: &str) -> QueryTarget {
        self.source.name.clone().map_or_else(|| QueryTarget::Member(member.to_owned()), QueryTarget::Source)
    }

    /// Returns the number of measurements per series that a pause of this length requires (rule 23).
    pub(crate) fn required_measurements(&self, pause_seconds: u32) -> u32 {
        let AnalysisSchedule { interval_seconds, initial_delay_seconds, min_samples, .. } = self.schedule;
        let intervals = pause_seconds.saturating_sub(initial_delay_seconds) / interval_seconds.max(1);
        if self.rule.runs_once() { 1 } else { min_samples.max(intervals) }
    }

    /// Returns the seconds from the time a member is healthy to its first measurement in a pause of this length.
    pub(crate) fn first_measurement_seconds(&self, pause_seconds: u32) -> u32 {
        match self.schedule.initial_delay_seconds {
            delay if self.rule.runs_once() => delay,
            0 => self.schedule.interval_seconds.min(pause_seconds),
            delay => delay + self.schedule.interval_seconds,
        }
    }
}

/// When and how often measurements are taken, and how many must pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AnalysisSchedule {
    /// The seconds between measurements, at least 5.
    pub interval_seconds: u32,
    /// The seconds after a member becomes healthy that are not measured.
    #[serde(default)]
    pub initial_delay_seconds: u32,
    /// The number of failed measurements allowed per series. `None` uses the default of the rule.
    pub failure_limit: Option<u32>,
    /// The number of conclusive measurements required per series, at least 1.
    pub min_samples: u32,
    /// What to do if there is no data at the end of the pause.
    pub on_no_data: OnNoData,
    /// The seconds after the start of the pause during which insufficient evidence is not reported as a hold.
    pub max_pause_seconds: u32,
}

impl Default for AnalysisSchedule {
    fn default() -> Self {
        Self {
            interval_seconds: 30,
            initial_delay_seconds: 0,
            failure_limit: None,
            min_samples: 1,
            on_no_data: OnNoData::Hold,
            max_pause_seconds: 0,
        }
    }
}

impl AnalysisSchedule {
    pub(crate) fn interval(self) -> TimeDelta {
        TimeDelta::from_secs(self.interval_seconds.max(1).into())
    }

    /// Returns the full `{{window}}` of a success rate. `increase` needs two samples, and the default scrape interval of
    /// Prometheus is one minute.
    pub(crate) fn rate_window_seconds(self) -> i64 {
        2 * i64::from(self.interval_seconds.max(60))
    }

    /// Returns the seconds for which a slowdown may be a warm-up: ten intervals, and two to five minutes.
    pub(crate) fn slow_start_seconds(self) -> u32 {
        self.interval_seconds.saturating_mul(10).clamp(120, 300)
    }

    pub(crate) fn rate_window(self) -> TimeDelta {
        TimeDelta::from_secs(self.rate_window_seconds())
    }

    pub(crate) fn initial_delay(self) -> TimeDelta {
        TimeDelta::from_secs(self.initial_delay_seconds.into())
    }

    /// Returns the longest range that a query can read by the end of a pause without holding the run, in seconds.
    pub(crate) fn longest_range(self, pause_seconds: u32) -> u32 {
        pause_seconds.max(self.max_pause_seconds).max(self.initial_delay_seconds)
    }
}
