//! Lists the series of an active gate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::MeasuredWorkload;

use super::baselines::{find_baseline, find_preflight};
use super::quiet::{MIN_TIMED_REQUESTS, QUIET_REQUESTS, find_quiet_pause};
use super::run::AnalysisRun;
use super::state::{PodScope, Series};
use crate::common::{MemberName, Timestamp};
use crate::gate::baseline::{BaselinePeriod, COMPARABLE_FOR};
use crate::gate::{Metric, Rule, Sample, SeriesKey, SeriesName, Template, View};
use crate::model::pod_canary::MeasuredCanary;
use crate::model::{Inputs, MemberRecord, RolloutState};

/// Returns the series of the gate's reachable members, ordered by metric and then by member.
pub(crate) fn list_series<'a>(active: &AnalysisRun<'a>, state: &RolloutState, inputs: &'a Inputs) -> Vec<Series<'a>> {
    list_in_view(active, &active.measurable_members(state, inputs), View::Updated, state, inputs)
}

/// Returns the success rates of the members whose pods are being replaced (rule 23).
pub(crate) fn list_updating_series<'a>(
    active: &AnalysisRun<'a>,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Vec<Series<'a>> {
    let mut all_series = list_in_view(active, &active.updating_members(state, inputs), View::Updating, state, inputs);
    // Without a baseline, nothing shows what the old pods add to the errors.
    all_series.retain(|series| series.baseline.is_some());
    all_series
}

/// Returns the series that the hub measures for members that were healthy at their last contact (rule 37).
pub(crate) fn list_unreachable_series<'a>(
    active: &AnalysisRun<'a>,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Vec<Series<'a>> {
    // A cluster that was deleted, replaced or cordoned may be down on purpose.
    let is_out_of_contact = |name: &MemberName| {
        !inputs.is_reachable(name)
            && inputs.members.contains_key(name)
            && inputs.mismatch(name).is_none()
            && !inputs.is_cordoned(name)
    };
    let updated = active.updated_members(is_out_of_contact, state, inputs);
    let mut all_series = list_in_view(active, &updated, View::Unreachable, state, inputs);
    let is_fleet_wide = |series: &Series<'_>| series.key.member.is_none();
    if all_series.iter().any(is_fleet_wide) && !active.measurable_members(state, inputs).is_empty() {
        all_series.retain(|series| !is_fleet_wide(series));
    }
    all_series
}

/// Returns the series of the `updated` members, which are all in the same `view`.
fn list_in_view<'a>(
    active: &AnalysisRun<'a>,
    updated: &BTreeMap<&MemberName, Timestamp>,
    view: View,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Vec<Series<'a>> {
    let run = active.run;
    // Without any healthy updated member, even fleet-wide series are not measured (rule 24).
    let Some(last_healthy_at) = updated.values().copied().max() else { return Vec::new() };
    let Some((&first_member, &first_healthy_at)) = updated.iter().min_by_key(|(_, since)| **since) else {
        return Vec::new();
    };
    let mut all_series = Vec::new();
    let metrics = active.gate.metrics.iter().filter(|metric| active.measures(metric));
    for metric in metrics.filter(|metric| is_measured_in(view, metric)) {
        let members: Vec<(Option<&MemberName>, Timestamp)> = if metric.is_per_member() {
            let members = updated.iter().filter(|(name, _)| active.covers(metric, name));
            members.map(|(name, since)| (Some(*name), *since)).collect()
        } else if state.is_overtaken_in(run, active.stage) || run.is_masked(active.subject) {
            // Once v2 has left the stage to v3, a query without a member may measure v3, and must not reject v2.
            Vec::new()
        } else {
            vec![(None, last_healthy_at)]
        };
        let is_ambiguous = is_ambiguous(active, metric, state);
        let mut by_variant = BTreeMap::new();
        for (member, since) in members {
            let variant = run.measured_variant(member, inputs);
            let workloads = by_variant.entry(variant).or_insert_with(|| run.workloads_of(metric, variant));
            let has_siblings = workloads.len() > 1;
            // While members become healthy one by one, a fleet-wide series does not wait for the last of them.
            let healthy_at = if member.is_some() { since } else { first_healthy_at };
            let started_at = active.id.started_at;
            let record = member.and_then(|member| state.members.get(member));
            for (workload, canary, scope) in list_scopes(metric, workloads, record.filter(|_| view != View::Updating)) {
                let key = build_key(active, metric, workload.as_ref().filter(|_| has_siblings), member);
                let mut series = Series {
                    run,
                    stage: active.stage,
                    subject: active.subject,
                    metric: Arc::clone(metric),
                    key: SeriesKey { is_canary: scope == PodScope::Canary, view, ..key },
                    workload,
                    variant,
                    has_siblings,
                    is_ambiguous,
                    since,
                    assigned_at: record.and_then(|record| record.assigned_at).unwrap_or(Timestamp::EPOCH),
                    attempt: record.map(|record| run.attempt_of(record)).unwrap_or_default(),
                    first_at: if active.is_outside_pause { started_at.max(healthy_at) } else { started_at },
                    sample: None,
                    latest: None,
                    data_end: None,
                    baseline: None,
                    is_waived: record.is_some_and(|record| is_waived(active, metric, scope, record)),
                    scope,
                    canary,
                    pods: None,
                    is_quiet: false,
                };
                add_evidence(&mut series, active, member.unwrap_or(first_member), state, inputs);
                if is_measurable(&series, record, inputs.now) {
                    all_series.push(series);
                }
            }
        }
    }
    mark_quiet_canaries(active, &mut all_series);
    all_series
}

