//! The series of an active gate. A series is one metric, and one member and workload if the metric selects them.

use std::collections::{BTreeMap, BTreeSet};

use crds::{CopyOnWrite, MeasuredWorkload, PodGroup};

use super::AnalysisRun;
use super::baselines::{find_baseline, find_preflight};
use super::data_end::DataEnd;
use super::quiet::{MIN_TIMED_REQUESTS, QUIET_REQUESTS, find_quiet_pause};
use super::run::Subject;
use crate::common::{MemberName, Timestamp};
use crate::gate::baseline::{BaselinePeriod, COMPARABLE_FOR, Discovery};
use crate::gate::{Gate, Metric, Rule, Sample, SampleKey, Samples, Template};
use crate::model::pod_canary::MeasuredCanary;
use crate::model::{Attempt, Inputs, MemberPhase, MemberRecord, RolloutState, Run};
use crate::planning::policy::policy_block;

/// Ends the `metric` in the key of a series that measures only the canary pods.
const CANARY_SUFFIX: &str = ":canary";
/// Ends the `metric` under which a series is stored while its member is unreachable.
const UNREACHABLE_SUFFIX: &str = ":(unreachable)";

/// The pods that a series measures. During a pod canary, a workload has two series, so that neither hides the other (rule 90).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PodScope {
    /// All pods, which have one revision.
    #[default]
    Updated,
    /// The canary pods and the old pods together.
    Mixed,
    /// Only the canary pods.
    Canary,
}

/// One series of an active gate.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools)] // The flags are independent facts.
pub(crate) struct Series<'a> {
    /// The variant of the member. Empty without one.
    pub variant: &'a str,
    pub run: &'a Run,
    /// The index of the stage whose members are measured.
    pub stage: usize,
    pub subject: Subject,
    pub metric: &'a Metric,
    pub key: SampleKey,
    pub workload: Option<MeasuredWorkload>,
    /// Whether the metric also has series for other workloads.
    pub has_siblings: bool,
    /// Whether the series also measures the members of a later run. It can then hold this run, but not reject it (rule 79).
    pub is_ambiguous: bool,
    /// The time since which the series has been measurable: when its member, or the last of its members, became
    /// healthy.
    pub since: Timestamp,
    /// The time at which the member was assigned the pods that are measured, or the epoch.
    pub assigned_at: Timestamp,
    /// The attempt of the member. `First` for a fleet-wide series.
    pub attempt: Attempt,
    /// The start of the measurement schedule. The first measurement is one interval later.
    pub first_at: Timestamp,
    /// The sample of the series in this gate.
    pub sample: Option<&'a Sample>,
    /// The latest sample of the series in any gate of this analysis.
    pub latest: Option<&'a Sample>,
    /// Where the member's data ended, if that has been late.
    pub data_end: Option<DataEnd<'a>>,
    /// What the workload did on the member before its update.
    pub baseline: Option<BaselinePeriod>,
    /// Whether a user has accepted that the member differs from its baseline.
    pub is_waived: bool,
    pub scope: PodScope,
    /// The pod canary of the workload, unless the scope is `Updated`.
    pub canary: Option<MeasuredCanary>,
    /// The pods of the whole workload without those that drain, or `None` for all. Set only to render queries.
    pub pods: Option<CopyOnWrite<PodGroup>>,
    /// Whether the canary is expected to get so few requests that only gross faults are checked.
    pub is_quiet: bool,
    /// Whether the member is unreachable, or all of them for a fleet-wide series (rule 37).
    pub is_unreachable: bool,
}

/// Returns the key under which a series is stored while its member is unreachable. The sample under its own key stays as it
/// was, so nothing from an outage of the cluster counts once the member has reconnected.
pub(super) fn unreachable_key(key: &SampleKey) -> SampleKey {
    SampleKey { metric: format!("{}{UNREACHABLE_SUFFIX}", key.metric), member: key.member.clone() }
}

/// Returns whether a key is an [`unreachable_key`].
pub(super) fn is_unreachable_key(key: &SampleKey) -> bool {
    key.metric.ends_with(UNREACHABLE_SUFFIX)
}

