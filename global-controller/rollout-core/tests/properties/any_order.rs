//! Property tests over arbitrary sequences of user, member and clock events.
//!
//! Every decision satisfies the invariants in `simulation/check.rs`, a member's original state is never lost, and every
//! rollout finishes once the faults are healed.

use std::collections::{BTreeMap, BTreeSet};

use crds::{ActionKind, GateMode, Intent, QueryResult, ReportOutcome};
use proptest::prelude::*;
use proptest::sample::select;
use rollout_core::{MemberPhase, Reachability, RunNumber, RunPhase, Timestamp, UpdateStatus, WaitingOn};

use crate::simulation::metrics::{configured, no_series, of_thousand, single_value};
use crate::simulation::policies::{closed, freeze, on_label};
use crate::simulation::scenarios::{config, image, name, one_of, ring, stages};
use crate::simulation::{Simulation, Spec, images};

/// The maximum number of decision rounds in one `Finish` event: enough for most runs of five members.
const FINISH_ROUNDS: usize = 30;

/// An event in a scenario. Members are identified by number.
#[derive(Clone, Debug)]
enum Event {
    /// The agent carries out its assignment, and its report arrives.
    Reconcile(usize),
    /// The agent carries out its assignment, but its report is lost.
    ReconcileWithLostReport(usize),
    /// The agent reports this outcome, regardless of its assignment.
    Report(usize, ReportOutcome),
    /// The agent's previous report is delivered again.
    RedeliverReport(usize),
    /// All agents carry out their assignments.
    ReconcileAll,
    /// The assignment's deadline expires on the agent's own clock.
    AgentDeadline(usize),
    /// Another field manager changes the workload in the member.
    Drift(usize),
    /// The workload is deleted from the member before it is assigned an update.
    DeleteWorkload(usize),
    /// A user sets the spec's image by hand, on a member without an assignment.
    ApplyByHand(usize),
    /// The rollout is deleted and created again.
    Recreate,
    IfMissing(Option<String>),
    Join(usize),
    Leave(usize),
    Relabel(usize, bool),
    /// The member gets the label of another stage.
    Ring(usize, &'static str),
    Stages(Option<String>),
    Queue(bool),
    SetReachability(usize, Reachability),
    Hub(bool),
    Pause(bool),
    Payload(Option<u8>),
    /// The payload returns to the accepted revision, if there is one.
    Revert,
    /// The rollout runs until it ends or needs a user, so that scenarios often have an accepted revision.
    Finish,
    Steps(String),
    Soak(Option<i64>),
    Concurrency(Option<String>),
    Deadline(Option<i64>),
    MaxFailures(Option<String>),
    Rollback(Option<String>),
    Enforce(bool),
    MaxUnreachable(Option<String>),
    MinReady(Option<i64>),
    Targets(Vec<usize>),
    Gates(GateMode),
    /// Sets whether a Prometheus source is configured.
    Configured(bool),
    Analysis(Option<String>),
    /// Stubs the Prometheus results for a member, or for fleet-wide metrics if there is no member.
    Prometheus(Option<usize>, Vec<QueryResult>),
    /// All measurements that are due are taken.
    Measure,
    /// Another rollout claims a member, if it is unclaimed.
    Claimed(usize),
    /// An older rollout is about to claim a member. This has no effect on a rollout that has started.
    PendingClaim(usize),
    /// The other rollouts are deleted.
    Released,
    /// A user submits an action. The numbers say how far the action's run and step lag behind the current
    /// ones.
    Act(ActionKind, i64, i32),
    /// Action outcomes are written to the hub.
    PublishOutcomes,
    /// The clock moves by this many seconds, possibly backward.
    AdvanceTime(i64),
    /// The clock advances to the next requested wake-up.
    Wake,
}

/// Generates steps with non-decreasing weights and pauses, as YAML.
pub fn steps() -> impl Strategy<Value = String> {
    let approval = select(vec!["", "", "", ", approval: Required"]);
    proptest::collection::vec((1..=100, select(vec![0, 0, 30, 300]), approval), 1..5).prop_map(|mut steps| {
        steps.sort_by_key(|(weight, ..)| *weight);
        let step =
            |(weight, pause, approval): &(i32, i64, &str)| format!("{{setWeight: {weight}, pause: {pause}{approval}}}");
        format!("[{}]", steps.iter().map(step).collect::<Vec<_>>().join(", "))
    })
}

fn concurrency() -> impl Strategy<Value = Option<String>> {
    one_of(vec![None, Some("1"), Some("2"), Some("7"), Some("'30%'"), Some("'100%'")])
}

fn max_failures() -> impl Strategy<Value = Option<String>> {
    one_of(vec![None, None, Some("1"), Some("3"), Some("'40%'"), Some("'100%'")])
}

fn rollback() -> impl Strategy<Value = Option<String>> {
    one_of(vec![
        None,
        None,
        None,
        Some("{mode: Manual}"),
        Some("{maxConcurrency: 1}"),
        Some("{maxConcurrency: '50%'}"),
        Some("{window: 2m}"),
        Some("{window: 2m}"),
        Some("{window: 90, mode: Manual}"),
    ])
}

/// Generates an `analysis`: the default gate, other intervals, an additional fleet-wide metric, or a missing source.
fn analysis() -> impl Strategy<Value = Option<String>> {
    one_of(vec![
        None,
        None,
        Some("{interval: 10}"),
        Some("{interval: 10, failureLimit: 1, onNoData: Rollback}"),
        Some("{interval: 20, maxPause: 120, successRate: {convention: Istio}}"),
        Some("{interval: 15, metrics: [{name: errors, query: 'sum(errors)', condition: 'value < 1'}]}"),
        Some("{interval: 10, failureLimit: 2}"),
        Some("{from: Member, interval: 10, successRate: {good: good, total: total}}"),
        Some("{prometheus: {source: absent}}"),
    ])
}

/// Generates Prometheus results: passing, failing, empty or an error. The results for a success rate have the wrong
/// count for a single query, and vice versa.
fn prometheus_results() -> impl Strategy<Value = Vec<QueryResult>> {
    select(vec![
        of_thousand(1000.0),
        of_thousand(1000.0),
        of_thousand(1000.0),
        of_thousand(500.0),
        no_series(),
        vec![QueryResult::Failed("timeout".to_owned()); 2],
        single_value(0.0),
        single_value(2.0),
    ])
}

fn soak() -> impl Strategy<Value = Option<i64>> {
    select(vec![None, Some(0), Some(60)])
}

/// Generates a valid rollout that selects some of `count` members by name, by label or both.
fn spec(count: usize) -> impl Strategy<Value = Spec> {
    let targets = proptest::collection::btree_set(0..count, 0..=count.min(4))
        .prop_flat_map(|subset| Just(subset.into_iter().map(name).collect::<Vec<_>>()).prop_shuffle());
    (
        targets,
        any::<bool>(),
        steps(),
        soak(),
        concurrency(),
        select(vec![None, Some(45)]),
        (max_failures(), rollback(), max_failures(), select(vec![None, None, Some(3)])),
        proptest::bool::weighted(0.1),
    )
        .prop_map(
            |(targets, selects, steps, soak_seconds, max_concurrency, deadline_seconds, failures, paused)| {
                let (max_failures, rollback, max_unreachable, min_ready_seconds) = failures;
                let selects = selects || targets.is_empty();
                let selector = selects.then(|| "{matchLabels: {env: prod}}".to_owned());
                Spec {
                    targets,
                    selector,
                    soak_seconds,
                    max_concurrency,
                    deadline_seconds,
                    max_failures,
                    max_unreachable,
                    min_ready_seconds,
                    rollback,
                    paused,
                    ..Spec::new(&[], &steps)
                }
            },
        )
}

/// Like [`spec`], but may also have stages and a queue.
fn staged_spec(count: usize) -> impl Strategy<Value = Spec> {
    (spec(count), stages(), any::<bool>()).prop_map(|(spec, stages, queue)| Spec { stages, queue, ..spec })
}

fn event(count: usize) -> impl Strategy<Value = Event> {
    use Event::*;
    let member = 0..count;
    let outcomes = select(vec![
        ReportOutcome::Accepted,
        ReportOutcome::Observed,
        ReportOutcome::Progressing,
        ReportOutcome::UpdateBlocked,
        ReportOutcome::Healthy,
        ReportOutcome::PreviousChanged,
        ReportOutcome::WorkloadMissing,
        ReportOutcome::Rejected,
        ReportOutcome::Withdrawn,
        ReportOutcome::Reverted,
        ReportOutcome::Drifted,
        ReportOutcome::Contended,
        ReportOutcome::ManagedByGitOps,
    ]);
    let reach = select(vec![Reachability::Reachable, Reachability::Unreachable, Reachability::Unknown]);
    prop_oneof![
        12 => member.clone().prop_map(Reconcile),
        3 => member.clone().prop_map(ReconcileWithLostReport),
        5 => (member.clone(), outcomes).prop_map(|(member, outcome)| Report(member, outcome)),
        2 => member.clone().prop_map(RedeliverReport),
        20 => Just(ReconcileAll),
        2 => member.clone().prop_map(AgentDeadline),
        2 => member.clone().prop_map(Drift),
        1 => member.clone().prop_map(DeleteWorkload),
        1 => member.clone().prop_map(ApplyByHand),
        2 => Just(Recreate),
        2 => select(vec![None, Some("Skip")]).prop_map(|policy| IfMissing(policy.map(str::to_owned))),
        2 => member.clone().prop_map(Join),
        2 => member.clone().prop_map(Leave),
        3 => (member.clone(), any::<bool>()).prop_map(|(member, prod)| Relabel(member, prod)),
        3 => (member.clone(), reach).prop_map(|(member, reach)| SetReachability(member, reach)),
        4 => (member.clone(), select(vec!["a", "b", "c", "none"])).prop_map(|(member, ring)| Ring(member, ring)),
        2 => stages().prop_map(Stages),
        1 => any::<bool>().prop_map(Queue),
        1 => any::<bool>().prop_map(Hub),
        2 => any::<bool>().prop_map(Pause),
        4 => proptest::option::weighted(0.9, 2..7_u8).prop_map(Payload),
        4 => Just(Revert),
        3 => Just(Finish),
        2 => prop_oneof![4 => steps(), 1 => Just("[{setWeight: 101}]".to_owned())].prop_map(Steps),
        1 => soak().prop_map(Soak),
        1 => concurrency().prop_map(Concurrency),
        1 => select(vec![None, Some(45), Some(5)]).prop_map(Deadline),
        1 => max_failures().prop_map(MaxFailures),
        1 => rollback().prop_map(Rollback),
        1 => any::<bool>().prop_map(Enforce),
        1 => max_failures().prop_map(MaxUnreachable),
        1 => select(vec![None, Some(3)]).prop_map(MinReady),
        1 => proptest::collection::btree_set(member, 0..4).prop_map(|subset| Targets(subset.into_iter().collect())),
        1 => select(vec![GateMode::Hold, GateMode::TimerOnly]).prop_map(Gates),
        1 => proptest::bool::weighted(0.8).prop_map(Configured),
        1 => analysis().prop_map(Analysis),
        2 => (proptest::option::weighted(0.8, 0..count), prometheus_results()).prop_map(|(member, results)| Prometheus(member, results)),
        8 => Just(Measure),
        2 => (0..count).prop_map(Claimed),
        1 => (0..count).prop_map(PendingClaim),
        2 => Just(Released),
        6 => act(),
        2 => Just(PublishOutcomes),
        6 => (-20..200_i64).prop_map(AdvanceTime),
        6 => Just(Wake),
    ]
}

fn act() -> impl Strategy<Value = Event> {
    let kind = select(vec![
        ActionKind::Approve,
        ActionKind::Approve,
        ActionKind::Approve,
        ActionKind::Abort,
        ActionKind::Retry,
        ActionKind::Rollback,
        ActionKind::Rollback,
        ActionKind::Expedite,
    ]);
    (kind, select(vec![0, 0, 0, 0, 1]), select(vec![0, 0, 0, 0, 1]))
        .prop_map(|(kind, runs, steps)| Event::Act(kind, runs, steps))
}

/// A simulation, and the history needed to check the properties.
struct Scenario {
    sim: Simulation,
    /// The images that each member ran before this rollout first updated it, since the last success or rollback.
    original: BTreeMap<String, BTreeMap<String, String>>,
    /// The `original` images at the time of the last success, which a rollback after success must restore.
    before_success: BTreeMap<String, BTreeMap<String, String>>,
    /// Members that are exempt from the checks, because they were withdrawn or their agents sent false reports.
    exempt: BTreeSet<String>,
    /// The report before the latest, by member.
    previous_reports: BTreeMap<String, crds::RolloutAssignmentStatus>,
    /// The time at which each action was processed.
    processed_at: BTreeMap<String, Timestamp>,
}

impl Scenario {
    fn new(mut sim: Simulation) -> Self {
        for member in 0..sim.members.len() {
            sim.set_label(&name(member), "ring", ring(member));
        }
        Self {
            sim,
            before_success: BTreeMap::new(),
            original: BTreeMap::new(),
            exempt: BTreeSet::new(),
            previous_reports: BTreeMap::new(),
            processed_at: BTreeMap::new(),
        }
    }

