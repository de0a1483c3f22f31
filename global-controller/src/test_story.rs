//! A test's small rollout, decided and recorded as the driver does it.

use std::sync::Arc;

use crds::{Fence, GateMode, ReportOutcome, RolloutAssignmentStatus, WorkloadObservation};
use rollout_core::replay::{RecordedInputs, digest};
use rollout_core::{
    Claims, Decision, DesiredState, GateSettings, HeardAlerts, HubFacts, Inputs, Map, MemberFacts, Reachability,
    RolloutState, Samples, decide, validate,
};
use serde_json::json;

use crate::decisions_command::RolloutDecision;
use crate::driver::Recorder;
use crate::records::{Replayable, record_of};

/// A rollout over so many members, which do as they are told; each decision is committed at once.
pub(crate) struct Story {
    state: RolloutState,
    inputs: Inputs,
    revision: i64,
    pub recorder: Recorder,
}

impl Story {
    pub fn new(members: usize) -> Self {
        let names: Vec<String> = (0..members).map(|number| format!("m{number:05}")).collect();
        let object = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "ClusterScopeRollout",
            "metadata": {"name": "checkout", "uid": "u", "generation": 1},
            "spec": {
                "clusterSelector": {"matchLabels": {"env": "prod"}},
                "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
                "rolloutStrategy": {"maxConcurrency": "100%", "canary": {"steps": [{"setWeight": 50}]}},
            },
        });
        let rollout = Arc::new(validate(&serde_json::from_value(object).unwrap()).unwrap());
        let labels = [("env".to_owned(), "prod".to_owned())].into();
        let facts = MemberFacts {
            labels,
            reachable: Reachability::Reachable,
            cordoned: false,
            uploaded: true,
            api_level: crds::AGENT_API_LEVEL,
        };
        Self {
            state: RolloutState::new("checkout", "u"),
            inputs: Inputs {
                now: 1_767_225_600_000,
                desired: DesiredState::Present { rollout },
                members: names.into_iter().map(|name| (name, facts.clone())).collect(),
                assignments: Map::new(),
                reports: Map::new(),
                claims: Claims::default(),
                actions: Vec::new(),
                samples: Samples::new(),
                alerts: HeardAlerts::new(),
                gates: Arc::new(GateSettings { when_unconfigured: GateMode::TimerOnly, ..GateSettings::default() }),
                hub_fresh: true,
                judging_since: 0,
                hub: HubFacts::default(),
                recovery: None,
            },
            revision: 0,
            recorder: Recorder::default(),
        }
    }

    /// The next decision, as it is recorded; none if there is nothing to decide.
    pub fn decide(&mut self) -> Option<RolloutDecision> {
        self.inputs.now += 1000;
        let decision = decide(&self.state, &self.inputs);
        let recorded = self.recorder.record(&self.state, &decision, &self.inputs)?;
        self.revision += 1;
        let fence = Fence { epoch: 1, generation: self.revision };
        let taken = RolloutDecision { uid: "u".to_owned(), record: self.record(&decision, &recorded) };
        self.recorder.committed(recorded, &decision, fence);
        self.commit(decision, fence);
        Some(taken)
    }

    /// Makes the members do what they are told, and say so.
    pub fn obey(&mut self) {
        for (name, assignment) in self.inputs.assignments.clone().iter() {
            let spec = &assignment.spec;
            let applies = spec.intent == crds::Intent::Apply;
            let images = if applies { spec.images().clone() } else { [("app".into(), "v1".into())].into() };
            let outcome = if applies { ReportOutcome::Healthy } else { ReportOutcome::Observed };
            let workload = WorkloadObservation { images, healthy: true, ..WorkloadObservation::default() };
            let status = RolloutAssignmentStatus {
                fence: spec.fence,
                outcome,
                workload: Some(workload),
                ..RolloutAssignmentStatus::default()
            };
            self.inputs.reports.insert(name.clone(), status);
        }
    }

    /// One member turns silent, or is heard again; each of the two is a decision of its own while it is in flux.
    pub fn reach(&mut self, member: &str, reachable: Reachability) {
        self.inputs.members.get_mut(member).unwrap().reachable = reachable;
    }

    /// Decides until there is nothing to decide, while all do as they are told.
    pub fn run(&mut self) -> Vec<RolloutDecision> {
        let mut taken = Vec::new();
        while let Some(one) = self.decide() {
            taken.push(one);
            self.obey();
        }
        taken
    }

    fn record(&self, decision: &Decision, recorded: &RecordedInputs) -> Replayable {
        let decision_record = record_of(decision, self.inputs.now, ("controller-1", 1));
        Replayable {
            decision: decision_record,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            digest: digest(&self.state, decision),
            replay: Some(recorded.clone()),
        }
    }

    fn commit(&mut self, decision: Decision, fence: Fence) {
        self.state = decision.state;
        self.inputs.follow("checkout", &decision.commands, fence);
    }
}
