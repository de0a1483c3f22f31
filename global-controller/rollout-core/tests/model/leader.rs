//! A model of the leader and the store. The leader decides on its view and commits in one fenced, conditional
//! transaction.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Arc, PoisonError};

use crds::{Fence, GateMode, Intent, RolloutAssignment, RolloutAssignmentSpec};
use rollout_core::{
    AlertReadings, Command, Decision, DesiredState, Evidence, GateSettings, HubInfo, Inputs, MemberInfo, Reachability,
    RolloutState, RunNumber, TimeDelta, Timestamp, decide, lint_decision,
};

use super::check::{Guarantee, find_violation, is_stage_open};
use super::setup::{Bug, Fleet, NOW, tag_of, tag_of_assignment};
use super::state::{Assignment, GroundTruth, Leader, Proposal, Shared, State, StoreContents, update_members};
use super::user::{action_info, is_in_prod};

const EPOCH: i64 = 1;
/// The offset of a skewed clock, in milliseconds.
const HOUR: TimeDelta = TimeDelta::from_hours(1);

/// Returns the leader's inputs at the time `now`.
pub fn inputs(fleet: &Fleet, state: &State, now: Timestamp) -> Inputs {
    let named = || fleet.names.iter().cloned().zip(&state.members);
    let relabeled = state.user.relabeled.filter(|_| !fleet.has_bug(Bug::RelabelMissed));
    let reachability = state.leader.reachability.iter().enumerate();
    let members = reachability.map(|(number, reachable)| facts(*reachable, is_in_prod(number, relabeled)));
    let mut assignments = state.committed.assignments.clone();
    for (name, member) in named() {
        if let Some(assignment) = assignments.get_mut(&name) {
            assignment.spec.fence = Fence { epoch: EPOCH, generation: i64::from(member.assigned) };
        }
    }
    let reports = named().filter_map(|(name, member)| Some((name, member.stored?.status(EPOCH))));
    Inputs {
        batch_size: rollout_core::MIN_BATCH_SIZE,
        now,
        desired: if state.deleting {
            DesiredState::Deleted { generation: 0 }
        } else {
            DesiredState::Present { rollout: Arc::clone(&fleet.rollouts[state.requested]) }
        },
        members: fleet.names.iter().cloned().zip(members).collect(),
        assignments: assignments.into_iter().map(|(name, assignment)| (name, assignment.spec)).collect(),
        reports: reports.collect(),
        claims: state.committed.claims.clone(),
        actions: action_info(fleet, state).into_iter().collect(),
        evidence: Evidence::default(),
        alerts: AlertReadings::new(),
        gates: Arc::new(GateSettings { when_unconfigured: GateMode::TimerOnly, ..GateSettings::default() }),
        hub_fresh: true,
        leading_since: state.leader.judging_since,
        // Only such a deletion leaves previous states to the next rollout.
        hub: HubInfo { is_orphaned: true, ..HubInfo::default() },
        recovery: None,
    }
}

fn facts(reachable: Reachability, in_prod: bool) -> MemberInfo {
    let env = if in_prod { "prod" } else { "staging" };
    MemberInfo {
        binding: crds::Binding::default(),
        mismatch: None,
        annotations: BTreeMap::new(),
        labels: BTreeMap::from([("env".to_owned(), env.to_owned())]),
        reachable,
        cordoned: false,
        is_leaving: false,
        uploaded: true,
        api_level: crds::AGENT_API_LEVEL,
        problem: None,
    }
}

/// A memoized evaluation of `decide`.
pub struct Evaluation {
    /// The decision, or `None` if nothing changes.
    decision: Option<Decision>,
    /// The findings of the linter.
    lint_findings: Vec<String>,
    /// The store's contents if the decision is committed immediately.
    committed: Option<Shared<StoreContents>>,
}

/// Evaluates the leader's decision for the current state, with memoization.
pub fn evaluate(fleet: &Fleet, state: &State) -> Arc<Evaluation> {
    let mut hasher = DefaultHasher::new();
    let State { committed, leader, members, requested, user, deleting, .. } = state;
    (committed, &leader.reachability, leader.judging_since, requested, deleting, now(fleet, state)).hash(&mut hasher);
    user.hash(&mut hasher);
    for member in members {
        (member.assigned, member.stored).hash(&mut hasher);
    }
    let mut cache = fleet.evaluations.lock().unwrap_or_else(PoisonError::into_inner);
    Arc::clone(cache.entry(hasher.finish()).or_insert_with(|| Arc::new(compute(fleet, state))))
}

/// Returns the time on the leader's clock.
fn now(fleet: &Fleet, state: &State) -> Timestamp {
    let failed_over = state.remaining_faults.crashes < fleet.setup.faults.crashes;
    if fleet.has_bug(Bug::ClockRunsAhead) && failed_over { NOW + HOUR } else { NOW }
}