    fn apply_event(&mut self, event: Event) {
        let sim = &mut self.sim;
        match event {
            Event::Reconcile(member) => self.reconcile_agent(&name(member)),
            Event::ReconcileWithLostReport(member) => self.reconcile_with_lost_report(name(member)),
            Event::Report(member, outcome) => {
                let member = name(member);
                if sim.assignments.contains_key(member.as_str()) {
                    self.exempt.insert(member.clone());
                    sim.send_report(&member, outcome);
                }
            }
            Event::RedeliverReport(member) => {
                if let Some(report) =
                    self.previous_reports.get(&name(member)).filter(|_| sim.reports.contains_key(name(member).as_str()))
                {
                    sim.reports.insert(name(member).into(), report.clone());
                }
            }
            Event::ReconcileAll => {
                for member in sim.assignments.keys().cloned().collect::<Vec<_>>() {
                    self.reconcile_agent(&member);
                }
            }
            Event::AgentDeadline(member) => sim.expire_agent_deadline(&name(member)),
            Event::Drift(member) => {
                let tag = format!("manual-{}", sim.now.as_millis());
                self.set_image(&name(member), &tag);
            }
            Event::ApplyByHand(member) => {
                if let Some(tag) =
                    sim.spec.image.clone().filter(|_| !sim.assignments.contains_key(name(member).as_str()))
                {
                    self.set_image(&name(member), &tag);
                }
            }
            Event::Recreate => self.recreate(),
            Event::DeleteWorkload(member) => {
                let member = name(member);
                let assigned = sim
                    .assignments
                    .get(member.as_str())
                    .is_some_and(|assigned| assigned.spec.intent != Intent::Observe);
                if let Some(agent) = sim.agents.get_mut(&member).filter(|_| !assigned) {
                    agent.live_images = None;
                    self.exempt.insert(member);
                }
            }
            Event::IfMissing(policy) => sim.edit(|spec| spec.if_missing = policy),
            Event::Join(member) => join(sim, member),
            Event::Ring(member, ring) => sim.set_label(&name(member), "ring", ring),
            Event::Stages(stages) => sim.edit(|spec| spec.stages = stages),
            Event::Queue(queue) => sim.edit(|spec| spec.queue = queue),
            Event::Leave(member) => sim.delete_member(&name(member)),
            Event::Relabel(member, prod) => sim.set_label(&name(member), "env", if prod { "prod" } else { "test" }),
            Event::SetReachability(member, reachable) => sim.set_reachability(&name(member), reachable),
            Event::Hub(fresh) => sim.hub_fresh = fresh,
            Event::Pause(paused) => sim.edit(|spec| spec.paused = paused),
            Event::Payload(tag) => sim.edit(|spec| spec.image = tag.map(image)),
            Event::Revert => self.revert(),
            Event::Finish => self.finish(),
            Event::Steps(steps) => sim.edit(|spec| spec.steps = steps),
            Event::Soak(seconds) => sim.edit(|spec| spec.soak_seconds = seconds),
            Event::Concurrency(limit) => sim.edit(|spec| spec.max_concurrency = limit),
            Event::Deadline(seconds) => sim.edit(|spec| spec.deadline_seconds = seconds),
            Event::MaxFailures(limit) => sim.edit(|spec| spec.max_failures = limit),
            Event::Rollback(rollback) => sim.edit(|spec| spec.rollback = rollback),
            Event::Enforce(enabled) => sim.edit(|spec| spec.enforce = enabled),
            Event::MaxUnreachable(limit) => sim.edit(|spec| spec.max_unreachable = limit),
            Event::MinReady(seconds) => sim.edit(|spec| spec.min_ready_seconds = seconds),
            Event::Targets(targets) => sim.edit(|spec| spec.targets = targets.into_iter().map(name).collect()),
            Event::Gates(mode) => sim.gates.when_unconfigured = mode,
            Event::Configured(enabled) => sim.gates.sources = if enabled { configured().sources } else { Vec::new() },
            Event::Analysis(analysis) => sim.edit(|spec| spec.analysis = analysis),
            Event::Prometheus(member, results) => {
                let member = member.map(name);
                for metric in ["success-rate", "errors"] {
                    sim.stub_metric(metric, member.as_deref(), results.clone());
                }
            }
            Event::Measure => drop(sim.measure()),
            Event::Claimed(member) => sim.claim_for("other", &name(member)),
            Event::PendingClaim(member) if sim.state.header.runs_started == RunNumber::NONE => {
                sim.add_pending_claim("other", &name(member));
            }
            Event::Released => sim.release_claims("other"),
            Event::Act(kind, runs, steps) if sim.state.run().is_some() => self.act(kind, runs, steps),
            Event::Act(..) | Event::PendingClaim(_) => {}
            Event::PublishOutcomes => sim.publish_outcomes(),
            Event::AdvanceTime(seconds) => sim.advance(seconds),
            Event::Wake => {
                let next = sim.wake_at.into_iter().chain(sim.due_measurements().next_at).min();
                sim.now = sim.now.max(next.unwrap_or(sim.now));
            }
        }
    }

