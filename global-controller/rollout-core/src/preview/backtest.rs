//! Simulates a pause at an arbitrary time, assuming that all its members were healthy and reachable throughout. The
//! measurements and the verdict come from the same functions as in a real pause.

use std::sync::Arc;

use crds::Verdict;
use persistent_map::Map;

use crate::analysis::baselines::{PREFLIGHT_SERIES, preflight_key};
use crate::analysis::request::{DueMeasurements, MeasurementRequest};
use crate::analysis::schedule::measurements_due;
use crate::analysis::series::series_name;
use crate::analysis::{GateEvaluation, MAX_COMPARED};
use crate::common::{MemberMap, MemberName, RolloutName, StageName, TimeDelta, Timestamp};
use crate::gate::baseline::Discovery;
use crate::gate::{Baseline, GateId, Measurement, Metric, ReceivedAlerts, Sample, SampleKey, Samples, Template};
use crate::model::{
    Claims, Clock, DesiredState, HubInfo, Inputs, MIN_BATCH_SIZE, MemberInfo, MemberPhase, MemberRecord, Pipeline,
    Reachability, RolloutState, Run, RunPhase, StageProgress,
};

/// The maximum number of members retained beyond the step's wave, which is the maximum size of a control group.
const MAX_CONTROL_MEMBERS: usize = MAX_COMPARED;

/// A simulated pause, for previews and backtests.
#[derive(Clone, Debug)]
pub struct GateBacktest {
    /// The run. Its timer is set for each simulation.
    run: Run,
    /// The admitted members, followed by the control group.
    plan: Arc<Vec<MemberName>>,
    /// Inputs in which all members are reachable.
    inputs: Inputs,
    /// The number of members that the step updates, before truncation.
    updated: usize,
    /// The configured seconds between measurements, before any widening.
    original_interval: u32,
    /// Whether the real gate also checks alerts.
    has_alerts: bool,
    /// The names of the metrics that have no history on the hub.
    skipped_metrics: Vec<String>,
}

/// The outcome that a pause would have had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BacktestOutcome {
    /// The verdict.
    pub verdict: Verdict,
    /// The human-readable evidence.
    pub detail: String,
}

impl GateBacktest {
    /// Creates a simulation of the pause of the run's current step, or returns `None` if it measures no metrics.
    ///
    /// The members up to `end` count as updated, and the first `max_members` of them are measured.
    pub(crate) fn of(
        run: &Run,
        members: &[MemberName],
        end: usize,
        max_members: usize,
        inputs: &Inputs,
    ) -> Option<Self> {
        let mut run = run.clone();
        let gate = run.gating.gate.as_mut().filter(|gate| !gate.metrics.is_empty())?;
        // Past alerts are not stored.
        let has_alerts = !std::mem::take(&mut gate.alerts).is_empty();

        let wave_end = end.min(max_members);
        let control = members.iter().skip(end).take(MAX_CONTROL_MEMBERS);
        let plan: Arc<Vec<_>> = Arc::new(members.iter().take(wave_end).chain(control).cloned().collect());
        let as_reachable = |info: &MemberInfo| MemberInfo {
            binding: crds::Binding::default(),
            mismatch: None,
            annotations: [].into(),
            labels: info.labels.clone(),
            reachable: Reachability::Reachable,
            cordoned: false,
            uploaded: true,
            api_level: info.api_level,
            problem: None,
        };
        let entry = |name: &MemberName| Some((name.clone(), as_reachable(inputs.members.get(name)?)));
        let preflights = inputs.samples.clone();
        let inputs = minimal_inputs(plan.iter().filter_map(entry).collect(), inputs);
        // Only the pause itself is simulated, so the run has no other stage.
        run.pipeline = Arc::new(Pipeline { stages: vec![run.stage_spec().clone()], ..Pipeline::clone(&run.pipeline) });
        run.stages = vec![StageProgress { members: plan.len(), reached: wave_end, ..run.stage().clone() }];
        run.stage_index = 0;
        run.admitted = Arc::new(plan.iter().take(wave_end).cloned().collect());
        let backtest =
            Self { run, plan, inputs, updated: end, original_interval: 0, has_alerts, skipped_metrics: Vec::new() };
        (backtest.run.pause_seconds() > 0).then(|| backtest.with_preflights(&preflights))
    }

