//! A state of the whole system, kept canonical: two that behave alike are equal.
//!
//! - The present is always the same instant. When time goes on everything else moves back, and what lies further back
//!   than the longest duration stays there.
//! - Fences of a member are numbered afresh, as only their assignment counts, and so are its reports.
//! - The number of decisions, when runs began, those that are over but the accepted one, and what people are alerted of
//!   decide nothing; nor, without alerts that are heard, when a member was told.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use crds::{Intent, ReportOutcome, RolloutAssignment, RunOutcome};
use rollout_core::{
    Claims, Clock, Decision, Map, MemberRecord, MemberStage, Millis, PastRun, Reachability, RolloutState, Silence,
    Stage,
};
use serde::Serialize;

use super::setup::{DEADLINE_UNITS, Faults, NOW, UNIT};

/// The image of a member's one container, by number.
pub type Tag = u8;

/// Steps of time after which nothing depends any more on how long ago something was: no duration is longer than a
/// deadline.
pub const LONG_AGO_UNITS: u8 = DEADLINE_UNITS + 1;

/// A large value that rarely changes, shared, and compared by its digest.
#[derive(Clone, Debug)]
pub struct Kept<T> {
    value: Arc<T>,
    digest: u64,
}

/// A writer that puts all that is written to it into the hash.
struct Hashing(DefaultHasher);

impl std::io::Write for Hashing {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.write(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl<T> Kept<T> {
    fn new(value: T, identify: impl FnOnce(&T, &mut Hashing) -> serde_json::Result<()>) -> Self {
        let mut hashing = Hashing(DefaultHasher::new());
        identify(&value, &mut hashing).unwrap();
        Self { value: Arc::new(value), digest: hashing.0.finish() }
    }
}

impl<T> std::ops::Deref for Kept<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> PartialEq for Kept<T> {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
    }
}

impl<T> Eq for Kept<T> {}

impl<T> Hash for Kept<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.digest.hash(hasher);
    }
}

/// The state of everything.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub committed: Kept<Committed>,
    pub leader: Leader,
    /// The decision that a former leader may still try to commit.
    pub deposed: Option<Kept<Proposal>>,
    pub members: Vec<Member>,
    /// The number of the rollout that people ask for now.
    pub asked: usize,
    pub left: Faults,
    /// Steps of time since run, step or stage last changed; at most [`LONG_AGO_UNITS`].
    pub stage_age: u8,
    /// The guarantee that was broken on the way here, and how.
    pub broken: Option<(super::Guarantee, String)>,
}

/// The content that the store has committed, but for fences and reports, which each member keeps.
#[derive(Clone, Debug)]
pub struct Committed {
    pub state: RolloutState,
    /// The committed assignments, with fence zero.
    pub assignments: BTreeMap<String, RolloutAssignment>,
    pub claims: Claims,
}

/// The present leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Leader {
    pub judging_since: Millis,
    /// The reachability of each member, as the leader knows it.
    pub heard: Vec<Reachability>,
    pub proposal: Option<Kept<Proposal>>,
}

/// A decision that is not committed.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub decision: Decision,
    /// The truth about each member when this was decided.
    pub facts: Vec<Facts>,
    pub stage_age: u8,
    /// Steps of time since it was decided; at most [`LONG_AGO_UNITS`].
    pub waited: u8,
    /// Another decision was committed since.
    pub overtaken: bool,
}

/// A member as it truly was when something was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Facts {
    /// True if the member has been healthy under its present assignment to apply.
    pub proven: bool,
    pub silent: bool,
}

/// A member, and what is on its way to and from it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub link_up: bool,
    /// Fence of the committed assignment; 0: there is none.
    pub assigned: u8,
    /// Assignments that may still arrive: committed at any time, or about to be.
    pub assignments: Vec<Assignment>,
    pub agent: Agent,
    /// Reports on their way.
    pub sent: Vec<Report>,
    pub stored: Option<Report>,
}

/// An assignment as an agent needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Assignment {
    pub fence: u8,
    pub intent: Intent,
    /// The image to apply.
    pub tag: Tag,
    /// The image to return to.
    pub back: Option<Tag>,
    /// The image that must run before the new one is applied.
    pub expected: Option<Tag>,
    /// True if the agent goes back by itself at its deadline.
    pub returns: bool,
    /// True if drift is reported, and not repaired.
    pub reports_drift: bool,
    /// True if the store has the assignment.
    pub committed: bool,
}

