//! The [`Draft`] is a decision under construction. Every phase modifies it, and it holds the next state, the commands
//! so far, and the remaining capacity of the store transaction.
//!
//! The draft also caches a [`Tally`] (the members grouped and counted by progress) for each [`Campaign`] (the latest
//! run or the catch-up). In an incremental decision, it starts from the previous decision's [`Carryover`] and
//! reexamines only the members that may have changed.

use std::collections::BTreeSet;
use std::mem::Discriminant;

use crate::common::format::{MAX_MESSAGE_CHARS, truncate_middle};
use crate::model::campaign::CampaignKind;
use crate::model::decision::{Command, Event, EventKind};
use crate::progress::rollback::RollbackProgress;
use crate::progress::tally::Tally;
use crate::status::view::CachedTallies;
use crate::{Campaign, Inputs, Map, MemberRecord, RolloutState, Run, RunPhase};

/// A decision under construction.
pub(super) struct Draft<'a> {
    /// The next state.
    pub state: RolloutState,
    /// The inputs of the decision. Their time is not earlier than that of the previous decision.
    pub inputs: &'a Inputs,
    /// Whether another decision must follow immediately, usually because more changes are needed than fit in one
    /// transaction. If so, the member records may be incomplete, and no phase may draw conclusions from them.
    pub has_more: bool,
    /// Whether the run changed its stage or was rolled back after its success, so that all members must be examined.
    pub needs_replan: bool,
    /// The commands, in order.
    pub commands: Vec<Command>,
    /// The members whose records this decision may have changed. Transaction capacity is reserved for each of them.
    pub changed_members: BTreeSet<String>,

    tallies: TallyCaches,
    /// In an incremental decision, the members to reexamine because their inputs may have changed. `None` in a full
    /// decision, which examines all members.
    pub dirty_members: Option<BTreeSet<String>>,
    /// The members that the next decision must reexamine, because their changes did not fit in this one.
    pub members_to_recheck: BTreeSet<String>,
    /// In an incremental decision, the members whose reports have not been processed yet, as positions in the latest
    /// run's plan.
    pub unprocessed_report_positions: BTreeSet<usize>,
    /// The members of the latest run whose assignments must still be reissued with a new policy.
    pub outdated_policy_members: BTreeSet<String>,
    /// The `(number, phase)` of the latest run at the start of the decision.
    initial_phase: Option<(i64, Discriminant<RunPhase>)>,
}

/// The cached tallies and unfinished work that a decision passes to the next one, so that the next one can be
/// incremental. It is kept only in memory.
#[derive(Clone, Debug)]
pub(super) struct Carryover {
    /// The cached member tallies.
    pub tallies: CachedTallies,
    /// The members that the next decision must reexamine: those whose changes did not fit, and those that the commit
    /// changes.
    pub members_to_recheck: BTreeSet<String>,
    /// The members whose reports have not been processed yet, as positions in the latest run's plan.
    pub unprocessed_report_positions: BTreeSet<usize>,
    /// The members of the latest run whose assignments must still be reissued with a new policy.
    pub outdated_policy_members: BTreeSet<String>,
}

/// The member tallies, kept in sync with the member records.
#[derive(Default)]
struct TallyCaches {
    latest: MemberCache<Tally>,
    catch_up: MemberCache<Tally>,
    rollback_progress: MemberCache<RollbackProgress>,
}

/// A value computed from all members, and the members whose records have changed since.
struct MemberCache<T> {
    value: Option<T>,
    stale_members: BTreeSet<String>,
}

impl<T> Default for MemberCache<T> {
    fn default() -> Self {
        Self { value: None, stale_members: BTreeSet::new() }
    }
}

impl<'a> Draft<'a> {
    pub fn new(state: &RolloutState, inputs: &'a Inputs) -> Self {
        Self {
            state: state.clone(),
            inputs,
            has_more: false,
            needs_replan: false,
            commands: Vec::new(),
            changed_members: BTreeSet::new(),

            tallies: TallyCaches::default(),
            dirty_members: None,
            members_to_recheck: BTreeSet::new(),
            unprocessed_report_positions: BTreeSet::new(),
            outdated_policy_members: BTreeSet::new(),
            initial_phase: run_phase(state),
        }
    }

