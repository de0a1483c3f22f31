//! The replica: takes a batch of inputs, lets `raft` work, and says what has to happen outside.

use raft::eraftpb::{Entry, HardState, Message, MessageType};
use raft::{RawNode, SnapshotStatus, StateRole};

use crate::config::Config;
use crate::contacts::Contacts;
use crate::flushes::Flushes;
use crate::interface::{Input, Outputs, ReplicaView};
use crate::log::MemoryLog;
use crate::membership::Membership;
use crate::membership::change::ChangeRequests;
use crate::message::SnapshotMessage;
use crate::proposals::Proposals;
use crate::reads::Reads;
use crate::repair::RepairProgress;
use crate::snapshots::SnapshotSchedule;
use crate::table::{AppliedState, SnapshotMeta, Table};
use crate::txn::TermFence;

/// Ticks between two looks for a member that no snapshot knows: not each tick, as writing one may keep failing.
const SNAPSHOT_RETRY_TICKS: u64 = 10;

/// The reason why a node can't start or go on. It must not take part any more; nothing was promised that isn't kept.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum Error {
    /// The recovered snapshot, entries and commit index don't fit together.
    #[error("unfit log: snapshot at {snapshot}, entries up to {last}, commit index {commit}")]
    UnfitLog { snapshot: u64, last: u64, commit: u64 },
    /// Raft refused to go on.
    #[error("raft failed")]
    Raft(#[from] raft::Error),
    /// A committed entry can't be read: damage, or an entry of a later version.
    #[error("failed to read the committed entry at index {index}")]
    Entry { index: u64, source: crate::txn::Error },
    /// A committed change of the membership can't be read: damage, or a change of a later version.
    #[error("failed to read the committed membership change at index {index}")]
    Change { index: u64, source: crate::codec::Error },
    /// Raft wants to install a snapshot whose contents weren't received.
    #[error("the contents of the snapshot at index {index} are missing")]
    MissingSnapshot { index: u64 },
}

/// One replica.
pub struct Node<S> {
    pub(crate) raw: RawNode<MemoryLog>,
    /// The applied state.
    pub(crate) state: S,
    pub(crate) config: Config,
    pub(crate) membership: Membership,
    pub(crate) ticks: u64,
    pub(crate) contacts: Contacts,

    pub(crate) proposals: Proposals,
    pub(crate) change_requests: ChangeRequests,
    pub(crate) reads: Reads,

    pub(crate) flushes: Flushes,
    /// The contents of a leader's snapshot, until `raft` has them installed within the same step.
    pub(crate) received: Option<(SnapshotMeta, Table)>,
    pub(crate) snapshots: SnapshotSchedule,
    /// Index below which the log is given up with the next batch.
    pub(crate) first_kept: Option<u64>,

    /// False: this replica hands leadership over, has no fence, and campaigns only for what no other one holds.
    stands: bool,
    pub(crate) repair: Option<RepairProgress>,
    view: ReplicaView,
}

impl<S: AppliedState> Node<S> {
    /// Starts a replica from the contents of its disk: the state as of `snapshot`, and the entries that follow it. A
    /// replica that joins starts from nothing at all: a default snapshot and no entries; it gets a leader's snapshot
    /// first.
    pub fn new(
        config: Config,
        mut hard_state: HardState,
        snapshot: SnapshotMeta,
        entries: Vec<Entry>,
        state: S,
        logger: &slog::Logger,
    ) -> Result<Self, Error> {
        let index = snapshot.position.index;
        let joins = snapshot == SnapshotMeta::default() && entries.is_empty() && hard_state.commit == 0;
        let membership = snapshot.membership.clone();
        hard_state.commit = hard_state.commit.max(index);
        let log = MemoryLog::new(hard_state, snapshot, entries);
        let (commit, last) = (log.hard_state().commit, log.last());
        if commit > last || state.applied().index != index || (index == 0 && !joins) {
            return Err(Error::UnfitLog { snapshot: index, last, commit });
        }
        let raw = RawNode::new(&config.to_raft(index), log, logger)?;
        let mut node = Self {
            raw,
            state,
            membership,
            ticks: 0,
            contacts: Contacts::default(),
            proposals: Proposals::default(),
            change_requests: ChangeRequests::default(),
            reads: Reads::new(config.id, config.boot, config.deviation),
            flushes: Flushes::default(),
            received: None,
            snapshots: SnapshotSchedule::new(config.snapshots),
            first_kept: None,
            stands: true,
            repair: None,
            view: ReplicaView::default(),
            config,
        };
        node.fix_election_timeout();
        Ok(node)
    }

