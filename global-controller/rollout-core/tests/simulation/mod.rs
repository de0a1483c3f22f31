//! A simulation of the decision core's environment: a hub with a rollout and members, a store that gives each
//! assignment an increasing fence, agents and a clock.
//!
//! Every decision in every test is checked against the invariants in `check`.

// Each test crate uses a different subset of this module.
#![allow(dead_code)]

mod actions;
mod agent;
mod alertmanager;
mod check;
pub mod claims;
pub mod hub;
mod incremental;
pub mod metrics;
pub mod policies;
mod recovery;
mod render;
pub mod scenarios;
pub mod service;
mod spec;
pub mod stages;
pub mod strategies;
pub mod transcript;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{
    ClusterScopeRolloutStatus, Fence, GateMode, QueryResult, Reason, RolloutAssignment, RolloutAssignmentStatus,
};
use rollout_core::{
    ActionInfo, Alert, AlertKind, Claims, Command, ConditionSummary, Decision, DesiredState, Evidence, FactKey,
    GateSettings, Inputs, MemberInfo, MemberMap, MemberName, Problem, Reachability, Rollout, RolloutState, Summary,
    TimeDelta, Timestamp, WaitingOn, alerts, summarize, waiting_on,
};

pub use agent::{Agent, images};
#[allow(unused_imports)] // Not every test crate restores a backup.
pub use recovery::Backup;
pub use spec::Spec;

/// The start time of every simulation: 2026-01-01T00:00:00Z.
pub const START: Timestamp = Timestamp::from_secs(1_767_225_600);

pub const fn secs(seconds: i64) -> TimeDelta {
    TimeDelta::from_secs(seconds)
}

pub const fn millis(millis: i64) -> TimeDelta {
    TimeDelta::from_millis(millis)
}

/// Number of decisions after which a run is considered to never settle.
const MAX_DECISIONS_TO_SETTLE: usize = 200;

// The flags are independent of each other.
#[allow(clippy::struct_excessive_bools)]
#[derive(Clone)]
pub struct Simulation {
    pub spec: Spec,
    /// Whether every decision gets all checks, and not only the lint that the controller runs.
    pub is_thorough: bool,
    pub deleted: bool,
    pub members: MemberMap<MemberInfo>,
    pub agents: BTreeMap<String, Agent>,
    pub gates: GateSettings,
    /// What the gates have measured.
    pub evidence: Evidence,
    pub alertmanager: alertmanager::Alertmanager,
    /// Stubbed Prometheus results by series. Series without an entry pass.
    pub stubbed_results: BTreeMap<FactKey, Vec<QueryResult>>,
    /// The traffic history of each member that has traffic.
    pub traffic: BTreeMap<String, Vec<metrics::Traffic>>,
    /// The source of the results of built-in queries, unless they are stubbed.
    pub service: Option<service::Service>,
    pub hub_fresh: bool,
    pub batch_size: usize,
    pub judging_since: Timestamp,
    pub now: Timestamp,
    pub state: RolloutState,
    pub assignments: MemberMap<RolloutAssignment>,
    pub reports: MemberMap<RolloutAssignmentStatus>,
    /// User actions whose outcome is not yet on the hub, in creation order.
    pub actions: Vec<ActionInfo>,
    pub actions_created: usize,
    /// Whether pending approvals are granted automatically while the simulation settles.
    pub auto_approve: bool,
    /// The claims on members, including those of other rollouts.
    pub claims: Claims,
    /// Epoch of the store. Above 1 after the store was lost or rewound.
    pub epoch: i64,
    /// Assignments that members have uploaded and that are not yet adopted.
    pub uploads: BTreeMap<MemberName, RolloutAssignment>,
    /// The hub's state, for detecting a restore.
    pub hub: hub::Hub,
    /// The status most recently written to the hub.
    pub status: ClusterScopeRolloutStatus,
    pub wake_at: Option<Timestamp>,
    /// Whether the last decision left more changes than fit in one transaction.
    pub more: bool,
    /// The notifications of the committed decisions.
    pub notifications: Vec<rollout_core::RolloutNotification>,
    /// The analysis templates on the hub.
    pub templates: rollout_core::AnalysisTemplates,
    pub transcript: transcript::Transcript,
    validated: Result<Arc<Rollout>, Vec<Problem>>,
    generation: i64,
    last_decision: Option<incremental::LastDecision>,
    hash_names: BTreeMap<String, String>,
}