/// Adds what is stored about a series. It takes its baseline from `member`.
fn add_evidence<'a>(
    series: &mut Series<'a>,
    active: &AnalysisRun<'_>,
    member: &MemberName,
    state: &RolloutState,
    inputs: &'a Inputs,
) {
    let run = series.run;
    let limit = series.canary.as_ref().map(|canary| canary.limit);
    // What one pod has shown is no evidence for the pods that follow it.
    let stored =
        inputs.evidence.latest_sample(&series.key).filter(|sample| sample.is_of_pods(series.assigned_at, limit));
    series.sample = Sample::if_in_gate(stored, active.id, &run.revision);
    series.latest = series.sample.or(Sample::if_in_analysis(stored, run.analysis_id(), &run.revision));
    let rate = series.rate_series();
    series.baseline = find_period(series, &rate, member, state, inputs);
    series.data_end = series.judged_member().and_then(|member| inputs.evidence.data_end(&rate, member));
}

/// Returns what was measured before a member's update, if the same queries measured it.
fn find_period(
    series: &Series<'_>,
    rate: &SeriesName,
    member: &MemberName,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<BaselinePeriod> {
    let Series { run, metric, .. } = series;
    let baseline = find_baseline(run, member, rate, state, inputs)?;
    let has_value = baseline.period?.value.is_some();
    if !metric.rule.counts_requests() {
        // A successor may have another query.
        let is_own = find_preflight(run, member, inputs)?.gate.run == run.number;
        return baseline.period.filter(|_| has_value && is_own);
    }
    if has_value || series.key.member.is_none() || !metric.accepts(baseline.discovery) {
        return None;
    }
    let is_same =
        metric.instrumentation(baseline.discovery) == metric.instrumentation(series.discovery(member, state, inputs));
    // If a sidecar refuses all users, only its metrics remain. They count the same requests, but time something else.
    baseline.period.map(|period| if is_same { period } else { BaselinePeriod { duration: None, ..period } })
}

/// Returns whether a series has something to measure. A duration needs a baseline that still applies.
fn is_measurable(series: &Series<'_>, record: Option<&MemberRecord>, now: Timestamp) -> bool {
    if series.metric.rule.max_slowdown().is_none() {
        return true;
    }
    // `since` moves whenever a pod is briefly unready, but the baseline gets no younger.
    let converged_at = record.and_then(|record| record.content.converged_at()).unwrap_or(series.since);
    let is_settled = now > converged_at + series.metric.schedule.initial_delay() + COMPARABLE_FOR
        && series.latest.is_none_or(|latest| latest.history.slowness.is_none());
    series.baseline.is_some_and(|baseline| baseline.duration.is_some()) && !series.is_waived && !is_settled
}

fn is_measured_in(view: View, metric: &Metric) -> bool {
    match view {
        // A user's queries may count what an ingress answers while no pod is ready. `initialDelay` excuses errors of new pods.
        View::Updating => {
            metric.built_in.is_some() && metric.rule.is_success_rate() && metric.schedule.initial_delay_seconds == 0
        }
        View::Unreachable => is_measurable_without_agent(metric),
        View::Updated | View::Unchanged(_) | View::Recheck => true,
    }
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

/// Returns whether the gate has a measurement of this member alone, by a metric that `is_wanted`.
pub(crate) fn has_measured(
    active: &AnalysisRun<'_>,
    member: &MemberName,
    is_wanted: impl Fn(&Metric) -> bool,
    inputs: &Inputs,
) -> bool {
    let variant = active.run.measured_variant(Some(member), inputs);
    active.gate.metrics.iter().filter(|metric| is_wanted(metric)).any(|metric| {
        // The key of a metric's only workload does not name it.
        let workloads = active.run.workloads_of(metric, variant).into_iter().chain([None]);
        let mut keys = workloads.map(|workload| build_key(active, metric, workload.as_ref(), Some(member)));
        keys.any(|key| inputs.evidence.series.get(&key).is_some_and(|sample| sample.gate == active.id))
    })
}

/// Returns [`Series::is_waived`].
fn is_waived(active: &AnalysisRun<'_>, metric: &Metric, scope: PodScope, record: &MemberRecord) -> bool {
    let waivers = active.run.gating.waivers;
    match metric.rule.max_slowdown() {
        Some(_) => waivers.duration.covers(record),
        None if scope == PodScope::Canary => waivers.covers_traffic(record),
        None => waivers.traffic.covers(record),
    }
}

/// Returns [`Series::is_ambiguous`]. The analysis of a stage is taken to measure only that stage.
fn is_ambiguous(active: &AnalysisRun<'_>, metric: &Metric, state: &RolloutState) -> bool {
    let is_specific = active.run.pipeline.stage_at(active.stage).analysis.is_some()
        || metric.is_per_member()
        || metric.rule.any_template(Template::selects_revision);
    !is_specific && state.is_overtaken(active.run)
}

fn build_key(
    active: &AnalysisRun<'_>,
    metric: &Metric,
    workload: Option<&MeasuredWorkload>,
    member: Option<&MemberName>,
) -> SeriesKey {
    let name = SeriesName::new(&metric.name, workload);
    let stage = &active.run.stage_at(active.stage).name;
    SeriesKey::new(if member.is_some() { name } else { name.in_stage(stage) }, member)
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
        let own: &[PodScope] = match canary {
            Some(_) if metric.rule.selects_pods() => &[PodScope::Canary, PodScope::Mixed],
            Some(_) => &[PodScope::Mixed],
            None => &[PodScope::Updated],
        };
        for scope in own {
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
fn canary_key(series: &Series<'_>) -> Option<(MemberName, SeriesName)> {
    let workload = &series.canary.as_ref()?.pods.workload;
    Some((series.key.member.clone()?, SeriesName::new("", Some(workload))))
}
