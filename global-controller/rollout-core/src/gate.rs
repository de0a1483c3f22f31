//! Gate definitions, and the statistics that turn query results into samples.
//!
//! Nothing here depends on a run or on the state of the fleet. The `analysis` module applies gates to runs.

pub(crate) mod address;
pub(crate) mod alerts;
pub(crate) mod baseline;
pub(crate) mod check;
pub(crate) mod condition;
pub(crate) mod effective;
pub(crate) mod finding;
pub(crate) mod measure;
pub(crate) mod queries;
mod requests;
pub(crate) mod sample;
mod serde_text;
pub(crate) mod success_rate;
pub(crate) mod wilson;

pub use address::{Address, AddressError, Origin};
pub use alerts::{AlertRule, LOST_ALERTS_PREFIX, ReceivedAlert, ReceivedAlerts, WatchdogRule};
pub use baseline::Baseline;
pub use check::{CheckTemplate, with_example_values};
pub use condition::Condition;
pub use measure::Measurement;
pub use queries::conventions::{BuiltInQueries, Instrumentation, pod_name_pattern};
pub use queries::discovery::Search;
pub use queries::labels::{PodLabels, SourceLabels, quote_label};
pub use queries::ranges::QueryRanges;
pub use queries::template::{MEMBER_MARK, MemberPattern, Query, QueryTarget, RequestCount, Template, TemplateError};
pub use requests::Requests;
pub use sample::{CheckProgress, GateId, QueryEvidence, Sample, SampleKey, Samples, SeriesHistory};
pub use success_rate::{RateLimits, RateTest};

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crds::{GateMode, MeasuredFrom, MeasuredWorkload, MetricConvention, OnNoData, Percentage, QueryLanguage};
use serde::{Deserialize, Serialize};

use baseline::{BASELINE_SECONDS, Discovery};
use queries::conventions::{MEAN_SECONDS, cluster_data_end, quantile_of_means, slowdown_of};

use crate::common::TimeDelta;

/// The name of the metric defined by `analysis.successRate` or by the controller configuration.
pub const SUCCESS_RATE: &str = "success-rate";

/// The name of the metric that compares the request duration with its baseline.
pub const MEAN_DURATION: &str = "mean-duration";

/// The name of the metric that counts restarts where no agent sees the pods.
pub(crate) const CONTAINER_RESTARTS: &str = "container-restarts";

/// The longest period in which restarts add up. A memory leak can take longer than a pause to repeat.
const RESTART_WINDOW_SECONDS: u32 = 1800;

/// The maximum number of metrics in an analysis, in addition to the success rate.
pub const MAX_METRICS: usize = 16;

/// The maximum number of workloads that a success rate measures. Each has a series on every member.
pub(crate) const MAX_WORKLOADS: usize = 32;

/// The default `failureLimit` of queries and web checks. One bad scrape can be seen by two measurements.
const DEFAULT_FAILURE_LIMIT: u32 = 2;

/// The gate settings from the controller configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GateSettings {
    /// How a pause ends while no metric source is configured.
    pub when_unconfigured: GateMode,
    /// Which side queries Prometheus for a rollout that names neither a side nor a source.
    pub from: MeasuredFrom,
    /// The label names of each source, by source name. A source without an entry has the default ones.
    pub labels: BTreeMap<String, SourceLabels>,
    /// The names of the configured Prometheus sources. The first is the default.
    pub sources: Vec<String>,
    /// The namespaces for which each source may be used, by source name. A source without an entry is unrestricted.
    pub namespaces: BTreeMap<String, BTreeSet<String>>,
    /// The query language of each source, by source name. A source without an entry uses PromQL.
    pub query_languages: BTreeMap<String, QueryLanguage>,
    /// The origins of the servers that rollouts may specify by address.
    pub allowed_origins: Vec<Origin>,
    /// The configured web sources by name, each with the namespaces for which it may be used. Empty allows all.
    pub web_sources: BTreeMap<String, BTreeSet<String>>,
    /// The default gate for rollouts that do not define one.
    pub success_rate: DefaultRate,
}