    fn act(&mut self, kind: ActionKind, runs: i64, steps: i32) {
        let status = self.sim.summary().status;
        let revision = match kind {
            ActionKind::Rollback => status.accepted_revision,
            // A retry may also target members that failed to catch up to the previously accepted revision.
            ActionKind::Retry if steps > 0 => status.accepted_revision,
            ActionKind::Expedite => status.queued_revision,
            _ => status.queued_revision.and(status.revision),
        };
        self.sim.submit_action_with(kind, |spec| {
            spec.run -= runs;
            spec.step -= steps;
            spec.revision = revision.unwrap_or(spec.revision.clone());
        });
    }

    fn reconcile_with_lost_report(&mut self, member: String) {
        let before = self.sim.reports.get(member.as_str()).cloned();
        self.reconcile_agent(&member);
        match before {
            Some(report) => self.sim.reports.insert(member.into(), report),
            None => drop(self.sim.reports.remove(member.as_str())),
        }
    }

    fn revert(&mut self) {
        let state = &self.sim.state;
        let accepted = state.accepted_revision().and_then(|revision| state.history.payloads.get(revision));
        if let Some(workload) = accepted.and_then(crds::Payload::workload) {
            let tag = workload.images["app"].trim_start_matches("shop:").to_owned();
            self.sim.edit(|spec| spec.image = Some(tag));
        }
    }