/// Returns the stored sample of a series. That of an unreachable member continues from its last ordinary one.
pub(super) fn find_sample<'s>(samples: &'s Samples, key: &SampleKey, is_unreachable: bool) -> Option<&'s Sample> {
    let later = if is_unreachable { samples.get(&unreachable_key(key)) } else { None };
    samples.get(key).into_iter().chain(later).max_by_key(|sample| sample.at)
}

/// Returns whether a metric can be measured without the agent, and would not fail merely because the cluster is down.
fn is_measurable_without_agent(metric: &Metric) -> bool {
    metric.source.name.is_some()
        && match &metric.rule {
            Rule::SuccessRate { .. } | Rule::Duration { .. } => true,
            // When the data of a cluster ends, a count or a rate falls toward zero. A ratio does not.
            Rule::Values { query, condition } => condition.is_met(&[0.0]) || query.denominator().is_some(),
            Rule::Check { .. } => false,
        }
}

/// Returns the `metric` of a series' key. Only one of several workloads needs its name in it.
pub(crate) fn series_name(metric: &str, workload: Option<&MeasuredWorkload>) -> String {
    match workload {
        Some(MeasuredWorkload { kind, namespace, name }) => [metric, kind, namespace, name].join(":"),
        None => metric.to_owned(),
    }
}

/// A success rate of one workload on one member.
pub(crate) struct RateSeries<'a> {
    pub metric: &'a Metric,
    pub workload: Option<MeasuredWorkload>,
    /// The `metric` of its key.
    pub name: String,
}

/// Returns the success rates that the gate of a run's current stage measures on a member.
pub(crate) fn list_rate_series<'a>(run: &'a Run, member: &MemberName, inputs: &Inputs) -> Vec<RateSeries<'a>> {
    run.gating.gate.as_ref().map(|gate| list_rate_series_in(run, gate, member, inputs)).unwrap_or_default()
}

pub(super) fn list_rate_series_in<'a>(
    run: &Run,
    gate: &'a Gate,
    member: &MemberName,
    inputs: &Inputs,
) -> Vec<RateSeries<'a>> {
    let mut all_series = Vec::new();
    for metric in gate.metrics.iter().filter(|metric| metric.rule.is_success_rate()) {
        let workloads = run.workloads_of(metric, run.measured_variant(Some(member), inputs));
        let has_siblings = workloads.len() > 1;
        for workload in workloads {
            let name = series_name(&metric.name, workload.as_ref().filter(|_| has_siblings));
            all_series.push(RateSeries { metric, workload, name });
        }
    }
    all_series
}

impl PodScope {
    /// Returns the scopes in which a metric is measured on a workload.
    fn list(metric: &Metric, canary: Option<&MeasuredCanary>) -> &'static [Self] {
        match canary {
            Some(_) if metric.rule.selects_pods() => &[Self::Canary, Self::Mixed],
            Some(_) => &[Self::Mixed],
            None => &[Self::Updated],
        }
    }

    /// Returns the key of a series in this scope. That of a whole workload is the same with and without a canary.
    fn key(self, mut key: SampleKey) -> SampleKey {
        if self == Self::Canary {
            key.metric.push_str(CANARY_SUFFIX);
        }
        key
    }
}

