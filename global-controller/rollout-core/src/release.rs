//! Applies a rollout's gate to a description of which clusters were updated when. This needs no hub, agent or decision, so the
//! release may be hypothetical, as in a plan, or in the past.

pub(crate) mod past_gate;

use std::collections::BTreeMap;
use std::sync::Arc;

use persistent_map::Map;

use crate::analysis::assess::delayed::BaselineFault;
use crate::analysis::assess::pause::Outcome;
use crate::analysis::assess::report::GateReport;
use crate::analysis::assess::rollback::Rollback;
use crate::analysis::describe::delays::describe_baseline_fault;
use crate::analysis::describe::hold::describe_hold;
use crate::analysis::describe::missing_series::describe_missing_series;
use crate::analysis::describe::report::{describe_failure, describe_pause, describe_rejection};
use crate::analysis::probe::assumed::assume_instrumentations;
use crate::analysis::probe::due::measurements_due;
use crate::analysis::probe::preflight::Preflight;
use crate::analysis::probe::request::{DueMeasurements, MeasurementRequest};
use crate::analysis::series::rates::list_rate_series;
use crate::common::{MemberName, RolloutName, TimeDelta, Timestamp};
use crate::decide::build_run::build_run;
use crate::gate::{AlertReadings, Evidence, GateSettings, Instrumentation, Query};
use crate::model::placeholders::QueryScope;
use crate::model::{
    Claims, Clock, ClusterContent, DesiredState, HubInfo, Inputs, MIN_BATCH_SIZE, MemberInfo, MemberPhase,
    MemberRecord, Pipeline, Reachability, Rollout, RolloutState, Run, RunPhase, StageProgress,
};
use crate::planning::next_run::NextRun;

/// One cluster of a release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleasedCluster {
    /// The name of the cluster.
    pub name: MemberName,
    /// Its labels, which queries can refer to.
    pub labels: BTreeMap<String, String>,
    /// Its update, unless it has kept the old version.
    pub update: Option<Update>,
}

/// When a cluster got the revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Update {
    /// The time at which its first pod was replaced.
    pub started_at: Timestamp,
    /// The time from which all of its pods had the revision, and were ready.
    pub healthy_at: Timestamp,
    /// The time from which the cluster ran only its previous version, if that is known. No baseline begins earlier.
    pub settled_at: Option<Timestamp>,
}

/// Why the gate would not have let a cluster be updated, with the evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The cluster already fails.
    BaselineFailing(String),
    /// The workload has no request metrics.
    NoRequestMetrics(String),
    /// A query has failed, or cannot be written for the cluster.
    Unmeasurable(String),
}

/// What the preflight of a cluster has found about the requests of the workload.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct UsualRequests {
    /// The names under which the built-in queries have counted them.
    pub instrumentation: Option<Instrumentation>,
    /// The fraction that has succeeded.
    pub success_rate: Option<f64>,
}

/// What the gate says about a release at one time, with the evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judgment {
    /// There is no verdict yet.
    Measuring,
    /// The pause has passed.
    Pass(String),
    /// The gate would stop the release, and ask a user.
    Hold(String),
    /// The gate would roll back all clusters, or those that fail.
    RollBack(String),
}

/// Updates that follow each other, each as a step, and a pause after the last. All clusters are reachable, and no user acts.
#[derive(Clone, Debug)]
pub struct Release {
    run: Run,
    clusters: Vec<ReleasedCluster>,
    settings: Arc<GateSettings>,
}

impl Release {
    /// Describes the first step of a rollout on these clusters. Returns `None` if the rollout has no payload.
    pub fn new(rollout: &Rollout, settings: Arc<GateSettings>, clusters: Vec<ReleasedCluster>) -> Option<Self> {
        let inputs = build_inputs(&clusters, &settings, &Evidence::default(), Timestamp::EPOCH);
        let mut run = build_run(NextRun::New(rollout.payload.as_ref()?), rollout, &[], &empty_state(), &inputs);
        run.enter_stage(0);
        Some(Self::in_step(run, settings, clusters))
    }

    /// Like [`Self::new`], for the current step of a run.
    pub(crate) fn in_step(mut run: Run, settings: Arc<GateSettings>, clusters: Vec<ReleasedCluster>) -> Self {
        // Alerts have no queries, and there is no watchdog for them.
        if let Some(gate) = &mut run.gating.gate {
            gate.alerts.clear();
        }
        run.pipeline = Arc::new(Pipeline { stages: vec![run.stage_spec().clone()], ..Pipeline::clone(&run.pipeline) });
        run.stages = vec![StageProgress { members: clusters.len(), ..run.stage().clone() }];
        run.stage_index = 0;
        run.gating.first_update_at = clusters.iter().filter_map(|cluster| Some(cluster.update?.started_at)).min();
        run.started_at = run.gating.first_update_at.unwrap_or(Timestamp::EPOCH);
        run.gating.measured_since = run.started_at;
        Self { run, clusters, settings }
    }

