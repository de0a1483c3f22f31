//! Repair of a replica that lost part of its log.
//!
//! A replica that lost entries it may have acknowledged must not help elect a leader that lacks them. Until it has
//! reapplied everything it may have acknowledged, it neither votes nor starts elections, and it asks the leader to
//! reset its match index so that the entries are sent again.
//!
//! Repair requires the replica's last vote and the position where its log ended. If either is unknown, the replica must
//! be replaced.

use raft::eraftpb::{Message, MessageType};
use raft::{ProgressState, StateRole};

use crate::interface::Outputs;
use crate::node::Node;
use crate::table::{Position, StateMachine};

/// Interval between repair requests to the leader: half an election period, which leaves time for a response.
const REQUEST_INTERVAL_TICKS: u32 = 5;

/// The log range that a replica must recover before it votes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The last position of the log before the loss, or any later position.
    pub last: Position,
}

/// The state of a repair in progress.
#[derive(Debug)]
pub(crate) struct RepairProgress {
    last: Position,
    /// The term in which the leader sent an append that connects to this log. No more requests are needed in that term.
    resumed_in_term: u64,
    ticks: u32,
}

impl<S: StateMachine> Node<S> {
    /// Makes the replica catch up before it votes. Call this before the first step. [`Outputs::repaired`] reports
    /// completion.
    #[must_use]
    pub fn with_repair(mut self, repair: Repair) -> Self {
        self.repair = Some(RepairProgress { last: repair.last, resumed_in_term: 0, ticks: 0 });
        self
    }

    /// Returns true while this replica is under repair and does not vote.
    pub fn is_repairing(&self) -> bool {
        self.repair.is_some()
    }

    /// Returns true if the message is accepted during a repair, and adjusts messages that refer to lost entries.
    pub(crate) fn accept_during_repair(&mut self, message: &mut Message) -> bool {
        let Some(progress) = &mut self.repair else { return true };
        let last = self.raw.raft.raft_log.last_index();
        match message.get_msg_type() {
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote | MessageType::MsgTimeoutNow => return false,
            // The leader's commit index relies on acknowledgments from before the loss. All entries accepted since then
            // came from this leader: the preserved term excludes earlier leaders, and a later one would have raised it.
            // So the log matches the leader's up to its last index.
            MessageType::MsgHeartbeat => message.commit = message.commit.min(last),
            MessageType::MsgAppend if message.index <= last => progress.resumed_in_term = message.term,
            // The leader relies on lost entries again, because an acknowledgment from before the loss arrived late.
            MessageType::MsgAppend => progress.resumed_in_term = 0,
            _ => {}
        }
        true
    }

    /// Asks the leader to resume replication from the current end of this log. The request depends only on the term,
    /// which is durable by then.
    pub(crate) fn request_repair(&mut self, out: &mut Outputs) {
        let leader = self.raw.raft.leader_id;
        let term = self.raw.raft.term;
        let must_wait = self.fsync_queue.has_pending_term_or_vote()
            || self.fsync_queue.is_installing_snapshot()
            || leader == raft::INVALID_ID;
        let Some(progress) = self.repair.as_mut().filter(|progress| !must_wait && progress.resumed_in_term != term)
        else {
            return;
        };
        progress.ticks += 1;
        if !progress.ticks.is_multiple_of(REQUEST_INTERVAL_TICKS) {
            return;
        }
        let last = self.raw.raft.raft_log.last_index();
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgAppendResponse);
        message.from = self.config.raft_id;
        message.to = leader;
        message.term = term;
        message.reject = true;
        message.index = last;
        message.reject_hint = last;
        message.log_term = self.raw.raft.raft_log.term(last).unwrap_or(0);
        // Raft ignores its own snapshot request below the match index. This store uses the field to mean "reset my
        // match index".
        message.request_snapshot = progress.last.index.max(1);
        out.messages.push(message);
    }

    /// Resets a follower's match index on the leader if the message is a repair request. Returns true if the message
    /// was consumed.
    pub(crate) fn handle_repair_request(&mut self, message: &mut Message) -> bool {
        let is_repair_request =
            message.get_msg_type() == MessageType::MsgAppendResponse && message.request_snapshot != 0;
        let raft = &mut self.raw.raft;
        if !is_repair_request || raft.state != StateRole::Leader || raft.term != message.term {
            message.request_snapshot = 0;
            return false;
        }
        let end = raft.raft_log.last_index() + 1;
        let Some(peer) = raft.mut_prs().get_mut(message.from) else { return true };
        // Committed entries stay committed. This only stops the leader from counting the lost copies.
        peer.matched = 0;
        peer.recent_active = true;
        if peer.state != ProgressState::Snapshot {
            peer.become_probe();
            peer.next_idx = (message.reject_hint + 1).min(end);
            self.raw.raft.send_append(message.from);
        }
        true
    }

    /// Completes the repair once no acknowledged entry can be missing.
    ///
    /// An applied entry of a later term also proves this, because its leader had every entry committed before that term
    /// (leader completeness).
    pub(crate) fn complete_repair_if_caught_up(&mut self, out: &mut Outputs) {
        let applied = self.state.applied();
        let is_recovered = |last: Position| applied.index >= last.index || applied.term > last.term;
        if !self.fsync_queue.is_installing_snapshot()
            && self.repair.take_if(|progress| is_recovered(progress.last)).is_some()
        {
            out.repaired = true;
        }
    }
}