/// An agent and its workload.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Agent {
    /// The highest fence that it has seen.
    pub mark: u8,
    pub local: Option<Local>,
    pub runs: Tag,
    /// True if the workload is ready.
    pub ready: bool,
    /// The highest fence under which it has changed the workload.
    pub changed_under: u8,
    /// Fence of the assignment to apply under which it last said of a truly ready workload that it is; 0: none.
    pub proven: u8,
    /// True if the agent has ever run an image that never becomes ready.
    pub ran_bad: bool,
    /// Fence of the assignment to apply that it has given up; 0: none.
    pub gave_up: u8,
}

/// The local object: the last known state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Local {
    pub assignment: Assignment,
    /// The outcome that the status tells; none: nothing yet.
    pub said: Option<ReportOutcome>,
    /// The image that was applied under this assignment.
    pub applied: Option<Tag>,
    pub deadline: Deadline,
}

/// The agent's own deadline for an assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Deadline {
    /// The agent does nothing by itself.
    None,
    /// Steps of time that are left.
    Running(u8),
    Met,
    /// The agent goes back, or has gone back.
    Passed,
}

/// A report of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Report {
    pub fence: u8,
    pub sequence: u8,
    /// The number of the outcome in [`OUTCOMES`].
    pub outcome: u8,
    pub runs: Tag,
    pub ready: bool,
    pub applied: Option<Tag>,
}

/// Outcomes of the modelled agents, by number.
pub const OUTCOMES: [ReportOutcome; 7] = [
    ReportOutcome::Observed,
    ReportOutcome::Progressing,
    ReportOutcome::Healthy,
    ReportOutcome::PreviousChanged,
    ReportOutcome::Withdrawn,
    ReportOutcome::Reverted,
    ReportOutcome::Drifted,
];

impl Kept<Committed> {
    pub fn of(mut committed: Committed) -> Self {
        settle(&mut committed.state);
        Self::new(committed, |Committed { state, assignments, claims }, hashing| {
            serde_json::to_writer(hashing, &(state, assignments, claims))
        })
    }
}

impl Kept<Proposal> {
    pub fn of(mut proposal: Proposal) -> Self {
        settle(&mut proposal.decision.state);
        Self::new(proposal, |proposal, hashing| {
            let Proposal { decision, facts, stage_age, waited, overtaken } = proposal;
            let decided = (&decision.state, &decision.commands, decision.more);
            serde_json::to_writer(hashing, &(decided, facts, stage_age, waited, overtaken))
        })
    }

    pub fn overtaken(&self) -> Self {
        Self::of(Proposal { overtaken: true, ..(**self).clone() })
    }

    fn shifted(&self, moves_clocks: bool) -> Self {
        let mut proposal = (**self).clone();
        shift_state(&mut proposal.decision.state, moves_clocks);
        proposal.waited = (proposal.waited + 1).min(LONG_AGO_UNITS);
        Self::of(proposal)
    }
}

/// Sets what decides nothing to the same values in every state.
fn settle(state: &mut RolloutState) {
    state.header.decisions = 0;
    for campaign in state.latest.iter_mut().chain(&mut state.catch_up) {
        campaign.run.started_at = NOW;
        campaign.run.finished_at = campaign.run.finished_at.map(|_| NOW);
    }
    for_each(&mut state.members, |record| record.told_at = 0);
    let RolloutState { history, header, .. } = state;
    let latest = history.runs.last().map(|past| past.number);
    let accepted = |past: &PastRun| {
        past.outcome == Some(RunOutcome::Succeeded) && Some(&past.revision) == header.accepted_revision.as_ref()
    };
    history.runs.retain(|past| Some(past.number) == latest || accepted(past));
    for past in &mut history.runs {
        past.started_at = NOW;
        past.finished_at = past.finished_at.map(|_| NOW);
        past.reason.clear();
    }
    let latest = history.runs.last().map(|past| past.revision.clone());
    history.payloads.retain(|name, _| latest.as_ref() == Some(name) || header.accepted_revision.as_ref() == Some(name));
    let alerts = &mut state.header.alerts.0;
    alerts.retain(|raised| raised.until.is_none());
    for raised in alerts.iter_mut() {
        raised.since = NOW;
    }
    alerts.sort_by(|one, other| one.fact.cmp(&other.fact));
}