    /// Takes a batch of inputs in order and does all work that follows from them.
    pub fn step(&mut self, inputs: impl IntoIterator<Item = Input>) -> Result<Outputs, Error> {
        let mut out = Outputs::default();
        for input in inputs {
            self.take(input, &mut out)?;
            self.fix_election_timeout();
        }
        self.propose(&mut out)?;
        if let Some(context) = self.reads.start_round() {
            self.raw.read_index(context);
        }
        self.work(&mut out)?;
        self.settle_repair(&mut out);
        out.reads = self.reads.ready(self.state.applied().index);
        let view = self.current_view();
        if view != self.view {
            self.view = view;
            out.view = Some(view);
        }
        Ok(out)
    }

    /// The applied state.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// The leader and its term, seen from this replica.
    pub fn view(&self) -> ReplicaView {
        self.view
    }

    /// True while this replica leads.
    pub fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// First and last index of the entries held in memory.
    pub fn log_span(&self) -> (u64, u64) {
        (self.raw.store().first(), self.raw.store().last())
    }

    fn take(&mut self, input: Input, out: &mut Outputs) -> Result<(), Error> {
        match input {
            Input::Tick => self.tick(out),
            Input::Message(message) => self.receive(message.0),
            Input::Propose { id, txn } => self.proposals.add(id, &txn),
            Input::ChangeMembership { id, change } => self.change_membership(id, &change, out)?,
            Input::Read { id } => self.reads.add(id),
            Input::Persisted { number } => self.persisted(number, out),
            Input::Unreachable { peer } => self.raw.report_unreachable(peer),
            Input::Snapshot { message, table } => self.receive_snapshot(*message, *table),
            Input::SnapshotSent { peer, delivered } => {
                let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
                self.raw.report_snapshot(peer, status);
            }
            Input::SnapshotTaken(meta) => self.snapshot_taken(meta),
            Input::SnapshotFailed => self.snapshots.end(),
            // Raft ignores it where it can't be.
            Input::Campaign if self.repair.is_some() => {}
            Input::Campaign => drop(self.raw.campaign()),
            Input::HandOver => self.hand_over(),
            Input::Stand(stands) => self.stands = stands,
        }
        Ok(())
    }

    fn tick(&mut self, out: &mut Outputs) {
        self.ticks += 1;
        self.proposals.tick(&mut out.proposals);
        self.change_requests.tick(&mut out.membership_answers);
        if self.ticks.is_multiple_of(SNAPSHOT_RETRY_TICKS) && self.member_lacks_snapshot() {
            self.order_snapshot(out);
        }
        out.lost_reads.extend(self.reads.tick());
        // Raft reads the entries after its applied index when it campaigns, and a snapshot that is being installed
        // has already replaced them.
        if self.repair.is_some() {
            // A follower's ticks only lead to elections.
            self.ask_for_repair(out);
        } else if !self.flushes.is_installing() {
            if !self.stands {
                self.stand_back();
            }
            self.raw.tick();
        }
    }

    /// Keeps a replica that may not lead from leading: a leader hands over, and a follower's time without a leader
    /// never reaches an election. That time isn't set back to zero, as a replica that heard a leader lately refuses its
    /// vote.
    fn stand_back(&mut self) {
        if self.leads() {
            return self.hand_over();
        }
        let raft = &mut self.raw.raft;
        raft.election_elapsed = raft.election_elapsed.min(raft.election_timeout());
    }

