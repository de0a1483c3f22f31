//! A decision in the making: the next state, the commands so far, and how many members may still change.

use std::collections::BTreeSet;
use std::mem::Discriminant;

use crate::campaign::Which;
use crate::decision::{Command, Event, EventKind, MAX_MEMBERS_PER_DECISION};
use crate::picture::Findings;
use crate::returns::Returns;
use crate::tally::Tally;
use crate::words::{MAX_MESSAGE_CHARS, bounded};
use crate::{Campaign, Inputs, MemberRecord, RolloutState, Run, Stage, Target};

/// Operations that a member takes: its record, and its assignment or, when it is forgotten, assignment and report.
const MEMBER_OPERATIONS: usize = 3;
/// Operations of a transaction that are left to members and claims: 90 of the 100 that it bears, conditions included;
/// the others are the header, its condition, the plan, the record of the decision, the list of past runs and four
/// payloads.
const MAX_OPERATIONS: usize = MEMBER_OPERATIONS * MAX_MEMBERS_PER_DECISION;
/// Operations that a claim takes: itself and its condition.
const CLAIM_OPERATIONS: usize = 2;

/// A decision in the making.
pub(super) struct Draft<'a> {
    /// The state that the decision leads to.
    pub state: RolloutState,
    /// The inputs of the decision, with a time that is not before the decision before.
    pub inputs: &'a Inputs,
    /// True if there was more to change than one decision may. Nothing may then be concluded from the members' state.
    pub more: bool,
    /// The effects, in their order.
    pub commands: Vec<Command>,
    /// Members whose records may differ from those before.
    pub changed: BTreeSet<String>,
    claims: usize,
    tallies: Tallies,
    /// Members that have news; none: everybody may have.
    pub news: Option<BTreeSet<String>>,
    /// Members whose news this decision had no room for.
    pub left: BTreeSet<String>,
    /// Places in the latest plan of members whose reports are to be settled yet, where only some have news.
    pub unsettled: BTreeSet<usize>,
    /// Members of the latest run whose assignments are to be written anew yet, with another standing.
    pub outdated: BTreeSet<String>,
    /// The latest run and its stage before.
    began_in: Option<(i64, Discriminant<Stage>)>,
}

/// The findings and the news that a decision leaves to the next one.
#[derive(Clone, Debug)]
pub(super) struct Leftover {
    /// The findings about the places of the members.
    pub findings: Findings,
    /// Members whose news the decision had no room for.
    pub news: BTreeSet<String>,
    /// Places in the latest plan of members whose reports are to be settled yet.
    pub unsettled: BTreeSet<usize>,
    /// Members of the latest run whose assignments are to be written anew yet, with another standing.
    pub outdated: BTreeSet<String>,
}

/// The places of members, kept up with their records.
#[derive(Default)]
struct Tallies {
    latest: MemberCache<Tally>,
    catch_up: MemberCache<Tally>,
    returns: MemberCache<Returns>,
}

/// Something that was found out about all members, and those whose records changed since.
struct MemberCache<T> {
    found: Option<T>,
    stale: BTreeSet<String>,
}

impl<T> Default for MemberCache<T> {
    fn default() -> Self {
        Self { found: None, stale: BTreeSet::new() }
    }
}

impl<'a> Draft<'a> {
    pub fn new(state: &RolloutState, inputs: &'a Inputs) -> Self {
        Self {
            state: state.clone(),
            inputs,
            more: false,
            commands: Vec::new(),
            changed: BTreeSet::new(),
            claims: 0,
            tallies: Tallies::default(),
            news: None,
            left: BTreeSet::new(),
            unsettled: BTreeSet::new(),
            outdated: BTreeSet::new(),
            began_in: place_of_run(state),
        }
    }

