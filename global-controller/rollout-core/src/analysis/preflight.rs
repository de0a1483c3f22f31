//! The preflight: the gate's queries run for a member before that member is updated (rule 26).
//!
//! The preflight has no state in the run. Each member has one sample, which counts while it is recent and its hash
//! matches the member's current queries. A corrected query, label or source therefore ends a hold without an action.

pub(crate) mod late_members;

use std::ops::Range;

use crds::{MeasuredWorkload, Verdict, short_sha256};

use super::baselines::{
    BaselineProbe, MismatchSearch, PREFLIGHT_SERIES, ProbeKind, RECENT_SECONDS, RateProbe, TrustedState,
    find_preflight, preflight_key,
};
use super::data_end::{CheckedSeries, DataCheck, DataEnd};
use super::missing_source_in_run;
use super::request::{DueMeasurements, MeasurementRequest, PreflightCheck, PreflightMetric, QueryRole, RequestPurpose};
use super::series::{list_rate_series_in, series_name};
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::baseline::Discovery;
use crate::gate::queries::conventions::MEAN_SECONDS;
use crate::gate::queries::mismatch::{label_queries, last_scrape_query};
use crate::gate::{
    AlertRule, Baseline, Condition, Gate, GateId, Metric, Query, RateLimits, Rule, Sample, SampleKey, Search, Template,
};
use crate::model::placeholders::QueryScope;
use crate::model::{Inputs, MemberPhase, MemberRecord, RolloutState, Run};
use crate::progress::category::Category;
use crate::progress::reports::current_report;
use crate::progress::tally::Tally;
use crate::progress::view::{RolloutView, RunView};
use crate::target::rejected_revision;

/// The number of members on which a run first looks for request metrics.
const MAX_SEARCHED: usize = 100;
/// The number of workloads for which a preflight looks for what they have instead of request metrics.
const MAX_EXPLAINED: usize = 4;
/// The number of members whose instrumentation the later ones try first. Some of them may be idle or unreachable.
const MAX_CONSULTED: usize = 10;
/// The value of `{{window}}`, in seconds. It covers several scrapes of a slow Prometheus.
pub(crate) const WINDOW_SECONDS: i64 = 300;
/// The first delay before a failed preflight is repeated. It grows with each attempt, up to [`REFRESH_INTERVAL`].
const RETRY_DELAY: TimeDelta = TimeDelta::from_secs(5);
/// The age at which the preflight of a waiting member is repeated. It equals the default interval of a gate.
const REFRESH_INTERVAL: TimeDelta = TimeDelta::from_secs(30);
/// How long a passed preflight counts. It outlasts a refresh by one query timeout, so that it does not expire while
/// the run waits for another member.
pub(super) const VALID_FOR: TimeDelta = TimeDelta::from_secs(2 * REFRESH_INTERVAL.as_secs());

/// Why the preflight does not admit a member, in ascending order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PreflightFinding {
    /// The queries have no recent result.
    Pending,
    /// The workload is healthy, but the member has no request metrics for it.
    NoRequestMetrics,
    /// The source is unreachable, and the member's workload is healthy.
    SourceUnreachable,
    /// The source rejected a query, or the gate could not evaluate its result.
    QueryRejected,
    /// A placeholder has no value.
    PlaceholderUnresolved,
    /// The step sets `pods`, but a workload cannot be updated in part.
    PodCanaryUnsupported,
}

impl PreflightFinding {
    /// Returns the finding of a preflight sample with this verdict, regardless of the workload's health.
    pub(crate) fn of(verdict: Verdict) -> Option<Self> {
        match verdict {
            Verdict::Fail => Some(Self::QueryRejected),
            Verdict::Inconclusive => Some(Self::SourceUnreachable),
            Verdict::Pass | Verdict::NoData => None,
        }
    }
}

/// The preflight of the members in the current stage of a run in progress.
pub(crate) struct Preflight<'a> {
    run: &'a Run,
    gate: &'a Gate,
    /// Whether a pause or soak follows the update. Otherwise the preflight only takes baselines, and its errors hold no member.
    is_awaited: bool,
    state: &'a RolloutState,
    inputs: &'a Inputs,
}

