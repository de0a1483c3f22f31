//! Decides which replicas may lead, and moves leadership away from the others.
//!
//! A replica declines to lead if it is ineligible or cannot write. It says so in its heartbeat responses, in fields that
//! raft ignores there, so that the leader transfers leadership only to a replica that accepts it.

use std::collections::BTreeSet;

use raft::SnapshotStatus;
use raft::eraftpb::{Message, MessageType};

use crate::config::Config;
use crate::interface::{DiskState, Outputs};
use crate::node::Node;
use crate::table::StateMachine;

/// Ticks without a leader after which a replica that cannot write campaigns anyway, because reads need a leader. Three
/// maximum election timeouts, so that any replica that can write is elected first.
const LAST_RESORT_TICKS: u64 = 60;

/// Whether this replica and its followers can lead.
#[derive(Debug, Default)]
pub(crate) struct Candidacy {
    /// If true, this replica transfers leadership, publishes no leader-term fence, and starts an election only if it
    /// holds entries that the candidates lack.
    pub(crate) is_ineligible: bool,
    pub(crate) disk: DiskState,
    leaderless_ticks: u64,
    /// The followers whose last heartbeat response declined leadership.
    declining: BTreeSet<u64>,
    /// The followers whose last heartbeat response reported [`DiskState::Stalled`].
    stalled: BTreeSet<u64>,
}

impl Candidacy {
    /// Records what a follower reports about itself in a heartbeat response.
    pub(crate) fn record_heartbeat_response(&mut self, response: &Message) {
        for (followers, is_member) in
            [(&mut self.declining, response.reject), (&mut self.stalled, response.reject_hint != 0)]
        {
            if is_member {
                followers.insert(response.from);
            } else {
                followers.remove(&response.from);
            }
        }
    }

    /// Returns true if this replica gives up leadership, and refuses a transfer.
    pub(crate) fn declines(&self) -> bool {
        self.is_ineligible || self.disk != DiskState::Writable
    }

    /// Returns true if this replica's election timer must not expire.
    pub(crate) fn defers_election(&self) -> bool {
        self.is_ineligible || (self.disk != DiskState::Writable && self.leaderless_ticks < LAST_RESORT_TICKS)
    }
}

impl<S: StateMachine> Node<S> {
    /// Keeps a replica that declines from leading: a leader transfers leadership, and a follower's election timer is
    /// capped below its timeout. Call this before each tick.
    ///
    /// The timer is not reset to zero, because a replica that recently saw a leader denies its vote.
    pub(crate) fn avoid_leadership_if_declining(&mut self) {
        self.candidacy.leaderless_ticks = if self.knows_leader() { 0 } else { self.candidacy.leaderless_ticks + 1 };
        self.override_election_timeout();
        if self.is_leader() {
            if self.candidacy.declines() {
                self.transfer_leadership();
            }
        } else if self.candidacy.defers_election() {
            let raft = &mut self.raw.raft;
            raft.election_elapsed = raft.election_elapsed.min(raft.election_timeout());
        }
    }

    fn knows_leader(&self) -> bool {
        let raft = &self.raw.raft;
        raft.leader_id != raft::INVALID_ID && raft.election_elapsed < raft.election_timeout()
    }

    /// Returns true if this replica declines to lead but holds entries that a candidate lacks, so the candidate cannot
    /// win.
    ///
    /// This replica then leads until another one has caught up. Otherwise no leader could ever be elected.
    pub(crate) fn must_start_election_despite_declining(&self, message: &Message) -> bool {
        self.candidacy.declines()
            && !self.knows_leader()
            && message.get_msg_type() == MessageType::MsgRequestPreVote
            && !self.raw.raft.raft_log.is_up_to_date(message.index, message.log_term)
    }

    /// Transfers leadership to the most up-to-date voter that accepts it. Without one, this replica keeps leading.
    pub(crate) fn transfer_leadership(&mut self) {
        if self.is_leader()
            && let Some(target) = self.transfer_target()
        {
            self.raw.transfer_leader(target);
        }
    }

    /// Returns the most up-to-date reachable voter, other than this replica, that does not decline to lead.
    pub(crate) fn transfer_target(&self) -> Option<u64> {
        let progress = self.raw.raft.prs();
        let mut best = None;
        for (id, peer) in progress.iter() {
            let is_other_voter = *id != self.config.raft_id && progress.conf().voters().contains(*id);
            if is_other_voter && peer.recent_active && !self.candidacy.declining.contains(id) {
                best = best.max(Some((peer.matched, *id)));
            }
        }
        best.map(|(_, id)| id)
    }

    /// Replaces raft's random election timeout with the deterministic one. Must be called after anything that can
    /// change the term or make raft draw a new timeout, so that the next tick uses this value.
    pub(crate) fn override_election_timeout(&mut self) {
        let term_timeout = self.config.election_timeout(self.raw.raft.term);
        // A capped timer never reaches the maximum timeout.
        let timeout = if self.candidacy.defers_election() { Config::max_election_timeout() } else { term_timeout };
        self.raw.raft.set_randomized_election_timeout(timeout);
    }

    /// Adds this replica's state to its heartbeat responses.
    pub(crate) fn report_candidacy(&self, out: &mut Outputs) {
        for message in &mut out.messages {
            if message.get_msg_type() == MessageType::MsgHeartbeatResponse {
                message.reject = self.candidacy.declines() || self.is_repairing();
                message.reject_hint = u64::from(self.candidacy.disk == DiskState::Stalled);
            }
        }
    }

    /// Drops entries and snapshots for stalled followers. Raft would send them again after every heartbeat, and thus
    /// for every read.
    pub(crate) fn withhold_data_from_stalled_followers(&mut self, out: &mut Outputs) {
        let stalled = &self.candidacy.stalled;
        out.messages.retain(|message| !(stalled.contains(&message.to) && crate::message::has_entries(message)));
        for request in out.snapshots.extract_if(.., |request| stalled.contains(&request.to)) {
            self.raw.report_snapshot(request.to, SnapshotStatus::Failure);
        }
    }
}