impl Simulation {
    /// Creates a simulation with these members, all labeled `env: prod`, reachable and healthy at v1.
    pub fn new(spec: Spec, members: &[&str]) -> Self {
        let validated = spec.validate().map(Arc::new);
        let mut sim = Self {
            is_thorough: true,
            deleted: false,
            members: MemberMap::new(),
            agents: BTreeMap::new(),
            gates: metrics::unconfigured(GateMode::TimerOnly),
            evidence: Evidence::default(),
            alertmanager: alertmanager::Alertmanager::default(),
            stubbed_results: BTreeMap::new(),
            traffic: BTreeMap::new(),
            service: None,
            hub_fresh: true,
            batch_size: rollout_core::MIN_BATCH_SIZE,
            judging_since: Timestamp::EPOCH,
            now: START,
            state: RolloutState::new(&"checkout".into(), "11e8-b0a7"),
            assignments: MemberMap::new(),
            reports: MemberMap::new(),
            actions: Vec::new(),
            actions_created: 0,
            auto_approve: false,
            claims: Claims::default(),
            epoch: 1,
            uploads: BTreeMap::new(),
            hub: hub::Hub::default(),
            status: ClusterScopeRolloutStatus::default(),
            wake_at: None,
            more: false,
            notifications: Vec::new(),
            templates: BTreeMap::new(),
            transcript: transcript::Transcript::from_env(),
            validated,
            generation: 0,
            last_decision: None,
            hash_names: BTreeMap::new(),
            spec,
        };
        sim.edit(|spec| spec.generation -= 1);
        for member in members {
            sim.add_member(member, "prod");
        }
        sim
    }

    /// Creates a simulation whose rollout targets exactly these members.
    pub fn with_targets(members: &[&str], steps: &str) -> Self {
        Self::new(Spec::new(members, steps), members)
    }