/// Adds the preflights that are due.
pub(super) fn add_due(state: &RolloutState, inputs: &Inputs, due: &mut DueMeasurements) {
    if inputs.desired.rollout().is_none_or(|rollout| rollout.paused) {
        return;
    }
    // A tally reads every member, so it is built only once a run needs it.
    let mut tally = None;
    for run in state.measured_runs().filter(|run| missing_source_in_run(run, &inputs.gates).is_none()) {
        if tally.is_none() && !state.has_waiting_members() {
            return;
        }
        let tally = tally.get_or_insert_with(|| Tally::of(state, inputs));
        let view = RolloutView::new(state, inputs, tally).of(run);
        if let Some(preflight) = Preflight::of(run, state, inputs) {
            preflight.add_due(view, due);
        }
        add_due_for_failing(view, due);
        late_members::add_due(view, due);
    }
}

/// Repeats the preflights of the members that wait for a healthy baseline, also in a stage that the run has left (rule 91).
fn add_due_for_failing(view: RunView<'_>, due: &mut DueMeasurements) {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    for stage in (0..run.stages.len()).filter(|stage| view.stage(*stage).delayed > 0) {
        let Some(gate) = run.gate_of(stage) else { continue };
        let is_awaited = stage == run.stage_index && run.measures_from(run.step);
        let preflight = Preflight { run, gate: &gate, is_awaited, state, inputs };
        for name in view.in_stage(stage, Category::AwaitingBaseline) {
            let at = preflight.sample(name).map_or(inputs.now, repeat_at);
            if at <= inputs.now {
                due.requests.extend(preflight.request(name));
            }
            due.wake_at(if at <= inputs.now { inputs.now + REFRESH_INTERVAL } else { at });
        }
    }
}

impl<'a> Preflight<'a> {
    /// Returns the preflight of a run, or `None` if it needs none. A catch-up only takes baselines.
    pub fn of(run: &'a Run, state: &'a RolloutState, inputs: &'a Inputs) -> Option<Self> {
        let gate = run.gating.gate.as_ref()?;
        let has_source = !gate.metrics.is_empty() || gate.alerts.iter().any(|rule| rule.watchdog.is_some());
        if !run.is_progressing() || !has_source {
            return None;
        }
        let is_awaited = run.measures_from(run.step);
        // Even if no pause follows in this stage, a later pause or the rollback window compares with the baselines.
        let has_window = inputs.desired.rollout().is_some_and(|rollout| rollout.window_seconds > 0);
        let needs_baselines = has_window || run.pipeline.longest_pause() > 0;
        (is_awaited || needs_baselines).then_some(Self { run, gate, is_awaited, state, inputs })
    }

