//! The Raft node: processes a batch of inputs, drives `raft`, and returns the resulting outputs.
//!
//! In this module, "fence" means the leader-term fence ([`TermFence`]). A replica is "under repair" while it recovers
//! log entries that it lost.

mod candidacy;
mod fsync_queue;
mod liveness;
pub(crate) mod membership;
pub(crate) mod pending_requests;
mod proposals;
mod reads;
mod ready;
pub(crate) mod repair;
mod snapshots;

use raft::eraftpb::{Entry, HardState, Message, MessageType};
use raft::{RawNode, SnapshotStatus, StateRole};

use crate::config::Config;
use crate::interface::{DiskState, Input, Outputs, ReplicaView};
use crate::log::MemoryLog;
use crate::membership::Membership;
use crate::message::SnapshotMessage;
use crate::node::candidacy::Candidacy;
use crate::node::fsync_queue::FsyncQueue;
use crate::node::liveness::Liveness;
use crate::node::membership::ChangeRequests;
use crate::node::proposals::Proposals;
use crate::node::reads::Reads;
use crate::node::repair::RepairProgress;
use crate::node::snapshots::SnapshotSchedule;
use crate::table::{SnapshotMeta, StateMachine, Table};
use crate::txn::TermFence;

/// Interval in ticks between checks for a replica that the newest snapshot excludes. Not every tick, because writing a
/// snapshot may keep failing.
const SNAPSHOT_RETRY_TICKS: u64 = 10;

/// A fatal node error. The node must stop participating. Everything it has acknowledged is still durable.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Error {
    /// The recovered snapshot, entries and commit index are inconsistent.
    #[error("inconsistent log: snapshot index {snapshot}, last index {last}, commit index {commit}")]
    InconsistentLog { snapshot: u64, last: u64, commit: u64 },
    /// Raft returned an error.
    #[error("raft failed")]
    Raft(#[from] raft::Error),
    /// A committed entry cannot be decoded. It is corrupt or was written by a newer version.
    #[error("failed to decode the committed entry at index {index}")]
    Entry { index: u64, source: crate::txn::Error },
    /// A committed membership change cannot be decoded. It is corrupt or was written by a newer version.
    #[error("failed to decode the committed membership change at index {index}")]
    Change { index: u64, source: crate::codec::Error },
    /// Raft tried to install a snapshot whose contents were not received.
    #[error("the contents of the snapshot at index {index} are missing")]
    MissingSnapshot { index: u64 },
}

/// One Raft replica.
pub struct Node<S> {
    pub(crate) raw: RawNode<MemoryLog>,
    /// The state machine.
    pub(crate) state: S,
    pub(crate) config: Config,
    pub(crate) membership: Membership,
    pub(crate) ticks: u64,
    pub(crate) liveness: Liveness,

    pub(crate) proposals: Proposals,
    pub(crate) change_requests: ChangeRequests,
    pub(crate) reads: Reads,

    pub(crate) fsync_queue: FsyncQueue,
    /// A snapshot from the leader, held until `raft` installs it within the same step.
    pub(crate) received_snapshot: Option<(SnapshotMeta, Table)>,
    pub(crate) snapshots: SnapshotSchedule,
    /// The compaction index to persist with the next batch.
    pub(crate) first_retained: Option<u64>,

    pub(crate) candidacy: Candidacy,
    pub(crate) repair: Option<RepairProgress>,
    view: ReplicaView,
}

impl<S: StateMachine> Node<S> {
    /// Creates a node from recovered data: the state as of `snapshot`, and the entries that follow it.
    ///
    /// A joining replica passes a default snapshot and no entries, and first receives a snapshot from the leader.
    pub fn new(
        config: Config,
        mut hard_state: HardState,
        snapshot: SnapshotMeta,
        entries: Vec<Entry>,
        state: S,
        logger: &slog::Logger,
    ) -> Result<Self, Error> {
        let index = snapshot.position.index;
        let is_joining = snapshot == SnapshotMeta::default() && entries.is_empty() && hard_state.commit == 0;
        let membership = snapshot.membership.clone();
        hard_state.commit = hard_state.commit.max(index);
        let log = MemoryLog::new(hard_state, snapshot, entries);
        let commit = log.hard_state().commit;
        let last = log.last();
        if commit > last || state.applied().index != index || (index == 0 && !is_joining) {
            return Err(Error::InconsistentLog { snapshot: index, last, commit });
        }
        let raw = RawNode::new(&config.to_raft(index), log, logger)?;
        let mut node = Self {
            raw,
            state,
            membership,
            ticks: 0,
            liveness: Liveness::default(),
            proposals: Proposals::default(),
            change_requests: ChangeRequests::default(),
            reads: Reads::new(config.raft_id, config.boot_id, config.injected_bug),
            fsync_queue: FsyncQueue::default(),
            received_snapshot: None,
            snapshots: SnapshotSchedule::new(config.snapshots),
            first_retained: None,
            candidacy: Candidacy::default(),
            repair: None,
            view: ReplicaView::default(),
            config,
        };
        node.override_election_timeout();
        Ok(node)
    }

    /// Processes a batch of inputs in order and returns all resulting work.
    pub fn step(&mut self, inputs: impl IntoIterator<Item = Input>) -> Result<Outputs, Error> {
        let mut out = Outputs::default();
        for input in inputs {
            self.handle_input(input, &mut out)?;
            self.override_election_timeout();
        }
        self.propose_queued(&mut out)?;
        if let Some(context) = self.reads.start_round() {
            self.raw.read_index(context);
        }
        self.process_all_ready(&mut out)?;
        self.complete_repair_if_caught_up(&mut out);
        self.report_candidacy(&mut out);
        self.withhold_data_from_stalled_followers(&mut out);
        out.reads = self.reads.take_ready(self.state.applied().index);
        let view = self.current_view();
        if view != self.view {
            self.view = view;
            out.view = Some(view);
        }
        Ok(out)
    }

