//! The preflight of a plan. It uses the requests and the messages of a run's preflight (rule 26).

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::{PlanResponse, RequestMetrics};

use crate::analysis::assess::preflight::{PreflightFinding, find_awaited_alerts};
use crate::analysis::describe::plan::{PlannedStage, describe_running_version, has_unchecked_member};
use crate::analysis::describe::preflight::describe_alert_block;
use crate::analysis::describe::warnings::gate_warnings;
use crate::analysis::probe::alerts::list_alert_queries;
use crate::analysis::probe::assumed::has_uncommon_instrumentation;
use crate::analysis::probe::preflight::Preflight;
use crate::analysis::probe::request::MeasurementRequest;
use crate::analysis::probe::running_version::RunningVersion;
use crate::analysis::sources::missing_source;
use crate::common::{Diagnosis, MemberName, RolloutName, Timestamp, format};
use crate::decide::build_run::build_run;
use crate::gate::{AlertQueries, AlertReadings, Evidence, Query, QueryTarget};
use crate::model::{Inputs, Rollout, RolloutState, Run};
use crate::planning::next_run::NextRun;
use crate::waiting::WaitingOn;

/// The maximum number of members that a plan queries. They fit in one batched query.
const MAX_QUERIED: usize = 100;

/// The preflight of a rollout that has not started.
#[derive(Clone, Debug)]
pub struct PlanPreflight {
    stages: Vec<StagePreflight>,
    state: RolloutState,
    rollout: Arc<Rollout>,
}

/// The preflight of one stage.
#[derive(Clone, Debug)]
struct StagePreflight {
    /// The run at the start of the stage.
    run: Run,
    /// The number of members to query.
    queried: usize,
    /// The members in update order.
    members: Vec<MemberName>,
    /// The number of members in the run's first step. 0 for later stages.
    first_step: usize,
    inputs: Inputs,
}

impl PlanPreflight {
    /// Up to five rounds find each workload's instrumentation, and one each finds that its data is late, queries it, and measures
    /// the running version.
    pub const MAX_ROUNDS: usize = 8;

    /// Returns the preflight for a `plan` from [`super::preview`], or `None` if the rollout could not run one.
    pub fn of(plan: &PlanResponse, state: &RolloutState, rollout: &Rollout, inputs: &Inputs) -> Option<Self> {
        if missing_source(rollout, &inputs.gates).is_some() {
            return None;
        }
        let payload = rollout.payload.as_ref()?;
        let mut run =
            build_run(NextRun::New(payload), rollout, &[], &RolloutState::new(&rollout.name, &rollout.uid), inputs);
        let is_accepted = state.accepted_revision() == Some(&payload.revision);
        // Only the first step of a new revision can keep a run from starting. Other findings are warnings.
        let first_step = if is_accepted { 0 } else { plan.steps.iter().find(|step| step.members > 0)?.members };
        let steps_by_stage: Vec<_> = plan.steps.chunk_by(|step, next| step.stage == next.stage).collect();
        let mut stages = Vec::new();
        for steps in &steps_by_stage {
            let Some(index) = run.stages.iter().position(|stage| stage.name == steps[0].stage) else { continue };
            run.enter_stage(index);
            stages.push(StagePreflight {
                run: run.clone(),
                queried: MAX_QUERIED / steps_by_stage.len(),
                members: steps.iter().flat_map(|step| &step.adds).map(MemberName::from).collect(),
                first_step: if stages.is_empty() { first_step } else { 0 },
                inputs: inputs.clone(),
            });
        }
        Some(Self { stages, state: state.clone(), rollout: Arc::new(rollout.clone()) })
    }

    /// Returns the queries to run next, given the `evidence` so far. They cover up to 100 members from the start of the stages.
    /// Unreachable agents are not asked.
    ///
    /// Call this until it returns none, which takes at most [`Self::MAX_ROUNDS`] rounds.
    pub fn requests(&self, evidence: &Evidence) -> Vec<MeasurementRequest> {
        self.stages.iter().flat_map(|stage| stage.with_evidence(evidence).requests()).collect()
    }

    /// Returns what to ask Alertmanager.
    pub fn alert_queries(&self) -> AlertQueries {
        let first = self.stages.first();
        first.map(|stage| list_alert_queries([&stage.run].into_iter(), &stage.inputs)).unwrap_or_default()
    }

    /// Sets the readings for [`Self::alert_queries`]. Without them, the plan says nothing about Alertmanager.
    pub fn set_alerts(&mut self, readings: &AlertReadings) {
        for stage in &mut self.stages {
            stage.inputs.alerts.clone_from(readings);
        }
    }