    fn finish(&mut self) {
        for _ in 0..FINISH_ROUNDS {
            self.decide_all();
            let reports = self.sim.reports.clone();
            self.apply_event(Event::ReconcileAll);
            if self.sim.reports == reports && !self.sim.approve_if_waiting() {
                if self.sim.state.run().is_none_or(rollout_core::Run::is_finished) {
                    return;
                }
                self.apply_event(Event::Wake);
                self.apply_event(Event::Measure);
            }
        }
    }

    fn set_image(&mut self, member: &str, tag: &str) {
        let Some(agent) = self.sim.agents.get_mut(member) else { return };
        agent.live_images = Some(images(tag));
        // A change between two rollouts makes the live state the previous state, unless an `Apply` is under way.
        if self.sim.state.members.get(member).is_none_or(|record| record.inherited().is_some())
            && self.original.remove(member).is_some()
        {
            self.exempt.insert(member.to_owned());
        }
    }

    /// Recreates the rollout. The original images stay the rollback target of members that an unfinished run left
    /// behind.
    fn recreate(&mut self) {
        let before = self.sim.state.clone();
        if self.sim.deleted || !self.sim.recreate() {
            return;
        }
        let sim = &self.sim;
        self.original.retain(|member, original| {
            let is_settled = before.members.get(member.as_str()).is_some_and(|record| {
                record.run.first_number() <= before.header.settled_run
                    && !matches!(record.phase, MemberPhase::Applying { .. })
            });
            let agent = &sim.agents[member];
            let is_left = !agent.is_changed_by_hand() && agent.live_images.as_ref() != Some(original);
            is_left && !is_settled && sim.members.contains_key(member.as_str())
        });
        self.previous_reports.clear();
    }

    fn reconcile_agent(&mut self, member: &str) {
        let sim = &mut self.sim;
        let before = sim.agents.get(member).and_then(|agent| agent.live_images.clone());
        let report = sim.reports.get(member).cloned();
        if !sim.reconcile_agent(member) {
            return;
        }
        self.previous_reports.extend(report.map(|report| (member.to_owned(), report)));
        let applied = sim.assignments[member].spec.intent == Intent::Apply
            && matches!(
                sim.reports[member].outcome,
                ReportOutcome::Healthy | ReportOutcome::Progressing | ReportOutcome::UpdateBlocked
            );
        if let (true, Some(before)) = (applied, before) {
            self.original.entry(member.to_owned()).or_insert(before);
        }
    }