    /// Returns the state machine.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// Returns this replica's view of the leader and term.
    pub fn view(&self) -> ReplicaView {
        self.view
    }

    /// Returns true if this replica is the leader.
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns the first and last index of the in-memory log.
    pub fn log_range(&self) -> (u64, u64) {
        (self.raw.store().first(), self.raw.store().last())
    }

    fn handle_input(&mut self, input: Input, out: &mut Outputs) -> Result<(), Error> {
        match input {
            Input::Tick => self.tick(out),
            Input::Message(message) => self.handle_message(message.0),
            Input::Propose { id, txn } => self.proposals.add(id, &txn),
            Input::ChangeMembership { id, change } => self.change_membership(id, &change, out)?,
            Input::Read { id } => self.reads.add(id),
            Input::Persisted { number } => self.on_persisted(number, out),
            Input::Unreachable { peer } => self.raw.report_unreachable(peer),
            Input::Snapshot { message, table } => self.handle_snapshot(*message, *table),
            Input::SnapshotSent { peer, delivered } => {
                let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
                self.raw.report_snapshot(peer, status);
            }
            Input::SnapshotTaken(meta) => self.on_snapshot_taken(meta),
            Input::SnapshotFailed => self.snapshots.finish(),
            // A replica under repair must not start an election. Raft itself ignores the request if an election is not
            // possible.
            Input::StartElection if self.repair.is_some() => {}
            Input::StartElection => drop(self.raw.campaign()),
            Input::TransferLeadership => self.transfer_leadership(),
            Input::SetEligible(eligible) => self.candidacy.is_ineligible = !eligible,
            Input::SetDiskState(disk) => self.candidacy.disk = disk,
        }
        Ok(())
    }

    fn tick(&mut self, out: &mut Outputs) {
        self.ticks += 1;
        self.proposals.tick(&mut out.proposals);
        self.change_requests.tick(&mut out.membership_responses);
        if self.ticks.is_multiple_of(SNAPSHOT_RETRY_TICKS) && self.snapshot_excludes_replica() {
            self.request_snapshot(out);
        }
        out.expired_reads.extend(self.reads.tick());
        // Raft reads the entries after its applied index when it starts an election, so it must not tick while a
        // snapshot that has replaced them is being installed.
        if self.repair.is_some() {
            // Raft is not ticked during a repair: a follower's ticks only trigger elections.
            self.request_repair(out);
        } else if !self.fsync_queue.is_installing_snapshot() {
            self.avoid_leadership_if_declining();
            self.raw.tick();
        }
    }

    /// Handles a peer message. Drops messages that no correct replica sends and that would make raft panic.
    fn handle_message(&mut self, mut message: Message) {
        if !self.accept_during_repair(&mut message) || self.handle_repair_request(&mut message) {
            return;
        }
        let last = self.last_index();
        let from = message.from;
        let rejected = message.to != self.config.raft_id
            || !self.accepts_message(from, message.get_msg_type())
            || match message.get_msg_type() {
                MessageType::MsgHeartbeat => message.commit > last,
                MessageType::MsgAppendResponse => !message.reject && message.index > last,
                MessageType::MsgTimeoutNow => self.fsync_queue.is_installing_snapshot() || self.candidacy.declines(),
                _ => false,
            };
        let must_start_election = !rejected && self.must_start_election_despite_declining(&message);
        if !rejected && message.get_msg_type() == MessageType::MsgHeartbeatResponse {
            self.candidacy.record_heartbeat_response(&message);
        }
        if !rejected && self.raw.step(message).is_ok() && self.membership.contains(from) {
            self.liveness.record_message(from, self.ticks);
        }
        if must_start_election {
            let _ = self.raw.campaign();
        }
    }

    fn handle_snapshot(&mut self, message: SnapshotMessage, table: Table) {
        let meta = message.meta().clone();
        let admitted =
            self.accepts_message(message.0.from, MessageType::MsgSnapshot) && message.0.to == self.config.raft_id;
        if !admitted || self.fsync_queue.is_installing_snapshot() || self.raw.step(message.0).is_err() {
            return;
        }
        let accepted = self.raw.snap().is_some_and(|snapshot| snapshot.get_metadata().index == meta.position.index);
        if accepted {
            self.received_snapshot = Some((meta, table));
        }
    }

    fn on_snapshot_taken(&mut self, meta: SnapshotMeta) {
        self.snapshots.finish();
        let log = self.raw.mut_store();
        let older = log.newest_snapshot().clone();
        if meta.position.index <= older.position.index {
            return;
        }
        // Compact only up to the previous snapshot, in case the newest one turns out to be unreadable.
        log.compact(&older);
        log.set_newest_snapshot(meta);
        self.first_retained = Some(older.position.index + 1);
    }

    fn current_view(&self) -> ReplicaView {
        let raft = &self.raw.raft;
        // A sole voter leads even when it is ineligible.
        let may_lead = !self.candidacy.is_ineligible || self.membership.voters.len() == 1;
        let caught_up = may_lead && self.is_leader() && self.state.applied().term == raft.term;
        ReplicaView {
            leader: (raft.leader_id != raft::INVALID_ID).then_some(raft.leader_id),
            term: raft.term,
            fence: caught_up.then_some(TermFence(raft.term)),
            stalled: self.candidacy.disk == DiskState::Stalled && !self.is_leader(),
        }
    }
}