    /// Adds the findings to the plan. `evidence` has the results of [`Self::requests`], if those ran.
    pub fn report(&self, evidence: &Evidence, plan: &mut PlanResponse) {
        if let Some(stage) = self.stages.first()
            && has_uncommon_instrumentation(evidence)
        {
            // Show the queries that the run would send.
            let found = super::preview(&self.state, &self.rollout, &stage.with_evidence(evidence).inputs);
            for (step, found) in plan.steps.iter_mut().zip(found.steps) {
                step.gate = found.gate;
            }
        }
        let stages: Vec<_> =
            self.stages.iter().map(|stage| stage.with_evidence(&evidence.of_members(&stage.members))).collect();
        for stage in &stages {
            stage.report(&self.state, plan);
        }
        // If staging has no request metrics and prod was not queried, the workload may still have them in prod.
        if stages.iter().any(|stage| has_unchecked_member(&stage.run, &stage.members, &stage.inputs)) {
            for absent in plan.measurements.iter_mut().filter(|one| one.request_metrics == RequestMetrics::Absent) {
                absent.request_metrics = RequestMetrics::Unknown;
            }
        }
        let mut seen = BTreeSet::new();
        plan.warnings.retain(|warning| seen.insert(warning.clone()));
    }
}

impl StagePreflight {
    fn with_evidence(&self, evidence: &Evidence) -> Self {
        Self { inputs: Inputs { evidence: evidence.clone(), ..self.inputs.clone() }, ..self.clone() }
    }

    /// Returns the missing preflights, and after those the measurements of the running version, which need the metric
    /// names that the preflights find.
    fn requests(&self) -> Vec<MeasurementRequest> {
        let state = RolloutState::new(&RolloutName::default(), "");
        let Some(preflight) = Preflight::of(&self.run, &state, &self.inputs) else {
            return Vec::new();
        };
        let can_run = |query: &Query| !matches!(&query.target, QueryTarget::Member(name) if !self.inputs.is_reachable(&name.into()));
        let pending = self.members.iter().take(self.queried).filter(|name| preflight.result(name).is_none());
        let mut requests: Vec<_> = pending.filter_map(|name| preflight.request(name)).collect();
        requests.retain(|request| request.queries.iter().all(can_run));
        if requests.is_empty() {
            requests = self.running_version().requests();
            requests.retain(|one| one.queries.iter().all(can_run));
        }
        requests
    }

    /// Returns the first member whose alerts would be missed, and the cause.
    fn describe_alert_gap(&self) -> Option<(&MemberName, Diagnosis)> {
        let coverage = find_awaited_alerts(&self.run, &self.inputs)?;
        self.members.iter().find_map(|member| {
            let gap = coverage.find_gap(&[member], Timestamp::MIN).filter(|gap| gap.verdict().is_some())?;
            Some((member, describe_alert_block(&gap)))
        })
    }

    fn running_version(&self) -> RunningVersion<'_> {
        let members = self.members.get(..self.queried).unwrap_or(&self.members);
        RunningVersion { run: &self.run, members, inputs: &self.inputs }
    }

    fn report(&self, state: &RolloutState, plan: &mut PlanResponse) {
        let stage = PlannedStage { run: &self.run, members: &self.members, inputs: &self.inputs };
        let findings = [
            (PreflightFinding::PlaceholderUnresolved, self.describe_unresolved()),
            (PreflightFinding::QueryRejected, stage.describe_finding(PreflightFinding::QueryRejected)),
            (PreflightFinding::SourceUnreachable, stage.describe_finding(PreflightFinding::SourceUnreachable)),
            (PreflightFinding::SourceUnreachable, self.describe_alert_gap()),
        ];
        for (finding, found) in findings {
            let Some((first, diagnosis)) = found else { continue };
            let waiting = WaitingOn::Preflight { finding, diagnosis };
            if self.members.iter().take(self.first_step).any(|name| name == first) {
                waiting.block_start(plan, &self.inputs);
            } else {
                waiting.warn_of_hold(plan, &self.inputs);
            }
        }
        if let Some((_, diagnosis)) = stage.describe_finding(PreflightFinding::NoRequestMetrics) {
            let waiting = WaitingOn::Preflight { finding: PreflightFinding::NoRequestMetrics, diagnosis };
            plan.warnings.push(format!(
                "a first installation can start, but if the workload already runs, a run would hold: {}: {}",
                waiting.reason(),
                waiting.message_with_steps(&RolloutName::from(&plan.name), &self.inputs)
            ));
        }
        plan.warnings.extend(gate_warnings(&self.run, &self.inputs));
        plan.warnings.extend(stage.describe_failing_members(state));
        plan.warnings.extend(describe_running_version(&self.running_version()));
        stage.add_measurements(plan);
        if self.members.len() > self.queried && !self.inputs.evidence.is_empty() {
            plan.notes.push(format!(
                "the preflight queried only the first {} clusters{}",
                self.queried,
                format::in_stage(self.run.stage_name())
            ));
        }
    }

    /// Describes the members on which a placeholder has no value, and returns the first of them.
    fn describe_unresolved(&self) -> Option<(&MemberName, Diagnosis)> {
        let problem = |name: &&MemberName| self.run.find_unresolved(name, None, &self.inputs);
        let names: Vec<&MemberName> = self.members.iter().filter(|name| problem(name).is_some()).collect();
        let diagnosis = problem(names.first()?)?.with_context(&format!("on {}", format::named_clusters(&names)));
        Some((names.first()?, diagnosis))
    }
}
