//! Estimates how long each pause needs to collect `minRequests` at the current rate (rules 26 and 90).

use crds::{IntOrPercent, PlanResponse, PlannedStep};

use crate::analysis::measure::reading::MIN_REQUESTS;
use crate::analysis::series::quiet::QUIET_REQUESTS;
use crate::common::{MemberName, TimeDelta, format};
use crate::gate::baseline::BASELINE_SECONDS;
use crate::gate::{Metric, Rule};
use crate::model::{Inputs, Run};

/// The size of a workload that no agent has reported.
const ASSUMED_REPLICAS: u32 = 10;

/// The traffic of one member, from its preflight.
struct Traffic<'a> {
    member: &'a str,
    /// The requests per second.
    rate: f64,
    /// Whether there were too few requests to measure, so that `rate` is an upper bound.
    is_idle: bool,
    replicas: Option<u32>,
}

/// Adds the note for the current stage of `run`. The evidence in `inputs` has the preflights of its members.
pub(super) fn add_estimate(run: &Run, inputs: &Inputs, plan: &mut PlanResponse) {
    let mut metrics = run.gating.gate.iter().flat_map(|gate| &gate.metrics);
    let Some(metric) = metrics.find(|metric| metric.rule.is_success_rate()) else { return };
    let steps: Vec<&PlannedStep> = plan.steps.iter().filter(|step| *run.stage_name() == step.stage).collect();
    let mut estimates = Vec::new();
    // A member keeps its requests from one pause to the next, so only those that were updated since need new ones.
    let mut unmeasured = Vec::new();
    for (index, step) in steps.iter().enumerate() {
        unmeasured.extend(step.promotes.iter().chain(&step.adds));
        if waiting_seconds(step) == 0 {
            continue;
        }
        let traffic = unmeasured.drain(..).filter_map(|member| read_traffic(run, metric, member, inputs));
        let Some(quietest) = traffic.min_by(|one, other| one.rate.total_cmp(&other.rate)) else { continue };
        let is_measured_again =
            steps.iter().skip(index + 1).any(|later| later.members == step.members && waiting_seconds(later) > 0);
        estimates.push(describe_step(step, metric, &quietest, is_measured_again));
    }
    if !estimates.is_empty() {
        let stage = format::in_stage(run.stage_name());
        plan.notes.push(format!("at the current request rate{stage}, {}", estimates.join("; ")));
    }
}

fn waiting_seconds(step: &PlannedStep) -> u32 {
    step.pause_seconds + step.soak_seconds
}

/// Returns the traffic that a member's preflight found for a metric, or `None` if it found no series.
fn read_traffic<'a>(run: &Run, metric: &Metric, member: &'a str, inputs: &Inputs) -> Option<Traffic<'a>> {
    let name = MemberName::from(member);
    let preflight = inputs.evidence.preflight_of(&name).filter(|preflight| !preflight.lacks_series)?;
    let own = preflight.baselines.iter().filter(|(series, _)| series.metric == metric.name);
    let rates = own.map(|(_, baseline)| baseline.period.map_or(0.0, |period| period.request_rate()));
    // Of the payload's workloads, one needs requests. Those that are listed all do.
    let rate = rates.reduce(if metric.workloads.is_empty() { f64::max } else { f64::min })?;
    let baseline_requests = rate * TimeDelta::from_secs(BASELINE_SECONDS).as_secs_f64();
    // An implied gate does not wait for such a workload (rule 96).
    if let Rule::SuccessRate { min_requests, .. } = metric.rule
        && metric.is_implied
        && baseline_requests < f64::from(min_requests)
    {
        return None;
    }
    let report = inputs.report(&name).filter(|_| run.payload.workload().is_some());
    let observed = report.and_then(|(_, status)| status.workload.as_ref());
    Some(Traffic {
        member,
        rate: rate.max(MIN_REQUESTS / TimeDelta::from_secs(BASELINE_SECONDS).as_secs_f64()),
        is_idle: rate <= 0.0,
        replicas: observed.and_then(|observed| u32::try_from(observed.desired).ok()).filter(|replicas| *replicas > 0),
    })
}

/// Formats an estimate: "step 2 needs about 8m (cluster m1 gets 15.0 requests per minute, minRequests is 100)".
fn describe_step(step: &PlannedStep, metric: &Metric, traffic: &Traffic<'_>, is_measured_again: bool) -> String {
    let Traffic { member, rate, is_idle, replicas } = *traffic;
    let Rule::SuccessRate { min_requests, .. } = metric.rule else { return String::new() };
    let share = step.pods.map_or(1.0, |pods| canary_share(pods, replicas.unwrap_or(ASSUMED_REPLICAS)));
    let assumption = match (step.pods, replicas) {
        (Some(_), None) => format!("with {ASSUMED_REPLICAS} replicas, "),
        _ => String::new(),
    };
    let pause = waiting_seconds(step);
    let as_planned = format!("step {} needs {}", step.number, format::duration(pause.into()));
    let requests = rate * share * f64::from(pause);
    // A quiet canary needs no `minRequests`, because a later pause measures the same clusters (rule 90).
    if step.pods.is_some() && is_measured_again && requests < QUIET_REQUESTS {
        let requests = requests.round();
        return format!(
            "{as_planned} and checks only gross faults ({assumption}the canary gets about {requests} requests)"
        );
    }
    // The latest requests count in full only once they have left the window, which delays the average one by half of it.
    let window = metric.schedule.rate_window().as_secs_f64();
    let seconds = f64::from(min_requests) / (rate * share) + window / 2.0;
    if requests >= f64::from(min_requests) && seconds <= f64::from(pause).max(window) {
        return as_planned;
    }
    let subject = if step.pods.is_some() { "the canary on cluster" } else { "cluster" };
    let (extent, bound) = if is_idle { ("over", "under ") } else { ("about", "") };
    format!(
        "step {} needs {extent} {}m ({assumption}{subject} {member} gets {bound}{:.1} requests per minute, minRequests is {min_requests})",
        step.number,
        (seconds / 60.0).ceil(),
        rate * share * 60.0
    )
}

/// Returns the share of a Deployment's requests that its canary gets. The canary pods are added to the replicas, so
/// one pod beside 10 gets an eleventh.
fn canary_share(pods: IntOrPercent, replicas: u32) -> f64 {
    let new = u32::try_from(pods.resolve_ceil(replicas as usize)).unwrap_or(replicas).clamp(1, replicas);
    f64::from(new) / f64::from(new + replicas)
}