impl Series<'_> {
    /// Returns whether the workload is one of several in the payload, and may therefore serve no requests (rule 26).
    pub(super) fn is_optional(&self) -> bool {
        self.has_siblings && self.metric.workloads.is_empty()
    }

    /// Returns the member, if this is its success rate or its duration. The table judges these series (rule 92).
    pub(super) fn judged_member(&self) -> Option<&MemberName> {
        self.key.member.as_ref().filter(|_| self.metric.rule.counts_requests())
    }

    /// Returns whether the series is measured at an earlier time, because its data is late.
    pub(super) fn is_late(&self) -> bool {
        self.data_end.is_some_and(DataEnd::is_late)
    }

    /// Returns whether it is a finding if the requests or the data stop. The only requests in staging may be those of a load
    /// test, which ends with its pause.
    pub(super) fn expects_requests(&self, active: &AnalysisRun<'_>) -> bool {
        match active.subject {
            Subject::Run => active.stage == self.run.stage_index || self.baseline.is_some(),
            Subject::CatchUp => true,
            Subject::Window => false,
        }
    }

    /// Returns the `metric` in the key of the success rate series of this workload.
    pub(super) fn rate_series(&self) -> String {
        series_name(&self.metric.rate_name(), self.workload.as_ref().filter(|_| self.has_siblings))
    }

    /// Returns what is known about the workload's instrumentation on an updated member.
    pub(super) fn discovery(&self, member: &MemberName, state: &RolloutState, inputs: &Inputs) -> Discovery {
        if self.metric.built_in.is_none() {
            return Discovery::default();
        }
        let name = self.rate_series();
        let measured =
            find_sample(&inputs.samples, &self.scope.key(SampleKey::new(&name, Some(member))), self.is_unreachable);
        let measured = measured
            .filter(|sample| sample.gate.run.is_at_or_after(self.run.id))
            .map(|sample| sample.history.discovery);
        let before = find_baseline(self.run, member, &name, state, inputs).map(|baseline| baseline.discovery);
        let is_usable = |found: &Discovery| *found != Discovery::default() && self.metric.accepts(*found);
        measured.into_iter().chain(before).find(is_usable).unwrap_or_default()
    }

    /// Returns what was measured before a member's update, if the same queries measured it.
    fn find_baseline(&self, member: &MemberName, state: &RolloutState, inputs: &Inputs) -> Option<BaselinePeriod> {
        let baseline = find_baseline(self.run, member, &self.rate_series(), state, inputs)?;
        let has_value = baseline.period?.value.is_some();
        if !self.metric.rule.counts_requests() {
            // A successor may have another query.
            let is_own = find_preflight(self.run, member, inputs)?.gate.run == self.run.number;
            return baseline.period.filter(|_| has_value && is_own);
        }
        if has_value || self.key.member.is_none() || !self.metric.accepts(baseline.discovery) {
            return None;
        }
        let is_same = self.metric.instrumentation(baseline.discovery)
            == self.metric.instrumentation(self.discovery(member, state, inputs));
        // If a sidecar refuses all users, only its metrics remain. They count the same requests, but time something else.
        baseline.period.map(|period| if is_same { period } else { BaselinePeriod { duration: None, ..period } })
    }

    /// Returns whether the baseline was already old at the member's update, as when that replaced a revision on hold.
    pub(super) fn is_baseline_stale(&self, state: &RolloutState) -> bool {
        let record = self.key.member.as_ref().and_then(|member| state.members.get(member));
        record
            .zip(self.baseline)
            .is_some_and(|(record, baseline)| record.assigned_at > Some(baseline.at + COMPARABLE_FOR))
    }

    /// Returns whether the series has something to measure. A duration needs a baseline that still applies.
    fn is_measurable(&self, record: Option<&MemberRecord>, now: Timestamp) -> bool {
        if self.metric.rule.max_slowdown().is_none() {
            return true;
        }
        // `since` moves whenever a pod is briefly unready, but the baseline gets no younger.
        let converged_at = record.and_then(|record| record.content.converged_at()).unwrap_or(self.since);
        let is_settled = now > converged_at + self.metric.schedule.initial_delay() + COMPARABLE_FOR
            && self.latest.is_none_or(|latest| latest.history.slowness.is_none());
        self.baseline.is_some_and(|baseline| baseline.duration.is_some()) && !self.is_waived && !is_settled
    }
}