    fn decide(&mut self) {
        let (settled, accepted) = (self.sim.state.header.settled_run, self.sim.state.accepted_revision().cloned());
        for line in self.sim.decide() {
            let (word, rest) = line.split_once(' ').unwrap_or((&line, ""));
            if matches!(word, "Forget" | "Withdraw") {
                let member = rest.split(':').next().unwrap();
                self.exempt.insert(member.to_owned());
                self.before_success.remove(member);
            }
            if word == "Apply" {
                let member = rest.split(':').next().unwrap();
                if Some(&self.sim.assignments[member].spec.revision) != self.sim.state.accepted_revision() {
                    self.before_success.remove(member);
                }
            }
        }
        self.check_rollbacks();
        self.check_actions();
        let header = &self.sim.state.header;
        let is_rollback_after_success =
            accepted.as_ref().is_some_and(|revision| header.revisions.is_quarantined(revision));
        if is_rollback_after_success {
            // A member that has caught up since has another previous state.
            self.before_success.retain(|member, _| !self.original.contains_key(member));
            self.exempt.retain(|member| !self.before_success.contains_key(member));
            self.original.append(&mut self.before_success);
        } else if header.settled_run == settled {
            assert_eq!(
                self.sim.state.accepted_revision(),
                accepted.as_ref(),
                "the accepted revision changed without a successful run"
            );
        } else {
            // A member that has not rolled back yet, or was never healthy since its assignment, keeps its rollback
            // target.
            let records = &self.sim.state.members;
            let still_pending = |member: &String| {
                records.get(member.as_str()).is_some_and(|record| {
                    record.phase.has_pending_rollback() || matches!(record.phase, MemberPhase::Applying { .. })
                })
            };
            if self.sim.state.accepted_revision() != accepted.as_ref() {
                self.before_success.clone_from(&self.original);
                self.before_success.retain(|member, _| {
                    !self.exempt.contains(member)
                        && matches!(self.sim.state.phase_of(&member.into()), MemberPhase::Healthy { .. })
                });
            }
            self.original.retain(|member, _| still_pending(member));
            self.exempt.retain(still_pending);
        }
        self.forget_caught_up_members();
        self.check_previous();
    }

    /// Forgets the original images of members that finished catching up after a success. They now run the accepted
    /// revision, or have failed and rolled back.
    fn forget_caught_up_members(&mut self) {
        let header = &self.sim.state.header;
        let records = &self.sim.state.members;
        self.original.retain(|member, _| {
            let caught_up = records.get(member.as_str()).is_some_and(|record| {
                let is_settled = record.run.first_number() <= header.settled_run
                    && record.content.revision() == self.sim.state.accepted_revision();
                (is_settled && matches!(record.phase, MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. }))
                    || matches!(record.phase, MemberPhase::RolledBack { .. })
            });
            !caught_up
        });
    }

    /// Decides until no work remains.
    fn decide_all(&mut self) {
        for _ in 0..100 {
            self.decide();
            if !self.sim.more {
                return;
            }
        }
        panic!("decisions do not end: {:?}", self.sim.decide());
    }

    /// Expires one deadline per member, and decides after each.
    fn pass_deadlines(&mut self) {
        for _ in 0..self.sim.members.len() {
            self.sim.now = self.sim.wake_at.unwrap_or(self.sim.now);
            self.decide_all();
        }
    }

    /// Checks that a rollback targets the member's original images, and that a completed rollback has assigned Rollback
    /// to every updated member.
    fn check_rollbacks(&self) {
        let rolled_back = self.sim.status.phase == Some(crds::Phase::RolledBack);
        for (member, original) in self.original.iter().filter(|(member, _)| !self.exempt.contains(*member)) {
            let Some(assignment) = self.sim.assignments.get(member.as_str()) else { continue };
            let spec = &assignment.spec;
            let catching_up = self.sim.state.members[member.as_str()].content.revision()
                == self.sim.status.accepted_revision.as_ref();
            assert!(
                !rolled_back || catching_up || spec.intent == Intent::Rollback,
                "{member} was updated but not rolled back"
            );
            if spec.intent == Intent::Rollback {
                let previous = spec.previous.as_ref().map(|previous| &*previous.images);
                assert_eq!(previous, Some(original), "{member} is rolled back to the wrong state");
            }
        }
    }

    /// Checks that each action is processed once, and is retained until its outcome is written to the hub.
    fn check_actions(&mut self) {
        let handled = &self.sim.state.header.handled;
        for action in &self.sim.actions {
            let at = handled.get(&action.uid).map(|handled| handled.at);
            if let Some(at) = at {
                let original = *self.processed_at.entry(action.uid.clone()).or_insert(at);
                assert_eq!(original, at, "{action:?} was processed twice");
            } else {
                assert!(!self.processed_at.contains_key(&action.uid), "the outcome of {action:?} was lost");
            }
        }
    }

    /// Checks that the recorded previous state is what the member ran when it was first updated. An agent that finds
    /// the images already in place does not update the member, regardless of who set them.
    fn check_previous(&mut self) {
        // A superseded Apply without a report counts as an update. If it was never carried out, it is unknown whether
        // the member's current images were set before or after it.
        let updated = self.sim.state.members.iter().filter(|(_, record)| record.updated() == UpdateStatus::Yes);
        self.exempt
            .extend(updated.map(|(member, _)| member.to_string()).filter(|member| !self.original.contains_key(member)));
        for (member, original) in &self.original {
            let Some(record) = self.sim.state.members.get(member.as_str()) else { continue };
            let in_current_run =
                record.run.first_number() > self.sim.state.header.settled_run && record.updated() == UpdateStatus::Yes;
            if in_current_run && !self.exempt.contains(member) {
                let previous = record.previous().map(|previous| &*previous.images);
                assert_eq!(previous, Some(original), "{member} lost its previous state");
            }
        }
    }

