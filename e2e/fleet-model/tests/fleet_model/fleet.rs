//! Connects the hub, the agents and the clusters, and lets time pass.

use crds::{Intent, ReportOutcome, RolloutAssignment, RolloutAssignmentStatus};

use crate::agent::AgentProcess;
use crate::cluster::registry::Registry;
use crate::hub::{Hub, MAIN, ROLLOUTS};
use crate::member::{Member, Registration};
use crate::oracle::{Actor, Oracle, Verdict, World};
use crate::payload::Payload;
use crate::sabotage::Sabotage;
use crate::scenario::Setup;

/// The start of every scenario: 2026-01-01T00:00:00Z.
const START: i64 = 1_767_225_600;
/// The number of rounds at one time after which the fleet is considered to never settle.
const MAX_ROUNDS: usize = 60;

#[derive(Clone)]
pub struct Fleet {
    pub setup: Setup,
    pub sabotage: Option<Sabotage>,
    pub hub: Hub,
    pub members: Vec<Member>,
    pub registry: Registry,
    /// The payloads in the users' files, in the order of [`ROLLOUTS`].
    pub files: [Payload; 2],
    /// Whether the main rollout is created again once its deletion ends.
    pub awaits_creation: bool,
    /// Whether the rollout may have forgotten a member. As in any takeover, the fields of other managers then need
    /// `forceConflicts`.
    pub has_release: bool,
    pub oracle: Oracle,
    /// What has happened, if it is recorded.
    pub trace: Option<Vec<String>>,
}

impl Fleet {
    pub fn new(setup: Setup) -> Self {
        let mut fleet = Self {
            setup,
            sabotage: None,
            hub: Hub::default(),
            members: vec![Member::new("east"), Member::new("west")],
            registry: Registry::default(),
            files: Default::default(),
            awaits_creation: false,
            has_release: false,
            oracle: Oracle::default(),
            trace: None,
        };
        fleet.set_time(START);
        fleet.members.iter().for_each(|member| fleet.hub.set_member(member.name, true, true));
        fleet
    }