impl<'a> AnalysisRun<'a> {
    /// Returns the series of the gate's reachable members, ordered by metric and then by member.
    pub(crate) fn series(&'a self, state: &RolloutState, inputs: &'a Inputs) -> Vec<Series<'a>> {
        self.list_series(&self.measurable_members(state, inputs), false, state, inputs)
    }

    /// Returns the series that the hub measures for members that were healthy at their last contact (rule 37).
    pub(crate) fn unreachable_series(&'a self, state: &RolloutState, inputs: &'a Inputs) -> Vec<Series<'a>> {
        // A cluster that was deleted, replaced or cordoned may be down on purpose.
        let is_out_of_contact = |name: &MemberName| {
            !inputs.is_reachable(name)
                && inputs.members.contains_key(name)
                && inputs.mismatch(name).is_none()
                && !inputs.is_cordoned(name)
        };
        let mut all_series =
            self.list_series(&self.updated_members(is_out_of_contact, state, inputs), true, state, inputs);
        let is_fleet_wide = |series: &Series<'_>| series.key.member.is_none();
        if all_series.iter().any(is_fleet_wide) && !self.measurable_members(state, inputs).is_empty() {
            all_series.retain(|series| !is_fleet_wide(series));
        }
        all_series
    }

    /// Returns the series of the `updated` members, which are either all reachable or all not.
    fn list_series(
        &'a self,
        updated: &BTreeMap<&MemberName, Timestamp>,
        is_unreachable: bool,
        state: &RolloutState,
        inputs: &'a Inputs,
    ) -> Vec<Series<'a>> {
        // Without any healthy updated member, even fleet-wide series are not measured (rule 24).
        let Some(last_healthy_at) = updated.values().copied().max() else { return Vec::new() };
        let Some((&first_member, &first_healthy_at)) = updated.iter().min_by_key(|(_, since)| **since) else {
            return Vec::new();
        };
        let mut all_series = Vec::new();
        let metrics = self.gate.metrics.iter().filter(|metric| self.measures(metric));
        for metric in metrics.filter(|metric| !is_unreachable || is_measurable_without_agent(metric)) {
            let members: Vec<(Option<&MemberName>, Timestamp)> = if metric.is_per_member() {
                let members = updated.iter().filter(|(name, _)| self.covers(metric, name));
                members.map(|(name, since)| (Some(*name), *since)).collect()
            } else if state.is_overtaken_in(self.run, self.stage) || self.run.is_masked(self.subject) {
                // Once v2 has left the stage to v3, a query without a member may measure v3, and must not reject v2.
                Vec::new()
            } else {
                vec![(None, last_healthy_at)]
            };
            let is_ambiguous = self.is_ambiguous(metric, state);
            let mut by_variant = BTreeMap::new();
            for (member, since) in members {
                let variant = self.run.measured_variant(member, inputs);
                let workloads = by_variant.entry(variant).or_insert_with(|| self.run.workloads_of(metric, variant));
                let has_siblings = workloads.len() > 1;
                // While members become healthy one by one, a fleet-wide series does not wait for the last of them.
                let healthy_at = if member.is_some() { since } else { first_healthy_at };
                let first_at =
                    if self.is_outside_pause { self.id.started_at.max(healthy_at) } else { self.id.started_at };
                let record = member.and_then(|member| state.members.get(member));
                let assigned_at = record.and_then(|record| record.assigned_at).unwrap_or(Timestamp::EPOCH);
                for (workload, canary, scope) in list_scopes(metric, workloads, record) {
                    let key = scope.key(self.key(metric, workload.as_ref().filter(|_| has_siblings), member));
                    let is_waived = record.is_some_and(|record| self.waives(metric, scope, record));
                    let limit = canary.as_ref().map(|canary| canary.limit);
                    // What one pod has shown is no evidence for the pods that follow it.
                    let stored = find_sample(&inputs.samples, &key, is_unreachable);
                    let stored = stored.filter(|sample| sample.is_of_pods(assigned_at, limit));
                    let sample = Sample::if_in_gate(stored, self.id, &self.run.revision);
                    let latest = sample.or(Sample::if_in_analysis(stored, self.run.analysis_id(), &self.run.revision));
                    let mut series = Series {
                        run: self.run,
                        stage: self.stage,
                        subject: self.subject,
                        metric,
                        key,
                        workload,
                        variant,
                        has_siblings,
                        is_ambiguous,
                        since,
                        assigned_at,
                        attempt: record.map(|record| self.run.attempt_of(record)).unwrap_or_default(),
                        first_at,
                        sample,
                        latest,
                        data_end: None,
                        baseline: None,
                        is_waived,
                        scope,
                        canary,
                        pods: None,
                        is_quiet: false,
                        is_unreachable,
                    };
                    series.baseline = series.find_baseline(member.unwrap_or(first_member), state, inputs);
                    series.data_end =
                        series.judged_member().and_then(|member| DataEnd::find(&series.rate_series(), member, inputs));
                    if series.is_measurable(record, inputs.now) {
                        all_series.push(series);
                    }
                }
            }
        }
        mark_quiet_canaries(self, &mut all_series);
        all_series
    }

    /// Returns whether the gate has a measurement of this member alone, by a metric that `is_wanted`.
    pub(crate) fn has_measured(
        &self,
        member: &MemberName,
        is_wanted: impl Fn(&Metric) -> bool,
        inputs: &Inputs,
    ) -> bool {
        let variant = self.run.measured_variant(Some(member), inputs);
        self.gate.metrics.iter().filter(|metric| is_wanted(metric)).any(|metric| {
            // The key of a metric's only workload does not name it.
            let workloads = self.run.workloads_of(metric, variant).into_iter().chain([None]);
            let mut keys = workloads.map(|workload| self.key(metric, workload.as_ref(), Some(member)));
            keys.any(|key| inputs.samples.get(&key).is_some_and(|sample| sample.gate == self.id))
        })
    }

    /// Returns [`Series::is_waived`].
    fn waives(&self, metric: &Metric, scope: PodScope, record: &MemberRecord) -> bool {
        let waivers = self.run.gating.waivers;
        match metric.rule.max_slowdown() {
            Some(_) => waivers.duration.covers(record),
            None if scope == PodScope::Canary => waivers.covers_traffic(record),
            None => waivers.traffic.covers(record),
        }
    }

    /// Returns [`Series::is_ambiguous`]. The analysis of a stage is taken to measure only that stage.
    fn is_ambiguous(&self, metric: &Metric, state: &RolloutState) -> bool {
        let is_specific = self.run.pipeline.stage_at(self.stage).analysis.is_some()
            || metric.is_per_member()
            || metric.rule.any_template(Template::selects_revision);
        !is_specific && state.is_overtaken(self.run)
    }

    /// Returns the member of a Job that must not start yet. A successor may have Jobs that were not part of the member's update, so
    /// they wait for its policies like an update. Any Job waits for a freeze (rule 67).
    pub(super) fn find_blocked_job<'s>(&self, series: &'s Series<'_>, inputs: &Inputs) -> Option<&'s MemberName> {
        if !series.metric.rule.runs_once() || series.sample.is_some() {
            return None;
        }
        let member = series.key.member.as_ref()?;
        let block = policy_block(self.run, member, None, inputs)?;
        (block.is_freeze() || self.run.is_successor()).then_some(member)
    }

    /// Returns the key of a series. Stages are measured concurrently, so a series without a member names its stage.
    fn key(&self, metric: &Metric, workload: Option<&MeasuredWorkload>, member: Option<&MemberName>) -> SampleKey {
        let stage = &self.run.stage_at(self.stage).name;
        let name = series_name(&metric.name, workload);
        let metric = if member.is_none() && !stage.is_empty() { format!("{stage}.{name}") } else { name };
        SampleKey { metric, member: member.cloned() }
    }

    /// Returns the stage's updated members that are healthy or only disrupted, reachable and scaled above zero (rule 19).
    /// The rollback window also measures members that are no longer healthy.
    ///
    /// Each is paired with the start of its measurement window, which is when it became healthy.
    pub fn measurable_members<'s>(
        &self,
        state: &'s RolloutState,
        inputs: &Inputs,
    ) -> BTreeMap<&'s MemberName, Timestamp> {
        self.updated_members(|name| inputs.is_reachable(name), state, inputs)
    }

    /// Like [`Self::measurable_members`], for the members that are `is_wanted` instead of reachable.
    fn updated_members<'s>(
        &self,
        is_wanted: impl Fn(&MemberName) -> bool,
        state: &'s RolloutState,
        inputs: &Inputs,
    ) -> BTreeMap<&'s MemberName, Timestamp> {
        let healthy_since = |(name, record): (&'s MemberName, &MemberRecord)| {
            // A member that passed with the accepted revision is measured even while it is unhealthy (rule 58).
            let acceptance =
                self.run.acceptance.filter(|_| !self.run.can_undo(record) && self.subject != Subject::CatchUp);
            let since = match (record.phase, acceptance.map(|acceptance| acceptance.at)) {
                // In a pipeline, v3 may have admitted a member that still runs v2. Its phase is then that in v3.
                _ if record.run != self.run.id => record.content.converged_at()?,
                // Otherwise the window of a member that keeps crashing would restart before it has enough data.
                (MemberPhase::Healthy { since } | MemberPhase::Unhealthy { since }, Some(accepted_at))
                    if record.assigned_at <= Some(accepted_at) =>
                {
                    since.min(accepted_at)
                }
                (MemberPhase::Healthy { since }, _) | (MemberPhase::Unhealthy { since }, Some(_)) => since,
                // A disruption, such as a node drain, does not restart `{{window}}` (rule 28).
                (MemberPhase::Unhealthy { .. }, None) => record.stability.healthy_since?,
                _ => return None,
            };
            let is_measurable = inputs.stage_of(self.run, name, Some(record)) == self.stage
                && !record.idle
                && !record.is_rolling_back_for_retry()
                && self.run.counts_for(self.subject, self.stage, record);
            is_measurable.then_some((name, since))
        };
        state.records_in(self.run).filter(|(name, _)| is_wanted(name)).filter_map(healthy_since).collect()
    }
}