    /// Creates an incremental draft from the previous decision's carryover.
    ///
    /// It reexamines only the `changed_members`, the members that the carryover lists, and those whose deadline has
    /// passed.
    pub fn incremental(
        state: &RolloutState,
        inputs: &'a Inputs,
        carryover: Carryover,
        changed_members: BTreeSet<String>,
    ) -> Self {
        let Carryover { tallies, mut members_to_recheck, mut unprocessed_report_positions, outdated_policy_members } =
            carryover;
        let now = inputs.now;
        members_to_recheck.extend(changed_members);
        members_to_recheck.extend(tallies.latest.iter().flat_map(|tally| tally.groups.due_until(now)).cloned());
        members_to_recheck.extend(
            tallies
                .rollback_progress
                .iter()
                .flat_map(|rollback_progress| rollback_progress.groups.due_until(now))
                .cloned(),
        );
        unprocessed_report_positions
            .extend(members_to_recheck.iter().filter_map(|name| tallies.latest.as_ref()?.groups.position(name)));
        let mut draft = Self { unprocessed_report_positions, outdated_policy_members, ..Self::new(state, inputs) };
        draft.restore_tallies(tallies);
        for name in &members_to_recheck {
            draft.tallies.mark_stale(name);
        }
        draft.dirty_members = Some(members_to_recheck);
        draft
    }

    /// Returns whether the latest run changed phase in this decision.
    pub fn has_phase_changed(&self) -> bool {
        run_phase(&self.state) != self.initial_phase
    }

    /// Returns whether the latest run finished in this decision.
    pub fn has_run_just_ended(&self) -> bool {
        self.has_phase_changed() && self.state.run().is_some_and(Run::is_finished)
    }

    /// Returns the records of the members whose inputs may have changed. In a full decision, these are all records.
    pub fn dirty_records(&self) -> impl Iterator<Item = (&String, &MemberRecord)> {
        let all_records = self.dirty_members.is_none().then(|| self.state.members.iter());
        let dirty_records =
            self.dirty_members.iter().flatten().filter_map(|name| self.state.members.get_key_value(name));
        all_records.into_iter().flatten().chain(dirty_records)
    }

    /// Reserves transaction capacity to change a member. If there is none, sets `has_more` and returns `false`.
    pub fn reserve_member(&mut self, member: &str) -> bool {
        let fits = self.changed_members.contains(member)
            || (self.changed_members.len() < self.inputs.batch_size && self.changed_members.insert(member.to_owned()));
        self.has_more |= !fits;
        fits
    }

    /// Like [`Self::reserve_member`], but also carries the member over to the next decision if there is no capacity.
    pub fn reserve_or_postpone(&mut self, member: &str) -> bool {
        self.reserve_member(member) || {
            self.members_to_recheck.insert(member.to_owned());
            false
        }
    }

    pub fn push_command(&mut self, command: Command) {
        self.commands.push(command);
    }

    pub fn emit_event(&mut self, kind: EventKind, reason: &'static str, message: &str) {
        let event = Event { kind, reason, message: truncate_middle(message, MAX_MESSAGE_CHARS) };
        self.commands.push(Command::EmitEvent { event });
    }

    /// Returns the run of a campaign.
    pub fn run(&self, kind: CampaignKind) -> Option<&Run> {
        self.state.campaign(kind).map(|campaign| &campaign.run)
    }

    /// Returns the run of a campaign mutably.
    pub fn run_mut(&mut self, kind: CampaignKind) -> Option<&mut Run> {
        self.state.campaign_mut(kind).map(|campaign| &mut campaign.run)
    }

    /// Returns the latest run if it is progressing through its steps.
    pub fn active_run(&self) -> Option<&Run> {
        self.run(CampaignKind::Latest).filter(|run| run.is_progressing())
    }

    /// Returns the latest run mutably if it is progressing through its steps.
    pub fn active_run_mut(&mut self) -> Option<&mut Run> {
        self.run_mut(CampaignKind::Latest).filter(|run| run.is_progressing())
    }

    /// Returns a campaign mutably, together with the member records.
    pub fn campaign_mut(&mut self, kind: CampaignKind) -> Option<(&mut Campaign, &Map<MemberRecord>)> {
        let campaign = match kind {
            CampaignKind::Latest => &mut self.state.latest,
            CampaignKind::CatchUp => &mut self.state.catch_up,
        };
        Some((campaign.as_mut()?, &self.state.members))
    }

    /// Discards the tallies, after a change to the stages or gates that member categories depend on.
    pub fn clear_tallies(&mut self) {
        self.tallies = TallyCaches::default();
    }

    /// Applies `change` to a member's record. First creates the record if necessary, and makes it refer to the
    /// campaign's run (see [`MemberRecord::enter_run`]).
    pub fn update_record(&mut self, kind: CampaignKind, member: &str, change: impl FnOnce(&mut MemberRecord)) {
        let (header, run) = (&self.state.header, self.run(kind));
        let number = run.map_or(header.runs_started, |run| run.number);
        // An unhealthy member may fail its catch-up, and must not lose the accepted revision because of that.
        let is_healthy =
            || self.inputs.report(member).is_some_and(|(_, report)| report.outcome == crds::ReportOutcome::Healthy);
        let success =
            run.and_then(|run| self.state.success_confirmed_by(run).filter(|_| run.is_restoring() || is_healthy()));
        let settled_run = success.map_or(header.settled_run, |success| success.previous_settled_run);
        let mut record = self.state.members.get(member).cloned().unwrap_or_else(|| MemberRecord::new(number));
        record.enter_run(number, settled_run);
        change(&mut record);
        self.set_record(member, record);
    }

