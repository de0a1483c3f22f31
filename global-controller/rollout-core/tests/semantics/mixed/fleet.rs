//! Applies events to a simulated fleet, and shows every status and every change on a member to the oracle.

use std::collections::BTreeMap;

use crds::{ActionKind, Binding, CheckOperation, Intent, Phase, QueryResult, Revision, Verdict};
use rollout_core::{Policy, QueryTarget, Reachability, Timestamp};

use super::event::{CLUSTERS, Event, PayloadKind, Plan, UNREADY, Version, WITH_SIDECAR};
use super::oracle::{Canary, Member, Oracle, Restrictions};
use crate::simulation::metrics::{configured, of_thousand};
use crate::simulation::policies::{freeze, on_label, policy};
use crate::simulation::stages::APPROVAL;
use crate::simulation::{Simulation, Spec, secs, strategies};

/// More rounds than any scenario needs without a livelock.
const MAX_ROUNDS: usize = 200;
/// Longer than any run of the plans here, and shorter than their rollback window.
const RUN_SECONDS: i64 = 400;
const APPROVED_STAGES: [(&str, &str); 3] = [("dev", "soak: 30"), ("prod", APPROVAL), ("edge", EDGE)];
const STEPS: &str = "[{setWeight: 30, pause: 30}]";
const POD_STEPS: &str = "[{setWeight: 30, pods: 1, pause: 30}, {setWeight: 60, pods: '60%'}]";
const JOB_ANALYSIS: &str = "{metrics: [{name: smoke, job: {spec: {template: {spec: {containers: [{name: test}]}}}}}]}";
const VARIANTS: &str = "[{name: prod, clusterSelector: {matchLabels: {env: prod}}}, {name: other}]";
const EDGE: &str = "optional: true, soak: 30";
const POD_DEV: &str = "steps: [{setWeight: 100, pods: 1, pause: 30}], soak: 0";
const POD_EDGE: &str = "optional: true, steps: [{setWeight: 100, pods: 1, pause: 30}], soak: 0";

pub struct Fleet {
    pub sim: Simulation,
    /// How often each Job was started, by member and check ID. An agent answers a repeated start from the first Job.
    pub job_starts: BTreeMap<(String, String), usize>,
    kind: PayloadKind,
    plan: Plan,
    has_pod_steps: bool,
    oracle: Oracle,
    restrictions: Restrictions,
    policies: BTreeMap<String, Policy>,
    /// The version and the variant of each set of manifests, by content hash.
    manifests: BTreeMap<String, (Version, &'static str)>,
    /// The current member name of each cluster.
    names: BTreeMap<&'static str, String>,
    is_verbose: bool,
}

impl Fleet {
    /// Runs events on a new fleet. Panics if the oracle or an invariant of the simulation objects.
    pub fn run(kind: PayloadKind, events: &[Event]) -> Self {
        let spec = Spec::selecting(STEPS).with(|spec| {
            spec.selector = Some("{matchLabels: {selected: 'true'}}".to_owned());
            spec.image = None;
            spec.deadline_seconds = Some(60);
        });
        let mut fleet = Self {
            sim: Simulation::new(spec, &[]),
            job_starts: BTreeMap::new(),
            kind,
            plan: Plan::Canary,
            has_pod_steps: false,
            oracle: Oracle::default(),
            restrictions: Restrictions::default(),
            policies: BTreeMap::new(),
            manifests: BTreeMap::new(),
            names: CLUSTERS.iter().map(|cluster| (*cluster, (*cluster).to_owned())).collect(),
            is_verbose: false,
        };
        fleet.sim.gates = configured();
        fleet.sim.is_thorough = false;
        fleet.sim.apply_strategy("standard", &strategies::stages(&APPROVED_STAGES));
        for cluster in &CLUSTERS[..3] {
            fleet.join(cluster);
        }
        fleet.then(events);
        fleet
    }

    /// Applies more events. The controller decides after each one, but agents act only when an event says so.
    pub fn then(&mut self, events: &[Event]) {
        for event in events {
            if self.is_verbose {
                println!("== {event:?} at {} {}", self.versions(), self.sim.reason());
            }
            self.apply(*event);
            self.decide();
        }
    }

