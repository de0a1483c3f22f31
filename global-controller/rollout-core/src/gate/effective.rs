//! Builds the gate that a stage really has: the default gate, and what the rollout and its templates add to it (rule 96).

use std::sync::Arc;

use crds::Percentage;
use serde::{Deserialize, Serialize};

use super::queries::conventions::Instrumentation;
use super::{
    AlertRule, Analysis, AnalysisSchedule, BuiltIn, CONTAINER_RESTARTS, DefaultRate, GateDefaults, MEAN_DURATION,
    MaxSlowdown, Metric, MetricSource, RateRule, Rule, SUCCESS_RATE,
};

/// Starts the names of the default gate's metrics beside a user's own of the same name. No template can have it as its name.
const BUILT_IN_PREFIX: &str = "built_in.";

/// The metrics and alerts that a run checks, and their thresholds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Gate {
    /// The metrics to measure. Empty if the gate checks only alerts.
    pub metrics: Vec<Arc<Metric>>,
    /// The alerts that fail the gate. The analysis and each of its templates can have one rule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alerts: Vec<AlertRule>,
    /// The seconds after the start of the pause during which insufficient evidence is not reported as a hold.
    pub max_pause_seconds: u32,
}

impl Gate {
    /// Returns the duration that goes with a success rate.
    pub(crate) fn duration_of(&self, rate: &Metric) -> Option<&Metric> {
        self.metrics
            .iter()
            .map(Arc::as_ref)
            .find(|other| other.rule.max_slowdown().is_some() && other.rate_name() == rate.name)
    }

    /// Builds the gate of a stage. Returns `None` for a timer, or if the gate needs a source and there is none.
    ///
    /// A stage without an `analysis` asks for the default gate by having a pause. Otherwise that gate is implied.
    pub(crate) fn of_stage(analysis: Option<&Analysis>, has_pause: bool, defaults: &GateDefaults) -> Option<Self> {
        let Some(analysis) = analysis else {
            let mut gate = Self::of_analysis(&Analysis { adds_default_gate: true, ..Analysis::default() }, defaults)?;
            gate.metrics.iter_mut().for_each(|metric| Arc::make_mut(metric).is_implied |= !has_pause);
            return Some(gate);
        };
        if analysis.timer_only { None } else { Self::of_analysis(analysis, defaults) }
    }

    fn of_analysis(analysis: &Analysis, defaults: &GateDefaults) -> Option<Self> {
        let mut gate = Self::of_part(analysis, defaults)?;
        for (template, part) in analysis.templates() {
            let Self { metrics, alerts, max_pause_seconds } = Self::of_part(part, defaults)?;
            let metrics = metrics.into_iter().map(Arc::unwrap_or_clone);
            gate.metrics.extend(metrics.map(|metric| Arc::new(metric.with_prefix(&format!("{template}.")))));
            gate.alerts.extend(alerts);
            gate.max_pause_seconds = gate.max_pause_seconds.max(max_pause_seconds);
        }
        if analysis.adds_default_gate {
            gate.add_default_gate(analysis, defaults);
        }
        Some(gate)
    }

    /// Builds what one part of an analysis lists.
    fn of_part(part: &Analysis, defaults: &GateDefaults) -> Option<Self> {
        if part.has_queries() && !part.has_source(defaults) {
            return None;
        }
        let mut metrics = Vec::new();
        if part.has_success_rate() {
            metrics = part.build_rate(part.success_rate.clone().unwrap_or_default(), &defaults.success_rate, defaults);
        }
        for metric in &part.metrics {
            let source = match metric.rule.check() {
                Some(check) => MetricSource { name: check.source().map(str::to_owned), query_language: None },
                None => part.metric_source(defaults),
            };
            metrics.push(Metric { source, ..metric.clone() });
        }
        let metrics = metrics.into_iter().map(Arc::new).collect();
        let max_pause_seconds = part.schedule.max_pause_seconds;
        Some(Self { metrics, alerts: part.alerts.iter().cloned().collect(), max_pause_seconds })
    }

