//! The state of the whole system, in a canonical form in which states that behave the same are equal.
//!
//! - The current time is always the same instant. Advancing time shifts all timestamps back, and timestamps older than
//!   the longest duration are clamped.
//! - A member's fences and report sequence numbers are renumbered by rank, because only their order matters.
//! - Fields that affect no decision are normalized: the counts of decisions and superseded runs, run start times,
//!   finished runs that are not accepted and cannot be accepted again, and outgoing alerts. Since the model has no
//!   analysis, so are the time of a member's assignment and the timestamps that are kept for a rollback after success.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use crds::{Intent, ReportOutcome, Revision, RolloutAssignment, RunOutcome};
use rollout_core::{
    Claims, Clock, Decision, MemberMap, MemberName, MemberPhase, MemberRecord, Outage, Reachability, RolloutState,
    RunHistoryEntry, RunPhase, Timestamp,
};
use serde::Serialize;

use super::setup::{DEADLINE_UNITS, Faults, NOW, UNIT};
use super::user::UserChanges;

/// The image of a member's one container, by number.
pub type Tag = u8;

/// The age, in time units, beyond which all timestamps behave the same. No duration is longer than a deadline.
pub const LONG_AGO_UNITS: u8 = DEADLINE_UNITS + 1;

/// A large, rarely changing value that is shared and compared by its digest.
#[derive(Clone, Debug)]
pub struct Shared<T> {
    value: Arc<T>,
    digest: u64,
}

/// A writer that feeds its input to a hasher.
struct HashWriter(DefaultHasher);

impl std::io::Write for HashWriter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.write(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl<T> Shared<T> {
    fn new(value: T, identify: impl FnOnce(&T, &mut HashWriter) -> serde_json::Result<()>) -> Self {
        let mut writer = HashWriter(DefaultHasher::new());
        identify(&value, &mut writer).unwrap();
        Self { value: Arc::new(value), digest: writer.0.finish() }
    }
}

impl<T> std::ops::Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
    }
}

impl<T> Eq for Shared<T> {}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.digest.hash(hasher);
    }
}

/// The state of the whole system.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub committed: Shared<StoreContents>,
    pub leader: Leader,
    /// The decision that a deposed leader may still try to commit.
    pub deposed: Option<Shared<Proposal>>,
    pub members: Vec<Member>,
    /// The index of the rollout that users currently request.
    pub requested: usize,
    pub user: UserChanges,
    /// Whether the rollout is being deleted, to be created again as the requested one.
    pub deleting: bool,
    /// The image of a deleted rollout that had succeeded.
    pub accepted_earlier: Option<Tag>,
    pub remaining_faults: Faults,
    /// Time units since the run, step or phase last changed. At most [`LONG_AGO_UNITS`].
    pub phase_age: u8,
    /// The guarantee that was violated on the path to this state, and the details.
    pub violation: Option<(super::Guarantee, String)>,
}

/// The committed contents of the store, except for fences and reports, which are kept per member.
#[derive(Clone, Debug)]
pub struct StoreContents {
    pub state: RolloutState,
    /// The committed assignments, with fence zero.
    pub assignments: BTreeMap<MemberName, RolloutAssignment>,
    pub claims: Claims,
}

/// The current leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Leader {
    pub judging_since: Timestamp,
    /// The leader's view of each member's reachability.
    pub reachability: Vec<Reachability>,
    pub proposal: Option<Shared<Proposal>>,
}

/// An uncommitted decision.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub decision: Decision,
    /// The true state of each member at the time of the decision.
    pub facts: Vec<GroundTruth>,
    pub phase_age: u8,
    /// Time units since the decision. At most [`LONG_AGO_UNITS`].
    pub age: u8,
    /// Whether another decision has been committed since.
    pub overtaken: bool,
}

/// The true state of a member at the time of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct GroundTruth {
    /// Whether the member has been healthy under its current Apply assignment.
    pub was_healthy: bool,
    pub unreachable: bool,
    /// Whether the stage that matches the member's labels has been reached and approved.
    pub is_stage_open: bool,
}

/// A member, and the messages in flight to and from it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub link_up: bool,
    /// The fence of the committed assignment, or 0 if there is none.
    pub assigned: u8,
    /// Assignments that may still be delivered: all that were ever committed or are about to be.
    pub assignments: Vec<Assignment>,
    pub agent: Agent,
    /// Reports in flight.
    pub sent: Vec<Report>,
    pub stored: Option<Report>,
}

/// The fields of an assignment that an agent needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Assignment {
    pub fence: u8,
    pub intent: Intent,
    /// The image to apply.
    pub tag: Tag,
    /// The image to roll back to.
    pub previous: Option<Tag>,
    /// The image that must be running before the new one is applied.
    pub expected: Option<Tag>,
    /// Whether the agent reverts on its own at the deadline.
    pub reverts_on_deadline: bool,
    /// Whether drift is reported instead of repaired.
    pub reports_drift: bool,
    /// Whether the assignment is committed to the store.
    pub committed: bool,
}

