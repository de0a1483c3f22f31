//! Applies a rollout's gate to a description of which clusters were updated when. This needs no hub, agent or decision, so the
//! release may be hypothetical, as in a plan, or in the past.

use std::collections::BTreeMap;
use std::sync::Arc;

use persistent_map::Map;

use crate::analysis::assess::pause::Outcome;
use crate::analysis::assess::report::GateReport;
use crate::analysis::assess::rollback::Rollback;
use crate::analysis::describe::hold::describe_hold;
use crate::analysis::describe::report::{describe_failure, describe_pause, describe_rejection};
use crate::analysis::probe::due::measurements_due;
use crate::analysis::probe::preflight::Preflight;
use crate::analysis::probe::request::{DueMeasurements, MeasurementRequest};
use crate::common::{MemberName, RolloutName, TimeDelta, Timestamp};
use crate::decide::build_run::build_run;
use crate::gate::{AlertReadings, Evidence, GateSettings};
use crate::model::{
    Claims, Clock, DesiredState, HubInfo, Inputs, MIN_BATCH_SIZE, MemberInfo, MemberPhase, MemberRecord, Pipeline,
    Reachability, Rollout, RolloutState, Run, RunPhase, StageProgress,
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

/// One wave of updates, followed by a pause. All clusters are reachable, and no user acts.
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
        let updated = clusters.iter().filter(|cluster| cluster.update.is_some());
        run.admitted = Arc::new(updated.map(|cluster| cluster.name.clone()).collect());
        run.pipeline = Arc::new(Pipeline { stages: vec![run.stage_spec().clone()], ..Pipeline::clone(&run.pipeline) });
        run.stages =
            vec![StageProgress { members: clusters.len(), reached: run.admitted.len(), ..run.stage().clone() }];
        run.stage_index = 0;
        run.gating.first_update_at = clusters.iter().filter_map(|cluster| Some(cluster.update?.started_at)).min();
        run.started_at = run.gating.first_update_at.unwrap_or(Timestamp::EPOCH);
        run.gating.measured_since = run.started_at;
        Self { run, clusters, settings }
    }

    /// Returns the preflights that take the missing baselines, each at the time of its cluster's update. Call this until it
    /// returns none, and before any measurement.
    pub fn baselines_due(&self, evidence: &Evidence) -> Vec<MeasurementRequest> {
        let state = empty_state();
        let mut inputs = build_inputs(&self.clusters, &self.settings, evidence, Timestamp::EPOCH);
        let requests = self.clusters.iter().filter_map(|cluster| {
            inputs.now = cluster.update?.started_at;
            let preflight = Preflight::of(&self.run, &state, &inputs)?;
            if preflight.result(&cluster.name).is_some() { None } else { preflight.request(&cluster.name) }
        });
        requests.collect()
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
        for (name, Update { started_at, healthy_at }) in updates().filter(|(_, update)| update.started_at <= now) {
            let phase = if healthy_at <= now {
                MemberPhase::Healthy { since: healthy_at }
            } else {
                MemberPhase::Applying { since: started_at }
            };
            let record = MemberRecord { phase, assigned_at: Some(started_at), ..MemberRecord::new(run.id) };
            state.members.insert(name.clone(), record);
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
