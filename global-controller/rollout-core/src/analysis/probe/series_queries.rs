//! Builds the request for one measurement of an updated member's series.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{Check, CheckOperation, PodGroup, Verdict};

use super::data_checks::{CheckedSeries, DataCheck};
use super::missing_answers::{find_all_pods_range, find_shortfall, may_fail_by_silence};
use super::names::{NamedTemplates, QueryName, Span};
use super::request::{MeasurementRequest, Observed, SeriesContext, SeriesProbe};
use crate::analysis::series::quiet::find_quiet_pause;
use crate::analysis::series::run::{AnalysisRun, round_window};
use crate::analysis::series::state::{PodScope, Series};
use crate::common::{MemberName, Timestamp};
use crate::gate::baseline::Discovery;
use crate::gate::evidence::check::CheckPhase;
use crate::gate::queries::template::UnresolvedPlaceholder;
use crate::gate::shortfall::FleetTraffic;
use crate::gate::traffic::ObservedPods;
use crate::gate::{Query, Rule, Sample, SeriesName, Template};
use crate::model::placeholders::QueryScope;
use crate::model::pod_canary::MeasuredCanary;
use crate::model::run::subject::Subject;
use crate::model::{Inputs, RolloutState};

/// How far back requests show that a silent workload used to serve. It outlasts a held run and the attempts to fix it.
const SERVING_LOOKBACK_SECONDS: i64 = 86_400;

/// What a series is compared with, besides its baseline.
#[derive(Clone, Copy)]
pub(super) struct Peers<'a> {
    /// See [`SeriesContext::rate_count`].
    pub rate_count: u32,
    pub slowdown: Option<&'a Slowdown>,
    /// Some members without the revision. All series query the same ones, so the queries are sent once.
    pub unchanged: &'a [&'a MemberName],
    pub fleet: FleetTraffic,
}

/// The members on which one workload is slower than its baseline allows.
#[derive(Default)]
pub(super) struct Slowdown {
    /// Their number.
    slow: u32,
    /// The number of members that have a baseline for the duration.
    timed: u32,
    /// The age of the oldest baseline of a slow member, in seconds.
    seconds: i64,
}

impl Slowdown {
    /// Identifies the workload of a series. Its canaries are counted apart from its whole clusters.
    pub fn key(series: &Series<'_>) -> (SeriesName, PodScope) {
        (series.rate_series(), series.scope)
    }