    /// Uses the instrumentations that the preflights among `samples` have found, and otherwise the most common one. The queries
    /// must not depend on earlier results, so a simulated pause neither searches nor has a baseline.
    #[must_use]
    pub fn with_preflights(mut self, samples: &Samples) -> Self {
        // A cluster without a preflight of its own is assumed to have the same metric names as another one.
        let any_preflight = samples.iter().find(|(key, _)| key.metric == PREFLIGHT_SERIES).map(|(_, sample)| sample);
        let mut pinned = Samples::new();
        for member in self.plan.iter() {
            let gate = GateId { run: self.run.number, ..GateId::default() };
            let measured = Measurement::new(Verdict::Pass, "");
            let mut sample = Sample::with_measurement(None, gate, &self.run.revision, measured, &[], Timestamp::EPOCH);
            for metric in self.metrics().filter(|metric| metric.built_in.is_some() && metric.rule.is_success_rate()) {
                let workloads = self.run.workloads_of(metric, self.run.measured_variant(Some(member), &self.inputs));
                for workload in &workloads {
                    let name = series_name(&metric.name, workload.as_ref().filter(|_| workloads.len() > 1));
                    let candidates = samples.get(&preflight_key(member)).into_iter().chain(any_preflight);
                    let mut known = candidates.filter_map(|one| Some(one.baselines.get(&name)?.discovery));
                    let found = metric.instrumentation(known.find(|one| one.is_confirmed).unwrap_or_default());
                    let discovery = Discovery { found, is_confirmed: true };
                    sample.baselines.insert(name, Baseline { discovery, ..Baseline::default() });
                }
            }
            pinned.insert(preflight_key(member), sample);
        }
        self.inputs.samples = pinned;
        self
    }

    /// Keeps only the metrics whose history the hub can query, and widens their intervals so that each has at most
    /// `max_measurements` measurements.
    pub(crate) fn limit_measurements(mut self, max_measurements: u32) -> Self {
        let min_interval = self.pause_seconds().div_ceil(max_measurements.max(1));
        if let Some(gate) = &mut self.run.gating.gate {
            let skipped =
                gate.metrics.extract_if(.., |metric| metric.source.name.is_none() || metric.rule.check().is_some());
            self.skipped_metrics = skipped.map(|metric| metric.name).collect();
            self.original_interval =
                gate.metrics.iter().map(|metric| metric.schedule.interval_seconds).min().unwrap_or(0);
            for Metric { schedule, .. } in &mut gate.metrics {
                schedule.interval_seconds = schedule.interval_seconds.max(min_interval);
            }
        }
        self
    }

    fn metrics(&self) -> impl Iterator<Item = &Metric> {
        self.run.gating.gate.iter().flat_map(|gate| &gate.metrics)
    }

    /// Returns the configured name or the address of each metric's source. Without any, there is nothing to back-test.
    pub fn sources(&self) -> impl Iterator<Item = &str> {
        self.metrics().filter_map(|metric| metric.source.name.as_deref())
    }

    /// Returns the name of the stage. Empty for `canary`.
    pub fn stage(&self) -> &StageName {
        self.run.stage_name()
    }

    /// Returns the length of the pause, including the wait for a metric with a longer warm-up time, in seconds.
    pub fn pause_seconds(&self) -> u32 {
        let first_measurements = self.metrics().map(|metric| metric.first_measurement_seconds(0));
        first_measurements.fold(self.run.pause_seconds(), u32::max)
    }

    /// Returns the shortest time between the measurements of a metric, in seconds.
    pub fn interval_seconds(&self) -> u32 {
        self.metrics().map(|metric| metric.schedule.interval_seconds).min().unwrap_or(0)
    }

    /// Returns the configured interval if it was widened.
    pub fn original_interval(&self) -> Option<u32> {
        (self.original_interval < self.interval_seconds()).then_some(self.original_interval)
    }

    /// Returns whether any query selects the revision.
    pub fn selects_revision(&self) -> bool {
        self.metrics().any(|metric| metric.rule.any_template(Template::selects_revision))
    }

    /// Returns the names of the checks and of the metrics that agents measure, which a back-test omits.
    pub fn skipped_metrics(&self) -> &[String] {
        &self.skipped_metrics
    }