/// Returns the workload, its pod canary and the scope of each series that a metric has on a member.
fn list_scopes(
    metric: &Metric,
    workloads: &[Option<MeasuredWorkload>],
    record: Option<&MemberRecord>,
) -> Vec<(Option<MeasuredWorkload>, Option<MeasuredCanary>, PodScope)> {
    // A Job or a web check cannot select pods, and has no requests to compare.
    let canaries = record.and_then(|record| record.pod_canary.as_ref()).filter(|_| metric.rule.check().is_none());
    let mut scopes = Vec::new();
    for workload in workloads {
        let canary = canaries.and_then(|canaries| canaries.find(workload.as_ref()));
        for scope in PodScope::list(metric, canary.as_ref()) {
            scopes.push((workload.clone(), canary.clone(), *scope));
        }
    }
    scopes
}

/// Sets [`Series::is_quiet`], and removes the durations of canaries that have too few requests for a mean.
fn mark_quiet_canaries(active: &AnalysisRun<'_>, all_series: &mut Vec<Series<'_>>) {
    let Some(pause_seconds) = find_quiet_pause(active) else { return };
    let mut predicted = BTreeMap::new();
    let mut busy = BTreeSet::new();
    for series in all_series.iter() {
        if let Some((canary, rate)) = canary_key(series).zip(predict_rate(series)) {
            predicted.insert(canary, rate * pause_seconds);
        }
        // The prediction is too low if traffic has risen since the baseline.
        let counted = series.latest.and_then(|latest| latest.history.rate.usual_total());
        if series.scope == PodScope::Canary && counted >= Some(MIN_TIMED_REQUESTS) {
            busy.extend(canary_key(series));
        }
    }
    all_series.retain_mut(|series| {
        let Some(canary) = canary_key(series) else { return true };
        let Some(&requests) = predicted.get(&canary) else { return true };
        series.is_quiet = requests < QUIET_REQUESTS;
        let is_duration = series.scope == PodScope::Canary && series.metric.rule.max_slowdown().is_some();
        !is_duration || requests >= MIN_TIMED_REQUESTS || busy.contains(&canary)
    });
}