    /// Returns the alert rules that the update will wait for.
    fn alerts(&self) -> &'a [AlertRule] {
        if self.is_awaited { &self.gate.alerts } else { &[] }
    }

    pub(super) fn is_needed(&self, member: &MemberName) -> bool {
        // The promotion of a pod canary keeps the baselines from before the canary.
        if self.state.phase_in(self.run, member).is_assigned() {
            return false;
        }
        self.is_awaited || self.metrics(member).next().is_some()
    }

    /// Returns a predicate for the ready members that may be updated now.
    pub fn into_filter(self, view: RunView<'_>) -> impl Fn(&&MemberName) -> bool + use<'a> {
        let finding = self.worst_finding(view).map(|(finding, ..)| finding);
        // The revision may be what repairs the source.
        move |name| finding.is_none() || (finding == Some(PreflightFinding::SourceUnreachable) && self.is_down(name))
    }

    /// Returns the finding that keeps the next members from being updated, with its member and sample.
    pub fn worst_finding<'t>(
        &self,
        view: RunView<'t>,
    ) -> Option<(PreflightFinding, &'t MemberName, Option<&'a Sample>)> {
        let findings = self.upcoming_members(view).filter_map(|name| {
            if !self.is_needed(name) {
                return None;
            }
            let sample = self.sample(name);
            // A late refresh must not interrupt the hold and its alert, so the age of the sample does not matter.
            if sample.is_some_and(|sample| self.lacks_series(view, name, sample)) {
                let is_known = self.is_serving(name).is_some();
                return Some((
                    if is_known { PreflightFinding::NoRequestMetrics } else { PreflightFinding::Pending },
                    name,
                    sample,
                ));
            }
            let finding = match sample.map(|sample| (PreflightFinding::of(sample.verdict), sample.at)) {
                Some((None, at)) if self.inputs.now < at + VALID_FOR => return None,
                // A workload that is already down is updated anyway (rule 26).
                Some((Some(PreflightFinding::SourceUnreachable), _)) if self.is_down(name) => return None,
                // The member's health is not known yet.
                Some((Some(PreflightFinding::SourceUnreachable), _)) if self.is_serving(name).is_none() => {
                    PreflightFinding::Pending
                }
                Some((Some(finding), _)) => finding,
                Some((None, _)) | None => PreflightFinding::Pending,
            };
            Some((finding, name, sample))
        });
        findings.min_by_key(|(finding, ..)| std::cmp::Reverse(*finding))
    }

    /// Returns the members that a decision could update now.
    pub fn upcoming_members<'t>(&self, view: RunView<'t>) -> impl Iterator<Item = &'t MemberName> + use<'t> {
        // One decision assigns no more members than this.
        self.next_members(view, self.run.stage().concurrency_limit().min(self.inputs.batch_size + 1))
    }

    /// Returns whether the default gate would have nothing to measure on a member whose workload may be healthy (rule 26).
    fn lacks_series(&self, view: RunView<'_>, member: &MemberName, sample: &Sample) -> bool {
        if !sample.total_is_empty || PreflightFinding::of(sample.verdict).is_some() {
            return false;
        }
        // If v2 hangs and exports nothing, its fix must not wait for its metrics.
        let is_excused = self.state.members.get(member).is_some_and(|record| {
            !record.is_at_previous() || record.attempt.has_failed_once() || may_update_failing(view, member, record)
        });
        !(is_excused || self.run.gating.waivers.missing_metrics || self.is_down(member))
    }

    /// Adds the preflights that are due. They cover twice as many members as can be updated at once, so that a member
    /// usually has its result before its turn.
    fn add_due(&self, view: RunView<'_>, due: &mut DueMeasurements) {
        let now = self.inputs.now;
        let concurrency = self.run.stage().concurrency_limit();
        // An observed member needs a new preflight when its window opens, and nothing is written at that time.
        if let Some(at) = view.rollout.tally.next_due()
            && at > now
            && view.count(Category::WindowClosed) > 0
        {
            due.wake_at(at);
        }
        // A run that waits for something else does not repeat its preflights.
        let can_update = view.can_update(self.run.stage_index) && !view.has_problems();
        let due_at = |name: &MemberName| {
            if !self.is_needed(name) {
                return None;
            }
            self.sample(name).map_or(Some(now), |sample| can_update.then(|| repeat_at(sample)))
        };
        let Some(at) = self.next_members(view, concurrency).filter_map(due_at).min() else { return };
        if at <= now {
            // With a slow source, one half of the members would otherwise expire while the other is refreshed, without end.
            let has_expired = at + (VALID_FOR - REFRESH_INTERVAL) <= now;
            let is_due = |name: &&MemberName| due_at(name).is_some_and(|at| has_expired || at <= now);
            let members = self.next_members(view, 2 * concurrency).filter(is_due);
            // The search for a workload's metrics is long, so the first members do it for the others.
            let is_first_round =
                view.total().assigned == 0 && self.next_members(view, 1).all(|name| self.sample(name).is_none());
            let limit = if is_first_round { MAX_SEARCHED } else { usize::MAX };
            due.requests.extend(members.take(limit).filter_map(|name| self.request(name)));
            due.obsolete.retain(|key| key.metric != PREFLIGHT_SERIES);
        }
        let next_at = if at <= now { now + RETRY_DELAY } else { at };
        due.wake_at(next_at);
    }

    /// Returns the `count` members that are updated next. Before the first change, and if failure domains decide the
    /// order, these are all waiting members.
    fn next_members<'t>(&self, view: RunView<'t>, count: usize) -> impl Iterator<Item = &'t MemberName> + use<'t> {
        let order = self.run.pipeline.order.as_ref();
        let counts = view.stage(self.run.stage_index);
        let is_first_change = counts.assigned + counts.failed == 0;
        let needs_all = is_first_change || order.is_some_and(|order| order.max_per_domain.is_some());
        let max_observing = if is_first_change { usize::MAX } else { 0 };
        let observing = view.in_stage(self.run.stage_index, Category::Observing).take(max_observing);
        let limit = if needs_all { usize::MAX } else { count };
        view.in_stage(self.run.stage_index, Category::Ready).chain(observing).take(limit)
    }

    /// Returns whether the member's workload is running and healthy, or `None` before the member has reported.
    fn is_serving(&self, member: &MemberName) -> Option<bool> {
        let (_, report) = current_report(self.run, member, MemberPhase::Observing, self.inputs)?;
        Some(report.workload.as_ref()?.is_serving(&self.run.payload))
    }

    fn is_down(&self, member: &MemberName) -> bool {
        self.is_serving(member) == Some(false)
    }

    /// Returns the member's sample, if it is for the member's current queries.
    pub fn sample(&self, member: &MemberName) -> Option<&'a Sample> {
        let sample =
            Sample::if_in_gate(self.inputs.samples.get(&preflight_key(member)), self.gate_id(), &self.run.revision)?;
        (sample.preflight_hash == self.hash(member)?).then_some(sample)
    }

    /// Identifies the run's preflights, which belong to no step or pause.
    fn gate_id(&self) -> GateId {
        GateId { run: self.run.number, step: 0, started_at: Timestamp::EPOCH }
    }

    /// Returns the metrics in the preflight of a member.
    fn metrics(&self, member: &MemberName) -> impl Iterator<Item = &'a Metric> {
        self.gate.metrics.iter().filter(move |metric| self.includes(metric, member))
    }

    /// Returns whether a member's preflight runs the queries of `metric`.
    fn includes(&self, metric: &Metric, member: &MemberName) -> bool {
        let rule = &metric.rule;
        // A built-in duration is checked by the queries of its success rate.
        if rule.max_slowdown().is_some() && metric.built_in.is_some() {
            return false;
        }
        if self.is_awaited {
            // An expedited run has no pause for a Job.
            return !(rule.runs_once() && self.run.stage().is_expedited);
        }
        // No pause follows, so only a baseline is taken. A placeholder without a value must not hold the member.
        rule.is_success_rate()
            && metric.is_per_member()
            && self.run.render_metric(metric, self.scope(metric, member), self.inputs).is_ok()
    }

    fn scope<'s>(&self, metric: &Metric, member: &'s MemberName) -> QueryScope<'s>
    where
        'a: 's,
    {
        QueryScope {
            rollout: self.inputs.desired.rollout().map_or("", |rollout| &rollout.name),
            pods: None,
            member: metric.is_per_member().then_some(member),
            window_seconds: WINDOW_SECONDS,
            gate: None,
        }
    }

    /// Identifies the sources and the queries of a member, regardless of what a preflight discovers. Returns `None` if a
    /// placeholder has no value.
    fn hash(&self, member: &MemberName) -> Option<String> {
        let watchdogs: Vec<_> =
            self.alerts().iter().filter_map(|rule| Some((&rule.cluster_label, rule.watchdog.as_ref()?))).collect();
        let mut metrics = Vec::new();
        for metric in self.metrics(member) {
            let queries = self.run.render_metric(metric, self.scope(metric, member), self.inputs).ok()?;
            let texts: Vec<_> = queries.into_iter().map(|query| (query.text, query.check)).collect();
            metrics.push((&metric.source.name, texts));
        }
        // Serializing plain data cannot fail.
        Some(short_sha256(&serde_json::to_string(&(watchdogs, metrics)).unwrap_or_default()))
    }

    /// Returns the request for a member's preflight, or `None` if a placeholder has no value.
    pub fn request(&self, member: &MemberName) -> Option<MeasurementRequest> {
        let now = self.inputs.now;
        let all_series = list_rate_series_in(self.run, self.gate, member, self.inputs);
        let data_ends = all_series.iter().filter_map(|series| DataEnd::find(&series.name, member, self.inputs));
        let late = data_ends.filter(|data| data.is_late() && !data.is_too_old() && now < data.checked_at() + VALID_FOR);
        let at = late.map(DataEnd::rounded_end).min().unwrap_or(now);
        let request =
            self.build_request(member, preflight_key(member), TrustedState::of(member, self.state, at), at)?;
        Some(MeasurementRequest { lag: now - at, ..request })
    }

    /// Returns a preflight that no update waits for.
    pub(super) fn for_baselines(run: &'a Run, gate: &'a Gate, state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        Self { run, gate, is_awaited: false, state, inputs }
    }

    /// Returns a request that takes the baselines of a member's success rates `at` a time, whatever it ran, and stores them under `key`.
    pub(super) fn request_baselines(
        &self,
        member: &MemberName,
        key: SampleKey,
        at: Timestamp,
    ) -> Option<MeasurementRequest> {
        self.metrics(member).next()?;
        self.build_request(member, key, TrustedState::unchanged(), at)
    }

    fn build_request(
        &self,
        member: &MemberName,
        key: SampleKey,
        trusted: TrustedState,
        at: Timestamp,
    ) -> Option<MeasurementRequest> {
        let missing_watchdog =
            self.alerts().iter().find_map(|rule| rule.missing_watchdog([member].into_iter(), self.inputs));
        let check = PreflightCheck {
            hash: self.hash(member)?,
            metrics: Vec::new(),
            missing_watchdog,
            probes: Vec::new(),
            default_gate: 0..0,
        };
        let mut builder = RequestBuilder {
            run: self.run,
            gate: self.gate,
            plan: &self.state.plan,
            inputs: self.inputs,
            previous: self.inputs.samples.get(&key),
            is_awaited: self.is_awaited,
            trusted,
            at,
            check,
            queries: Vec::new(),
            data_checks: Vec::new(),
        };
        for metric in self.metrics(member) {
            let scope = self.scope(metric, member);
            let first_probe = builder.check.probes.len();
            let workloads = self.run.workloads_of(metric, self.run.measured_variant(scope.member, self.inputs));
            for workload in &workloads {
                let series =
                    PreflightSeries { metric, workload: workload.as_ref(), has_siblings: workloads.len() > 1, scope };
                builder.add_series(series)?;
            }
            if metric.built_in.is_some() && metric.rule.is_success_rate() && !metric.is_implied && self.is_awaited {
                builder.check.default_gate = first_probe..builder.check.probes.len();
            }
        }
        let RequestBuilder { check, queries, data_checks, .. } = builder;
        let purpose = RequestPurpose::Preflight(check);
        let request = MeasurementRequest::new(self.run, key, self.gate_id(), purpose, at);
        Some(MeasurementRequest { queries, data_checks, window_seconds: WINDOW_SECONDS, ..request })
    }
}

