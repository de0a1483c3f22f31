//! Measures the version that members run now, so that `plan` can show a gate that would fail it.

use std::sync::Arc;

use crds::MeasuredWorkload;

use super::names::{NamedTemplates, Span};
use super::preflight_check::WINDOW_SECONDS;
use super::request::{MeasurementRequest, Observed, SeriesContext, SeriesProbe};
use crate::analysis::series::baselines::find_preflight;
use crate::common::MemberName;
use crate::gate::{GateId, Metric, Rule, SeriesKey, SeriesName, Template};
use crate::model::placeholders::QueryScope;
use crate::model::{Inputs, Run};

/// The measurements of one stage's gate on members that are not updated yet.
pub(crate) struct RunningVersion<'a> {
    pub run: &'a Run,
    /// The members to query.
    pub members: &'a [MemberName],
    /// The inputs, with the results of the preflights.
    pub inputs: &'a Inputs,
}

/// One metric and workload on such a member.
pub(crate) struct RunningSeries<'a> {
    pub key: SeriesKey,
    pub member: &'a MemberName,
    pub workload: Option<MeasuredWorkload>,
    has_siblings: bool,
}

impl<'a> RunningVersion<'a> {
    /// Returns the requests that have no result yet.
    pub fn requests(&self) -> Vec<MeasurementRequest> {
        let mut requests = Vec::new();
        for metric in self.metrics() {
            let missing = self.list_series(metric).filter(|one| !self.inputs.evidence.series.contains_key(&one.key));
            requests.extend(missing.filter_map(|series| self.build_request(metric, series)));
        }
        requests
    }

    /// Returns the metrics that mean something before an update. A query for the revision v3 finds nothing on a cluster
    /// that runs v2.
    pub fn metrics(&self) -> impl Iterator<Item = &'a Arc<Metric>> {
        let gate = self.run.gating.gate.as_ref().filter(|_| self.run.measures_from(0));
        gate.into_iter()
            .flat_map(|gate| &gate.metrics)
            .filter(|metric| matches!(metric.rule, Rule::SuccessRate { .. } | Rule::Values { .. }))
            .filter(|metric| !metric.rule.any_template(Template::selects_revision))
    }

    pub fn list_series(&self, metric: &'a Metric) -> impl Iterator<Item = RunningSeries<'a>> {
        self.members.iter().flat_map(move |member| {
            let workloads = self.run.workloads_of(metric, self.run.measured_variant(Some(member), self.inputs));
            let has_siblings = workloads.len() > 1;
            workloads.into_iter().map(move |workload| {
                let key = SeriesKey::new(SeriesName::new(&metric.name, workload.as_ref()), Some(member));
                RunningSeries { key, member, workload, has_siblings }
            })
        })
    }

    fn build_request(&self, metric: &Arc<Metric>, series: RunningSeries<'_>) -> Option<MeasurementRequest> {
        let Self { run, members, inputs } = *self;
        let RunningSeries { key, member, workload, has_siblings } = series;
        let gate = GateId::default();
        let scope = QueryScope {
            rollout: "",
            pods: None,
            member: Some(member),
            window_seconds: WINDOW_SECONDS,
            gate: Some(gate),
        };
        let rate = SeriesName::new(&metric.rate_name(), workload.as_ref().filter(|_| has_siblings));
        let baseline = find_preflight(run, member, inputs).and_then(|preflight| preflight.baselines.get(&rate));
        let discovery = baseline.map(|baseline| baseline.discovery).unwrap_or_default();
        let NamedTemplates { names, templates } = NamedTemplates::of_rule(metric, discovery, Span::Window);
        let queries = run.render_series(metric, workload.as_ref(), &templates, scope, inputs).ok()?;
        let rate_count = u32::try_from(members.len()).unwrap_or(u32::MAX);
        let context = SeriesContext { rate_count, ..SeriesContext::apart(Observed::OldVersion, run, gate) };
        let probe = SeriesProbe { key, metric: Arc::clone(metric), names, context, unresolved: None };
        let request = MeasurementRequest::measuring(run, gate, probe, inputs.now);
        Some(MeasurementRequest { queries, window_seconds: WINDOW_SECONDS, ..request })
    }
}