/// Returns the requests per second that the canary should get, if the series counts those of its whole workload.
fn predict_rate(series: &Series<'_>) -> Option<f64> {
    if series.scope != PodScope::Mixed || !series.metric.rule.is_success_rate() {
        return None;
    }
    // At one request per minute, there are too few for a baseline.
    let rate = match series.baseline {
        Some(baseline) => baseline.request_rate(),
        None => series.latest?.history.rate.usual_total()? / series.metric.schedule.rate_window().as_secs_f64(),
    };
    Some(rate * series.canary.as_ref()?.pods.share())
}

/// Identifies the canary of a series by its member and its workload.
fn canary_key(series: &Series<'_>) -> Option<(MemberName, String)> {
    Some((series.key.member.clone()?, format_workload(&series.canary.as_ref()?.pods.workload)))
}

/// Formats a workload as "Deployment shop/checkout".
pub(crate) fn format_workload(MeasuredWorkload { kind, namespace, name }: &MeasuredWorkload) -> String {
    format!("{kind} {namespace}/{name}")
}

/// Returns the members on which a policy keeps a Job of the current pause from starting.
pub(crate) fn find_blocked_jobs(run: &Run, state: &RolloutState, inputs: &Inputs) -> Vec<MemberName> {
    if inputs.hub.policies.is_empty() {
        return Vec::new();
    }
    let Some(pause) = AnalysisRun::of_pause(run) else { return Vec::new() };
    let all_series = pause.series(state, inputs);
    let mut members: Vec<MemberName> =
        all_series.iter().filter_map(|series| pause.find_blocked_job(series, inputs)).cloned().collect();
    members.sort();
    members.dedup();
    members
}
