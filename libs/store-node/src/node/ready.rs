//! Processes raft's `Ready`: sends or holds messages, emits WAL batches, and applies committed entries.

use raft::Ready;
use raft::eraftpb::{Entry, HardState, Message, MessageType};

use crate::interface::{Outputs, SnapshotRequest};
use crate::log::{Batch, to_raft_snapshot};
use crate::membership::change::MembershipChange;
use crate::node::fsync_queue::HeldMessages;
use crate::node::{Error, Node};
use crate::table::{Command, Position, SnapshotMeta, StateMachine};
use crate::txn::Txn;

impl<S: StateMachine> Node<S> {
    /// Processes every pending `Ready`.
    pub(crate) fn process_all_ready(&mut self, out: &mut Outputs) -> Result<(), Error> {
        while self.raw.has_ready() {
            let ready = self.raw.ready();
            self.process_ready(ready, out)?;
            self.override_election_timeout();
        }
        Ok(())
    }

    fn process_ready(&mut self, mut ready: Ready, out: &mut Outputs) -> Result<(), Error> {
        let number = ready.number();
        // Reads that a quorum confirmed.
        for read in ready.take_read_states() {
            self.reads.confirm(&read.request_ctx, read.index);
        }

        // A leader's messages are sent immediately. A follower's responses acknowledge state and wait for the fsync.
        let mut immediate = self.set_read_index_term(ready.take_messages());
        let mut held = self.set_read_index_term(ready.take_persisted_messages());
        let changes_term_or_vote =
            ready.hs().is_some_and(|new| term_or_vote_differs(self.raw.store().hard_state(), new));
        // A leader may send before its own fsync, but not before its term is durable. A sole voter becomes leader as
        // soon as it starts an election, and after a crash it would lead the same term again with different entries.
        if changes_term_or_vote || self.fsync_queue.has_pending_term_or_vote() {
            immediate.append(&mut held);
            held = std::mem::take(&mut immediate);
        }
        emit_messages(immediate, out);

        // Append to the in-memory log that raft reads, then emit a batch for the WAL.
        let entries = ready.take_entries();
        let has_batch = ready.hs().is_some() || !entries.is_empty() || !ready.snapshot().is_empty();
        if let Some(hard_state) = ready.hs() {
            let hard_state = hard_state.clone();
            self.raw.mut_store().set_hard_state(hard_state);
        }
        let snapshot = self.install_snapshot(&ready, out)?;
        self.raw.mut_store().append(&entries);
        if has_batch {
            let hard_state = self.raw.store().hard_state().clone();
            // After a removal, there may be no peer left to relearn the commit index from.
            let must_sync = ready.must_sync() || ready.committed_entries().iter().any(crate::is_membership_change);
            let first_kept = self.first_retained.take();
            out.batches.push(Batch { number, snapshot, entries, hard_state, first_retained: first_kept, must_sync });
        }

        // Raft continues asynchronously. `on_persisted` reports the fsync, and `apply_entries` reports the applied
        // index.
        let committed = ready.take_committed_entries();
        self.raw.advance_append_async(ready);
        let held = HeldMessages { number, messages: held, has_batch, changes_term_or_vote };
        if self.fsync_queue.can_send_now(&held) {
            self.raw.on_persist_ready(number);
            emit_messages(held.messages, out);
        } else {
            emit_messages(self.fsync_queue.hold(held), out);
        }
        self.apply_entries(committed, out)
    }

    /// Replaces the state and log with the leader's snapshot, if the `Ready` contains one.
    fn install_snapshot(&mut self, ready: &Ready, out: &mut Outputs) -> Result<Option<SnapshotMeta>, Error> {
        if ready.snapshot().is_empty() {
            return Ok(None);
        }
        let index = ready.snapshot().get_metadata().index;
        // Raft's snapshot has the same metadata, without the replica names.
        let matches_ready = |meta: &SnapshotMeta| to_raft_snapshot(meta) == *ready.snapshot();
        let Some((meta, table)) = self.received_snapshot.take().filter(|(received, _)| matches_ready(received)) else {
            return Err(Error::MissingSnapshot { index });
        };
        self.membership = meta.membership.clone();
        out.membership = Some(self.membership.clone());
        out.restored_revision = Some(table.revision());
        out.changes.clear();
        self.state.install(table);
        self.raw.mut_store().install(meta.clone());
        self.fsync_queue.track_snapshot(ready.number(), index);
        self.snapshots.reset();
        Ok(Some(meta))
    }

