//! Measures a workload again after its pod canary was rolled back (rule 90).

use std::sync::Arc;

use super::data_checks::{CheckedSeries, DataCheck, Slot};
use super::names::{NamedTemplates, Span};
use super::request::{DueMeasurements, MeasurementRequest, Observed, SeriesContext, SeriesProbe};
use crate::analysis::series::baselines::find_preflight;
use crate::analysis::series::recheck::ActiveRecheck;
use crate::analysis::series::state::PodScope;
use crate::model::placeholders::QueryScope;
use crate::model::run::Recheck;
use crate::model::{Inputs, RolloutState, Run};

/// Adds the measurement of the latest run's recheck, if it is due.
pub(super) fn add_due(run: &Run, state: &RolloutState, inputs: &Inputs, due: &mut DueMeasurements) {
    // A decision may be delayed, and must still find the verdict.
    let Some(active) = ActiveRecheck::of(run, state, inputs).filter(|active| active.final_sample().is_none()) else {
        return;
    };
    let ActiveRecheck { recheck, metric, gate, key, sample, first_at } = active;
    let Recheck { series: ref name, ref workload, discovery, ref member, .. } = *recheck;
    let wanted = sample.map_or(first_at, |sample| sample.at + metric.schedule.interval());
    let data_end = inputs.evidence.data_end(name, member);
    let Slot { due_at, at } = Slot::of(wanted, metric.schedule.interval(), data_end, inputs.now);
    if due_at > inputs.now {
        return due.wake_at(due_at);
    }
    let window_seconds = metric.schedule.rate_window_seconds();
    let scope =
        QueryScope { rollout: &state.header.name, member: Some(member), pods: None, window_seconds, gate: Some(gate) };
    // The damage may also be client errors, or requests that hang.
    let NamedTemplates { names, templates } =
        NamedTemplates::of_requests(metric, discovery, Span::Window).and_successful(metric, discovery);
    let Ok(queries) = run.render_series(metric, workload.as_ref(), &templates, scope, inputs) else { return };
    let context = SeriesContext {
        discovery,
        baseline: find_preflight(run, member, inputs).and_then(|preflight| preflight.baselines.get(name)?.period),
        may_hold: true,
        // As beside the canary, errors that the workload had before do not count, and lost traffic does.
        scope: PodScope::Mixed,
        ..SeriesContext::apart(Observed::OldVersion, run, gate)
    };
    let probe = SeriesProbe { key, metric: Arc::clone(metric), names, context, unresolved: None };
    let checked = CheckedSeries { metric, name, workload: workload.as_ref(), discovery, member };
    due.requests.push(MeasurementRequest {
        queries,
        data_checks: DataCheck::of(checked, at, run, inputs).into_iter().collect(),
        // A measurement subtracts `initialDelay`, and this window must count as a full one.
        window_seconds: window_seconds + i64::from(metric.schedule.initial_delay_seconds),
        ..MeasurementRequest::measuring(run, gate, probe, at)
    });
    due.wake_at(inputs.now + metric.schedule.interval());
}
