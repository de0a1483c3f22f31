//! The validated `analysis` of a rollout, a stage or a template.

use std::collections::BTreeMap;

use crds::{MeasuredFrom, MeasuredWorkload, MetricConvention, Percentage, QueryLanguage};
use serde::{Deserialize, Serialize};

use super::address::Address;
use super::alerts::AlertRule;
use super::metric::{AnalysisSchedule, Metric};
use super::queries::template::Template;
use super::rule::Rule;

/// The maximum number of metrics in an analysis, in addition to the success rate.
pub const MAX_METRICS: usize = 16;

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
    pub(super) fn has_success_rate(&self) -> bool {
        self.success_rate.is_some()
            || (self.metrics.is_empty() && self.alerts.is_none() && self.templates.is_none() && !self.timer_only)
    }

    /// Returns which side queries Prometheus, given the configured default.
    pub(super) fn measured_from(&self, default: MeasuredFrom) -> MeasuredFrom {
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