/// The default success rate rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DefaultRate {
    /// The minimum fraction of requests that must succeed.
    pub minimum: Percentage,
    /// The only convention that the built-in queries may use.
    #[serde(default)]
    pub convention: Option<MetricConvention>,
    /// The `good` and `total` queries that replace the built-in ones for the hub's sources.
    pub queries: Option<(Template, Template)>,
    /// The query for the mean duration in seconds that goes with `queries`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration: Option<Template>,
    /// The minimum number of requests for a measurement to count as evidence.
    pub min_requests: u32,
    /// Whether the built-in queries still check client errors, traffic and the duration beside `queries`. A run from stored
    /// format 1 or 2 keeps the gate that it started with.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_built_in: bool,
}

/// The settings that a run copies from the configuration when it starts (rule 26).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GateDefaults {
    /// The source to use if the rollout names none. Empty if none is configured.
    pub source: String,
    /// The side that queries Prometheus if the rollout chooses none.
    #[serde(default, skip_serializing_if = "MeasuredFrom::is_hub")]
    pub from: MeasuredFrom,
    /// The success rate rule to use if the rollout defines none.
    pub success_rate: DefaultRate,
    /// The member labels that sources take a cluster's value from. They follow the configuration, so that the run notices an edit of one.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub member_labels: BTreeSet<String>,
}

impl Default for DefaultRate {
    fn default() -> Self {
        Self {
            minimum: Percentage::DEFAULT_MINIMUM,
            convention: None,
            queries: None,
            duration: None,
            min_requests: 100,
            keeps_built_in: true,
        }
    }
}

impl GateSettings {
    /// Returns a namespace of the payload for which a web source may not be used. Empty for a cluster-scoped object.
    pub(crate) fn find_denied_namespace<'p>(&self, web_source: &str, payload: &'p crds::Payload) -> Option<&'p String> {
        let allowed = self.web_sources.get(web_source).filter(|allowed| !allowed.is_empty())?;
        let is_denied = |namespace: &&String| !allowed.contains(*namespace);
        match &payload.content {
            crds::Content::Images(workload) => Some(&workload.namespace).filter(is_denied),
            crds::Content::Manifests(manifests) => {
                manifests.objects.iter().map(|object| &object.namespace).find(is_denied)
            }
            crds::Content::Fields(fields) => Some(&fields.object.namespace).filter(is_denied),
        }
    }

    /// Returns whether the queries of an analysis are PromQL, according to the analysis or else to its source.
    pub fn is_promql(&self, analysis: &Analysis) -> bool {
        let source = analysis.source.as_ref().or(self.sources.first()).filter(|_| analysis.needs_source(self.from));
        self.is_promql_source(analysis.query_language, source.map_or("", String::as_str))
    }

    /// Returns whether queries to `source` are PromQL. The rollout's `declared` language takes precedence.
    pub(crate) fn is_promql_source(&self, declared: Option<QueryLanguage>, source: &str) -> bool {
        declared.or_else(|| self.query_languages.get(source).copied()).unwrap_or_default() == QueryLanguage::PromQl
    }

    /// Returns the label names in the source of a metric.
    pub(crate) fn labels_of(&self, metric: &Metric) -> &SourceLabels {
        self.labels_in(metric.source.name.as_deref().unwrap_or_default())
    }

    /// Returns the label names in the source with this name.
    pub fn labels_in(&self, source: &str) -> &SourceLabels {
        self.labels.get(source).unwrap_or(SourceLabels::standard())
    }

    /// Returns whether a rollout without `analysis` can be measured.
    pub(crate) fn has_default_source(&self) -> bool {
        !self.sources.is_empty() || !self.from.is_hub()
    }

    /// Returns the defaults that a run should use, given those it has already `stored`. Stored defaults are kept, unless they
    /// have no source and the run needs one, or `from` was corrected while the run `is_unchanged`.
    pub(crate) fn defaults(
        &self,
        stored: Option<GateDefaults>,
        needs_source: bool,
        is_unchanged: bool,
    ) -> GateDefaults {
        let current = self.current_defaults();
        let Some(stored) = stored else { return current };
        let has_gained_source = needs_source && stored.source.is_empty() && self.has_default_source();
        if has_gained_source || (is_unchanged && stored.from != self.from) {
            return current;
        }
        GateDefaults { member_labels: current.member_labels, ..stored }
    }

    /// Returns the defaults for a run that has stored none.
    pub(crate) fn current_defaults(&self) -> GateDefaults {
        GateDefaults {
            source: self.sources.first().cloned().unwrap_or_default(),
            from: self.from,
            success_rate: self.success_rate.clone(),
            member_labels: self.labels.values().filter_map(|labels| labels.cluster_value_from.clone()).collect(),
        }
    }
}

