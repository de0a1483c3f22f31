//! The success rates that a gate measures on one member, whether or not that is updated.

use crds::MeasuredWorkload;

use crate::common::MemberName;
use crate::gate::{Gate, Metric, SeriesName};
use crate::model::{Inputs, Run};

/// A success rate of one workload on one member.
pub(crate) struct RateSeries<'a> {
    pub metric: &'a Metric,
    pub workload: Option<MeasuredWorkload>,
    pub name: SeriesName,
}

/// Returns the success rates that the gate of a run's current stage measures on a member.
pub(crate) fn list_rate_series<'a>(run: &'a Run, member: &MemberName, inputs: &Inputs) -> Vec<RateSeries<'a>> {
    run.gating.gate.as_ref().map(|gate| list_rate_series_in(run, gate, member, inputs)).unwrap_or_default()
}

pub(crate) fn list_rate_series_in<'a>(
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
            let name = SeriesName::new(&metric.name, workload.as_ref().filter(|_| has_siblings));
            all_series.push(RateSeries { metric, workload, name });
        }
    }
    all_series
}