    /// Ends all faults and checks the result. Then checks that a good release reaches every member.
    pub fn check_recovery(&mut self) {
        use Event::*;
        self.then(&[Reconnect, Freeze(false), Pause(false), Resume, Finish, Finish]);
        self.oracle.check_convergence(&self.sim.status, &self.members());
        self.oracle.degraded.clear();
        for cluster in &CLUSTERS[..2] {
            self.apply(Join(cluster));
            self.apply(Relabel(cluster, initial_stage(cluster)));
        }
        for cluster in CLUSTERS {
            self.apply(Cordon(cluster, false));
            self.apply(Select(cluster, true));
        }
        self.then(&[RequireStrategy(false), Abort, Release(UNREADY + 1), Finish, Resume, Finish]);
        let is_updated = self.members().iter().all(|member| member.version == Some(UNREADY + 1));
        assert!(is_updated && self.sim.phase() == Phase::Succeeded, "a fix is blocked: {}", self.sim.message());
        assert!(self.members().iter().all(|member| member.canary.is_none()), "a pod canary outlasts the fix");
    }

    /// Returns the version of each member in the order of their names, with `-` for an absent workload.
    pub fn versions(&self) -> String {
        let members = self.members().into_iter();
        members.map(|member| member.version.map_or("-".to_owned(), |version| version.to_string())).collect()
    }

    fn apply(&mut self, event: Event) {
        let accepted = self.sim.status.accepted_revision.clone();
        match event {
            Event::Release(version) => self.release(version),
            Event::Revert => self.oracle.version_of(accepted.as_ref()).into_iter().for_each(|one| self.release(one)),
            Event::Degrade(version) => drop(self.oracle.degraded.insert(version)),
            Event::SetPlan(plan) => self.set_plan(plan),
            Event::AnalysisJob(exists) => self.sim.edit(|spec| spec.analysis = exists.then(|| JOB_ANALYSIS.to_owned())),
            Event::Queue(queue) => self.sim.edit(|spec| spec.queue = queue),
            Event::Pipeline(pipeline) => {
                self.sim.edit(|spec| spec.pipeline = pipeline);
                self.write_strategy();
            }
            Event::Pods(enabled) => self.set_pod_steps(enabled),
            Event::Pause(paused) => self.sim.edit(|spec| spec.paused = paused),
            Event::RollbackWindow(open) => self.sim.edit(|spec| spec.rollback = open.then(|| "{window: 10m}".into())),
            Event::Tolerate(tolerant) => self.sim.edit(|spec| {
                spec.max_failures = tolerant.then(|| "1".to_owned());
                spec.max_unreachable.clone_from(&spec.max_failures);
            }),
            Event::Approve => self.approve(self.sim.status.revision.clone()),
            Event::ApproveOldest => self.approve(self.awaiting_approval().or(self.sim.status.revision.clone())),
            Event::Abort => self.act(ActionKind::Abort, None),
            Event::Retry => self.act(ActionKind::Retry, None),
            Event::Resume => self.act(ActionKind::Resume, None),
            Event::Expedite => self.act(ActionKind::Expedite, self.sim.status.queued_revision.clone()),
            Event::Rollback => self.act(ActionKind::Rollback, accepted),
            Event::RollbackVersion(version) => {
                let found = self.oracle.versions.iter().find(|(_, other)| **other == version);
                self.act(ActionKind::Rollback, found.map(|(revision, _)| revision.clone()));
            }
            Event::Freeze(frozen) => {
                self.restrictions.is_frozen = frozen;
                self.set_policy(freeze(), frozen);
            }
            Event::RequireStrategy(required) => {
                let allowed_strategies = ["standard".to_owned()].into();
                self.set_policy(Policy { allowed_strategies, ..policy("strategy") }, required);
            }
            Event::Join(cluster) => self.join(cluster),
            Event::Leave(cluster) => self.leave(cluster),
            Event::Select(cluster, value) => self.sim.set_label(&self.names[cluster], "selected", &value.to_string()),
            Event::Relabel(cluster, stage) => {
                self.restrictions.needs_approval = false;
                self.sim.set_label(&self.names[cluster], "env", stage);
            }
            Event::Rename(cluster) => self.rename(cluster),
            Event::Cordon(cluster, cordoned) => self.sim.cordon(&self.names[cluster], cordoned),
            Event::Disconnect(cluster) => self.disconnect(cluster),
            Event::Reconnect => self.reconnect(),
            Event::LeaderChange => self.change_leader(),
            Event::LoseStore => self.lose_store(),
            Event::SmallBatches => self.sim.batch_size = 1,
            Event::CheckDecisions => self.sim.is_thorough = true,
            Event::Log => self.is_verbose = true,
            Event::Step => drop(self.step()),
            Event::Wait(seconds) => self.wait(seconds),
            Event::Finish => self.finish(),
        }
    }