/// The parsed and validated `spec.analysis`. Created only by [`crate::validate`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Analysis {
    /// The name of a configured source. `None` selects the first.
    pub source: Option<String>,
    /// The address of a server to use instead of a configured source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Address>,
    /// Which side queries Prometheus: the hub or the members' agents. `None` leaves that to the source or the configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<MeasuredFrom>,
    /// The language of the queries. `None` uses that of the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query_language: Option<QueryLanguage>,
    /// Overrides for the default success rate rule, or `None` if the spec does not set `successRate`.
    pub success_rate: Option<RateRule>,
    /// Additional metrics.
    pub metrics: Vec<Metric>,
    /// The alerts that fail the gate.
    pub alerts: Option<AlertRule>,
    /// Whether nothing is measured, so that pauses end on their timer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub timer_only: bool,
    /// Whether the default gate is measured beside what the analysis lists. A run from stored format 1 or 2 keeps the gate that it
    /// started with.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adds_default_gate: bool,
    /// When and how often to measure.
    pub schedule: AnalysisSchedule,
    /// The referenced templates by name, with their arguments substituted. `None` if the analysis references none, and
    /// empty while they are not resolved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub templates: Option<BTreeMap<String, Self>>,
}

impl Analysis {
    /// Returns the resolved templates with their names.
    pub(crate) fn templates(&self) -> impl Iterator<Item = (&String, &Self)> {
        self.templates.iter().flatten()
    }

    /// Returns the analysis itself and its templates. All other methods concern only one of these parts.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.templates().map(|(_, template)| template))
    }

    /// Returns the rollout's own queries, each with its path below the analysis at `field`.
    pub fn queries(&self, field: &str) -> Vec<(String, &Template)> {
        let rate = self.success_rate.iter().flat_map(RateRule::list_queries);
        let rate = rate.map(|(name, query)| (format!("{field}.successRate.{name}"), query));
        let metrics = self.metrics.iter().enumerate().filter_map(|(index, metric)| match &metric.rule {
            Rule::Values { query, .. } => Some((format!("{field}.metrics[{index}].query"), query)),
            Rule::SuccessRate { .. } | Rule::Duration { .. } | Rule::Check { .. } => None,
        });
        rate.chain(metrics).collect()
    }

    /// Returns the checks, each with the name of its metric.
    pub fn checks(&self) -> impl Iterator<Item = (&str, &crds::CheckSpec)> {
        self.metrics.iter().filter_map(|metric| Some((metric.name.as_str(), metric.rule.check()?)))
    }

    /// Returns whether the analysis asks for a success rate. One that lists nothing does.
    fn has_success_rate(&self) -> bool {
        self.success_rate.is_some()
            || (self.metrics.is_empty() && self.alerts.is_none() && self.templates.is_none() && !self.timer_only)
    }

    /// Returns which side queries Prometheus, given the configured default.
    fn measured_from(&self, default: MeasuredFrom) -> MeasuredFrom {
        let names_server = self.source.is_some() || self.address.is_some();
        self.from.unwrap_or(if names_server { MeasuredFrom::Hub } else { default })
    }

    /// Returns whether the analysis queries a configured Prometheus source, given the configured default of `from`.
    pub(crate) fn needs_source(&self, default: MeasuredFrom) -> bool {
        // A source that is named for the default gate must exist, and be open to the payload's namespaces (rule 46).
        let has_queries = self.has_queries() || (self.adds_default_gate && self.source.is_some());
        self.measured_from(default).is_hub() && has_queries && self.address.is_none()
    }

    /// Returns whether the analysis queries any Prometheus.
    pub(crate) fn has_queries(&self) -> bool {
        self.has_success_rate() || self.metrics.iter().any(|metric| metric.rule.check().is_none())
    }
}