fn compute(fleet: &Fleet, state: &State) -> Evaluation {
    let inputs = inputs(fleet, state, now(fleet, state));
    let before = &state.committed.state;
    let decision = decide(before, &inputs);
    if decision.commands.is_empty() && decision.state == *before {
        return Evaluation { decision: None, lint_findings: Vec::new(), committed: None };
    }
    let lint_findings = lint_decision(before, &decision, &inputs);
    let committed = Some(store_after(fleet, &state.committed, &decision));
    Evaluation { decision: Some(decision), lint_findings, committed }
}

/// Makes a decision and leaves its commit pending. Returns false if nothing changes.
pub fn propose(fleet: &Fleet, state: &mut State) -> bool {
    let Some(proposal) = proposal(fleet, state, &evaluate(fleet, state)) else { return state.violation.is_some() };
    if fleet.has_bug(Bug::ActsBeforeCommit) {
        send_assignments(fleet, state, &proposal.decision, false);
    }
    state.leader.proposal = Some(Shared::<Proposal>::from_value(proposal));
    true
}

/// Makes a decision and commits it immediately. Returns false if nothing changes.
pub fn decide_and_commit(fleet: &Fleet, state: &mut State) -> bool {
    let evaluation = evaluate(fleet, state);
    let Some(proposal) = proposal(fleet, state, &evaluation) else { return state.violation.is_some() };
    state.deposed = state.deposed.as_ref().map(Shared::<Proposal>::overtaken);
    apply(fleet, state, &proposal, evaluation.committed.clone());
    true
}

fn proposal(fleet: &Fleet, state: &mut State, evaluation: &Evaluation) -> Option<Proposal> {
    let decision = evaluation.decision.clone()?;
    if !evaluation.lint_findings.is_empty() {
        state.violation = Some((Guarantee::Sound, evaluation.lint_findings.join("; ")));
        return None;
    }
    let members = fleet.names.iter().zip(&state.members).zip(&state.leader.reachability);
    let facts = members.enumerate().map(|(number, ((name, member), reachability))| {
        let spec = state.committed.assignments.get(name).map(|assignment| &assignment.spec);
        let applies = spec.is_some_and(|spec| spec.intent == Intent::Apply);
        GroundTruth {
            was_healthy: applies && member.assigned == member.agent.healthy_fence,
            unreachable: *reachability == Reachability::Unreachable,
            is_stage_open: is_stage_open(fleet, state, number),
        }
    });
    Some(Proposal { decision, facts: facts.collect(), phase_age: state.phase_age, age: 0, overtaken: false })
}

impl Evaluation {
    /// Returns true if the decision changes anything.
    pub fn has_changes(&self) -> bool {
        self.decision.is_some()
    }
}

/// Commits the current leader's pending decision.
pub fn commit(fleet: &Fleet, state: &mut State) {
    if let Some(proposal) = state.leader.proposal.take().filter(|proposal| !proposal.overtaken) {
        state.deposed = state.deposed.as_ref().map(Shared::<Proposal>::overtaken);
        apply(fleet, state, &proposal, None);
    }
}

/// Attempts the commit of a deposed leader. The store rejects it because the term differs.
pub fn commit_late(fleet: &Fleet, state: &mut State) {
    let Some(proposal) = state.deposed.take() else { return };
    if fleet.has_bug(Bug::DeposedCommits) {
        state.leader.proposal = state.leader.proposal.as_ref().map(Shared::<Proposal>::overtaken);
        apply(fleet, state, &proposal, None);
        state.violation = Some((Guarantee::OneLeader, "a decision from an earlier term was committed".to_owned()));
    }
}

/// Fails over to a new leader. The old leader's pending decision arrives late or never.
pub fn fail_over(state: &mut State) {
    state.deposed = state.leader.proposal.take().or(state.deposed.take());
    let reachability = vec![Reachability::Unknown; state.members.len()];
    state.leader = Leader { judging_since: NOW, reachability, proposal: None };
}

fn apply(fleet: &Fleet, state: &mut State, proposal: &Proposal, precomputed: Option<Shared<StoreContents>>) {
    let decision = &proposal.decision;
    let violation = find_violation(fleet, &state.committed.state, proposal).or_else(|| find_rerun(&decision.state));
    state.violation = state.violation.take().or(violation);
    send_assignments(fleet, state, decision, true);
    let after = precomputed.unwrap_or_else(|| store_after(fleet, &state.committed, decision));
    if run_position(&state.committed.state) != run_position(&after.state) {
        // A pause is measured from the decision that started it.
        state.phase_age = proposal.age;
    }
    state.committed = after;
    if state.committed.state.header.finalizer_released && state.committed.claims.held.is_empty() {
        recreate(fleet, state);
    }
}