    fn release(&mut self, version: Version) {
        let tag = if version == UNREADY { format!("bad{version}") } else { format!("v{version}") };
        let sidecar = if version == WITH_SIDECAR { format!(", proxy: 'proxy:{tag}'") } else { String::new() };
        let name = "namespace: shop, name: checkout";
        let workload = format!("{{kind: Deployment, {name}, images: {{app: 'shop:{tag}'{sidecar}}}}}");
        let manifests =
            format!("[{{apiVersion: apps/v1, kind: Deployment, metadata: {{{name}, labels: {{v: {tag}}}}}}}]");
        match self.kind {
            PayloadKind::Images => self.sim.edit(|spec| spec.workload = Some(workload)),
            PayloadKind::Manifests => self.sim.edit(|spec| spec.manifests = Some(manifests)),
            PayloadKind::Variants => self.sim.edit(|spec| {
                spec.manifests = Some(manifests);
                spec.variants = Some(VARIANTS.to_owned());
            }),
        }
        let payload = self.sim.rollout().unwrap().payload.as_ref().unwrap();
        self.oracle.versions.insert(payload.revision.clone(), version);
        if let Some(manifests) = payload.content.manifests() {
            for variant in ["", "prod", "other"] {
                let assigned = crds::AssignedManifests::of(manifests, &[], Vec::new()).with_variant(variant);
                self.manifests.insert(assigned.hash, (version, variant));
            }
        }
    }

    fn set_plan(&mut self, plan: Plan) {
        let is_unbroken = self.restrictions.needs_approval || self.oracle.versions.is_empty();
        self.restrictions.needs_approval = is_unbroken && matches!(plan, Plan::ApprovedStages | Plan::Shared);
        self.sim.spec.strategy_ref = (plan == Plan::Shared).then(|| "standard".to_owned());
        self.plan = plan;
        self.write_plan();
    }

    fn set_pod_steps(&mut self, enabled: bool) {
        self.has_pod_steps = enabled;
        self.sim.spec.steps = String::from(if enabled { POD_STEPS } else { STEPS });
        self.write_plan();
        self.write_strategy();
    }

    fn write_plan(&mut self) {
        match self.plan {
            Plan::Canary | Plan::Shared => self.sim.edit(|spec| spec.stages = None),
            plan => self.sim.set_stages(&self.stages_of(plan)),
        }
    }

    fn write_strategy(&mut self) {
        let mode = if self.sim.spec.pipeline { "Pipeline" } else { "Supersede" };
        let strategy = format!("onNewRevision: {mode}, {}", strategies::stages(&self.stages_of(Plan::Shared)));
        self.sim.apply_strategy("standard", &strategy);
    }

    /// Returns the stages of a plan. In dev and edge, a pod step replaces the soak, so that a run takes about as long.
    fn stages_of(&self, plan: Plan) -> [(&'static str, &'static str); 3] {
        let prod = match (plan, self.has_pod_steps) {
            (Plan::Stages, false) => "soak: 30",
            (Plan::Stages, true) => "steps: [{setWeight: 100, pods: '10%', pause: 30}], soak: 30",
            (Plan::SlowStages, false) => "steps: [{setWeight: 50, pause: 60}]",
            (Plan::SlowStages, true) => {
                "steps: [{setWeight: 50, pods: 1, pause: 30}, {setWeight: 100, pods: '60%', pause: 30}]"
            }
            (_, false) => APPROVAL,
            (_, true) => "approvalBefore: Required, steps: [{setWeight: 50, pods: '50%', pause: 30}], soak: 0",
        };
        if self.has_pod_steps {
            [("dev", POD_DEV), ("prod", prod), ("edge", POD_EDGE)]
        } else {
            [("dev", "soak: 30"), ("prod", prod), ("edge", EDGE)]
        }
    }

    fn set_policy(&mut self, policy: Policy, exists: bool) {
        self.policies.remove(&policy.name);
        if exists {
            self.policies.insert(policy.name.clone(), on_label("env", "prod", policy));
        }
        self.sim.set_policies(self.policies.values().cloned());
    }