    /// Returns whether a real run would also compare traffic and duration with a baseline.
    pub fn ignores_baseline(&self) -> bool {
        self.metrics().any(|metric| metric.built_in.is_some())
    }

    /// Returns whether the gate checks alerts, which the simulation ignores.
    pub fn ignores_alerts(&self) -> bool {
        self.has_alerts
    }

    /// Returns `(number of updated members, number of those that are measured)`.
    pub fn member_counts(&self) -> (usize, usize) {
        (self.updated, self.run.admitted.len())
    }

    /// Returns the first measurement requests of the pause.
    pub(crate) fn first_requests(&self, now: Timestamp) -> Vec<MeasurementRequest> {
        let first_measurements = self.metrics().map(|metric| metric.first_measurement_seconds(self.pause_seconds()));
        let started_at = now - TimeDelta::from_secs(first_measurements.max().unwrap_or(0).into());
        self.due(&self.simulated_state(started_at), &self.inputs.samples, now).requests
    }

    /// Returns all measurement requests of a pause that starts at `started_at`.
    pub fn requests(&self, started_at: Timestamp) -> Vec<MeasurementRequest> {
        let mut requests = Vec::new();
        self.simulate(started_at, |request, before| {
            requests.push(request.clone());
            // An inconclusive result never ends the pause early.
            Some(request.record_measurement(before, &Measurement::inconclusive("")))
        });
        requests
    }

    /// Simulates a pause that starts at `started_at`.
    pub fn simulate(
        &self,
        started_at: Timestamp,
        mut measure: impl FnMut(&MeasurementRequest, &Samples) -> Option<(SampleKey, Sample)>,
    ) -> BacktestOutcome {
        let state = self.simulated_state(started_at);
        let ends_at = started_at + TimeDelta::from_secs(self.pause_seconds().into());
        let mut samples = self.inputs.samples.clone();
        let mut now = started_at;
        loop {
            let due = self.due(&state, &samples, now);
            for request in &due.requests {
                let measured = measure(request, &samples);
                samples.extend(measured);
            }
            let inputs = self.inputs_at(&samples, now);
            let evaluation = state.run().and_then(|run| GateEvaluation::of(run, &state, &inputs));
            let next = due.next_at.filter(|next| *next > now);
            match (evaluation, next) {
                (Some(evaluation), Some(next)) if now < ends_at && evaluation.failure().is_none() => now = next,
                (Some(evaluation), _) => {
                    let verdict = evaluation.verdict.unwrap_or(Verdict::Inconclusive);
                    return BacktestOutcome { verdict, detail: evaluation.text };
                }
                (None, _) => {
                    return BacktestOutcome { verdict: Verdict::NoData, detail: "no metrics are measured".to_owned() };
                }
            }
        }
    }

    /// Returns a state in which the pause starts at `started_at`, and all admitted members have just become healthy.
    fn simulated_state(&self, started_at: Timestamp) -> RolloutState {
        let mut state = RolloutState::new(&RolloutName::default(), "");
        let mut run = self.run.clone();
        let clock = Clock::Running { ends_at: started_at + TimeDelta::from_secs(run.pause_seconds().into()) };
        run.phase = if run.is_past_steps() { RunPhase::Soaking(clock) } else { RunPhase::Pausing(clock) };
        run.started_at = started_at;
        run.gating.started_at = started_at;
        let healthy = MemberRecord { phase: MemberPhase::Healthy { since: started_at }, ..MemberRecord::new(run.id) };
        state.members = run.admitted.iter().map(|name| (name.clone(), healthy.clone())).collect();
        state.plan = Arc::clone(&self.plan);
        state.runs.push(run);
        state
    }

    fn due(&self, state: &RolloutState, samples: &Samples, now: Timestamp) -> DueMeasurements {
        measurements_due(state, &self.inputs_at(samples, now))
    }

    fn inputs_at(&self, samples: &Samples, now: Timestamp) -> Inputs {
        Inputs { now, samples: samples.clone(), ..self.inputs.clone() }
    }
}

/// Returns inputs that contain only these members.
fn minimal_inputs(members: MemberMap<MemberInfo>, inputs: &Inputs) -> Inputs {
    Inputs {
        batch_size: MIN_BATCH_SIZE,
        now: Timestamp::EPOCH,
        desired: DesiredState::Deleted { generation: 0 },
        members,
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
