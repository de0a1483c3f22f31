//! The part of a gate that can judge a past release, and the settings with which a user can loosen it (rule 100).

use std::sync::Arc;

use crds::{ClusterScopeRollout, MeasuredFrom, MeasuredWorkload, Percentage, QueryLanguage, Seconds};
use serde_json::{Value, json};

use super::{Release, ReleasedCluster};
use crate::common::{StageName, TimeDelta, format};
use crate::gate::{
    Analysis, DefaultRate, Gate, GateSettings, Instrumentation, MaxSlowdown, Metric, Rule, SourceLabels, Template,
};
use crate::model::Rollout;
use crate::model::placeholders::list_workloads;
use crate::validate::validate;

/// The pause without a rollout, as in the examples.
const DEFAULT_PAUSE_SECONDS: u32 = 300;
/// The pause for a rollout that has none. It equals the default soak.
const SHORTEST_PAUSE_SECONDS: u32 = 60;
/// The name of the one source that answers all queries.
const SOURCE: &str = "default";

/// The gate of one stage, with the history of one Prometheus as its only evidence.
#[derive(Clone, Debug)]
pub struct PastGate {
    analysis: Option<Analysis>,
    stage: StageName,
    /// The longest pause or soak that the stage states, or 0.
    pause_seconds: u32,
    settings: Arc<GateSettings>,
    /// The gate of the stage, with the parts that cannot be replayed.
    whole: Option<Gate>,
    /// The metrics that can be replayed, as the one source measures them.
    metrics: Vec<Arc<Metric>>,
}

/// A setting of `analysis` that lets more releases pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loosening {
    /// `successRate.minimum`.
    Minimum(Percentage),
    /// `successRate.maxSlowdown`, as a whole factor.
    MaxSlowdown(u32),
    /// `successRate.minRequests`.
    MinRequests(u32),
    /// `initialDelay`, in seconds.
    InitialDelay(u32),
}

impl Loosening {
    /// Returns the path of the field below `analysis`, and its value.
    pub fn field(self) -> (&'static [&'static str], Value) {
        match self {
            Self::Minimum(minimum) => (&["successRate", "minimum"], json!(minimum)),
            Self::MaxSlowdown(factor) => (&["successRate", "maxSlowdown"], json!(format!("{factor}x"))),
            Self::MinRequests(requests) => (&["successRate", "minRequests"], json!(requests)),
            Self::InitialDelay(seconds) => (&["initialDelay"], json!(Seconds(seconds.into()).to_string())),
        }
    }
}

impl PastGate {
    /// Returns the gate of the last stage of a rollout, or the default gate. A stage that only takes the remaining members does not count.
    pub fn new(rollout: Option<&Rollout>, defaults: DefaultRate, labels: SourceLabels) -> Self {
        let settings = Arc::new(GateSettings {
            sources: vec![SOURCE.to_owned()],
            labels: [(SOURCE.to_owned(), SourceLabels { cluster_value_from: None, ..labels })].into(),
            success_rate: defaults,
            ..GateSettings::default()
        });
        let Some(Rollout { pipeline, .. }) = rollout else {
            return Self::build(None, StageName::unnamed(), DEFAULT_PAUSE_SECONDS, settings);
        };
        let index = pipeline.stages.iter().rposition(|stage| !stage.is_trivial() || stage.analysis.is_some());
        let index = index.unwrap_or(0);
        let stage = pipeline.stage_at(index);
        let analysis = pipeline.analysis_of(index).cloned();
        Self::build(analysis, stage.name.clone(), stage.longest_pause(), settings)
    }

    fn build(analysis: Option<Analysis>, stage: StageName, pause_seconds: u32, settings: Arc<GateSettings>) -> Self {
        let whole = Gate::of_stage(analysis.as_ref(), pause_seconds > 0, &settings.current_defaults());
        let replayable = whole.iter().flat_map(|gate| &gate.metrics).filter(|metric| find_omission(metric).is_none());
        let metrics = replayable.map(|metric| Arc::new(move_to_source(Metric::clone(metric)))).collect();
        Self { analysis, stage, pause_seconds, settings, whole, metrics }
    }

    /// Returns the workloads that the gate of `rollout` measures.
    pub fn list_workloads(&self, rollout: &Rollout) -> Vec<MeasuredWorkload> {
        let listed: Vec<_> = self.all_metrics().flat_map(|metric| metric.workloads.clone()).collect();
        match &rollout.payload {
            Some(payload) if listed.is_empty() => list_workloads(&payload.content, ""),
            _ => listed,
        }
    }

    /// Returns the pause that follows the updates.
    pub fn pause(&self) -> TimeDelta {
        TimeDelta::from_secs(self.replayed_pause_seconds().into())
    }

    fn replayed_pause_seconds(&self) -> u32 {
        if self.pause_seconds == 0 { SHORTEST_PAUSE_SECONDS } else { self.pause_seconds }
    }

    /// Returns whether any metric can be replayed.
    pub fn has_metrics(&self) -> bool {
        !self.metrics.is_empty()
    }

    /// Returns whether a user has written none of the queries.
    pub fn is_built_in(&self) -> bool {
        self.metrics.iter().all(|metric| metric.built_in.is_some())
    }

    /// Returns whether all queries are PromQL, which can be batched.
    pub fn is_promql(&self) -> bool {
        self.all_metrics().all(|metric| metric.source.query_language.unwrap_or_default() == QueryLanguage::PromQl)
    }