    /// Returns the preflights that take the missing baselines, each at the time of its cluster's update. Call this until it
    /// returns none, and before any measurement.
    pub fn baselines_due(&self, evidence: &Evidence) -> Vec<MeasurementRequest> {
        let mut state = empty_state();
        for (name, since) in self.clusters.iter().filter_map(|one| Some((&one.name, one.update?.settled_at?))) {
            let content = ClusterContent::Restored { since };
            state.members.insert(name.clone(), MemberRecord { content, ..MemberRecord::new(self.run.id) });
        }
        let mut inputs = build_inputs(&self.clusters, &self.settings, evidence, Timestamp::EPOCH);
        let requests = self.clusters.iter().filter_map(|cluster| {
            inputs.now = cluster.update?.started_at;
            let preflight = Preflight::of(&self.run, &state, &inputs)?;
            if preflight.result(&cluster.name).is_some() { None } else { preflight.request(&cluster.name) }
        });
        requests.collect()
    }

    /// Returns evidence that spares the preflights their search, by assuming the instrumentation in that of another release.
    pub fn assume_instrumentation(&self, known: &Evidence) -> Evidence {
        assume_instrumentations(&self.run, known, &self.inputs_at(&Evidence::default(), Timestamp::EPOCH))
    }

    /// Returns what would have kept a cluster from being updated, once no [baseline is due](Self::baselines_due).
    pub fn find_obstacle(&self, evidence: &Evidence, cluster: &MemberName) -> Option<Obstacle> {
        let inputs = self.inputs_at(evidence, self.run.started_at);
        if let Some(unresolved) = self.run.find_unresolved(cluster, None, &inputs) {
            return Some(Obstacle::Unmeasurable(unresolved.text));
        }
        let Some(preflight) = evidence.preflight_of(cluster).filter(|preflight| preflight.is_complete()) else {
            return Some(Obstacle::Unmeasurable("the search for the workload's metrics did not end".to_owned()));
        };
        if preflight.outcome.is_error() || preflight.has_unread_baseline() {
            return Some(Obstacle::Unmeasurable(preflight.detail.clone()));
        }
        if preflight.lacks_series {
            let found = describe_missing_series(&self.run, &[cluster], preflight, &inputs);
            return Some(Obstacle::NoRequestMetrics(format!("no request metrics {}", found.text)));
        }
        let (series, text) = preflight.find_fault()?;
        Some(Obstacle::BaselineFailing(describe_baseline_fault(BaselineFault::Found(series, text))))
    }

    /// Returns what the preflight of a cluster has found.
    pub fn usual_requests(&self, evidence: &Evidence, cluster: &MemberName) -> UsualRequests {
        let inputs = self.inputs_at(evidence, self.run.started_at);
        let mut usual = UsualRequests::default();
        for rate in list_rate_series(&self.run, cluster, &inputs) {
            let Some(baseline) = evidence.preflight_of(cluster).and_then(|one| one.baselines.get(&rate.name)) else {
                continue;
            };
            let found = rate.metric.instrumentation(baseline.discovery).filter(|_| baseline.discovery.is_confirmed);
            let requests = baseline.period.map(|period| period.requests).filter(|requests| requests.total > 0.0);
            usual.instrumentation = usual.instrumentation.or(found);
            usual.success_rate = usual.success_rate.or(requests.map(crate::gate::Requests::success_rate));
        }
        usual
    }

    /// Returns the queries `good` and `total` of the first success rate, for the last `window_seconds` on a cluster.
    pub fn count_requests(&self, evidence: &Evidence, cluster: &MemberName, window_seconds: i64) -> Option<[Query; 2]> {
        let inputs = self.inputs_at(evidence, self.run.started_at);
        let rate =
            list_rate_series(&self.run, cluster, &inputs).into_iter().find(|rate| rate.metric.is_per_member())?;
        let (_, preflight) = evidence.update_preflights().next()?;
        let baseline = evidence.preflight_of(cluster).unwrap_or(preflight).baselines.get(&rate.name)?;
        let gate = Some(self.run.analysis_id());
        let scope = QueryScope { rollout: "", member: Some(cluster), pods: None, window_seconds, gate };
        let templates = rate.metric.templates(baseline.discovery);
        self.run.render_series(rate.metric, rate.workload.as_ref(), &templates, scope, &inputs).ok()?.try_into().ok()
    }

