//! Builds the queries of one member's preflight.

use std::sync::Arc;

use crds::MeasuredWorkload;

use super::data_checks::{CheckedSeries, DataCheck};
use super::names::{NamedTemplates, QueryName, Span};
use super::preflight_check::{
    BaselineProbe, CheckedMetric, DataAge, MismatchSearch, PreflightCheck, ProbeKind, RECENT_SECONDS, RateProbe,
    WINDOW_SECONDS,
};
use super::trusted_state::TrustedState;
use crate::analysis::series::baselines::find_preflight;
use crate::common::{MemberName, Timestamp};
use crate::gate::baseline::Discovery;
use crate::gate::queries::conventions::{MEAN_SECONDS, Quantile};
use crate::gate::queries::mismatch::{label_queries, last_scrape_query};
use crate::gate::{
    Baseline, Condition, Gate, GateId, Metric, PreflightResult, Query, RateLimits, Rule, Search, SeriesName, Template,
};
use crate::model::placeholders::QueryScope;
use crate::model::{Inputs, Run};

/// The number of workloads for which a preflight looks for what they have instead of request metrics.
const MAX_EXPLAINED: usize = 4;
/// The number of members whose instrumentation the later ones try first. Some of them may be idle or unreachable.
const MAX_CONSULTED: usize = 10;

/// One metric and workload in the preflight of a member.
#[derive(Clone, Copy)]
struct PreflightSeries<'a> {
    metric: &'a Metric,
    workload: Option<&'a MeasuredWorkload>,
    scope: QueryScope<'a>,
}

impl PreflightSeries<'_> {
    /// Returns the series with another `{{window}}`.
    fn over(self, window_seconds: i64) -> Self {
        Self { scope: QueryScope { window_seconds, ..self.scope }, ..self }
    }
}

/// Returns the query for the mean duration of a success rate's requests, if there is one.
fn find_mean_template<'m>(rate: &Metric, duration: Option<&'m Metric>, discovery: Discovery) -> Option<&'m Template> {
    let built_in = rate.instrumentation(discovery).map(|found| &found.queries(rate.measured_from()).duration);
    built_in.or_else(|| duration?.rule.templates().pop())
}

/// Collects the queries of one member's preflight.
pub(super) struct RequestBuilder<'a> {
    pub run: &'a Run,
    pub gate: &'a Gate,
    pub plan: &'a [MemberName],
    pub inputs: &'a Inputs,
    /// The result that this preflight will replace.
    pub previous: Option<&'a PreflightResult>,
    pub trusted: TrustedState,
    /// The evaluation time.
    pub at: Timestamp,
    pub check: PreflightCheck,
    pub queries: Vec<Query>,
    pub data_checks: Vec<DataCheck>,
}