/// An agent and its workload.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Agent {
    /// The highest fence that the agent has seen.
    pub high_water_mark: u8,
    pub local: Option<LocalAssignment>,
    pub image: Tag,
    /// Whether the workload is ready.
    pub ready: bool,
    /// The highest fence under which the agent has changed the workload.
    pub applied_fence: u8,
    /// The fence of the last Apply assignment under which the agent correctly reported the workload as healthy, or 0.
    pub healthy_fence: u8,
    /// Whether the agent has ever run an image that never becomes ready.
    pub ran_bad: bool,
    /// The fence of the Apply assignment that the agent reverted, or 0.
    pub reverted_fence: u8,
}

/// The agent's local object, which holds its last known assignment and status.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LocalAssignment {
    pub assignment: Assignment,
    /// The outcome in the status, or `None` before the first report.
    pub reported: Option<ReportOutcome>,
    /// The image that was applied under this assignment.
    pub applied: Option<Tag>,
    pub deadline: Deadline,
}

/// The agent's own deadline for an assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Deadline {
    /// The agent takes no action on its own.
    None,
    /// Remaining time units.
    Running(u8),
    Met,
    /// The agent is reverting or has reverted.
    Passed,
}

/// An agent's report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Report {
    pub fence: u8,
    pub sequence: u8,
    /// The index of the outcome in [`OUTCOMES`].
    pub outcome: u8,
    pub image: Tag,
    pub ready: bool,
    pub applied: Option<Tag>,
}

/// The outcomes that modeled agents report.
pub const OUTCOMES: [ReportOutcome; 7] = [
    ReportOutcome::Observed,
    ReportOutcome::Progressing,
    ReportOutcome::Healthy,
    ReportOutcome::PreviousChanged,
    ReportOutcome::Withdrawn,
    ReportOutcome::Reverted,
    ReportOutcome::Drifted,
];

impl Shared<StoreContents> {
    pub fn from_value(mut committed: StoreContents) -> Self {
        normalize(&mut committed.state);
        Self::new(committed, |StoreContents { state, assignments, claims }, writer| {
            serde_json::to_writer(writer, &(state, assignments, claims))
        })
    }
}

impl Shared<Proposal> {
    pub fn from_value(mut proposal: Proposal) -> Self {
        normalize(&mut proposal.decision.state);
        Self::new(proposal, |proposal, writer| {
            let Proposal { decision, facts, phase_age, age, overtaken } = proposal;
            let decided = (&decision.state, &decision.commands, decision.has_more);
            serde_json::to_writer(writer, &(decided, facts, phase_age, age, overtaken))
        })
    }

    pub fn overtaken(&self) -> Self {
        Self::from_value(Proposal { overtaken: true, ..(**self).clone() })
    }

    fn shifted(&self, shift_timers: bool) -> Self {
        let mut proposal = (**self).clone();
        shift_state(&mut proposal.decision.state, shift_timers);
        proposal.age = (proposal.age + 1).min(LONG_AGO_UNITS);
        Self::from_value(proposal)
    }
}

/// Normalizes the fields that affect no decision.
fn normalize(state: &mut RolloutState) {
    state.header.decisions = 0;
    state.header.superseded_runs = 0;
    for run in &mut state.runs {
        if run.is_finished() {
            (run.gating.started_at, run.gating.ended_at) = (Timestamp::EPOCH, Timestamp::EPOCH);
        }
        run.started_at = NOW;
        run.failure.iter_mut().for_each(|failure| failure.at = NOW);
        run.acceptance.iter_mut().for_each(|acceptance| acceptance.at = NOW);
        run.finished_at = run.finished_at.map(|_| NOW);
    }
    update_members(&mut state.members, |record| {
        record.assigned_at = None;
    });
    let RolloutState { history, runs, .. } = state;
    let latest = history.runs.last().map(|run_record| run_record.number);

    let is_kept = |revision: &Revision| runs.iter().any(|run| run.revision == *revision);
    let accepted = |run_record: &RunHistoryEntry| {
        run_record.outcome == Some(RunOutcome::Succeeded) && is_kept(&run_record.revision)
    };
    history.runs.retain(|run_record| Some(run_record.number) == latest || accepted(run_record));
    for run_record in &mut history.runs {
        run_record.started_at = NOW;
        run_record.finished_at = run_record.finished_at.map(|_| NOW);
        run_record.reason.clear();
        run_record.authors = rollout_core::RunAuthors::default();
        run_record.facts = None;
    }
    let latest = history.runs.last().map(|run_record| run_record.revision.clone());
    history.payloads.retain(|name, _| latest.as_ref() == Some(name) || is_kept(name));
    let alerts = &mut state.header.alerts.0;
    alerts.retain(|raised| raised.until.is_none());
    for raised in alerts.iter_mut() {
        raised.text = None;
        raised.is_flapping = false;
        raised.since = NOW;
    }
    alerts.sort_by(|item, other| item.key.cmp(&other.key));
}

