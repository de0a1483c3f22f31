//! The [`Draft`] is a decision under construction: the next state, the commands so far, and the remaining capacity of
//! the store transaction. It keeps the [`Tally`] in sync with the member records.

use std::collections::{BTreeMap, BTreeSet};

use crds::Reason;

use crate::common::format::{MAX_MESSAGE_CHARS, truncate_middle};
use crate::common::{MemberName, RunId};
use crate::model::{Command, Event, EventKind, Inputs, MemberRecord, RolloutState, Run};
use crate::progress::tally::{Group, Tally};
use crate::progress::view::{RolloutView, RunView};

/// The maximum number of failed pods in the record of a decision. A bad revision fails alike on most members.
const MAX_EVIDENCE: usize = 5;

/// A decision under construction.
pub(super) struct Draft<'a> {
    /// The next state. After changing anything but a member record that a member's target or category depends on, call
    /// [`Self::discard_tally`].
    pub state: RolloutState,
    /// The inputs of the decision. Their time is not earlier than that of the previous decision.
    pub inputs: &'a Inputs,
    /// Whether more changes are needed than fit in one transaction. The member records may then be incomplete, and no
    /// phase may draw conclusions from them.
    pub has_more: bool,
    /// Whether the plan is out of date. No member is updated until the next decision has synced it.
    pub needs_replan: bool,
    /// The commands, in order.
    pub commands: Vec<Command>,
    /// The members whose records this decision may have changed. Transaction capacity is reserved for each of them.
    pub changed_members: BTreeSet<MemberName>,
    /// Whether the plan is known to be current, so that only the `unobserved` members are examined.
    pub is_incremental: bool,
    /// The members whose reports or reachability may not be in their records yet.
    pub unobserved: BTreeSet<MemberName>,
    /// The members that this decision has released, by the kind and the text of the Event that will name them.
    pub released: BTreeMap<(EventKind, String), Vec<MemberName>>,
    tally: Option<Tally>,
    /// The members whose records or inputs have changed since the tally examined them.
    stale_members: BTreeSet<MemberName>,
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
            is_incremental: false,
            unobserved: BTreeSet::new(),
            released: BTreeMap::new(),
            tally: None,
            stale_members: BTreeSet::new(),
        }
    }

    /// Continues from the tally and the unobserved members of the previous decision, after which the `changed` members
    /// changed.
    pub fn resume(&mut self, tally: Tally, unobserved: BTreeSet<MemberName>, mut changed: BTreeSet<MemberName>) {
        changed.extend(tally.due_until(self.inputs.now).cloned());
        self.is_incremental = true;
        self.unobserved = unobserved;
        self.unobserved.extend(changed.iter().cloned());
        self.stale_members = changed;
        self.tally = Some(tally);
    }

    /// Returns whether the records and the plan are complete enough to move a run forward.
    pub fn is_current(&self) -> bool {
        !self.has_more && !self.needs_replan
    }

    /// Reserves transaction capacity to change a member. If there is none, sets `has_more` and returns `false`.
    pub fn reserve_member(&mut self, member: &MemberName) -> bool {
        if self.changed_members.len() >= self.inputs.batch_size && !self.changed_members.contains(member) {
            self.has_more = true;
            return false;
        }
        self.changed_members.insert(member.clone());
        true
    }

    pub fn push_command(&mut self, command: Command) {
        self.commands.push(command);
    }

    pub fn emit_event(&mut self, kind: EventKind, reason: impl Into<Reason>, message: &str) {
        let event = Event {
            kind,
            reason: reason.into(),
            message: truncate_middle(message, MAX_MESSAGE_CHARS),
            run: None,
            evidence: BTreeMap::new(),
        };
        self.commands.push(Command::EmitEvent { event });
    }

    /// Emits an Event about a run. If other runs are in progress, the message starts with the run's revision.
    pub fn emit_run_event(&mut self, id: RunId, kind: EventKind, reason: impl Into<Reason>, message: &str) {
        let run = self.state.find_run(id);
        let has_others = self.state.active_runs().any(|other| other.id != id);
        let prefix = match run {
            Some(run) if has_others => format!("{}: ", run.revision_name()),
            _ => String::new(),
        };
        let message = truncate_middle(&(prefix + message), MAX_MESSAGE_CHARS);
        let event =
            Event { kind, reason: reason.into(), message, run: run.map(|run| run.number), evidence: BTreeMap::new() };
        self.commands.push(Command::EmitEvent { event });
    }

    /// Adds a member's failed pod to the run's latest Event, before a rollback deletes the pod and replaces the report.
    pub fn keep_evidence(&mut self, id: RunId, name: &MemberName) {
        let Some((_, report)) = self.inputs.report(name) else { return };
        let Some(evidence) = report.cause.as_ref().and_then(|cause| cause.evidence.as_deref()) else { return };
        let number = self.state.find_run(id).map(|run| run.number);
        let latest_number = self.state.run().map(|run| run.number);
        // An Event that names no run is about the latest one.
        let is_about_run = |event: &Event| event.run.or(latest_number) == number;
        if self.events_mut().map(|event| event.evidence.len()).sum::<usize>() >= MAX_EVIDENCE {
            return;
        }
        // With `rollback.maxConcurrency`, a member's turn can come long after the rejection.
        if !self.events_mut().any(|event| is_about_run(event)) {
            let message = format!("Rolling back cluster {name}, which has a failed pod");
            self.emit_run_event(id, EventKind::Normal, Reason::MemberRollback, &message);
        }
        if let Some(event) = self.events_mut().rfind(|event| is_about_run(event)) {
            event.evidence.insert(name.to_string(), evidence.clone());
        }
    }

    fn events_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut Event> {
        self.commands.iter_mut().filter_map(|command| match command {
            Command::EmitEvent { event } => Some(event),
            _ => None,
        })
    }

    /// Returns the IDs of the runs in progress, oldest first.
    pub fn active_run_ids(&self) -> Vec<RunId> {
        self.state.active_runs().map(|run| run.id).collect()
    }

    /// Returns the IDs of the runs that can update members, oldest first.
    pub fn live_run_ids(&self) -> Vec<RunId> {
        self.state.live_runs().map(|run| run.id).collect()
    }

    /// Applies `change` to a copy of a run, and stores the result if it differs. `change` can read the state as it was.
    pub fn update_run<T>(&mut self, id: RunId, change: impl FnOnce(&mut Run, &RolloutState) -> T) -> Option<T> {
        let mut run = self.state.find_run(id)?.clone();
        let result = change(&mut run, &self.state);
        let stored = self.state.find_run_mut(id)?;
        if *stored != run {
            *stored = run;
            self.discard_tally();
        }
        Some(result)
    }

    /// Applies `change` to a member's record. First creates the record if necessary, and makes it refer to a run.
    pub fn update_record(&mut self, id: RunId, member: &MemberName, change: impl FnOnce(&mut MemberRecord)) {
        let mut record = self.state.members.get(member).cloned().unwrap_or_else(|| MemberRecord::new(id));
        record.enter_run(id);
        change(&mut record);
        self.set_record(member, record);
    }

    /// Returns a member's record mutably, without changing the run that it refers to.
    pub fn record_mut(&mut self, member: &MemberName) -> Option<&mut MemberRecord> {
        self.mark_stale(member);
        self.state.members.get_mut(member)
    }

    /// Replaces a member's record.
    pub fn set_record(&mut self, member: &MemberName, record: MemberRecord) {
        // If a member was updated in staging and relabeled for prod, it counts in staging while it has that update
        // (rule 55). Once it no longer does, the stages must be counted again.
        if let Some(before) = self.state.members.get(member).filter(|before| before.stage.is_some())
            && (before.run != record.run || record.phase.is_unassigned() || record.stage.is_none())
            && let Some(run) = self.state.find_run(before.run)
        {
            let stage = self.inputs.stage_of(run, member, Some(before));
            self.needs_replan |= stage != self.inputs.stage_of(run, member, Some(&record));
        }
        self.mark_stale(member);
        self.state.members.insert(member.clone(), record);
    }

    /// Removes a member's record.
    pub fn remove_record(&mut self, member: &MemberName) {
        self.mark_stale(member);
        self.state.members.remove(member);
    }

    fn mark_stale(&mut self, member: &MemberName) {
        if self.tally.is_some() {
            self.stale_members.insert(member.clone());
        }
    }

    /// Makes the next view examine all members again.
    pub fn discard_tally(&mut self) {
        self.tally = None;
        self.stale_members.clear();
    }

    /// Returns an up-to-date view of the rollout.
    pub fn view(&mut self) -> RolloutView<'_> {
        let tally = self.tally.get_or_insert_with(|| Tally::of(&self.state, self.inputs));
        for name in std::mem::take(&mut self.stale_members) {
            tally.refresh(&name, &self.state, self.inputs);
        }
        RolloutView { state: &self.state, inputs: self.inputs, tally, is_for_decision: true }
    }

    /// Returns an up-to-date view of one run.
    pub fn run_view(&mut self, id: RunId) -> Option<RunView<'_>> {
        let view = self.view();
        Some(view.of(view.state.find_run(id)?))
    }

    /// Returns the first members of a group. There is one more than fits in a transaction, so that `has_more` gets set.
    pub fn next_batch(&mut self, group: Group) -> Vec<MemberName> {
        let limit = self.inputs.batch_size + 1;
        self.view().tally.members(group).take(limit).cloned().collect()
    }

    /// Moves the up-to-date tally out of the draft.
    pub fn take_tally(&mut self) -> Option<Tally> {
        self.view();
        self.tally.take()
    }
}
