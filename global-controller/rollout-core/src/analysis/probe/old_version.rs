//! Renders the queries with which charts show the old version. Their results never reach the core or the store (ADR 27).

use crds::{MetricUnit, PodGroup};
use serde::Serialize;

use crate::analysis::series::baselines::find_preflight;
use crate::analysis::sources::missing_source_in_run;
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::{Metric, Rule, SeriesName, Template};
use crate::model::placeholders::QueryScope;
use crate::model::{Inputs, MemberPhase, RolloutState, Run};

/// How long before a run, and after its rollback, a chart shows the old version.
const MARGIN: TimeDelta = TimeDelta::from_mins(10);

/// A period in which some pods ran the old version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum OldPeriod {
    /// Before the run, on the first cluster that it has updated.
    Before,
    /// During the run, on the old pods beside a canary or on the cluster that is updated last.
    During,
    /// After the rollback of the first cluster.
    After,
}

/// A range query for the success rate or the duration of the old version on one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldVersionQuery {
    /// The name of the metric.
    pub metric: String,
    /// The unit of the result.
    pub unit: MetricUnit,
    /// What the range covers.
    pub period: OldPeriod,
    /// The cluster that is measured.
    pub cluster: MemberName,
    /// The name or address of a source of the hub.
    pub source: String,
    /// The query, which returns at most one series.
    pub text: String,
    /// The seconds over which each point averages.
    pub window_seconds: i64,
    /// The first and the last evaluation time.
    pub range: [Timestamp; 2],
}

struct OldPods<'a> {
    period: OldPeriod,
    member: &'a MemberName,
    range: [Timestamp; 2],
}

/// Returns at most three queries for each success rate and duration that the hub measures by cluster, whatever the size of the fleet.
pub fn list_old_version_queries(run: &Run, state: &RolloutState, inputs: &Inputs) -> Vec<OldVersionQuery> {
    if missing_source_in_run(run, &inputs.gates).is_some() || run.pipeline.longest_pause() == 0 {
        return Vec::new();
    }
    let all_pods = list_old_pods(run, state, inputs.now);
    let mut queries = Vec::new();
    for pods in all_pods.iter().filter(|pods| pods.range[0] < pods.range[1]) {
        let gate = run.gate_of(inputs.stage_of(run, pods.member, state.members.get(pods.member)));
        for metric in gate.iter().flat_map(|gate| &gate.metrics) {
            queries.extend(render_query(run, metric, pods, all_pods[0].member, state, inputs));
        }
    }
    queries
}

fn list_old_pods<'a>(run: &Run, state: &'a RolloutState, now: Timestamp) -> Vec<OldPods<'a>> {
    let records = state.plan.iter().filter_map(|name| state.members.get_key_value(name));
    let mut updated = records.filter(|(_, record)| record.run == run.id && record.assigned_at >= Some(run.started_at));
    let Some((first, record)) = updated.next() else { return Vec::new() };
    let start = run.started_at;
    let mut end = run.finished_at.unwrap_or(now);
    let mut found = vec![OldPods { period: OldPeriod::Before, member: first, range: [start - MARGIN, start] }];
    if let MemberPhase::RolledBack { since } = record.phase
        && run.is_rolled_back()
    {
        found.push(OldPods { period: OldPeriod::After, member: first, range: [since, now.min(since + MARGIN)] });
    } else if record.pod_canary.as_ref().is_some_and(|canary| !canary.workloads.is_empty()) {
        found.push(OldPods { period: OldPeriod::During, member: first, range: [start, end] });
        return found;
    }
    let Some(last) = state.plan.last().filter(|last| *last != first) else { return found };
    if let Some(record) = state.members.get(last)
        && let Some(assigned_at) = record.assigned_at.filter(|at| *at >= start)
    {
        // After a retry or a pod canary, `assigned_at` is not the first time at which the member had the revision.
        let mut stages = run.pipeline.stages.iter().zip(&run.stages);
        let had_canary = stages.rfind(|(_, progress)| progress.members > 0).is_some_and(|(stage, progress)| {
            stage.steps.iter().any(|step| step.pods.is_some() && step.weight.of(progress.members) == progress.members)
        });
        if had_canary || record.attempt.has_failed_once() {
            return found;
        }
        end = end.min(assigned_at);
    }
    found.push(OldPods { period: OldPeriod::During, member: last, range: [start, end] });
    found
}

/// Renders a metric for the busiest workload of the `first` updated member. Other members may have had no preflight yet.
fn render_query(
    run: &Run,
    metric: &Metric,
    OldPods { period, member, range }: &OldPods<'_>,
    first: &MemberName,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<OldVersionQuery> {
    let source = metric.source.name.clone()?;
    if !metric.is_per_member() || metric.rule.any_template(Template::selects_revision) {
        return None;
    }
    let baselines = &find_preflight(run, first, inputs)?.baselines;
    let workloads = run.workloads_of(metric, run.measured_variant(Some(first), inputs));
    let known = workloads.iter().filter_map(|workload| {
        let name = SeriesName::new(&metric.rate_name(), workload.as_ref().filter(|_| workloads.len() > 1));
        let baseline = baselines.get(&name)?;
        Some((workload.as_ref(), baseline.discovery, baseline.period.map_or(0.0, |period| period.requests.total)))
    });
    let (workload, discovery, _) = known.max_by(|(.., one), (.., other)| one.total_cmp(other))?;
    let mut pods: Option<PodGroup> = None;
    if *period == OldPeriod::During && *member == first {
        let canary = state.members.get(first)?.pod_canary.as_ref()?.find(workload);
        pods = Some(canary.filter(|_| metric.rule.selects_pods())?.pods.old);
    }
    let scope = QueryScope {
        rollout: &state.header.name,
        member: Some(member),
        pods: pods.as_ref(),
        window_seconds: metric.schedule.rate_window_seconds(),
        gate: Some(run.analysis_id()),
    };
    let queries = run.render_series(metric, workload, &metric.templates(discovery), scope, inputs).ok()?;
    let (unit, text) = match (&metric.rule, queries.as_slice()) {
        // A user's query can end with a comment. Without a good request, it has no series.
        (Rule::SuccessRate { .. }, [good, total]) => {
            (MetricUnit::Ratio, format!("(sum({}\n) or vector(0)) / sum({}\n)", good.text, total.text))
        }
        (Rule::Duration { .. }, [duration]) => (MetricUnit::Seconds, duration.text.to_string()),
        _ => return None,
    };
    Some(OldVersionQuery {
        metric: metric.name.clone(),
        unit,
        period: *period,
        cluster: (*member).clone(),
        source,
        text,
        window_seconds: metric.schedule.rate_window_seconds(),
        range: *range,
    })
}
