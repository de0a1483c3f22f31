//! The preflight: the gate's queries run for a member before that member is updated (rule 26).
//!
//! The preflight has no state in the run. Each member has one result, which counts while it is recent and its hash
//! matches the member's current queries. A corrected query, label or source therefore ends a hold without an action.

use std::sync::Arc;

use crds::short_sha256;

use super::preflight_check::{PreflightCheck, WINDOW_SECONDS};
use super::preflight_queries::RequestBuilder;
use super::request::{DueMeasurements, MeasurementRequest, RequestPurpose};
use super::trusted_state::TrustedState;
use crate::analysis::series::rates::list_rate_series_in;
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::{DataEnd, FactKey, Gate, GateId, Metric, PreflightKey, PreflightResult};
use crate::model::placeholders::QueryScope;
use crate::model::{Inputs, RolloutState, Run};
use crate::progress::category::Category;
use crate::progress::view::{RolloutView, RunView};

/// The number of members on which a run first looks for request metrics.
const MAX_SEARCHED: usize = 100;
/// The first delay before a failed preflight is repeated. It grows with each attempt, up to [`REFRESH_INTERVAL`].
const RETRY_DELAY: TimeDelta = TimeDelta::from_secs(5);
/// The age at which the preflight of a waiting member is repeated. It equals the default interval of a gate.
const REFRESH_INTERVAL: TimeDelta = TimeDelta::from_secs(30);
/// How long a passed preflight counts. It outlasts a refresh by one query timeout, so that it does not expire while
/// the run waits for another member.
pub(crate) const VALID_FOR: TimeDelta = TimeDelta::from_secs(2 * REFRESH_INTERVAL.as_secs());

/// The preflight of the members in the current stage of a run in progress.
pub(crate) struct Preflight<'a> {
    run: &'a Run,
    gate: &'a Gate,
    /// Whether a pause or soak follows the update. Otherwise the preflight only takes baselines, and its errors hold no member.
    is_awaited: bool,
    state: &'a RolloutState,
    inputs: &'a Inputs,
}

/// Adds the preflights of a run that are due.
pub(super) fn add_due(view: RunView<'_>, due: &mut DueMeasurements) {
    if let Some(preflight) = Preflight::of(view.run, view.rollout.state, view.rollout.inputs) {
        preflight.add_due(view, due);
    }
    add_due_for_failing(view, due);
}