    /// A decision that goes on from what the one before has found out, since only these members have news, and those
    /// whose time ran out.
    pub fn after(state: &RolloutState, inputs: &'a Inputs, leftover: Leftover, reported: BTreeSet<String>) -> Self {
        let Leftover { findings, mut news, mut unsettled, outdated } = leftover;
        let now = inputs.now;
        news.extend(reported);
        news.extend(findings.latest.iter().flat_map(|tally| tally.roster.due_until(now)).cloned());
        news.extend(findings.returns.iter().flat_map(|returns| returns.roster.due_until(now)).cloned());
        unsettled.extend(news.iter().filter_map(|name| findings.latest.as_ref()?.roster.position(name)));
        let mut draft = Self { unsettled, outdated, ..Self::new(state, inputs) };
        draft.keep_findings(findings);
        for name in &news {
            draft.tallies.note(name);
        }
        draft.news = Some(news);
        draft
    }

    /// True if the latest run has come to another stage in this decision.
    pub fn has_turned(&self) -> bool {
        place_of_run(&self.state) != self.began_in
    }

    /// True if the latest run has come to its end in this decision.
    pub fn has_ended(&self) -> bool {
        self.has_turned() && self.state.run().is_some_and(Run::is_over)
    }

    /// The records of members that may have news.
    pub fn concerned(&self) -> impl Iterator<Item = (&String, &MemberRecord)> {
        let all = self.news.is_none().then(|| self.state.members.iter());
        let some = self.news.iter().flatten().filter_map(|name| self.state.members.get_key_value(name));
        all.into_iter().flatten().chain(some)
    }

    /// True if this member may still change in this decision; notes that there is more if it may not.
    pub fn may_change(&mut self, member: &str) -> bool {
        self.changed.contains(member) || (self.bears(1, 0) && self.changed.insert(member.to_owned()))
    }

    /// True if this member may still change in this decision; if not, its news is left to the next one.
    pub fn may_settle(&mut self, member: &str) -> bool {
        self.may_change(member) || {
            self.left.insert(member.to_owned());
            false
        }
    }

    /// True if the transaction bears so many members and claims more; notes that there is more if it doesn't.
    pub fn bears(&mut self, members: usize, claims: usize) -> bool {
        let operations = MEMBER_OPERATIONS * (self.changed.len() + members) + CLAIM_OPERATIONS * (self.claims + claims);
        let bears = operations <= MAX_OPERATIONS;
        self.more |= !bears;
        bears
    }

    pub fn command(&mut self, command: Command) {
        self.commands.push(command);
    }

    /// Takes or releases a claim, if the transaction bears it; notes that there is more if it doesn't.
    pub fn command_claim(&mut self, command: Command) {
        if self.bears(0, 1) {
            self.claims += 1;
            self.commands.push(command);
        }
    }

    /// True if this claim is released already: several reasons may ask for it, and no key may be written twice.
    pub fn releases(&self, member: &str, target: &Target) -> bool {
        let is = |command: &Command| matches!(command, Command::Release { member: of, target: on } if of == member && on == target);
        self.commands.iter().any(is)
    }

    pub fn announce(&mut self, kind: EventKind, reason: &'static str, message: &str) {
        let event = Event { kind, reason, message: bounded(message, MAX_MESSAGE_CHARS) };
        self.commands.push(Command::Announce { event });
    }

    /// The run of a campaign.
    pub fn run(&self, which: Which) -> Option<&Run> {
        self.state.campaign(which).map(|campaign| &campaign.run)
    }

    /// The run of a campaign, to be changed.
    pub fn run_mut(&mut self, which: Which) -> Option<&mut Run> {
        self.state.campaign_mut(which).map(|campaign| &mut campaign.run)
    }

    /// The latest run, while it is on its way through the steps.
    pub fn active_run(&self) -> Option<&Run> {
        self.run(Which::Latest).filter(|run| run.goes_forward())
    }

    /// The latest run, to be changed while it is on its way through the steps.
    pub fn active_run_mut(&mut self) -> Option<&mut Run> {
        self.run_mut(Which::Latest).filter(|run| run.goes_forward())
    }