    fn act(&mut self, kind: ActionKind, revision: Option<Revision>) {
        self.sim.submit_action_with(kind, |spec| spec.revision = revision.unwrap_or(spec.revision.clone()));
    }

    fn approve(&mut self, revision: Option<Revision>) {
        self.oracle.approved.extend(self.oracle.version_of(revision.as_ref()));
        self.act(ActionKind::Approve, revision);
    }

    fn awaiting_approval(&self) -> Option<Revision> {
        self.sim
            .status
            .runs
            .iter()
            .find(|run| run.waiting_on.reason.as_str() == "Approval")
            .map(|run| run.revision.clone())
    }

    fn join(&mut self, cluster: &str) {
        let name = &self.names[cluster];
        if self.sim.members.contains_key(name.as_str()) {
            return;
        }
        self.sim.advance(1);
        self.sim.add_member(name, initial_stage(cluster));
        self.sim.set_label(name, "selected", "true");
        self.sim.members.get_mut(name.as_str()).unwrap().binding =
            Binding { serial: self.sim.now.as_millis(), cluster_id: cluster.into() };
        let agent = self.sim.agents.get_mut(name).unwrap();
        agent.assignment = None;
        agent.live_images.get_or_insert_default().entry("proxy".to_owned()).or_insert_with(|| "proxy:v1".to_owned());
    }

    fn leave(&mut self, cluster: &str) {
        let name = self.names[cluster].clone();
        if self.sim.members.contains_key(name.as_str()) {
            self.oracle.record_release(&self.member(&name));
        }
        self.sim.delete_member(&name);
    }

    fn lose_store(&mut self) {
        self.sim.lose_store();
        self.sim.upload_all();
    }

    fn rename(&mut self, cluster: &'static str) {
        let old = self.names[cluster].clone();
        self.leave(cluster);
        let Some(agent) = self.sim.agents.remove(&old) else { return };
        self.names.insert(cluster, format!("{old}x"));
        self.sim.agents.insert(format!("{old}x"), agent);
        self.join(cluster);
    }

    fn disconnect(&mut self, cluster: &str) {
        self.oracle.cut_off.insert(cluster.to_owned());
        self.sim.set_unreachable(&self.names[cluster]);
    }

    fn reconnect(&mut self) {
        for name in self.sim.member_names() {
            self.sim.set_reachability(&name, Reachability::Reachable);
        }
        self.sim.upload_all();
    }

    fn change_leader(&mut self) {
        let members = self.sim.members.clone();
        self.sim.start_term();
        for name in members.keys() {
            self.sim.set_reachability(name, Reachability::Unknown);
        }
        self.decide();
        self.sim.members = members;
    }

    fn members(&self) -> Vec<Member> {
        self.sim.members.keys().map(|name| self.member(name)).collect()
    }

    fn member(&self, name: &str) -> Member {
        let info = &self.sim.members[name];
        let agent = &self.sim.agents[name];
        let images = agent.live_images.as_ref().unwrap();
        let manifests = self.manifests.get(&agent.objects);
        Member {
            name: name.to_owned(),
            cluster: info.binding.cluster_id.clone(),
            version: match self.kind {
                PayloadKind::Images => parse_version(&images["app"]),
                PayloadKind::Manifests | PayloadKind::Variants => manifests.map(|(version, _)| *version),
            },
            variant: manifests.map_or("", |(_, variant)| variant),
            sidecar: parse_version(&images["proxy"]).filter(|version| *version > 1),
            canary: agent.held.as_ref().map(|held| Canary {
                limit: held.limit,
                old_version: match self.kind {
                    PayloadKind::Images => held.old_images.as_ref().and_then(|old| parse_version(&old["app"])),
                    PayloadKind::Manifests | PayloadKind::Variants => {
                        self.manifests.get(&held.old_objects).map(|(version, _)| *version)
                    }
                },
            }),
            is_selected: info.labels["selected"] == "true",
            is_assigned: self.sim.assignments.contains_key(name),
            is_catching_up: self.sim.state.members.get(name).is_some_and(|record| record.catch_up.is_some()),
            stage: info.labels["env"].clone(),
        }
    }

