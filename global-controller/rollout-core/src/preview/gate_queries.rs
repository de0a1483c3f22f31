//! The queries that a plan shows for a gate. They come from the same scheduler as in a real pause.

use std::sync::Arc;

use crds::Verdict;
use persistent_map::Map;

use crate::analysis::baselines::{PREFLIGHT_SERIES, preflight_key};
use crate::analysis::request::MeasurementRequest;
use crate::analysis::schedule::measurements_due;
use crate::analysis::series::series_name;
use crate::common::{MemberName, RolloutName, TimeDelta, Timestamp};
use crate::gate::baseline::Discovery;
use crate::gate::{Baseline, GateId, Measurement, Metric, ReceivedAlerts, Sample, Samples};
use crate::model::{
    Claims, Clock, DesiredState, HubInfo, Inputs, MIN_BATCH_SIZE, MemberInfo, MemberPhase, MemberRecord, Pipeline,
    Reachability, RolloutState, Run, RunPhase, StageProgress,
};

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
    let plan: Vec<MemberName> = members.iter().take(end.min(1)).cloned().collect();
    let mut simulated = minimal_inputs(&plan, inputs);
    simulated.samples = pin_instrumentations(run, &inputs.samples, &simulated);
    let state = pausing_state(run.clone(), plan, inputs.now - TimeDelta::from_secs(elapsed_seconds.into()));
    measurements_due(&state, &simulated).requests
}

fn metrics(run: &Run) -> impl Iterator<Item = &Metric> {
    run.gating.gate.iter().flat_map(|gate| &gate.metrics)
}

/// Returns a preflight for each member of `inputs`, with the instrumentations that the preflights among `samples` have
/// found, and otherwise the most common one. The simulated pause therefore neither searches nor has a baseline.
fn pin_instrumentations(run: &Run, samples: &Samples, inputs: &Inputs) -> Samples {
    // A cluster without a preflight of its own is assumed to have the same metric names as another one.
    let any_preflight = samples.iter().find(|(key, _)| key.metric == PREFLIGHT_SERIES).map(|(_, sample)| sample);
    let mut pinned = Samples::new();
    for member in inputs.members.keys() {
        let gate = GateId { run: run.number, ..GateId::default() };
        let measured = Measurement::new(Verdict::Pass, "");
        let mut sample = Sample::with_measurement(None, gate, &run.revision, measured, &[], Timestamp::EPOCH);
        for metric in metrics(run).filter(|metric| metric.built_in.is_some() && metric.rule.is_success_rate()) {
            let workloads = run.workloads_of(metric, run.measured_variant(Some(member), inputs));
            for workload in &workloads {
                let name = series_name(&metric.name, workload.as_ref().filter(|_| workloads.len() > 1));
                let candidates = samples.get(&preflight_key(member)).into_iter().chain(any_preflight);
                let mut known = candidates.filter_map(|one| Some(one.baselines.get(&name)?.discovery));
                let found = metric.instrumentation(known.find(|one| one.is_confirmed).unwrap_or_default());
                let discovery = Discovery { found, is_confirmed: true, ..Discovery::default() };
                sample.baselines.insert(name, Baseline { discovery, ..Baseline::default() });
            }
        }
        pinned.insert(preflight_key(member), sample);
    }
    pinned
}

/// Returns a state in which the members of `plan` became healthy and the pause began at `started_at`.
fn pausing_state(mut run: Run, plan: Vec<MemberName>, started_at: Timestamp) -> RolloutState {
    // Alerts have no queries, and the simulation has no watchdog for them.
    if let Some(gate) = &mut run.gating.gate {
        gate.alerts.clear();
    }
    // Only the pause itself is simulated, so the run has no other stage.
    run.pipeline = Arc::new(Pipeline { stages: vec![run.stage_spec().clone()], ..Pipeline::clone(&run.pipeline) });
    run.stages = vec![StageProgress { members: plan.len(), reached: plan.len(), ..run.stage().clone() }];
    run.stage_index = 0;
    run.admitted = Arc::new(plan.iter().cloned().collect());
    let clock = Clock::Running { ends_at: started_at + TimeDelta::from_secs(run.pause_seconds().into()) };
    run.phase = if run.is_past_steps() { RunPhase::Soaking(clock) } else { RunPhase::Pausing(clock) };
    run.started_at = started_at;
    run.gating.started_at = started_at;
    let healthy = MemberRecord { phase: MemberPhase::Healthy { since: started_at }, ..MemberRecord::new(run.id) };
    let mut state = RolloutState::new(&RolloutName::default(), "");
    state.members = run.admitted.iter().map(|name| (name.clone(), healthy.clone())).collect();
    state.plan = Arc::new(plan);
    state.runs.push(run);
    state
}

/// Returns inputs that contain only these members, all of them reachable.
fn minimal_inputs(members: &[MemberName], inputs: &Inputs) -> Inputs {
    let as_reachable = |info: &MemberInfo| MemberInfo {
        binding: crds::Binding::default(),
        mismatch: None,
        annotations: [].into(),
        labels: info.labels.clone(),
        reachable: Reachability::Reachable,
        cordoned: false,
        is_leaving: false,
        uploaded: true,
        api_level: info.api_level,
        problem: None,
    };
    let entry = |name: &MemberName| Some((name.clone(), as_reachable(inputs.members.get(name)?)));
    Inputs {
        batch_size: MIN_BATCH_SIZE,
        now: inputs.now,
        desired: DesiredState::Deleted { generation: 0 },
        members: members.iter().filter_map(entry).collect(),
        assignments: Map::new(),
        reports: Map::new(),
        claims: Claims::default(),
        actions: Vec::new(),
        samples: Samples::new(),
        alerts: ReceivedAlerts::new(),
        gates: Arc::clone(&inputs.gates),
        hub_fresh: true,
        leading_since: Timestamp::EPOCH,
        hub: HubInfo::default(),
        recovery: None,
    }
}