    /// Changes a member's record, which is brought into the run of a campaign first.
    pub fn change_record(&mut self, which: Which, member: &str, change: impl FnOnce(&mut MemberRecord)) {
        let (latest, settled) = (self.state.header.runs_started, self.state.header.settled_run);
        let number = self.run(which).map_or(latest, |run| run.number);
        let mut record = self.state.members.get(member).cloned().unwrap_or_else(|| MemberRecord::new(number));
        record.enter_run(number, settled);
        change(&mut record);
        self.set_record(member, record);
    }

    /// A member's record as it is, whichever run it speaks of, to be changed.
    pub fn known_record(&mut self, member: &str) -> Option<&mut MemberRecord> {
        self.tallies.note(member);
        self.state.members.get_mut(member)
    }

    /// Puts a record in the place of the one before.
    pub fn set_record(&mut self, member: &str, record: MemberRecord) {
        self.tallies.note(member);
        self.state.members.insert(member.to_owned(), record);
    }

    /// Removes a member's record.
    pub fn remove_record(&mut self, member: &str) {
        self.tallies.note(member);
        self.state.members.remove(member);
    }

    /// The tally of a campaign: the places of its members whose waves have begun.
    pub fn tally(&mut self, which: Which) -> Option<&Tally> {
        let campaign = self.state.campaign(which)?;
        let kept = match which {
            Which::Latest => &mut self.tallies.latest,
            Which::CatchUp => &mut self.tallies.catch_up,
        };
        Some(kept.tally(campaign, &self.state, self.inputs))
    }

    /// The places of the touched members on their way back.
    pub fn returns(&mut self) -> &Returns {
        self.tallies.returns.returns(&self.state, self.inputs)
    }

    /// Lends what was found out about the members, brought up to date, to who tells people.
    pub fn take_findings(&mut self) -> Findings {
        self.tally(Which::Latest);
        self.tally(Which::CatchUp);
        let Tallies { latest, catch_up, returns } = &mut self.tallies;
        let returns = returns.found.take().filter(|_| returns.stale.is_empty());
        Findings { latest: latest.found.take(), catch_up: catch_up.found.take(), returns }
    }

    /// Takes the findings back, and what was found out meanwhile.
    pub fn keep_findings(&mut self, findings: Findings) {
        let Findings { latest, catch_up, returns } = findings;
        let Tallies { latest: one, catch_up: other, returns: back } = &mut self.tallies;
        (one.found, other.found, back.found) = (latest, catch_up, returns);
        back.stale.clear();
    }
}

/// The latest run and its stage, whatever clock that has.
fn place_of_run(state: &RolloutState) -> Option<(i64, Discriminant<Stage>)> {
    state.run().map(|run| (run.number, std::mem::discriminant(&run.stage)))
}

impl Tallies {
    /// Notes that a member's record changes.
    fn note(&mut self, member: &str) {
        for stale in [&mut self.latest.stale, &mut self.catch_up.stale, &mut self.returns.stale] {
            stale.insert(member.to_owned());
        }
    }
}

impl MemberCache<Tally> {
    fn tally(&mut self, campaign: &Campaign, state: &RolloutState, inputs: &Inputs) -> &Tally {
        let stale = std::mem::take(&mut self.stale);
        let mut found = self.found.take().filter(|tally| tally.is_of(campaign, inputs));
        if let Some(tally) = &mut found {
            for name in stale {
                tally.look_again(&name, &campaign.run, &state.members, inputs);
            }
        }
        self.found.insert(found.unwrap_or_else(|| Tally::of(campaign, &state.members, inputs)))
    }
}

impl MemberCache<Returns> {
    fn returns(&mut self, state: &RolloutState, inputs: &Inputs) -> &Returns {
        let stale = std::mem::take(&mut self.stale);
        let mut found = self.found.take().filter(|returns| returns.is_of(state));
        if let Some(returns) = &mut found {
            let known = stale.iter().all(|name| returns.look_again(name, state, inputs));
            found = found.filter(|_| known);
        }
        self.found.insert(found.unwrap_or_else(|| Returns::of(state, inputs)))
    }
}