    /// Returns the slowdown of each workload in the series of a run, by its [`Self::key`].
    pub fn list(all_series: &[Series<'_>], now: Timestamp) -> BTreeMap<(SeriesName, PodScope), Self> {
        let mut slowdowns: BTreeMap<_, Self> = BTreeMap::new();
        for series in all_series {
            let Some(baseline) = series.baseline.filter(|baseline| baseline.duration.is_some()) else { continue };
            let slowdown = slowdowns.entry(Self::key(series)).or_default();
            // The duration of a member is measured only for an hour, but its success rate remains.
            slowdown.timed += u32::from(series.metric.rule.is_success_rate());
            if series.latest.is_some_and(|latest| latest.history.slowness.is_some()) {
                slowdown.slow += 1;
                slowdown.seconds = slowdown.seconds.max((now - baseline.at).as_secs()).max(1);
            }
        }
        slowdowns
    }
}

/// Builds the next request of a series: the poll of a started check, or the metric's own queries for the data `at` a time.
pub(super) fn build_request(
    series: &Series<'_>,
    at: Timestamp,
    active: &AnalysisRun<'_>,
    peers: Peers<'_>,
    blip_seconds: i64,
    state: &RolloutState,
    inputs: &Inputs,
) -> MeasurementRequest {
    let Series { ref metric, since, run, .. } = *series;
    let member = series.key.member.as_ref();
    let discovery = member.map(|member| series.discovery(member, state, inputs)).unwrap_or_default();
    let limit = active.max_window_seconds(metric, at);
    let window = round_window(at.saturating_since(since + metric.schedule.initial_delay()).as_secs(), limit);
    let scope = QueryScope {
        rollout: &state.header.name,
        member,
        pods: find_canary(series).map(|canary| &canary.pods.new).or(series.pods.as_deref()),
        window_seconds: window,
        gate: Some(active.id),
    };
    let mut builder = QueryBuilder { series, discovery, scope, inputs, names: Vec::new(), queries: Vec::new() };
    let unresolved = builder.add_all(active, peers, state, at).err();
    let QueryBuilder { names, queries, .. } = builder;
    let probe = SeriesProbe {
        key: series.key.clone(),
        metric: Arc::clone(metric),
        names,
        context: SeriesContext {
            blip_seconds,
            discovery,
            may_fail_by_silence: may_fail_by_silence(series, active, at, inputs),
            all_pods_seconds: find_all_pods_range(series, window, at).unwrap_or(0),
            ..build_context(series, active, peers, state, at)
        },
        unresolved: unresolved.map(|unresolved| unresolved.describe(&member.cloned().unwrap_or_default()).text),
    };
    // While a run waits at the entry of prod, it keeps measuring staging. That is no evidence from prod.
    let stage = run.pipeline.stage_at(active.stage);
    MeasurementRequest {
        stage: run.stage_at(active.stage).name.clone(),
        step_number: if active.stage == run.stage_index { run.step_number() } else { stage.step_count() },
        queries,
        data_checks: build_data_check(series, discovery, at, active, inputs).into_iter().collect(),
        window_seconds: at.saturating_since(since).as_secs(),
        ..MeasurementRequest::measuring(run, active.id, probe, at)
    }
}

fn build_data_check(
    series: &Series<'_>,
    discovery: Discovery,
    at: Timestamp,
    active: &AnalysisRun<'_>,
    inputs: &Inputs,
) -> Option<DataCheck> {
    let member = series.judged_member()?;
    let name = &series.rate_series();
    let checked = CheckedSeries { metric: &series.metric, name, workload: series.workload.as_ref(), discovery, member };
    let check = DataCheck::of(checked, at, series.run, inputs)?;
    Some(check.needing(active.ends_at.filter(|ends_at| *ends_at <= at)))
}

fn build_context(
    series: &Series<'_>,
    active: &AnalysisRun<'_>,
    Peers { rate_count, slowdown, fleet, .. }: Peers<'_>,
    state: &RolloutState,
    now: Timestamp,
) -> SeriesContext {
    let record = series.key.member.as_ref().and_then(|member| state.members.get(member));
    SeriesContext {
        run: series.run.id,
        analysis: series.run.analysis_id(),
        observed: match active.subject {
            Subject::Window => Observed::Window,
            _ if series.is_updating() => Observed::Update,
            Subject::Run | Subject::CatchUp => Observed::Revision,
        },
        rate_count,
        blip_seconds: 0,
        is_ambiguous: series.is_ambiguous,
        discovery: Discovery::default(),
        baseline: series.baseline,
        is_baseline_stale: series.is_baseline_stale(state),
        may_hold: !series.is_waived,
        may_fail_by_silence: false,
        fleet,
        all_pods_seconds: 0,
        expects_requests: series.expects_requests(active),
        has_passed: active.has_passed(series.since, now),
        can_recover: active.is_outweighed(),
        slow_members: slowdown.map_or(1, |slowdown| slowdown.slow.max(1)),
        timed_members: slowdown.map_or(1, |slowdown| slowdown.timed),
        is_promoted: record.is_some_and(|record| record.canary_since.is_some()),
        assigned_at: series.assigned_at,
        required_measurements: active
            .is_expired(now)
            .then(|| series.metric.required_measurements(series.run.pause_seconds())),
        pod_limit: series.canary.as_ref().map(|canary| canary.limit),
        scope: series.scope,
        pods: match (series.scope, series.canary.as_ref().map(|canary| canary.pods.share())) {
            (PodScope::Canary, Some(share)) => ObservedPods::Canary(share),
            (_, Some(share)) => ObservedPods::WithCanary(share),
            (_, None) => ObservedPods::Same,
        },
        before_update: None,
        rate_before_update: None,
        is_quiet: series.is_quiet,
        quiet_pause_seconds: find_quiet_pause(active),
    }
}

/// Returns the canary of a series that measures only its pods.
fn find_canary<'s>(series: &'s Series<'_>) -> Option<&'s MeasuredCanary> {
    series.canary.as_ref().filter(|_| series.scope == PodScope::Canary)
}

/// Collects the queries of one measurement.
struct QueryBuilder<'a> {
    series: &'a Series<'a>,
    discovery: Discovery,
    /// The member, the pods and the window of the rule's own queries.
    scope: QueryScope<'a>,
    inputs: &'a Inputs,
    names: Vec<QueryName>,
    queries: Vec<Query>,
}