/// A rollout's success rate rule. Fields that are `None` use the configured defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RateRule {
    /// The minimum fraction of requests that must succeed.
    pub minimum: Option<Percentage>,
    /// The `good` and `total` queries.
    pub queries: Option<(Template, Template)>,
    /// The query for the mean duration in seconds that goes with `queries`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<Template>,
    /// The minimum number of requests for a measurement to count as evidence.
    pub min_requests: Option<u32>,
    /// The only convention that the built-in queries may use.
    pub convention: Option<MetricConvention>,
    /// The limit of the request duration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_slowdown: Option<MaxSlowdown>,
    /// The workloads to measure instead of those of the payload.
    pub workloads: Vec<MeasuredWorkload>,
}

impl RateRule {
    /// Returns the user's queries, each with the name of its field.
    pub(crate) fn list_queries(&self) -> impl Iterator<Item = (&'static str, &Template)> {
        let counts = self.queries.iter().flat_map(|(good, total)| [("good", good), ("total", total)]);
        counts.chain(self.duration.iter().map(|duration| ("duration", duration)))
    }
}

/// The factor by which the mean request duration may exceed its baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MaxSlowdown {
    /// The factor in tenths, above 10.
    Tenths(u32),
    /// The duration is not checked.
    Unlimited,
}

impl Default for MaxSlowdown {
    /// On the recorded traffic, 1.5 rolls back no more good releases than no check does.
    fn default() -> Self {
        Self::Tenths(15)
    }
}

impl std::str::FromStr for MaxSlowdown {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse_tenths = || {
            let number = text.strip_suffix('x')?;
            let (whole, tenths) = number.split_once('.').unwrap_or((number, "0"));
            format!("{whole}{tenths}").parse().ok().filter(|factor| tenths.len() == 1 && (11..10_000).contains(factor))
        };
        match text {
            "Unlimited" => Ok(Self::Unlimited),
            _ => parse_tenths().map(Self::Tenths).ok_or("must be a factor from 1.1x to 999x, or Unlimited"),
        }
    }
}

/// Marks a metric whose queries depend on each workload's [`Instrumentation`]. Its rule has those of the most common one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuiltIn {
    /// The only convention that may be used.
    pub convention: Option<MetricConvention>,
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

/// The metrics and alerts that a run checks, and their thresholds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Gate {
    /// The metrics to measure. Empty if the gate checks only alerts.
    pub metrics: Vec<Metric>,
    /// The alerts that fail the gate. The analysis and each of its templates can have one rule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alerts: Vec<AlertRule>,
    /// The seconds after the start of the pause during which insufficient evidence is not reported as a hold.
    pub max_pause_seconds: u32,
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
    /// Where the metric is measured. Set only in a [`Gate`], because it depends on the defaults of the run.
    pub source: MetricSource,
    /// When and how often the metric is measured.
    pub schedule: AnalysisSchedule,
}

/// The queries of a metric, and the criteria that their results must meet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", tag = "kind")]
pub enum Rule {
    /// The fraction of requests that succeed.
    SuccessRate {
        /// The query that counts successful requests.
        good: Template,
        /// The query that counts all requests.
        total: Template,
        /// The minimum fraction of requests that must succeed.
        minimum: Percentage,
        /// The minimum number of requests for a measurement to count as evidence.
        min_requests: u32,
    },
    /// The mean request duration compared with its baseline.
    Duration {
        /// The query for the mean, in seconds.
        query: Template,
        /// The allowed ratio of the two in tenths, above 10.
        max_slowdown_tenths: u32,
    },
    /// Values that must meet a condition.
    Values {
        /// The query to run.
        query: Template,
        /// The condition that the result must meet.
        condition: Condition,
    },
    /// A check, whose verdict comes from its provider.
    Check {
        /// The provider and its settings.
        check: CheckTemplate,
    },
}