/// One metric and workload in the preflight of a member.
#[derive(Clone, Copy)]
struct PreflightSeries<'a> {
    metric: &'a Metric,
    workload: Option<&'a MeasuredWorkload>,
    has_siblings: bool,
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
struct RequestBuilder<'a> {
    run: &'a Run,
    gate: &'a Gate,
    plan: &'a [MemberName],
    inputs: &'a Inputs,
    /// The sample that the results will replace.
    previous: Option<&'a Sample>,
    /// See [`Preflight::is_awaited`].
    is_awaited: bool,
    trusted: TrustedState,
    /// The evaluation time.
    at: Timestamp,
    check: PreflightCheck,
    queries: Vec<Query>,
    data_checks: Vec<DataCheck>,
}

impl RequestBuilder<'_> {
    /// Adds the queries of a series. Returns `None` if a placeholder has no value.
    fn add_series(&mut self, series: PreflightSeries<'_>) -> Option<()> {
        let metric = series.metric;
        let name = series_name(&metric.rate_name(), series.workload.filter(|_| series.has_siblings));
        let first = self.queries.len();
        match &metric.rule {
            &Rule::SuccessRate { minimum, min_requests, .. } if series.scope.member.is_some() => {
                self.add_rate_probe(series, name, RateLimits { minimum, min_requests, series: 1 })?;
            }
            Rule::Values { query, condition } => {
                self.add_queries(series, &metric.templates(self.stored_baseline(metric, &name).discovery), None)?;
                if let Some(denominator) = query.denominator() {
                    self.add_queries(series, &[&denominator], Some(QueryRole::Denominator))?;
                }
                // A query that selects v2 by its revision has nothing to measure while the cluster runs v1.
                if metric.built_in.is_none() && !query.selects_revision() {
                    self.add_value_probe(series, name, condition, first)?;
                }
            }
            _ => self.add_queries(series, &metric.templates(Discovery::default()), None)?,
        }
        Some(())
    }

    /// Returns what earlier preflights found for a series, as far as it still applies.
    fn stored_baseline(&self, metric: &Metric, name: &str) -> Baseline {
        let stored = self.previous.and_then(|sample| {
            let stored = sample.baselines.get(name)?;
            let has_same_queries = if metric.built_in.is_some() {
                metric.accepts(stored.discovery) && stored.period.is_none_or(|period| period.value.is_none())
            } else {
                sample.preflight_hash == self.check.hash
            };
            has_same_queries.then(|| stored.carry_over(&self.trusted, self.inputs.now))
        });
        stored.unwrap_or_else(|| Baseline {
            discovery: self.discovery_elsewhere(metric, name),
            ..Baseline::unknown(&self.trusted)
        })
    }

    /// Returns the instrumentation that the run has found on its first members. If it counts no requests on this one, the
    /// preflight is repeated with a search.
    fn discovery_elsewhere(&self, metric: &Metric, name: &str) -> Discovery {
        let first = self.plan.iter().take(MAX_CONSULTED);
        let mut found = first
            .filter_map(|member| Some(find_preflight(self.run, member, self.inputs)?.baselines.get(name)?.discovery));
        found.find(|found| found.is_confirmed && metric.accepts(*found)).unwrap_or_default()
    }

    /// Takes the baseline of a custom query, whose check has the index `checked`.
    fn add_value_probe(
        &mut self,
        mut series: PreflightSeries<'_>,
        name: String,
        condition: &Condition,
        checked: usize,
    ) -> Option<()> {
        let seconds = self.trusted.seconds.map(|seconds| seconds.min(WINDOW_SECONDS));
        series.scope.window_seconds = seconds.unwrap_or(WINDOW_SECONDS);
        // Unlike the check, the baseline keeps fallbacks such as `or vector(0)`, as a measurement does.
        series.scope.gate = Some(GateId::default());
        let mut index = self.queries.len();
        self.add_queries(series, &series.metric.rule.templates(), Some(QueryRole::Baseline))?;
        // If the check has the same query, it is sent only once.
        if self.queries.get(index) == self.queries.get(checked) {
            self.queries.pop();
            self.check.metrics.pop();
            index = checked;
        }
        self.check.probes.push(BaselineProbe {
            stored: self.stored_baseline(series.metric, &name),
            series: name,
            queries: index..index + 1,
            discovery: 0..0,
            mismatch: None,
            lacks_recent_data: false,
            instrumentation: None,
            convention: None,
            seconds,
            kind: ProbeKind::Value(condition.clone()),
        });
        Some(())
    }

    /// Adds the queries of a success rate, which also take its baseline.
    fn add_rate_probe(&mut self, series: PreflightSeries<'_>, name: String, limits: RateLimits) -> Option<()> {
        let metric = series.metric;
        let stored = self.stored_baseline(metric, &name);
        let discovery = stored.discovery;
        let instrumentation = metric.instrumentation(discovery);
        let duration = self.gate.duration_of(metric);
        // A user's query may be expensive. The median of a duration needs the whole period.
        let longest = if instrumentation.is_some() || duration.is_some() { i64::MAX } else { WINDOW_SECONDS };
        let seconds = self.trusted.seconds.map(|seconds| seconds.min(longest));
        let series = series.over(seconds.unwrap_or(WINDOW_SECONDS));
        let queries = self.add_period_queries(series, discovery, duration)?;
        self.add_queries(series, &metric.discovery_queries(discovery), Some(QueryRole::Discovery))?;
        let searched = queries.end..self.queries.len();
        let current = self.add_current_queries(series, discovery, duration)?;
        let mismatch = self.add_mismatch_search(series, discovery);
        let checked =
            CheckedSeries { metric, name: &name, workload: series.workload, discovery, member: series.scope.member? };
        self.data_checks.extend(DataCheck::of(checked, self.at, self.run, self.inputs));
        self.check.probes.push(BaselineProbe {
            series: name,
            queries,
            discovery: searched,
            mismatch,
            lacks_recent_data: false,
            instrumentation,
            convention: metric.built_in.and_then(|built_in| built_in.convention),
            seconds,
            kind: ProbeKind::Requests(RateProbe {
                limits,
                current,
                current_seconds: self.trusted.current_seconds().unwrap_or(0),
                is_drained: self.trusted.drained_seconds >= seconds,
                is_retry: self.trusted.is_due_for_retry,
                has_failed: self.trusted.has_failed,
                is_unchanged: self.trusted.is_unchanged,
                max_slowdown: duration.and_then(|duration| duration.rule.max_slowdown()),
            }),
            stored,
        });
        Some(())
    }

    /// Adds [`BaselineProbe::queries`], and returns their indices.
    fn add_period_queries(
        &mut self,
        series: PreflightSeries<'_>,
        discovery: Discovery,
        duration: Option<&Metric>,
    ) -> Option<Range<usize>> {
        let metric = series.metric;
        let seconds = series.scope.window_seconds;
        let role = Some(QueryRole::Successful);
        let first = self.queries.len();
        self.add_queries(series, &metric.templates(discovery), None)?;
        let built_in = metric.instrumentation(discovery).map(|found| found.queries(metric.measured_from()));
        if let Some(all) = built_in {
            self.add_queries(series, &[&all.successful, &all.current_rate, &all.timed], role)?;
        }
        // The first mean of the median must begin within the period.
        let median =
            duration.filter(|_| seconds >= 2 * MEAN_SECONDS).and_then(|one| one.quantile_template(discovery, 0.5));
        if let Some(median) = median {
            self.add_queries(series.over(seconds - MEAN_SECONDS), &[&median], role)?;
        } else if let Some(mean) = find_mean_template(metric, duration, discovery) {
            self.add_queries(series, &[mean], role)?;
        }
        if let Some(all) = built_in {
            self.add_queries(series.over(RECENT_SECONDS.min(seconds)), &[&all.successful], role)?;
        }
        Some(first..self.queries.len())
    }

    /// Adds [`RateProbe::current`], and returns their indices.
    fn add_current_queries(
        &mut self,
        series: PreflightSeries<'_>,
        discovery: Discovery,
        duration: Option<&Metric>,
    ) -> Option<Range<usize>> {
        let metric = series.metric;
        let first = self.queries.len();
        let Some(seconds) = self.trusted.current_seconds() else { return Some(first..first) };
        let mut templates = metric.templates(discovery);
        if let Some(mean) = find_mean_template(metric, duration, discovery) {
            // A user's queries do not distinguish client errors, so `good` stands for the successful requests.
            let successful = metric.successful_template(discovery).or(templates.first().copied())?;
            templates.extend([successful, mean]);
        }
        self.add_queries(series.over(seconds), &templates, Some(QueryRole::Baseline))?;
        // An incident does not raise the lower quartile unless it fills most of the period.
        if let Some((duration, seconds)) = duration.zip(self.trusted.usual_seconds) {
            let usual = duration.quantile_template(discovery, 0.25)?;
            self.add_queries(series.over(seconds - MEAN_SECONDS), &[&usual], Some(QueryRole::Baseline))?;
        }
        Some(first..self.queries.len())
    }

    /// Adds the queries that look for what a workload has instead, if the last preflight found no series under the common names.
    fn add_mismatch_search(
        &mut self,
        series: PreflightSeries<'_>,
        discovery: Discovery,
    ) -> Option<Box<MismatchSearch>> {
        let PreflightSeries { metric, workload, scope, .. } = series;
        let is_lacking = self.previous?.total_is_empty && !discovery.is_confirmed && discovery.search != Search::Common;
        if !is_lacking || self.check.probes.iter().filter(|probe| probe.mismatch.is_some()).count() >= MAX_EXPLAINED {
            return None;
        }
        let first = self.queries.len();
        self.add_queries(series, &Vec::from_iter(label_queries()), Some(QueryRole::Baseline))?;
        for query in self.queries.iter_mut().skip(first) {
            query.wants_labels = true;
        }
        self.add_queries(series, &[&last_scrape_query(metric.measured_from())], Some(QueryRole::Baseline))?;
        Some(Box::new(MismatchSearch {
            queries: first..self.queries.len(),
            workload: workload?.name.clone(),
            member: scope.member?.clone(),
            source: metric.measured_from().is_hub().then(|| self.inputs.gates.labels_of(metric).clone()),
            members: self.inputs.members.clone(),
        }))
    }

    /// Renders `templates` and records their metric. Returns `None` if a placeholder has no value.
    fn add_queries(
        &mut self,
        series: PreflightSeries<'_>,
        templates: &[&Template],
        role: Option<QueryRole>,
    ) -> Option<()> {
        let PreflightSeries { metric, workload, has_siblings, scope } = series;
        self.queries.extend(self.run.render_series(metric, workload, templates, scope, self.inputs).ok()?);
        let owner = PreflightMetric {
            name: metric.name.clone(),
            requires_one_series: metric.rule.requires_one_series(),
            is_implied: metric.is_implied,
            has_optional_workloads: metric.workloads.is_empty() && has_siblings,
            role: if self.is_awaited { role } else { Some(QueryRole::Baseline) },
        };
        self.check.metrics.resize(self.queries.len(), owner);
        Some(())
    }
}

