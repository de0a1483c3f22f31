//! Benchmarks decision latency by fleet size, per report and per phase of a run.
//!
//! Half of the fleet is updated with a `maxConcurrency` of 25%, and every agent report triggers its own decision. The
//! last member of the wave fails, and all members roll back.

#![allow(clippy::expect_used)]

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crds::{ClusterScopeRollout, Fence, GateMode, Intent, ReportOutcome, RolloutAssignmentStatus, WorkloadObservation};
use rollout_core::{
    AlertReadings, Claims, Command, Decider, DesiredState, Evidence, GateSettings, HubInfo, Inputs, Map, MemberInfo,
    MemberName, Reachability, Recovery, RolloutState, RunPhase, TimeDelta, Timestamp, lint, validate,
};

const SPEC: &str = r#"{
    "apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout",
    "metadata": {"name": "checkout", "uid": "u", "generation": 1},
    "spec": {
        "clusterSelector": {"matchLabels": {"env": "prod"}},
        "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
        "rolloutStrategy": {"minReadySeconds": 0, "maxConcurrency": "25%", "canary": {"steps": [{"setWeight": 50}]}}
    }
}"#;

/// The phases of a run: acquiring claims, the wave, the rollback, and notifying the agents that the run has ended.
const PHASES: [&str; 4] = ["start", "wave", "rollback", "end"];
const SIZES: [usize; 3] = [100, 1_000, 10_000];

struct Fleet {
    state: RolloutState,
    inputs: Inputs,
    decider: Decider,
    revision: i64,
    /// Members that have not yet reported on their assignment.
    pending: VecDeque<MemberName>,
    /// The duration of each decision, by phase.
    durations: [Vec<Duration>; 4],
}

impl Fleet {
    fn new(members: usize) -> Self {
        let object: ClusterScopeRollout = serde_json::from_str(SPEC).expect("the rollout parses");
        let facts = MemberInfo {
            binding: crds::Binding::default(),
            mismatch: None,
            annotations: [].into(),
            labels: [("env".to_owned(), "prod".to_owned())].into(),
            reachable: Reachability::Reachable,
            cordoned: false,
            is_leaving: false,
            uploaded: true,
            api_level: crds::AGENT_API_LEVEL,
            problem: None,
        };
        let inputs = Inputs {
            batch_size: rollout_core::MIN_BATCH_SIZE,
            now: Timestamp::from_secs(1_767_225_600),
            desired: DesiredState::Present { rollout: Arc::new(validate(&object).expect("the rollout is valid")) },
            members: (0..members).map(|number| (format!("m{number:05}").into(), facts.clone())).collect(),
            assignments: Map::new(),
            reports: Map::new(),
            claims: Claims::default(),
            actions: Vec::new(),
            evidence: Evidence::default(),
            alerts: AlertReadings::new(),
            gates: Arc::new(GateSettings { when_unconfigured: GateMode::TimerOnly, ..GateSettings::default() }),
            hub_fresh: true,
            leading_since: Timestamp::EPOCH,
            hub: HubInfo::default(),
            recovery: Some(Arc::new(Recovery { epoch: 1, ..Recovery::default() })),
        };
        let state = RolloutState::new(&"checkout".into(), "u");
        Self {
            state,
            inputs,
            decider: Decider::default(),

            revision: 0,
            pending: VecDeque::new(),
            durations: Default::default(),
        }
    }

    /// Makes and commits one decision. Returns true if more work remains.
    fn decide(&mut self) -> bool {
        self.inputs.now += TimeDelta::from_millis(1);
        let phase = match self.state.run().map(|run| &run.phase) {
            None => 0,
            Some(RunPhase::Updating) => 1,
            Some(RunPhase::RollingBack) => 2,
            Some(_) => 3,
        };
        let started = Instant::now();
        let decision = self.decider.decide(&self.state, &self.inputs);
        self.durations[phase].push(started.elapsed());
        self.revision += 1;
        self.inputs.apply_commands(&decision.commands, Fence { epoch: 1, generation: self.revision });
        for command in decision.commands {
            if let Command::Assign { member, .. } = command {
                self.pending.push_back(member);
            }
        }
        self.state = decision.state;
        decision.has_more
    }

    fn send_report(&mut self, member: MemberName) {
        let spec = &self.inputs.assignments[&member];
        let (images, outcome) = match spec.intent {
            Intent::Observe => ([("app".into(), "v1".into())].into(), ReportOutcome::Observed),
            Intent::Apply if self.pending.is_empty() => (spec.images().clone(), ReportOutcome::Reverted),
            _ => (spec.images().clone(), ReportOutcome::Healthy),
        };
        let workload = Some(WorkloadObservation {
            images: images.into(),
            healthy: true,
            desired: 2,
            ..WorkloadObservation::default()
        });
        let status =
            RolloutAssignmentStatus { fence: spec.fence, outcome, workload, ..RolloutAssignmentStatus::default() };
        self.inputs.reports.insert(member, status);
    }

    /// Returns the median decision time during the wave, followed by the total time of each phase.
    fn run(mut self) -> Vec<Duration> {
        while self.decide() {}
        while let Some(member) = self.pending.pop_front() {
            self.send_report(member);
            while self.decide() {}
        }
        assert_eq!(self.state.run().map(|run| &run.phase), Some(&RunPhase::RolledBack));
        assert!(self.durations[2].len() >= self.inputs.members.len() / 2, "the entire wave was rolled back");
        assert_eq!(lint(&self.state, &self.inputs), [""; 0]);
        let report = median(self.durations[1].clone());
        [report].into_iter().chain(self.durations.iter().map(|phase| phase.iter().sum())).collect()
    }
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

fn main() {
    let [start, wave, rollback, end] = PHASES;
    println!("{:>8} {:>10} {start:>10} {wave:>10} {rollback:>10} {end:>10}", "members", "per report");
    for members in SIZES {
        let runs: Vec<_> = (0..SIZES[2] / members).map(|_| Fleet::new(members).run()).collect();
        let cell = |column: usize| format!("{:>10.1?}", median(runs.iter().map(|run| run[column]).collect()));
        println!("{members:>8} {}", (0..=PHASES.len()).map(cell).collect::<Vec<_>>().join(" "));
    }
}