    /// Sends the messages that waited for batches up to `number`, which are now durable.
    pub(crate) fn on_persisted(&mut self, number: u64, out: &mut Outputs) {
        let Some(released) = self.fsync_queue.release_persisted(number) else { return };
        emit_messages(released.messages, out);
        self.raw.on_persist_ready(released.number);
        if let Some(index) = released.installed_snapshot {
            self.raw.advance_apply_to(index);
        }
    }

    /// Sets the current term on read index requests, which raft forwards without one.
    ///
    /// With a term, a stale leader learns that it is deposed, and a newer leader ignores the round, which is then
    /// retried. The term is that of the `Ready`, because a later term may not be durable yet when a held message is
    /// sent.
    fn set_read_index_term(&self, mut messages: Vec<Message>) -> Vec<Message> {
        for message in &mut messages {
            if message.get_msg_type() == MessageType::MsgReadIndex {
                message.term = self.raw.raft.term;
            }
        }
        messages
    }

    fn apply_entries(&mut self, entries: Vec<Entry>, out: &mut Outputs) -> Result<(), Error> {
        let Some(last) = entries.last().map(|entry| entry.index) else { return Ok(()) };
        self.snapshots.record_applied(&entries);
        let mut commands = Vec::with_capacity(entries.len());
        for entry in entries {
            let position = Position { term: entry.term, index: entry.index };
            let decode_error = |source| Error::Change { index: position.index, source };
            match MembershipChange::from_entry(&entry).map_err(decode_error)? {
                None => commands.push(decode_command(position, entry)?),
                // Raft must learn of the membership change before it learns that the entry is applied.
                Some(change) => {
                    self.apply_commands(&std::mem::take(&mut commands), out);
                    self.apply_change(position, &change, out)?;
                }
            }
        }
        self.apply_commands(&commands, out);
        self.raw.advance_apply_to(last);
        if self.snapshots.is_due(self.is_follower_catching_up()) || self.snapshot_excludes_replica() {
            self.request_snapshot(out);
        }
        Ok(())
    }

    /// Returns true on a leader if the next snapshot would compact entries from which a follower can still catch up.
    fn is_follower_catching_up(&self) -> bool {
        let log = self.raw.store();
        self.raw.raft.state == raft::StateRole::Leader
            && self.raw.raft.prs().iter().any(|(_, follower)| {
                follower.matched < log.newest_snapshot().position.index
                    && (follower.pending_snapshot != 0 || follower.next_idx >= log.first())
            })
    }

    fn apply_commands(&mut self, commands: &[Command], out: &mut Outputs) {
        if commands.is_empty() {
            return;
        }
        let applied = self.state.apply(commands);
        for (command, applied) in commands.iter().zip(applied) {
            self.proposals.on_applied(command.position, applied.outcome, &mut out.proposals);
            self.change_requests.on_applied(command.position, None, &mut out.membership_responses);
            out.changes.extend(applied.changes);
        }
    }

    /// Requests a local snapshot, unless one is already being written.
    pub(crate) fn request_snapshot(&mut self, out: &mut Outputs) {
        out.snapshot_due |= self.snapshots.try_start();
    }
}

fn emit_messages(messages: Vec<Message>, out: &mut Outputs) {
    for message in messages {
        if message.get_msg_type() == MessageType::MsgSnapshot {
            let index = message.get_snapshot().get_metadata().index;
            out.snapshots.push(SnapshotRequest { to: message.to, term: message.term, index });
        } else {
            out.messages.push(message);
        }
    }
}

fn term_or_vote_differs(old: &HardState, new: &HardState) -> bool {
    old.term != new.term || old.vote != new.vote
}

fn decode_command(position: Position, entry: Entry) -> Result<Command, Error> {
    if entry.data.is_empty() {
        return Ok(Command { position, txn: None });
    }
    let txn = Txn::decode(entry.data).map_err(|source| Error::Entry { index: position.index, source })?;
    Ok(Command { position, txn: Some(txn) })
}