    /// Adds the checks of the default gate that the analysis and its templates do not list.
    fn add_default_gate(&mut self, analysis: &Analysis, defaults: &GateDefaults) {
        let listed = analysis.parts().find(|part| part.has_success_rate());
        let part = listed.unwrap_or(analysis);
        if !part.has_source(defaults) {
            return;
        }
        let rule = part.success_rate.clone().unwrap_or_default();
        if listed.is_none() {
            self.add_implied(part.build_rate(rule.clone(), &defaults.success_rate, defaults));
        }
        let has_built_in = self.metrics.iter().any(|metric| metric.built_in.is_some());
        if has_built_in || !(rule.queries.is_some() || defaults.success_rate.keeps_built_in) {
            return;
        }
        // A user's `good` counts a 404 as a success, and its `total` does not show that requests hang.
        let is_timed = self.metrics.iter().any(|metric| metric.rule.max_slowdown().is_some());
        let remaining = RateRule {
            minimum: Some(Percentage::ZERO),
            queries: None,
            duration: None,
            max_slowdown: if is_timed { Some(MaxSlowdown::Unlimited) } else { rule.max_slowdown },
            ..rule
        };
        let built_in = DefaultRate { queries: None, duration: None, ..defaults.success_rate.clone() };
        let metrics = part.build_rate(remaining, &built_in, defaults);
        self.add_implied(metrics.into_iter().map(|metric| metric.with_prefix(BUILT_IN_PREFIX)).collect());
    }

    fn add_implied(&mut self, metrics: Vec<Metric>) {
        let is_reserved = |metric: &Metric| [SUCCESS_RATE, MEAN_DURATION, CONTAINER_RESTARTS].contains(&&*metric.name);
        let is_taken = metrics.iter().any(is_reserved) && self.metrics.iter().map(Arc::as_ref).any(is_reserved);
        for metric in metrics {
            let metric = if is_taken { metric.with_prefix(BUILT_IN_PREFIX) } else { metric };
            // `onNoData: Rollback` was written for the user's own metrics.
            let schedule = AnalysisSchedule { on_no_data: crds::OnNoData::Hold, ..metric.schedule };
            self.metrics.push(Arc::new(Metric { is_implied: true, schedule, ..metric }));
        }
    }
}

impl Metric {
    fn with_prefix(self, prefix: &str) -> Self {
        Self { name: format!("{prefix}{}", self.name), ..self }
    }
}

impl Analysis {
    /// Returns whether there is a Prometheus for the queries of this part.
    fn has_source(&self, defaults: &GateDefaults) -> bool {
        !defaults.source.is_empty() || self.address.is_some() || !self.measured_from(defaults.from).is_hub()
    }

    fn metric_source(&self, defaults: &GateDefaults) -> MetricSource {
        let address = self.address.as_ref().map(ToString::to_string);
        let name = address.or_else(|| self.source.clone()).unwrap_or_else(|| defaults.source.clone());
        let name = self.measured_from(defaults.from).is_hub().then_some(name);
        MetricSource { name, query_language: self.query_language }
    }

    /// Returns the success rate, and the duration if that has a query and a limit. `base` has what `rule` leaves unset.
    fn build_rate(&self, rule: RateRule, base: &DefaultRate, defaults: &GateDefaults) -> Vec<Metric> {
        let from = self.measured_from(defaults.from);
        let (custom, mut duration) = match (rule.queries, rule.convention) {
            (None, None) if from.is_hub() => (base.queries.clone(), base.duration.clone()),
            (queries, _) => (queries, rule.duration),
        };
        let convention = rule.convention.or(base.convention);
        let built_in = custom.is_none().then_some(BuiltIn { convention });
        let (good, total) = custom.unwrap_or_else(|| {
            let queries = Instrumentation::most_common(convention).queries(from);
            duration = Some(queries.duration.clone());
            (queries.good.clone(), queries.total.clone())
        });
        let minimum = rule.minimum.unwrap_or(base.minimum);
        let min_requests = rule.min_requests.unwrap_or(base.min_requests);
        let rate = Metric {
            name: SUCCESS_RATE.to_owned(),
            rule: Rule::SuccessRate { good, total, minimum, min_requests },
            built_in,
            is_implied: false,
            workloads: rule.workloads,
            source: self.metric_source(defaults),
            schedule: self.schedule,
        };
        let (Some(query), MaxSlowdown::Tenths(max_slowdown_tenths)) = (duration, rule.max_slowdown.unwrap_or_default())
        else {
            return vec![rate];
        };
        let rule = Rule::Duration { query, max_slowdown_tenths };
        let duration = Metric { name: MEAN_DURATION.to_owned(), rule, ..rate.clone() };
        vec![rate, duration]
    }
}