    /// Returns a member's record mutably, without changing the run that it refers to.
    pub fn record_mut(&mut self, member: &str) -> Option<&mut MemberRecord> {
        self.tallies.mark_stale(member);
        self.state.members.get_mut(member)
    }

    /// Replaces a member's record.
    pub fn set_record(&mut self, member: &str, record: MemberRecord) {
        self.tallies.mark_stale(member);
        self.state.members.insert(member.to_owned(), record);
    }

    /// Removes a member's record.
    pub fn remove_record(&mut self, member: &str) {
        self.tallies.mark_stale(member);
        self.state.members.remove(member);
    }

    /// Returns the up-to-date tally of a campaign's started waves.
    pub fn tally(&mut self, kind: CampaignKind) -> Option<&Tally> {
        let campaign = self.state.campaign(kind)?;
        let cache = match kind {
            CampaignKind::Latest => &mut self.tallies.latest,
            CampaignKind::CatchUp => &mut self.tallies.catch_up,
        };
        Some(cache.tally(campaign, &self.state, self.inputs))
    }

    /// Returns the up-to-date rollback progress of the updated members.
    pub fn rollback_progress(&mut self) -> &RollbackProgress {
        self.tallies.rollback_progress.rollback_progress(&self.state, self.inputs)
    }

    /// Refreshes the tallies and moves them out of the draft, to compute the waiting reason or to pass them to the next
    /// decision.
    pub fn take_tallies(&mut self) -> CachedTallies {
        self.tally(CampaignKind::Latest);
        self.tally(CampaignKind::CatchUp);
        let TallyCaches { latest, catch_up, rollback_progress } = &mut self.tallies;
        let rollback_progress = rollback_progress.value.take().filter(|_| rollback_progress.stale_members.is_empty());
        CachedTallies { latest: latest.value.take(), catch_up: catch_up.value.take(), rollback_progress }
    }

    /// Moves tallies into the draft. This is the inverse of [`Self::take_tallies`].
    pub fn restore_tallies(&mut self, tallies: CachedTallies) {
        let CachedTallies { latest, catch_up, rollback_progress } = tallies;
        let TallyCaches { latest: latest_cache, catch_up: catch_up_cache, rollback_progress: rollback_cache } =
            &mut self.tallies;
        (latest_cache.value, catch_up_cache.value, rollback_cache.value) = (latest, catch_up, rollback_progress);
        rollback_cache.stale_members.clear();
    }
}

/// Returns the number and phase of the latest run, ignoring the phase's timer.
fn run_phase(state: &RolloutState) -> Option<(i64, Discriminant<RunPhase>)> {
    state.run().map(|run| (run.number, std::mem::discriminant(&run.phase)))
}

impl TallyCaches {
    /// Marks a member as stale in all tallies.
    fn mark_stale(&mut self, member: &str) {
        self.latest.mark_stale(member);
        self.catch_up.mark_stale(member);
        self.rollback_progress.mark_stale(member);
    }
}

impl<T> MemberCache<T> {
    fn mark_stale(&mut self, member: &str) {
        if self.value.is_some() {
            self.stale_members.insert(member.to_owned());
        }
    }
}

impl MemberCache<Tally> {
    fn tally(&mut self, campaign: &Campaign, state: &RolloutState, inputs: &Inputs) -> &Tally {
        let stale_members = std::mem::take(&mut self.stale_members);
        let mut value = self.value.take().filter(|tally| tally.is_valid_for(campaign, inputs));
        if let Some(tally) = &mut value {
            for name in stale_members {
                tally.refresh_member(&name, &campaign.run, &state.members, inputs);
            }
        }
        self.value.insert(value.unwrap_or_else(|| Tally::of(campaign, &state.members, inputs)))
    }
}

impl MemberCache<RollbackProgress> {
    fn rollback_progress(&mut self, state: &RolloutState, inputs: &Inputs) -> &RollbackProgress {
        let stale_members = std::mem::take(&mut self.stale_members);
        let mut value = self.value.take().filter(|rollback_progress| rollback_progress.is_valid_for(state));
        if let Some(rollback_progress) = &mut value {
            let all_indexed = stale_members.iter().all(|name| rollback_progress.refresh_member(name, state, inputs));
            value = value.filter(|_| all_indexed);
        }
        self.value.insert(value.unwrap_or_else(|| RollbackProgress::of(state, inputs)))
    }
}