    /// Takes a message of another replica. Raft panics on a few claims that no honest replica makes; they are refused
    /// here.
    fn receive(&mut self, mut message: Message) {
        if !self.admit_in_repair(&mut message) || self.forget_acknowledged(&mut message) {
            return;
        }
        let last = self.last_index();
        let from = message.from;
        let refused = message.to != self.config.id
            || !self.listens_to(from, message.get_msg_type())
            || match message.get_msg_type() {
                MessageType::MsgHeartbeat => message.commit > last,
                MessageType::MsgAppendResponse => !message.reject && message.index > last,
                MessageType::MsgTimeoutNow => self.flushes.is_installing() || !self.stands,
                _ => false,
            };
        let is_missed = !refused && self.holds_what_is_missed(&message);
        if !refused && self.raw.step(message).is_ok() && self.membership.contains(from) {
            self.contacts.hear(from, self.ticks);
        }
        if is_missed {
            let _ = self.raw.campaign();
        }
    }

    /// True when this replica may not stand, and a candidate can't win as its log lacks what this one holds. This one
    /// then leads without a fence until another has it: otherwise nobody would ever lead.
    fn holds_what_is_missed(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        let knows_leader = raft.leader_id != raft::INVALID_ID && raft.election_elapsed < raft.election_timeout();
        !self.stands
            && !knows_leader
            && message.get_msg_type() == MessageType::MsgRequestPreVote
            && !raft.raft_log.is_up_to_date(message.index, message.log_term)
    }

    fn receive_snapshot(&mut self, message: SnapshotMessage, table: Table) {
        let meta = message.meta().clone();
        let admitted = self.listens_to(message.0.from, MessageType::MsgSnapshot) && message.0.to == self.config.id;
        if !admitted || self.flushes.is_installing() || self.raw.step(message.0).is_err() {
            return;
        }
        let wanted = self.raw.snap().is_some_and(|snapshot| snapshot.get_metadata().index == meta.position.index);
        if wanted {
            self.received = Some((meta, table));
        }
    }

    fn snapshot_taken(&mut self, meta: SnapshotMeta) {
        self.snapshots.end();
        let log = self.raw.mut_store();
        let older = log.newest_snapshot().clone();
        if meta.position.index <= older.position.index {
            return;
        }
        // The log is kept back to the older of the two snapshots, in case the newer one can't be read one day.
        log.compact(&older);
        log.snapshot_taken(meta);
        self.first_kept = Some(older.position.index + 1);
    }

    /// Hands leadership to the voter whose log is most complete.
    pub(crate) fn hand_over(&mut self) {
        if let Some(successor) = self.successor().filter(|_| self.leads()) {
            self.raw.transfer_leader(successor);
        }
    }

    /// The other voter that is there and whose log is most complete.
    pub(crate) fn successor(&self) -> Option<u64> {
        let progress = self.raw.raft.prs();
        let mut best = None;
        for (id, peer) in progress.iter() {
            if *id != self.config.id && peer.recent_active && progress.conf().voters().contains(*id) {
                best = best.max(Some((peer.matched, *id)));
            }
        }
        best.map(|(_, id)| id)
    }

    /// Puts our own election timeout in place of the one that `raft` drew. Due after everything that may change the
    /// term or make raft draw anew, so that the next tick sees ours.
    pub(crate) fn fix_election_timeout(&mut self) {
        let drawn = self.config.election_timeout(self.raw.raft.term);
        // One that stands back never counts as far as this.
        let timeout = if self.stands { drawn } else { Config::longest_election_timeout() };
        self.raw.raft.set_randomized_election_timeout(timeout);
    }

    fn current_view(&self) -> ReplicaView {
        let raft = &self.raw.raft;
        // Alone it leads whatever is wrong with it.
        let may_lead = self.stands || self.membership.voters.len() == 1;
        let caught_up = may_lead && self.leads() && self.state.applied().term == raft.term;
        ReplicaView {
            leader: (raft.leader_id != raft::INVALID_ID).then_some(raft.leader_id),
            term: raft.term,
            fence: caught_up.then_some(TermFence(raft.term)),
        }
    }
}