    /// Heals all faults: every member exists, is reachable and selected, and reports correctly.
    fn heal(&mut self, count: usize) {
        let sim = &mut self.sim;
        for member in 0..count {
            join(sim, member);
            let agent = sim.agents.get_mut(&name(member)).unwrap();
            agent.healthy = true;
            agent.live_images.get_or_insert_with(|| images("v1"));
        }
        sim.release_claims("other");
        sim.auto_approve = true;
        sim.publish_outcomes();
        sim.hub_fresh = true;
        sim.gates.when_unconfigured = GateMode::TimerOnly;
        sim.gates.sources = configured().sources;
        sim.stubbed_results.clear();
        sim.edit(|spec| {
            spec.analysis = spec.analysis.take().filter(|analysis| !analysis.contains("absent"));
            spec.paused = false;
            spec.enforce = true;
            spec.image.get_or_insert_with(|| "v2".to_owned());
            if spec.steps.contains("101") {
                "[{setWeight: 50, pause: 30}]".clone_into(&mut spec.steps);
            }
            spec.queue = false;
            if spec.targets.is_empty() || spec.stages.is_some() {
                spec.selector = Some("{matchLabels: {env: prod}}".to_owned());
            }
        });
    }
}

fn join(sim: &mut Simulation, member: usize) {
    sim.add_member(&name(member), "prod");
    sim.set_label(&name(member), "ring", ring(member));
}

/// Returns a simulation with `count` members that never waits for a user. The bad members never become healthy.
fn unattended(count: usize, spec: Spec, is_bad: impl Fn(usize) -> bool) -> Simulation {
    let mut sim = Simulation::with_fleet(0, Spec { paused: false, ..spec });
    sim.auto_approve = true;
    for member in 0..count {
        join(&mut sim, member);
        sim.agents.get_mut(&name(member)).unwrap().never_healthy = is_bad(member);
    }
    sim
}

/// Asserts that the run has finished or is on hold for a reason that a user can resolve.
fn assert_ended(sim: &Simulation) {
    use crds::Phase::{Failed, Holding, Pending, RolledBack, Succeeded};

    let status = sim.summary().status;
    let ended = matches!(status.phase, Some(Succeeded | RolledBack | Failed));
    let on_hold =
        matches!(status.phase, Some(Holding | Pending)) && sim.waiting_on().is_some_and(|wait| wait.is_hold());
    assert!(ended || on_hold, "{:?}, waiting for {:?}", status.phase, sim.waiting_on());
}

fn assert_succeeded(sim: &Simulation) {
    assert_eq!(sim.reason(), "done", "waiting for {:?}", sim.waiting_on());
    let expected = images(sim.spec.image.as_ref().unwrap());
    for member in sim.state.plan.iter() {
        assert_eq!(sim.agents[member.as_str()].live_images.as_ref(), Some(&expected), "{member} runs the wrong image");
    }
    let status = sim.summary().status;
    assert_eq!(status.phase, Some(crds::Phase::Succeeded));
    assert_eq!((status.counts.healthy, status.counts.updating), (status.counts.total, 0));
    assert_eq!(status.accepted_revision, status.revision);
}

proptest! {
    #![proptest_config(config(250))]

    #[test]
    fn run_with_healthy_members_succeeds(spec in spec(9)) {
        let mut sim = unattended(9, spec, |_| false);
        sim.run_to_completion();
        assert_succeeded(&sim);
    }

    #[test]
    fn guarantee_6_failures_stay_within_the_budget_or_the_fleet_rolls_back(
        spec in spec(12),
        bad in proptest::collection::btree_set(0..12_usize, 0..6),
        all_bad in proptest::bool::weighted(0.2),
    ) {
        let automatic = |rollback: &String| !rollback.contains("Manual");
        let spec = Spec { rollback: spec.rollback.filter(automatic), ..spec };
        let mut sim = unattended(12, spec, |member| all_bad || bad.contains(&member));
        for member in 0..12 {
            sim.agents.get_mut(&name(member)).unwrap().live_images = Some(images(&format!("v1-{member}")));
        }
        let lines = sim.run_to_completion();
        let assigned = |intent: &str, member: &str| lines.iter().any(|line| line.starts_with(&format!("{intent} {member}:")));
        let run = sim.state.run().cloned().unwrap();
        let never_healthy = |member: &String| sim.agents[member].never_healthy;
        let updated: Vec<String> = sim.agents.keys().filter(|member| assigned("Apply", member)).cloned().collect();
        let failed = updated.iter().filter(|member| never_healthy(member)).count();
        prop_assert!(failed <= run.stage().failure_limit() + run.stage().concurrency_limit(), "{failed} bad members updated by {run:?}");
        prop_assert!(matches!(run.phase, RunPhase::Succeeded | RunPhase::RolledBack), "{:?}", sim.waiting_on());
        prop_assert!(run.phase == RunPhase::RolledBack || failed <= run.stage().failure_limit());
        for member in sim.agents.keys() {
            let rolled_back = updated.contains(member) && (run.phase == RunPhase::RolledBack || never_healthy(member));
            prop_assert_eq!(assigned("Rollback", member), rolled_back, "{}", member);
            let before = images(&format!("v1-{}", member[1..].parse::<usize>().unwrap()));
            let unchanged = rolled_back || !updated.contains(member);
            let expected = if unchanged { before } else { images("v2") };
            prop_assert_eq!(sim.agents[member].live_images.as_ref(), Some(&expected), "{}", member);
        }
    }

    #[test]
    fn rule_51_failure_after_any_recreations_restores_the_last_known_good_images(
        spec in spec(6),
        rounds in proptest::collection::vec((2..5_u8, 0..12_usize, Just((0..6).map(name).collect::<Vec<_>>()).prop_shuffle()), 1..4),
    ) {
        let mut sim = unattended(6, Spec { rollback: None, max_failures: None, ..spec }, |_| false);
        let mut known_good = sim.running_images();
        for (tag, steps, order) in rounds {
            sim.edit(|spec| (spec.image, spec.targets) = (Some(format!("v{tag}")), order));
            for _ in 0..steps {
                sim.reconcile_agents();
                sim.now = sim.wake_at.filter(|_| sim.reason() == "Pause").unwrap_or(sim.now);
                sim.decide();
            }
            if sim.state.accepted_revision().cloned().is_some() {
                known_good = sim.running_images();
            }
            prop_assert!(sim.recreate());
        }
        sim.edit(|spec| spec.image = Some("bad".to_owned()));
        sim.run_to_completion();
        prop_assert_eq!((sim.phase(), sim.running_images()), (crds::Phase::RolledBack, known_good));
    }

    #[test]
    fn new_leader_makes_the_same_decision_from_stored_state(
        spec in staged_spec(6),
        script in proptest::collection::vec(event(6), 0..40),
    ) {
        let mut scenario = Scenario::new(Simulation::new(spec, &["m00", "m01", "m02", "m03", "m04", "m05"]));
        for event in script {
            scenario.apply_event(event);
            let sim = &scenario.sim;
            let restored = serde_json::from_slice(&serde_json::to_vec(&sim.state).unwrap()).unwrap();
            let mut other = sim.clone();
            other.state = restored;
            prop_assert_eq!(other.propose(), sim.propose());
            scenario.decide();
        }
    }
}

