//! The gate settings of the controller configuration, and what a run copies from them.

use std::collections::{BTreeMap, BTreeSet};

use crds::{GateMode, MeasuredFrom, MetricConvention, Percentage, QueryLanguage};
use serde::{Deserialize, Serialize};

use super::address::Origin;
use super::metric::Metric;
use super::queries::labels::SourceLabels;
use super::queries::template::Template;
use super::spec::Analysis;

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
    /// Whether an Alertmanager is configured, which an alert gate needs.
    pub has_alertmanager: bool,
    /// The default gate for rollouts that do not define one.
    pub success_rate: DefaultRate,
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
