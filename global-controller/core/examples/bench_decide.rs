//! The cost of decisions by the size of the fleet: of one report in the middle of a wave, and of a whole wave.

#![allow(clippy::expect_used)]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crds::{ClusterScopeRollout, Fence, GateMode, Intent, Outcome, RolloutAssignmentStatus, WorkloadObservation};
use rollout_core::{
    Claims, Decider, DesiredState, GateSettings, HeardAlerts, HubFacts, Inputs, Map, MemberFacts, News, Reachability,
    RolloutState, Samples, lint, validate,
};

const SPEC: &str = r#"{
    "apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout",
    "metadata": {"name": "checkout", "uid": "u", "generation": 1},
    "spec": {
        "clusterSelector": {"matchLabels": {"env": "prod"}},
        "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
        "rolloutStrategy": {"maxConcurrency": "100%", "canary": {"steps": [{"setWeight": 50}]}}
    }
}"#;

struct Fleet {
    state: RolloutState,
    inputs: Inputs,
    decider: Decider,
    /// Members whose reports came since the decision before.
    reported: BTreeSet<String>,
    revision: i64,
    spent: Duration,
    decisions: u32,
}

impl Fleet {
    fn new(members: usize) -> Self {
        let object: ClusterScopeRollout = serde_json::from_str(SPEC).expect("a rollout");
        let facts = MemberFacts {
            labels: [("env".to_owned(), "prod".to_owned())].into(),
            reachable: Reachability::Reachable,
            cordoned: false,
            uploaded: true,
            api_level: crds::AGENT_API_LEVEL,
        };
        let inputs = Inputs {
            now: 1_767_225_600_000,
            desired: DesiredState::Present { rollout: Arc::new(validate(&object).expect("it is valid")) },
            members: (0..members).map(|number| (format!("m{number:05}"), facts.clone())).collect(),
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
        };
        let state = RolloutState::new("checkout", "u");
        Self {
            state,
            inputs,
            decider: Decider::default(),
            reported: BTreeSet::new(),
            revision: 0,
            spent: Duration::ZERO,
            decisions: 0,
        }
    }

    /// Decides once and commits; false when nothing was left to do.
    fn decide(&mut self) -> bool {
        self.inputs.now += 10;
        let news = News::Reports(std::mem::take(&mut self.reported));
        let started = Instant::now();
        let decision = self.decider.decide(&self.state, &self.inputs, news);
        self.spent += started.elapsed();
        self.decisions += 1;
        self.revision += 1;
        let changed = decision.more || !decision.commands.is_empty() || !decision.changed_members.is_empty();
        self.state = decision.state;
        let fence = Fence { epoch: 1, generation: self.revision };
        self.inputs.follow("checkout", &decision.commands, fence);
        changed
    }

    fn obey(&mut self, member: &str) {
        let spec = &self.inputs.assignments[member].spec;
        let applies = spec.intent == Intent::Apply;
        let images = if applies { spec.images().clone() } else { [("app".into(), "v1".into())].into() };
        let workload = WorkloadObservation { images, healthy: true, desired: 2, ..WorkloadObservation::default() };
        let status = RolloutAssignmentStatus {
            fence: spec.fence,
            outcome: if applies { Outcome::Healthy } else { Outcome::Observed },
            workload: Some(workload),
            ..RolloutAssignmentStatus::default()
        };
        self.inputs.reports.insert(member.to_owned(), status);
        self.reported.insert(member.to_owned());
    }

    fn rest(&mut self) {
        while self.decide() {}
    }
}

fn main() {
    for members in [100, 1_000, 10_000] {
        let mut fleet = Fleet::new(members);
        fleet.rest();
        let begun: Vec<String> = fleet.inputs.assignments.keys().cloned().collect();
        for name in &begun {
            fleet.obey(name);
        }
        fleet.rest();
        let (mut spent, mut reports) = (Duration::ZERO, 0);
        for name in begun.iter().take(20) {
            fleet.obey(name);
            fleet.spent = Duration::ZERO;
            fleet.decide();
            spent += fleet.spent;
            reports += 1;
        }
        let report = spent / reports;
        let started = Instant::now();
        assert_eq!(lint(&fleet.state, &fleet.inputs), [""; 0]);
        let check = started.elapsed();
        (fleet.spent, fleet.decisions) = (Duration::ZERO, 0);
        for name in &begun {
            fleet.obey(name);
        }
        fleet.rest();
        println!(
            "{members:>6} members: {report:>8.1?} a report, and {check:>8.1?} to check the state; \
             {:>8.1?} for the rest of the wave, in {} decisions",
            fleet.spent, fleet.decisions
        );
    }
}