proptest! {
    #![proptest_config(config(350))]

    #[test]
    fn every_decision_is_sound_and_the_run_finishes_after_healing(
        spec in staged_spec(8),
        script in proptest::collection::vec((event(8), proptest::bool::weighted(0.8)), 0..80),
    ) {
        let mut scenario = Scenario::new(Simulation::new(spec, &["m00", "m01", "m02", "m03", "m04"]));
        for (event, decides) in script {
            scenario.apply_event(event);
            if decides {
                scenario.decide();
            }
        }
        scenario.heal(8);
        scenario.decide();
        scenario.sim.run_to_completion();
        assert_ended(&scenario.sim);
        // A finished run excludes members that joined later. The next payload includes all of them.
        scenario.sim.edit(|spec| spec.image = Some("v9".to_owned()));
        scenario.sim.run_to_completion();
        assert_succeeded(&scenario.sim);
    }

    #[test]
    fn every_wait_has_a_specific_reason(
        spec in staged_spec(5),
        script in proptest::collection::vec(event(6), 0..60),
    ) {
        let mut scenario = Scenario::new(Simulation::new(spec, &["m00", "m01", "m02", "m03", "m04"]));
        for event in script {
            scenario.apply_event(event);
            scenario.decide_all();
            // The committed assignments are now part of the inputs.
            let next = scenario.sim.propose();
            prop_assert_eq!(&next.state, &scenario.sim.state, "committing a decision triggered another one");
            prop_assert_ne!(scenario.sim.waiting_on(), Some(WaitingOn::Decision));
        }
    }

    #[test]
    fn deletion_at_any_time_completes_once_all_agents_acknowledge(
        spec in staged_spec(6),
        script in proptest::collection::vec(event(6), 0..40),
        after in proptest::collection::vec(event(6), 0..20),
    ) {
        let mut scenario = Scenario::new(Simulation::new(spec, &["m00", "m01", "m02", "m03", "m04"]));
        for event in script {
            scenario.apply_event(event);
            scenario.decide();
        }
        let rolling_back = |sim: &Simulation| {
            sim.state.rolling_back_run().is_some()
        };
        scenario.sim.deleted = true;
        scenario.decide();
        if rolling_back(&scenario.sim) {
            // The rollback is bounded by the deadlines, even if members stay unreachable.
            scenario.decide_all();
            scenario.pass_deadlines();
            // The new leader's grace period also ends. Members queued behind unreachable ones have their own deadlines.
            for member in scenario.sim.member_names() {
                if scenario.sim.members[member.as_str()].reachable == Reachability::Unknown {
                    scenario.sim.set_unreachable(&member);
                }
            }
            scenario.decide_all();
            scenario.pass_deadlines();
            prop_assert!(!rolling_back(&scenario.sim), "waiting for {:?}", scenario.sim.waiting_on());
        }
        let ran: Vec<_> = scenario.sim.agents.values().map(|agent| agent.live_images.clone()).collect();
        scenario.decide();
        scenario.decide();
        prop_assert!(scenario.sim.state.header.finalizer_released, "the finalizer was not released");
        let runs: Vec<_> = scenario.sim.agents.values().map(|agent| agent.live_images.clone()).collect();
        prop_assert_eq!(ran, runs);
        for event in after {
            scenario.apply_event(event);
            scenario.decide();
        }
        for member in scenario.sim.member_names() {
            scenario.sim.set_reachability(&member, Reachability::Reachable);
        }
        scenario.sim.settle();
        prop_assert!(scenario.sim.state.is_fully_deleted());
        prop_assert!(scenario.sim.assignments.is_empty());
    }
}

