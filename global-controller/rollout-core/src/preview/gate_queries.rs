//! The queries that a plan shows for a gate. They come from the same scheduler as in a real pause.

use std::sync::Arc;

use crate::analysis::probe::assumed::assume_instrumentations;
use crate::analysis::probe::request::MeasurementRequest;
use crate::common::{MemberName, TimeDelta};
use crate::gate::{Evidence, Metric};
use crate::model::{Inputs, Run};
use crate::release::{Release, ReleasedCluster, Update};

/// Returns the first measurement requests in the pause of the run's current step, if all members are healthy and reachable.
///
/// The members up to `end` count as updated, and only the first of them is measured.
pub(super) fn first_requests(
    run: &Run,
    members: &[MemberName],
    end: usize,
    inputs: &Inputs,
) -> Vec<MeasurementRequest> {
    let pause_seconds =
        metrics(run).map(|metric| metric.first_measurement_seconds(0)).fold(run.pause_seconds(), u32::max);
    let Some(elapsed_seconds) = metrics(run).map(|metric| metric.first_measurement_seconds(pause_seconds)).max() else {
        return Vec::new();
    };
    let healthy_at = inputs.now - TimeDelta::from_secs(elapsed_seconds.into());
    let updated = members.iter().take(end.min(1)).map(|name| ReleasedCluster {
        name: name.clone(),
        labels: inputs.members.get(name).map(|info| info.labels.clone()).unwrap_or_default(),
        update: Some(Update { started_at: healthy_at, healthy_at, settled_at: None }),
    });
    let release = Release::in_step(run.clone(), Arc::clone(&inputs.gates), updated.collect());
    let evidence = assume_instrumentations(run, &inputs.evidence, &release.inputs_at(&Evidence::default(), inputs.now));
    release.measurements_due(&evidence, inputs.now).requests
}

fn metrics(run: &Run) -> impl Iterator<Item = &Arc<Metric>> {
    run.gating.gate.iter().flat_map(|gate| &gate.metrics)
}