impl RequestBuilder<'_> {
    /// Adds the queries of a metric for each of its workloads. Returns `None` if a placeholder has no value.
    pub fn add_metric(&mut self, metric: &Arc<Metric>, scope: QueryScope<'_>) -> Option<()> {
        let workloads = self.run.workloads_of(metric, self.run.measured_variant(scope.member, self.inputs));
        let has_siblings = workloads.len() > 1;
        for workload in &workloads {
            let is_optional = metric.workloads.is_empty() && has_siblings;
            let checked = CheckedMetric { metric: Arc::clone(metric), is_optional, names: Vec::new(), probe: None };
            self.check.series.push(checked);
            let name = SeriesName::new(&metric.rate_name(), workload.as_ref().filter(|_| has_siblings));
            self.add_series(PreflightSeries { metric, workload: workload.as_ref(), scope }, name)?;
        }
        Some(())
    }

    fn add_series(&mut self, series: PreflightSeries<'_>, name: SeriesName) -> Option<()> {
        let metric = series.metric;
        match &metric.rule {
            &Rule::SuccessRate { minimum, min_requests, .. } if series.scope.member.is_some() => {
                self.add_rate_probe(series, name, RateLimits { minimum, min_requests, series: 1 })
            }
            Rule::Values { query, condition } => {
                let discovery = self.stored_baseline(metric, &name).discovery;
                self.add_queries(series, NamedTemplates::of_rule(metric, discovery, Span::Window))?;
                let checked = self.queries.last()?.clone();
                if let Some(denominator) = query.denominator() {
                    self.add_queries(series, NamedTemplates::one(QueryName::Denominator, &denominator))?;
                }
                // A query that selects v2 by its revision has nothing to measure while the cluster runs v1.
                if metric.built_in.is_some() || query.selects_revision() {
                    return Some(());
                }
                self.add_value_probe(series, name, query, condition, &checked)
            }
            _ => self.add_queries(series, NamedTemplates::of_rule(metric, Discovery::default(), Span::Window)),
        }
    }

    /// Returns what earlier preflights found for a series, as far as it still applies.
    fn stored_baseline(&self, metric: &Metric, name: &SeriesName) -> Baseline {
        let stored = self.previous.and_then(|previous| {
            let stored = previous.baselines.get(name)?;
            let has_same_queries = if metric.built_in.is_some() {
                metric.accepts(stored.discovery) && stored.period.is_none_or(|period| period.value.is_none())
            } else {
                previous.hash.as_ref() == Some(&self.check.hash)
            };
            has_same_queries.then(|| self.trusted.carry_over(stored, self.inputs.now))
        });
        stored.unwrap_or_else(|| Baseline {
            discovery: self.discovery_elsewhere(metric, name),
            ..self.trusted.empty_baseline()
        })
    }

    /// Returns the instrumentation that the run has found on its first members. If it counts no requests on this one, the
    /// preflight is repeated with a search.
    fn discovery_elsewhere(&self, metric: &Metric, name: &SeriesName) -> Discovery {
        let first = self.plan.iter().take(MAX_CONSULTED);
        let mut found = first
            .filter_map(|member| Some(find_preflight(self.run, member, self.inputs)?.baselines.get(name)?.discovery));
        found.find(|found| found.is_confirmed && metric.accepts(*found)).unwrap_or_default()
    }

    /// Takes the baseline of a custom query, which has been added as `checked`.
    fn add_value_probe(
        &mut self,
        series: PreflightSeries<'_>,
        name: SeriesName,
        query: &Template,
        condition: &Condition,
        checked: &Query,
    ) -> Option<()> {
        let seconds = self.trusted.seconds.map(|seconds| seconds.min(WINDOW_SECONDS));
        let mut series = series.over(seconds.unwrap_or(WINDOW_SECONDS));
        // Unlike the check, the baseline keeps fallbacks such as `or vector(0)`, as a measurement does.
        series.scope.gate = Some(GateId::default());
        self.add_queries(series, NamedTemplates::one(QueryName::BaselineValue, query))?;
        let stored = self.stored_baseline(series.metric, &name);
        let current = self.check.series.last_mut()?;
        // If the check has the same query, it is sent only once.
        if self.queries.last() == Some(checked) {
            self.queries.pop();
            current.names.pop();
        }
        current.probe =
            Some(BaselineProbe { series: name, seconds, kind: ProbeKind::Value(condition.clone()), stored });
        Some(())
    }

    /// Adds the queries of a success rate, which also take its baseline.
    fn add_rate_probe(&mut self, series: PreflightSeries<'_>, name: SeriesName, limits: RateLimits) -> Option<()> {
        let metric = series.metric;
        let stored = self.stored_baseline(metric, &name);
        let discovery = stored.discovery;
        let instrumentation = metric.instrumentation(discovery);
        let duration = self.gate.duration_of(metric);
        // A user's query may be expensive. The median of a duration needs the whole period.
        let longest = if instrumentation.is_some() || duration.is_some() { i64::MAX } else { WINDOW_SECONDS };
        let seconds = self.trusted.seconds.map(|seconds| seconds.min(longest));
        let series = series.over(seconds.unwrap_or(WINDOW_SECONDS));
        self.add_period_queries(series, discovery, duration)?;
        self.add_queries(series, NamedTemplates::of_discovery(metric, discovery))?;
        self.add_current_queries(series, discovery, duration)?;
        let mismatch = self.add_mismatch_search(series, discovery);
        let checked =
            CheckedSeries { metric, name: &name, workload: series.workload, discovery, member: series.scope.member? };
        self.data_checks.extend(DataCheck::of(checked, self.at, self.run, self.inputs));
        let kind = ProbeKind::Requests(RateProbe {
            limits,
            instrumentation,
            mismatch,
            data_age: DataAge::Recent,
            current_seconds: self.trusted.current_seconds().unwrap_or(0),
            is_drained: self.trusted.drained_seconds >= seconds,
            is_retry: self.trusted.is_due_for_retry,
            has_failed: self.trusted.has_failed,
            is_unchanged: self.trusted.is_unchanged,
            max_slowdown: duration.and_then(|duration| duration.rule.max_slowdown()),
        });
        self.check.series.last_mut()?.probe = Some(BaselineProbe { series: name, seconds, kind, stored });
        Some(())
    }

    /// Adds the queries for the period of the baseline.
    fn add_period_queries(
        &mut self,
        series: PreflightSeries<'_>,
        discovery: Discovery,
        duration: Option<&Metric>,
    ) -> Option<()> {
        let metric = series.metric;
        let seconds = series.scope.window_seconds;
        let built_in = metric.instrumentation(discovery).map(|found| found.queries(metric.measured_from()));
        let counts = NamedTemplates::of_requests(metric, discovery, Span::Window)
            .and_successful(metric, discovery)
            .and(QueryName::CurrentRate, built_in.map(|all| &all.current_rate))
            .and(QueryName::Timed, built_in.map(|all| &all.timed));
        self.add_queries(series, counts)?;
        // The first mean of the median must begin within the period.
        let median = duration
            .filter(|_| seconds >= 2 * MEAN_SECONDS)
            .and_then(|one| one.quantile_template(discovery, Quantile::Median));
        if let Some(median) = median {
            let query = NamedTemplates::one(QueryName::BaselineDuration, &median);
            self.add_queries(series.over(seconds - MEAN_SECONDS), query)?;
        } else if let Some(mean) = find_mean_template(metric, duration, discovery) {
            self.add_queries(series, NamedTemplates::one(QueryName::BaselineDuration, mean))?;
        }
        let Some(all) = built_in else { return Some(()) };
        // The earlier of the two counts in each ratio must begin within the period.
        let past = self.trusted.usual_seconds.unwrap_or(seconds) - 3 * MEAN_SECONDS;
        if past > 0 {
            self.add_queries(series.over(past), NamedTemplates::one(QueryName::UsualFall, &all.usual_fall))?;
        }
        let recent = NamedTemplates::one(QueryName::Successful(Span::Recent), &all.successful);
        self.add_queries(series.over(RECENT_SECONDS.min(seconds)), recent)
    }

    /// Adds the queries that show how the member is doing now, and its usual duration.
    fn add_current_queries(
        &mut self,
        series: PreflightSeries<'_>,
        discovery: Discovery,
        duration: Option<&Metric>,
    ) -> Option<()> {
        let metric = series.metric;
        let Some(seconds) = self.trusted.current_seconds() else { return Some(()) };
        let mut current = NamedTemplates::of_rule(metric, discovery, Span::Current);
        if let Some(mean) = find_mean_template(metric, duration, discovery) {
            // A user's queries do not distinguish client errors, so `good` stands for the successful requests.
            let good = if let Rule::SuccessRate { good, .. } = &metric.rule { Some(good) } else { None };
            current = current
                .and(
                    QueryName::Successful(Span::Current),
                    metric.rate_queries(discovery).map(|all| &all.successful).or(good),
                )
                .and(QueryName::Duration(Span::Current), Some(mean));
        }
        self.add_queries(series.over(seconds), current)?;
        // An incident does not raise the lower quartile unless it fills most of the period.
        let Some((duration, seconds)) = duration.zip(self.trusted.usual_seconds) else { return Some(()) };
        let usual = duration.quantile_template(discovery, Quantile::LowerQuartile)?;
        self.add_queries(series.over(seconds - MEAN_SECONDS), NamedTemplates::one(QueryName::UsualDuration, &usual))
    }

    /// Adds the queries that look for what a workload has instead, if the last preflight found no series under the common names.
    fn add_mismatch_search(
        &mut self,
        series: PreflightSeries<'_>,
        discovery: Discovery,
    ) -> Option<Box<MismatchSearch>> {
        let PreflightSeries { metric, workload, scope } = series;
        let is_lacking = self.previous?.lacks_series && !discovery.is_confirmed && discovery.search != Search::Common;
        let explained = self.check.series.iter().filter(|checked| checked.names.contains(&QueryName::LastScrape));
        if !is_lacking || explained.count() >= MAX_EXPLAINED {
            return None;
        }
        for (labels, template) in label_queries() {
            self.add_queries(series, NamedTemplates::one(QueryName::OtherSeries(*labels), template))?;
            self.queries.last_mut()?.wants_labels = true;
        }
        self.add_queries(
            series,
            NamedTemplates::one(QueryName::LastScrape, &last_scrape_query(metric.measured_from())),
        )?;
        Some(Box::new(MismatchSearch {
            workload: workload?.name.clone(),
            member: scope.member?.clone(),
            source: metric.measured_from().is_hub().then(|| self.inputs.gates.labels_of(metric).clone()),
            members: self.inputs.members.clone(),
        }))
    }

    /// Renders queries of the series that was added last. Returns `None` if a placeholder has no value.
    fn add_queries(&mut self, series: PreflightSeries<'_>, named: NamedTemplates<'_>) -> Option<()> {
        let PreflightSeries { metric, workload, scope } = series;
        self.queries.extend(self.run.render_series(metric, workload, &named.templates, scope, self.inputs).ok()?);
        self.check.series.last_mut()?.names.extend(named.names);
        Some(())
    }
}