impl<'a> QueryBuilder<'a> {
    /// Adds the queries of the rule, and those that this measurement needs besides.
    fn add_all(
        &mut self,
        active: &AnalysisRun<'_>,
        peers: Peers<'a>,
        state: &RolloutState,
        at: Timestamp,
    ) -> Result<(), UnresolvedPlaceholder> {
        let Series { ref metric, sample, latest, since, .. } = *self.series;
        if let Some(started) = sample.and_then(|sample| sample.check.as_ref())
            && started.phase != CheckPhase::Starting
        {
            let poll = Check { operation: CheckOperation::Poll, ..started.handle.clone() };
            self.names.push(QueryName::Check);
            self.queries.push(Query::of_check(metric.target(self.scope.member.map_or("", MemberName::as_str)), poll));
            return Ok(());
        }
        self.try_add(NamedTemplates::of_requests(metric, self.discovery, Span::Window), self.scope)?;
        let window = self.scope.window_seconds;
        let limit = active.max_window_seconds(metric, at);
        match &metric.rule {
            Rule::SuccessRate { .. } => self.add_rate_queries(window == limit || active.is_expired(at), at),
            Rule::Duration { .. } => self.add_slowdown_queries(peers),
            // A ratio of errors is empty both without errors and without requests. Its denominator tells which.
            Rule::Values { query, .. } if latest.is_some_and(|latest| latest.verdict == Verdict::NoData) => {
                self.add_one(QueryName::Denominator, query.denominator().as_ref(), self.scope);
            }
            Rule::Values { .. } | Rule::Check { .. } => {}
        }
        self.add_queries_before_canary(state, at);
        // If 10% of the requests start to fail, the whole window stays above 95% for another minute.
        if self.series.is_updating() || (active.has_passed(since, at) && self.series.has_failures()) {
            let scope = QueryScope { window_seconds: window.min(limit / 2), ..self.scope };
            self.add(NamedTemplates::of_requests(metric, self.discovery, Span::Recent), scope);
        }
        Ok(())
    }

    /// Adds what a success rate needs besides `good` and `total`. `has_had_time` is whether a workload that serves requests
    /// would have shown that by now.
    fn add_rate_queries(&mut self, has_had_time: bool, at: Timestamp) {
        let Self { series, discovery, scope, .. } = *self;
        let Series { ref metric, latest, baseline, .. } = *series;
        if baseline.is_some_and(|baseline| baseline.successful_rate > 0.0) {
            self.add(NamedTemplates::default().and_successful(metric, discovery), scope);
            if let Some(window_seconds) = find_all_pods_range(series, scope.window_seconds, at) {
                let scope = QueryScope { pods: None, window_seconds, ..scope };
                self.add(NamedTemplates::of_requests(metric, discovery, Span::AllPods), scope);
            }
        }
        if series.is_updating() {
            self.add_one(QueryName::WorstPod, metric.rate_queries(discovery).map(|all| &all.worst_pod), scope);
        }
        if let Some(old) = self.old_pods() {
            self.add(
                NamedTemplates::of_requests(metric, discovery, Span::OldPods),
                QueryScope { pods: Some(old), ..scope },
            );
        }
        // A workload that serves requests is spared the long query.
        if series.is_optional() && has_had_time && latest.is_none_or(|one| one.history.is_serving != Some(true)) {
            let scope = QueryScope { pods: None, window_seconds: SERVING_LOOKBACK_SECONDS, ..scope };
            self.add_one(QueryName::Total(Span::LastDay), metric.templates(discovery).pop(), scope);
        }
        // The worker in a chart never has request metrics, so it is searched only in every tenth measurement.
        let is_skipped =
            |sample: &Sample| sample.history.is_serving == Some(false) && !sample.unknown.is_multiple_of(10);
        if !series.sample.is_some_and(is_skipped) {
            self.add(NamedTemplates::of_discovery(metric, discovery), scope);
        }
    }

