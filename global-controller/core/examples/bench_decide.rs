//! The cost of decisions by the size of the fleet: of one report, and of each part of a run.
//!
//! Half of the fleet is updated, a quarter of them at a time, and each answer of an agent gets a decision of its own. The last
//! member of the wave fails, and all go back.

#![allow(clippy::expect_used)]

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crds::{ClusterScopeRollout, Fence, GateMode, Intent, ReportOutcome, RolloutAssignmentStatus, WorkloadObservation};
use rollout_core::{
    Claims, Command, Decider, DesiredState, GateSettings, HeardAlerts, HubFacts, Inputs, Map, MemberFacts, News,
    Reachability, Recovery, RolloutState, Samples, Stage, lint, validate,
};

const SPEC: &str = r#"{
    "apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout",
    "metadata": {"name": "checkout", "uid": "u", "generation": 1},
    "spec": {
        "clusterSelector": {"matchLabels": {"env": "prod"}},
        "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
        "rolloutStrategy": {"maxConcurrency": "25%", "canary": {"steps": [{"setWeight": 50}]}}
    }
}"#;

/// The parts of a run: claims are taken, the wave, the rollback, and agents are told that it is over.
const PARTS: [&str; 4] = ["start", "wave", "way back", "end"];
const SIZES: [usize; 3] = [100, 1_000, 10_000];

struct Fleet {
    state: RolloutState,
    inputs: Inputs,
    decider: Decider,
    /// Members whose reports came since the decision before.
    reported: BTreeSet<String>,
    revision: i64,
    /// Members that have an assignment to answer.
    told: VecDeque<String>,
    /// The time of each decision, by the part of the run.
    spent: [Vec<Duration>; 4],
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
            recovery: Some(Arc::new(Recovery { epoch: 1, ..Recovery::default() })),
        };
        let state = RolloutState::new("checkout", "u");
        Self {
            state,
            inputs,
            decider: Decider::default(),
            reported: BTreeSet::new(),
            revision: 0,
            told: VecDeque::new(),
            spent: Default::default(),
        }
    }

    /// Decides once and commits; true if there is more to do.
    fn decide(&mut self) -> bool {
        self.inputs.now += 1;
        let news = News::Reports(std::mem::take(&mut self.reported));
        let part = match self.state.run().map(|run| &run.stage) {
            None => 0,
            Some(Stage::Updating) => 1,
            Some(Stage::RollingBack) => 2,
            Some(_) => 3,
        };
        let started = Instant::now();
        let decision = self.decider.decide(&self.state, &self.inputs, news);
        self.spent[part].push(started.elapsed());
        self.revision += 1;
        self.inputs.follow("checkout", &decision.commands, Fence { epoch: 1, generation: self.revision });
        for command in decision.commands {
            if let Command::Assign { member, .. } = command {
                self.told.push_back(member);
            }
        }
        self.state = decision.state;
        decision.more
    }

    fn obey(&mut self, member: String) {
        let spec = &self.inputs.assignments[&member].spec;
        let (images, outcome) = match spec.intent {
            Intent::Observe => ([("app".into(), "v1".into())].into(), ReportOutcome::Observed),
            Intent::Apply if self.told.is_empty() => (spec.images().clone(), ReportOutcome::Reverted),
            _ => (spec.images().clone(), ReportOutcome::Healthy),
        };
        let workload =
            Some(WorkloadObservation { images, healthy: true, desired: 2, ..WorkloadObservation::default() });
        let status =
            RolloutAssignmentStatus { fence: spec.fence, outcome, workload, ..RolloutAssignmentStatus::default() };
        self.inputs.reports.insert(member.clone(), status);
        self.reported.insert(member);
    }

    /// The time of the median decision in the wave, then that of each part.
    fn run(mut self) -> Vec<Duration> {
        while self.decide() {}
        while let Some(member) = self.told.pop_front() {
            self.obey(member);
            while self.decide() {}
        }
        assert_eq!(self.state.run().map(|run| &run.stage), Some(&Stage::RolledBack));
        assert!(self.spent[2].len() >= self.inputs.members.len() / 2, "the whole wave has gone back");
        assert_eq!(lint(&self.state, &self.inputs), [""; 0]);
        let report = median(self.spent[1].clone());
        [report].into_iter().chain(self.spent.iter().map(|part| part.iter().sum())).collect()
    }
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

fn main() {
    let [start, wave, back, end] = PARTS;
    println!("{:>8} {:>10} {start:>10} {wave:>10} {back:>10} {end:>10}", "members", "a report");
    for members in SIZES {
        let runs: Vec<_> = (0..SIZES[2] / members).map(|_| Fleet::new(members).run()).collect();
        let cell = |column: usize| format!("{:>10.1?}", median(runs.iter().map(|run| run[column]).collect()));
        println!("{members:>8} {}", (0..=PARTS.len()).map(cell).collect::<Vec<_>>().join(" "));
    }
}
