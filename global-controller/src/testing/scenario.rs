//! A small simulated rollout whose decisions are made and recorded as in the decision loop.

use std::sync::Arc;

use crds::{Fence, GateMode, ReportOutcome, RolloutAssignmentStatus, WorkloadObservation};
use rollout_core::replay::{RecordedInputs, digest};
use rollout_core::{
    Claims, Decision, DesiredState, GateSettings, HubInfo, Inputs, Map, MemberInfo, Reachability, ReceivedAlerts,
    RolloutState, Samples, decide, validate,
};
use serde_json::json;

use crate::common::records::RolloutDecision;
use crate::common::records::{ReplayableDecision, decision_record};
use crate::reconciler::Recorder;

/// A rollout with simulated members. Each decision is committed immediately.
pub(crate) struct Scenario {
    state: RolloutState,
    inputs: Inputs,
    revision: i64,
    pub recorder: Recorder,
    /// The bytes of records that the store retains. Each record counts as 1,000.
    pub allowance: usize,
}

impl Scenario {
    pub fn new(members: usize) -> Self {
        let names: Vec<String> = (0..members).map(|number| format!("m{number:05}")).collect();
        let object = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "ClusterScopeRollout",
            "metadata": {"name": "checkout", "uid": "u", "generation": 1},
            "spec": {
                "clusterSelector": {"matchLabels": {"env": "prod"}},
                "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
                "rolloutStrategy": {"minReadySeconds": 0, "maxConcurrency": "100%", "canary": {"steps": [{"setWeight": 50}]}},
            },
        });
        let rollout = Arc::new(validate(&serde_json::from_value(object).unwrap()).unwrap());
        let labels = [("env".to_owned(), "prod".to_owned())].into();
        let member_info = MemberInfo {
            binding: crds::Binding::default(),
            mismatch: None,
            annotations: [].into(),
            labels,
            reachable: Reachability::Reachable,
            cordoned: false,
            uploaded: true,
            api_level: crds::AGENT_API_LEVEL,
            problem: None,
        };
        Self {
            state: RolloutState::new("checkout", "u"),
            inputs: Inputs {
                batch_size: rollout_core::MIN_BATCH_SIZE,
                now: 1_767_225_600_000,
                desired: DesiredState::Present { rollout },
                members: names.into_iter().map(|name| (name, member_info.clone())).collect(),
                assignments: Map::new(),
                reports: Map::new(),
                claims: Claims::default(),
                actions: Vec::new(),
                samples: Samples::new(),
                alerts: ReceivedAlerts::new(),
                gates: Arc::new(GateSettings { when_unconfigured: GateMode::TimerOnly, ..GateSettings::default() }),
                hub_fresh: true,
                leading_since: 0,
                hub: HubInfo::default(),
                recovery: None,
            },
            revision: 0,
            recorder: Recorder::default(),
            allowance: usize::MAX,
        }
    }

    /// Makes and records the next decision. Returns `None` if nothing changes.
    pub fn decide(&mut self) -> Option<RolloutDecision> {
        self.inputs.now += 1000;
        let decision = decide(&self.state, &self.inputs);
        let recorded = self.recorder.record(&self.state, &decision, &self.inputs, self.allowance)?;
        self.revision += 1;
        let fence = Fence { epoch: 1, generation: self.revision };
        let recorded_decision = RolloutDecision { uid: "u".to_owned(), record: self.record(&decision, &recorded) };
        self.recorder.mark_committed(&recorded, 1000, &decision, fence);
        self.commit(decision, fence);
        Some(recorded_decision)
    }

    /// Makes every member report its assignment as complete.
    pub fn complete_assignments(&mut self) {
        for (name, assignment) in self.inputs.assignments.clone().iter() {
            let spec = assignment;
            let applies = spec.intent == crds::Intent::Apply;
            let images = if applies { spec.images().clone() } else { [("app".into(), "v1".into())].into() };
            let outcome = if applies { ReportOutcome::Healthy } else { ReportOutcome::Observed };
            let workload =
                WorkloadObservation { images: images.into(), healthy: true, ..WorkloadObservation::default() };
            let status = RolloutAssignmentStatus {
                fence: spec.fence,
                outcome,
                workload: Some(workload),
                ..RolloutAssignmentStatus::default()
            };
            self.inputs.reports.insert(name.clone(), status);
        }
    }

    /// Sets a member's reachability. While the member is updating, each change causes a decision.
    pub fn set_reachability(&mut self, member: &str, reachable: Reachability) {
        self.inputs.members.get_mut(member).unwrap().reachable = reachable;
    }

    /// Runs the rollout with successful members until no decisions remain.
    pub fn run(&mut self) -> Vec<RolloutDecision> {
        let mut decisions = Vec::new();
        while let Some(decision) = self.decide() {
            decisions.push(decision);
            self.complete_assignments();
        }
        decisions
    }

    fn record(&self, decision: &Decision, recorded: &RecordedInputs) -> ReplayableDecision {
        let record = decision_record(decision, self.inputs.now, ("controller-1", 1));
        ReplayableDecision {
            decision: record,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            digest: digest(&self.state, decision),
            replay: Some(recorded.clone()),
        }
    }

    fn commit(&mut self, decision: Decision, fence: Fence) {
        self.state = decision.state;
        self.inputs.apply_commands(&decision.commands, fence);
    }
}