/// No user of the model retries, so a revision that has failed must not run again.
fn find_rerun(state: &RolloutState) -> Option<(Guarantee, String)> {
    let (latest, earlier) = state.history.runs.split_last()?;
    let mut failed = earlier.iter().filter(|run| run.outcome == Some(crds::RunOutcome::RolledBack));
    let run = failed.find(|run| run.revision == latest.revision)?;
    Some((Guarantee::Quarantine, format!("run {} repeats the revision of run {}", latest.number, run.number)))
}

/// Replaces the deleted rollout with a new one. Its assignments and reports stay in flight.
fn recreate(fleet: &Fleet, state: &mut State) {
    let mut claims = state.committed.claims.clone();
    if fleet.has_bug(Bug::RetainedStatesLost) {
        claims.retained = rollout_core::RetainedStates::default();
    }
    (state.deleting, state.accepted_earlier) = (false, fleet.accepted_tag(&state.committed.state));
    let new = RolloutState::new(&"checkout".into(), &fleet.rollouts[state.requested].uid);
    state.committed = Shared::<StoreContents>::from_value(StoreContents { state: new, assignments: [].into(), claims });
}

/// Returns the store's contents after a commit.
fn store_after(fleet: &Fleet, before: &StoreContents, decision: &Decision) -> Shared<StoreContents> {
    let mut after = before.clone();
    after.state = decision.state.clone();
    if let Some(run) = after.state.runs.last_mut()
        && fleet.has_bug(Bug::FailureCountLost)
    {
        for stage in &mut run.stages {
            stage.failures = 0;
        }
    }
    if fleet.has_bug(Bug::RevisionLost) {
        update_members(&mut after.state.members, |record| {
            if record.phase == rollout_core::MemberPhase::Observing {
                record.content = rollout_core::ClusterContent::Untouched;
            }
        });
    }
    if fleet.has_bug(Bug::QuarantineLost) {
        for revision in decision.state.header.revisions.quarantined() {
            after.state.record_event(revision, rollout_core::RevisionEvent::Retried);
        }
    }
    for command in &decision.commands {
        match command {
            Command::Assign { member, spec } => {
                after.assignments.insert(member.clone(), RolloutAssignment::new("checkout", (**spec).clone()));
            }
            Command::Forget { member } => drop(after.assignments.remove(member)),
            Command::Claim { members, targets, claim } => after.claims.held.claim(members, targets, claim),
            Command::Release { members, targets } => after.claims.held.release(members, targets),
            Command::SetRetained { uid, member, state } => {
                after.claims.retained.set(uid, member, state.as_deref().cloned());
            }
            Command::SetRejections { uid, rejections } => after.claims.rejections.set(uid, rejections.clone()),
            Command::DeleteUpload { .. }
            | Command::AcceptHub
            | Command::EmitEvent { .. }
            | Command::ReleaseFinalizer => {}
        }
    }
    Shared::<StoreContents>::from_value(after)
}

/// Returns the position of the run. A pause starts or ends when it changes.
fn run_position(
    state: &RolloutState,
) -> Option<(RunNumber, usize, usize, std::mem::Discriminant<rollout_core::RunPhase>)> {
    state.run().map(|run| (run.number, run.stage_index, run.step, std::mem::discriminant(&run.phase)))
}

/// Sends the assignments of a decision, each with the store's next revision as its fence.
fn send_assignments(fleet: &Fleet, state: &mut State, decision: &Decision, committed: bool) {
    for command in &decision.commands {
        let Command::Assign { member: name, spec } = command else { continue };
        let number = fleet.names.iter().position(|existing| existing == name).unwrap();
        let member = &mut state.members[number];
        let assignment = assignment(fleet, spec, member.assigned + 1, committed);
        // An assignment that was sent before the commit has the correct fence if nothing else was committed in between.
        member
            .assignments
            .retain(|existing| existing.committed || *existing != Assignment { committed: false, ..assignment });
        member.assignments.push(assignment);
        if committed {
            member.assigned = assignment.fence;
        }
        state.canonicalize(number, accepts_stale_assignments(fleet));
    }
}

/// Returns true if an agent could accept an assignment below its high-water mark.
pub fn accepts_stale_assignments(fleet: &Fleet) -> bool {
    fleet.has_bug(Bug::AgentAcceptsLowerFence) || fleet.has_bug(Bug::MarksLostAtRestart)
}

fn assignment(fleet: &Fleet, spec: &RolloutAssignmentSpec, fence: u8, committed: bool) -> Assignment {
    Assignment {
        fence,
        intent: spec.intent,
        tag: tag_of_assignment(spec),
        previous: spec.previous.as_ref().map(|previous| tag_of(&previous.images)),
        expected: spec.expected_hash.as_ref().map(|hash| fleet.tag_of_hash(hash)),
        reverts_on_deadline: spec.on_deadline == crds::OnDeadline::Rollback,
        reports_drift: spec.on_drift == crds::OnDrift::Report,
        committed,
    }
}