impl Rule {
    /// Returns the settings if the rule is a check.
    pub(crate) fn check(&self) -> Option<&crds::CheckSpec> {
        if let Self::Check { check } = self { Some(check.spec()) } else { None }
    }

    /// Returns whether the rule is measured once per pause instead of at every interval.
    pub(crate) fn runs_once(&self) -> bool {
        self.check().is_some_and(crds::CheckSpec::runs_once)
    }

    /// Returns whether any template of the rule, including that of a check, meets `predicate`.
    pub(crate) fn any_template(&self, predicate: impl Fn(&Template) -> bool) -> bool {
        match self {
            Self::Check { check } => predicate(check.placeholders()),
            _ => self.templates().into_iter().any(predicate),
        }
    }

    /// Returns whether all queries use `{{pods}}`, so that they can distinguish a pod canary from the old pods.
    pub(crate) fn selects_pods(&self) -> bool {
        !matches!(self, Self::Check { .. }) && self.templates().into_iter().all(Template::selects_pods)
    }

    /// Returns whether the rule reads a short window of each workload's requests, and accumulates its own evidence.
    pub(crate) fn counts_requests(&self) -> bool {
        matches!(self, Self::SuccessRate { .. } | Self::Duration { .. })
    }

    pub(crate) fn is_success_rate(&self) -> bool {
        matches!(self, Self::SuccessRate { .. })
    }

    /// Returns whether the rule is a success rate that server errors cannot fail. It still checks client errors and traffic.
    pub(crate) fn ignores_server_errors(&self) -> bool {
        matches!(self, Self::SuccessRate { minimum, .. } if *minimum == Percentage::ZERO)
    }

    /// Returns the allowed ratio to the baseline, if the rule checks the request duration.
    pub(crate) fn max_slowdown(&self) -> Option<f64> {
        let Self::Duration { max_slowdown_tenths, .. } = self else { return None };
        Some(f64::from(*max_slowdown_tenths) / 10.0)
    }

    /// Returns whether each query of the rule must return a single series.
    pub(crate) fn requires_one_series(&self) -> bool {
        match self {
            Self::SuccessRate { .. } | Self::Duration { .. } => true,
            Self::Values { condition, .. } => condition.requires_one_series(),
            Self::Check { .. } => false,
        }
    }

    /// Returns all query templates of the rule.
    pub(crate) fn templates(&self) -> Vec<&Template> {
        match self {
            Self::SuccessRate { good, total, .. } => vec![good, total],
            Self::Values { query, .. } | Self::Duration { query, .. } => vec![query],
            Self::Check { .. } => Vec::new(),
        }
    }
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

    /// Returns the query for the requests without a client or server error, if this is a success rate with built-in queries.
    pub(crate) fn successful_template(&self, discovery: Discovery) -> Option<&'static Template> {
        let instrumentation = self.instrumentation(discovery).filter(|_| self.rule.is_success_rate())?;
        Some(&instrumentation.queries(self.measured_from()).successful)
    }

    /// Returns the queries that search for a workload's instrumentation. Empty once it is known.
    pub(crate) fn discovery_queries(&self, discovery: Discovery) -> Vec<&'static Template> {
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
    pub(crate) fn quantile_template(&self, discovery: Discovery, share: f64) -> Option<Template> {
        let Rule::Duration { query, .. } = &self.rule else { return None };
        Some(match self.instrumentation(discovery) {
            Some(found) => found.quantile_query(self.measured_from(), share),
            None => quantile_of_means(&query.over_seconds(MEAN_SECONDS), share),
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

impl Gate {
    /// Returns the duration that goes with a success rate.
    pub(crate) fn duration_of(&self, rate: &Metric) -> Option<&Metric> {
        self.metrics.iter().find(|other| other.rule.max_slowdown().is_some() && other.rate_name() == rate.name)
    }
}