    pub fn log(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:5}s {:.260}", self.hub.now - START, line()));
        }
    }

    pub fn set_time(&mut self, now: i64) {
        self.hub.now = now;
        self.members.iter_mut().for_each(|member| member.cluster.now = now);
    }

    pub fn with_oracle<T>(&mut self, check: impl FnOnce(&mut Oracle, World<'_>) -> T) -> T {
        check(&mut self.oracle, World { hub: &self.hub, members: &self.members, registry: &self.registry })
    }

    /// Runs until `seconds` have passed, or until nothing is left to wait for.
    pub fn run_for(&mut self, process: &mut AgentProcess, seconds: i64) -> Verdict {
        let end = self.hub.now + seconds;
        loop {
            self.settle(process)?;
            let Some(next) = self.next_wake().filter(|at| *at <= end) else { return Ok(()) };
            self.set_time(next);
        }
    }

    fn next_wake(&self) -> Option<i64> {
        let mut times: Vec<Option<i64>> = self.hub.rollouts.iter().map(|rollout| rollout.wake_at).collect();
        for member in &self.members {
            times.push(member.cluster.next_timer());
            times.extend(member.agent.assignments.values().map(|local| local.requeue_at));
            if let Registration::Leaving(until) = member.registration {
                times.push(Some(until));
            }
        }
        times.into_iter().flatten().min()
    }

    /// Runs until nothing happens at the current time. Everyone is then up to date, so the status must be true.
    fn settle(&mut self, process: &mut AgentProcess) -> Verdict {
        for count in 0..MAX_ROUNDS {
            if !self.run_round(process)? {
                return if count == 0 { Ok(()) } else { self.with_oracle(Oracle::check_status) };
            }
        }
        panic!("the fleet never settles");
    }

    /// Lets the hub, each agent and each cluster act once. Returns false if none had anything to do.
    pub fn run_round(&mut self, process: &mut AgentProcess) -> Verdict<bool> {
        if let Some(sabotage) = self.sabotage {
            sabotage.edit_fleet(&mut self.hub, &mut self.members, &self.files[0]);
        }
        let mut is_busy = self.run_hub();
        for index in 0..self.members.len() {
            is_busy |= self.deliver(index);
            for name in ROLLOUTS {
                let member = &self.members[index];
                if member.agent.assignments.get(name).is_some_and(|local| local.is_due(&member.cluster)) {
                    self.reconcile(process, index, name)?;
                    is_busy = true;
                }
            }
            is_busy |= self.members[index].cluster.run_controllers(&self.registry, index);
            self.check_changes(index, None)?;
        }
        Ok(is_busy)
    }

    fn run_hub(&mut self) -> bool {
        let mut is_busy = self.hub.settle();
        if self.awaits_creation && self.hub.find(MAIN).is_none() {
            self.awaits_creation = false;

            self.hub.apply(MAIN, &self.files[0], self.setup.strategy);
            is_busy = true;
        }
        for index in 0..self.members.len() {
            let member = &self.members[index];
            let Registration::Leaving(until) = member.registration else { continue };
            let is_assigned = self.hub.rollouts.iter().any(|rollout| rollout.assignments.get(member.name).is_some());
            if !is_assigned || !member.is_connected || until <= self.hub.now {
                self.remove_member(index);
                is_busy = true;
            }
        }
        is_busy |= self.hub.settle();
        for event in std::mem::take(&mut self.hub.events) {
            self.log(|| format!("  hub   {event}"));
        }
        if is_busy {
            self.with_oracle(Oracle::record_verdicts);
        }
        is_busy
    }

    pub fn remove_member(&mut self, index: usize) {
        self.members[index].registration = Registration::Deleted;
        self.hub.remove_member(self.members[index].name);
    }

    /// Sends a member the assignments that it lacks. Returns false if there are none.
    fn deliver(&mut self, index: usize) -> bool {
        let member = &mut self.members[index];
        let mut is_busy = false;
        let is_online = member.is_online();
        let mut withdrawn = Vec::new();
        for rollout in self.hub.rollouts.iter().filter(|_| is_online) {
            let Some(spec) = rollout.assignments.get(member.name) else { continue };

            if spec.intent == Intent::Withdraw && !member.agent.assignments.contains_key(rollout.name) {
                let outcome = ReportOutcome::Withdrawn;
                let status =
                    RolloutAssignmentStatus { fence: spec.fence, outcome, ..RolloutAssignmentStatus::default() };
                withdrawn.push((spec.rollout.uid.clone(), status));
            } else if member.agent.accepts(rollout.name, spec.fence) {
                let mut assignment = RolloutAssignment::new(rollout.name, spec.clone());

                let bundled = self.hub.revisions.get(&spec.revision).map(|(_, bundled)| bundled.clone());
                if let Some(sabotage) = self.sabotage {
                    sabotage.edit_assignment(&mut assignment.spec);
                }
                member.agent.accept(&assignment, bundled.unwrap_or_default());
                is_busy = true;
            }
        }
        for (uid, status) in withdrawn {
            is_busy |= self.hub.report(member.name, &uid, &status);
        }
        is_busy
    }

    fn reconcile(&mut self, process: &mut AgentProcess, index: usize, rollout: &'static str) -> Verdict {
        let member = &mut self.members[index];
        let name = member.name;
        let spec = member.agent.assignments[rollout].object.spec.clone();
        let mut pass = process.reconcile(&mut member.agent, &mut member.cluster, rollout);
        if let Some((sabotage, status)) = self.sabotage.zip(pass.status.as_mut()) {
            sabotage.edit_report(status);
        }
        if let Some(status) = pass.status.as_ref().filter(|_| member.is_online()) {
            self.hub.report(name, &spec.rollout.uid, status);
        }
        self.log(|| {
            let status = pass.status.map(|status| format!(": {}: {}", status.outcome.as_str(), status.message));
            let error = pass.error.map(|error| format!("; ERROR {error}"));
            let result = status.unwrap_or_default() + &error.unwrap_or_default();
            format!("  {name}  {rollout}: {} {:.7}{result}", spec.intent.as_str(), spec.revision.as_str())
        });
        self.check_changes(index, Some(Actor { rollout, assignment: &spec }))
    }

    /// Passes what has happened in a cluster to the oracle. Without an `actor`, it was a controller or a person.
    pub fn check_changes(&mut self, index: usize, actor: Option<Actor<'_>>) -> Verdict {
        let name = self.members[index].name;
        let changes = std::mem::take(&mut self.members[index].cluster.changes);
        for change in &changes {
            self.log(|| format!("  {name}    {change}"));
        }
        changes
            .iter()
            .try_for_each(|change| self.with_oracle(|oracle, world| oracle.check_change(world, index, actor, change)))
    }

    /// Sends the hub every status of a member, as the agent does when its stream opens.
    pub fn resend_reports(&mut self, index: usize) {
        let member = &self.members[index];
        for local in member.agent.assignments.values().filter(|_| member.is_online()) {
            if let Some(status) = &local.object.status {
                self.hub.report(member.name, &local.object.spec.rollout.uid, status);
            }
        }
    }
}