/// Repeats the preflights of the members that wait for a healthy baseline, also in a stage that the run has left (rule 91).
fn add_due_for_failing(view: RunView<'_>, due: &mut DueMeasurements) {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    for stage in (0..run.stages.len()).filter(|stage| view.stage(*stage).delayed > 0) {
        let Some(gate) = run.gate_of(stage) else { continue };
        let is_awaited = stage == run.stage_index && run.measures_from(run.step);
        let preflight = Preflight { run, gate: &gate, is_awaited, state, inputs };
        for name in view.in_stage(stage, Category::AwaitingBaseline) {
            let at = preflight.result(name).map_or(inputs.now, repeat_at);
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
        if !run.is_progressing() || gate.metrics.is_empty() {
            return None;
        }
        let is_awaited = run.measures_from(run.step);
        // Even if no pause follows in this stage, a later pause or the rollback window compares with the baselines.
        let has_window = inputs.desired.rollout().is_some_and(|rollout| rollout.window_seconds > 0);
        let needs_baselines = has_window || run.pipeline.longest_pause() > 0;
        (is_awaited || needs_baselines).then_some(Self { run, gate, is_awaited, state, inputs })
    }

    /// Returns a preflight that no update waits for.
    pub(crate) fn for_baselines(run: &'a Run, gate: &'a Gate, state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        Self { run, gate, is_awaited: false, state, inputs }
    }

    pub(crate) fn is_needed(&self, member: &MemberName) -> bool {
        // The promotion of a pod canary keeps the baselines from before the canary.
        if self.state.phase_in(self.run, member).is_assigned() {
            return false;
        }
        self.is_awaited || self.metrics(member).next().is_some()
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
            self.result(name).map_or(Some(now), |last| can_update.then(|| repeat_at(last)))
        };
        let Some(at) = next_members(view, concurrency).filter_map(due_at).min() else { return };
        if at <= now {
            // With a slow source, one half of the members would otherwise expire while the other is refreshed, without end.
            let has_expired = at + (VALID_FOR - REFRESH_INTERVAL) <= now;
            let is_due = |name: &&MemberName| due_at(name).is_some_and(|at| has_expired || at <= now);
            let members = next_members(view, 2 * concurrency).filter(is_due);
            // The search for a workload's metrics is long, so the first members do it for the others.
            let is_first_round =
                view.total().assigned == 0 && next_members(view, 1).all(|name| self.result(name).is_none());
            let limit = if is_first_round { MAX_SEARCHED } else { usize::MAX };
            due.requests.extend(members.take(limit).filter_map(|name| self.request(name)));
            due.obsolete.retain(|key| !matches!(key, FactKey::Preflight(PreflightKey { unchanged_in: None, .. })));
        }
        let next_at = if at <= now { now + RETRY_DELAY } else { at };
        due.wake_at(next_at);
    }

    /// Returns the member's result, if it is for the member's current queries.
    pub fn result(&self, member: &MemberName) -> Option<&'a PreflightResult> {
        let stored = self.inputs.evidence.preflight_of(member)?;
        (stored.is_for(self.gate_id(), &self.run.revision) && stored.hash == Some(self.hash(member)?)).then_some(stored)
    }

    /// Identifies the run's preflights, which belong to no step or pause.
    fn gate_id(&self) -> GateId {
        GateId { run: self.run.number, step: 0, started_at: Timestamp::EPOCH }
    }

    /// Returns the metrics in the preflight of a member.
    fn metrics(&self, member: &MemberName) -> impl Iterator<Item = &'a Arc<Metric>> {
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
        let mut metrics = Vec::new();
        for metric in self.metrics(member) {
            let queries = self.run.render_metric(metric, self.scope(metric, member), self.inputs).ok()?;
            let texts: Vec<_> = queries.into_iter().map(|query| (query.text, query.check)).collect();
            metrics.push((&metric.source.name, texts));
        }
        // Serializing plain data cannot fail.
        Some(short_sha256(&serde_json::to_string(&metrics).unwrap_or_default()))
    }

    /// Returns the request for a member's preflight, or `None` if a placeholder has no value.
    pub fn request(&self, member: &MemberName) -> Option<MeasurementRequest> {
        let now = self.inputs.now;
        let all_series = list_rate_series_in(self.run, self.gate, member, self.inputs);
        let data_ends = all_series.iter().filter_map(|series| self.inputs.evidence.data_end(&series.name, member));
        let late = data_ends.filter(|data| data.is_late() && !data.is_too_old() && now < data.checked_at() + VALID_FOR);
        let at = late.map(DataEnd::rounded_end).min().unwrap_or(now);
        let request =
            self.build_request(PreflightKey::for_update(member), TrustedState::of(member, self.state, at), at)?;
        Some(MeasurementRequest { lag: now - at, ..request })
    }

    /// Returns a request that takes the baselines of a member's success rates `at` a time, whatever it ran.
    pub fn request_baselines(&self, key: PreflightKey, at: Timestamp) -> Option<MeasurementRequest> {
        self.metrics(&key.member).next()?;
        self.build_request(key, TrustedState::unchanged(), at)
    }

    fn build_request(&self, key: PreflightKey, trusted: TrustedState, at: Timestamp) -> Option<MeasurementRequest> {
        let Self { run, gate, is_awaited, state, inputs } = *self;
        let member = &key.member.clone();
        let mut builder = RequestBuilder {
            run,
            gate,
            plan: &state.plan,
            inputs,
            previous: inputs.evidence.preflights.get(&key),
            trusted,
            at,
            check: PreflightCheck { key, hash: self.hash(member)?, is_awaited, series: Vec::new() },
            queries: Vec::new(),
            data_checks: Vec::new(),
        };
        for metric in self.metrics(member) {
            builder.add_metric(metric, self.scope(metric, member))?;
        }
        let RequestBuilder { check, queries, data_checks, .. } = builder;
        let request = MeasurementRequest::new(run, self.gate_id(), RequestPurpose::Preflight(Box::new(check)), at);
        Some(MeasurementRequest { queries, data_checks, window_seconds: WINDOW_SECONDS, ..request })
    }
}

/// Returns the members that a decision could update now.
pub(crate) fn upcoming_members(view: RunView<'_>) -> impl Iterator<Item = &MemberName> {
    // One decision assigns no more members than this.
    next_members(view, view.run.stage().concurrency_limit().min(view.rollout.inputs.batch_size + 1))
}

/// Returns the `count` members that are updated next. Before the first change, and if failure domains decide the
/// order, these are all waiting members.
fn next_members(view: RunView<'_>, count: usize) -> impl Iterator<Item = &MemberName> {
    let stage = view.run.stage_index;
    let order = view.run.pipeline.order.as_ref();
    let counts = view.stage(stage);
    let is_first_change = counts.assigned + counts.failed == 0;
    let needs_all = is_first_change || order.is_some_and(|order| order.max_per_domain.is_some());
    let max_observing = if is_first_change { usize::MAX } else { 0 };
    let observing = view.in_stage(stage, Category::Observing).take(max_observing);
    let limit = if needs_all { usize::MAX } else { count };
    view.in_stage(stage, Category::Ready).chain(observing).take(limit)
}

/// Returns the time at which a preflight is repeated.
pub(super) fn repeat_at(last: &PreflightResult) -> Timestamp {
    let retry = last.outcome.is_error().then(|| (RETRY_DELAY * i64::from(last.attempts)).min(REFRESH_INTERVAL));
    last.at + retry.unwrap_or(REFRESH_INTERVAL)
}