    /// Describes the gate: "success-rate (minimum 99.5%), errors of stage prod, with a pause of 5m".
    pub fn describe(&self) -> String {
        let describe = |metric: &Arc<Metric>| match (&metric.rule, metric.rule.max_slowdown()) {
            (Rule::SuccessRate { minimum, .. }, _) => format!("{} (minimum {minimum})", metric.name),
            (_, Some(factor)) => format!("{} (at most {factor}x)", metric.name),
            _ => metric.name.clone(),
        };
        let names: Vec<_> = self.metrics.iter().map(describe).collect();
        let stage = if self.stage.is_empty() { String::new() } else { format!(" of stage {}", self.stage) };
        let pause = format::duration(self.replayed_pause_seconds().into());
        format!("{}{stage}, with a pause of {pause}", format::list(&names))
    }

    /// Lists the parts of the gate that cannot be replayed, each with the reason.
    pub fn list_omissions(&self) -> Vec<String> {
        let Some(gate) = &self.whole else { return Vec::new() };
        let describe = |metric: &Arc<Metric>| Some(format!("metric {} ({})", metric.name, find_omission(metric)?));
        let alerts = (!gate.alerts.is_empty()).then(|| "alerts".to_owned());
        gate.metrics.iter().filter_map(describe).chain(alerts).collect()
    }

    /// Returns the gate as it would be if a user wrote this setting in its `analysis`, or `None` if that loosens no metric.
    pub fn loosen(&self, loosening: Loosening) -> Option<Self> {
        let is_stricter = |metric: &Arc<Metric>| match (loosening, &metric.rule) {
            (Loosening::Minimum(new), Rule::SuccessRate { minimum, .. }) => new.ratio() < minimum.ratio(),
            (Loosening::MinRequests(new), Rule::SuccessRate { min_requests, .. }) => new < *min_requests,
            (Loosening::MaxSlowdown(new), Rule::Duration { max_slowdown_tenths, .. }) => {
                10 * new > *max_slowdown_tenths
            }
            (Loosening::InitialDelay(new), _) => new > metric.schedule.initial_delay_seconds,
            _ => false,
        };
        if !self.metrics.iter().any(is_stricter) {
            return None;
        }
        let mut analysis = self.analysis.clone().unwrap_or(Analysis { adds_default_gate: true, ..Analysis::default() });
        let rate = &mut analysis.success_rate;
        match loosening {
            Loosening::Minimum(minimum) => rate.get_or_insert_default().minimum = Some(minimum),
            Loosening::MinRequests(requests) => rate.get_or_insert_default().min_requests = Some(requests),
            Loosening::MaxSlowdown(factor) => {
                rate.get_or_insert_default().max_slowdown = Some(MaxSlowdown::Tenths(10 * factor));
            }
            Loosening::InitialDelay(seconds) => {
                analysis.schedule.initial_delay_seconds = seconds;
                // The metrics of an analysis have copied its schedule.
                for metric in &mut analysis.metrics {
                    metric.schedule.initial_delay_seconds = metric.schedule.initial_delay_seconds.max(seconds);
                }
            }
        }
        Some(Self::build(Some(analysis), self.stage.clone(), self.pause_seconds, Arc::clone(&self.settings)))
    }

    /// Describes a release of a workload on these clusters. Returns `None` if no rollout can have that workload.
    pub fn release(&self, workload: &MeasuredWorkload, clusters: Vec<ReleasedCluster>) -> Option<Release> {
        let MeasuredWorkload { kind, namespace, name } = workload;
        let object = json!({
            "metadata": {"name": "replay", "uid": "replay"},
            "spec": {
                "targetClusters": ["replay"],
                "workload": {"kind": kind, "namespace": namespace, "name": name, "images": {"app": "replay:1"}},
                "rolloutStrategy": {"canary": {"steps": [{"setWeight": 100, "pause": self.replayed_pause_seconds()}]}},
            },
        });
        let mut rollout = validate(&serde_json::from_value::<ClusterScopeRollout>(object).ok()?).ok()?;
        Arc::make_mut(&mut rollout.pipeline).analysis.clone_from(&self.analysis);
        let mut release = Release::new(&rollout, Arc::clone(&self.settings), clusters)?;
        let metrics = self.metrics.clone();
        release.run.gating.gate = Some(Gate { metrics, alerts: Vec::new(), ..self.whole.clone()? });
        Some(release)
    }

    fn all_metrics(&self) -> impl Iterator<Item = &Arc<Metric>> {
        self.whole.iter().flat_map(|gate| &gate.metrics)
    }
}

/// Returns why a metric cannot be replayed.
fn find_omission(metric: &Metric) -> Option<&'static str> {
    if metric.rule.check().is_some() {
        Some("a Job or web check")
    } else if metric.rule.any_template(Template::selects_revision) {
        Some("its query needs a revision")
    } else if metric.source.name.is_none() && metric.built_in.is_none() {
        Some("its query is for a cluster's own Prometheus")
    } else {
        None
    }
}

fn move_to_source(mut metric: Metric) -> Metric {
    metric.source.name = Some(SOURCE.to_owned());
    metric.workloads.clear();
    // Only a query in PromQL shows where its cluster is named. The caller asks `is_promql` before it batches.
    metric.source.query_language = None;
    // The built-in queries for a cluster's own Prometheus select no cluster.
    let Some(built_in) = metric.built_in else { return metric };
    let queries = Instrumentation::most_common(built_in.convention).queries(MeasuredFrom::Hub);
    match &mut metric.rule {
        Rule::SuccessRate { good, total, .. } => {
            good.clone_from(&queries.good);
            total.clone_from(&queries.total);
        }
        Rule::Duration { query, .. } => query.clone_from(&queries.duration),
        Rule::Values { .. } | Rule::Check { .. } => {}
    }
    metric
}