    /// Asks whether the old pods or the clusters without the revision have slowed down too, which may excuse a slowdown (rule 82).
    fn add_slowdown_queries(&mut self, peers: Peers<'a>) {
        let is_slow = self.series.latest.is_some_and(|latest| latest.history.slowness.is_some());
        let Some(slowdown) = peers.slowdown.filter(|_| is_slow) else { return };
        let query = self.series.metric.slowdown_template(self.discovery, slowdown.seconds);
        if let Some(old) = self.old_pods() {
            return self.add_one(QueryName::Slowdown, query.as_ref(), QueryScope { pods: Some(old), ..self.scope });
        }
        for member in peers.unchanged {
            // Another cluster has other pods.
            let scope = QueryScope { member: Some(member), pods: None, ..self.scope };
            self.add_one(QueryName::Slowdown, query.as_ref(), scope);
        }
    }

    /// Asks what the pods of the series did before their canary or their update, where the baseline does not show that.
    fn add_queries_before_canary(&mut self, state: &RolloutState, now: Timestamp) {
        let series = self.series;
        let metric = &series.metric;
        let is_stateful = find_canary(series).is_some_and(|canary| canary.pods.workload.kind == "StatefulSet");
        let has_old_baseline =
            series.baseline.is_some_and(|baseline| baseline.has_outdated_traffic(series.assigned_at));
        let may_have_moved = metric.rule.is_success_rate()
            && (series.attempt.has_failed_once() || has_old_baseline || find_shortfall(series).is_some());
        let last_window = || {
            let record = state.members.get(series.key.member.as_ref()?)?;
            Some((metric.schedule.rate_window_seconds(), record.assigned_at?))
        };
        let period = match series.scope {
            _ if !metric.rule.counts_requests() => None,
            // Its pods keep their names, and each may be another shard or have another role.
            PodScope::Canary if is_stateful => series.baseline.map(|baseline| (baseline.seconds, baseline.at)),
            // The baseline is a mean of ten minutes. The old pods may have recovered since, or the revision may be their fix.
            PodScope::Mixed => last_window(),
            // The traffic may have changed since the baseline, which a retry or a promotion keeps.
            PodScope::Updated if series.is_updating() || may_have_moved => last_window(),
            PodScope::Canary | PodScope::Updated => None,
        };
        let Some(((seconds, end), instrumentation)) = period.zip(metric.instrumentation(self.discovery)) else {
            return;
        };
        let [good, total, successful, duration] =
            instrumentation.earlier_queries(metric.measured_from(), seconds, (now - end).as_secs().max(1));
        let queries = NamedTemplates::one(QueryName::Good(Span::BeforeCanary), &good)
            .and(QueryName::Total(Span::BeforeCanary), Some(&total))
            .and(QueryName::Successful(Span::BeforeCanary), Some(&successful))
            .and(QueryName::Duration(Span::BeforeCanary), Some(&duration));
        // The pods of the revision did not exist then.
        let pods = self.scope.pods.filter(|_| series.scope != PodScope::Updated);
        self.add(queries, QueryScope { pods, ..self.scope });
    }

    /// Returns the old pods beside the canary of the series, if they can be compared with it.
    fn old_pods(&self) -> Option<&'a PodGroup> {
        find_canary(self.series).filter(|canary| canary.has_control_group).map(|canary| &canary.pods.old)
    }

    fn add_one(&mut self, name: QueryName, template: Option<&Template>, scope: QueryScope<'_>) {
        self.add(NamedTemplates::default().and(name, template), scope);
    }

    /// Adds optional queries. They are left out if a placeholder has no value, as it may for another cluster.
    fn add(&mut self, named: NamedTemplates<'_>, scope: QueryScope<'_>) {
        if !named.names.is_empty() {
            self.try_add(named, scope).ok();
        }
    }

    fn try_add(&mut self, named: NamedTemplates<'_>, scope: QueryScope<'_>) -> Result<(), UnresolvedPlaceholder> {
        let Series { run, metric, workload, .. } = self.series;
        self.queries.extend(run.render_series(metric, workload.as_ref(), &named.templates, scope, self.inputs)?);
        self.names.extend(named.names);
        Ok(())
    }
}