impl State {
    /// Advances time by one unit.
    pub fn advance_time(&mut self, shift_timers: bool, cache: &mut HashMap<u64, Shared<StoreContents>>) {
        let before = &self.committed;
        let after = cache.entry(before.digest).or_insert_with(|| {
            let mut committed = (**before).clone();
            shift_state(&mut committed.state, shift_timers);
            Shared::<StoreContents>::from_value(committed)
        });
        self.committed = after.clone();
        self.leader.judging_since = shift_back(self.leader.judging_since);
        self.leader.proposal = self.leader.proposal.as_ref().map(|item| item.shifted(shift_timers));
        self.deposed = self.deposed.as_ref().map(|item| item.shifted(shift_timers));
        self.phase_age = (self.phase_age + 1).min(LONG_AGO_UNITS);
        for member in &mut self.members {
            if let Some(LocalAssignment { deadline: Deadline::Running(left), .. }) = &mut member.agent.local {
                *left = left.saturating_sub(1);
            }
        }
    }

    /// Drops a member's assignments and reports that can no longer have an effect, and renumbers the rest.
    pub fn canonicalize(&mut self, member: usize, keep_stale: bool) {
        let member = &mut self.members[member];
        let (high_water_mark, stored) = (member.agent.high_water_mark, member.stored);
        let stored_fence = member.agent.local.as_ref().map_or(0, |local| local.assignment.fence);
        let is_stale = |assignment: &Assignment| {
            assignment.fence < high_water_mark
                || (assignment.fence == high_water_mark && stored_fence == high_water_mark)
        };
        member.assignments.retain(|assignment| keep_stale || !is_stale(assignment));
        let is_newer =
            |report: &Report| stored.is_none_or(|old| (report.fence, report.sequence) > (old.fence, old.sequence));
        member.sent.retain(is_newer);
        member.renumber();
    }
}

impl Member {
    fn renumber(&mut self) {
        let mut fences: Vec<&mut u8> = vec![&mut self.assigned, &mut self.agent.high_water_mark];
        fences.extend([&mut self.agent.applied_fence, &mut self.agent.healthy_fence, &mut self.agent.reverted_fence]);
        fences.extend(self.assignments.iter_mut().map(|assignment| &mut assignment.fence));
        fences.extend(self.agent.local.iter_mut().map(|local| &mut local.assignment.fence));
        let reports = self.sent.iter_mut().chain(self.stored.iter_mut());
        let mut sequences = Vec::new();
        for report in reports {
            fences.push(&mut report.fence);
            sequences.push(&mut report.sequence);
        }
        rank(fences);
        rank(sequences);
    }
}

/// Replaces numbers with their ranks. Zero stays zero.
fn rank(numbers: Vec<&mut u8>) {
    let distinct: BTreeSet<u8> = numbers.iter().map(|number| **number).chain([0]).collect();
    for number in numbers {
        *number = u8::try_from(distinct.range(..*number).count()).unwrap();
    }
}

/// Shifts a timestamp back by one time unit. The epoch means unset and is not shifted.
fn shift_back(at: Timestamp) -> Timestamp {
    if at == Timestamp::EPOCH { at } else { (at - UNIT).max(NOW - UNIT * i64::from(LONG_AGO_UNITS)) }
}

fn shift_state(state: &mut RolloutState, shift_timers: bool) {
    state.header.decided_at = shift_back(state.header.decided_at);
    if let Some(run) = state.runs.last_mut() {
        run.gating.started_at = shift_back(run.gating.started_at);
        run.gating.ended_at = shift_back(run.gating.ended_at);
        match &mut run.phase {
            RunPhase::Pausing(Clock::Running { ends_at }) | RunPhase::Soaking(Clock::Running { ends_at })
                if shift_timers =>
            {
                *ends_at = shift_back(*ends_at);
            }
            _ => {}
        }
    }
    update_members(&mut state.members, |record| update_timestamps(record, shift_back));
}

fn update_timestamps(record: &mut MemberRecord, change: fn(Timestamp) -> Timestamp) {
    match &mut record.phase {
        MemberPhase::Applying { since }
        | MemberPhase::Healthy { since }
        | MemberPhase::Unhealthy { since }
        | MemberPhase::RollingBack { since }
        | MemberPhase::RolledBack { since } => *since = change(*since),
        MemberPhase::Planned
        | MemberPhase::Observing
        | MemberPhase::Deferred
        | MemberPhase::Withdrawing
        | MemberPhase::Skipped => {}
    }
    if let Outage::Ended { at } = &mut record.outage {
        *at = change(*at);
    }
    record.ready_since = record.ready_since.map(change);
}

pub fn update_members(members: &mut MemberMap<MemberRecord>, change: impl Fn(&mut MemberRecord)) {
    let changed = |(name, record): (&MemberName, &MemberRecord)| {
        let mut record = record.clone();
        change(&mut record);
        (name.clone(), record)
    };
    *members = members.iter().map(changed).collect();
}