    /// Creates a simulation with `count` members named m01, m02 and so on.
    pub fn with_fleet(count: usize, spec: Spec) -> Self {
        let names: Vec<String> = (1..=count).map(|number| format!("m{number:02}")).collect();
        Self::new(spec, &names.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Creates a simulation of m1 and m2 in which m1 is updated and its 60s pause has just started.
    pub fn in_first_pause() -> Self {
        let mut sim = Self::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
        sim.settle();
        assert_eq!(sim.reason(), "Pause");
        sim
    }

    // The hub.

    pub fn edit(&mut self, edit: impl FnOnce(&mut Spec)) {
        edit(&mut self.spec);
        self.spec.generation += 1;
        self.validated = self.spec.validate().map(Arc::new);
        self.hub.spec.hash = self.spec.hash();
        let payload = self.validated.as_ref().ok().and_then(|rollout| rollout.payload.as_ref());
        if let Some((payload, image)) = payload.zip(self.spec.image.as_ref()) {
            self.hash_names.insert(payload.revision.to_string(), image.clone());
        }
    }

    /// Deletes the rollout with `--cascade=orphan`.
    pub fn orphan(&mut self) {
        self.deleted = true;
        self.hub.is_orphaned = true;
    }

    /// Deletes the rollout with `--cascade=orphan`, and creates it again with a new UID. No agent acts in between, except to
    /// finish a rollback. Returns false and changes nothing if the deleted rollout would keep a claim.
    pub fn recreate(&mut self) -> bool {
        let mut next = self.clone();
        next.orphan();
        if next.state.rolling_back_run().is_some() {
            next.run_to_completion();
        }
        for _ in 0..MAX_DECISIONS_TO_SETTLE {
            next.decide();
            if next.state.header.finalizer_released && !next.more {
                break;
            }
        }
        if !next.state.header.finalizer_released || !next.claimed_members().is_empty() {
            return false;
        }
        next.spec.recreations += 1;
        next.hub.is_orphaned = false;
        next.edit(|spec| spec.generation = 0);
        *self = Self {
            deleted: false,
            state: RolloutState::new(&"checkout".into(), &next.spec.uid()),
            status: ClusterScopeRolloutStatus::default(),
            assignments: MemberMap::new(),
            reports: MemberMap::new(),
            evidence: Evidence::default(),
            actions: Vec::new(),
            last_decision: None,
            ..next
        };
        true
    }

    pub fn add_member(&mut self, member: &str, env: &str) {
        let labels = BTreeMap::from([("env".to_owned(), env.to_owned())]);
        let facts = MemberInfo {
            binding: crds::Binding::default(),
            mismatch: None,
            annotations: BTreeMap::new(),
            labels,
            reachable: Reachability::Reachable,
            cordoned: false,
            is_leaving: false,
            uploaded: true,
            api_level: crds::AGENT_API_LEVEL,
            problem: None,
        };
        self.members.insert(member.into(), facts);
        self.agents.entry(member.to_owned()).or_default();
    }

    pub fn member_names(&self) -> Vec<String> {
        self.members.keys().map(ToString::to_string).collect()
    }

    pub fn set_label(&mut self, member: &str, key: &str, value: &str) {
        if let Some(facts) = self.members.get_mut(member) {
            facts.labels.insert(key.to_owned(), value.to_owned());
        }
    }

    /// Deletes a `MemberCluster` that has the controller's finalizer.
    pub fn begin_member_deletion(&mut self, member: &str) {
        if let Some(facts) = self.members.get_mut(member) {
            facts.is_leaving = true;
        }
    }

    pub fn delete_member(&mut self, member: &str) {
        if let Some(held) = self.agents.get_mut(member).and_then(|agent| agent.held.as_mut()) {
            held.is_orphaned = true;
        }
        self.members.remove(member);
    }

    pub fn set_reachability(&mut self, member: &str, reachable: Reachability) {
        if let Some(facts) = self.members.get_mut(member) {
            facts.reachable = reachable;
        }
    }

    pub fn cordon(&mut self, member: &str, cordoned: bool) {
        if let Some(facts) = self.members.get_mut(member) {
            facts.cordoned = cordoned;
        }
    }

    pub fn set_unreachable(&mut self, member: &str) {
        self.set_reachability(member, Reachability::Unreachable);
    }

    pub fn rollout(&self) -> Result<&Arc<Rollout>, &Vec<Problem>> {
        self.validated.as_ref()
    }

    fn desired(&self) -> DesiredState {
        let generation = self.spec.generation;
        match &self.validated {
            _ if self.deleted => DesiredState::Deleted { generation },
            Ok(rollout) if rollout.references.is_some() => {
                let resolved = rollout_core::resolve_references(rollout, &self.templates, &|_, _| Vec::new());
                DesiredState::Present { rollout: Arc::new(resolved) }
            }
            Ok(rollout) => DesiredState::Present { rollout: Arc::clone(rollout) },
            Err(problems) => DesiredState::Invalid { problems: problems.clone().into(), generation },
        }
    }

    /// Starts the term of a new leader.
    pub fn start_term(&mut self) {
        self.judging_since = self.now;
    }

    pub fn inputs(&self) -> Inputs {
        let (desired, mut hub) = (self.desired(), self.hub.facts());
        hub.policies = rollout_core::relevant_policies(&hub.policies, &self.state, &desired).effective_at(self.now);
        let inputs = Inputs {
            batch_size: self.batch_size,
            now: self.now,
            desired,
            members: self.members.clone(),
            assignments: self
                .assignments
                .iter()
                .map(|(name, assignment)| (name.clone(), assignment.spec.clone()))
                .collect(),
            reports: self.reports.clone(),
            claims: self.claims.clone(),
            actions: self.actions.clone(),
            evidence: self.evidence.clone(),
            alerts: rollout_core::AlertReadings::new(),
            gates: Arc::new(self.gates.clone()),
            hub_fresh: self.hub_fresh,
            leading_since: self.judging_since,
            hub,
            recovery: Some(Arc::new(self.recovery())),
        };
        Inputs { alerts: self.read_alerts(&inputs), ..inputs }
    }

    // Time.

    pub fn advance(&mut self, seconds: i64) {
        self.now += secs(seconds);
    }

    /// Returns the number of runs that have started.
    pub fn runs_started(&self) -> i64 {
        self.state.header.runs_started.get()
    }

    // Decisions.

    /// Makes, checks and commits one decision, and returns its commands as text, without claim commands. Preceding
    /// decisions that only acquire claims are committed too.
    pub fn decide(&mut self) -> Vec<String> {
        let mut decision = self.propose();
        while decision.has_more
            && !decision.commands.is_empty()
            && decision.commands.iter().all(claims::is_claim_command)
        {
            self.commit(decision);
            decision = self.propose();
        }
        let lines = self.render(&decision.commands);
        self.commit(decision);
        lines
    }

    /// Like `decide`, but omits events.
    pub fn decide_commands(&mut self) -> Vec<String> {
        let event = |line: &String| line.starts_with("Normal ") || line.starts_with("Warning ");
        self.decide().into_iter().filter(|line| !event(line)).collect()
    }

    /// Makes and checks a decision without committing it.
    pub fn propose(&self) -> Decision {
        let inputs = self.inputs();
        let mut decider = rollout_core::Decider::default();
        let decision = decider.decide(&self.state, &inputs);
        if self.is_thorough {
            self.check(&decision);
            assert_eq!(rollout_core::lint_gates(&self.state, &inputs), [""; 0]);
        } else {
            assert_eq!(decider.lint(&self.state, &decision, &inputs), [""; 0], "lint");
        }
        decision
    }

    /// Commits a decision in one store transaction, which gives each assignment its fence.
    pub fn commit(&mut self, decision: Decision) {
        self.generation += 1;
        let fence = Fence { epoch: self.epoch, generation: self.generation };

        self.transcribe(|| self.render(&decision.commands));
        self.notifications.extend(rollout_core::notifications(&self.state, &decision));
        self.wake_at = decision.wake_at;
        self.more = decision.has_more;
        if self.is_thorough {
            self.check_decider(&decision);
            let stored = serde_json::to_string(&decision.state).expect("the state serializes");
            let stored: RolloutState = serde_json::from_str(&stored).expect("the stored state deserializes");
            assert_eq!(stored, decision.state, "the state changed in a JSON round trip");
        }
        // Keep the original instead of the deserialized copy. As in the mirror, the plan must be the same instance that
        // the decider's tallies refer to.
        self.state = decision.state.clone();
        self.claims = self.claims_after(&decision);
        for command in decision.commands {
            match command {
                Command::Assign { member, mut spec } => {
                    spec.fence = fence;
                    self.assignments.insert(member, RolloutAssignment::new("checkout", *spec));
                }
                Command::Forget { member } => {
                    self.assignments.remove(&member);
                    self.reports.remove(&member);
                }
                Command::DeleteUpload { member } => drop(self.uploads.remove(&member)),
                Command::AcceptHub => self.hub.accept(),
                Command::Claim { .. }
                | Command::Release { .. }
                | Command::SetRetained { .. }
                | Command::SetRejections { .. }
                | Command::EmitEvent { .. }
                | Command::ReleaseFinalizer => {}
            }
        }
        let summary = self.summary();
        self.transcribe_status(&summary);
        self.status = summary.status;
    }

    /// Alternates between deciding and reconciling the agents until nothing changes, without advancing time.
    pub fn settle(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        for _ in 0..MAX_DECISIONS_TO_SETTLE {
            let decision = self.propose();
            let unchanged = decision.state == self.state;
            lines.extend(self.render(&decision.commands));
            self.commit(decision);
            let progressed = self.reconcile_agents()
                || self.run_preflights()
                || (unchanged && self.auto_approve && self.approve_if_waiting());
            if unchanged && !progressed {
                return lines;
            }
        }
        panic!("not settled after {MAX_DECISIONS_TO_SETTLE} decisions, waiting for {:?}", self.waiting_on());
    }

    /// Settles repeatedly, advancing time whenever idle, until there is nothing left to wait for.
    pub fn run_to_completion(&mut self) -> Vec<String> {
        let (mut lines, mut idle_preflights) = (Vec::new(), 0);
        for _ in 0..MAX_DECISIONS_TO_SETTLE {
            lines.extend(self.settle());
            let next = self.wake_at.into_iter().chain(self.due_measurements().next_at).min();
            // A run that waits for a user is measured forever.
            if self.wake_at.is_none() && self.state.header.revisions.holds().next().is_some() {
                return lines;
            }
            // A failed preflight is repeated forever.
            let Some(at) = next.filter(|_| self.wake_at.is_some() || idle_preflights < 3) else { return lines };
            self.now = self.now.max(at);
            let measured = self.measure();
            let only_preflights = measured.iter().all(|line| line.starts_with("_preflight")) && !measured.is_empty();
            idle_preflights = if only_preflights { idle_preflights + 1 } else { 0 };
        }
        panic!("not finished after {MAX_DECISIONS_TO_SETTLE} waits, waiting for {:?}", self.waiting_on());
    }

    // Results.

    /// Returns the planned members that the latest run has admitted in its current stage, in order.
    pub fn started_members(&self) -> Vec<String> {
        let Some(run) = self.state.run() else { return Vec::new() };
        let is_complete = run.phase == rollout_core::RunPhase::Succeeded;
        self.state
            .plan
            .iter()
            .filter(|name| is_complete || run.admitted.contains(*name))
            .map(ToString::to_string)
            .collect()
    }

    pub fn waiting_on(&self) -> Option<WaitingOn> {
        waiting_on(&self.state, &self.inputs())
    }

    /// Returns the waiting reason, or "done" if there is none.
    pub fn reason(&self) -> &'static str {
        let Some(waiting) = self.waiting_on() else { return "done" };
        let reason = waiting.reason();
        Reason::KNOWN.iter().find(|known| **known == reason).expect("every waiting reason has a variant").as_str()
    }

    pub fn message(&self) -> String {
        self.summary().status.waiting_on.map(|waiting| waiting.message_with_steps()).unwrap_or_default()
    }

    pub fn summary(&self) -> Summary {
        summarize(&self.state, &self.inputs())
    }

    pub fn phase(&self) -> crds::Phase {
        self.summary().status.phase.unwrap()
    }

    pub fn condition(&self, kind: &str) -> ConditionSummary {
        self.summary().conditions.into_iter().find(|condition| condition.kind == kind).unwrap()
    }

    pub fn alerts(&self) -> Vec<Alert> {
        alerts(&self.state, &self.inputs())
    }

    pub fn alert(&self, kind: AlertKind) -> Alert {
        self.alerts().into_iter().find(|alert| alert.kind == kind).unwrap()
    }

    /// Returns the image that each member runs, ordered by member name.
    pub fn running_images(&self) -> Vec<String> {
        self.agents.values().map(|agent| agent.live_images.as_ref().unwrap()["app"].clone()).collect()
    }

    /// Returns the image tag of each member, separated by spaces.
    pub fn running_tags(&self) -> String {
        self.running_images().join(" ").replace("shop:", "")
    }

    /// Returns the name, state and message of each cluster that needs attention.
    pub fn clusters(&self) -> Vec<String> {
        let text = |cluster: crds::ClusterStatus| format!("{} {}: {}", cluster.name, cluster.state, cluster.message);
        self.summary().status.clusters.into_iter().map(text).collect()
    }

    /// Returns the state and message of a member that needs attention, or an empty string.
    pub fn state_of(&self, member: &str) -> String {
        let clusters = self.summary().status.clusters;
        let found = clusters.into_iter().find(|cluster| cluster.name == member);
        found.map(|cluster| format!("{}: {}", cluster.state, cluster.message)).unwrap_or_default()
    }

    /// Returns the members whose committed assignment applies the spec's payload.
    pub fn applied_members(&self) -> BTreeSet<String> {
        let revision =
            self.rollout().ok().and_then(|rollout| rollout.payload.as_ref()).map(|payload| &payload.revision);
        self.assignments
            .iter()
            .filter(|(_, assignment)| {
                assignment.spec.intent == crds::Intent::Apply && Some(&assignment.spec.revision) == revision
            })
            .map(|(member, _)| member.to_string())
            .collect()
    }
}

/// Returns the lines that are events with this reason.
pub fn events(lines: &[String], reason: &str) -> Vec<String> {
    lines.iter().filter(|line| line.contains(&format!(" {reason}: "))).cloned().collect()
}
