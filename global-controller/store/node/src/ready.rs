//! Working off what `raft` has ready: what may be sent at once, what waits for the disk, what is applied.

use raft::Ready;
use raft::eraftpb::{Entry, HardState, Message, MessageType};

use crate::flushes::HeldMessages;
use crate::interface::{Outputs, SnapshotOrder};
use crate::log::{Batch, to_raft_snapshot};
use crate::membership::change::MembershipChange;
use crate::node::{Error, Node};
use crate::table::{AppliedState, Command, Position, SnapshotMeta};
use crate::txn::Txn;

impl<S: AppliedState> Node<S> {
    /// Works until `raft` has nothing left to do.
    pub(crate) fn work(&mut self, out: &mut Outputs) -> Result<(), Error> {
        while self.raw.has_ready() {
            let ready = self.raw.ready();
            self.handle(ready, out)?;
            self.fix_election_timeout();
        }
        Ok(())
    }

    fn handle(&mut self, mut ready: Ready, out: &mut Outputs) -> Result<(), Error> {
        let number = ready.number();
        // Reads that a majority confirmed.
        for read in ready.take_read_states() {
            self.reads.confirm(&read.request_ctx, read.index);
        }

        // Messages: a leader's leave at once, a follower's answers promise something and wait for the disk.
        let mut at_once = self.with_term(ready.take_messages());
        let mut held = self.with_term(ready.take_persisted_messages());
        let changes_ballot = ready.hs().is_some_and(|new| differs_in_ballot(self.raw.store().hard_state(), new));
        // A leader sends before its own flush, but not before its term is on disk: where it alone votes, it leads as
        // soon as it campaigns, and after a crash it would lead the same term again with other entries.
        if changes_ballot || self.flushes.ballot_waits() {
            at_once.append(&mut held);
            held = std::mem::take(&mut at_once);
        }
        send(at_once, out);

        // The log: first in memory, where raft reads it, then as a batch for the disk.
        let entries = ready.take_entries();
        let has_batch = ready.hs().is_some() || !entries.is_empty() || !ready.snapshot().is_empty();
        if let Some(hard_state) = ready.hs() {
            let hard_state = hard_state.clone();
            self.raw.mut_store().set_hard_state(hard_state);
        }
        let snapshot = self.install(&ready, out)?;
        self.raw.mut_store().append(&entries);
        if has_batch {
            let hard_state = self.raw.store().hard_state().clone();
            // After a removal nobody may be left who could tell the commit index again.
            let must_sync = ready.must_sync() || ready.committed_entries().iter().any(crate::changes_membership);
            let first_kept = self.first_kept.take();
            out.batches.push(Batch { number, snapshot, entries, hard_state, first_kept, must_sync });
        }

        // Raft goes on meanwhile. It hears of the flush by `persisted`, and of what is applied by `apply`.
        let committed = ready.take_committed_entries();
        self.raw.advance_append_async(ready);
        let held = HeldMessages { number, messages: held, has_batch, changes_ballot };
        if self.flushes.is_free(&held) {
            self.raw.on_persist_ready(number);
            send(held.messages, out);
        } else {
            send(self.flushes.hold(held), out);
        }
        self.apply(committed, out)
    }

    /// Replaces state and log by a leader's snapshot, if the ready has one.
    fn install(&mut self, ready: &Ready, out: &mut Outputs) -> Result<Option<SnapshotMeta>, Error> {
        if ready.snapshot().is_empty() {
            return Ok(None);
        }
        let index = ready.snapshot().get_metadata().index;
        // Raft's snapshot says the same without names.
        let wanted = |meta: &SnapshotMeta| to_raft_snapshot(meta) == *ready.snapshot();
        let Some((meta, table)) = self.received.take().filter(|(received, _)| wanted(received)) else {
            return Err(Error::MissingSnapshot { index });
        };
        self.membership = meta.membership.clone();
        out.membership = Some(self.membership.clone());
        out.replaced = Some(table.revision());
        out.changes.clear();
        self.state.install(table);
        self.raw.mut_store().install(meta.clone());
        self.flushes.install(ready.number(), index);
        self.snapshots.restart();
        Ok(Some(meta))
    }

    /// Sends what waited for the batches up to `number`, which are on disk.
    pub(crate) fn persisted(&mut self, number: u64, out: &mut Outputs) {
        let Some(flushed) = self.flushes.persisted(number) else { return };
        send(flushed.messages, out);
        self.raw.on_persist_ready(flushed.number);
        if let Some(index) = flushed.installed {
            self.raw.advance_apply_to(index);
        }
    }

    /// Raft forwards reads without a term, like local messages; with ours a leader of an older term learns that it is
    /// deposed, and one of a newer term ignores the round, which is then retried. The term is that of the ready: a
    /// later one may not be on disk yet when a held message leaves.
    fn with_term(&self, mut messages: Vec<Message>) -> Vec<Message> {
        for message in &mut messages {
            if message.get_msg_type() == MessageType::MsgReadIndex {
                message.term = self.raw.raft.term;
            }
        }
        messages
    }

    fn apply(&mut self, entries: Vec<Entry>, out: &mut Outputs) -> Result<(), Error> {
        let Some(last) = entries.last().map(|entry| entry.index) else { return Ok(()) };
        self.snapshots.count(&entries);
        let mut commands = Vec::with_capacity(entries.len());
        for entry in entries {
            let position = Position { term: entry.term, index: entry.index };
            let unfit = |source| Error::Change { index: position.index, source };
            match MembershipChange::of_entry(&entry).map_err(unfit)? {
                None => commands.push(command(position, entry)?),
                // Raft has to hear of it before it hears that the entry is applied.
                Some(change) => {
                    self.apply_commands(&std::mem::take(&mut commands), out);
                    self.apply_change(position, &change, out)?;
                }
            }
        }
        self.apply_commands(&commands, out);
        self.raw.advance_apply_to(last);
        if self.snapshots.is_due() || self.member_lacks_snapshot() {
            self.order_snapshot(out);
        }
        Ok(())
    }

    fn apply_commands(&mut self, commands: &[Command], out: &mut Outputs) {
        if commands.is_empty() {
            return;
        }
        let applied = self.state.apply(commands);
        for (command, applied) in commands.iter().zip(applied) {
            self.proposals.applied(command.position, applied.outcome, &mut out.proposals);
            self.change_requests.applied(command.position, None, &mut out.membership_answers);
            out.changes.extend(applied.changes);
        }
    }

    /// Asks for a snapshot of the state, unless one is being written.
    pub(crate) fn order_snapshot(&mut self, out: &mut Outputs) {
        out.snapshot_due |= self.snapshots.begin();
    }
}

fn send(messages: Vec<Message>, out: &mut Outputs) {
    for message in messages {
        if message.get_msg_type() == MessageType::MsgSnapshot {
            let index = message.get_snapshot().get_metadata().index;
            out.snapshots.push(SnapshotOrder { to: message.to, term: message.term, index });
        } else {
            out.messages.push(message);
        }
    }
}

fn differs_in_ballot(old: &HardState, new: &HardState) -> bool {
    old.term != new.term || old.vote != new.vote
}

fn command(position: Position, entry: Entry) -> Result<Command, Error> {
    if entry.data.is_empty() {
        return Ok(Command { position, txn: None });
    }
    let txn = Txn::decode(entry.data).map_err(|source| Error::Entry { index: position.index, source })?;
    Ok(Command { position, txn: Some(txn) })
}