    /// Decides until nothing is left to do without new input.
    fn decide(&mut self) {
        for _ in 0..MAX_ROUNDS {
            let lines = self.sim.decide();
            if self.is_verbose && !lines.is_empty() {
                println!("{}", lines.join("\n"));
            }
            self.sim.publish_outcomes();
            self.oracle.record_acceptance(&self.sim.status);
            if !self.sim.more {
                let members = self.members();
                return self.oracle.check_status(&self.sim.status, &members);
            }
        }
        panic!("the decisions do not end");
    }

    /// Lets each agent act once. Returns whether anything happened.
    fn step(&mut self) -> bool {
        let mut has_acted = self.sim.run_preflights();
        for name in self.sim.member_names() {
            let Some(assignment) = self.sim.assignments.get(name.as_str()) else { continue };
            let assigned = self.oracle.version_of(Some(&assignment.spec.revision));
            let undone = assigned.filter(|_| assignment.spec.intent == Intent::Rollback);
            self.sim.agents.get_mut(&name).unwrap().never_healthy = assigned == Some(UNREADY);
            let before = self.member(&name);
            if !self.sim.reconcile_agent(&name) {
                continue;
            }
            has_acted = true;
            let member = self.member(&name);
            if member.canary.is_none() {
                self.oracle.cut_off.remove(&member.cluster);
            }
            if undone.is_none() {
                self.oracle.check_promotion(&self.sim.status, &before, &member, self.restrictions);
            }
            if (member.version, member.variant) != (before.version, before.variant) {
                // Removing a canary replaces none of the old pods (rule 89).
                let removes_canary =
                    undone.is_some() && before.canary.is_some_and(|canary| canary.old_version == member.version);
                if !removes_canary {
                    self.oracle.check_order(&self.sim.status, &before, &member, undone);
                }
                if undone.is_none() && member.version != before.version {
                    self.oracle.record_delivery(before.version, &member);
                }
                self.oracle.check_change(&self.sim.status, before.version, &member, self.restrictions);
            }
        }
        has_acted
    }

    fn settle(&mut self) {
        for _ in 0..MAX_ROUNDS {
            if !self.step() {
                return;
            }
            self.decide();
        }
        panic!("the assignments do not end");
    }

    fn wait(&mut self, seconds: i64) {
        let end = self.sim.now + secs(seconds);
        self.settle();
        while let Some(next) = self.next_wakeup().filter(|next| *next <= end) {
            self.sim.now = next.max(self.sim.now + secs(1));
            self.measure();
            self.decide();
            self.settle();
        }
        self.sim.now = self.sim.now.max(end);
    }

    fn next_wakeup(&self) -> Option<Timestamp> {
        let due = self.sim.due_measurements();
        let now = (!due.requests.is_empty()).then_some(self.sim.now);
        self.sim.wake_at.into_iter().chain(due.next_at).chain(now).min()
    }

    fn finish(&mut self) {
        let end = self.sim.now + secs(RUN_SECONDS);
        self.settle();
        while self.sim.now < end {
            if self.sim.reason() == "done" {
                return;
            }
            if self.awaiting_approval().is_some() {
                self.then(&[Event::ApproveOldest]);
            }
            self.wait(30);
        }
    }

    fn measure(&mut self) {
        for member in self.members() {
            let is_degraded = member.version.is_some_and(|version| self.oracle.degraded.contains(&version));
            let errors = if is_degraded { 100.0 } else { 0.0 };
            self.sim.stub_metric("success-rate", Some(&member.name), of_thousand(1000.0 - errors));
            self.sim.stub_metric(
                "smoke",
                Some(&member.name),
                vec![QueryResult::Finished(Verdict::Pass, String::new())],
            );
        }
        for query in self.sim.due_measurements().requests.iter().flat_map(|request| &request.queries) {
            if let QueryTarget::Member(name) = &query.target
                && let Some(check) = query.check.as_ref().filter(|check| check.operation == CheckOperation::Start)
            {
                *self.job_starts.entry((name.clone(), check.id.clone())).or_default() += 1;
                self.oracle.check_job(&self.member(name), self.restrictions);
            }
        }
        self.sim.measure();
    }
}

fn initial_stage(cluster: &str) -> &str {
    cluster.trim_end_matches(char::is_numeric)
}

fn parse_version(image: &str) -> Option<Version> {
    image.trim_start_matches(|letter: char| !letter.is_numeric()).parse().ok()
}