proptest! {
    #![proptest_config(config(40))]

    #[test]
    fn rule_77_decisions_are_sound_under_windows_and_freezes(
        spec in staged_spec(5),
        script in proptest::collection::vec((event(6), 0..30_u8), 0..60),
    ) {
        let mut scenario = Scenario::new(Simulation::new(spec, &["m00", "m01", "m02", "m03", "m04"]));
        for (event, change) in script {
            let now = (scenario.sim.now - crate::simulation::START).as_secs();
            match change {
                0 => scenario.sim.set_policies([freeze()]),
                1 => scenario.sim.set_policies([on_label("ring", "b", rollout_core::Policy { allow_expedite: true, ..freeze() })]),
                2 => scenario.sim.set_policies([closed("windows", &[(now, now + 20), (now + 40, now + 900)])]),
                3..=6 => scenario.sim.set_policies([]),
                _ => {}
            }
            scenario.apply_event(event);
            scenario.decide_all();
            prop_assert_eq!(&scenario.sim.propose().state, &scenario.sim.state);
            prop_assert_ne!(scenario.sim.waiting_on(), Some(WaitingOn::Decision));
        }
        scenario.sim.set_policies([]);
        scenario.heal(6);
        scenario.decide();
        scenario.sim.run_to_completion();
        assert_ended(&scenario.sim);
    }

    #[test]
    fn properties_hold_for_fleets_larger_than_one_transaction(
        spec in staged_spec(90),
        script in proptest::collection::vec((bulk_event(90), 0..4_usize), 0..14),
    ) {
        let mut scenario = Scenario::new(Simulation::with_fleet(0, spec.with(|spec| {
            spec.selector = Some("{matchLabels: {env: prod}}".to_owned());
            // The smaller fleets cover `minReadySeconds`. Here it would only be slow.
            spec.min_ready_seconds = None;
        })));
        for member in 0..90 {
            join(&mut scenario.sim, member);
        }
        for (events, decisions) in script {
            for event in events {
                scenario.apply_event(event);
            }
            for _ in 0..decisions {
                scenario.decide();
            }
        }
        scenario.heal(90);
        scenario.sim.run_to_completion();
        assert_ended(&scenario.sim);
        scenario.sim.edit(|spec| spec.image = Some("v9".to_owned()));
        scenario.sim.run_to_completion();
        assert_succeeded(&scenario.sim);
    }
}

proptest! {
    #![proptest_config(config(60))]

    #[test]
    fn rule_57_rollback_after_success_among_other_events_restores_the_original_images(
        spec in staged_spec(6),
        by_analysis in any::<bool>(),
        before in proptest::collection::vec(event(8), 0..12),
        after in proptest::collection::vec(event(8), 0..20),
    ) {
        use Event::*;
        let mut scenario = Scenario::new(unattended(6, spec, |_| false));
        scenario.heal(6);
        let releases = [Finish, Finish, Rollback(Some("{window: 5m}".to_owned())), Payload(Some(3)), Finish, Finish];
        let trigger = if by_analysis { Prometheus(Some(1), of_thousand(500.0)) } else { Act(ActionKind::Rollback, 0, 0) };
        for event in releases.into_iter().chain(before).chain([trigger, Wake, Measure]).chain(after) {
            scenario.apply_event(event);
            scenario.decide_all();
            prop_assert_ne!(scenario.sim.waiting_on(), Some(WaitingOn::Decision));
        }
        scenario.heal(8);
        scenario.sim.run_to_completion();
        assert_ended(&scenario.sim);
    }

    #[test]
    fn rule_52_revert_among_other_events_never_quarantines_the_accepted_revision(
        spec in staged_spec(5),
        before in proptest::collection::vec(event(6), 0..10),
        after in proptest::collection::vec(event(6), 0..20),
    ) {
        use Event::*;
        let mut scenario = Scenario::new(unattended(5, spec, |_| false));
        scenario.sim.run_to_completion();
        let midway = [Payload(Some(3)), ReconcileAll, ReconcileAll];
        for event in midway.into_iter().chain(before).chain([Revert]).chain(after) {
            let restored = scenario.sim.state.accepted_revision().cloned();
            scenario.apply_event(event);
            scenario.decide_all();
            let restored = restored.filter(|_| scenario.sim.state.runs.iter().flat_map(|run| &run.failure).all(|failure| !failure.after_success));
            prop_assert!(restored.is_none_or(|revision| !scenario.sim.state.header.revisions.is_quarantined(&revision)));
            prop_assert_ne!(scenario.sim.waiting_on(), Some(WaitingOn::Decision));
        }
        scenario.heal(6);
        scenario.sim.run_to_completion();
        assert_ended(&scenario.sim);
    }
}

/// Generates one event for each member in a range, or one fleet-wide event.
fn bulk_event(count: usize) -> impl Strategy<Value = Vec<Event>> {
    let subset = (0..count, 0..count).prop_map(|(one, other)| one.min(other)..one.max(other));
    prop_oneof![
        1 => subset.clone().prop_map(|subset| subset.map(|member| Event::Relabel(member, false)).collect()),
        1 => subset.clone().prop_map(|subset| subset.map(|member| Event::Relabel(member, true)).collect()),
        1 => subset.clone().prop_map(|subset| subset.map(Event::Leave).collect()),
        1 => subset.clone().prop_map(|subset| subset.map(Event::Join).collect()),
        1 => subset.clone().prop_map(|subset| subset.map(|member| Event::Report(member, ReportOutcome::Progressing)).collect()),
        1 => (subset.clone(), select(vec!["a", "b", "c"])).prop_map(|(subset, ring)| subset.map(|member| Event::Ring(member, ring)).collect()),
        1 => subset.prop_map(|subset| subset.map(Event::Drift).collect()),
        4 => Just(vec![Event::ReconcileAll]),
        2 => Just(vec![Event::Wake]),
        2 => event(count).prop_map(|event| vec![event]),
    ]
}