impl State {
    /// Time goes on by one step.
    pub fn pass(&mut self, moves_clocks: bool, later: &mut HashMap<u64, Kept<Committed>>) {
        let before = &self.committed;
        let after = later.entry(before.digest).or_insert_with(|| {
            let mut committed = (**before).clone();
            shift_state(&mut committed.state, moves_clocks);
            Kept::<Committed>::of(committed)
        });
        self.committed = after.clone();
        self.leader.judging_since = earlier(self.leader.judging_since);
        self.leader.proposal = self.leader.proposal.as_ref().map(|one| one.shifted(moves_clocks));
        self.deposed = self.deposed.as_ref().map(|one| one.shifted(moves_clocks));
        self.stage_age = (self.stage_age + 1).min(LONG_AGO_UNITS);
        for member in &mut self.members {
            if let Some(Local { deadline: Deadline::Running(left), .. }) = &mut member.agent.local {
                *left = left.saturating_sub(1);
            }
        }
    }

    /// Numbers fences and reports of a member afresh, and forgets assignments and reports that can do nothing any more.
    pub fn tidy(&mut self, member: usize, keeps_orders: bool) {
        let member = &mut self.members[member];
        let (mark, stored) = (member.agent.mark, member.stored);
        let written = member.agent.local.as_ref().map_or(0, |local| local.assignment.fence);
        let seen = |assignment: &Assignment| assignment.fence < mark || (assignment.fence == mark && written == mark);
        member.assignments.retain(|assignment| keeps_orders || !seen(assignment));
        let news =
            |report: &Report| stored.is_none_or(|old| (report.fence, report.sequence) > (old.fence, old.sequence));
        member.sent.retain(news);
        member.renumber();
    }
}

impl Member {
    fn renumber(&mut self) {
        let mut fences: Vec<&mut u8> = vec![&mut self.assigned, &mut self.agent.mark];
        fences.extend([&mut self.agent.changed_under, &mut self.agent.proven, &mut self.agent.gave_up]);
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

/// Replaces numbers by their ranks; 0 stays.
fn rank(numbers: Vec<&mut u8>) {
    let assignment: BTreeSet<u8> = numbers.iter().map(|number| **number).chain([0]).collect();
    for number in numbers {
        *number = u8::try_from(assignment.range(..*number).count()).unwrap();
    }
}

/// A time after a step of time has passed. Zero is no time.
fn earlier(at: Millis) -> Millis {
    if at == 0 { 0 } else { (at - UNIT).max(NOW - i64::from(LONG_AGO_UNITS) * UNIT) }
}

fn shift_state(state: &mut RolloutState, moves_clocks: bool) {
    state.header.decided_at = earlier(state.header.decided_at);
    if let Some(run) = state.latest.as_mut().map(|latest| &mut latest.run) {
        run.gating.began_at = earlier(run.gating.began_at);
        run.gating.ended_at = earlier(run.gating.ended_at);
        match &mut run.stage {
            Stage::Pausing(Clock::Running { ends_at }) | Stage::Soaking(Clock::Running { ends_at }) if moves_clocks => {
                *ends_at = earlier(*ends_at);
            }
            _ => {}
        }
    }
    for_each(&mut state.members, |record| {
        match &mut record.stage {
            MemberStage::Applying { since }
            | MemberStage::Healthy { since }
            | MemberStage::Unhealthy { since }
            | MemberStage::Returning { since }
            | MemberStage::Returned { since } => *since = earlier(*since),
            MemberStage::Planned
            | MemberStage::Observing
            | MemberStage::Owed
            | MemberStage::Withdrawing
            | MemberStage::Skipped => {}
        }
        if let Silence::Ended { at } = &mut record.silence {
            *at = earlier(*at);
        }
        record.ready_since = record.ready_since.map(earlier);
    });
}

fn for_each(members: &mut Map<MemberRecord>, change: impl Fn(&mut MemberRecord)) {
    let changed = |(name, record): (&String, &MemberRecord)| {
        let mut record = record.clone();
        change(&mut record);
        (name.clone(), record)
    };
    *members = members.iter().map(changed).collect();
}