    /// Returns the measurements that are due at a time, and the time of the next one.
    pub fn measurements_due(&self, evidence: &Evidence, now: Timestamp) -> DueMeasurements {
        measurements_due(&self.state_at(now), &self.inputs_at(evidence, now))
    }

    /// Returns what the gate says at a time, given the results of the measurements until then.
    pub fn judge(&self, evidence: &Evidence, now: Timestamp) -> Judgment {
        let state = self.state_at(now);
        let inputs = self.inputs_at(evidence, now);
        let Some(report) = state.run().map(|run| GateReport::of(run, &state, &inputs)) else {
            return Judgment::Measuring;
        };
        match report.rollback() {
            Some(Rollback::Run(rejection)) => return Judgment::RollBack(describe_rejection(&rejection)),
            Some(Rollback::Members(retries)) => {
                return Judgment::RollBack(retries.failures.values().next().map(describe_failure).unwrap_or_default());
            }
            None => {}
        }
        match (report.hold(), report.outcome()) {
            (Some(hold), _) => Judgment::Hold(describe_hold(&hold)),
            _ if report.step_delay().is_some() => Judgment::Measuring,
            (None, Outcome::InPause(pause)) if pause.passes() => Judgment::Pass(describe_pause(pause)),
            (None, Outcome::InPause(pause)) if pause.is_hold(now) => Judgment::Hold(describe_pause(pause)),
            _ => Judgment::Measuring,
        }
    }

    /// Returns the inputs at a time.
    pub(crate) fn inputs_at(&self, evidence: &Evidence, now: Timestamp) -> Inputs {
        build_inputs(&self.clusters, &self.settings, evidence, now)
    }

    /// Returns the records that a controller would have at a time. The pause begins when the last cluster is healthy.
    fn state_at(&self, now: Timestamp) -> RolloutState {
        let mut run = self.run.clone();
        let updates = || self.clusters.iter().filter_map(|cluster| Some((&cluster.name, cluster.update?)));
        run.phase = RunPhase::Updating;
        if let Some(started_at) = updates().map(|(_, update)| update.healthy_at).max().filter(|at| *at <= now) {
            let clock = Clock::Running { ends_at: started_at + TimeDelta::from_secs(run.pause_seconds().into()) };
            run.phase = if run.is_past_steps() { RunPhase::Soaking(clock) } else { RunPhase::Pausing(clock) };
            run.gating.started_at = started_at;
        }
        let mut state = empty_state();
        for (name, Update { started_at, healthy_at, .. }) in updates().filter(|(_, update)| update.started_at <= now) {
            let phase = if healthy_at <= now {
                MemberPhase::Healthy { since: healthy_at }
            } else {
                MemberPhase::Applying { since: started_at }
            };
            let record = MemberRecord { phase, assigned_at: Some(started_at), ..MemberRecord::new(run.id) };
            state.members.insert(name.clone(), record);
        }
        run.admitted = Arc::new(state.members.keys().cloned().collect());
        for stage in &mut run.stages {
            stage.reached = run.admitted.len();
        }
        state.plan = Arc::new(self.clusters.iter().map(|cluster| cluster.name.clone()).collect());
        state.runs.push(run);
        state
    }
}

fn empty_state() -> RolloutState {
    RolloutState::new(&RolloutName::default(), "")
}

fn build_inputs(
    clusters: &[ReleasedCluster],
    settings: &Arc<GateSettings>,
    evidence: &Evidence,
    now: Timestamp,
) -> Inputs {
    let as_reachable = |cluster: &ReleasedCluster| MemberInfo {
        binding: crds::Binding::default(),
        mismatch: None,
        annotations: [].into(),
        labels: cluster.labels.clone(),
        reachable: Reachability::Reachable,
        cordoned: false,
        is_leaving: false,
        uploaded: true,
        api_level: crds::AGENT_API_LEVEL,
        problem: None,
    };
    Inputs {
        batch_size: MIN_BATCH_SIZE,
        now,
        desired: DesiredState::Deleted { generation: 0 },
        members: clusters.iter().map(|cluster| (cluster.name.clone(), as_reachable(cluster))).collect(),
        assignments: Map::new(),
        reports: Map::new(),
        claims: Claims::default(),
        actions: Vec::new(),
        evidence: evidence.clone(),
        alerts: AlertReadings::new(),
        gates: Arc::clone(settings),
        hub_fresh: true,
        leading_since: Timestamp::EPOCH,
        hub: HubInfo::default(),
        recovery: None,
    }
}