/// Returns the time at which the preflight that produced `sample` is repeated.
pub(super) fn repeat_at(sample: &Sample) -> Timestamp {
    let attempts = i64::from(sample.failed) + i64::from(sample.unknown);
    let retry = PreflightFinding::of(sample.verdict).map(|_| (RETRY_DELAY * attempts).min(REFRESH_INTERVAL));
    sample.at + retry.unwrap_or(REFRESH_INTERVAL)
}

/// Returns whether a user has accepted that a member is failing without the revision.
pub(super) fn is_failure_accepted(run: &Run, record: &MemberRecord) -> bool {
    // A `resume` at noon says nothing about a cluster that fails at one o'clock, and whose retry would fail for the same cause.
    let rolled_back_at = record.content.converged_at().filter(|_| record.attempt.has_failed_once());
    run.stage().is_expedited || run.gating.waivers.failing_baseline.is_some_and(|at| Some(at) >= rolled_back_at)
}

/// Returns whether a member is updated even if it is failing without the revision.
pub(super) fn may_update_failing(view: RunView<'_>, name: &MemberName, record: &MemberRecord) -> bool {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    if is_failure_accepted(run, record) {
        return true;
    }
    // A return to what has served, and the replacement of a rejected revision, may be what ends the errors.
    let is_return = state.header.revisions.was_accepted(&run.revision)
        || record.previous().is_some_and(|previous| inputs.runs_revision(run, name, &previous.images));
    // If the member has the revision already, waiting protects nothing.
    is_return || rejected_revision(name, state, inputs).is_some() || record.content.revision() == Some(&run.revision)
}
